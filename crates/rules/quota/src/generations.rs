//! A map with bounded memory that forgets unused entries.
//! Clients choose their ids, so they must not determine the size of a map.

use std::collections::BTreeMap;
use std::time::Duration;

/// The memory of a generation, in bytes. That is enough for about 20,000 entries with short names.
const GENERATION_BYTES_MAX: usize = 16 << 20;
/// The age at which a generation becomes the previous generation. Kafka also forgets a rate after an hour.
const GENERATION_AGE_MAX: Duration = Duration::from_secs(60 * 60);

/// Two generations of entries. Each use moves an entry into the current generation.
/// When that is full or old, the previous one is dropped.
#[derive(Debug)]
pub(crate) struct Generations<K, V> {
    current: BTreeMap<K, V>,
    previous: BTreeMap<K, V>,
    current_bytes: usize,
    current_since: Duration,
}

impl<K, V> Default for Generations<K, V> {
    fn default() -> Generations<K, V> {
        let (current, previous) = Default::default();
        Generations { current, previous, current_bytes: 0, current_since: Duration::ZERO }
    }
}

impl<K: Ord + Clone, V> Generations<K, V> {
    /// Returns the entry of a key, and creates it if necessary. `heap_bytes` is the memory that key and value allocate.
    pub(crate) fn entry(&mut self, key: &K, heap_bytes: usize, now: Duration, create: impl FnOnce() -> V) -> &mut V {
        if self.current_bytes >= GENERATION_BYTES_MAX || now.saturating_sub(self.current_since) >= GENERATION_AGE_MAX {
            self.previous = std::mem::take(&mut self.current);
            self.current_bytes = 0;
            self.current_since = now;
        }

        self.current.entry(key.clone()).or_insert_with(|| {
            // The nodes of the tree are at least half full.
            self.current_bytes += heap_bytes + 2 * size_of::<(K, V)>();
            self.previous.remove(key).unwrap_or_else(create)
        })
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.current.iter().chain(&self.previous)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_keys_has_bounded_memory_and_keeps_an_entry_that_is_in_use() {
        let mut map = Generations::<u32, u32>::default();
        for key in 1..=1_000 {
            map.entry(&key, 1 << 20, Duration::ZERO, || 0);
            *map.entry(&0, 0, Duration::ZERO, || 0) += 1;
        }
        assert!(map.iter().count() <= 2 * (GENERATION_BYTES_MAX >> 20) + 1);
        assert_eq!(*map.entry(&0, 0, Duration::ZERO, || 0), 1_000);
    }

    #[test]
    fn an_unused_entry_expires_after_two_generations() {
        let mut map = Generations::<u32, ()>::default();
        for key in 0..3 {
            map.entry(&key, 0, GENERATION_AGE_MAX * key, || ());
        }
        assert_eq!(map.iter().map(|(key, ())| *key).collect::<Vec<_>>(), [2, 1]);
    }
}
