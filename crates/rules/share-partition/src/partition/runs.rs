//! The states of the offsets in flight, as runs of consecutive offsets with equal states.

use std::ops::Range;
use std::sync::Arc;

use super::{Cause, released};
use crate::Settings;

/// A member's exclusive right to acknowledge records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) member_id: Arc<str>,
    pub(super) expires_ms: i64,
    /// Whether the member has received no other record with this one.
    pub(super) is_alone: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Available,
    Acquired(Lock),
    /// The records wait for a retry, since this uptime. The end follows the current settings.
    Waiting(i64),
    Acknowledged,
    /// The records wait for their dead letters.
    Archiving(Cause),
    Archived,
}

impl State {
    pub(super) fn is_complete(&self) -> bool {
        matches!(self, State::Acknowledged | State::Archived)
    }
}

/// A change of state that the share coordinator has not confirmed. Until it does, the run cannot change again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Unstored {
    /// Whether the write in progress contains the change. Otherwise the next write will.
    pub(super) is_sent: bool,
    /// The lock that returns if the write fails. Without one, the change stays in memory.
    pub(super) rollback: Option<Lock>,
    /// Whether the change gives the records up at the delivery limit, without dead letters.
    pub(super) is_drop: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) offsets: Range<i64>,
    /// The offsets that were first delivered together with this run.
    /// Their number scales the throttle near the delivery limit.
    pub(super) batch: Range<i64>,
    pub(super) state: State,
    pub(super) deliveries: i16,
    pub(super) unstored: Option<Unstored>,
}

impl Run {
    pub(super) fn new(offsets: Range<i64>, state: State, deliveries: i16) -> Run {
        Run { batch: offsets.clone(), offsets, state, deliveries, unstored: None }
    }

    pub(super) fn len(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    pub(super) fn is_acquirable(&self) -> bool {
        self.state == State::Available && self.unstored.is_none()
    }

    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.state, State::Waiting(_))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.state.is_complete() && self.unstored.is_none()
    }

    pub(super) fn lock(&self) -> Option<&Lock> {
        match &self.state {
            State::Acquired(lock) => Some(lock),
            _ => None,
        }
    }

    /// Returns the uptime at which the wait ends, if the records wait.
    pub(super) fn retry_ms(&self, settings: &Settings) -> Option<i64> {
        match self.state {
            State::Waiting(since_ms) => Some(since_ms + settings.wait_ms(self.deliveries)),
            _ => None,
        }
    }

    /// Sets a state that the next write must contain.
    pub(super) fn change(&mut self, state: State, rollback: Option<Lock>) {
        self.state = state;
        self.unstored = Some(Unstored { is_sent: false, rollback, is_drop: false });
    }

    /// Ends a delivery that did not complete the records.
    pub(super) fn release(&mut self, settings: &Settings, rollback: Option<Lock>, uptime_ms: i64) {
        let was_alone = self.lock().is_some_and(|lock| lock.is_alone);
        self.state = released(self.deliveries, was_alone, settings, uptime_ms);
        self.unstored = Some(Unstored { is_sent: false, rollback, is_drop: self.state == State::Archived });
    }

    fn can_merge(&self, next: &Run) -> bool {
        (&self.batch, &self.state, self.deliveries, &self.unstored)
            == (&next.batch, &next.state, next.deliveries, &next.unstored)
    }
}

/// Runs without gaps between them, from the start offset on.
#[derive(Clone, Debug)]
pub(super) struct Runs {
    start_offset: i64,
    list: Vec<Run>,
}

impl Runs {
    pub(super) fn new(start_offset: i64) -> Runs {
        Runs { start_offset, list: Vec::new() }
    }

    pub(super) fn start_offset(&self) -> i64 {
        self.start_offset
    }

    /// Returns the offset after the last run.
    pub(super) fn end_offset(&self) -> i64 {
        self.list.last().map_or(self.start_offset, |run| run.offsets.end)
    }

    /// Returns the memory of the list.
    pub(super) fn bytes(&self) -> usize {
        self.list.capacity() * size_of::<Run>()
    }

    pub(super) fn all(&self) -> &[Run] {
        &self.list
    }

    pub(super) fn all_mut(&mut self) -> &mut [Run] {
        &mut self.list
    }

    /// Returns the runs that contain some of these offsets.
    pub(super) fn overlapping(&self, offsets: &Range<i64>) -> &[Run] {
        &self.list[self.indexes(offsets)]
    }

    fn indexes(&self, offsets: &Range<i64>) -> Range<usize> {
        let first = self.list.partition_point(|run| run.offsets.end <= offsets.start);
        let count = self.list[first..].partition_point(|run| run.offsets.start < offsets.end);
        first..first + if offsets.is_empty() { 0 } else { count }
    }

    /// Adds a run up to `end`, unless it would be empty.
    pub(super) fn extend_to(&mut self, end: i64, state: State, deliveries: i16) {
        if end > self.end_offset() {
            self.list.push(Run::new(self.end_offset()..end, state, deliveries));
        }
    }

    /// Calls `edit` for exactly the offsets of each range. The ranges ascend and do not overlap.
    /// The time is linear in runs and ranges.
    pub(super) fn edit<T>(&mut self, ranges: &[(Range<i64>, T)], mut edit: impl FnMut(&mut Run, &T)) {
        let bounds = ranges.iter().flat_map(|(offsets, _)| [offsets.start, offsets.end]);
        let cuts: Vec<i64> = bounds.filter(|offset| self.is_within_run(*offset)).collect();
        self.split(&cuts);

        for (offsets, value) in ranges {
            let indexes = self.indexes(offsets);
            for run in self.list[indexes].iter_mut() {
                edit(run, value);
            }
        }
    }

    /// Whether a run contains both this offset and the one before it.
    fn is_within_run(&self, offset: i64) -> bool {
        let index = self.list.partition_point(|run| run.offsets.end <= offset);
        self.list.get(index).is_some_and(|run| run.offsets.start < offset)
    }

    /// Leaves the runs before the first cut in place, because many failing records can precede the new ones.
    fn split(&mut self, cuts: &[i64]) {
        let Some(first_cut) = cuts.first() else { return };
        let untouched = self.list.partition_point(|run| run.offsets.end <= *first_cut);

        let mut cuts = cuts.iter().copied().peekable();
        for mut run in self.list.split_off(untouched) {
            while let Some(cut) = cuts.next_if(|cut| *cut < run.offsets.end) {
                if cut > run.offsets.start {
                    self.list.push(Run { offsets: run.offsets.start..cut, ..run.clone() });
                    run.offsets.start = cut;
                }
            }
            self.list.push(run);
        }
    }

    /// Forgets the offsets below a new start offset.
    pub(super) fn start_at(&mut self, offset: i64) {
        self.start_offset = self.start_offset.max(offset);
        self.list.drain(..self.list.partition_point(|run| run.offsets.end <= offset));
        if let Some(first) = self.list.first_mut() {
            first.offsets.start = self.start_offset;
        }
    }

    /// Moves the start offset past the leading runs that are complete and stored.
    pub(super) fn advance(&mut self) {
        let finished = self.list.iter().take_while(|run| run.is_finished());
        if let Some(end) = finished.last().map(|run| run.offsets.end) {
            self.start_at(end);
        }
    }

    /// Joins equal neighbors.
    pub(super) fn merge(&mut self) {
        self.list.dedup_by(|next, run| {
            let is_equal = run.can_merge(next);
            if is_equal {
                run.offsets.end = next.offsets.end;
            }
            is_equal
        });
    }
}
