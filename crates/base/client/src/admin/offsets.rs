//! Looks up offsets and deletes records.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;

use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{DeleteRecordsRequest, ListOffsetsRequest};
use protocol::{ErrorCode, Request, TopicPartition};
use tokio::time::Instant;

use crate::cluster::{Cluster, millis};
use crate::connection::Connection;
use crate::error::{ClientError, check, unsupported};

/// Which offset of a partition to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The offset of the next record.
    Latest,
    /// The offset of the oldest record.
    Earliest,
    /// The offset of the record with the largest timestamp (KIP-734).
    MaxTimestamp,
    /// The offset of the oldest record in the broker's own log directories (KIP-405).
    EarliestLocal,
    /// The offset of the newest record in remote storage (KIP-1005).
    LatestTiered,
    /// The offset of the oldest record that is not in remote storage yet (KIP-1023).
    EarliestPendingUpload,
    /// The offset of the first record with this timestamp or a newer one, in milliseconds since 1970.
    Timestamp(i64),
}

impl OffsetSpec {
    /// Returns the value of the timestamp field in the request.
    pub fn timestamp(self) -> i64 {
        match self {
            OffsetSpec::Latest => -1,
            OffsetSpec::Earliest => -2,
            OffsetSpec::MaxTimestamp => -3,
            OffsetSpec::EarliestLocal => -4,
            OffsetSpec::LatestTiered => -5,
            OffsetSpec::EarliestPendingUpload => -6,
            OffsetSpec::Timestamp(timestamp) => timestamp,
        }
    }

    /// Returns the first version of ListOffsets that supports this.
    /// Older brokers would treat the number as a timestamp.
    fn since(self) -> i16 {
        match self {
            OffsetSpec::Latest | OffsetSpec::Earliest | OffsetSpec::Timestamp(_) => 1,
            OffsetSpec::MaxTimestamp => 7,
            OffsetSpec::EarliestLocal => 8,
            OffsetSpec::LatestTiered => 9,
            OffsetSpec::EarliestPendingUpload => 11,
        }
    }
}

/// An offset and its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    /// The offset; -1 if no record matches.
    pub offset: i64,
    /// The record's timestamp in milliseconds since 1970; -1 if the lookup was not by timestamp.
    pub timestamp: i64,
}

/// The result for each partition of a request.
pub type ByPartition<T> = BTreeMap<TopicPartition, Result<T, ClientError>>;

/// A request to one leader. With an `AsyncFn`, the compiler cannot prove that its callers are `Send`.
type LeaderCall<'a, T> = Pin<Box<dyn Future<Output = Result<Answers<T>, ClientError>> + Send + 'a>>;
type Answers<T> = Vec<(TopicPartition, Result<T, ClientError>)>;

impl Cluster {
    /// Looks up offsets. A partition that does not exist or has no leader has its own error in the result.
    ///
    /// # Errors
    /// If no broker can be reached.
    pub async fn list_offsets(
        &mut self,
        wanted: Vec<(TopicPartition, OffsetSpec)>,
        read_committed: bool,
    ) -> Result<ByPartition<FoundOffset>, ClientError> {
        self.call_leaders(wanted, |leader, partitions| Box::pin(list_offsets(leader, partitions, read_committed))).await
    }

    /// Deletes the records before the given offset of each partition; -1 stands for the high watermark.
    /// Returns the new log start offsets.
    ///
    /// # Errors
    /// If no broker can be reached.
    pub async fn delete_records(
        &mut self,
        before: Vec<(TopicPartition, i64)>,
    ) -> Result<ByPartition<i64>, ClientError> {
        let timeout_ms = millis(self.options().request_timeout);
        self.call_leaders(before, |leader, partitions| Box::pin(delete_records(leader, partitions, timeout_ms))).await
    }

    /// Sends a request to the leader of each partition. Retries the partitions with temporary errors.
    async fn call_leaders<T: Copy, Answer>(
        &mut self,
        wanted: Vec<(TopicPartition, T)>,
        call: impl for<'a> Fn(&'a Connection, &'a [(TopicPartition, T)]) -> LeaderCall<'a, Answer>,
    ) -> Result<ByPartition<Answer>, ClientError> {
        let deadline = Instant::now() + self.options().retry_for;
        let mut answers = ByPartition::new();
        let mut open = wanted;
        loop {
            match self.call_leaders_once(&open, &call).await {
                // The metadata names a dead leader until the controller fences it.
                Err(error) if error.is_retriable() && self.pause(deadline).await => continue,
                new => answers.extend(new?),
            }

            open.retain(|(tp, _)| matches!(answers.get(tp), Some(Err(error)) if is_temporary(error)));
            if open.is_empty() || !self.pause(deadline).await {
                return Ok(answers);
            }
        }
    }

    async fn call_leaders_once<T: Copy, Answer>(
        &mut self,
        wanted: &[(TopicPartition, T)],
        call: &impl for<'a> Fn(&'a Connection, &'a [(TopicPartition, T)]) -> LeaderCall<'a, Answer>,
    ) -> Result<ByPartition<Answer>, ClientError> {
        let mut answers = ByPartition::new();
        let mut by_leader: BTreeMap<i32, Vec<(TopicPartition, T)>> = BTreeMap::new();
        let leaders = self.leaders_of(wanted.iter().map(|(tp, _)| tp.topic.to_string()).collect()).await?;
        for (tp, what) in wanted {
            match leaders.get(tp) {
                Some(leader) if *leader >= 0 => {
                    by_leader.entry(*leader).or_default().push((tp.clone(), *what));
                }
                Some(_) => {
                    answers.insert(tp.clone(), Err(ClientError::refused(ErrorCode::LeaderNotAvailable)));
                }
                None => {
                    answers.insert(tp.clone(), Err(ClientError::refused(ErrorCode::UnknownTopicOrPartition)));
                }
            }
        }

        for (leader, partitions) in by_leader {
            let connection = self.node(leader).await?;
            answers.extend(call(&connection, &partitions).await?);
        }
        Ok(answers)
    }

    /// Returns the leader of each partition of these topics, -1 if it has none.
    async fn leaders_of(&mut self, topics: BTreeSet<String>) -> Result<BTreeMap<TopicPartition, i32>, ClientError> {
        if topics.is_empty() {
            return Ok(BTreeMap::new());
        }

        let topics: Vec<String> = topics.into_iter().collect();
        let metadata = self.metadata(Some(&topics), false).await?;

        let mut leaders = BTreeMap::new();
        for topic in metadata.topics {
            let name = topic.name.unwrap_or_default();
            for partition in topic.partitions {
                leaders.insert(TopicPartition::new(name.as_str(), partition.partition_index), partition.leader_id);
            }
        }
        Ok(leaders)
    }
}

/// Whether a retry may succeed soon. A missing topic or leader can last forever, so those errors are returned at once.
fn is_temporary(error: &ClientError) -> bool {
    let lasting = [ErrorCode::UnknownTopicOrPartition, ErrorCode::LeaderNotAvailable];
    error.is_retriable() && error.code().is_none_or(|code| !lasting.contains(&code))
}

/// Sends a ListOffsets request to a leader.
pub(crate) async fn list_offsets(
    leader: &Connection,
    partitions: &[(TopicPartition, OffsetSpec)],
    read_committed: bool,
) -> Result<Vec<(TopicPartition, Result<FoundOffset, ClientError>)>, ClientError> {
    let version = leader.version::<ListOffsetsRequest>(i16::MAX)?;
    if partitions.iter().any(|(_, spec)| spec.since() > version) {
        return Err(unsupported(ListOffsetsRequest::API_KEY));
    }

    let request = ListOffsetsRequest {
        replica_id: -1,
        isolation_level: i8::from(read_committed),
        topics: by_topic(partitions, |partition_index, spec| ListOffsetsPartition {
            partition_index,
            timestamp: spec.timestamp(),
            ..ListOffsetsPartition::default()
        })
        .map(|(name, partitions)| ListOffsetsTopic { name, partitions })
        .collect(),
        ..ListOffsetsRequest::default()
    };
    let response = leader.call(&request).await?;
    let mut answers = Vec::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let found = FoundOffset { offset: partition.offset, timestamp: partition.timestamp };
            let answer = check(partition.error_code, None).map(|()| found);
            answers.push((TopicPartition::new(topic.name.as_str(), partition.partition_index), answer));
        }
    }
    Ok(answers)
}

async fn delete_records(
    leader: &Connection,
    partitions: &[(TopicPartition, i64)],
    timeout_ms: i32,
) -> Result<Vec<(TopicPartition, Result<i64, ClientError>)>, ClientError> {
    let topics = by_topic(partitions, |partition_index, offset| DeleteRecordsPartition { partition_index, offset })
        .map(|(name, partitions)| DeleteRecordsTopic { name, partitions })
        .collect();
    let response = leader.call(&DeleteRecordsRequest { topics, timeout_ms }).await?;
    let mut answers = Vec::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let log_start = check(partition.error_code, None).map(|()| partition.low_watermark);
            answers.push((TopicPartition::new(topic.name.as_str(), partition.partition_index), log_start));
        }
    }
    Ok(answers)
}

/// Groups partitions by topic, as requests need them.
fn by_topic<T: Copy, P>(
    partitions: &[(TopicPartition, T)],
    partition: impl Fn(i32, T) -> P,
) -> impl Iterator<Item = (String, Vec<P>)> {
    let mut topics: BTreeMap<String, Vec<P>> = BTreeMap::new();
    for (TopicPartition { topic, partition: index }, what) in partitions {
        topics.entry(topic.to_string()).or_default().push(partition(*index, *what));
    }
    topics.into_iter()
}
