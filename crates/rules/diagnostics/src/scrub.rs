//! The query of `yeoul scrub`, and the answer of a broker about its own replicas.

use std::ops::Range;

use protocol::messages::ScrubRequest;
use serde::{Deserialize, Serialize};

use crate::Fault;

/// The ranges of offsets that a list names.
const RANGES_MAX: usize = 5;

/// Selects replicas, and says what the broker does with them before it answers.
#[derive(Clone, Debug)]
pub struct ScrubQuery {
    /// The task of the broker.
    pub action: ScrubAction,
    /// `None` selects all topics.
    pub topic: Option<String>,
    /// `None` selects all partitions.
    pub partition: Option<i32>,
}

impl ScrubQuery {
    /// Returns `None` for an unknown action.
    pub fn of(ScrubRequest { action, topic, partition }: ScrubRequest) -> Option<ScrubQuery> {
        let actions = [ScrubAction::Describe, ScrubAction::Start, ScrubAction::AcceptLoss];
        let action = actions.into_iter().find(|known| *known as i8 == action)?;
        Some(ScrubQuery { action, topic, partition: (partition != -1).then_some(partition) })
    }

    /// Whether the query is about this partition.
    pub fn selects(&self, topic: &str, partition: i32) -> bool {
        self.topic.as_ref().is_none_or(|name| name == topic) && self.partition.is_none_or(|number| number == partition)
    }
}

/// The task in a [`ScrubQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScrubAction {
    /// Only answer. Needs `Describe` on the cluster.
    Describe = 0,
    /// Check all segments now. Also needs `Alter` on the cluster.
    Start = 1,
    /// Give up the offsets that are [lost](RepairState::Lost) now. Also needs a topic, and `Delete` on it.
    AcceptLoss = 2,
}

/// The state of the selected replicas of a broker. It omits the topics that the caller may not describe.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ScrubReport {
    /// The broker epoch. A restart changes it, and ends the checks.
    pub broker_epoch: i64,
    /// The number of replicas that the broker serves.
    pub replicas: usize,
    /// The bytes that the started checks have not read yet. `None` if they have all ended.
    pub unchecked_bytes: Option<u64>,
    /// The replicas with damage, and those with a repair during the last day.
    pub damaged: Vec<DamagedReplica>,
}

/// A replica with damaged or missing records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DamagedReplica {
    /// The broker of the replica.
    pub broker: i32,
    /// The name of the topic.
    pub topic: String,
    /// The number of the partition.
    pub partition: i32,
    /// The offsets of the records, without the end of each range. After the repair, those that the replica lacked last.
    #[serde(rename = "holes")]
    pub corrupt_ranges: Vec<Range<i64>>,
    /// Those of the offsets that no replica has.
    pub lost: Vec<Range<i64>>,
    /// How far the repair is.
    pub state: RepairState,
    /// Why the repair waits, and what helps, in English.
    pub obstacle: Option<String>,
}

/// The progress of a repair. Of several corrupt ranges of a replica, the last state in this list counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RepairState {
    /// The replica has no corrupt range any more.
    Repaired,
    /// The same, after an operator has given up the lost offsets.
    Accepted,
    /// The broker copies records from other replicas.
    Repairing,
    /// The repair has an obstacle.
    Waiting,
    /// All replicas lack some of the records.
    Lost,
}

impl RepairState {
    /// Whether the replica can serve all its offsets.
    pub fn is_whole(self) -> bool {
        self <= RepairState::Accepted
    }

    /// Returns the fault for the console and the metrics.
    pub fn fault(self) -> Fault {
        match self {
            RepairState::Repaired | RepairState::Accepted => Fault::WasDamaged,
            RepairState::Repairing | RepairState::Waiting => Fault::Damaged,
            RepairState::Lost => Fault::DamagedEverywhere,
        }
    }
}

/// Returns a list such as `5,7-9`.
pub fn offset_list(ranges: &[Range<i64>]) -> String {
    let one = |range: &Range<i64>| match range.end.saturating_sub(1) {
        last if last == range.start => last.to_string(),
        last => format!("{}-{last}", range.start),
    };
    let more = (ranges.len() > RANGES_MAX).then(|| "…".to_owned());
    Vec::from_iter(ranges.iter().take(RANGES_MAX).map(one).chain(more)).join(",")
}
