//! The tools for automated tests. They print events as lines of JSON on standard output, in the format of Kafka's
//! system tests. Each event starts with its time and name.

mod acknowledge_pattern;
pub mod consumer;
mod consumer_arguments;
pub mod producer;
mod share_arguments;
pub mod share_consumer;

use std::io::{self, Write};

use serde::Serialize;

use crate::connection::now_ms;
use crate::terminal::output::stdout;

/// The JSON object of an event.
#[derive(Serialize)]
struct Event<'a, T> {
    /// Milliseconds since 1970.
    timestamp: i64,
    name: &'a str,
    #[serde(flatten)]
    fields: T,
}

/// The fields of an event that has only a name.
#[derive(Serialize)]
struct NoFields {}

/// Prints an event and flushes the output.
fn print_event<T: Serialize>(name: &str, fields: T) -> io::Result<()> {
    let mut line = serde_json::to_vec(&Event { timestamp: now_ms(), name, fields })?;
    line.push(b'\n');
    let mut out = stdout();
    out.write_all(&line)?;
    out.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_starts_with_its_time_and_name() {
        #[derive(Serialize)]
        struct Fields {
            sent: u64,
            acked: u64,
        }
        let event = Event { timestamp: 7, name: "tool_data", fields: Fields { sent: 2, acked: 1 } };
        let line = serde_json::to_string(&event).unwrap();
        assert_eq!(line, r#"{"timestamp":7,"name":"tool_data","sent":2,"acked":1}"#);
        let event = Event { timestamp: 7, name: "startup_complete", fields: NoFields {} };
        assert_eq!(serde_json::to_string(&event).unwrap(), r#"{"timestamp":7,"name":"startup_complete"}"#);
    }
}
