//! Decides when a move starts, which request it needs next, and why it is stuck (pure).
//! Times count from the start of the execution.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::TopicPartition;
use yeoul_tools::terminal::units::size;

use super::plan::Move;
use super::survey::{Assignment, Disks};
use super::throttles::Rates;

/// The limit for all active moves. It keeps the requests and the lists of throttled replicas short.
const ACTIVE_MAX: usize = 500;
/// How long the metadata of a broker may contradict the controller.
pub const METADATA_LAG_MAX: Duration = Duration::from_secs(15);
/// After this time without a copied byte, a move counts as stuck.
pub const IDLE_MAX: Duration = Duration::from_secs(30);

/// The latest state of the active moves.
#[derive(Debug, Default)]
pub struct Observation {
    pub live: BTreeSet<i32>,
    pub partitions: BTreeMap<TopicPartition, Assignment>,
    /// The disks of the brokers that receive replicas.
    pub disks: BTreeMap<i32, Disks>,
}

/// The requests that the active moves need.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// The new replicas, or `None` to cancel a reassignment.
    pub reassignments: BTreeMap<TopicPartition, Option<Vec<i32>>>,
    pub elections: Vec<TopicPartition>,
}

/// The unfinished moves of a plan.
#[derive(Debug, Default)]
pub struct Schedule {
    waiting: Vec<Move>,
    active: BTreeMap<TopicPartition, Active>,
    moves_per_broker: usize,
    /// When a new replica last grew, or a move ended.
    advanced: Duration,
    /// The abandoned moves, by reason.
    pub failures: BTreeMap<String, Vec<TopicPartition>>,
}

#[derive(Debug)]
struct Active {
    planned: Move,
    /// Whether the controller has accepted the reassignment.
    is_accepted: bool,
    /// Since when the partition has replicas that the move does not explain.
    unexpected_since: Option<Duration>,
}

enum Action {
    Cancel,
    Reassign,
    Wait,
    Elect,
    Finish,
    Abandon,
}

impl Active {
    fn can_start_from(&self, found: &Assignment) -> bool {
        let before = &self.planned.before;
        let is_reverted =
            before.replicas != self.planned.replicas && before.original_replicas().eq(found.replicas.iter().copied());
        !self.is_accepted && (found.replicas == before.replicas || is_reverted)
    }

    fn next_action(&mut self, found: Option<&Assignment>, now: Duration) -> Action {
        let since = self.unexpected_since.take().unwrap_or(now);
        match found {
            // The topic is deleted.
            None => Action::Finish,
            Some(found) if found.replicas == self.planned.replicas => match found.reassignment {
                Some(_) => Action::Wait,
                None if found.needs_election() => Action::Elect,
                None => Action::Finish,
            },
            Some(found) if self.can_start_from(found) => match found.reassignment {
                // If a new target only drops an adding replica, Apache Kafka never completes the reassignment.
                Some(_) => Action::Cancel,
                None => Action::Reassign,
            },
            Some(_) if now >= since + METADATA_LAG_MAX => Action::Abandon,
            Some(_) => {
                self.unexpected_since = Some(since);
                Action::Wait
            }
        }
    }
}

impl Schedule {
    /// Orders the moves: ongoing reassignments, leader changes, partitions that lack in-sync replicas, and then the
    /// other partitions.
    pub fn new(mut moves: Vec<Move>, moves_per_broker: usize) -> Schedule {
        let is_healthy = |it: &Move| it.before.isr.len() >= it.before.replicas.len();
        moves.sort_by_key(|it| (it.before.reassignment.is_none(), it.changes_brokers(), is_healthy(it)));
        Schedule { waiting: moves, moves_per_broker, ..Schedule::default() }
    }

    /// Returns the moves that have started.
    pub fn active(&self) -> impl Iterator<Item = &Move> {
        self.active.values().map(|active| &active.planned)
    }

    /// Returns the active and the waiting moves.
    pub fn unfinished(&self) -> impl Iterator<Item = &Move> {
        self.active().chain(&self.waiting)
    }

    /// Starts the moves whose brokers have capacity. Moves to a fenced broker do not start, and use no capacity.
    pub fn admit(&mut self, live: &BTreeSet<i32>) {
        let is_reachable = |it: &Move| it.added().all(|id| live.contains(&id));
        let mut busy = BTreeMap::<i32, usize>::new();
        let copying = self.active().filter(|it| is_reachable(it));
        for id in copying.flat_map(busy_brokers) {
            *busy.entry(id).or_default() += 1;
        }

        let is_admitted = |it: &mut Move| {
            let has_capacity = busy_brokers(it).all(|id| busy.get(&id).is_none_or(|n| *n < self.moves_per_broker));
            let starts = it.before.reassignment.is_some() || (has_capacity && is_reachable(it));
            if starts {
                for id in busy_brokers(it) {
                    *busy.entry(id).or_default() += 1;
                }
            }
            starts
        };
        for planned in self.waiting.extract_if(.., is_admitted).take(ACTIVE_MAX - self.active.len()) {
            let active = Active { planned, is_accepted: false, unexpected_since: None };
            self.active.insert(active.planned.partition.clone(), active);
        }
    }

    /// Updates the active moves, and returns the requests that they need.
    pub fn advance(&mut self, observation: &Observation, now: Duration) -> Requests {
        let mut requests = Requests::default();
        for (partition, mut active) in std::mem::take(&mut self.active) {
            if active.planned.update_copied_bytes(&observation.disks) {
                self.advanced = now;
            }

            let action = active.next_action(observation.partitions.get(&partition), now);
            match action {
                Action::Cancel => {
                    requests.reassignments.insert(partition.clone(), None);
                }
                Action::Reassign => {
                    requests.reassignments.insert(partition.clone(), Some(active.planned.replicas.clone()));
                }
                Action::Wait => {}
                Action::Elect => requests.elections.push(partition.clone()),
                Action::Finish => self.advanced = now,
                Action::Abandon => self.abandon(partition.clone(), "another tool has changed the replicas".to_owned()),
            }
            if !matches!(action, Action::Finish | Action::Abandon) {
                self.active.insert(partition, active);
            }
        }
        requests
    }

    /// Notes that the controller has accepted a reassignment.
    /// If an operator cancels it, the schedule does not repeat it.
    pub fn accept(&mut self, partition: TopicPartition) {
        if let Some(active) = self.active.get_mut(&partition) {
            active.is_accepted = true;
        }
    }

    /// Ends a move without success.
    pub fn abandon(&mut self, partition: TopicPartition, reason: String) {
        self.active.remove(&partition);
        self.failures.entry(reason).or_default().push(partition);
    }

    /// Returns the stuck moves, by reason.
    pub fn stuck(
        &self,
        observation: &Observation,
        rates: &Rates,
        now: Duration,
    ) -> BTreeMap<String, Vec<TopicPartition>> {
        let idle =
            format!("no new replica has grown for {} s. Check the throttle and the brokers' logs", IDLE_MAX.as_secs());
        let idle = (now >= self.advanced + IDLE_MAX).then_some(idle);
        let active = self.active().map(|it| (it, self.obstacle(it, observation, rates).or_else(|| idle.clone())));
        let waiting = self.waiting.iter().map(|it| (it, fenced_destination(it, observation)));

        let mut stuck = BTreeMap::<_, Vec<_>>::new();
        for (it, reason) in active.chain(waiting).filter_map(|(it, reason)| Some((it, reason?))) {
            stuck.entry(reason).or_default().push(it.partition.clone());
        }
        stuck
    }

    fn obstacle(&self, it: &Move, observation: &Observation, rates: &Rates) -> Option<String> {
        if observation.partitions.get(&it.partition)?.leader.is_none() {
            return Some("there is no leader to copy from. Start a broker that has a replica".to_owned());
        }
        let of_broker = |id| full_disk(it, id, observation).or_else(|| self.low_throttle(id, rates.receiving(id)));
        fenced_destination(it, observation).or_else(|| it.added().find_map(of_broker))
    }

    fn low_throttle(&self, id: i32, rate: u64) -> Option<String> {
        let traffic: u64 = self.active().filter(|it| it.added().any(|added| added == id)).map(|it| it.traffic).sum();
        let advice = "Repeat the command with a higher --throttle";
        (traffic >= rate)
            .then(|| format!("producers write more than the {}/s that broker {id} may copy. {advice}", size(rate)))
    }
}

/// Returns the brokers that send or receive records for a move.
fn busy_brokers(it: &Move) -> impl Iterator<Item = i32> {
    it.added().chain(it.added().next().and(it.before.leader))
}

fn fenced_destination(it: &Move, observation: &Observation) -> Option<String> {
    let id = it.added().find(|id| !observation.live.contains(id))?;
    Some(format!("broker {id} is fenced. Start it, or repeat the command with --drain {id}"))
}

fn full_disk(it: &Move, id: i32, observation: &Observation) -> Option<String> {
    let disks = observation.disks.get(&id).filter(|disks| !disks.is_cordoned)?;
    let is_full = disks.free_bytes < it.bytes.saturating_sub(disks.bytes(&it.partition));
    is_full.then(|| format!("broker {id} lacks disk space. Free some space, or use --cancel"))
}
