//! Reads a range of offsets in one partition.

use std::ops::Range;
use std::time::Duration;

use client::{Cluster, Consumer, ConsumerOptions, ConsumerRecord, Start};
use tokio::time::Instant;

use crate::terminal::failure::Failure;

/// Reads the committed records of a range. A copy of an aborted record would look committed.
pub(crate) struct RangeReader {
    consumer: Consumer,
    end: i64,
    /// The reader fails if no position changes for this long.
    timeout: Duration,
}

impl RangeReader {
    pub(crate) async fn new(
        cluster: &Cluster,
        (topic, partition): &(String, i32),
        range: Range<i64>,
    ) -> Result<RangeReader, Failure> {
        // A reset would pass over the records that retention deletes during the copy.
        let options =
            ConsumerOptions { read_committed: true, reset: Start::Fail, creates_topics: false, ..Default::default() };
        let start = (topic.clone(), *partition, Start::At(range.start));
        Ok(RangeReader {
            consumer: Consumer::assign(cluster.duplicate().await?, options, vec![start]),
            end: range.end,
            timeout: cluster.options().retry_for,
        })
    }

    /// Returns the next records, which can be none. `None` after the end of the range.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<ConsumerRecord>>, Failure> {
        if self.consumer.offsets().into_iter().any(|(_, offset)| offset >= self.end) {
            return Ok(None);
        }
        let before = self.consumer.offsets();
        let deadline = Instant::now() + self.timeout;
        while Instant::now() < deadline {
            let polled = self.consumer.poll().await;
            let mut records = polled.map_err(|error| Failure::Failed(format!("Cannot read the records: {error}")))?;
            if self.consumer.offsets() != before {
                records.retain(|record| record.offset < self.end);
                return Ok(Some(records));
            }
        }
        Err(Failure::failed("Cannot read the records: their leaders have sent none within --timeout."))
    }
}
