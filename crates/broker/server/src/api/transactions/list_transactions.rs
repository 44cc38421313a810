//! ListTransactions (KIP-664, KIP-994, KIP-1152): the transactional ids of all partitions that this broker leads.

use std::sync::Arc;

use protocol::messages::ListTransactionsRequest;

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::transactions::list::list_transactions;
use crate::network::Started;

impl Handle for ListTransactionsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let access = call.access(broker);
        let broker = Arc::clone(broker);
        Started::AwaitingBroker(Box::pin(async move {
            call.respond(&list_transactions(&broker.node, &broker.coordinators, &access, self).await)
        }))
    }
}
