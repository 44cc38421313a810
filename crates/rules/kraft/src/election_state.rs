//! The durable part of an election: the epoch, its leader and the vote of this node.

use crate::ReplicaKey;

/// The content of `quorum-state`. Without the file, the epoch is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ElectionState {
    /// The newest epoch that this node knows.
    pub epoch: i32,
    /// Node id of the leader of this epoch.
    pub leader_id: Option<i32>,
    /// The candidate that received this node's vote in this epoch.
    pub voted: Option<ReplicaKey>,
    /// Whether this node may have forgotten votes or records. Kafka's file has no such field, so the shell stores a
    /// marker. It must create the marker before it writes the file, and remove the marker afterwards.
    pub is_recovering: bool,
}

impl ElectionState {
    /// Enters a newer epoch, whose leader is unknown.
    pub(crate) fn enter(&mut self, epoch: i32) {
        assert!(epoch > self.epoch, "epoch {epoch} is not newer than {self:?}");
        *self = ElectionState { epoch, leader_id: None, voted: None, ..*self };
    }

    /// Votes in the current epoch.
    pub(crate) fn vote(&mut self, candidate: ReplicaKey) {
        assert!(self.voted.is_none(), "a second vote in an epoch, for {candidate:?} after {self:?}");
        self.voted = Some(candidate);
    }

    /// Records the leader of the current epoch.
    pub(crate) fn follow(&mut self, leader_id: i32) {
        let known = self.leader_id.unwrap_or(leader_id);
        assert!(known == leader_id, "a second leader in an epoch, {leader_id} after {self:?}");
        self.leader_id = Some(leader_id);
    }
}
