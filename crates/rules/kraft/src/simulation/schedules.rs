//! Random schedules. Each seed gives one cluster and one sequence of events: crashes that lose what was not flushed,
//! partitions, slow disks, lost disks, changes of voters, and snapshots. Then the faults end, and the cluster must
//! elect a leader and commit a record on all nodes.
//!
//! | variable | meaning |
//! |---|---|
//! | `KRAFT_SCHEDULES` | number of schedules |
//! | `SEED` | the first seed |
//! | `KRAFT_SEED` | runs only this schedule, and prints its events |

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use host::sim::{seeds, variable};

use super::cluster::{Cluster, Weather};
use super::disk::Disk;
use super::node::{Node, configured_voters, voter};
use crate::fault::Fault;
use crate::messages::{AddVoterRequest, Request};
use crate::random::Random;
use crate::{Input, Machine, Settings};

const NODES_MAX: u64 = 6;
/// Duration of the part with faults.
const STORM_MS: u64 = 10_000;
/// Time within which a cluster without faults commits a record on all nodes.
const PATIENCE_MS: u64 = 60_000;

/// How the voters change. Each kind of schedule finds errors that the others rarely find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Changes {
    /// They are in the settings, until the leader logs them. Then they change.
    Logged,
    /// They are in the log, and change.
    Requested,
    /// There are always three. Most leaders crash soon after their election, so the logs differ.
    Never,
    /// They are in the log. One of them loses its disk, and joins again.
    DiskReplaced,
}

/// Time for which a node without a disk stays down.
/// A request that was sent to the previous process does not arrive that late.
const WIPE_MS: u64 = 700;

/// The cluster of a schedule.
struct Plan {
    nodes: usize,
    voters: usize,
    changes: Changes,
    /// Whether voters return with an empty disk and their old identity. The number of voters does not fall then.
    wipes: bool,
    /// Average time between two disturbances.
    pause_ms: u64,
    batches_max: usize,
}

impl Plan {
    fn new(random: &mut Random) -> Plan {
        let kinds = [Changes::Logged, Changes::Requested, Changes::DiskReplaced, Changes::Never];
        let changes = kinds[random.below(4) as usize];
        let wipes = changes != Changes::DiskReplaced && random.below(3) == 0;
        if changes == Changes::Never {
            return Plan { nodes: 3, voters: 3, changes, wipes, pause_ms: 300, batches_max: 1 };
        }
        let voters_min = if changes == Changes::DiskReplaced || wipes { 3 } else { 1 };
        let voters = (voters_min + random.below(6 - voters_min)) as usize;
        let nodes = (voters as u64 + random.below(3)).min(NODES_MAX) as usize;
        Plan {
            nodes,
            voters,
            changes,
            wipes,
            pause_ms: 100 + random.below(400),
            batches_max: 1 + random.below(3) as usize,
        }
    }

    fn node(&self, index: usize, uptime_ms: u64, seed: u64) -> Node {
        let ids = || 0..self.voters as i32;
        let (configured, formatted) = match self.changes {
            Changes::Logged => (configured_voters(ids()), None),
            _ => (Default::default(), Some(ids().map(voter).collect())),
        };
        let disk = Disk::new(formatted.filter(|_| index < self.voters));
        // Kafka's default of 20 ms gives many requests of nodes without a leader.
        let settings = Settings {
            retry_backoff_ms: 100,
            auto_join: self.joins(),
            // In a storm, the first election rarely reaches all voters.
            allows_missing_voters: !self.wipes && !self.joins(),
            ..Settings::new(voter(index as i32), configured, self.nodes)
        };
        Node::new(settings, disk, uptime_ms, seed)
    }
}

impl Plan {
    /// Whether all controllers add themselves to the voters.
    fn joins(&self) -> bool {
        self.changes == Changes::DiskReplaced
    }
}

struct Schedule {
    /// When a node loses its disk.
    replace_ms: u64,
    plan: Plan,
    cluster: Cluster,
}

impl Schedule {
    fn new(seed: u64, fault: Option<Fault>, has_trace: bool) -> Schedule {
        let mut random = Random::new(seed + 1);
        let plan = Plan::new(&mut random);
        let create = |index, uptime_ms, seed| {
            let mut node = plan.node(index, uptime_ms, seed);
            node.machine.fault = fault;
            node.batches_max = plan.batches_max;
            node
        };
        let cluster = Cluster::new(plan.nodes, random, has_trace, create);
        let mut schedule = Schedule { replace_ms: u64::MAX, plan, cluster };
        if schedule.plan.changes == Changes::Never {
            schedule.cluster.weather = Weather { latency_ms: 20, flush_ms: 2, fragile: 30, ..Weather::default() };
        }
        if schedule.plan.joins() {
            schedule.replace_ms = schedule.below(STORM_MS as usize) as u64;
        }
        schedule
    }

    fn below(&mut self, limit: usize) -> usize {
        self.cluster.random.below(limit as u64) as usize
    }

    fn run(&mut self) {
        if (self.plan.wipes || self.plan.joins()) && self.below(4) > 0 {
            // Time for the first election.
            self.cluster.run_until(2_000);
        }
        while self.cluster.elapsed_ms < STORM_MS {
            let pause_ms = self.below(2 * self.plan.pause_ms as usize) as u64;
            self.cluster.run_until(self.cluster.elapsed_ms + pause_ms);
            self.disturb();
        }
        self.end_storm();
        self.recover();
    }

    fn disturb(&mut self) {
        let node = self.below(self.plan.nodes);
        match self.below(12) {
            _ if self.is_replacement_due() && self.cluster.is_up[node] => {
                self.replace_ms = u64::MAX;
                self.cluster.crash(node, 1_000);
                self.cluster.nodes[node].replace_disk();
            }
            0 | 1 if self.cluster.is_up[node] => {
                let down_ms = self.below(3_000) as u64;
                self.cluster.crash(node, down_ms);
            }
            2 | 3 => self.partition(),
            4 => self.cluster.blocked.clear(),
            5 if self.plan.changes != Changes::Never => self.change_weather(),
            6 | 7 if matches!(self.plan.changes, Changes::Logged | Changes::Requested) => self.change_voters(node),
            8 if self.cluster.is_up[node] => self.clean_log(node),
            9 if self.cluster.is_up[node] && self.below(4) == 0 => self.cluster.input(node, Input::Resign),
            10 if self.plan.wipes && self.can_wipe(node) => self.cluster.wipe(node, WIPE_MS),
            _ => {
                self.cluster.write();
            }
        }
    }

    /// The first election needs the disks from formatting.
    fn is_replacement_due(&self) -> bool {
        self.cluster.elapsed_ms >= self.replace_ms && self.cluster.invariants.end() > 0
    }

    /// Whether a majority keeps its disks.
    fn can_wipe(&self, node: usize) -> bool {
        let recovering =
            self.cluster.nodes.iter().filter(|other| other.id() != node as i32 && other.is_recovering()).count();
        self.cluster.is_up[node] && 2 * (recovering + 1) < self.plan.voters
    }

    /// Blocks some directions between nodes, or isolates a node.
    fn partition(&mut self) {
        let nodes = self.plan.nodes;
        if self.below(2) == 0 {
            let isolated = self.below(nodes);
            self.cluster.blocked = (0..nodes).flat_map(|node| [(node, isolated), (isolated, node)]).collect();
        } else {
            let blocked = (0..=self.below(nodes)).map(|_| (self.below(nodes), self.below(nodes)));
            self.cluster.blocked = blocked.collect();
        }
    }

    fn change_weather(&mut self) {
        self.cluster.weather = Weather {
            latency_ms: [2, 20, 300][self.below(3)],
            flush_ms: [2, 20, 500][self.below(3)],
            lost: [0, 5, 20][self.below(3)],
            repeated: [0, 10][self.below(2)],
            fragile: [0, 10, 30][self.below(3)],
        };
    }

    /// Adds the node to the voters, or removes it.
    fn change_voters(&mut self, node: usize) {
        let Some(leader) = self.cluster.any_leader() else { return };
        if self.cluster.nodes[leader].machine.kraft_version() == 0 {
            return self.cluster.log_voters(leader);
        }
        let voter = voter(node as i32);
        let is_voter = self.cluster.nodes[leader].machine.voters().contains(&voter.key);
        let voters_min = if self.plan.wipes { self.plan.voters } else { 0 };
        // Only this check of the shell keeps a recovering voter from becoming necessary for the majority.
        let has_recovering_voter = self.cluster.nodes.iter().any(Node::is_recovering);
        let request = match is_voter {
            true if has_recovering_voter && self.cluster.nodes[leader].machine.check_removal(&voter.key).is_err() => {
                return;
            }
            true if self.cluster.nodes[leader].machine.voters().len() <= voters_min => return,
            true => Request::RemoveVoter(voter.key),
            false => Request::AddVoter(AddVoterRequest { voter, ack_when_committed: true }),
        };
        self.cluster.request(leader, request);
    }

    fn clean_log(&mut self, node: usize) {
        let local_ms = self.cluster.local_ms(node);
        self.cluster.nodes[node].create_snapshot(local_ms);
        if self.below(2) == 0 {
            self.cluster.nodes[node].clean_log(local_ms);
        }
        self.cluster.settle(node);
    }

    fn end_storm(&mut self) {
        self.cluster.blocked.clear();
        self.cluster.weather = Weather { latency_ms: 5, flush_ms: 2, ..Weather::default() };
        for node in 0..self.plan.nodes {
            if !self.cluster.is_up[node] {
                self.cluster.restart(node);
            }
        }
    }

    /// Whether all nodes have a new committed record, and are voters if they join by themselves.
    fn has_recovered(&self, committed: i64) -> bool {
        let joins = self.plan.joins();
        let has_recovered = |machine: &Machine| {
            machine.high_watermark() > committed && !machine.is_recovering() && (!joins || machine.is_voter())
        };
        self.cluster.nodes.iter().all(|node| has_recovered(&node.machine))
    }

    /// Writes until a record is committed on all nodes.
    fn recover(&mut self) {
        let deadline_ms = self.cluster.elapsed_ms + PATIENCE_MS;
        let committed = self.cluster.invariants.end();
        while !self.has_recovered(committed) {
            assert!(self.cluster.elapsed_ms < deadline_ms, "no leader commits a record: {:#?}", self.states());
            self.cluster.write();
            self.cluster.run_until(self.cluster.elapsed_ms + 200);
        }
    }

    fn states(&self) -> Vec<String> {
        let machines = self.cluster.nodes.iter().map(|node| &node.machine);
        machines.map(|machine| format!("{:?} {:?} {:?}", machine.election, machine.role, machine.log)).collect()
    }
}

/// Names the seed if a schedule fails.
struct Named(u64);

impl Drop for Named {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("KRAFT_SEED={} repeats this schedule with its events", self.0);
        }
    }
}

#[test]
fn random_schedules_keep_all_committed_records_and_recover() {
    if let Some(seed) = variable("KRAFT_SEED") {
        return Schedule::new(seed, None, true).run();
    }
    let seeds = seeds("KRAFT_SCHEDULES", 0..5_000);
    let count = seeds.end - seeds.start;
    let begin = Instant::now();
    for seed in seeds {
        let _named = Named(seed);
        Schedule::new(seed, None, false).run();
    }
    println!("{:.0} schedules per second", count as f64 / begin.elapsed().as_secs_f64());
}

/// Returns the number of schedules until one fails.
fn schedules_until_failure(fault: Fault) -> Option<u64> {
    let fails = |seed: &u64| catch_unwind(AssertUnwindSafe(|| Schedule::new(*seed, Some(fault), false).run())).is_err();
    (0..20_000).find(fails)
}

macro_rules! finds {
    ($($name:ident: $fault:ident,)*) => {$(
        #[test]
        fn $name() {
            let schedules = schedules_until_failure(Fault::$fault).expect("a schedule fails");
            println!("schedule {schedules} fails");
        }
    )*};
}

finds! {
    a_second_vote_in_an_epoch_is_found: VotesTwice,
    a_vote_that_is_not_durable_is_found: AnswersBeforePersisting,
    a_commit_that_only_counts_replicas_is_found: CommitsOlderEpochs,
    a_forgotten_truncation_is_found: ForgetsTruncation,
    overlapping_voter_changes_are_found: OverlapsVoterChanges,
    a_fetch_before_the_flush_is_found: FetchesBeforeFlushing,
    voters_of_truncated_records_are_found: KeepsTruncatedVoters,
    a_vote_for_an_old_log_is_found: IgnoresCandidatesLog,
    a_vote_of_an_empty_disk_is_found: VotesWhileRecovering,
}
