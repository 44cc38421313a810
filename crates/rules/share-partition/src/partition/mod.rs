//! The records of one partition for one share group.
//!
//! | state | event | next state |
//! |---|---|---|
//! | Available | a member fetches the record | Acquired, with one more delivery |
//! | Available | compaction has removed the record, or its transaction was aborted | Archived |
//! | Acquired | accept | Acknowledged |
//! | Acquired | renew | Acquired, with a new lock |
//! | Acquired | release, the lock expires, or the session ends | Available or Waiting. At the delivery limit, as after reject |
//! | Waiting | the step of the group's back-off has passed | Available |
//! | Acquired | reject | Archiving if the group has a dead letter topic, otherwise Archived |
//! | Acquired | gap | Archived |
//! | Archiving | the dead letter is written | Archived |
//! | Archiving, after too many deliveries | the group loses its dead letters, and so its only limit | Available |
//!
//! The share coordinator stores Acquired and Waiting as Available, so a new leader delivers acquired records again.

mod acknowledge;
mod acquire;
mod backoff;
mod failing;
mod order;
mod runs;
#[cfg(test)]
mod scenarios;
#[cfg(test)]
mod schedules;
mod store;

pub use acquire::{AcquireMode, AcquiredRange, Acquisition, Demand, LogBatch};
pub use failing::Failures;
use failing::Turns;
use order::Keys;
pub use order::{Key, LogKeys};
use runs::{Lock, Run, Runs, State};
pub use store::{StateBatch, StateWrite};

use crate::Settings;

/// The reason for a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A member has rejected the record.
    Rejected,
    /// The record has reached `share.delivery.count.limit`.
    DeliveryCountExceeded,
}

/// Consecutive records that wait for their dead letters (KIP-1191).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadRecords {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset, inclusive.
    pub last_offset: i64,
    /// The number of deliveries of each record.
    pub delivery_count: i16,
    /// The reason.
    pub cause: Cause,
}

/// The delivery state of a partition for one group, at the partition's leader.
///
/// After each change, the caller stores [`begin_write`](Self::begin_write) and reports the result to
/// [`end_write`](Self::end_write).
#[derive(Clone, Debug)]
pub struct SharePartition {
    runs: Runs,
    /// `None` unless the group keeps the order of keys.
    keys: Option<Keys>,
    turns: Turns,
    /// Whether the state has changed since the last write began.
    must_write: bool,
    is_writing: bool,
    /// The start offset that the share coordinator has confirmed.
    stored_start_offset: Option<i64>,
    /// The highest start offset that the share coordinator can have. A failed write can take effect too.
    sent_start_offset: Option<i64>,
    /// The offset after the last batch that the share coordinator has confirmed.
    stored_end_offset: Option<i64>,
    expired_locks: u64,
}

impl SharePartition {
    /// Starts a group that has no stored start offset.
    ///
    /// A write is due at once. Otherwise the next load would apply `share.auto.offset.reset` again, and skip records.
    pub fn new(start_offset: i64) -> SharePartition {
        SharePartition {
            runs: Runs::new(start_offset),
            keys: None,
            turns: Turns::default(),
            must_write: true,
            is_writing: false,
            stored_start_offset: None,
            sent_start_offset: None,
            stored_end_offset: None,
            expired_locks: 0,
        }
    }

    /// Returns the offset below which the group has completed all records.
    pub fn start_offset(&self) -> i64 {
        self.runs.start_offset()
    }

    /// Returns the number of offsets from the start offset to the last offset that was delivered or waits for its key.
    pub fn in_flight(&self) -> i64 {
        self.runs.end_offset() - self.runs.start_offset()
    }

    /// Returns the number of ranges in flight that were first delivered together.
    pub fn batches_in_flight(&self) -> usize {
        self.runs.all().chunk_by(|a, b| a.batch == b.batch).count()
    }

    /// Returns the memory of the records in flight, without their keys.
    pub fn records_bytes(&self) -> usize {
        self.runs.bytes()
    }

    /// Returns the number of records whose lock has expired.
    pub fn expired_locks(&self) -> u64 {
        self.expired_locks
    }

    /// Whether the caller can drop the partition without losing a lock, a wait, a change or a dead letter.
    pub fn is_idle(&self) -> bool {
        let is_open = |run: &Run| matches!(run.state, State::Acquired(_) | State::Waiting(_) | State::Archiving(_));
        !self.must_write && !self.is_writing && !self.runs.all().iter().any(is_open)
    }

    /// Forgets the records that retention or DeleteRecords has removed.
    /// Acknowledgements of such records succeed without effect.
    pub fn set_log_start(&mut self, log_start_offset: i64) {
        if log_start_offset > self.start_offset() {
            self.runs.start_at(log_start_offset);
            self.runs.advance();
            self.unblock();
            self.must_write = true;
        }
    }

    /// Returns the uptime at which the caller must call [`expire_locks`](Self::expire_locks) and
    /// [`end_waits`](Self::end_waits).
    pub fn next_expiry_ms(&self, settings: &Settings) -> Option<i64> {
        let expiry_ms = |run: &Run| run.lock().map(|lock| lock.expires_ms).or_else(|| run.retry_ms(settings));
        self.runs.all().iter().filter_map(expiry_ms).min()
    }

    /// Releases the records whose lock has expired.
    pub fn expire_locks(&mut self, settings: &Settings, uptime_ms: i64) {
        self.expired_locks += self.release_if(settings, uptime_ms, |lock| lock.expires_ms <= uptime_ms);
    }

    /// Releases the records of a member whose session has ended.
    pub fn release_member(&mut self, member_id: &str, settings: &Settings, uptime_ms: i64) {
        self.release_if(settings, uptime_ms, |lock| *lock.member_id == *member_id);
        // If a write fails, nobody would use the restored lock.
        let rollbacks = self.runs.all_mut().iter_mut().filter_map(|run| run.unstored.as_mut()?.rollback.as_mut());
        for lock in rollbacks.filter(|lock| *lock.member_id == *member_id) {
            lock.expires_ms = i64::MIN;
        }
    }

    /// Returns the number of released records.
    fn release_if(&mut self, settings: &Settings, uptime_ms: i64, has_ended: impl Fn(&Lock) -> bool) -> u64 {
        let mut count = 0;
        for run in self.runs.all_mut().iter_mut().filter(|run| run.lock().is_some_and(&has_ended)) {
            run.release(settings, None, uptime_ms);
            count += run.len().unsigned_abs();
        }
        self.must_write |= count > 0;
        count
    }

    /// Returns the records in Archiving whose write has ended. The caller writes their dead letters, then calls
    /// [`archive`](Self::archive).
    pub fn dead_records(&self) -> Vec<DeadRecords> {
        let dead = |run: &Run| match run.state {
            State::Archiving(cause) if run.unstored.is_none() => {
                let first_offset = run.offsets.start;
                let last_offset = run.offsets.end - 1;
                Some(DeadRecords { first_offset, last_offset, delivery_count: run.deliveries, cause })
            }
            _ => None,
        };
        self.runs.all().iter().filter_map(dead).collect()
    }

    /// Makes records available again that wait for their dead letters, because the group no longer has a limit.
    pub fn retry(&mut self, records: &DeadRecords) {
        self.runs.edit(&[(records.first_offset..records.last_offset + 1, ())], |run, ()| {
            if matches!(run.state, State::Archiving(_)) && run.unstored.is_none() {
                // The share coordinator replaces Archiving only by a higher count.
                run.deliveries = run.deliveries.saturating_add(1).min(acquire::DELIVERIES_COUNTED_MAX);
                run.change(State::Available, None);
                self.must_write = true;
            }
        });
    }

    /// Completes records whose dead letters are written or given up.
    pub fn archive(&mut self, records: &DeadRecords) {
        self.runs.edit(&[(records.first_offset..records.last_offset + 1, ())], |run, ()| {
            if matches!(run.state, State::Archiving(_)) && run.unstored.is_none() {
                run.change(State::Archived, None);
                self.must_write = true;
            }
        });
    }
}

/// Returns the state of a record after a delivery that did not complete it.
///
/// If the limit was lowered during the delivery, the record may have failed only through a neighbor.
fn released(deliveries: i16, was_alone: bool, settings: &Settings, uptime_ms: i64) -> State {
    if was_alone && settings.is_exhausted(deliveries) {
        discarded(Cause::DeliveryCountExceeded, settings)
    } else {
        retried(deliveries, settings, uptime_ms)
    }
}

/// Returns the state of a record that needs another delivery, and whose last one has failed at `failed_ms`.
fn retried(deliveries: i16, settings: &Settings, failed_ms: i64) -> State {
    if settings.wait_ms(deliveries) > 0 { State::Waiting(failed_ms) } else { State::Available }
}

fn discarded(cause: Cause, settings: &Settings) -> State {
    if settings.has_dead_letters { State::Archiving(cause) } else { State::Archived }
}
