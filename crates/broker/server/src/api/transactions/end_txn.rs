//! EndTxn (KIP-98, KIP-890): commits or aborts a transaction. The response does not wait for the markers.

use std::sync::Arc;

use coordinator::transactions::{Action, Producer, Reply};
use protocol::messages::{EndTxnRequest, EndTxnResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::shell::error_code_of;
use crate::network::Started;

impl Handle for EndTxnRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let producer = Producer::new(self.producer_id, self.producer_epoch);
        let action = Action::End { committed: self.committed };
        let reply = broker.coordinators.transactions.act(None, &self.transactional_id, producer, call.version, action);
        call.pipelined(async move {
            match reply.await {
                Ok(Reply::Producer(next)) => {
                    EndTxnResponse { producer_id: next.id, producer_epoch: next.epoch, ..Default::default() }
                }
                other => EndTxnResponse { error_code: error_code_of(&other), ..Default::default() },
            }
        })
    }
}
