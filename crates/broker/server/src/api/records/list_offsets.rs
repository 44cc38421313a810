//! ListOffsets (KIP-79, KIP-320, KIP-734, KIP-405, KIP-1005, KIP-1023).

use std::sync::Arc;
use std::time::Duration;

use authorizer::checks;
use futures::future::OptionFuture;
use host::{HashMap, HashSet};
use protocol::ErrorCode;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use storage::{OffsetSpec, ReadLimit, TimestampOffset};
use tokio::time::{Instant, timeout_at};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::network::Started;
use crate::node::long_work::join_many;
use crate::partitions::Partition;
use crate::partitions::fetch_sessions::TopicKey;

const READ_COMMITTED: i8 = 1;
/// The first version with the leader epoch of the record.
const LEADER_EPOCH_SINCE: i16 = 4;
/// The first version with OFFSET_NOT_AVAILABLE (KIP-207).
const OFFSET_NOT_AVAILABLE_SINCE: i16 = 5;
/// The record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
/// The replica id of a tool that also asks followers.
const DEBUGGING_REPLICA: i32 = -2;

/// A lookup whose local part is done.
struct Lookup {
    partition: Arc<Partition>,
    spec: OffsetSpec,
    found: Option<TimestampOffset>,
    /// The end of the records that the reader sees.
    end: i64,
    /// The high watermark of a new leader can be below records that consumers have read from the former leader.
    known_end: Result<(), ErrorCode>,
}

/// The name of a topic, and its lookups by partition.
type TopicLookups = (String, Vec<(i32, Result<Lookup, ErrorCode>)>);

impl Handle for ListOffsetsRequest {
    fn start(mut self, broker: &Arc<Broker>, call: Call) -> Started {
        let access = call.access(broker);
        let check = checks::list_offsets::TOPIC;
        let denied = self.topics.extract_if(.., |topic| access.check(check, &topic.name).is_err());
        let denied: Vec<_> = denied.map(|topic| failed(&topic, check.error)).collect();

        let broker = Arc::clone(broker);
        let version = call.version;
        let searches = self.topics.iter().flat_map(|topic| &topic.partitions).any(searches_records);
        let response = async move {
            let timeout_ms = u64::try_from(self.timeout_ms).ok().filter(|ms| *ms > 0);
            let timeout_ms = timeout_ms.unwrap_or(broker.node.config().tier.list_offsets_timeout_ms);
            let deadline = Instant::now() + Duration::from_millis(timeout_ms);

            let topics = self.topics.clone();
            let shared = Arc::clone(&broker);
            let permit =
                OptionFuture::from(searches.then(|| Arc::clone(&broker.api.timestamp_lookups).acquire_owned())).await;
            // Looking up a timestamp can wait for the disk.
            // The thread keeps the permit, because it continues if the client leaves.
            let look_up = move || {
                let _permit = permit;
                list(&shared, &self, version)
            };

            let mut topics = match tasks::spawn_blocking(look_up).await {
                Ok(lookups) => complete_all(&broker, lookups, version, deadline).await,
                Err(_) => topics.iter().map(|topic| failed(topic, ErrorCode::UnknownServerError)).collect(),
            };
            topics.extend(denied);
            ListOffsetsResponse { topics, ..Default::default() }
        };
        if searches { call.awaiting_broker(response) } else { call.exclusive(response) }
    }
}

fn searches_records(requested: &ListOffsetsPartition) -> bool {
    requested.timestamp >= 0 || requested.timestamp == MAX_TIMESTAMP
}

fn failed(topic: &ListOffsetsTopic, error: ErrorCode) -> ListOffsetsTopicResponse {
    let partitions = topic.partitions.iter();
    let failed = |requested: &ListOffsetsPartition| refused(requested.partition_index, error);
    ListOffsetsTopicResponse { name: topic.name.clone(), partitions: partitions.map(failed).collect() }
}

fn list(broker: &Broker, request: &ListOffsetsRequest, version: i16) -> Vec<TopicLookups> {
    let mut duplicates = duplicates(request);
    let mut partition = |topic: &ListOffsetsTopic, requested: &ListOffsetsPartition| {
        match duplicates.get_mut(&(topic.name.clone(), requested.partition_index)) {
            None => {}
            Some(true) => return None,
            Some(is_answered) => {
                *is_answered = true;
                return Some((requested.partition_index, Err(ErrorCode::InvalidRequest)));
            }
        }
        Some((requested.partition_index, look_up(broker, request, &topic.name, requested, version)))
    };
    let topics = request.topics.iter().map(|topic| {
        (topic.name.clone(), Vec::from_iter(topic.partitions.iter().filter_map(|it| partition(topic, it))))
    });
    topics.filter(|(_, partitions)| !partitions.is_empty()).collect()
}

/// Searches the tiers, without a thread and without the permit for local lookups.
async fn complete_all(
    broker: &Broker,
    mut topics: Vec<TopicLookups>,
    version: i16,
    deadline: Instant,
) -> Vec<ListOffsetsTopicResponse> {
    let lookups = topics.iter_mut().flat_map(|(_, partitions)| partitions).map(|(_, lookup)| lookup);
    let tiered = lookups.filter(|lookup| lookup.as_ref().is_ok_and(|lookup| lookup.partition.tier().is_some()));
    let searches = Vec::from_iter(tiered.map(|lookup| search_tier(broker, lookup, deadline)));
    join_many(searches).await;

    let partition = |(index, lookup): (i32, Result<Lookup, _>)| response(index, lookup.and_then(visible), version);
    let topic = |(name, partitions): TopicLookups| ListOffsetsTopicResponse {
        name,
        partitions: partitions.into_iter().map(partition).collect(),
    };
    topics.into_iter().map(topic).collect()
}

async fn search_tier(broker: &Broker, lookup: &mut Result<Lookup, ErrorCode>, deadline: Instant) {
    let Ok(Lookup { partition, spec, found, .. }) = lookup else { return };
    let searched = timeout_at(deadline, broker.partitions.reader().search(partition, *spec, *found)).await;
    match searched.unwrap_or(Err(ErrorCode::RequestTimedOut)) {
        Ok(better) => *found = better,
        Err(error) => *lookup = Err(error),
    }
}

/// Returns the partitions that occur more than once. The value becomes true when the response contains the partition.
fn duplicates(request: &ListOffsetsRequest) -> HashMap<(String, i32), bool> {
    let mut known = HashSet::default();
    let all = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|requested| (topic.name.clone(), requested.partition_index)));
    all.filter_map(|partition| (!known.insert(partition.clone())).then_some((partition, false))).collect()
}

fn refused(partition_index: i32, error: ErrorCode) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse { partition_index, error_code: error.code(), ..Default::default() }
}

fn response(
    partition_index: i32,
    found: Result<Option<TimestampOffset>, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    match found {
        Ok(Some(TimestampOffset { timestamp, offset, leader_epoch })) => {
            let leader_epoch = if version >= LEADER_EPOCH_SINCE { leader_epoch } else { -1 };
            ListOffsetsPartitionResponse { partition_index, error_code: 0, timestamp, offset, leader_epoch }
        }
        Ok(None) => ListOffsetsPartitionResponse { partition_index, ..Default::default() },
        Err(error) => refused(partition_index, known_in(version, error)),
    }
}

fn look_up(
    broker: &Broker,
    request: &ListOffsetsRequest,
    topic: &str,
    requested: &ListOffsetsPartition,
    version: i16,
) -> Result<Lookup, ErrorCode> {
    let up_to = read_limit(request);
    let is_follower = up_to == ReadLimit::Follower;
    let is_from_witness = || is_follower && broker.node.published().image.cluster.is_witness(request.replica_id);
    let spec = match spec_of(requested.timestamp, version)? {
        // A witness has no store.
        OffsetSpec::Earliest if is_from_witness() => OffsetSpec::EarliestLocal,
        spec => spec,
    };

    let asks_any_replica = request.replica_id == DEBUGGING_REPLICA && spec == OffsetSpec::EarliestLocal;
    let partition = if asks_any_replica || (is_follower && broker.node.is_witness()) {
        broker.partitions.in_any_role(&(TopicKey::Name(topic.into()), requested.partition_index))?
    } else {
        broker.partitions.by_name(topic, requested.partition_index)?
    };
    partition.check_claimed_epoch(requested.current_leader_epoch)?;
    if !is_follower {
        broker.partitions.check_current(&partition)?;
    }

    let known_end = if is_follower { Ok(()) } else { partition.check(replica::Replica::check_latest_offset) };
    let end = partition.log.readable_end(up_to);
    let found = partition.offset_without_store(spec)?;
    // This follows the reads, because a truncation by the next leader can overtake them.
    if !asks_any_replica {
        partition.check_still_leads()?;
    }
    Ok(Lookup { partition, spec, found, end, known_end })
}

/// Returns the meaning of a special timestamp.
fn spec_of(timestamp: i64, version: i16) -> Result<OffsetSpec, ErrorCode> {
    let (spec, since) = match timestamp {
        -1 => (OffsetSpec::Latest, 1),
        -2 => (OffsetSpec::Earliest, 1),
        MAX_TIMESTAMP => (OffsetSpec::MaxTimestamp, 7),
        -4 => (OffsetSpec::EarliestLocal, 8),
        -5 => (OffsetSpec::LatestTiered, 9),
        -6 => (OffsetSpec::EarliestPendingUpload, 11),
        timestamp if timestamp >= 0 => (OffsetSpec::Timestamp(timestamp), 1),
        _ => return Err(ErrorCode::UnsupportedVersion),
    };
    if version >= since { Ok(spec) } else { Err(ErrorCode::UnsupportedVersion) }
}

fn read_limit(request: &ListOffsetsRequest) -> ReadLimit {
    match (request.replica_id, request.isolation_level) {
        (_, READ_COMMITTED) => ReadLimit::LastStable,
        (0.., _) => ReadLimit::Follower,
        _ => ReadLimit::HighWatermark,
    }
}

/// Hides offsets that the reader cannot read yet.
fn visible(Lookup { spec, found, end, known_end, .. }: Lookup) -> Result<Option<TimestampOffset>, ErrorCode> {
    match spec {
        OffsetSpec::Latest => known_end.map(|()| found.map(|found| TimestampOffset { offset: end, ..found })),
        OffsetSpec::Timestamp(_) | OffsetSpec::MaxTimestamp if found.is_none_or(|found| found.offset >= end) => {
            known_end.map(|()| None)
        }
        _ => Ok(found),
    }
}

/// Replaces an error that the client's version does not have.
fn known_in(version: i16, error: ErrorCode) -> ErrorCode {
    let is_unknown = error == ErrorCode::OffsetNotAvailable && version < OFFSET_NOT_AVAILABLE_SINCE;
    if is_unknown { ErrorCode::LeaderNotAvailable } else { error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_timestamps_require_their_version() {
        assert_eq!(spec_of(-3, 6), Err(ErrorCode::UnsupportedVersion));
        assert_eq!(spec_of(-3, 7), Ok(OffsetSpec::MaxTimestamp));
        assert_eq!(spec_of(-6, 10), Err(ErrorCode::UnsupportedVersion));
        assert_eq!(spec_of(-6, 11), Ok(OffsetSpec::EarliestPendingUpload));
        assert_eq!(spec_of(-7, 11), Err(ErrorCode::UnsupportedVersion));
        assert_eq!(spec_of(0, 1), Ok(OffsetSpec::Timestamp(0)));
    }
}
