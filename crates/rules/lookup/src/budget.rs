//! Decides which topics keep their indexes within `yeoul.get.bytes.max`.

use std::collections::BTreeMap;

use protocol::Uuid;

/// After this time, an evicted topic tries again, because it may have fewer keys.
const EVICTION_MS: i64 = 600_000;

/// The memory of a broker's indexes, by topic id.
#[derive(Default)]
pub struct Budget {
    used: BTreeMap<Uuid, usize>,
    total: usize,
    /// The size and the time at which a topic has lost its index.
    evicted: BTreeMap<Uuid, (usize, i64)>,
}

impl Budget {
    /// Notes the size of a topic's index, and evicts the largest topics until the others fit.
    /// Returns whether this topic may have an index.
    pub fn admit(&mut self, topic_id: Uuid, bytes: usize, bytes_max: usize, now_ms: i64) -> bool {
        if let Some((needed, since_ms)) = self.evicted.get(&topic_id)
            && *needed > self.room(topic_id, bytes_max)
            && now_ms - since_ms < EVICTION_MS
        {
            return false;
        }
        self.evicted.remove(&topic_id);
        self.total -= self.used.insert(topic_id, bytes).unwrap_or(0);
        self.total += bytes;
        while self.total > bytes_max
            && let Some((&largest, &needed)) = self.used.iter().max_by_key(|(_, bytes)| **bytes)
        {
            self.remove(largest);
            self.evicted.insert(largest, (needed, now_ms));
        }
        self.used.contains_key(&topic_id)
    }

    /// Returns the bytes that the other topics leave.
    pub fn room(&self, topic_id: Uuid, bytes_max: usize) -> usize {
        bytes_max.saturating_sub(self.total - self.bytes_of(topic_id))
    }

    /// Returns 0 for an evicted topic.
    pub fn bytes_of(&self, topic_id: Uuid) -> usize {
        self.used.get(&topic_id).copied().unwrap_or(0)
    }

    /// Returns the ids of the topics that have lost their indexes.
    pub fn evicted(&self) -> Vec<Uuid> {
        self.evicted.keys().copied().collect()
    }

    /// Forgets a topic.
    pub fn remove(&mut self, topic_id: Uuid) {
        self.total -= self.used.remove(&topic_id).unwrap_or(0);
        self.evicted.remove(&topic_id);
    }
}
