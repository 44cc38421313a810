//! Sizes and prices a cluster, on premises and in a cloud (pure).
//! `docs/internals/decisions/operations.md#the-model-of-yeoul-plan` explains the formulas.
//!
//! Rates are MiB/s after compression, sizes are GiB, and costs are US dollars a month.

#![warn(clippy::missing_errors_doc)]

mod comparison;
mod estimate;
mod prices;
mod size;
mod workload;

pub use comparison::{BreakEven, Plan, SENSITIVITY_STEP, Sensitivity, WRITE_SEARCHED_MAX};
pub use estimate::{Charge, Choice, Estimate, Part};
pub use prices::{BUILT_IN_PRICES, DEFAULT_REGION, Market, Price, Prices};
pub use size::{Resource, Size, Witness};
pub use workload::{DEFAULT_LOCAL_HOURS, Demand, OutOfRange, Workload};

/// The bytes of a MiB.
pub const MIB: f64 = 1_048_576.0;
/// The hours of a month, as cloud providers count them.
pub const MONTH_HOURS: f64 = 730.0;

/// Returns the GiB that a rate in MiB/s moves in this time.
pub fn gib(rate: f64, hours: f64) -> f64 {
    rate * hours * 3600.0 / 1024.0
}

/// Returns the average MiB/s of events with a size in bytes.
pub fn rate_of_events(events_per_day: f64, event_bytes: f64) -> f64 {
    events_per_day * event_bytes / MIB / 86_400.0
}
