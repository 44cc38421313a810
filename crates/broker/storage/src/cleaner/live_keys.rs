//! The keys that have a value in each partition of a compacted topic that has grown. Pure.
//!
//! A growth moves keys, and the old partition keeps the last value of a moved key. Only the tombstone in the new
//! partition shows that such a key is deleted, so it must stay. All other tombstones can expire.

use std::collections::{BTreeMap, BTreeSet};

use host::threads::RwLock;
use protocol::records::{BatchError, Batches, RecordRefs, open_batch};
use siphasher::sip::SipHasher13;

use crate::log::DECOMPRESSED_BYTES_MAX;

/// The memory of a hash in a tree whose nodes are partly filled.
const KEY_BYTES: usize = 16;

/// The hashes of the keys with a value, by partition. The broker fills it while the cleaner reads it.
pub struct LiveKeys {
    hasher: SipHasher13,
    contents: RwLock<Contents>,
}

#[derive(Default)]
struct Contents {
    partitions: BTreeMap<i32, BTreeSet<u64>>,
    /// All records that were committed before this time are included.
    complete_ms: i64,
}

impl LiveKeys {
    /// Returns an empty set. The secret prevents the construction of colliding keys.
    pub fn new(secret: &[u8; 16]) -> LiveKeys {
        LiveKeys { hasher: SipHasher13::new_with_key(secret), contents: RwLock::default() }
    }

    /// Adds the next batches of a partition, and returns the offset after the last one, or 0.
    ///
    /// # Errors
    /// A batch is unreadable. The same batches can be added again.
    pub fn add(&self, partition: i32, batches: &[u8]) -> Result<i64, BatchError> {
        let mut changes = Vec::new();
        let mut end_offset = 0;
        for batch in Batches::new(batches) {
            let (header, batch) = batch?;
            end_offset = header.next_offset();
            if header.is_control() || header.records_count == 0 {
                continue;
            }

            let (header, payload) = open_batch(&header, batch, *DECOMPRESSED_BYTES_MAX)?;
            for record in RecordRefs::new(header.records_count, &payload) {
                let record = record?;
                let has_value = record.value.is_some();
                // The tombstone of a transaction can be aborted.
                if let Some(key) = record.key
                    && (has_value || !header.is_transactional())
                {
                    changes.push((self.hasher.hash(key), has_value));
                }
            }
        }

        let mut contents = self.contents.write();
        let hashes = contents.partitions.entry(partition).or_default();
        for (hash, has_value) in changes {
            if has_value {
                hashes.insert(hash);
            } else {
                hashes.remove(&hash);
            }
        }
        Ok(end_offset)
    }

    /// Returns the time before which all records are included, in milliseconds since 1970. It is 0 at first.
    pub fn complete_ms(&self) -> i64 {
        self.contents.read().complete_ms
    }

    /// Notes that the records of all partitions were added, up to their ends at this time.
    pub fn set_complete(&self, complete_ms: i64) {
        self.contents.write().complete_ms = complete_ms;
    }

    /// Returns the used memory, roughly.
    pub fn size_bytes(&self) -> usize {
        self.contents.read().partitions.values().map(BTreeSet::len).sum::<usize>() * KEY_BYTES
    }
}

/// What the cleaner of one partition knows about the other partitions.
#[derive(Clone, Copy)]
pub(super) struct MovedKeys<'a> {
    pub(super) live_keys: Option<&'a LiveKeys>,
    pub(super) partition: i32,
    /// From this time on, no key moves any more.
    pub(super) settle_ms: i64,
}

impl MovedKeys<'_> {
    /// Returns whether a tombstone with this delete horizon can hide a value in another partition.
    pub(super) fn needs_tombstone(&self, key: &[u8], horizon_ms: i64) -> bool {
        let Some(live_keys) = self.live_keys else { return true };
        let contents = live_keys.contents.read();
        // A value that the tombstone hides is older than its horizon.
        if contents.complete_ms < horizon_ms.min(self.settle_ms) {
            return true;
        }

        let hash = live_keys.hasher.hash(key);
        contents.partitions.iter().any(|(partition, hashes)| *partition != self.partition && hashes.contains(&hash))
    }
}
