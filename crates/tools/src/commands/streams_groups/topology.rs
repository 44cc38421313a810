//! The topics and partitions of a Kafka Streams application. Pure.

use std::collections::BTreeSet;

use protocol::TopicPartition;
use protocol::messages::streams_group_describe_response::{DescribedGroup, Subtopology};

/// The ends of the names that Kafka Streams gives to its internal topics.
const INTERNAL_SUFFIXES: [&str; 4] =
    ["-changelog", "-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
/// The topics of an unnamed foreign-key join end with one of these, a number and `-topic`.
const JOIN_INFIXES: [&str; 2] =
    ["-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-", "-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-"];

fn subtopologies(group: &DescribedGroup) -> impl Iterator<Item = &Subtopology> {
    group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten())
}

/// Returns the source topics, without the repartition topics.
pub fn input_topics(group: &DescribedGroup) -> BTreeSet<&str> {
    subtopologies(group).flat_map(|it| &it.source_topics).map(String::as_str).collect()
}

/// Returns the repartition topics and the changelog topics.
/// An input topic that also serves as a changelog is not internal.
pub fn internal_topics(group: &DescribedGroup) -> BTreeSet<&str> {
    let inputs = input_topics(group);
    let topics =
        subtopologies(group).flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics));
    topics.map(|topic| topic.name.as_str()).filter(|name| !inputs.contains(name)).collect()
}

/// Returns the partitions that the active tasks of all members read.
pub fn active_partitions(group: &DescribedGroup) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for tasks in group.members.iter().flat_map(|member| &member.assignment.active_tasks) {
        let Some(subtopology) = subtopologies(group).find(|it| it.subtopology_id == tasks.subtopology_id) else {
            continue;
        };
        let repartitioned = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
        for topic in subtopology.source_topics.iter().chain(repartitioned) {
            partitions.extend(tasks.partitions.iter().map(|partition| TopicPartition::new(topic.as_str(), *partition)));
        }
    }
    partitions
}

/// Returns whether Kafka Streams gives such a name to an internal topic of this application.
pub fn is_internal_name(topic: &str, application_id: &str) -> bool {
    // The name of a store or an operator is between the id and the suffix.
    let Some(rest) = topic.strip_prefix(application_id).and_then(|rest| rest.strip_prefix('-')) else { return false };
    INTERNAL_SUFFIXES.iter().any(|suffix| rest.ends_with(suffix)) || is_of_unnamed_join(topic)
}

/// Returns the application of an internal topic: the longest of the `ids` that fits its name.
pub fn owner<'a>(topic: &str, ids: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    ids.into_iter().filter(|id| is_internal_name(topic, id)).max_by_key(|id| id.len())
}

fn is_of_unnamed_join(topic: &str) -> bool {
    let Some(numbered) = topic.strip_suffix("-topic") else { return false };
    let stem = numbered.trim_end_matches(|letter: char| letter.is_ascii_digit());
    stem.len() < numbered.len() && JOIN_INFIXES.iter().any(|infix| stem.ends_with(infix))
}

#[cfg(test)]
mod tests {
    use protocol::messages::streams_group_describe_response::{TopicInfo, Topology};

    use super::*;

    #[test]
    fn an_internal_name_starts_with_the_application_id_and_has_a_known_end() {
        for topic in
            ["app-counts-changelog", "app-x-repartition", "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0014-topic"]
        {
            assert!(is_internal_name(topic, "app"), "{topic}");
        }
        for topic in
            ["apple-x-changelog", "app-output", "app-14-topic", "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE--topic"]
        {
            assert!(!is_internal_name(topic, "app"), "{topic}");
        }
    }

    #[test]
    fn a_topic_belongs_to_the_longest_id_that_leaves_a_name_for_its_store() {
        let ids = ["shop-audit", "shop", "shop-counts"];
        assert_eq!(owner("shop-audit-totals-changelog", ids), Some("shop-audit"));
        assert_eq!(owner("shop-counts-changelog", ids), Some("shop"));
        assert_eq!(owner("shop-changelog", ids), None);
    }

    #[test]
    fn an_input_topic_that_serves_as_a_changelog_is_not_internal() {
        let named = |name: &str| TopicInfo { name: name.to_owned(), ..TopicInfo::default() };
        let subtopology = Subtopology {
            source_topics: vec!["table".to_owned()],
            state_changelog_topics: vec![named("table"), named("store")],
            ..Subtopology::default()
        };
        let topology = Some(Topology { epoch: 0, subtopologies: Some(vec![subtopology]) });
        assert_eq!(
            internal_topics(&DescribedGroup { topology, ..DescribedGroup::default() }),
            BTreeSet::from(["store"])
        );
    }
}
