//! Sends each message through the codec.

use kraft::messages::{self, FetchResult, FetchedContent, SnapshotPart};
use kraft::{KRaftVersions, OffsetAndEpoch, Voter};
use protocol::compression::Compression;
use protocol::messages::{
    BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, FetchSnapshotRequest, UpdateRaftVoterRequest,
    VoteRequest,
};
use protocol::records::BatchBuilder;
use protocol::{Message, Reader, Writer};

use super::*;
use crate::log_writer::size_below;

const KEY: ReplicaKey = ReplicaKey { id: 2, directory_id: Uuid([2; 16]) };
const OTHER: ReplicaKey = ReplicaKey { id: 3, directory_id: Uuid([3; 16]) };
const END: OffsetAndEpoch = OffsetAndEpoch { epoch: 4, offset: 70 };

fn sender() -> Sender {
    let listeners = vec![Listener { name: "CONTROLLER".into(), host: "two".into(), port: 9093 }];
    Sender { cluster_id: "ours".into(), listeners, fetch_bytes_max: 100, fetch_snapshot_bytes_max: 200 }
}

fn transmit<M: Message>(message: &M, version: i16) -> M {
    let mut writer = Writer::new();
    message.encode(&mut writer, version).unwrap_or_else(|error| panic!("{} {version}: {error}", M::NAME));
    M::decode(&mut Reader::new(writer.into_bytes()), version).unwrap()
}

/// Checks that all versions can be encoded, and that the newest version loses nothing.
fn check<A: Api<Content: Clone>>(content: A::Content, wrap: fn(A::Content) -> Request, body: ResponseBody) {
    let reply = Reply::new(ErrorCode::FencedLeaderEpoch.code(), 6, 3, body).with_endpoints([(3, "three".into(), 9093)]);
    assert!(A::request(&content, &sender(), A::MAX_VERSION).is_some());
    assert_eq!(admit(&A::default(), "", "CONTROLLER"), Err(ErrorCode::InvalidRequest));
    for version in A::MIN_VERSION..=A::MAX_VERSION {
        let rejection = transmit(&A::rejection(ErrorCode::InconsistentClusterId), version);
        let Some(request) = A::request(&content, &sender(), version) else { continue };
        let request = transmit(&request, version);
        assert_eq!(admit(&request, "theirs", "CONTROLLER"), Err(ErrorCode::InconsistentClusterId));
        assert_eq!(A::read_response(rejection), Err(ErrorCode::InconsistentClusterId));
        let incoming = admit(&request, "ours", "CONTROLLER").unwrap();
        let received = A::read_response(transmit(&A::response(reply.clone(), version), version)).unwrap();
        assert_eq!(received.response, reply.response);
        if version == A::MAX_VERSION {
            assert_eq!((incoming.request, &received), (wrap(content.clone()), &reply));
        }
    }
}

#[test]
fn the_messages_of_elections_survive_all_versions() {
    for pre_vote in [false, true] {
        let vote = messages::VoteRequest { epoch: 5, candidate: KEY, voter: Some(OTHER), last: END, pre_vote };
        check::<VoteRequest>(vote, Request::Vote, ResponseBody::Vote { granted: pre_vote });
    }
    let begin = messages::BeginQuorumEpochRequest { epoch: 5, leader_id: 2, voter: Some(OTHER) };
    check::<BeginQuorumEpochRequest>(begin, Request::BeginQuorumEpoch, ResponseBody::BeginQuorumEpoch);
    let end = messages::EndQuorumEpochRequest { epoch: 5, leader_id: 1, preferred_successors: vec![OTHER, KEY] };
    check::<EndQuorumEpochRequest>(end, Request::EndQuorumEpoch, ResponseBody::EndQuorumEpoch);
}

#[test]
fn the_messages_of_followers_survive_all_versions() {
    let fetch = messages::FetchRequest { epoch: 5, replica: KEY, end: END, high_watermark: 60, max_wait_ms: 500 };
    for content in [FetchedContent::Batches(Vec::new()), FetchedContent::Diverging(END), FetchedContent::Snapshot(END)]
    {
        check::<FetchRequest>(
            fetch,
            Request::Fetch,
            ResponseBody::Fetch(FetchResult { high_watermark: Some(9), content }),
        );
    }
    let fetch = messages::FetchSnapshotRequest { epoch: 5, replica: KEY, snapshot: END, position: 8 };
    let part = SnapshotPart { snapshot: END, size: 20, position: 8, len: 0 };
    check::<FetchSnapshotRequest>(fetch, Request::FetchSnapshot, ResponseBody::FetchSnapshot(part));
    let voter = Voter { key: KEY, listeners: sender().listeners, kraft_versions: KRaftVersions { min: 0, max: 1 } };
    let update = messages::UpdateVoterRequest { epoch: 5, voter };
    check::<UpdateRaftVoterRequest>(update, Request::UpdateVoter, ResponseBody::UpdateVoter);
}

fn batch(base_offset: i64) -> Bytes {
    let mut builder = BatchBuilder::new(base_offset, Compression::None);
    builder.push(0, None, Some(b"value"), &[]);
    builder.build()
}

fn count_fetched(data: &[u8]) -> Result<usize, ErrorCode> {
    let body = ResponseBody::Fetch(FetchResult { high_watermark: None, content: FetchedContent::Batches(Vec::new()) });
    let reply = Reply { data: Bytes::copy_from_slice(data), ..Reply::new(0, 5, 2, body) };
    match FetchRequest::read_response(FetchRequest::response(reply, FetchRequest::MAX_VERSION))?.response.body {
        ResponseBody::Fetch(FetchResult { content: FetchedContent::Batches(batches), .. }) => Ok(batches.len()),
        body => panic!("{body:?}"),
    }
}

#[test]
fn a_fetch_response_can_end_within_a_batch_but_must_not_be_damaged() {
    let mut data = [batch(0), batch(1)].concat();
    for len in 0..=data.len() {
        assert_eq!(count_fetched(&data[..len]), Ok(len / batch(0).len()));
    }
    *data.last_mut().unwrap() ^= 1;
    assert_eq!(count_fetched(&data), Err(ErrorCode::CorruptMessage));
}

#[test]
fn a_follower_ignores_repeated_batches_after_the_accepted_batches() {
    assert_eq!(size_below(&[batch(0), batch(1), batch(1)].concat(), 2), 2 * batch(0).len());
}
