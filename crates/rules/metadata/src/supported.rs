//! The features that Yeoul supports, and the default levels of a new cluster.

use protocol::messages::{FeatureLevelRecord, MetadataRecord};

use crate::{ApplyError, ELIGIBLE_LEADER_REPLICAS, METADATA_VERSION, MetadataVersion};

/// A feature: its newest level, and pairs of a `metadata.version` and the default level since then.
struct Feature {
    name: &'static str,
    level_max: i16,
    default_since: &'static [(i16, i16)],
}

/// All features except `metadata.version`, in Kafka's order.
const FEATURES: [Feature; 5] = [
    Feature { name: ELIGIBLE_LEADER_REPLICAS, level_max: 1, default_since: &[(26, 1)] },
    Feature { name: "group.version", level_max: 1, default_since: &[(22, 1)] },
    Feature { name: "share.version", level_max: 2, default_since: &[(28, 1), (31, 2)] },
    Feature { name: "streams.version", level_max: 1, default_since: &[(29, 1)] },
    Feature { name: "transaction.version", level_max: 2, default_since: &[(24, 2)] },
];

/// The version of the Raft protocol (KIP-853). It is not in the metadata records, because the voters store it
/// themselves.
pub const KRAFT_VERSION: &str = "kraft.version";
/// 3.9-IV0, the first version that supports changing the voters (KIP-853).
const DYNAMIC_VOTERS_SINCE: MetadataVersion = MetadataVersion(21);

/// Returns the feature records for a new cluster of this version, as `kafka-storage format` writes them.
pub fn bootstrap_features(version: MetadataVersion) -> Vec<MetadataRecord> {
    let record = |name: &str, feature_level: i16| {
        MetadataRecord::from(FeatureLevelRecord { name: name.to_owned(), feature_level })
    };
    let first = record(METADATA_VERSION, version.0);
    let others = default_levels(version).filter(|(name, level)| *name != KRAFT_VERSION && *level > 0);
    std::iter::once(first).chain(others.map(|(name, level)| record(name, level))).collect()
}

/// Returns the default levels of a version in any order, without `metadata.version`, as in
/// `kafka-storage version-mapping`.
pub fn default_levels(version: MetadataVersion) -> impl Iterator<Item = (&'static str, i16)> {
    let kraft = (KRAFT_VERSION, i16::from(version >= DYNAMIC_VOTERS_SINCE));
    let level = move |feature: &Feature| {
        let reached = feature.default_since.iter().rfind(|(since, _)| version.0 >= *since);
        (feature.name, reached.map_or(0, |(_, level)| *level))
    };
    std::iter::once(kraft).chain(FEATURES.iter().map(level))
}

/// Returns the `metadata.version` that a feature level requires, if any.
pub fn needed_metadata_version(feature: &str, level: i16) -> Option<MetadataVersion> {
    (feature == ELIGIBLE_LEADER_REPLICAS && level > 0).then_some(MetadataVersion::V4_0_IV1)
}

const OWN_LEVELS: [(&str, i16, i16); 2] =
    [(KRAFT_VERSION, 0, 1), (METADATA_VERSION, MetadataVersion::MINIMUM.0, MetadataVersion::LATEST.0)];

/// Level 1 while the cluster has a witness, and [`ZONES_LEVEL`] while it has several.
pub const WITNESS_VERSION: &str = "yeoul.witness.version";
/// A node that supports this level of [`WITNESS_VERSION`] counts copies by zone, and knows several witnesses.
pub const ZONES_LEVEL: i16 = 2;
/// Level 1 from a takeover until the other machine has returned.
pub const TAKEOVER_VERSION: &str = "yeoul.takeover.version";
/// Level 1 from the first erasure until an operator lowers it.
pub const ERASURE_VERSION: &str = "yeoul.erasure.version";
/// Level 1 from the first tiered topic, and level 2 from the first backup, until an operator lowers it.
pub const TIER_VERSION: &str = "yeoul.tier.version";
/// Level 1 from the first topic with puts, and level 2 for their [ledger](protocol::ledger), until an operator
/// lowers it.
pub const PUT_VERSION: &str = "yeoul.put.version";
/// Level 1 from the first view until an operator lowers it.
pub const VIEW_VERSION: &str = "yeoul.view.version";
/// A broker registers this feature if it has a store for tiered topics. Its level stays 0.
pub const TIER_STORE: &str = "yeoul.tier.store";
/// A broker registers this feature if it answers the rounds for restore points. Its level stays 0.
pub const RESTORE_POINTS: &str = "yeoul.points";
/// A broker registers this feature if one of its log directories ignores the case of names. Its level stays 0.
pub const IGNORES_CASE: &str = "yeoul.ignores.case";
/// The controller adds a feature with this prefix and a broker epoch to the registration after a clean restart. The
/// broker has acknowledged nothing after that epoch, so the image drops the feature when the broker is unfenced.
/// Its level stays 0.
pub const CLEAN_SINCE: &str = "yeoul.clean.since.";
/// The features with metadata records that Apache Kafka cannot read, or would not obey.
pub const RECORD_FEATURES: [&str; 4] = [ERASURE_VERSION, TIER_VERSION, PUT_VERSION, VIEW_VERSION];

/// Adds Yeoul's own features to [`readable_features`]. Only the controller raises their levels. A witness needs level 1
/// of its feature, and the controller recognizes it by that.
pub fn registered_features(is_witness: bool) -> impl Iterator<Item = (&'static str, i16, i16)> {
    readable_features().chain([
        (WITNESS_VERSION, is_witness.into(), ZONES_LEVEL),
        (TAKEOVER_VERSION, 0, 1),
        (ERASURE_VERSION, 0, 1),
        (TIER_VERSION, 0, 2),
        (PUT_VERSION, 0, protocol::ledger::LEVEL),
        (VIEW_VERSION, 0, 1),
    ])
}

/// Whether a feature in a broker registration shows that the node is a witness.
pub fn marks_witness(feature: &str, level_min: i16) -> bool {
    feature == WITNESS_VERSION && level_min > 0
}

/// Returns Kafka's features that Yeoul supports: name, lowest and highest level.
pub fn readable_features() -> impl Iterator<Item = (&'static str, i16, i16)> {
    OWN_LEVELS.into_iter().chain(FEATURES.iter().map(|feature| (feature.name, 0, feature.level_max)))
}

/// Checks that Yeoul can read metadata with this feature level. With a higher level, records can contain unknown
/// fields, which the next snapshot would lose.
///
/// # Errors
/// [`ApplyError::UnsupportedLevel`] outside of the readable levels. An unknown feature is readable only at level 0.
pub fn check_readable(feature: &str, level: i16) -> Result<(), ApplyError> {
    let known = registered_features(false).find(|(name, ..)| *name == feature);
    let (min, max) = known.map_or((0, 0), |(_, min, max)| (min, max));
    let unsupported = || ApplyError::UnsupportedLevel { feature: feature.to_owned(), level, min, max };
    if (min..=max).contains(&level) { Ok(()) } else { Err(unsupported()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(version: i16) -> Vec<i16> {
        let level = |record| match record {
            MetadataRecord::FeatureLevel(record) => record.feature_level,
            other => panic!("{other:?} is not a feature level"),
        };
        bootstrap_features(MetadataVersion(version)).into_iter().map(level).collect()
    }

    #[test]
    fn every_version_has_default_levels_for_all_features() {
        let of = |version| default_levels(MetadataVersion(version)).map(|(_, level)| level).collect::<Vec<_>>();
        assert_eq!(of(7), [0, 0, 0, 0, 0, 0]);
        assert_eq!(of(21), [1, 0, 0, 0, 0, 0]);
        assert_eq!(of(30), [1, 1, 1, 1, 1, 2]);
        assert_eq!(of(33), [1, 1, 1, 2, 1, 2]);
        assert_eq!(needed_metadata_version(ELIGIBLE_LEADER_REPLICAS, 1), MetadataVersion::parse("4.0-IV1"));
        assert_eq!(needed_metadata_version("group.version", 1), None);
    }

    #[test]
    fn a_new_cluster_has_the_default_levels_of_its_version() {
        // From `kafka-storage version-mapping` for 3.9, 4.0, 4.1, 4.2, 4.3 and 4.4.
        assert_eq!(levels(21), [21]);
        assert_eq!(levels(25), [25, 1, 2]);
        assert_eq!(levels(27), [27, 1, 1, 2]);
        assert_eq!(levels(29), [29, 1, 1, 1, 1, 2]);
        assert_eq!(levels(30), [30, 1, 1, 1, 1, 2]);
        assert_eq!(levels(33), [33, 1, 1, 2, 1, 2]);
    }

    #[test]
    fn metadata_with_an_unknown_feature_or_level_cannot_be_read() {
        let check = |feature, level| check_readable(feature, level).map_err(|error| error.to_string());
        assert_eq!(
            (check(METADATA_VERSION, 33), check("share.version", 2), check("no.such", 0)),
            (Ok(()), Ok(()), Ok(()))
        );
        let error = "metadata.version has level 34, but Yeoul supports levels 7 to 33";
        assert_eq!(check(METADATA_VERSION, 34), Err(error.to_owned()));
        assert!(check(METADATA_VERSION, 6).is_err() && check("no.such", 1).is_err());
    }
}
