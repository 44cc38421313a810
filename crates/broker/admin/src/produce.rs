//! Writes a single batch at most once.
//!
//! An idempotent producer could repeat the batch, but would leave the state of a producer id for each message.

use std::time::Duration;

use bytes::Bytes;
use client::{ClientError, Cluster, Connection};
use protocol::messages::ProduceRequest;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::{ApiError, ErrorCode};
use tokio::time::{Instant, sleep};

/// The last version that names topics.
const VERSION_MAX: i16 = 12;
const ACKS_ALL: i16 = -1;
const REPLICAS_TIMEOUT_MS: i32 = 8000;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The errors that a leader can return when it has already appended the batch.
const ERRORS_AFTER_APPEND: [ErrorCode; 5] = [
    ErrorCode::RequestTimedOut,
    ErrorCode::NotEnoughReplicasAfterAppend,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::KafkaStorageError,
    ErrorCode::UnknownServerError,
];

/// Why a batch has no offset.
#[derive(Debug)]
pub enum ProduceError {
    /// The log does not have the batch.
    NotWritten(ClientError),
    /// The log can have the batch.
    Unconfirmed(ClientError),
}

/// Returns the offset of the batch when all in-sync replicas have it. It sends the batch again only while the leader
/// does not know a new partition yet.
///
/// # Errors
/// The variant says whether a repetition can duplicate the batch.
pub async fn produce_once(cluster: &mut Cluster, topic: &str, index: i32, batch: Bytes) -> Result<i64, ProduceError> {
    let partition_data = vec![PartitionProduceData { index, records: batch.into() }];
    let topic_data = vec![TopicProduceData { name: topic.to_owned(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: ACKS_ALL, timeout_ms: REPLICAS_TIMEOUT_MS, topic_data, ..Default::default() };
    let leader = leader(cluster, topic, index).await.map_err(ProduceError::NotWritten)?;

    let deadline = Instant::now() + cluster.options().retry_for;
    loop {
        let response = leader.call_up_to(&request, VERSION_MAX).await.map_err(ProduceError::Unconfirmed)?;
        let Some(result) = response.responses.into_iter().flat_map(|topic| topic.partition_responses).next() else {
            return Err(ProduceError::Unconfirmed(ClientError::refused(ErrorCode::UnknownServerError)));
        };

        let code = ErrorCode::from(result.error_code);
        let of_record = result.record_errors.into_iter().find_map(|error| error.batch_index_error_message);
        let error = ClientError::Refused(ApiError { code, message: of_record.or(result.error_message) });
        match code {
            ErrorCode::None => return Ok(result.base_offset),
            ErrorCode::UnknownTopicOrPartition if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            _ if ERRORS_AFTER_APPEND.contains(&code) => return Err(ProduceError::Unconfirmed(error)),
            _ => return Err(ProduceError::NotWritten(error)),
        }
    }
}

async fn leader(cluster: &mut Cluster, topic: &str, index: i32) -> Result<Connection, ClientError> {
    let partitions = cluster.partitions(topic, false).await?;
    let led = partitions.iter().find(|it| it.partition == index && it.leader >= 0);
    cluster.node(led.ok_or(ClientError::refused(ErrorCode::LeaderNotAvailable))?.leader).await
}
