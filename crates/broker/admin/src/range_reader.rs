//! Reads ranges of offsets.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use client::{Cluster, Consumer, ConsumerOptions, ConsumerRecord, Start};
use protocol::TopicPartition;
use tokio::time::Instant;

type Failure = crate::Failure<String>;

/// A range of offsets for each partition.
pub type Ranges = BTreeMap<TopicPartition, Range<i64>>;

/// Reads each partition to the end of its range.
pub struct RangeReader {
    consumer: Consumer,
    /// The ranges whose end the reader has not reached.
    ranges: Ranges,
    /// The reader fails if no position changes for this long.
    timeout: Duration,
}

impl RangeReader {
    /// Reads the committed records of a range. A copy of an aborted record would look committed.
    pub async fn new(cluster: &Cluster, partition: &TopicPartition, range: Range<i64>) -> Result<RangeReader, Failure> {
        let options = ConsumerOptions { read_committed: true, ..Default::default() };
        Ok(RangeReader::of_all(cluster.duplicate().await?, options, [(partition.clone(), range)].into()))
    }

    /// Reads several partitions at once.
    pub fn of_all(cluster: Cluster, options: ConsumerOptions, mut ranges: Ranges) -> RangeReader {
        // A reset would pass over the records that retention deletes in the meantime.
        let options = ConsumerOptions { reset: Start::Fail, creates_topics: false, ..options };
        let timeout = cluster.options().retry_for;
        ranges.retain(|_, range| range.start < range.end);
        RangeReader { consumer: Consumer::assign(cluster, options, starts(&ranges)), ranges, timeout }
    }

    /// Returns the next records, which can be none. `None` after the end of all ranges.
    pub async fn next(&mut self) -> Result<Option<Vec<ConsumerRecord>>, Failure> {
        for (partition, offset) in self.consumer.offsets() {
            if self.ranges.get(&partition).is_some_and(|range| offset >= range.end) {
                self.ranges.remove(&partition);
                self.consumer.unassign(&partition);
            }
        }
        if self.ranges.is_empty() {
            return Ok(None);
        }

        let before = self.consumer.offsets();
        let deadline = Instant::now() + self.timeout;
        while Instant::now() < deadline {
            let polled = self.consumer.poll().await;
            let mut records = polled.map_err(|error| Failure::Refused(format!("Cannot read the records: {error}")))?;
            if self.consumer.offsets() != before {
                records.retain(|record| {
                    let range = self.ranges.get(&TopicPartition::new(record.topic.clone(), record.partition));
                    range.is_some_and(|range| record.offset < range.end)
                });
                return Ok(Some(records));
            }
        }
        Err(Failure::Refused(format!("Cannot read the records: their leaders have sent none for {:?}.", self.timeout)))
    }
}

/// Returns the starts of the ranges for [`Consumer::assign`].
pub fn starts(ranges: &Ranges) -> Vec<(String, i32, Start)> {
    ranges.iter().map(|(tp, range)| (tp.topic.to_string(), tp.partition, Start::At(range.start))).collect()
}
