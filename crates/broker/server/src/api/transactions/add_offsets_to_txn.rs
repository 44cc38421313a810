//! AddOffsetsToTxn (KIP-98): adds a group's partition of `__consumer_offsets` to a transaction.

use std::sync::Arc;

use coordinator::transactions::{Action, Producer};
use protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use protocol::{ErrorCode, TopicPartition};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::network::Started;
use crate::node::internal_topics::CONSUMER_OFFSETS;

impl Handle for AddOffsetsToTxnRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let Some(partition) = broker.coordinators.groups.partition_of(&self.group_id) else {
            return call.done(&response(ErrorCode::CoordinatorNotAvailable));
        };
        let producer = Producer::new(self.producer_id, self.producer_epoch);
        let action = Action::AddOffsets(TopicPartition::new(CONSUMER_OFFSETS, partition));
        let reply = broker.coordinators.transactions.act(None, &self.transactional_id, producer, call.version, action);
        call.pipelined(async move { response(reply.await.err().unwrap_or(ErrorCode::None)) })
    }
}

fn response(error: ErrorCode) -> AddOffsetsToTxnResponse {
    AddOffsetsToTxnResponse { error_code: error.code(), ..Default::default() }
}
