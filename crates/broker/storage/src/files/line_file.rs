//! The text format of Kafka's checkpoint files: version 0, the number of entries, and one entry per line.

use std::fmt::Write;

use super::Malformed;

const VERSION: &str = "0";

/// Encodes the entries.
pub(super) fn encode<I: ExactSizeIterator>(entries: I, write: impl Fn(&mut String, I::Item)) -> String {
    let mut text = String::with_capacity(8 + entries.len() * 16);
    // Writing to a string cannot fail.
    let _ = write!(text, "{VERSION}\n{}\n", entries.len());
    for entry in entries {
        write(&mut text, entry);
        text.push('\n');
    }
    text
}

/// Decodes the entries. An empty text has none, because Kafka creates the file before it first writes it.
pub(super) fn decode<T>(text: &str, parse: impl Fn(&str) -> Option<T>) -> Result<Vec<T>, Malformed> {
    let mut lines = text.lines();
    let Some(version) = lines.next() else { return Ok(Vec::new()) };
    if version.trim() != VERSION {
        return Err(Malformed::because("the version of the checkpoint is not 0"));
    }
    if !text.ends_with('\n') {
        return Err(Malformed::because("the last line is incomplete"));
    }

    let count = lines.next().and_then(|line| line.trim().parse::<usize>().ok());
    let count = count.ok_or(Malformed::because("the number of entries is missing"))?;
    let entries = lines.map(|line| parse(line).ok_or_else(|| not_an_entry(line))).collect::<Result<Vec<T>, _>>()?;
    if entries.len() != count {
        return Err(Malformed(format!("expected {count} entries, found {}", entries.len()).into()));
    }
    Ok(entries)
}

fn not_an_entry(line: &str) -> Malformed {
    let start: String = line.chars().take(80).collect();
    Malformed(format!("invalid checkpoint entry: {start:?}").into())
}
