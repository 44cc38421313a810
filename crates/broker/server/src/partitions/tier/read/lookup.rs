//! Finds offsets by timestamp and by leader epoch, also below the local start.

use std::ops::Range;
use std::sync::Arc;

use ::tier::FormatError;
use ::tier::reading::{TimeSearch, aborted_in, end_of_epoch, spans};
use protocol::ErrorCode;
use protocol::messages::TierPointer;
use protocol::records::{BatchError, Batches, records};
use storage::{DECOMPRESSED_BYTES_MAX, Log, NextMessage, OffsetSpec, ReadError, SliceData, TimestampOffset};

use super::downloads::{Chunk, ChunkSource};
use super::reader::{TierReader, TierUse};
use crate::partitions::tier::TierError;
use crate::partitions::{CommittedTier, Partition};

/// The largest epoch up to the requested one, and its end offset.
/// `None` if the requested epoch is newer than all known ones.
type EpochEnd = Option<(i32, i64)>;

/// The chunks that one sample or one scrape may download to measure lags.
pub(crate) const LAG_DOWNLOADS_MAX: usize = 8;

impl Partition {
    /// Like [`Log::offset_for_timestamp`], with the offsets of the pointer.
    /// [`TierReader::search`] must complete a search by timestamp.
    pub(crate) fn offset_without_store(&self, spec: OffsetSpec) -> Result<Option<TimestampOffset>, ErrorCode> {
        let local = self.log.offset_for_timestamp(spec).map_err(|error| {
            if matches!(error, ReadError::Storage(_)) {
                tracing::warn!(partition = %self.log.id(), %error, "a search by timestamp failed");
            }
            error.code()
        })?;

        let Some(tier) = self.tier() else { return Ok(local) };
        let start = tier.pointer.start;
        let end = tier.pointer.end;
        let offset = match spec {
            OffsetSpec::Earliest => start,
            OffsetSpec::EarliestLocal => start.max(self.log.local_log_start_offset()),
            OffsetSpec::LatestTiered if start < end => end - 1,
            OffsetSpec::EarliestPendingUpload => end,
            _ => return Ok(local),
        };

        // Clients accept an unknown epoch, so the log start offset needs no manifest.
        let known = self.log.epochs().into_iter().rfind(|known| known.start_offset <= offset);
        let last_epoch = Some(tier.pointer.last_epoch).filter(|last| *last == 0 || offset == end - 1);
        let leader_epoch = known.map(|known| known.epoch).or(last_epoch).unwrap_or(-1);
        Ok(Some(TimestampOffset { timestamp: -1, offset, leader_epoch }))
    }

    /// Fails if only the manifest knows the answer, with the tiered offsets before the log's first epoch.
    fn end_of_epoch_without_store(&self, epoch: i32) -> Result<EpochEnd, (Arc<CommittedTier>, Range<i64>)> {
        let local = self.log.end_offset_for_epoch(epoch);
        let Some(tier) = self.tier() else { return Ok(local) };
        let TierPointer { start, end, last_epoch, .. } = tier.pointer;

        let first = self.log.epochs().first().map(|first| (first.epoch, first.start_offset));
        let (first_epoch, first_offset) = first.unwrap_or((last_epoch.saturating_add(1), end));
        match start..first_offset.min(end) {
            offsets if offsets.is_empty() || !(0..first_epoch).contains(&epoch) => Ok(local),
            offsets if epoch < last_epoch => Err((tier, offsets)),
            _ if first_offset == end && last_epoch >= 0 => Ok(Some((last_epoch, end))),
            _ => Ok(local),
        }
    }
}

impl TierReader<'_> {
    /// Like [`Log::end_offset_for_epoch`]. Waits for the store only if the log has forgotten the epoch.
    pub(crate) async fn end_of_epoch(self, partition: &Partition, epoch: i32) -> Result<EpochEnd, ErrorCode> {
        let find = || async move {
            let (tier, offsets) = match partition.end_of_epoch_without_store(epoch) {
                Ok(end) => return Ok(end),
                Err(older) => older,
            };
            let manifest = self.tier.manifest(self.node, &tier.folder, &tier.pointer.manifest).await?;
            Ok(Some(end_of_epoch(&manifest.epochs, epoch, offsets)))
        };
        self.with_newest_pointer(partition, find).await
    }

    /// Like [`end_of_epoch`](Self::end_of_epoch) for a fetch at `offset`, without waiting.
    /// Fails with the chunk that it needs.
    pub(crate) fn cached_end_of_epoch(
        self,
        partition: &Partition,
        epoch: i32,
        offset: i64,
    ) -> Result<EpochEnd, TierUse> {
        let (tier, offsets) = match partition.end_of_epoch_without_store(epoch) {
            Ok(end) => return Ok(end),
            Err(older) => older,
        };
        let nearest = offset.clamp(offsets.start, offsets.end - 1);
        let chunk = self.tier.downloads.cached(&tier.folder, nearest).ok_or(TierUse::Missing(nearest))?;
        Ok(Some(end_of_epoch(&chunk.epochs, epoch, offsets)))
    }

    /// Completes `local`, the result of [`Partition::offset_without_store`].
    /// In this order, local retention can hide no record from both.
    pub(crate) async fn search(
        self,
        partition: &Partition,
        spec: OffsetSpec,
        local: Option<TimestampOffset>,
    ) -> Result<Option<TimestampOffset>, ErrorCode> {
        let (tier, from_ms) = match (partition.tier(), spec) {
            (Some(tier), OffsetSpec::Timestamp(from_ms)) => (tier, Some(from_ms)),
            (Some(tier), OffsetSpec::MaxTimestamp) => (tier, None),
            _ => return Ok(local),
        };

        let offsets = tier.pointer.start..partition.log.local_log_start_offset();
        // Another replica can have the records between the tier and this log.
        if partition.tier().is_some_and(|newest| newest.pointer.end < offsets.end) {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        // The log has yet to follow a new start of the pointer.
        if from_ms.is_some() && local.is_some_and(|local| local.offset < offsets.start) {
            return Err(ErrorCode::OffsetNotAvailable);
        }

        let search = TimeSearch { from_ms, offsets, found: local.map(|it| (it.timestamp, it.offset, it.leader_epoch)) };
        let found = self.with_newest_pointer(partition, || self.search_objects(partition, search.clone())).await?.found;
        Ok(found.map(|(timestamp, offset, leader_epoch)| TimestampOffset { timestamp, offset, leader_epoch }))
    }

    async fn search_objects(self, partition: &Partition, mut search: TimeSearch) -> Result<TimeSearch, TierError> {
        let tier =
            partition.tier().filter(|it| search.wants(it.pointer.max_timestamp, it.pointer.start..it.pointer.end));
        let Some(tier) = tier else { return Ok(search) };
        let _permit = self.tier.searches.0.acquire().await;
        let manifest = self.tier.manifest(self.node, &tier.folder, &tier.pointer.manifest).await?;

        let mut objects = Vec::from_iter(&manifest.objects);
        objects.sort_by_key(|object| search.rank(object.max_timestamp, object.base_offset));
        for object in objects {
            if !search.wants(object.max_timestamp, object.base_offset..object.end_offset) {
                continue;
            }
            let index = self.tier.index(self.node, &tier.folder, object).await?;
            let mut spans = spans(object, &index, search.offsets.start);
            spans.sort_by_key(|(offsets, entry)| search.rank(entry.max_timestamp, offsets.start));
            for (offsets, entry) in spans {
                if search.wants(entry.max_timestamp, offsets.clone()) {
                    let source = ChunkSource::new(&tier.folder, &manifest, object, &index, (offsets, entry));
                    search = self.search_chunk(Arc::clone(&partition.log), source, search).await?;
                }
            }
        }
        Ok(search)
    }

    async fn search_chunk(
        self,
        log: Arc<Log>,
        source: ChunkSource,
        search: TimeSearch,
    ) -> Result<TimeSearch, TierError> {
        let key = source.log_key.clone();
        let chunk = self.tier.downloads.chunk(self.node, source).await?;
        let permit = Arc::clone(&self.tier.decompressions.0).acquire_owned().await;
        self.tier.downloads.note_finished(self.node, &chunk);
        let searched = tasks::spawn_blocking(move || {
            let _permit = permit;
            search_batches(&log, &chunk, search).map_err(|error| TierError::Damaged { key, error })
        });
        searched.await.map_err(|_| TierError::Stopping)?
    }

    /// Like [`Log::next_message`], also below the local start.
    /// A missing chunk uses one of the `downloads`, so that a later call succeeds.
    pub(crate) fn next_message(
        self,
        partition: &Arc<Partition>,
        mut offset: i64,
        downloads: &mut usize,
    ) -> Option<NextMessage> {
        while offset < partition.log.local_log_start_offset() {
            let tier = partition.tier().filter(|tier| offset >= tier.pointer.start)?;
            let Some(chunk) = self.tier.downloads.cached(&tier.folder, offset) else {
                *downloads = downloads.checked_sub(1)?;
                self.prefetch(partition, offset, 1);
                return None;
            };

            if let found @ Some(_) = first_message(&chunk, offset) {
                return found;
            }
            offset = chunk.end_offset();
        }
        partition.log.next_message(offset)
    }
}

fn search_batches(log: &Log, chunk: &Chunk, mut search: TimeSearch) -> Result<TimeSearch, FormatError> {
    for (header, batch) in Batches::new(&chunk.batches).map_while(Result::ok) {
        // A compressed message of an old format does not show where it starts.
        let start = if header.is_legacy() { 0 } else { header.base_offset };
        if search.wants(header.max_timestamp, start..header.next_offset()) {
            let damaged = |error: BatchError| FormatError::Batch(header.base_offset, error);
            let visible = log.without_erased(chunk.batches.slice_ref(batch)).map_err(damaged)?;
            for record in records(&visible, *DECOMPRESSED_BYTES_MAX).map_err(damaged)? {
                let record = record.map_err(damaged)?;
                search.offer(record.timestamp, record.offset, header.partition_leader_epoch);
            }
        }
    }
    Ok(search)
}

fn first_message(chunk: &Chunk, offset: i64) -> Option<NextMessage> {
    let (header, batch) = Batches::new(&chunk.batches).map_while(Result::ok).find(|(header, _)| {
        let mut aborted = aborted_in(&chunk.aborted, header.base_offset..header.next_offset());
        let has_records = header.next_offset() > offset && !header.is_control() && header.records_count > 0;
        has_records && !aborted.any(|abort| abort.producer_id == header.producer_id)
    })?;
    let timestamp = storage::timestamp_at(offset, &header, &SliceData::Memory(vec![chunk.batches.slice_ref(batch)]));
    Some(NextMessage::At { timestamp, offset: offset.max(header.base_offset) })
}
