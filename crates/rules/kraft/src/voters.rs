//! Voter sets, and their history in the log (KIP-853).

use std::sync::Arc;

use crate::ReplicaKey;

/// A listener of a voter.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Listener {
    /// Name of the listener, for example `CONTROLLER`.
    pub name: String,
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// The levels of `kraft.version` that a voter supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct KRaftVersions {
    /// Lowest level.
    pub min: i16,
    /// Highest level.
    pub max: i16,
}

impl KRaftVersions {
    pub(crate) fn contain(&self, level: i16) -> bool {
        (self.min..=self.max).contains(&level)
    }
}

/// A voter.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Voter {
    /// Node id and log directory.
    pub key: ReplicaKey,
    /// Where the other voters reach it.
    pub listeners: Vec<Listener>,
    /// The levels of `kraft.version` that it supports.
    pub kraft_versions: KRaftVersions,
}

/// A set of voters with different node ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct VoterSet(Arc<[Voter]>);

impl FromIterator<Voter> for VoterSet {
    /// Keeps the first voter of each node id.
    fn from_iter<T: IntoIterator<Item = Voter>>(voters: T) -> VoterSet {
        let mut voters: Vec<Voter> = voters.into_iter().collect();
        voters.sort_by_key(|voter| voter.key.id);
        voters.dedup_by_key(|voter| voter.key.id);
        VoterSet(voters.into())
    }
}

impl VoterSet {
    /// The voters, ordered by node id.
    pub fn iter(&self) -> impl Iterator<Item = &Voter> {
        self.0.iter()
    }

    /// Number of voters.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no voters.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The voter with a node id.
    pub fn voter(&self, id: i32) -> Option<&Voter> {
        self.iter().find(|voter| voter.key.id == id)
    }

    /// Whether a replica is a voter.
    pub fn contains(&self, replica: &ReplicaKey) -> bool {
        self.voter(replica.id).is_some_and(|voter| voter.key.matches(replica))
    }

    /// The smallest number of voters that can elect a leader and commit records.
    pub fn majority(&self) -> usize {
        self.len() / 2 + 1
    }

    /// The set with one more voter, or `None` if it contains the node id.
    pub(crate) fn with(&self, voter: Voter) -> Option<VoterSet> {
        let is_new = self.voter(voter.key.id).is_none();
        is_new.then(|| self.iter().cloned().chain([voter]).collect())
    }

    /// The set without a voter, or `None` if it is not a voter or the last one.
    pub(crate) fn without(&self, key: &ReplicaKey) -> Option<VoterSet> {
        let is_removable = self.len() > 1 && self.iter().any(|voter| voter.key == *key);
        is_removable.then(|| self.iter().filter(|voter| voter.key != *key).cloned().collect())
    }

    /// The set with other listeners and versions for a voter, or `None` if it is not a voter.
    pub(crate) fn updated(&self, voter: &Voter) -> Option<VoterSet> {
        let update = |old: &Voter| if old.key.id == voter.key.id { voter.clone() } else { old.clone() };
        self.contains(&voter.key).then(|| self.iter().map(update).collect())
    }

    /// Whether the set contains other listeners or versions for a voter.
    pub(crate) fn is_outdated(&self, voter: &Voter) -> bool {
        self.voter(voter.key.id).is_some_and(|known| known.key.matches(&voter.key) && known != voter)
    }
}

/// The voter sets in the log. The newest one counts, even before it is committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct VoterHistory {
    /// `controller.quorum.voters`, for `kraft.version` 0.
    configured: VoterSet,
    /// The offset of each VotersRecord, ascending.
    logged: Vec<(i64, VoterSet)>,
}

impl VoterHistory {
    pub(crate) fn new(configured: VoterSet, logged: Vec<(i64, VoterSet)>) -> VoterHistory {
        VoterHistory { configured, logged }
    }

    pub(crate) fn latest(&self) -> &VoterSet {
        self.logged.last().map_or(&self.configured, |(_, voters)| voters)
    }

    /// The voters before the newest record.
    pub(crate) fn previous(&self) -> &VoterSet {
        self.logged.iter().rev().nth(1).map_or(&self.configured, |(_, voters)| voters)
    }

    /// The offset of the newest record. -1 if only the snapshot from formatting has one.
    pub(crate) fn latest_offset(&self) -> Option<i64> {
        self.logged.last().map(|(offset, _)| *offset)
    }

    /// The voters after all records below an offset, or `None` if the log has no such record.
    pub(crate) fn before(&self, end_offset: i64) -> Option<&VoterSet> {
        self.logged.iter().rev().find(|(offset, _)| *offset < end_offset).map(|(_, voters)| voters)
    }

    pub(crate) fn add(&mut self, offset: i64, voters: VoterSet) {
        assert!(self.latest_offset().is_none_or(|latest| latest < offset), "voters at {offset} in {self:?}");
        self.logged.push((offset, voters));
    }

    /// Restores the voters from before the truncated records.
    pub(crate) fn truncate(&mut self, end_offset: i64) {
        self.logged.retain(|(offset, _)| *offset < end_offset);
    }

    /// Forgets the sets that were replaced before the new start of the log.
    pub(crate) fn raise_start(&mut self, start_offset: i64) {
        let replaced = self.logged.iter().filter(|(offset, _)| *offset < start_offset).count().saturating_sub(1);
        self.logged.drain(..replaced);
    }

    /// Starts again with the voters of a snapshot.
    pub(crate) fn restart(&mut self, offset: i64, voters: Option<VoterSet>) {
        self.logged = voters.map(|voters| (offset, voters)).into_iter().collect();
    }
}
