//! Reads of old data slow down in favor of the journal, but always finish.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::File;
use host::sim::{Hold, ManualClock, SimDisk};
use storage::{Log, LogConfig, LogDir, LogDirOptions, Pages, ReadLimit, ReadRequest, Scan, SliceData};

use crate::support::*;

const JOURNAL: &str = "yeoul.journal";
const OLD_BATCHES: u64 = 12;
const OLD_BATCH_BYTES: usize = 50_000;

/// A log directory with a log whose data is only in a file, and another log for new records.
struct TestDirectory {
    disk: SimDisk,
    clock: Arc<ManualClock>,
    dir: Arc<LogDir>,
    old: Arc<Log>,
    new: Arc<Log>,
}

/// Old data in a file.
struct OldData {
    file: Arc<dyn File>,
    position: u64,
    len: usize,
    pages: Pages,
}

impl TestDirectory {
    fn start() -> TestDirectory {
        let disk = SimDisk::new();
        let clock = Arc::new(ManualClock::new(NOW_MS));
        let open = |seed| {
            let opened = LogDir::open(host_at(&disk, seed, &clock), Path::new(DIR), LogDirOptions::default());
            opened.expect("the disk works").0
        };
        let dir = open(1);
        let old = dir.lead_log(&id("old", 0), LogConfig::default()).expect("the disk works");
        for number in 0..OLD_BATCHES {
            old.append(batch(number, 1, OLD_BATCH_BYTES), info()).expect("the append succeeds");
        }
        dir.close().expect("the disk works");
        drop((dir, old));
        let dir = open(2);
        let log = |topic| dir.lead_log(&id(topic, 0), LogConfig::default()).expect("the disk works");
        let old = log("old");
        let new = log("new");
        // The last journal write must be long ago.
        clock.advance(Duration::from_secs(10));
        TestDirectory { disk, clock, dir, old, new }
    }

    fn old_data(&self) -> OldData {
        let max_bytes = OLD_BATCH_BYTES * 100;
        let up_to = ReadLimit::HighWatermark;
        let request = ReadRequest { offset: 0, max_bytes, min_one_batch: true, up_to };
        let data = self.old.read(request).expect("it exists").data;
        let SliceData::File { file, position, len, pages, .. } = data else { panic!("it is in memory") };
        OldData { file, position, len, pages }
    }

    /// Appends a batch while journal writes are blocked.
    fn append_slowly(&self) -> (storage::PendingAppend, Hold) {
        let hold = self.disk.hold_writes(JOURNAL);
        let appended = self.new.append(batch(1, 1, 100), info()).expect("the append succeeds");
        wait_until("the journal is written", || hold.is_reached());
        (appended.pending, hold)
    }
}

impl OldData {
    /// Reads all data in chunks, of which the simulated page cache lacks some.
    fn read(&self) -> Vec<u8> {
        let end = self.position + self.len as u64;
        let read = |at: u64| self.pages.read(at..end.min(at + 10_000)).expect("it exists");
        (self.position..end).step_by(10_000).flat_map(read).collect()
    }

    fn expected(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.len];
        self.file.read_exact_at(&mut bytes, self.position).expect("it exists");
        assert!(self.len > OLD_BATCHES as usize * OLD_BATCH_BYTES);
        bytes
    }
}

#[sim::test]
fn bytes_from_the_disk_count_only_for_their_first_reader() {
    let directory = TestDirectory::start();
    let old = directory.old_data();
    assert!(old.read() == old.expected());
    let all = 0..old.len as u64;
    assert!(old.pages.consume(&all) > 0);
    assert_eq!(old.pages.consume(&all), 0);
}

#[sim::test]
fn a_failed_read_of_intact_batches_changes_no_later_read() {
    let directory = TestDirectory::start();
    let old = directory.old_data();
    old.pages.doubt(0..old.len as u64);
    assert_eq!(directory.old_data().len, old.len);
    assert!(Scan::next_suspect(&directory.dir).is_none());
}

#[sim::test]
fn reads_finish_while_the_journal_is_slow() {
    let directory = TestDirectory::start();
    let old = directory.old_data();
    for _ in 0..3 {
        let (pending, hold) = directory.append_slowly();
        directory.clock.advance(Duration::from_millis(100));
        drop(hold);
        pending.wait().expect("the disk works");
    }
    assert!(old.read() == old.expected());
}

#[sim::test]
fn reads_do_not_wait_for_a_blocked_journal() {
    let directory = TestDirectory::start();
    let old = directory.old_data();
    let appended = directory.new.append(batch(0, 1, 100), info()).expect("the append succeeds");
    appended.pending.wait().expect("the disk works");
    let (pending, hold) = directory.append_slowly();
    assert!(old.read() == old.expected());
    assert_eq!(pending.outcome().map(|outcome| outcome.is_ok()), None);
    drop(hold);
    pending.wait().expect("the disk works");
}

#[sim::test]
fn several_readers_make_progress_while_records_are_appended() {
    let directory = TestDirectory::start();
    let appended = directory.new.append(batch(0, 1, 100), info()).expect("the append succeeds");
    appended.pending.wait().expect("the disk works");
    let expected = directory.old_data().expected();
    let start = |old: OldData| host::threads::spawn("reader", move || old.read()).expect("a thread");
    for reader in [(); 4].map(|()| start(directory.old_data())) {
        assert!(reader.join().expect("no read failed") == expected);
    }
}
