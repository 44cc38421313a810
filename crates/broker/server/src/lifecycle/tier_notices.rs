//! Logs when the cluster begins to use tiered storage, and if this broker lacks the settings for it.

use std::sync::Arc;

use metadata::TIER_VERSION;

use crate::node::Node;

/// Runs until the node stops.
pub(super) async fn log(node: Arc<Node>) {
    let mut published = node.published.clone();
    let mut known = node.published().image.tiers.id();
    if let Some(reason) = controller::obstacle_to_backup(&node.published().image, &node.config()) {
        tracing::warn!(reason, "the backup is off, although the settings of this node have `yeoul.backup.enable=true`");
    }

    loop {
        if let Some(error) = node.missing_tier_store() {
            tracing::error!(%error, "this broker cannot read or upload the records of tiered topics");
        }
        let Ok(seen) = published.wait_for(|committed| committed.image.tiers.id() != known).await else { return };
        known = seen.image.tiers.id();
        if known.is_some() {
            let hint = "Apache Kafka nodes can join only after you disable it: see docs/how-to/operate/backup.md#return-to-apache-kafka";
            let cause =
                if seen.image.features.level(TIER_VERSION) > 1 { "the backup" } else { "the first tiered topic" };
            tracing::info!(hint, "{cause} has raised the feature {TIER_VERSION}");
        }
    }
}
