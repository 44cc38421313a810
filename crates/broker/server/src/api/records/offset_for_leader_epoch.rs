//! OffsetForLeaderEpoch (KIP-101, KIP-279, KIP-320): returns the end offset of a leader epoch.

use std::sync::Arc;
use std::time::Duration;

use authorizer::checks;
use protocol::ErrorCode;
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use tokio::time::{Instant, timeout_at};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::membership::health;
use crate::network::Started;

impl Handle for OffsetForLeaderEpochRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let access = call.access(broker);
        let broker = Arc::clone(broker);
        let check = |topic: &OffsetForLeaderTopic| access.check(checks::offset_for_leader_epoch::TOPIC, &topic.topic);
        let checks = Vec::from_iter(self.topics.iter().map(check));
        let deadline = Instant::now() + Duration::from_millis(broker.node.config().tier.fetch_wait_max_ms);
        call.exclusive(async move {
            let mut topics = Vec::with_capacity(checks.len());
            for (OffsetForLeaderTopic { topic, partitions: requests }, checked) in self.topics.into_iter().zip(checks) {
                let mut partitions = Vec::with_capacity(requests.len());
                for requested in &requests {
                    partitions.push(result(
                        requested.partition,
                        end_of(&broker, checked.map(|()| &*topic), requested, deadline).await,
                    ));
                }
                topics.push(OffsetForLeaderTopicResult { topic, partitions });
            }
            OffsetForLeaderEpochResponse { topics, ..Default::default() }
        })
    }
}

fn result(partition: i32, end: Result<Option<(i32, i64)>, ErrorCode>) -> EpochEndOffset {
    match end {
        Ok(Some((leader_epoch, end_offset))) => {
            EpochEndOffset { partition, leader_epoch, end_offset, ..Default::default() }
        }
        // An epoch that is newer than all known ones is not an error.
        Ok(None) => EpochEndOffset { partition, ..Default::default() },
        Err(error) => EpochEndOffset { partition, error_code: error.code(), ..Default::default() },
    }
}

/// Returns the largest epoch up to the requested one, and its end offset.
async fn end_of(
    broker: &Broker,
    permitted_topic: Result<&str, ErrorCode>,
    requested: &OffsetForLeaderPartition,
    deadline: Instant,
) -> Result<Option<(i32, i64)>, ErrorCode> {
    let partition = broker.partitions.by_name(permitted_topic?, requested.partition)?;
    partition.check_claimed_epoch(requested.current_leader_epoch)?;
    broker.partitions.check_current(&partition)?;
    if requested.leader_epoch > partition.leader_epoch {
        // A consumer brings such an epoch from a successor, or from a deleted topic of this name.
        // Only the latter must reset its position.
        let may_be_current = requested.current_leader_epoch >= 0 && !health::may_be_outdated(&broker.node);
        if !may_be_current || !matches!(timeout_at(deadline, broker.node.catch_up()).await, Ok(Ok(()))) {
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        partition.check_still_leads()?;
    }

    // The download of the manifest continues, and clients try again after this error.
    let end = timeout_at(deadline, broker.partitions.reader().end_of_epoch(&partition, requested.leader_epoch)).await;
    end.unwrap_or(Err(ErrorCode::KafkaStorageError))
}
