//! Decides which records of a batch compaction keeps. Pure. Follows Kafka's `Cleaner` and `MemoryRecords.filterTo`.

use bytes::Bytes;
use host::HashMap;
use protocol::ledger::{is_id_key, is_remembered};
use protocol::records::{
    BatchError, BatchHeader, KeptRecords, LOST_SEQUENCE, NO_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID,
    NO_SEQUENCE, RecordRef, empty_batch, open_batch, read_end_txn, records_with_ranges,
};
use protocol::view::is_progress_key;

use super::live_keys::MovedKeys;
use super::offset_map::OffsetMap;
use super::transactions::CleanedTransactions;
use crate::files::leader_epochs::EpochStart;
use crate::files::transaction_index::AbortedTransaction;
use crate::log::DECOMPRESSED_BYTES_MAX;
use crate::producers::LastRecord;
use crate::segment::is_placeholder;

/// Parameters of one cleaning.
#[derive(Clone, Copy)]
pub(super) struct CleaningRound<'a> {
    /// Start time in milliseconds.
    pub(super) now_ms: i64,
    /// `delete.retention.ms`.
    pub(super) delete_retention_ms: i64,
    /// Whether only markers expire.
    pub(super) keeps_tombstones: bool,
    /// `None` without puts.
    pub(super) put_id_retention_ms: Option<i64>,
    /// `None` unless the topic has grown.
    pub(super) moved_keys: Option<MovedKeys<'a>>,
    /// End of the cleaned part, exclusive.
    pub(super) end_offset: i64,
    /// Whether another replica or a copy may still need the tombstones and markers.
    pub(super) keeps_deletions: bool,
}

impl CleaningRound<'_> {
    /// Returns whether the tombstones or the marker of a batch must stay, whatever their age.
    fn keeps(&self, header: &BatchHeader) -> bool {
        self.keeps_deletions || (self.keeps_tombstones && !header.is_control())
    }

    /// Returns whether the tombstones or the marker of a batch can be removed.
    fn has_expired(&self, header: &BatchHeader) -> bool {
        !self.keeps(header) && header.delete_horizon_ms().is_some_and(|horizon| horizon <= self.now_ms)
    }

    /// Returns whether a tombstone in this batch can be removed.
    fn has_expired_tombstone(&self, header: &BatchHeader, key: &[u8]) -> bool {
        let horizon_ms = header.delete_horizon_ms().unwrap_or(i64::MAX);
        self.has_expired(header) && !self.moved_keys.is_some_and(|moved| moved.needs_tombstone(key, horizon_ms))
    }

    /// Returns the retention of a record that remembers the id of a put. It hides no value, so it needs no horizon.
    fn id_retention_ms(&self, record: &RecordRef<'_>) -> Option<i64> {
        if record.key.is_some_and(is_id_key) { self.put_id_retention_ms } else { None }
    }

    /// No horizon begins while a replica is behind.
    /// That replica would copy an expired one, and leave its readers no time.
    fn new_horizon_ms(&self, header: &BatchHeader) -> Option<i64> {
        if self.keeps(header) { None } else { Some(self.now_ms.saturating_add(self.delete_retention_ms)) }
    }
}

/// The result for a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Keep the batch unchanged.
    Unchanged,
    /// Replace the batch with this one.
    Changed(Bytes),
    /// Remove the batch.
    Removed,
}

/// Filters the batches of a log in order.
pub(super) struct Filter<'a> {
    map: &'a OffsetMap,
    /// The last records of the producers, whose batches must be kept.
    producers: &'a HashMap<i64, LastRecord>,
    epochs: &'a [EpochStart],
    round: CleaningRound<'a>,
    transactions: CleanedTransactions,
    kept: KeptRecords,
    /// The leader epoch of the previous batch.
    leader_epoch: i32,
}

/// The decision about a batch, based on its transaction.
struct TransactionVerdict {
    /// All records can be removed.
    discards: bool,
    /// The batch is a marker that readers will soon not need.
    is_idle_marker: bool,
    index_entry: Option<AbortedTransaction>,
}

impl<'a> Filter<'a> {
    pub(super) fn new(
        map: &'a OffsetMap,
        producers: &'a HashMap<i64, LastRecord>,
        epochs: &'a [EpochStart],
        transactions: CleanedTransactions,
        round: CleaningRound<'a>,
    ) -> Filter<'a> {
        let kept = KeptRecords::default();
        Filter { map, producers, epochs, round, transactions, kept, leader_epoch: NO_LEADER_EPOCH }
    }

    /// Keeps all tombstones and markers from now on.
    /// Unreadable batches are kept, and their records would become visible again.
    pub(super) fn pass_unreadable(&mut self) {
        self.transactions.see_unreadable();
    }

    /// Returns whether a marker has shown that the aborted transactions are incomplete.
    pub(super) fn is_contradicted(&self) -> bool {
        self.transactions.is_contradicted()
    }

    /// Processes a damaged batch, which is kept. Returns its entry for the transaction index.
    pub(super) fn pass_damaged(&mut self, header: &BatchHeader) -> Option<AbortedTransaction> {
        self.transactions.see_damaged(header)
    }

    /// Filters the next batch, which must be verified. Also returns its entry for the transaction index.
    pub(super) fn filter(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
    ) -> Result<(Outcome, Option<AbortedTransaction>), BatchError> {
        let verdict = self.see_transaction(header, batch)?;
        let outcome = if verdict.discards || header.records_count == 0 {
            self.without_records(header)
        } else {
            self.filter_records(header, batch, verdict.is_idle_marker)?
        };
        self.leader_epoch = header.partition_leader_epoch;
        Ok((outcome, verdict.index_entry))
    }

    fn see_transaction(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<TransactionVerdict, BatchError> {
        if !header.is_control() {
            let discards = self.transactions.see_records(header);
            return Ok(TransactionVerdict { discards, is_idle_marker: false, index_entry: None });
        }
        let marker = self.transactions.see_control(header, read_end_txn(batch)?);
        Ok(TransactionVerdict {
            discards: marker.is_idle && self.round.has_expired(header),
            is_idle_marker: marker.is_idle,
            index_entry: marker.index_entry,
        })
    }

    fn without_records(&self, header: &BatchHeader) -> Outcome {
        if self.must_keep_header(header) {
            return if header.records_count == 0 { Outcome::Unchanged } else { Outcome::Changed(empty_batch(header)) };
        }
        if self.bounds_epoch(header) { placeholder(header) } else { Outcome::Removed }
    }

    /// Returns whether a batch is the first or the last of its leader epoch. No record can diverge before epoch 0.
    fn bounds_epoch(&self, header: &BatchHeader) -> bool {
        let is_first = header.partition_leader_epoch > self.leader_epoch;
        let is_last = self.epochs.binary_search_by_key(&header.next_offset(), |next| next.start_offset).is_ok();
        (is_first || is_last) && self.epochs.last().is_some_and(|latest| latest.epoch > 0)
    }

    /// Returns whether at least the header must be kept. It can contain the last sequence number or epoch of a
    /// producer, or mark the end of the cleaned part, or an accepted loss.
    fn must_keep_header(&self, header: &BatchHeader) -> bool {
        let last_of_producer = || {
            let Some(last) = self.producers.get(&header.producer_id) else { return false };
            match last.data_offset {
                Some(offset) => offset <= header.last_offset() && !header.is_control(),
                None => header.is_control() && header.producer_epoch == last.epoch,
            }
        };
        let marks_loss = is_placeholder(header) && header.base_sequence == LOST_SEQUENCE;
        marks_loss || header.next_offset() == self.round.end_offset || (header.has_producer_id() && last_of_producer())
    }

    /// Filters the records of a batch.
    fn filter_records(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        is_idle_marker: bool,
    ) -> Result<Outcome, BatchError> {
        // Like Kafka, writes the remaining records of formats 0 and 1 in format 2.
        let is_legacy = header.is_legacy();
        let (header, payload) = open_batch(header, batch, *DECOMPRESSED_BYTES_MAX)?;
        let header = &header;

        let has_tombstone = self.select_records(header, &payload)?;
        if self.kept.count() == 0 {
            return Ok(self.without_records(header));
        }

        let needs_horizon = header.delete_horizon_ms().is_none() && (has_tombstone || is_idle_marker);
        let horizon = if needs_horizon { self.round.new_horizon_ms(header) } else { None };
        if horizon.is_none() && self.kept.count() == header.records_count && !is_legacy {
            return Ok(Outcome::Unchanged);
        }
        Ok(Outcome::Changed(self.kept.rebuild(batch, header, &payload, horizon)?))
    }

    /// Selects the records to keep. Returns whether one of them is a tombstone.
    fn select_records(&mut self, header: &BatchHeader, payload: &[u8]) -> Result<bool, BatchError> {
        let mut has_tombstone = false;
        self.kept.clear();
        for placed in records_with_ranges(header.records_count, payload) {
            let (place, record) = placed?;
            if header.is_control() || self.keeps_record(header, &record) {
                has_tombstone |= is_deletion(&record) && self.round.id_retention_ms(&record).is_none();
                self.kept.add(place, header.timestamp_of(&record));
            }
        }
        Ok(has_tombstone)
    }

    /// Returns whether to keep a record: the last one of its key, unless it is an expired tombstone.
    fn keeps_record(&self, header: &BatchHeader, record: &RecordRef<'_>) -> bool {
        let offset = header.base_offset + i64::from(record.offset_delta);
        if offset > self.map.latest_offset() {
            return true;
        }
        let Some(key) = record.key else { return false };
        if let Some(retention_ms) = self.round.id_retention_ms(record) {
            return is_remembered(header.timestamp_of(record), retention_ms, self.round.now_ms);
        }

        let is_expired_tombstone =
            is_deletion(record) && !self.transactions.has_unreadable() && self.round.has_expired_tombstone(header, key);
        !is_expired_tombstone && self.map.get(key).is_none_or(|last| offset >= last)
    }
}

/// Whether a record is a tombstone that can expire. The progress record of a view stays until a newer one replaces it,
/// because it is the only state of the view's runner.
fn is_deletion(record: &RecordRef<'_>) -> bool {
    record.value.is_none() && !record.key.is_some_and(is_progress_key)
}

/// Keeps the place of a batch, because a copy of the log learns the leader epochs only from its batches. Drops the
/// producer, whose state and transaction marker would otherwise stay for ever.
fn placeholder(header: &BatchHeader) -> Outcome {
    if is_placeholder(header) {
        return Outcome::Unchanged;
    }
    Outcome::Changed(empty_batch(&BatchHeader {
        attributes: 0,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        base_sequence: NO_SEQUENCE,
        ..*header
    }))
}

#[cfg(test)]
mod tests;
