//! Finds the newest records of a topic that fit into a size (pure).
//!
//! Kafka has no lookup by size, so the command reads backwards from the end in steps, and measures each step. Steps
//! count the offsets of all partitions together, and each partition contributes in proportion to its length.

use std::ops::Range;

/// The first step measures the size of the records.
const FIRST_STEP_OFFSETS: u64 = 200;
/// A step that cannot reach the start is at most this multiple of the window, because a small window gives a rough
/// density.
const GROWTH_MAX: u64 = 100;
/// A step that cannot reach the start aims at this part of the free space, because a step that exceeds the limit is
/// wasted.
const AIM: f64 = 0.95;
/// The window is full if less than this part of the limit is free.
const FULL: f64 = 0.01;

/// The part of a topic that has been read.
#[derive(Debug)]
pub struct Window {
    /// The number of offsets in the topic.
    total: u64,
    bytes_max: Option<u64>,
    /// The number of offsets in the window.
    offsets: u64,
    bytes: u64,
    /// The density of the last accepted step.
    bytes_per_offset: Option<f64>,
    /// The smallest number of offsets that exceeded the limit.
    too_many: Option<u64>,
}

impl Window {
    /// Creates an empty window at the end of a topic with this number of offsets.
    pub fn new(total: u64, bytes_max: Option<u64>) -> Window {
        Window { total, bytes_max, offsets: 0, bytes: 0, bytes_per_offset: None, too_many: None }
    }

    /// Returns the size of the accepted steps.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the maximum size of the next step.
    pub fn bytes_free(&self) -> u64 {
        self.bytes_max.map_or(u64::MAX, |max| max.saturating_sub(self.bytes))
    }

    /// Returns whether the window contains the whole topic.
    pub fn is_complete(&self) -> bool {
        self.offsets == self.total
    }

    /// Returns the number of offsets to read next, or `None` at the end.
    pub fn next_step(&self) -> Option<u64> {
        let left = self.total - self.offsets;
        let free = self.bytes_free() as f64;
        let step = match (self.bytes_max, self.bytes_per_offset) {
            (None, _) => left,
            (_, None) => FIRST_STEP_OFFSETS,
            (_, Some(density)) if left as f64 * density <= free => left,
            (Some(max), _) if free < max as f64 * FULL => 0,
            (_, Some(density)) => ((free * AIM / density) as u64).clamp(1, self.offsets.saturating_mul(GROWTH_MAX)),
        };

        let allowed = self.too_many.map_or(left, |too_many| (too_many - self.offsets) / 2);
        Some(step.min(allowed)).filter(|step| *step > 0)
    }

    /// Returns the part of a partition's offsets that belongs to the next step.
    /// A step of 0 is empty, and marks the start of the window.
    pub fn part(&self, partition: &Range<i64>, step: u64) -> Range<i64> {
        let length = u128::from(length(partition));
        let back = |offsets: u64| (length * u128::from(offsets)).div_ceil(u128::from(self.total.max(1))) as i64;
        partition.end - back(self.offsets + step)..partition.end - back(self.offsets)
    }

    /// Adds a step of this size.
    pub fn accept(&mut self, step: u64, bytes: u64) {
        self.offsets += step;
        self.bytes += bytes;
        self.bytes_per_offset = Some(bytes as f64 / step as f64);
    }

    /// Notes that a step exceeded the limit.
    pub fn reject(&mut self, step: u64) {
        self.too_many = Some(self.offsets + step);
    }
}

/// Returns the probable space for a whole topic, unless it is below the free space. The first `offsets` of its `total`
/// have needed `bytes`. A sample below a tenth of the space says too little.
pub fn excess_size(bytes: u64, offsets: u64, total: u64, free_bytes: u64) -> Option<u64> {
    // The conversion to the final types writes a second copy.
    let size = (2.0 * bytes as f64 * total as f64 / offsets.max(1) as f64) as u64;
    (bytes >= free_bytes / 10 && size >= free_bytes).then_some(size)
}

fn length(offsets: &Range<i64>) -> u64 {
    offsets.end.saturating_sub(offsets.start).max(0).cast_unsigned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads partitions with these lengths. Returns the window and the number of steps.
    fn read(lengths: &[i64], bytes_max: u64, size: fn(i64) -> u64) -> (Window, usize) {
        let mut window = Window::new(lengths.iter().sum::<i64>().cast_unsigned(), Some(bytes_max));
        let mut starts = lengths.to_vec();
        let mut steps = 0;
        while let Some(step) = window.next_step() {
            let parts: Vec<Range<i64>> = lengths.iter().map(|end| window.part(&(0..*end), step)).collect();
            assert_eq!(parts.iter().map(|part| part.end).collect::<Vec<_>>(), starts, "no gap and no overlap");
            let bytes = parts.iter().cloned().flatten().map(size).sum();
            if bytes <= window.bytes_free() {
                window.accept(step, bytes);
                starts = parts.iter().map(|part| part.start).collect();
            } else {
                window.reject(step);
            }
            steps += 1;
        }
        assert_eq!(window.is_complete(), starts.iter().all(|start| *start == 0));
        (window, steps)
    }

    #[test]
    fn a_topic_that_fits_is_read_in_two_steps() {
        let (window, steps) = read(&[30_000, 0, 7], 3_100_000, |_| 100);
        assert!(window.is_complete() && steps == 2);
        assert_eq!(read(&[0, 0], 1, |_| 100).1, 0);
    }

    #[test]
    fn the_window_fills_its_limit_in_few_steps_whatever_the_sizes() {
        let sizes: [fn(i64) -> u64; 4] = [
            |_| 100,
            |offset| if offset < 45_000 { 5_000 } else { 10 },
            |offset| if offset < 49_000 { 30 } else { 900 },
            |offset| if offset < 20_000 { 100 } else { 0 },
        ];
        for size in sizes {
            let (window, steps) = read(&[50_000, 20_000, 3], 1_500_000, size);
            assert!((1_480_000..=1_500_000).contains(&window.bytes()) && steps < 25, "{window:?} after {steps} steps");
        }
    }

    #[test]
    fn a_tenth_of_the_space_shows_that_a_topic_does_not_fit() {
        assert_eq!(excess_size(100, 5, 100, 1000), Some(4000));
        assert_eq!(excess_size(100, 20, 100, 1000), Some(1000), "half of the space is too much");
        assert_eq!([excess_size(99, 1, 100, 1000), excess_size(249, 50, 100, 1000)], [None, None]);
    }

    #[test]
    fn a_record_above_the_limit_ends_the_search() {
        let (window, _) = read(&[10], 50, |_| 100);
        assert!(window.bytes() == 0 && !window.is_complete());
    }
}
