//! Builds the registration requests of this node, and registers its controller.

use std::sync::Arc;
use std::time::Duration;

use config::Listener;
use metadata::Image;
use protocol::ErrorCode;
use protocol::messages::broker_registration_request::{Feature, Listener as Endpoint};
use protocol::messages::register_controller_record::ControllerEndpoint;
use protocol::messages::{BrokerRegistrationRequest, ControllerRegistrationRequest, controller_registration_request};

use super::stored_epoch;
use crate::Broker;

/// The pause after a failed registration of the controller.
const RETRY: Duration = Duration::from_secs(1);

/// Builds a broker's registration. `advertised` contains the advertised listeners with the bound ports.
pub(crate) fn of_broker(broker: &Broker, advertised: &[Listener]) -> BrokerRegistrationRequest {
    let endpoint = |listener: &Listener| Endpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.protocol.id(),
    };
    let feature = |(name, min_supported_version, max_supported_version): (&str, i16, i16)| Feature {
        name: name.to_owned(),
        min_supported_version,
        max_supported_version,
    };
    BrokerRegistrationRequest {
        broker_id: broker.node.id,
        cluster_id: broker.node.cluster_id.clone(),
        incarnation_id: broker.membership.incarnation.id,
        listeners: advertised.iter().map(endpoint).collect(),
        features: metadata::readable_features().map(feature).collect(),
        rack: broker.node.config().node.rack.clone(),
        log_dirs: broker.log_dirs.directories.online_ids(),
        previous_broker_epoch: stored_epoch::previous(&broker.log_dirs.directories),
        ..Default::default()
    }
}

/// Prepares the log directories for the registration, unless the broker has registered as a single node. The metadata must be current.
pub(crate) async fn prepare(broker: &Broker) {
    if broker.node.epoch() < 0 {
        let (directories, incarnation) = (Arc::clone(&broker.log_dirs.directories), broker.membership.incarnation);
        let committed = broker.node.quorum.image();
        let prepare = move || stored_epoch::prepare_registration(&directories, incarnation, &committed.image);
        let _ = quorum::spawn_blocking(prepare).await;
    }
}

/// Builds a controller's endpoints.
pub(super) fn controller_endpoints(bound: &[Listener]) -> Vec<ControllerEndpoint> {
    let endpoint = |listener: &Listener| ControllerEndpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.protocol.id(),
    };
    bound.iter().map(endpoint).collect()
}

fn of_controller(broker: &Broker, advertised: &[Listener]) -> ControllerRegistrationRequest {
    let listener = |ControllerEndpoint { name, host, port, security_protocol }| {
        controller_registration_request::Listener { name, host, port, security_protocol }
    };
    let feature = |(name, min_supported_version, max_supported_version): (&str, i16, i16)| {
        controller_registration_request::Feature { name: name.to_owned(), min_supported_version, max_supported_version }
    };
    ControllerRegistrationRequest {
        controller_id: broker.node.id,
        incarnation_id: broker.membership.incarnation.id,
        listeners: controller_endpoints(advertised).into_iter().map(listener).collect(),
        features: metadata::readable_features().map(feature).collect(),
        ..Default::default()
    }
}

/// Registers this controller as soon as `metadata.version` allows it (KIP-919).
pub(crate) async fn register_controller(broker: Arc<Broker>, advertised: Vec<Listener>) {
    let request = of_controller(&broker, &advertised);
    let is_due = |image: &Image| {
        image.features.metadata_version().has_controller_registrations()
            && image
                .cluster
                .controller(broker.node.id)
                .is_none_or(|known| known.incarnation_id != request.incarnation_id)
    };
    let mut published = broker.node.published.clone();
    while published.wait_for(|published| published.offset > 0 && is_due(&published.image)).await.is_ok() {
        let response =
            broker.node.change_or_ask(&request, |context| controller::controller_registration(context.image, &request));
        match response.await.map_or_else(|error| error.code(), |response| response.error_code.into()) {
            ErrorCode::None => return,
            error => tracing::debug!(error = error.name(), "cannot register this controller; retrying"),
        }
        tokio::time::sleep(RETRY).await;
    }
}
