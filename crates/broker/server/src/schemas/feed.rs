//! Reads the committed batches of `_schemas` from its leader, on this broker or on another one.
//!
//! Unlike Fetch, it needs no ACL on the topic, and it says whether a new leader's high watermark covers all
//! acknowledged records.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::messages::{ReadSchemasRequest, ReadSchemasResponse};
use protocol::{ErrorCode, Uuid};
use replica::Replica;
use storage::{ReadLimit, ReadRequest};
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
    let log = Arc::clone(&partition.log);
    let log_start = log.local_log_start_offset();
    let high_watermark = log.high_watermark();
    let offset = from.offset.max(log_start);
    let mut batches = Bytes::new();
    if offset < high_watermark {
        let request =
            ReadRequest { offset, max_bytes: READ_BYTES, min_one_batch: true, up_to: ReadLimit::HighWatermark };
        let load =
            move || log.load(log.read(request).map_err(|error| error.code())?.data).map_err(|error| error.code());
        batches = tasks::spawn_blocking(load).await.or(Err(ErrorCode::KafkaStorageError))??.unwrap_or_default();
    }

    // The next leader's truncation can overtake the read.
    partition.check_still_leads()?;
    Ok(ReadSchemasResponse { error_code: 0, log_start, high_watermark, is_latest, batches })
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
