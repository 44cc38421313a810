//! Reads the committed batches of `_schemas` from its leader, on this broker or through Inspect.
//!
//! Unlike Fetch, it needs no ACL on the topic, and it says whether a new leader's high watermark covers all
//! acknowledged records.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use protocol::{DecodeError, ErrorCode, Reader, Uuid, Writer};
use replica::Replica;
use storage::{ReadLimit, ReadRequest};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::Schemas;
use crate::node::Node;
use crate::node::inspect::Kind;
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

/// The leader's answer.
pub(super) struct Portion {
    pub(super) log_start: i64,
    pub(super) high_watermark: i64,
    /// Whether the high watermark covers the records that earlier leaders have acknowledged.
    pub(super) is_latest: bool,
    pub(super) batches: Bytes,
}

/// Reads from a bookmark on. With `waits`, the leader first waits up to 10 s for a change.
pub(super) async fn read(schemas: &Schemas, from: Bookmark, waits: bool) -> Result<Portion, ErrorCode> {
    if from.leader == schemas.node.id {
        return read_here(schemas, from, waits).await;
    }
    let mut request = Writer::new();
    request.uuid(from.topic_id);
    request.i32(from.leader_epoch);
    request.i64(from.offset);
    request.i8(waits.into());
    let time_limit = if waits { WAIT_MAX + TIMEOUT } else { TIMEOUT };
    let response = schemas.node.inspect(from.leader, Kind::SchemaFeed, request.into_bytes(), time_limit).await?;
    decode(response).ok_or(ErrorCode::CorruptMessage)
}

fn decode(mut bytes: Bytes) -> Option<Portion> {
    let log_start = bytes.try_get_i64().ok()?;
    let high_watermark = bytes.try_get_i64().ok()?;
    Some(Portion { log_start, high_watermark, is_latest: bytes.try_get_u8().ok()? != 0, batches: bytes })
}

/// Answers the request of another broker.
pub(crate) async fn answer(schemas: &Schemas, request: Bytes) -> Result<Bytes, ErrorCode> {
    let fields = |mut it: Reader| Ok::<_, DecodeError>((it.uuid()?, it.i32()?, it.i64()?, it.i8()? != 0));
    let (topic_id, leader_epoch, offset, waits) = fields(Reader::new(request)).or(Err(ErrorCode::InvalidRequest))?;
    let from = Bookmark { topic_id, leader: schemas.node.id, leader_epoch, offset, ..Bookmark::default() };
    let Portion { log_start, high_watermark, is_latest, batches } = read_here(schemas, from, waits).await?;
    Ok([&log_start.to_be_bytes()[..], &high_watermark.to_be_bytes(), &[is_latest.into()], &batches].concat().into())
}

async fn read_here(schemas: &Schemas, from: Bookmark, waits: bool) -> Result<Portion, ErrorCode> {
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
    Ok(Portion { log_start, high_watermark, is_latest, batches })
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
