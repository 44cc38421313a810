//! Reads the committed records of a topic.
//!
//! The client's consumer hides leader epochs and its position after transaction markers.
//! The lake needs both, so it sends its own fetches. The shared reading gives the ends and the outcomes.

mod cursor;
mod history;
pub mod lookup;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use client::reading::{Lack, Remote, Snapshot};
use client::{ClientError, Cluster, Connection, OffsetSpec, Partition, TransactionFilter};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{FetchRequest, MetadataResponse};
use protocol::{ApiError, ErrorCode, Records, TopicPartition, Uuid};

use crate::error::{LakeError, Result};
pub use cursor::{Cursor, Gap, Offsets};
use history::Comparison;
pub use history::Fingerprints;

/// A broker's thread needs milliseconds to send 2 MiB, which delays its producers. So a near broker gets small fetches.
const FETCH_BYTES: (u128, u128) = (256 << 10, 2 << 20);
/// A fetch is large enough to reach this rate over the round trip to the broker: 256 MB/s.
const BYTES_PER_MICROSECOND: u128 = 256;
/// Each fetch lists all partitions. This size keeps the lists small compared to the records.
const BYTES_PER_PARTITION: u128 = 4 << 10;
/// How long a comparison waits for batches that only the tier has.
const TIER_WAIT_MS: i32 = 500;
/// A confirmation of the leaders would wait a minute for a broker that has frozen.
const SNAPSHOT_WAIT_MAX: Duration = Duration::from_secs(6);
/// The first version of Fetch that names topics by id, and the version before it.
const FETCH_BY_ID: i16 = 13;
const FETCH_BY_NAME: i16 = 12;

/// A topic. A topic that is created again with the same name has another id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub name: String,
    pub id: Uuid,
    pub cluster_id: String,
}

/// The ends of a topic's partitions.
pub struct Ends {
    /// The last stable offsets.
    pub stable: Offsets,
    /// The high watermarks of a moment before. Only an open transaction keeps a last stable offset below them.
    pub high: Offsets,
}

/// What its coordinator knows about an open transaction.
#[derive(Clone, Copy)]
pub struct Transaction {
    /// `None` if the transaction hangs: only the partition considers it open.
    pub start_ms: Option<i64>,
    pub timeout_ms: i64,
}

pub struct Reader {
    cluster: Cluster,
    topic: Topic,
    /// Empty if the leaders must be requested again.
    partitions: Vec<Partition>,
    /// Whether each partition has at least three replicas, so that one node's old files cannot change its history.
    is_replicated: bool,
    /// The shortest duration of a fetch so far.
    round_trip: Duration,
}

impl Reader {
    pub fn new(cluster: Cluster, topic: Topic) -> Reader {
        Reader { cluster, topic, partitions: Vec::new(), is_replicated: false, round_trip: Duration::MAX }
    }

    async fn refresh(&mut self) -> Result<()> {
        let response = self.cluster.metadata(Some(std::slice::from_ref(&self.topic.name)), false).await?;
        self.adopt(&response).await
    }

    /// Like `refresh`, but fails unless the broker is in contact with its cluster.
    pub async fn confirm_leaders(&mut self) -> Result<()> {
        let (_, response) = self.cluster.confirmed_metadata(Some(std::slice::from_ref(&self.topic.name))).await?;
        self.adopt(&response).await
    }

    async fn adopt(&mut self, response: &MetadataResponse) -> Result<()> {
        let found = response.topics.first().ok_or(ClientError::refused(ErrorCode::UnknownTopicOrPartition))?;
        check(found.error_code)?;
        if found.topic_id != self.topic.id {
            return Err(LakeError::Recreated);
        }

        self.is_replicated = found.partitions.iter().all(|it| it.replica_nodes.len() >= 3);
        self.partitions = self.cluster.partitions(&self.topic.name, false).await?;
        Ok(())
    }

    /// Returns the ends that confirmed leaders report.
    pub async fn ends(&mut self) -> Result<Ends> {
        self.confirm_leaders().await?;
        let mut source = Remote::new(&self.cluster);
        let snapshot =
            tokio::time::timeout(SNAPSHOT_WAIT_MAX, Snapshot::take(&mut source, &self.topic.name, None)).await;
        let snapshot = snapshot.map_err(|_| ClientError::refused(ErrorCode::RequestTimedOut))??;
        if !snapshot.is_confirmed {
            return Err(Lack::FormerLeader.into());
        }
        if snapshot.leaders.topic_id != self.topic.id {
            return Err(LakeError::Recreated);
        }
        self.partitions = snapshot.leaders.partitions;

        // The snapshot's last stable offsets are older than its ends, so new records alone can set them apart.
        let high = Offsets::from_iter(snapshot.extents.iter().map(|(partition, extent)| (*partition, extent.end)));
        if snapshot.extents.values().all(|extent| extent.stable_end == extent.end) {
            return Ok(Ends { stable: high.clone(), high });
        }
        let stable = self.list_offsets(high.keys().copied().collect(), OffsetSpec::Latest).await?;
        Ok(Ends { stable, high })
    }

    /// Returns the transaction that begins at an offset. `None` if it has ended, or if the lake may not describe it.
    pub async fn transaction(&mut self, partition: i32, offset: i64) -> Option<Transaction> {
        let tp = TopicPartition::new(self.topic.name.as_str(), partition);
        let producers = self.cluster.describe_producers(std::slice::from_ref(&tp), None).await.ok()?.remove(&tp)?;
        let producer = producers.iter().find(|it| it.current_txn_start_offset == offset)?;

        let filter = TransactionFilter { producer_ids: vec![producer.producer_id], ..TransactionFilter::default() };
        let listed = self.cluster.list_transactions(&filter).await.ok()?.into_values().flatten().next()?;
        let described = self.cluster.describe_transaction(&listed.transactional_id).await.ok()?;
        let start_ms = if described.partitions.contains(&tp) { described.start_ms } else { None };
        Some(Transaction { start_ms, timeout_ms: described.timeout_ms.into() })
    }

    /// Returns the first offset of each partition.
    pub async fn starts(&mut self) -> Result<Offsets> {
        self.refresh().await?;
        self.list_offsets(self.partitions.iter().map(|it| it.partition).collect(), OffsetSpec::Earliest).await
    }

    async fn list_offsets(&mut self, partitions: Vec<i32>, spec: OffsetSpec) -> Result<Offsets> {
        let wanted =
            partitions.into_iter().map(|partition| (TopicPartition::new(self.topic.name.as_str(), partition), spec));
        let found = self.cluster.list_offsets(wanted.collect(), true).await?;
        found.into_iter().map(|(tp, found)| Ok((tp.partition, found?.offset))).collect()
    }

    /// Fetches once from each leader, without waiting for new records. A failed partition does not stop the others.
    pub async fn fetch(&mut self, cursor: &mut Cursor) -> Result<()> {
        if self.partitions.is_empty() {
            self.refresh().await?;
        }

        let mut by_leader = BTreeMap::<i32, Vec<Partition>>::new();
        for partition in &self.partitions {
            by_leader.entry(partition.leader).or_default().push(*partition);
        }
        let mut by_leader = Vec::from_iter(by_leader);
        // The partitions that waited longest come first, because a response and the cursor have limited room.
        for (_, partitions) in &mut by_leader {
            partitions.sort_by_key(|it| cursor.turn(it.partition));
        }
        by_leader.sort_by_key(|(_, partitions)| cursor.turn(partitions[0].partition));

        let mut result = Ok(());
        for (leader, partitions) in by_leader {
            if !cursor.is_full() {
                result = result.and(self.fetch_from(leader, &partitions, cursor).await);
            }
        }
        if result.is_err() {
            self.partitions.clear();
        }
        result
    }

    /// Lets the cursor notice which of the read records the logs have lost. Adds no rows.
    pub async fn find_losses(&mut self, cursor: &mut Cursor) -> Result<()> {
        self.refresh().await?;
        let mut begun = self.partitions.clone();
        begun.retain(|it| cursor.position(it.partition).offset > 0);
        begun.sort_by_key(|it| it.leader);

        // A cursor without room is always full, so the fetches add no rows.
        let bytes_max = std::mem::take(&mut cursor.bytes_max);
        let mut result = Ok(());
        for led in begun.chunk_by(|a, b| a.leader == b.leader) {
            result = result.and(self.fetch_from(led[0].leader, led, cursor).await);
        }
        cursor.bytes_max = bytes_max;
        result
    }

    fn fetch_version(&self) -> i16 {
        if self.topic.id.is_zero() { FETCH_BY_NAME } else { FETCH_BY_ID }
    }

    async fn fetch_from(&mut self, leader: i32, partitions: &[Partition], cursor: &mut Cursor) -> Result<()> {
        let connection = self.cluster.node(leader).await?;
        let sent = Instant::now();
        let response = connection.call_up_to(&self.request(partitions, cursor), self.fetch_version()).await?;
        self.round_trip = self.round_trip.min(sent.elapsed());
        check(response.error_code)?;

        let mut result = Ok(());
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            result = result.and(self.on_partition(&connection, data, partitions, cursor).await);
        }

        if let Ok(throttle_ms @ 1..) = u64::try_from(response.throttle_time_ms) {
            tokio::time::sleep(Duration::from_millis(throttle_ms)).await;
        }
        result
    }

    /// Checks once for each connection that a log which reaches the position has the records that the lake has read.
    async fn compare_history(
        &mut self,
        leader: &Connection,
        partition: i32,
        log_start: i64,
        cursor: &mut Cursor,
    ) -> Result<()> {
        if cursor.compared.get(&partition).is_some_and(Connection::is_open) {
            return Ok(());
        }

        let position = cursor.position(partition).offset;
        cursor.fingerprints.truncate(partition, position);
        let [oldest, recent, last_end] = cursor.fingerprints.bounds(partition).unwrap_or([position; 3]);

        // Compare the recent batches first, and all known batches only if the last one is not confirmed.
        let mut found = self.compare(leader, Comparison::new(partition, log_start, recent, position), cursor).await?;
        if found.confirmed < position {
            found.end = found.end.min(self.first_unread(partition, cursor).await?);
        }
        if found.confirmed < last_end {
            found = self.compare(leader, Comparison::new(partition, log_start, oldest, found.end), cursor).await?;
        }

        cursor.conclude(&found, self.is_replicated)?;
        cursor.compared.insert(partition, leader.clone());
        Ok(())
    }

    /// A later timestamp shows a new record also where the lake has no fingerprint.
    async fn first_unread(&mut self, partition: i32, cursor: &Cursor) -> Result<i64> {
        let position = cursor.position(partition).offset;
        let Some(from) = cursor.unread_timestamp(partition) else { return Ok(position) };

        let found = match self.list_offsets(vec![partition], OffsetSpec::Timestamp(from)).await {
            Err(LakeError::Client(ClientError::Refused(ApiError { code, .. }))) if is_unreadable(code) => {
                return Ok(position);
            }
            found => found?.get(&partition).map_or(position, |offset| cursor.first_unread(partition, *offset)),
        };
        if found < position {
            // The search names the topic, which can have been created again.
            self.refresh().await?;
        }
        Ok(found)
    }

    /// Fetches the batches of a comparison, as far as they are readable.
    async fn compare(&self, leader: &Connection, mut found: Comparison, cursor: &Cursor) -> Result<Comparison> {
        while found.next < found.end {
            let mut request = FetchRequest {
                isolation_level: 0,
                min_bytes: 1,
                max_wait_ms: TIER_WAIT_MS,
                ..self.request(&[], cursor)
            };
            let partition = found.partition;
            let fetch_offset = found.next;
            let partition_max_bytes = FETCH_BYTES.0 as i32;
            let wanted = FetchPartition { partition, fetch_offset, partition_max_bytes, ..Default::default() };
            request.topics[0].partitions.push(wanted);

            let response = leader.call_up_to(&request, self.fetch_version()).await?;
            check(response.error_code)?;
            let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
            if let Ok(throttle_ms @ 1..) = u64::try_from(response.throttle_time_ms) {
                tokio::time::sleep(Duration::from_millis(throttle_ms)).await;
                if data.is_none() {
                    continue;
                }
            }

            let Some(data) = data else { break };
            if !is_unreadable(data.error_code.into()) {
                check(data.error_code)?;
            }
            let Records::Bytes(batches) = data.records else { break };
            if !found.add(&batches, &cursor.fingerprints) {
                break;
            }
        }
        Ok(found)
    }

    fn request(&self, partitions: &[Partition], cursor: &Cursor) -> FetchRequest {
        let max_bytes = fetch_bytes(self.round_trip, partitions.len());
        let wanted = |partition: &Partition| FetchPartition {
            partition: partition.partition,
            current_leader_epoch: partition.leader_epoch,
            fetch_offset: cursor.position(partition.partition).offset,
            last_fetched_epoch: cursor.position(partition.partition).epoch,
            partition_max_bytes: max_bytes,
            ..FetchPartition::default()
        };

        let partitions = partitions.iter().map(wanted).collect();
        FetchRequest {
            max_bytes,
            isolation_level: 1,
            topics: vec![FetchTopic { topic: self.topic.name.clone(), topic_id: self.topic.id, partitions }],
            ..FetchRequest::default()
        }
    }

    async fn on_partition(
        &mut self,
        leader: &Connection,
        data: PartitionData,
        asked: &[Partition],
        cursor: &mut Cursor,
    ) -> Result<()> {
        let partition = data.partition_index;
        let error = ErrorCode::from(data.error_code);
        let position = cursor.position(partition);
        let epoch_in = |all: &[Partition]| all.iter().find(|it| it.partition == partition).map(|it| it.leader_epoch);
        let has_newer_epoch = error == ErrorCode::UnknownLeaderEpoch && Some(position.epoch) > epoch_in(asked);
        if error != ErrorCode::OffsetOutOfRange && !has_newer_epoch {
            check(data.error_code)?;
            if data.diverging_epoch.end_offset < 0 {
                self.compare_history(leader, partition, data.log_start_offset, cursor).await?;
            }
            return cursor.add(data);
        }

        // The position is outside the log, or its epoch is newer than the leader's.
        let start = self.list_offsets(vec![partition], OffsetSpec::Earliest).await?;
        let end = self.list_offsets(vec![partition], OffsetSpec::Latest).await?;
        let range = start.get(&partition).zip(end.get(&partition));
        let (start, end) = range.ok_or(ClientError::refused(ErrorCode::UnknownTopicOrPartition))?;

        if has_newer_epoch || position.offset >= *start {
            // Either the broker is a former leader, or the cluster has lost records.
            // Only the latter may move the position back.
            self.cluster.know_leader_epoch(&self.topic.name, partition, position.epoch);
            self.confirm_leaders().await?;
            if epoch_in(&self.partitions) != epoch_in(asked) {
                return Err(ClientError::refused(ErrorCode::FencedLeaderEpoch).into());
            }
        }

        cursor.reset(partition, *start, *end)?;
        self.compare_history(leader, partition, *start, cursor).await
    }
}

/// Returns the maximum size of a response. A broker still sends a larger first batch.
fn fetch_bytes(round_trip: Duration, partitions: usize) -> i32 {
    let wanted = (round_trip.as_micros() * BYTES_PER_MICROSECOND).max(partitions as u128 * BYTES_PER_PARTITION);
    wanted.clamp(FETCH_BYTES.0, FETCH_BYTES.1) as i32
}

/// Damage or an outage of the tier must not stop the reading of newer records.
fn is_unreadable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::KafkaStorageError
            | ErrorCode::CorruptMessage
            | ErrorCode::RequestTimedOut
            | ErrorCode::UnknownServerError
    )
}

fn check(code: i16) -> Result<()> {
    if code == 0 { Ok(()) } else { Err(ClientError::refused(code.into()).into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_grows_with_the_round_trip_and_with_the_partitions() {
        let bytes = |micros, partitions| fetch_bytes(Duration::from_micros(micros), partitions);
        assert_eq!([bytes(200, 6), bytes(4000, 6), bytes(200, 256)], [256 << 10, 1_024_000, 1 << 20]);
        assert_eq!(fetch_bytes(Duration::MAX, 1), 2 << 20);
    }
}
