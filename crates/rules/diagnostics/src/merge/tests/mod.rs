//! Scenarios on a model of a cluster with three brokers. Broker 1 coordinates all groups.

mod brokers;
mod causes;
mod groups;
mod outages;
mod payloads;
mod stragglers;
mod topics;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Uuid;
use protocol::messages::LogPosition;

use crate::*;

/// A multiple of half an hour.
const START_MS: i64 = 1_000_000 * 30 * MINUTE_MS;
const MESSAGE_BYTES: u64 = 100;
const GB: u64 = 1_000_000_000;
const EVERYTHING: Permissions<'_> =
    Permissions { topic: &|_| true, group: &|_| true, cluster: true, detail: &|_| true };

struct ModelPartition {
    leader: Option<i32>,
    in_sync: Vec<i32>,
    /// Messages a second. The model derives timestamps from it, so a scenario with groups keeps it constant.
    rate: i64,
    log: LogReading,
}

struct ModelTopic {
    id: Uuid,
    retention_ms: Option<i64>,
    retention_bytes: Option<u64>,
    held_until_ms: Option<i64>,
    partitions: Vec<ModelPartition>,
}

struct Cluster {
    now_ms: i64,
    merger: Merger,
    topics: BTreeMap<&'static str, ModelTopic>,
    groups: Vec<GroupReading>,
    /// Messages a second that each group commits, by partition.
    read_rates: Vec<Vec<i64>>,
    /// The parts of each broker's reading that are not in the other fields.
    brokers: BTreeMap<i32, Reading>,
    silent: BTreeSet<i32>,
    down: BTreeSet<i32>,
    contact: Contact,
    /// Whether node 3 is a witness. It protects all topics but "loose".
    has_witness: bool,
    is_taken_over: bool,
    replicas_min: usize,
    /// Replaces the result of each lookup.
    forced_lookup: Option<Lookup>,
    /// The answer of the coordinators for each producer.
    transaction: Option<Transaction>,
    /// The positions of the last sample.
    positions: Vec<LogPosition>,
}

impl Cluster {
    /// The brokers have run for a day.
    fn new() -> Cluster {
        let process = Process {
            started_ms: START_MS - DAY_MS,
            version: "1.0.0".to_owned(),
            connections: 10,
            ..Process::default()
        };
        let broker = Reading { process, ..Reading::default() };
        Cluster {
            now_ms: START_MS,
            merger: Merger::default(),
            topics: BTreeMap::new(),
            groups: Vec::new(),
            read_rates: Vec::new(),
            brokers: (1..=3).map(|id| (id, broker.clone())).collect(),
            silent: BTreeSet::new(),
            down: BTreeSet::new(),
            contact: Contact::default(),
            has_witness: false,
            is_taken_over: false,
            replicas_min: 1,
            forced_lookup: None,
            transaction: None,
            positions: Vec::new(),
        }
    }

    /// Adds a topic that has received these messages a second, by partition, for 10 days. It keeps messages for a day.
    fn with_topic(mut self, name: &'static str, rates: &[i64]) -> Cluster {
        let partition = |(rate, number): (&i64, i32)| {
            let extent = LogExtent { next_offset: rate * 864_000, ..LogExtent::default() };
            let log = LogReading { partition: number, extent, ..LogReading::default() };
            ModelPartition { leader: Some(number % 3 + 1), in_sync: vec![1, 2, 3], rate: *rate, log }
        };
        let id = Uuid([self.topics.len() as u8 + 1; 16]);
        let partitions = rates.iter().zip(0..).map(partition).collect();
        self.topics.insert(
            name,
            ModelTopic { id, retention_ms: Some(DAY_MS), retention_bytes: None, held_until_ms: None, partitions },
        );
        self
    }

    /// Adds a group. Each partition has the client id of its member or "", the seconds of its lag, and its consumed
    /// messages a second.
    fn with_group(mut self, id: &str, topic: &'static str, partitions: &[(&str, i64, i64)]) -> Cluster {
        let mut members = Vec::<MemberReading>::new();
        let mut commits = Vec::new();
        for (&(client_id, lag_seconds, _), number) in partitions.iter().zip(0..) {
            let ModelPartition { rate, log, .. } = self.partition(topic, number);
            let offset = log.extent.next_offset - lag_seconds * *rate;
            commits.push(Commit { partition: number, offset, at_ms: self.now_ms });
            if !client_id.is_empty() && members.last().is_none_or(|last| last.member.client_id != client_id) {
                let joined_ms = Some(self.now_ms);
                let member = Member { client_id: client_id.to_owned(), joined_ms, ..Member::default() };
                members.push(MemberReading { member, assignment: vec![(topic.to_owned(), Vec::new())] });
            }
            if let Some(last) = members.last_mut() {
                last.assignment[0].1.push(number);
            }
        }
        let commits = vec![(topic.to_owned(), commits)];
        self.groups.push(GroupReading {
            id: id.into(),
            state: "Stable".into(),
            members,
            commits,
            ..GroupReading::default()
        });
        self.read_rates.push(partitions.iter().map(|(_, _, read_rate)| *read_rate).collect());
        self
    }

    fn topic(&mut self, name: &str) -> &mut ModelTopic {
        self.topics.get_mut(name).expect("the scenario has added the topic")
    }

    fn partition(&mut self, topic: &str, number: i32) -> &mut ModelPartition {
        &mut self.topic(topic).partitions[number as usize]
    }

    fn pass(&mut self, seconds: i64) {
        self.now_ms += seconds * 1_000;
        for ModelPartition { rate, log, .. } in self.topics.values_mut().flat_map(|topic| &mut topic.partitions) {
            let messages = (*rate * seconds).unsigned_abs();
            log.extent.next_offset += *rate * seconds;
            log.counters.messages += messages;
            log.counters.produced_bytes += messages * MESSAGE_BYTES;
            log.counters.consumed_bytes += 2 * messages * MESSAGE_BYTES;
        }
        for (group, read_rates) in self.groups.iter_mut().zip(&self.read_rates) {
            for (commit, read_rate) in
                group.commits[0].1.iter_mut().zip(read_rates).filter(|(_, read_rate)| **read_rate > 0)
            {
                commit.offset += read_rate * seconds;
                commit.at_ms = self.now_ms;
            }
        }
    }

    fn after(&mut self, seconds: i64) -> Arc<Sample> {
        self.pass(seconds);
        self.sample()
    }

    /// Takes a sample each minute, and returns the last.
    fn after_minutes(&mut self, minutes: i64) -> Arc<Sample> {
        (0..minutes).fold(self.sample(), |_, _| self.after(60))
    }

    fn sample(&mut self) -> Arc<Sample> {
        let answering = (1..=3).filter(|id| !self.silent.contains(id) && !self.down.contains(id));
        let through_wire = |id| through_json(&self.reading(id));
        let readings = answering.map(|id| (id, through_wire(id))).collect();
        let mut draft = self.merger.draft(self.now_ms, &self.layout(), readings);
        self.positions = draft.positions().flat_map(|(_, positions)| positions).collect();
        let look_up = |positions: Vec<LogPosition>| positions.iter().map(|position| self.look_up(position)).collect();
        let lookups = draft.positions().map(|(leader, positions)| (leader, look_up(positions))).collect();
        draft.set_lookups(&lookups);
        let awaited = draft.awaited_producers().into_iter();
        draft.set_transactions(awaited.filter_map(|id| Some((id, self.transaction.clone()?))).collect());
        let keys = || ["big", "big", "small"].map(Some).into_iter().chain([None]);
        for position in draft.hot_partitions().into_values().flatten() {
            draft.set_hot_key(&position, HotKey::of(keys()).expect("three messages have a key"));
        }
        self.merger.finish(draft)
    }

    fn look_up(&self, position: &LogPosition) -> Lookup {
        let topic = self.topics.values().find(|topic| topic.id == position.topic_id).expect("the topic exists");
        let ModelPartition { rate, log, .. } = &topic.partitions[position.partition as usize];
        let age_ms = (log.extent.next_offset - position.offset) * 1_000 / rate.max(&1);
        self.forced_lookup.unwrap_or(message(self.now_ms - age_ms))
    }

    fn layout(&self) -> Layout {
        let topic = |(name, topic): (&&str, &ModelTopic)| {
            let mut layout = TopicLayout {
                is_backed_up: *name == "backed-up",
                name: (*name).into(),
                id: topic.id,
                is_internal: name.starts_with("__"),
                low_minimum: (*name == "loose").then_some(LowMinimum::OfTopic),
                ..TopicLayout::default()
            };
            for (ModelPartition { leader, in_sync, .. }, partition) in topic.partitions.iter().zip(0..) {
                let brokers = if self.has_witness { 1..=2 } else { 1..=3 };
                let is_loose = *name == "loose";
                let role = match (leader, in_sync.contains(&3)) {
                    (_, false) => WitnessRole::Standby,
                    (Some(_), true) => WitnessRole::InSync,
                    (None, true) => WitnessRole::Leads,
                };
                layout
                    .absent_replicas
                    .extend(brokers.clone().filter(|id| !in_sync.contains(id)).map(|id| (partition, id)));
                layout.in_sync_replicas.extend(in_sync.iter().map(|id| (partition, *id)));
                layout.partitions.push(PartitionLayout {
                    in_sync_min: if is_loose { 1 } else { 2 },
                    partition,
                    leader: *leader,
                    replicas: *brokers.end() as u16,
                    in_sync: in_sync.iter().filter(|id| brokers.contains(id)).count() as u16,
                    witness: (self.has_witness && !is_loose).then_some(role),
                    witness_id: self.has_witness.then_some(3),
                    is_lost: in_sync.is_empty(),
                });
            }
            layout
        };
        let brokers = (1..=3).map(|id| (id, !self.down.contains(&id))).collect();
        Layout {
            brokers,
            topics: self.topics.iter().map(topic).collect(),
            contact: self.contact.clone(),
            witnesses: Vec::from_iter(self.has_witness.then_some(3)),
            is_taken_over: self.is_taken_over,
            replicas_min: self.replicas_min,
            dead_letters: DeadLetterRules { prefix: "dead.".to_owned(), needs_upgrade: false },
        }
    }

    fn reading(&self, id: i32) -> Reading {
        let led = |topic: &ModelTopic| TopicReading {
            id: topic.id,
            retention: Retention {
                ms: topic.retention_ms,
                bytes: topic.retention_bytes,
                compacted: false,
                held_until_ms: topic.held_until_ms,
            },
            logs: topic.partitions.iter().filter(|led| led.leader == Some(id)).map(|led| led.log).collect(),
        };
        let rest = self.brokers[&id].clone();
        Reading {
            uptime_ms: (self.now_ms - rest.process.started_ms).unsigned_abs(),
            topics: self.topics.values().map(led).collect(),
            groups: if id == 1 && !rest.is_loading_groups { self.groups.clone() } else { Vec::new() },
            ..rest
        }
    }

    fn broker(&mut self, id: i32) -> &mut Reading {
        self.brokers.get_mut(&id).expect("the model has three brokers")
    }
}

/// The next message is at the position of the lookup.
fn message(timestamp: i64) -> Lookup {
    Lookup::Message { timestamp, offset: 0, open_producer: None }
}

fn only_topic(sample: &Arc<Sample>, name: &str) -> Arc<Sample> {
    sample.visible_to(Permissions { topic: &|topic| topic == name, ..EVERYTHING })
}

/// Returns a reading as another broker gets it.
fn through_json(reading: &Reading) -> Reading {
    serde_json::from_slice(&serde_json::to_vec(reading).unwrap()).unwrap()
}
