//! Sorts entries in the order of a Java hash map, in which Kafka's tools print them.
//! Scripts compare the output, so it must be the same.

use protocol::ErrorCode;
use protocol::messages::metadata_response::MetadataResponseTopic;

/// The default capacity of Java's `HashMap`.
pub const DEFAULT_CAPACITY: usize = 16;

/// Sorts entries in the iteration order of a Java `HashMap` that was created with this capacity and filled in the
/// current order. `hash` returns the hash of an entry's key.
pub fn sort_as_java_map<T>(entries: &mut [T], capacity: usize, hash: impl Fn(&T) -> u32) {
    let buckets = buckets(entries.len(), capacity);
    entries.sort_by_key(|entry| bucket(hash(entry), buckets));
}

/// Returns the names of the existing topics in the order of Java's `Admin.listTopics`. Pass the topics in the order of
/// the broker's response, because names in the same bucket keep that order.
pub fn listed_topics(mut topics: Vec<MetadataResponseTopic>) -> Vec<String> {
    topics.retain(|topic| topic.error_code != ErrorCode::UnknownTopicOrPartition.code());
    let mut names: Vec<String> = topics.into_iter().filter_map(|topic| topic.name).collect();
    sort_as_java_map(&mut names, DEFAULT_CAPACITY, |name| name_hash(name));
    names
}

/// Returns the final number of buckets: a power of two, of which at most three quarters are used.
fn buckets(entries: usize, capacity: usize) -> usize {
    let mut buckets = capacity.next_power_of_two();
    while entries * 4 > buckets * 3 {
        buckets *= 2;
    }
    buckets
}

fn bucket(hash: u32, buckets: usize) -> usize {
    (hash ^ hash >> 16) as usize & (buckets - 1)
}

/// Returns Java's `String.hashCode`.
pub fn name_hash(name: &str) -> u32 {
    name.encode_utf16().fold(0, |hash, unit| hash.wrapping_mul(31).wrapping_add(u32::from(unit)))
}

/// Returns Java's `Long.hashCode`.
pub fn long_hash(number: i64) -> u32 {
    (number ^ (number as u64 >> 32) as i64) as u32
}

/// Returns the hash of Kafka's `TopicPartition`.
pub fn partition_hash(topic: &str, partition: i32) -> u32 {
    let number = 31u32.wrapping_add(partition as u32);
    number.wrapping_mul(31).wrapping_add(name_hash(topic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_the_hash_of_java() {
        assert_eq!(name_hash(""), 0);
        assert_eq!(name_hash("hello"), 99_162_322);
        assert_eq!(name_hash("retention.ms") as i32, -1_339_220_362);
    }

    #[test]
    fn topics_have_the_order_of_apache_kafka() {
        // The output of `kafka-topics --describe` in Kafka 4.3.1.
        let printed =
            ["zeta", "payments-1", "a.b_c", "alpha", "one", "clicks", "conf", "orders", "t1", "__consumer_offsets"];
        let mut sorted = printed;
        sorted.sort_unstable();
        sort_as_java_map(&mut sorted, printed.len(), |name| name_hash(name));
        assert_eq!(sorted, printed);
    }

    #[test]
    fn listed_topics_in_one_bucket_keep_the_order_of_the_response() {
        let topic = |name: &str| MetadataResponseTopic { name: Some(name.to_owned()), ..Default::default() };
        let response = vec![topic("measured"), topic("cluster"), topic("internal-remote")];
        assert_eq!(listed_topics(response), ["internal-remote", "measured", "cluster"]);
    }

    #[test]
    fn groups_and_partitions_have_the_order_of_apache_kafka() {
        // The output of `kafka-consumer-groups` in Kafka 4.3.1: a list of groups and a reset plan.
        let mut groups = ["active", "cons", "g", "h"];
        sort_as_java_map(&mut groups, DEFAULT_CAPACITY, |name| name_hash(name));
        assert_eq!(groups, ["g", "h", "active", "cons"]);
        let mut partitions = [("t", 0), ("t", 1), ("t", 2), ("u", 0)];
        sort_as_java_map(&mut partitions, DEFAULT_CAPACITY, |(topic, number)| partition_hash(topic, *number));
        assert_eq!(partitions, [("t", 2), ("t", 1), ("t", 0), ("u", 0)]);
    }

    #[test]
    fn a_map_grows_when_three_quarters_are_used() {
        assert_eq!(buckets(12, DEFAULT_CAPACITY), 16);
        assert_eq!(buckets(13, DEFAULT_CAPACITY), 32);
        assert_eq!(buckets(1, 1), 2);
        assert_eq!(buckets(0, 0), 1);
    }
}
