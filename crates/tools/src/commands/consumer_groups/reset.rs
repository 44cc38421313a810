//! The selections, files and tables of `--reset-offsets`. [`admin::groups::reset`] determines the new offsets.

use std::collections::BTreeMap;
use std::io::{self, Write};

pub use admin::groups::reset::{PartitionOffsets, Scenario, Target};
use protocol::TopicPartition;
use serde_json::{Value, json};

use crate::java::order::{DEFAULT_CAPACITY, name_hash, partition_hash, sort_as_java_map};
use crate::java::text::entries;
use crate::terminal::columns::{DEFAULT_WIDTH, line, paragraph, width};
use crate::terminal::output::{Print, records, stdout};
use crate::terminal::table::Output;

/// The new offsets of the groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// The same rule for each partition.
    AllPartitions(Scenario),
    /// The offsets in a file.
    File(FilePlan),
}

/// Returns Kafka's message about a group that has members.
pub fn active_group_message(group: &str, state: &str) -> String {
    format!("Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}.")
}

/// A topic and some of its partitions, for example `orders:0,2`. `None` means all partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicChoice {
    /// The topic.
    pub topic: String,
    /// The partitions.
    pub partitions: Option<Vec<i32>>,
}

impl TopicChoice {
    /// Parses a topic with optional partitions.
    ///
    /// # Errors
    /// Kafka's message about an invalid text.
    pub fn parse(text: &str) -> Result<TopicChoice, String> {
        let parts: Vec<&str> = text.split(':').collect();
        match parts[..] {
            [topic] => Ok(TopicChoice { topic: topic.to_owned(), partitions: None }),
            [topic, numbers] => {
                let number = |word: &str| {
                    let number = word.parse();
                    number.map_err(|_| format!("Invalid partition '{word}' specified in topic arg '{text}''"))
                };
                let partitions = entries(numbers).map(number).collect::<Result<_, _>>()?;
                Ok(TopicChoice { topic: topic.to_owned(), partitions: Some(partitions) })
            }
            _ => Err(format!("Invalid topic arg '{text}', expected topic name and partitions")),
        }
    }
}

/// The offsets in a file for each group. The key is `None` for lines without a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FilePlan {
    groups: BTreeMap<Option<String>, Vec<(TopicPartition, i64)>>,
}

impl FilePlan {
    /// Parses lines of `topic,partition,offset` or `group,topic,partition,offset`, the format of `--export`.
    ///
    /// # Errors
    /// Names the line that has another format or a negative offset.
    pub fn parse(text: &str) -> Result<FilePlan, String> {
        let mut plan = FilePlan::default();
        for row in config::table::rows(text.as_bytes(), b',') {
            let row = row?;
            let (group, [topic, partition, offset]) = match row.filled_cells() {
                [topic, partition, offset] => (None, [topic, partition, offset]),
                [group, topic, partition, offset] => (Some(group.clone()), [topic, partition, offset]),
                _ => return Err(row.error("expected topic,partition,offset or group,topic,partition,offset")),
            };

            let invalid = |name, cell| row.error(&format!("the {name} `{cell}` is not a number"));
            let number = partition.parse().map_err(|_| invalid("partition", partition))?;
            let partition = TopicPartition::new(topic.as_str(), number);
            let offset: i64 = offset.parse().map_err(|_| invalid("offset", offset))?;
            if offset < 0 {
                return Err(row.error("Invalid negative offset"));
            }

            plan.groups.entry(group).or_default().push((partition, offset));
        }
        Ok(plan)
    }

    /// Returns the plan of a file whose lines have no group.
    pub fn of_only_group(offsets: Vec<(TopicPartition, i64)>) -> FilePlan {
        FilePlan { groups: [(None, offsets)].into() }
    }

    /// Returns the offsets of a group. Lines without a group apply if it is the only selected group.
    pub fn of_group(&self, group: &str, is_only: bool) -> Option<&[(TopicPartition, i64)]> {
        let named = self.groups.get(&Some(group.to_owned()));
        let unnamed = if is_only { self.groups.get(&None) } else { None };
        unnamed.or(named).map(Vec::as_slice)
    }
}

/// The new offsets of groups, in the order of Kafka's tool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    groups: Vec<(String, Vec<(TopicPartition, i64)>)>,
}

impl Plan {
    /// Adds a group. A group that must not be reset has no offsets.
    pub fn add(&mut self, group: &str, mut offsets: Vec<(TopicPartition, i64)>) {
        sort_by_partition(&mut offsets, |(partition, _)| partition);
        self.groups.push((group.to_owned(), offsets));
        sort_as_java_map(&mut self.groups, DEFAULT_CAPACITY, |(group, _)| name_hash(group));
    }

    fn rows(&self) -> impl Iterator<Item = (&str, &TopicPartition, i64)> {
        self.groups.iter().flat_map(|(group, offsets)| {
            offsets.iter().map(move |(partition, offset)| (group.as_str(), partition, *offset))
        })
    }

    /// Prints the plan as JSON or as the table of `lines`.
    /// For `--export`, `export` says whether each line starts with the group.
    pub fn print(&self, output: Output, export: Option<bool>, lines: impl Fn(&Plan) -> Vec<String>) -> io::Result<()> {
        match (export, output) {
            (Some(with_groups), _) => records().write_text(self.csv(with_groups) + "\n"),
            (None, Output::Json) => writeln!(stdout(), "{}", self.json()),
            (None, Output::Text) => stdout().write_text(paragraph(&lines(self))),
        }
    }

    /// Formats the plan as a table.
    pub fn lines(&self) -> Vec<String> {
        let group_width = width(self.groups.iter().map(|(group, _)| group.as_str()), DEFAULT_WIDTH);
        let topic_width = width(self.rows().map(|(_, partition, _)| &*partition.topic), DEFAULT_WIDTH);
        self.lines_with_widths([group_width, topic_width, 0])
    }

    /// Formats the plan as a table with fixed widths for the group, the topic and the offset.
    pub fn lines_with_widths(&self, [group_width, topic_width, offset_width]: [usize; 3]) -> Vec<String> {
        let row = |group: &str, topic: &str, partition: &str, offset: &str| {
            line(&[(group, group_width), (topic, topic_width), (partition, 10), (offset, offset_width)])
        };
        let title = (!self.groups.is_empty()).then(|| row("GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"));
        let rows = self
            .rows()
            .map(|(group, tp, offset)| row(group, &tp.topic, &tp.partition.to_string(), &offset.to_string()));
        title.into_iter().chain(rows).collect()
    }

    /// Formats the plan as lines for [`FilePlan::parse`].
    pub fn csv(&self, with_groups: bool) -> String {
        let row = |(group, tp, offset): (&str, &TopicPartition, i64)| {
            let group = if with_groups { format!("{},", cell(group)) } else { String::new() };
            format!("{group}{},{},{offset}\n", cell(&tp.topic), tp.partition)
        };
        self.rows().map(row).collect()
    }

    /// Returns the plan as JSON.
    pub fn json(&self) -> Value {
        let row = |(group, tp, offset): (&str, &TopicPartition, i64)| {
            json!({
                "group": group, "topic": tp.topic, "partition": tp.partition, "newOffset": offset,
            })
        };
        self.rows().map(row).collect()
    }
}

/// The maximum length of a cell without quotes.
const PLAIN_BYTES_MAX: usize = 24;

/// Formats a cell of a CSV file. Like in Kafka's files, long cells are quoted too.
fn cell(text: &str) -> String {
    let is_plain = text.len() <= PLAIN_BYTES_MAX && text.bytes().all(|byte| byte > b',');
    if is_plain { text.to_owned() } else { format!("\"{}\"", text.replace('"', "\"\"")) }
}

/// Sorts entries by partition in the order of Kafka's tool.
pub fn sort_by_partition<T>(entries: &mut [T], partition_of: impl Fn(&T) -> &TopicPartition) {
    sort_as_java_map(entries, DEFAULT_CAPACITY, |entry| {
        let TopicPartition { topic, partition } = partition_of(entry);
        partition_hash(topic, *partition)
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic_partition(topic: &str, partition: i32) -> TopicPartition {
        TopicPartition::new(topic, partition)
    }

    #[test]
    fn the_partitions_of_a_topic_are_optional() {
        let choice = |partitions| Ok(TopicChoice { topic: "t".to_owned(), partitions });
        assert_eq!(TopicChoice::parse("t"), choice(None));
        assert_eq!(TopicChoice::parse("t:0,2"), choice(Some(vec![0, 2])));
        let words = "Invalid partition 'x' specified in topic arg 't:x''";
        assert_eq!(TopicChoice::parse("t:x"), Err(words.to_owned()));
        assert!(TopicChoice::parse("t:0:1").is_err());
    }

    #[test]
    fn long_cells_are_quoted() {
        assert_eq!(cell("twenty-four-letters-it-is"), "\"twenty-four-letters-it-is\"");
        assert_eq!(cell("twenty-four-letters-it-i"), "twenty-four-letters-it-i");
    }

    #[test]
    fn an_exported_plan_can_be_parsed() {
        let mut plan = Plan::default();
        plan.add("g", vec![(topic_partition("t", 0), 3)]);
        plan.add("the \"h\", a group", vec![(topic_partition("u", 0), 1)]);
        let csv = plan.csv(true);
        assert!(csv.contains("g,t,0,3\n") && csv.contains("\"the \"\"h\"\", a group\",u,0,1\n"), "{csv}");
        let file = FilePlan::parse(&csv).unwrap();
        assert_eq!(file.of_group("the \"h\", a group", false), Some(&[(topic_partition("u", 0), 1)][..]));
        assert_eq!(file.of_group("i", false), None);
    }

    #[test]
    fn lines_without_a_group_apply_to_the_only_group() {
        let file = FilePlan::parse("t,0,2\n\n\"t\", 1, 1\n").unwrap();
        assert_eq!(file.of_group("g", true), Some(&[(topic_partition("t", 0), 2), (topic_partition("t", 1), 1)][..]));
        assert_eq!(file.of_group("g", false), None);
    }

    #[test]
    fn an_invalid_line_is_reported_with_its_number() {
        assert_eq!(FilePlan::parse("t,0,1\nt,0,-1"), Err("line 2: Invalid negative offset".to_owned()));
        assert!(FilePlan::parse("t,0,1\nt,x,1").unwrap_err().starts_with("line 2: the partition `x`"));
        assert!(FilePlan::parse("t").is_err());
    }

    #[test]
    fn the_plan_equals_that_of_apache_kafka() {
        let mut plan = Plan::default();
        plan.add("g", vec![(topic_partition("t", 0), 0), (topic_partition("t", 1), 4)]);
        plan.add("busy", Vec::new());
        assert_eq!(
            plan.lines(),
            [
                "GROUP           TOPIC           PARTITION  NEW-OFFSET",
                "g               t               1          4",
                "g               t               0          0",
            ]
        );
        assert_eq!(Plan::default().lines(), Vec::<String>::new());
    }
}
