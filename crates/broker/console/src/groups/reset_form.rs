//! The fields of a reset's forms. Pure.

use admin::groups::reset::OffsetChange;

/// Encodes changes for a form: for each topic its name and three numbers for each partition.
/// Forms do not escape these separators.
pub(super) fn encode(changes: &[OffsetChange]) -> String {
    let mut topics = Vec::new();
    for of_topic in changes.chunk_by(|a, b| a.topic == b.topic) {
        let mut text = of_topic[0].topic.clone();
        for change in of_topic {
            text += &format!(" {} {} {}", change.partition, change.current_offset.unwrap_or(-1), change.new_offset);
        }
        topics.push(text);
    }
    topics.join("*")
}

/// Decodes the result of [`encode`].
pub(super) fn decode(text: &str) -> Option<Vec<OffsetChange>> {
    let mut changes = Vec::new();
    for part in text.split('*') {
        let (topic, numbers) = part.split_once(' ').filter(|(topic, _)| topic.len() <= TOPIC_BYTES_MAX)?;
        let mut numbers = numbers.split(' ').map(|word| word.parse::<i64>().ok());
        while let Some(partition) = numbers.next() {
            let partition = partition?.try_into().ok()?;
            let current = numbers.next()??;
            let new_offset = numbers.next()??;
            let current_offset = (current >= 0).then_some(current);
            changes.push(OffsetChange { topic: topic.to_owned(), partition, current_offset, new_offset });
            if changes.len() > PARTITIONS_MAX {
                return None;
            }
        }
    }
    Some(changes)
}

/// The number of partitions in a reset. Its form fits into a request.
pub(super) const PARTITIONS_MAX: usize = 100_000;
const TOPIC_BYTES_MAX: usize = 249;

/// Parses a list such as `0, 2`. Returns each number once, in ascending order.
pub(super) fn parse_partitions(text: &str) -> Option<Vec<i32>> {
    let mut numbers: Vec<i32> = text.split(',').map(|word| word.trim().parse().ok()).collect::<Option<_>>()?;
    numbers.sort_unstable();
    numbers.dedup();
    Some(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_changes_can_be_decoded() {
        let change = |topic: &str, partition, current_offset| OffsetChange {
            topic: topic.to_owned(),
            partition,
            current_offset,
            new_offset: 20,
        };
        let changes = [change("a.b", 0, Some(0)), change("a.b", 1, None), change("7", 3, Some(i64::MAX))];
        assert_eq!(decode(&encode(&changes)), Some(changes.to_vec()));
    }

    #[test]
    fn damaged_changes_are_rejected() {
        for text in ["", "t", "t ", "t 0 1", "t 0 1 2 3", "t 0 1 x", "t 0 1 2*", "t 9999999999 1 2"] {
            assert_eq!(decode(text), None, "{text}");
        }
    }

    #[test]
    fn a_list_of_partitions_contains_only_numbers() {
        assert_eq!(parse_partitions("2, 0,2"), Some(vec![0, 2]));
        assert_eq!(parse_partitions("1-3"), None);
    }
}
