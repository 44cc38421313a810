//! Finds the time up to which the last stable offsets cover a topic.
//!
//! A table holds a prefix of each partition. Behind an open transaction, it is a snapshot of an earlier time.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use chrono::{DateTime, SecondsFormat, Utc};
use tokio::time::timeout;

use crate::error::Result;
use crate::reader::{Ends, Offsets, Reader, Transaction};

/// The default of `transaction.max.timeout.ms`. It applies if no coordinator names a transaction's timeout.
const TIMEOUT_MS_DEFAULT: i64 = 15 * 60_000;
/// The lake asks no coordinator while it knows a time this recent. So short transactions cost no requests.
const PRECISION_MS: i64 = 2000;
/// How long a query waits for the coordinators.
const DESCRIBE_WAIT_MAX: Duration = Duration::from_secs(1);

/// What a table has when it has reached the last stable offsets.
#[derive(Clone, Copy)]
pub struct Coverage {
    /// The time before the brokers reported these offsets.
    pub asked: Instant,
    /// The table has all records that were acknowledged before this time.
    time_ms: Option<i64>,
    /// A transaction that holds back later records. An overdue one has precedence.
    pub open: Option<OpenTransaction>,
}

impl Coverage {
    /// Returns the value of `yeoul.complete-as-of`.
    pub fn time(self) -> Option<String> {
        Some(DateTime::from_timestamp_millis(self.time_ms?)?.to_rfc3339_opts(SecondsFormat::Millis, true))
    }
}

#[derive(Clone, Copy)]
pub struct OpenTransaction {
    partition: i32,
    offset: i64,
    /// Whether it has outlived its timeout.
    pub is_overdue: bool,
}

impl fmt::Display for OpenTransaction {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let OpenTransaction { partition, offset, is_overdue } = self;
        write!(formatter, "an open transaction holds back partition {partition} from offset {offset}")?;
        if *is_overdue {
            formatter.write_str(
                ", and has outlived its timeout. Run `yeoul transactions find-hanging --max-transaction-timeout 0`. \
                 Without Describe on the transactional id, the lake assumes a timeout of 15 minutes",
            )?;
        }
        Ok(())
    }
}

/// What the earlier ends of a topic have shown. Times are milliseconds since 1970.
#[derive(Default)]
pub struct Watermarks {
    time_ms: Option<i64>,
    /// A time, and its high watermarks, which the last stable offsets have not reached yet.
    pending: Option<(i64, Offsets)>,
    /// The open transactions, by their partition and first offset.
    described: BTreeMap<(i32, i64), Transaction>,
}

impl Watermarks {
    /// Takes the time up to which the stored table is complete.
    pub fn new(time_ms: Option<i64>) -> Watermarks {
        Watermarks { time_ms, ..Watermarks::default() }
    }

    /// Returns the last stable offsets, and what they cover.
    pub async fn next_target(&mut self, reader: &mut Reader) -> Result<(Coverage, Offsets)> {
        let asked = Instant::now();
        let now_ms = Utc::now().timestamp_millis();
        let ends = reader.ends().await?;
        let held = self.observe(&ends, now_ms);

        let describe = async {
            for start in held.iter().copied() {
                if self.time_ms.is_none_or(|time_ms| now_ms - time_ms > PRECISION_MS)
                    && !self.described.contains_key(&start)
                    && let Some(transaction) = reader.transaction(start.0, start.1).await
                {
                    self.described.insert(start, transaction);
                }
            }
        };
        let _ = timeout(DESCRIBE_WAIT_MAX, describe).await;

        let open = self.conclude(&held, now_ms);
        Ok((Coverage { asked, time_ms: self.time_ms, open }, ends.stable))
    }

    /// Takes new ends. Returns each partition that a transaction holds back, with its last stable offset.
    fn observe(&mut self, ends: &Ends, now_ms: i64) -> Vec<(i32, i64)> {
        let below = |high: &Offsets| {
            let stable = ends.stable.iter().map(|(partition, offset)| (*partition, *offset));
            Vec::from_iter(stable.filter(|(partition, offset)| Some(offset) < high.get(partition)))
        };
        if let Some((since_ms, _)) = self.pending.take_if(|(_, high)| below(high).is_empty()) {
            self.time_ms = self.time_ms.max(Some(since_ms));
        }

        let held = below(&ends.high);
        self.described.retain(|start, _| held.contains(start));
        if held.is_empty() {
            self.time_ms = Some(now_ms);
            self.pending = None;
        } else if self.pending.is_none() {
            self.pending = Some((now_ms, ends.high.clone()));
        }
        held
    }

    /// Moves the time to the start of the oldest open transaction, if all starts are known.
    fn conclude(&mut self, held: &[(i32, i64)], now_ms: i64) -> Option<OpenTransaction> {
        let (since_ms, high) = self.pending.as_ref()?;
        let mut oldest_ms = Some(now_ms);
        let mut open = Vec::new();
        for &(partition, offset) in held {
            let described = self.described.get(&(partition, offset));
            // With a later start, the coordinator has described the producer's next transaction.
            let start_ms = described.and_then(|it| it.start_ms).filter(|start_ms| *start_ms < now_ms);
            oldest_ms = oldest_ms.min(start_ms);

            let seen_ms = if Some(&offset) < high.get(&partition) { *since_ms } else { now_ms };
            let timeout_ms = described.map_or(TIMEOUT_MS_DEFAULT, |it| it.timeout_ms);
            let is_overdue = now_ms - start_ms.unwrap_or(seen_ms) > timeout_ms;
            open.push(OpenTransaction { partition, offset, is_overdue });
        }

        self.time_ms = self.time_ms.max(oldest_ms);
        open.into_iter().min_by_key(|it| !it.is_overdue)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the covered time, and whether an open transaction is overdue.
    fn ask(watermarks: &mut Watermarks, now_ms: i64, stable: i64, high: i64) -> (Option<i64>, Option<bool>) {
        let held = watermarks.observe(&Ends { stable: [(0, stable)].into(), high: [(0, high)].into() }, now_ms);
        let open = watermarks.conclude(&held, now_ms);
        (watermarks.time_ms, open.map(|open| open.is_overdue))
    }

    #[test]
    fn overlapping_transactions_advance_the_time_without_a_coordinator() {
        let watermarks = &mut Watermarks::default();
        assert_eq!(ask(watermarks, 10, 0, 5), (None, Some(false)));
        assert_eq!(ask(watermarks, 20, 3, 9), (None, Some(false)));
        assert_eq!(ask(watermarks, 30, 5, 12), (Some(10), Some(false)));
        assert_eq!(ask(watermarks, 30 + TIMEOUT_MS_DEFAULT, 5, 20), (Some(10), Some(false)));
        assert_eq!(ask(watermarks, 31 + TIMEOUT_MS_DEFAULT, 5, 20), (Some(10), Some(true)));
        assert_eq!(ask(watermarks, 2_000_000, 20, 20), (Some(2_000_000), None));
    }

    #[test]
    fn a_coordinator_gives_the_start_and_the_timeout() {
        let hour_ms = 3_600_000;
        let watermarks = &mut Watermarks::new(Some(1));
        watermarks.described.insert((0, 3), Transaction { start_ms: Some(7), timeout_ms: hour_ms });
        assert_eq!(ask(watermarks, 10, 3, 9), (Some(7), Some(false)));
        assert_eq!(ask(watermarks, 7 + hour_ms, 3, 9), (Some(7), Some(false)));
        assert_eq!(ask(watermarks, 8 + hour_ms, 3, 9), (Some(7), Some(true)));
    }

    #[test]
    fn a_hanging_transaction_is_overdue_one_timeout_after_the_lake_has_seen_it() {
        let watermarks = &mut Watermarks::new(Some(1));
        watermarks.described.insert((0, 3), Transaction { start_ms: None, timeout_ms: 50 });
        assert_eq!(ask(watermarks, 100, 3, 9), (Some(1), Some(false)));
        assert_eq!(ask(watermarks, 151, 3, 9), (Some(1), Some(true)));
    }
}
