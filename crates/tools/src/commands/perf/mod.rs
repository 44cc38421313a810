//! The tools for performance tests: producer throughput, consumer throughput and end-to-end latency. Their output
//! equals that of Kafka's tools, because scripts parse it.

pub mod consumer;
mod consumer_figures;
mod consumer_flags;
mod date_format;
pub mod latency;
mod metrics;
mod payload;
pub mod producer;
mod producer_figures;
pub mod share_consumer;
mod transactions;

use std::time::Duration;

/// The number of bytes in a megabyte of the output.
const MB: f64 = 1_048_576.0;

/// Formats a number with this number of decimals, like Java for infinity and NaN.
fn decimal(value: f64, digits: usize) -> String {
    if value.is_infinite() { "Infinity".to_owned() } else { format!("{value:.digits$}") }
}

/// Returns a rate per second, or NaN for 0 in no time.
fn per_second(amount: f64, time: Duration) -> f64 {
    amount / time.as_secs_f64()
}

/// Returns a percentile of the sorted values, or the default value if there are none.
fn percentile<T: Copy + Default>(sorted: &[T], share: f64) -> T {
    let index = (sorted.len() as f64 * share) as usize;
    sorted.get(index).or(sorted.last()).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_formatted_like_java() {
        assert_eq!(decimal(1.005, 1), "1.0");
        assert_eq!(decimal(f64::NAN, 2), "NaN");
        assert_eq!(decimal(f64::INFINITY, 2), "Infinity");
    }

    #[test]
    fn zero_in_no_time_is_not_a_number() {
        assert_eq!(per_second(10.0, Duration::from_millis(500)), 20.0);
        assert!(per_second(0.0, Duration::ZERO).is_nan());
    }

    #[test]
    fn a_percentile_is_one_of_the_values() {
        assert_eq!(percentile(&[1, 2, 3, 4], 0.5), 3);
        assert_eq!(percentile(&[1, 2, 3, 4], 0.99), 4);
        assert_eq!(percentile(&[7], 0.999), 7);
        assert_eq!(percentile::<u64>(&[], 0.5), 0);
    }
}
