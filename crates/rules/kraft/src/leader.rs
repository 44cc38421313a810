//! A node that leads the epoch. It appends records, and commits them when a majority of the voters has them on disk.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ErrorCode;

use crate::fault::Fault;
use crate::fetches::{WaitingFetch, no_batches};
use crate::machine::{Machine, Role};
use crate::messages::{BeginQuorumEpochRequest, Request};
use crate::voter_changes::VoterChange;
use crate::{Content, Destination, Effect, ReplicaKey, Voter, VoterSet};

/// Time after which the leader forgets an observer that no longer fetches.
const OBSERVER_SESSION_MS: u64 = 300_000;
/// Limits the replicas and the waiting fetches of a leader, because requests can invent any number of observers.
pub(crate) const REPLICAS_MAX: usize = 4_096;

/// What the leader knows of another replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Progress {
    /// All records below this offset are on the disk of the replica.
    pub end_offset: i64,
    /// When the replica fetched last.
    pub last_fetch_ms: u64,
    /// When the replica last had all records that the leader had.
    pub last_caught_up_ms: Option<u64>,
    /// The end of the leader's log at the last fetch.
    leader_end_offset: i64,
}

impl Progress {
    fn record(&mut self, end_offset: i64, leader_end_offset: i64, uptime_ms: u64) {
        if end_offset >= leader_end_offset {
            self.last_caught_up_ms = Some(uptime_ms);
        } else if end_offset >= self.leader_end_offset && self.leader_end_offset > 0 {
            // The replica now has all records that the leader had at its previous fetch.
            self.last_caught_up_ms = self.last_caught_up_ms.max(Some(self.last_fetch_ms));
        }
        *self = Progress { end_offset, leader_end_offset, last_fetch_ms: uptime_ms, ..*self };
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    /// The offset of the LeaderChange record.
    epoch_start: i64,
    /// Unknown until a record of this epoch is committed.
    pub(crate) high_watermark: Option<i64>,
    pub(crate) replicas: BTreeMap<ReplicaKey, Progress>,
    /// The voters that fetched since the last restart of `check_quorum_ms`.
    fetched_voters: BTreeSet<i32>,
    /// When the leader resigns, because too few voters fetch.
    check_quorum_ms: u64,
    /// When the leader announces itself again to voters that do not fetch.
    begin_epoch_ms: u64,
    pub(crate) waiting: Vec<WaitingFetch>,
    pub(crate) change: Option<VoterChange>,
    /// The voters as they describe themselves. With `kraft.version` 0, the leader needs this to log them.
    pub(crate) described_voters: BTreeMap<i32, Voter>,
    pub(crate) is_resigning: bool,
}

impl Leader {
    /// Hashes everything that matters while time stands still.
    #[cfg(test)]
    pub(crate) fn hash_progress(&self, hasher: &mut impl std::hash::Hasher) {
        use std::hash::Hash;
        let ends: Vec<_> = self.replicas.iter().map(|(key, replica)| (key.id, replica.end_offset)).collect();
        (self.epoch_start, self.high_watermark, ends).hash(hasher);
    }

    /// Forgets observers that no longer fetch. Above the limit, it also forgets the observer with the oldest fetch.
    fn forget_observers(&mut self, voters: &VoterSet, uptime_ms: u64) {
        self.replicas
            .retain(|key, known| uptime_ms - known.last_fetch_ms < OBSERVER_SESSION_MS || voters.contains(key));

        if self.replicas.len() > REPLICAS_MAX {
            let observers = self.replicas.iter().filter(|(key, _)| !voters.contains(key));
            if let Some((&oldest, _)) = observers.min_by_key(|(_, known)| known.last_fetch_ms) {
                self.replicas.remove(&oldest);
            }
        }
    }

    pub(crate) fn next_deadline_ms(&self, is_only_voter: bool) -> Option<u64> {
        let fetches = self.waiting.iter().map(|fetch| fetch.until_ms);
        let change = self.change.iter().map(|change| change.until_ms);
        let requests = fetches.chain(change);
        if is_only_voter {
            return requests.min();
        }

        requests.chain([self.check_quorum_ms, self.begin_epoch_ms]).min()
    }
}

impl Machine {
    pub(crate) fn become_leader(&mut self, granting_voters: Vec<i32>) {
        self.election.follow(self.key().id);
        self.election.is_recovering = false;
        self.blocks_election = false;

        let leader = Leader {
            epoch_start: self.log.end(),
            high_watermark: None,
            replicas: BTreeMap::new(),
            fetched_voters: BTreeSet::new(),
            check_quorum_ms: self.uptime_ms + self.check_quorum_timeout_ms(),
            begin_epoch_ms: self.uptime_ms,
            waiting: Vec::new(),
            change: None,
            described_voters: BTreeMap::from([(self.key().id, self.settings.node.clone())]),
            is_resigning: false,
        };
        self.enter(Role::Leader(leader));

        // Records of older epochs are committed only together with this one.
        let voters = self.voters.latest().iter().map(|voter| voter.key.id).collect();
        let voter_set = self.unlogged_voters();
        self.append_batch(Content::LeaderChange { voters, granting_voters, voter_set });
    }

    /// Tolerates a slow network or disk, as Kafka does.
    fn check_quorum_timeout_ms(&self) -> u64 {
        self.settings.fetch_timeout_ms * 3 / 2
    }

    /// Appends a batch at the end of the log. Returns its base offset.
    pub(crate) fn append_batch(&mut self, content: Content) -> i64 {
        let base_offset = self.log.end();
        let epoch = self.election.epoch;
        let end_offset = base_offset + content.len();

        self.log.append(end_offset, epoch);
        if let Some(voters) = content.voter_set() {
            self.voters.add(end_offset - 1, voters.clone());
            self.restart_quorum_check();
        }

        self.effect(Effect::Append { base_offset, epoch, content });
        self.answer_waiting_fetches();
        base_offset
    }

    pub(crate) fn advance_leader(&mut self) {
        let is_only_voter = self.is_only_voter();
        let Role::Leader(leader) = &self.role else { return };

        let is_deserted = !is_only_voter && self.uptime_ms >= leader.check_quorum_ms;
        if leader.is_resigning || is_deserted {
            let successors = self.successors();
            self.become_resigned(successors);
            return;
        }

        self.expire_voter_change();
        self.answer_waiting_fetches();
        self.announce_epoch();
    }

    /// The other voters. Those with the longest logs are first.
    fn successors(&self) -> Vec<ReplicaKey> {
        let others = self.voters.latest().iter().map(|voter| voter.key).filter(|key| !key.matches(&self.key()));
        let mut successors: Vec<_> = others.collect();
        successors.sort_by_key(|key| std::cmp::Reverse(self.replicated_to(key)));
        successors
    }

    /// Announces the epoch to voters that do not fetch.
    fn announce_epoch(&mut self) {
        let interval_ms = self.settings.fetch_timeout_ms / 2;
        let uptime_ms = self.uptime_ms;
        let Role::Leader(leader) = &mut self.role else { return };
        if uptime_ms < leader.begin_epoch_ms {
            return;
        }

        leader.begin_epoch_ms = uptime_ms + interval_ms;
        let is_silent = |key: &ReplicaKey| {
            leader.replicas.get(key).is_none_or(|replica| uptime_ms - replica.last_fetch_ms >= interval_ms)
        };
        let silent: Vec<_> = self.voters.latest().iter().map(|voter| voter.key).filter(is_silent).collect();

        for voter in silent {
            self.announce_epoch_to(voter);
        }
    }

    fn announce_epoch_to(&mut self, voter: ReplicaKey) {
        let to = Destination::Node(voter.id);
        if voter.id != self.key().id && self.connections.is_ready(to, self.uptime_ms) {
            let epoch = self.election.epoch;
            let leader_id = self.key().id;
            self.send(to, Request::BeginQuorumEpoch(BeginQuorumEpochRequest { epoch, leader_id, voter: Some(voter) }));
        }
    }

    /// Records that a replica has all records below an offset on its disk.
    pub(crate) fn record_fetch(&mut self, replica: ReplicaKey, end_offset: i64) {
        let replica = self.voter_key(replica);
        let uptime_ms = self.uptime_ms;
        let leader_end_offset = self.log.end();
        let Role::Leader(leader) = &mut self.role else { return };

        leader.replicas.entry(replica).or_default().record(end_offset, leader_end_offset, uptime_ms);
        leader.forget_observers(self.voters.latest(), uptime_ms);

        self.record_voter(replica);
        self.commit();
    }

    /// The key of a replica in the voter set, which may have no directory id.
    fn voter_key(&self, replica: ReplicaKey) -> ReplicaKey {
        let voter = self.voters.latest().voter(replica.id).map(|voter| voter.key);
        voter.filter(|voter| voter.matches(&replica)).unwrap_or(replica)
    }

    /// Restarts the quorum check if a majority of the voters has fetched since its last restart.
    pub(crate) fn record_voter(&mut self, replica: ReplicaKey) {
        let voters = self.voters.latest();
        let others = voters.majority() - usize::from(voters.contains(&self.key()));
        let Role::Leader(leader) = &mut self.role else { return };

        if voters.contains(&replica) {
            leader.fetched_voters.insert(replica.id);
        }
        if leader.fetched_voters.len() >= others {
            self.restart_quorum_check();
        }
    }

    fn restart_quorum_check(&mut self) {
        let check_quorum_ms = self.uptime_ms + self.check_quorum_timeout_ms();
        if let Role::Leader(leader) = &mut self.role {
            leader.fetched_voters.clear();
            leader.check_quorum_ms = check_quorum_ms;
        }
    }

    /// The offset below which a voter has all records on disk.
    fn replicated_to(&self, voter: &ReplicaKey) -> i64 {
        match &self.role {
            _ if voter.matches(&self.key()) => self.log.flushed(),
            Role::Leader(leader) => leader.replicas.get(voter).map_or(0, |replica| replica.end_offset),
            _ => 0,
        }
    }

    /// The offset below which a majority of the voters, and this node, have all records on disk.
    fn replicated_to_majority(&self) -> i64 {
        let mut ends: Vec<i64> = self.voters.latest().iter().map(|voter| self.replicated_to(&voter.key)).collect();
        ends.sort_unstable();
        let index = ends.len() - self.voters.latest().majority();
        ends[index].min(self.log.flushed())
    }

    /// Raises the high watermark. Until a record of this epoch is committed, a future leader could still replace all
    /// older ones.
    pub(crate) fn commit(&mut self) {
        let offset = self.replicated_to_majority();
        let counts_older_epochs = self.has(Fault::CommitsOlderEpochs);
        let Role::Leader(leader) = &mut self.role else { return };
        let includes_own_epoch = offset > leader.epoch_start || counts_older_epochs;
        if offset <= self.high_watermark || !includes_own_epoch {
            return;
        }

        leader.high_watermark = Some(offset);
        self.raise_high_watermark(offset);

        self.finish_joining();
        self.finish_voter_change();
        self.answer_waiting_fetches();
    }

    pub(crate) fn resign(&mut self) {
        if let Role::Leader(leader) = &mut self.role {
            leader.is_resigning = true;
        }
    }

    /// Answers the requests that wait for the previous leader.
    pub(crate) fn reject_waiting_requests(&mut self, leader: Leader) {
        for fetch in leader.waiting {
            self.respond(fetch.token, ErrorCode::NotLeaderOrFollower, no_batches());
        }
        if let Some(change) = leader.change {
            self.respond(change.token, ErrorCode::NotLeaderOrFollower, change.response);
        }
    }

    /// The replicas that fetch from this leader.
    pub fn replicas(&self) -> impl Iterator<Item = (&ReplicaKey, &Progress)> {
        let leader = if let Role::Leader(leader) = &self.role { Some(leader) } else { None };
        leader.into_iter().flat_map(|leader| &leader.replicas)
    }
}
