//! DescribeCluster (KIP-700, KIP-919, KIP-1073).

use std::sync::Arc;

use authorizer::checks;
use protocol::messages::describe_cluster_response::DescribeClusterBroker;
use protocol::messages::{DescribeClusterRequest, DescribeClusterResponse, RegisterBrokerRecord};
use protocol::{ErrorCode, Listener};

use crate::Broker;
use crate::api::{Call, Handle, operations};
use crate::network::Started;

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

impl Handle for DescribeClusterRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let expected = if call.listener == Listener::Broker { BROKERS } else { CONTROLLERS };
        // Version 0 has no endpoint type and always returns brokers.
        if call.version > 0 && self.endpoint_type != expected {
            return call.done(&mismatch(&self, expected));
        }

        let brokers = match call.listener {
            Listener::Broker => brokers(broker, &call, self.include_fenced_brokers),
            Listener::Controller => controllers(broker, &call),
        };
        call.done(&DescribeClusterResponse {
            endpoint_type: if call.version > 0 { expected } else { BROKERS },
            cluster_id: broker.node.cluster_id.clone(),
            controller_id: controller_id(broker, &call, &brokers),
            brokers,
            cluster_authorized_operations: operations::on_cluster(
                self.include_cluster_authorized_operations,
                &call.access(broker),
                checks::describe_cluster::BROKER,
            ),
            ..Default::default()
        })
    }
}

/// Returns the listed node to which the client must send admin requests, or -1.
fn controller_id(broker: &Broker, call: &Call, nodes: &[DescribeClusterBroker]) -> i32 {
    let id = match call.listener {
        Listener::Broker => call.view(broker, &broker.node.published().image).controller_id(broker.node.id),
        Listener::Controller => broker.node.quorum.leadership().get().leader_id.unwrap_or(-1),
    };
    if nodes.iter().any(|node| node.broker_id == id) { id } else { -1 }
}

/// Returns Apache Kafka's error for a request to the wrong kind of node, or for an unknown endpoint type.
fn mismatch(request: &DescribeClusterRequest, expected: i8) -> DescribeClusterResponse {
    let (error, message) = if matches!(request.endpoint_type, BROKERS | CONTROLLERS) {
        let (requested, kind) = if expected == BROKERS { ("CONTROLLER", "BROKER") } else { ("BROKER", "CONTROLLER") };
        let message = format!(
            "The request was sent to an endpoint of type {kind}, but we wanted an endpoint of type {requested}"
        );
        (ErrorCode::MismatchedEndpointType, message)
    } else {
        (ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {}", request.endpoint_type))
    };
    DescribeClusterResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

fn brokers(broker: &Broker, call: &Call, with_fenced: bool) -> Vec<DescribeClusterBroker> {
    let committed = broker.node.published();
    let described = |registered: &Arc<RegisterBrokerRecord>| {
        let endpoint = broker.node.endpoint_of(registered, call.peer.listener)?;
        Some(DescribeClusterBroker {
            broker_id: registered.broker_id,
            host: endpoint.host.clone(),
            port: i32::from(endpoint.port),
            rack: registered.rack.clone(),
            is_fenced: call.version >= 2 && registered.fenced,
        })
    };
    let requested = committed.image.cluster.brokers().filter(|known| with_fenced || !known.fenced);
    requested.filter_map(described).collect()
}

fn controllers(broker: &Broker, call: &Call) -> Vec<DescribeClusterBroker> {
    let committed = broker.node.published();
    let name = broker.node.listener_name(call.peer.listener);
    let controllers = committed.image.cluster.controllers();
    let described = controllers.filter_map(|known| {
        let endpoint = known.end_points.iter().find(|endpoint| endpoint.name == name)?;
        Some(DescribeClusterBroker {
            broker_id: known.controller_id,
            host: endpoint.host.clone(),
            port: i32::from(endpoint.port),
            ..Default::default()
        })
    });
    described.collect()
}
