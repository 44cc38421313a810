//! Voters and an observer, each with its own simulated disk, in a simulated network.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::sim::{DiskSpeed, ScheduleClock, SeededRandom, SimDisk};
use host::{Clock, Host};
use metadata::Delta;
use net::{Link, SimulatedHost, SimulatedNetwork, SocketOptions, Sockets};
use protocol::Uuid;
use quorum::{
    Address, CommittedImage, Endpoint, Formatting, InitialVoter, MetadataListener, Quorum, QuorumError, QuorumNetwork,
    QuorumSettings, VoterSet, format, load_directories,
};
use storage::{LogDir, LogDirOptions};
use tasks::spawn_blocking;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::support::{CLUSTER, DIR, bootstrap, formatting, has_topic, small_options, topic};
use crate::voters::listener::{self, ControllerListener};

const PORT: u16 = 9093;
const LINK: Link =
    Link { latency: Duration::from_millis(1), jitter: Duration::from_millis(4), bytes_per_second: None, is_cut: false };

pub async fn pause(milliseconds: u64) {
    sleep(Duration::from_millis(milliseconds)).await;
}

/// The facts that all nodes must agree on, over all their restarts.
#[derive(Default)]
pub struct History {
    /// The published images by offset.
    images: Mutex<BTreeMap<i64, Arc<CommittedImage>>>,
    /// The offsets at which two images differed.
    conflicts: Mutex<Vec<i64>>,
    /// The topics whose creation was acknowledged.
    pub acknowledged: Mutex<Vec<String>>,
    /// The offset of each image that a listener received without a delta.
    pub loads: Mutex<Vec<i64>>,
}

impl History {
    /// Forgets all facts, because the operator has accepted a loss.
    pub fn forget(&self) {
        self.images.lock().expect("no panic").clear();
        self.acknowledged.lock().expect("no panic").clear();
    }

    pub async fn create_topic(&self, quorum: &Quorum, name: &str) -> Result<(), QuorumError> {
        quorum.change(|_, _| topic(name)).await?;
        self.acknowledged.lock().expect("no panic").push(name.to_owned());
        Ok(())
    }

    /// Checks that all nodes published the same images, and that the last image contains all acknowledged topics.
    fn check(&self, last: &CommittedImage) {
        assert_eq!(*self.conflicts.lock().expect("no panic"), [0; 0], "nodes published different images");
        for name in &*self.acknowledged.lock().expect("no panic") {
            assert!(has_topic(&last.image, name), "{name} was acknowledged");
        }
    }
}

impl MetadataListener for History {
    fn loaded(&self, image: &Arc<CommittedImage>) {
        self.loads.lock().expect("no panic").push(image.offset);
        self.committed(image, Delta::default());
    }

    fn committed(&self, image: &Arc<CommittedImage>, _delta: Delta) {
        if self.images.lock().expect("no panic").entry(image.offset).or_insert_with(|| image.clone()) != image {
            self.conflicts.lock().expect("no panic").push(image.offset);
        }
    }
}

struct Process {
    quorum: Arc<Quorum>,
    log_dir: Arc<LogDir>,
    listener: JoinHandle<()>,
}

/// A clock that a test can move ahead, as a process sees it after a pause.
struct JumpingClock {
    steady: Arc<dyn Clock>,
    jump: Arc<Mutex<Duration>>,
}

impl Clock for JumpingClock {
    fn now_ms(&self) -> i64 {
        self.steady.now_ms()
    }

    fn monotonic(&self) -> Duration {
        self.steady.monotonic() + *self.jump.lock().expect("no panic")
    }
}

/// A machine. Its settings apply at its next start.
pub struct Node {
    pub disk: SimDisk,
    pub settings: QuorumSettings,
    pub network: QuorumNetwork,
    pub options: LogDirOptions,
    pub is_old: bool,
    jump: Arc<Mutex<Duration>>,
    sockets: SimulatedHost,
    process: Option<Process>,
}

/// The index of a node is its node id. The initial voters are first, and the observer follows them.
pub struct Cluster {
    pub nodes: Vec<Node>,
    pub random: SeededRandom,
    pub history: Arc<History>,
    network: SimulatedNetwork,
}

fn ip(id: usize) -> IpAddr {
    IpAddr::from([10, 0, 0, id as u8 + 1])
}

pub fn address(id: usize) -> Address {
    Address { host: ip(id).to_string(), port: PORT }
}

pub fn endpoint(id: usize) -> Endpoint {
    Endpoint { name: listener::NAME.to_owned(), host: ip(id).to_string(), port: PORT }
}

fn host(disk: &SimDisk, random: &SeededRandom) -> Host {
    Host {
        disk: Arc::new(disk.process()),
        clock: Arc::new(ScheduleClock { started_ms: 1_750_000_000_000 + random.below(60_000) as i64 }),
        random: Arc::new(SeededRandom::new(random.below(u64::MAX))),
    }
}

/// Formats the directory of a node, and returns its id.
fn format_directory(host: &Host, id: usize, voters: usize, kraft_version: i16) -> Uuid {
    let initial = |id| InitialVoter { id: id as i32, directory_id: Uuid([id as u8 + 1; 16]), endpoint: endpoint(id) };
    let voters = match kraft_version {
        0 => VoterSet::Static,
        _ if id >= voters => VoterSet::NoInitialControllers,
        _ => VoterSet::Initial((0..voters).map(initial).collect()),
    };
    let dir = Path::new(DIR);
    let node_id = id as i32;
    format(host, &Formatting { node_id, ..formatting(dir, voters) }, false).expect("a working disk");
    load_directories(host, &[dir.to_owned()], dir, node_id).expect("a formatted directory").directories[0].directory_id
}

impl Cluster {
    /// Formats all nodes.
    pub fn new(seed: u64, voters: usize, kraft_version: i16) -> Cluster {
        let random = SeededRandom::new(seed);
        let network = SimulatedNetwork::new(LINK, seed);
        let cluster = Cluster { nodes: Vec::new(), random, history: Arc::default(), network };
        Cluster { nodes: (0..=voters).map(|id| cluster.new_node(id, voters, kraft_version)).collect(), ..cluster }
    }

    fn new_node(&self, id: usize, voters: usize, kraft_version: i16) -> Node {
        let disk = SimDisk::new();
        let sockets = self.network.host(ip(id), Duration::ZERO);
        let directory_id = format_directory(&host(&disk, &self.random), id, voters, kraft_version);
        let flush = Duration::from_micros(self.random.below(8_000));
        disk.set_speed(DiskSpeed { write_bytes_per_second: None, flush });
        let voter = |id| config::Voter { id: id as i32, host: ip(id).to_string(), port: PORT };
        let configured = (0..voters).filter(|_| kraft_version == 0).map(voter).collect();
        let network = QuorumNetwork {
            sockets: Arc::new(sockets.clone()),
            security: Default::default(),
            cluster_id: CLUSTER.to_owned(),
            listener_name: listener::NAME.to_owned(),
            endpoints: (id != voters).then(|| endpoint(id)).into_iter().collect(),
            bootstrap_servers: (0..voters).filter(|_| kraft_version > 0).map(address).collect(),
        };
        let settings = QuorumSettings::new(id as i32, directory_id, configured);
        let jump = Arc::default();
        Node { disk, settings, network, options: small_options(), is_old: false, jump, sockets, process: None }
    }

    /// Formats further controllers. They know only the addresses of the initial voters.
    pub fn add_controllers(&mut self, count: usize) {
        let voters = self.observer();
        for id in self.nodes.len()..self.nodes.len() + count {
            self.nodes.push(self.new_node(id, voters, 1));
        }
    }

    /// The node that has no controller listener.
    pub fn observer(&self) -> usize {
        self.nodes.iter().position(|node| node.network.endpoints.is_empty()).expect("each cluster has an observer")
    }

    /// Gives a stopped node an empty directory with a new id.
    pub fn replace_disk(&mut self, id: usize) {
        let node = &mut self.nodes[id];
        node.disk = SimDisk::new();
        node.settings.directory_id = format_directory(&host(&node.disk, &self.random), id, 0, 1);
    }

    /// Gives a stopped voter an empty directory with its old identity.
    pub fn wipe_disk(&mut self, id: usize) {
        let voters = self.observer();
        let node = &mut self.nodes[id];
        node.disk = SimDisk::new();
        let kraft_version = node.settings.voters.is_empty().into();
        node.settings.directory_id = format_directory(&host(&node.disk, &self.random), id, voters, kraft_version);
    }

    /// Opens the log directory of a stopped node, as a command does. Returns `None` if the disk fails.
    pub async fn open<T: Send + 'static>(
        &self,
        id: usize,
        options: LogDirOptions,
        work: impl FnOnce(Host, &LogDir) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        let host = host(&self.nodes[id].disk, &self.random);
        let done = spawn_blocking(move || {
            let (log_dir, _) = LogDir::open(host.clone(), Path::new(DIR), options).ok()?;
            let result = work(host, &log_dir);
            log_dir.close().ok().and(result)
        });
        done.await.expect("no panic")
    }

    /// Lets all nodes keep only the records after their newest snapshot, and fetch in small parts.
    pub fn snapshot_after(&mut self, bytes: u64) {
        for Node { settings, .. } in &mut self.nodes {
            settings.snapshot_bytes = bytes;
            settings.retention_bytes = 1;
            settings.fetch_bytes_max = 500;
            settings.fetch_snapshot_bytes_max = 400;
        }
    }

    /// Starts a node, unless it runs.
    pub async fn start(&mut self, id: usize) -> Result<(), QuorumError> {
        let node = &mut self.nodes[id];
        if node.process.is_some() {
            return Ok(());
        }
        let mut host = host(&node.disk, &self.random);
        host.clock = Arc::new(JumpingClock { steady: host.clock.clone(), jump: node.jump.clone() });
        let opener = host.clone();
        let options = node.options.clone();
        let opened = spawn_blocking(move || LogDir::open(opener, Path::new(DIR), options));
        let (log_dir, _) = opened.await.expect("no panic")?;
        let settings = node.settings.clone();
        let network = node.network.clone();
        let quorum = Quorum::join(host, log_dir.clone(), settings, network, bootstrap, self.history.clone()).await?;
        self.history.committed(&quorum.image(), Delta::default());
        let port = node.network.endpoints.first().map_or(PORT, |endpoint| endpoint.port);
        let acceptor = node.sockets.bind("", port, SocketOptions::default()).await.expect("a free port");
        let listener = ControllerListener { quorum: quorum.clone(), cluster_id: CLUSTER.into(), is_old: node.is_old };
        node.process = Some(Process { quorum, log_dir, listener: tokio::spawn(listener.serve(acceptor)) });
        Ok(())
    }

    /// Repairs all links and disks, and starts all nodes.
    pub async fn start_all(&mut self) {
        for id in 0..self.nodes.len() {
            self.repair(id).await;
        }
    }

    pub async fn repair(&mut self, id: usize) {
        self.isolate(id, false);
        self.nodes[id].disk.heal();
        self.start(id).await.expect("the node starts");
    }

    pub async fn stop(&mut self, id: usize) {
        let Some(Process { quorum, log_dir, listener }) = self.nodes[id].process.take() else { return };
        quorum.stop().await;
        listener.abort();
        // This fails after a power failure.
        let _ = spawn_blocking(move || log_dir.close()).await.expect("no panic");
        self.nodes[id].disk.kill();
    }

    /// Cuts the power of nodes at the same moment.
    /// Their processes can no longer reach the disk or the network while they end.
    pub async fn lose_power(&mut self, ids: &[usize]) {
        for id in ids {
            self.isolate(*id, true);
            self.nodes[*id].disk.lose_power(&self.random);
        }
        for id in ids {
            self.stop(*id).await;
        }
    }

    /// Raises the uptime of a node, but fires none of its timers.
    pub fn skip_time(&self, id: usize, time: Duration) {
        *self.nodes[id].jump.lock().expect("no panic") += time;
    }

    pub fn cut(&self, from: usize, to: usize, is_cut: bool) {
        self.network.set_link(ip(from), ip(to), Link { is_cut, ..LINK });
    }

    pub fn isolate(&self, id: usize, is_cut: bool) {
        for other in (0..self.nodes.len()).filter(|other| *other != id) {
            self.cut(id, other, is_cut);
            self.cut(other, id, is_cut);
        }
    }

    pub fn quorum(&self, id: usize) -> Arc<Quorum> {
        self.nodes[id].process.as_ref().expect("the node runs").quorum.clone()
    }

    pub fn running(&self) -> impl Iterator<Item = (usize, &Arc<Quorum>)> {
        self.nodes.iter().enumerate().filter_map(|(id, node)| Some((id, &node.process.as_ref()?.quorum)))
    }

    /// The nodes that accept changes. A deposed leader may not know it yet.
    pub fn active(&self) -> Vec<usize> {
        self.running().filter(|(_, quorum)| quorum.leadership().get().is_active).map(|(id, _)| id).collect()
    }

    pub async fn until(&self, expected: &str, is_reached: impl Fn() -> bool) {
        let begun = Instant::now();
        while !is_reached() {
            assert!(begun.elapsed().as_secs() < 60, "expected: {expected}; {:#?}", self.states());
            pause(10).await;
        }
    }

    fn states(&self) -> Vec<String> {
        let state = |(_, quorum): (_, &Arc<Quorum>)| {
            let leadership = quorum.leadership().get();
            let ended = futures::FutureExt::now_or_never(quorum.ended());
            format!("{quorum:?} {leadership:?} {} of {} {ended:?}", quorum.high_watermark(), quorum.log_end_offset())
        };
        self.running().map(state).collect()
    }

    pub async fn leader(&self) -> usize {
        self.until("one active controller", || self.active().len() == 1).await;
        self.active()[0]
    }

    pub async fn create_topic(&self, name: &str) {
        self.history.create_topic(&self.quorum(self.leader().await), name).await.expect("a stable leader");
    }

    /// Waits until all running nodes have applied the whole log of a leader, and compares their metadata.
    /// Returns the leader.
    pub async fn settle(&self) -> usize {
        let is_followed = |leader: usize| {
            let end = (self.quorum(leader).log_end_offset(), self.quorum(leader).leader_epoch());
            self.running().all(|(_, quorum)| (quorum.high_watermark(), quorum.leader_epoch()) == end)
        };
        self.until("all nodes apply the log", || matches!(self.active()[..], [leader] if is_followed(leader))).await;
        let leader = self.active()[0];
        let image = self.quorum(leader).image();
        assert!(self.running().all(|(_, quorum)| quorum.image() == image), "the images differ");
        self.history.check(&image);
        leader
    }

    pub async fn stop_all(&mut self) {
        for id in 0..self.nodes.len() {
            self.stop(id).await;
        }
    }
}
