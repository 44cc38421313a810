//! Adds partitions to a topic. The controller applies the rules of [`metadata::growth`], but it does not know the
//! groups.

use client::Cluster;
use diagnostics::GroupType;
use metadata::growth::is_streams_application;
use protocol::Uuid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::readers::{Doubt, Readers};
use super::settings::Settings;
use super::{Failure, Refusal, find, find_planned, refuse, without_retries};

/// A requested growth.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The number of partitions after the change.
    pub count: i32,
    /// The replicas of all partitions, also of the old ones.
    pub assignment: Option<&'a [Vec<i32>]>,
    /// The time in which all producers learn the new count. `None` if keys need not keep their order.
    pub delay_ms: Option<i64>,
}

/// The effects of adding partitions.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Plan {
    /// The name of the topic.
    pub topic: String,
    /// The topic id.
    #[schemars(with = "String")]
    pub topic_id: Uuid,
    /// The number of partitions before the change.
    pub old_partitions: usize,
    /// The number of partitions after the change.
    pub partitions: i32,
    /// The time for which groups at least wait for the new partitions. It is null if keys do not keep their order.
    pub delay_ms: Option<i64>,
    /// It needs the permission `DescribeConfigs`.
    pub is_compacted: Option<bool>,
    /// Whether a group that the user may not list can belong to Kafka Streams, whose state does not move with the keys.
    pub can_miss_streams: bool,
    /// The replicas of the new partitions. It is null if the cluster chooses them.
    assignment: Option<Vec<Vec<i32>>>,
}

/// Checks a growth, and returns its effects.
pub async fn plan(cluster: &mut Cluster, name: &str, request: Request<'_>) -> Result<Plan, Failure> {
    let topic = find(cluster, name).await?;
    let settings = Settings::read_if_permitted(cluster, name).await?;
    let old_partitions = topic.partitions.len();
    let mut plan = Plan {
        topic: name.to_owned(),
        topic_id: topic.topic_id,
        old_partitions,
        partitions: request.count,
        delay_ms: request.delay_ms,
        is_compacted: (!settings.values.is_empty()).then(|| settings.has_policy("compact")),
        can_miss_streams: false,
        assignment: request.assignment.map(|all| all.get(old_partitions..).unwrap_or_default().to_vec()),
    };

    // Apache Kafka would add the partitions, and ignore the delay.
    if !send(cluster, &plan, true).await? {
        return refuse(Refusal::NoKeyOrder);
    }
    plan.can_miss_streams = refuse_streams_input(cluster, &plan).await?;
    Ok(plan)
}

/// Adds the partitions.
pub async fn apply(cluster: &mut Cluster, plan: &Plan) -> Result<(), Failure> {
    refuse_streams_input(cluster, plan).await?;
    if find_planned(cluster, &plan.topic, plan.topic_id).await?.partitions.len() != plan.old_partitions {
        return refuse(Refusal::Changed);
    }
    if !send(&mut without_retries(cluster), plan, false).await? {
        return refuse(Refusal::KeyOrderLost { topic: plan.topic.clone() });
    }
    Ok(())
}

/// Returns false if the controller has ignored the plan's delay.
async fn send(cluster: &mut Cluster, plan: &Plan, validate_only: bool) -> Result<bool, Failure> {
    let assignment = plan.assignment.as_deref();
    let delay_ms = plan.delay_ms.unwrap_or(-1);
    let request = cluster.create_ordered_partitions(&plan.topic, plan.partitions, assignment, delay_ms, validate_only);
    Ok(request.await? || plan.delay_ms.is_none())
}

/// Returns whether an unlisted group can belong to Kafka Streams.
async fn refuse_streams_input(cluster: &mut Cluster, plan: &Plan) -> Result<bool, Failure> {
    if plan.delay_ms.is_none() {
        return Ok(false);
    }

    let names: Vec<String> = cluster.topics().await?.into_iter().filter_map(|topic| topic.name).collect();
    let readers = Readers::gather(cluster, &plan.topic).await;
    for (group, reader) in readers.groups {
        let is_streams = match reader.group_type {
            GroupType::Streams => true,
            GroupType::Classic => is_streams_application(&group, &reader.assignor, names.iter().map(String::as_str)),
            GroupType::Consumer | GroupType::Share => false,
        };
        if is_streams {
            return refuse(Refusal::StreamsInput { group, topic: plan.topic.clone() });
        }
    }
    match readers.doubts.iter().find(|doubt| matches!(doubt, Doubt::Denied | Doubt::Unanswered)) {
        Some(doubt) => refuse(Refusal::UnknownReaders(*doubt)),
        None => Ok(readers.doubts.contains(&Doubt::Unlisted)),
    }
}
