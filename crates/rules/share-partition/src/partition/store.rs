//! The state that the share coordinator stores. One write is in progress at a time, and the next one contains all
//! changes since.

use super::backoff::FINISHED_COUNT;
use super::{Cause, Run, SharePartition, State, retried};
use crate::Settings;

const AVAILABLE: i8 = 0;
const ACKNOWLEDGED: i8 = 2;
const ARCHIVING: i8 = 3;
const ARCHIVED: i8 = 4;
/// The limit of a group that has dead letters, and no limit of its own.
const DELIVERIES_BEFORE_LETTER: i16 = 5;

/// Consecutive offsets with the same stored state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset, inclusive.
    pub last_offset: i64,
    /// 0 for Available, 2 for Acknowledged, 3 for Archiving, 4 for Archived.
    pub delivery_state: i8,
    /// The number of deliveries. With a back-off, all finished records have 32,767.
    pub delivery_count: i16,
}

impl StateBatch {
    /// Whether the records are acknowledged or archived.
    pub fn is_complete(&self) -> bool {
        matches!(self.delivery_state, ACKNOWLEDGED | ARCHIVED)
    }
}

/// The content of a WriteShareGroupState request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateWrite {
    /// The start offset before the changes, as in Kafka. It therefore stays true if the write fails.
    pub start_offset: i64,
    /// The number of complete records from the start offset on. The group's lag excludes them (KIP-1226).
    pub delivery_complete_count: i32,
    /// The changed offsets, ascending.
    pub batches: Vec<StateBatch>,
}

impl SharePartition {
    /// Continues from the stored state. The batches ascend.
    /// Offsets between them were never acknowledged, and are available.
    ///
    /// The waits of failed records begin at `elected_ms`, the uptime at which this leader has taken over. Only a
    /// former leader that has not yet learned of the election can release a record later, whose retry then comes early.
    pub fn restore(start_offset: i64, batches: &[StateBatch], settings: &Settings, elected_ms: i64) -> SharePartition {
        let mut partition = SharePartition::new(start_offset);
        for batch in batches {
            partition.runs.extend_to(batch.first_offset, State::Available, 0);
            let end = batch.last_offset.saturating_add(1);
            partition.runs.extend_to(end, restored(batch, settings, elected_ms), batch.delivery_count.max(0));
        }
        partition.runs.advance();

        let start = Some(start_offset);
        let stored_end_offset = end_offset(batches);
        SharePartition {
            must_write: false,
            stored_start_offset: start,
            sent_start_offset: start,
            stored_end_offset,
            ..partition
        }
    }

    /// Whether the writes of this leader can have led to the stored state. A negative start offset means none.
    ///
    /// The state epoch does not reveal every reset: a group that is deleted and created again repeats its epochs.
    pub fn continues(&self, start_offset: i64, batches: &[StateBatch]) -> bool {
        let start_offset = Some(start_offset).filter(|offset| *offset >= 0);
        (self.stored_start_offset..=self.sent_start_offset).contains(&start_offset)
            && start_offset.max(end_offset(batches)) >= self.stored_end_offset
    }

    /// Makes the next write store the start offset if no record is in flight, because no acknowledgement may follow.
    ///
    /// Returns whether the caller must write.
    pub fn store_idle_start(&mut self) -> bool {
        let is_due = self.in_flight() == 0 && !self.is_writing && self.stored_start_offset != Some(self.start_offset());
        self.must_write |= is_due;
        is_due
    }

    /// Returns the changes since the last write. Returns `None` if there are none, or if a write is in progress.
    pub fn begin_write(&mut self, settings: &Settings) -> Option<StateWrite> {
        if self.is_writing || !self.must_write {
            return None;
        }

        self.is_writing = true;
        self.must_write = false;
        self.sent_start_offset = Some(self.start_offset());

        let held = self.held_before_gap();
        let mut batches = Vec::new();
        for run in self.runs.all_mut() {
            // A restore treats this batch like none, and each other state replaces it.
            if let Some(first_offset) = held.filter(|offset| *offset == run.offsets.start) {
                let last_offset = first_offset;
                batches.push(StateBatch { first_offset, last_offset, delivery_state: AVAILABLE, delivery_count: 0 });
            }

            let Some(unstored) = &mut run.unstored else { continue };
            unstored.is_sent = true;
            append(&mut batches, run, settings);
        }

        let complete: i64 = self.runs.all().iter().filter(|run| run.state.is_complete()).map(Run::len).sum();
        let delivery_complete_count = i32::try_from(complete).unwrap_or(i32::MAX);
        Some(StateWrite { start_offset: self.start_offset(), delivery_complete_count, batches })
    }

    /// Returns the oldest incomplete offset, if the share coordinator would mistake it for an unstored gap.
    ///
    /// It knows only the number of offsets in gaps, and takes the group's lag time from the oldest incomplete record.
    fn held_before_gap(&self) -> Option<i64> {
        let mut rest = self.runs.all().iter().skip_while(|run| run.state.is_complete());
        let oldest = rest.next()?;
        let is_known = oldest.offsets.start == self.start_offset() || oldest.unstored.is_some();
        let is_gap = |run: &Run| run.is_finished() && run.deliveries == 0;
        (!is_known && rest.any(is_gap)).then_some(oldest.offsets.start)
    }

    /// Reports the result of the write. After a failure, members hold their acknowledged records again, until the
    /// original locks expire.
    ///
    /// Returns the number of records that the group has now given up at the delivery limit, without dead letters.
    pub fn end_write(&mut self, write: &StateWrite, is_stored: bool, settings: &Settings) -> u64 {
        self.is_writing = false;
        if is_stored {
            self.stored_start_offset = Some(write.start_offset);
            self.stored_end_offset = self.stored_end_offset.max(end_offset(&write.batches));
        }
        // No acknowledgement may follow, so the first write repeats until it succeeds.
        self.must_write |= self.stored_start_offset.is_none();

        // Only records that have passed an unfinished one have this count. The advance can remove them.
        let had_overtakers = self.runs.all().iter().any(|run| run.deliveries == FINISHED_COUNT);
        // The settings can have changed since the write began.
        let is_alike = write.batches.iter().any(|batch| batch.delivery_count == FINISHED_COUNT);

        let mut dropped = 0;
        for run in self.runs.all_mut() {
            let Some(sent) = run.unstored.take_if(|unstored| unstored.is_sent) else { continue };
            if sent.is_drop && (is_stored || sent.rollback.is_none()) {
                dropped += run.len().unsigned_abs();
            }

            if is_stored {
                if is_alike && run.state.is_complete() {
                    run.deliveries = FINISHED_COUNT;
                }
                continue;
            }
            if let Some(lock) = sent.rollback {
                run.state = State::Acquired(lock);
            } else if run.state == State::Archived {
                // Otherwise, the records would stay in the lag time, and the next leader could deliver them.
                run.change(State::Archived, None);
                self.must_write = true;
            }
        }

        self.runs.advance();

        // A retry can be the last job, so no write may follow. A backup keeps only the stored start offset, and its
        // restore would repeat all jobs that have passed the retry.
        let is_start_far_ahead = self.start_offset() - write.start_offset > i64::from(settings.locks_max);
        self.must_write |= had_overtakers && is_start_far_ahead;

        self.equalize_finished();
        self.runs.merge();
        self.unblock();
        dropped
    }
}

fn end_offset(batches: &[StateBatch]) -> Option<i64> {
    batches.last().map(|batch| batch.last_offset.saturating_add(1))
}

/// The stored state lacks the cause of a dead letter. Like Kafka, the leader infers it from the delivery count.
fn restored(batch: &StateBatch, settings: &Settings, elected_ms: i64) -> State {
    match batch.delivery_state {
        ACKNOWLEDGED => State::Acknowledged,
        ARCHIVING if settings.is_exhausted(batch.delivery_count) => State::Archiving(Cause::DeliveryCountExceeded),
        // The dead letters had implied a limit, and are gone.
        ARCHIVING if settings.retries_without_end() && batch.delivery_count >= DELIVERIES_BEFORE_LETTER => {
            State::Archiving(Cause::DeliveryCountExceeded)
        }
        ARCHIVING => State::Archiving(Cause::Rejected),
        ARCHIVED => State::Archived,
        _ => retried(batch.delivery_count, settings, elected_ms),
    }
}

fn append(batches: &mut Vec<StateBatch>, run: &Run, settings: &Settings) {
    let (delivery_state, delivery_count) = match run.state {
        State::Available | State::Acquired(_) | State::Waiting(_) => (AVAILABLE, run.deliveries),
        State::Archiving(_) => (ARCHIVING, run.deliveries),
        State::Acknowledged | State::Archived if settings.passes_waiting() => (ARCHIVED, FINISHED_COUNT),
        State::Acknowledged => (ACKNOWLEDGED, run.deliveries),
        State::Archived => (ARCHIVED, run.deliveries),
    };
    let first_offset = run.offsets.start;
    let last_offset = run.offsets.end - 1;
    let is_continued = |last: &&mut StateBatch| {
        (last.last_offset + 1, last.delivery_state, last.delivery_count)
            == (first_offset, delivery_state, delivery_count)
    };
    match batches.last_mut().filter(is_continued) {
        Some(last) => last.last_offset = last_offset,
        None => batches.push(StateBatch { first_offset, last_offset, delivery_state, delivery_count }),
    }
}
