//! Parses the JSON file of `--offset-json-file`.

use protocol::TopicPartition;
use serde_json::Value;

use crate::json_fields::{array, duplicates, field, integer, long, string, versioned};

/// Returns the first offset to keep in each partition.
///
/// # Errors
/// Kafka's message about missing or duplicate entries.
pub fn parse(text: &str) -> Result<Vec<(TopicPartition, i64)>, String> {
    let file = versioned(text)?;
    let partitions = array(file.get("partitions").ok_or("Missing partitions field")?)?;
    let offsets = partitions.iter().map(offset).collect::<Result<Vec<_>, _>>()?;

    let duplicate = duplicates(offsets.iter().map(|(partition, _)| partition));
    if duplicate.is_empty() {
        return Ok(offsets);
    }
    let duplicate: Vec<String> = duplicate.iter().map(ToString::to_string).collect();
    Err(format!("Offset json file contains duplicate topic partitions: {}", duplicate.join(",")))
}

fn offset(entry: &Value) -> Result<(TopicPartition, i64), String> {
    let topic = string(field(entry, "topic")?)?;
    let partition = integer(field(entry, "partition")?)?;
    Ok((TopicPartition::new(topic, partition), long(field(entry, "offset")?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_names_partitions_and_offsets() {
        let text = r#"{"partitions": [{"topic": "t", "partition": 1, "offset": -1}], "version": 1}"#;
        assert_eq!(parse(text), Ok(vec![(TopicPartition::new("t", 1), -1)]));
        assert_eq!(parse(r#"{"partitions": []}"#), Ok(Vec::new()));
    }

    #[test]
    fn an_invalid_file_is_rejected_with_kafkas_message() {
        for (text, words) in [
            ("nonsense", "The input string is not a valid JSON: expected ident at line 1 column 2"),
            ("{}", "Missing partitions field"),
            (r#"{"partitions": [], "version": 2}"#, "Not supported version field value 2"),
            (r#"{"partitions": [{"topic": "t", "partition": 0}]}"#, "No such field exists: `offset`"),
            (
                r#"{"partitions": [{"topic": "t", "partition": "x", "offset": 1}]}"#,
                r#"Expected `Integer` value, received "x""#,
            ),
            (
                r#"{"partitions": [{"topic": "t", "partition": 0, "offset": 1}, {"topic": "t", "partition": 0, "offset": 2}]}"#,
                "Offset json file contains duplicate topic partitions: t-0",
            ),
        ] {
            assert_eq!(parse(text), Err(words.to_owned()), "{text}");
        }
    }
}
