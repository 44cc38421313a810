//! Decides which downloads stay in memory.
//!
//! A chunk serves several fetches. If new chunks always replaced the oldest, many readers would evict each other's
//! chunks before their first use. So a chunk is protected for a limited time, and further downloads wait.

use std::collections::BTreeMap;

/// The protection of an entry that waits for its first reader.
/// No reader can protect an entry for longer after its first use.
const PROTECTED_MS_MAX: i64 = 5_000;
/// The protection of an entry between two fetches.
const BETWEEN_USES_MS: i64 = 1_000;
/// An optional download replaces an unfinished entry only after this time without a use.
const ABANDONED_MS: i64 = 10_000;
/// An entry leaves the memory after this time without a use.
const EXPIRY_MS: i64 = 120_000;
/// The smallest charge for an entry, which limits their number.
const ENTRY_BYTES_MIN: usize = 16 << 10;
/// A reader that finishes a chunk within this time gets the whole read-ahead.
const FAST_READER_MS: i64 = 2_000;
/// The read-ahead of a fast reader. With 100 ms for each request, it allows about 300 MB/s.
const AHEAD_CHUNKS_MAX: usize = 8;

/// The reason for a download.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// A reader waits for it.
    Awaited,
    /// Read-ahead and monitoring. They leave a quarter of the cache to waiting readers.
    Optional,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Loading,
    Unread,
    ReadSince(i64),
    Finished,
}

struct Entry<V> {
    value: V,
    bytes: usize,
    stage: Stage,
    used_ms: i64,
}

impl<V> Entry<V> {
    fn yields_to(&self, need: Need, uptime_ms: i64) -> bool {
        let idle_ms = uptime_ms - self.used_ms;
        match (self.stage, need) {
            (Stage::Loading, _) => false,
            (Stage::Finished, _) => true,
            (_, Need::Optional) => idle_ms >= ABANDONED_MS,
            (Stage::Unread, _) => idle_ms >= PROTECTED_MS_MAX,
            (Stage::ReadSince(since_ms), _) => idle_ms >= BETWEEN_USES_MS || uptime_ms - since_ms >= PROTECTED_MS_MAX,
        }
    }
}

/// Running and completed downloads. All times are uptimes in milliseconds.
pub struct Cache<K, V> {
    entries: BTreeMap<K, Entry<V>>,
    bytes: usize,
}

impl<K, V> Default for Cache<K, V> {
    fn default() -> Self {
        Cache { entries: BTreeMap::new(), bytes: 0 }
    }
}

impl<K: Ord + Clone, V> Cache<K, V> {
    /// Returns an entry. This does not count as a use.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|entry| &entry.value)
    }

    /// Returns the entries from a key on, in order.
    pub fn starting_at(&self, key: K) -> impl Iterator<Item = (&K, &V)> {
        self.entries.range(key..).map(|(key, entry)| (key, &entry.value))
    }

    /// Evicts entries, and returns whether `bytes` fit now. An awaited entry above the limit fits into an empty cache.
    pub fn make_room(&mut self, bytes: usize, bytes_max: usize, need: Need, uptime_ms: i64) -> bool {
        let bytes_max = if need == Need::Optional { bytes_max / 4 * 3 } else { bytes_max };
        while self.bytes.saturating_add(bytes) > bytes_max {
            let yielding = self.entries.iter().filter(|(_, entry)| entry.yields_to(need, uptime_ms));
            match yielding.min_by_key(|(_, entry)| (entry.stage != Stage::Finished, entry.used_ms)) {
                Some((key, _)) => self.remove(&key.clone()),
                None => return self.entries.is_empty() && need == Need::Awaited,
            }
        }
        true
    }

    /// Adds or replaces a running download.
    pub fn begin(&mut self, key: K, value: V, bytes: usize) {
        self.remove(&key);
        let bytes = bytes.max(ENTRY_BYTES_MIN);
        self.bytes += bytes;
        self.entries.insert(key, Entry { value, bytes, stage: Stage::Loading, used_ms: 0 });
    }

    /// Notes the end of a download.
    pub fn note_loaded(&mut self, key: &K, uptime_ms: i64) {
        self.advance(key, uptime_ms, |_| Stage::Unread);
    }

    /// Notes that a reader has taken a part of a loaded entry.
    pub fn note_read(&mut self, key: &K, uptime_ms: i64) {
        self.advance(
            key,
            uptime_ms,
            |old| if let Stage::ReadSince(_) = old { old } else { Stage::ReadSince(uptime_ms) },
        );
    }

    /// Ends the protection of a loaded entry. Returns the number of chunks to read ahead: they must not expire before a
    /// slow reader comes.
    pub fn note_finished(&mut self, key: &K, uptime_ms: i64) -> usize {
        match self.advance(key, uptime_ms, |_| Stage::Finished) {
            Some(Stage::ReadSince(since_ms)) if uptime_ms - since_ms > FAST_READER_MS => 1,
            _ => AHEAD_CHUNKS_MAX,
        }
    }

    fn advance(&mut self, key: &K, uptime_ms: i64, next: impl FnOnce(Stage) -> Stage) -> Option<Stage> {
        let entry = self.entries.get_mut(key)?;
        let before = entry.stage;
        entry.stage = next(before);
        entry.used_ms = uptime_ms;
        Some(before)
    }

    /// Removes an entry, if it exists.
    pub fn remove(&mut self, key: &K) {
        self.bytes -= self.entries.remove(key).map_or(0, |entry| entry.bytes);
    }

    /// Removes the entries that nobody has used for two minutes. Returns whether others remain.
    pub fn expire(&mut self, uptime_ms: i64) -> bool {
        self.entries.retain(|_, entry| entry.stage == Stage::Loading || uptime_ms - entry.used_ms < EXPIRY_MS);
        self.bytes = self.entries.values().map(|entry| entry.bytes).sum();
        self.bytes > 0
    }
}
