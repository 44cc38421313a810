//! The speed of a simulated disk, and counters of its writes.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use crate::BLOCK_BYTES;

/// How fast a simulated disk writes. By default, it needs no time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpeed {
    /// Bytes per second. `None` for no limit.
    pub write_bytes_per_second: Option<u64>,
    /// Duration of each flush, in addition to the time for the bytes. Every synchronous write includes a flush.
    pub flush: Duration,
}

impl DiskSpeed {
    fn transfer(&self, bytes: u64) -> Duration {
        Duration::from_secs_f64(self.write_bytes_per_second.map_or(0.0, |speed| bytes as f64 / speed.max(1) as f64))
    }
}

/// The amount of data that was written to a simulated disk so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteCounts {
    /// Bytes that processes wrote to files.
    pub written_bytes: u64,
    /// Bytes that reached the disk, in whole blocks.
    pub flushed_bytes: u64,
    /// Flushes of files and directories, including one for each synchronous write.
    pub flushes: u64,
}

/// A disk that executes one operation after the other.
#[derive(Debug, Default)]
pub(super) struct Device {
    pub(super) speed: DiskSpeed,
    pub(super) counts: WriteCounts,
    /// Whether the next operation begins while a flush is still under way.
    pub(super) overlaps_flushes: bool,
    /// When the next operation can begin.
    busy_until: Option<Duration>,
}

impl Device {
    /// Adds an operation, and returns when it ends. `None` if it needs no time.
    pub(super) fn enqueue(&mut self, bytes: u64, flushes: u64, now: Duration) -> Option<Duration> {
        self.counts.flushed_bytes += bytes;
        self.counts.flushes += flushes;

        let transfer = self.speed.transfer(bytes);
        let duration = transfer + self.speed.flush * flushes as u32;
        if duration.is_zero() {
            return None;
        }

        let begin = self.busy_until.map_or(now, |until| until.max(now));
        let occupied = if self.overlaps_flushes { transfer } else { duration };
        self.busy_until = Some(begin + occupied);
        Some(begin + duration)
    }

    /// Forgets all operations that have not ended.
    pub(super) fn lose_power(&mut self) {
        self.busy_until = None;
    }
}

/// Returns the size of the blocks that a write touches, in bytes.
pub(super) fn block_bytes(at: u64, bytes: usize) -> u64 {
    let blocks = blocks(at, bytes);
    (blocks.end - blocks.start) * BLOCK_BYTES as u64
}

fn blocks(at: u64, bytes: usize) -> Range<u64> {
    at / BLOCK_BYTES as u64..(at + bytes as u64).div_ceil(BLOCK_BYTES as u64)
}

/// The blocks of a file that are only in the page cache.
#[derive(Default)]
pub(super) struct DirtyBlocks(BTreeSet<u64>);

impl DirtyBlocks {
    pub(super) fn write(&mut self, at: u64, bytes: usize) {
        self.0.extend(blocks(at, bytes));
    }

    pub(super) fn truncate(&mut self, len: u64) {
        self.0.split_off(&len.div_ceil(BLOCK_BYTES as u64));
    }

    /// Returns the size of the blocks in bytes, and forgets them.
    pub(super) fn take_bytes(&mut self) -> u64 {
        (std::mem::take(&mut self.0).len() * BLOCK_BYTES) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_wait_for_the_previous_ones() {
        let speed = DiskSpeed { write_bytes_per_second: Some(1_000), flush: Duration::from_millis(10) };
        let mut device = Device { speed, ..Device::default() };
        let start = Duration::from_secs(7);
        let ms = |ms| Some(start + Duration::from_millis(ms));
        assert_eq!(device.enqueue(500, 0, start), ms(500));
        assert_eq!(device.enqueue(100, 1, start), ms(610));
        assert_eq!(device.enqueue(0, 1, start + Duration::from_secs(1)), ms(1_010), "after an idle time");
        assert_eq!(device.counts, WriteCounts { written_bytes: 0, flushed_bytes: 600, flushes: 2 });
    }

    #[test]
    fn a_disk_without_a_speed_needs_no_time() {
        assert_eq!(Device::default().enqueue(1 << 40, 1, Duration::ZERO), None);
    }

    #[test]
    fn a_block_that_changes_twice_is_written_once() {
        let mut dirty = DirtyBlocks::default();
        dirty.write(10, 100);
        dirty.write(4_000, 200);
        assert_eq!((dirty.take_bytes(), dirty.take_bytes()), (8_192, 0));
        dirty.write(0, 10_000);
        dirty.truncate(4_097);
        assert_eq!(dirty.take_bytes(), 8_192);
    }
}
