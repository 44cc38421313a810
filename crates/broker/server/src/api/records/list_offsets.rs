//! ListOffsets (KIP-79, KIP-320, KIP-734, KIP-405, KIP-1005, KIP-1023).

use std::sync::Arc;

use authorizer::checks;
use futures::future::OptionFuture;
use host::{HashMap, HashSet};
use protocol::ErrorCode;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use storage::{OffsetSpec, ReadLimit, TimestampOffset};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::network::Started;
use crate::partitions::Partition;
use crate::partitions::fetch_sessions::TopicKey;

const READ_COMMITTED: i8 = 1;
/// The first version with the leader epoch of the record.
const LEADER_EPOCH_SINCE: i16 = 4;
/// The first version with OFFSET_NOT_AVAILABLE (KIP-207).
const OFFSET_NOT_AVAILABLE_SINCE: i16 = 5;
/// The record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
/// The first offset that is not yet in tiered storage. There is no tiered storage.
const EARLIEST_PENDING_UPLOAD: i64 = -6;

impl Handle for ListOffsetsRequest {
    fn start(mut self, broker: &Arc<Broker>, call: Call) -> Started {
        let (access, check) = (call.access(broker), checks::list_offsets::TOPIC);
        let denied = self.topics.extract_if(.., |topic| access.check(check, &topic.name).is_err());
        let denied: Vec<_> = denied.map(|topic| failed(&topic, check.error)).collect();
        let (broker, version) = (Arc::clone(broker), call.version);
        let searches = self.topics.iter().flat_map(|topic| &topic.partitions).any(searches_records);
        let response = async move {
            let (topics, shared) = (self.topics.clone(), Arc::clone(&broker));
            let permit =
                OptionFuture::from(searches.then(|| Arc::clone(&broker.api.timestamp_lookups).acquire_owned())).await;
            // Looking up a timestamp can wait for the disk. The thread keeps the permit, because it continues if the client leaves.
            let look_up = move || {
                let _permit = permit;
                list(&shared, &self, version)
            };
            let topics_found = quorum::spawn_blocking(look_up).await;
            let all_failed = |_| topics.iter().map(|topic| failed(topic, ErrorCode::UnknownServerError)).collect();
            let mut topics = topics_found.unwrap_or_else(all_failed);
            topics.extend(denied);
            ListOffsetsResponse { topics, ..Default::default() }
        };
        if searches { call.asking(response) } else { call.working(response) }
    }
}

fn searches_records(requested: &ListOffsetsPartition) -> bool {
    requested.timestamp >= 0 || requested.timestamp == MAX_TIMESTAMP
}

fn failed(topic: &ListOffsetsTopic, error: ErrorCode) -> ListOffsetsTopicResponse {
    let partitions = topic.partitions.iter();
    let failed = |requested: &ListOffsetsPartition| refused(requested, error);
    ListOffsetsTopicResponse { name: topic.name.clone(), partitions: partitions.map(failed).collect() }
}

fn list(broker: &Broker, request: &ListOffsetsRequest, version: i16) -> Vec<ListOffsetsTopicResponse> {
    let mut duplicates = duplicates(request);
    let mut partition = |topic: &ListOffsetsTopic, requested: &ListOffsetsPartition| {
        match duplicates.get_mut(&(topic.name.clone(), requested.partition_index)) {
            None => {}
            Some(true) => return None,
            Some(is_answered) => {
                *is_answered = true;
                return Some(refused(requested, ErrorCode::InvalidRequest));
            }
        }
        let found = find(broker, &topic.name, requested, read_limit(request), version);
        let found = found.unwrap_or_else(|error| refused(requested, error));
        let leader_epoch = if version >= LEADER_EPOCH_SINCE { found.leader_epoch } else { -1 };
        Some(ListOffsetsPartitionResponse { leader_epoch, ..found })
    };
    let topics = request.topics.iter().map(|topic| ListOffsetsTopicResponse {
        name: topic.name.clone(),
        partitions: topic.partitions.iter().filter_map(|requested| partition(topic, requested)).collect(),
    });
    topics.filter(|topic| !topic.partitions.is_empty()).collect()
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

fn refused(requested: &ListOffsetsPartition, error: ErrorCode) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse {
        partition_index: requested.partition_index,
        error_code: error.code(),
        ..Default::default()
    }
}

fn find(
    broker: &Broker,
    topic: &str,
    requested: &ListOffsetsPartition,
    up_to: ReadLimit,
    version: i16,
) -> Result<ListOffsetsPartitionResponse, ErrorCode> {
    let spec = spec_of(requested.timestamp, version)?;
    let partition = match up_to == ReadLimit::Acknowledged && broker.node.is_witness() {
        true => broker.partition_in_any_role(&(TopicKey::Name(topic.into()), requested.partition_index)),
        false => broker.partition_by_name(topic, requested.partition_index),
    }?;
    partition.check_claimed_epoch(requested.current_leader_epoch)?;
    let found = match spec {
        Some(spec) => look_up(&partition, spec, up_to).map_err(|error| known_in(version, error))?,
        None => None,
    };
    let mut response =
        ListOffsetsPartitionResponse { partition_index: requested.partition_index, ..Default::default() };
    if let Some(TimestampOffset { timestamp, offset, leader_epoch }) = found {
        (response.timestamp, response.offset, response.leader_epoch) = (timestamp, offset, leader_epoch);
    }
    Ok(response)
}

/// Returns the meaning of a special timestamp. None if the result is always empty.
fn spec_of(timestamp: i64, version: i16) -> Result<Option<OffsetSpec>, ErrorCode> {
    let (spec, since) = match timestamp {
        -1 => (Some(OffsetSpec::Latest), 1),
        -2 => (Some(OffsetSpec::Earliest), 1),
        MAX_TIMESTAMP => (Some(OffsetSpec::MaxTimestamp), 7),
        -4 => (Some(OffsetSpec::EarliestLocal), 8),
        -5 => (Some(OffsetSpec::LatestTiered), 9),
        EARLIEST_PENDING_UPLOAD => (None, 11),
        timestamp if timestamp >= 0 => (Some(OffsetSpec::Timestamp(timestamp)), 1),
        _ => return Err(ErrorCode::UnsupportedVersion),
    };
    if version >= since { Ok(spec) } else { Err(ErrorCode::UnsupportedVersion) }
}

fn read_limit(request: &ListOffsetsRequest) -> ReadLimit {
    match (request.replica_id, request.isolation_level) {
        (_, READ_COMMITTED) => ReadLimit::LastStable,
        (0.., _) => ReadLimit::Acknowledged,
        _ => ReadLimit::HighWatermark,
    }
}

/// Looks up an offset. Hides offsets that this reader cannot read yet.
fn look_up(partition: &Partition, spec: OffsetSpec, up_to: ReadLimit) -> Result<Option<TimestampOffset>, ErrorCode> {
    // The high watermark of a new leader can be below records that consumers have read from the former leader.
    let is_follower = up_to == ReadLimit::Acknowledged;
    let known_end = if is_follower { Ok(()) } else { partition.check(replica::Replica::check_latest_offset) };
    let end = partition.log.readable_end(up_to);
    let found = partition.log.offset_for_timestamp(spec).map_err(|error| error.code())?;
    partition.check_still_leads()?;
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
        assert_eq!(spec_of(-3, 7), Ok(Some(OffsetSpec::MaxTimestamp)));
        assert_eq!(spec_of(-6, 10), Err(ErrorCode::UnsupportedVersion));
        assert_eq!(spec_of(-6, 11), Ok(None));
        assert_eq!(spec_of(-7, 11), Err(ErrorCode::UnsupportedVersion));
        assert_eq!(spec_of(0, 1), Ok(Some(OffsetSpec::Timestamp(0))));
    }
}
