//! The messages that new settings delete at once.

use std::collections::BTreeMap;
use std::ops::Range;

use client::reading::{Remote, Source};
use client::{ClientError, Cluster, OffsetSpec};
use config::keys::topic::{
    DELETE_RETENTION_MS, MAX_MESSAGE_BYTES, MIN_COMPACTION_LAG_MS, REMOTE_STORAGE_ENABLE, RETENTION_BYTES,
    RETENTION_MS, YEOUL_GET_ENABLE, YEOUL_RETENTION_ARRIVAL_ENABLE,
};
use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::ArrivalSpan;
use protocol::{ApiError, ErrorCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tier::retention::Limits;

use super::extents::Extents;
use super::loss::{Loss, Survey};
use super::settings::Settings;
use super::{find, in_time};
use crate::Count;

const NEEDS_DESCRIBE: &str = "This preview needs Describe on the topic. The change itself needs only AlterConfigs.";

/// The messages that are too old by their timestamps, but have arrived too recently to expire.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Held {
    /// Their number.
    #[serde(flatten)]
    pub count: Count,
    /// All of them stay until this time, in milliseconds since 1970.
    pub until_ms: i64,
}

/// Returns the limits by which a topic deletes messages.
fn limits(settings: &Settings) -> Limits {
    let counts_arrival = settings.get(YEOUL_RETENTION_ARRIVAL_ENABLE) == Some(true);
    if !settings.has_policy("delete") {
        Limits::default()
    } else if settings.get(YEOUL_GET_ENABLE) == Some(true) {
        Limits { ms: config::own_retention_ms(&settings.own), bytes: None, counts_arrival }
    } else {
        let bytes = settings.get(RETENTION_BYTES).and_then(|bytes| bytes.try_into().ok());
        Limits { ms: settings.get(RETENTION_MS).filter(|ms| *ms >= 0), bytes, counts_arrival }
    }
}

/// Keeps the limits that are new or lower.
fn tighter(new: Limits, old: Limits) -> Limits {
    let ends_holds = old.counts_arrival && !new.counts_arrival;
    Limits {
        ms: new.ms.filter(|ms| ends_holds || old.ms.is_none_or(|old| *ms < old)),
        bytes: new.bytes.filter(|bytes| old.bytes.is_none_or(|old| *bytes < old)),
        ..new
    }
}

pub(super) fn starts_compaction(before: &Settings, after: &Settings) -> bool {
    after.has_policy("compact") && !before.has_policy("compact")
}

/// Returns the most that a change of the settings deletes now, or `None` if it deletes no message earlier than before.
/// The broker deletes only whole segments, so no count is exact.
pub(super) async fn loss(
    cluster: &mut Cluster,
    name: &str,
    (before, after): (&Settings, &Settings),
    now_ms: i64,
) -> Result<Option<(Loss, Option<Held>)>, ClientError> {
    let limits = tighter(limits(after), limits(before));
    let ends_tier = before.get(REMOTE_STORAGE_ENABLE) == Some(true) && after.get(REMOTE_STORAGE_ENABLE) != Some(true);
    // A default that the user may not read is `None`, and so counts as lower.
    let is_sooner = [MIN_COMPACTION_LAG_MS, DELETE_RETENTION_MS].into_iter().any(|it| after.get(it) < before.get(it));
    let compacts_more = starts_compaction(before, after) || (after.has_policy("compact") && is_sooner);
    if limits.ms.is_none() && limits.bytes.is_none() && !ends_tier && !compacts_more {
        return Ok(None);
    }

    let denied = ClientError::from(ApiError::new(ErrorCode::TopicAuthorizationFailed, NEEDS_DESCRIBE));
    let topic = find(cluster, name).await.map_err(|error| if error.is_denied() { denied } else { error })?;
    let mut extents = Extents::list(cluster, &topic, |_| true).await;
    let mut starts = BTreeMap::new();
    if compacts_more {
        starts = extents.ends();
    } else if ends_tier {
        starts = extents.find(cluster, OffsetSpec::EarliestLocal).await;
    }
    let by_age = match limits.ms {
        Some(ms) => extents.find(cluster, OffsetSpec::Timestamp(now_ms.saturating_sub(ms).max(0))).await,
        None => BTreeMap::new(),
    };
    let survey = Survey::take(cluster, extents, before).await;

    let mut held = BTreeMap::new();
    let mut until_ms = i64::MAX;
    for (&partition, extent) in &survey.extents.offsets {
        let start = starts.entry(partition).or_insert(extent.start);
        if let Some(bytes_max) = limits.bytes {
            *start = start_within(&survey, partition, extent, bytes_max, before).max(*start);
        }

        let Some(ms) = limits.ms else { continue };
        let expired = *start..by_age[&partition];
        let mut spans = Vec::new();
        if limits.counts_arrival && !expired.is_empty() {
            // Without the arrivals, which need the permission `Read`, the timestamps give the upper limit.
            spans = in_time(arrivals(cluster, &survey.extents, partition, expired.start)).await.unwrap_or_default();
        }
        match spans.iter().find(|span| span.start_offset < expired.end && span.arrival().holds(ms, now_ms)) {
            Some(span) => {
                *start = span.start_offset.max(expired.start);
                held.insert(partition, *start..expired.end);
                until_ms = until_ms.min(span.arrival().held_until_ms(ms).unwrap_or(now_ms));
            }
            None => *start = expired.end.max(expired.start),
        }
    }

    let count = survey.count(&held);
    Ok(Some((survey.loss(&starts).at_most(), (count.messages > 0).then_some(Held { count, until_ms }))))
}

/// Returns an offset from which `bytes_max` keeps all messages of a partition.
fn start_within(survey: &Survey, partition: i32, extent: &Range<i64>, bytes_max: u64, settings: &Settings) -> i64 {
    if survey.sizes.get(&partition).is_some_and(|size| *size <= bytes_max) {
        return extent.start;
    }
    // An average size would understate the loss if the newest messages are the largest.
    let batch_bytes_max = settings.get(MAX_MESSAGE_BYTES).unwrap_or(i32::MAX).max(1);
    let kept = bytes_max.cast_signed() / i64::from(batch_bytes_max);
    survey.tally.start_within(partition, extent, bytes_max).unwrap_or(extent.end - kept)
}

/// Returns the next spans of messages with old timestamps. The leader adds them to a batch, as for a follower.
async fn arrivals(
    cluster: &Cluster,
    extents: &Extents,
    partition: i32,
    fetch_offset: i64,
) -> Result<Vec<ArrivalSpan>, ClientError> {
    let partitions = vec![FetchPartition { partition, fetch_offset, partition_max_bytes: 1, ..Default::default() }];
    let topics = vec![FetchTopic { topic: extents.topic.clone(), partitions, ..Default::default() }];
    let request =
        FetchRequest { min_bytes: 1, max_wait_ms: 1000, topics, include_arrivals: true, ..Default::default() };
    let response = Remote::new(cluster).send(extents.leaders[&partition], &request).await?;
    Ok(response.responses.into_iter().flat_map(|topic| topic.partitions).flat_map(|it| it.arrivals).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_or_lower_limit_deletes_messages() {
        let old = Limits { ms: Some(100), bytes: None, counts_arrival: true };
        assert_eq!(tighter(Limits { bytes: Some(5), ..old }, old), Limits { ms: None, bytes: Some(5), ..old });
        assert_eq!(tighter(Limits { ms: Some(99), ..old }, old).ms, Some(99));
        assert_eq!(tighter(Limits { counts_arrival: false, ..old }, old).ms, Some(100));
        assert_eq!(tighter(Limits::default(), old), Limits::default());
    }

    #[test]
    fn a_size_limit_keeps_at_least_as_many_messages_as_batches_of_the_largest_size() {
        let settings = Settings { values: [("max.message.bytes".into(), "50".into())].into(), ..Settings::default() };
        let survey = Survey { sizes: [(0, 1000)].into(), ..Survey::default() };
        let starts = [0, 250, 1000].map(|limit| start_within(&survey, 0, &(100..200), limit, &settings));
        assert_eq!(starts, [200, 195, 100]);
    }
}
