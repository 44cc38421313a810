//! Decides whether a node can take the place of its predecessor (pure).

use metadata::{Image, Index, Partition};
use protocol::Uuid;
use protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use quorum::CommittedImage;
use thiserror::Error;

/// A leader computes timestamps from two clocks, so the timestamp of the same fetch varies slightly.
const JITTER_MS: i64 = 100;
/// The number of partitions that a message names.
const NAMED_MAX: usize = 5;

/// The reason why a replacement cannot continue.
#[derive(Debug, Error, PartialEq, Eq)]
pub(super) enum Obstacle {
    #[error(
        "no active controller responds. Check the addresses of the controllers, and that a majority of them runs. If half or more \
         of them have lost their metadata log for good, see `yeoul storage recover-quorum --help`"
    )]
    NoLeader,
    #[error("the controllers in the settings belong to different clusters. Correct their addresses")]
    SeveralClusters,
    #[error("too few other controllers follow the active controller. Start them, because they must form a majority")]
    NoMajority,
    #[error("a node with this node.id is still running. Stop it, or give this node another node.id")]
    Running,
    #[error("the copy of the metadata log is incomplete")]
    Copying,
    #[error("the controller has not fenced the previous broker yet")]
    Unfenced,
    #[error(
        "the cluster has no node with this node.id. To add a new node, run `yeoul storage format` and omit --replace"
    )]
    UnknownNode,
    #[error(
        "only the lost disks have all records of some partitions: {names} ({count} in total). A topic with a backup \
         loads it after an unclean election. If you cannot recover the disks, delete these topics, run an unclean `yeoul leader-election`, or add --accept-data-loss"
    )]
    DataLoss { count: usize, names: String },
    #[error(
        "the other broker has not yet copied the newest records of {0} from the witness. Start both, and repeat this command when \
         `yeoul status` shows a leader. If that broker has lost its disk too, add --accept-data-loss and run an unclean election"
    )]
    AtWitness(String),
}

/// Two descriptions of the quorum by the same leader. A node runs if it has fetched between them.
pub(super) struct Survey {
    before: PartitionData,
    after: PartitionData,
}

fn replicas(quorum: &PartitionData) -> impl Iterator<Item = &ReplicaState> {
    quorum.current_voters.iter().chain(&quorum.observers)
}

impl Survey {
    pub(super) fn new(before: PartitionData, after: PartitionData) -> Result<Survey, Obstacle> {
        if before.leader_epoch != after.leader_epoch {
            return Err(Obstacle::NoLeader);
        }
        Ok(Survey { before, after })
    }

    /// Checks that no other process uses the node id, and that the leader has a majority without it.
    /// A deposed leader has none.
    pub(super) fn check_vacancy(&self, node_id: i32, own_directory: Option<Uuid>) -> Result<(), Obstacle> {
        let is_predecessor = |replica: &&ReplicaState| {
            replica.replica_id == node_id && Some(replica.replica_directory_id) != own_directory
        };
        if replicas(&self.after).filter(is_predecessor).any(|replica| self.is_running(replica)) {
            return Err(Obstacle::Running);
        }

        let voters = &self.after.current_voters;
        let running = voters.iter().filter(|voter| self.is_running(voter)).count();
        if 2 * running > voters.len() { Ok(()) } else { Err(Obstacle::NoMajority) }
    }

    fn is_running(&self, replica: &ReplicaState) -> bool {
        let key = |replica: &ReplicaState| (replica.replica_id, replica.replica_directory_id);
        replicas(&self.before).find(|before| key(before) == key(replica)).is_none_or(|before| {
            replica.last_fetch_timestamp > before.last_fetch_timestamp.saturating_add(JITTER_MS)
                || replica.log_end_offset != before.log_end_offset
        })
    }

    /// Checks that the copy has each record that the predecessor may have confirmed, and that the cluster has noticed
    /// its end.
    pub(super) fn check_copy(&self, node_id: i32, copy: &CommittedImage) -> Result<(), Obstacle> {
        let cluster = &copy.image.cluster;
        let end = replicas(&self.before).map(|replica| replica.log_end_offset).max();
        match cluster.broker(node_id) {
            _ if Some(copy.offset) < end => Err(Obstacle::Copying),
            Some(broker) if !broker.fenced => Err(Obstacle::Unfenced),
            None if self.voter_directory(node_id).is_none()
                && cluster.controller(node_id).is_none()
                && copy.image.topics.indexed(Index::Broker(node_id)).next().is_none() =>
            {
                Err(Obstacle::UnknownNode)
            }
            _ => Ok(()),
        }
    }

    /// Whether this node is a witness that must not become a voter, because another witness is one.
    /// Two of them could take the majority with them when their zone fails.
    pub(super) fn has_other_witness(&self, image: &Image, node_id: i32) -> bool {
        let votes = |id| self.voter_directory(id).is_some();
        image.cluster.is_witness(node_id) && !votes(node_id) && image.cluster.witnesses().any(votes)
    }

    /// The directory id of the voter with a node id.
    pub(super) fn voter_directory(&self, node_id: i32) -> Option<Uuid> {
        self.after
            .current_voters
            .iter()
            .find(|voter| voter.replica_id == node_id)
            .map(|voter| voter.replica_directory_id)
    }
}

/// Checks that other brokers, or the remaining log directories of this broker, have all committed records.
pub(super) fn check_records(image: &Image, node_id: i32, remaining: &[Uuid]) -> Result<(), Obstacle> {
    let is_lost = |partition: &Partition| {
        let mut complete = partition.replicas.iter().filter(|id| partition.has_committed_records(**id));
        // A witness has only the newest records, and needs the history of a broker.
        let is_needed = partition.has_committed_records(node_id) || image.cluster.witness_of(partition).is_some();
        is_needed && complete.all(|id| *id == node_id) && !remaining.contains(&partition.directory_of(node_id))
    };
    let lost = || {
        image
            .topics
            .indexed(Index::Broker(node_id))
            .filter(|(_, _, partition)| image.cluster.is_assigned(partition, node_id) && is_lost(partition))
    };

    if let Some((topic, number, _)) = lost().find(|(_, _, partition)| image.cluster.witness_of(partition).is_some()) {
        return Err(Obstacle::AtWitness(format!("{}-{number}", topic.name)));
    }
    let names: Vec<_> = lost().take(NAMED_MAX).map(|(topic, number, _)| format!("{}-{number}", topic.name)).collect();
    if names.is_empty() { Ok(()) } else { Err(Obstacle::DataLoss { count: lost().count(), names: names.join(", ") }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The voters 1, 2 and 3 have fetched at 1,000 ms, and then at these times.
    fn survey(fetched_ms: [i64; 3]) -> Survey {
        let voter = |(replica_id, last_fetch_timestamp)| ReplicaState {
            replica_id,
            last_fetch_timestamp,
            log_end_offset: 7,
            ..Default::default()
        };
        let quorum = |times: [i64; 3]| PartitionData {
            current_voters: (1..).zip(times).map(voter).collect(),
            ..Default::default()
        };
        Survey::new(quorum([1_000; 3]), quorum(fetched_ms)).unwrap()
    }

    #[test]
    fn a_place_is_vacant_if_its_node_is_silent_and_a_majority_fetches() {
        assert_eq!(survey([4_000, 4_000, 1_001]).check_vacancy(3, None), Ok(()));
        assert_eq!(survey([4_000, 4_000, 3_500]).check_vacancy(3, None), Err(Obstacle::Running));
        assert_eq!(survey([4_000, 1_000, 1_000]).check_vacancy(3, None), Err(Obstacle::NoMajority));
    }

    #[test]
    fn the_copy_must_reach_the_end_of_the_leaders_log_and_know_the_node() {
        let check =
            |node_id, offset| survey([4_000; 3]).check_copy(node_id, &CommittedImage { offset, ..Default::default() });
        assert_eq!(
            [check(3, 6), check(3, 7), check(4, 7)],
            [Err(Obstacle::Copying), Ok(()), Err(Obstacle::UnknownNode)]
        );
    }
}
