//! The settings of a share group that affect delivery (KIP-1240).

/// The effective settings of a group. They can change between two calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `share.record.lock.duration.ms`.
    pub lock_duration_ms: i32,
    /// `share.delivery.count.limit`.
    pub deliveries_max: i16,
    /// `share.partition.max.record.locks`: the number of offsets from the start offset on that can be in flight.
    pub locks_max: i32,
    /// `share.renew.acknowledge.enable`.
    pub allows_renewal: bool,
    /// Whether `share.isolation.level` is `read_committed`.
    pub reads_committed: bool,
    /// `share.auto.offset.reset`.
    pub offset_reset: OffsetReset,
    /// Whether the group has a dead letter topic (KIP-1191).
    pub has_dead_letters: bool,
    /// Whether `yeoul.share.order` is `key`.
    pub orders_keys: bool,
}

impl Default for Settings {
    /// Kafka's defaults.
    fn default() -> Settings {
        Settings {
            lock_duration_ms: 30_000,
            deliveries_max: 5,
            locks_max: 2_000,
            allows_renewal: true,
            reads_committed: false,
            offset_reset: OffsetReset::Latest,
            has_dead_letters: false,
            orders_keys: false,
        }
    }
}

/// The start of a group in a partition for which it has no start offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The first record that is at most this many milliseconds old.
    ByDuration(i64),
}
