//! Fetch: a follower or an observer reads the log of the leader (KIP-595).

use bytes::Bytes;
use kraft::messages::{self, Batch, FetchResult, FetchedContent, Request, ResponseBody};
use kraft::{OffsetAndEpoch, ReplicaKey};
use protocol::messages::{FetchRequest, FetchResponse, fetch_request as request, fetch_response as response};
use protocol::records::{BatchError, Batches};
use protocol::{ErrorCode, Uuid};

use super::{Api, Incoming, METADATA_TOPIC, Reply, Sender, accepted, bytes_of, only};
use crate::applied::BatchProblem;
use crate::voters::describe_batch;

const TOPIC_ID_SINCE: i16 = 13;
const REPLICA_STATE_SINCE: i16 = 15;
const ENDPOINTS_SINCE: i16 = 17;
/// The leader holds a fetch even after its connection is closed, so the time needs a limit.
/// Kafka's nodes ask for 500 ms.
const WAIT_MS_MAX: u64 = 10_000;

impl Api for FetchRequest {
    type Content = messages::FetchRequest;

    fn request(content: &Self::Content, sender: &Sender, version: i16) -> Option<Self> {
        let partitions = vec![request::FetchPartition {
            current_leader_epoch: content.epoch,
            fetch_offset: content.end.offset,
            last_fetched_epoch: content.end.epoch,
            replica_directory_id: content.replica.directory_id,
            high_watermark: content.high_watermark,
            ..Default::default()
        }];

        let topic = METADATA_TOPIC.to_owned();
        let topic_id = Uuid::METADATA_TOPIC_ID;
        let mut request = Self {
            cluster_id: Some(sender.cluster_id.clone()),
            max_wait_ms: i32::try_from(content.max_wait_ms).unwrap_or(i32::MAX),
            max_bytes: sender.fetch_bytes_max,
            topics: vec![request::FetchTopic { topic, topic_id, partitions }],
            ..Default::default()
        };

        match version {
            REPLICA_STATE_SINCE.. => request.replica_state.replica_id = content.replica.id,
            TOPIC_ID_SINCE.. => request.replica_id = content.replica.id,
            _ => return None,
        }
        Some(request)
    }

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self, _listener_name: &str) -> Option<Incoming> {
        let topic = only(&self.topics, |topic| topic.topic_id == Uuid::METADATA_TOPIC_ID)?;
        let partition = only(&topic.partitions, |partition| partition.partition == 0)?;

        // The field that the version lacks is -1.
        let id = self.replica_id.max(self.replica_state.replica_id);
        let content = Self::Content {
            epoch: partition.current_leader_epoch,
            replica: ReplicaKey { id, directory_id: partition.replica_directory_id },
            end: OffsetAndEpoch { epoch: partition.last_fetched_epoch, offset: partition.fetch_offset },
            high_watermark: partition.high_watermark,
            max_wait_ms: u64::try_from(self.max_wait_ms).ok()?.min(WAIT_MS_MAX),
        };
        Some(Incoming { bytes_max: self.max_bytes, ..Request::Fetch(content).into() })
    }

    fn response(reply: Reply, version: i16) -> FetchResponse {
        let endpoint =
            |node_id, host, port: u16| response::NodeEndpoint { node_id, host, port: port.into(), rack: None };
        let topic = METADATA_TOPIC.to_owned();
        let topic_id = Uuid::METADATA_TOPIC_ID;
        FetchResponse {
            node_endpoints: reply.endpoints(version >= ENDPOINTS_SINCE, endpoint),
            responses: vec![response::FetchableTopicResponse { topic, topic_id, partitions: vec![partition(reply)] }],
            ..Default::default()
        }
    }

    fn rejection(error: ErrorCode) -> FetchResponse {
        FetchResponse { error_code: error.code(), ..Default::default() }
    }

    fn read_response(response: FetchResponse) -> Result<Reply, ErrorCode> {
        let topic = only(&response.responses, |topic| topic.topic_id == Uuid::METADATA_TOPIC_ID);
        let partition = topic.and_then(|topic| only(&topic.partitions, |partition| partition.partition_index == 0));
        let partition = accepted(response.error_code, partition)?;

        let high_watermark = Some(partition.high_watermark).filter(|offset| *offset >= 0);
        let body = ResponseBody::Fetch(FetchResult { high_watermark, content: content(partition)? });
        let leader = &partition.current_leader;
        let reply = Reply {
            data: bytes_of(&partition.records),
            log_start_offset: partition.log_start_offset,
            ..Reply::new(partition.error_code, leader.leader_epoch, leader.leader_id, body)
        };
        Ok(reply.with_endpoints(response.node_endpoints.into_iter().map(|node| (node.node_id, node.host, node.port))))
    }
}

fn partition(reply: Reply) -> response::PartitionData {
    let mut partition = response::PartitionData {
        error_code: reply.response.error.code(),
        log_start_offset: reply.log_start_offset,
        current_leader: response::LeaderIdAndEpoch { leader_id: reply.leader_id(), leader_epoch: reply.response.epoch },
        records: reply.data.into(),
        ..Default::default()
    };

    let ResponseBody::Fetch(fetched) = reply.response.body else { return partition };
    partition.high_watermark = fetched.high_watermark.unwrap_or(-1);
    match fetched.content {
        FetchedContent::Batches(_) => {}
        FetchedContent::Diverging(end) => {
            partition.diverging_epoch = response::EpochEndOffset { epoch: end.epoch, end_offset: end.offset };
        }
        FetchedContent::Snapshot(id) => {
            partition.snapshot_id = response::SnapshotId { epoch: id.epoch, end_offset: id.offset };
        }
    }
    partition
}

fn content(partition: &response::PartitionData) -> Result<FetchedContent, ErrorCode> {
    let diverging = &partition.diverging_epoch;
    let snapshot = &partition.snapshot_id;
    // A response has a diverging epoch, a snapshot or batches. An absent field has negative values.
    match ((diverging.epoch, diverging.end_offset), (snapshot.epoch, snapshot.end_offset)) {
        ((epoch @ 0.., offset @ 0..), _) => Ok(FetchedContent::Diverging(OffsetAndEpoch { epoch, offset })),
        ((..0, _), (epoch @ 0.., offset @ 1..)) => Ok(FetchedContent::Snapshot(OffsetAndEpoch { epoch, offset })),
        ((..0, _), (..0, ..0)) => match batches(&bytes_of(&partition.records)) {
            Ok(batches) => Ok(FetchedContent::Batches(batches)),
            Err(BatchProblem::Change(_)) => Err(ErrorCode::UnsupportedVersion),
            Err(_) => Err(ErrorCode::CorruptMessage),
        },
        _ => Err(ErrorCode::CorruptMessage),
    }
}

/// Verifies the batches. A response of Apache Kafka can end with a part of a batch.
fn batches(bytes: &Bytes) -> Result<Vec<Batch>, BatchProblem> {
    let whole = Batches::new(bytes).take_while(|batch| !matches!(batch, Err(BatchError::Short { .. })));
    whole.map(|batch| describe_batch(&bytes.slice_ref(batch?.1))).collect()
}
