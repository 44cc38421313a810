//! The first records of a cluster.

use config::BrokerConfig;
use config::keys::broker::MIN_INSYNC_REPLICAS;
use metadata::{ELIGIBLE_LEADER_REPLICAS, METADATA_VERSION, MetadataVersion};
use protocol::messages::{BeginTransactionRecord, EndTransactionRecord, MetadataRecord};

use crate::defaults::first_minimum;

/// Returns the first records of a new cluster: the records from formatting, in one transaction if `metadata.version`
/// allows it.
///
/// With eligible leader replicas, `min.insync.replicas` must be the same for all brokers. The value of the properties
/// file therefore becomes a setting of the cluster (KIP-966).
pub fn bootstrap(formatted: Vec<MetadataRecord>, config: &BrokerConfig) -> Vec<MetadataRecord> {
    if formatted.iter().any(precedes_transactions) {
        return formatted;
    }

    let elr = |record: &MetadataRecord| {
        matches!(record, MetadataRecord::FeatureLevel(level)
            if level.name == ELIGIBLE_LEADER_REPLICAS && level.feature_level > 0)
    };
    let setting = if formatted.iter().any(elr) { first_minimum(config) } else { Vec::new() };
    let begin = BeginTransactionRecord { name: Some("Bootstrap records".to_owned()) };
    std::iter::once(begin.into()).chain(formatted).chain(setting).chain([EndTransactionRecord {}.into()]).collect()
}

fn precedes_transactions(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::FeatureLevel(level)
        if level.name == METADATA_VERSION && !MetadataVersion(level.feature_level).has_transactions())
}

/// The value of `min.insync.replicas` in the properties file.
pub(crate) fn min_insync_replicas_of_the_file(config: &BrokerConfig) -> String {
    config.values().file.text(MIN_INSYNC_REPLICAS).unwrap_or("1").to_owned()
}
