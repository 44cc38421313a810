//! A follower replaces its whole log with a new copy, because a compacted log must not mix the records of two replicas: one replica can keep
//! a value whose tombstone the other has removed.

use crate::replica::Role;
use crate::{Now, Replica};

impl Replica {
    /// Asks for a new copy, because the log has a hole and broker `leader` has none. Does nothing unless that broker leads.
    ///
    /// An earlier fetch could return the emptied replica to the ISR. So the follower [withdraws](Replica::wants_to_withdraw), and waits for
    /// a leader epoch that begins while it is not eligible.
    pub fn start_anew(&mut self, now: Now, leader: i32) {
        if matches!(self.role, Role::Follower(follower) if follower.leader == leader) && !now.log.is_empty() {
            self.wants_copy_of = Some(leader);
        }
    }

    /// Whether this follower must leave the ISR before its new copy.
    pub fn wants_to_withdraw(&self) -> bool {
        self.wants_copy_of.is_some() && self.is_in_sync
    }
}
