//! The messages that share groups give up at the delivery limit, without dead letters. A share partition unloads when
//! its members leave, so its leader keeps the count here.

use std::sync::Arc;

use protocol::Uuid;
use serde::{Deserialize, Serialize};

use crate::HOUR_MS;

/// A group id can have 32 kB, so this limits a book to 8 MB.
const ENTRIES_MAX: usize = 256;

/// The messages of a topic that a group has dropped since its last hour without a drop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drops {
    /// The group id.
    pub group: Arc<str>,
    /// The id of the topic.
    pub topic_id: Uuid,
    /// The number of messages.
    pub messages: u64,
    /// The time of the last drop.
    pub last_ms: i64,
}

/// The drops on a broker, oldest first. A full book forgets the oldest entry.
#[derive(Debug, Default)]
pub struct DropBook(Vec<Drops>);

impl DropBook {
    /// Adds drops to the earlier drops of their group and topic.
    pub fn note(&mut self, mut new: Drops) {
        let same = self.0.extract_if(.., |it| it.topic_id == new.topic_id && it.group == new.group).next();
        new.messages += same.filter(|it| it.last_ms > new.last_ms - HOUR_MS).map_or(0, |it| it.messages);
        self.0.push(new);
        self.0.drain(..self.0.len().saturating_sub(ENTRIES_MAX));
    }

    /// Returns the entries with a drop in the last hour.
    pub fn recent(&self, now_ms: i64) -> Vec<Drops> {
        self.0.iter().filter(|it| it.last_ms > now_ms - HOUR_MS).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_add_up_until_an_hour_after_the_last() {
        let mut book = DropBook::default();
        for (last_ms, sum) in [(0, 2), (HOUR_MS - 1, 4), (2 * HOUR_MS, 2)] {
            book.note(Drops { group: "g".into(), topic_id: Uuid::default(), messages: 2, last_ms });
            assert_eq!(book.recent(last_ms + HOUR_MS - 1)[0].messages, sum);
            assert_eq!(book.recent(last_ms + HOUR_MS), []);
        }
    }
}
