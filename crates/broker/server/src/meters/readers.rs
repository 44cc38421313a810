//! Counts for each reader where the bytes came from that it was sent, and how long it waited for quotas.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use diagnostics::{Client, FetchDelay};
use host::threads::{Mutex, RwLock};
use host::{Clock, HashMap};
use meter::Window;
use quota::Quota;
use storage::TopicIdPartition;

use super::PartitionMeter;

/// The limit for readers that are counted separately. Further readers share one entry.
const READERS_MAX: usize = 1_000;
/// The limit for partitions that are counted separately, over all readers.
/// Reads of further partitions count only for their reader.
const PARTITIONS_MAX: usize = 4_000;
/// The interval between searches for partitions that are no longer read.
const LOOK_PAUSE_SECONDS: u64 = 10;
/// The delays of a new reader count as a part of this period, so that a single slow fetch has little weight.
const DELAY_PERIOD_SECONDS_MIN: u64 = 10;
/// A reading omits readers with longer client ids, because clients choose them.
const DELAYED_ID_BYTES_MAX: usize = 512;

/// Bytes by source, in the last minute and in total.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    tail: Window,
    /// Responses with records.
    responses: Window,
    /// Boxed, because most partitions are read only from their tails.
    files: OnceLock<Box<FileSources>>,
}

#[derive(Debug, Default)]
struct FileSources {
    page_cache: Window,
    disk: Window,
    /// Microseconds that reads waited for the disk.
    disk_wait: Window,
}

/// The values of [`Sources`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub(crate) struct SourcesReading {
    pub(crate) tail_bytes: u64,
    pub(crate) page_cache_bytes: u64,
    pub(crate) disk_bytes: u64,
    pub(crate) disk_wait_us: u64,
    pub(crate) responses: u64,
}

impl Sources {
    /// Counts a response with this many bytes from memory.
    pub(crate) fn add_response(&self, tail_bytes: usize, now_seconds: u64) {
        self.responses.add(1, now_seconds);
        if tail_bytes > 0 {
            self.tail.add(tail_bytes as u64, now_seconds);
        }
    }

    /// Returns the counts of the last minute.
    pub(crate) fn recent(&self, now_seconds: u64) -> SourcesReading {
        self.read(|window| window.recent(now_seconds))
    }

    /// Returns the total counts.
    pub(crate) fn total(&self) -> SourcesReading {
        self.read(Window::total)
    }

    fn read(&self, of: impl Fn(&Window) -> u64) -> SourcesReading {
        let files = self.files.get();
        SourcesReading {
            tail_bytes: of(&self.tail),
            page_cache_bytes: files.map_or(0, |files| of(&files.page_cache)),
            disk_bytes: files.map_or(0, |files| of(&files.disk)),
            disk_wait_us: files.map_or(0, |files| of(&files.disk_wait)),
            responses: of(&self.responses),
        }
    }
}

impl SourcesReading {
    /// Adds other counts to these.
    pub(crate) fn add(&mut self, other: &SourcesReading) {
        self.tail_bytes += other.tail_bytes;
        self.page_cache_bytes += other.page_cache_bytes;
        self.disk_bytes += other.disk_bytes;
        self.disk_wait_us += other.disk_wait_us;
        self.responses += other.responses;
    }
}

/// A reader: all clients with the same client id and address.
#[derive(Debug)]
pub(crate) struct Reader {
    /// Empty if the client sends no id.
    pub(crate) client_id: Arc<str>,
    /// None for the entry that further readers share.
    pub(crate) address: Option<IpAddr>,
    pub(crate) sources: Sources,
    /// The time of the first fetch, in seconds.
    since_seconds: u64,
    /// The throttle times in milliseconds, and the quota that caused the last of them.
    throttled: Mutex<Option<Box<(Window, Quota)>>>,
    partitions: RwLock<HashMap<TopicIdPartition, Arc<Sources>>>,
    /// Shared by all readers.
    partition_count: Arc<AtomicUsize>,
}

impl Reader {
    fn new((client_id, address): ReaderKey, now_seconds: u64, partition_count: &Arc<AtomicUsize>) -> Reader {
        Reader {
            client_id,
            address,
            sources: Sources::default(),
            since_seconds: now_seconds,
            throttled: Mutex::default(),
            partitions: RwLock::default(),
            partition_count: Arc::clone(partition_count),
        }
    }

    /// Counts the throttle time of a fetch.
    pub(crate) fn note_throttle(&self, time: Duration, quota: Quota, now_seconds: u64) {
        let mut throttled = self.throttled.lock();
        let times = throttled.take().map(|earlier| earlier.0).unwrap_or_default();
        times.add(u64::try_from(time.as_millis()).unwrap_or(0), now_seconds);
        *throttled = Some(Box::new((times, quota)));
    }

    /// Returns `None` if no fetch of the last minute had to wait.
    fn delay(&self, now_seconds: u64) -> Option<FetchDelay> {
        if self.client_id.len() > DELAYED_ID_BYTES_MAX {
            return None;
        }
        let host = self.address?;

        let throttled = self.throttled.lock();
        let throttled_ms = throttled.as_deref().map_or(0, |(times, _)| times.recent(now_seconds));
        let disk_ms = self.sources.recent(now_seconds).disk_wait_us / 1_000;
        let period_seconds = now_seconds.saturating_sub(self.since_seconds).min(Window::covered_seconds(now_seconds));
        let quota = throttled.as_deref().map(|(_, Quota { owner, limit })| diagnostics::Quota {
            key: owner.kind.key().to_owned(),
            limit: limit.ceil() as u64,
            user: owner.user.as_deref().map(str::to_owned),
            client_id: owner.client_id.as_deref().map(str::to_owned),
        });
        (throttled_ms > 0 || disk_ms > 0).then(|| FetchDelay {
            client: Client { client_id: self.client_id.to_string(), host: coordinator::client_host(host).split_off(1) },
            period_ms: period_seconds.max(DELAY_PERIOD_SECONDS_MIN) * 1_000,
            throttled_ms,
            disk_ms,
            quota,
        })
    }

    /// Returns the counts for a partition. None if too many partitions are counted separately.
    fn of(&self, partition: &TopicIdPartition) -> Option<Arc<Sources>> {
        if let Some(known) = self.partitions.read().get(partition) {
            return Some(Arc::clone(known));
        }
        if self.partition_count.load(Ordering::Relaxed) >= PARTITIONS_MAX {
            return None;
        }
        let mut partitions = self.partitions.write();
        let made = || {
            self.partition_count.fetch_add(1, Ordering::Relaxed);
            Arc::default()
        };
        Some(Arc::clone(partitions.entry(partition.clone()).or_insert_with(made)))
    }

    fn forget_idle_partitions(&self, now_seconds: u64) {
        let mut partitions = self.partitions.write();
        let before = partitions.len();
        partitions.retain(|_, sources| sources.responses.recent(now_seconds) > 0);
        self.partition_count.fetch_sub(before - partitions.len(), Ordering::Relaxed);
    }

    /// Returns the counts by partition, in no particular order.
    fn read_partitions(&self, now_seconds: u64) -> Vec<PartitionReading> {
        let reading = |(partition, sources): (&TopicIdPartition, &Arc<Sources>)| PartitionReading {
            partition: partition.clone(),
            recent: sources.recent(now_seconds),
            total: sources.total(),
        };
        self.partitions.read().iter().map(reading).collect()
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.partition_count.fetch_sub(self.partitions.get_mut().len(), Ordering::Relaxed);
    }
}

/// The counts of a reader.
pub(crate) struct ReaderReading {
    pub(crate) reader: Arc<Reader>,
    pub(crate) recent: SourcesReading,
    pub(crate) total: SourcesReading,
    pub(crate) partitions: Vec<PartitionReading>,
}

/// The counts of a reader for one partition.
pub(crate) struct PartitionReading {
    pub(crate) partition: TopicIdPartition,
    pub(crate) recent: SourcesReading,
    pub(crate) total: SourcesReading,
}

/// The client id, and the address. The address is none for the entry that further readers share.
type ReaderKey = (Arc<str>, Option<IpAddr>);

/// The readers that fetched records in the last minute, and some older ones.
#[derive(Default)]
pub(crate) struct Readers {
    by_key: RwLock<HashMap<ReaderKey, Arc<Reader>>>,
    /// Shared by all readers.
    partition_count: Arc<AtomicUsize>,
    /// The time of the last search for idle partitions, in seconds.
    looked_at: AtomicU64,
    /// The time of the last search for idle readers, in seconds.
    pruned_at: AtomicU64,
}

impl Readers {
    /// Returns the reader with this client id and address.
    pub(crate) fn of(&self, client_id: &Arc<str>, address: IpAddr, now_seconds: u64) -> Arc<Reader> {
        let key = (Arc::clone(client_id), Some(address));
        let readers = self.by_key.read();
        if let Some(known) = readers.get(&key) {
            return Arc::clone(known);
        }

        // A surplus reader comes here with each fetch, so only one in each second searches for idle readers.
        let shared_key = (Arc::default(), None);
        let is_full = readers.len() >= READERS_MAX;
        let must_prune = is_full && self.pruned_at.fetch_max(now_seconds, Ordering::Relaxed) < now_seconds;
        if is_full
            && !must_prune
            && let Some(shared) = readers.get(&shared_key)
        {
            return Arc::clone(shared);
        }
        drop(readers);

        let mut readers = self.by_key.write();
        if must_prune {
            readers.retain(|_, reader| reader.sources.responses.recent(now_seconds) > 0);
        }
        let key = if readers.len() >= READERS_MAX { shared_key } else { key };
        let made = || Arc::new(Reader::new(key.clone(), now_seconds, &self.partition_count));
        Arc::clone(readers.entry(key.clone()).or_insert_with(made))
    }

    /// Returns the counts of a reader for a partition. None if too many partitions are counted separately.
    pub(crate) fn of_partition(
        &self,
        reader: &Reader,
        partition: &TopicIdPartition,
        now_seconds: u64,
    ) -> Option<Arc<Sources>> {
        let found = reader.of(partition);
        if found.is_some() || !self.is_time_to_look(now_seconds) {
            return found;
        }
        for reader in self.by_key.read().values() {
            reader.forget_idle_partitions(now_seconds);
        }
        reader.of(partition)
    }

    fn is_time_to_look(&self, now_seconds: u64) -> bool {
        let looked_at = self.looked_at.load(Ordering::Relaxed);
        let is_time = now_seconds.saturating_sub(looked_at) >= LOOK_PAUSE_SECONDS;
        is_time && self.looked_at.compare_exchange(looked_at, now_seconds, Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }

    /// Returns the readers whose recent fetches have waited for a quota or for the disk, ordered by client.
    pub(crate) fn delays(&self, now_seconds: u64) -> Vec<FetchDelay> {
        let mut delays: Vec<_> = self.by_key.read().values().filter_map(|reader| reader.delay(now_seconds)).collect();
        delays.sort_unstable_by(|a, b| a.client.cmp(&b.client));
        delays
    }

    /// Returns all known readers, in no particular order.
    pub(crate) fn read(&self, now_seconds: u64) -> Vec<ReaderReading> {
        let readers = self.by_key.read();
        let reading = |reader: &Arc<Reader>| ReaderReading {
            recent: reader.sources.recent(now_seconds),
            total: reader.sources.total(),
            partitions: reader.read_partitions(now_seconds),
            reader: Arc::clone(reader),
        };
        readers.values().map(reading).collect()
    }
}

/// Counts the source of a file slice for its partition, for its reader, and for both together.
pub(crate) struct SliceReads {
    pub(crate) partition: Arc<PartitionMeter>,
    pub(crate) reader: Arc<Reader>,
    pub(crate) of_both: Option<Arc<Sources>>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl SliceReads {
    fn all(&self) -> impl Iterator<Item = &FileSources> {
        let all = [self.partition.reads(), &self.reader.sources].into_iter().chain(self.of_both.as_deref());
        all.map(|sources| &**sources.files.get_or_init(Box::default))
    }

    fn now_seconds(&self) -> u64 {
        self.clock.monotonic().as_secs()
    }
}

impl SliceReads {
    /// Counts bytes that were in the page cache.
    pub(crate) fn was_in_page_cache(&self, bytes: usize) {
        let now = self.now_seconds();
        for sources in self.all() {
            sources.page_cache.add(bytes as u64, now);
        }
    }

    /// Counts bytes that were read from disk, and the time that it took.
    pub(crate) fn was_on_disk(&self, bytes: usize, waited: Duration) {
        let now = self.now_seconds();
        let micros = u64::try_from(waited.as_micros()).unwrap_or(u64::MAX);
        for sources in self.all() {
            sources.disk.add(bytes as u64, now);
            sources.disk_wait.add(micros, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(number: i32) -> TopicIdPartition {
        TopicIdPartition::new("t", protocol::Uuid([1; 16]), number)
    }

    fn address(number: u32) -> IpAddr {
        IpAddr::from(number.to_be_bytes())
    }

    #[test]
    fn the_number_of_readers_is_limited_and_idle_ones_are_evicted() {
        let readers = Readers::default();
        let id: Arc<str> = "app".into();
        for number in 0..READERS_MAX as u32 {
            readers.of(&id, address(number), 5).sources.add_response(1, 5);
        }
        let late = readers.of(&id, address(1_000_000), 5);
        assert_eq!(late.address, None);
        assert_eq!(readers.read(5).len(), READERS_MAX + 1);
        let after_a_while = readers.of(&id, address(1_000_000), 500);
        assert_eq!(after_a_while.address, Some(address(1_000_000)));
        assert_eq!(readers.read(500).len(), 1);
    }

    #[test]
    fn bytes_sent_to_a_reader_are_counted_by_source() {
        let clock = Arc::new(host::sim::ManualClock::new(0));
        let reader = Readers::default().of(&"app".into(), address(1), 0);
        let of_both = reader.of(&partition(0));
        let reads = SliceReads { partition: Arc::default(), reader, of_both, clock };
        reads.was_in_page_cache(10);
        reads.was_on_disk(100, Duration::from_millis(2));
        reads.reader.sources.add_response(1, 0);
        let expected =
            SourcesReading { tail_bytes: 1, page_cache_bytes: 10, disk_bytes: 100, disk_wait_us: 2_000, responses: 1 };
        assert_eq!(reads.reader.sources.recent(0), expected);
        let from_the_file = SourcesReading { tail_bytes: 0, responses: 0, ..expected };
        assert_eq!(reads.partition.reads().total(), from_the_file);
        let [of_both] = &reads.reader.read_partitions(0)[..] else { panic!("the reader has read one partition") };
        assert_eq!((&of_both.partition, of_both.total), (&partition(0), from_the_file));
    }

    #[test]
    fn the_number_of_partitions_is_limited_and_idle_ones_are_evicted() {
        let readers = Readers::default();
        let read = |number: u32, of: i32, now: u64| {
            let reader = readers.of(&"app".into(), address(number), now);
            let found = readers.of_partition(&reader, &partition(of), now);
            found.map(|sources| sources.add_response(1, now)).is_some()
        };
        assert!((0..PARTITIONS_MAX).all(|at| read((at % 3) as u32, at as i32, 50)));
        assert!(!read(4, 7, 55));
        assert!(read(1, 4, 100), "a known partition is still counted");
        assert!(read(4, 7, 500));
        assert_eq!(readers.partition_count.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn surplus_readers_search_for_idle_ones_once_in_a_second() {
        let readers = Readers::default();
        let of = |number: usize, now| readers.of(&"app".into(), address(number as u32), now);
        for number in 0..=READERS_MAX {
            of(number, 5).sources.add_response(1, 5);
        }

        readers.pruned_at.store(500, Ordering::Relaxed);
        assert_eq!(of(READERS_MAX, 500).address, None);
        assert!(of(READERS_MAX, 501).address.is_some());
    }
}
