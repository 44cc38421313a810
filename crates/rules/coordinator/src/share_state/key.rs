//! The name of a share partition.

use std::fmt;
use std::sync::Arc;

use protocol::Uuid;

/// A partition of a topic, as one share group reads it.
///
/// Its text is `group:topic id:partition`. The [hash](crate::group_partition) of this text selects the share
/// coordinator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SharePartitionKey {
    /// The share group.
    pub group_id: Arc<str>,
    /// The topic.
    pub topic_id: Uuid,
    /// The index of the partition.
    pub partition: i32,
}

impl SharePartitionKey {
    /// Parses a key of FindCoordinator. The group id may contain colons, but must not be blank.
    pub fn parse(text: &str) -> Option<SharePartitionKey> {
        // Kafka ignores colons at the end.
        let mut fields = text.trim_end_matches(':').rsplitn(3, ':');
        let partition = fields.next()?.parse().ok()?;
        let topic_id = fields.next()?.parse().ok()?;
        let group_id = fields.next().filter(|id| id.chars().any(|letter| letter > ' '))?;
        Some(SharePartitionKey { group_id: group_id.into(), topic_id, partition })
    }
}

impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group_id, self.topic_id, self.partition)
    }
}
