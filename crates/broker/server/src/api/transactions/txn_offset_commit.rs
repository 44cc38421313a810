//! TxnOffsetCommit (KIP-98, KIP-447, KIP-890): stores offsets that take effect when their transaction commits.

use std::sync::Arc;

use authorizer::checks;
use coordinator::transactions::{Producer, TransactionalApi};
use coordinator::{Reply, Request, txn_offset_commit_request, txn_offset_commit_response};
use protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use protocol::records::NO_SEQUENCE;
use protocol::{ErrorCode, TopicPartition};
use quota::Holder;
use storage::Log;
use storage::producers::{ProducerError, TransactionalWrite, VerificationGuard};

use crate::Broker;
use crate::api::groups::offset_commit;
use crate::api::{Call, Handle};
use crate::coordinators::shell::PartitionLog;
use crate::coordinators::transactions::verification::Verification;
use crate::network::Started;
use crate::node::internal_topics::CONSUMER_OFFSETS;

/// The first version that identifies topics by id.
const TOPIC_IDS_SINCE: i16 = 6;

impl Handle for TxnOffsetCommitRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let version = call.version;
        let producer = Producer::new(self.producer_id, self.producer_epoch);
        let transactional_id = self.transactional_id.as_str().into();
        let verification = Verification { api: TransactionalApi::TxnOffsetCommit(version), transactional_id, producer };
        let send = |request| {
            commit(
                Arc::clone(broker),
                call.holder(),
                verification,
                Request::TxnOffsetCommit { version, caller: call.committer(), producer, request },
            )
        };

        let request = txn_offset_commit_request(self);
        let access = call.access(broker);
        let check = checks::txn_offset_commit::TOPIC;
        let rules = offset_commit::TopicRules { with_ids: version >= TOPIC_IDS_SINCE, access, check };
        let response = offset_commit::commit(&broker.node.published().image, &rules, request, send);
        Started::AwaitingBroker(Box::pin(
            async move { call.respond(&txn_offset_commit_response(version, response.await)) },
        ))
    }
}

/// Returns the same error for all partitions.
pub(in crate::api) fn refused(
    request: TxnOffsetCommitRequest,
    version: i16,
    error: ErrorCode,
) -> TxnOffsetCommitResponse {
    txn_offset_commit_response(version, offset_commit::refused_request(&txn_offset_commit_request(request), error))
}

async fn commit(
    broker: Arc<Broker>,
    holder: Holder,
    verification: Verification,
    request: Request,
) -> Result<Reply, ErrorCode> {
    let group_id = request.group_id().filter(|id| !id.is_empty()).ok_or(ErrorCode::InvalidGroupId)?;
    let number = broker.coordinators.groups.partition_of(group_id).ok_or(ErrorCode::NotCoordinator)?;
    let verified = broker.partitions.by_name(CONSUMER_OFFSETS, number).map_err(|_| ErrorCode::NotCoordinator)?;
    broker.log_dirs.producers.admit(&broker.node, &verified.log, verification.producer.id, &holder)?;

    let mut guard = verify(&broker, &verification, &verified.log).await?;
    while verification.must_repeat(&verified.log, guard) {
        guard = verify(&broker, &verification, &verified.log).await?;
    }

    let Producer { id, epoch } = verification.producer;
    let check = |current: &PartitionLog| {
        // A guard is valid only in its log and its leader epoch.
        if !Arc::ptr_eq(&current.log, &verified.log) || current.leader_epoch != verified.leader_epoch {
            return Err(ErrorCode::NotCoordinator);
        }
        current.log.check_guard(id, epoch, guard).map_err(|error| verification.client_error(error))
    };
    broker.coordinators.groups.request_checked(number, request, Some(&holder), &check).await
}

/// Asks the transaction coordinator, unless the transaction is already open in the log.
async fn verify(
    broker: &Arc<Broker>,
    verification: &Verification,
    log: &Log,
) -> Result<Option<VerificationGuard>, ErrorCode> {
    let Verification { api, producer, .. } = *verification;
    let write = TransactionalWrite {
        producer_id: producer.id,
        epoch: producer.epoch,
        sequence: NO_SEQUENCE,
        is_v2: api.is_v2(),
    };
    let guard = log.begin_verification(write, broker.node.host.clock.uptime_ms()).map_err(ProducerError::code)?;

    if guard.is_some() && verification.is_required(&broker.node) {
        let partition = TopicPartition::new(Arc::clone(&log.id().topic), log.id().partition);
        let verdict = verification.run(&broker.node, &broker.coordinators, &[partition.clone()].into()).await;
        verdict.check(&partition).map_err(|error| api.client_error(error))?;
    }
    Ok(guard)
}
