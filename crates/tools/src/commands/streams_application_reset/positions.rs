//! The new offsets of an application's input topics, and the messages of Kafka's tool about them. Pure.

use std::collections::BTreeMap;

use protocol::TopicPartition;

use crate::commands::consumer_groups::reset::{Goal, PartitionOffsets, Scenario, Target};
use crate::java::order::{DEFAULT_CAPACITY, partition_hash, sort_as_java_map};

/// Returns the lines that name the topics to reset, and the topics that do not exist.
pub fn announcements(inputs: &[String], intermediates: &[String], existing: &[String]) -> Vec<String> {
    let mut lines = Vec::new();
    if !intermediates.is_empty() {
        lines.push("WARN: `--intermediate-topics` is deprecated and will be removed in a future release".to_owned());
    } else if inputs.is_empty() {
        lines.push("No input or intermediate topics specified. Skipping seek.".to_owned());
    }

    for (title, topics) in [("Reset-offsets for input", inputs), ("Seek-to-end for intermediate", intermediates)] {
        if !topics.is_empty() {
            lines.push(format!("{title} topics [{}]", topics.join(", ")));
        }
    }

    for (kind, label, topics) in [("input", "Topic: ", inputs), ("intermediate", "Topic:", intermediates)] {
        let mut missing = topics.iter().filter(|topic| !existing.contains(topic)).peekable();
        if missing.peek().is_some() {
            lines.push(format!("Following {kind} topics are not found, skipping them"));
        }
        lines.extend(missing.map(|topic| format!("{label}{topic}")));
    }
    lines
}

/// Returns the rule for each input partition.
///
/// # Errors
/// Fails unless a file has an offset for exactly these partitions.
pub fn wanted(
    goal: &Goal,
    group: &str,
    partitions: Vec<TopicPartition>,
) -> Result<Vec<(TopicPartition, Scenario)>, String> {
    let mut lines: BTreeMap<TopicPartition, i64> = match goal {
        Goal::AllPartitions(scenario) => return Ok(partitions.into_iter().map(|it| (it, *scenario)).collect()),
        Goal::File(file) => file.of_group(group, true).unwrap_or_default().iter().cloned().collect(),
    };

    let from_file = |partition: TopicPartition| match lines.remove(&partition) {
        Some(offset) => Ok((partition, Scenario::ToOffset(offset))),
        None => Err(format!("The file of --from-file has no offset for the partition {partition}.")),
    };
    let wanted = partitions.into_iter().map(from_file).collect::<Result<_, _>>()?;

    match lines.into_keys().next() {
        Some(partition) => Err(format!("The partition {partition} of --from-file is not in --input-topics.")),
        None => Ok(wanted),
    }
}

/// Returns the new offsets, and the warnings about adjusted offsets. Without a committed offset, a shift starts at the
/// end of the log, or with `starts_early` at its start.
pub fn determine(
    goal: &Goal,
    wanted: Vec<(TopicPartition, Scenario)>,
    known: &BTreeMap<TopicPartition, PartitionOffsets>,
    starts_early: bool,
) -> (Vec<(TopicPartition, i64)>, Vec<String>) {
    let mut offsets = Vec::new();
    let mut warnings = Vec::new();
    for (partition, scenario) in wanted {
        let (offset, warning) =
            position(&partition, scenario, known.get(&partition).copied().unwrap_or_default(), starts_early);
        warnings.push((partition_hash(&partition.topic, partition.partition), warning));
        offsets.push((partition, offset));
    }

    // For these rules, Kafka's tool checks the offsets in a map of another size.
    let is_resized = matches!(goal, Goal::AllPartitions(Scenario::ToOffset(_) | Scenario::ShiftBy(_)));
    sort_as_java_map(&mut warnings, if is_resized { offsets.len() } else { DEFAULT_CAPACITY }, |(hash, _)| *hash);
    (offsets, warnings.into_iter().filter_map(|(_, warning)| warning).collect())
}

fn position(
    TopicPartition { topic, partition }: &TopicPartition,
    scenario: Scenario,
    known: PartitionOffsets,
    starts_early: bool,
) -> (i64, Option<String>) {
    let current = known.committed.unwrap_or(if starts_early { known.earliest } else { known.latest });
    let target = PartitionOffsets { committed: Some(current), ..known }.target(scenario).unwrap_or(Target::At(current));
    let warning = match (scenario, &target) {
        (_, Target::NoRecordSince(_)) => Some(format!(
            "Partition {partition} from topic {topic} is empty, without a committed record. Falling back to latest known offset."
        )),
        (Scenario::ToOffset(_) | Scenario::ShiftBy(_), Target::At(offset) | Target::Nearest(offset, _)) => {
            limit_warning(*offset, known)
        }
        _ => None,
    };
    (target.offset(), warning)
}

/// Kafka's tool also warns about an offset that equals a limit.
fn limit_warning(offset: i64, known: PartitionOffsets) -> Option<String> {
    let (limit, relation) = if offset >= known.latest {
        (known.latest, "higher than latest")
    } else if offset <= known.earliest {
        (known.earliest, "lower than earliest")
    } else {
        return None;
    };
    Some(format!("New offset ({offset}) is {relation} offset. Value will be set to {limit}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::consumer_groups::reset::FilePlan;

    fn partition(number: i32) -> TopicPartition {
        TopicPartition::new("t", number)
    }

    #[test]
    fn without_a_committed_offset_a_shift_starts_where_a_consumer_would() {
        let known = PartitionOffsets { earliest: 10, latest: 20, committed: None, at_time: None };
        let shifted = |count, starts_early| position(&partition(0), Scenario::ShiftBy(count), known, starts_early).0;
        assert_eq!([shifted(-3, false), shifted(3, true), shifted(3, false), shifted(-3, true)], [17, 13, 20, 10]);
    }

    #[test]
    fn a_file_must_have_exactly_the_input_partitions() {
        let goal = Goal::File(FilePlan::parse("t,0,5\nt,1,6").unwrap());
        let of = |count| wanted(&goal, "g", (0..count).map(partition).collect());
        assert_eq!(of(2), Ok(vec![(partition(0), Scenario::ToOffset(5)), (partition(1), Scenario::ToOffset(6))]));
        assert!(of(1).unwrap_err().contains("t-1") && of(3).unwrap_err().contains("t-2"));
    }
}
