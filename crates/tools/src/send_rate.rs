//! Limits the rate at which a tool sends records.

use std::time::Duration;

/// Returns when to send a record, relative to the first one, or `None` if the rate is not limited.
pub fn due(number: u64, throughput: i64) -> Option<Duration> {
    let throughput = u64::try_from(throughput).ok().filter(|throughput| *throughput > 0)?;
    Some(Duration::from_secs_f64(number as f64 / throughput as f64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_record_follows_from_its_number_and_the_rate() {
        assert_eq!(due(50, 100), Some(Duration::from_millis(500)));
        assert_eq!(due(50, -1), None);
    }
}
