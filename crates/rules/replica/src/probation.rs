//! The time for which a node or a replica must work well before it returns.

const LENGTH_MAX_MS: i64 = 600_000;

/// Doubles with each relapse, up to 10 minutes, so that a disk with changing speed does not keep changing the cluster.
/// A fault that follows 10 good minutes is no relapse. Times are uptimes in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Probation {
    length_ms: i64,
    end_ms: i64,
}

impl Probation {
    /// Starts the probation after a fault, or starts a running one again.
    pub fn restart(&mut self, uptime_ms: i64, length_min_ms: i64) {
        if !self.lasts(uptime_ms) {
            let is_relapse = uptime_ms - self.end_ms < LENGTH_MAX_MS;
            let doubled_ms = if is_relapse { self.length_ms.saturating_mul(2) } else { 0 };
            self.length_ms = doubled_ms.min(LENGTH_MAX_MS).max(length_min_ms);
        }
        self.end_ms = uptime_ms.saturating_add(self.length_ms);
    }

    /// Whether the last fault is too recent for a return.
    pub fn lasts(&self, uptime_ms: i64) -> bool {
        uptime_ms < self.end_ms
    }
}
