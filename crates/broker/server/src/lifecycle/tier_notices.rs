//! Logs when the cluster begins to use tiered storage, and if this broker lacks the settings for it.

use std::sync::Arc;

use metadata::TIER_VERSION;

use crate::node::Node;

/// Runs until the node stops.
pub(super) async fn log(node: Arc<Node>) {
    let mut published = node.published.clone();
    let mut known = node.published().image.tiers.id();
    loop {
        if let Some(error) = node.missing_tier_store() {
            tracing::error!(%error, "this broker cannot read or upload the records of tiered topics");
        }
        let Ok(seen) = published.wait_for(|committed| committed.image.tiers.id() != known).await else { return };
        known = seen.image.tiers.id();
        if known.is_some() {
            let hint = "Apache Kafka nodes can join only after you disable it: see docs/tiering.md";
            tracing::info!(hint, "the first tiered topic has raised the feature {TIER_VERSION}");
        }
    }
}
