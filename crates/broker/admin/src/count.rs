//! The number of messages at some offsets. Transaction markers and compaction make it smaller than the number of
//! offsets, and only a reading shows by how much.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Sum;
use std::ops::Range;
use std::time::Duration;

use client::Cluster;
use client::reading::{Lack, Reading, Remote, Snapshot};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A preview reads no more than this. For a larger amount, it gives an upper limit.
const OFFSETS_MAX: u64 = 200_000;
const BYTES_MAX: usize = 16 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// A number of messages, or its upper limit. It prints as `898` or `up to 898`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Count {
    /// The true number is never larger.
    pub messages: u64,
    /// Whether the true number cannot be smaller either.
    pub is_exact: bool,
}

impl Count {
    /// Returns an upper limit. Zero is always exact.
    pub fn up_to(messages: u64) -> Count {
        Count { messages, is_exact: messages == 0 }
    }
}

impl Sum for Count {
    fn sum<I: Iterator<Item = Count>>(counts: I) -> Count {
        counts.fold(Count::up_to(0), |sum, count| Count {
            messages: sum.messages.saturating_add(count.messages),
            is_exact: sum.is_exact && count.is_exact,
        })
    }
}

impl fmt::Display for Count {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}", if self.is_exact { "" } else { "up to " }, self.messages)
    }
}

pub(crate) fn length(offsets: &Range<i64>) -> u64 {
    offsets.end.saturating_sub(offsets.start).max(0).unsigned_abs()
}

/// A batch.
#[derive(Debug)]
struct Run {
    /// Empty for a batch without messages, whose bytes still count for a size limit.
    offsets: Range<i64>,
    /// Whether each offset has a message that each consumer gets, whatever its isolation level.
    is_exact: bool,
    bytes: usize,
}

/// The offsets of a topic that have messages. The default has read nothing, and gives only upper limits.
#[derive(Debug, Default)]
pub struct Tally {
    /// By partition: the offsets that were read, and their batches.
    partitions: BTreeMap<i32, (Range<i64>, Vec<Run>)>,
}

impl Tally {
    /// Reads these offsets of each partition. Returns the default if they are too many, if the user may not read them,
    /// or if a leader does not answer.
    pub async fn read(cluster: &Cluster, topic: &str, offsets: &BTreeMap<i32, Range<i64>>) -> Tally {
        let amount = offsets.values().map(length).fold(0, u64::saturating_add);
        if !(1..=OFFSETS_MAX).contains(&amount) {
            return Tally::default();
        }
        // With this client id, the broker does not take the read for that of a consumer.
        let options = client::ClientOptions { client_id: client::REPORT_CLIENT_ID.into(), ..cluster.options().clone() };
        let reading = Tally::read_all(Remote::new(&cluster.with_options(options)), topic, offsets);
        tokio::time::timeout(READ_TIMEOUT, reading).await.ok().flatten().unwrap_or_default()
    }

    async fn read_all(mut source: Remote, topic: &str, offsets: &BTreeMap<i32, Range<i64>>) -> Option<Tally> {
        let mut snapshot = Snapshot::take(&mut source, topic, None).await.ok()?;
        snapshot.extents.retain(|partition, _| offsets.contains_key(partition));

        let mut tally = Tally::default();
        for (partition, extent) in &mut snapshot.extents {
            let wanted = &offsets[partition];
            tally.partitions.insert(*partition, (wanted.start..wanted.end.min(extent.end), Vec::new()));
            extent.start = extent.start.max(wanted.start);
            extent.end = extent.end.min(wanted.end).max(extent.start);
            extent.stable_end = extent.stable_end.clamp(extent.start, extent.end);
        }

        let mut reading = Reading::new(&snapshot);
        let mut bytes_left = BYTES_MAX;
        while let Some(batches) = reading.next(&mut source).await.ok()? {
            for batch in batches {
                let header = &batch.header;
                let bytes = batch.bytes.len();
                bytes_left = bytes_left.checked_sub(bytes)?;
                let has_messages = !header.is_control() && header.records_count > 0;
                let start = if has_messages { batch.offsets.start.max(header.base_offset) } else { batch.offsets.end };
                let is_exact = batch.is_visible() && header.records_count > header.last_offset_delta;
                let run = Run { offsets: start..batch.offsets.end, is_exact, bytes };
                tally.partitions.get_mut(&batch.partition)?.1.push(run);
            }
        }

        let answer = reading.finish(&mut source, tally).await.ok()?;
        let (tally, _) = answer.accept(|lack| matches!(lack, Lack::OpenTransaction { .. })).ok()?;
        Some(tally)
    }

    fn runs(&self, partition: i32, offsets: &Range<i64>) -> Option<&[Run]> {
        let (read, runs) = self.partitions.get(&partition)?;
        (read.start <= offsets.start && offsets.end <= read.end).then_some(runs)
    }

    /// Returns the number of messages at these offsets. Aborted messages count, because a consumer can read them.
    pub fn count(&self, partition: i32, offsets: &Range<i64>) -> Count {
        let Some(runs) = self.runs(partition, offsets) else { return Count::up_to(length(offsets)) };
        let within = |run: &Run| {
            let messages = length(&(run.offsets.start.max(offsets.start)..run.offsets.end.min(offsets.end)));
            Count { messages, is_exact: run.is_exact || messages == 0 }
        };
        runs.iter().map(within).sum()
    }

    /// Returns the first of these offsets from which the rest fits into `bytes_max`, or `None` if they were not read.
    pub fn start_within(&self, partition: i32, offsets: &Range<i64>, bytes_max: u64) -> Option<i64> {
        let mut bytes = 0;
        for run in self.runs(partition, offsets)?.iter().rev() {
            bytes += run.bytes as u64;
            if bytes > bytes_max {
                return Some(run.offsets.end);
            }
        }
        Some(offsets.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The offsets 2 and 5 are markers, and the transaction at 3 and 4 is aborted.
    fn tally() -> Tally {
        let runs = [(0..2, true), (3..5, false), (6..10, true)];
        let runs = runs.map(|(offsets, is_exact)| Run { offsets, is_exact, bytes: 100 });
        Tally { partitions: BTreeMap::from([(0, (0..10, runs.into()))]) }
    }

    #[test]
    fn a_count_omits_markers_and_is_exact_only_for_committed_messages_that_were_read() {
        let counts = [0..3, 1..8, 5..10, 8..12, 4..4].map(|offsets| tally().count(0, &offsets).to_string());
        assert_eq!(counts, ["2", "up to 5", "4", "up to 4", "0"]);
        assert_eq!(tally().count(1, &(0..3)), Count::up_to(3));
    }

    #[test]
    fn a_size_limit_keeps_the_newest_batches_that_fit() {
        let starts = [0, 100, 299, 300].map(|bytes_max| tally().start_within(0, &(0..10), bytes_max));
        assert_eq!(starts, [10, 5, 2, 0].map(Some));
    }
}
