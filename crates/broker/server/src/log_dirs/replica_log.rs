//! Finds the log of a replica in the log directories, whatever its role is.

use std::sync::Arc;

use protocol::{TopicPartition, Uuid};
use storage::Log;

use crate::log_dirs::directories::{Directories, OpenDirectory};
use crate::node::Node;

/// The log of a leader or follower on this broker.
pub(crate) struct ReplicaLog {
    pub(crate) log: Arc<Log>,
    pub(crate) directory: Uuid,
    /// The directory in the committed metadata.
    pub(crate) assigned: Uuid,
}

impl ReplicaLog {
    /// Returns `None` if this broker has no replica of the partition, or if its log directory is offline.
    pub(crate) fn find(node: &Node, directories: &Directories, name: &TopicPartition) -> Option<ReplicaLog> {
        let committed = node.quorum.image();
        let topic = committed.image.topics.by_name(&name.topic)?;
        let partition = topic.partition(name.partition).filter(|known| known.replicas.contains(&node.id))?;
        let assigned = partition.directory_of(node.id);
        let in_directory = |opened: &OpenDirectory| {
            let log = opened.dir.log(name).filter(|log| log.id().topic_id == topic.id)?;
            Some(ReplicaLog { log, directory: opened.id, assigned })
        };
        // At the end of a move, two directories contain the log for a moment.
        directories.online().filter_map(in_directory).min_by_key(|found| found.directory != assigned)
    }
}
