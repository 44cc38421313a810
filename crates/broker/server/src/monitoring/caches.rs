//! The location of each partition's bytes (memory tail, page cache, disk), and the sources of each reader's bytes.

use std::path::PathBuf;
use std::sync::Arc;

use coordinator::{Reply, Request, client_host};
use host::HashMap;
use meter::WINDOW_SECONDS;
use serde::Serialize;
use storage::files::names;

use crate::Broker;
use crate::meters::{PartitionReading, SourcesReading};
use crate::monitoring::metrics::groups_of;
use crate::partitions::Partition;

/// The limit for segment files that one view looks up in the page cache. Further partitions get no page cache numbers.
const FILES_MAX: usize = 20_000;

/// The response of `/cache`, and the report for `yeoul cache`.
#[derive(Debug, Serialize)]
pub(crate) struct CacheView {
    /// The minimum period that the `recent` values cover.
    window_seconds: u64,
    partitions: Vec<PartitionView>,
    readers: Vec<ReaderView>,
}

/// The location of a partition's bytes, and the sources of the bytes that its readers received.
#[derive(Debug, Serialize)]
struct PartitionView {
    topic: Arc<str>,
    partition: i32,
    log_dir: PathBuf,
    /// The size of all batches.
    bytes: u64,
    /// The part of `bytes` in the memory tail.
    tail_bytes: u64,
    /// The part of `bytes` that is not in a segment file yet, only in the journal and the tail.
    unwritten_bytes: u64,
    /// The size of the segment files.
    segment_bytes: u64,
    /// The part of the segment files in the page cache. None if the system does not report it.
    page_cache_bytes: Option<u64>,
    /// The minimum number of bytes that are neither in the tail nor in the page cache.
    disk_only_bytes: Option<u64>,
    recent: SourcesReading,
    total: SourcesReading,
}

/// A reader, its consumer groups, and the sources of the bytes that it received.
#[derive(Debug, Serialize)]
struct ReaderView {
    client_id: Arc<str>,
    /// None for the entry that further readers share.
    address: Option<String>,
    groups: Vec<String>,
    recent: SourcesReading,
    total: SourcesReading,
    /// The same for each partition, unless there are too many partitions.
    partitions: Vec<ReadPartitionView>,
}

/// The sources of the bytes that a reader received from a partition.
#[derive(Debug, Serialize)]
struct ReadPartitionView {
    topic: Arc<str>,
    partition: i32,
    recent: SourcesReading,
    total: SourcesReading,
}

impl From<PartitionReading> for ReadPartitionView {
    fn from(reading: PartitionReading) -> ReadPartitionView {
        let PartitionReading { partition, recent, total } = reading;
        ReadPartitionView { topic: partition.topic, partition: partition.partition, recent, total }
    }
}

/// Collects the view. Waits until the system reports the contents of its page cache.
pub(crate) async fn view(broker: &Arc<Broker>) -> CacheView {
    // One scan at a time, because each one checks every segment file.
    // The thread keeps the turn, because it continues if the client leaves.
    let turn = Arc::clone(&broker.monitoring.cache_scan).lock_owned().await;
    let readers = readers(broker).await;
    let shared = Arc::clone(broker);
    let views = tasks::spawn_blocking(move || (partitions(&shared), turn).0).await;
    CacheView { window_seconds: WINDOW_SECONDS, partitions: views.unwrap_or_default(), readers }
}

fn partitions(broker: &Broker) -> Vec<PartitionView> {
    let mut all = broker.partitions.served.all();
    all.retain(|partition| partition.leads || partition.log.has_consumers());
    all.sort_by_cached_key(|partition| (Arc::clone(&partition.log.id().topic), partition.log.id().partition));

    let segments: Vec<Vec<(i64, u64)>> = all.iter().map(|partition| partition.log.segments().sizes()).collect();
    let mut files = Vec::new();
    let mut ranges = Vec::with_capacity(all.len());
    for (partition, segments) in all.iter().zip(&segments) {
        let begin = files.len();
        let log_file =
            |(base_offset, _): &(i64, u64)| partition.log.dir().join(names::of_offset(*base_offset, names::LOG));
        if begin + segments.len() <= FILES_MAX {
            files.extend(segments.iter().map(log_file));
            ranges.push(Some(begin..files.len()));
        } else {
            ranges.push(None);
        }
    }

    let resident = broker.node.host.disk.resident_bytes(&files);
    let now = broker.node.host.clock.monotonic().as_secs();
    let views = all.iter().zip(segments).zip(ranges).map(|((partition, segments), range)| {
        let page_cache_bytes = range.and_then(|range| resident.get(range)?.iter().copied().sum());
        let segment_bytes = segments.iter().map(|(_, bytes)| bytes).sum();
        partition_view(partition, segment_bytes, page_cache_bytes, now)
    });
    views.collect()
}

fn partition_view(
    partition: &Partition,
    segment_bytes: u64,
    page_cache_bytes: Option<u64>,
    now_seconds: u64,
) -> PartitionView {
    let log = &partition.log;
    let reads = partition.meter.reads_so_far();
    let tail = log.tail_bytes();
    let tail_bytes = tail.total as u64;
    let unwritten_bytes = tail.unwritten as u64;
    let in_both = tail_bytes.saturating_sub(unwritten_bytes);
    // The kernel counts whole pages, and the reserved space after the last batch.
    let page_cache_bytes = page_cache_bytes.map(|cached| cached.min(segment_bytes));

    PartitionView {
        topic: Arc::clone(&log.id().topic),
        partition: log.id().partition,
        log_dir: partition.log_dir.path().to_owned(),
        bytes: segment_bytes + unwritten_bytes,
        tail_bytes,
        unwritten_bytes,
        segment_bytes,
        page_cache_bytes,
        disk_only_bytes: page_cache_bytes.map(|cached| segment_bytes.saturating_sub(cached + in_both)),
        recent: reads.map(|reads| reads.recent(now_seconds)).unwrap_or_default(),
        total: reads.map(|reads| reads.total()).unwrap_or_default(),
    }
}

/// The consumer groups by client id and address of their members.
type Memberships = HashMap<(String, String), Vec<String>>;

async fn readers(broker: &Broker) -> Vec<ReaderView> {
    let memberships = memberships(broker).await;
    let now = broker.node.host.clock.monotonic().as_secs();
    let mut readers: Vec<ReaderView> = broker
        .meters
        .readers
        .read(now)
        .into_iter()
        .map(|reading| {
            let address = reading.reader.address.map(|address| address.to_string());
            let member =
                (reading.reader.client_id.to_string(), reading.reader.address.map(client_host).unwrap_or_default());
            ReaderView {
                client_id: Arc::clone(&reading.reader.client_id),
                address,
                groups: memberships.get(&member).cloned().unwrap_or_default(),
                recent: reading.recent,
                total: reading.total,
                partitions: read_partitions(reading.partitions),
            }
        })
        .collect();

    readers.sort_by(|a, b| (&a.client_id, &a.address).cmp(&(&b.client_id, &b.address)));
    readers
}

fn read_partitions(readings: Vec<PartitionReading>) -> Vec<ReadPartitionView> {
    let mut partitions: Vec<ReadPartitionView> = readings.into_iter().map(ReadPartitionView::from).collect();
    partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    partitions
}

async fn memberships(broker: &Broker) -> Memberships {
    let mut memberships = Memberships::default();
    for group in groups_of(broker).await {
        let request = Request::DescribeGroup { version: 5, group_id: group.id.clone() };
        let Ok(Reply::DescribeGroup(described)) = broker.coordinators.groups.request(request).await else { continue };
        for member in described.members {
            let groups = memberships.entry((member.client_id, member.client_host)).or_default();
            if groups.last() != Some(&group.id) {
                groups.push(group.id.clone());
            }
        }
    }
    memberships
}
