//! Finds out whether a log still has the history that the lake has read (pure).
//!
//! A broker that starts from old files repeats offsets and leader epochs, so only the batches themselves show that.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use protocol::records::{BatchHeader, Batches, verify};
use serde::{Deserialize, Serialize};

use crate::rows::Row;

/// The partitions of a topic share this many fingerprints. Each version of the table's metadata repeats them.
const FINGERPRINTS_MAX: usize = 1024;
/// Each partition keeps at least this many. A comparison starts with them, because a producer can repeat a single batch
/// exactly.
const RECENT: usize = 4;

/// Identifies a batch, also after compaction or an erasure has removed some of its records.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Fingerprint {
    /// The first and the last.
    #[serde(rename = "o")]
    offsets: (i64, i64),
    /// The lowest and the highest.
    #[serde(rename = "t")]
    timestamps: (i64, i64),
    /// Whether `timestamps` covers all records that the producer wrote.
    #[serde(rename = "w")]
    is_whole: bool,
    #[serde(rename = "c")]
    checksum: Option<u16>,
}

impl Fingerprint {
    /// Returns `None` without evidence.
    fn matches(&self, found: &BatchHeader) -> Option<bool> {
        if self.offsets != (found.base_offset, found.last_offset()) {
            return Some(false);
        }
        if self.checksum.zip(checksum(found)).is_some_and(|(read, found)| read != found) {
            return Some(false);
        }
        // A batch that keeps only negative timestamps gets the maximum -1.
        let fits = (self.timestamps.0..=self.timestamps.1.max(-1)).contains(&found.max_timestamp);
        if fits || self.is_whole { Some(fits) } else { None }
    }
}

/// Returns `None` for a batch that compaction or an erasure has rewritten.
fn checksum(header: &BatchHeader) -> Option<u16> {
    let is_original = header.records_count > header.last_offset_delta && header.delete_horizon_ms().is_none();
    is_original.then_some(header.crc as u16)
}

/// A repair makes up markers and empty batches. Compaction changes the bounds of messages in old formats, which have no
/// epoch.
fn is_comparable(header: &BatchHeader) -> bool {
    header.records_count > 0 && !header.is_control() && header.partition_leader_epoch >= 0
}

/// The last batches that the lake has read in each partition, in ascending order.
#[derive(Default, Serialize, Deserialize)]
pub struct Fingerprints(BTreeMap<i32, VecDeque<Fingerprint>>);

impl Fingerprints {
    /// Adds a batch that has given these rows.
    pub fn add(&mut self, partition: i32, header: &BatchHeader, rows: &[Row]) {
        if !is_comparable(header) {
            return;
        }

        let times = rows.iter().map(|row| row.record.timestamp);
        let stated = header.max_timestamp;
        self.truncate(partition, header.base_offset);
        self.0.entry(partition).or_default().push_back(Fingerprint {
            offsets: (header.base_offset, header.last_offset()),
            timestamps: times.fold((stated, stated), |(min, max), it| (min.min(it), max.max(it))),
            is_whole: rows.len() as i64 > i64::from(header.last_offset_delta),
            checksum: checksum(header),
        });
    }

    /// Forgets the batches that start at this offset or later.
    pub fn truncate(&mut self, partition: i32, offset: i64) {
        let Some(batches) = self.0.get_mut(&partition) else { return };
        while batches.pop_back_if(|last| last.offsets.0 >= offset).is_some() {}
    }

    /// Forgets the oldest batches beyond each partition's share.
    pub fn trim(&mut self) {
        let share = RECENT.max(FINGERPRINTS_MAX / self.0.len().max(1));
        for batches in self.0.values_mut() {
            batches.drain(..batches.len().saturating_sub(share));
        }
    }

    /// A checksum could confirm a guess of an erased value.
    pub fn forget_checksums(&mut self) {
        for fingerprint in self.0.values_mut().flatten() {
            fingerprint.checksum = None;
        }
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("the keys are numbers")
    }

    /// Returns the offsets at which all batches start, the recent batches start, and the last batch ends.
    pub fn bounds(&self, partition: i32) -> Option<[i64; 3]> {
        let batches = self.0.get(&partition)?;
        let recent = batches.get(batches.len().saturating_sub(RECENT))?;
        Some([batches.front()?.offsets.0, recent.offsets.0, batches.back()?.offsets.1.saturating_add(1)])
    }

    fn matches(&self, partition: i32, found: &BatchHeader) -> Option<bool> {
        let batches = self.0.get(&partition)?;
        let read = batches.get(batches.partition_point(|it| it.offsets.1 < found.base_offset));
        read.filter(|read| read.offsets.0 <= found.last_offset())?.matches(found)
    }
}

/// Compares a part of a log with the fingerprints, up to the first difference.
pub struct Comparison {
    pub partition: i32,
    /// The next offset to fetch.
    pub next: i64,
    /// The first offset that the lake has certainly not read in this log.
    pub end: i64,
    /// The end of the last batch that the lake has certainly read, or else the start of the log.
    pub confirmed: i64,
    /// Whether the log can have records between `confirmed` and `next`.
    has_unknown: bool,
}

impl Comparison {
    pub fn new(partition: i32, log_start: i64, from: i64, end: i64) -> Comparison {
        let next = from.min(end).max(log_start);
        Comparison { partition, next, end, confirmed: log_start, has_unknown: next > log_start }
    }

    /// Takes the log's batches from `next` on. Returns false if none is readable.
    pub fn add(&mut self, batches: &[u8], read: &Fingerprints) -> bool {
        let from = self.next;
        for header in Batches::new(batches).map_while(|batch| verify(batch.ok()?.1).ok()) {
            self.next = self.next.max(header.next_offset());
            if header.base_offset >= self.end || !is_comparable(&header) {
                continue;
            }
            match read.matches(self.partition, &header) {
                Some(true) => {
                    self.confirmed = header.next_offset();
                    self.has_unknown = false;
                }
                Some(false) => self.end = header.base_offset,
                None => self.has_unknown = true,
            }
        }
        self.next > from
    }

    /// Whether the lake has certainly read each record that the log has before `end`.
    pub fn is_conclusive(&self) -> bool {
        self.confirmed >= self.end || (self.next >= self.end && !self.has_unknown)
    }
}
