//! The log of a simulation.

use std::sync::mpsc::{Sender, channel};
use std::{fmt, io};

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

/// The subscriber writes each line with one call.
struct Lines(Sender<String>);

impl io::Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.send(String::from_utf8_lossy(line).into_owned()).map_err(io::Error::other)?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the lines that all nodes log during a part of a simulation. `filter` has the syntax of `RUST_LOG`.
pub fn lines_during(filter: &str, part: impl FnOnce()) -> Vec<String> {
    let (sender, lines) = channel();
    let filter = EnvFilter::new(filter);
    let log = tracing_subscriber::fmt().with_timer(TimeAndThread).with_env_filter(filter).with_ansi(false);
    tracing::subscriber::with_default(log.with_writer(move || Lines(sender.clone())).finish(), part);
    lines.try_iter().collect()
}
