//! The log of a replay.

use std::fmt;

use host::threads::uptime;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

/// Starts each line with the simulated time in seconds and the simulated thread.
struct TimeAndThread;

impl FormatTime for TimeAndThread {
    fn format_time(&self, line: &mut Writer<'_>) -> fmt::Result {
        write!(line, "{:.3} {:<22}", uptime().as_secs_f64(), sim::thread_name())
    }
}

/// Prints the log of a simulation. `RUST_LOG` selects the lines.
pub fn print_during<T>(simulation: impl FnOnce() -> T) -> T {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("debug"));
    let log = tracing_subscriber::fmt().with_timer(TimeAndThread).with_env_filter(filter);
    tracing::subscriber::with_default(log.with_ansi(false).with_test_writer().finish(), simulation)
}
