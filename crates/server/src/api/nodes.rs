//! The requests of brokers and controllers to the active controller.

use std::sync::Arc;

use controller::{Context, Decision};
use protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterPartitionRequest, AlterPartitionResponse,
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, ControllerRegistrationRequest,
    ControllerRegistrationResponse,
};
use protocol::{ErrorCode, Message};
use quorum::QuorumError;

use super::{Call, Handle};
use crate::Broker;
use crate::network::Started;

/// Responds when the decision is committed. `rejection` builds the response for an error code.
fn commit<R: Message + Send + Sync + 'static>(
    broker: &Arc<Broker>,
    call: Call,
    rejection: fn(i16) -> R,
    decide: impl FnOnce(&Context<'_>) -> Decision<R> + Send + 'static,
) -> Started {
    let broker = Arc::clone(broker);
    call.working(async move {
        let committed = broker.commit(|context, _| decide(context)).await;
        committed.map_or_else(|error| rejection(error_code(&error).code()), |changed| changed.reply)
    })
}

fn error_code(error: &QuorumError) -> ErrorCode {
    match error {
        QuorumError::NotController | QuorumError::Stopped | QuorumError::Failed(_) => ErrorCode::NotController,
        QuorumError::DiskFull(_) => ErrorCode::KafkaStorageError,
        _ => ErrorCode::UnknownServerError,
    }
}

impl Handle for AlterPartitionRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let rejection = |error_code| AlterPartitionResponse { error_code, ..Default::default() };
        commit(broker, call, rejection, move |context| controller::alter_partition(context, &self))
    }
}

impl Handle for AssignReplicasToDirsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let rejection = |error_code| AssignReplicasToDirsResponse { error_code, ..Default::default() };
        commit(broker, call, rejection, move |context| controller::assign_replicas_to_dirs(context, &self))
    }
}

impl Handle for AllocateProducerIdsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let rejection = |error_code| AllocateProducerIdsResponse { error_code, ..Default::default() };
        commit(broker, call, rejection, move |context| controller::allocate_producer_ids(context.image, &self))
    }
}

impl Handle for ControllerRegistrationRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let rejection = |error_code| ControllerRegistrationResponse { error_code, ..Default::default() };
        commit(broker, call, rejection, move |context| controller::controller_registration(context.image, &self))
    }
}
