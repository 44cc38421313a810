//! Scenarios of the pure parts of the share consumer.

use std::ops::RangeInclusive;

use bytes::Bytes;
use protocol::compression::Compression;
use protocol::messages::share_acknowledge_response::{self, ShareAcknowledgeTopicResponse};
use protocol::messages::share_fetch_response::{AcquiredRecords, PartitionData, ShareFetchableTopicResponse};
use protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use protocol::messages::{ShareAcknowledgeResponse, ShareFetchResponse, ShareGroupHeartbeatResponse};
use protocol::records::BatchBuilder;
use protocol::{PartitionId, Records};

use super::AcknowledgeType::{Accept, Reject, Renew};
use super::*;

const LEADER: i32 = 1;

fn topic_id() -> Uuid {
    Uuid::default()
}

fn batch(offsets: RangeInclusive<i64>) -> Bytes {
    let mut builder = BatchBuilder::new(*offsets.start(), Compression::None);
    for _ in offsets {
        builder.push(1, None, Some(b"v"), &[]);
    }
    builder.build()
}

fn data(partition_index: i32, batches: &[Bytes], acquired: &[(i64, i64, i16)]) -> PartitionData {
    let range =
        |&(first_offset, last_offset, delivery_count)| AcquiredRecords { first_offset, last_offset, delivery_count };
    let records = Records::Bytes(batches.concat().into());
    let acquired_records = acquired.iter().map(range).collect();
    PartitionData { partition_index, records, acquired_records, ..PartitionData::default() }
}

fn fetched(partitions: Vec<PartitionData>) -> Result<SessionResponse, ClientError> {
    let responses = vec![ShareFetchableTopicResponse { topic_id: topic_id(), partitions }];
    Ok(SessionResponse::Fetch(ShareFetchResponse { responses, ..ShareFetchResponse::default() }))
}

fn acknowledged(code: ErrorCode) -> Result<SessionResponse, ClientError> {
    let partitions = vec![share_acknowledge_response::PartitionData { error_code: code.code(), ..Default::default() }];
    let responses = vec![ShareAcknowledgeTopicResponse { topic_id: topic_id(), partitions }];
    Ok(SessionResponse::Acknowledge(ShareAcknowledgeResponse { responses, ..ShareAcknowledgeResponse::default() }))
}

fn next(deliveries: &mut Deliveries, leader: i32, wanted: &[i32]) -> Option<SessionRequest> {
    let wanted = wanted.iter().map(|partition| PartitionId::new(topic_id(), *partition)).collect();
    deliveries.sessions.entry(leader).or_default().next(&wanted, &ShareFetchRequest::default())
}

/// Describes a request: its API, its epoch, and each partition with its acknowledgements.
fn shown(request: Option<SessionRequest>) -> String {
    let mut words = Vec::new();
    match request {
        Some(SessionRequest::Fetch(request)) => {
            words.push(format!("fetch {}", request.share_session_epoch));
            for it in request.topics.iter().flat_map(|topic| &topic.partitions) {
                words.push(format!("p{}", it.partition_index));
                let batches = it.acknowledgement_batches.iter();
                words.extend(
                    batches.map(|it| format!("{}-{}{:?}", it.first_offset, it.last_offset, it.acknowledge_types)),
                );
            }
            words.extend(request.forgotten_topics_data.iter().map(|topic| format!("forget{:?}", topic.partitions)));
        }
        Some(SessionRequest::Acknowledge(request)) => {
            let api = if request.is_renew_ack { "renew" } else { "acknowledge" };
            words.push(format!("{api} {}", request.share_session_epoch));
            let batches =
                request.topics.iter().flat_map(|it| &it.partitions).flat_map(|it| &it.acknowledgement_batches);
            words.extend(batches.map(|it| format!("{}-{}{:?}", it.first_offset, it.last_offset, it.acknowledge_types)));
        }
        None => {}
    }
    words.join(" ")
}

/// Returns the state after the first fetch of partitions 0 and 1.
fn after_fetch(partitions: Vec<PartitionData>) -> (Deliveries, Result<(), ClientError>) {
    let mut deliveries = Deliveries::default();
    deliveries.names.insert(topic_id(), "t".into());
    assert_eq!(shown(next(&mut deliveries, LEADER, &[0, 1])), "fetch 0 p0 p1");
    assert_eq!(next(&mut deliveries, LEADER, &[0, 1]), None, "only one request is outstanding");
    let result = deliveries.on_response(LEADER, fetched(partitions));
    (deliveries, result)
}

/// Returns the state after the caller has read the offsets 0 to 2 of partition 0 and acknowledged them.
fn after_acknowledging(kinds: [AcknowledgeType; 3]) -> Deliveries {
    let (mut deliveries, _) = after_fetch(vec![data(0, &[batch(0..=2)], &[(0, 2, 1)])]);
    let records = deliveries.take_records(500).expect("the batch is valid");
    for (record, kind) in records.iter().zip(kinds) {
        deliveries.acknowledge(record, kind);
    }
    deliveries
}

fn offsets(deliveries: &mut Deliveries, count_max: usize) -> Vec<i64> {
    deliveries.take_records(count_max).expect("the batches are valid").iter().map(|record| record.offset).collect()
}

fn codes(deliveries: &mut Deliveries) -> Vec<Option<ErrorCode>> {
    deliveries.take_outcomes().into_iter().map(|outcome| outcome.result.err().and_then(|error| error.code())).collect()
}

#[test]
fn the_caller_receives_only_acquired_records_with_their_delivery_counts() {
    let (mut deliveries, _) = after_fetch(vec![data(0, &[batch(0..=5)], &[(1, 2, 3), (4, 4, 1)])]);
    let records = deliveries.take_records(500).unwrap();
    let found: Vec<_> = records.iter().map(|record| (record.offset, record.delivery_count)).collect();
    assert_eq!(found, [(1, Some(3)), (2, Some(3)), (4, Some(1))]);
    assert_eq!(shown(next(&mut deliveries, LEADER, &[0, 1])), "fetch 1");
}

#[test]
fn control_records_and_removed_records_are_acknowledged_as_gaps() {
    let marker = BatchBuilder::new(3, Compression::None).control().append(1, Some(&[0, 0, 0, 1]), Some(&[0; 6]), &[]);
    let batches = [batch(2..=2), marker.build(), batch(6..=6)];
    let (mut deliveries, _) = after_fetch(vec![data(0, &batches, &[(0, 4, 1), (5, i64::MAX, 1)])]);
    assert_eq!(offsets(&mut deliveries, 500), [2, 6]);
    assert_eq!(shown(next(&mut deliveries, LEADER, &[0, 1])), format!("fetch 1 p0 0-1[0] 3-5[0] 7-{}[0]", i64::MAX));
}

#[test]
fn a_poll_ends_after_the_batch_that_reaches_the_limit() {
    let (mut deliveries, _) = after_fetch(vec![data(0, &[batch(0..=2), batch(3..=4)], &[(0, 4, 1)])]);
    assert_eq!(offsets(&mut deliveries, 2), [0, 1, 2]);
    assert!(!deliveries.needs_records());
    assert_eq!(offsets(&mut deliveries, 2), [3, 4]);
    assert!(deliveries.needs_records());
}

#[test]
fn a_corrupt_batch_is_an_error_and_is_not_acknowledged() {
    let mut corrupt = batch(0..=0).to_vec();
    *corrupt.last_mut().unwrap() ^= 1;
    let (mut deliveries, _) = after_fetch(vec![data(0, &[corrupt.into()], &[(0, 0, 1)])]);
    assert!(matches!(deliveries.take_records(500), Err(ClientError::Corrupt { .. })));
    assert_eq!(shown(next(&mut deliveries, LEADER, &[0, 1])), "fetch 1");
}

#[test]
fn a_fetch_carries_the_acknowledgements_and_the_changes_of_the_session() {
    let mut deliveries = after_acknowledging([Accept, Accept, Reject]);
    assert_eq!(shown(next(&mut deliveries, LEADER, &[0, 2])), "fetch 1 p0 0-1[1] 2-2[3] p2 forget[1]");
    deliveries.on_response(LEADER, fetched(vec![data(0, &[], &[])])).unwrap();
    assert_eq!(codes(&mut deliveries), [None]);
}

#[test]
fn acknowledgements_of_a_revoked_partition_precede_the_next_fetch() {
    let mut deliveries = after_acknowledging([Accept; 3]);
    assert_eq!(shown(next(&mut deliveries, LEADER, &[1])), "acknowledge 1 0-2[1]");
    deliveries.on_response(LEADER, acknowledged(ErrorCode::NotLeaderOrFollower)).unwrap();
    assert_eq!(codes(&mut deliveries), [Some(ErrorCode::NotLeaderOrFollower)]);
    assert_eq!(shown(next(&mut deliveries, LEADER, &[1])), "fetch 2 forget[0]");
}

#[test]
fn a_record_returns_to_the_caller_only_if_its_renewal_succeeds() {
    for (code, returned) in [(ErrorCode::None, vec![1]), (ErrorCode::InvalidRecordState, vec![])] {
        let mut deliveries = after_acknowledging([Accept, Renew, Accept]);
        assert!(!deliveries.needs_records());
        assert_eq!(shown(next(&mut deliveries, LEADER, &[0, 1])), "renew 1 0-0[1] 1-1[4] 2-2[1]");
        deliveries.on_response(LEADER, acknowledged(code)).unwrap();
        assert_eq!(offsets(&mut deliveries, 500), returned);
        assert!(deliveries.needs_records());
    }
}

#[test]
fn a_session_error_fails_the_acknowledgements_and_opens_a_new_session() {
    let mut deliveries = after_acknowledging([Accept; 3]);
    next(&mut deliveries, LEADER, &[0, 1]);
    let code = ErrorCode::InvalidShareSessionEpoch;
    let response = ShareFetchResponse { error_code: code.code(), ..ShareFetchResponse::default() };
    assert!(is_temporary(&deliveries.on_response(LEADER, Ok(SessionResponse::Fetch(response))).unwrap_err()));
    assert_eq!(codes(&mut deliveries), [Some(code)]);
    assert_eq!(shown(next(&mut deliveries, LEADER, &[0, 1])), "fetch 0 p0 p1");
}

#[test]
fn a_new_session_carries_no_acknowledgements_of_the_lost_session() {
    let mut deliveries = after_acknowledging([Accept; 3]);
    deliveries.restart(LEADER);
    assert_eq!(shown(next(&mut deliveries, LEADER, &[0])), "fetch 0 p0");
    assert_eq!(codes(&mut deliveries), [Some(ErrorCode::ShareSessionNotFound)]);
}

#[test]
fn an_error_of_one_partition_does_not_block_the_records_of_another() {
    let moved = PartitionData { error_code: ErrorCode::NotLeaderOrFollower.code(), ..data(0, &[], &[]) };
    let (mut deliveries, result) = after_fetch(vec![moved, data(1, &[batch(7..=7)], &[(7, 7, 1)])]);
    assert_eq!(result.unwrap_err().code(), Some(ErrorCode::NotLeaderOrFollower));
    assert_eq!(offsets(&mut deliveries, 500), [7]);
}

#[test]
fn the_records_of_a_new_leader_replace_the_unread_records_of_the_former_leader() {
    let (mut deliveries, _) = after_fetch(vec![data(0, &[batch(0..=0)], &[(0, 0, 1)])]);
    next(&mut deliveries, 2, &[0]);
    deliveries.on_response(2, fetched(vec![data(0, &[batch(0..=0)], &[(0, 0, 2)])])).unwrap();
    let [record] = &deliveries.take_records(500).unwrap()[..] else { panic!("one record remains") };
    deliveries.acknowledge(record, Accept);
    assert_eq!(next(&mut deliveries, LEADER, &[]), None);
    assert_eq!(shown(next(&mut deliveries, 2, &[])), "acknowledge 1 0-0[1]");
}

#[test]
fn the_last_request_carries_the_remaining_acknowledgements() {
    let mut deliveries = after_acknowledging([Accept; 3]);
    let close =
        |deliveries: &mut Deliveries| deliveries.sessions.get_mut(&LEADER)?.close(&ShareFetchRequest::default());
    assert_eq!(shown(close(&mut deliveries)), "acknowledge -1 0-2[1]");
    deliveries.on_response(LEADER, acknowledged(ErrorCode::None)).unwrap();
    assert_eq!((codes(&mut deliveries), close(&mut deliveries)), (vec![None], None));
}

fn member() -> ShareMember {
    let group_id = "g".to_owned();
    let acquire_mode = AcquireMode::BatchOptimized;
    let options = ShareOptions { group_id, member_id: Uuid::default(), acquire_mode, poll_interval_max: Duration::MAX };
    ShareMember::new(&options, "", vec!["t".to_owned()])
}

/// Answers a heartbeat with epoch 3 and these partitions. Returns the pause in milliseconds.
fn assign(member: &mut ShareMember, partitions: Vec<i32>) -> u128 {
    member.heartbeat();
    let assignment = Some(Assignment { topic_partitions: vec![TopicPartitions { topic_id: topic_id(), partitions }] });
    let response =
        ShareGroupHeartbeatResponse { member_epoch: 3, heartbeat_interval_ms: 300, assignment, ..Default::default() };
    member.on_response(Ok(response)).expect("the response has no error").as_millis()
}

/// Returns the epoch of the next heartbeat, and whether it contains the subscription.
fn heartbeat(member: &mut ShareMember) -> (i32, bool) {
    let request = member.heartbeat();
    (request.member_epoch, request.subscribed_topic_names.is_some())
}

#[test]
fn a_member_without_partitions_sends_its_first_heartbeats_early() {
    let mut member = member();
    assert_eq!([(); 5].map(|()| assign(&mut member, vec![])), [50, 100, 200, 300, 300]);
    assert_eq!(assign(&mut self::member(), vec![0]), 300);
}

#[test]
fn a_member_repeats_its_subscription_after_an_error_and_joins_again_after_a_fence() {
    let mut member = member();
    assign(&mut member, vec![0]);
    assert_eq!(heartbeat(&mut member), (3, false));
    assert!(member.on_response(Err(ClientError::refused(ErrorCode::NotCoordinator))).is_err());
    assert_eq!((heartbeat(&mut member), member.assignment.len()), ((3, true), 1));
    assert!(member.on_response(Err(ClientError::refused(ErrorCode::FencedMemberEpoch))).is_ok());
    assert_eq!((heartbeat(&mut member), member.assignment.len()), ((0, true), 0));
}

#[test]
fn only_a_member_that_the_coordinator_may_know_leaves() {
    let mut member = member();
    member.heartbeat();
    let refused = member.on_response(Err(ClientError::refused(ErrorCode::UnsupportedVersion)));
    assert!(matches!(refused, Err(ClientError::NoShareProtocol)));
    assert_eq!(member.leave(), None);
    member.heartbeat();
    assert_eq!(member.leave().map(|request| request.member_epoch), Some(-1));
}
