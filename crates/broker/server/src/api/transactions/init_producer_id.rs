//! InitProducerId (KIP-98, KIP-360, KIP-939): assigns an id and an epoch to an idempotent or a transactional producer.

use std::sync::Arc;

use coordinator::transactions::{Action, Producer, Reply};
use protocol::ErrorCode;
use protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::shell::error_code_of;
use crate::network::Started;

impl Handle for InitProducerIdRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        if (self.producer_id == Producer::NONE.id) != (self.producer_epoch == Producer::NONE.epoch) {
            return call.done(&refused(ErrorCode::InvalidRequest));
        }
        match &self.transactional_id {
            Some(transactional_id) => init_transactional(broker, call, transactional_id, &self),
            None => init_idempotent(broker, call),
        }
    }
}

fn init_idempotent(broker: &Arc<Broker>, call: Call) -> Started {
    call.needing_controller(broker, |broker, call| async move {
        let producer = broker.coordinators.producer_ids.next(&broker.node).await.map(|id| Producer::new(id, 0));
        call.respond(&producer.map_or_else(refused, assigned))
    })
}

fn init_transactional(broker: &Broker, call: Call, id: &str, request: &InitProducerIdRequest) -> Started {
    let action = Action::Init {
        timeout_ms: request.transaction_timeout_ms,
        enable_two_phase_commit: request.enable2_pc,
        keep_prepared: request.keep_prepared_txn,
    };
    let producer = Producer::new(request.producer_id, request.producer_epoch);
    let reply = broker.coordinators.transactions.act(Some(&call.holder()), id, producer, call.version, action);
    call.pipelined(async move {
        match reply.await {
            Ok(Reply::Producer(producer)) => assigned(producer),
            other => refused(error_code_of(&other).into()),
        }
    })
}

fn assigned(producer: Producer) -> InitProducerIdResponse {
    InitProducerIdResponse { producer_id: producer.id, producer_epoch: producer.epoch, ..Default::default() }
}

pub(in crate::api) fn refused(error: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse { error_code: error.code(), producer_epoch: -1, ..Default::default() }
}
