//! The keys that have a value in each partition of a compacted topic that has grown. Pure.
//!
//! A growth moves keys, and the old partition keeps the last value of a moved key. Only the tombstone in the new
//! partition shows that such a key is deleted, so it must stay. All other tombstones can expire.
//!
//! If the memory is too small for all keys, the set knows only those with the lowest hashes. Another secret chooses
//! other keys.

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

struct Contents {
    partitions: BTreeMap<i32, BTreeSet<u64>>,
    /// Keys with a higher hash are unknown.
    hash_max: u64,
    /// All records that were committed before this time are included.
    complete_ms: i64,
}

impl LiveKeys {
    /// Returns an empty set. The secret prevents the construction of colliding keys.
    pub fn new(secret: &[u8; 16]) -> LiveKeys {
        let contents = Contents { partitions: BTreeMap::new(), hash_max: u64::MAX, complete_ms: 0 };
        LiveKeys { hasher: SipHasher13::new_with_key(secret), contents: RwLock::new(contents) }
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
        changes.retain(|(hash, _)| *hash <= contents.hash_max);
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

    /// Forgets about half of the keys.
    pub fn halve(&self) {
        let mut contents = self.contents.write();
        contents.hash_max /= 2;
        let first_unknown = contents.hash_max + 1;
        for hashes in contents.partitions.values_mut() {
            hashes.split_off(&first_unknown);
        }
    }

    /// Returns whether the set has forgotten some keys.
    pub fn is_partial(&self) -> bool {
        self.contents.read().hash_max < u64::MAX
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
        let mut others = contents.partitions.iter().filter(|(partition, _)| **partition != self.partition);
        hash > contents.hash_max || others.any(|(_, hashes)| hashes.contains(&hash))
    }
}

#[cfg(test)]
mod tests {
    use protocol::compression::Compression;
    use protocol::records::BatchBuilder;

    use super::*;

    /// Returns the numbers of the tombstones that may expire, after the even keys have got a value elsewhere.
    fn expiring(secret: u8) -> BTreeSet<u32> {
        let keys = LiveKeys::new(&[secret; 16]);
        for number in (0..200_u32).step_by(2) {
            if number == 100 {
                keys.halve();
            }
            let value = BatchBuilder::new(0, Compression::None).append(0, Some(&number.to_be_bytes()), Some(b"x"), &[]);
            keys.add(1, &value.build()).expect("the batch is valid");
        }
        keys.set_complete(1);
        assert!(keys.is_partial() && keys.size_bytes() < 70 * KEY_BYTES);

        let moved = MovedKeys { live_keys: Some(&keys), partition: 0, settle_ms: 1 };
        (0..200_u32).filter(|number| !moved.needs_tombstone(&number.to_be_bytes(), 1)).collect()
    }

    #[test]
    fn partial_sets_keep_each_needed_tombstone_and_together_release_all_others() {
        let released = BTreeSet::from_iter((0..20).flat_map(expiring));
        assert_eq!(released, (1..200).step_by(2).collect());
    }
}
