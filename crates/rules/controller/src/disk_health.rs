//! Decides when a broker with a hanging disk leaves the cluster's work, and when it returns.

use replica::Probation;

/// The time of the first probation.
const PROBATION_MIN_MS: i64 = 10_000;

/// The health of all disks of a broker. Times are uptimes in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct DiskHealth {
    /// `broker.session.timeout.ms`: a disk that finishes no write for this time is as good as a dead broker.
    stall_max_ms: i64,
    probation: Probation,
    hangs: bool,
}

impl DiskHealth {
    /// Starts with working disks.
    pub fn new(session_timeout_ms: i64) -> DiskHealth {
        DiskHealth { stall_max_ms: session_timeout_ms, probation: Probation::default(), hangs: false }
    }

    /// Whether the broker must give up its partitions.
    /// The shell then probes the disks, because nothing else may write to them.
    pub fn hangs(&self) -> bool {
        self.hangs
    }

    /// Whether a disk hangs if it has finished no write for this time.
    pub fn is_hanging(&self, stall_ms: i64) -> bool {
        stall_ms >= self.stall_max_ms
    }

    /// Notes for how long the oldest write or probe has been waiting. Each relapse doubles the probation.
    pub fn observe(&mut self, uptime_ms: i64, stall_ms: i64) {
        // During the probation, a quarter of the limit already counts as a fault.
        let stall_ms = if self.hangs { 4 * stall_ms } else { stall_ms };
        if self.is_hanging(stall_ms) {
            self.probation.restart(uptime_ms, PROBATION_MIN_MS);
        }
        self.hangs = self.probation.lasts(uptime_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which the state changes, for a disk that hangs in these periods.
    fn changes(periods: &[(i64, i64)]) -> Vec<i64> {
        let mut health = DiskHealth::new(9_000);
        let changes = (0..2_000).filter(|second| {
            let start = periods.iter().find(|(start, end)| (start..end).contains(&second));
            let before = health.hangs();
            health.observe(second * 1000, start.map_or(0, |(start, _)| (second - start) * 1000));
            health.hangs() != before
        });
        changes.collect()
    }

    #[test]
    fn a_short_stall_changes_nothing() {
        assert_eq!(changes(&[(0, 9), (10, 19)]), [0; 0]);
    }

    #[test]
    fn the_probation_doubles_with_each_relapse() {
        assert_eq!(changes(&[(0, 31), (100, 111)]), [9, 40, 109, 130]);
    }

    #[test]
    fn a_stall_after_ten_good_minutes_is_no_relapse() {
        assert_eq!(changes(&[(0, 31), (1_000, 1_011)]), [9, 40, 1_009, 1_020]);
    }

    #[test]
    fn a_stall_during_the_probation_starts_it_again() {
        assert_eq!(changes(&[(0, 31), (35, 39)]), [9, 48]);
    }
}
