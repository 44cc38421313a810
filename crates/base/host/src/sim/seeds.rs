//! Which seeds a random test runs.

use std::ops::Range;

/// Returns the seeds of a test: the first tenth of `all`, because `cargo test` does not optimize.
///
/// Three environment variables change this. `ALL_SEEDS=1` selects all of them, as in CI. The variable with the name
/// `count_variable` sets their number, and `SEED` sets the first one.
pub fn seeds(count_variable: &str, all: Range<u64>) -> Range<u64> {
    let divisor = if variable("ALL_SEEDS") == Some(1) { 1 } else { 10 };
    let count = variable(count_variable).unwrap_or((all.end - all.start).div_ceil(divisor));
    let first = variable("SEED").unwrap_or(all.start);
    first..first + count
}

/// Returns the number in an environment variable of a test, if it is set.
///
/// # Panics
/// If the value is no number. The test would otherwise pass without running what the developer asked for.
pub fn variable(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} must be a whole number, not '{value}'")))
}
