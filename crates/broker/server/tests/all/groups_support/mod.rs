//! A broker's group coordinators with a log directory on a simulated disk.
#![allow(dead_code, reason = "each test uses some of it")]

pub mod client;

use std::path::Path;
use std::sync::Arc;

use coordinator::Settings;
use host::Host;
use host::sim::{ScheduleClock, SeededRandom, SimDisk};
use protocol::Uuid;
use server::coordinators::groups::Groups;
use server::coordinators::shell::{CoordinatedTopic, PartitionLog};
use storage::{Log, LogConfig, LogDir, LogDirOptions, TopicIdPartition};

const DIR: &str = "/data";
pub const LEADER_EPOCH: i32 = 3;

/// Returns settings without an initial rebalance delay.
pub fn settings() -> Settings {
    Settings { initial_rebalance_delay_ms: 0, ..Settings::default() }
}

pub struct Broker {
    pub disk: SimDisk,
    pub dir: Arc<LogDir>,
    pub groups: Arc<Groups>,
    pub logs: Vec<Arc<Log>>,
}

impl Broker {
    /// Opens the log directory on this disk, and leads all partitions.
    pub fn start(disk: &SimDisk, partitions: i32) -> Broker {
        let clock = Arc::new(ScheduleClock { started_ms: 1_800_000_000_000 });
        let host = Host { disk: Arc::new(disk.process()), clock, random: Arc::new(SeededRandom::new(disk.changes())) };
        let options = LogDirOptions { journal_bytes_min: 64 * 1024, ..LogDirOptions::default() };
        let (dir, _) = LogDir::open(host.clone(), Path::new(DIR), options).expect("the disk works");
        let logs = (0..partitions).map(|partition| create_log(&dir, partition)).collect();
        let groups = Arc::new(Groups::new(host, coordinator::GroupCoordinatorState::new(settings()), partitions));
        let broker = Broker { disk: disk.clone(), dir, groups, logs };
        broker.lead_all(LEADER_EPOCH);
        broker
    }

    pub fn lead_all(&self, leader_epoch: i32) {
        for (partition, log) in (0..).zip(&self.logs) {
            // The log rejects an old leader epoch, and the groups must ignore it too.
            let _ = log.become_leader(leader_epoch);
            self.groups.lead(partition, PartitionLog { log: log.clone(), leader_epoch, has_enough_in_sync: true });
        }
    }

    /// Shuts down cleanly. Afterwards the directory has Kafka's format only.
    pub fn stop(self) -> SimDisk {
        self.groups.stop();
        self.dir.close().expect("the disk works");
        self.disk
    }

    /// Simulates a crash of the process.
    pub fn kill(self) -> SimDisk {
        self.disk.kill();
        self.disk
    }
}

fn create_log(dir: &LogDir, partition: i32) -> Arc<Log> {
    let id = TopicIdPartition::new("__consumer_offsets", Uuid([9; 16]), partition);
    let config = LogConfig { compacted: true, segment_bytes: 1 << 20, ..LogConfig::default() };
    dir.create_log(&id, config).expect("the disk works")
}
