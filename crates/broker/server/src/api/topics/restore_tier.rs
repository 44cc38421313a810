//! RestoreTier: Yeoul's own API for `yeoul backup restore`.
//! The broker checks the store, because a controller may have none.

use authorizer::checks::{describe_erasures, restore_tier};
use futures::{StreamExt, TryStreamExt, stream};
use protocol::messages::{RestoreTierRequest, RestoreTierResponse};
use protocol::{ApiError, ErrorCode};
use store::StoreError;
use tier::{Folder, ManifestName};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::{Forwardable, forward_change};
use crate::api::guards::Guard;
use crate::node::{ChangeError, Node};
use crate::partitions::tier::upload::backup::bar_if_behind;
use crate::security::access::Access;

const PARALLEL_CHECKS: usize = 16;
const DISPLACED: &str = "A copy has claimed the store while this broker ran. Its uploads could replace this cluster's \
    records. Move to a new store: see docs/how-to/operate/backup.md#a-copy-of-the-cluster";

impl Guard for RestoreTierRequest {
    fn denial(&self, access: &Access, call: &Call) -> Option<RestoreTierResponse> {
        if self.lists_kept {
            // The receipts of the topic's erasures show such a user its copies too.
            if !self.topic_name.is_empty() && access.allows(describe_erasures::TOPIC, &self.topic_name) {
                return None;
            }
            let error = access.check_cluster(restore_tier::KEPT).err()?;
            let message = "The list needs the permission Describe on the cluster.";
            return Some(self.refused(call.version, error, Some(message.to_owned())));
        }

        let error = access.check_cluster(restore_tier::CLUSTER).err()?;
        let action = if self.claims_store {
            "claim"
        } else if self.purges_kept {
            "purge"
        } else {
            "restore"
        };
        Some(self.refused(call.version, error, Some(format!("A {action} needs the permission Alter on the cluster."))))
    }
}

impl Forwardable for RestoreTierRequest {
    async fn decide(&self, broker: &Broker, _: &Call) -> Result<RestoreTierResponse, ChangeError> {
        let node = &broker.node;
        Ok(match checked(self, node).await {
            Ok(request) => {
                with_store(self, node.change(|context, _| controller::restore_tier(context, &request)).await?, node)
            }
            Err(refusal) => self.refused(0, refusal.code, refusal.message),
        })
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> RestoreTierResponse {
        match checked(self, &broker.node).await {
            Ok(request) => with_store(self, forward_change(&request, broker, call).await, &broker.node),
            Err(refusal) => self.refused(0, refusal.code, refusal.message),
        }
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> RestoreTierResponse {
        RestoreTierResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}

fn with_store(request: &RestoreTierRequest, response: RestoreTierResponse, node: &Node) -> RestoreTierResponse {
    // A list needs few permissions, so it must not reveal the store.
    if request.lists_kept {
        return response;
    }
    let url = node.config().tier.url.as_deref().map(store::printable).unwrap_or_default();
    RestoreTierResponse { cluster_id: node.cluster_id.clone(), url, ..response }
}

/// Returns the request for the controller, or the refusal.
async fn checked(request: &RestoreTierRequest, node: &Node) -> Result<RestoreTierRequest, ApiError> {
    if request.lists_kept || request.purges_kept {
        return Ok(request.clone());
    }

    let image = &node.quorum.image().image;
    let refusal =
        |error: StoreError| ApiError::new(ErrorCode::ResourceNotFound, format!("Broker {}: {error}.", node.id));
    if image.cluster.has_tier_store(node.id) && request.claims_store && is_displaced(node).await.map_err(refusal)? {
        return Err(ApiError::new(ErrorCode::InvalidRequest, DISPLACED));
    }
    if image.cluster.has_tier_store(node.id) && request.claims_store && !request.validate_only {
        compare_before_claim(node).await.map_err(refusal)?;
    }
    if image.cluster.has_tier_store(node.id) && !request.claims_store {
        check_store(node).await.map_err(refusal)?;
    }
    if image.cluster.has_tier_store(node.id) && image.topics.by_id(request.topic_id).is_none() {
        let generation = controller::restored_generation(image.tiers.id().unwrap_or_default());
        find_manifests(request, node, generation).await.map_err(|error| {
            let hint = "Run the command on a broker's machine, or name the cluster's store with --to-config.";
            let message = format!("Broker {} does not see the copy: {error}. {hint}", node.id);
            ApiError::new(ErrorCode::ResourceNotFound, message)
        })?;
    }
    Ok(controller::without_shared_defaults(request, &node.config()))
}

/// The claim of a cluster without a bar changes nothing, so it needs no check.
async fn is_displaced(node: &Node) -> Result<bool, StoreError> {
    let is_barred = node.quorum.image().image.tiers.is_barred();
    Ok(is_barred && node.tier_store()?.is_displaced().await?)
}

/// A later comparison would bar the cluster again. A cluster without a bar needs no working store for the command.
async fn compare_before_claim(node: &Node) -> Result<(), StoreError> {
    let compared = Box::pin(bar_if_behind(node)).await;
    if node.quorum.image().image.tiers.is_barred() { compared } else { Ok(()) }
}

/// The command writes to the store itself, so it must get neither a bare mount point nor the store of another owner.
async fn check_store(node: &Node) -> Result<(), StoreError> {
    match &node.published().image.tiers {
        tiers if tiers.is_barred() => Err(StoreError::Barred),
        tiers if tiers.store_id().is_some() => node.tier_store()?.check_identity().await,
        _ => Ok(()),
    }
}

/// The command stores each manifest after its objects, under a random name.
async fn find_manifests(request: &RestoreTierRequest, node: &Node, generation: i64) -> Result<(), StoreError> {
    let find = |number: usize| async move {
        let manifest = &request.partitions[number].pointer.manifest;
        if manifest.is_empty() {
            return Ok(());
        }
        let name = ManifestName::parse(manifest).ok_or_else(|| StoreError::NotFound("with such a name".to_owned()))?;
        let key = Folder::new(&node.cluster_id, request.topic_id, generation, number as i32).key(name);
        node.tier_store()?.get_range(&key, 0..1).await.map(drop)
    };
    stream::iter(0..request.partitions.len()).map(find).buffered(PARALLEL_CHECKS).try_collect().await
}
