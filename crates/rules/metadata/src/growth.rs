//! Growth that keeps the order of keys.
//! `docs/internals/decisions/consumer-groups.md#growth-keeps-the-order-of-keys` explains the design.
//!
//! When a topic grows from `n` partitions to a multiple of `n`, the keys of a new partition `q` all come from its
//! parent, `q mod n`.
//!
//! 1. The controller [checks](check) the growth, and stores its [`Step`] in the topic's settings together with the new
//!    partitions.
//! 2. After a delay, all producers know the new count.
//!    The leader of each parent then stores the parent's end in the settings too.
//! 3. A group gets a new partition when it has read the parent to this end: see [`Growth::awaited`].

use std::collections::BTreeMap;

use config::keys::topic::{YEOUL_GROWTH_ENDS, YEOUL_GROWTH_STEPS};
use protocol::Uuid;
use thiserror::Error;

use crate::{Image, Topic};

/// The assignor of Kafka Streams in a classic group.
pub const STREAMS_ASSIGNOR: &str = "stream";
/// Sarama refreshes its metadata every 10 minutes. Java and librdkafka do so every 5 minutes.
pub const DELAY_DEFAULT_MS: i64 = 11 * 60_000;
/// The limit for the partitions before a growth. The ends of all steps must fit into the 32,767 bytes of a setting.
pub const PARENTS_MAX: i32 = 500;
/// Each step at least doubles the partitions, so only a forged setting has more steps.
const STEPS_MAX: usize = 16;
/// The time that a group has for its first commit. Clients commit every 5 seconds by default.
const FIRST_COMMIT_MS: i64 = 60_000;

/// A growth of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The number of partitions before.
    pub from: i32,
    /// The number of partitions after.
    pub to: i32,
    /// The time of the growth, in milliseconds since 1970.
    pub at_ms: i64,
    /// The time in which producers learn the new count.
    pub delay_ms: i64,
}

impl Step {
    /// Returns the end of the delay, in milliseconds since 1970.
    pub fn due_ms(&self) -> i64 {
        self.at_ms.saturating_add(self.delay_ms)
    }

    /// Ignores the steps of another topic, because tools such as MirrorMaker copy settings.
    fn parse(text: &str, topic_id: Uuid) -> Option<Step> {
        let (id, numbers) = text.trim().split_once(':')?;
        let [from, to, at_ms, delay_ms] = parse_numbers(numbers)?;
        let step = Step { from: from.try_into().ok()?, to: to.try_into().ok()?, at_ms, delay_ms };
        (id.parse().ok() == Some(topic_id) && (1..=PARENTS_MAX).contains(&step.from)).then_some(step)
    }
}

/// A partition whose keys a step has divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parent {
    /// Its number.
    pub partition: i32,
    /// The offset after the last committed record that may have a moved key; 0 if no such record is left.
    /// `None` during the delay.
    pub end: Option<i64>,
    /// The growth.
    pub step: Step,
}

impl Parent {
    /// Returns the element of `yeoul.growth.ends` that stores this end.
    pub fn end_text(&self, end: i64) -> String {
        format!("{}:{}:{end}", self.step.from, self.partition)
    }
}

/// The progress of a consumer group in a topic.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    /// The current time, in milliseconds since 1970.
    pub now_ms: i64,
    /// The time since which the group has members.
    pub started_ms: i64,
    /// Returns the committed offset of a partition.
    pub offset: &'a dyn Fn(i32) -> Option<i64>,
}

/// All growths of a topic that keep the order of keys. A group that lags can need an old one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    steps: Vec<Step>,
    /// By [`Step::from`] and partition.
    ends: BTreeMap<(i32, i32), i64>,
}

impl Growth {
    /// Reads the settings of a topic. `None` if it has no such growth.
    pub fn of(image: &Image, topic: &Topic) -> Option<Growth> {
        let settings = image.configs.of_topic(&topic.name);
        Growth::parse(
            topic.id,
            settings.text(YEOUL_GROWTH_STEPS)?,
            settings.text(YEOUL_GROWTH_ENDS).unwrap_or_default(),
        )
    }

    /// Parses the values of `yeoul.growth.steps` and `yeoul.growth.ends`, and skips invalid elements.
    /// `None` without a valid step.
    pub fn parse(topic_id: Uuid, steps: &str, ends: &str) -> Option<Growth> {
        let steps = steps.split(',').filter_map(|text| Step::parse(text, topic_id)).take(STEPS_MAX).collect();
        let mut growth = Growth { steps, ends: BTreeMap::new() };

        for [from, partition, end] in ends.split(',').filter_map(parse_numbers) {
            let Some(key) = from.try_into().ok().zip(partition.try_into().ok()) else { continue };
            // Two leaders can each store an end. Both are after all records with moved keys.
            growth.ends.entry(key).and_modify(|known| *known = end.min(*known)).or_insert(end);
        }
        (!growth.steps.is_empty()).then_some(growth)
    }

    /// Returns the names and values of the settings after a further step.
    pub fn settings_with(&self, topic_id: Uuid, step: Step) -> [(&'static str, Option<String>); 2] {
        let text = |step: &Step| format!("{topic_id}:{}:{}:{}:{}", step.from, step.to, step.at_ms, step.delay_ms);
        let steps: Vec<_> = self.steps.iter().chain([&step]).map(text).collect();
        let ends: Vec<_> = self.all_parents().filter_map(|parent| Some(parent.end_text(parent.end?))).collect();
        [
            (YEOUL_GROWTH_STEPS.name, Some(steps.join(","))),
            (YEOUL_GROWTH_ENDS.name, (!ends.is_empty()).then(|| ends.join(","))),
        ]
    }

    /// Returns the parents of all steps.
    pub fn all_parents(&self) -> impl Iterator<Item = Parent> {
        self.steps.iter().flat_map(move |step| (0..step.from).map(move |partition| self.parent(*step, partition)))
    }

    /// Returns the parent of a partition, the parent's parent, and so on.
    pub fn parents(&self, partition: i32) -> impl Iterator<Item = Parent> {
        let parent_of = move |child: i32| {
            let step = self.steps.iter().find(|step| (step.from..step.to).contains(&child))?;
            Some(self.parent(*step, child % step.from))
        };
        std::iter::successors(parent_of(partition), move |parent| parent_of(parent.partition))
    }

    fn parent(&self, step: Step, partition: i32) -> Parent {
        Parent { partition, end: self.ends.get(&(step.from, partition)).copied(), step }
    }

    /// Returns a parent that a group must read further before it gets this partition.
    ///
    /// A group without an offset in a parent may be about to read it. But it may also have started at its end, or never
    /// commit. Such a group therefore waits only for a limited time.
    pub fn awaited(&self, partition: i32, reader: Reader<'_>) -> Option<Parent> {
        let may_commit = |step: Step| {
            let after_growth_ms = step.due_ms().saturating_add(step.delay_ms.max(FIRST_COMMIT_MS));
            match (reader.offset)(partition) {
                None => reader.now_ms < after_growth_ms,
                Some(0) => reader.now_ms < after_growth_ms.max(reader.started_ms.saturating_add(FIRST_COMMIT_MS)),
                Some(_) => false,
            }
        };

        self.parents(partition).find(|parent| match (parent.end, (reader.offset)(parent.partition)) {
            (None, _) => true,
            (Some(end), Some(offset)) => offset.max(0) < end,
            (Some(end), None) => end > 0 && may_commit(parent.step),
        })
    }
}

fn parse_numbers<const N: usize>(text: &str) -> Option<[i64; N]> {
    let numbers = text.trim().split(':').map(|word| word.parse().ok().filter(|number: &i64| *number >= 0));
    numbers.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// The reason why a topic cannot grow as requested.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Obstacle {
    /// The end of a parent is still unknown.
    #[error(
        "The growth from {} to {} partitions is still in progress. Try again when its delay of {} seconds has passed, and all old \
         partitions have a leader.", .0.from, .0.to, .0.delay_ms / 1000
    )]
    InProgress(Step),
    /// The new count is no multiple of this current count.
    #[error(
        "Keys keep their order only if the new partition count is a multiple of {count}. With another count, keys also move between the old \
         partitions. Choose {} or {} partitions.", .0 * 2, .0 * 3, count = .0
    )]
    NoMultiple(i32),
    /// The topic is compacted.
    #[error(
        "Keys cannot keep their order in a compacted topic, because the old partition would keep the old value of a moved key for ever. \
         Add the partitions without keeping the order: the topic then keeps the tombstones of moved keys."
    )]
    Compacted,
    /// The topic has more than [`PARENTS_MAX`] partitions.
    #[error("Keys keep their order only if the topic has at most {PARENTS_MAX} partitions before it grows.")]
    TooLarge,
}

/// Checks a growth to `count` partitions.
///
/// # Errors
/// The first obstacle. Only [`Obstacle::InProgress`] also prevents a growth that does not keep the order.
pub fn check(image: &Image, topic: &Topic, count: i32, keeps_order: bool, is_compacted: bool) -> Result<(), Obstacle> {
    let growth = Growth::of(image, topic).unwrap_or_default();
    if let Some(parent) = growth.all_parents().find(|parent| parent.end.is_none()) {
        return Err(Obstacle::InProgress(parent.step));
    }
    if !keeps_order {
        return Ok(());
    }

    if is_compacted {
        return Err(Obstacle::Compacted);
    }
    let current = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
    if current > PARENTS_MAX {
        return Err(Obstacle::TooLarge);
    }
    if count.checked_rem(current) != Some(0) {
        return Err(Obstacle::NoMultiple(current));
    }
    Ok(())
}

/// Whether a classic group belongs to Kafka Streams, whose state for a key does not move with the key. A group without
/// members has no assignor, so the names of all topics must show it.
pub fn is_streams_application<'a>(group_id: &str, assignor: &str, mut topics: impl Iterator<Item = &'a str>) -> bool {
    let is_internal = |topic: &str| {
        let rest = topic.strip_prefix(group_id).and_then(|rest| rest.strip_prefix('-'));
        rest.is_some_and(|rest| rest.ends_with("-changelog") || rest.ends_with("-repartition"))
    };
    assignor == STREAMS_ASSIGNOR || (assignor.is_empty() && topics.any(is_internal))
}
