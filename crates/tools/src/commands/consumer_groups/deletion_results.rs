//! The results of deleting groups or committed offsets. Pure except for `print_json`.

use std::io::Write;

use serde_json::json;

use crate::terminal::columns::{DEFAULT_WIDTH, MISSING, line, width};
use crate::terminal::failure::Failure;
use crate::terminal::output::Print;
use crate::terminal::table::{Output, Table};

/// A group, and the error if it was not deleted.
pub type GroupResult = (String, Option<String>);
/// A topic, a partition, and the error if its offset was not deleted.
/// The partition is `None` if the topic could not be described.
pub type OffsetResult = (String, Option<i32>, Option<String>);

/// Returns a table with a row for each group.
pub fn group_table(results: &[GroupResult]) -> Table {
    let mut table = Table::new(&["Group", "Error"]);
    for (group, error) in results.iter() {
        table.add([json!(group), json!(error)]);
    }
    table
}

/// Returns a table with a row for each partition.
pub fn offset_table(results: &[OffsetResult]) -> Table {
    let mut table = Table::new(&["Topic", "Partition", "Error"]);
    for (topic, partition, error) in results {
        table.add([json!(topic), json!(partition), json!(error)]);
    }
    table
}

/// Prints the results as JSON. Fails if there is an error, so that the exit code is not 0.
pub fn print_json(results: &Table, out: &mut impl Write) -> Result<(), Failure> {
    out.write_text(results.show(Output::Json))?;
    if results.has("Error") { Err(Failure::Reported) } else { Ok(()) }
}

/// Returns the text of Kafka's tool for `consumer`, `share` or `streams` groups.
pub fn group_lines(kind: &str, results: &[GroupResult]) -> Vec<String> {
    let deleted = results.iter().filter(|(_, error)| error.is_none()).map(|(id, _)| format!("'{id}'"));
    let deleted = deleted.collect::<Vec<_>>().join(", ");
    let failed = results.iter().filter_map(|(id, error)| Some((id, error.as_ref()?)));
    let mut lines: Vec<String> =
        failed.map(|(id, error)| format!("* Group '{id}' could not be deleted due to: {error}")).collect();
    if lines.is_empty() {
        let deleted = if kind == "streams" && deleted.is_empty() { "''" } else { &deleted };
        return vec![format!("Deletion of requested {kind} groups ({deleted}) was successful.")];
    }

    lines.insert(0, format!("\nError: Deletion of some {kind} groups failed:"));
    if !deleted.is_empty() {
        let end = if kind == "streams" { "." } else { "" };
        lines.push(format!("\nThese {kind} groups were deleted successfully: {deleted}{end}"));
    }
    lines
}

/// Formats the table of Kafka's tool with its title.
pub fn offset_lines(results: &[OffsetResult]) -> Vec<String> {
    let topic_width = width(results.iter().map(|(topic, ..)| topic.as_str()), DEFAULT_WIDTH);
    let row = |topic: &str, partition: &str, status: &str| {
        line(&[(topic, topic_width), (partition, 10), (status, DEFAULT_WIDTH)])
    };
    let result = |(topic, partition, error): &OffsetResult| {
        let number = partition.map_or_else(|| MISSING.to_owned(), |number| number.to_string());
        let status = error.as_ref().map_or_else(|| "Successful".to_owned(), |error| format!("Error: {error}"));
        row(topic, &number, &status)
    };
    std::iter::once(row("TOPIC", "PARTITION", "STATUS")).chain(results.iter().map(result)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(id: &str, error: Option<&str>) -> GroupResult {
        (id.to_owned(), error.map(str::to_owned))
    }

    #[test]
    fn groups_that_were_not_deleted_are_listed_with_the_error() {
        let deleted = [group("a", None), group("b", None)];
        let words = "Deletion of requested consumer groups ('a', 'b') was successful.";
        assert_eq!(group_lines("consumer", &deleted), [words]);
        let lines = group_lines("consumer", &[group("a", None), group("b", Some("No."))]);
        assert_eq!(
            lines,
            [
                "\nError: Deletion of some consumer groups failed:",
                "* Group 'b' could not be deleted due to: No.",
                "\nThese consumer groups were deleted successfully: 'a'",
            ]
        );
    }

    #[test]
    fn json_output_fails_if_a_group_was_not_deleted() {
        let mut out = Vec::new();
        assert_eq!(print_json(&group_table(&[group("a", None)]), &mut out), Ok(()));
        assert_eq!(print_json(&group_table(&[group("b", Some("No."))]), &mut out), Err(Failure::Reported));
        let lines = "[{\"error\":null,\"group\":\"a\"}]\n[{\"error\":\"No.\",\"group\":\"b\"}]\n";
        assert_eq!(String::from_utf8(out).unwrap(), lines);
    }

    #[test]
    fn a_topic_that_could_not_be_described_has_no_partition() {
        let results = [("t".to_owned(), None, Some("No.".to_owned())), ("u".to_owned(), Some(3), None)];
        let lines = offset_lines(&results);
        assert_eq!(lines[1], "t               -          Error: No.     ");
        assert_eq!(lines[2], "u               3          Successful     ");
        assert_eq!(offset_table(&results).json()[0]["partition"], json!(null));
    }
}
