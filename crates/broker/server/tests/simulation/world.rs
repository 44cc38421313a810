//! The machine of the broker, and the ways in which the broker's process ends.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::sim::{DiskSpeed, ScheduleClock, SeededRandom, SimDisk};
use host::threads::{sleep, uptime};
use host::{Disk, Host, Random};
use net::{Link, SimulatedHost, SimulatedNetwork};
use protocol::records::Batches;
use server::Server;
use sim::{Process, Schedule, block_on};
use storage::files::{names, partition_metadata};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::info;

use crate::clients::Clients;
use crate::seeds::Run;
use crate::support::start_as;

pub const BROKER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 9092);
const CLIENTS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));
pub const DATA: &str = "/data";
pub const STARTED_MS: i64 = 1_750_000_000_000;
const RESTARTS: usize = 4;
/// A broker that needs more simulated time for a start, its requests and a stop hangs.
const PROCESS_DURATION_MAX: Duration = Duration::from_secs(60);
pub const SETTINGS: [(&str, &str); 3] = [
    // Loading 50 partitions of offsets would take most of the time of a simulation.
    ("offsets.topic.num.partitions", "2"),
    // The smallest sizes, so that a short run reaches them.
    ("log.segment.bytes", "1048576"),
    ("yeoul.journal.bytes.max", "4194304"),
];

/// Starts and ends a broker several times, and then reads all records.
/// `settings` are additional settings of the broker.
pub fn simulate(seed: u64, settings: &[(&str, &str)]) -> Run {
    Schedule::run(seed, 16, || {
        let world = World::new(seed, settings);
        for _ in 0..RESTARTS {
            world.run_process();
        }
        complete(world.check());
        Run::new([&world.disk], &world.clients.history, Vec::new())
    })
}

/// Returns the time of a correct wall clock.
pub fn now_ms() -> i64 {
    STARTED_MS + uptime().as_millis() as i64
}

pub fn random_disk_speed(random: &SeededRandom) -> DiskSpeed {
    DiskSpeed {
        write_bytes_per_second: Some(20_000_000 << random.below(4)),
        flush: Duration::from_micros(random.below(8_000)),
    }
}

fn complete(process: impl Future<Output = ()>) {
    block_on(async { timeout(PROCESS_DURATION_MAX, process).await }).expect("the broker does not hang");
}

struct World<'a> {
    random: SeededRandom,
    disk: SimDisk,
    link: Link,
    settings: Vec<(&'a str, &'a str)>,
    clients: Clients,
}

impl<'a> World<'a> {
    fn new(seed: u64, settings: &[(&'a str, &'a str)]) -> World<'a> {
        let random = SeededRandom::new(seed);
        let disk = SimDisk::new();
        let micros = |bound| Duration::from_micros(random.below(bound));
        let speed = random_disk_speed(&random);
        let link = Link { latency: micros(2_000), jitter: micros(2_000), ..Link::default() };
        let flips_bits = random.below(2) == 0;
        let large_percent = [0, 0, 5, 30][random.below(4) as usize];
        info!(seed, ?speed, flips_bits, ?link, large_percent, "the simulation starts");
        disk.set_speed(speed);
        if seed.is_multiple_of(2) {
            disk.overlap_flushes();
        }
        if flips_bits {
            disk.flip_unflushed_bits(is_offset_or_epoch);
        }
        let clients = Clients::new(random.next_u64(), large_percent);
        World { random, disk, link, settings: [&SETTINGS, settings].concat(), clients }
    }

    fn run_process(&self) {
        let duration = Duration::from_millis(self.random.below(1_000));
        match self.random.below(4) {
            0 => complete(self.serve(duration)),
            1 => {
                let _killed = self.run_until_crash(duration);
                info!("kill -9 ends the broker");
                self.disk.kill();
            }
            _ => {
                let _killed = self.run_until_crash(duration);
                info!("the power fails");
                self.disk.lose_power(&self.random);
            }
        }
    }

    /// The process can end at any time, also while the broker starts or stops.
    fn run_until_crash(&self, after: Duration) -> Process<'_> {
        let stop_after = match self.random.below(4) {
            0 => after.saturating_sub(Duration::from_millis(self.random.below(200))),
            _ => PROCESS_DURATION_MAX,
        };
        let mut process = Process::start("broker", self.serve(stop_after));
        sleep(process.run_for(after));
        process
    }

    async fn serve(&self, duration: Duration) {
        let deadline = Instant::now() + duration;
        let (server, sockets) = self.start().await;
        let _ = timeout_at(deadline, self.clients.run(&sockets)).await;
        stop(server).await;
    }

    async fn check(&self) {
        let (server, sockets) = self.start().await;
        info!("a client reads all records");
        self.clients.check(&sockets).await;
        stop(server).await;
        self.check_topic_ids();
    }

    /// Apache Kafka does not start with an invalid topic id in a partition directory.
    fn check_topic_ids(&self) {
        let entries = self.disk.list(Path::new(DATA)).expect("the log directory exists");
        for entry in entries.iter().filter(|entry| names::partition_in(&entry.name).is_some()) {
            let path = Path::new(DATA).join(&entry.name).join(partition_metadata::NAME);
            let topic_id = partition_metadata::load(&self.disk, &path);
            assert!(matches!(topic_id, Ok(Some(_))), "{} has no topic id: {topic_id:?}", entry.name);
        }
    }

    /// Returns the broker and the host of its clients.
    async fn start(&self) -> (Server, SimulatedHost) {
        info!(known_records = self.clients.history.records(), "the broker starts");
        let network = SimulatedNetwork::new(self.link, self.random.next_u64());
        let [own, of_clients] = [BROKER.ip(), CLIENTS].map(|address| network.host(address, Duration::ZERO));
        let host = Host {
            disk: Arc::new(self.disk.process()),
            clock: Arc::new(ScheduleClock { started_ms: STARTED_MS }),
            random: Arc::new(SeededRandom::new(self.random.next_u64())),
        };
        let started = start_as(host, &own, Path::new(DATA), BROKER.port(), &self.settings).await;
        (started.unwrap_or_else(|error| panic!("the broker does not start: {error}")), of_clients)
    }
}

async fn stop(server: Server) {
    info!("the broker begins a clean shutdown");
    server.stop().await.expect("the broker stops");
}

/// The positions of the offset and the leader epoch in a batch.
pub const UNCHECKED_FIELDS: [std::ops::Range<usize>; 2] = [0..8, 12..16];

/// A flip in these fields of an unflushed batch can leave all checksums and the order valid, which the model excludes.
pub fn is_offset_or_epoch(path: &Path, content: &[u8], mut position: usize) -> bool {
    if !path.to_string_lossy().ends_with(names::LOG) {
        return false;
    }
    for (_, batch) in Batches::new(content).map_while(Result::ok) {
        if position < batch.len() {
            return UNCHECKED_FIELDS.iter().any(|field| field.contains(&position));
        }
        position -= batch.len();
    }
    false
}
