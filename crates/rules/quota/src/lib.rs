//! Client quotas (KIP-13, KIP-55, KIP-124, KIP-599, KIP-612): the quota that applies to a client, its rate, and its
//! throttle time.
//!
//! [`Limits`] contains the configured quotas, and finds the [`Quota`] of a client. [`Usage`] measures the rates and
//! returns throttle times. All times are durations since an arbitrary start of a monotonic clock.
//!
//! A [`Ledger`] divides the memory for the state that clients create, and [`Slots`] a number of sessions.

#![warn(clippy::missing_errors_doc)]

mod generations;
mod ledger;
mod limits;
mod rate;
mod slots;
mod token_bucket;
mod usage;

pub use ledger::{Charge, Holder, Ledger, OTHER_BROKERS, StateLimit, local_holder};
pub use limits::{Entity, Kind, Limits, Name, Owner, Quota};
pub use rate::Window;
pub use slots::{Slot, Slots};
pub use usage::{Reading, Usage};

use std::time::Duration;

/// Converts seconds to a throttle time: whole milliseconds that fit into a response.
fn throttle_time(seconds: f64) -> Duration {
    // The cast turns negative numbers and NaN into 0.
    Duration::from_millis((seconds * 1000.0).round().clamp(0.0, f64::from(i32::MAX)) as u64)
}
