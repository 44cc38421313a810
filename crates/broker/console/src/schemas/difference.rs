//! Lays out the text of a schema, and compares two texts line by line.

use std::time::{Duration, Instant};

use schemars::JsonSchema;
use serde::Serialize;
use similar::{Algorithm, DiffTag, capture_diff_slices_deadline};

use crate::topics::indented_within;

/// The limit for the product of a text's size and its depth, which bounds the indentation.
const INDENTATION_MAX: usize = 8 << 20;
const JOINED_BYTES_MAX: usize = 100;
/// After this time, the lines that are not compared yet count as changed.
const DURATION_MAX: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "LineChange")]
pub(super) enum Change {
    Same,
    Removed,
    Added,
}

/// Neighbouring lines with the same change.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ChangedLines")]
pub(super) struct Lines {
    pub change: Change,
    /// Each line ends with a line feed.
    pub text: String,
}

/// Indents JSON, with each short field on a single line. Other text stays as it is.
pub(super) fn laid_out(schema: &str) -> String {
    let Some(json) = indented_within(schema, INDENTATION_MAX / schema.len().max(1)) else { return schema.to_owned() };

    let mut text = String::new();
    // The positions in `text` of the lines whose brackets are still open.
    let mut starts = Vec::new();
    for line in json.lines() {
        let start = if line.trim_start().starts_with(['}', ']']) { starts.pop() } else { None };
        if line.ends_with(['{', '[']) {
            let indentation = line.len() - line.trim_start().len();
            starts.push(text.len() + indentation);
        }
        text.extend([line, "\n"]);

        // The fields of a schema are at the second level.
        if let Some(start) = start
            && starts.len() >= 2
            && text.len() - start < 10 * JOINED_BYTES_MAX
        {
            let joined = Vec::from_iter(text[start..].lines().map(str::trim_start)).join(" ");
            if joined.len() <= JOINED_BYTES_MAX {
                text.replace_range(start..text.len() - 1, &joined);
            }
        }
    }
    text
}

/// A new last field adds a comma to the line before it. That is no change.
fn without_commas(text: &str) -> Vec<&str> {
    text.lines().map(|line| line.strip_suffix(',').unwrap_or(line)).collect()
}

/// Returns all lines of both texts.
pub(super) fn compare(old: &str, new: &str) -> Vec<Lines> {
    let deadline = Some(Instant::now() + DURATION_MAX);
    let steps = capture_diff_slices_deadline(Algorithm::Myers, &without_commas(old), &without_commas(new), deadline);
    let old = Vec::from_iter(old.lines());
    let new = Vec::from_iter(new.lines());

    let mut all = Vec::<Lines>::new();
    let mut add = |change, lines: &[&str]| {
        let text = lines.iter().flat_map(|line| [*line, "\n"]);
        match all.last_mut() {
            Some(last) if last.change == change => last.text.extend(text),
            _ if lines.is_empty() => {}
            _ => all.push(Lines { change, text: text.collect() }),
        }
    };

    for step in steps {
        if step.tag() == DiffTag::Equal {
            add(Change::Same, &new[step.new_range()]);
        } else {
            add(Change::Removed, old.get(step.old_range()).unwrap_or_default());
            add(Change::Added, new.get(step.new_range()).unwrap_or_default());
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without(all: &[Lines], change: Change) -> String {
        all.iter().filter(|lines| lines.change != change).map(|lines| &*lines.text).collect()
    }

    #[test]
    fn a_new_field_is_one_line() {
        let old = laid_out(r#"{"fields":[{"name":"a"},{"name":"b"}]}"#);
        let new = laid_out(r#"{"fields":[{"name":"b"},{"name":"울","type":["null",{}]}]}"#);
        let expected = "    { \"name\": \"a\" },\n    { \"name\": \"울\", \"type\": [ \"null\", {} ] }\n";
        assert_eq!(without(&compare(&old, &new), Change::Same), expected);
    }

    #[test]
    fn huge_texts_are_compared_but_not_indented() {
        let old = "a\nb\n".repeat(2000);
        let new = "b\na\n".repeat(2000);
        assert_eq!(without(&compare(&old, &new), Change::Removed), new);
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        assert_eq!(laid_out(&deep), deep);
    }

    proptest::proptest! {
        #[test]
        fn a_difference_contains_both_texts(old in "([abc]?\n){0,9}", new in "([abc]?\n){0,9}") {
            let all = compare(&old, &new);
            assert_eq!((without(&all, Change::Added), without(&all, Change::Removed)), (old, new));
        }
    }
}
