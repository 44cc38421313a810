//! The subscriptions in the metadata.

use std::collections::BTreeMap;

use config::{ClientAttribute, ClientMetricsConfig, Overrides, PUSH_INTERVAL_DEFAULT_MS};
use metadata::ResourceType;
use quorum::CommittedImage;

use crate::node::overrides_in;

/// All subscriptions, and a version that increases when one changes.
#[derive(Default)]
pub(super) struct Subscriptions {
    /// The offset of the last metadata image that was applied.
    applied_offset: i64,
    settings: BTreeMap<String, Overrides>,
    parsed: Vec<ClientMetricsConfig>,
    version: u64,
}

/// The combination of all subscriptions that match a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MergedSubscription {
    /// Sorted, without duplicates. `*` is the only entry if present.
    pub(super) metrics: Vec<String>,
    pub(super) push_interval_ms: i32,
}

impl Subscriptions {
    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// Applies changes in the metadata.
    pub(super) fn follow(&mut self, committed: &CommittedImage) {
        if committed.offset == self.applied_offset {
            return;
        }
        self.applied_offset = committed.offset;
        let resources = committed.image.configs.of_type(ResourceType::CLIENT_METRICS);
        let settings: BTreeMap<String, Overrides> =
            resources.map(|resource| (resource.name.clone(), overrides_in(committed, resource))).collect();
        if settings != self.settings {
            self.parsed = settings.iter().filter_map(|(name, overrides)| parse(name, overrides)).collect();
            self.settings = settings;
            self.version += 1;
        }
    }

    /// Returns the combined subscription for a client.
    pub(super) fn of<'a>(&self, attribute: impl Fn(ClientAttribute) -> &'a str) -> MergedSubscription {
        let matching: Vec<&ClientMetricsConfig> =
            self.parsed.iter().filter(|subscription| subscription.matches(&attribute)).collect();
        let mut metrics: Vec<String> =
            matching.iter().flat_map(|subscription| subscription.metrics.iter().cloned()).collect();
        metrics.sort_unstable();
        metrics.dedup();
        if metrics.iter().any(|prefix| prefix == "*") {
            metrics = vec!["*".to_owned()];
        }
        let intervals = matching.iter().map(|subscription| subscription.push_interval_ms);
        MergedSubscription { metrics, push_interval_ms: intervals.fold(PUSH_INTERVAL_DEFAULT_MS, i32::min) }
    }
}

/// Another version may have written an invalid subscription. It matches no client.
fn parse(name: &str, overrides: &Overrides) -> Option<ClientMetricsConfig> {
    let parsed = ClientMetricsConfig::resolve(overrides);
    if let Err(fault) = &parsed {
        tracing::warn!(subscription = name, ?fault, "the broker ignores an invalid subscription to client metrics");
    }
    parsed.ok()
}
