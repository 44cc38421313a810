//! Consumer statistics for an interval and for the whole run. Pure.

use std::time::Duration;

use client::ConsumerRecord;
use serde_json::{Value, json};

use super::{MB, decimal, per_second};

/// The column titles.
pub const HEADER: &str = "start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
                          rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";
/// The column titles for periodic statistics.
pub const DETAILED_HEADER: &str = "time, threadId, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
                                    rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";
/// The column titles for share groups.
pub const SHARE_HEADER: &str =
    "start.time, end.time, data.consumed.in.MB, MB.sec, nMsg.sec, data.consumed.in.nMsg, fetch.time.ms";

/// The number of consumed records and bytes, and the elapsed time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Consumed {
    pub records: u64,
    pub bytes: u64,
    pub time: Duration,
    /// The part of the time before the group assigned partitions.
    pub rebalancing: Duration,
}

impl Consumed {
    /// Adds records that arrived at this time after the start.
    pub fn add(&mut self, records: &[ConsumerRecord], time: Duration) {
        let size = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len) as u64;
        self.records += records.len() as u64;
        self.bytes += records.iter().map(|record| size(&record.key) + size(&record.value)).sum::<u64>();
        self.time = time;
    }

    /// Returns the difference to an earlier total.
    pub fn since(&self, earlier: &Consumed) -> Consumed {
        Consumed {
            records: self.records - earlier.records,
            bytes: self.bytes - earlier.bytes,
            time: self.time.saturating_sub(earlier.time),
            rebalancing: self.rebalancing.saturating_sub(earlier.rebalancing),
        }
    }

    /// Returns at least a millisecond, so that a shorter run also has rates.
    fn printed_time(&self) -> Duration {
        whole_millis(self.time).max(Duration::from_millis(1))
    }

    /// Formats the columns after the first two: the amounts of the whole run and the rates of this interval.
    pub fn columns(&self, total: &Consumed) -> String {
        let time = self.printed_time();
        let rebalancing = whole_millis(self.rebalancing);
        let fetching = time.saturating_sub(rebalancing);
        let mb = self.bytes as f64 / MB;
        let records = self.records as f64;

        format!(
            "{:.4}, {}, {}, {}, {}, {}, {}, {}",
            total.bytes as f64 / MB,
            decimal(per_second(mb, time), 4),
            total.records,
            decimal(per_second(records, time), 4),
            rebalancing.as_millis(),
            fetching.as_millis(),
            decimal(per_second(mb, fetching), 4),
            decimal(per_second(records, fetching), 4),
        )
    }

    /// Like [`columns`](Consumed::columns), for a share group.
    pub fn share_columns(&self, total: &Consumed) -> String {
        let time = self.printed_time();
        let rate = |amount| decimal(per_second(amount, time), 4);
        let mb_rate = rate(self.bytes as f64 / MB);
        let record_rate = rate(self.records as f64);
        format!("{:.4}, {mb_rate}, {record_rate}, {}, {}", total.bytes as f64 / MB, total.records, time.as_millis())
    }

    /// Like [`json`](Consumed::json), for a share group. Its members do not wait for rebalances.
    pub fn share_json(&self, start: &str, end: &str) -> Value {
        let mut json = self.json(start, end);
        if let Some(fields) = json.as_object_mut() {
            fields.retain(|name, _| {
                !["rebalanceTimeMs", "fetchMbPerSecond", "fetchRecordsPerSecond"].contains(&name.as_str())
            });
        }
        json
    }

    /// Returns the statistics as JSON, with the start and end time. Rates that are not a number are null.
    pub fn json(&self, start: &str, end: &str) -> Value {
        let time = self.printed_time();
        let rebalancing = whole_millis(self.rebalancing);
        let fetching = time.saturating_sub(rebalancing);
        let mb = self.bytes as f64 / MB;
        let records = self.records as f64;

        json!({
            "startTime": start,
            "endTime": end,
            "mb": mb,
            "mbPerSecond": per_second(mb, time),
            "records": self.records,
            "recordsPerSecond": per_second(records, time),
            "rebalanceTimeMs": u64::try_from(rebalancing.as_millis()).unwrap_or(u64::MAX),
            "fetchTimeMs": u64::try_from(fetching.as_millis()).unwrap_or(u64::MAX),
            "fetchMbPerSecond": per_second(mb, fetching),
            "fetchRecordsPerSecond": per_second(records, fetching),
        })
    }
}

/// Rounds down to milliseconds, so that the printed rates match the printed times.
fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consumed(records: u64, bytes: u64, time: u64, rebalancing: u64) -> Consumed {
        let time = Duration::from_millis(time);
        let rebalancing = Duration::from_millis(rebalancing);
        Consumed { records, bytes, time, rebalancing }
    }

    #[test]
    fn the_columns_equal_those_of_kafkas_tool() {
        let all = consumed(290, 2 << 20, 2_000, 1_000);
        assert_eq!(all.columns(&all), "2.0000, 1.0000, 290, 145.0000, 1000, 1000, 2.0000, 290.0000");
        let earlier = consumed(90, 1 << 20, 1_500, 1_000);
        assert_eq!(all.since(&earlier).columns(&all), "2.0000, 2.0000, 290, 400.0000, 0, 500, 2.0000, 400.0000");
        assert_eq!(all.since(&earlier).share_columns(&all), "2.0000, 2.0000, 400.0000, 290, 500");
    }

    #[test]
    fn a_run_below_a_millisecond_has_rates() {
        let none = Consumed { time: Duration::from_micros(300), ..Consumed::default() };
        assert_eq!(none.share_columns(&none), "0.0000, 0.0000, 0.0000, 0, 1");
        assert_eq!(none.columns(&none), "0.0000, 0.0000, 0, 0.0000, 0, 1, 0.0000, 0.0000");
        assert_eq!(none.share_json("a", "b")["recordsPerSecond"], json!(0.0));
    }

    #[test]
    fn the_rate_of_an_empty_run_is_not_a_number() {
        let none = consumed(0, 0, 1, 1);
        assert_eq!(none.columns(&none), "0.0000, 0.0000, 0, 0.0000, 1, 0, NaN, NaN");
        let json = none.json("a", "b");
        assert_eq!((&json["fetchMbPerSecond"], &json["records"]), (&Value::Null, &json!(0)));
    }
}
