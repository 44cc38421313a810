//! The rules for the time of a sample (pure).

use std::time::Duration;

use protocol::ApiKey;

const BACKGROUND_INTERVAL: Duration = Duration::from_secs(60);
const LOOKING_INTERVAL: Duration = Duration::from_secs(5);
/// A sample may take this long at these intervals: 3 % and 0.25 % of a core.
const WORK_MAX: Duration = Duration::from_millis(150);
/// A sample that takes longer stretches the intervals, up to this factor.
const STRETCH_MAX: f64 = 2.0;
/// A page after a change waits for the pause and for a sample.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Somebody looks for this long after a page.
const LOOKING: Duration = Duration::from_secs(30);
/// While somebody looks, no sample gets older than this: the interval, and the wait for silent brokers.
const RECENT: Duration = Duration::from_secs(7);
/// A sample of this many partitions, offsets and members takes about 2 ms.
pub(super) const SMALL_ENTRIES: usize = 2_000;
/// A small sample that takes longer than this has waited for other brokers or for disks.
const QUICK: Duration = Duration::from_millis(250);
/// A sample of this many entries still fits into the 100 ms of a page.
const AFFORDABLE_ENTRIES: usize = 60_000;

/// The effort of the last sample, which predicts the effort of the next sample.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    /// The partitions, committed offsets and members.
    pub(super) entries: usize,
    /// The time of the sample without the waits for other brokers.
    pub(super) work: Duration,
    /// The whole time of the sample.
    pub(super) duration: Duration,
}

impl Cost {
    /// Whether a page shows a sample of this age. Otherwise it waits for a new sample.
    pub(super) fn accepts(self, age: Duration) -> bool {
        match self.entries {
            ..=SMALL_ENTRIES if self.duration <= QUICK => false,
            ..=AFFORDABLE_ENTRIES => age <= RECENT,
            _ => true,
        }
    }

    /// Returns the pause after a sample. Each change demands a sample, so a series of changes would otherwise occupy a
    /// core.
    pub(super) fn pause(self) -> Duration {
        if self.entries <= SMALL_ENTRIES { Duration::ZERO } else { (self.work * 3).min(PAUSE_MAX) }
    }

    /// Returns the time until the next sample. `looked_ago` is the time since the last page.
    pub(super) fn interval(self, looked_ago: Option<Duration>) -> Duration {
        let interval = if looked_ago.is_some_and(|ago| ago < LOOKING) { LOOKING_INTERVAL } else { BACKGROUND_INTERVAL };
        interval.mul_f64(self.work.div_duration_f64(WORK_MAX).clamp(1.0, STRETCH_MAX))
    }
}

/// Whether a request of the console can change a figure of the sample.
pub(super) fn changes_sample(key: ApiKey) -> bool {
    [
        ApiKey::PRODUCE,
        ApiKey::CREATE_TOPICS,
        ApiKey::DELETE_TOPICS,
        ApiKey::CREATE_PARTITIONS,
        ApiKey::DELETE_RECORDS,
        ApiKey::ALTER_CONFIGS,
        ApiKey::INCREMENTAL_ALTER_CONFIGS,
        ApiKey::OFFSET_COMMIT,
        ApiKey::OFFSET_DELETE,
        ApiKey::DELETE_GROUPS,
    ]
    .contains(&key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_waits_only_for_a_cheap_sample() {
        let accepts = |entries, has_waited: bool, age| {
            Cost { entries, duration: Duration::from_secs(u64::from(has_waited)), ..Cost::default() }
                .accepts(Duration::from_secs(age))
        };
        assert!(!accepts(100, false, 0));
        assert!(accepts(100, true, 5) && !accepts(100, true, 50));
        assert!(accepts(20_000, false, 5) && !accepts(20_000, false, 50));
        assert!(accepts(200_000, false, 50));
    }

    #[test]
    fn samples_are_frequent_only_while_somebody_looks() {
        let seconds = |ago: Option<u64>| Cost::default().interval(ago.map(Duration::from_secs)).as_secs();
        assert_eq!([seconds(None), seconds(Some(4)), seconds(Some(31))], [60, 5, 60]);
    }

    #[test]
    fn demands_cannot_make_large_samples_occupy_a_core() {
        let pause_ms = |entries, work_ms| {
            Cost { entries, work: Duration::from_millis(work_ms), ..Cost::default() }.pause().as_millis()
        };
        assert_eq!([pause_ms(100, 2), pause_ms(50_000, 40), pause_ms(500_000, 400)], [0, 120, 500]);
    }

    #[test]
    fn an_expensive_sample_stretches_the_interval() {
        let seconds =
            |work_ms| Cost { work: Duration::from_millis(work_ms), ..Cost::default() }.interval(None).as_secs();
        assert_eq!([150, 225, 9_000].map(seconds), [60, 90, 120]);
    }
}
