//! The configuration of a topic: its settings and the broker's defaults.

mod tier;

pub use tier::TopicTier;

use crate::BrokerConfig;
use crate::keys::topic::*;
use crate::keys::{Key, OfTopic, ValueType, effective};
use crate::layers::{Layers, Overrides};
use crate::setting::{Scope, Setting, setting};
use crate::table_columns::Declaration;
use crate::throttled_replicas::ThrottledReplicas;
use crate::value::parse;

/// The effective settings of a topic. Sizes are in bytes, times in milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    /// `cleanup.policy`. With neither flag, records are never removed.
    pub cleanup_policy: CleanupPolicy,
    /// `compression.type`.
    pub compression_type: CompressionType,
    /// `compression.gzip.level`; -1 for the codec's default.
    pub compression_gzip_level: i32,
    /// `compression.lz4.level`.
    pub compression_lz4_level: i32,
    /// `compression.zstd.level`.
    pub compression_zstd_level: i32,
    /// `delete.retention.ms`: time for which tombstones are kept.
    pub delete_retention_ms: i64,
    /// `file.delete.delay.ms`.
    pub file_delete_delay_ms: i64,
    /// `flush.ms`.
    pub flush_ms: i64,
    /// `follower.replication.throttled.replicas`.
    pub follower_throttled_replicas: ThrottledReplicas,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u32,
    /// `leader.replication.throttled.replicas`.
    pub leader_throttled_replicas: ThrottledReplicas,
    /// `max.compaction.lag.ms`.
    pub max_compaction_lag_ms: i64,
    /// `max.message.bytes`: size of a batch after compression.
    pub max_message_bytes: u32,
    /// `message.timestamp.after.max.ms`.
    pub message_timestamp_after_max_ms: i64,
    /// `message.timestamp.before.max.ms`.
    pub message_timestamp_before_max_ms: i64,
    /// `message.timestamp.type`.
    pub message_timestamp_type: TimestampType,
    /// `min.cleanable.dirty.ratio`.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`.
    pub min_compaction_lag_ms: i64,
    /// `min.insync.replicas`.
    pub min_insync_replicas: i32,
    /// `retention.bytes` of a partition; `None` for no limit. A topic with lookups has none: a full partition would
    /// delete a key's tombstone, while another partition keeps an older value.
    pub retention_bytes: Option<u64>,
    /// `retention.ms`; `None` for no limit. A topic with lookups has [its own](own_retention_ms), or none.
    pub retention_ms: Option<i64>,
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// `segment.index.bytes`.
    pub segment_index_bytes: u32,
    /// `segment.jitter.ms`.
    pub segment_jitter_ms: i64,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `yeoul.acks.flush`: whether records are flushed before they are acknowledged.
    pub acks_flush: bool,
    /// `yeoul.get.enable`.
    pub has_lookups: bool,
    /// `yeoul.put.enable`.
    pub has_puts: bool,
    /// Whether `yeoul.view.query` has a text.
    pub is_view: bool,
    /// `yeoul.view.age.max.ms`.
    pub view_age_max_ms: i64,
    /// `yeoul.put.id.retention.ms`.
    pub put_id_retention_ms: i64,
    /// `yeoul.get.expired.ms`, since 1970. A former retention can have deleted the records before it.
    pub expired_ms: i64,
    /// `yeoul.growth.compacted.ms`, since 1970. `None` unless the topic has grown while it was compacted.
    pub grown_ms: Option<i64>,
    /// `yeoul.retention.arrival.enable`.
    pub counts_arrival: bool,
    /// The settings that apply while the topic is tiered.
    pub tier: TopicTier,
    /// `yeoul.key.schema.validation`, `confluent.key.schema.validation`, `confluent.key.subject.name.strategy`:
    /// the subjects whose schema ids a key may have. `None` without validation.
    pub key_validation: Option<SubjectStrategy>,
    /// `yeoul.value.schema.validation`, `confluent.value.schema.validation`, `confluent.value.subject.name.strategy`:
    /// the subjects whose schema ids a value may have. `None` without validation.
    pub value_validation: Option<SubjectStrategy>,
}

/// How the producers of a topic name their subjects in the schema registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectStrategy {
    /// `TOPIC-key` and `TOPIC-value`.
    Topic,
    /// `TOPIC-` and the name of the record's type.
    TopicRecord,
    /// The name of the record's type.
    Record,
}

/// How old records are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// By age and size.
    pub delete: bool,
    /// By key.
    pub compact: bool,
}

/// The compression of stored batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompressionType {
    /// The producer's compression.
    Producer,
    /// Always this codec; `None` stores batches uncompressed.
    Always(protocol::compression::Compression),
}

/// The source of record timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer's clock.
    CreateTime,
    /// The broker's clock.
    LogAppendTime,
}

impl TopicConfig {
    /// Combines the topic's settings with the broker's defaults. Invalid values are ignored, so that the broker can use
    /// a metadata log that another version wrote.
    pub fn resolve(broker: &BrokerConfig, overrides: &Overrides) -> TopicConfig {
        let topic = Resolver { layers: broker.values(), overrides };
        let has_lookups = topic.get(YEOUL_GET_ENABLE);
        let retention_ms =
            if has_lookups { own_retention_ms(overrides) } else { Some(topic.get(RETENTION_MS)).filter(|ms| *ms >= 0) };

        TopicConfig {
            cleanup_policy: topic.cleanup_policy(),
            compression_type: topic.compression_type(),
            compression_gzip_level: topic.get(COMPRESSION_GZIP_LEVEL),
            compression_lz4_level: topic.get(COMPRESSION_LZ4_LEVEL),
            compression_zstd_level: topic.get(COMPRESSION_ZSTD_LEVEL),
            delete_retention_ms: topic.get(DELETE_RETENTION_MS),
            file_delete_delay_ms: topic.get(FILE_DELETE_DELAY_MS),
            flush_ms: topic.get(FLUSH_MS),
            follower_throttled_replicas: topic.replicas(FOLLOWER_REPLICATION_THROTTLED_REPLICAS),
            index_interval_bytes: topic.size(INDEX_INTERVAL_BYTES),
            leader_throttled_replicas: topic.replicas(LEADER_REPLICATION_THROTTLED_REPLICAS),
            max_compaction_lag_ms: topic.get(MAX_COMPACTION_LAG_MS),
            max_message_bytes: topic.size(MAX_MESSAGE_BYTES),
            message_timestamp_after_max_ms: topic.get(MESSAGE_TIMESTAMP_AFTER_MAX_MS),
            message_timestamp_before_max_ms: topic.get(MESSAGE_TIMESTAMP_BEFORE_MAX_MS),
            message_timestamp_type: topic.timestamp_type(),
            min_cleanable_dirty_ratio: topic.get(MIN_CLEANABLE_DIRTY_RATIO),
            min_compaction_lag_ms: topic.get(MIN_COMPACTION_LAG_MS),
            min_insync_replicas: topic.get(MIN_INSYNC_REPLICAS),
            retention_bytes: if has_lookups { None } else { u64::try_from(topic.get(RETENTION_BYTES)).ok() },
            retention_ms,
            segment_bytes: topic.size(SEGMENT_BYTES),
            segment_index_bytes: topic.size(SEGMENT_INDEX_BYTES),
            segment_jitter_ms: topic.get(SEGMENT_JITTER_MS),
            segment_ms: topic.get(SEGMENT_MS),
            acks_flush: topic.get(YEOUL_ACKS_FLUSH),
            has_lookups,
            has_puts: topic.get(YEOUL_PUT_ENABLE),
            is_view: is_view(overrides),
            view_age_max_ms: topic.get(YEOUL_VIEW_AGE_MAX_MS),
            put_id_retention_ms: topic.get(YEOUL_PUT_ID_RETENTION_MS),
            expired_ms: topic.get(YEOUL_GET_EXPIRED_MS),
            grown_ms: Some(topic.get(YEOUL_GROWTH_COMPACTED_MS)).filter(|ms| *ms > 0),
            counts_arrival: topic.get(YEOUL_RETENTION_ARRIVAL_ENABLE),
            tier: TopicTier::read(&topic),
            key_validation: topic.validation(
                YEOUL_KEY_SCHEMA_VALIDATION,
                CONFLUENT_KEY_SCHEMA_VALIDATION,
                CONFLUENT_KEY_SUBJECT_NAME_STRATEGY,
            ),
            value_validation: topic.validation(
                YEOUL_VALUE_SCHEMA_VALIDATION,
                CONFLUENT_VALUE_SCHEMA_VALIDATION,
                CONFLUENT_VALUE_SUBJECT_NAME_STRATEGY,
            ),
        }
    }

    /// Whether records expire by their age or by the size of the log.
    pub fn has_retention(&self) -> bool {
        self.cleanup_policy.delete && (self.retention_ms.is_some() || self.retention_bytes.is_some())
    }
}

/// Whether these settings of a topic are those of a view.
pub fn is_view(overrides: &Overrides) -> bool {
    overrides.get(YEOUL_VIEW_QUERY.name).is_some_and(|query| !query.trim().is_empty())
}

/// Checks one topic setting. The error is Kafka's message for INVALID_CONFIG.
pub fn validate_topic_config(name: &str, value: &str) -> Result<(), String> {
    let row = setting(Scope::Topic, name).ok_or_else(|| format!("Unknown topic config name: {name}"))?;
    parse(row, value)?;
    if name == YEOUL_TABLE_COLUMNS.name {
        Declaration::parse_list(value)?;
    }
    Ok(())
}

/// Checks the settings of a topic: each with [`validate_topic_config`], then in combination with the others and the
/// broker's settings.
pub fn validate_topic_configs(broker: &BrokerConfig, overrides: &Overrides) -> Result<(), String> {
    for (name, value) in overrides.iter() {
        validate_topic_config(name, value)?;
    }

    let topic = Resolver { layers: broker.values(), overrides };
    let least = topic.get(MIN_COMPACTION_LAG_MS);
    let most = topic.get(MAX_COMPACTION_LAG_MS);
    if !overrides.is_empty() && least > most {
        return Err(format!(
            "conflict topic config setting min.compaction.lag.ms ({least}) > max.compaction.lag.ms ({most})"
        ));
    }
    if topic.get(YEOUL_PUT_ENABLE) {
        validate_puts(broker, &topic)?;
    }
    if topic.get(YEOUL_GET_ENABLE) && !topic.cleanup_policy().compact {
        return Err("yeoul.get.enable=true needs cleanup.policy=compact, and no remote.storage.enable. Compaction \
                    deletes the older records of each key. To keep them, write the current values to a second topic."
            .to_owned());
    }
    if is_view(overrides)
        && (!topic.get(YEOUL_GET_ENABLE) || topic.get(YEOUL_PUT_ENABLE) || own_retention_ms(overrides).is_some())
    {
        return Err("A view must have yeoul.get.enable=true and retention.ms=-1, and no yeoul.put.enable.".to_owned());
    }
    if topic.get(YEOUL_TABLE_MODE) == "upsert" {
        validate_upsert_table(
            topic.get(YEOUL_TABLE_PARTITION_BY) != "none",
            topic.get(YEOUL_TABLE_MAINTENANCE) == "external",
        )?;
    }

    if topic.get(REMOTE_STORAGE_ENABLE) {
        tier::validate(&topic)?;
    }
    Ok(())
}

/// Refuses the settings with which a topic with puts would lose values, or get records from other writers.
fn validate_puts(broker: &BrokerConfig, topic: &Resolver<'_>) -> Result<(), String> {
    let settings = TopicConfig::resolve(broker, topic.overrides);
    let CleanupPolicy { compact, delete } = settings.cleanup_policy;

    // The controller sees no change of a default in a broker's file.
    let requirement = if !topic.overrides.contains_key(CLEANUP_POLICY.name) || !compact || delete {
        "one partition, yeoul.get.enable=true, and its own cleanup.policy=compact, without delete and without \
         remote.storage.enable"
    } else if !settings.has_lookups {
        "yeoul.get.enable=true"
    } else if settings.key_validation.or(settings.value_validation).is_some() {
        "no schema validation, because puts write plain text"
    } else if topic.get(ERRORS_DEADLETTERQUEUE_GROUP_ENABLE) {
        "no errors.deadletterqueue.group.enable, because only puts may write to it"
    } else {
        return Ok(());
    };
    Err(format!("A topic with yeoul.put.enable=true must have {requirement}."))
}

/// Refuses the settings that only an append table can have.
pub fn validate_upsert_table(is_partitioned: bool, has_external_maintenance: bool) -> Result<(), String> {
    let conflict = if is_partitioned {
        "yeoul.table.partition.by, because each update would move a row to another partition"
    } else if has_external_maintenance {
        "yeoul.table.maintenance=external, because the lake must know the file of each row"
    } else {
        return Ok(());
    };
    Err(format!("yeoul.table.mode=upsert does not work with {conflict}. Remove one of the two settings."))
}

/// Returns the age at which a topic's records expire by its own `cleanup.policy` and `retention.ms`, without defaults.
///
/// Lookups must know of each rise of the retention, and the controller sees no change of a default in a broker's file.
pub fn own_retention_ms(overrides: &Overrides) -> Option<i64> {
    let deletes = overrides.get(CLEANUP_POLICY.name)?.split(',').any(|word| word.trim() == "delete");
    let retention_ms = i64::from_text(overrides.get(RETENTION_MS.name)?)?;
    (deletes && retention_ms >= 0).then_some(retention_ms)
}

/// Returns the next value of `yeoul.get.expired.ms`, if this change of a topic's own settings needs one.
///
/// Each partition deletes at its own time. So a longer retention would uncover the older value of a key whose newest
/// record has already left another partition.
pub fn next_expired_ms(before: &Overrides, after: &Overrides, now_ms: i64) -> Option<i64> {
    let has_lookups = after.get(YEOUL_GET_ENABLE.name).and_then(|text| bool::from_text(text)) == Some(true);
    let former_ms = own_retention_ms(before)?;
    if !has_lookups || own_retention_ms(after).is_some_and(|ms| ms <= former_ms) {
        return None;
    }

    let stored_ms = after.get(YEOUL_GET_EXPIRED_MS.name).and_then(|text| i64::from_text(text)).unwrap_or(0);
    Some(now_ms.saturating_sub(former_ms)).filter(|ms| *ms > stored_ms)
}

/// The default of a topic setting as text: the first of its broker settings that has a value, converted to the topic's
/// unit, or the default of the table.
pub fn inherited(layers: &Layers, row: &Setting) -> Option<String> {
    let first = row.synonyms.iter().find_map(|name| Some((*name, layers.lookup(name)?)));
    match first {
        Some((name, text)) => Some(in_milliseconds(name, text)),
        None => row.default.value().map(str::to_owned),
    }
}

fn in_milliseconds(name: &str, text: &str) -> String {
    let unit: i64 = match name.rsplit('.').next() {
        Some("minutes") => 60_000,
        Some("hours") => 3_600_000,
        _ => return text.trim().to_owned(),
    };
    text.trim().parse::<i64>().map_or_else(|_| text.to_owned(), |count| count.saturating_mul(unit).to_string())
}

struct Resolver<'a> {
    layers: &'a Layers,
    overrides: &'a Overrides,
}

impl Resolver<'_> {
    fn get<T: ValueType>(&self, key: Key<OfTopic, T>) -> T {
        effective(self.text(key.name).as_deref())
    }

    fn text(&self, name: &str) -> Option<String> {
        let row = setting(Scope::Topic, name)?;
        let is_valid = |text: &String| parse(row, text).is_ok();
        let own = self.overrides.get(name).cloned().filter(is_valid);
        own.or_else(|| inherited(self.layers, row).filter(is_valid)).or_else(|| row.default.value().map(str::to_owned))
    }

    fn size(&self, key: Key<OfTopic, i32>) -> u32 {
        self.get(key).max(0).unsigned_abs()
    }

    fn replicas(&self, key: Key<OfTopic, Vec<String>>) -> ThrottledReplicas {
        ThrottledReplicas::parse(&self.get(key))
    }

    fn cleanup_policy(&self) -> CleanupPolicy {
        let words = self.get(CLEANUP_POLICY);
        let has = |word: &str| words.iter().any(|known| known == word);
        // The controller refuses this combination, but it cannot see the default in a broker's file.
        CleanupPolicy { delete: has("delete"), compact: has("compact") && !self.get(REMOTE_STORAGE_ENABLE) }
    }

    fn compression_type(&self) -> CompressionType {
        use protocol::compression::Compression;
        match self.get(COMPRESSION_TYPE).as_str() {
            "uncompressed" => CompressionType::Always(Compression::None),
            name => Compression::from_name(name).map_or(CompressionType::Producer, CompressionType::Always),
        }
    }

    fn validation(
        &self,
        own: Key<OfTopic, bool>,
        synonym: Key<OfTopic, bool>,
        strategy: Key<OfTopic, String>,
    ) -> Option<SubjectStrategy> {
        let key = [own, synonym].into_iter().find(|key| self.overrides.contains_key(key.name))?;
        if !self.get(key) {
            return None;
        }

        Some(match self.get(strategy).rsplit('.').next() {
            Some("TopicRecordNameStrategy") => SubjectStrategy::TopicRecord,
            Some("RecordNameStrategy") => SubjectStrategy::Record,
            _ => SubjectStrategy::Topic,
        })
    }

    fn timestamp_type(&self) -> TimestampType {
        match self.get(MESSAGE_TIMESTAMP_TYPE).as_str() {
            "LogAppendTime" => TimestampType::LogAppendTime,
            _ => TimestampType::CreateTime,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    fn broker(extra: &[(&str, &str)]) -> BrokerConfig {
        let mut properties = BrokerConfig::standalone(Path::new("/data"));
        for (key, value) in extra.iter() {
            properties.set(*key, *value);
        }
        BrokerConfig::new(&properties).unwrap().0
    }

    fn overrides(pairs: &[(&str, &str)]) -> Overrides {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_topic_without_settings_has_kafkas_defaults_and_is_flushed() {
        let topic = TopicConfig::resolve(&broker(&[]), &Overrides::new());
        assert_eq!(topic.segment_bytes, 1 << 30);
        assert_eq!(topic.retention_ms, Some(7 * 24 * 3_600_000));
        assert_eq!(topic.retention_bytes, None);
        assert_eq!(topic.max_message_bytes, 1_048_588);
        assert_eq!(topic.cleanup_policy, CleanupPolicy { delete: true, compact: false });
        assert_eq!(topic.compression_type, CompressionType::Producer);
        assert_eq!(topic.message_timestamp_type, TimestampType::CreateTime);
        assert_eq!(topic.flush_ms, i64::MAX);
        assert!(topic.acks_flush);
    }

    #[test]
    fn only_append_tables_have_partitions_or_external_maintenance() {
        for setting in [("yeoul.table.partition.by", "day(_timestamp)"), ("yeoul.table.maintenance", "external")] {
            let check = |mode| validate_topic_configs(&broker(&[]), &overrides(&[setting, ("yeoul.table.mode", mode)]));
            assert_eq!(check("append"), Ok(()));
            assert!(check("upsert").is_err_and(|why| why.contains(setting.0)));
        }
    }

    #[test]
    fn lookups_need_compaction() {
        let is_valid = |policy| {
            let settings = overrides(&[("yeoul.get.enable", "true"), ("cleanup.policy", policy)]);
            validate_topic_configs(&broker(&[]), &settings).is_ok()
        };
        assert_eq!(["compact", "compact,delete", "delete"].map(is_valid), [true, true, false]);
    }

    #[test]
    fn a_topic_with_lookups_deletes_nothing_because_of_its_size() {
        let limit = |enable| {
            let settings = overrides(&[("yeoul.get.enable", enable), ("cleanup.policy", "compact,delete")]);
            TopicConfig::resolve(&broker(&[("log.retention.bytes", "1000")]), &settings).retention_bytes
        };
        assert_eq!(["false", "true"].map(limit), [Some(1000), None]);
    }

    #[test]
    fn a_topic_with_lookups_inherits_no_retention() {
        let defaults = broker(&[("log.retention.ms", "7"), ("log.cleanup.policy", "compact,delete")]);
        let retention = |own: &[(&str, &str)]| {
            TopicConfig::resolve(&defaults, &overrides(&[own, &[("yeoul.get.enable", "true")]].concat())).retention_ms
        };
        let policy = ("cleanup.policy", "compact,delete");
        let ms = ("retention.ms", "9");

        assert_eq!([retention(&[policy]), retention(&[ms]), retention(&[policy, ms])], [None, None, Some(9)]);
    }

    #[test]
    fn only_a_longer_retention_advances_the_time_of_the_expiry() {
        let settings = |policy, ms, expired_ms| {
            let own = [("cleanup.policy", policy), ("retention.ms", ms), ("yeoul.get.expired.ms", expired_ms)];
            overrides(&[&own[..], &[("yeoul.get.enable", "true")]].concat())
        };
        let next = |after| next_expired_ms(&settings("compact,delete", "10", "0"), &after, 100);

        let longer = ["9", "10", "11", "-1"].map(|ms| next(settings("compact,delete", ms, "0")));
        assert_eq!(longer, [None, None, Some(90), Some(90)]);
        assert_eq!(next(settings("compact", "10", "0")), Some(90));
        assert_eq!(next(settings("compact", "10", "95")), None);
    }

    #[test]
    fn retention_in_milliseconds_overrides_minutes_and_minutes_override_hours() {
        let retention = |extra: &[(&str, &str)]| TopicConfig::resolve(&broker(extra), &Overrides::new()).retention_ms;
        let ms = ("log.retention.ms", "7");
        let minutes = ("log.retention.minutes", "3");
        let hours = ("log.retention.hours", "2");
        assert_eq!(retention(&[hours]), Some(7_200_000));
        assert_eq!(retention(&[hours, minutes]), Some(180_000));
        assert_eq!(retention(&[hours, minutes, ms]), Some(7));
        assert_eq!(retention(&[("log.retention.ms", "-1")]), None);
    }

    #[test]
    fn topic_settings_override_those_of_the_node_the_cluster_and_the_file_in_this_order() {
        let file = broker(&[("log.segment.bytes", "2000000"), ("yeoul.acks.flush", "false")]);
        let size =
            |broker: &BrokerConfig, own: &[(&str, &str)]| TopicConfig::resolve(broker, &overrides(own)).segment_bytes;
        assert!(!TopicConfig::resolve(&file, &Overrides::new()).acks_flush);
        assert_eq!(size(&file, &[]), 2_000_000);
        let cluster = file.with_dynamic(&overrides(&[("log.segment.bytes", "3000000")]), &Overrides::new());
        assert_eq!(size(&cluster, &[]), 3_000_000);
        let three = overrides(&[("log.segment.bytes", "3000000")]);
        let node = file.with_dynamic(&three, &overrides(&[("log.segment.bytes", "4000000")]));
        assert_eq!(size(&node, &[]), 4_000_000);
        assert_eq!(size(&node, &[("segment.bytes", "5000000")]), 5_000_000);
        assert_eq!(size(&node, &[("segment.bytes", "nonsense")]), 4_000_000);
    }

    #[test]
    fn confluents_name_enables_validation_unless_yeouls_name_disables_it() {
        let validation = |own: &[(&str, &str)]| {
            let topic = TopicConfig::resolve(&broker(&[]), &overrides(own));
            (topic.key_validation, topic.value_validation)
        };
        let synonym = ("confluent.value.schema.validation", "true");
        assert_eq!(validation(&[synonym]), (None, Some(SubjectStrategy::Topic)));
        assert_eq!(validation(&[synonym, ("yeoul.value.schema.validation", "false")]), (None, None));
        assert_eq!(validation(&[("yeoul.key.schema.validation", "true")]), (Some(SubjectStrategy::Topic), None));
    }

    #[test]
    fn a_compacted_topic_can_set_its_own_codec() {
        let own = overrides(&[("cleanup.policy", "compact, delete"), ("compression.type", "lz4")]);
        let topic = TopicConfig::resolve(&broker(&[]), &own);
        assert_eq!(topic.cleanup_policy, CleanupPolicy { delete: true, compact: true });
        assert_eq!(topic.compression_type, CompressionType::Always(protocol::compression::Compression::Lz4));
    }
}
