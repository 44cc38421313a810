//! The answer of a broker to `yeoul status`. All texts are English, and contain no control characters.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use text::printable;

use super::report::{CONNECTION_BYTES_MAX, step};
use super::{BackupStatus, Command, Phrase, ReportedStep};
use crate::problem::is_absent;
use crate::{
    Broker, BrokerState, Condition, Fault, Partition, PointStatus, Problem, Quorum, ReplicaFault, Sample, Severity,
    Topic, Witness, WitnessState,
};

const PROBLEMS_MAX: usize = 100;

/// The nodes and the problems of a cluster. It covers the topics and groups that the caller may describe.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StatusReport {
    /// Whether each partition has a leader that accepts messages with acks=all, and no damage stops its consumers.
    /// See [`Sample::clients_work`] for the partitions that count.
    pub clients_work: Option<bool>,
    /// Whether a full table has recently refused a client. One tenant can cause this, so `clients_work` ignores it.
    pub has_refused_clients: bool,
    /// Whether all nodes run and all replicas are in sync, also those of hidden topics.
    /// `None` without `Describe` on the cluster.
    pub can_stop_node: Option<bool>,
    /// `None` if the answering broker cannot know it.
    pub has_active_controller: Option<bool>,
    /// The brokers, the witness and the voters, ordered by id.
    pub nodes: Vec<NodeStatus>,
    /// The witness in the worst state. `None` if the cluster has no witness.
    pub witness: Option<WitnessStatus>,
    /// The node ids of all witnesses.
    #[serde(default)]
    pub witnesses: Vec<i32>,
    /// `None` if no topic is backed up.
    pub backup: Option<BackupStatus>,
    /// `None` if no broker reports a restore point, and no topic is backed up.
    pub point: Option<PointStatus>,
    /// The store's URL without its credentials. `None` without a store, and without `Alter` on the cluster.
    pub store: Option<String>,
    /// The number of partitions.
    pub partitions: usize,
    /// The partitions with a leader and all replicas in sync.
    pub partitions_in_sync: usize,
    /// The partitions that reject messages with acks=all while one of their replicas is down.
    pub partitions_without_spare: usize,
    /// The problems, worst first.
    pub problems: Vec<ReportedProblem>,
    /// The number of further problems, for which the list has no room.
    pub omitted: usize,
    /// Improvements of the settings. They are no problems.
    pub advice: Vec<String>,
    /// The launch checklist. Empty without `Describe` on the cluster.
    pub checks: Vec<Check>,
}

/// An item of the launch checklist.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Check {
    /// The subject, such as `replicas`.
    pub name: String,
    /// `None` if the result is unknown.
    pub passes: Option<bool>,
    /// Says why the check does not pass.
    pub finding: Option<String>,
    /// The lines of the remedy. Commands and settings are indented.
    pub fix: Vec<String>,
}

/// A [`Witness`] with its disk. The figures are `None` if it did not answer, and without `Describe` on the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[allow(missing_docs, reason = "`Witness` and `WitnessDisk` describe the fields")]
pub struct WitnessStatus {
    pub id: i32,
    pub state: WitnessState,
    pub partitions: Option<u64>,
    pub stored_bytes: Option<u64>,
    pub room_bytes: Option<u64>,
    pub lasts_ms: Option<i64>,
    pub unprotected_topics: usize,
    /// The same in sentences, for all witnesses. The first has a state.
    pub summary: Vec<String>,
    /// The parts of these sentences, for a translation.
    pub phrases: Vec<Phrase>,
}

/// A broker, the witness or a voter.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    /// The node id.
    pub id: i32,
    /// The address for the caller. `None` for a node that is only a controller.
    pub address: Option<String>,
    /// Whether the node runs.
    pub state: NodeState,
    /// `active`, `follower` or `behind`, or `voter` while no controller is active. `None` for other nodes.
    pub controller: Option<String>,
    /// The number of partitions that the metadata assigns to this leader. `None` for a node that is no broker.
    pub leads: Option<usize>,
    /// The version of Yeoul, if the broker has answered.
    pub version: Option<String>,
}

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// The node answers.
    Running,
    /// The broker accepts connections, but has sent no figures. It is busy, or it is another program or version.
    Silent,
    /// The node accepts no connection, or does not follow the active controller.
    Unreachable,
    /// The broker is fenced or shuts down.
    Down,
}

/// A problem with the texts of the console.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReportedProblem {
    /// The urgency.
    pub severity: Severity,
    /// Says what is wrong.
    pub title: String,
    /// The cause and the effect.
    pub evidence: Vec<String>,
    /// The remedies.
    pub steps: Vec<ReportedStep>,
    /// The parts of the texts.
    pub phrases: Vec<Phrase>,
    /// The problem as data, as in the console's API. `None` after decoding.
    #[serde(skip_deserializing)]
    pub facts: Option<Problem>,
}

impl Sample {
    /// Returns the report without `can_stop_node` and `checks`, or `None` if `connection` is too long.
    /// `address` returns the address of a broker.
    pub fn status_report(
        &self,
        connection: &[String],
        address: impl Fn(i32) -> Option<String>,
    ) -> Option<StatusReport> {
        if connection.iter().map(|word| word.len() + 1).sum::<usize>() > CONNECTION_BYTES_MAX {
            return None;
        }

        let voters = self.voters();
        let ids: BTreeSet<i32> = self.nodes().map(|it| it.id).chain(voters.iter().map(|it| it.0)).collect();
        let node = |id| {
            let broker = self.broker(id);
            let voter = voters.iter().find(|voter| voter.0 == id);
            NodeStatus {
                id,
                address: address(id).map(|address| printable(&address)),
                state: self.node_state(id, voter.is_some_and(|voter| voter.2)),
                controller: voter.map(|voter| voter.1.to_owned()),
                leads: self.brokers.iter().find(|broker| broker.id == id).map(|broker| broker.leader_partitions),
                version: broker.and_then(|broker| Some(printable(&broker.process.as_ref()?.version))),
            }
        };

        let partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        let partitions_without_spare =
            partitions.filter(|it| it.replicas <= it.in_sync_min && it.witness.is_none()).count();
        let is_refusal = |it: &Problem| matches!(it, Problem::StateRefused { table, .. } if table.stops_clients());
        Some(StatusReport {
            clients_work: self.clients_work,
            has_refused_clients: self.problems.iter().any(is_refusal),
            can_stop_node: None,
            checks: Vec::new(),
            has_active_controller: self.contact.quorum.is_active(),
            nodes: ids.into_iter().map(node).collect(),
            witness: self.worst_witness().map(|witness| self.witness_status(witness)),
            witnesses: self.witnesses.iter().map(|witness| witness.id).collect(),
            backup: self.backup(),
            point: self.point(),
            store: None,
            partitions: self.totals.health.partitions,
            partitions_in_sync: self.totals.health.in_sync,
            partitions_without_spare,
            problems: self.problems.iter().take(PROBLEMS_MAX).map(|it| self.reported(it, connection)).collect(),
            omitted: self.problems.len().saturating_sub(PROBLEMS_MAX),
            advice: Vec::from_iter(self.third_replica_advice(connection)),
        })
    }

    /// The third broker raises the default minimum to 2, also for the topics that two brokers have created.
    fn third_replica_advice(&self, connection: &[String]) -> Option<String> {
        if self.brokers.len() < 3 || !self.witnesses.is_empty() {
            return None;
        }
        let needs_both = |partition: &Partition| partition.replicas == 2 && partition.in_sync_min == 2;
        let topic = self.topics.iter().find(|topic| topic.partitions.iter().any(needs_both))?;
        let rebalance = Command::new("rebalance", connection).option("--min-replicas", 3).flag("--execute");
        Some(format!(
            "Topic {} needs both of its replicas, so a restart of either stops `acks=all`. Give each topic three: {rebalance}",
            printable(&topic.name)
        ))
    }

    fn witness_status(&self, &Witness { id, state, disk, lasts_ms, .. }: &Witness) -> WitnessStatus {
        WitnessStatus {
            id,
            state,
            partitions: disk.map(|disk| disk.partitions),
            stored_bytes: disk.map(|disk| disk.stored_bytes),
            room_bytes: disk.map(|disk| disk.room_bytes),
            lasts_ms,
            unprotected_topics: self.unprotected_topics().count(),
            summary: self.witness_summary().iter().map(ToString::to_string).collect(),
            phrases: self.witness_summary().iter().filter_map(Phrase::of).collect(),
        }
    }

    /// Whether all nodes work and all replicas are in sync, so that an operator can stop a node.
    pub fn can_stop_node(&self) -> bool {
        let quorum = &self.contact.quorum;
        let health = self.totals.health;
        // A rolling upgrade must not wait for a reading that cannot come.
        let never_reports = |id| self.contact.other_versions.contains(&id);
        let works = |broker: &Broker| {
            let Condition { has_hanging_disk, is_isolated, is_recovering_controller, is_observing_controller, .. } =
                broker.condition;
            // The stopped node could have the only copy of the damaged or missing records.
            let lacks_records = |fault| matches!(fault, Fault::Damaged | Fault::LoadingLeader | Fault::LoadingFollower);
            let awaits_repair = broker.condition.faults.iter().any(|replica| lacks_records(replica.fault));
            !(is_absent(self, broker.id)
                || awaits_repair
                || has_hanging_disk
                || is_isolated
                || is_recovering_controller
                || is_observing_controller)
        };

        quorum.is_active() == Some(true)
            && quorum.controllers().iter().all(|voter| voter.is_up_to_date)
            && self.nodes().all(works)
            // The faults of a silent broker are unknown.
            && self.silent.iter().all(|it| never_reports(it.broker))
            // A witness frees its space some seconds after the brokers are in sync.
            && self.witnesses.iter().all(|it| it.state == WitnessState::Idle || never_reports(it.id))
            && !self.is_taken_over
            && health.in_sync == health.partitions
    }

    /// Judges the topics that `covers` selects. Without a controller, only the answers of their leaders are evidence.
    pub(crate) fn judge(&self, covers: impl Fn(&Topic) -> bool) -> Option<bool> {
        let topics = || self.topics.iter().filter(|topic| covers(topic));
        let stops_clients = |replica: &ReplicaFault| {
            let Some(topic) = self.topic(&replica.topic).filter(|topic| covers(topic)) else { return false };
            let leads = topic.partition(replica.partition).is_some_and(|it| it.leader == Some(replica.broker));
            replica.fault.stops_clients() || (replica.fault == Fault::Damaged && leads)
        };
        let mut faults = self.brokers.iter().flat_map(|broker| &broker.condition.faults);
        if faults.any(stops_clients) || topics().flat_map(|topic| &topic.partitions).any(|it| self.fails(it)) {
            return Some(false);
        }
        let leaders_answer = topics().next().is_some() && topics().all(|topic| topic.health.unreported == 0);
        (leaders_answer || self.contact.quorum.is_active() == Some(true)).then_some(true)
    }

    fn fails(&self, partition: &Partition) -> bool {
        // A broker with a bad disk hands over its partitions if it can. Those that it still leads accept no messages.
        let leader = partition.leader.and_then(|id| self.broker(id));
        let lacks_disk = leader.is_some_and(|it| it.condition.leads_on_full_disk || it.condition.has_hanging_disk);
        // A full witness stays in the ISR of a quiet partition until the next message.
        let lacks_witness = self.has_unusable_witness(partition) && partition.in_sync < partition.in_sync_min;
        partition.health().failing() > 0 || lacks_disk || lacks_witness
    }

    /// Returns the id and the role of each voter, and whether it works.
    fn voters(&self) -> Vec<(i32, &'static str, bool)> {
        if let Quorum::Absent(voters) = &self.contact.quorum {
            return voters.iter().map(|(id, answers)| (*id, "voter", *answers)).collect();
        }
        let controllers = self.contact.quorum.controllers().iter();
        let role = |is_leader, is_up_to_date| match (is_leader, is_up_to_date) {
            (true, _) => "active",
            (false, true) => "follower",
            (false, false) => "behind",
        };
        controllers.map(|it| (it.id, role(it.is_leader, it.is_up_to_date), it.is_up_to_date)).collect()
    }

    fn node_state(&self, id: i32, works_as_voter: bool) -> NodeState {
        match self.broker(id).map(|broker| broker.state) {
            Some(BrokerState::Down { .. }) => NodeState::Down,
            Some(BrokerState::Running) => NodeState::Running,
            Some(BrokerState::Silent) if !is_absent(self, id) => NodeState::Silent,
            None if works_as_voter => NodeState::Running,
            _ => NodeState::Unreachable,
        }
    }

    fn reported(&self, problem: &Problem, connection: &[String]) -> ReportedProblem {
        let advice = self.explain(problem, connection);
        ReportedProblem {
            severity: problem.severity(),
            title: advice.headline.to_string(),
            evidence: advice.evidence.iter().map(ToString::to_string).collect(),
            steps: advice.steps.iter().map(step).collect(),
            phrases: advice.phrases(),
            facts: Some(problem.clone()),
        }
    }
}
