//! Builds the registration requests of this node, and registers its controller.

use std::sync::Arc;
use std::time::Duration;

use config::Listener;
use controller::ping_feature;
use metadata::Image;
use protocol::messages::broker_registration_request::{Feature, Listener as Endpoint};
use protocol::messages::{BrokerRegistrationRequest, ControllerRegistrationRequest, controller_registration_request};
use protocol::{ErrorCode, Uuid};
use storage::StorageError;

use super::{Incarnation, stored_epoch};
use crate::log_dirs::directories::Directories;
use crate::node::{Node, Retry};

/// The pause after a failed registration of the controller.
const RETRY: Retry = Retry::after(Duration::from_secs(1));

/// Builds a broker's registration. `advertised` contains the advertised listeners with the bound ports.
pub(crate) fn of_broker(
    node: &Node,
    incarnation: Incarnation,
    directories: &Directories,
    advertised: &[Listener],
) -> BrokerRegistrationRequest {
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
    let ignores_case = directories.online().any(|opened| opened.dir.ignores_case());
    BrokerRegistrationRequest {
        broker_id: node.id,
        cluster_id: node.cluster_id.clone(),
        incarnation_id: incarnation.id,
        listeners: advertised.iter().map(endpoint).collect(),
        features: metadata::registered_features(node.is_witness())
            .chain(store_feature(node))
            .chain([(metadata::RESTORE_POINTS, 0, 1)])
            .chain(controller::backup_features(&node.config()))
            .chain(ignores_case.then_some((metadata::IGNORES_CASE, 0, 1)))
            .chain(ping_feature(&node.config()))
            .chain(controller::setting_features(&node.config()))
            .map(feature)
            .collect(),
        rack: node.config().node.rack.clone(),
        log_dirs: directories.online_ids(),
        previous_broker_epoch: stored_epoch::previous(directories),
        ..Default::default()
    }
}

fn store_feature(node: &Node) -> Option<(&'static str, i16, i16)> {
    (node.config().tier.url.is_some() && !node.is_witness()).then_some((metadata::TIER_STORE, 0, 1))
}

/// Prepares the log directories for the registration, unless the broker has registered as a single node.
/// The metadata must be current.
pub(crate) async fn prepare(
    node: &Node,
    incarnation: Incarnation,
    directories: &Arc<Directories>,
) -> Result<(), StorageError> {
    if node.epoch() >= 0 {
        return Ok(());
    }
    let directories = Arc::clone(directories);
    let committed = node.quorum.image();
    let prepare = move || stored_epoch::prepare_registration(&directories, incarnation, &committed.image);
    tasks::spawn_blocking(prepare).await.unwrap_or(Ok(()))
}

/// Builds a controller's registration.
pub(super) fn of_controller(
    node: &Node,
    incarnation_id: Uuid,
    advertised: &[Listener],
) -> ControllerRegistrationRequest {
    let endpoint = |listener: &Listener| controller_registration_request::Listener {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.protocol.id(),
    };
    ControllerRegistrationRequest {
        controller_id: node.id,
        incarnation_id,
        listeners: advertised.iter().map(endpoint).collect(),
        features: controller::controller_features(&node.config()),
        ..Default::default()
    }
}

/// Registers this controller as soon as `metadata.version` allows it (KIP-919).
pub(crate) async fn register_controller(node: Arc<Node>, incarnation: Incarnation, advertised: Vec<Listener>) {
    let request = of_controller(&node, incarnation.id, &advertised);
    let is_due = |image: &Image| {
        image.features.metadata_version().has_controller_registrations()
            && image.cluster.controller(node.id).is_none_or(|known| known.incarnation_id != request.incarnation_id)
    };
    let mut published = node.published.clone();
    while published.wait_for(|published| published.offset > 0 && is_due(&published.image)).await.is_ok() {
        let response =
            node.change_or_ask(&request, |context| controller::controller_registration(context.image, &request));
        match response.await.map_or_else(|error| error.code(), |response| response.error_code.into()) {
            ErrorCode::None => return,
            error => tracing::debug!(error = error.name(), "cannot register this controller; retrying"),
        }
        RETRY.wait().await;
    }
}
