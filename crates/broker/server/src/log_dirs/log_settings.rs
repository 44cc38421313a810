//! Converts topic settings to log settings. Pure.

use std::ops::RangeInclusive;
use std::time::Duration;

use config::keys::broker::YEOUL_JOURNAL_BYTES_MAX;
use config::{BrokerConfig, CompressionType, Overrides, TimestampType, TopicConfig};
use metadata::growth::DELAY_DEFAULT_MS;
use protocol::compression::{Compression, Compressor};
use storage::{CleanerSettings, CompactionRules, LogConfig, LogDirOptions, RetentionRules};

use crate::node::internal_topics::{SHARE_GROUP_STATE, is_internal};
use crate::node::memory::MemoryShares;

/// Returns the settings for the logs of a topic. Internal topics always acknowledge after the flush.
///
/// `decompressed_bytes` limits the decompressed size of a batch.
pub(crate) fn of_topic(name: &str, topic: &TopicConfig, decompressed_bytes: &RangeInclusive<usize>) -> LogConfig {
    let mut config = of(topic);
    if name == SHARE_GROUP_STATE {
        // Its updates build on earlier records with the same key, so only its coordinator knows which are outdated.
        config.compacted = false;
        config.retention = RetentionRules::KEEP;
    }

    LogConfig {
        ack_from_memory: config.ack_from_memory && !is_internal(name),
        decompressed_bytes_max: config
            .decompressed_bytes_max
            .clamp(*decompressed_bytes.start(), *decompressed_bytes.end()),
        ..config
    }
}

/// Returns the rules for the local segments of a tiered topic.
pub(crate) fn local_retention(topic: &TopicConfig) -> RetentionRules {
    // Only this rule closes an expired active segment, and the controller cannot see a longer default in a broker's
    // file.
    let ms = topic.tier.local_retention_ms.into_iter().chain(topic.retention_ms).min();
    RetentionRules {
        // Downloaded segments must stay as long as their objects.
        delete: topic.cleanup_policy.delete || !topic.tier.is_copy_disabled,
        ms,
        bytes: topic.tier.local_retention_bytes,
        // A shorter local retention deletes only copies, so a backfill need not fill the disk.
        counts_arrival: topic.counts_arrival && ms == topic.retention_ms,
    }
}

/// Rule 8: a witness flushes each record, and deletes only what its leader has deleted. Nobody reads its deleted files.
pub(crate) fn of_witness(topic: LogConfig) -> LogConfig {
    LogConfig {
        ack_from_memory: false,
        compacted: false,
        retention: RetentionRules::KEEP,
        local_retention: None,
        file_delete_delay_ms: 0,
        ..topic
    }
}

/// Returns the settings of a log with the retention and the compaction of its topic, if these differ.
/// A log that deletes nothing, as after a start, can wait for its next role.
pub(crate) fn changed_cleanup(log: &LogConfig, topic: &LogConfig) -> Option<LogConfig> {
    let deletes = log.compacted || log.local_retention.unwrap_or(log.retention).delete;
    let LogConfig { compacted, compaction, retention, local_retention, .. } = *topic;
    let updated = LogConfig { compacted, compaction, retention, local_retention, ..log.clone() };
    (deletes && updated != *log).then_some(updated)
}

/// Returns the settings of a log directory. All log directories share the memory for tails.
/// `base` has the values that no setting determines.
pub(crate) fn of_directory(broker: &BrokerConfig, base: &LogDirOptions, memory: MemoryShares) -> LogDirOptions {
    let directories = broker.node.log_dirs.len().max(1) as u64;
    let share = usize::try_from(memory.tail_bytes / directories).unwrap_or(usize::MAX);
    let is_journal_set = broker.values().is_set(YEOUL_JOURNAL_BYTES_MAX);
    let journal_share = if is_journal_set { u64::MAX } else { memory.journal_bytes };
    let of_broker = of(&TopicConfig::resolve(broker, &Overrides::new()));
    // Retention and compaction wait for the topic's own settings. A log gets them only when its partition has a leader.
    let default = LogConfig { retention: RetentionRules::KEEP, compacted: false, ..of_broker };
    LogDirOptions {
        journal_bytes_max: broker.logs.journal_bytes_max.min(journal_share),
        journal_backlog_bytes_max: if is_journal_set { u64::MAX } else { base.journal_backlog_bytes_max },
        tail_bytes_max: broker.logs.tail_bytes_max.unwrap_or(share.min(base.tail_bytes_max)),
        queue_bytes_max: memory.journal_queue_bytes,
        default_config: if broker.node.roles.witness { of_witness(default) } else { default },
        has_peers: broker.has_peers(),
        ..base.clone()
    }
}

/// Returns the settings of the log cleaner. If the memory allows less than `log.cleaner.dedupe.buffer.size`, compaction
/// needs more passes.
pub(crate) fn of_cleaner(broker: &BrokerConfig, memory: MemoryShares) -> CleanerSettings {
    let cleaner = &broker.log_cleaner;
    CleanerSettings {
        threads: cleaner.threads,
        dedupe_buffer_bytes: cleaner.dedupe_buffer_bytes.min(memory.compaction_bytes),
        load_factor: cleaner.load_factor,
        io_buffer_bytes: cleaner.io_buffer_bytes,
        bytes_per_second: cleaner.io_bytes_per_second_max,
        backoff: Duration::from_millis(u64::try_from(cleaner.backoff_ms).unwrap_or(0)),
    }
}

fn of(topic: &TopicConfig) -> LogConfig {
    LogConfig {
        segment_bytes: topic.segment_bytes,
        segment_ms: segment_ms(topic),
        segment_jitter_ms: topic.segment_jitter_ms,
        index_bytes: topic.segment_index_bytes,
        index_interval_bytes: topic.index_interval_bytes,
        batch_bytes_max: topic.max_message_bytes,
        // Compression must not keep out a record that the topic accepts without it.
        decompressed_bytes_max: topic.max_message_bytes as usize,
        compacted: topic.cleanup_policy.compact,
        compaction: CompactionRules {
            delete_retention_ms: topic.delete_retention_ms,
            // A lookup joins all partitions and spellings of a key, so a tombstone can hide a value that stays.
            // Views and topics with puts have one partition and one spelling, and deleted keys must leave their index.
            keeps_tombstones: topic.has_lookups && !topic.has_puts && !topic.is_view,
            put_id_retention_ms: topic.has_puts.then_some(topic.put_id_retention_ms),
            keys_settle_ms: topic.grown_ms.map(|grown_ms| grown_ms.saturating_add(DELAY_DEFAULT_MS)),
            min_cleanable_dirty_ratio: topic.min_cleanable_dirty_ratio,
            min_compaction_lag_ms: topic.min_compaction_lag_ms,
            max_compaction_lag_ms: topic.max_compaction_lag_ms,
        },
        retention: RetentionRules {
            delete: topic.cleanup_policy.delete,
            ms: topic.retention_ms,
            bytes: topic.retention_bytes,
            counts_arrival: topic.counts_arrival,
        },
        local_retention: None,
        file_delete_delay_ms: topic.file_delete_delay_ms,
        compression: match topic.compression_type {
            CompressionType::Producer => None,
            CompressionType::Always(compression) => {
                Some(Compressor { compression, level: level_of(topic, compression) })
            }
        },
        timestamp_type: match topic.message_timestamp_type {
            TimestampType::CreateTime => protocol::records::TimestampType::CreateTime,
            TimestampType::LogAppendTime => protocol::records::TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: topic.message_timestamp_before_max_ms,
        timestamp_after_max_ms: topic.message_timestamp_after_max_ms,
        ack_from_memory: !topic.acks_flush,
    }
}

/// Returns `segment.ms`, limited by `max.compaction.lag.ms` for compacted topics, because active segments are not
/// compacted.
fn segment_ms(topic: &TopicConfig) -> i64 {
    if topic.cleanup_policy.compact && topic.max_compaction_lag_ms > 0 {
        topic.segment_ms.min(topic.max_compaction_lag_ms)
    } else {
        topic.segment_ms
    }
}

/// Returns the compression level for recompressed batches.
fn level_of(topic: &TopicConfig, compression: Compression) -> Option<i32> {
    match compression {
        Compression::None | Compression::Snappy => None,
        // -1 selects the codec's default.
        Compression::Gzip => Some(topic.compression_gzip_level).filter(|level| *level > 0),
        Compression::Lz4 => Some(topic.compression_lz4_level),
        Compression::Zstd => Some(topic.compression_zstd_level),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker() -> BrokerConfig {
        let mut properties = BrokerConfig::standalone(std::path::Path::new("/data"));
        properties.set("yeoul.acks.flush", "false");
        BrokerConfig::new(&properties).unwrap().0
    }

    #[test]
    fn internal_topics_always_acknowledge_after_the_flush() {
        let topic = TopicConfig::resolve(&broker(), &Overrides::new());
        assert!(of_topic("orders", &topic, &(0..=0)).ack_from_memory);
        assert!(!of_topic("__consumer_offsets", &topic, &(0..=0)).ack_from_memory);
    }

    #[test]
    fn neither_retention_nor_compaction_applies_to_the_state_of_share_groups() {
        let own = [("cleanup.policy".to_owned(), "compact,delete".to_owned())].into_iter().collect();
        let log = of_topic(SHARE_GROUP_STATE, &TopicConfig::resolve(&broker(), &own), &(0..=0));
        assert_eq!((log.compacted, log.retention), (false, RetentionRules::KEEP));
    }

    #[test]
    fn the_memory_limits_a_decompressed_batch_unless_the_topic_and_a_request_allow_a_larger_one() {
        let limit = |batch_bytes_max: &str| {
            let own = [("max.message.bytes".to_owned(), batch_bytes_max.to_owned())].into_iter().collect();
            let of_memory = crate::node::memory::decompressed_bytes(&broker(), 512 << 20, 2);
            of_topic("orders", &TopicConfig::resolve(&broker(), &own), &of_memory).decompressed_bytes_max
        };
        assert_eq!(limit("1000000"), 32 << 20);
        assert_eq!(limit("50000000"), 50_000_000);
        assert_eq!(limit("268435456"), 64 << 20);
    }

    #[test]
    fn local_retention_keeps_downloaded_segments_and_no_expired_ones() {
        let rules = |settings: [(&str, &str); 2]| {
            let own = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            local_retention(&TopicConfig::resolve(&broker(), &own))
        };
        let deletes = |is_disabled| rules([("cleanup.policy", ""), ("remote.log.copy.disable", is_disabled)]).delete;
        assert_eq!(["false", "true"].map(deletes), [true, false]);
        let ms = |local| rules([("retention.ms", "5"), ("local.retention.ms", local)]).ms;
        assert_eq!(["3", "9", "-1"].map(ms), [3, 5, 5].map(Some));
    }

    #[test]
    fn a_log_is_not_compacted_before_it_has_the_settings_of_its_topic() {
        let mut properties = BrokerConfig::standalone(std::path::Path::new("/data"));
        properties.set("log.cleanup.policy", "compact");
        let (broker, _) = BrokerConfig::new(&properties).unwrap();
        let options = of_directory(&broker, &LogDirOptions::default(), MemoryShares::of(16 << 30));
        assert!(!options.default_config.compacted);
    }

    #[test]
    fn a_log_without_a_role_follows_only_the_cleanup_of_its_topic() {
        let keeping = LogConfig { retention: RetentionRules::KEEP, ..LogConfig::default() };
        let compacted = LogConfig { compacted: true, ..keeping.clone() };
        let tiered = LogConfig { local_retention: Some(LogConfig::default().retention), ..keeping.clone() };
        let topic = LogConfig { ack_from_memory: true, ..keeping.clone() };
        for deleting in [LogConfig::default(), compacted, tiered] {
            assert_eq!(changed_cleanup(&deleting, &topic).as_ref(), Some(&keeping));
            assert_eq!(changed_cleanup(&deleting, &deleting), None);
            assert_eq!(changed_cleanup(&keeping, &deleting), None);
        }
    }

    #[test]
    fn a_small_machine_has_a_small_journal_by_default() {
        let journal = |broker: &BrokerConfig, memory| {
            of_directory(broker, &LogDirOptions::default(), MemoryShares::of(memory)).journal_bytes_max
        };
        assert_eq!([256 << 20, 16 << 30].map(|memory| journal(&broker(), memory)), [64 << 20, 256 << 20]);
        let mut properties = BrokerConfig::standalone(std::path::Path::new("/data"));
        properties.set("yeoul.journal.bytes.max", "100000000");
        assert_eq!(journal(&BrokerConfig::new(&properties).unwrap().0, 256 << 20), 100_000_000);
    }

    #[test]
    fn the_tail_is_small_by_default_and_smaller_on_a_small_machine() {
        let tail = |broker: &BrokerConfig, memory| {
            of_directory(broker, &LogDirOptions::default(), MemoryShares::of(memory)).tail_bytes_max
        };
        assert_eq!(tail(&broker(), 16 << 30), 64 << 20);
        assert_eq!(tail(&broker(), 256 << 20), 32 << 20);
        let mut properties = BrokerConfig::standalone(std::path::Path::new("/data"));
        properties.set("yeoul.tail.bytes.max", "5000000");
        assert_eq!(tail(&BrokerConfig::new(&properties).unwrap().0, 16 << 30), 5_000_000);
    }

    #[test]
    fn the_compression_level_belongs_to_the_topics_codec() {
        let level = |settings: &[(&str, &str)]| {
            let own = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            let topic = TopicConfig::resolve(&broker(), &own);
            of_topic("orders", &topic, &(0..=0)).compression.map(|compressor| compressor.level)
        };
        assert_eq!(level(&[]), None);
        assert_eq!(level(&[("compression.type", "gzip")]), Some(None));
        assert_eq!(level(&[("compression.type", "gzip"), ("compression.gzip.level", "7")]), Some(Some(7)));
        assert_eq!(level(&[("compression.type", "zstd"), ("compression.zstd.level", "-5")]), Some(Some(-5)));
        assert_eq!(level(&[("compression.type", "lz4")]), Some(Some(9)));
        assert_eq!(level(&[("compression.type", "snappy")]), Some(None));
    }

    #[test]
    fn the_default_log_settings_are_those_of_kafka() {
        let standalone = BrokerConfig::standalone(std::path::Path::new("/data"));
        let (broker, _) = BrokerConfig::new(&standalone).unwrap();
        let topic = TopicConfig::resolve(&broker, &Overrides::new());
        let decompressed = LogConfig::default().decompressed_bytes_max;
        assert_eq!(of_topic("orders", &topic, &(decompressed..=decompressed)), LogConfig::default());
        let memory = MemoryShares::of(16 << 30);
        assert_eq!(of_cleaner(&broker, memory), CleanerSettings::default());
    }
}
