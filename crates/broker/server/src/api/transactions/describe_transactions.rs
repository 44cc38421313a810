//! DescribeTransactions (KIP-664): the producer and the current transaction of transactional ids.

use std::sync::Arc;

use protocol::messages::DescribeTransactionsRequest;

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::transactions::describe::describe_transactions;
use crate::network::Started;

impl Handle for DescribeTransactionsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let response = describe_transactions(&broker.coordinators, &call.access(broker), &self);
        call.awaiting_broker(response)
    }
}
