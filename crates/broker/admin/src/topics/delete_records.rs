//! Deletes the oldest messages of a topic (DeleteRecords, KIP-107).

use std::collections::BTreeMap;

use client::{Cluster, OffsetSpec};
use config::keys::topic::{YEOUL_DELETION_PROTECTION, YEOUL_GET_ENABLE};
use protocol::{ErrorCode, TopicPartition, Uuid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::extents::Extents;
use super::loss::{Loss, Survey};
use super::settings::Settings;
use super::{Failure, Refusal, Topic, find, find_planned, refuse};

/// The first message to keep.
#[derive(Debug)]
pub enum Before {
    /// The next one that arrives. With a partition, the others keep all their messages.
    Now(Option<i32>),
    /// The first one at or after this time, in milliseconds since 1970. It can have a partition too.
    Time(i64, Option<i32>),
    /// Its offset, by partition.
    Offsets(BTreeMap<i32, i64>),
}

/// The effects of deleting messages.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Plan {
    /// The name of the topic.
    pub topic: String,
    /// The topic id.
    #[schemars(with = "String")]
    pub topic_id: Uuid,
    /// The first offset to keep, for each partition that loses messages.
    pub offsets: BTreeMap<i32, i64>,
    /// Its unavailable partitions keep their messages.
    pub loss: Loss,
}

impl Plan {
    /// Fails if the plan omits a partition. A caller that has not shown the plan must not apply it then.
    pub fn check_whole(&self) -> Result<(), Failure> {
        if self.loss.unavailable.is_empty() {
            Ok(())
        } else {
            refuse(Refusal::Unavailable(self.loss.unavailable.clone()))
        }
    }
}

/// Checks the conditions under which the leaders accept DeleteRecords, so that no preview promises the impossible.
pub async fn check(cluster: &mut Cluster, name: &str) -> Result<(), Failure> {
    check_topic(&find(cluster, name).await?, &Settings::read_if_permitted(cluster, name).await?)
}

fn check_topic(topic: &Topic, settings: &Settings) -> Result<(), Failure> {
    if settings.get(YEOUL_DELETION_PROTECTION) == Some(true) {
        refuse(Refusal::Protected)
    } else if topic.is_internal {
        refuse(Refusal::Internal)
    } else if settings.get(YEOUL_GET_ENABLE) == Some(true) && topic.partitions.len() > 1 {
        refuse(Refusal::JoinedPartitions)
    } else if settings.has_policy("compact") && !settings.has_policy("delete") {
        refuse(Refusal::OnlyCompacted)
    } else {
        Ok(())
    }
}

/// Fixes the offsets of a deletion, and returns its effects.
pub async fn plan(cluster: &mut Cluster, name: &str, before: Before) -> Result<Plan, Failure> {
    let topic = find(cluster, name).await?;
    let settings = Settings::read_if_permitted(cluster, name).await?;
    check_topic(&topic, &settings)?;

    let all = Vec::from_iter(topic.partitions.iter().map(|it| it.partition_index));
    let wanted = match &before {
        Before::Now(only) | Before::Time(_, only) => only.map_or_else(|| all.clone(), |only| vec![only]),
        Before::Offsets(offsets) => offsets.keys().copied().collect(),
    };
    if let Some(&partition) = wanted.iter().find(|partition| !all.contains(partition)) {
        return refuse(Refusal::NoPartition { partition });
    }

    let mut extents = Extents::list(cluster, &topic, |partition| wanted.contains(&partition)).await;
    let starts = match before {
        Before::Now(_) => extents.ends(),
        Before::Time(time_ms, _) => extents.find(cluster, OffsetSpec::Timestamp(time_ms.max(0))).await,
        Before::Offsets(offsets) => offsets,
    };
    check_offsets(&extents, &starts)?;

    let loss = Survey::take(cluster, extents, &settings).await.loss(&starts);
    let offsets = loss.offsets.iter().map(|(partition, deleted)| (*partition, deleted.end)).collect();
    Ok(Plan { topic: name.to_owned(), topic_id: topic.topic_id, offsets, loss })
}

fn check_offsets(extents: &Extents, starts: &BTreeMap<i32, i64>) -> Result<(), Failure> {
    for (partition, end) in extents.ends() {
        if starts.get(&partition).is_some_and(|start| !(0..=end).contains(start)) {
            return refuse(Refusal::OutOfRange { partition, end });
        }
    }
    Ok(())
}

/// Deletes the messages. It begins only if the leader of each partition answers.
pub async fn apply(cluster: &mut Cluster, plan: &Plan) -> Result<(), Failure> {
    let topic = find_planned(cluster, &plan.topic, plan.topic_id).await?;
    let mut extents = Extents::list(cluster, &topic, |partition| plan.offsets.contains_key(&partition)).await;
    if !extents.unavailable.is_empty() {
        return refuse(Refusal::Unavailable(extents.unavailable));
    }
    check_offsets(&extents, &plan.offsets)?;
    plan.loss.check_groups(cluster, &plan.topic).await?;

    // The request names the topic, and these checks take time.
    find_planned(cluster, &plan.topic, plan.topic_id).await?;
    let named = |partition: i32| TopicPartition::new(plan.topic.as_str(), partition);
    let before = plan.offsets.iter().map(|(partition, offset)| (named(*partition), *offset)).collect();
    let mut starts = cluster.delete_records(before).await?;
    for (partition, offset) in &plan.offsets {
        match starts.remove(&named(*partition)) {
            Some(Ok(start)) if start >= *offset => {}
            Some(Err(error)) if error.is_denied() => return Err(error.into()),
            Some(Err(error)) if error.code() == Some(ErrorCode::PolicyViolation) => return refuse(Refusal::Policy),
            Some(Err(error)) => extents.remove(*partition, error.code()),
            _ => extents.remove(*partition, None),
        }
    }
    if extents.unavailable.is_empty() { Ok(()) } else { refuse(Refusal::Unconfirmed(extents.unavailable)) }
}
