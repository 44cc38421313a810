//! A broker with two log directories on a simulated disk: replicas move between them, one directory fails, or both are
//! full.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use host::sim::{SeededRandom, SimDisk};
use host::{Disk, OpenMode};
use metadata::DirectoryId;
use net::{SimulatedHost, Sockets};
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest, MetadataRequest};
use protocol::records::{Batches, records};
use protocol::{ErrorCode, Records};
use server::Server;

use crate::support::{Client, batch, fetch, host, in_a_process, produce, sockets, start_as};

const DIRS: [&str; 2] = ["/data/a", "/data/b"];
const PORT: u16 = 9092;
const ADDRESS: &str = "localhost:9092";
/// Longer than any step takes, except for a broker whose disk is gone.
const TIMEOUT: Duration = Duration::from_secs(10);

async fn start(disk: &SimDisk, seed: u64, sockets: &SimulatedHost) -> Option<(Server, Client)> {
    let log_dirs = DIRS.join(",");
    let settings = [("log.dirs", &*log_dirs), ("offsets.topic.num.partitions", "2")];
    let server = start_as(host(disk, seed), sockets, Path::new(DIRS[0]), PORT, &settings).await.ok()?;
    let client = Client::on(sockets.connect(ADDRESS).await.ok()?);
    Some((server, client))
}

/// Returns the log directories that contain the partition, and whether each log is a future copy.
async fn replica_dirs(client: &mut Client, topic: &str, partition: i32) -> Option<Vec<(String, bool)>> {
    let described = client.try_request(&DescribeLogDirsRequest { topics: None }, 4).await?;
    let of_dir = |dir: &protocol::messages::describe_log_dirs_response::DescribeLogDirsResult| {
        let partitions = dir.topics.iter().filter(|known| known.name == topic).flat_map(|known| &known.partitions);
        let found = partitions.filter(|known| known.partition_index == partition);
        found.map(|known| (dir.log_dir.clone(), known.is_future_key)).collect::<Vec<_>>()
    };
    Some(described.results.iter().flat_map(of_dir).collect())
}

fn other(dir: &str) -> &'static str {
    DIRS.into_iter().find(|known| *known != dir).expect("there are two")
}

/// Moves a replica and returns the error code.
async fn alter(client: &mut Client, topic: &str, partition: i32, path: &str) -> Option<i16> {
    let topics = vec![AlterReplicaLogDirTopic { name: topic.to_owned(), partitions: vec![partition] }];
    let dirs = vec![AlterReplicaLogDir { path: path.to_owned(), topics }];
    let response = client.try_request(&AlterReplicaLogDirsRequest { dirs }, 2).await?;
    Some(response.results[0].partitions[0].error_code)
}

/// Produces a record and returns the error code.
async fn produce_one(client: &mut Client, topic: &str, partition: i32, value: &str) -> Option<i16> {
    let response = client.try_request(&produce(topic, partition, batch(value, None)), 9).await?;
    Some(response.responses[0].partition_responses[0].error_code)
}

/// Returns all values of a partition.
async fn values(client: &mut Client, topic: &str, partition: i32) -> Result<Vec<String>, i16> {
    let mut found = Vec::new();
    loop {
        let fetched = client.request(&fetch(topic, partition, found.len() as i64, 0), 12).await;
        let response = &fetched.responses[0].partitions[0];
        if response.error_code != 0 {
            return Err(response.error_code);
        }
        let Records::Bytes(bytes) = &response.records else { panic!("a client decodes bytes") };
        if bytes.is_empty() {
            return Ok(found);
        }
        for one in Batches::new(bytes) {
            let (_, one) = one.expect("batches are whole");
            for record in records(&Bytes::copy_from_slice(one), 1 << 20).expect("batches can be read") {
                let value = record.expect("records can be read").value.expect("each has a value");
                found.push(String::from_utf8(value.to_vec()).expect("it is text"));
            }
        }
    }
}

/// The results that the client received.
#[derive(Debug, Default)]
struct Acknowledged {
    /// The number of disk changes when the move was requested.
    move_started_at: u64,
    /// The target directory of the move.
    moving_to: Option<&'static str>,
    records: Vec<String>,
}

/// Runs a broker: produces records, moves the replica while it produces more, and continues after the move.
async fn run_broker(disk: &SimDisk, seed: u64) -> Acknowledged {
    let mut acknowledged = Acknowledged::default();
    let sockets = sockets();
    let run = async {
        let (server, mut client) = start(disk, seed, &sockets).await?;
        client.try_create_topic("t", 2).await?;
        for number in 0..5 {
            write(&mut client, &mut acknowledged, &format!("before {number}")).await?;
        }
        let from = replica_dirs(&mut client, "t", 0).await?[0].0.clone();
        acknowledged.move_started_at = disk.changes();
        if alter(&mut client, "t", 0, other(&from)).await? == 0 {
            acknowledged.moving_to = Some(other(&from));
        }
        for number in 0.. {
            write(&mut client, &mut acknowledged, &format!("meanwhile {number}")).await?;
            if replica_dirs(&mut client, "t", 0).await? == [(other(&from).to_owned(), false)] {
                break;
            }
        }
        write(&mut client, &mut acknowledged, "after").await?;
        Some(server)
    };
    let ended = tokio::time::timeout(TIMEOUT, async {
        tokio::select! { server = run => server, () = off(disk) => None }
    });
    drop(ended.await);
    acknowledged
}

/// Produces a record. Retries while the log is frozen, as producers do.
async fn write(client: &mut Client, acknowledged: &mut Acknowledged, value: &str) -> Option<()> {
    loop {
        match produce_one(client, "t", 0, value).await? {
            0 => break,
            code if code == ErrorCode::KafkaStorageError.code() => tokio::time::sleep(Duration::from_millis(1)).await,
            code => panic!("error {code}"),
        }
    }
    acknowledged.records.push(value.to_owned());
    Some(())
}

/// Waits until the power is off.
async fn off(disk: &SimDisk) {
    while !disk.is_off() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Returns the records after a power failure, when an interrupted move has finished.
async fn read_back(disk: &SimDisk, seed: u64, acknowledged: &Acknowledged) -> Vec<String> {
    let sockets = sockets();
    let (server, mut client) = start(disk, seed, &sockets).await.expect("the broker starts");
    let waited = tokio::time::timeout(TIMEOUT, async {
        loop {
            let replica_dirs = replica_dirs(&mut client, "t", 0).await.expect("the broker responds");
            let [(dir, false)] = &replica_dirs[..] else { continue };
            if acknowledged.moving_to.is_none_or(|to| to == dir) {
                break;
            }
        }
    });
    waited.await.expect("the move finishes");
    let found = values(&mut client, "t", 0).await.expect("the broker responds");
    assert_eq!(produce_one(&mut client, "t", 0, "last").await, Some(0));
    server.stop().await.expect("the broker shuts down cleanly");
    found
}

fn is_within(wanted: &[String], found: &[String]) -> bool {
    let mut found = found.iter();
    wanted.iter().all(|value| found.any(|other| other == value))
}

#[sim::test]
fn a_replica_that_moves_during_writes_loses_no_record_in_a_power_failure() {
    let whole = SimDisk::new();
    let acknowledged = in_a_process(&whole, run_broker(&whole, 0));
    assert!(
        acknowledged.moving_to.is_some() && acknowledged.records.last().is_some_and(|last| last == "after"),
        "{acknowledged:?}"
    );
    let mut marked_copies = 0;
    for cut in acknowledged.move_started_at..whole.changes() {
        let disk = SimDisk::new();
        let random = SeededRandom::new(cut);
        disk.cut_power_after(cut, random.below(9_000) as usize);
        let acknowledged = in_a_process(&disk, run_broker(&disk, cut));
        disk.lose_power(&random);
        marked_copies += disk.files("-future/").iter().filter(|file| file.ends_with("yeoul.copied")).count();
        let found = in_a_process(&disk, read_back(&disk, cut + 1_000, &acknowledged));
        assert!(is_within(&acknowledged.records, &found), "cut at {cut}: {acknowledged:?} is not within {found:?}");
    }
    assert!(marked_copies > 0, "a move marks its finished copy");
}

/// Writes one record, and stops the broker. Returns the directory of the log.
async fn write_and_stop(disk: &SimDisk, sockets: &SimulatedHost) -> String {
    let (server, mut client) = start(disk, 1, sockets).await.expect("the broker starts");
    assert_eq!(client.create_topic("t", 1).await, 0);
    assert_eq!(produce_one(&mut client, "t", 0, "first").await, Some(0));

    let assigned = tokio::time::timeout(TIMEOUT, async {
        while !has_assigned_directory(&server, "t") {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    assigned.await.expect("the controller stores the directory");

    let (dir, _) = replica_dirs(&mut client, "t", 0).await.expect("the broker responds").remove(0);
    server.stop().await.expect("the broker shuts down cleanly");
    dir
}

/// Whether the metadata names the directory of the topic's first replica.
fn has_assigned_directory(server: &Server, topic: &str) -> bool {
    let committed = server.metadata();
    let partition = committed.image.topics.by_name(topic).and_then(|topic| topic.partition(0));
    partition.is_some_and(|partition| !DirectoryId::is_reserved(partition.directories[0]))
}

/// Leaves the mark of a failed recovery, so that the broker cannot open the log.
fn mark_incomplete(disk: &SimDisk, folder: &Path) {
    disk.create_dir_all(folder).expect("the disk works");
    disk.open(&folder.join("incomplete.log.saved"), OpenMode::ReadWrite).expect("the disk works");
}

/// A crash at the end of a move leaves the original. Under its old name, it would block the move back.
/// The other log belongs to a topic that was deleted while the broker was down.
#[sim::test]
async fn damaged_logs_without_a_replica_are_set_aside() {
    let disk = SimDisk::new();
    let sockets = sockets();
    let dir = write_and_stop(&disk, &sockets).await;
    let folders = ["t-0", "deleted-0"].map(|name| Path::new(other(&dir)).join(name));
    for folder in &folders {
        mark_incomplete(&disk, folder);
    }

    let (server, mut client) = start(&disk, 2, &sockets).await.expect("the broker starts");
    assert_eq!(values(&mut client, "t", 0).await, Ok(vec!["first".to_owned()]));
    assert!(!folders.iter().any(|folder| disk.exists(folder)));
    assert_eq!(disk.files("-stray/incomplete.log.saved").len(), 2);
    server.stop().await.expect("the broker shuts down cleanly");
}

#[sim::test]
async fn no_empty_log_hides_a_damaged_log_outside_its_assigned_directory() {
    let disk = SimDisk::new();
    let sockets = sockets();
    let dir = write_and_stop(&disk, &sockets).await;
    let moved = Path::new(other(&dir)).join("t-0");
    disk.rename(&Path::new(&dir).join("t-0"), &moved).unwrap();
    mark_incomplete(&disk, &moved);

    let (server, mut client) = start(&disk, 2, &sockets).await.expect("the broker starts");
    assert_eq!(values(&mut client, "t", 0).await, Err(ErrorCode::KafkaStorageError.code()));
    assert!(disk.exists(&moved));
    server.stop().await.expect("the broker shuts down cleanly");
}

/// Apache Kafka assigns the new directory before the copy is complete.
#[sim::test]
async fn without_its_original_only_a_finished_copy_becomes_the_log() {
    let disk = SimDisk::new();
    let sockets = sockets();
    let dir = write_and_stop(&disk, &sockets).await;
    let copy = Path::new(&dir).join(format!("t-0.{:032x}-future", 7));
    disk.rename(&Path::new(&dir).join("t-0"), &copy).unwrap();

    let (server, mut client) = start(&disk, 2, &sockets).await.expect("the broker starts");
    assert_eq!(values(&mut client, "t", 0).await, Err(ErrorCode::KafkaStorageError.code()));
    server.stop().await.expect("the broker shuts down cleanly");

    disk.open(&copy.join("yeoul.copied"), OpenMode::ReadWrite).expect("the copy still exists");
    let (server, mut client) = start(&disk, 3, &sockets).await.expect("the broker starts");
    assert_eq!(values(&mut client, "t", 0).await, Ok(vec!["first".to_owned()]));
    assert!(disk.files("yeoul.copied").is_empty());
    server.stop().await.expect("the broker shuts down cleanly");
}

#[sim::test]
async fn one_directory_fails_and_the_other_stays_available() {
    let disk = SimDisk::new();
    let sockets = sockets();
    let (server, mut client) = start(&disk, 1, &sockets).await.expect("the broker starts");
    assert_eq!(client.create_topic("t", 2).await, 0);
    let mut on = [0, 0];
    for partition in 0..2 {
        assert_eq!(produce_one(&mut client, "t", partition, "first").await, Some(0));
        let replica_dirs = replica_dirs(&mut client, "t", partition).await.expect("the broker responds");
        on[DIRS.iter().position(|dir| *dir == replica_dirs[0].0).expect("the directory is in log.dirs")] = partition;
    }
    disk.fail_writes("/data/b", io::ErrorKind::Other);
    let storage_error = ErrorCode::KafkaStorageError.code();
    assert_eq!(produce_one(&mut client, "t", on[1], "lost").await, Some(storage_error));
    until_leaderless(&mut client, on[1]).await;
    assert_eq!(produce_one(&mut client, "t", on[1], "lost").await, Some(storage_error));
    assert_eq!(values(&mut client, "t", on[1]).await, Err(storage_error));
    assert_eq!(produce_one(&mut client, "t", on[0], "second").await, Some(0));
    assert_eq!(values(&mut client, "t", on[0]).await.map(|values| values.len()), Ok(2));
    let described = client.request(&DescribeLogDirsRequest { topics: None }, 5).await;
    assert_eq!(described.results.iter().map(|dir| dir.error_code).collect::<Vec<_>>(), [0, storage_error]);
    assert_eq!((described.results[1].total_bytes, described.results[1].usable_bytes), (-1, -1));
    for (partition, path, code) in
        [(on[1], "/data/a", storage_error), (on[0], "/data/b", storage_error), (on[0], "/x", 57)]
    {
        assert_eq!(alter(&mut client, "t", partition, path).await, Some(code));
    }
    assert_eq!(client.create_topic("u", 2).await, 0);
    assert_eq!(produce_one(&mut client, "u", 0, "first").await, Some(0));
    disk.heal();
    server.stop().await.expect("the other directory closes cleanly");
    let (server, mut client) = start(&disk, 2, &sockets).await.expect("the broker starts");
    assert_eq!(values(&mut client, "t", on[1]).await, Ok(vec!["first".to_owned()]));
    assert_eq!(produce_one(&mut client, "t", on[1], "second").await, Some(0));
    server.stop().await.expect("the broker shuts down cleanly");
}

/// Waits until the partition has no leader, and checks the metadata that clients receive.
async fn until_leaderless(client: &mut Client, partition: i32) {
    let requested = tokio::time::timeout(TIMEOUT, async {
        loop {
            let metadata = client.request(&MetadataRequest { topics: None, ..Default::default() }, 12).await;
            let topic =
                metadata.topics.iter().find(|topic| topic.name.as_deref() == Some("t")).expect("the topic exists");
            let known =
                topic.partitions.iter().find(|known| known.partition_index == partition).expect("the partition exists");
            if known.leader_id == -1 {
                assert_eq!(known.error_code, ErrorCode::LeaderNotAvailable.code());
                assert_eq!((&known.offline_replicas[..], &known.isr_nodes[..]), (&[1][..], &[][..]));
                break;
            }
        }
    });
    requested.await.expect("the controller removes the leader");
}

#[sim::test]
async fn the_broker_stops_without_the_directory_of_the_metadata_log() {
    let disk = SimDisk::new();
    let sockets = sockets();
    let (server, mut client) = start(&disk, 1, &sockets).await.expect("the broker starts");
    assert_eq!(client.create_topic("t", 2).await, 0);
    disk.fail_writes("/data/a", io::ErrorKind::Other);
    assert_ne!(client.create_topic("u", 1).await, 0);
    let reason = tokio::time::timeout(TIMEOUT, server.failed()).await.expect("the failure is reported");
    assert!(reason.contains("/data/a") && reason.contains("start the broker again"), "{reason}");
    server.stop().await.expect("the other directory closes cleanly");
}

#[sim::test]
async fn a_topic_created_on_a_full_disk_becomes_available_when_space_is_free() {
    let disk = SimDisk::new();
    let sockets = sockets();
    let (server, mut client) = start(&disk, 1, &sockets).await.expect("the broker starts");
    disk.fail_writes("partition.metadata", io::ErrorKind::StorageFull);
    assert_eq!(client.create_topic("t", 1).await, 0);
    let code = ErrorCode::KafkaStorageError.code();
    assert_eq!(produce_one(&mut client, "t", 0, "first").await, Some(code));
    disk.heal();
    let written = tokio::time::timeout(TIMEOUT, async {
        while produce_one(&mut client, "t", 0, "first").await != Some(0) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    written.await.expect("the broker retries the log");
    server.stop().await.expect("the broker shuts down cleanly");
}
