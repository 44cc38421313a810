//! Removes erased records from batches. Each header stays, so offsets, sequence numbers and transactions do not change.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::compact::erased_batch;
use super::{BatchError, BatchHeader, KeptRecords, NO_LEADER_EPOCH, open_batch, records_with_ranges, verify};
use crate::Uuid;
use crate::messages::ErasureEntry;

/// The timestamp of an entry for the records of a key that the leader no longer has.
/// Followers and tables can still have them.
pub const UNSEEN: i64 = i64::MIN;

/// The key hash of an entry for the records below the log start offset, whose keys no client can read.
/// Tables keep their rows.
pub const ALL_KEYS: Uuid = Uuid([0xfe; 16]);

/// Returns the key that stands for all spellings of this key in an [`UNSEEN`] entry, if it has several.
type Wildcard = fn(&[u8]) -> Option<Vec<u8>>;

/// Returns the first 128 bits of the SHA-256 of the topic id and the key.
pub fn key_hash(topic_id: Uuid, key: &[u8]) -> Uuid {
    let hash = Sha256::new().chain_update(topic_id.0).chain_update(key).finalize();
    Uuid(std::array::from_fn(|index| hash[index]))
}

/// The erased records of one partition.
///
/// An entry without a key hash names the record with its offset, timestamp and leader epoch, where -1 stands for any
/// epoch. An entry with a hash names all records of that key up to its offset and epoch. So no entry hits a record that
/// reuses an offset after an unclean election.
#[derive(Clone, Debug, Default)]
pub struct ErasedRecords {
    topic_id: Uuid,
    /// Offset, timestamp and leader epoch, sorted. A tree would need twice the memory.
    records: Vec<(i64, i64, i32)>,
    /// Key hash, last offset and last leader epoch, sorted.
    keys: Vec<(Uuid, i64, i32)>,
    /// The offset after the last one in `keys`.
    keys_end: i64,
    /// The offset after the last one of an [`UNSEEN`] entry.
    unseen_end: i64,
    wildcard: Option<Wildcard>,
}

impl ErasedRecords {
    /// Ignores the partitions of the entries.
    pub fn new<'a>(topic_id: Uuid, entries: impl IntoIterator<Item = &'a ErasureEntry>) -> ErasedRecords {
        let mut erased = ErasedRecords { topic_id, ..ErasedRecords::default() };
        for entry in entries {
            erased.add(entry);
        }
        erased.sort();
        erased
    }

    /// Groups the entries of a topic. Omits the partitions without entries.
    pub fn by_partition<'a>(
        topic_id: Uuid,
        entries: impl IntoIterator<Item = &'a ErasureEntry>,
    ) -> BTreeMap<i32, ErasedRecords> {
        let mut partitions = BTreeMap::new();
        for entry in entries {
            partitions.entry(entry.partition).or_insert_with(|| ErasedRecords::new(topic_id, [])).add(entry);
        }
        for records in partitions.values_mut() {
            records.sort();
        }
        partitions
    }

    /// Lets [`erase`](Self::erase) also remove the records whose key has an erased wildcard.
    #[must_use]
    pub fn with_wildcard(self, wildcard: Wildcard) -> ErasedRecords {
        ErasedRecords { wildcard: Some(wildcard), ..self }
    }

    fn add(&mut self, entry: &ErasureEntry) {
        if entry.timestamp == UNSEEN {
            self.unseen_end = self.unseen_end.max(entry.offset.saturating_add(1));
        }
        if entry.key_hash.is_zero() {
            self.records.push((entry.offset, entry.timestamp, entry.leader_epoch));
        } else {
            self.keys.push((entry.key_hash, entry.offset, entry.leader_epoch));
            self.keys_end = self.keys_end.max(entry.offset.saturating_add(1));
        }
    }

    fn sort(&mut self) {
        self.records.sort_unstable();
        self.records.dedup();
        self.keys.sort_unstable();
        self.keys.dedup();
    }

    /// Returns the first offset from this one on that can have an erased record.
    pub fn next_from(&self, offset: i64) -> Option<i64> {
        // An entry with a key hash can match at each offset up to its own.
        let first = offset.max(0);
        if first < self.keys_end {
            return Some(first);
        }
        sorted_from(&self.records, (offset, i64::MIN, i32::MIN)).next().map(|(offset, ..)| *offset)
    }

    /// Returns whether each entry also covers the older records of its key, so that none of them becomes current.
    pub fn covers_older_values(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the offsets of the entries with a key hash. Not each of them has an erased record.
    pub fn key_offsets(&self) -> impl Iterator<Item = i64> {
        self.keys.iter().map(|(_, offset, _)| *offset)
    }

    /// Returns whether one of these offsets can have an erased record.
    pub fn overlaps(&self, offsets: Range<i64>) -> bool {
        self.next_from(offsets.start).is_some_and(|offset| offset < offsets.end)
    }

    /// Returns whether a record is erased. `leader_epoch` is that of its batch, or `None` for a row of a table, which
    /// matches any epoch.
    pub fn contains(&self, offset: i64, leader_epoch: Option<i32>, timestamp: i64, key: Option<&[u8]>) -> bool {
        let mut named = sorted_from(&self.records, (offset, timestamp, i32::MIN))
            .take_while(|entry| **entry <= (offset, timestamp, i32::MAX));
        if named.any(|(.., epoch)| *epoch == NO_LEADER_EPOCH || leader_epoch.is_none_or(|own| own == *epoch)) {
            return true;
        }

        offset < self.keys_end
            && key.is_some_and(|key| self.has_hash(key_hash(self.topic_id, key), offset, leader_epoch))
    }

    fn has_hash(&self, hash: Uuid, offset: i64, leader_epoch: Option<i32>) -> bool {
        let mut later = sorted_from(&self.keys, (hash, offset, i32::MIN)).take_while(|(other, ..)| *other == hash);
        // `None` is less than each `Some`, so a row of a table matches any epoch.
        later.any(|(.., last_epoch)| leader_epoch <= Some(*last_epoch))
    }

    /// Returns whether a record can have an erased key in a spelling that the selection has not seen.
    fn contains_unseen(&self, offset: i64, leader_epoch: Option<i32>, key: Option<&[u8]>) -> bool {
        let Some(key) = key else { return false };
        if offset >= self.unseen_end {
            return false;
        }
        if self.has_hash(ALL_KEYS, offset, leader_epoch) {
            return true;
        }

        let Some(wildcard) = self.wildcard.and_then(|wildcard| wildcard(key)) else { return false };
        self.has_hash(key_hash(self.topic_id, &wildcard), offset, leader_epoch)
    }

    /// Returns one whole batch without its erased records, or `None` if it has none. Never changes a transaction
    /// marker. A message of format 0 or 1 becomes a batch of format 2.
    ///
    /// # Errors
    /// The header is damaged. Or the batch can have an erased record, and is damaged or decompresses to more than
    /// `decompressed_bytes_max`.
    pub fn erase(&self, batch: &[u8], decompressed_bytes_max: usize) -> Result<Option<Bytes>, BatchError> {
        self.erase_with_epoch(batch, decompressed_bytes_max, |header| Some(header.partition_leader_epoch))
    }

    /// Like [`erase`](Self::erase), and also removes the records that match in the batch's `true_epoch`, where `None`
    /// is any epoch. No checksum covers the epoch in the header.
    ///
    /// # Errors
    /// Those of [`erase`](Self::erase).
    pub fn erase_with_epoch(
        &self,
        batch: &[u8],
        decompressed_bytes_max: usize,
        true_epoch: impl FnOnce(&BatchHeader) -> Option<i32>,
    ) -> Result<Option<Bytes>, BatchError> {
        let header = BatchHeader::parse(batch)?;
        // A compressed message of an old format does not show where it starts.
        let start = if header.is_legacy() { 0 } else { header.base_offset };
        if !self.overlaps(start..header.next_offset()) {
            return Ok(None);
        }

        // A rebuilt batch gets a new checksum, which would hide earlier damage.
        verify(batch)?;
        if header.is_control() || header.records_count == 0 {
            return Ok(None);
        }

        let (header, payload) = open_batch(&header, batch, decompressed_bytes_max)?;
        let stored_epoch = Some(header.partition_leader_epoch);
        let true_epoch = true_epoch(&header);

        let mut kept = KeptRecords::default();
        for placed in records_with_ranges(header.records_count, &payload) {
            let (place, record) = placed?;
            let offset = header.base_offset.wrapping_add(record.offset_delta.into());
            let timestamp = header.timestamp_of(&record);
            let matches = |epoch| {
                self.contains(offset, epoch, timestamp, record.key) || self.contains_unseen(offset, epoch, record.key)
            };
            let is_erased = matches(stored_epoch) || (true_epoch != stored_epoch && matches(true_epoch));
            if !is_erased {
                kept.add(place, timestamp);
            }
        }

        match kept.count() {
            count if count == header.records_count => Ok(None),
            0 => Ok(Some(erased_batch(&header))),
            _ => kept.rebuild(batch, &header, &payload, None).map(Some),
        }
    }
}

fn sorted_from<T: Ord + Copy>(sorted: &[T], first: T) -> std::slice::Iter<'_, T> {
    sorted[sorted.partition_point(|item| *item < first)..].iter()
}
