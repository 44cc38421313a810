//! Histograms whose bucket bounds grow by a constant factor.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The bucket bounds of a histogram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scale {
    /// Bound of the first bucket, inclusive.
    first: u64,
    /// Each bound is the previous one times two to this power.
    doublings: u32,
    /// Number of bounds. One more bucket counts the values above the last bound.
    bounds: usize,
}

impl Scale {
    /// Durations in nanoseconds: from 62.5 µs to 32.768 s, doubling.
    pub const DURATION: Scale = Scale { first: 62_500, doublings: 1, bounds: 20 };
    /// Sizes in bytes: from 64 bytes to 1 GiB, times four.
    pub const SIZE: Scale = Scale { first: 64, doublings: 2, bounds: 13 };

    /// Returns the bounds in ascending order.
    pub fn bounds(self) -> impl Iterator<Item = u64> {
        (0..self.bounds).map(move |index| self.first << (self.doublings as usize * index))
    }

    fn bucket_of(self, value: u64) -> usize {
        let firsts = value.saturating_sub(1) / self.first;
        // The number of doublings of the first bound until it reaches the value.
        let needed = u64::BITS - firsts.leading_zeros();
        (needed.div_ceil(self.doublings) as usize).min(self.bounds)
    }
}

/// A histogram that any thread can update without a lock.
#[derive(Debug)]
pub struct Histogram {
    scale: Scale,
    buckets: Box<[AtomicU64]>,
    sum: AtomicU64,
}

/// A snapshot of a histogram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistogramReading {
    /// The bucket bounds.
    pub scale: Scale,
    /// The number of values in each bucket, not cumulative. The last bucket is for values above all bounds.
    pub counts: Vec<u64>,
    /// The sum of all values.
    pub sum: u64,
}

impl Histogram {
    /// Creates an empty histogram.
    pub fn new(scale: Scale) -> Histogram {
        let buckets = (0..=scale.bounds).map(|_| AtomicU64::new(0)).collect();
        Histogram { scale, buckets, sum: AtomicU64::new(0) }
    }

    /// Adds a value.
    pub fn note(&self, value: u64) {
        self.buckets[self.scale.bucket_of(value)].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(value, Ordering::Relaxed);
    }

    /// Adds a duration. The scale must be [`Scale::DURATION`].
    pub fn note_duration(&self, duration: Duration) {
        self.note(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Returns a snapshot. Values that are added at the same time may be missing in either the buckets or the sum.
    pub fn read(&self) -> HistogramReading {
        HistogramReading {
            scale: self.scale,
            counts: self.buckets.iter().map(|bucket| bucket.load(Ordering::Relaxed)).collect(),
            sum: self.sum.load(Ordering::Relaxed),
        }
    }
}

impl HistogramReading {
    /// Returns the number of values.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_counted_in_the_first_bucket_whose_bound_it_does_not_exceed() {
        for scale in [Scale::DURATION, Scale::SIZE] {
            let bounds: Vec<u64> = scale.bounds().collect();
            for (index, bound) in bounds.iter().enumerate() {
                assert_eq!(scale.bucket_of(*bound), index, "{bound}");
                assert_eq!(scale.bucket_of(bound + 1), index + 1, "{bound} + 1");
            }
            assert_eq!(scale.bucket_of(0), 0);
            assert_eq!(scale.bucket_of(u64::MAX), bounds.len());
        }
    }

    #[test]
    fn bounds_are_round_numbers_in_common_units() {
        assert_eq!(Scale::DURATION.bounds().nth(4), Some(1_000_000));
        assert_eq!(Scale::DURATION.bounds().last(), Some(32_768_000_000));
        assert_eq!(Scale::SIZE.bounds().last(), Some(1 << 30));
    }

    #[test]
    fn added_values_are_in_the_snapshot() {
        let histogram = Histogram::new(Scale::DURATION);
        histogram.note_duration(Duration::from_millis(1));
        histogram.note_duration(Duration::from_secs(100));
        let reading = histogram.read();
        assert_eq!((reading.count(), reading.sum), (2, 100_001_000_000));
        assert_eq!((reading.counts[4], reading.counts[20]), (1, 1));
    }
}
