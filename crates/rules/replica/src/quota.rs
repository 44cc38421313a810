//! The limit for the bytes per second that replicas outside the ISR copy (KIP-73).

use std::collections::BTreeMap;
use std::time::Duration;

/// A reader copies the bytes of this time in a turn.
const TURN: Duration = Duration::from_millis(100);
/// Unused time that readers can use later. Without it, the duration of each request would lower the rate.
const CREDIT_MAX: Duration = Duration::from_millis(200);
/// The longest delay that a turn causes, so that even the lowest rate makes progress.
/// Apache Kafka forgets bytes after the same time.
const DELAY_MAX: Duration = Duration::from_secs(11);
/// The unit of all amounts. A rate in bytes per second earns a whole number of them in each nanosecond.
const NANOBYTES: u128 = 1_000_000_000;

/// Shares a rate among readers of type `R`, which take turns.
///
/// A batch cannot be split, so a reader copies first and waits afterwards. It waits until the rate has covered all
/// bytes up to its own. Each call names the current rate in bytes per second, so a new rate applies at once. Times are
/// those of the monotonic clock.
#[derive(Debug)]
pub struct Quota<R> {
    used: u128,
    earned: u128,
    earned_at: Duration,
    /// For each reader, the value of `used` after its last turn.
    turns: BTreeMap<R, u128>,
    copied_bytes: u64,
}

impl<R> Default for Quota<R> {
    fn default() -> Self {
        Quota { used: 0, earned: 0, earned_at: Duration::ZERO, turns: BTreeMap::new(), copied_bytes: 0 }
    }
}

/// The decision about a reader's next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allowance {
    /// The reader may copy this many bytes, or a single larger batch.
    Bytes(usize),
    /// The reader's turn begins after this time, unless the rate changes.
    After(Duration),
}

impl<R: Ord> Quota<R> {
    /// Decides whether a reader may copy now. A new reader queues behind the others.
    pub fn allowance(&mut self, reader: R, now: Duration, rate: u64) -> Allowance {
        self.earn(now, rate);

        let turn = *self.turns.entry(reader).or_insert(self.used);
        let missing = turn.saturating_sub(self.earned);
        if missing > 0 {
            let nanos = missing.div_ceil(rate.max(1).into());
            return Allowance::After(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)));
        }

        let bytes = amount(TURN, rate).div_ceil(NANOBYTES);
        Allowance::Bytes(usize::try_from(bytes).unwrap_or(usize::MAX))
    }

    /// Ends the turn of a reader, unless it has copied nothing.
    pub fn record(&mut self, reader: R, now: Duration, rate: u64, bytes: usize) {
        if bytes == 0 {
            return;
        }

        self.earn(now, rate);
        self.used += (bytes as u128 * NANOBYTES).min(amount(DELAY_MAX, rate));
        self.turns.insert(reader, self.used);
        self.copied_bytes += bytes as u64;
    }

    /// Returns the sum of all recorded bytes.
    pub fn copied_bytes(&self) -> u64 {
        self.copied_bytes
    }

    fn earn(&mut self, now: Duration, rate: u64) {
        let earned = self.earned.saturating_add(amount(now.saturating_sub(self.earned_at), rate));
        // The bytes of a higher rate must not block a much lower rate for hours.
        let debt_max = amount(DELAY_MAX, rate).saturating_mul(self.turns.len() as u128);
        self.earned = earned.clamp(self.used.saturating_sub(debt_max), self.used + amount(CREDIT_MAX, rate));
        self.earned_at = self.earned_at.max(now);
    }
}

fn amount(time: Duration, rate: u64) -> u128 {
    time.as_nanos().saturating_mul(rate.max(1).into())
}
