//! The identity of a replica, and positions in the log.

use protocol::Uuid;

/// The identity of a replica: its node id and the id of its metadata log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ReplicaKey {
    /// Node id.
    pub id: i32,
    /// Id of the log directory. Zero if unknown, which is normal with `kraft.version` 0.
    pub directory_id: Uuid,
}

impl ReplicaKey {
    /// Whether a replica is the one that this key names.
    /// A key without a directory id matches every directory of the node.
    pub fn matches(&self, replica: &ReplicaKey) -> bool {
        self.id == replica.id && (self.directory_id.is_zero() || self.directory_id == replica.directory_id)
    }
}

/// An end offset and the epoch of the last record before it. Also the id of a snapshot. Ordered by epoch first, because
/// a log with a newer epoch is newer, whatever its length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct OffsetAndEpoch {
    /// Leader epoch.
    pub epoch: i32,
    /// Offset, exclusive.
    pub offset: i64,
}
