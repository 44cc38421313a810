//! Three to five servers and their clients. Random faults hit the cluster.
//! When they have ended, it must recover completely.

mod absence;
mod administrator;
mod backups;
mod bad_machines;
mod batches;
mod bucket;
mod clients;
mod connections;
mod consumer_group;
mod copies;
mod damage;
mod directories;
mod disks;
mod erasures;
mod events;
mod expiry;
mod faults;
mod features;
mod flushes;
mod gaps;
mod groups;
mod layout;
mod lookups;
mod metadata_damage;
mod node;
mod outcomes;
mod pipelines;
mod puts;
mod quiet;
mod reassignments;
mod regressions;
mod repairs;
mod schemas;
mod script;
mod sectors;
mod share_group;
mod silence;
mod snapshots;
mod stored;
mod tests;
mod tiers;
mod time_jumps;
mod timeline;
mod transactions;
mod unclean;
mod voters;
mod witness;
mod zones;

use std::collections::BTreeMap;
use std::time::Duration;

use host::Random;
use host::sim::SeededRandom;
use host::threads::{sleep, uptime};
use net::{Link, SimulatedNetwork};
use sim::{Process, Schedule};
use tracing::info;

use crate::clients::PARTITIONS;
use crate::seeds::Run;
use clients::{Clients, Phase};
use features::Feature;
use layout::Layout;
use node::{Node, ip};

/// The number of the clients' machine. The number of a server's machine is its node id.
const CLIENTS: i32 = 100;
const FAULTS_MIN: usize = 2;
const FAULTS_MAX: usize = 10;
/// All faults begin within this time, unless a rolling restart delays them.
const FAULT_PHASE_MS_MAX: u64 = 20_000;
/// A cluster that needs more simulated time to recover hangs.
const RECOVERY_MAX: Duration = Duration::from_secs(90);

/// Runs a cluster through its faults, and checks it. `settings` are additional settings of all nodes.
fn simulate(seed: u64, settings: &[(&str, &str)]) -> Run {
    simulate_faults(seed, layout_of(seed), settings, |cluster| {
        cluster.clients.absence.is_clock_ahead.set(seed % 11 < 5);
        if seed % 41 >= 20 {
            // On such disks, the journals keep several frames in flight.
            cluster.nodes.iter().for_each(|node| node.disk.overlap_flushes());
        }
        let has_damage = seed % 13 < 3 || std::env::var_os("SECTORS").is_some();
        cluster.pending_damage = has_damage.then(|| SeededRandom::new(seed.rotate_left(43) ^ 0x5ec7));
        let has_damaged_metadata = seed % 37 >= 29 || std::env::var_os("METADATA_DAMAGE").is_some();
        cluster.pending_metadata_damage =
            has_damaged_metadata.then(|| SeededRandom::new(seed.rotate_left(53) ^ 0x3e7a));
        cluster.run_faults();
    })
}

/// Like [`simulate`], with clients of the schema registry.
fn simulate_registry(seed: u64, settings: &[(&str, &str)]) -> Run {
    let mut layout = layout_of(seed);
    layout.features.enable_registry();
    simulate_faults(seed, layout, settings, |cluster| cluster.run_faults())
}

fn layout_of(seed: u64) -> Layout {
    let has_witness = seed % 4 == 3 || std::env::var_os("WITNESS").is_some();
    let has_zones = (seed % 8 == 7 && std::env::var_os("WITNESS").is_none()) || std::env::var_os("ZONES").is_some();
    let mut layout = Layout::new(&SeededRandom::new(!seed), has_witness, has_zones);
    layout.has_default_timeouts = seed % 7 >= 5 || std::env::var_os("PINGS").is_some();
    layout.features.enable_switches(&SeededRandom::new(seed.rotate_left(21) ^ 0x5eed));
    if seed % 3 == 1 || std::env::var_os("ERASURES").is_some() {
        layout.features.enable(Feature::Erasures);
    }
    let needs_lookups = std::env::var_os("LOOKUPS").is_some();
    let is_tiered = (seed % 5 == 2 && !needs_lookups) || std::env::var_os("TIERING").is_some();
    if (seed % 5 == 4 && !is_tiered) || std::env::var_os("BACKUP").is_some() {
        layout.features.enable_backup(&SeededRandom::new(seed.rotate_left(32)));
    } else if is_tiered {
        layout.features.enable_tiering(&SeededRandom::new(seed.rotate_left(32)));
    }
    let has_lookups = needs_lookups || (layout.features.has(Feature::Compaction) && seed % 17 < 12);
    if has_lookups && !layout.features.has(Feature::Tiering) {
        layout.features.enable_lookups(&SeededRandom::new(seed.rotate_left(11)));
        if seed % 19 >= 13 || std::env::var_os("KEY_SCHEMAS").is_some() {
            layout.features.enable_key_schemas();
        }
    }
    let has_expiry =
        std::env::var_os("EXPIRY").is_some() || (layout.features.has(Feature::Compaction) && seed % 31 >= 12);
    if has_expiry && !layout.features.has(Feature::Tiering) {
        layout.features.enable_expiry(&SeededRandom::new(seed.rotate_left(7) ^ 0xde1e));
    }
    let has_puts = seed % 23 < 8 || std::env::var_os("PUTS").is_some();
    if has_puts && !layout.features.has(Feature::Tiering) {
        layout.features.enable(Feature::Puts);
    }
    let needs_backoff = std::env::var_os("SHARE_BACKOFF").is_some();
    if needs_backoff {
        layout.features.enable(Feature::ShareGroup);
    }
    if seed % 29 < 12 || needs_backoff {
        layout.features.enable(Feature::ShareBackoff);
    }
    layout
}

/// Like [`simulate`], with a chosen layout and chosen faults.
fn simulate_faults(seed: u64, layout: Layout, settings: &[(&str, &str)], faults: impl FnOnce(&mut Cluster<'_>)) -> Run {
    Schedule::run(seed, 16, || {
        let random = SeededRandom::new(seed);
        let clients = Clients::new(layout, random.next_u64());
        let mut cluster = Cluster::new(random, &clients, settings);
        faults(&mut cluster);
        cluster.recover();
        cluster.compare_metadata();
        cluster.check_disks();
        if clients.has(Feature::Lookups) {
            clients.lookups.check(&clients);
        }
        if clients.has(Feature::Backup) {
            cluster.check_backups();
        }
        Run::new(cluster.nodes.iter().map(|node| &node.disk), &clients.history, clients.events.names())
    })
}

struct Cluster<'a> {
    layout: &'a Layout,
    random: SeededRandom,
    nodes: Vec<Node>,
    clients: &'a Clients,
    client_process: Process<'a>,
    network: SimulatedNetwork,
    /// The end of each cut, by sender and receiver.
    cuts: BTreeMap<(i32, i32), Duration>,
    /// The longest turn of a process. A message can wait for one turn.
    turn_ms_max: u64,
    has_lost_disk: bool,
    /// The choices for a damaged sector, until the run has had one.
    pending_damage: Option<SeededRandom>,
    /// The same for the metadata log.
    pending_metadata_damage: Option<SeededRandom>,
    are_clients_paused: bool,
    /// Whether a failed log directory or a damaged broker epoch can leave a broker without eligible replicas.
    has_lost_eligibility: bool,
    /// The earlier states of the store, in a run with the backup.
    moments: Vec<backups::Moment>,
}

impl<'a> Cluster<'a> {
    fn new(random: SeededRandom, clients: &'a Clients, settings: &[(&str, &str)]) -> Cluster<'a> {
        let layout = &clients.layout;
        let link = Link { jitter: Duration::from_millis(random.below(2) * random.below(20)), ..Link::default() };
        let turn_ms_max = 8 << random.below(3);
        info!(?layout, ?link, turn_ms_max, "the simulation starts");
        let network = SimulatedNetwork::new(link, random.next_u64());
        let node = |id| {
            Node::new(clients, layout.config(id, settings), Some(layout.voters(id, true)), &network, random.next_u64())
        };
        let mut nodes: Vec<Node> = layout.ids().map(node).collect();
        clients.disks.replace(nodes.iter().map(|node| (node.id, node.disk.clone())).collect());
        if let Some(joining) = nodes.iter_mut().find(|node| layout.changes.joining == Some(node.id)) {
            joining.down_until = Duration::from_millis(2_000 + random.below(6_000));
        }
        let client_process = Process::start("clients", clients.run(network.clone()));
        let cuts = BTreeMap::new();
        Cluster {
            layout,
            random,
            nodes,
            clients,
            client_process,
            network,
            cuts,
            turn_ms_max,
            has_lost_disk: false,
            pending_damage: None,
            pending_metadata_damage: None,
            are_clients_paused: false,
            has_lost_eligibility: false,
            moments: Vec::new(),
        }
    }

    fn below(&self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    /// Prefers short durations, because they cause races.
    fn random_duration(&self, ms_max: u64) -> Duration {
        Duration::from_millis(self.random.below(ms_max) >> [0, 0, 1, 4][self.below(4)])
    }

    fn machines(&self) -> impl Iterator<Item = i32> + use<> {
        self.layout.ids().chain([CLIENTS])
    }

    fn run_faults(&mut self) {
        // In some runs, the faults already hit the first start.
        if self.below(8) > 0 {
            self.wait_for_first_record();
        }
        let kinds = faults::choose_faults(&self.random, self.layout);
        let mut faults_end = uptime();
        // Many faults at once stop the cluster. Few faults let it continue, so that logs diverge.
        let faults = FAULTS_MIN + self.below(FAULTS_MAX - FAULTS_MIN + 1);
        let jumps_before = self.clients.has(Feature::TimeJump).then(|| self.below(faults));
        for number in 0..faults {
            self.run_for(self.random_duration(FAULT_PHASE_MS_MAX / faults as u64));
            self.check_quorum_leaders();
            if jumps_before == Some(number) {
                self.jump_in_time();
            }
            self.damage_sector_once(faults - number);
            self.damage_metadata_once(faults - number);
            faults_end = faults_end.max(self.inject_fault(&kinds));
        }
        self.run_for(faults_end.saturating_sub(uptime()));
        for node in &self.nodes {
            node.cancel_torn_write();
        }
    }

    fn recover(&mut self) {
        info!("the faults have ended");
        self.run_until("all nodes serve", |cluster| cluster.nodes.iter().all(Node::serves_or_is_retired));
        self.run_until("late changes complete", |cluster| cluster.clients.tiers.bucket.state().pending.is_empty());
        let ends = Vec::from_iter((0..PARTITIONS).map(|partition| self.clients.history.end_offset(partition)));
        self.clients.phase.set(Phase::LastRequests);
        self.run_until("the clients finish", |cluster| cluster.client_process.has_ended());
        self.run_until("only replicas have logs", |cluster| cluster.only_replicas_have_logs());
        if self.clients.has(Feature::Tiering) {
            self.await_uploads(&ends);
        }
        if self.clients.has(Feature::Backup) {
            self.await_backup();
        }
        if self.layout.features.has_store() {
            self.settle_store();
        }
        self.check_quorum_leaders();
    }

    fn wait_for_first_record(&mut self) {
        self.run_until("a new cluster accepts records", |cluster| cluster.clients.history.records() > 0);
    }

    fn run_for(&mut self, duration: Duration) {
        let end = uptime() + duration;
        self.run_until("time passes", |_| uptime() >= end);
    }

    fn run_until(&mut self, expected: &str, is_reached: impl Fn(&Cluster<'_>) -> bool) {
        let deadline = uptime() + RECOVERY_MAX;
        while !is_reached(self) {
            let phase = self.clients.phase.get();
            assert!(uptime() < deadline, "the cluster hangs in the phase {phase:?}; expected: {expected}");
            self.run_turns();
        }
    }

    /// Lets all processes run for the same period.
    fn run_turns(&mut self) {
        let turn = Duration::from_millis(1 + self.random.below(self.turn_ms_max));
        self.repair_links();
        let first = self.below(self.nodes.len());
        let count = self.nodes.len();
        for index in (first..count).chain(0..first) {
            if self.clients.retired.get() == Some(self.nodes[index].id) {
                self.nodes[index].retire();
            }
            self.nodes[index].run_for(turn);
            if self.nodes[index].disk.is_off() {
                self.lose_power_briefly(index);
            }
        }
        if !self.are_clients_paused {
            self.client_process.run_for(turn);
        }
        self.run_store();
        self.check_new_receipts();
        if self.clients.has(Feature::Backup) {
            self.keep_moment();
        }
        sleep(turn);
    }

    fn cut(&mut self, link: (i32, i32), until: Duration) {
        if link.0 != link.1 {
            self.cuts.insert(link, until);
            self.set_cut(link, true);
        }
    }

    fn repair_links(&mut self) {
        let ended: Vec<_> = self.cuts.extract_if(.., |_, until| *until <= uptime()).collect();
        ended.into_iter().for_each(|(link, _)| self.set_cut(link, false));
    }

    fn set_cut(&self, (from, to): (i32, i32), is_cut: bool) {
        self.network.set_link(ip(from), ip(to), Link { is_cut, ..self.network.link(ip(from), ip(to)) });
    }
}
