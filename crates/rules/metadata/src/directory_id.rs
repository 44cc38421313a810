//! Reserved ids of log directories (KIP-858).

use protocol::Uuid;

/// Reserved ids of log directories.
#[derive(Clone, Copy, Debug)]
pub struct DirectoryId;

impl DirectoryId {
    /// The directory is unknown, because the partition is older than directory ids.
    pub const MIGRATING: Uuid = Uuid::ZERO;
    /// The broker has not yet assigned a directory to the replica.
    pub const UNASSIGNED: Uuid = Uuid(1_u128.to_be_bytes());
    /// The directory of the replica no longer exists.
    pub const LOST: Uuid = Uuid(2_u128.to_be_bytes());

    /// Whether this id is reserved. The first hundred ids are.
    pub fn is_reserved(id: Uuid) -> bool {
        u128::from_be_bytes(id.0) < 100
    }
}
