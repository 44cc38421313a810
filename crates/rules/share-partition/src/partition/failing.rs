//! Records that fail again and again.
//!
//! One record can kill its member, and thus fail all records that came with it. So a record comes *alone* in its last
//! delivery. Without a limit no delivery is the last, and it comes alone from its third delivery on.
//!
//! Such retries can occupy all fetches without end. So they take turns with each other, and with the other records.

use std::ops::Range;

use super::backoff::{IN_FLIGHT_MAX, UNFINISHED_MAX};
use super::{Run, SharePartition, State};
use crate::Settings;

/// Without a limit, a record comes alone after this many deliveries.
const SHARED_DELIVERIES_MAX: i16 = 2;
/// A record keeps failing after this many failed deliveries. It has then also failed alone, unless it has a limit.
const REPORTED_FAILURES_MIN: i16 = 3;

/// The order of the retries that come alone, in a group without a delivery limit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Turns {
    /// Whether the other records come first: the last delivery was such a retry, and has not succeeded.
    pub(super) must_yield: bool,
    /// The retries from this offset on come before the earlier ones.
    pub(super) next_offset: i64,
    /// The new records below this offset come before all such retries.
    pub(super) backlog_end_offset: i64,
}

/// The records of a partition that keep failing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failures {
    /// The offset of the oldest one.
    pub offset: i64,
    /// The number of its failed deliveries.
    pub deliveries: i16,
    /// The number of such records.
    pub records: u64,
    /// Whether the partition delivers no new record until some of them are finished.
    pub stop_partition: bool,
}

impl Run {
    /// Whether the next delivery of each record must contain no other record.
    pub(super) fn must_come_alone(&self, settings: &Settings) -> bool {
        match settings.deliveries_max {
            Some(limit) => self.deliveries >= limit - 1,
            None => self.deliveries >= SHARED_DELIVERIES_MAX,
        }
    }

    /// Whether the records have reached the last step of the back-off.
    fn repeats_last_step(&self, settings: &Settings) -> bool {
        usize::try_from(self.failures()).unwrap_or(0) >= settings.retry_backoff_ms.len().max(1)
    }

    /// Returns the number of failed deliveries, or 0 if the records need no further delivery.
    fn failures(&self) -> i16 {
        match self.state {
            State::Available | State::Waiting(_) => self.deliveries,
            State::Acquired(_) => self.deliveries - 1,
            State::Acknowledged | State::Archiving(_) | State::Archived => 0,
        }
    }
}

impl SharePartition {
    /// Returns the offset within `readable` at which a fetch must read the log for [`acquire`](Self::acquire).
    pub fn read_offset(&self, readable: Range<i64>, skips_lone_retries: bool, settings: &Settings) -> Option<i64> {
        let is_readable = |offset: &i64| *offset < readable.end;
        // A limit ends the retries, so they can come first, as in Kafka.
        if !settings.retries_without_end() {
            return self.next_offset(readable.start, settings).filter(is_readable);
        }

        let acquirable = || self.acquirable(readable.clone(), settings);
        let shared = || {
            let in_flight = acquirable().find(|(_, run)| !run.must_come_alone(settings));
            let in_flight = in_flight.map(|(offsets, _)| offsets.start);
            in_flight.or_else(|| self.next_new_offset(readable.start, settings)).filter(is_readable)
        };
        // A record before its last step has the better chance.
        let alone = || {
            let retries = acquirable().filter(|(_, run)| run.must_come_alone(settings));
            let next = retries
                .min_by_key(|(offsets, run)| (run.repeats_last_step(settings), offsets.start < self.turns.next_offset));
            next.map(|(offsets, _)| offsets.start)
        };

        if skips_lone_retries {
            shared()
        } else if self.turns.must_yield || self.has_backlog() {
            shared().or_else(alone)
        } else {
            alone().or_else(shared)
        }
    }

    /// Lets the other records go first, because the log cannot serve a retry yet.
    pub fn postpone_retries(&mut self) {
        self.turns.must_yield = true;
    }

    /// Whether a member has locked a record that came alone. If its session ends now, that record may have killed it.
    pub fn holds_lone_record(&self, member_id: &str) -> bool {
        self.runs.all().iter().filter_map(Run::lock).any(|lock| lock.is_alone && *lock.member_id == *member_id)
    }

    /// Lets all records that the log has now go first, because the next retry can kill its member.
    ///
    /// A member that restarts more slowly than the back-off would otherwise get that retry first, each time.
    pub fn yield_to_backlog(&mut self, log_end_offset: i64) {
        self.turns.must_yield = true;
        self.turns.backlog_end_offset = log_end_offset;
    }

    /// Whether some records of that backlog are still new.
    pub fn has_backlog(&self) -> bool {
        self.runs.end_offset() < self.turns.backlog_end_offset
    }

    /// Returns the records that keep failing. Deleted records do not count.
    pub fn failures(&self, log: Range<i64>, settings: &Settings) -> Option<Failures> {
        let stop_partition = self.runs.end_offset() < log.end && self.is_full_of_retries(settings);
        let failures_min = if stop_partition { 1 } else { REPORTED_FAILURES_MIN };
        let mut failing = self.runs.overlapping(&log).iter().filter(|run| run.failures() >= failures_min).peekable();

        let oldest = *failing.peek()?;
        let kept = |run: &Run| run.offsets.end - run.offsets.start.max(log.start);
        Some(Failures {
            offset: oldest.offsets.start.max(log.start),
            deliveries: oldest.failures(),
            records: failing.map(kept).sum::<i64>().unsigned_abs(),
            stop_partition,
        })
    }

    /// Returns the number of records whose retries may never end: those at the last step, and those that come alone
    /// while later records have finished.
    ///
    /// During an outage nothing finishes. The locks then keep the backlog from failing too, and from coming alone.
    pub(super) fn hopeless(&self, settings: &Settings) -> i64 {
        if settings.deliveries_max.is_some() {
            return 0;
        }

        let mut count = 0;
        let mut is_passed = false;
        for run in self.runs.all().iter().rev() {
            is_passed |= run.is_finished();
            if run.repeats_last_step(settings) || (is_passed && run.failures() >= SHARED_DELIVERIES_MAX) {
                count += run.len();
            }
        }
        count
    }

    /// Whether retries without end have reached a limit of the records in flight.
    fn is_full_of_retries(&self, settings: &Settings) -> bool {
        if settings.deliveries_max.is_some() || self.in_flight() < self.in_flight_max(settings) {
            return false;
        }

        if settings.passes_waiting() && self.in_flight() < IN_FLIGHT_MAX {
            return self.hopeless(settings) >= UNFINISHED_MAX;
        }
        // The limit counts offsets, so the oldest record decides.
        self.runs.all().first().is_some_and(|oldest| oldest.failures() >= REPORTED_FAILURES_MIN)
    }
}
