//! `--log-format json` for the lines that do not pass through the log.

use std::ffi::OsString;
use std::fmt;
use std::sync::OnceLock;

/// Whether the command line asks for JSON. Errors may be printed before it is parsed.
pub fn is_json() -> bool {
    static IS_JSON: OnceLock<bool> = OnceLock::new();
    *IS_JSON.get_or_init(|| asks_for_json(&std::env::args_os().collect::<Vec<_>>()))
}

fn asks_for_json(words: &[OsString]) -> bool {
    let pairs = words.windows(2).any(|pair| pair[0] == "--log-format" && pair[1] == "json");
    pairs || words.iter().any(|word| word == "--log-format=json")
}

/// A line with the fields of the log, for text that does not go through the log.
pub(crate) fn json_line(level: &str, text: fmt::Arguments<'_>) -> String {
    let time = chrono::Utc::now().to_rfc3339_opts(chrono::SecondsFormat::Micros, true);
    let text = text.to_string();
    serde_json::json!({ "timestamp": time, "level": level, "message": text.trim(), "target": "yeoul" }).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_asked_for_by_one_word_or_two() {
        let asks = |line: &str| asks_for_json(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        assert!(asks("yeoul server --log-format json") && asks("yeoul --log-format=json server"));
        assert!(!asks("yeoul server --log-format text json"));
    }
}
