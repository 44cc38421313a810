//! OffsetForLeaderEpoch (KIP-101, KIP-279, KIP-320): returns the end offset of a leader epoch.

use std::sync::Arc;

use authorizer::checks;
use protocol::ErrorCode;
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::network::Started;

impl Handle for OffsetForLeaderEpochRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let access = call.access(broker);
        let topic = |OffsetForLeaderTopic { topic, partitions }: &OffsetForLeaderTopic| {
            let checked = access.check(checks::offset_for_leader_epoch::TOPIC, topic);
            let find = |requested: &OffsetForLeaderPartition| {
                result(requested.partition, checked.and_then(|()| end_of(broker, topic, requested)))
            };
            OffsetForLeaderTopicResult { topic: topic.clone(), partitions: partitions.iter().map(find).collect() }
        };
        let topics = self.topics.iter().map(topic).collect();
        call.done(&OffsetForLeaderEpochResponse { topics, ..Default::default() })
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
fn end_of(broker: &Broker, topic: &str, requested: &OffsetForLeaderPartition) -> Result<Option<(i32, i64)>, ErrorCode> {
    let partition = broker.partition_by_name(topic, requested.partition)?;
    partition.check_claimed_epoch(requested.current_leader_epoch)?;
    Ok(partition.log.end_offset_for_epoch(requested.leader_epoch))
}
