//! Collects the batches of other replicas for a corrupt range, and the offsets that no replica has (pure).

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use protocol::compression::Compression;
use protocol::records::{
    BatchBuilder, BatchHeader, Batches, HEADER_BYTES, LOST_SEQUENCE, NO_SEQUENCE, empty_batch, end_txn_marker,
    set_base_offset_and_epoch, verify,
};

use crate::files::leader_epochs::{EpochStart, LeaderEpochs};
use crate::files::producer_snapshot::ProducerEntry;
use crate::files::transaction_index::AbortedTransaction;
use crate::log::BOUNDARY_OFFSETS;
use crate::segment::CorruptRange;

/// The replacement of a corrupt range.
pub(super) struct Patch {
    pub(super) range: CorruptRange,
    /// The offsets that are neither found nor lost yet.
    pub(super) wanted: Range<i64>,
    /// In the order of their offsets.
    pub(super) batches: Vec<(BatchHeader, Bytes)>,
    pub(super) lost: Vec<Range<i64>>,
    /// Whether the patch has the corrupt range's intact batch, and no replica has confirmed its leader epoch.
    is_doubted: bool,
}

impl Patch {
    pub(super) fn new(range: CorruptRange, log_start: i64) -> Patch {
        let start = range.intact.as_ref().map_or(range.offsets.start, |(own, _)| own.last_offset());
        let wanted = start.max(log_start)..range.offsets.end;
        let batches = Vec::from_iter(range.intact.clone());
        Patch { is_doubted: range.intact.is_some(), range, wanted, batches, lost: Vec::new() }
    }

    /// Takes the batches that continue the patch. `belongs` says whether a batch is one of this log. Returns the offset
    /// below which the replica has no further records.
    pub(super) fn take(&mut self, records: &[u8], has_gaps: bool, belongs: impl Fn(&BatchHeader) -> bool) -> i64 {
        if let Some((own, _)) = &self.range.intact {
            self.is_doubted = verified(records).next().is_none_or(|(received, _)| received != *own);
            self.wanted.start = self.wanted.end;
            return self.wanted.end;
        }

        for (header, batch) in verified(records) {
            let header = header.following(self.wanted.start);
            if header.base_offset > self.wanted.start && !has_gaps {
                return header.base_offset;
            }
            if header.base_offset >= self.wanted.end {
                self.wanted.start = self.wanted.end;
            }

            // The log start offset can be within a batch.
            let first = self.batches.last().map_or(self.range.offsets.start, |(last, _)| last.next_offset());
            if header.base_offset < first || !self.wanted.contains(&header.last_offset()) || !belongs(&header) {
                break;
            }

            for lost in &mut self.lost {
                lost.end = lost.end.min(header.base_offset);
            }
            self.lost.retain(|lost| !lost.is_empty());
            self.wanted.start = header.next_offset();
            self.batches.push((header, Bytes::copy_from_slice(batch)));
        }
        self.wanted.start
    }

    /// Notes that no replica has the next offsets. An intact batch is never lost.
    pub(super) fn lose_below(&mut self, offset: i64) {
        if self.range.intact.is_some() {
            self.wanted.start = self.wanted.end;
            return;
        }

        let start = self.lost.pop_if(|last| last.end == self.wanted.start).map_or(self.wanted.start, |last| last.start);
        self.wanted.start = offset.clamp(self.wanted.start, self.wanted.end);
        self.lost.push(start..self.wanted.start);
    }

    /// Returns the leader epoch and the offset of each batch that another replica has.
    pub(super) fn received_epochs(&self) -> Vec<EpochStart> {
        if self.is_doubted {
            return Vec::new();
        }

        let headers = self.batches.iter().map(|(header, _)| header);
        let starts = headers.map(|it| EpochStart { epoch: it.partition_leader_epoch, start_offset: it.base_offset });
        starts.filter(|start| start.epoch >= 0).collect()
    }

    /// Gives each batch its listed leader epoch.
    pub(super) fn correct_epochs(&mut self, epochs: &LeaderEpochs) {
        for (header, batch) in self.batches.iter_mut().filter(|(header, _)| epochs.contradict(header)) {
            header.partition_leader_epoch = epochs.epoch_at(header.last_offset()).unwrap_or(-1);
            *batch = [&header.to_bytes()[..], &batch[HEADER_BYTES..]].concat().into();
        }
    }

    /// Returns whether records of the corrupt range are still wanted or lost, also if another replica has given them up
    /// first.
    pub(super) fn lacks_records(&self) -> bool {
        let marks_loss = |header: &BatchHeader| !header.has_producer_id() && header.base_sequence == LOST_SEQUENCE;
        !self.lost.is_empty() || !self.wanted.is_empty() || self.batches.iter().any(|(header, _)| marks_loss(header))
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.batches.iter().map(|(_, batch)| batch.len() as u64).sum()
    }

    /// Returns the batches that the corrupt range had, if they are certain: one with the same checksum and size, or all
    /// records with the same size. Another replica of a compacted log can keep a value whose tombstone this log has
    /// removed, or lack a tombstone that this log needs.
    pub(super) fn original_batches(&self) -> Option<&[(BatchHeader, Bytes)]> {
        let CorruptRange { offsets, positions, crc, missing_bytes, .. } = &self.range;
        let size_bytes = positions.end - positions.start + missing_bytes;
        let same =
            self.batches.iter().find(|(header, batch)| Some(header.crc) == *crc && batch.len() as u64 == size_bytes);
        let records: i64 = self.batches.iter().map(|(header, _)| i64::from(header.records_count)).sum();
        let are_all = records == offsets.end - offsets.start && self.size_bytes() == size_bytes;
        same.map(std::slice::from_ref).or(are_all.then_some(&self.batches))
    }

    /// Fills the lost offsets with empty batches, as compaction leaves them, so that consumers and followers pass them.
    /// Restores the markers of the `aborted` transactions, because a follower would otherwise expose their records.
    pub(super) fn fill_lost(
        &mut self,
        epochs: &LeaderEpochs,
        aborted: &[AbortedTransaction],
        producers: &[ProducerEntry],
    ) {
        for Range { mut start, end } in self.lost.clone() {
            while start < end {
                // An empty batch ends before the next leader epoch and before the next abort marker.
                let abort = aborted.iter().find(|abort| abort.last_offset >= start);
                let next_epoch = epochs.entries().iter().map(|epoch| epoch.start_offset).find(|offset| *offset > start);
                let limit = next_epoch.into_iter().chain(abort.map(|abort| abort.last_offset)).fold(end, i64::min);
                let batch = match abort {
                    Some(abort) if limit == start => abort_marker(abort, producers),
                    _ => without_records(limit - start, LOST_SEQUENCE),
                };
                let mut batch = BytesMut::from(batch);

                set_base_offset_and_epoch(&mut batch, start, epochs.epoch_at(start).unwrap_or(-1));
                let header = header_of(&batch);
                start = header.next_offset();
                self.batches.push((header, batch.freeze()));
            }
        }

        self.batches.sort_by_key(|(header, _)| header.base_offset);
    }

    /// Adds an empty batch if compaction has removed the last one. A log that is never compacted would take a gap at
    /// the end of a segment for a new corrupt range.
    pub(super) fn fill_end(&mut self, epochs: &LeaderEpochs) {
        let offset = self.range.offsets.end - 1;
        if self.wanted.is_empty() && self.batches.last().is_none_or(|(last, _)| last.last_offset() < offset) {
            let mut batch = BytesMut::from(without_records(1, NO_SEQUENCE));
            set_base_offset_and_epoch(&mut batch, offset, epochs.epoch_at(offset).unwrap_or(-1));
            self.batches.push((header_of(&batch), batch.freeze()));
        }
    }
}

/// Returns the batches before the first damaged one.
fn verified(records: &[u8]) -> impl Iterator<Item = (BatchHeader, &[u8])> {
    Batches::new(records).map_while(|batch| batch.ok().filter(|(_, bytes)| verify(bytes).is_ok()))
}

/// The marker has the producer's current epochs, so that a replica that copies it still fences the older ones. It lacks
/// the time of the producer's later batches, which would mislead retention and the search by timestamp.
fn abort_marker(abort: &AbortedTransaction, producers: &[ProducerEntry]) -> Bytes {
    let producer_id = abort.producer_id;
    let known = producers.iter().find(|known| known.producer_id == producer_id);
    let (epoch, coordinator_epoch) = known.map_or((0, 0), |it| (it.epoch, it.coordinator_epoch));
    let timestamp = known.filter(|it| it.last_offset <= abort.last_offset).map_or(0, |it| it.timestamp);
    end_txn_marker(timestamp, producer_id, epoch, false, coordinator_epoch)
}

/// Builds a batch that uses up to this many offsets.
fn without_records(offsets: i64, base_sequence: i32) -> Bytes {
    let last_offset_delta = offsets.min(BOUNDARY_OFFSETS) as i32 - 1;
    empty_batch(&BatchHeader {
        last_offset_delta,
        base_sequence,
        ..header_of(&BatchBuilder::new(0, Compression::None).build())
    })
}

fn header_of(built: &[u8]) -> BatchHeader {
    BatchHeader::parse(built).expect("a built batch has a header")
}
