//! Reads of old data from segment files, slowed down in favor of the journal.

use std::sync::Arc;
use std::time::Duration;

use host::Clock;
use host::threads::{self, Mutex};

use super::cold_read_throttle::ColdReadThrottle;

/// At most this many threads wait to read ahead.
const READ_AHEADS_MAX: usize = 32;

/// Coordinates the readers of old data in one log directory.
pub(crate) struct ColdReads {
    /// The unit of disk reads. With little memory, the kernel would evict large blocks before their readers arrive.
    pub(crate) block_bytes: u64,
    pub(crate) clock: Arc<dyn Clock>,
    throttle: Mutex<ColdReadThrottle>,
    /// Held during a read while the broker receives records.
    turn: Mutex<()>,
    /// Held during a read-ahead, so that the first flush after a quiet time finds a short queue at the disk.
    read_ahead: Arc<Mutex<()>>,
}

impl ColdReads {
    /// Creates the coordinator. The clock measures the time since the last journal write.
    pub(crate) fn new(clock: Arc<dyn Clock>) -> ColdReads {
        let block_bytes = (host::memory_bytes() / 1024).next_power_of_two().clamp(256 << 10, 1 << 20);
        ColdReads { block_bytes, clock, throttle: Mutex::default(), turn: Mutex::new(()), read_ahead: Arc::default() }
    }

    /// Returns the size of a turn, or `None` if readers need none.
    pub(crate) fn turn_bytes(&self) -> Option<u64> {
        self.throttle.lock().turn_bytes(self.clock.monotonic()).map(|bytes| bytes as u64)
    }

    /// Calls `load`, which returns whether it has needed the disk. Blocks on other readers, and pauses for the journal.
    pub(crate) fn take_turn(&self, load: impl FnOnce() -> bool) {
        let _turn = self.turn.lock();
        let needed_disk = load();
        let pause = self.throttle.lock().pause(self.clock.monotonic());
        if needed_disk && !pause.is_zero() {
            threads::sleep(pause);
        }
    }

    /// Returns the lock for a read-ahead, unless too many wait for it.
    pub(crate) fn join_read_ahead(&self) -> Option<Arc<Mutex<()>>> {
        (Arc::strong_count(&self.read_ahead) <= READ_AHEADS_MAX).then(|| Arc::clone(&self.read_ahead))
    }

    /// Records a journal write.
    pub(crate) fn note(&self, bytes: u64, took: Duration) {
        self.throttle.lock().note(self.clock.monotonic(), bytes, took);
    }
}
