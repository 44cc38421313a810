//! The problems of a cluster, as data without text.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Broker, BrokerState, DAY_MS, Disk, DiskState, Failing, Fault, Forecast, FullTable, Group, GroupTopic, GrowingTopic,
    Lag, OldView, Partition, Quorum, ReplicaFault, Sample, Shortage, Topic,
};

/// A risk that is further away than this is no problem yet.
pub(crate) const WARNING_MS: i64 = 14 * DAY_MS;
/// A risk within this time is critical.
pub(crate) const CRITICAL_MS: i64 = DAY_MS;
/// A disk is nearly full from this used share on, unless it still has [`NEARLY_FULL_FREE_BYTES`].
const NEARLY_FULL_SHARE: f64 = 0.98;
const NEARLY_FULL_FREE_BYTES: u64 = 5_000_000_000;

/// The urgency of a problem. `Critical` sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Data or service is at risk within 24 hours.
    Critical,
    /// Data or service is at risk within 14 days, or redundancy is lost.
    Warning,
}

/// The part of the console that explains a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The topics.
    Topics,
    /// The groups.
    Groups,
    /// The brokers and their disks.
    Brokers,
}

/// A problem of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Problem {
    /// No active controller answers. This problem replaces those of stopped nodes and their partitions, because it has the same remedy.
    NoController {
        /// The number of voters; 0 if it is unknown.
        voters: usize,
        /// The voters that do not answer.
        controllers: Vec<i32>,
        /// The brokers that are down or do not answer.
        brokers: Vec<i32>,
        /// The number of partitions that fail for producers with acks=all, or for all clients.
        partitions: usize,
        /// A broker that rejects writes, because it cannot know whether the other nodes continue without it.
        isolated: Option<i32>,
    },
    /// Brokers accept no connection, but the controller has not fenced them.
    BrokersUnreachable {
        /// Their ids.
        brokers: Vec<i32>,
        /// The number of partitions that wait for them.
        partitions: usize,
    },
    /// All replicas of partitions have lost their log directories.
    PartitionsLost {
        /// The number of these partitions.
        partitions: usize,
        /// The topic of the first.
        topic: Arc<str>,
        /// The number of the first.
        partition: i32,
    },
    /// A disk of a broker finishes no write.
    DiskHangs {
        /// The id of the broker.
        broker: i32,
    },
    /// Neither a controller nor a follower answers a broker.
    BrokerIsolated {
        /// The id of the broker.
        broker: i32,
    },
    /// A voter does not follow the active controller, and is no broker that is down.
    ControllerDown {
        /// The node id.
        controller: i32,
        /// The number of voters that are up to date.
        up_to_date: usize,
        /// The number of all voters.
        voters: usize,
    },
    /// A controller has started with an empty disk, and does not vote yet.
    #[serde(rename = "controller_blank")]
    ControllerRecovering {
        /// The node id.
        controller: i32,
    },
    /// A controller is not among the voters.
    ControllerObserves {
        /// Its node id.
        controller: i32,
    },
    /// Replicas of a broker have the same fault.
    FaultyReplicas {
        /// The number of these replicas.
        partitions: usize,
        /// The first of them.
        first: ReplicaFault,
    },
    /// Partitions have no leader.
    NoLeader {
        /// The number of these partitions.
        partitions: usize,
        /// The topic with the most of them.
        topic: Arc<str>,
        /// The number of further topics.
        more_topics: usize,
        /// The brokers with a replica that is down or out of sync.
        brokers: Vec<i32>,
    },
    /// Partitions have fewer replicas in sync than `min.insync.replicas`.
    ProducersFail {
        /// The number of these partitions.
        partitions: usize,
        /// The topic with the most of them.
        topic: Arc<str>,
        /// The replicas in sync of such a partition.
        in_sync: u16,
        /// `min.insync.replicas` of that partition.
        in_sync_min: u16,
        /// The brokers with a replica that is down or out of sync.
        brokers: Vec<i32>,
    },
    /// Clients fail, and the viewer may not describe the topics or the brokers that show it.
    HiddenFailure,
    /// The schema registry refuses the settings of the topic `_schemas`.
    RegistryRefusesTopic {
        /// The number of its partitions. With a single partition, the cleanup policy is wrong.
        partitions: usize,
    },
    /// `yeoul.topic.replicas.min` is above the number of brokers, so nobody can create a topic.
    NewTopicsRefused {
        /// The value of the setting.
        replicas_min: usize,
        /// The number of registered brokers.
        brokers: usize,
    },
    /// A log directory is offline.
    DiskFailed {
        /// The id of the broker.
        broker: i32,
        /// The path of the log directory.
        path: String,
        /// The error, in English.
        error: String,
        /// The time of the first sample that found the failure.
        since_ms: Option<i64>,
        /// The number of replicas that the directory had.
        partitions: usize,
    },
    /// A log directory rejects messages.
    DiskFull {
        /// The id of the broker.
        broker: i32,
        /// The path of the log directory.
        path: String,
        /// The number of replicas in the directory.
        partitions: usize,
    },
    /// A log directory is full within 14 days.
    DiskFills {
        /// The id of the broker.
        broker: i32,
        /// The path of the log directory.
        path: String,
        /// The time until it is full.
        in_ms: i64,
        /// The growth of the used space.
        growth_bytes_per_day: i64,
        /// The topic that grows fastest there.
        growing_topic: Option<GrowingTopic>,
        /// The path and the free bytes of a disk of the same broker with at least twice the free space.
        spare_disk: Option<(String, u64)>,
    },
    /// A log directory has little free space, and its growth is unknown or too slow for [`Problem::DiskFills`].
    DiskNearlyFull {
        /// The id of the broker.
        broker: i32,
        /// The path of the log directory.
        path: String,
        /// The space that the broker can still use.
        free_bytes: u64,
    },
    /// Retention will delete messages that a group has not read.
    LosesMessages {
        /// The group id.
        group: Arc<str>,
        /// The topic with the earliest loss.
        topic: Arc<str>,
        /// The earliest possible time of the loss, from now; 0 if it can happen at any moment.
        in_ms: i64,
        /// The group's lag in that topic.
        lag: Lag,
        /// `retention.ms` of that topic, if it causes the loss.
        retention_ms: Option<i64>,
        /// `retention.bytes` of that topic, if it causes the loss.
        retention_bytes: Option<u64>,
        /// Whether the group has no members and no commit from the last 24 hours. The problem is then only a warning.
        is_abandoned: bool,
    },
    /// A topic deleted messages that a group had not read.
    LostMessages {
        /// The group id.
        group: Arc<str>,
        /// The topic with the largest loss.
        topic: Arc<str>,
        /// The number of lost messages in that topic.
        messages: u64,
        /// The time of the last sample before the loss; `None` if the first sample already found it.
        since_ms: Option<i64>,
        /// Whether the group has no members and no commit from the last 24 hours. The problem is then only a warning.
        is_abandoned: bool,
    },
    /// During the last hour, a share group gave up messages at the delivery limit, without dead letters.
    DroppedMessages {
        /// The group id.
        group: Arc<str>,
        /// The topic with the most of them.
        topic: Arc<str>,
        /// Their number in that topic.
        messages: u64,
    },
    /// A message of a share group has failed several deliveries, and the group still retries it.
    FailingMessage {
        /// The group id.
        group: Arc<str>,
        /// The topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
        /// The offset of the oldest such message in the partition.
        offset: i64,
        /// The number of its failed deliveries.
        deliveries: i32,
        /// The number of such messages in the partition.
        messages: u64,
        /// Whether a delivery limit will end their retries.
        has_limit: bool,
        /// Whether the partition delivers no new message. The problem is then critical.
        stops_partition: bool,
    },
    /// The members of a group do not reach their first commit in a partition with messages.
    UnknownLag {
        /// The group id.
        group: Arc<str>,
        /// The name of the topic.
        topic: Arc<str>,
        /// The number of the partition.
        partition: i32,
    },
    /// A broker is fenced or shuts down.
    BrokerDown {
        /// The id of the broker.
        broker: i32,
        /// The time of the first sample that found it down.
        since_ms: Option<i64>,
        /// The number of partitions with a replica on this broker.
        partitions: usize,
        /// The replicas in sync of the partition with the fewest.
        in_sync: u16,
        /// The replicas of that partition.
        replicas: u16,
        /// Whether all partitions of the cluster still have a leader and accept producers.
        clients_work: bool,
    },
    /// The witness is down, accepts no connection, or has no working disk.
    WitnessAway {
        /// Its node id.
        witness: i32,
        /// The number of partitions that need it now.
        partitions: usize,
    },
    /// The witness has no room for messages.
    WitnessFull {
        /// Its node id.
        witness: i32,
        /// The number of partitions that need it now.
        partitions: usize,
    },
    /// The room of the witness lasts less than an hour.
    WitnessFills {
        /// Its node id.
        witness: i32,
        /// The number of partitions that need it now.
        partitions: usize,
        /// The time that it lasts.
        in_ms: i64,
    },
    /// One of two machines has taken over, so each `min.insync.replicas` counts as 1.
    TakenOver,
    /// A broker has failed to use tiered storage during the last minutes.
    TierFails {
        /// The id of the broker.
        broker: i32,
        /// The error, in English.
        error: String,
    },
    /// The backup of a partition is more than 10 minutes old.
    BackupLate {
        /// The topic with the oldest backup.
        topic: Arc<str>,
        /// The age of that backup.
        lag_ms: i64,
    },
    /// Messages wait for the lake, which has reported no progress for 10 minutes.
    TableStalled {
        /// The first such topic.
        topic: Arc<str>,
    },
    /// Compaction waits for an append table, while no lake runs or for over 10 minutes.
    CompactionWaits {
        /// The topic of the table.
        topic: Arc<str>,
        /// The group with the offsets of the table. `None` if no lake has reported any, or if the viewer may not see it.
        table_group: Option<String>,
    },
    /// Views are too old to answer.
    OldView {
        /// The first of them.
        #[serde(flatten)]
        view: OldView,
        /// The number of further old views.
        more_views: usize,
    },
    /// Compaction has waited for the totals of a view for over 10 minutes.
    ViewHoldsCompaction {
        /// The input of the view.
        topic: Arc<str>,
    },
    /// Clients exhausted a budget of a broker during the last 5 minutes.
    BudgetExhausted {
        /// The id of the broker.
        broker: i32,
        /// The budget and its largest holder.
        shortage: Shortage,
    },
    /// A listener refuses OAuth tokens, because it does not read their groups, and an ACL has a denial for a group.
    TokensRefused {
        /// The id of the broker.
        broker: i32,
        /// The name of the listener.
        listener: String,
    },
    /// A broker refused new state of a client during the last 5 minutes.
    StateRefused {
        /// The id of the broker.
        broker: i32,
        /// The table without room.
        table: FullTable,
    },
    /// Topics have one replica or `min.insync.replicas=1`, although the cluster has several brokers.
    SingleCopy {
        /// The number of these topics.
        topics: usize,
        /// The first of them.
        topic: Arc<str>,
    },
    /// Two applications use the same `group.id`, so each gets a part of the messages.
    #[serde(rename = "shared_group")]
    GroupIdCollision {
        /// The group id.
        group: Arc<str>,
        /// The application that joined first.
        first: String,
        /// The other application.
        second: String,
    },
}

impl Problem {
    /// Returns the urgency.
    pub fn severity(&self) -> Severity {
        match self {
            Problem::FaultyReplicas { first, .. } => {
                let risks_records = matches!(first.fault, Fault::KeepsRecords | Fault::Damaged);
                if risks_records || first.fault.stops_clients() { Severity::Critical } else { Severity::Warning }
            }
            Problem::BrokerDown { .. }
            | Problem::BrokersUnreachable { partitions: 0, .. }
            | Problem::WitnessAway { partitions: 0, .. }
            | Problem::WitnessFull { partitions: 0, .. }
            | Problem::WitnessFills { partitions: 0, .. }
            | Problem::TakenOver
            | Problem::RegistryRefusesTopic { .. }
            | Problem::NewTopicsRefused { .. }
            | Problem::ControllerDown { .. }
            | Problem::ControllerRecovering { .. }
            | Problem::ControllerObserves { .. }
            | Problem::BudgetExhausted { .. }
            | Problem::TokensRefused { .. }
            | Problem::StateRefused { .. }
            | Problem::TierFails { .. }
            | Problem::BackupLate { .. }
            | Problem::TableStalled { .. }
            | Problem::CompactionWaits { .. }
            | Problem::OldView { .. }
            | Problem::ViewHoldsCompaction { .. }
            | Problem::DiskNearlyFull { .. }
            | Problem::GroupIdCollision { .. }
            | Problem::SingleCopy { .. }
            | Problem::UnknownLag { .. }
            | Problem::DroppedMessages { .. }
            | Problem::FailingMessage { stops_partition: false, .. }
            | Problem::LosesMessages { is_abandoned: true, .. }
            | Problem::LostMessages { is_abandoned: true, .. } => Severity::Warning,
            Problem::DiskFills { in_ms, .. } | Problem::LosesMessages { in_ms, .. } if *in_ms > CRITICAL_MS => {
                Severity::Warning
            }
            _ => Severity::Critical,
        }
    }

    /// Returns the part of the console that explains the problem.
    pub fn subject(&self) -> Subject {
        match self {
            Problem::NoLeader { .. }
            | Problem::ProducersFail { .. }
            | Problem::PartitionsLost { .. }
            | Problem::SingleCopy { .. }
            | Problem::CompactionWaits { .. }
            | Problem::OldView { .. }
            | Problem::ViewHoldsCompaction { .. }
            | Problem::TableStalled { .. } => Subject::Topics,
            _ if self.group().is_some() => Subject::Groups,
            _ => Subject::Brokers,
        }
    }

    /// Returns the id of the group that has the problem.
    pub fn group(&self) -> Option<&str> {
        match self {
            Problem::LosesMessages { group, .. }
            | Problem::LostMessages { group, .. }
            | Problem::UnknownLag { group, .. }
            | Problem::DroppedMessages { group, .. }
            | Problem::FailingMessage { group, .. }
            | Problem::GroupIdCollision { group, .. } => Some(group),
            _ => None,
        }
    }

    /// Returns the key for sorting: the severity, the rank of the kind, and the time until a forecast comes true.
    /// Failures come before forecasts, and the nearest forecast first.
    fn order(&self) -> (Severity, u8, i64) {
        let (rank, in_ms) = match self {
            Problem::DiskHangs { .. } | Problem::BrokerIsolated { .. } => (0, 0),
            Problem::NoController { .. } | Problem::BrokersUnreachable { .. } => (1, 0),
            Problem::NoLeader { .. } | Problem::PartitionsLost { .. } => (2, 0),
            Problem::ProducersFail { .. } | Problem::HiddenFailure => (3, 0),
            Problem::DiskFailed { .. } | Problem::WitnessAway { .. } | Problem::TakenOver => (4, 0),
            Problem::DiskFull { .. } | Problem::DiskNearlyFull { .. } | Problem::WitnessFull { .. } => (5, 0),
            Problem::BrokerDown { .. }
            | Problem::ControllerDown { .. }
            | Problem::ControllerRecovering { .. }
            | Problem::ControllerObserves { .. } => (6, 0),
            Problem::FaultyReplicas { .. } | Problem::TierFails { .. } | Problem::BackupLate { .. } => (7, 0),
            Problem::BudgetExhausted { .. }
            | Problem::TokensRefused { .. }
            | Problem::StateRefused { .. }
            | Problem::RegistryRefusesTopic { .. } => (8, 0),
            Problem::GroupIdCollision { .. }
            | Problem::TableStalled { .. }
            | Problem::CompactionWaits { .. }
            | Problem::OldView { .. }
            | Problem::ViewHoldsCompaction { .. } => (9, 0),
            Problem::DiskFills { in_ms, .. } | Problem::WitnessFills { in_ms, .. } => (10, *in_ms),
            Problem::LosesMessages { in_ms, .. } => (11, *in_ms),
            Problem::UnknownLag { .. } | Problem::LostMessages { .. } => (12, 0),
            // The advice for a group covers its first problem and these two, so they must hide no other problem.
            Problem::DroppedMessages { .. } | Problem::FailingMessage { .. } => (13, 0),
            Problem::SingleCopy { .. } | Problem::NewTopicsRefused { .. } => (14, 0),
        };
        (self.severity(), rank, in_ms)
    }
}

/// Returns the problems of a sample, worst first.
pub(crate) fn of_sample(sample: &Sample) -> Vec<Problem> {
    let mut problems = match &sample.contact.quorum {
        Quorum::Absent(voters) => vec![no_controller(sample, voters)],
        _ => of_absent_nodes(sample),
    };
    problems.extend(lost_partitions(&sample.topics));
    if sample.clients_work == Some(false) && sample.judge(|_| true) != Some(false) {
        problems.push(Problem::HiddenFailure);
    }

    // Report single copies only without an outage. Their remedy needs all nodes, and during an outage a higher
    // `min.insync.replicas` would stop producers.
    if problems.is_empty() && sample.brokers.len() > 1 && !sample.is_taken_over {
        problems.extend(single_copy(&sample.topics));
    }

    problems.extend(faulty_replicas(sample));
    problems.extend(sample.late_backup());
    problems.extend(sample.stalled_table());
    problems.extend(sample.awaited_tables());
    problems.extend(sample.old_view());
    problems.extend(sample.topic("_schemas").and_then(refused_by_registry));
    if sample.is_taken_over {
        problems.push(Problem::TakenOver);
    }
    let brokers = sample.brokers.len();
    if (1..sample.replicas_min).contains(&brokers) {
        problems.push(Problem::NewTopicsRefused { replicas_min: sample.replicas_min, brokers });
    }

    for node in sample.nodes() {
        if node.condition.is_recovering_controller {
            problems.push(Problem::ControllerRecovering { controller: node.id });
        }
        if node.condition.is_observing_controller {
            problems.push(Problem::ControllerObserves { controller: node.id });
        }
    }

    for broker in &sample.brokers {
        if broker.condition.has_hanging_disk {
            problems.push(Problem::DiskHangs { broker: broker.id });
        }
        problems.extend(budget_exhausted(broker));
        let full_tables = broker.process.iter().flat_map(|process| process.full_tables.clone());
        problems.extend(full_tables.map(|table| Problem::StateRefused { broker: broker.id, table }));
        for listener in &broker.condition.refusing_listeners {
            problems.push(Problem::TokensRefused { broker: broker.id, listener: listener.clone() });
        }
        if let Some(error) = &broker.condition.tier_error {
            problems.push(Problem::TierFails { broker: broker.id, error: error.clone() });
        }
        problems.extend(broker.disks.iter().filter_map(|disk| of_disk(disk, broker).or_else(|| nearly_full(disk))));
    }

    problems.extend(sample.groups.iter().filter_map(|group| dropped_messages(group)));
    problems.extend(sample.groups.iter().filter_map(|group| failing_message(group)));
    problems.extend(sample.groups.iter().filter_map(|group| of_group(group, sample.at_ms)));

    problems.sort_by_key(Problem::order);
    problems
}

fn no_controller(sample: &Sample, voters: &[(i32, bool)]) -> Problem {
    let partitions = sample.totals.health.failing();
    // If all brokers work, a broker without followers is isolated only by name.
    let isolated = sample.brokers.iter().find(|broker| broker.condition.is_isolated && partitions > 0);
    Problem::NoController {
        voters: voters.len(),
        controllers: voters.iter().filter(|(_, answers)| !answers).map(|(id, _)| *id).collect(),
        brokers: sample.brokers.iter().map(|broker| broker.id).filter(|id| is_absent(sample, *id)).collect(),
        partitions,
        isolated: isolated.map(|broker| broker.id),
    }
}

/// Whether a node is a broker that is down or accepts no connection.
pub(crate) fn is_absent(sample: &Sample, id: i32) -> bool {
    sample.contact.unreachable.contains(&id)
        || sample.broker(id).is_some_and(|broker| matches!(broker.state, BrokerState::Down { .. }))
}

fn of_absent_nodes(sample: &Sample) -> Vec<Problem> {
    let mut problems: Vec<_> = no_leader(&sample.topics).into_iter().chain(producers_fail(&sample.topics)).collect();
    problems.extend(sample.witnesses.iter().filter_map(|witness| sample.witness_problem(witness)));

    // An unreachable witness has its own problem.
    let mut brokers = sample.contact.unreachable.clone();
    brokers.retain(|id| sample.witnesses.iter().all(|witness| witness.id != *id));
    if !brokers.is_empty() {
        problems.push(Problem::BrokersUnreachable { brokers, partitions: sample.totals.health.stalled });
    }

    // After a takeover, a plain start does not bring the other machine back.
    let needs_replacement = sample.is_taken_over && sample.brokers.len() == 2;
    for broker in &sample.brokers {
        if !needs_replacement {
            problems.extend(broker_down(broker, sample));
        }
        if broker.condition.is_isolated {
            problems.push(Problem::BrokerIsolated { broker: broker.id });
        }
    }

    let all = sample.contact.quorum.controllers();
    let voters = all.len();
    let up_to_date = all.iter().filter(|voter| voter.is_up_to_date).count();
    let is_recovering = |id| sample.broker(id).is_some_and(|broker| broker.condition.is_recovering_controller);
    let down =
        all.iter().filter(|voter| !voter.is_up_to_date && !is_absent(sample, voter.id) && !is_recovering(voter.id));
    problems.extend(down.map(|voter| Problem::ControllerDown { controller: voter.id, up_to_date, voters }));
    problems
}

fn single_copy(topics: &[Arc<Topic>]) -> Option<Problem> {
    let affected = topics.iter().filter(|topic| topic.has_single_copy());
    let first = affected.clone().min_by_key(|topic| topic.is_internal)?;
    Some(Problem::SingleCopy { topics: affected.count(), topic: first.name.clone() })
}

fn refused_by_registry(schemas: &Topic) -> Option<Problem> {
    let partitions = schemas.partitions.len();
    let expires = schemas.retention.is_some_and(|it| !it.compacted || it.ms.is_some() || it.bytes.is_some());
    (partitions != 1 || expires).then_some(Problem::RegistryRefusesTopic { partitions })
}

fn lost_partitions(topics: &[Arc<Topic>]) -> Option<Problem> {
    let leaderless = topics.iter().filter(|topic| topic.health.without_leader > 0);
    let mut lost =
        leaderless.flat_map(|topic| topic.partitions.iter().filter(|it| it.is_lost).map(move |it| (topic, it)));
    let (topic, first) = lost.next()?;
    Some(Problem::PartitionsLost {
        partitions: 1 + lost.count(),
        topic: topic.name.clone(),
        partition: first.partition,
    })
}

/// Several leaders can report the same slow broker, and all replicas report the records that none of them has.
fn faulty_replicas(sample: &Sample) -> impl Iterator<Item = Problem> {
    let mut found = BTreeMap::new();
    for replica in sample.nodes().flat_map(|broker| &broker.condition.faults) {
        let broker = (replica.fault != Fault::DamagedEverywhere).then_some(replica.broker);
        let (_, all) = found.entry((replica.fault, broker)).or_insert((replica, BTreeSet::new()));
        all.insert((&replica.topic, replica.partition));
    }
    found.into_values().map(|(first, all)| Problem::FaultyReplicas { partitions: all.len(), first: first.clone() })
}

/// The partitions with the same fault.
struct Affected<'a> {
    partitions: usize,
    topics: usize,
    worst: &'a Topic,
    brokers: Vec<i32>,
}

fn affected(topics: &[Arc<Topic>], has_fault: fn(&Partition) -> bool) -> Option<Affected<'_>> {
    let count = |topic: &Topic| topic.partitions.iter().filter(|partition| has_fault(partition)).count();
    let is_affected = |topic: &&Topic| topic.health.failing() > 0 && count(topic) > 0;
    let topics: Vec<&Topic> = topics.iter().map(|topic| &**topic).filter(is_affected).collect();

    // The sentence names a topic of an application if possible. Among equals, `max_by_key` takes the last.
    let worst = topics.iter().rev().max_by_key(|topic| (!topic.is_internal, count(topic)))?;

    let absent = topics.iter().flat_map(|topic| absent_replicas(topic));
    let brokers: BTreeSet<_> = absent.filter(|(partition, _)| has_fault(partition)).map(|(_, id)| id).collect();
    let partitions = topics.iter().map(|topic| count(topic)).sum();
    Some(Affected { partitions, topics: topics.len(), worst, brokers: brokers.into_iter().collect() })
}

fn absent_replicas(topic: &Topic) -> impl Iterator<Item = (&Partition, i32)> {
    topic.absent_replicas.iter().filter_map(|(number, broker)| Some((topic.partition(*number)?, *broker)))
}

fn no_leader(topics: &[Arc<Topic>]) -> Option<Problem> {
    let Affected { partitions, topics, worst, brokers } =
        affected(topics, |partition| partition.leader.is_none() && !partition.is_lost)?;
    Some(Problem::NoLeader { partitions, topic: worst.name.clone(), more_topics: topics - 1, brokers })
}

fn producers_fail(topics: &[Arc<Topic>]) -> Option<Problem> {
    let Affected { partitions, worst, brokers, .. } = affected(topics, Partition::refuses_producers)?;
    let &Partition { in_sync, in_sync_min, .. } = worst.partitions.iter().find(|found| found.refuses_producers())?;
    Some(Problem::ProducersFail { partitions, topic: worst.name.clone(), in_sync, in_sync_min, brokers })
}

fn broker_down(broker: &Broker, sample: &Sample) -> Option<Problem> {
    let BrokerState::Down { since_ms } = broker.state else { return None };
    let absent = sample.topics.iter().flat_map(|topic| absent_replicas(topic));
    let partitions: Vec<_> = absent.filter(|(_, id)| *id == broker.id).map(|(partition, _)| partition).collect();

    let fewest = partitions.iter().map(|partition| (partition.in_sync, partition.replicas)).min();
    let (in_sync, replicas) = fewest.unwrap_or_default();
    let clients_work = sample.clients_work == Some(true);
    Some(Problem::BrokerDown {
        broker: broker.id,
        since_ms,
        partitions: partitions.len(),
        in_sync,
        replicas,
        clients_work,
    })
}

fn budget_exhausted(broker: &Broker) -> Option<Problem> {
    let shortage = broker.process.as_ref()?.shortage.clone()?;
    Some(Problem::BudgetExhausted { broker: broker.id, shortage })
}

fn of_disk(disk: &Disk, owner: &Broker) -> Option<Problem> {
    let broker = disk.broker;
    let path = disk.path.clone();
    let partitions = disk.partitions;
    Some(match disk.state.clone() {
        DiskState::Failed { error, since_ms } => Problem::DiskFailed { broker, path, error, since_ms, partitions },
        DiskState::Full => Problem::DiskFull { broker, path, partitions },
        DiskState::Online => Problem::DiskFills {
            broker,
            path,
            in_ms: disk.full_in_ms.filter(|in_ms| *in_ms <= WARNING_MS)?,
            growth_bytes_per_day: disk.growth_bytes_per_day?,
            growing_topic: disk.growing_topic.clone(),
            spare_disk: spare_disk(disk, owner),
        },
    })
}

/// Whether a file system has so little room that its state is a problem.
pub fn is_nearly_full(total_bytes: u64, free_bytes: u64) -> bool {
    let used_share = total_bytes.saturating_sub(free_bytes) as f64 / total_bytes as f64;
    free_bytes < NEARLY_FULL_FREE_BYTES && used_share >= NEARLY_FULL_SHARE
}

fn nearly_full(disk: &Disk) -> Option<Problem> {
    let free_bytes = disk.free_bytes?;
    is_nearly_full(disk.total_bytes?, free_bytes).then(|| Problem::DiskNearlyFull {
        broker: disk.broker,
        path: disk.path.clone(),
        free_bytes,
    })
}

/// Returns the path and the free bytes of the emptiest disk of the broker, if it has more than twice the free space.
fn spare_disk(filling: &Disk, owner: &Broker) -> Option<(String, u64)> {
    let online = owner.disks.iter().filter(|disk| disk.state == DiskState::Online);
    let emptiest = online.max_by_key(|disk| disk.free_bytes)?;
    let free_bytes = emptiest.free_bytes.filter(|free| Some(free / 2) > filling.free_bytes)?;
    Some((emptiest.path.clone(), free_bytes))
}

fn dropped_messages(group: &Group) -> Option<Problem> {
    let read = group.most_dropped()?;
    Some(Problem::DroppedMessages { group: group.id.clone(), topic: read.topic.clone(), messages: read.dropped })
}

fn failing_message(group: &Group) -> Option<Problem> {
    let (topic, partition, Failing { offset, deliveries, messages, has_limit, stops_partition }) =
        group.most_failing()?;
    let group = group.id.clone();
    let topic = topic.clone();
    Some(Problem::FailingMessage { group, topic, partition, offset, deliveries, messages, has_limit, stops_partition })
}

/// A group has at most one of these problems. Its diagnosis names a second application as the cause of a loss.
fn of_group(group: &Group, now_ms: i64) -> Option<Problem> {
    if let Some(problem) = loss(group, now_ms) {
        return Some(problem);
    }

    if let Some(collision) = group.collision_warning() {
        let first = collision.first.label().to_owned();
        let second = collision.second.label().to_owned();
        return Some(Problem::GroupIdCollision { group: group.id.clone(), first, second });
    }

    let (topic, partition) = group.overdue_partition(now_ms)?;
    Some(Problem::UnknownLag { group: group.id.clone(), topic, partition })
}

fn loss(group: &Group, now_ms: i64) -> Option<Problem> {
    if !matches!(group.progress.forecast, Forecast::LosesMessages { .. } | Forecast::LostMessages { .. }) {
        return None;
    }

    let urgency = |read: &&GroupTopic| match read.progress.forecast {
        Forecast::LostMessages { messages } => (read.progress.forecast.rank(), messages),
        other => (other.rank(), 0),
    };
    let is_dormant = |read: &GroupTopic| group.obstacles.as_ref().is_some_and(|it| it.is_dormant(&read.topic, now_ms));
    let read = group.topics.iter().filter(|read| !is_dormant(read)).max_by_key(urgency)?;

    let is_abandoned = group.members.is_empty() && group.committed_ms().is_none_or(|at_ms| at_ms < now_ms - DAY_MS);
    let group = group.id.clone();
    let topic = read.topic.clone();
    let lag = read.progress.lag;

    match read.progress.forecast {
        Forecast::LostMessages { messages } => {
            Some(Problem::LostMessages { group, topic, messages, since_ms: read.lost_since_ms, is_abandoned })
        }
        Forecast::LosesMessages { in_ms } => {
            // Name only the limit that the topic reaches first.
            let retention_bytes = read.size_limit.filter(|(ms, _)| *ms == in_ms).map(|(_, bytes)| bytes);
            let retention_ms = if retention_bytes.is_some() { None } else { read.retention_ms };
            Some(Problem::LosesMessages { group, topic, in_ms, lag, retention_ms, retention_bytes, is_abandoned })
        }
        _ => None,
    }
}
