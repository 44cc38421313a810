//! AddPartitionsToTxn (KIP-98, KIP-890): adds partitions to a transaction, or verifies that it contains them.

use std::sync::Arc;

use protocol::messages::AddPartitionsToTxnRequest;

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::transactions::add_partitions::{Client, TRANSACTIONS_SINCE, add_partitions_to_txn};
use crate::network::Started;

impl Handle for AddPartitionsToTxnRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let holder = (call.version < TRANSACTIONS_SINCE).then(|| call.holder());
        let client = holder.as_ref().map(|holder| Client {
            holder,
            partitions: &broker.partitions,
            producers: &broker.log_dirs.producers,
        });

        let response = add_partitions_to_txn(&broker.node, &broker.coordinators, client.as_ref(), call.version, self);
        call.pipelined(response)
    }
}
