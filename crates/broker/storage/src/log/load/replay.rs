//! Replays the journal entries of a log, and checks whether its segments match the journal.

use std::ops::Range;

use bytes::Bytes;
use host::HashSet;
use protocol::records::{BatchHeader, Batches, read_end_txn};

use super::LogRecovery;
use crate::error::StorageError;
use crate::journal::{EntryKind, ReadEntry};
use crate::log::{Log, Writer};
use crate::segment::is_placeholder;

/// The journal entries of a log.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    /// The offset to which the log was truncated.
    pub(in crate::log) truncated_to: Option<i64>,
    /// The new log start offset.
    start: Option<i64>,
    /// All records were removed, and the log started again at this offset.
    pub(in crate::log) fully_truncated_at: Option<i64>,
    /// The end of the log after the last entry. Only known after a truncation.
    end: Option<i64>,
    /// The log was deleted.
    pub(crate) deleted: bool,
    /// Appended batches that were not truncated later.
    appends: Vec<(BatchHeader, Bytes)>,
    /// Truncated batches. The segments may still contain them.
    truncated: Vec<BatchHeader>,
    /// All records below this offset were flushed in segments.
    pub(crate) flushed_end: i64,
    /// [Missing](Conflict::Missing) records fail the replay with `Unopened`, before it appends a batch.
    pub(crate) refuses_gap: bool,
}

/// Acknowledged records that are lost because the log does not match the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Conflict {
    /// Another program wrote its own records at these offsets. The log keeps them.
    Replaced(Range<i64>),
    /// The records between the end of the log and the first one in the journal.
    Missing(Range<i64>),
}

impl Replay {
    /// Returns whether there is nothing to replay. This is the case if the journal contains only the creation of a copy
    /// whose directory was not renamed yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.truncated_to.is_none() && self.start.is_none() && self.appends.is_empty()
    }

    /// Returns the least end of a log that the entries have truncated.
    pub(crate) fn end_after_truncation(&self) -> Option<i64> {
        self.end.map(|end| end.max(self.flushed_end))
    }

    /// Returns the appended batches, in order.
    pub(crate) fn batches(&self) -> Vec<Bytes> {
        self.appends.iter().map(|(_, batch)| batch.clone()).collect()
    }

    /// Adds the next entry.
    pub(crate) fn add(&mut self, entry: ReadEntry) {
        match entry.kind {
            EntryKind::Append => {
                self.deleted = false;
                self.end = self.end.map(|_| entry.end_offset());
                let batches = Batches::new(&entry.records).filter_map(Result::ok);
                self.appends.extend(batches.map(|(header, bytes)| (header, entry.records.slice_ref(bytes))));
            }
            EntryKind::Truncate => self.truncate(entry.offset),
            // Records are deleted only up to the end of the log. If an entry says more, the log was fully truncated.
            EntryKind::Start if self.end.is_some_and(|end| end < entry.offset) => {
                self.truncate_fully_and_start_at(entry.offset)
            }
            EntryKind::Start => self.start = self.start.max(Some(entry.offset)),
            EntryKind::Delete => *self = Replay { deleted: true, ..Replay::default() },
            EntryKind::Create => self.deleted = false,
            // Earlier builds also wrote this entry during a truncation. It then concerns truncated records.
            EntryKind::Flushed => {
                let flushed_end = entry.offset.min(self.end.unwrap_or(i64::MAX));
                self.flushed_end = self.flushed_end.max(flushed_end);
            }
        }
    }

    fn truncate(&mut self, offset: i64) {
        let is_kept = |(header, _): &(BatchHeader, Bytes)| header.last_offset() < offset;
        let (kept, removed): (Vec<_>, Vec<_>) = std::mem::take(&mut self.appends).into_iter().partition(is_kept);
        self.appends = kept;
        self.truncated.extend(removed.into_iter().map(|(header, _)| header));

        self.flushed_end = self.flushed_end.min(offset);
        self.truncated_to = Some(self.truncated_to.map_or(offset, |end| end.min(offset)));
        self.start = self.start.filter(|start| *start <= offset);
        self.fully_truncated_at = self.fully_truncated_at.filter(|start| *start <= offset);
        self.end = Some(offset);
    }

    fn truncate_fully_and_start_at(&mut self, offset: i64) {
        self.truncate(0);
        self.fully_truncated_at = Some(offset);
        self.end = Some(offset);
    }

    /// Returns whether the journal proves that all records in an offset range are on disk.
    pub(super) fn covers(&self, offsets: Range<i64>) -> bool {
        self.continued_end(offsets.start.max(self.flushed_end)) >= offsets.end
    }

    /// Returns the offset up to which the journal continues a log without a gap.
    fn continued_end(&self, mut end: i64) -> i64 {
        for (header, _) in &self.appends {
            if header.following(end).base_offset > end {
                break;
            }
            end = end.max(header.next_offset());
        }
        end
    }

    /// Returns the first offsets that neither the log nor the journal has, if the log was longer before.
    fn missing(&self, log_end: i64, stored_recovery_point: i64) -> Option<Range<i64>> {
        // Records below the log start offset were deleted, not lost.
        let end = self.continued_end(log_end.max(self.start.unwrap_or_default()));
        let first = self.appends.iter().find(|(header, _)| header.last_offset() >= end);
        let next = first.map_or(self.flushed_end, |(header, _)| header.following(end).base_offset);

        // The replay has just removed the records after a truncation, and the first batch after it can follow a gap.
        let flushed_end = self.flushed_end.min(self.truncated_to.unwrap_or(i64::MAX));
        let was_truncated = end < stored_recovery_point.max(flushed_end) && end < next;
        was_truncated.then_some(end..next)
    }

    /// Returns the batches in the journal that start at or after an offset.
    pub(super) fn appends_from(&self, offset: i64) -> &[(BatchHeader, Bytes)] {
        &self.appends[self.appends.partition_point(|(header, _)| header.base_offset < offset)..]
    }

    /// Returns the oldest timestamp of a batch from an offset on, or `i64::MAX`.
    pub(super) fn oldest_timestamp(&self, offset: i64) -> i64 {
        self.appends_from(offset).iter().map(|(header, _)| header.max_timestamp).fold(i64::MAX, i64::min)
    }

    /// Returns the last batch in the journal that starts below an offset.
    fn last_below(&self, end_offset: i64) -> Option<&BatchHeader> {
        let after = self.appends.partition_point(|(header, _)| header.base_offset < end_offset);
        after.checked_sub(1).map(|at| &self.appends[at].0)
    }

    /// Returns whether a batch in a segment is also in the journal.
    fn contains(&self, stored: &BatchHeader, is_inactive: bool) -> bool {
        let mut journalled = self.appends.iter().map(|(header, _)| header).chain(&self.truncated);
        journalled.any(|header| is_same(header, stored, is_inactive))
    }

    /// Returns the offset range of batches in the journal that the log lacks. `held` identifies the batches in the log.
    fn not_in(&self, held: &HashSet<(i64, u32)>) -> Option<Range<i64>> {
        let first = self.appends.iter().find(|(header, _)| !held.contains(&(header.last_offset(), header.crc)))?;
        Some(first.0.base_offset..self.appends.last()?.0.next_offset())
    }
}

/// Returns whether a batch in a segment is the same as one in the journal. In an inactive segment, it can be compacted.
fn is_same(journalled: &BatchHeader, stored: &BatchHeader, is_inactive: bool) -> bool {
    let producer = |header: &BatchHeader| (header.producer_id, header.producer_epoch, header.base_sequence);
    let has_same_producer = producer(journalled) == producer(stored) || is_placeholder(stored);
    let has_same_epoch = journalled.partition_leader_epoch == stored.partition_leader_epoch;
    let is_compacted = is_inactive && has_same_epoch && stored.records_count <= journalled.records_count;
    // Some batches of old formats have no valid base offset.
    journalled.last_offset() == stored.last_offset()
        && has_same_producer
        && (journalled.crc == stored.crc || is_compacted)
}

/// Whether the segments of a log match its journal entries.
enum Comparison {
    Matches,
    /// Another program wrote to the segments.
    Differs {
        /// The offsets of the journal's records that the log lacks.
        replaced: Option<Range<i64>>,
    },
}

/// The replay itself.
impl Replay {
    /// Appends the journal's batches that the segments lack. Repeating this changes nothing. If the segments do not
    /// match the journal, they stay unchanged.
    pub(super) fn apply(
        self,
        log: &Log,
        stored_recovery_point: i64,
        recovery: &mut LogRecovery,
    ) -> Result<(), StorageError> {
        let mut writer = log.writer.lock();
        if let Some(offset) = self.truncated_to {
            log.state.note_truncation(offset, log.state.context.journal.durable());
            log.segments.flush_truncation()?;
        }

        let comparison = self.compare(log)?;
        if let Comparison::Differs { replaced } = comparison {
            recovery.conflicts.extend(replaced.map(Conflict::Replaced));
        } else {
            // If the segments end earlier, the journal still contains the records in between.
            let lsn = log.state.context.journal.durable();
            let end = self.truncated_to.filter(|end| *end < log.log_end_offset());
            let below_start = end.filter(|end| *end < log.local_log_start_offset());
            if let Some(start) = self.fully_truncated_at.or(below_start) {
                log.apply_full_truncation(&mut writer, start, lsn)?;
            } else if let Some(end) = end {
                log.apply_truncation(&mut writer, end, lsn)?;
            }

            if let Some(offsets) = self.missing(log.log_end_offset(), stored_recovery_point) {
                if self.refuses_gap {
                    let reason = format!("the records from offset {} on are damaged or missing", offsets.start).into();
                    return Err(StorageError::Unopened { dir: log.dir().to_owned(), reason });
                }
                recovery.conflicts.push(Conflict::Missing(offsets));
            }

            for (header, bytes) in self.appends {
                log.replay_batch(&mut writer, &header, bytes, recovery);
            }
        }

        if let Some(start) = self.start {
            log.state.raise_start(start.min(log.log_end_offset()));
        }
        log.update_last_stable_offset(&mut writer);
        Ok(())
    }

    /// Checks whether the segments match the journal. If another program wrote to the segments, its records start after
    /// all that this broker wrote. So the last batch of the journal within the segments shows it.
    fn compare(&self, log: &Log) -> Result<Comparison, StorageError> {
        if self.appends.is_empty() && self.truncated.is_empty() {
            return Ok(Comparison::Matches);
        }

        let end_offset = log.log_end_offset();
        let Some(journalled) = self.last_below(end_offset) else { return Ok(Comparison::Matches) };
        let (stored, is_inactive) = match log.segments.valid_batch(journalled.last_offset().min(end_offset - 1)) {
            Ok(Some(found)) => found,
            Err(error) if !error.is_damaged_batch() => return Err(error),
            // Another program writes only valid batches.
            _ => return Ok(Comparison::Matches),
        };

        // Compaction can have removed the batch. Then this is a later one.
        if stored.base_offset > journalled.last_offset() || self.contains(&stored, is_inactive) {
            return Ok(Comparison::Matches);
        }

        let mut held = HashSet::default();
        let from = self.appends.first().map_or(0, |(first, _)| first.base_offset);
        log.for_each_batch(from.max(log.local_log_start_offset()), end_offset, &mut |header, _| {
            held.insert((header.last_offset(), header.crc));
        })?;
        Ok(Comparison::Differs { replaced: self.not_in(&held) })
    }
}

impl Log {
    fn replay_batch(&self, writer: &mut Writer, header: &BatchHeader, bytes: Bytes, recovery: &mut LogRecovery) {
        if header.last_offset() < self.log_end_offset() {
            return;
        }

        let header = &header.following(self.log_end_offset());
        let config = self.state.config.load();
        let now_ms = self.state.context.host.clock.now_ms();
        let marker = read_end_txn(&bytes).ok().flatten();
        let size = bytes.len();

        let batch = writer.tail_batch(self.log_end_offset(), header, bytes, &config, now_ms);
        self.state.push(vec![batch]);
        self.state.aborted.add(writer.producers.record(header, marker));
        self.state.epochs.write().assign(header.partition_leader_epoch, header.base_offset);
        self.state.offsets.note_replayed(header.next_offset());
        self.state.backlog.add_ready(size);

        recovery.replayed_batches += 1;
        recovery.replayed_bytes += size as u64;
    }
}
