//! FetchSnapshot: a follower or an observer reads a snapshot of the leader, in parts (KIP-630).

use kraft::messages::{self, Request, ResponseBody, SnapshotPart};
use kraft::{OffsetAndEpoch, ReplicaKey};
use protocol::ErrorCode;
use protocol::messages::{
    FetchSnapshotRequest, FetchSnapshotResponse, fetch_snapshot_request as request, fetch_snapshot_response as response,
};

use super::{Api, Incoming, METADATA_TOPIC, Reply, Sender, accepted, bytes_of, only};

const ENDPOINTS_SINCE: i16 = 1;
/// The largest snapshot that this node fetches. It collects the parts in memory.
const SNAPSHOT_BYTES_MAX: i64 = 1 << 30;

impl Api for FetchSnapshotRequest {
    type Content = messages::FetchSnapshotRequest;

    fn request(content: &Self::Content, sender: &Sender, _version: i16) -> Option<Self> {
        let partitions = vec![request::PartitionSnapshot {
            partition: 0,
            current_leader_epoch: content.epoch,
            snapshot_id: request::SnapshotId { end_offset: content.snapshot.offset, epoch: content.snapshot.epoch },
            position: content.position,
            replica_directory_id: content.replica.directory_id,
        }];
        Some(Self {
            cluster_id: Some(sender.cluster_id.clone()),
            replica_id: content.replica.id,
            max_bytes: sender.fetch_snapshot_bytes_max,
            topics: vec![request::TopicSnapshot { name: METADATA_TOPIC.to_owned(), partitions }],
        })
    }

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self, _listener_name: &str) -> Option<Incoming> {
        let topic = only(&self.topics, |topic| topic.name == METADATA_TOPIC)?;
        let partition = only(&topic.partitions, |partition| partition.partition == 0)?;

        let content = Self::Content {
            epoch: partition.current_leader_epoch,
            replica: ReplicaKey { id: self.replica_id, directory_id: partition.replica_directory_id },
            snapshot: OffsetAndEpoch { epoch: partition.snapshot_id.epoch, offset: partition.snapshot_id.end_offset },
            position: partition.position,
        };
        Some(Incoming { bytes_max: self.max_bytes, ..Request::FetchSnapshot(content).into() })
    }

    fn response(reply: Reply, version: i16) -> FetchSnapshotResponse {
        let part = if let ResponseBody::FetchSnapshot(part) = reply.response.body { part } else { Default::default() };
        let leader_id = reply.leader_id();
        let leader_epoch = reply.response.epoch;
        let partitions = vec![response::PartitionSnapshot {
            index: 0,
            error_code: reply.response.error.code(),
            snapshot_id: response::SnapshotId { end_offset: part.snapshot.offset, epoch: part.snapshot.epoch },
            current_leader: response::LeaderIdAndEpoch { leader_id, leader_epoch },
            size: part.size,
            position: part.position,
            unaligned_records: reply.data.clone().into(),
        }];

        let endpoint = |node_id, host, port| response::NodeEndpoint { node_id, host, port };
        FetchSnapshotResponse {
            topics: vec![response::TopicSnapshot { name: METADATA_TOPIC.to_owned(), partitions }],
            node_endpoints: reply.endpoints(version >= ENDPOINTS_SINCE, endpoint),
            ..Default::default()
        }
    }

    fn rejection(error: ErrorCode) -> FetchSnapshotResponse {
        FetchSnapshotResponse { error_code: error.code(), ..Default::default() }
    }

    fn read_response(response: FetchSnapshotResponse) -> Result<Reply, ErrorCode> {
        let topic = only(&response.topics, |topic| topic.name == METADATA_TOPIC);
        let partition = topic.and_then(|topic| only(&topic.partitions, |partition| partition.index == 0));
        let partition = accepted(response.error_code, partition)?;
        if partition.size > SNAPSHOT_BYTES_MAX {
            return Err(ErrorCode::MessageTooLarge);
        }

        let data = bytes_of(&partition.unaligned_records);
        let leader = &partition.current_leader;
        let body = ResponseBody::FetchSnapshot(SnapshotPart {
            snapshot: OffsetAndEpoch { epoch: partition.snapshot_id.epoch, offset: partition.snapshot_id.end_offset },
            size: partition.size,
            position: partition.position,
            len: data.len() as i64,
        });
        let reply = Reply { data, ..Reply::new(partition.error_code, leader.leader_epoch, leader.leader_id, body) };
        let endpoints = response.node_endpoints.into_iter().map(|node| (node.node_id, node.host, node.port.into()));
        Ok(reply.with_endpoints(endpoints))
    }
}
