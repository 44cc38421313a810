//! A recovering voter has started without a log and without `quorum-state`. It is new, or it has lost its disk with the
//! votes and records that it had confirmed. So it counts for no majority:
//!
//! - It votes only for a candidate with an empty log.
//!   Such a candidate needs all voters, so it wins only in a new cluster.
//! - It fetches without its node id, and names no leader in its responses.
//!
//! Its recovery ends when it votes or leads in a new cluster. In an existing cluster, it must first have the leader's
//! whole log, and a majority of the voters must name this leader. Then no forgotten vote has elected a newer leader.

use std::collections::BTreeSet;

use protocol::Uuid;

use crate::fault::Fault;
use crate::machine::{Machine, Role};
use crate::{Destination, ReplicaKey};

/// The leader does not count the fetches of this replica.
const NOBODY: ReplicaKey = ReplicaKey { id: -1, directory_id: Uuid::ZERO };
/// With more voters, a majority can name a leader while a candidate outside of it still counts a forgotten vote.
const VOTERS_WITHOUT_WAIT_MAX: usize = 3;

impl Machine {
    /// Whether this node may have forgotten votes or records.
    pub fn is_recovering(&self) -> bool {
        self.election.is_recovering
    }

    /// Whether this node is recovering and has a part of the log. The voters in this part can be outdated.
    pub(crate) fn is_copying(&self) -> bool {
        self.is_recovering() && !self.log.is_empty()
    }

    /// The sender of this node's fetches.
    pub(crate) fn fetcher(&self) -> ReplicaKey {
        if self.is_recovering() && !self.has(Fault::CountsFetchesWhileRecovering) { NOBODY } else { self.key() }
    }

    /// Whether this recovering voter looks for the end of the leader's log. It waits until each election with a
    /// forgotten vote has ended.
    pub(crate) fn seeks_log_end(&self) -> bool {
        let can_hide_candidate = self.is_voter() && self.voters.latest().len() > VOTERS_WITHOUT_WAIT_MAX;
        let ballot_ms_max = 2 * self.settings.election_timeout_ms;
        let has_waited = !can_hide_candidate || self.uptime_ms >= self.started_ms + ballot_ms_max;
        self.is_recovering() && has_waited && !self.voters.latest().is_empty()
    }

    /// Notes that the leader has no further records. Its response is the first confirmation.
    pub(crate) fn log_end_reached(&mut self) {
        if !self.seeks_log_end() {
            return;
        }
        let Role::Follower(follower) = &mut self.role else { return };
        let Some(leader_id) = self.election.leader_id else { return };

        follower.confirmed_by = Some(BTreeSet::new());
        self.add_confirmation(leader_id);
    }

    /// Asks the other voters for their leader, with fetches that they must reject.
    pub(crate) fn request_confirmations(&mut self, confirmed_by: &BTreeSet<i32>) {
        let ids = self.voters.latest().iter().map(|voter| voter.key.id);
        let missing = ids.filter(|id| *id != self.key().id && !confirmed_by.contains(id)).map(Destination::Node);
        let ready: Vec<_> = missing.filter(|voter| self.connections.is_ready(*voter, self.uptime_ms)).collect();
        for voter in ready {
            self.send_fetch(voter);
        }
    }

    /// Notes that a node has named the current leader.
    pub(crate) fn add_confirmation(&mut self, id: i32) {
        let voters = self.voters.latest();
        let needs_no_majority = self.has(Fault::TrustsLeaderAlone);
        let Role::Follower(follower) = &mut self.role else { return };
        let Some(confirmed_by) = &mut follower.confirmed_by else { return };

        confirmed_by.insert(id);
        let confirming_voters = confirmed_by.iter().filter(|id| voters.voter(**id).is_some()).count();
        if confirming_voters >= voters.majority() || needs_no_majority {
            follower.confirmed_by = None;
            self.election.is_recovering = false;
            // The next fetch must not wait for a dead voter.
            self.connections.reset();
        }
    }
}
