//! The requests of brokers and controllers to the active controller.

use std::sync::Arc;

use controller::{Context, Decision, HeartbeatConnection};
use protocol::Message;
use protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterPartitionRequest, AlterPartitionResponse,
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, BrokerHeartbeatRequest, BrokerRegistrationRequest,
    CommitTierRequest, CommitTierResponse, ControllerRegistrationRequest, ControllerRegistrationResponse,
};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::membership::active_controller;
use crate::network::Started;

/// Responds when the decision is committed. `rejection` builds the response for an error code.
fn commit<R: Message + Send + Sync + 'static>(
    broker: &Arc<Broker>,
    call: Call,
    rejection: fn(i16) -> R,
    decide: impl FnOnce(&mut Context<'_>) -> Decision<R> + Send + 'static,
) -> Started {
    let broker = Arc::clone(broker);
    call.exclusive(async move {
        let committed = broker.node.commit(|context, _| decide(context)).await;
        committed.map_or_else(|error| rejection(active_controller::error_code(error)), |changed| changed.reply)
    })
}

impl Handle for AlterPartitionRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        if controller::moves_leaders(&self) {
            let broker = Arc::clone(broker);
            return call.exclusive(async move {
                active_controller::move_leaders(&broker.node, &broker.membership, &self).await
            });
        }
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
        let now_ms = broker.node.host.clock.now_ms();
        commit(broker, call, rejection, move |context| controller::allocate_producer_ids(context.image, &self, now_ms))
    }
}

impl Handle for CommitTierRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let rejection = |error_code| CommitTierResponse { error_code };
        let node = Arc::clone(&broker.node);
        commit(broker, call, rejection, move |context| node.decide_tier(context, &self))
    }
}

impl Handle for ControllerRegistrationRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let rejection = |error_code| ControllerRegistrationResponse { error_code, ..Default::default() };
        commit(broker, call, rejection, move |context| controller::controller_registration(context.image, &self))
    }
}

impl Handle for BrokerRegistrationRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let broker = Arc::clone(broker);
        call.exclusive(async move { active_controller::register(&broker.node, &broker.membership, &self).await })
    }
}

impl Handle for BrokerHeartbeatRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let is_yeoul = call.peer.software.get().is_some_and(|software| software.name == "yeoul");
        let connection = HeartbeatConnection { id: call.peer.connection_id, is_yeoul };
        let broker = Arc::clone(broker);
        call.exclusive(async move {
            active_controller::heartbeat(&broker.node, &broker.membership, &self, connection).await
        })
    }
}
