//! Random schedules: all kinds of groups compete for two ids while topics change and requests fail.
//! Then the share groups must converge.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;

use config::ShareGroups;
use coordinator::{GroupType, Request, Settings, ShareRequest, StateAction, StateChange};
use host::sim::{SeededRandom, seeds};
use protocol::coordinator_record::decode_key;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, CoordinatorRecordKey as Key, JoinGroupRequest, OffsetCommitRequest,
    StreamsGroupHeartbeatRequest,
};
use protocol::{ErrorCode, PartitionId};

use super::requests::{Partitions, alteration, assigned, deletion, heartbeat, offsets_of};
use crate::groups::consumer_groups::requests::{joining, staying};
use crate::groups::streams_groups::requests::{self as streams, streams_request};
use crate::support::TestCoordinator;
use crate::support::requests::join_request;

const EVENTS: usize = 200;
const CLIENTS: usize = 5;
const GROUPS: [&str; 2] = ["g", "h"];
const TOPICS: [&str; 3] = ["a", "b", "c"];
const SESSION_MS: i32 = 10_000;
/// The broker stops repeating a request to a share coordinator after this time.
const DELIVERY_MS_MAX: i64 = 15_000;
/// The quiet rounds are 2 seconds apart, and must outlast a lost initialization.
const QUIET_ROUNDS_MAX: usize = 25;

/// The name of an event, its average frequency, and its action on the client at a position.
type Event = (&'static str, usize, fn(&mut Schedule, usize));

const EVENT_KINDS: [Event; 18] = [
    ("heartbeat", 300, |schedule, at| schedule.beat(at, true)),
    ("lose a response", 15, |schedule, at| schedule.beat(at, false)),
    ("change state", 90, |schedule, _| schedule.deliver(true)),
    ("wait", 60, |schedule, _| schedule.group.advance(schedule.below(600) as i64)),
    ("wait long", 8, |schedule, _| schedule.group.advance(schedule.below(30_000) as i64)),
    ("start", 40, Schedule::start),
    ("close", 40, Schedule::close),
    ("crash", 4, |schedule, at| schedule.clients[at] = None),
    ("subscribe", 10, Schedule::subscribe),
    ("grow a topic", 10, |schedule, at| schedule.group.grow(TOPICS[at % 3], 1 + at / 3)),
    ("delete a topic", 3, Schedule::delete_topic),
    ("alter offsets", 15, |schedule, at| {
        schedule.administer(at, |id, topic| alteration(id, topic, &[(0, 5), (1, -1)]))
    }),
    ("delete offsets", 15, |schedule, at| schedule.administer(at, deletion)),
    ("delete a group", 30, Schedule::delete_group),
    ("use another kind", 15, Schedule::use_another_kind),
    ("restart the coordinator", 5, |schedule, _| schedule.group.restart()),
    ("fail an append", 8, Schedule::fail_append),
    ("compact", 3, Schedule::compact),
];

#[derive(Debug, Default)]
struct Client {
    id: String,
    epoch: i32,
    topics: Vec<&'static str>,
    has_new_topics: bool,
    partitions: Partitions,
    interval_ms: i32,
}

/// A change on its way to the share coordinator.
struct Flight {
    change: StateChange,
    sent_ms: i64,
    is_from_administrator: bool,
}

/// A partition in the share coordinator.
struct Stored {
    state_epoch: i32,
    has_progress: bool,
}

struct Schedule {
    random: SeededRandom,
    group: TestCoordinator,
    clients: [Option<Client>; CLIENTS],
    flights: Vec<Flight>,
    stored: BTreeMap<(String, PartitionId), Stored>,
    /// The ids that belong to share groups.
    share_ids: BTreeSet<&'static str>,
    checked_records: usize,
    is_compacted: bool,
    /// The number of times that a member has received a partition.
    receipts: usize,
}

fn group_of(position: usize) -> &'static str {
    GROUPS[position / (CLIENTS - 1)]
}

impl Schedule {
    fn new(seed: u64) -> Schedule {
        let random = SeededRandom::new(seed);
        let assignment_interval_ms = [0, 1_000][random.below(2) as usize];
        let share = ShareGroups { session_timeout_ms: SESSION_MS, assignment_interval_ms, ..ShareGroups::default() };
        let mut group = TestCoordinator::new(Settings { share, ..Settings::default() });
        group.grow(TOPICS[0], 3);
        Schedule {
            random,
            group,
            clients: Default::default(),
            flights: Vec::new(),
            stored: BTreeMap::new(),
            share_ids: BTreeSet::new(),
            checked_records: 0,
            is_compacted: false,
            receipts: 0,
        }
    }

    fn below(&self, count: usize) -> usize {
        self.random.below(count as u64) as usize
    }

    fn start(&mut self, at: usize) {
        if self.clients[at].is_none() {
            self.clients[at] = Some(Client { id: format!("m{at}-{}", self.below(1_000)), ..Client::default() });
            self.subscribe(at);
        }
    }

    fn subscribe(&mut self, at: usize) {
        let first = TOPICS[self.below(2)];
        let topics = TOPICS.into_iter().filter(|topic| *topic == first || self.below(3) > 0).collect();
        if let Some(client) = &mut self.clients[at] {
            client.topics = topics;
            client.has_new_topics = true;
        }
    }

    fn close(&mut self, at: usize) {
        if let Some(client) = self.clients[at].take() {
            self.group.send(Request::Share(heartbeat(group_of(at), &client.id, -1, &[])));
        }
    }

    fn next_heartbeat(&self, at: usize) -> Option<ShareRequest> {
        let client = self.clients[at].as_ref()?;
        let topics = if client.has_new_topics || client.epoch == 0 { &client.topics[..] } else { &[] };
        Some(heartbeat(group_of(at), &client.id, client.epoch, topics))
    }

    fn beat(&mut self, at: usize, is_received: bool) {
        let Some(request) = self.next_heartbeat(at) else { return };
        let response = self.group.share_beat(request);
        for change in self.group.take_changes() {
            self.launch(change, false);
        }
        let Some(client) = self.clients[at].as_mut().filter(|_| is_received) else { return };
        let Ok(response) = response else { return (client.epoch, client.partitions) = (0, Partitions::new()) };
        client.epoch = response.member_epoch;
        client.interval_ms = response.heartbeat_interval_ms;
        client.has_new_topics = false;
        let Some(partitions) = assigned(&response) else { return };
        for partition in &partitions {
            let stored = self.stored.get_mut(&(group_of(at).to_owned(), *partition));
            stored.expect("state_first: an assigned partition has no state").has_progress = true;
        }
        self.receipts += partitions.len();
        client.partitions = partitions;
    }

    fn launch(&mut self, change: StateChange, is_from_administrator: bool) {
        self.flights.push(Flight { change, sent_ms: self.group.now().uptime_ms, is_from_administrator });
    }

    /// Executes any of the changes. With faults, a partition can fail with or without effect, and the outcome can get
    /// lost.
    fn deliver(&mut self, has_faults: bool) {
        let uptime_ms = self.group.now().uptime_ms;
        // State epochs fence a late initialization. Nothing fences a late deletion.
        self.flights.retain(|flight| {
            flight.change.action != StateAction::Delete || uptime_ms - flight.sent_ms < DELIVERY_MS_MAX
        });
        if self.flights.is_empty() {
            return;
        }
        let at = self.below(self.flights.len());
        let flight = self.flights.remove(at);
        let mut failed = Partitions::new();
        for (partition, _) in offsets_of(&flight.change) {
            let fault = if has_faults { self.below(30) } else { usize::MAX };
            if fault == 0 || !self.execute(&flight, partition) || fault == 1 {
                failed.insert(partition);
            }
        }
        if !has_faults || self.below(10) > 0 {
            self.group.report(&flight.change, failed);
        }
    }

    /// Follows the rules of the share coordinator. Returns whether the request succeeds.
    fn execute(&mut self, flight: &Flight, partition: PartitionId) -> bool {
        let key = (flight.change.group_id.to_string(), partition);
        let StateAction::Initialize(state_epoch) = flight.change.action else {
            self.stored.remove(&key);
            return true;
        };
        if self.stored.get(&key).is_some_and(|stored| stored.state_epoch > state_epoch) {
            return false;
        }
        let replaced = self.stored.insert(key, Stored { state_epoch, has_progress: false });
        assert!(flight.is_from_administrator || !replaced.is_some_and(|stored| stored.has_progress), "keeps_progress");
        true
    }

    /// An administrator waits for the end of a deletion before the next deletion in the same group.
    fn is_deleting(&self, group_id: &str) -> bool {
        self.flights
            .iter()
            .any(|flight| flight.change.action == StateAction::Delete && *flight.change.group_id == *group_id)
    }

    fn administer(&mut self, at: usize, request: fn(&str, &str) -> ShareRequest) {
        let request = request(group_of(at), TOPICS[self.below(3)]);
        if !(matches!(request, ShareRequest::DeleteOffsets(_)) && self.is_deleting(group_of(at)))
            && let Ok(change) = self.group.share_change(request)
        {
            self.start_requested(change);
        }
    }

    fn start_requested(&mut self, change: StateChange) {
        for (partition, _) in offsets_of(&change).filter(|_| change.action == StateAction::Delete) {
            self.stored
                .entry((change.group_id.to_string(), partition))
                .and_modify(|stored| stored.has_progress = false);
        }
        if !change.topics.is_empty() {
            self.launch(change, true);
        }
    }

    fn delete_group(&mut self, at: usize) {
        let group_id = group_of(at);
        if self.is_deleting(group_id) {
            return;
        }
        match self.group.delete_any_group(group_id) {
            Ok(change) => self.start_requested(change),
            Err(ErrorCode::None) => {
                // The next group with this id starts with low epochs again, so it cannot fence these changes.
                self.flights.retain(|flight| *flight.change.group_id != *group_id);
                self.share_ids.remove(group_id);
                let is_left = |(id, partition): &(String, PartitionId), stored: &Stored| {
                    id == group_id && stored.has_progress && self.group.image.topics.by_id(partition.topic_id).is_some()
                };
                assert!(!self.stored.iter().any(|(key, stored)| is_left(key, stored)), "deletes_state");
                self.stored.retain(|(id, _), _| id != group_id);
            }
            Err(_) => {}
        }
    }

    fn delete_topic(&mut self, at: usize) {
        self.group.delete_topic(TOPICS[at % 3]);
        // A coordinator that starts later misses this request.
        if self.below(2) == 0 {
            self.group.send(Request::TopicsDeleted { topics: vec![TOPICS[at % 3].to_owned()] });
        }
    }

    fn use_another_kind(&mut self, at: usize) {
        let group_id = group_of(at).to_owned();
        match self.below(6) {
            0 => self.group.send_join(JoinGroupRequest { group_id, ..join_request("", None) }),
            1 => self.group.send_consumer_heartbeat(ConsumerGroupHeartbeatRequest { group_id, ..joining("m", &["a"]) }),
            2 => self.group.send_consumer_heartbeat(ConsumerGroupHeartbeatRequest { group_id, ..staying("m", -1) }),
            3 => {
                let request = streams::joining("m", "p", vec![streams::subtopology("0", &["a"], &[], &[])]);
                self.group.send(streams_request(StreamsGroupHeartbeatRequest { group_id, ..request }))
            }
            4 => {
                self.group.send(streams_request(StreamsGroupHeartbeatRequest { group_id, ..streams::staying("m", -1) }))
            }
            _ => {
                let request = OffsetCommitRequest { group_id, ..self.group.commit_request("", -1, 0, 7) };
                self.group.send(Request::OffsetCommit { version: 9, caller: Default::default(), request })
            }
        };
    }

    fn fail_append(&mut self, at: usize) {
        let Some(request) = self.next_heartbeat(at) else { return };
        self.group.is_stalled = true;
        self.group.send(Request::Share(request));
        self.group.is_stalled = false;
        if self.group.has_queued() {
            self.group.fail(ErrorCode::NotLeaderOrFollower);
        }
    }

    /// Removes any of the superseded records, and loads the rest.
    fn compact(&mut self, _: usize) {
        self.check_order_for_kafka();
        let before = self.group.replayed();
        let mut later_keys = BTreeSet::new();
        let log = std::mem::take(&mut self.group.log).into_iter().rev();
        self.group.log = log.filter(|(key, _)| later_keys.insert(key.clone()) || self.below(2) == 0).collect();
        self.group.log.reverse();
        self.is_compacted = true;
        assert_eq!(self.group.replayed(), before, "replay");
        self.group.restart();
    }

    /// Returns the type and the size of each group.
    fn groups(&self) -> BTreeMap<String, (GroupType, usize)> {
        let coordinator = &self.group.coordinator;
        let summaries = coordinator.state().summaries(coordinator.live().unwrap(), None);
        summaries.map(|(group, _)| (group.id.to_string(), (group.group_type, group.members.len()))).collect()
    }

    fn check(&mut self) {
        // Most events write no record, and these checks are slow.
        if std::mem::replace(&mut self.checked_records, self.group.log.len()) == self.group.log.len() {
            return;
        }
        let live = self.group.coordinator.live().unwrap();
        let state = self.group.coordinator.state();
        assert!(live.is_consistent() && live.matches(state) && live.matches_share_groups(state), "one_kind: {live:?}");
        let groups = self.groups();
        let is_share = |id: &&str| groups.get(*id).is_some_and(|(group_type, _)| *group_type == GroupType::Share);
        assert!(self.share_ids.iter().all(is_share), "one_kind: only a deletion ends a share group");
        self.share_ids.extend(GROUPS.into_iter().filter(is_share));
    }

    /// Apache Kafka refuses to load a log in which a member ends before its assignments, or a group before its parts.
    fn check_order_for_kafka(&self) {
        let mut present = BTreeSet::new();
        for (key, value) in self.group.log.iter().filter(|_| !self.is_compacted) {
            // A tombstone needs the tombstones of all lower ranks before it.
            let (group_id, member_id, rank) = match decode_key(key).unwrap() {
                Key::ShareGroupCurrentMemberAssignment(key) => (key.group_id, Some(key.member_id), 0),
                Key::ShareGroupTargetAssignmentMember(key) => (key.group_id, Some(key.member_id), 1),
                Key::ShareGroupMemberMetadata(key) => (key.group_id, Some(key.member_id), 2),
                Key::ShareGroupTargetAssignmentMetadata(key) => (key.group_id, None, 3),
                Key::ShareGroupMetadata(key) => (key.group_id, None, 4),
                _ => continue,
            };
            if value.is_some() {
                present.insert((group_id, member_id, rank));
                continue;
            }
            let mut parts = present
                .iter()
                .filter(|(id, member, _)| *id == group_id && (member_id.is_none() || *member == member_id));
            assert!(parts.all(|(_, _, other)| *other >= rank), "Apache Kafka cannot load this log");
            present.remove(&(group_id, member_id, rank));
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
                let flights: Vec<_> = self.flights.iter().map(|flight| flight.change.action).collect();
                println!(
                    "{} ms: {name} {at}: {:?}, {flights:?}, {:?}",
                    self.group.now().uptime_ms,
                    self.groups(),
                    self.clients[at]
                );
            }
            self.check();
        }
    }

    /// Whether the members read exactly the partitions of their topics, none is idle, and all have the normal heartbeat
    /// interval.
    fn has_converged(&self, group_id: &str) -> bool {
        let positions = (0..CLIENTS).filter(|at| group_of(*at) == group_id);
        let clients: Vec<&Client> = positions.filter_map(|at| self.clients[at].as_ref()).collect();
        let size = match self.groups().get(group_id) {
            Some((GroupType::Share, size)) => *size,
            Some(_) => return true,
            None => 0,
        };
        let wanted = |client: &&Client| -> Partitions {
            client.topics.iter().flat_map(|topic| self.group.partitions_of(topic)).collect()
        };
        let is_settled = |client: &&Client| {
            client.interval_ms == ShareGroups::default().heartbeat_interval_ms
                && client.partitions.is_subset(&wanted(client))
                && client.partitions.is_empty() == wanted(client).is_empty()
        };
        let read: Partitions = clients.iter().flat_map(|client| client.partitions.iter().copied()).collect();
        size == clients.len() && clients.iter().all(is_settled) && read == clients.iter().flat_map(wanted).collect()
    }

    fn converge(&mut self) {
        for _ in 0..QUIET_ROUNDS_MAX {
            for at in 0..CLIENTS {
                self.beat(at, true);
            }
            while !self.flights.is_empty() {
                self.deliver(false);
            }
            self.check();
            if GROUPS.into_iter().all(|group_id| self.has_converged(group_id)) {
                return;
            }
            self.group.advance(2_000);
        }
        panic!("converges: {:?}\n{:?}", self.clients, self.group.coordinator.live());
    }
}

/// Runs the schedule of a seed. Returns whether a member has received a partition.
fn run(seed: u64, prints: bool) -> bool {
    let mut schedule = Schedule::new(seed);
    schedule.disturb(prints);
    schedule.converge();
    schedule.check_order_for_kafka();
    assert_eq!(&schedule.group.replayed(), schedule.group.coordinator.state(), "replay");
    schedule.receipts > 0
}

#[test]
fn the_invariants_hold_in_random_schedules() {
    let seeds = seeds("GROUP_SCHEDULES", 0..100);
    let count = seeds.end - seeds.start;
    let run_or_explain = |seed: &u64| {
        catch_unwind(|| run(*seed, false)).unwrap_or_else(|_| {
            println!("SEED={seed} GROUP_SCHEDULES=1 fails:");
            run(*seed, true)
        })
    };
    let productive = seeds.filter(run_or_explain).count();
    println!("members received partitions in {productive} of {count} schedules");
    assert!(count < 100 || productive as u64 > count / 2, "the members receive partitions too rarely");
}
