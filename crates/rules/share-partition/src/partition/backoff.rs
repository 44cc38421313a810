//! Retries that wait (`yeoul.share.retry.backoff.ms`): after its failed delivery n, a record waits for step n.
//!
//! Waits are not stored. A new leader knows only the delivery counts, so it begins each wait again.
//!
//! Without key order, any number of records can pass a waiting record. Three rules keep the state small:
//!
//! 1. The limit of locks counts the unfinished records, and not all offsets in flight.
//!    Without a delivery limit, hopeless records count only toward [`UNFINISHED_MAX`].
//! 2. Each write stores finished records and gaps alike, so that the share coordinator joins them to one range.
//! 3. The leader joins them too, but only after that write. A failed write needs the true delivery count again.
//!
//! Records can also finish while these rules do not apply. The leader stores them again before further records pass.

use std::ops::Range;

use super::{Run, SharePartition, State};
use crate::Settings;

/// The stored delivery count of finished records. The share coordinator prefers the highest count, so no late write
/// can undo this one.
pub(super) const FINISHED_COUNT: i16 = i16::MAX;
/// The most offsets in flight. A write counts the complete ones in 32 bits.
pub(super) const IN_FLIGHT_MAX: i64 = 1 << 30;
/// The most unfinished records. Each can cost two stored ranges of 20 bytes, and the state must fit into a message
/// of 1 MiB.
pub(super) const UNFINISHED_MAX: i64 = 20_000;

impl SharePartition {
    /// Returns the number of records that wait for their next delivery.
    ///
    /// Deleted records do not count. They stay in flight until a member fetches, but never get a retry.
    pub fn waiting(&self, log_start_offset: i64) -> u64 {
        let kept = |run: &Run| (run.offsets.end - run.offsets.start.max(log_start_offset)).max(0).unsigned_abs();
        self.runs.all().iter().filter(|run| run.is_waiting()).map(kept).sum()
    }

    /// Whether waiting records are the reason why a further member would receive nothing.
    pub fn is_blocked_by_waits(&self, log: Range<i64>, settings: &Settings) -> bool {
        let waiting = self.waiting(log.start);
        let next = self.next_offset(0, settings);
        if settings.orders_keys {
            return waiting > 0 && next.is_none_or(|next| next >= log.end);
        }

        // The records of slow members can fill the limit of locks too.
        next.is_none() && waiting >= u64::from(settings.locks_max.unsigned_abs() / 2)
    }

    /// Makes the records available whose wait has ended, and returns whether there were any.
    /// The caller must then wake the fetches.
    pub fn end_waits(&mut self, settings: &Settings, uptime_ms: i64) -> bool {
        let mut has_ended = false;
        for run in self.runs.all_mut() {
            if run.retry_ms(settings).is_some_and(|retry_ms| retry_ms <= uptime_ms) {
                run.state = State::Available;
                has_ended = true;
            }
        }
        has_ended
    }

    /// Returns the number of offsets that may be in flight.
    pub(super) fn in_flight_max(&self, settings: &Settings) -> i64 {
        let locks_max = i64::from(settings.locks_max);
        if !settings.passes_waiting() {
            return locks_max;
        }

        let finished: i64 = self.runs.all().iter().filter(|run| run.is_finished()).map(Run::len).sum();
        let unfinished_max = locks_max.saturating_add(self.hopeless(settings)).min(UNFINISHED_MAX);
        unfinished_max.saturating_add(finished).min(IN_FLIGHT_MAX)
    }

    /// Makes the next write contain the records that have finished without a back-off, or with key order.
    /// Until then they count as unfinished. Otherwise, each change of the settings could add stored ranges.
    pub(super) fn store_finished_alike(&mut self) {
        for run in self.runs.all_mut().iter_mut().filter(|run| run.is_finished() && run.deliveries != FINISHED_COUNT) {
            run.change(State::Archived, None);
            self.must_write = true;
        }
    }

    /// Forgets how the records differ that are stored alike, so that neighbors can merge.
    pub(super) fn equalize_finished(&mut self) {
        for run in self.runs.all_mut().iter_mut().filter(|run| run.is_finished() && run.deliveries == FINISHED_COUNT) {
            run.state = State::Archived;
            run.batch = 0..0;
        }
    }
}
