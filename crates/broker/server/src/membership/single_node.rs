//! The registration of a node that is the only voter and the only broker. It needs one flush and no heartbeat.

use std::sync::atomic::Ordering;

use config::Listener;
use controller::Decision;
use protocol::ApiError;
use protocol::messages::BrokerRegistrationRequest;

use super::registration;
use crate::log_dirs::directories::Directories;
use crate::node::{Node, StartError};

/// Whether this node is the whole cluster. A single node keeps its leader epochs over a restart, which is safe only
/// without followers.
pub(crate) fn is_single(node: &Node) -> bool {
    let image = &node.quorum.image().image;
    let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions());
    node.quorum.is_only_voter()
        && image.cluster.brokers_and_witness().all(|known| known.broker_id == node.id)
        && partitions.all(|(_, partition)| partition.replicas.len() == 1)
}

/// Registers the node as broker and controller and unfences it.
/// The controller decides all changes in a row, so that they share one flush.
pub(crate) async fn register(
    node: &Node,
    directories: &Directories,
    request: &BrokerRegistrationRequest,
    controllers: &[Listener],
) -> Result<(), StartError> {
    let id = node.id;
    let cluster_id = &node.cluster_id;
    let incarnation_id = request.incarnation_id;
    let cordoned = directories.ids_of(&node.config().logs.cordoned_dirs);

    let of_controller = registration::of_controller(node, incarnation_id, controllers);
    // An old `metadata.version` rejects this registration, and needs none.
    let controller = node.change(|context, _| controller::controller_registration(context.image, &of_controller));
    // The previous process with this node id has ended, because this process holds the lock of the log directory.
    let fenced = node.change(|context, _| match context.image.cluster.broker(id) {
        Some(known) => controller::fence_broker(context.image, id, known.broker_epoch),
        None => Decision::unchanged(Ok(())),
    });
    let registered = node
        .change(|context, next_offset| controller::register_broker(context.image, cluster_id, request, next_offset));
    let reassigned = node.change(|context, _| match context.image.cluster.broker(id) {
        Some(known) => controller::set_online_directories(context, id, known.broker_epoch, &request.log_dirs),
        None => Decision::unchanged(Ok(0)),
    });
    let cordoned = node.change(|context, _| match context.image.cluster.broker(id) {
        Some(known) => controller::cordon_directories(context.image, id, known.broker_epoch, &cordoned),
        None => Decision::unchanged(Ok(())),
    });
    let unfenced = node.change(|context, _| match context.image.cluster.broker(id) {
        Some(known) => controller::unfence_broker(context, id, known.broker_epoch),
        None => Decision::unchanged(Ok(())),
    });
    // `join5` polls the futures in this order, and the controller decides the changes in the same order.
    let (controller, fenced, registered, reassigned, (cordoned, unfenced)) =
        futures::future::join5(controller, fenced, registered, reassigned, futures::future::join(cordoned, unfenced))
            .await;

    controller?;
    let refused = |refusal: ApiError| StartError::Registration(refusal.into_message());
    fenced?.map_err(refused)?;
    let epoch = registered?.map_err(refused)?;
    let without_leader = reassigned?.map_err(refused)?;
    cordoned?.map_err(refused)?;
    unfenced?.map_err(refused)?;

    node.change(|context, next_offset| Decision {
        records: controller::backup_from_file(context, id, next_offset),
        reply: (),
    })
    .await?;
    if without_leader > 0 {
        tracing::error!(
            partitions = without_leader,
            "some partitions are offline because their log directories are missing: restore the directories or delete the topics"
        );
    }
    node.epoch.store(epoch, Ordering::Release);
    Ok(())
}

/// Fences this broker in the metadata. Failures are only logged, because registration at the next start does the same.
pub(crate) async fn leave(node: &Node) {
    let id = node.id;
    let epoch = node.epoch();
    let left = node.change(|context, _| controller::fence_broker(context.image, id, epoch)).await;
    match left {
        Ok(Ok(())) => {}
        Ok(Err(refusal)) => {
            tracing::warn!(reason = %refusal, "the controller did not fence the broker at shutdown")
        }
        Err(error) => tracing::warn!(%error, "the controller did not fence the broker at shutdown"),
    }
}
