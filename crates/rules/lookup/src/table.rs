//! A hash table with 18 to 23 bytes for each key. The standard one needs up to 58 while it doubles.

use siphasher::sip128::SipHasher13;

use crate::snapshot::{WordReader, WordWriter};

/// An index holds only offsets below this one.
pub const OFFSET_END: i64 = (1 << 48) - 1;
/// The bits of a slot after its hash.
const ENTRY_MASK: u128 = (1 << 49) - 1;
const TOMBSTONE_BIT: u128 = 1;
/// A smaller shard has little to free, so it gets no sweep and keeps its tombstones.
const SWEPT_SLOTS_MIN: usize = 64;
/// The shards grow one at a time, so only a small part of the table exists twice.
const SHARDS: usize = 64;

/// Stands for a key. A table uses 85 of its bits.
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

/// The entries that a table may forget.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Floors {
    /// All entries below this offset, which must not be negative.
    pub(crate) all: i64,
    /// The tombstones below this offset.
    pub(crate) tombstones: i64,
}

/// The highest offset of each hash.
#[derive(Default)]
pub(crate) struct Table {
    shards: Vec<Shard>,
    slot_count: usize,
}

/// Uses linear probing. A slot has 79 bits of the hash, the offset plus 1, and the bit of a tombstone.
/// An empty slot is 0.
#[derive(Default)]
struct Shard {
    slots: Vec<u128>,
    used: usize,
    /// The tombstones that it has received since its last resize.
    new_tombstones: usize,
    /// [`Floors::all`] at that time.
    floor: i64,
}

impl Table {
    pub(crate) fn get(&self, hash: KeyHash) -> Option<i64> {
        let shard = self.shards.get(hash.shard()).filter(|shard| shard.used > 0)?;
        Some(offset_in(shard.slots[shard.place_of(hash.0)])).filter(|offset| *offset >= 0)
    }

    /// Returns the offset that the hash had before, or -1.
    pub(crate) fn raise(&mut self, hash: KeyHash, offset: i64, is_tombstone: bool, floors: Floors) -> i64 {
        self.shards.resize_with(SHARDS, Shard::default);
        let number = hash.shard();
        if self.shards[number].used >= self.shards[number].slots.len() * 7 / 8 {
            self.resize(number, floors);
        }

        let shard = &mut self.shards[number];
        shard.new_tombstones += usize::from(is_tombstone);
        shard.raise((hash.0 & !ENTRY_MASK) | (((offset + 1) as u128) << 1) | u128::from(is_tombstone))
    }

    /// Returns the offsets of all entries, in no order.
    pub(crate) fn offsets(&self) -> impl Iterator<Item = i64> {
        self.shards.iter().flat_map(|shard| &shard.slots).filter(|slot| **slot != 0).map(|slot| offset_in(*slot))
    }

    /// The same without the tombstones.
    pub(crate) fn value_offsets(&self) -> impl Iterator<Item = i64> {
        let slots = self.shards.iter().flat_map(|shard| &shard.slots);
        slots.filter(|slot| **slot != 0 && **slot & TOMBSTONE_BIT == 0).map(|slot| offset_in(*slot))
    }

    /// Writes the slots in their places, so that a load needs no hashing.
    pub(crate) fn encode(&self, out: &mut WordWriter) {
        out.numbers([self.shards.len() as i64]);
        for shard in &self.shards {
            out.numbers([shard.slots.len() as i64, shard.used as i64, shard.new_tombstones as i64, shard.floor]);
            for slot in &shard.slots {
                out.word(*slot);
            }
        }
    }

    pub(crate) fn decode(input: &mut WordReader<'_>) -> Option<Table> {
        let mut table = Table::default();
        let [shard_count] = input.numbers()?;
        for _ in 0..shard_count {
            let [slot_count, used, new_tombstones, floor] = input.numbers()?;
            let slots = input.words(slot_count as usize)?;
            table.slot_count += slots.len();
            table.shards.push(Shard { slots, used: used as usize, new_tombstones: new_tombstones as usize, floor });
        }
        Some(table)
    }

    /// Removes the entries with these sorted offsets.
    pub(crate) fn remove(&mut self, offsets: &[i64], floors: Floors) {
        for number in 0..self.shards.len() {
            let mut has_holes = false;
            for slot in &mut self.shards[number].slots {
                if offsets.binary_search(&offset_in(*slot)).is_ok() {
                    *slot = 0;
                    has_holes = true;
                }
            }
            // A hole would end the search for a later slot.
            if has_holes {
                self.resize(number, floors);
            }
        }
    }

    /// Frees the memory of the dead keys in one shard.
    pub(crate) fn drop_dead_keys(&mut self, floors: Floors) {
        if let Some(number) = self.shard_with_dead_keys(floors) {
            self.resize(number, floors);
        }
    }

    /// Returns a shard that a resize can make smaller.
    pub(crate) fn shard_with_dead_keys(&self, floors: Floors) -> Option<usize> {
        let has_many_tombstones = |shard: &Shard| floors.tombstones > 0 && shard.new_tombstones > shard.used / 4;
        self.shards.iter().position(|it| it.is_swept() && (it.floor < floors.all || has_many_tombstones(it)))
    }

    /// Drops the dead keys of a shard, and gives it room for further keys.
    fn resize(&mut self, number: usize, floors: Floors) {
        let shard = &mut self.shards[number];
        self.slot_count -= shard.slots.len();
        *shard = shard.resized(floors);
        self.slot_count += shard.slots.len();
    }

    pub(crate) fn bytes(&self) -> usize {
        self.slot_count * size_of::<u128>() + self.shards.len() * size_of::<Shard>()
    }
}

impl Shard {
    fn place_of(&self, hash: u128) -> usize {
        // The places keep the order of the hashes, so a resize passes through the memory in order.
        let mut place = (((hash >> 64) * self.slots.len() as u128) >> 64) as usize;
        while self.slots[place] != 0 && (self.slots[place] ^ hash) > ENTRY_MASK {
            place = if place + 1 == self.slots.len() { 0 } else { place + 1 };
        }
        place
    }

    fn raise(&mut self, slot: u128) -> i64 {
        let place = self.place_of(slot);
        let before = self.slots[place];
        self.used += usize::from(before == 0);
        self.slots[place] = before.max(slot);
        offset_in(before)
    }

    fn is_swept(&self) -> bool {
        self.slots.len() >= SWEPT_SLOTS_MIN
    }

    fn resized(&self, floors: Floors) -> Shard {
        let tombstone_floor = if self.is_swept() { floors.tombstones.max(floors.all) } else { floors.all };
        let floor_of = |slot: u128| if slot & TOMBSTONE_BIT == 0 { floors.all } else { tombstone_floor };
        let kept = self.slots.iter().filter(|slot| offset_in(**slot) >= floor_of(**slot));

        let slots = vec![0; kept.clone().count() * 10 / 7 + 4];
        let mut resized = Shard { slots, used: 0, new_tombstones: 0, floor: floors.all };
        for slot in kept {
            resized.raise(*slot);
        }
        resized
    }
}

fn offset_in(slot: u128) -> i64 {
    ((slot & ENTRY_MASK) >> 1) as i64 - 1
}
