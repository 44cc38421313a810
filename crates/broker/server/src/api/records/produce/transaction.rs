//! The transactional batches of a request. The first batch of a transaction in a partition needs the coordinator's
//! confirmation (KIP-890).

use std::sync::Arc;

use authorizer::checks;
use bytes::BytesMut;
use coordinator::transactions::{Partitions, Producer, TransactionalApi};
use protocol::messages::ProduceRequest;
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::records::BatchHeader;
use protocol::{ErrorCode, TopicPartition};
use storage::producers::{Origin, TransactionalWrite};

use super::{BatchState, PartitionBatch, Pending, Work, refused};
use crate::Broker;
use crate::coordinators::transactions::verification::{Verdict, Verification};
use crate::partitions::Partition;
use crate::security::access::Access;

/// Returns the verification for a request's transactional batches, if they need any. An error rejects all batches.
pub(super) fn verification(
    broker: &Broker,
    access: &Access,
    version: i16,
    request: &ProduceRequest,
    records: &[BytesMut],
) -> Result<Option<Verification>, ErrorCode> {
    let headers = records.iter().filter_map(|records| transactional_header(records));
    let mut producers = headers.map(|header| Producer::new(header.producer_id, header.producer_epoch));
    let Some(producer) = producers.next() else { return Ok(None) };
    let id = request.transactional_id.as_deref().ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;
    access.check(checks::produce::TRANSACTION, id)?;

    if producers.any(|other| other != producer) {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }

    let verification = Verification { api: TransactionalApi::Produce(version), transactional_id: id.into(), producer };
    Ok(verification.is_required(&broker.node).then_some(verification))
}

fn transactional_header(records: &[u8]) -> Option<BatchHeader> {
    BatchHeader::parse(records).ok().filter(BatchHeader::is_transactional)
}

impl BatchState {
    /// Returns the first state of a batch for this log.
    pub(super) fn begin(
        broker: &Broker,
        verification: Option<&Verification>,
        partition: Arc<Partition>,
        records: BytesMut,
    ) -> Result<BatchState, ErrorCode> {
        let Some(write) = verification.and_then(|verification| transactional_write(verification, &records)) else {
            return Ok(BatchState::Waiting(Pending { partition, records, origin: Origin::Client }));
        };
        let guard = partition
            .log
            .begin_verification(write, broker.node.host.clock.uptime_ms())
            .map_err(|error| error.code())?;
        let pending = Pending { partition, records, origin: Origin::Transaction(guard) };
        Ok(if guard.is_some() { BatchState::Unverified(pending) } else { BatchState::Waiting(pending) })
    }
}

fn transactional_write(verification: &Verification, records: &[u8]) -> Option<TransactionalWrite> {
    let BatchHeader { producer_id, producer_epoch: epoch, base_sequence: sequence, .. } =
        transactional_header(records)?;
    Some(TransactionalWrite { producer_id, epoch, sequence, is_v2: verification.api.is_v2() })
}

impl Work {
    /// Asks the coordinator about all unverified batches.
    pub(super) async fn verify(&mut self) {
        let Some(verification) = &self.verification else { return };
        let partitions: Partitions = self.batches.iter().filter_map(PartitionBatch::unverified).collect();
        let verdict = verification.run(&self.broker.node, &self.broker.coordinators, &partitions).await;
        for batch in self.batches.iter_mut() {
            batch.end_verification(verification.api, &verdict);
        }
    }
}

impl PartitionBatch {
    fn unverified(&self) -> Option<TopicPartition> {
        let BatchState::Unverified(pending) = &self.state else { return None };
        Some(TopicPartition::new(Arc::clone(&pending.partition.log.id().topic), self.index))
    }

    fn end_verification(&mut self, api: TransactionalApi, verdict: &Verdict) {
        let outcome = self.unverified().map(|partition| verdict.check(&partition));
        self.state = match (self.take_state(), outcome) {
            (BatchState::Unverified(pending), Some(Ok(()))) => BatchState::Waiting(pending),
            (BatchState::Unverified(pending), Some(Err(cause))) => {
                pending.note_failure(api.client_error(cause));
                BatchState::Refused(unconfirmed(self.index, api, cause))
            }
            (unchanged, _) => unchanged,
        };
    }
}

/// Adds a message where the client's error code hides the cause.
fn unconfirmed(index: i32, api: TransactionalApi, cause: ErrorCode) -> PartitionProduceResponse {
    let error = api.client_error(cause);
    let error_message = match error {
        ErrorCode::InvalidTxnState => Some("the producer has not added the partition to its transaction".to_owned()),
        ErrorCode::NotEnoughReplicas => {
            Some(format!("the transaction coordinator did not confirm the partition: {}", cause.name()))
        }
        _ => None,
    };
    PartitionProduceResponse { error_message, ..refused(index, error) }
}
