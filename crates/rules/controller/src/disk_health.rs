//! Decides when a broker with a hanging disk leaves the cluster's work, and when it returns.

/// The time of the first probation, and the limit to which it doubles.
const PROBATION_MIN_MS: i64 = 10_000;
const PROBATION_MAX_MS: i64 = 600_000;

/// The health of all disks of a broker. Times are uptimes in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct DiskHealth {
    /// `broker.session.timeout.ms`: a disk that finishes no write for this time is as good as a dead broker.
    stall_max_ms: i64,
    probation_ms: i64,
    /// The start of the probation. `None` while the disks work.
    answers_since_ms: Option<i64>,
}

impl DiskHealth {
    /// Starts with working disks.
    pub fn new(session_timeout_ms: i64) -> DiskHealth {
        DiskHealth { stall_max_ms: session_timeout_ms, probation_ms: 0, answers_since_ms: None }
    }

    /// Whether the broker must give up its partitions. The shell then probes the disks, because nothing else may write to them.
    pub fn hangs(&self) -> bool {
        self.answers_since_ms.is_some()
    }

    /// Whether a disk hangs if it has finished no write for this time.
    pub fn is_hanging(&self, stall_ms: i64) -> bool {
        stall_ms >= self.stall_max_ms
    }

    /// Notes for how long the oldest write or probe has been waiting. Each relapse doubles the probation.
    pub fn observe(&mut self, now_ms: i64, stall_ms: i64) {
        match self.answers_since_ms {
            None if self.is_hanging(stall_ms) => {
                self.probation_ms = (2 * self.probation_ms).clamp(PROBATION_MIN_MS, PROBATION_MAX_MS);
                self.answers_since_ms = Some(now_ms);
            }
            Some(_) if self.is_hanging(4 * stall_ms) => self.answers_since_ms = Some(now_ms),
            Some(since_ms) if now_ms - since_ms >= self.probation_ms => self.answers_since_ms = None,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which the state changes, for a disk that hangs in these periods.
    fn changes(periods: &[(i64, i64)]) -> Vec<i64> {
        let mut health = DiskHealth::new(9_000);
        let changes = (0..200).filter(|second| {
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
    fn a_stall_during_the_probation_starts_it_again() {
        assert_eq!(changes(&[(0, 31), (35, 39)]), [9, 48]);
    }
}
