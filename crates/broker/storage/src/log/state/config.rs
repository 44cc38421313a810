//! Settings of a log.

use std::sync::LazyLock;

use protocol::compression::Compressor;
use protocol::records::{ClientRules, TimestampType};

use crate::log::RetentionRules;
use crate::segment::RollRules;

/// Largest size of a decompressed batch, in bytes: 1/8 of the memory.
/// A broker with more memory can have accepted a larger batch.
pub static DECOMPRESSED_BYTES_MAX: LazyLock<usize> =
    LazyLock::new(|| (host::memory_bytes() / 8).clamp(8 << 20, 256 << 20) as usize);

/// The topic settings that apply to a partition's log.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `segment.jitter.ms`.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`.
    pub index_bytes: u32,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u32,
    /// `max.message.bytes`.
    pub batch_bytes_max: u32,
    /// The largest decompressed size of a new batch from a client, in bytes. Reads accept [`DECOMPRESSED_BYTES_MAX`].
    pub decompressed_bytes_max: usize,
    /// Whether `cleanup.policy` contains `compact`.
    pub compacted: bool,
    /// Settings of log compaction.
    pub compaction: CompactionRules,
    /// `cleanup.policy` and `retention.*`.
    pub retention: RetentionRules,
    /// `local.retention.*` of a tiered topic. They replace `retention`, and delete only [tiered](crate::Log::set_tier)
    /// records.
    pub local_retention: Option<RetentionRules>,
    /// `file.delete.delay.ms`.
    pub file_delete_delay_ms: i64,
    /// `compression.type` with its level. `None` for `producer`, which keeps the client's compression.
    pub compression: Option<Compressor>,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// Whether consumers can read records before they are on disk, because `yeoul.acks.flush` is false.
    pub ack_from_memory: bool,
}

impl Default for LogConfig {
    /// Returns Kafka's defaults. Records are acknowledged after the flush.
    fn default() -> LogConfig {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 60 * 60 * 1000,
            segment_jitter_ms: 0,
            index_bytes: 10 * 1024 * 1024,
            index_interval_bytes: 4096,
            batch_bytes_max: 1_048_588,
            decompressed_bytes_max: *DECOMPRESSED_BYTES_MAX,
            compacted: false,
            compaction: CompactionRules::default(),
            retention: RetentionRules {
                delete: true,
                ms: Some(7 * 24 * 60 * 60 * 1000),
                bytes: None,
                counts_arrival: true,
            },
            local_retention: None,
            file_delete_delay_ms: 60 * 1000,
            compression: None,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 60 * 60 * 1000,
            ack_from_memory: false,
        }
    }
}

impl LogConfig {
    /// Returns the validation rules for records from clients.
    pub(in crate::log) fn client_rules(&self) -> ClientRules {
        ClientRules {
            compacted: self.compacted,
            timestamp_type: self.timestamp_type,
            timestamp_before_max_ms: self.timestamp_before_max_ms,
            timestamp_after_max_ms: self.timestamp_after_max_ms,
            // Decompress every batch, so that only readable records are accepted.
            open_compressed: true,
            decompressed_bytes_max: self.decompressed_bytes_max.min(*DECOMPRESSED_BYTES_MAX),
        }
    }

    /// Returns the settings that limit a segment. `draw` is a random number for the jitter.
    pub(in crate::log) fn roll_rules(&self, draw: u64) -> RollRules {
        let jitter_ms = match u64::try_from(self.segment_jitter_ms.min(self.segment_ms)) {
            Ok(jitter_max) if jitter_max > 0 => (draw % jitter_max) as i64,
            _ => 0,
        };
        RollRules {
            segment_bytes: u64::from(self.segment_bytes),
            segment_ms: self.segment_ms_max(),
            jitter_ms,
            index_bytes: self.index_bytes,
        }
    }

    /// Returns the largest age of an active segment. It is also limited by `max.compaction.lag.ms`, because the active
    /// segment cannot be compacted.
    fn segment_ms_max(&self) -> i64 {
        let lag_ms = self.compaction.max_compaction_lag_ms;
        if self.compacted && lag_ms > 0 { self.segment_ms.min(lag_ms) } else { self.segment_ms }
    }
}

/// The compaction settings of a topic.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionRules {
    /// `delete.retention.ms`: how long tombstones and markers are kept at least, in milliseconds.
    pub delete_retention_ms: i64,
    /// Whether a tombstone stays until its key has a newer record. Markers still expire.
    pub keeps_tombstones: bool,
    /// `yeoul.put.id.retention.ms`. `None` without puts.
    pub put_id_retention_ms: Option<i64>,
    /// For a topic that has grown: the time from which all producers know its partitions, in milliseconds since 1970.
    /// Only the [`LiveKeys`](crate::LiveKeys) of such a topic let a tombstone expire.
    pub keys_settle_ms: Option<i64>,
    /// `min.cleanable.dirty.ratio`: the smallest ratio of dirty bytes at which a log is cleaned.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`: how long a record stays uncompacted at least.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: how long a record can wait for compaction.
    pub max_compaction_lag_ms: i64,
}

impl Default for CompactionRules {
    /// Returns Kafka's defaults.
    fn default() -> CompactionRules {
        CompactionRules {
            delete_retention_ms: 24 * 60 * 60 * 1000,
            keeps_tombstones: false,
            put_id_retention_ms: None,
            keys_settle_ms: None,
            min_cleanable_dirty_ratio: 0.5,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_active_segment_of_a_compacted_topic_rolls_within_max_compaction_lag_ms() {
        let compaction = CompactionRules { max_compaction_lag_ms: 500, ..CompactionRules::default() };
        let roll_ms = |compacted| LogConfig { compacted, compaction, ..LogConfig::default() }.roll_rules(0).segment_ms;
        assert_eq!((roll_ms(true), roll_ms(false)), (500, LogConfig::default().segment_ms));
    }
}
