//! AddPartitionsToTxn (KIP-98, KIP-890): adds partitions to a transaction, or verifies that it contains them.

use std::sync::Arc;

use protocol::messages::AddPartitionsToTxnRequest;

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::transactions::add_partitions::{TRANSACTIONS_SINCE, add_partitions_to_txn};
use crate::network::Started;

impl Handle for AddPartitionsToTxnRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let client = (call.version < TRANSACTIONS_SINCE).then(|| call.holder());
        let response = add_partitions_to_txn(broker, client.as_ref(), call.version, self);
        call.pipelined(response)
    }
}
