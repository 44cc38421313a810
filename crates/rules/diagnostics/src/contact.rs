//! The nodes that answer the broker that takes a sample. The metadata cannot show this: without an active controller it
//! stops changing, and lists dead brokers as leaders.

use protocol::messages::describe_quorum_response::PartitionData;
use schemars::JsonSchema;
use serde::Serialize;

/// A follower is up to date if it had the whole metadata log this recently. Followers fetch twice a second.
const CAUGHT_UP_MS: i64 = 5_000;

/// The results of the probes of a sample.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contact {
    /// The controllers.
    pub quorum: Quorum,
    /// The active brokers that accept no connection, ordered by id.
    pub unreachable: Vec<i32>,
    /// The brokers that lack the request for a reading: Apache Kafka, and other versions of Yeoul.
    pub other_versions: Vec<i32>,
}

/// The state of the controllers. The lists are ordered by id, and empty if the voters are unknown or hidden from the
/// viewer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Quorum {
    /// The broker cannot follow the elections, because its own disk hangs.
    #[default]
    Unknown,
    /// The active controller has described its voters.
    Active(Vec<Controller>),
    /// No active controller has answered. Contains the id of each voter, and whether it answers.
    Absent(Vec<(i32, bool)>),
}

/// A voter of the metadata quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Controller {
    /// The node id.
    pub id: i32,
    /// Whether it is the active controller.
    pub is_leader: bool,
    /// Whether it had the whole metadata log during the last 5 seconds.
    pub is_up_to_date: bool,
}

impl Quorum {
    /// Reads the active controller's answer to DescribeQuorum.
    pub fn described(answer: &PartitionData) -> Quorum {
        // The leader's own entry has the time of its clock.
        let now_ms = answer.current_voters.iter().map(|voter| voter.last_caught_up_timestamp).max().unwrap_or_default();
        let mut controllers: Vec<_> = (answer.current_voters.iter())
            .map(|voter| Controller {
                id: voter.replica_id,
                is_leader: voter.replica_id == answer.leader_id,
                is_up_to_date: voter.last_caught_up_timestamp >= now_ms.saturating_sub(CAUGHT_UP_MS),
            })
            .collect();
        controllers.sort_by_key(|controller| controller.id);
        Quorum::Active(controllers)
    }

    /// Whether an active controller has answered.
    pub fn is_active(&self) -> Option<bool> {
        (*self != Quorum::Unknown).then_some(matches!(self, Quorum::Active(_)))
    }

    /// Returns the voters that the active controller has described.
    pub fn controllers(&self) -> &[Controller] {
        if let Quorum::Active(controllers) = self { controllers } else { &[] }
    }

    pub(crate) fn without_voters(&self) -> Quorum {
        match self {
            Quorum::Unknown => Quorum::Unknown,
            Quorum::Active(_) => Quorum::Active(Vec::new()),
            Quorum::Absent(_) => Quorum::Absent(Vec::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_quorum_response::ReplicaState;

    use super::*;

    #[test]
    fn a_follower_that_stopped_fetching_is_not_up_to_date() {
        let voter = |(replica_id, last_caught_up_timestamp)| ReplicaState {
            replica_id,
            last_caught_up_timestamp,
            ..Default::default()
        };
        let current_voters = [(3, 60_000), (2, 59_500), (1, 50_000), (4, -1)].map(voter).to_vec();
        let quorum = Quorum::described(&PartitionData { leader_id: 3, current_voters, ..Default::default() });
        let states: Vec<_> = quorum.controllers().iter().map(|it| (it.id, it.is_leader, it.is_up_to_date)).collect();
        assert_eq!(states, [(1, false, false), (2, false, true), (3, true, true), (4, false, false)]);
    }
}
