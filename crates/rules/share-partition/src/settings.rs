//! The settings of a share group that affect delivery (KIP-1240).

/// The effective settings of a group. They can change between two calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `share.record.lock.duration.ms`.
    pub lock_duration_ms: i32,
    /// `share.delivery.count.limit`. Without a limit, a failed record returns until a member accepts or rejects it.
    pub deliveries_max: Option<i16>,
    /// `share.partition.max.record.locks`: the number of offsets from the start offset on that can be in flight.
    /// If records [can pass](Settings::passes_waiting) each other, only the unfinished ones count.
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
    /// The steps of `yeoul.share.retry.backoff.ms`. Without any, a failed record returns at once.
    pub retry_backoff_ms: Vec<u32>,
}

impl Settings {
    /// Whether failed records wait.
    pub fn has_backoff(&self) -> bool {
        !self.retry_backoff_ms.is_empty()
    }

    /// Whether a failing record is delivered until a worker completes or rejects it.
    pub fn retries_without_end(&self) -> bool {
        self.deliveries_max.is_none()
    }

    /// Whether the leader stores all gaps. Otherwise, it stores only those whose records were delivered.
    ///
    /// With key order, the next leader could otherwise deliver such a record after its successor. Its log may still
    /// have the records of a gap, if it compacts later.
    /// With a back-off, each unstored gap would split the stored range of finished records.
    pub(crate) fn stores_all_gaps(&self) -> bool {
        self.orders_keys || self.passes_waiting()
    }

    /// Whether any number of records can pass one that waits, or fails without end. Key order keeps its limit.
    pub fn passes_waiting(&self) -> bool {
        (self.has_backoff() || self.retries_without_end()) && !self.orders_keys
    }

    /// Whether a record has used all its deliveries.
    pub(crate) fn is_exhausted(&self, deliveries: i16) -> bool {
        self.deliveries_max.is_some_and(|limit| deliveries >= limit)
    }

    /// Returns the wait of a record after this number of failed deliveries.
    pub(crate) fn wait_ms(&self, deliveries: i16) -> i64 {
        let steps = self.retry_backoff_ms.iter().take(usize::try_from(deliveries).unwrap_or(0));
        steps.copied().next_back().map_or(0, i64::from)
    }
}

#[cfg(test)]
impl Default for Settings {
    /// Kafka's defaults.
    fn default() -> Settings {
        Settings {
            lock_duration_ms: 30_000,
            deliveries_max: Some(5),
            locks_max: 2_000,
            allows_renewal: true,
            reads_committed: false,
            offset_reset: OffsetReset::Latest,
            has_dead_letters: false,
            orders_keys: false,
            retry_backoff_ms: Vec::new(),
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
