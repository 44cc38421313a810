//! Random schedules: threads of three processes, changing topics and faults for a while, then a quiet group that must
//! converge.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;

use config::StreamsGroups;
use coordinator::Settings;
use host::sim::{SeededRandom, seeds};
use protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use protocol::{ErrorCode, PartitionId};

use super::requests::{ACTIVE, Tasks, assigned, joining, owning, staying, streams_request, word_count};
use crate::support::TestCoordinator;

const EVENTS: usize = 300;
const CLIENTS: usize = 5;
const PROCESSES: usize = 3;
const SESSION_MS: i32 = 10_000;
const TOPICS: [&str; 3] = ["lines", "words", "counts"];
/// Rounds of 500 ms: enough for a session timeout, a rebalance timeout and the initial delay.
const QUIET_ROUNDS_MAX: usize = 60;

/// The name of an event, its average frequency, and its action on the client at a position.
type Event = (&'static str, usize, fn(&mut Schedule, usize));

const EVENT_KINDS: [Event; 15] = [
    ("heartbeat", 450, Schedule::heartbeat),
    ("revoke", 200, |schedule, at| {
        if let Some(client) = schedule.clients[at].as_mut() {
            client.revoke();
        }
    }),
    ("lose a response", 40, Schedule::lose_response),
    ("wait", 80, |schedule, _| schedule.group.advance(schedule.below(600) as i64)),
    ("wait long", 3, |schedule, _| schedule.group.advance(schedule.below(12_000) as i64)),
    ("start", 60, Schedule::start),
    ("close", 15, Schedule::close),
    ("crash", 4, |schedule, at| schedule.clients[at] = None),
    ("commit", 30, Schedule::commit),
    ("change the replicas", 6, |schedule, at| schedule.set_replicas(at % 3)),
    ("grow the topics", 4, |schedule, _| {
        for topic in TOPICS {
            schedule.grow(topic);
        }
    }),
    ("delete an internal topic", 3, |schedule, at| schedule.group.delete_topic(TOPICS[1 + at % 2])),
    ("restart the coordinator", 5, Schedule::restart),
    ("fail an append", 8, Schedule::fail_append),
    ("compact", 3, Schedule::compact),
];

/// A stream thread. Like Java's, it reports its tasks only after a change or an error.
#[derive(Debug, Default)]
struct Client {
    id: String,
    process: String,
    instance_id: Option<String>,
    epoch: i32,
    /// The last received tasks.
    assigned: Tasks,
    /// Also contains the tasks that the thread has not revoked yet.
    owned: Tasks,
    reported: Option<Tasks>,
}

impl Client {
    fn request(&mut self) -> StreamsGroupHeartbeatRequest {
        let request = match self.reported.replace(self.owned.clone()) {
            _ if self.epoch == 0 => joining(&self.id, &self.process, word_count()),
            Some(reported) if reported == self.owned => staying(&self.id, self.epoch),
            _ => owning(&self.id, self.epoch, &self.owned),
        };
        StreamsGroupHeartbeatRequest { instance_id: self.instance_id.clone(), ..request }
    }

    /// Returns `false` if the error stops the thread.
    fn receive(&mut self, response: &StreamsGroupHeartbeatResponse) -> bool {
        match ErrorCode::from(response.error_code) {
            ErrorCode::None => self.epoch = response.member_epoch,
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => {
                (self.epoch, self.assigned, self.owned) = Default::default();
            }
            ErrorCode::UnreleasedInstanceId | ErrorCode::FencedInstanceId => return false,
            _ => panic!("{response:?}"),
        }
        if let Some(tasks) = assigned(response) {
            for (task, role) in &tasks {
                self.owned.entry(task.clone()).and_modify(|owned| *owned = (*owned).min(*role)).or_insert(*role);
            }
            self.assigned = tasks;
        }
        true
    }

    fn revoke(&mut self) {
        self.owned.clone_from(&self.assigned);
    }
}

struct Schedule {
    random: SeededRandom,
    group: TestCoordinator,
    clients: [Option<Client>; CLIENTS],
    replicas: usize,
    started: usize,
    checked_records: usize,
    members: BTreeSet<String>,
}

impl Schedule {
    fn new(seed: u64) -> Schedule {
        let random = SeededRandom::new(seed);
        let choose = |values: [i32; 2]| values[random.below(2) as usize];
        let streams = StreamsGroups {
            session_timeout_ms: SESSION_MS,
            assignment_interval_ms: choose([0, 1_000]),
            initial_rebalance_delay_ms: choose([0, 500]),
            ..StreamsGroups::default()
        };
        let mut group = TestCoordinator::new(Settings { streams, ..Settings::default() });
        group.grow(TOPICS[0], 3);
        let (clients, members) = Default::default();
        let mut schedule = Schedule { random, group, clients, replicas: 0, started: 0, checked_records: 0, members };
        schedule.set_replicas(schedule.below(3));
        schedule
    }

    fn below(&self, count: usize) -> usize {
        self.random.below(count as u64) as usize
    }

    fn set_replicas(&mut self, replicas: usize) {
        self.replicas = replicas;
        self.group.set_streams_config("streams.num.standby.replicas", replicas);
    }

    fn grow(&mut self, topic: &str) {
        if self.group.image.topics.by_name(topic).is_some() {
            self.group.grow(topic, 1);
        }
    }

    fn start(&mut self, at: usize) {
        self.started += 1;
        let id = format!("m{}", self.started);
        let process = format!("p{}", at % PROCESSES);
        let instance_id = (at < 2).then(|| format!("i{at}"));
        self.clients[at].get_or_insert(Client { id, process, instance_id, ..Client::default() });
    }

    fn heartbeat(&mut self, at: usize) {
        let Some(client) = &mut self.clients[at] else { return };
        let response = self.group.streams_beat(client.request());
        if !client.receive(&response) {
            self.clients[at] = None;
        }
    }

    fn lose_response(&mut self, at: usize) {
        let Some(client) = &mut self.clients[at] else { return };
        self.group.streams_beat(client.request());
        client.reported = None;
    }

    fn close(&mut self, at: usize) {
        let Some(Client { id, instance_id, .. }) = self.clients[at].take() else { return };
        let request = staying(&id, if instance_id.is_some() { -2 } else { -1 });
        self.group.streams_beat(StreamsGroupHeartbeatRequest { instance_id, ..request });
    }

    /// A commit with the member's previous epoch must not succeed for a task of another member.
    fn commit(&mut self, at: usize) {
        let Some(client) = self.clients[at].as_ref().filter(|client| client.epoch > 1) else { return };
        let task = ("1".to_owned(), self.below(3) as i32);
        let is_accepted = self.group.commit_input(&client.id, client.epoch - 1, TOPICS[1], task.1) == ErrorCode::None;
        let mut others = self.current_clients().filter(|other| other.id != client.id);
        assert!(!is_accepted || others.all(|other| other.owned.get(&task) != Some(&ACTIVE)), "fenced: {client:?}");
    }

    fn restart(&mut self, _: usize) {
        self.group.restart();
        for client in self.clients.iter_mut().flatten() {
            client.reported = None;
        }
    }

    fn fail_append(&mut self, at: usize) {
        let Some(client) = &mut self.clients[at] else { return };
        self.group.is_stalled = true;
        self.group.send(streams_request(client.request()));
        self.group.is_stalled = false;
        client.reported = None;
        if self.group.has_queued() {
            self.group.fail(ErrorCode::NotLeaderOrFollower);
        }
    }

    /// Removes any of the superseded records, and loads the rest.
    fn compact(&mut self, at: usize) {
        let before = self.group.replayed();
        let mut later_keys = BTreeSet::new();
        let log = std::mem::take(&mut self.group.log).into_iter().rev();
        self.group.log = log.filter(|(key, _)| later_keys.insert(key.clone()) || self.below(2) == 0).collect();
        self.group.log.reverse();
        assert_eq!(self.group.replayed(), before, "replay");
        self.restart(at);
    }

    /// The clients that the coordinator has not removed.
    fn current_clients(&self) -> impl Iterator<Item = &Client> {
        self.clients.iter().flatten().filter(|client| self.members.contains(&client.id))
    }

    fn check(&mut self) {
        // Most events write no record, and this check is slow.
        if std::mem::replace(&mut self.checked_records, self.group.log.len()) != self.group.log.len() {
            let live = self.group.coordinator.live().unwrap();
            let state = self.group.coordinator.state();
            assert!(live.is_consistent() && live.matches(state), "the sums: {live:?}");
            self.members =
                state.summaries(live, None).flat_map(|(group, _)| group.members).map(|member| member.id).collect();
        }
        let mut active = BTreeSet::new();
        let mut held = BTreeSet::new();
        for client in self.current_clients() {
            for (task, role) in &client.owned {
                assert!(*role != ACTIVE || active.insert(task), "one_owner: {:?}", self.clients);
                assert!(held.insert((&client.process, task)), "once_in_process: {:?}", self.clients);
            }
        }
    }

    fn disturb(&mut self, prints: bool) {
        let tickets = EVENT_KINDS.iter().map(|(_, frequency, _)| frequency).sum();
        for _ in 0..EVENTS {
            let mut ticket = self.below(tickets);
            let is_drawn =
                |(_, frequency, _): &&Event| ticket.checked_sub(*frequency).map(|rest| ticket = rest).is_none();
            let ((name, _, action), at) = (EVENT_KINDS.iter().find(is_drawn).unwrap(), self.below(CLIENTS));
            action(self, at);
            if prints {
                println!("{} ms: {name} {at}: {:?}", self.group.now().uptime_ms, self.clients[at]);
            }
            self.check();
        }
    }

    /// Each task has an active member, and each stateful task has as many standby members as the processes permit.
    fn has_converged(&mut self) -> bool {
        let group = self.group.described_streams();
        let clients = Vec::from_iter(self.clients.iter().flatten());
        let Some(other_processes) =
            BTreeSet::from_iter(clients.iter().map(|client| &client.process)).len().checked_sub(1)
        else {
            return group.members.is_empty();
        };
        let mut found: BTreeMap<_, [usize; 2]> = BTreeMap::new();
        for (task, role) in clients.iter().flat_map(|client| &client.owned) {
            found.entry(task.clone()).or_default()[*role] += 1;
        }
        let expected = self.group.partitions_of(TOPICS[0]).into_iter().flat_map(|PartitionId { partition, .. }| {
            [
                (("0".to_owned(), partition), [1, 0]),
                (("1".to_owned(), partition), [1, self.replicas.min(other_processes)]),
            ]
        });
        group.group_state == "Stable" && group.members.len() == clients.len() && found == expected.collect()
    }

    fn converge(&mut self) {
        for _ in 0..QUIET_ROUNDS_MAX {
            for at in 0..CLIENTS {
                self.heartbeat(at);
                self.check();
                if let Some(client) = self.clients[at].as_mut() {
                    client.revoke();
                }
            }
            self.group.advance(500);
            if self.has_converged() {
                return;
            }
        }
        panic!("converges: {:?}\n{:?}", self.clients, self.group.coordinator.live());
    }
}

fn run(seed: u64, prints: bool) {
    let mut schedule = Schedule::new(seed);
    schedule.disturb(prints);
    schedule.converge();
    assert_eq!(&schedule.group.replayed(), schedule.group.coordinator.state(), "replay");
}

#[test]
fn the_invariants_hold_in_random_schedules() {
    let seeds = seeds("GROUP_SCHEDULES", 0..40);
    for seed in seeds.filter(|seed| catch_unwind(|| run(*seed, false)).is_err()) {
        println!("SEED={seed} GROUP_SCHEDULES=1 fails:");
        run(seed, true);
    }
}

#[test]
fn a_member_that_has_missed_a_promotion_must_release_its_standby_task() {
    run(15_670, false);
}
