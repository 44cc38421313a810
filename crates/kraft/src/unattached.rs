//! A node that does not know the leader, or has lost it. It asks other nodes for the leader, until its election timeout.

use crate::Destination;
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
        match &self.role {
            _ if !self.is_electable() => u64::MAX,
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
        if self.now_ms >= election_ms {
            self.become_prospective();
        } else if self.log.is_flushed() {
            self.fetch_from_any_server();
        }
    }

    /// Asks a random server, because any of them may know the leader.
    pub(crate) fn fetch_from_any_server(&mut self) {
        let servers = self.settings.bootstrap_servers;
        if self.connections.is_any_waiting(self.now_ms) {
            return;
        }
        let first = self.random.below(servers as u64) as usize;
        let mut servers = (0..servers).map(|index| Destination::BootstrapServer((first + index) % servers));
        if let Some(server) = servers.find(|server| self.connections.is_ready(*server, self.now_ms)) {
            self.send_fetch(server);
        }
    }
}
