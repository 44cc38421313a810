//! Reads the committed batches of `_schemas` from its leader, on this broker or on another one.
//!
//! Unlike Fetch, it needs no ACL on the topic, and it says whether a new leader's high watermark covers all
//! acknowledged records.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, ReadSchemasRequest, ReadSchemasResponse};
use protocol::records::Batches;
use protocol::{ErrorCode, Uuid};
use replica::Replica;
use storage::{Log, ReadLimit, ReadRequest};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::Schemas;
use crate::node::Node;
use crate::partitions::{Partition, Partitions};

/// A larger batch is read as a whole.
const READ_BYTES: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(3);
/// The time for which the leader waits for a new record.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// An offset in the log of one leadership. After an unclean election or an erasure, the same offset can follow other
/// records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bookmark {
    pub(super) topic_id: Uuid,
    pub(super) leader: i32,
    pub(super) leader_epoch: i32,
    /// A checksum of the topic's erasures. It changes again when the leader confirms one, because it can have learned
    /// it late.
    pub(super) erasures: u32,
    /// The next offset to read.
    pub(super) offset: i64,
}

impl Bookmark {
    /// Returns `None` without a leader.
    pub(super) fn start_of(image: &metadata::Image, topic: &metadata::Topic) -> Option<Bookmark> {
        let first = topic.partition(0)?;
        let leader = first.leading_broker()?;
        let leader_epoch = first.leader_epoch;
        let erasures = image.erasures.iter().filter(|it| it.request.topic_id == topic.id).fold(0, |sum, erasure| {
            let sum = crc32c::crc32c_append(sum, &erasure.request.erasure_id.0);
            crc32c::crc32c_append(sum, &[erasure.awaits(leader).into()])
        });
        Some(Bookmark { topic_id: topic.id, leader, leader_epoch, erasures, offset: 0 })
    }

    /// Fails unless this broker leads in the bookmark's epoch.
    pub(super) fn partition(&self, partitions: &Partitions) -> Result<Arc<Partition>, ErrorCode> {
        let partition = partitions.by_id(self.topic_id, 0)?;
        partition.check_leader_epoch(self.leader_epoch).map(|()| partition)
    }
}

/// Reads from a bookmark on. With `waits`, the leader first waits up to 10 s for a change.
/// `is_latest` says whether the high watermark covers the records that earlier leaders have acknowledged.
pub(super) async fn read(schemas: &Schemas, from: Bookmark, waits: bool) -> Result<ReadSchemasResponse, ErrorCode> {
    if from.leader == schemas.node.id {
        return read_here(schemas, from, waits).await;
    }
    let Bookmark { topic_id, leader_epoch, offset, .. } = from;
    let request = ReadSchemasRequest { sender: schemas.node.proof(), topic_id, leader_epoch, offset, waits };
    schemas.node.ask_node(from.leader, &request, if waits { WAIT_MAX + TIMEOUT } else { TIMEOUT }).await
}

/// Reads without the help of a leader that lacks ReadSchemas. The result can be outdated.
pub(super) async fn read_outdated(schemas: &Schemas, from: Bookmark) -> Result<ReadSchemasResponse, ErrorCode> {
    match schemas.partitions.served.in_any_role(from.topic_id, 0) {
        Some(replica) => read_log(Arc::clone(&replica.log), from.offset).await,
        None => fetch(&schemas.node, from).await,
    }
}

/// Reads as a consumer, which needs the permission Read.
async fn fetch(node: &Node, from: Bookmark) -> Result<ReadSchemasResponse, ErrorCode> {
    let wanted =
        FetchPartition { fetch_offset: from.offset, partition_max_bytes: READ_BYTES as i32, ..Default::default() };
    let topic = FetchTopic { topic: registry::TOPIC.to_owned(), topic_id: from.topic_id, partitions: vec![wanted] };
    let request = FetchRequest { max_bytes: READ_BYTES as i32, topics: vec![topic], ..Default::default() };
    let topics = node.ask_broker(from.leader, &request).await?.responses;
    let data = topics.into_iter().flat_map(|topic| topic.partitions).find(|data| data.error_code == 0);
    let data = data.ok_or(ErrorCode::UnsupportedVersion)?;

    // The response can end with a part of a batch.
    let (log_start, high_watermark) = (data.log_start_offset, data.high_watermark);
    let mut batches = data.records.into_bytes();
    batches.truncate(Batches::new(&batches).map_while(Result::ok).map(|(_, batch)| batch.len()).sum());
    if batches.is_empty() && from.offset < high_watermark {
        return Err(ErrorCode::OffsetNotAvailable);
    }
    Ok(ReadSchemasResponse { error_code: 0, log_start, high_watermark, is_latest: false, batches })
}

/// Answers the request of another broker.
pub(crate) async fn answer(schemas: &Schemas, request: ReadSchemasRequest) -> Result<ReadSchemasResponse, ErrorCode> {
    let ReadSchemasRequest { topic_id, leader_epoch, offset, waits, .. } = request;
    let from = Bookmark { topic_id, leader: schemas.node.id, leader_epoch, offset, ..Bookmark::default() };
    read_here(schemas, from, waits).await
}

async fn read_here(schemas: &Schemas, from: Bookmark, waits: bool) -> Result<ReadSchemasResponse, ErrorCode> {
    if waits {
        await_change(&schemas.node, &*from.partition(&schemas.partitions)?, from.offset).await;
    }

    let partition = from.partition(&schemas.partitions)?;
    // The high watermark only rises, so the check must precede it.
    let is_latest = partition.check(Replica::check_latest_offset).is_ok();
    let portion = read_log(Arc::clone(&partition.log), from.offset).await?;
    // The next leader's truncation can overtake the read.
    partition.check_still_leads()?;
    Ok(ReadSchemasResponse { is_latest, ..portion })
}

async fn read_log(log: Arc<Log>, offset: i64) -> Result<ReadSchemasResponse, ErrorCode> {
    let log_start = log.local_log_start_offset();
    let high_watermark = log.high_watermark();
    let offset = offset.max(log_start);
    let mut batches = Bytes::new();
    if offset < high_watermark {
        let request =
            ReadRequest { offset, max_bytes: READ_BYTES, min_one_batch: true, up_to: ReadLimit::HighWatermark };
        let load =
            move || log.load(log.read(request).map_err(|error| error.code())?.data).map_err(|error| error.code());
        batches = tasks::spawn_blocking(load).await.or(Err(ErrorCode::KafkaStorageError))??.unwrap_or_default();
    }
    Ok(ReadSchemasResponse { error_code: 0, log_start, high_watermark, is_latest: false, batches })
}

async fn await_change(node: &Node, partition: &Partition, offset: i64) {
    let changed = Arc::new(Notify::new());
    let mut stopping = node.stopping.clone();
    let notice = Arc::clone(&changed);
    let _watch = partition.log.watch(Arc::new(move || notice.notify_one()));
    if partition.log.high_watermark() == offset {
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => {}
            _ = timeout(WAIT_MAX, changed.notified()) => {}
        }
    }
}
