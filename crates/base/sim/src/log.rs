//! The log of a replay.

use std::fmt::{Debug, Write};

use host::threads::{is_simulated, uptime};
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// Prints the events of a simulation up to a level, each with the simulated time in seconds and the simulated thread.
struct Printer(LevelFilter);

impl Subscriber for Printer {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.0
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _ =
                if field.name() == "message" { write!(text, " {value:?}") } else { write!(text, " {field}={value:?}") };
        });
        let level = event.metadata().level();
        let target = event.metadata().target();
        if is_simulated() {
            println!("{:.3} {:<22} {level:>5} {target}:{text}", uptime().as_secs_f64(), crate::thread_name());
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// Runs a simulation, and prints its log if `RUST_LOG` is a level such as `debug`.
pub fn print_log_during<T>(simulation: impl FnOnce() -> T) -> T {
    match std::env::var("RUST_LOG").ok().and_then(|level| level.parse().ok()) {
        Some(level) => tracing::subscriber::with_default(Printer(level), simulation),
        None => simulation(),
    }
}
