//! Collects the records of one key from the batches of a reading, and notes whether some can be missing.

use std::collections::BTreeMap;

use client::reading::{Batch, ReadError, Reading, Snapshot, Source};
use columns::key::Selector;
use config::Overrides;
use lookup::put::header_of;
use protocol::ledger::{self, CHANGE_HEADER, ID_HEADER, REASON_HEADER, USER_HEADER};
use protocol::messages::ValueRecord;
use protocol::records::{RecordRefs, open_batch};

use super::collector::RECORD_OVERHEAD_BYTES;
use super::gaps::{Gap, compacted_until_ms, gap_of};
use super::has_puts;
use crate::lookups::keys::EncodedKey;
use crate::lookups::replica_index::{Outcome, checked_size, copy_of};

/// The limit for an inflated batch, and for the rows of one fetch.
const BYTES_MAX: usize = 128 << 20;

/// A row of a history. Only a topic with puts has the texts, because a producer can forge their headers.
#[derive(Debug)]
pub struct Change {
    /// It can be a tombstone.
    pub record: ValueRecord,
    /// The new number minus the old one.
    pub change: Option<String>,
    /// The put's label.
    pub reason: Option<String>,
    /// The principal that has sent the put.
    pub user: Option<String>,
    /// The put's id.
    pub put: Option<String>,
}

/// A history in progress. After each fetch, [add](History::add) its batches and [take](History::take_rows) the rows.
pub struct History {
    /// The offset at which each partition continues.
    pub positions: BTreeMap<i32, i64>,
    /// What can have removed rows from the part that was read.
    pub missing: Option<Gap>,
    selector: Selector,
    since_ms: i64,
    has_puts: bool,
    compacted_until_ms: i64,
    /// The records since the last rows were taken. Each has the key, or needs the decoder (true).
    candidates: Vec<(ValueRecord, bool)>,
    bytes: usize,
}

impl History {
    /// `key` is a displayed text. `settings` are at least the topic's [`expiry_settings`](super::expiry_settings).
    pub fn new(key: &str, since_ms: Option<i64>, settings: &Overrides, now_ms: i64) -> History {
        History {
            positions: BTreeMap::new(),
            missing: None,
            selector: Selector::new(key),
            since_ms: since_ms.unwrap_or(i64::MIN),
            has_puts: has_puts(settings),
            compacted_until_ms: compacted_until_ms(settings, now_ms),
            candidates: Vec::new(),
            bytes: 0,
        }
    }

    /// Returns the reading. It continues at the [positions](History::positions) that the caller has set.
    ///
    /// # Errors
    /// If a leader does not tell the offset for `since_ms`.
    pub async fn begin(&mut self, source: &mut impl Source, snapshot: &Snapshot) -> Result<Reading, ReadError> {
        let mut reading = Reading::new(snapshot);
        for (&partition, extent) in &snapshot.extents {
            let wanted = match self.positions.get(&partition) {
                Some(position) => *position,
                // Only the offset before the first row shows whether an earlier row is missing.
                None if self.since_ms > 0 => snapshot.offset_at(source, partition, self.since_ms).await? - 1,
                None => 0,
            };
            if wanted.max(0) < extent.start {
                self.missing = Some(Gap::Deletion);
            }
            self.positions.insert(partition, wanted.max(extent.start));
            reading.seek(partition, wanted.max(extent.start));
        }
        Ok(reading)
    }

    /// Collects the records of a batch that can have the key.
    ///
    /// # Errors
    /// The reason why the history fails.
    pub fn add(&mut self, batch: &Batch) -> Result<(), String> {
        self.missing = self.missing.max(gap_of(batch, self.compacted_until_ms));
        self.positions.insert(batch.partition, batch.offsets.end);
        if !batch.is_visible() {
            return Ok(());
        }
        self.read(batch).map_err(|error| format!("in partition {}, {error}", batch.partition))
    }

    fn read(&mut self, batch: &Batch) -> Outcome<()> {
        let (header, payload) = open_batch(&batch.header, &batch.bytes, BYTES_MAX)?;
        for record in RecordRefs::new(header.records_count, &payload) {
            let record = record?;
            let offset = header.base_offset.saturating_add(record.offset_delta.into());
            let is_wanted = batch.offsets.contains(&offset) && header.timestamp_of(&record) >= self.since_ms;
            let Some(key) = record.key.filter(|key| is_wanted && !ledger::is_reserved_key(key)) else { continue };

            self.selector.add_key(key);
            let has_key = self.selector.matches(key);
            if has_key || EncodedKey::of_record(&record).is_some() {
                self.bytes += RECORD_OVERHEAD_BYTES + key.len() + checked_size(&record, offset)?;
                self.candidates.push((copy_of(&record, &header, batch.partition, offset), !has_key));
            }
            if self.bytes > BYTES_MAX {
                return Err("the records need too much memory".into());
            }
        }
        Ok(())
    }

    /// Returns the new records whose keys seem to name a schema.
    pub fn encoded_records(&self) -> Vec<&ValueRecord> {
        self.candidates.iter().filter(|(_, is_encoded)| *is_encoded).map(|(record, _)| record).collect()
    }

    /// Returns the new rows. `texts` has the decoded key of each [encoded record](History::encoded_records), or `None`
    /// if no schema has written it.
    pub fn take_rows(&mut self, texts: Vec<Option<String>>) -> Vec<Change> {
        self.bytes = 0;
        let mut texts = texts.into_iter();
        let mut rows = Vec::new();
        for (record, is_encoded) in std::mem::take(&mut self.candidates) {
            if is_encoded && !texts.next().flatten().is_some_and(|text| self.selector.matches(text.as_bytes())) {
                continue;
            }

            let [change, reason, user, put] = [CHANGE_HEADER, REASON_HEADER, USER_HEADER, ID_HEADER].map(|name| {
                let text = header_of(&record, name).filter(|_| self.has_puts)?;
                Some(String::from_utf8_lossy(text).into_owned())
            });
            rows.push(Change { record, change, reason, user, put });
        }
        rows
    }
}
