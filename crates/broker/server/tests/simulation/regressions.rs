//! The bugs that a simulation has found, and that need only one broker.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::sim::{DiskSpeed, ScheduleClock, SimDisk};
use host::threads::spawn;
use host::{Disk, Host};
use net::Sockets;
use protocol::Uuid;
use sim::{Schedule, block_on};
use storage::{LogConfig, LogDir, TopicIdPartition};
use tokio::time::sleep;

use crate::clients::TOPIC;
use crate::support::{Client, fetch, host, sockets, start_as};
use crate::watchdog::exit_if_spinning;
use crate::world::{DATA, STARTED_MS};

/// The task of the connection moved its idle timer into the past after each wake-up, and so woke itself.
#[test]
fn a_request_that_outlasts_the_idle_timeout_does_not_spin() {
    let scenario = async {
        let sockets = sockets();
        let settings = [("connections.max.idle.ms", "150")];
        let host = Host { clock: Arc::new(ScheduleClock { started_ms: STARTED_MS }), ..host(&SimDisk::new(), 1) };
        let server = start_as(host, &sockets, Path::new(DATA), 9092, &settings).await.unwrap();
        let mut client = Client::on(sockets.connect("127.0.0.1:9092").await.unwrap());
        assert_eq!(client.create_topic(TOPIC, 1).await, 0);
        for _ in 0..2 {
            client.send(&fetch(TOPIC, 0, 0, 1_000), 12).await;
        }
        // The first response wakes the task long after its last read, while the second request is pending.
        sleep(Duration::from_secs(3)).await;
        server.stop().await.unwrap();
    };
    exit_if_spinning("a request outlasts the idle timeout", || Schedule::run(1, 0, || block_on(scenario)));
}

fn open_directory(disk: &SimDisk) -> (Arc<LogDir>, TopicIdPartition) {
    let (dir, _) = LogDir::open(host(disk, 1), Path::new(DATA), Default::default()).expect("an empty directory opens");
    (dir, TopicIdPartition::new(TOPIC, Uuid([1; 16]), 0))
}

fn partition_folders(disk: &SimDisk) -> usize {
    disk.list(Path::new(DATA))
        .expect("the directory exists")
        .iter()
        .filter(|entry| entry.name.starts_with("t-0"))
        .count()
}

/// The broker then created the log in its other directory, and the partition had two folders.
#[sim::test]
fn a_log_that_cannot_be_created_leaves_no_folder() {
    let disk = SimDisk::new();
    let (dir, id) = open_directory(&disk);
    disk.set_free_bytes(Some(0));
    assert!(dir.create_log(&id, LogConfig::default()).is_err());
    assert_eq!(partition_folders(&disk), 0);
}

/// The journal lost the creation of the copy, and then reset a log that had no folder.
#[sim::test]
fn a_move_to_a_full_disk_leaves_the_directory_online() {
    let disk = SimDisk::new();
    let (dir, id) = open_directory(&disk);
    disk.fail_writes("yeoul.journal", std::io::ErrorKind::StorageFull);
    assert!(dir.create_future_log(&id, LogConfig::default(), 0).is_err());
    disk.heal();
    // This is simulated time.
    host::threads::sleep(Duration::from_secs(10));
    dir.create_future_log(&id, LogConfig::default(), 0).unwrap();
}

/// A client repeated AlterReplicaLogDirs while the disk was slow.
/// The broker forgot the first copy, and never removed it.
#[sim::test]
fn concurrent_requests_for_a_move_create_one_copy() {
    let disk = SimDisk::new();
    let (dir, id) = open_directory(&disk);
    disk.set_speed(DiskSpeed { flush: Duration::from_millis(100), ..DiskSpeed::default() });
    let requests = [(dir.clone(), id.clone()), (dir.clone(), id)]
        .map(|(dir, id)| spawn("request", move || dir.create_future_log(&id, LogConfig::default(), 0)).unwrap());
    let [first, second] = requests.map(|request| request.join().unwrap().unwrap());
    assert!(Arc::ptr_eq(&first, &second));
    assert_eq!(partition_folders(&disk), 1);
}
