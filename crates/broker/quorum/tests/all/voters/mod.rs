//! Several voters and an observer in a simulation: network, disks, clocks, threads and random numbers follow from a
//! seed.
//!
//! A failure names its seed. To repeat it with the log of the nodes:
//! `SEED=123 cargo test --workspace --test quorum -- voters::one_seed --nocapture`

mod cluster;
mod lease;
#[path = "../../../examples/quorum_node/listener.rs"]
mod listener;
mod lost_disks;
mod scenarios;
mod voter_changes;

use std::io::ErrorKind;
use std::time::Duration;

use cluster::{Cluster, pause};
use host::sim::{seeds, variable};
use host::threads::uptime;
use sim::{Schedule, block_on};
use tracing_subscriber::fmt::format::Writer;

/// The number of simulations, unless the environment variable SIMULATIONS sets another number.
const SIMULATIONS: u64 = 4;
const FAULTS: usize = 16;

/// The result of a simulation.
#[derive(Debug, PartialEq, Eq)]
struct Run {
    /// For each disk, a hash of all changes with their times.
    traces: Vec<u64>,
    acknowledged: usize,
    duration: Duration,
}

/// Runs a test on formatted nodes. Then repairs everything, and checks that all nodes agree and have all acknowledged
/// changes.
fn simulate(seed: u64, voters: usize, kraft_version: i16, test: impl AsyncFnOnce(&mut Cluster)) -> Run {
    let run = async {
        let mut cluster = Cluster::new(seed, voters, kraft_version);
        test(&mut cluster).await;
        cluster.start_all().await;
        cluster.settle().await;
        cluster.stop_all().await;
        let acknowledged = cluster.history.acknowledged.lock().expect("no panic").len();
        Run { traces: cluster.nodes.iter().map(|node| node.disk.trace()).collect(), acknowledged, duration: uptime() }
    };
    Schedule::run(seed, 16, || block_on(run))
}

fn random_faults(seed: u64) -> Run {
    let voters = [3, 5][seed as usize % 2];
    let kraft_version = (seed / 2 % 2) as i16;
    let test = async |cluster: &mut Cluster| {
        let changes_voters = seed % 3 != 1;
        if changes_voters {
            voter_changes::prepare_random_changes(cluster);
        }
        cluster.snapshot_after(300 << cluster.random.below(6));
        cluster.start_all().await;
        for _ in 0..FAULTS {
            submit_changes(cluster, cluster.random.below(20)).await;
            if changes_voters {
                voter_changes::submit_random_change(cluster).await;
            }
            inject_fault(cluster).await;
        }
    };
    let run = std::panic::catch_unwind(|| simulate(seed, voters, kraft_version, test));
    run.unwrap_or_else(|_| panic!("the simulation with SEED={seed} failed"))
}

/// Sends changes to every node that accepts them. The last changes are often in flight when this returns.
async fn submit_changes(cluster: &Cluster, count: u64) {
    for _ in 0..count {
        pause(cluster.random.below(1_000) >> cluster.random.below(4)).await;
        for id in cluster.active() {
            let quorum = cluster.quorum(id);
            let history = cluster.history.clone();
            let name = format!("{:x}", cluster.random.below(1 << 56));
            tokio::spawn(async move { history.create_topic(&quorum, &name).await });
        }
        pause(cluster.random.below(25)).await;
    }
}

async fn inject_fault(cluster: &mut Cluster) {
    let all: Vec<usize> = (0..cluster.nodes.len()).collect();
    let [any, other] = [(); 2].map(|()| cluster.random.below(all.len() as u64) as usize);
    let victim = cluster.active().pop().filter(|_| cluster.random.below(2) == 0).unwrap_or(any);
    let fault = cluster.random.below(14);
    tracing::info!(fault, victim, other, "the next fault");
    match fault {
        0 => cluster.lose_power(&[victim]).await,
        1 => lose_power_during_write(cluster, victim).await,
        2 => {
            cluster.lose_power(&all).await;
            cluster.start_all().await;
        }
        3 => {
            cluster.nodes[victim].disk.kill();
            cluster.stop(victim).await;
            cluster.repair(victim).await;
        }
        4 => cluster.stop(victim).await,
        5 | 6 => cluster.isolate(victim, true),
        7 => cluster.cut(victim, other, true),
        8 => cluster.cut(other, victim, true),
        9 => cluster.nodes[victim].disk.fail_writes("", ErrorKind::StorageFull),
        10 => cluster.repair(other).await,
        _ => cluster.start_all().await,
    }
}

/// The node may just be catching up: with a truncation, or with a snapshot.
async fn lose_power_during_write(cluster: &mut Cluster, id: usize) {
    cluster.repair(id).await;
    cluster.nodes[id].disk.cut_power_after(cluster.random.below(30), cluster.random.below(600) as usize);
    submit_changes(cluster, 5).await;
    cluster.lose_power(&[id]).await;
}

#[test]
fn acknowledged_changes_survive_power_failures_and_cut_links() {
    let seeds = seeds("SIMULATIONS", 0..SIMULATIONS);
    let count = seeds.end - seeds.start;
    let acknowledged: u64 = seeds.map(|seed| random_faults(seed).acknowledged as u64).sum();
    assert!(acknowledged > 20 * count, "with only {acknowledged} acknowledged changes, the test proves little");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let seed = variable("SEED").unwrap_or(SIMULATIONS);
    assert_eq!(random_faults(seed), random_faults(seed));
}

#[test]
fn one_seed() {
    let time: fn(&mut Writer<'_>) -> std::fmt::Result = |line| write!(line, "{:.3}", uptime().as_secs_f64());
    let log = tracing_subscriber::fmt().with_timer(time).with_ansi(false).with_test_writer();
    tracing::subscriber::with_default(log.finish(), || println!("{:?}", random_faults(variable("SEED").unwrap_or(10))));
}
