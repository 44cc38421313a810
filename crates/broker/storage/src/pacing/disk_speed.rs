//! Measures the disk, and determines from which size on an append is written straight to its segment. Pure.
//!
//! The broker writes records in the journal a second time, to their segment. A write straight to the segment avoids
//! that, but needs a separate flush. So it is cheaper when writing the records takes longer than a flush.

use std::time::Duration;

/// The threshold before the disk is measured, in bytes.
const THRESHOLD_BYTES: usize = 128 * 1024;
/// The threshold always remains between these limits, in bytes.
const THRESHOLD_BYTES_MIN: usize = 64 * 1024;
const THRESHOLD_BYTES_MAX: usize = 1024 * 1024;
/// The duration of a smaller write is mostly the flush.
const SMALL_WRITE_BYTES: u64 = 32 * 1024;
/// The duration of a larger write depends on the transfer.
const LARGE_WRITE_BYTES: u64 = 256 * 1024;
/// The best of this many measurements counts until the next ones are complete.
/// The others include the time that a write waited for earlier ones.
const MEASUREMENTS: u32 = 128;

/// The smallest of the last measurements, in seconds or seconds per byte.
#[derive(Clone, Copy, Debug, Default)]
struct Best {
    current: Option<f64>,
    previous: Option<f64>,
    count: u32,
}

impl Best {
    fn note(&mut self, value: f64) {
        if self.count == MEASUREMENTS {
            *self = Best { previous: self.current, ..Best::default() };
        }
        self.count += 1;
        self.current = Some(self.current.map_or(value, |current| current.min(value)));
    }

    fn get(&self) -> Option<f64> {
        self.current.into_iter().chain(self.previous).reduce(f64::min)
    }
}

/// The measured speed of a disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskSpeed {
    flush_seconds: Best,
    seconds_per_byte: Best,
}

impl DiskSpeed {
    /// Records the size of a write and its duration, including the flush.
    pub(crate) fn note(&mut self, bytes: u64, took: Duration) {
        let seconds = took.as_secs_f64();
        if bytes <= SMALL_WRITE_BYTES {
            self.flush_seconds.note(seconds);
        } else if bytes >= LARGE_WRITE_BYTES {
            let transfer_seconds = (seconds - self.flush_seconds.get().unwrap_or(0.0)).max(seconds / 8.0);
            self.seconds_per_byte.note(transfer_seconds / bytes as f64);
        }
    }

    /// Returns the time of a flush, or `None` before the first small write.
    pub(crate) fn flush_time(&self) -> Option<Duration> {
        self.flush_seconds.get().map(Duration::from_secs_f64)
    }

    /// Returns the size from which on an append is written straight to its segment, in bytes.
    pub(crate) fn threshold_bytes(&self) -> usize {
        match (self.flush_seconds.get(), self.seconds_per_byte.get()) {
            // With a simulated clock, writes can take no time.
            (Some(flush_seconds), Some(seconds_per_byte)) if seconds_per_byte > 0.0 => {
                ((flush_seconds / seconds_per_byte) as usize).clamp(THRESHOLD_BYTES_MIN, THRESHOLD_BYTES_MAX)
            }
            _ => THRESHOLD_BYTES,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk with this duration of a flush and this speed.
    fn measured(flush: Duration, bytes_per_second: f64) -> DiskSpeed {
        let mut speed = DiskSpeed::default();
        for waited in (0..100).map(Duration::from_millis) {
            speed.note(4096, flush + waited);
            speed.note(1 << 20, flush + waited + Duration::from_secs_f64(f64::from(1 << 20) / bytes_per_second));
        }
        speed
    }

    #[test]
    fn the_threshold_is_what_the_disk_transfers_during_a_flush() {
        let threshold = |flush_micros, megabytes_per_second: f64| {
            measured(Duration::from_micros(flush_micros), megabytes_per_second * 1e6).threshold_bytes() / 1000
        };
        assert!((95..110).contains(&threshold(200, 500.0)), "{}", threshold(200, 500.0));
        assert!((450..550).contains(&threshold(5_000, 100.0)), "{}", threshold(5_000, 100.0));
        assert_eq!([threshold(10, 500.0), threshold(20_000, 500.0)], [65, 1048]);
    }

    #[test]
    fn an_unmeasured_disk_has_a_default_threshold() {
        let mut speed = DiskSpeed::default();
        assert_eq!(speed.threshold_bytes(), THRESHOLD_BYTES);
        speed.note(4096, Duration::from_micros(10));
        assert_eq!(speed.threshold_bytes(), THRESHOLD_BYTES);
    }

    #[test]
    fn the_threshold_follows_a_disk_that_becomes_slower() {
        let mut speed = measured(Duration::from_micros(200), 500e6);
        let before = speed.threshold_bytes();
        for _ in 0..2 * MEASUREMENTS {
            speed.note(4096, Duration::from_millis(1));
        }
        assert!(speed.threshold_bytes() > 4 * before);
    }
}
