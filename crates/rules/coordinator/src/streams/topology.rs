//! The topology of an application: its subtopologies, and the topics that connect them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::messages::streams_group_topology_value::{CopartitionGroup, Subtopology, TopicConfig, TopicInfo};
use protocol::messages::{StreamsGroupTopologyValue, streams_group_heartbeat_request as request};

use super::record::LENGTH_BYTES;

/// Upper limit for the lengths of the lists and the fixed fields of a struct in a topology.
const STRUCT_BYTES: usize = 20;

/// A topology as the log stores it, with its indexes.
#[derive(Debug, PartialEq)]
pub struct Topology {
    pub(super) value: StreamsGroupTopologyValue,
    /// The position of each subtopology, by its id.
    positions: BTreeMap<Arc<str>, usize>,
    /// The subtopology that reads each input topic.
    readers: BTreeMap<String, Arc<str>>,
}

impl Topology {
    pub(super) fn new(value: StreamsGroupTopologyValue) -> Topology {
        let mut positions = BTreeMap::new();
        let mut readers = BTreeMap::new();
        for (position, subtopology) in value.subtopologies.iter().enumerate() {
            let id: Arc<str> = subtopology.subtopology_id.as_str().into();
            readers.extend(inputs(subtopology).map(|topic| (topic.clone(), id.clone())));
            positions.insert(id, position);
        }
        Topology { value, positions, readers }
    }

    pub(super) fn to_value(topology: request::Topology) -> StreamsGroupTopologyValue {
        let subtopologies = topology.subtopologies.into_iter().map(stored_subtopology).collect();
        StreamsGroupTopologyValue { epoch: topology.epoch, subtopologies }
    }

    pub(super) fn epoch(&self) -> i32 {
        self.value.epoch
    }

    /// The subtopologies in the order of their ids.
    pub(super) fn subtopologies(&self) -> impl Iterator<Item = (&Arc<str>, &Subtopology)> {
        self.positions.iter().map(|(id, position)| (id, &self.value.subtopologies[*position]))
    }

    pub(super) fn subtopology(&self, id: &str) -> Option<&Subtopology> {
        self.value.subtopologies.get(*self.positions.get(id)?)
    }

    pub(super) fn reader_of(&self, topic: &str) -> Option<&Arc<str>> {
        self.readers.get(topic)
    }

    /// The order of the subtopologies does not matter.
    pub(super) fn is_same_as(&self, other: &Topology) -> bool {
        self.epoch() == other.epoch() && self.subtopologies().eq(other.subtopologies())
    }

    /// The topics that must exist before members get tasks.
    pub(super) fn required_topics(&self) -> BTreeSet<&String> {
        let changelogs = self.value.subtopologies.iter().flat_map(|subtopology| &subtopology.state_changelog_topics);
        self.readers.keys().chain(changelogs.map(|topic| &topic.name)).collect()
    }

    /// Returns all texts in the record.
    pub(super) fn texts(value: &StreamsGroupTopologyValue) -> impl Iterator<Item = &String> {
        value.subtopologies.iter().flat_map(|subtopology| {
            let internal = internal_topics(subtopology).flat_map(|topic| {
                topic.topic_configs.iter().flat_map(|config| [&config.key, &config.value]).chain([&topic.name])
            });
            let names = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
            names.chain(internal).chain([&subtopology.subtopology_id])
        })
    }

    /// Upper limit for the size of the record.
    pub(super) fn bytes_max(value: &StreamsGroupTopologyValue) -> usize {
        let without_texts = value.subtopologies.iter().map(|subtopology| {
            let groups = &subtopology.copartition_groups;
            let indexes = groups.iter().map(|group| {
                group.source_topics.len() + group.source_topic_regex.len() + group.repartition_source_topics.len()
            });
            (1 + internal_topics(subtopology).count() + groups.len()) * STRUCT_BYTES
                + indexes.sum::<usize>() * size_of::<i16>()
        });
        without_texts.chain(Topology::texts(value).map(|text| text.len() + LENGTH_BYTES)).sum()
    }
}

/// The topics that the tasks of a subtopology read.
pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &String> {
    subtopology.source_topics.iter().chain(subtopology.repartition_source_topics.iter().map(|topic| &topic.name))
}

/// The topics that the broker creates for a subtopology.
pub(super) fn internal_topics(subtopology: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
}

fn stored_subtopology(subtopology: request::Subtopology) -> Subtopology {
    let groups = subtopology.copartition_groups.into_iter().map(|group| CopartitionGroup {
        source_topics: group.source_topics,
        source_topic_regex: group.source_topic_regex,
        repartition_source_topics: group.repartition_source_topics,
    });
    Subtopology {
        subtopology_id: subtopology.subtopology_id,
        source_topics: subtopology.source_topics,
        source_topic_regex: subtopology.source_topic_regex,
        state_changelog_topics: subtopology.state_changelog_topics.into_iter().map(stored_topic).collect(),
        repartition_sink_topics: subtopology.repartition_sink_topics,
        repartition_source_topics: subtopology.repartition_source_topics.into_iter().map(stored_topic).collect(),
        copartition_groups: groups.collect(),
    }
}

fn stored_topic(topic: request::TopicInfo) -> TopicInfo {
    let configs = topic.topic_configs.into_iter().map(|config| TopicConfig { key: config.key, value: config.value });
    TopicInfo {
        name: topic.name,
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: configs.collect(),
    }
}
