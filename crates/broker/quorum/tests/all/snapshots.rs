//! Tests metadata snapshots, and starts from snapshots and from Apache Kafka's files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use host::sim::{ScheduleClock, SimDisk};
use host::{Host, OpenMode};
use metadata::Image;
use protocol::messages::{ErasureRecord, FeatureLevelRecord, MetadataRecord};
use quorum::{QuorumError, QuorumSettings};
use storage::files::{names, snapshot, store_whole};

use crate::support::{DIR, Node, batches, fresh, has_topic, host, start, start_with};

const METADATA: &str = "/data/__cluster_metadata-0";

/// The existing snapshots, the oldest first.
fn snapshots(host: &Host) -> Vec<(i64, i32)> {
    let entries = host.disk.list(Path::new(METADATA)).expect("a working disk");
    let mut ids: Vec<_> = entries.iter().filter_map(|entry| names::snapshot_in(&entry.name)).collect();
    ids.sort_unstable();
    ids
}

fn often(settings: QuorumSettings) -> QuorumSettings {
    QuorumSettings { snapshot_bytes: 1, ..settings }
}

async fn start_often(host: &Host) -> Node {
    start_with(host.clone(), Path::new(DIR), often).await.expect("a working disk")
}

/// Makes changes until a new snapshot exists, and returns its end offset and epoch.
async fn until_snapshot(host: &Host, node: &Node, prefix: &str) -> (i64, i32) {
    let before = snapshots(host).last().copied();
    for n in 0.. {
        let newest = snapshots(host).last().copied();
        if newest > before {
            return newest.expect("a snapshot");
        }
        node.create_topic(&format!("{prefix}-{n}")).await.expect("a working disk");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    unreachable!("a snapshot arrives")
}

#[sim::test]
async fn a_start_reads_the_newest_valid_snapshot_and_the_log_after_it() {
    let host = host(&SimDisk::new(), 1);
    fresh(&host).await.stop().await;
    let mut expected = Vec::new();
    for round in 0..4 {
        let node = start_often(&host).await;
        let (end_offset, epoch) = until_snapshot(&host, &node, &format!("topic-{round}")).await;
        assert!(end_offset <= node.quorum.log_end_offset() && epoch == node.quorum.leader_epoch());
        let image = node.quorum.image();
        node.stop().await;
        let node = start(host.clone()).await.expect("a working disk");
        assert_eq!(node.quorum.image().image, image.image);
        expected.push(image);
        node.stop().await;
    }
    // The newest snapshot is damaged: the one before suffices, because the log still contains the records after it.
    let (end_offset, epoch) = *snapshots(&host).last().expect("a snapshot");
    let path = Path::new(METADATA).join(names::of_snapshot(end_offset, epoch));
    host.disk.open(&path, OpenMode::ReadWrite).expect("a working disk").set_len(100).expect("a working disk");
    let node = start(host.clone()).await.expect("a working disk");
    assert_eq!(node.quorum.image().image, expected.last().expect("four images").image);
    assert!(!host.disk.exists(&path), "the damaged snapshot is of no use");
    node.stop().await;
}

#[sim::test]
async fn a_snapshot_contains_the_records_of_the_image() {
    let host = host(&SimDisk::new(), 1);
    fresh(&host).await.stop().await;
    let node = start_often(&host).await;
    let (end_offset, epoch) = until_snapshot(&host, &node, "topic").await;
    let mut images = node.received.loaded.lock().expect("no panic").clone();
    images.extend(node.received.committed.lock().expect("no panic").iter().map(|(image, _)| image.clone()));
    let image = images.iter().find(|image| image.offset == end_offset).expect("an image with this end offset");
    let path = Path::new(METADATA).join(names::of_snapshot(end_offset, epoch));
    let written = snapshot::load(&*host.disk, &path).expect("a working disk").expect("a snapshot");
    assert_eq!((written.kraft_version, written.voters), (0, None));
    let records: Vec<_> =
        written.values.iter().map(|value| protocol::metadata_record::decode(value).expect("a record")).collect();
    assert_eq!(records, image.image.to_records());
    node.stop().await;
}

#[sim::test]
async fn the_only_voter_writes_a_snapshot_within_a_minute_keeps_two_and_is_then_idle() {
    let disk = SimDisk::new();
    let host = Host { clock: Arc::new(ScheduleClock { started_ms: 1_700_000_000_000 }), ..host(&disk, 1) };
    let node = fresh(&host).await;
    let mut ends = Vec::new();
    for n in 0..4 {
        ends.push((node.create_topic(&format!("topic-{n}")).await.expect("a working disk").offset, 1));
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(snapshots(&host), ends[ends.len().saturating_sub(2)..]);
    }
    assert_eq!(node.quorum.log().local_log_start_offset(), 0, "the history of changes stays");
    let writes = disk.hold_writes(".checkpoint");
    tokio::time::sleep(Duration::from_secs(120)).await;
    assert!(!writes.is_reached());
    drop(writes);
    node.stop().await;
}

#[sim::test]
async fn a_downgrade_of_a_feature_causes_a_snapshot() {
    let host = host(&SimDisk::new(), 1);
    let node = fresh(&host).await;
    for feature_level in [2, 1] {
        assert_eq!(snapshots(&host), []);
        let record = FeatureLevelRecord { name: "share.version".to_owned(), feature_level };
        node.quorum.change(|_, _| (vec![record.into()], ())).await.expect("a working disk");
    }
    let written = async {
        while snapshots(&host).is_empty() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), written).await.expect("a snapshot");
    node.stop().await;
}

#[sim::test]
async fn a_snapshot_replaces_the_log_before_erasures_count_as_disabled() {
    let host = host(&SimDisk::new(), 1);
    let mut node = fresh(&host).await;
    let level = |feature_level| FeatureLevelRecord { name: metadata::ERASURE_VERSION.to_owned(), feature_level }.into();
    for _ in 0..2 {
        // A node that catches up applies both levels at once.
        let records = vec![level(1), ErasureRecord::default().into(), level(0)];
        let end = node.quorum.change(|_, _| (records, ())).await.expect("a working disk").offset;
        assert_eq!(snapshots(&host), [(end, node.quorum.leader_epoch())]);
        node.stop().await;
        node = start(host.clone()).await.expect("a working disk");
        let (log_start, records) = node.quorum.oldest_state().expect("a working disk");
        assert_eq!(log_start, end);
        assert!(!format!("{records:?}").to_lowercase().contains("erasure"));
    }
    node.stop().await;
}

#[sim::test]
async fn old_snapshots_expire_and_the_log_starts_at_the_end_of_the_oldest_remaining_one() {
    let host = host(&SimDisk::new(), 1);
    fresh(&host).await.stop().await;
    let greedy = |settings| QuorumSettings { retention_bytes: 1, ..often(settings) };
    for round in 0..3 {
        let node = start_with(host.clone(), Path::new(DIR), greedy).await.expect("a working disk");
        until_snapshot(&host, &node, &format!("topic-{round}")).await;
        node.stop().await;
    }
    let left = snapshots(&host);
    assert_eq!(left.len(), 2);
    let node = start(host.clone()).await.expect("a working disk");
    assert_eq!(node.quorum.log().local_log_start_offset(), left[0].0);
    assert!((0..3).all(|round| has_topic(&node.quorum.image().image, &format!("topic-{round}-0"))));
    node.stop().await;
    for (offset, epoch) in snapshots(&host) {
        host.disk.remove_file(&Path::new(METADATA).join(names::of_snapshot(offset, epoch))).expect("a working disk");
    }
    let refused = start(host).await;
    assert!(matches!(refused, Err(QuorumError::Gap { snapshot: 0, .. })));
}

#[sim::test]
async fn a_snapshot_that_cannot_be_written_does_not_stop_the_quorum() {
    let disk = SimDisk::new();
    let host = host(&disk, 1);
    fresh(&host).await.stop().await;
    let before = snapshots(&host);
    disk.fail_writes(".checkpoint", std::io::ErrorKind::StorageFull);
    let node = start_often(&host).await;
    for n in 0..20 {
        node.create_topic(&format!("topic-{n}")).await.expect("free space in the journal");
    }
    assert_eq!(snapshots(&host), before);
    disk.heal();
    until_snapshot(&host, &node, "later").await;
    node.stop().await;
    assert!(disk.files(".checkpoint.part").is_empty(), "a failed attempt keeps no space");
}

#[sim::test]
async fn unfinished_snapshots_are_removed_at_startup() {
    let host = host(&SimDisk::new(), 1);
    fresh(&host).await.stop().await;
    let part = PathBuf::from(METADATA).join("00000000000000000007-0000000001.checkpoint.part");
    let other = PathBuf::from(METADATA).join("notes.part");
    store_whole(&*host.disk, &part, b"half").expect("a working disk");
    store_whole(&*host.disk, &other, b"mine").expect("a working disk");
    start(host.clone()).await.expect("a working disk").stop().await;
    assert_eq!((host.disk.exists(&part), host.disk.exists(&other)), (false, true));
}

/// Writes a file of Kafka's directory.
fn put(host: &Host, name: &str, content: &[u8]) {
    store_whole(&*host.disk, &Path::new(DIR).join(name), content).expect("a working disk");
}

macro_rules! kafkas {
    ($name:literal) => {
        ($name, include_bytes!(concat!("../../../storage/tests/fixtures/formatted/", $name)).as_slice())
    };
}

/// A directory that Kafka wrote, with or without the snapshot at the end of its log.
fn kafkas_directory(with_snapshot: bool) -> Host {
    let host = host(&SimDisk::new(), 1);
    host.disk.create_dir_all(Path::new(METADATA)).expect("a working disk");
    let mut files = vec![
        kafkas!("meta.properties"),
        kafkas!("bootstrap.checkpoint"),
        kafkas!("__cluster_metadata-0/quorum-state"),
        kafkas!("__cluster_metadata-0/00000000000000000000.log"),
        kafkas!("__cluster_metadata-0/00000000000000000000.index"),
        kafkas!("__cluster_metadata-0/00000000000000000000.timeindex"),
        kafkas!("__cluster_metadata-0/00000000000000000026.snapshot"),
        kafkas!("__cluster_metadata-0/00000000000000000000-0000000000.checkpoint"),
    ];
    if with_snapshot {
        files.push(kafkas!("__cluster_metadata-0/00000000000000000026-0000000001.checkpoint"));
    }
    for (name, content) in files.iter() {
        put(&host, name, content);
    }
    host
}

#[sim::test]
async fn the_log_and_the_snapshot_of_a_kafka_directory_contain_the_same_metadata() {
    let mut images = Vec::new();
    for with_snapshot in [false, true] {
        let host = kafkas_directory(with_snapshot);
        let node =
            start_with(host.clone(), Path::new(DIR), |settings| QuorumSettings { voters: Vec::new(), ..settings });
        let node = node.await.expect("files of Apache Kafka");
        let image = node.quorum.image();
        assert_eq!((image.offset, image.epoch, node.quorum.leader_epoch()), (27, 2, 2));
        assert_eq!(image.image.features.level("metadata.version"), 30);
        assert!(image.image.cluster.broker(1).is_some_and(|broker| broker.fenced));
        assert!(image.image.cluster.controller(1).is_some());
        let last = batches(node.quorum.log()).pop().expect("a batch").0;
        assert!(last.is_control() && last.records_count == 1, "the voters are in the log already");
        node.create_topic("new-topic").await.expect("a working disk");
        images.push(node.quorum.image());
        node.stop().await;
        let node = start_with(host, Path::new(DIR), |settings| settings).await.expect("a valid directory");
        assert!(has_topic(&node.quorum.image().image, "new-topic"));
        node.stop().await;
    }
    assert_eq!(in_order(&images[0].image), in_order(&images[1].image));
}

/// The records of an image with sorted node features: Kafka writes them in the order of its hash tables.
fn in_order(image: &Image) -> Vec<MetadataRecord> {
    let mut records = image.to_records();
    for record in &mut records {
        match record {
            MetadataRecord::RegisterBroker(broker) => broker.features.sort_by(|a, b| a.name.cmp(&b.name)),
            MetadataRecord::RegisterController(node) => node.features.sort_by(|a, b| a.name.cmp(&b.name)),
            _ => {}
        }
    }
    records
}
