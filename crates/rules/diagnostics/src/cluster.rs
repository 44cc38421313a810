//! The sample of a whole cluster, its sums, and its restriction to a viewer.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

use crate::charts::Charts;
use crate::clues::Clues;
use crate::history::{Day, FirstHours, combined};
use crate::topic::{TrafficHistory, known_sum, known_total};
use crate::{
    Broker, BrokerState, Condition, Contact, Detail, Disk, Forecast, Group, GroupTopic, Health, Point, Problem, Topic,
    Traffic, Witness, problem,
};

/// The figures of a cluster at a point in time.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// The time of the sample.
    pub at_ms: i64,
    /// The topics, ordered by name.
    pub topics: Vec<Arc<Topic>>,
    /// The groups, ordered by id.
    pub groups: Vec<Arc<Group>>,
    /// The registered brokers, ordered by id.
    pub brokers: Vec<Broker>,
    /// The registered witnesses. They are not among the brokers.
    pub witnesses: Vec<Witness>,
    /// Whether one of two machines has taken over, and the other has not returned.
    pub(crate) is_taken_over: bool,
    /// `yeoul.topic.replicas.min`.
    pub(crate) replicas_min: usize,
    /// The active brokers that did not answer.
    pub silent: Vec<SilentBroker>,
    /// The nodes that answer.
    pub contact: Contact,
    /// The sums.
    pub totals: Totals,
    /// Whether producers and consumers can work; `None` if that is unknown. It covers all topics for a viewer who may
    /// describe the cluster, and otherwise the viewer's topics.
    pub clients_work: Option<bool>,
    /// The problems, worst first.
    pub problems: Vec<Problem>,
    /// For each topic with groups: the indexes of each group and of the topic in that group, largest lag first.
    pub(crate) readers: HashMap<Arc<str>, Vec<(u32, u32)>>,
    /// The groups of earlier samples whose coordinator is away or loads, ordered by id.
    pub(crate) missing_groups: Vec<Arc<Group>>,
    /// Whether a coordinator is away or loads, so that groups can be missing which no earlier sample had either.
    pub(crate) lacks_coordinators: bool,
    /// Includes deleted topics. `None` in a sample that lacks some topics.
    pub(crate) history: Option<TrafficHistory>,
    /// Empty in a sample that lacks some topics.
    pub(crate) first_hours: FirstHours,
    pub(crate) charts: Charts,
    pub(crate) clues: Clues,
}

/// Sums over a sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Totals {
    /// The rates of all topics but the internal topics.
    pub traffic: Option<Traffic>,
    /// The partitions of all topics.
    pub health: Health,
    /// The open connections of the brokers that answered.
    pub connections: Option<u64>,
    /// 99 % of the recent Produce requests took less than this many milliseconds. `None` if there were no requests.
    pub produce_latency_ms: Option<f64>,
}

/// An active broker that did not answer, with the figures that are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SilentBroker {
    /// The id of the broker.
    pub broker: i32,
    /// The number of partitions that it leads.
    pub partitions: usize,
    /// The number of groups that it coordinated when it last answered.
    pub groups: usize,
}

/// The resources that a viewer may describe.
#[derive(Clone, Copy)]
pub struct Permissions<'a> {
    /// Whether the viewer may describe a topic.
    pub topic: &'a dyn Fn(&str) -> bool,
    /// Whether the viewer may describe a group.
    pub group: &'a dyn Fn(&str) -> bool,
    /// Whether the viewer may describe the cluster: processes, disks, faults, controllers, connections and latency.
    pub cluster: bool,
    /// Whether the viewer may see a detail of a diagnosis.
    pub detail: &'a dyn Fn(Detail<'_>) -> bool,
}

impl Sample {
    /// Returns a topic by name.
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        Some(&self.topics[self.topics.binary_search_by(|topic| (*topic.name).cmp(name)).ok()?])
    }

    /// Returns a group by id.
    pub fn group(&self, id: &str) -> Option<&Group> {
        Some(&self.groups[self.groups.binary_search_by(|group| (*group.id).cmp(id)).ok()?])
    }

    /// Returns a broker or the witness by id.
    pub fn broker(&self, id: i32) -> Option<&Broker> {
        self.nodes().find(|broker| broker.id == id)
    }

    /// Returns the brokers and the witness.
    pub fn nodes(&self) -> impl Iterator<Item = &Broker> {
        self.brokers.iter().chain(self.witnesses.iter().map(|witness| &witness.node))
    }

    /// Returns the disks of all brokers.
    pub fn disks(&self) -> impl Iterator<Item = &Disk> {
        self.brokers.iter().flat_map(|broker| &broker.disks)
    }

    /// Returns the groups that read a topic, largest lag first.
    pub fn readers(&self, topic: &str) -> impl Iterator<Item = (&Group, &GroupTopic)> + use<'_> {
        self.readers.get(topic).into_iter().flatten().filter_map(|(group, topic)| {
            let group = self.groups.get(*group as usize)?;
            Some((&**group, group.topics.get(*topic as usize)?))
        })
    }

    /// Whether a topic has a partition that is not in sync, or a group that loses its messages.
    pub fn has_problem(&self, topic: &Topic) -> bool {
        let loses = |read: &GroupTopic| {
            matches!(read.progress.forecast, Forecast::LosesMessages { .. } | Forecast::LostMessages { .. })
        };
        topic.health.in_sync < topic.health.partitions
            || topic.health.failing() > 0
            || self.readers(&topic.name).any(|(_, read)| loses(read))
    }

    /// Returns the produced bytes a second during the last 24 hours, oldest first. The last point is the current rate.
    ///
    /// The points are averages of half hours. In the first two hours, they are the rates of single samples, unless
    /// topics are hidden.
    pub fn produced_history(&self) -> Vec<Point> {
        self.line(|history| &history.produced, |traffic| traffic.produced_bytes_per_second)
    }

    /// Returns the consumed bytes a second, like [`produced_history`](Sample::produced_history).
    pub fn consumed_history(&self) -> Vec<Point> {
        self.line(|history| &history.consumed, |traffic| traffic.consumed_bytes_per_second)
    }

    fn line(&self, series: fn(&TrafficHistory) -> &Day, rate: fn(Traffic) -> f64) -> Vec<Point> {
        let first_hours = self.first_hours.points(rate);
        let mut line = match &self.history {
            _ if !first_hours.is_empty() => first_hours,
            Some(history) => series(history).points().collect(),
            None => combined(self.user_topics().flat_map(|topic| series(&topic.history).points()), |a, b| a + b),
        };
        line.retain(|point| point.at_ms < self.at_ms);
        line.extend(self.totals.traffic.map(|traffic| Point { at_ms: self.at_ms, value: rate(traffic) }));
        line
    }

    fn user_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.iter().filter(|topic| !topic.is_internal)
    }

    /// Returns the sample without the resources that a viewer may not describe. Sums, lags, histories and problems
    /// cover only the rest. Checks each topic and each group once, and copies nothing if the viewer may describe
    /// everything.
    pub fn visible_to(self: &Arc<Self>, may: Permissions<'_>) -> Arc<Sample> {
        let topics: Vec<_> = self.topics.iter().filter(|topic| (may.topic)(&topic.name)).cloned().collect();
        let mut groups: Vec<_> = self.groups.iter().filter(|group| (may.group)(&group.id)).cloned().collect();
        let missing_groups: Vec<_> =
            self.missing_groups.iter().filter(|group| (may.group)(&group.id)).cloned().collect();
        let has_all_topics = topics.len() == self.topics.len();
        let has_all_groups = groups.len() + missing_groups.len() == self.groups.len() + self.missing_groups.len();
        let clues = self.clues.restricted(may);
        if has_all_topics && has_all_groups && may.cluster && clues == self.clues {
            return Arc::clone(self);
        }
        if !has_all_topics {
            hide_other_topics(&mut groups, &topics);
        }
        let sample = Sample {
            at_ms: self.at_ms,
            brokers: self.brokers.iter().map(|broker| restricted_broker(broker, may)).collect(),
            witnesses: self.witnesses.iter().map(|witness| restricted_witness(witness, may)).collect(),
            is_taken_over: self.is_taken_over,
            replicas_min: self.replicas_min,
            clients_work: if may.cluster { self.clients_work } else { self.judge_only(&topics) },
            contact: Contact {
                quorum: if may.cluster { self.contact.quorum.clone() } else { self.contact.quorum.without_voters() },
                ..self.contact.clone()
            },
            totals: Totals {
                produce_latency_ms: if may.cluster { self.totals.produce_latency_ms } else { None },
                ..Totals::default()
            },
            history: if has_all_topics { self.history.clone() } else { None },
            first_hours: if has_all_topics { self.first_hours.clone() } else { FirstHours::default() },
            charts: if has_all_topics { self.charts.clone() } else { self.charts.without_brokers() },
            topics,
            groups,
            missing_groups,
            lacks_coordinators: self.lacks_coordinators,
            clues,
            ..Sample::default()
        };
        Arc::new(sample.summed())
    }

    /// The groups and transactions of a viewer may or may not need a failed partition of an internal topic.
    fn judge_only(&self, visible: &[Arc<Topic>]) -> Option<bool> {
        let works = self.judge(|topic| visible.binary_search_by(|it| it.name.cmp(&topic.name)).is_ok())?;
        let is_uncertain = works && (visible.is_empty() || self.judge(|topic| topic.is_internal) == Some(false));
        (!is_uncertain).then_some(works)
    }

    /// Derives the sums, the readers of the topics and the problems.
    pub(crate) fn summed(mut self) -> Sample {
        self.sum_by_leader();

        let has_no_topics = self.user_topics().next().is_none();
        let traffic = known_sum(self.user_topics().map(|topic| topic.traffic));
        let is_hidden = self.user_topics().any(|topic| topic.health.stalled > 0 && topic.traffic.is_none());
        let traffic = if is_hidden { None } else { traffic };
        self.totals.traffic = traffic.or(has_no_topics.then(Traffic::default));

        self.totals.health = self.topics.iter().fold(Health::default(), |sum, topic| sum + topic.health);
        self.totals.connections =
            known_total(self.brokers.iter().map(|broker| Some(broker.process.as_ref()?.connections)));

        let silent = self.brokers.iter().filter(|broker| broker.state == BrokerState::Silent);
        self.silent = silent.map(|broker| self.missing_of(broker)).collect();
        self.readers = readers(&self.groups);
        self.problems = problem::of_sample(&self);
        self
    }

    fn missing_of(&self, broker: &Broker) -> SilentBroker {
        let groups = self.missing_groups.iter().filter(|group| group.coordinator == broker.id).count();
        SilentBroker { broker: broker.id, partitions: broker.leader_partitions, groups }
    }

    fn sum_by_leader(&mut self) {
        // The led partitions, those of them that belong to users, and the sum of their rates.
        let mut sums = BTreeMap::<Option<i32>, (usize, usize, Option<Traffic>)>::new();
        for topic in &self.topics {
            for partition in &topic.partitions {
                let (led, of_users, traffic) = sums.entry(partition.leader).or_default();
                *led += 1;
                if !topic.is_internal {
                    *of_users += 1;
                    *traffic = known_sum([*traffic, partition.traffic].into_iter());
                }
            }
        }
        for broker in &mut self.brokers {
            let (led, of_users, traffic) = sums.remove(&Some(broker.id)).unwrap_or_default();
            broker.leader_partitions = led;
            broker.traffic = traffic.or((of_users == 0 && broker.state == BrokerState::Running).then(Traffic::default));
        }
    }
}

fn hide_other_topics(groups: &mut [Arc<Group>], topics: &[Arc<Topic>]) {
    let visible: HashSet<&str> = topics.iter().map(|topic| &*topic.name).collect();
    for group in groups {
        if group.collision.is_some() || !group.topics.iter().all(|read| visible.contains(&*read.topic)) {
            *group = Arc::new(group.restricted(|topic| visible.contains(topic)));
        }
    }
}

fn restricted_broker(broker: &Broker, may: Permissions<'_>) -> Broker {
    if !may.cluster {
        return Broker { process: None, disks: Vec::new(), condition: Condition::default(), ..*broker };
    }
    let mut broker = broker.clone();
    broker.condition.faults.retain(|replica| (may.topic)(&replica.topic));
    if let Some(point) = &mut broker.condition.point {
        point.delayed_by.take_if(|(topic, _)| !(may.topic)(topic));
    }
    for disk in &mut broker.disks {
        disk.growing_topic.take_if(|growing| !(may.topic)(&growing.topic));
    }
    broker
}

fn restricted_witness(witness: &Witness, may: Permissions<'_>) -> Witness {
    let (disk, lasts_ms) = if may.cluster { (witness.disk, witness.lasts_ms) } else { (None, None) };
    Witness { disk, lasts_ms, node: restricted_broker(&witness.node, may), ..*witness }
}

fn readers(groups: &[Arc<Group>]) -> HashMap<Arc<str>, Vec<(u32, u32)>> {
    let mut readers = HashMap::<_, Vec<_>>::new();
    for (group, group_index) in groups.iter().zip(0..) {
        for (read, topic_index) in group.topics.iter().zip(0..) {
            readers.entry(read.topic.clone()).or_default().push((group_index, topic_index));
        }
    }
    let lag = |(group, topic): &(u32, u32)| groups[*group as usize].topics[*topic as usize].progress.lag;
    for of_topic in readers.values_mut() {
        of_topic.sort_by_key(|reader| std::cmp::Reverse(lag(reader).rank()));
    }
    readers
}
