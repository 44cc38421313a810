//! Maps with texts as keys, whose clones share their data.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hasher};
use std::sync::Arc;

const SHARDS: usize = 32;

/// The hasher of all maps in the index.
pub(crate) type NameHashes = BuildHasherDefault<NameHasher>;
type Shard<V> = HashMap<Arc<str>, V, NameHashes>;

/// A change copies a single shard. A check looks up many prefixes that do not exist, and a trie would follow several
/// pointers for each.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ByName<V> {
    /// An empty shard is `None`, so that the order of changes does not affect equality.
    shards: [Option<Arc<Shard<V>>>; SHARDS],
}

impl<V: Clone> ByName<V> {
    pub(crate) fn get(&self, name: &str) -> Option<&V> {
        self.shards[shard_of(name)].as_ref()?.get(name)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &V)> {
        self.shards.iter().flatten().flat_map(|shard| shard.iter()).map(|(name, value)| (&**name, value))
    }

    /// `None` removes the name.
    pub(crate) fn set(&mut self, name: &str, value: Option<V>) {
        let slot = &mut self.shards[shard_of(name)];
        let shard = Arc::make_mut(slot.get_or_insert_default());
        match value {
            Some(value) => shard.insert(name.into(), value),
            None => shard.remove(name),
        };
        if shard.is_empty() {
            *slot = None;
        }
    }
}

/// Uses the middle of the hash, because `HashMap` uses both ends.
fn shard_of(name: &str) -> usize {
    (NameHashes::new().hash_one(name) >> 32) as usize % SHARDS
}

/// A hash without a secret, and much faster than SipHash for short names. Only administrators choose the keys, so
/// clients cannot cause collisions.
#[derive(Clone, Default)]
pub(crate) struct NameHasher(u64);

impl NameHasher {
    fn mix(&mut self, word: u64) {
        let product = u128::from(self.0 ^ word) * 0x9e37_79b9_7f4a_7c15;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }
}

impl Hasher for NameHasher {
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words.iter() {
            self.mix(u64::from_le_bytes(*word));
        }
        self.mix(rest.iter().fold(1, |word, byte| word << 8 | u64::from(*byte)));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
