//! Decides which topics keep their indexes within `yeoul.get.bytes.max`, and how long a start waits for them.

use std::collections::BTreeMap;

use protocol::Uuid;

/// After this time, an evicted topic tries again, because it may have fewer keys.
const EVICTION_MS: i64 = 600_000;
const LOAD_MS_MAX: i64 = 300_000;
const STANDSTILL_MS_MAX: i64 = 10_000;

/// The memory of a broker's indexes, by topic id.
#[derive(Default)]
pub struct Budget {
    /// The size and the owner.
    used: BTreeMap<Uuid, (usize, String)>,
    total: usize,
    /// The size and the uptime at which a topic has lost its index.
    evicted: BTreeMap<Uuid, (usize, i64)>,
}

impl Budget {
    /// Notes the size of a topic's index, and evicts topics until the others fit.
    /// Returns whether this topic may have an index.
    pub fn admit(&mut self, topic_id: Uuid, owner: String, bytes: usize, bytes_max: usize, uptime_ms: i64) -> bool {
        if let Some((needed, since_ms)) = self.evicted.get(&topic_id)
            && *needed > self.room(topic_id, bytes_max)
            && uptime_ms - since_ms < EVICTION_MS
        {
            return false;
        }
        self.evicted.remove(&topic_id);
        self.total -= self.used.insert(topic_id, (bytes, owner)).map_or(0, |(bytes, _)| bytes);
        self.total += bytes;
        while self.total > bytes_max
            && let Some((largest, needed)) = self.next_to_evict()
        {
            self.remove(largest);
            self.evicted.insert(largest, (needed, uptime_ms));
        }
        self.used.contains_key(&topic_id)
    }

    /// Returns the topic that will lose its index first, if the indexes use more than four fifths of the limit.
    pub fn endangered(&self, bytes_max: usize) -> Option<Uuid> {
        if self.total <= bytes_max / 5 * 4 {
            return None;
        }
        self.next_to_evict().map(|(topic_id, _)| topic_id)
    }

    /// Returns the largest topic of the largest owner. So an owner within an equal share never loses an index.
    fn next_to_evict(&self) -> Option<(Uuid, usize)> {
        let mut by_owner = BTreeMap::<&str, usize>::new();
        for (bytes, owner) in self.used.values() {
            *by_owner.entry(owner).or_default() += bytes;
        }
        let largest = self.used.iter().max_by_key(|(_, (bytes, owner))| (by_owner[owner.as_str()], *bytes));
        largest.map(|(topic_id, (bytes, _))| (*topic_id, *bytes))
    }

    /// Returns the bytes that the other topics leave.
    pub fn room(&self, topic_id: Uuid, bytes_max: usize) -> usize {
        bytes_max.saturating_sub(self.total - self.bytes_of(topic_id))
    }

    /// Returns 0 for an evicted topic.
    pub fn bytes_of(&self, topic_id: Uuid) -> usize {
        self.used.get(&topic_id).map_or(0, |(bytes, _)| *bytes)
    }

    /// Returns the ids of the topics that have lost their indexes.
    pub fn evicted(&self) -> Vec<Uuid> {
        self.evicted.keys().copied().collect()
    }

    /// Returns the number of those topics.
    pub fn evicted_count(&self) -> usize {
        self.evicted.len()
    }

    /// Whether a topic has lost its index.
    pub fn is_evicted(&self, topic_id: Uuid) -> bool {
        self.evicted.contains_key(&topic_id)
    }

    /// Forgets a topic.
    pub fn remove(&mut self, topic_id: Uuid) {
        self.total -= self.used.remove(&topic_id).map_or(0, |(bytes, _)| bytes);
        self.evicted.remove(&topic_id);
    }
}

/// Whether a start still waits for the indexes, if their loads began and last advanced at these uptimes.
/// Stored keys can make a load endless, and must not keep the broker from its other clients.
pub fn start_awaits_loads(began_ms: i64, advanced_ms: i64, uptime_ms: i64) -> bool {
    uptime_ms - began_ms < LOAD_MS_MAX && uptime_ms - advanced_ms < STANDSTILL_MS_MAX
}
