//! A member of a classic group.

use std::sync::Arc;

use bytes::Bytes;
use coordinator_runtime::Token;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;

use crate::sessions::Presence;

/// A JoinGroup request that waits for the rebalance.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AwaitingJoin {
    pub token: Token,
    pub version: i16,
}

/// The session of a member. A heartbeat moves only the deadline and leaves the timer unchanged. If the timer fires
/// before the deadline, it is set again.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Session {
    pub deadline_ms: i64,
    pub timer_ms: Option<i64>,
}

/// A member, which joined with an id from the coordinator.
#[derive(Debug, Default)]
pub(crate) struct Member {
    pub id: Arc<str>,
    /// The instance id of a static member (KIP-345).
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// Empty after a load.
    pub presence: Presence,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The supported protocols in order of preference, with the member's metadata for each.
    pub protocols: Vec<JoinGroupRequestProtocol>,
    pub assignment: Bytes,
    /// Whether the member has not received a JoinGroup response yet.
    pub is_new: bool,
    /// Whether the member has not sent the SyncGroup request of this generation yet.
    pub is_sync_missing: bool,
    pub awaiting_join: Option<AwaitingJoin>,
    pub awaiting_sync: Option<Token>,
    pub session: Session,
}

impl Member {
    pub fn is_static(&self) -> bool {
        self.instance_id.is_some()
    }

    /// Whether a JoinGroup with these protocols changes nothing.
    pub fn matches(&self, protocols: &[JoinGroupRequestProtocol]) -> bool {
        self.protocols == protocols
    }

    /// Returns the metadata for a protocol; empty if the member does not support it.
    pub fn metadata(&self, protocol: Option<&str>) -> Bytes {
        let found = self.protocols.iter().find(|known| Some(known.name.as_str()) == protocol);
        found.map_or_else(Bytes::new, |known| known.metadata.clone())
    }

    /// Whether the session stays open without heartbeats, because the member waits for a response. This does not apply
    /// to new members: they do not know their id and cannot send heartbeats, so their client may be gone.
    pub fn is_awaiting_response(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }
}
