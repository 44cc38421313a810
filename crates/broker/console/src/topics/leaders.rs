//! Sends requests to the leaders of a topic's partitions, and names the partitions that gave no answer.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

pub(super) use admin::topics::Unavailable;
use futures::future::join_all;
use metadata::Topic;
use protocol::messages::ListOffsetsRequest;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::{ErrorCode, Request};

use crate::prelude::*;

/// The timestamps with which ListOffsets asks for the ends of a log.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
pub(super) const READ_UNCOMMITTED: i8 = 0;
pub(super) const READ_COMMITTED: i8 = 1;
/// A page waits this long for a leader, and then shows the other partitions.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The pauses before further attempts. A new leader needs a moment to open its log.
const RETRY_PAUSES_MS: [u64; 3] = [20, 80, 200];
/// A note lists at most this many partitions.
const LISTED_MAX: usize = 10;

/// Why a partition gave no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    /// The leader, if the partition has one.
    pub broker: Option<i32>,
    /// `None` if the broker did not answer.
    pub error: Option<ErrorCode>,
}

/// The partitions that gave no answer.
pub(super) type Failures = BTreeMap<i32, Failure>;

pub(super) fn unavailable(failures: &Failures) -> Vec<Unavailable> {
    let mut by_reason = BTreeMap::<_, Vec<i32>>::new();
    for (partition, failure) in failures {
        by_reason
            .entry((failure.broker, failure.error.map(|error| error.name().to_owned())))
            .or_default()
            .push(*partition);
    }
    by_reason.into_iter().map(|((broker, error), partitions)| Unavailable { partitions, broker, error }).collect()
}

/// Says for each reason which partitions are missing.
pub(super) fn reasons(cx: &Context, unavailable: &[Unavailable]) -> Html {
    let reason = |missing: &Unavailable| {
        let mut list: Vec<String> = missing.partitions.iter().take(LISTED_MAX).map(i32::to_string).collect();
        if missing.partitions.len() > LISTED_MAX {
            list.push(format!("… ({})", cx.count(missing.partitions.len())));
        }
        let list = list.join(", ");

        match (missing.broker, &missing.error) {
            (None, _) => t!(cx, "These partitions have no leader: {list}.", list = list),
            (Some(id), None) => {
                t!(cx, "Broker {id} does not answer. It leads these partitions: {list}.", id = id, list = list)
            }
            (Some(id), Some(error)) if error == ErrorCode::UnsupportedVersion.name() => t!(
                cx,
                "Broker {id} runs Apache Kafka or another version of Yeoul. It leads these partitions: {list}.",
                id = id,
                list = list
            ),
            (Some(id), Some(error)) => {
                t!(
                    cx,
                    "Broker {id} answers `{error}` for these partitions: {list}.",
                    id = id,
                    error = error,
                    list = list
                )
            }
        }
    };
    html! { @for missing in unavailable { " " (reason(missing)) } }
}

/// Returns the error of a code in a response.
pub(super) fn error_of(code: i16) -> Option<ErrorCode> {
    if code == 0 {
        return None;
    }
    Some(ErrorCode::all().find(|error| error.code() == code).unwrap_or(ErrorCode::UnknownServerError))
}

/// Turns the error in a response into an error whose text starts with the `outcome`.
pub(crate) fn check(outcome: &Html, code: i16, message: Option<&str>) -> Result<()> {
    let Some(error) = error_of(code) else { return Ok(()) };
    let reason = message.filter(|message| !message.is_empty()).unwrap_or(error.message()).trim_end_matches('.');
    Err(Error::kafka(error, html! { b { (outcome) } " " span lang="en" { (visible(reason)) "." } }))
}

/// Sends a request to this broker, which forwards changes to the controller.
pub(crate) async fn send<R: Request + Send + Sync>(cx: &Context, request: &R) -> Result<R::Response> {
    let response = cx.inspector().send(cx.viewer(), cx.inspector().node_id(), request).await;
    response.map_err(|error| unanswered(cx, error))
}

pub(crate) fn unanswered(cx: &Context, reason: impl ToString) -> Error {
    let reason = reason.to_string();
    Error::unavailable(t!(
        cx,
        "The request failed: {reason}. Check whether it took effect before you repeat it.",
        reason = reason
    ))
}

/// Returns the only result in a response.
pub(crate) fn only<T>(cx: &Context, results: impl IntoIterator<Item = T>) -> Result<T> {
    results.into_iter().next().ok_or_else(|| unanswered(cx, plain(&t!(cx, "the response is empty"))))
}

/// Sorts items by the current leader of their partition, and notes the partitions without a leader. The image keeps a
/// fenced broker as the leader of a partition with one replica.
pub(super) fn by_leader<T>(
    cx: &Context,
    topic: &Topic,
    items: impl IntoIterator<Item = (i32, T)>,
    failures: &mut Failures,
) -> BTreeMap<i32, Vec<(i32, T)>> {
    let image = cx.inspector().image();
    let current = image.topics.by_id(topic.id);

    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for (partition, item) in items {
        let leader = current.and_then(|topic| topic.partition(partition)?.leading_broker());
        match leader {
            Some(leader) if image.cluster.is_active(leader) => {
                by_leader.entry(leader).or_default().push((partition, item))
            }
            _ => {
                failures.insert(partition, Failure { broker: None, error: None });
            }
        }
    }
    by_leader
}

/// The answers to ListOffsets.
#[derive(Default)]
pub(super) struct Listed {
    /// `None` if no message has the timestamp or a later one.
    pub offsets: BTreeMap<i32, Option<i64>>,
    pub failures: Failures,
}

/// Returns the offset for a timestamp in each of the `wanted` partitions.
pub(super) async fn list_offsets(cx: &Context, topic: &Topic, mut wanted: Vec<(i32, i64)>, isolation: i8) -> Listed {
    let mut listed = Listed::default();
    list_once(cx, topic, &wanted, isolation, &mut listed).await;

    for pause_ms in RETRY_PAUSES_MS {
        let is_retriable = |failure: &Failure| failure.error.is_some_and(ErrorCode::is_retriable);
        wanted.retain(|(partition, _)| listed.failures.get(partition).is_some_and(is_retriable));
        if wanted.is_empty() {
            break;
        }

        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        list_once(cx, topic, &wanted, isolation, &mut listed).await;
    }
    listed
}

async fn list_once(cx: &Context, topic: &Topic, wanted: &[(i32, i64)], isolation_level: i8, listed: &mut Listed) {
    let ask = |(leader, wanted): (i32, Vec<(i32, i64)>)| async move {
        let partition = |&(partition_index, timestamp): &(i32, i64)| ListOffsetsPartition {
            partition_index,
            timestamp,
            ..Default::default()
        };
        let topics =
            vec![ListOffsetsTopic { name: topic.name.to_string(), partitions: wanted.iter().map(partition).collect() }];
        let request = ListOffsetsRequest { replica_id: -1, isolation_level, topics, ..Default::default() };
        (leader, wanted, cx.inspector().send_within(cx.viewer(), leader, &request, READ_TIMEOUT).await)
    };

    let leaders = by_leader(cx, topic, wanted.iter().copied(), &mut listed.failures);
    for (leader, wanted, response) in join_all(leaders.into_iter().map(ask)).await {
        let broker = Some(leader);
        // Each partition counts as failed until the response has it.
        let error = response.as_ref().err().and_then(|error| error.code());
        listed.failures.extend(wanted.iter().map(|(partition, _)| (*partition, Failure { broker, error })));
        for answer in response.into_iter().flat_map(|response| response.topics).flat_map(|topic| topic.partitions) {
            if let error @ Some(_) = error_of(answer.error_code) {
                listed.failures.insert(answer.partition_index, Failure { broker, error });
            } else {
                listed.failures.remove(&answer.partition_index);
                listed.offsets.insert(answer.partition_index, Some(answer.offset).filter(|offset| *offset >= 0));
            }
        }
    }
}

/// The offsets of each partition whose leader answered, from the log start offset to the high watermark.
#[derive(Default)]
pub(super) struct Extents {
    pub offsets: BTreeMap<i32, Range<i64>>,
    pub failures: Failures,
}

/// Returns one partition, or all partitions, each with the timestamp.
pub(super) fn selected(topic: &Topic, only: Option<i32>, timestamp: i64) -> Vec<(i32, i64)> {
    let partitions = topic.partitions().map(|(partition, _)| (partition, timestamp));
    partitions.filter(|(partition, _)| only.is_none_or(|only| only == *partition)).collect()
}

impl Extents {
    /// Asks for the offsets of one partition, or of all partitions.
    pub async fn list(cx: &Context, topic: &Topic, only: Option<i32>) -> Extents {
        let list = |timestamp| list_offsets(cx, topic, selected(topic, only, timestamp), READ_UNCOMMITTED);
        let (starts, mut ends) = futures::join!(list(EARLIEST), list(LATEST));

        let extent =
            |(partition, start): (&i32, &Option<i64>)| Some((*partition, (*start)?..(*ends.offsets.get(partition)?)?));
        let offsets = starts.offsets.iter().filter_map(extent).collect();
        ends.failures.extend(starts.failures);
        Extents { offsets, failures: ends.failures }
    }

    /// Returns for each partition the first offset at or after its time, or its end.
    /// Removes the partitions that give no answer.
    pub async fn at_times(&mut self, cx: &Context, topic: &Topic, time_of: impl Fn(i32) -> i64) -> BTreeMap<i32, i64> {
        let wanted = self.offsets.keys().map(|partition| (*partition, time_of(*partition).max(0))).collect();
        let listed = list_offsets(cx, topic, wanted, READ_UNCOMMITTED).await;
        self.offsets.retain(|partition, _| listed.offsets.contains_key(partition));
        self.failures.extend(listed.failures);

        let boundary = |(partition, extent): (&i32, &Range<i64>)| {
            let found = listed.offsets.get(partition).copied().flatten();
            (*partition, found.map_or(extent.end, |offset| offset.min(extent.end)))
        };
        self.offsets.iter().map(boundary).collect()
    }
}
