//! Random schedules: members of both protocols, changing topics and faults for a while, then a quiet group that must
//! converge.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;

use config::{ConsumerGroups, MigrationPolicy};
use coordinator::{GroupSummary, GroupType, Settings};
use host::sim::{SeededRandom, seeds};
use protocol::coordinator_record::{decode_key, decode_value};
use protocol::messages::{CoordinatorRecordKey as Key, CoordinatorRecordValue as Value};
use protocol::{ErrorCode, PartitionId};

use super::client::{Client, Protocol, SESSION_MS, run_round};
use super::requests::Partitions;
use crate::support::TestCoordinator;

const EVENTS: usize = 400;
const CLIENTS: usize = 5;
const TOPICS: [&str; 3] = ["a1", "a2", "b"];
/// Each half is enough for a session timeout, a rebalance timeout and a lost resolution.
const QUIET_ROUNDS_MAX: usize = 80;

/// The name of an event, its average frequency, and its action on the client at a position.
type Event = (&'static str, usize, fn(&mut Schedule, usize));

const EVENT_KINDS: [Event; 14] = [
    ("step", 700, |schedule, at| {
        if let Some(client) = schedule.clients[at].as_mut() {
            client.step(&mut schedule.group);
        }
    }),
    ("wait", 60, |schedule, _| schedule.wait(600)),
    ("wait long", 3, |schedule, _| schedule.wait(10_000)),
    ("start", 40, Schedule::start),
    ("close", 12, |schedule, at| {
        if let Some(client) = schedule.clients[at].take() {
            client.close(&mut schedule.group);
        }
    }),
    ("crash", 4, |schedule, at| schedule.clients[at] = None),
    ("disconnect", 20, |schedule, at| {
        if let Some(client) = schedule.clients[at].as_mut() {
            client.disconnect();
        }
    }),
    ("subscribe", 10, Schedule::subscribe),
    ("commit", 30, Schedule::commit),
    ("grow a topic", 8, |schedule, at| schedule.group.grow(TOPICS[at % 3], 1 + at)),
    ("delete a topic", 2, Schedule::delete_topic),
    ("restart the coordinator", 4, Schedule::restart),
    ("fail an append", 8, Schedule::fail_append),
    ("compact", 3, Schedule::compact),
];

struct Schedule {
    random: SeededRandom,
    group: TestCoordinator,
    clients: [Option<Client>; CLIENTS],
    /// The protocols from which new clients choose.
    protocols: Vec<Protocol>,
    started: usize,
    checked_records: usize,
    is_compacted: bool,
    /// The types of the group, in the order of its conversions.
    types: Vec<GroupType>,
}

impl Schedule {
    fn new(seed: u64) -> Schedule {
        let random = SeededRandom::new(seed);
        let choose = |count: usize| random.below(count as u64) as usize;
        let consumer = ConsumerGroups {
            session_timeout_ms: SESSION_MS,
            assignment_interval_ms: [0, 1_000][choose(2)],
            migration_policy: [MigrationPolicy::Bidirectional, MigrationPolicy::Upgrade][choose(5) / 4],
            ..ConsumerGroups::default()
        };
        let protocols =
            [Protocol::Consumer, [Protocol::Consumer, Protocol::Eager, Protocol::Cooperative][choose(3)]].into();
        let mut group =
            TestCoordinator::new(Settings { initial_rebalance_delay_ms: 0, consumer, ..Settings::default() });
        group.grow(TOPICS[0], 6);
        Schedule {
            random,
            group,
            clients: Default::default(),
            protocols,
            started: 0,
            checked_records: 0,
            is_compacted: false,
            types: Vec::new(),
        }
    }

    fn below(&self, count: usize) -> usize {
        self.random.below(count as u64) as usize
    }

    fn wait(&mut self, ms_max: usize) {
        self.group.advance(self.below(ms_max) as i64);
        for client in self.clients.iter_mut().flatten() {
            client.check_poll_interval(self.group.now().uptime_ms);
        }
    }

    fn start(&mut self, at: usize) {
        if self.clients[at].is_none() {
            self.started += 1;
            let mut client = Client::new(self.protocols[self.below(2)], &format!("m{}", self.started), &[]);
            client.instance_id = (at < 2).then(|| format!("static-{at}"));
            client.assignor = [None, Some("range"), Some("uniform")][self.below(3)];
            self.clients[at] = Some(client);
            self.subscribe(at);
        }
    }

    fn subscribe(&mut self, at: usize) {
        let topics = TOPICS.into_iter().filter(|_| self.below(3) > 0).collect();
        let regex = ["", "", "a.*", ".*[2b]"][self.below(4)];
        let Some(client) = &mut self.clients[at] else { return };
        client.topics = topics;
        client.must_rejoin = true;
        client.regex = if client.protocol == Protocol::Consumer { regex } else { "" };
    }

    /// Classic members know topics only by name, so they cannot tell a new topic from a deleted one.
    fn delete_topic(&mut self, at: usize) {
        if self.protocols.iter().all(|protocol| *protocol == Protocol::Consumer) {
            self.group.delete_topic(TOPICS[at % 3]);
        }
    }

    fn commit(&mut self, at: usize) {
        let Some((client, partition)) =
            self.clients[at].as_ref().and_then(|client| Some((client, *client.owned.first()?)))
        else {
            return;
        };
        let is_accepted = self.group.commit_partition(&client.member_id, client.epoch, partition) == ErrorCode::None;
        assert!(!is_accepted || has_member(self.summary().as_ref(), client), "fenced: {client:?}");
    }

    fn restart(&mut self, _: usize) {
        self.group.restart();
        for client in self.clients.iter_mut().flatten() {
            client.disconnect();
        }
    }

    fn fail_append(&mut self, at: usize) {
        self.group.is_stalled = true;
        if let Some(client) = self.clients[at].as_mut() {
            client.step(&mut self.group);
        }
        self.group.is_stalled = false;
        if self.group.has_queued() {
            self.group.fail(ErrorCode::NotLeaderOrFollower);
        }
    }

    /// Removes any of the superseded records (KAFKA-19862), and loads the rest.
    fn compact(&mut self, at: usize) {
        self.check_order_for_kafka();
        let before = self.group.replayed();
        let mut later_keys = BTreeSet::new();
        let log = std::mem::take(&mut self.group.log).into_iter().rev();
        self.group.log = log.filter(|(key, _)| later_keys.insert(key.clone()) || self.below(2) == 0).collect();
        self.group.log.reverse();
        self.is_compacted = true;
        assert_eq!(self.group.replayed(), before, "replay");
        self.restart(at);
    }

    fn summary(&self) -> Option<GroupSummary> {
        let coordinator = &self.group.coordinator;
        coordinator.state().summaries(coordinator.live().unwrap(), None).next().map(|(summary, _)| summary)
    }

    fn check(&mut self) {
        let live = self.group.coordinator.live().unwrap();
        // Most events write no record, and this check is slow.
        let is_unchanged = std::mem::replace(&mut self.checked_records, self.group.log.len()) == self.group.log.len();
        assert!(
            live.is_consistent() && (is_unchanged || live.matches(self.group.coordinator.state())),
            "one_kind, or the sums: {live:?}"
        );
        let summary = self.summary();
        let mut owned = Partitions::new();
        for client in self.clients.iter_mut().flatten() {
            let is_member = has_member(summary.as_ref(), client);
            client.was_removed |= !is_member && client.protocol == Protocol::Cooperative;
            let is_alone =
                !is_member || client.was_removed || client.owned.iter().all(|partition| owned.insert(*partition));
            assert!(is_alone, "one_owner: {client:?}");
        }
        let group_type = summary.map(|summary| summary.group_type);
        self.types.extend(group_type.filter(|group_type| self.types.last() != Some(group_type)));
    }

    /// Apache Kafka refuses to load a log in which a partition has two holders after any record, or a member ends
    /// before its assignments.
    fn check_order_for_kafka(&self) {
        let mut held = BTreeMap::<String, Partitions>::new();
        let mut targets = BTreeSet::new();
        for (key, value) in self.group.log.iter().filter(|_| !self.is_compacted) {
            let key = decode_key(key).unwrap();
            let value = value.as_ref().map(|value| decode_value(key.key(), value).unwrap());
            match (key, value) {
                (
                    Key::ConsumerGroupCurrentMemberAssignment(key),
                    Some(Value::ConsumerGroupCurrentMemberAssignment(value)),
                ) => {
                    let topics = value.assigned_partitions.iter().chain(&value.partitions_pending_revocation);
                    let own = topics
                        .flat_map(|topic| {
                            topic.partitions.iter().map(|number| PartitionId::new(topic.topic_id, *number))
                        })
                        .collect();
                    held.remove(&key.member_id);
                    assert!(held.values().all(|other| other.is_disjoint(&own)));
                    held.insert(key.member_id, own);
                }
                (Key::ConsumerGroupCurrentMemberAssignment(key), _) => drop(held.remove(&key.member_id)),
                (Key::ConsumerGroupTargetAssignmentMember(key), Some(_)) => drop(targets.insert(key.member_id)),
                (Key::ConsumerGroupTargetAssignmentMember(key), None) => drop(targets.remove(&key.member_id)),
                (Key::ConsumerGroupMemberMetadata(key), None) => {
                    assert!(!held.contains_key(&key.member_id) && !targets.contains(&key.member_id))
                }
                (Key::ConsumerGroupMetadata(_) | Key::GroupMetadata(_), None) | (Key::GroupMetadata(_), _) => {
                    assert!(held.is_empty() && targets.is_empty())
                }
                _ => {}
            }
        }
    }

    fn disturb(&mut self, prints: bool) {
        for _ in 0..EVENTS {
            let mut ticket = self.below(EVENT_KINDS.iter().map(|(_, frequency, _)| frequency).sum());
            let is_drawn =
                |(_, frequency, _): &&Event| ticket.checked_sub(*frequency).map(|rest| ticket = rest).is_none();
            let ((name, _, action), at) = (EVENT_KINDS.iter().find(is_drawn).unwrap(), self.below(CLIENTS));
            action(self, at);
            if prints {
                println!(
                    "{} ms: {name} {at}: {:?}, {:?}",
                    self.group.now().uptime_ms,
                    self.summary().map(|group| group.state),
                    self.clients[at]
                );
            }
            self.check();
        }
    }

    fn has_converged(&self) -> bool {
        let clients = || self.clients.iter().flatten();
        let (state, count) = self.summary().map_or(("Empty", 0), |summary| (summary.state, summary.members.len()));
        let is_read = |topic: &&str| {
            let readers: Vec<_> = clients().filter(|client| client.subscribes_to(topic)).collect();
            let has_reader = |partition| readers.iter().any(|client| client.owned.contains(partition));
            let is_owned = |partition| clients().any(|client| client.owned.contains(partition));
            self.group
                .partitions_of(topic)
                .iter()
                .all(|partition| if readers.is_empty() { !is_owned(partition) } else { has_reader(partition) })
        };
        ["Stable", "Empty"].contains(&state)
            && count == clients().count()
            && clients().all(Client::is_idle)
            && TOPICS.iter().all(is_read)
    }

    fn converge(&mut self) {
        for round in 0..QUIET_ROUNDS_MAX {
            // In a classic group, the clients notice new partitions. The coordinator of a consumer group needs no help.
            if round == QUIET_ROUNDS_MAX / 2 && self.types.last() == Some(&GroupType::Classic) {
                for client in self.clients.iter_mut().flatten() {
                    client.must_rejoin = true;
                }
            }
            run_round(&mut self.group, self.clients.iter_mut().flatten());
            self.wait(1);
            self.check();
            if self.has_converged() {
                return;
            }
        }
        panic!("converges: {:?}\n{:?}", self.clients, self.group.coordinator.live());
    }
}

fn has_member(summary: Option<&GroupSummary>, client: &Client) -> bool {
    summary.is_some_and(|summary| summary.members.iter().any(|member| member.id == client.member_id))
}

/// Runs the schedule of a seed. Returns the number of conversions.
fn run(seed: u64, prints: bool) -> usize {
    let mut schedule = Schedule::new(seed);
    schedule.disturb(prints);
    schedule.converge();
    schedule.check_order_for_kafka();
    assert_eq!(&schedule.group.replayed(), schedule.group.coordinator.state(), "replay");
    schedule.types.len().saturating_sub(1)
}

#[test]
fn the_invariants_hold_in_random_schedules() {
    let seeds = seeds("GROUP_SCHEDULES", 0..200);
    let count = seeds.end - seeds.start;
    let run_or_explain = |seed| {
        catch_unwind(|| run(seed, false)).unwrap_or_else(|_| {
            println!("SEED={seed} GROUP_SCHEDULES=1 fails:");
            run(seed, true)
        })
    };
    let conversions: usize = seeds.map(run_or_explain).sum();
    println!("{conversions} conversions in {count} schedules");
    assert!(count < 100 || conversions as u64 > count / 4, "the groups convert too rarely");
}

#[test]
fn a_member_that_returns_after_an_interrupted_downgrade_starts_the_rebalance_again() {
    run(20_341, false);
}
