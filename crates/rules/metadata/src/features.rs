//! The finalized features of the cluster (KIP-584).

use protocol::messages::{FeatureLevelRecord, MetadataRecord};
use rpds::RedBlackTreeMapSync;

use crate::{KRAFT_VERSION, TAKEOVER_VERSION};

/// The feature that determines which metadata records may be written.
pub const METADATA_VERSION: &str = "metadata.version";
/// The feature that enables eligible leader replicas (KIP-966).
pub const ELIGIBLE_LEADER_REPLICAS: &str = "eligible.leader.replicas.version";

/// A level of `metadata.version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MetadataVersion(pub i16);

impl MetadataVersion {
    /// 3.3-IV3, the first version for KRaft clusters.
    pub const MINIMUM: MetadataVersion = MetadataVersion(7);
    /// The newest version that may be written: 4.4-IV2, as in Apache Kafka 4.4.
    pub const LATEST: MetadataVersion = MetadataVersion(33);

    const V3_4_IV0: MetadataVersion = MetadataVersion(8);
    const V3_5_IV2: MetadataVersion = MetadataVersion(11);
    const V3_6_IV0: MetadataVersion = MetadataVersion(12);
    const V3_6_IV1: MetadataVersion = MetadataVersion(13);
    const V3_6_IV2: MetadataVersion = MetadataVersion(14);
    const V3_7_IV0: MetadataVersion = MetadataVersion(15);
    const V3_7_IV2: MetadataVersion = MetadataVersion(17);
    const V4_3_IV0: MetadataVersion = MetadataVersion(30);
    const V4_4_IV1: MetadataVersion = MetadataVersion(32);
    const V4_4_IV2: MetadataVersion = MetadataVersion(33);
    pub(crate) const V4_0_IV1: MetadataVersion = MetadataVersion(23);

    /// Returns the name of the level, for 3.3-IV3 and later.
    pub fn name(self) -> Option<&'static str> {
        let index = self.0.checked_sub(MetadataVersion::MINIMUM.0)?;
        usize::try_from(index).ok().and_then(|index| NAMES.get(index)).copied()
    }

    /// Parses the name of a level. A release such as `4.3` stands for its last level.
    pub fn parse(name: &str) -> Option<MetadataVersion> {
        let of_release = |known: &str| known.strip_prefix(name).is_some_and(|rest| rest.starts_with("-IV"));
        let index = NAMES.iter().rposition(|known| *known == name || of_release(known))?;
        Some(MetadataVersion(MetadataVersion::MINIMUM.0 + i16::try_from(index).ok()?))
    }

    /// Whether brokers expect a new leader epoch when a replica leaves the in-sync replicas (KAFKA-15021).
    pub fn needs_leader_epoch_for_smaller_isr(self) -> bool {
        self < MetadataVersion::V3_6_IV0
    }

    /// Whether the metadata may contain SCRAM credentials (KIP-900).
    pub fn has_scram(self) -> bool {
        self >= MetadataVersion::V3_5_IV2
    }

    /// Whether the metadata log may contain transactions (KIP-868).
    pub fn has_transactions(self) -> bool {
        self >= MetadataVersion::V3_6_IV1
    }

    /// Whether the metadata may contain delegation tokens.
    pub fn has_delegation_tokens(self) -> bool {
        self >= MetadataVersion::V3_6_IV2
    }

    /// Whether controllers register (KIP-919).
    pub fn has_controller_registrations(self) -> bool {
        self >= MetadataVersion::V3_7_IV0
    }

    /// Whether an operator can remove the registration of a controller.
    pub fn can_unregister_controllers(self) -> bool {
        self >= MetadataVersion::V4_4_IV2
    }

    /// Whether partition records contain the log directories of the replicas (KIP-858).
    pub fn has_directories(self) -> bool {
        self >= MetadataVersion::V3_7_IV2
    }

    /// Whether partition records may contain eligible leader replicas (KIP-966).
    pub fn has_elr(self) -> bool {
        self >= MetadataVersion::V4_0_IV1
    }

    /// Whether broker registrations may contain cordoned log directories (KIP-1066).
    pub fn has_cordoned_directories(self) -> bool {
        self >= MetadataVersion::V4_3_IV0
    }

    /// Whether the host of an ACL may be a CIDR range (KIP-1276).
    pub fn has_acl_ranges(self) -> bool {
        self >= MetadataVersion::V4_4_IV1
    }

    /// Whether a level after `older`, up to this one, added metadata that older levels do not support.
    pub fn changed_metadata_since(self, older: MetadataVersion) -> bool {
        METADATA_CHANGES.iter().any(|level| (older.0 + 1..=self.0).contains(level))
    }

    /// Returns the version in which to write a record, so that all nodes at this level can read it.
    pub fn record_version(self, record: &MetadataRecord) -> i16 {
        match record {
            MetadataRecord::RegisterBroker(_) => self.register_broker_version(),
            MetadataRecord::Partition(_) | MetadataRecord::PartitionChange(_) => {
                i16::from(self.has_directories()) + i16::from(self.has_elr())
            }
            MetadataRecord::BrokerRegistrationChange(change) => {
                if change.cordoned_log_dirs.is_some() {
                    3
                } else if change.log_dirs.is_empty() {
                    i16::from(change.in_controlled_shutdown != 0)
                } else {
                    2
                }
            }
            _ => 0,
        }
    }

    fn register_broker_version(self) -> i16 {
        let since =
            [MetadataVersion::MINIMUM, MetadataVersion::V3_4_IV0, MetadataVersion::V3_7_IV2, MetadataVersion::V4_3_IV0];
        since.iter().filter(|since| self >= **since).count() as i16
    }
}

/// Levels that changed the metadata format, from Kafka's table.
const METADATA_CHANGES: [i16; 11] = [7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

const NAMES: [&str; 27] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0", "3.7-IV1",
    "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0",
    "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2",
];

/// The finalized feature levels of the cluster. Features at level 0 are not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features {
    levels: RedBlackTreeMapSync<String, i16>,
}

impl Features {
    /// Returns the level of a feature; 0 if it is disabled.
    pub fn level(&self, name: &str) -> i16 {
        self.levels.get(name).copied().unwrap_or(0)
    }

    /// Returns the level of `metadata.version`, or [`MetadataVersion::MINIMUM`] if there is no record for it yet.
    pub fn metadata_version(&self) -> MetadataVersion {
        self.levels.get(METADATA_VERSION).map_or(MetadataVersion::MINIMUM, |level| MetadataVersion(*level))
    }

    /// Whether eligible leader replicas are enabled.
    pub fn elr_enabled(&self) -> bool {
        self.level(ELIGIBLE_LEADER_REPLICAS) >= 1
    }

    /// Whether one of two machines has taken over, and the other has not returned yet.
    /// Each `min.insync.replicas` then counts as 1.
    pub fn is_taken_over(&self) -> bool {
        self.level(TAKEOVER_VERSION) >= 1
    }

    /// Returns all enabled features and their levels, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i16)> {
        self.levels.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// Older releases of Apache Kafka wrote a record for `kraft.version`, although only the quorum knows that level
    /// (KAFKA-18979).
    pub(crate) fn apply(&mut self, record: &FeatureLevelRecord) {
        if record.name == KRAFT_VERSION || (record.feature_level == 0 && record.name != METADATA_VERSION) {
            self.levels.remove_mut(&record.name);
        } else {
            self.levels.insert_mut(record.name.clone(), record.feature_level);
        }
    }

    /// Writes `metadata.version` first, because it determines how to read the other records.
    pub(crate) fn write(&self, records: &mut Vec<MetadataRecord>) {
        let record = |name: &String, level: &i16| {
            MetadataRecord::from(FeatureLevelRecord { name: name.clone(), feature_level: *level })
        };
        records.extend(self.levels.get_key_value(METADATA_VERSION).map(|(name, level)| record(name, level)));
        let others = self.levels.iter().filter(|(name, _)| *name != METADATA_VERSION);
        records.extend(others.map(|(name, level)| record(name, level)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_for_the_kraft_version_is_ignored() {
        let mut features = Features::default();
        features.apply(&FeatureLevelRecord { name: KRAFT_VERSION.to_owned(), feature_level: 1 });
        assert_eq!(features, Features::default());
    }

    #[test]
    fn levels_have_kafkas_names() {
        assert_eq!(MetadataVersion::LATEST.name(), Some("4.4-IV2"));
        assert_eq!(MetadataVersion(17).name(), Some("3.7-IV2"));
        assert_eq!(MetadataVersion::parse("4.0-IV1"), Some(MetadataVersion(23)));
        assert_eq!(MetadataVersion::parse("3.7"), Some(MetadataVersion(19)));
        assert_eq!(MetadataVersion::parse("4.3"), Some(MetadataVersion(30)));
        assert_eq!(MetadataVersion::parse("4.4"), Some(MetadataVersion::LATEST));
        for name in ["", "3", "4.", "3.2", "4.5", "4.3-IV"] {
            assert_eq!(MetadataVersion::parse(name), None, "{name}");
        }
        for level in [i16::MIN, 0, 6, 34, i16::MAX] {
            assert_eq!(MetadataVersion(level).name(), None);
        }
    }
}
