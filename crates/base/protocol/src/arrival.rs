//! When records with old timestamps have reached their leader, and how long that keeps them from expiring. Logs,
//! followers, the tier and backups share this rule.
//! `docs/internals/decisions/logs.md#retention-also-counts-the-arrival` explains it.

use crate::messages::fetch_response::ArrivalSpan;
use crate::messages::{TierObject, TierPointer, TierTailBackup};

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
/// A retention of years can be a legal maximum, which a mirror or a backfill must not start again.
const HOLD_MS_MAX: i64 = 7 * DAY_MS;
/// A timestamp before 1971 is no date. Usually its producer has sent seconds.
const DATED_MS_MIN: i64 = 365 * DAY_MS;

/// The arrival of some records, in milliseconds since 1970. The default is an unknown arrival, which keeps nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Arrival {
    /// The last append of a batch with an old timestamp, or 0.
    pub last_ms: i64,
    /// The last append of a batch with a timestamp before 1971, or 0.
    pub undated_ms: i64,
}

impl Arrival {
    /// Returns the arrival of a batch with this largest timestamp.
    pub fn of_batch(timestamp: i64, now_ms: i64) -> Arrival {
        Arrival { last_ms: now_ms, undated_ms: if timestamp < DATED_MS_MIN { now_ms } else { 0 } }
    }

    /// Returns the arrival of the records of both.
    pub fn join(self, other: Arrival) -> Arrival {
        Arrival { last_ms: self.last_ms.max(other.last_ms), undated_ms: self.undated_ms.max(other.undated_ms) }
    }

    /// Returns whether the records must stay, whatever their timestamps say.
    pub fn holds(self, retention_ms: i64, now_ms: i64) -> bool {
        self.held_until_ms(retention_ms).is_some_and(|until_ms| now_ms <= until_ms)
    }

    /// Returns the last time at which the records must stay, or `None` if their arrival is unknown.
    pub fn held_until_ms(self, retention_ms: i64) -> Option<i64> {
        let end = |since_ms: i64, hold_ms: i64| (since_ms > 0).then(|| since_ms.saturating_add(hold_ms));
        end(self.last_ms, retention_ms.min(HOLD_MS_MAX)).max(end(self.undated_ms, retention_ms))
    }
}

macro_rules! with_arrival_fields {
    ($($message:ty),*) => {$(
        impl $message {
            /// Returns the arrival of the records.
            pub fn arrival(&self) -> Arrival {
                Arrival { last_ms: self.arrival_ms, undated_ms: self.undated_arrival_ms }
            }

            /// Replaces the arrival of the records.
            pub fn with_arrival(self, arrival: Arrival) -> Self {
                Self { arrival_ms: arrival.last_ms, undated_arrival_ms: arrival.undated_ms, ..self }
            }
        }
    )*};
}

with_arrival_fields!(ArrivalSpan, TierObject, TierPointer, TierTailBackup);

impl ArrivalSpan {
    /// Returns the span of records that have arrived together.
    pub fn new(start_offset: i64, end_offset: i64, arrival: Arrival) -> ArrivalSpan {
        ArrivalSpan { start_offset, end_offset, first_arrival_ms: arrival.last_ms, ..Default::default() }
            .with_arrival(arrival)
    }
}
