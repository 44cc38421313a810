//! Faults of the disk while the log directory is open.

use std::io::ErrorKind;
use std::time::Duration;

use host::Random;
use host::sim::{DiskFault, Hold, SeededRandom, SimDisk};
use host::threads::Receiver;
use storage::files::names;

use crate::log_dir_simulation::settings::Choose;

/// A fault affects the files whose path contains one of these strings.
const PATH_PARTS: [&str; 8] = ["", "", ".log", ".log", "index", ".txnindex", "yeoul.journal", "checkpoint"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Few bytes are free.
    FullDisk,
    /// The next flushes report a full disk and lose their writes, as on a thin volume.
    FullAtFlush,
    /// Writes and flushes wait.
    Stall,
    /// The journal waits, and the writes of the segments find a full disk.
    /// So the disk becomes full while appends are queued.
    FullDuringStall,
    Random(DiskFault),
}

impl Fault {
    /// Chooses the faults of a run. Each run has only some, so that a frequent fault does not hide the others.
    pub fn choose(random: &SeededRandom) -> Vec<Fault> {
        let frequent = [Fault::FullDisk, Fault::Stall, Fault::Random(DiskFault::ShortWrite)].map(|fault| (fault, 2));
        let temporary = frequent.into_iter().chain([(Fault::FullAtFlush, 3), (Fault::FullDuringStall, 4)]);
        let fatal = [DiskFault::FailedWrite, DiskFault::FailedFlush, DiskFault::FailedRead];
        let all = temporary.chain(fatal.map(|fault| (Fault::Random(fault), 6)));
        all.filter(|(_, runs)| random.one_in(*runs)).map(|(fault, _)| fault).collect()
    }

    /// Returns whether the fault blocks a thread that uses the disk.
    pub fn stalls(self) -> bool {
        matches!(self, Fault::Stall | Fault::FullDuringStall)
    }

    /// Returns whether the fault reports a full disk.
    pub fn fills_disk(self) -> bool {
        matches!(
            self,
            Fault::FullDisk | Fault::FullAtFlush | Fault::FullDuringStall | Fault::Random(DiskFault::ShortWrite)
        )
    }

    /// Starts the fault. A stall lasts until its hold is dropped, and the other faults until [`heal`].
    pub fn start(self, disk: &SimDisk, random: &SeededRandom) -> Option<Hold> {
        let path_part = random.one_of(&PATH_PARTS);
        let one_in = random.one_of(&[1, 3, 20]);
        tracing::info!(fault = ?self, path_part, one_in, "a fault starts");
        match self {
            Fault::Stall => return Some(disk.hold_writes(path_part)),
            Fault::FullDuringStall => {
                disk.fail_at_random(DiskFault::ShortWrite, names::LOG, 1, random.next_u64());
                return Some(disk.hold_writes(names::JOURNAL_DIR));
            }
            Fault::FullAtFlush => {
                for _ in 0..one_in {
                    disk.fail_next_flush(path_part, ErrorKind::StorageFull);
                }
            }
            Fault::FullDisk => disk.set_free_bytes(Some(random.below(random.one_of(&[1, 300, 20_000])))),
            Fault::Random(fault) => disk.fail_at_random(fault, path_part, one_in, random.next_u64()),
        }
        None
    }

    /// Starts and ends the fault again and again, until the sender of `stop` is dropped.
    pub fn repeat(self, disk: &SimDisk, random: &SeededRandom, stop: &Receiver<()>) {
        while pause(random, &[30, 300], stop) {
            let hold = self.start(disk, random);
            pause(random, &[10, 100, 3_000], stop);
            tracing::info!(fault = ?self, "a fault ends");
            if self != Fault::Stall {
                heal(disk);
            }
            drop(hold);
        }
    }
}

/// Ends all faults except stalls.
pub fn heal(disk: &SimDisk) {
    disk.heal();
    disk.set_free_bytes(None);
}

/// Waits for a random time below one of these limits. Returns false if the sender of `stop` is dropped.
pub fn pause(random: &SeededRandom, limits_ms: &[u64], stop: &Receiver<()>) -> bool {
    let duration = Duration::from_micros(1 + random.below(1_000 * random.one_of(limits_ms)));
    stop.recv_timeout(duration) == Err(std::sync::mpsc::RecvTimeoutError::Timeout)
}
