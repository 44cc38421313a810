//! Rules for both directions: whether the survey is complete, and whether the cluster can spare a node.

use std::collections::{BTreeMap, BTreeSet};

use config::Scope;
use metadata::WITNESS_VERSION;
use protocol::ErrorCode;
use protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use protocol::messages::metadata_response::MetadataResponsePartition;

use super::facts::{Facts, Gap, Node, Part};
use super::findings::{Area, Findings, Severity};
use text::shell_word;

/// A healthy voter fetches twice a second.
const VOTER_DELAY_MS_MAX: i64 = 5000;

pub fn judge(facts: &Facts, findings: &mut Findings) {
    for gap in facts.gaps.iter() {
        judge_gap(facts, gap, findings);
    }
    for (id, node) in facts.nodes.iter() {
        judge_node(facts, *id, node, findings);
    }
    if let Some(quorum) = &facts.quorum {
        judge_quorum(quorum, findings);
    }
    judge_topics(facts, findings);
}

/// An unread part is a blocker, because it can hide a blocker.
/// The exceptions are parts that a typical client cannot read.
fn judge_gap(facts: &Facts, Gap { part, subject, error }: &Gap, findings: &mut Findings) {
    let (unread, permission) = match part {
        Part::Broker => ("the broker", ""),
        Part::Controller { id, .. } if facts.file_of(*id).is_some() => return,
        Part::Controller { .. } => ("the settings of the controller", "DescribeConfigs --cluster"),
        Part::BrokerSettings => ("the settings of the broker", "DescribeConfigs --cluster"),
        Part::LogDirs => ("the log directories", "Describe --cluster"),
        Part::Acls => ("the ACLs", "Describe --cluster"),
        Part::Quorum => ("the metadata quorum", "Describe --cluster"),
        Part::Reassignments => ("the reassignments", "Describe --cluster"),
        Part::Names => ("the lists of topics, groups and subscriptions", "DescribeConfigs --cluster"),
        Part::Topics => ("the partitions", "Describe --operation DescribeConfigs --topic '*'"),
        Part::Settings(Scope::Topic) => ("the settings of the topic", "DescribeConfigs --topic '*'"),
        Part::Settings(Scope::Group) => ("the settings of the group", "DescribeConfigs --group '*'"),
        Part::Settings(_) => ("the settings of the subscription", "DescribeConfigs --cluster"),
        Part::Batches => ("the format of the oldest records", "Read --topic '*'"),
    };

    let remedy = match part {
        _ if error.is_denied() => format!(
            "as an administrator, run `yeoul acls {} --add --allow-principal User:NAME --operation {permission}`",
            facts.connection_flags
        ),
        Part::Controller { .. } => {
            "add --bootstrap-controller and --controller-config, or check its file with --config".into()
        }
        Part::Broker => "start the broker, or run the check on a machine that reaches its advertised address".into(),
        _ => "repeat the check when all nodes run".into(),
    };

    let is_optional = matches!(part, Part::Batches | Part::Controller { is_required: false, .. });
    let severity = if is_optional { Severity::Warning } else { Severity::Blocker };
    findings.add(severity, Area::Access, subject, &format!("not checked: {unread}: {error}"), &remedy);
}

fn judge_node(facts: &Facts, id: i32, node: &Node, findings: &mut Findings) {
    if node.is_fenced {
        let flags = &facts.connection_flags;
        let remedy =
            format!("start the broker. If it is gone for good, run `yeoul cluster {flags} unregister --id {id}`");
        findings.block(Area::Health, &format!("node {id}"), "the broker is fenced", &remedy);
    }

    for dir in node.log_dirs.iter().filter(|dir| dir.error_code != 0) {
        let problem = format!("the log directory is offline ({})", ErrorCode::from(dir.error_code).name());
        let remedy = "repair the disk or remove the directory from `log.dirs`, and restart the broker";
        findings.block(Area::DiskSpace, &format!("{} of node {id}", dir.log_dir), &problem, remedy);
    }
}

fn judge_quorum(quorum: &PartitionData, findings: &mut Findings) {
    let voters = &quorum.current_voters;
    if voters.len() < 3 {
        let problem =
            "the quorum has fewer than 3 voters, so leaders and metadata cannot change while a controller restarts";
        findings.warn(
            Area::Health,
            "the cluster",
            problem,
            "plan a short halt, or add voters: see docs/how-to/operate/cluster.md#add-a-controller",
        );
    }

    // The leader reports its own clock as its last fetch.
    let now_ms = voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or_default();
    let is_old = |timestamp: i64| now_ms.saturating_sub(timestamp) > VOTER_DELAY_MS_MAX;
    let lags = |voter: &&ReplicaState| {
        let is_behind = voter.log_end_offset < quorum.high_watermark && is_old(voter.last_caught_up_timestamp);
        voter.replica_id != quorum.leader_id && (is_behind || is_old(voter.last_fetch_timestamp))
    };
    for voter in voters.iter().filter(lags) {
        let problem = "the voter is down or lags, so the quorum cannot safely lose another voter";
        let remedy = "start the controller, and wait until it has caught up";
        findings.block(Area::Health, &format!("node {}", voter.replica_id), problem, remedy);
    }
}

fn judge_topics(facts: &Facts, findings: &mut Findings) {
    let topics = facts.resources.iter().filter(|resource| resource.scope == Scope::Topic);
    let min_isr: BTreeMap<_, _> = topics.filter_map(|topic| Some((&*topic.name, topic.min_insync_replicas?))).collect();
    let moving: BTreeSet<(&str, i32)> = facts.reassignments.iter().map(|it| (&*it.topic, it.partition)).collect();

    for topic in &facts.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for partition in &topic.partitions {
            let is_moving = moving.contains(&(name, partition.partition_index));
            if let Some((problem, remedy)) = partition_problem(partition, is_moving) {
                findings.block(Area::Health, &format!("{name}-{}", partition.partition_index), problem, remedy);
            }
        }

        let replicas = topic.partitions.iter().map(|partition| partition.replica_nodes.len()).min();
        if let Some(count) = replicas {
            judge_redundancy(facts, name, count, min_isr.get(name), findings);
        }
    }
}

fn partition_problem(partition: &MetadataResponsePartition, is_moving: bool) -> Option<(&'static str, &'static str)> {
    if partition.leader_id < 0 {
        return Some(("the partition has no leader", "start the brokers with its replicas"));
    }
    if is_moving {
        let remedy = "wait until `yeoul reassign-partitions --list` shows no reassignment";
        return Some(("a reassignment of the partition is in progress", remedy));
    }
    if partition.isr_nodes.len() < partition.replica_nodes.len() {
        let remedy = "start all brokers, and wait until their replicas are in sync";
        return Some(("the partition is under-replicated", remedy));
    }
    None
}

fn judge_redundancy(facts: &Facts, topic: &str, replicas: usize, min_isr: Option<&usize>, findings: &mut Findings) {
    let subject = format!("topic {topic}");
    let has_witness = replicas == 2 && facts.features.contains_key(WITNESS_VERSION);
    if replicas == 1 {
        let problem = "the replication factor is 1, so partitions are offline while their broker restarts";
        findings.warn(
            Area::Health,
            &subject,
            problem,
            "plan a short halt, or add replicas with `yeoul reassign-partitions`",
        );
    } else if !has_witness && min_isr.is_some_and(|min_isr| *min_isr >= replicas && replicas > 1) {
        let problem = "`min.insync.replicas` is not below the replication factor, so writes with acks=all fail while a broker restarts";
        let entity = format!("--entity-type topics --entity-name {}", shell_word(topic));
        let command = facts.alter_command(&entity, &format!("--add-config min.insync.replicas={}", replicas - 1));
        findings.warn(Area::Health, &subject, problem, &format!("add replicas, or run {command}"));
    }
}
