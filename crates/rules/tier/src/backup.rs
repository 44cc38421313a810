//! The backups of the metadata, of the groups' offsets and of the schemas, and the [points](crate::point).
//!
//! The name of a backup has its position in the log that it copies.
//! So the late write of a former writer is never the newest.

use std::collections::BTreeSet;
use std::fmt;

use config::keys::topic::{CLEANUP_POLICY, DELETE_RETENTION_MS, MAX_COMPACTION_LAG_MS, MIN_COMPACTION_LAG_MS};
use config::{BrokerConfig, Scope, TopicConfig};
use metadata::{Delta, Image, ResourceType};
use protocol::messages::{ConfigRecord, MetadataRecord, TierMetadata, TierMetadataRecord, TierSchemas};
use protocol::{EncodeError, Uuid, metadata_record};

/// The backups that stay for each subject. A running restore can have listed the older one.
const KEPT: usize = 2;
/// The name of a user or of a setting alone can fill a string of the protocol.
const OMITTED_BYTES_MAX: usize = 1000;
/// In `TierMetadata::omitted`, the name of a user follows this text.
/// These words are part of the stored format: a restore recognizes the entry by them.
pub const OMITTED_PASSWORD: &str = "the password of user ";
/// In a backup, the settings of this invalid topic name are the cluster's defaults for compaction.
pub const DEFAULTS_TOPIC: &str = "";

/// What a backup contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// A [sealed](crate::seal) `TierMetadata`.
    Metadata,
    /// A sealed `TierGroups`, with the groups of this partition of `__consumer_offsets`.
    Groups(i32),
    /// A sealed `TierSchemas`, with the records of `_schemas`.
    Schemas,
    /// A sealed `TierPoint`.
    Point,
    /// A sealed `TierSchemas`, with the schemas of the points from its number on.
    PointSchemas,
}

/// `metadata.<epoch>.<offset>`, `schemas.<epoch>.<offset>` or `groups-<partition>.<epoch>.<offset>`.
/// A point copies no log, so its name is `point.0.<number of its round>`, and its schemas are in
/// `point-schemas.0.<number of their first round>`. The order is that of the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupName {
    /// The contents.
    pub subject: Subject,
    /// The leader epoch of the copied log. It also rises when a recovery lowers the offset.
    pub epoch: i32,
    /// The end offset of the copied log.
    pub offset: i64,
}

impl BackupName {
    /// Returns the name for the point of a round.
    pub fn of_point(number: i64) -> BackupName {
        BackupName { subject: Subject::Point, epoch: 0, offset: number }
    }

    /// Takes a key or a file name. Returns `None` for any other file, also for an unfinished backup.
    pub fn parse(key: &str) -> Option<BackupName> {
        let mut parts = key.rsplit('/').next()?.splitn(3, '.');
        let subject = match parts.next()? {
            "metadata" => Subject::Metadata,
            "schemas" => Subject::Schemas,
            "point" => Subject::Point,
            "point-schemas" => Subject::PointSchemas,
            other => Subject::Groups(other.strip_prefix("groups-")?.parse().ok()?),
        };
        Some(BackupName { subject, epoch: parts.next()?.parse().ok()?, offset: parts.next()?.parse().ok()? })
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self.subject {
            Subject::Metadata => write!(f, "metadata.{}.{}", self.epoch, self.offset),
            Subject::Schemas => write!(f, "schemas.{}.{}", self.epoch, self.offset),
            Subject::Point => write!(f, "point.{}.{}", self.epoch, self.offset),
            Subject::PointSchemas => write!(f, "point-schemas.{}.{}", self.epoch, self.offset),
            Subject::Groups(partition) => write!(f, "groups-{partition}.{}.{}", self.epoch, self.offset),
        }
    }
}

/// Returns the folder of a cluster's backups, without a trailing slash.
pub fn prefix(cluster_id: &str, tier_id: Uuid) -> String {
    format!("{cluster_id}/backup/{tier_id}")
}

/// Returns the keys of a listing that newer backups replace, including unfinished files. Any broker may delete them.
pub fn garbage(mut keys: Vec<String>) -> Vec<String> {
    let complete = BTreeSet::from_iter(keys.iter().filter_map(|key| BackupName::parse(key)));
    let is_old = |name: BackupName| {
        complete.range(name..).filter(|it| **it != name).nth(KEPT - 1).is_some_and(|it| it.subject == name.subject)
    };
    keys.retain(|key| key.split('#').next().and_then(BackupName::parse).is_some_and(is_old));
    keys
}

/// Whether topics, settings, quotas, ACLs, erasures or the token differ.
/// Leaders and pointers change often, so their backup can wait.
pub fn is_urgent(stored: &Image, image: &Image) -> bool {
    let outline = |image: &Image| {
        let topics =
            Vec::from_iter(image.topics.iter().map(|it| (it.id, it.partition_count(), image.tiers.generation(it.id))));
        let erasures = Vec::from_iter(image.erasures.iter().map(|it| it.request.erasure_id));
        (image.tiers.id_record(), image.security.acl_fingerprint(), topics, erasures)
    };
    outline(stored) != outline(image) || stored.configs != image.configs || stored.quotas != image.quotas
}

/// Whether a backup of the schemas is older than an erasure in their topic, and so can have erased records.
pub fn is_erased_since(image: &Image, schemas: &TierSchemas) -> bool {
    image.erasures.iter().any(|it| it.request.topic_id == schemas.topic_id && it.request.time_ms >= schemas.time_ms)
}

/// Returns the backup of an image. It has no nodes, no credentials and no secret settings.
///
/// # Errors
/// A record does not fit the image's `metadata.version`.
pub fn of_image(image: &Image, config: &BrokerConfig, time_ms: i64) -> Result<TierMetadata, EncodeError> {
    // With a shorter default retention, a new cluster would delete the restored history.
    let defaults = TopicConfig::resolve(config, &Default::default());
    let retention_ms = defaults.retention_ms.unwrap_or(-1);
    let retention_bytes = defaults.retention_bytes.map_or(-1, u64::cast_signed);
    let token = image.tiers.id_record().token;
    let takes_points = crate::point::are_known(image);
    let mut backup = TierMetadata { time_ms, token, takes_points, retention_ms, retention_bytes, ..Default::default() };

    for record in image.records().chain(compaction_defaults(config)) {
        match &record {
            MetadataRecord::RegisterBroker(_) | MetadataRecord::RegisterController(_) => {}
            MetadataRecord::UserScramCredential(it) => backup.omitted.push(format!("{OMITTED_PASSWORD}{}", it.name)),
            MetadataRecord::DelegationToken(_) => backup.omitted.push("delegation tokens".to_owned()),
            MetadataRecord::Config(it) if is_default_minimum(image, it) => {}
            MetadataRecord::Config(it) if is_secret(it) => backup.omitted.push(format!("the setting {}", it.name)),
            _ => {
                let version = image.features.metadata_version().record_version(&record);
                backup.records.push(TierMetadataRecord { value: metadata_record::encode(&record, version)? });
            }
        }
    }

    for text in backup.omitted.iter_mut() {
        text.truncate(text.floor_char_boundary(OMITTED_BYTES_MAX));
    }
    backup.omitted.sort();
    backup.omitted.dedup();
    Ok(backup)
}

/// The image lacks the defaults of a broker's file. With others, a new cluster would expire the keys of a compacted
/// topic, or compact a history.
fn compaction_defaults(config: &BrokerConfig) -> Vec<MetadataRecord> {
    let names = [CLEANUP_POLICY.name, DELETE_RETENTION_MS.name, MAX_COMPACTION_LAG_MS.name, MIN_COMPACTION_LAG_MS.name];
    let defaults = config::describe_topic(config, &Default::default());
    let records = defaults.into_iter().filter(|it| names.contains(&it.name.as_str())).map(|it| ConfigRecord {
        resource_type: ResourceType::TOPIC.0,
        resource_name: DEFAULTS_TOPIC.to_owned(),
        name: it.name,
        value: it.value,
    });
    records.map(MetadataRecord::from).collect()
}

/// The default of a small cluster must not lower `min.insync.replicas` of the cluster that restores it.
fn is_default_minimum(image: &Image, record: &ConfigRecord) -> bool {
    let is_marked = image.configs.get(&metadata::ConfigResource::default_minimum_marker(), &record.name).is_some();
    record.resource_type == ResourceType::BROKER.0 && is_marked
}

/// Only brokers have secret settings, and unknown settings that can be secret.
fn is_secret(record: &ConfigRecord) -> bool {
    record.resource_type == ResourceType::BROKER.0 && config::is_sensitive(Scope::Broker, &record.name)
}

/// The inverse of [`of_image`]. The image also has the settings of [`DEFAULTS_TOPIC`].
///
/// # Errors
/// The reason why a record is unusable.
pub fn image_of(backup: &TierMetadata) -> Result<Image, String> {
    let mut image = Image::default();
    for record in &backup.records {
        let record = metadata_record::decode(&record.value).map_err(|error| error.to_string())?;
        image.apply(&record, &mut Delta::default()).map_err(|error| error.to_string())?;
    }
    Ok(image)
}
