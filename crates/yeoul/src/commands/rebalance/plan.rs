//! Turns a survey into moves, with the load of each broker before and after them (pure).

use std::collections::{BTreeMap, BTreeSet};

use protocol::TopicPartition;
use rebalancer::{Broker, Partition, Role};
use serde::Serialize;
use yeoul_tools::reassignment::plan::Replicas;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::units::counted;

use super::survey::{Assignment, Disks, Survey};

/// The part of a broker's free space that a plan may fill. Producers need the rest.
const FREE_SPACE_PERCENT: u64 = 80;

/// A change of a partition's replicas or leader.
#[derive(Clone, Debug)]
pub struct Move {
    pub partition: TopicPartition,
    /// The partition at the time of the plan.
    pub before: Assignment,
    /// The new replicas, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The size of one replica.
    pub bytes: u64,
    /// The bytes that the new replicas already have.
    pub copied_bytes: u64,
    /// The written bytes per second.
    pub traffic: u64,
}

impl Move {
    /// Returns the brokers that must copy the partition.
    pub fn added(&self) -> impl Iterator<Item = i32> {
        self.replicas.iter().copied().filter(|id| !self.before.original_replicas().any(|old| old == *id))
    }

    /// Returns whether the move is more than a change of the leader.
    pub fn changes_brokers(&self) -> bool {
        self.before.reassignment.is_some() || self.added().next().is_some()
    }

    /// Reads the sizes of the new replicas from the known disks. Returns whether they have grown.
    pub fn update_copied_bytes(&mut self, disks: &BTreeMap<i32, Disks>) -> bool {
        let before = self.copied_bytes;
        self.copied_bytes =
            before.max(self.added().filter_map(|id| Some(disks.get(&id)?.bytes(&self.partition))).sum());
        self.copied_bytes > before
    }

    /// Returns the bytes that the new replicas lack.
    pub fn remaining_bytes(&self) -> u64 {
        self.bytes.saturating_mul(self.added().count() as u64).saturating_sub(self.copied_bytes)
    }
}

/// The load of a broker. Traffic is in written bytes per second.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Load {
    pub replicas: u64,
    pub leaders: u64,
    pub bytes: u64,
    pub traffic: u64,
    pub leader_traffic: u64,
}

impl Load {
    fn add(&mut self, replica: &Move, is_leader: bool) {
        self.replicas += 1;
        self.bytes += replica.bytes;
        self.traffic += replica.traffic;
        if is_leader {
            self.leaders += 1;
            self.leader_traffic += replica.traffic;
        }
    }
}

/// The state of a broker in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    Live,
    Draining,
    Fenced,
    Cordoned,
    Unregistered,
}

impl BrokerState {
    fn of(id: i32, survey: &Survey, drained: &[i32]) -> BrokerState {
        match survey.disks.get(&id) {
            _ if drained.contains(&id) => BrokerState::Draining,
            Some(disks) if disks.is_cordoned => BrokerState::Cordoned,
            Some(_) => BrokerState::Live,
            None if survey.racks.contains_key(&id) => BrokerState::Fenced,
            None => BrokerState::Unregistered,
        }
    }

    /// Returns the state as one word.
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    fn role(self) -> Role {
        match self {
            BrokerState::Live => Role::Balanced,
            BrokerState::Draining => Role::Drained,
            BrokerState::Fenced | BrokerState::Cordoned | BrokerState::Unregistered => Role::Excluded,
        }
    }
}

/// The effect of a plan on a broker.
#[derive(Debug)]
pub struct BrokerPlan {
    pub rack: Option<String>,
    pub state: BrokerState,
    pub before: Load,
    pub after: Load,
}

/// The moves that balance a cluster, including the ongoing reassignments.
#[derive(Debug, Default)]
pub struct Plan {
    pub brokers: BTreeMap<i32, BrokerPlan>,
    pub moves: Vec<Move>,
    pub warnings: Vec<String>,
    /// The partitions that stay on a draining broker or lack replicas, by task and reason.
    impossible: BTreeMap<(&'static str, String), Vec<TopicPartition>>,
}

impl Plan {
    /// Plans the moves. `tolerance` is a fraction.
    /// With `replicas_min` above 0, the plan only adds replicas and changes leaders.
    pub fn new(survey: &Survey, drained: &[i32], replicas_min: usize, tolerance: f64) -> Plan {
        let broker = |id| {
            let rack = survey.racks.get(&id).cloned().flatten();
            let state = BrokerState::of(id, survey, drained);
            (id, BrokerPlan { rack, state, before: Load::default(), after: Load::default() })
        };
        let mut plan = Plan { brokers: survey.brokers().into_iter().map(broker).collect(), ..Plan::default() };

        let partitions = plan.planner_partitions(survey);
        let targets = match replicas_min {
            0 => rebalancer::plan(&plan.planner_brokers(survey), &partitions, tolerance),
            _ => rebalancer::grow(&plan.planner_brokers(survey), &partitions, replicas_min, tolerance),
        };

        for (((partition, before), load), replicas) in survey.partitions.iter().zip(partitions).zip(targets) {
            let partition = partition.clone();
            let before = before.clone();
            let Partition { bytes, traffic, .. } = load;
            let mut planned = Move { partition, before, replicas, bytes, copied_bytes: 0, traffic };
            planned.update_copied_bytes(&survey.disks);
            plan.add(planned, replicas_min);
        }

        plan.warnings = plan.broker_warnings().chain(plan.rack_warning()).collect();
        plan
    }

    fn planner_brokers(&self, survey: &Survey) -> Vec<Broker> {
        let broker = |(&id, broker): (&i32, &BrokerPlan)| {
            let space = survey.disks.get(&id).map_or(0, |disks| disks.free_bytes / 100 * FREE_SPACE_PERCENT);
            let incoming_bytes_max = space.saturating_sub(survey.incoming_bytes(id));
            Broker { id, rack: broker.rack.clone(), role: broker.state.role(), incoming_bytes_max }
        };
        self.brokers.iter().map(broker).collect()
    }

    fn planner_partitions(&self, survey: &Survey) -> Vec<Partition> {
        let mut topics = BTreeMap::new();
        let partitions = survey.partitions.iter().enumerate().map(|(index, (partition, assignment))| Partition {
            topic: *topics.entry(&partition.topic).or_insert(index),
            replicas: assignment.replicas.clone(),
            bytes: survey.bytes(partition),
            traffic: survey.traffic.get(partition).copied().unwrap_or(0),
            is_movable: self.obstacle(assignment).is_none(),
        });
        partitions.collect()
    }

    /// Returns why the plan cannot change a partition.
    fn obstacle(&self, assignment: &Assignment) -> Option<String> {
        let find = |state| assignment.replicas.iter().find(|id| self.brokers[id].state == state);
        // The controller rejects each reassignment that names such a broker.
        if let Some(id) = find(BrokerState::Cordoned).or(find(BrokerState::Unregistered)) {
            Some(format!("a replica is on the {} broker {id}. Drain that broker too", self.brokers[id].state.name()))
        } else if assignment.leader.is_none() {
            Some("there is no leader to copy from. Start a replica, or delete the topic".to_owned())
        } else {
            let is_busy = assignment.reassignment.is_some() && find(BrokerState::Draining).is_none();
            is_busy.then(|| "a reassignment is in progress".to_owned())
        }
    }

    fn add(&mut self, it: Move, replicas_min: usize) {
        let can_lead = |id: &i32| it.before.isr.contains(id) || it.added().any(|added| added == *id);
        let candidates = it.replicas.iter().take(1).chain(&it.before.leader).chain(&it.replicas).copied();
        let leader = it.before.leader.and(candidates.filter(can_lead).find(|id| it.replicas.contains(id)));
        for id in it.before.original_replicas() {
            if let Some(broker) = self.brokers.get_mut(&id) {
                broker.before.add(&it, it.before.leader == Some(id));
            }
        }
        for &id in &it.replicas {
            if let Some(broker) = self.brokers.get_mut(&id) {
                broker.after.add(&it, leader == Some(id));
            }
        }

        let is_short = it.replicas.len() < replicas_min;
        if is_short || it.replicas.iter().any(|id| self.brokers[id].state == BrokerState::Draining) {
            let no_broker = "each live broker already has a replica or lacks disk space. Add a broker";
            let reason = self.obstacle(&it.before).unwrap_or_else(|| no_broker.to_owned());
            let task = if is_short { "add replicas to" } else { "drain" };
            self.impossible.entry((task, reason)).or_default().push(it.partition.clone());
        }

        if it.changes_brokers() || it.replicas != it.before.replicas || it.before.needs_election() {
            self.moves.push(it);
        }
    }

    fn broker_warnings(&self) -> impl Iterator<Item = String> {
        let excluded = self.brokers.iter().filter(|(_, it)| it.state.role() == Role::Excluded && it.after.replicas > 0);
        excluded.map(|(id, it)| {
            format!("broker {id} is {}, so its replicas stay. To move them, use --drain {id}.", it.state.name())
        })
    }

    fn rack_warning(&self) -> Option<String> {
        let racks = |replicas: &[i32]| {
            replicas.iter().map(|id| self.brokers[id].rack.as_ref().ok_or(id)).collect::<BTreeSet<_>>().len()
        };
        let count = self.moves.iter().filter(|it| racks(&it.replicas) < racks(&it.before.replicas)).count();
        let partitions = counted(count, "partition");
        (count > 0)
            .then(|| format!("{partitions} will use fewer racks. To avoid this, add a broker to the drained rack."))
    }

    /// Returns the partitions whose list of replicas changes.
    pub fn reassignments(&self) -> Replicas {
        let changed = self.moves.iter().filter(|it| it.replicas != it.before.replicas);
        changed.map(|it| (it.partition.clone(), it.replicas.clone())).collect()
    }

    /// Fails if a draining broker keeps replicas, or if a partition keeps too few.
    pub fn check_complete(&self) -> Result<(), Failure> {
        let line = |((task, reason), partitions): (&(&str, String), &Vec<TopicPartition>)| {
            format!("cannot {task} {}: {reason}", some_of(partitions))
        };
        let lines: Vec<String> = self.impossible.iter().map(line).collect();
        if lines.is_empty() { Ok(()) } else { Err(Failure::Failed(lines.join("\n"))) }
    }
}

/// Names the first partition, and counts the others.
pub fn some_of(partitions: &[TopicPartition]) -> String {
    match partitions {
        [] => "no partition".to_owned(),
        [only] => only.to_string(),
        [first, others @ ..] => format!("{first} and {}", counted(others.len(), "other partition")),
    }
}
