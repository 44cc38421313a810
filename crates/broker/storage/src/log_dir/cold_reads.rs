//! Reads of old data from segment files, slowed down in favor of the journal.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::threads::{self, Mutex};
use host::{Clock, File};

use super::cold_pace::ColdPace;

/// Coordinates the readers of old data in one log directory.
pub struct ColdReads {
    clock: Arc<dyn Clock>,
    pace: Mutex<ColdPace>,
    /// Held during a read while the broker receives records.
    turn: Mutex<()>,
}

impl ColdReads {
    /// Creates the coordinator. The clock measures the time since the last journal write.
    pub fn new(clock: Arc<dyn Clock>) -> ColdReads {
        ColdReads { clock, pace: Mutex::default(), turn: Mutex::new(()) }
    }

    /// Reads like [`File::read_at`], but possibly fewer bytes, in whole blocks. Blocks on disk I/O and on other readers, and pauses for the
    /// journal.
    ///
    /// # Errors
    /// Those of the file. Pass them to [`Log::note_unreadable`](crate::Log::note_unreadable), so that a failed disk goes offline.
    pub fn read_at(&self, file: &dyn File, buf: &mut [u8], at: u64) -> io::Result<usize> {
        let Some(turn_bytes) = self.pace.lock().turn_bytes(self.clock.monotonic()) else {
            return file.read_at(buf, at);
        };
        let _turn = self.turn.lock();
        let len = buf.len().min(turn_bytes);
        let read = file.read_at(&mut buf[..len], at)?;
        let pause = self.pace.lock().pause(self.clock.monotonic());
        if !pause.is_zero() {
            threads::sleep(pause);
        }
        Ok(read)
    }

    /// Records a journal write.
    pub(super) fn note(&self, bytes: u64, took: Duration) {
        self.pace.lock().note(self.clock.monotonic(), bytes, took);
    }
}

impl std::fmt::Debug for ColdReads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ColdReads({:?})", self.pace.lock())
    }
}
