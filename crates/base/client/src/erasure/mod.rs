//! The requests about erasures that any client can need: their list, the registration of a copy, and those of views.

mod copies;
mod pages;
mod views;

use chrono::{DateTime, SecondsFormat};
pub use pages::Pages;
use protocol::Uuid;

/// Returns the id for a new erasure. Its text starts with a letter, so a command line never reads it as a flag.
pub fn new_id() -> Uuid {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the operating system provides random numbers");
    bytes[0] &= 0x7f;
    Uuid::from_random(bytes)
}

/// Completes the commands in a text of the controller, which does not know how the user connects.
pub fn with_flags(text: &str, flags: &str) -> String {
    text.replace(" --bootstrap-server BROKER", flags)
}

/// Formats milliseconds since 1970 as `2026-01-01T10:00:00.000Z`. Returns `None` for a negative or an absurd time.
pub fn utc(time_ms: i64) -> Option<String> {
    if time_ms < 0 {
        return None;
    }
    let time = DateTime::from_timestamp_millis(time_ms)?;
    Some(time.to_rfc3339_opts(SecondsFormat::Millis, true))
}
