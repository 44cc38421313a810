//! Random schedules: faults of all kinds for a while, then a healthy cluster in which each transaction must end.

use std::panic::catch_unwind;

use coordinator::transactions::{Action, Request, Settings};
use host::sim::{SeededRandom, seeds};

use crate::transactions::client::{Attempt, Client, TIMEOUT_MS, TRANSACTIONAL_IDS};
use crate::transactions::cluster::Cluster;
use crate::transactions::faults::Fault;
use crate::transactions::invariants::last_offset;
use crate::transactions::network::{Answer, Call, Caller, OFFSETS, Packet, STATE, fetch_offset};

const EVENTS: usize = 400;

/// The name of an event, its average frequency, and its action.
type Event = (&'static str, usize, fn(&mut Schedule));

const PROGRESS: [Event; 3] = [
    ("deliver", 1_000, |schedule| schedule.with_packet(|schedule, packet| schedule.cluster.deliver(packet))),
    ("commit", 400, Schedule::commit),
    ("begin", 200, Schedule::begin),
];

const DISTURBANCES: [Event; 13] = [
    ("read", 10, Schedule::read),
    ("drop", 6, |schedule| schedule.with_packet(|schedule, packet| schedule.cluster.network.push(packet.lost()))),
    ("delay", 15, |schedule| schedule.with_packet(|schedule, packet| schedule.delayed.push(packet))),
    ("repeat", 15, |schedule| schedule.with_packet(Schedule::repeat)),
    ("deliver to the deposed coordinator", 10, |schedule| schedule.with_packet(Schedule::deliver_to_deposed)),
    ("elect a leader", 6, |schedule| schedule.cluster.elect(schedule.below(STATE), schedule.below(3))),
    ("elect a coordinator", 4, Schedule::elect_coordinator),
    ("fail an append", 2, Schedule::fail_append),
    ("time out commits", 6, |schedule| schedule.cluster.time_out_commits()),
    ("wait long", 2, |schedule| schedule.cluster.wait(schedule.below(40_000) as i64)),
    ("abort", 10, |schedule| schedule.clients[schedule.below(3)].abort()),
    ("crash a producer", 3, |schedule| schedule.clients[schedule.below(3)].crash()),
    ("replay", 1, |schedule| schedule.cluster.check_replay()),
];

const RECOVERY: [Event; 2] = [("release", 40, Schedule::release), ("wait", 60, |schedule| schedule.cluster.wait(40))];

struct Schedule {
    random: SeededRandom,
    cluster: Cluster,
    /// The first and the last client compete for one transactional id.
    clients: [Client; 3],
    history: Vec<Attempt>,
    delayed: Vec<Packet>,
    /// Whether each request can take effect after its retry. Only version 2 survives that.
    has_late_requests: bool,
    /// The number of each OffsetFetch, and the newest offset that was acknowledged before it.
    fetches: Vec<(u64, i64)>,
    prints: bool,
}

impl Schedule {
    fn new(seed: u64, fault: Option<Fault>, prints: bool) -> Schedule {
        let random = SeededRandom::new(seed);
        let (transaction_version, is_v2) = [(1, false), (2, false), (2, true), (2, true)][random.below(4) as usize];
        let mut cluster = Cluster::new(Settings {
            transaction_version,
            expiration_ms: 50_000,
            expiration_check_interval_ms: 10_000,
            ..Settings::default()
        });
        if random.below(3) == 0 {
            cluster.play(&format!("store a 500 {} 0 {}\nrestart", 32_766 - random.below(4), cluster.now.wall_ms));
        }
        cluster.fault = fault;
        Schedule {
            clients: [0, 1, 0].map(|owner| Client::new(owner, is_v2)),
            has_late_requests: is_v2 || cluster.has(Fault::DelaysEverythingInVersion1),
            history: Vec::new(),
            delayed: Vec::new(),
            fetches: Vec::new(),
            random,
            cluster,
            prints,
        }
    }

    fn below(&self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    fn with_packet(&mut self, action: fn(&mut Schedule, Packet)) {
        if !self.cluster.network.is_empty() {
            let packet = self.cluster.network.remove(self.below(self.cluster.network.len()));
            if self.prints {
                println!("  {packet:?}");
            }
            action(self, packet);
        }
    }

    fn commit(&mut self) {
        let logs = self.cluster.uncommitted_logs();
        if !logs.is_empty() {
            self.cluster.commit(logs[self.below(logs.len())]);
        }
    }

    fn begin(&mut self) {
        let mut logs = vec![self.below(2)];
        logs.extend((0..self.below(3)).map(|_| [0, 1, OFFSETS, OFFSETS][self.below(4)]));
        let client = if self.below(40) == 0 { 2 } else { self.below(2) };
        let committed = self.below(3) > 0;
        self.clients[client].begin(logs, committed, &mut self.history);
    }

    fn read(&mut self) {
        self.cluster.check_clean_read();
        let owner = self.below(TRANSACTIONAL_IDS.len());
        let number = self.cluster.call(fetch_offset(owner as i32, !self.cluster.has(Fault::IgnoresRequireStable)));
        self.fetches.push((number, last_offset(&self.history, owner, |at| self.history[at].is_commit_acknowledged)));
    }

    /// The caller times out and retries, but its packet arrives later.
    fn repeat(&mut self, packet: Packet) {
        let is_safe_in_v1 = match &packet {
            Packet::Call(_, Call::Coordinator(Request::Producer(request))) => {
                !matches!(request.action, Action::End { .. } | Action::VerifyPartitions(_))
            }
            Packet::Call(_, Call::Write(write)) => write.log != OFFSETS,
            Packet::Answer(caller, _) => matches!(caller, Caller::Coordinator(..)),
            Packet::Call(..) => false,
        };
        self.cluster.network.push(packet.lost());
        self.delayed.extend((self.has_late_requests || is_safe_in_v1).then_some(packet));
    }

    fn release(&mut self) {
        if !self.delayed.is_empty() {
            self.cluster.network.push(self.delayed.swap_remove(self.below(self.delayed.len())));
        }
    }

    fn deliver_to_deposed(&mut self, packet: Packet) {
        if self.has_late_requests { self.cluster.deliver_to_deposed(packet) } else { self.cluster.deliver(packet) }
    }

    /// The markers of the previous coordinator arrive late.
    fn elect_coordinator(&mut self) {
        self.delayed
            .extend(self.cluster.network.extract_if(.., |packet| matches!(packet, Packet::Call(_, Call::Marker(..)))));
        self.cluster.elect(STATE, self.below(3));
        if self.below(3) > 0 {
            self.cluster.stop_deposed();
        }
    }

    /// A reloaded transaction coordinator repeats its markers in the same epoch, so the first ones become late
    /// requests.
    fn fail_append(&mut self) {
        let log = if self.has_late_requests { OFFSETS + self.below(2) } else { OFFSETS };
        self.cluster.logs[log].is_failing = true;
    }

    fn run_clients(&mut self) {
        for client in self.clients.iter_mut() {
            client.run(&mut self.cluster, &mut self.history);
        }
    }

    /// Each schedule has its own mix, because many faults of few kinds find more bugs than a few of each.
    fn disturb(&mut self) {
        let disturbances =
            DISTURBANCES.map(|(name, weight, action)| (name, weight * [0, 0, 1, 4][self.below(4)], action));
        let mut events = [&PROGRESS[..], &RECOVERY, &disturbances].concat();
        let mut total = 0;
        for (_, weight, _) in &mut events {
            total += *weight;
            *weight = total;
        }
        for _ in 0..EVENTS {
            let point = self.below(total);
            let (name, _, action) = events.iter().find(|(_, end, _)| point < *end).unwrap();
            if self.prints {
                println!("{name}");
            }
            action(self);
            self.run_clients();
        }
    }

    /// The producers die, so the coordinator must end their transactions.
    fn heal(&mut self) {
        for client in self.clients.iter_mut() {
            client.crash();
        }
        for log in self.cluster.logs.iter_mut() {
            log.is_failing = false;
        }
        self.cluster.network.append(&mut self.delayed);
        self.cluster.stop_deposed();
        for _ in 0..3 {
            self.cluster.settle();
            self.cluster.wait(i64::from(TIMEOUT_MS) + 1);
        }
        self.cluster.settle();
    }

    fn check(&mut self) {
        self.cluster.check_fenced();
        self.cluster.check_ended();
        self.cluster.check_clean_read();
        let committed = self.cluster.check_atomic(&self.history);
        for (number, acknowledged) in &self.fetches {
            if let Some(Answer::Offset(offset)) = self.cluster.take_answer(*number) {
                let is_committed = offset == -1 || committed.contains(&(offset as usize));
                assert!(is_committed && offset >= *acknowledged, "clean_read: call {number} returned offset {offset}");
            }
        }
    }
}

/// Runs the schedule of a seed. Returns the number of acknowledged commits.
pub fn run(seed: u64, fault: Option<Fault>, prints: bool) -> usize {
    let mut schedule = Schedule::new(seed, fault, prints);
    schedule.disturb();
    schedule.cluster.check_replay();
    schedule.heal();
    schedule.check();
    schedule.history.iter().filter(|attempt| attempt.is_commit_acknowledged).count()
}

#[test]
fn the_invariants_hold_in_random_schedules() {
    let seeds = seeds("TRANSACTION_SCHEDULES", 0..2_000);
    let count = seeds.end - seeds.start;
    let run_or_explain = |seed| {
        catch_unwind(|| run(seed, None, false)).unwrap_or_else(|_| {
            println!("SEED={seed} TRANSACTION_SCHEDULES=1 fails:");
            run(seed, None, true)
        })
    };
    let commits: usize = seeds.map(run_or_explain).sum();
    println!("{commits} commits in {count} schedules");
    assert!(count < 100 || commits as u64 > count, "the producers make too little progress");
}
