//! Maps each key in the dirty part of a log to the offset of its last record.
//!
//! Like Kafka, the map contains 128-bit hashes instead of keys. The hash is keyed with a secret, so that nobody can
//! construct colliding keys.

use std::hash::Hasher;

use bytemuck::{Pod, Zeroable};
use siphasher::sip128::{Hasher128, SipHasher13};

/// The smallest number of slots.
const SLOTS_MIN: usize = 1024;

/// A slot for a key. All zeroes means free.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
struct Slot {
    hash: [u64; 2],
    /// The offset plus one.
    after: u64,
}

/// Memory used by a key, in bytes.
pub const SLOT_BYTES: usize = size_of::<Slot>();

/// A hash table of fixed size with the last offset of each key.
pub struct OffsetMap {
    slots: Box<[Slot]>,
    used: usize,
    used_max: usize,
    latest_offset: i64,
    hasher: SipHasher13,
}

impl OffsetMap {
    /// Creates a map for at most `keys_max` keys and `bytes_max` bytes. Only the fraction `load_factor` of it is used.
    pub fn new(bytes_max: usize, load_factor: f64, keys_max: usize, secret: &[u8; 16]) -> OffsetMap {
        let load_factor = if load_factor > 0.0 { load_factor.min(1.0) } else { 1.0 };
        // Leave at least one slot free, or searches would not end.
        let slots_max = bytes_max / SLOT_BYTES;
        let wanted = (keys_max.min(slots_max) as f64 / load_factor) as usize + 2;
        let slots = wanted.min(slots_max).max(SLOTS_MIN);

        OffsetMap {
            slots: bytemuck::zeroed_slice_box(slots),
            used: 0,
            used_max: ((slots as f64 * load_factor) as usize).min(slots - 1),
            latest_offset: -1,
            hasher: SipHasher13::new_with_key(secret),
        }
    }

    /// Sets the offset of a key, which must be above all earlier ones.
    /// Returns `false` and changes nothing if the map is full.
    pub fn put(&mut self, key: &[u8], offset: i64) -> bool {
        if self.used >= self.used_max {
            return false;
        }

        let hash = self.hash(key);
        let place = self.find(hash);
        let slot = &mut self.slots[place];
        if slot.after == 0 {
            self.used += 1;
        }
        *slot = Slot { hash, after: offset as u64 + 1 };
        self.note_offset(offset);
        true
    }

    /// Returns the last offset of a key.
    pub fn get(&self, key: &[u8]) -> Option<i64> {
        let slot = &self.slots[self.find(self.hash(key))];
        (slot.after != 0).then(|| slot.after as i64 - 1)
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.used
    }

    /// Returns the offset up to which the map contains all records, or -1.
    pub fn latest_offset(&self) -> i64 {
        self.latest_offset
    }

    /// Records that there are no further keys up to this offset.
    pub fn note_offset(&mut self, offset: i64) {
        self.latest_offset = self.latest_offset.max(offset);
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        let mut hasher = self.hasher;
        hasher.write(key);
        let hash = hasher.finish128();
        [hash.h1, hash.h2]
    }

    /// Returns the slot with this hash, or the free slot for it.
    fn find(&self, hash: [u64; 2]) -> usize {
        let count = self.slots.len();
        let mut place = ((u128::from(hash[0]) * count as u128) >> 64) as usize;
        loop {
            let slot = &self.slots[place];
            if slot.after == 0 || slot.hash == hash {
                return place;
            }
            place = if place + 1 == count { 0 } else { place + 1 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    fn map(bytes: usize, load: f64, keys: usize) -> OffsetMap {
        OffsetMap::new(bytes, load, keys, &[7; 16])
    }

    #[test]
    fn the_last_offset_of_every_key_is_known() {
        let mut map = map(1 << 20, 0.9, 30_000);
        let mut known = HashMap::new();
        for offset in 0..60_000_i64 {
            let key = (offset * offset % 20_011).to_be_bytes();
            assert!(map.put(&key, offset));
            known.insert(key, offset);
        }
        assert_eq!((map.len(), map.latest_offset()), (known.len(), 59_999));
        assert!(known.iter().all(|(key, offset)| map.get(key) == Some(*offset)));
        assert_eq!((map.get(b""), map.get(b"another")), (None, None));
    }

    #[test]
    fn a_full_map_rejects_keys_and_keeps_the_others() {
        let mut map = map(2_000 * SLOT_BYTES, 0.5, usize::MAX / 2);
        let mut offset = 0;
        while map.put(&offset.to_string().into_bytes(), offset) {
            offset += 1;
        }
        assert_eq!((offset, map.latest_offset()), (1_000, 999));
        assert!((0..offset).all(|offset| map.get(&offset.to_string().into_bytes()) == Some(offset)));
        assert_eq!(map.get(b"1000"), None);
    }

    #[test]
    fn the_size_of_a_map_depends_on_the_number_of_keys() {
        assert_eq!(map(128 << 20, 0.9, 9).slots.len(), SLOTS_MIN);
        assert_eq!(map(128 << 20, 0.5, 10_000).slots.len(), 20_002);
        assert_eq!(map(1 << 20, 0.9, 1 << 40).slots.len(), (1 << 20) / SLOT_BYTES);
        let mut full = map(0, 1.0, 0);
        assert!(
            (0..2_000).filter(|offset| full.put(&[*offset as u8, (*offset >> 8) as u8], *offset)).count()
                == SLOTS_MIN - 1
        );
    }
}
