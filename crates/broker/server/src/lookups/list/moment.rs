//! Decides whether the records of a topic with puts prove its values at a past time (pure).
//!
//! Such a topic has one partition, and its timestamps never decrease. So a time names a prefix of whole puts. The value
//! of a key is its last record in that prefix, unless a later one can be in a gap.
//! An erasure also removes all older records of its key, so it can only make a key absent.

use std::fmt;

use client::reading::Batch;

use super::collector::Collector;
use super::gaps::{Gap, gap_of};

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
    /// The last of the other gaps in the prefix. Each can hide an erased key, also among compacted records.
    pub(super) possible_erasure: Option<Gap>,
}

impl Moment {
    pub(super) fn new(at_ms: i64, compacted_until_ms: i64, start: i64) -> Moment {
        let loss = (start > 0).then_some((Gap::Deletion, start));
        Moment { at_ms, compacted_until_ms, is_past: false, loss, possible_erasure: None }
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
        let Some(gap) = gap_of(batch, self.compacted_until_ms) else { return };

        // For such a time, the prefix also has the record that has replaced a compacted one.
        let has_replacement = (0..=self.at_ms).contains(&self.compacted_until_ms);
        if gap == Gap::Erasure || has_replacement {
            self.possible_erasure = Some(gap);
        } else {
            self.loss = Some((gap, offset));
        }
    }

    /// Returns why the collected values can be wrong, after the last batch.
    pub(super) fn doubt(&self, collector: &Collector) -> Option<Doubt> {
        if collector.selection.keys.is_empty() {
            return self.loss.map(|(gap, _)| Doubt { gap, key: None });
        }

        for key in &collector.selection.keys {
            let offset = collector.get(key).map(|held| held.offset);
            let gap = match (self.loss, self.possible_erasure) {
                (Some((gap, end)), _) if offset < Some(end) => gap,
                (_, Some(gap)) if offset.is_none() => gap,
                _ => continue,
            };
            return Some(Doubt { gap, key: Some(String::from_utf8_lossy(key).into_owned()) });
        }
        None
    }
}
