//! The tools for automated tests. They print events as lines of JSON on standard output, in the format of Kafka's system tests. Each event
//! starts with its time and name.

mod acknowledge_pattern;
pub mod consumer;
mod consumer_arguments;
pub mod producer;
mod share_arguments;
pub mod share_consumer;

use std::io::{self, Write};

use protocol::ErrorCode;
use serde::Serialize;

use crate::connection::now_ms;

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
    let mut out = io::stdout().lock();
    out.write_all(&line)?;
    out.flush()
}

/// Returns the Java class of an error, for example `class org.apache.kafka.common.errors.TimeoutException`.
pub fn class(code: Option<ErrorCode>) -> String {
    let code = code.unwrap_or(ErrorCode::RequestTimedOut);
    let mut name = String::from("class org.apache.kafka.common.errors.");
    for word in code.name().split('_') {
        let (first, rest) = word.split_at(word.len().min(1));
        name.push_str(first);
        name.push_str(&rest.to_lowercase());
    }
    if !name.ends_with("Exception") {
        name.push_str("Exception");
    }
    name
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

    #[test]
    fn an_error_has_the_class_name_of_kafkas_exception() {
        let class = |code| class(Some(code));
        let errors = "class org.apache.kafka.common.errors.";
        assert_eq!(class(ErrorCode::NotLeaderOrFollower), format!("{errors}NotLeaderOrFollowerException"));
        assert_eq!(class(ErrorCode::InvalidTopicException), format!("{errors}InvalidTopicException"));
    }
}
