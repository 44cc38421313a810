//! Decides whether the records of a topic with puts prove its values at a past time (pure).
//!
//! Such a topic has one partition, and its timestamps never decrease. So a time names a prefix of whole puts. The value
//! of a key is its last record in that prefix, unless a later one can be in a gap.

use std::collections::BTreeSet;
use std::fmt;

use client::reading::Batch;
use protocol::ledger::{self, CHANGE_HEADER};
use protocol::records::RecordRef;

use super::gaps::{Gap, gap_of};
use super::{Collector, RECORD_OVERHEAD_BYTES};

/// Why the values of a past time are unknown for good.
#[derive(Debug, PartialEq, Eq)]
pub struct Doubt {
    /// What has removed records.
    pub gap: Gap,
    /// A key that can have had one of them. `None` for any key.
    pub key: Option<String>,
}

impl fmt::Display for Doubt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.key.as_ref().map_or_else(|| "any key".to_owned(), |key| format!("the key `{key}`"));
        write!(out, "{}, and the value of {key} at that time can be gone", self.gap)
    }
}

pub(super) struct Moment {
    at_ms: i64,
    compacted_until_ms: i64,
    /// Whether the reading has passed the prefix.
    pub(super) is_past: bool,
    /// The last gap in the prefix that can have had a record of any key, and the offset after it.
    loss: Option<(Gap, i64)>,
    /// The offset of the last batch in the prefix that an erasure has changed.
    pub(super) erased_offset: Option<i64>,
    /// The keys whose first record after the prefix was compared with their value.
    compared: BTreeSet<Vec<u8>>,
    /// A key whose value that record does not confirm.
    unconfirmed: Option<Vec<u8>>,
}

impl Moment {
    pub(super) fn new(at_ms: i64, compacted_until_ms: i64, start: i64) -> Moment {
        let loss = (start > 0).then_some((Gap::Deletion, start));
        let compared = BTreeSet::new();
        Moment { at_ms, compacted_until_ms, is_past: false, loss, erased_offset: None, compared, unconfirmed: None }
    }

    /// Notes the time and the gaps of the next batch.
    pub(super) fn pass(&mut self, batch: &Batch) {
        if self.is_past {
            return;
        }

        // A marker has the time of its coordinator.
        self.is_past = batch.is_visible() && batch.header.max_timestamp > self.at_ms;
        let offset = batch.header.base_offset;
        if self.is_past && offset <= batch.offsets.start {
            return;
        }
        match gap_of(batch, self.compacted_until_ms) {
            Some(Gap::Erasure) => self.erased_offset = Some(offset),
            // For such a time, the prefix also has the record that has replaced a missing one.
            Some(_) if (0..=self.at_ms).contains(&self.compacted_until_ms) => {}
            Some(gap) => self.loss = Some((gap, offset)),
            None => {}
        }
    }

    /// After an erasure, the records behind the prefix are evidence too.
    pub(super) fn is_done(&self) -> bool {
        self.is_past && (self.erased_offset.is_none() || self.unconfirmed.is_some())
    }

    /// Compares a key's first record after the prefix with its value. The record's change tells the number before it.
    pub(super) fn compare(&mut self, record: &RecordRef<'_>, collector: &mut Collector) {
        let Some(key) = record.key.filter(|key| collector.selection.has(key) && !self.compared.contains(*key)) else {
            return;
        };
        let number_after = record.value.and_then(integer).unwrap_or(0);
        let change = ledger::header(record, CHANGE_HEADER).and_then(|text| str::from_utf8(text).ok()?.parse().ok());
        let number_before = change.map(|change: i128| number_after.saturating_sub(change));

        let is_confirmed = match collector.get(key) {
            Some(held) if Some(held.offset) >= self.erased_offset => true,
            Some(held) => number_before.is_some() && held.value.as_deref().and_then(integer) == number_before,
            // Most new keys are orders, which need no memory.
            None if number_after == 0 && number_before.unwrap_or(0) == 0 => return,
            None => number_before.unwrap_or(0) == 0,
        };
        if !is_confirmed {
            self.unconfirmed.get_or_insert_with(|| key.to_vec());
        }
        collector.bytes += RECORD_OVERHEAD_BYTES + key.len();
        self.compared.insert(key.to_vec());
    }

    /// Returns why the collected values can be wrong, after the last batch.
    pub(super) fn doubt(&self, collector: &Collector) -> Option<Doubt> {
        let of_key = |gap: Gap, key: &[u8]| Some(Doubt { gap, key: Some(String::from_utf8_lossy(key).into_owned()) });
        if let Some(key) = &self.unconfirmed {
            return of_key(Gap::Erasure, key);
        }
        if collector.selection.keys.is_empty() {
            return self.loss.map(|(gap, _)| Doubt { gap, key: None });
        }

        for key in &collector.selection.keys {
            let offset = collector.get(key).map(|held| held.offset);
            match self.loss {
                Some((gap, end)) if offset < Some(end) => return of_key(gap, key),
                _ if offset.is_none() && self.erased_offset.is_some() => return of_key(Gap::Erasure, key),
                _ => {}
            }
        }
        None
    }
}

fn integer(value: &[u8]) -> Option<i128> {
    lookup::put::integer(value).map(i128::from)
}
