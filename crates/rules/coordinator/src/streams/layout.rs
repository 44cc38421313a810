//! Derives the tasks and the sizes of the internal topics from a topology and the existing topics.
//!
//! The time grows with the size of the topology, not with its partition counts or the length of its chains.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::Image;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::streams_group_heartbeat_response::Status;
use protocol::messages::streams_group_topology_value::{CopartitionGroup, Subtopology, TopicInfo};
use protocol::{ApiError, ErrorCode};

use super::StreamsStatus;
use super::topology::{Topology, inputs, internal_topics};
use crate::partition::java_hash;

/// The limit for the partitions that all subtopologies read together. It also limits the tasks.
const INPUT_PARTITIONS_MAX: usize = 100_000;
/// A status names this many topics.
const NAMED_TOPICS_MAX: usize = 3;

/// The result of matching a topology with the topics of the cluster.
#[derive(Debug)]
pub(super) enum Layout {
    /// All topics exist. Contains the number of tasks of each subtopology.
    Ready(BTreeMap<Arc<str>, i32>),
    /// Members get no tasks. Contains the reason, and the internal topics that the broker must create.
    NotReady(Status, Arc<[CreatableTopic]>),
}

/// The internal topics that the broker must create with the permissions of a heartbeat's sender.
#[derive(Clone, Debug, PartialEq)]
pub struct MissingTopics {
    /// The topics, with their sizes and settings.
    pub topics: Arc<[CreatableTopic]>,
    /// After a failure, the broker reports the error for this long before it tries again.
    pub retry_after_ms: u64,
}

enum Problem {
    Invalid(String),
    IncorrectlyPartitioned(String),
}

impl Layout {
    /// # Errors
    /// `STREAMS_INVALID_TOPOLOGY` if the size of a repartition topic cannot be derived, or the topology reads too many
    /// partitions.
    pub fn of(topology: &Topology, image: &Image) -> Result<Layout, ApiError> {
        let sources = topology.subtopologies().flat_map(|(_, subtopology)| &subtopology.source_topics);
        let missing: BTreeSet<_> = sources.filter(|topic| image.topics.by_name(topic).is_none()).collect();
        if !missing.is_empty() {
            let detail = format!("Source topics {} are missing.", summary(missing.into_iter()));
            return Ok(Layout::NotReady(StreamsStatus::MissingSourceTopics.with_detail(detail), Arc::default()));
        }

        match Sizes::derive(topology, image).and_then(|sizes| sizes.layout(topology)) {
            Ok(layout) => Ok(layout),
            Err(Problem::Invalid(message)) => Err(ApiError::truncated(ErrorCode::StreamsInvalidTopology, message)),
            Err(Problem::IncorrectlyPartitioned(detail)) => {
                Ok(Layout::NotReady(StreamsStatus::IncorrectlyPartitionedTopics.with_detail(detail), Arc::default()))
            }
        }
    }

    pub fn task_counts(&self) -> Option<&BTreeMap<Arc<str>, i32>> {
        match self {
            Layout::Ready(task_counts) => Some(task_counts),
            Layout::NotReady(..) => None,
        }
    }
}

/// The partition counts of the topics of a topology.
struct Sizes<'a> {
    image: &'a Image,
    /// The counts that the internal topics must have.
    derived: BTreeMap<&'a str, i32>,
}

impl<'a> Sizes<'a> {
    fn derive(topology: &'a Topology, image: &'a Image) -> Result<Sizes<'a>, Problem> {
        let mut subtopologies: Vec<&Subtopology> = topology.value.subtopologies.iter().collect();
        sort_like_kafka(&mut subtopologies, |subtopology| &subtopology.subtopology_id);

        let mut sizes = Sizes { image, derived: BTreeMap::new() };
        sizes.size_repartition_topics(&subtopologies)?;
        sizes.copartition(&subtopologies)?;

        for subtopology in subtopologies {
            let no_input =
                || Problem::Invalid(format!("No source topics found for subtopology {}", subtopology.subtopology_id));
            let task_count = sizes.task_count(subtopology).ok_or_else(no_input)?;
            sizes
                .derived
                .extend(subtopology.state_changelog_topics.iter().map(|topic| (topic.name.as_str(), task_count)));
        }
        Ok(sizes)
    }

    fn existing(&self, topic: &str) -> Option<i32> {
        i32::try_from(self.image.topics.by_name(topic)?.partition_count()).ok()
    }

    fn of(&self, topic: &str) -> Option<i32> {
        self.existing(topic).or_else(|| self.derived.get(topic).copied())
    }

    fn task_count(&self, subtopology: &Subtopology) -> Option<i32> {
        inputs(subtopology).filter_map(|topic| self.of(topic)).max()
    }

    /// A repartition topic without a fixed size gets the size of the largest known input of its first writer. The
    /// subtopologies take turns in rounds. A subtopology takes part only after an input has a size.
    fn size_repartition_topics(&mut self, subtopologies: &[&'a Subtopology]) -> Result<(), Problem> {
        let mut readers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (position, subtopology) in subtopologies.iter().enumerate() {
            for topic in &subtopology.repartition_source_topics {
                readers.entry(&topic.name).or_default().push(position);
                if topic.partitions != 0 {
                    self.derived.insert(topic.name.as_str(), topic.partitions);
                }
            }
        }

        let mut turns: BTreeSet<(usize, usize)> = (0..subtopologies.len()).map(|position| (0, position)).collect();
        let mut is_done = vec![false; subtopologies.len()];
        while let Some((round, position)) = turns.pop_first() {
            let subtopology = subtopologies[position];
            if is_done[position] {
                continue;
            }
            let Some(size) = self.largest_known_input(subtopology) else { continue };

            is_done[position] = true;
            for sink in &subtopology.repartition_sink_topics {
                self.derived.entry(sink).or_insert(size);
                let waiting = readers.remove(sink.as_str()).into_iter().flatten();
                // A reader that has had its turn in this round waits for the next round.
                turns.extend(waiting.map(|reader| (round + usize::from(reader <= position), reader)));
            }
        }

        self.check_repartition_topics(subtopologies)
    }

    fn largest_known_input(&self, subtopology: &Subtopology) -> Option<i32> {
        let repartitioned = subtopology.repartition_source_topics.iter();
        let derived = repartitioned.filter_map(|topic| self.derived.get(topic.name.as_str()).copied());
        derived.chain(subtopology.source_topics.iter().filter_map(|topic| self.existing(topic))).max()
    }

    fn check_repartition_topics(&self, subtopologies: &[&Subtopology]) -> Result<(), Problem> {
        let is_unknown = |topic: &String| !self.derived.contains_key(topic.as_str());
        let mut sources = subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_source_topics);
        let reason =
            if subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_sink_topics).any(is_unknown) {
                ". There may be loops in the topology that cannot be resolved."
            } else if sources.any(|topic| is_unknown(&topic.name)) {
                ", because a repartition source topic is never used as a sink topic."
            } else {
                return Ok(());
            };
        Err(Problem::Invalid(format!("Failed to compute number of partitions for all repartition topics{reason}")))
    }

    /// Gives all topics of a join the same size. Only repartition topics without a fixed size can adapt.
    fn copartition(&mut self, subtopologies: &[&'a Subtopology]) -> Result<(), Problem> {
        let topics = || subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_source_topics);
        let repartitioned: BTreeSet<&str> = topics().map(|topic| topic.name.as_str()).collect();
        let fixed: BTreeSet<&str> =
            topics().filter(|topic| topic.partitions != 0).map(|topic| topic.name.as_str()).collect();
        let fixed_sizes: BTreeSet<i32> = fixed.iter().filter_map(|topic| self.of(topic)).collect();

        for subtopology in subtopologies {
            for group in &subtopology.copartition_groups {
                let sized = copartitioned(subtopology, group).filter_map(|topic| Some((topic, self.of(topic)?)));
                let (internal, external): (BTreeMap<_, _>, _) =
                    sized.partition(|(topic, _)| repartitioned.contains(topic));
                let Some(size) = common_size(&internal, &external, &fixed_sizes)? else { continue };
                if let Some((topic, own)) = internal.iter().find(|(topic, own)| fixed.contains(*topic) && **own != size)
                {
                    return Err(Problem::IncorrectlyPartitioned(format!(
                        "Number of partitions [{own}] of repartition topic [{topic}] doesn't match number of partitions [{size}] of \
                         the source topic."
                    )));
                }
                self.derived.extend(internal.into_keys().map(|topic| (topic, size)));
            }
        }
        Ok(())
    }

    fn required(&self, topic: &TopicInfo) -> i32 {
        if topic.partitions != 0 {
            topic.partitions
        } else {
            self.derived.get(topic.name.as_str()).copied().unwrap_or(0)
        }
    }

    fn layout(&self, topology: &Topology) -> Result<Layout, Problem> {
        let mut names = BTreeSet::new();
        let internal = topology.subtopologies().flat_map(|(_, subtopology)| internal_topics(subtopology));
        let mut internal: Vec<&TopicInfo> = internal.filter(|topic| names.insert(&topic.name)).collect();
        sort_like_kafka(&mut internal, |topic| &topic.name);

        for topic in &internal {
            let name = &topic.name;
            let expected = self.required(topic);
            if let Some(found) = self.existing(name).filter(|found| *found != expected) {
                return Err(Problem::IncorrectlyPartitioned(format!(
                    "Existing topic {name} has different number of partitions: expected {expected}, found {found}"
                )));
            }
        }

        internal.retain(|topic| self.existing(&topic.name).is_none());
        if internal.is_empty() {
            return self.task_counts(topology).map(Layout::Ready);
        }

        let detail = format!("Internal topics are missing: {}", summary(internal.iter().map(|topic| &topic.name)));
        let topics = internal.iter().map(|topic| creatable(topic, self.required(topic))).collect();
        Ok(Layout::NotReady(StreamsStatus::MissingInternalTopics.with_detail(detail), topics))
    }

    fn task_counts(&self, topology: &Topology) -> Result<BTreeMap<Arc<str>, i32>, Problem> {
        let topics = topology.subtopologies().flat_map(|(_, subtopology)| inputs(subtopology));
        let partitions: usize =
            topics.filter_map(|name| Some(self.image.topics.by_name(name)?.partition_count())).sum();
        if partitions > INPUT_PARTITIONS_MAX {
            return Err(Problem::Invalid(format!(
                "The topology reads {partitions} partitions, but the limit is {INPUT_PARTITIONS_MAX}. Split the application."
            )));
        }

        Ok(topology
            .subtopologies()
            .filter_map(|(id, subtopology)| Some((id.clone(), self.task_count(subtopology)?)))
            .collect())
    }
}

fn copartitioned<'a>(subtopology: &'a Subtopology, group: &'a CopartitionGroup) -> impl Iterator<Item = &'a str> {
    let positions = |indexes: &'a [i16]| indexes.iter().filter_map(|index| usize::try_from(*index).ok());
    let sources = positions(&group.source_topics).filter_map(|at| subtopology.source_topics.get(at));
    let repartitioned =
        positions(&group.repartition_source_topics).filter_map(|at| subtopology.repartition_source_topics.get(at));
    sources.chain(repartitioned.map(|topic| &topic.name)).map(String::as_str)
}

/// The source topics of a copartition group decide its size. Without them, Kafka uses the fixed sizes of the whole
/// topology, or else the largest topic of the group. `None` for an empty group.
fn common_size(
    internal: &BTreeMap<&str, i32>,
    external: &BTreeMap<&str, i32>,
    fixed_sizes: &BTreeSet<i32>,
) -> Result<Option<i32>, Problem> {
    let (topics, smallest, largest) = match (external.values().min(), external.values().max()) {
        (Some(smallest), Some(largest)) => (external, smallest, largest),
        _ => match (fixed_sizes.first(), fixed_sizes.last()) {
            (Some(smallest), Some(largest)) if !internal.is_empty() => (internal, smallest, largest),
            _ => return Ok(internal.values().copied().max()),
        },
    };

    if smallest == largest {
        return Ok(Some(*largest));
    }
    let sizes: Vec<String> = topics.iter().map(|(topic, size)| format!("{topic}={size}")).collect();
    let detail = format!("Following topics do not have the same number of partitions: [{{{}}}]", sizes.join(", "));
    Err(Problem::IncorrectlyPartitioned(detail))
}

fn creatable(topic: &TopicInfo, num_partitions: i32) -> CreatableTopic {
    let configs = topic.topic_configs.iter();
    let configs =
        configs.map(|config| CreatableTopicConfig { name: config.key.clone(), value: Some(config.value.clone()) });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions,
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        assignments: Vec::new(),
        configs: configs.collect(),
    }
}

fn summary<'a>(topics: impl ExactSizeIterator<Item = &'a String>) -> String {
    let unnamed = topics.len().saturating_sub(NAMED_TOPICS_MAX);
    let named = topics.take(NAMED_TOPICS_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    if unnamed == 0 { named } else { format!("{named} and {unnamed} additional topics") }
}

/// Sorts items into the order of a Java `HashMap`. The sizes of repartition topics can depend on the order of the
/// subtopologies, and both brokers must accept the topics that the other has created.
fn sort_like_kafka<T>(items: &mut [&T], key: impl Fn(&T) -> &String) {
    let buckets = (items.len() * 4).div_ceil(3).next_power_of_two().max(16);
    items.sort_by_cached_key(|item| {
        let hash = java_hash(key(item)).cast_unsigned();
        (hash ^ (hash >> 16)) as usize % buckets
    });
}
