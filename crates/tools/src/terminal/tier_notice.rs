//! Tells the operator that a change of a topic has raised the feature of tiered storage, or has left a copy.

use client::Cluster;
use config::keys::topic::REMOTE_STORAGE_ENABLE;
use metadata::TIER_VERSION;

/// Whether these settings of a topic would raise the feature. Sends a request only if they enable tiering.
pub(crate) async fn is_first<'a>(cluster: &mut Cluster, mut configs: impl Iterator<Item = (&'a str, &'a str)>) -> bool {
    let enables_tiering =
        configs.any(|(name, value)| name == REMOTE_STORAGE_ENABLE.name && value.trim().eq_ignore_ascii_case("true"));
    enables_tiering && !is_raised(cluster).await
}

/// Prints the notice after the change. Apache Kafka has tiered topics without the feature.
pub(crate) async fn print(cluster: &mut Cluster, was_first: bool) {
    if was_first && is_raised(cluster).await {
        super::failure::say(format_args!(
            "This first tiered topic has raised the feature {TIER_VERSION}. Apache Kafka nodes can join only after you disable \
             it: see docs/how-to/operate/backup.md#return-to-apache-kafka"
        ));
    }
}

/// Prints the notice after the deletion of a topic whose copy stays. `flags` connect the printed commands.
pub(crate) fn print_kept(topic: &str, deadline_ms: i64, flags: &str) {
    let deadline = client::erasure::utc(deadline_ms).unwrap_or_else(|| "you purge it".to_owned());
    super::failure::say_text(format_args!(
        "The store keeps a copy of topic {topic} until {deadline}.\n  \
         To bring it back: yeoul backup restore{flags} --topic {topic}\n  \
         To purge all copies with this name, start with: yeoul backup purge{flags} --topic {topic}"
    ));
}

async fn is_raised(cluster: &mut Cluster) -> bool {
    let features = cluster.describe_features().await.unwrap_or_default().features;
    features.iter().any(|feature| feature.name == TIER_VERSION && feature.level > 0)
}
