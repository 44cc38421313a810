//! Metrics for hot paths (pure): an update needs one or two atomic additions and no lock.

#![warn(clippy::missing_errors_doc)]

mod histogram;
mod window;

pub use histogram::{Histogram, HistogramReading, Scale};
pub use window::{WINDOW_SECONDS, Window};
