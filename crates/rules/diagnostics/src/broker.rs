//! The figures of brokers and their disks.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Traffic;

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Broker {
    /// The node id.
    pub id: i32,
    /// Whether the broker runs.
    pub state: BrokerState,
    /// The number of partitions that it leads.
    pub leader_partitions: usize,
    /// The sum over the partitions that it leads, without internal topics.
    pub traffic: Option<Traffic>,
    /// `None` if the broker did not answer, or if the viewer may not describe the cluster.
    pub process: Option<Process>,
    /// The log directories. Empty if `process` is `None`.
    pub disks: Vec<Disk>,
    /// Empty if `process` is `None`. The API shows it as problems.
    #[serde(skip)]
    pub condition: Condition,
}

/// The faults that a running broker has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// The names of the launch checks that its settings fail.
    pub failed_checks: Vec<String>,
    /// Whether a disk finishes no write, or has not worked for long enough since.
    pub has_hanging_disk: bool,
    /// Whether neither a controller nor a follower has answered for a session.
    pub is_isolated: bool,
    /// Whether it is also a controller that has started with an empty disk, and does not vote yet.
    pub is_recovering_controller: bool,
    /// It has the role of a controller, but is not among the voters.
    pub is_observing_controller: bool,
    /// It leads a partition in a full log directory, which it could not hand over.
    pub leads_on_full_disk: bool,
    /// The faults of its own replicas, and of the replicas that it leads or has replaced as the leader.
    pub faults: Vec<ReplicaFault>,
    /// A recent error of tiered storage, in English.
    pub tier_error: Option<String>,
    /// `None` unless this broker runs the rounds for the restore points.
    pub point: Option<PointStatus>,
    /// The listeners that refuse OAuth tokens, because they would ignore a denial for a group.
    pub refusing_listeners: Vec<String>,
    /// Whether its writes have shown that the tier's bucket has versioning.
    pub has_versioned_store: bool,
    /// The tables for which the compaction of its replicas waits.
    pub awaited_tables: Vec<AwaitedTable>,
    /// The views that it leads, and that are too old to answer.
    #[serde(default)]
    pub old_views: Vec<OldView>,
}

/// A view that is older than its `yeoul.view.age.max.ms`, or has no complete rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OldView {
    /// The name of the view.
    pub topic: Arc<str>,
    /// The name of its file, without the extension.
    pub file: String,
    /// `None` before its first complete rows.
    pub age_ms: Option<i64>,
    /// What its runner has reported, in English.
    pub cause: Option<String>,
}

/// An append table that holds back the compaction of its topic, or the totals of a view that do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitedTable {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The group with the offsets of the table. `None` if no lake has reported any.
    pub group: Option<String>,
    /// How long compaction has waited.
    pub waited_ms: i64,
}

/// The newest restore point.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PointStatus {
    /// A restore returns the cluster as it was this long ago. `None` if the broker knows no point.
    pub age_ms: Option<i64>,
    /// Whether the rounds are overdue. `None` until the broker has seen a successful round: until then, the age comes
    /// from a wall clock, which can be wrong.
    pub is_late: Option<bool>,
    /// Whether the point omits a partition, so that a restore cannot reach one moment.
    pub is_partial: bool,
    /// The topic and the number of a partition that delays the next point, or that the point omits.
    pub delayed_by: Option<(String, i32)>,
}

/// A fault of a single replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaFault {
    /// The kind.
    pub fault: Fault,
    /// The id of the replica's broker.
    pub broker: i32,
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The number of the partition.
    pub partition: i32,
    /// The directory of saved records. `None` for other faults.
    pub path: Option<String>,
    /// The record with a stuck expiry. `None` for other faults.
    pub offset: Option<i64>,
}

/// The kinds of faults of a replica. A former leader has its fault for an hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// A follower keeps committed records that its leader lacks.
    KeepsRecords,
    /// A follower has truncated committed records, and has saved them.
    SavedRecords,
    /// The leader keeps a slow follower out of the ISR.
    SlowFollower,
    /// A former leader had lost committed records.
    LeaderLackedRecords,
    /// The followers could not reach a former leader.
    LeaderUnreachable,
    /// A former leader has handed over because of its disk.
    LeaderUnfit,
    /// A replica has damaged or missing records, and waits for their repair.
    Damaged,
    /// The same, and no other replica has them.
    DamagedEverywhere,
    /// A replica had such records during the last day.
    WasDamaged,
    /// A leader cannot open or create its log.
    UnusableLeader,
    /// The same for a follower.
    UnusableFollower,
    /// A leader cannot write the dead letters of a share group.
    DeadLettersFail,
    /// A leader serves nobody until it has loaded the backup of its partition.
    LoadingLeader,
    /// The same for a follower.
    LoadingFollower,
    /// A replica has no index for lookups, because the indexes exceed `yeoul.get.bytes.max`.
    LostIndex,
    /// A leader cannot add the next record to its index for lookups.
    StuckIndex,
    /// The indexes use more than four fifths of `yeoul.get.bytes.max`, and this replica would lose its index first.
    NearlyFullIndex,
    /// A leader cannot run the expiry of a value.
    StuckExpiry,
    /// A broker with a newer version has reported a fault that this version does not know.
    #[serde(other)]
    Unknown,
}

impl Fault {
    /// Whether clients of the partition fail while the fault lasts.
    pub(crate) fn stops_clients(self) -> bool {
        matches!(self, Fault::UnusableLeader | Fault::DamagedEverywhere | Fault::LoadingLeader)
    }
}

/// The state of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum BrokerState {
    /// The broker is active and answered.
    Running,
    /// The controller considers the broker active, but it did not answer in time.
    Silent,
    /// The broker is fenced or shuts down.
    Down {
        /// The time of the first sample that found it down; `None` if no sample found it active before.
        since_ms: Option<i64>,
    },
}

/// The process of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Process {
    /// The time of its start.
    pub started_ms: i64,
    /// The version of Yeoul.
    pub version: String,
    /// Open connections, on all listeners.
    pub connections: u64,
    /// The latest exhausted budget of the last 5 minutes.
    pub shortage: Option<Shortage>,
    /// The tables that have refused a client during the last 5 minutes.
    pub full_tables: Vec<FullTable>,
}

/// A table for the state of clients in which a principal had no room.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FullTable {
    /// The name in the metrics, such as `producer_ids`.
    pub name: String,
    /// The setting with the limit.
    pub setting: String,
    /// The limit.
    pub bytes_max: u64,
    /// The principal that the table has refused last.
    pub principal: String,
}

impl FullTable {
    /// The name of the only table without which a client still works.
    pub const FETCH_SESSIONS: &str = "fetch_sessions";

    pub(crate) fn stops_clients(&self) -> bool {
        self.name != FullTable::FETCH_SESSIONS
    }
}

/// An exhausted budget of a broker, with the client that held most of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Shortage {
    /// `request_bytes`, `result_bytes` and `response_bytes` count bytes. `requests` counts requests in progress.
    pub budget: String,
    /// The amount that all clients held.
    pub used: u64,
    /// The size of the budget.
    pub max: u64,
    /// The amount of the largest holder: a principal, or an address if the client is anonymous.
    pub holder_used: u64,
    /// The principal of the holder, such as `User:shop`.
    pub principal: String,
    /// The IP address of the holder's largest connection.
    pub address: String,
    /// The first 64 characters of the client id of that connection. Empty if it is unknown.
    pub client_id: String,
}

/// A log directory of a broker.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Disk {
    /// The id of the broker.
    pub broker: i32,
    /// The path of the log directory.
    pub path: String,
    /// Whether the disk works.
    pub state: DiskState,
    /// The number of replicas in the directory. For a failed disk, the number before the failure.
    pub partitions: usize,
    /// The size of the file system.
    pub total_bytes: Option<u64>,
    /// The space that the broker can still use.
    pub free_bytes: Option<u64>,
    /// The growth of the used space, over up to 7 days. Negative if it shrinks; `None` during the first hour.
    pub growth_bytes_per_day: Option<i64>,
    /// The time until the disk is full; `None` if the growth is unknown or not positive.
    pub full_in_ms: Option<i64>,
    /// The topic that grows fastest on this disk.
    pub growing_topic: Option<GrowingTopic>,
}

impl Disk {
    /// Returns the used part of the file system, from 0 to 1.
    pub fn used_share(&self) -> Option<f64> {
        let total = self.total_bytes.filter(|total| *total > 0)?;
        Some(total.saturating_sub(self.free_bytes?) as f64 / total as f64)
    }
}

/// The state of a log directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum DiskState {
    /// The directory accepts messages.
    #[default]
    Online,
    /// The directory rejects messages until there is space.
    Full,
    /// The directory is offline until the broker restarts.
    Failed {
        /// The error, in English.
        error: String,
        /// The time of the first sample that found the failure; `None` if no sample found the disk working before.
        since_ms: Option<i64>,
    },
}

/// A topic that fills a disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GrowingTopic {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The growth of its replicas on this disk.
    pub bytes_per_day: u64,
    /// Whether the topic keeps all messages forever.
    pub never_deletes: bool,
}
