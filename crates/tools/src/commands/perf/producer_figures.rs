//! Producer statistics for an interval and for the whole run. Pure.

use std::time::Duration;

use serde_json::{Value, json};

use super::{MB, decimal, per_second, percentile};

/// The maximum number of stored latencies. With more records, only every second, third, and so on is used for the
/// percentiles.
const SAMPLES_MAX: u64 = 500_000;

/// The number of acknowledged records and bytes, and their latencies.
#[derive(Debug, Default)]
struct Sum {
    records: u64,
    bytes: u64,
    /// In milliseconds.
    latency: u64,
    latency_max: u64,
}

impl Sum {
    fn add(&mut self, bytes: usize, latency: u64) {
        self.records += 1;
        self.bytes += bytes as u64;
        self.latency += latency;
        self.latency_max = self.latency_max.max(latency);
    }

    /// Formats the statistics without the percentiles.
    /// The parameters are the decimals of the record rate and of the latencies.
    fn line(&self, kind: &str, time: Duration, rate_digits: usize, latency_digits: usize) -> String {
        format!(
            "{} {kind}records sent, {} records/sec ({} MB/sec), {} ms avg latency, {} ms max latency",
            self.records,
            decimal(per_second(self.records as f64, time), rate_digits),
            decimal(per_second(self.bytes as f64 / MB, time), 2),
            decimal(self.latency as f64 / self.records as f64, latency_digits),
            decimal(self.latency_max as f64, latency_digits),
        )
    }
}

/// The statistics of the current interval. Times are relative to any fixed moment.
#[derive(Debug)]
pub struct Window {
    since: Duration,
    interval: Duration,
    sum: Sum,
}

impl Window {
    /// Starts an interval now.
    pub fn new(now: Duration, interval: Duration) -> Window {
        Window { since: now, interval, sum: Sum::default() }
    }

    /// Adds a record that was acknowledged at `now`. Returns the statistics if this ends the interval.
    pub fn add(&mut self, now: Duration, bytes: usize, latency: Duration) -> Option<String> {
        self.sum.add(bytes, millis(latency));
        let time = now.saturating_sub(self.since);
        if time < self.interval {
            return None;
        }
        let line = format!("{}.", self.sum.line("", time, 1, 1));
        *self = Window::new(now, self.interval);
        Some(line)
    }
}

/// The statistics of all records, or of the records after the warmup.
#[derive(Debug)]
pub struct Total {
    /// `steady state ` if the warmup is excluded, else empty.
    kind: &'static str,
    since: Duration,
    sum: Sum,
    sampled_every: u64,
    latencies: Vec<u64>,
}

impl Total {
    /// Starts now, for this number of records.
    pub fn new(kind: &'static str, now: Duration, records: u64) -> Total {
        let sampled_every = records.div_ceil(SAMPLES_MAX).max(1);
        Total { kind, since: now, sum: Sum::default(), sampled_every, latencies: Vec::new() }
    }

    /// Adds an acknowledged record.
    pub fn add(&mut self, bytes: usize, latency: Duration) {
        let latency = millis(latency);
        if self.sum.records.is_multiple_of(self.sampled_every) {
            self.latencies.push(latency);
        }
        self.sum.add(bytes, latency);
    }

    /// Formats the statistics at the end of the run.
    pub fn line(mut self, now: Duration) -> String {
        self.latencies.sort_unstable();
        let at = |share| percentile(&self.latencies, share);
        format!(
            "{}, {} ms 50th, {} ms 95th, {} ms 99th, {} ms 99.9th.",
            self.sum.line(self.kind, now.saturating_sub(self.since), 6, 2),
            at(0.5),
            at(0.95),
            at(0.99),
            at(0.999),
        )
    }

    /// Returns the statistics as JSON. Values that are not a number are null.
    pub fn json(mut self, now: Duration) -> Value {
        self.latencies.sort_unstable();
        let at = |share| percentile(&self.latencies, share);
        let time = now.saturating_sub(self.since);
        json!({
            "steadyState": !self.kind.is_empty(),
            "records": self.sum.records,
            "recordsPerSecond": per_second(self.sum.records as f64, time),
            "mbPerSecond": per_second(self.sum.bytes as f64 / MB, time),
            "avgLatencyMs": self.sum.latency as f64 / self.sum.records as f64,
            "maxLatencyMs": self.sum.latency_max,
            "p50LatencyMs": at(0.5),
            "p95LatencyMs": at(0.95),
            "p99LatencyMs": at(0.99),
            "p999LatencyMs": at(0.999),
        })
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn the_first_record_after_an_interval_ends_it_and_starts_the_next() {
        let mut window = Window::new(ms(0), ms(1_000));
        assert_eq!(window.add(ms(999), 1 << 20, ms(3)), None);
        let line = "2 records sent, 1.0 records/sec (1.00 MB/sec), 5.0 ms avg latency, 7.0 ms max latency.";
        assert_eq!(window.add(ms(2_000), 1 << 20, ms(7)).as_deref(), Some(line));
        assert_eq!(window.add(ms(2_999), 1, ms(1)), None);
    }

    #[test]
    fn the_total_has_kafkas_format() {
        let mut total = Total::new("steady state ", ms(0), 4);
        for latency in [4, 8, 5, 5] {
            total.add(10, ms(latency));
        }
        let line = "4 steady state records sent, 2000.000000 records/sec (0.02 MB/sec), 5.50 ms avg latency, \
                    8.00 ms max latency, 5 ms 50th, 8 ms 95th, 8 ms 99th, 8 ms 99.9th.";
        assert_eq!(total.line(ms(2)), line);
    }

    #[test]
    fn the_average_of_no_records_is_not_a_number() {
        let line = "0 records sent, 0.000000 records/sec (0.00 MB/sec), NaN ms avg latency, 0.00 ms max latency, \
                    0 ms 50th, 0 ms 95th, 0 ms 99th, 0 ms 99.9th.";
        assert_eq!(Total::new("", ms(0), 5).line(ms(7)), line);
        let json = Total::new("", ms(0), 5).json(ms(7));
        assert_eq!((&json["avgLatencyMs"], &json["records"]), (&Value::Null, &json!(0)));
    }

    #[test]
    fn only_a_sample_of_many_latencies_is_stored() {
        let mut total = Total::new("", ms(0), 2 * SAMPLES_MAX);
        for latency in 0..10 {
            total.add(1, ms(latency));
        }
        assert_eq!((total.sum.records, total.latencies), (10, vec![0, 2, 4, 6, 8]));
    }
}
