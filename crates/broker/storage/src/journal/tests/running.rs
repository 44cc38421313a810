//! A journal with its thread on a simulated cloud disk. Its entries are told apart by their numbers.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::sim::{DiskSpeed, ScheduleClock, SeededRandom, SimDisk};
use host::threads::{self, JoinHandle, sleep};
use host::{Clock, Disk, OpenMode};

use super::{DIR, RING, append, no_callbacks};
use crate::error::StorageError;
use crate::journal::file::RING_START;
use crate::journal::{Entry, FoundJournal, Journal, JournalLimits, JournalParts, Lsn, RecoveredJournal};

pub(super) const FLUSH: Duration = Duration::from_millis(4);

pub(super) fn set_flush(disk: &SimDisk, flush: Duration) {
    disk.set_speed(DiskSpeed { flush, write_bytes_per_second: None });
}

pub(super) fn cloud_disk() -> SimDisk {
    let disk = SimDisk::new();
    set_flush(&disk, FLUSH);
    disk.overlap_flushes();
    disk
}

pub(super) fn numbers(recovered: &RecoveredJournal) -> Vec<i64> {
    recovered.entries.iter().map(|entry| entry.offset).collect()
}

pub(super) fn lose_superblocks(disk: &SimDisk) {
    let file = disk.open(Path::new(RING), OpenMode::Existing).unwrap();
    file.write_all_at(&[0; RING_START as usize], 0).unwrap();
    file.sync_data().unwrap();
}

/// Stops the journal when it is dropped.
pub(super) struct Running {
    pub(super) journal: Arc<Journal>,
    /// The numbers of the entries that the start has found.
    pub(super) found: Vec<i64>,
    thread: Option<JoinHandle<()>>,
}

impl Running {
    /// Recovers the journal, which must have no damage, or creates it.
    pub(super) fn start(disk: &SimDisk, ring_bytes: u64) -> Result<Running, StorageError> {
        let (disk, dir) = (disk.process(), Path::new(DIR));
        let limits = JournalLimits { ring_bytes_min: ring_bytes, ring_bytes_max: 4 << 20, queue_bytes_max: 1 << 20 };
        let mut found = Vec::new();
        let parts = if disk.exists(dir)
            && let Some(journal) = FoundJournal::read(&disk, dir)?
        {
            assert_eq!(journal.recovered.gaps, [], "a crash looks like damage");
            found = numbers(&journal.recovered);
            journal.open(&disk, dir)?
        } else {
            let parts = JournalParts::format(&disk, dir, &SeededRandom::new(disk.changes()), &limits)?;
            ["/", DIR].iter().for_each(|dir| disk.sync_dir(Path::new(dir)).unwrap());
            parts
        };

        let journal = Arc::new(Journal::new(parts, limits, no_callbacks()));
        journal.upgrade()?;
        let running = journal.clone();
        let clock: Arc<dyn Clock> = Arc::new(ScheduleClock { started_ms: 0 });
        let thread = threads::spawn("yeoul-journal", move || running.run(&disk, &clock)).ok();
        Ok(Running { journal, found, thread })
    }

    pub(super) fn submit(&self, number: i64, value_bytes: usize) -> Result<Lsn, StorageError> {
        self.journal.submit(Entry { offset: number, ..append(number as u8, value_bytes) })
    }

    /// Submits entries so slowly that each can start its own frame. Returns the last one.
    pub(super) fn trickle(&self, numbers: impl IntoIterator<Item = i64>, value_bytes: usize) -> Lsn {
        for number in numbers {
            self.submit(number, value_bytes).unwrap();
            sleep(FLUSH / 3);
        }
        self.journal.submitted()
    }

    pub(super) fn write(&self, numbers: impl IntoIterator<Item = i64>) {
        self.journal.wait_durable(self.trickle(numbers, 10)).unwrap();
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.journal.stop(false);
        if !std::thread::panicking() {
            self.thread.take().unwrap().join().unwrap();
        }
    }
}
