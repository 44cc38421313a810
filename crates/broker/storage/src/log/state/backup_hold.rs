//! How a backup holds the cleaner back. Pure.

/// Records wait for the end of the current period and for one more, so for at most an hour.
const PERIOD_MS: i64 = 1_800_000;

/// Keeps the cleaner below the end of the copy in the store, because a gap above it forces a full copy.
#[derive(Default)]
pub(crate) struct BackupHold {
    /// The end of the copy. `None` unless the topic is backed up.
    pub(crate) copy_end: Option<i64>,
    /// The running full copies. No cleaning begins meanwhile.
    pub(crate) pauses: usize,
    /// The records below this offset have waited too long.
    released: i64,
    /// The end of the waiting records, and the uptime in milliseconds since which they wait.
    waiting: Option<(i64, i64)>,
}

impl BackupHold {
    /// Returns the offset below which the cleaner may work now, if it wants to reach `wanted`.
    pub(crate) fn limit(&mut self, wanted: i64, uptime_ms: i64) -> i64 {
        if let Some((end, since_ms)) = self.waiting
            && uptime_ms - since_ms >= PERIOD_MS
        {
            self.released = end;
        }

        let limit = self.copy_end.map_or(i64::MAX, |end| end.max(self.released));
        let still_waiting = self.waiting.filter(|(end, _)| *end > limit);
        let newly_waiting = (wanted > limit).then_some((wanted, uptime_ms));
        self.waiting = still_waiting.or(newly_waiting);
        limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cleaner_waits_for_the_copy_but_not_through_a_long_outage() {
        let mut hold = BackupHold::default();
        assert_eq!(hold.limit(20, 0), i64::MAX);
        hold.copy_end = Some(10);
        let rounds = [(20, 0), (30, PERIOD_MS - 1), (30, PERIOD_MS), (40, 2 * PERIOD_MS)];
        assert_eq!(rounds.map(|(wanted, uptime_ms)| hold.limit(wanted, uptime_ms)), [10, 10, 20, 30]);
        hold.copy_end = Some(40);
        assert_eq!(hold.limit(50, 9 * PERIOD_MS), 40);
    }
}
