//! The offsets of a topic at the start of a reading.

use std::collections::BTreeMap;
use std::ops::Range;

use protocol::ErrorCode;
use protocol::messages::ListOffsetsRequest;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use tokio::time::{Instant, sleep};

use super::source::send;
use super::{Leaders, RETRY_PAUSE, ReadError, Source};
use crate::error::check;
use crate::{ClientError, OffsetSpec, Partition};

/// The offsets of a partition, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The log start offset.
    pub start: i64,
    /// The last stable offset. If it is below the end, an open transaction begins there.
    pub stable_end: i64,
    /// The high watermark.
    pub end: i64,
}

impl Extent {
    /// Returns all offsets.
    pub fn offsets(&self) -> Range<i64> {
        self.start..self.end
    }
}

/// The offsets that a reading covers.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The name of the topic.
    pub topic: String,
    /// The leaders that have reported the offsets.
    pub leaders: Leaders,
    /// Whether no former leader can be among them.
    pub is_confirmed: bool,
    /// By partition.
    pub extents: BTreeMap<i32, Extent>,
}

impl Snapshot {
    /// Asks for the offsets of one partition, or of all partitions.
    ///
    /// # Errors
    /// A temporary error only after the [patience](Source::patience) of the source.
    pub async fn take(source: &mut impl Source, topic: &str, only: Option<i32>) -> Result<Snapshot, ReadError> {
        // The leaders that are known from now on have each record that was committed before.
        let is_confirmed = source.confirm(topic).await?;

        let began = Instant::now();
        loop {
            let leaders = source.leaders(topic).await?;
            match extents(source, topic, &leaders, only).await {
                Ok(extents) => return Ok(Snapshot { topic: topic.to_owned(), leaders, is_confirmed, extents }),
                Err(error) if error.is_temporary(source, began.elapsed()) => sleep(RETRY_PAUSE).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the offset of a partition's first record with at least this timestamp, or else its end.
    ///
    /// # Errors
    /// If its leader does not answer.
    pub async fn offset_at(&self, source: &mut impl Source, partition: i32, time_ms: i64) -> Result<i64, ReadError> {
        let end = self.extents.get(&partition).map_or(0, |extent| extent.end);
        let found =
            list(source, &self.topic, &[self.leaders.of(partition)], OffsetSpec::Timestamp(time_ms), false).await?;
        Ok(if found[0] < 0 { end } else { found[0].min(end) })
    }

    /// Returns the number of offsets in all partitions.
    pub fn offsets(&self) -> u64 {
        self.extents.values().map(|extent| extent.end.abs_diff(extent.start)).fold(0, u64::saturating_add)
    }
}

async fn extents(
    source: &mut impl Source,
    topic: &str,
    leaders: &Leaders,
    only: Option<i32>,
) -> Result<BTreeMap<i32, Extent>, ReadError> {
    let mut wanted = leaders.partitions.clone();
    wanted.retain(|it| only.is_none_or(|only| only == it.partition));
    wanted.sort_by_key(|it| it.leader);
    let by_leader = Vec::from_iter(wanted.chunk_by(|a, b| a.leader == b.leader));

    let mut extents = BTreeMap::new();
    for led in by_leader {
        // In this order, each transaction below the last stable offset has its marker below the end.
        let stable_ends = list(source, topic, led, OffsetSpec::Latest, true).await?;
        let ends = list(source, topic, led, OffsetSpec::Latest, false).await?;
        let starts = list(source, topic, led, OffsetSpec::Earliest, false).await?;
        for (index, it) in led.iter().enumerate() {
            let start = starts[index];
            let stable_end = stable_ends[index].max(start);
            extents.insert(it.partition, Extent { start, stable_end, end: ends[index].max(stable_end) });
        }
    }

    // Apache Kafka confirms nothing, so only a later epoch shows that a former leader has answered.
    let later = source.leaders(topic).await?;
    match wanted.iter().find(|it| later.of(it.partition) != **it) {
        Some(it) => Err(ReadError::of(it.partition, it.leader, ClientError::refused(ErrorCode::FencedLeaderEpoch))),
        None => Ok(extents),
    }
}

/// Returns an offset for each of these partitions, which have one leader.
async fn list(
    source: &mut impl Source,
    topic: &str,
    led: &[Partition],
    spec: OffsetSpec,
    read_committed: bool,
) -> Result<Vec<i64>, ReadError> {
    let Partition { partition: first, leader, .. } = led[0];
    let wanted = |it: &Partition| ListOffsetsPartition {
        partition_index: it.partition,
        current_leader_epoch: it.leader_epoch,
        timestamp: spec.timestamp(),
    };
    let topics = vec![ListOffsetsTopic { name: topic.to_owned(), partitions: led.iter().map(wanted).collect() }];
    let isolation_level = read_committed.into();
    let request = ListOffsetsRequest { replica_id: -1, isolation_level, topics, ..Default::default() };
    let response = send(source, leader, &request).await.map_err(|error| ReadError::of(first, leader, error))?;

    let answers = response.topics.into_iter().flat_map(|topic| topic.partitions);
    let answers = BTreeMap::from_iter(answers.map(|it| (it.partition_index, it)));
    let may_have_none = matches!(spec, OffsetSpec::Timestamp(_));
    let offset = |partition| {
        let answer = answers.get(&partition).filter(|it| it.error_code != 0 || it.offset >= 0 || may_have_none);
        let answer = answer.ok_or(ClientError::refused(ErrorCode::OffsetNotAvailable))?;
        check(answer.error_code, None).map(|()| answer.offset)
    };
    led.iter().map(|it| offset(it.partition).map_err(|error| ReadError::of(it.partition, leader, error))).collect()
}
