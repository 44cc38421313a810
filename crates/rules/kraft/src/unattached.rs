//! A node that does not know the leader, or has lost it.
//! It asks other nodes for the leader, until its election timeout.

use crate::Destination;
use crate::fault::Fault;
use crate::machine::{Machine, Role};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Unattached {
    /// When this node starts an election. Never for observers.
    pub(crate) election_ms: u64,
}

impl Machine {
    /// Enters a newer epoch, or stays in this one without following a leader.
    pub(crate) fn become_unattached(&mut self, epoch: i32) {
        let election_ms = self.remaining_election_timeout();
        if epoch > self.election.epoch {
            self.election.enter(epoch);
        }
        self.enter(Role::Unattached(Unattached { election_ms }));
    }

    /// Keeps the time of the next election. Otherwise the candidates of others could delay it again and again.
    fn remaining_election_timeout(&mut self) -> u64 {
        if !self.is_electable() {
            return u64::MAX;
        }

        match &self.role {
            Role::Unattached(unattached) if unattached.election_ms < u64::MAX => unattached.election_ms,
            Role::Prospective(ballot) if !ballot.is_lost() => ballot.election_ms,
            Role::Candidate(ballot) => ballot.election_ms,
            Role::Resigned(resigned) => resigned.election_ms,
            _ => self.election_timeout_ms(),
        }
    }

    pub(crate) fn advance_unattached(&mut self) {
        // A vote starts the timeout even on an observer, and a snapshot can add or remove this voter.
        let election_ms = self.remaining_election_timeout();
        self.role = Role::Unattached(Unattached { election_ms });

        if self.uptime_ms >= election_ms {
            self.become_prospective();
        } else if self.log.is_flushed() {
            self.fetch_from_any_server();
        }
    }

    /// Asks a random server, because any of them may know the leader.
    pub(crate) fn fetch_from_any_server(&mut self) {
        // The server can be the leader, which takes a fetch as the promise that all earlier records are on disk.
        let may_fetch = self.log.is_flushed() || self.has(Fault::FetchesBeforeFlushing);
        assert!(may_fetch, "a node fetches before its log is on disk");

        if self.connections.is_any_waiting(self.uptime_ms) {
            return;
        }

        let mut servers: Vec<_> = self.servers().collect();
        let first = self.random.below(servers.len() as u64) as usize;
        servers.rotate_left(first);
        if let Some(server) = servers.into_iter().find(|server| self.connections.is_ready(*server, self.uptime_ms)) {
            self.send_fetch(server);
        }
    }

    /// The bootstrap servers and the other voters in the log. All bootstrap servers may have left the quorum.
    fn servers(&self) -> impl Iterator<Item = Destination> {
        // A follower asks other nodes only after a request to its leader has failed.
        let failed = if matches!(self.role, Role::Follower(_)) { self.election.leader_id } else { None };
        let logged = if self.kraft_version() > 0 { Some(self.voters.latest()) } else { None };
        let ids = logged.into_iter().flat_map(|voters| voters.iter()).map(|voter| voter.key.id);
        let others = ids.filter(move |id| *id != self.key().id && Some(*id) != failed).map(Destination::Node);

        (0..self.settings.bootstrap_servers).map(Destination::BootstrapServer).chain(others)
    }
}
