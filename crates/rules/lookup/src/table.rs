//! A hash table with 18 to 23 bytes for each key. The standard one needs up to 58 while it doubles.

use siphasher::sip128::SipHasher13;

/// An index holds only offsets below this one.
pub const OFFSET_END: i64 = (1 << 48) - 1;
const OFFSET_MASK: u128 = OFFSET_END as u128;
/// The shards grow one at a time, so only a small part of the table exists twice.
const SHARDS: usize = 64;

/// Stands for a key. A table uses 86 of its bits.
#[derive(Clone, Copy, Debug)]
pub struct KeyHash(u128);

impl KeyHash {
    /// Without the `secret`, nobody can choose keys that collide.
    pub fn new(secret: &[u8; 16], key: &[u8]) -> KeyHash {
        KeyHash(SipHasher13::new_with_key(secret).hash(key).as_u128())
    }

    fn shard(self) -> usize {
        self.0 as usize % SHARDS
    }
}

/// The highest offset of each hash.
#[derive(Default)]
pub(crate) struct Table {
    shards: Vec<Shard>,
    slot_count: usize,
}

/// Uses linear probing. A slot has 80 bits of the hash, and then the offset plus 1. An empty slot is 0.
#[derive(Default)]
struct Shard {
    slots: Vec<u128>,
    used: usize,
}

impl Table {
    pub(crate) fn get(&self, hash: KeyHash) -> Option<i64> {
        let shard = self.shards.get(hash.shard()).filter(|shard| shard.used > 0)?;
        Some(offset_in(shard.slots[shard.place_of(hash.0)])).filter(|offset| *offset >= 0)
    }

    /// The table may forget the offsets below `floor`, which must not be negative.
    pub(crate) fn raise(&mut self, hash: KeyHash, offset: i64, floor: i64) {
        self.shards.resize_with(SHARDS, Shard::default);
        let shard = &mut self.shards[hash.shard()];
        if shard.used >= shard.slots.len() * 7 / 8 {
            self.slot_count -= shard.slots.len();
            *shard = shard.resized(floor);
            self.slot_count += shard.slots.len();
        }
        shard.raise((hash.0 & !OFFSET_MASK) | (offset + 1) as u128);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.slot_count * size_of::<u128>() + self.shards.len() * size_of::<Shard>()
    }
}

impl Shard {
    fn place_of(&self, hash: u128) -> usize {
        // The places keep the order of the hashes, so a resize passes through the memory in order.
        let mut place = (((hash >> 64) * self.slots.len() as u128) >> 64) as usize;
        while self.slots[place] != 0 && (self.slots[place] ^ hash) > OFFSET_MASK {
            place = if place + 1 == self.slots.len() { 0 } else { place + 1 };
        }
        place
    }

    fn raise(&mut self, slot: u128) {
        let place = self.place_of(slot);
        self.used += usize::from(self.slots[place] == 0);
        self.slots[place] = self.slots[place].max(slot);
    }

    fn resized(&self, floor: i64) -> Shard {
        let kept = self.slots.iter().filter(|slot| offset_in(**slot) >= floor);
        let mut resized = Shard { slots: vec![0; kept.clone().count() * 10 / 7 + 4], used: 0 };
        for slot in kept {
            resized.raise(*slot);
        }
        resized
    }
}

fn offset_in(slot: u128) -> i64 {
    (slot & OFFSET_MASK) as i64 - 1
}
