//! The witnesses of a cluster with two brokers or two zones: their states, their room and their problems.

use std::cmp::Reverse;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::topic::known_sum;
use crate::{Broker, BrokerState, HOUR_MS, Partition, Problem, Sample, Topic};

/// A node that stores new messages while only one broker or zone is in sync.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Witness {
    /// The node id.
    pub id: i32,
    /// Whether it works.
    pub state: WitnessState,
    /// `None` if the witness did not answer, or if the viewer may not describe the cluster.
    pub disk: Option<WitnessDisk>,
    /// The time in which its partitions would fill the room at their current rate. `None` if that rate is 0 or unknown.
    pub lasts_ms: Option<i64>,
    #[serde(skip)]
    pub(crate) node: Broker,
}

/// The state of a witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WitnessState {
    /// It only votes.
    Idle,
    /// It has messages that a broker lacks.
    Storing,
    /// It votes and keeps its messages, but accepts no new ones.
    Full,
    /// It accepts connections, but has sent no figures.
    Silent,
    /// It is fenced, accepts no connection, or has no working disk.
    Away,
}

/// The log directory of a witness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WitnessDisk {
    /// The number of partitions with a log.
    pub partitions: u64,
    /// The size of these logs.
    pub stored_bytes: u64,
    /// The space for further messages. 0 if the last ones did not fit.
    pub room_bytes: u64,
}

/// The task of the witness in a partition that it protects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WitnessRole {
    /// It is not in sync, and joins when only one broker is.
    Standby,
    /// It counts for `min.insync.replicas`.
    InSync,
    /// No broker is in sync, so clients have no leader.
    Leads,
}

impl Witness {
    /// `sample` needs its topics and its contact.
    pub(crate) fn of(node: Broker, disk: Option<WitnessDisk>, sample: &Sample) -> Witness {
        let state = match (node.state, disk) {
            (BrokerState::Silent, _) if !sample.contact.unreachable.contains(&node.id) => WitnessState::Silent,
            (BrokerState::Running, Some(WitnessDisk { room_bytes: 0, .. })) => WitnessState::Full,
            (BrokerState::Running, Some(WitnessDisk { partitions: 0, .. })) => WitnessState::Idle,
            (BrokerState::Running, Some(_)) => WitnessState::Storing,
            _ => WitnessState::Away,
        };
        let rate = known_sum(sample.protected_by(node.id).map(|it| Some(it.traffic?.produced_bytes_per_second)));
        let lasts = |(disk, rate): (WitnessDisk, f64)| (disk.room_bytes as f64 * 1e3 / rate) as i64;
        Witness { id: node.id, state, disk, lasts_ms: disk.zip(rate.filter(|rate| *rate > 0.0)).map(lasts), node }
    }
}

impl WitnessState {
    /// Whether the witness is known to accept no messages.
    pub fn is_unusable(self) -> bool {
        matches!(self, WitnessState::Full | WitnessState::Away)
    }
}

impl Sample {
    fn protected(&self) -> impl Iterator<Item = &Partition> {
        self.topics.iter().flat_map(|topic| &topic.partitions).filter(|partition| partition.witness.is_some())
    }

    fn protected_by(&self, witness: i32) -> impl Iterator<Item = &Partition> {
        self.protected().filter(move |partition| partition.witness_id == Some(witness))
    }

    /// Returns the witness in the worst state. Among equals, its room lasts the shortest time.
    pub fn worst_witness(&self) -> Option<&Witness> {
        self.witnesses.iter().max_by_key(|witness| (witness.state, witness.lasts_ms.map(Reverse)))
    }

    /// Returns the topics with a partition that no witness protects.
    pub fn unprotected_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.iter().filter(|topic| topic.partitions.iter().any(|partition| partition.witness.is_none()))
    }

    /// Returns the number of partitions in which the witness has this role.
    pub fn witnessed(&self, role: WitnessRole) -> usize {
        self.protected().filter(|partition| partition.witness == Some(role)).count()
    }

    pub(crate) fn has_unusable_witness(&self, partition: &Partition) -> bool {
        self.witnesses.iter().any(|witness| partition.witness_id == Some(witness.id) && witness.state.is_unusable())
    }

    pub(crate) fn witness_problem(&self, &Witness { id: witness, state, lasts_ms, .. }: &Witness) -> Option<Problem> {
        // These partitions accept acks=all only with the witness.
        let partitions = self.protected_by(witness).filter(|it| it.in_sync < it.in_sync_min).count();
        Some(match state {
            WitnessState::Away => Problem::WitnessAway { witness, partitions },
            WitnessState::Full => Problem::WitnessFull { witness, partitions },
            _ => Problem::WitnessFills { witness, partitions, in_ms: lasts_ms.filter(|ms| *ms < HOUR_MS)? },
        })
    }
}
