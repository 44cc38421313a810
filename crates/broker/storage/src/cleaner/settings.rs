//! Settings of the log cleaner.

use std::time::Duration;

/// Settings of the log cleaner. Each field corresponds to Kafka's setting with the prefix `log.cleaner.`.
#[derive(Clone, Debug, PartialEq)]
pub struct CleanerSettings {
    /// `threads`.
    pub threads: usize,
    /// `dedupe.buffer.size`: memory for keys in bytes, shared by all threads.
    /// A thread allocates its part only while it cleans.
    pub dedupe_buffer_bytes: usize,
    /// `io.buffer.load.factor`: the largest used fraction of that memory.
    pub load_factor: f64,
    /// `io.buffer.size`: size of the read buffers in bytes, shared by all threads.
    pub io_buffer_bytes: usize,
    /// `io.max.bytes.per.second`: limit for reads and writes of all threads together.
    pub bytes_per_second: f64,
    /// `backoff.ms`: pause when there is nothing to clean.
    pub backoff: Duration,
}

impl Default for CleanerSettings {
    /// Returns Kafka's defaults.
    fn default() -> CleanerSettings {
        CleanerSettings {
            threads: 1,
            dedupe_buffer_bytes: 128 * 1024 * 1024,
            load_factor: 0.9,
            io_buffer_bytes: 512 * 1024,
            bytes_per_second: f64::MAX,
            backoff: Duration::from_secs(15),
        }
    }
}

impl CleanerSettings {
    /// Returns a thread's memory for keys, in bytes.
    pub(super) fn map_bytes(&self) -> usize {
        self.dedupe_buffer_bytes / self.threads.max(1)
    }

    /// Returns the size of a thread's read buffer, in bytes.
    pub(super) fn read_bytes(&self) -> usize {
        self.io_buffer_bytes / self.threads.max(1)
    }
}
