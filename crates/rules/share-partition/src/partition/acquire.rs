//! Chooses and locks the records for a fetch: first the available records in flight, then new records.

use std::ops::Range;
use std::sync::Arc;

use super::backoff::FINISHED_COUNT;
use super::{Lock, LogKeys, Run, SharePartition, State, Turns};
use crate::Settings;

/// Without key order, no offset is blocked.
static ALL_OFFSETS: Range<i64> = i64::MIN..i64::MAX;
/// The delivery count stops here, so that the count of a finished record still wins in the share coordinator.
pub(super) const DELIVERIES_COUNTED_MAX: i16 = FINISHED_COUNT - 1;

/// The meaning of a fetch's `max_records` (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// The member also receives the rest of the batch that reaches the limit.
    BatchOptimized,
    /// The limit is exact.
    RecordLimit,
}

/// The records that a fetch requests.
#[derive(Clone, Debug)]
pub struct Demand {
    /// The member that receives the locks.
    pub member_id: Arc<str>,
    /// The meaning of `records_max`.
    pub mode: AcquireMode,
    /// The number of records.
    pub records_max: i64,
    /// The preferred size of each range of new records. Ranges end with a batch of the log.
    pub batch_size: i64,
    /// Whether the fetch takes no retry that must come alone: its response has records, or other records come first.
    pub skips_lone_retries: bool,
}

/// A batch of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogBatch {
    /// The offsets. Members acknowledge the removed records among them as gaps.
    pub offsets: Range<i64>,
    /// False if the batch is empty, is a marker, or belongs to an aborted transaction that the group must not read.
    pub is_deliverable: bool,
}

/// Consecutive records that a member has locked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcquiredRange {
    /// The offsets.
    pub offsets: Range<i64>,
    /// The number of deliveries, including this one.
    pub delivery_count: i16,
}

/// The result of [`SharePartition::acquire`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acquisition {
    /// The locked records, ascending.
    pub ranges: Vec<AcquiredRange>,
    /// The number of their offsets.
    pub count: i64,
    /// Whether records near the delivery limit, or the member's fair share, have ended the acquisition. The response
    /// must contain no further records of the partition.
    pub is_throttled: bool,
    /// Whether the response must contain no other record, of any partition.
    pub is_alone: bool,
}

impl Acquisition {
    fn add(&mut self, offsets: Range<i64>, delivery_count: i16, is_same_batch: bool) {
        self.count += offsets.end - offsets.start;
        match self.ranges.last_mut() {
            Some(last)
                if is_same_batch && (last.offsets.end, last.delivery_count) == (offsets.start, delivery_count) =>
            {
                last.offsets.end = offsets.end;
            }
            _ => self.ranges.push(AcquiredRange { offsets, delivery_count }),
        }
    }
}

impl SharePartition {
    /// Returns the first offset at or after `floor` that a member can acquire.
    /// Returns `None` if the limit of locks permits none.
    ///
    /// With key order, this can also be the first offset with a missing key.
    pub fn next_offset(&self, floor: i64, settings: &Settings) -> Option<i64> {
        match self.acquirable(floor..self.runs.end_offset(), settings).next() {
            Some((offsets, _)) => Some(offsets.start),
            None => self.next_new_offset(floor, settings),
        }
    }

    /// Like [`next_offset`](Self::next_offset), without the records in flight.
    pub(super) fn next_new_offset(&self, floor: i64, settings: &Settings) -> Option<i64> {
        if settings.orders_keys {
            return self.missing_keys(settings).map(|missing| missing.start).filter(|start| floor <= *start);
        }
        let end_offset = self.runs.end_offset();
        (self.in_flight() < self.in_flight_max(settings) && floor <= end_offset).then_some(end_offset)
    }

    /// Returns the parts of `within` that are in flight and that a member can acquire, ascending, each with its run.
    pub(super) fn acquirable(
        &self,
        within: Range<i64>,
        settings: &Settings,
    ) -> impl Iterator<Item = (Range<i64>, &Run)> {
        let unblocked = match &self.keys {
            _ if !settings.orders_keys => std::slice::from_ref(&ALL_OFFSETS),
            Some(keys) => &keys.unblocked[..],
            None => &[],
        };
        unblocked.iter().map(move |offsets| intersection(offsets, &within)).flat_map(|offsets| {
            let runs = self.runs.overlapping(&offsets).iter().filter(|run| run.is_acquirable());
            runs.map(move |run| (intersection(&run.offsets, &offsets), run))
        })
    }

    /// Locks records for a member. `batches` are consecutive batches of the log from a read at `read_offset`.
    ///
    /// The state can have changed since [`read_offset`](Self::read_offset) returned that offset.
    pub fn acquire(
        &mut self,
        demand: &Demand,
        read_offset: i64,
        batches: &[LogBatch],
        settings: &Settings,
        uptime_ms: i64,
    ) -> Acquisition {
        let Some(last) = batches.last() else { return Acquisition::default() };
        if read_offset > self.runs.end_offset() {
            return Acquisition::default();
        }

        if !settings.orders_keys {
            self.keys = None;
        }
        let start_offset = self.start_offset();

        self.archive_missing(read_offset, batches, settings);
        let mut acquisition = self.choose_available(demand, read_offset..last.offsets.end, batches, settings);
        let lock = Lock {
            member_id: Arc::clone(&demand.member_id),
            expires_ms: uptime_ms + i64::from(settings.lock_duration_ms),
            is_alone: acquisition.is_alone,
        };
        let chosen: Vec<_> =
            acquisition.ranges.iter().map(|range| (range.offsets.clone(), range.delivery_count)).collect();
        self.runs.edit(&chosen, |run, count| {
            run.state = State::Acquired(lock.clone());
            run.deliveries = *count;
        });

        // With key order, only `add_keys` puts new records in flight.
        if settings.orders_keys {
            acquisition.is_throttled |= acquisition.count > 0;
        } else if !acquisition.is_throttled {
            self.acquire_new(demand, batches, &lock, settings, &mut acquisition);
        }

        match acquisition.ranges.first() {
            Some(range) if acquisition.is_alone => {
                self.turns = Turns { must_yield: true, next_offset: range.offsets.end, ..self.turns };
            }
            Some(_) => self.turns.must_yield = false,
            None => {}
        }
        self.must_write |= self.start_offset() > start_offset;
        acquisition
    }

    /// Archives the available offsets that an erasure or compaction has removed from their batch.
    ///
    /// A member that receives no record reports no gap, so such an offset would fail each delivery.
    pub fn archive_removed(&mut self, read: &LogKeys, settings: &Settings) {
        self.archive_gaps(&read.gaps_from(read.offsets.start), settings.stores_all_gaps());
    }

    /// Archives the available offsets in flight for which the log has no deliverable batch.
    fn archive_missing(&mut self, read_offset: i64, batches: &[LogBatch], settings: &Settings) {
        let mut next = read_offset;
        let end_offset = self.runs.end_offset();
        let mut missing = Vec::new();
        for LogBatch { offsets, is_deliverable } in batches {
            let gap = next..if *is_deliverable { offsets.start } else { offsets.end };
            if self.runs.overlapping(&gap).iter().any(Run::is_acquirable) {
                missing.push((gap, ()));
            }
            next = next.max(offsets.end);
            if next >= end_offset {
                break;
            }
        }
        self.archive_gaps(&missing, settings.stores_all_gaps());
    }

    /// Archives the available offsets in the gaps. The next write contains those that were delivered, or all with
    /// `stores_all`. [`Settings::stores_all_gaps`] gives the reasons.
    pub(super) fn archive_gaps(&mut self, gaps: &[(Range<i64>, ())], stores_all: bool) {
        let start_offset = self.start_offset();
        self.runs.edit(gaps, |run, ()| {
            if run.is_acquirable() {
                run.state = State::Archived;
                // After a delivery, the share coordinator has the records as available.
                let must_store = stores_all || run.deliveries > 0;
                // The running write does not count the gap as complete, and no acknowledgement may follow.
                self.must_write |= must_store || self.is_writing;
                // The start offset of the write covers a leading gap.
                if must_store && run.offsets.start > start_offset {
                    run.change(State::Archived, None);
                }
            }
        });
        self.runs.advance();
    }

    fn choose_available(
        &self,
        demand: &Demand,
        read: Range<i64>,
        batches: &[LogBatch],
        settings: &Settings,
    ) -> Acquisition {
        let mut acquisition = Acquisition::default();
        let mut records_max = demand.records_max;
        let mut mode = demand.mode;
        let mut previous = None;
        for (offsets, run) in self.acquirable(read.clone(), settings) {
            let delivery_count = run.deliveries.saturating_add(1).min(DELIVERIES_COUNTED_MAX);
            if run.must_come_alone(settings) {
                // Without a limit, the record must have its turn. Otherwise the later records pass it.
                if settings.retries_without_end() && (offsets.start != read.start || demand.skips_lone_retries) {
                    continue;
                }
                acquisition.is_throttled = true;
                if acquisition.count == 0 && !demand.skips_lone_retries && records_max > 0 {
                    acquisition.add(offsets.start..offsets.start + 1, delivery_count, false);
                    acquisition.is_alone = true;
                }
                break;
            }

            let is_same_batch = previous.replace(&run.batch) == Some(&run.batch);
            let throttle = throttled_size(run, settings);
            let can_join =
                if acquisition.is_throttled { is_same_batch && throttle != Some(1) } else { throttle.is_none() };
            acquisition.is_throttled |= throttle.is_some();
            if acquisition.count >= records_max || (acquisition.count > 0 && !can_join) {
                break;
            }

            if acquisition.count == 0
                && let Some(size) = throttle
            {
                records_max = records_max.min(size);
                mode = AcquireMode::RecordLimit;
            }
            let end = rounded(offsets.start.saturating_add(records_max - acquisition.count), mode, batches);
            acquisition.add(offsets.start..end.min(offsets.end), delivery_count, is_same_batch);
        }
        acquisition
    }

    fn acquire_new(
        &mut self,
        demand: &Demand,
        batches: &[LogBatch],
        lock: &Lock,
        settings: &Settings,
        acquisition: &mut Acquisition,
    ) {
        if settings.passes_waiting() {
            self.store_finished_alike();
        }

        let in_flight_max = self.in_flight_max(settings);
        loop {
            let free_locks = in_flight_max - self.in_flight();
            let wanted = (demand.records_max - acquisition.count).min(free_locks);
            if wanted <= 0 {
                return;
            }
            let end_offset = self.runs.end_offset();
            let rest = &batches[batches.partition_point(|batch| batch.offsets.end <= end_offset)..];
            let Some(next) = rest.first() else { return };

            if next.is_deliverable && next.offsets.start <= end_offset {
                let size =
                    if demand.mode == AcquireMode::RecordLimit { wanted } else { wanted.min(demand.batch_size.max(1)) };
                let mut limit = rounded(end_offset.saturating_add(size), demand.mode, rest);
                // Each unfinished record can split the stored state, so no large batch may exceed the limit.
                if settings.passes_waiting() {
                    limit = limit.min(end_offset.saturating_add(free_locks));
                }
                let end = deliverable_end(rest, limit);
                self.runs.extend_to(end, State::Acquired(lock.clone()), 1);
                acquisition.add(end_offset..end, 1, false);
            } else {
                let end = if next.is_deliverable { next.offsets.start } else { next.offsets.end };
                self.skip_to(end, settings);
            }
        }
    }

    /// Puts a gap in flight.
    fn skip_to(&mut self, end: i64, settings: &Settings) {
        self.runs.extend_to(end, State::Archived, 0);
        // The start offset of the next write covers a leading gap.
        self.runs.advance();
        // No acknowledgement may follow the running write, so the gap would stay in the lag.
        self.must_write |= self.is_writing;

        if settings.stores_all_gaps()
            && let Some(gap) = self.runs.all_mut().last_mut()
        {
            gap.change(State::Archived, None);
            self.must_write = true;
        }
    }
}

fn intersection(first: &Range<i64>, second: &Range<i64>) -> Range<i64> {
    first.start.max(second.start)..first.end.min(second.end)
}

/// Moves the end of a range to the end of its batch, if the mode permits it.
fn rounded(end: i64, mode: AcquireMode, batches: &[LogBatch]) -> i64 {
    match batches.get(batches.partition_point(|batch| batch.offsets.end < end)) {
        Some(batch) if mode == AcquireMode::BatchOptimized && batch.offsets.start < end => batch.offsets.end,
        _ => end,
    }
}

/// Returns the end of the leading batches that are deliverable and have no gap between them, but at most `limit`.
fn deliverable_end(batches: &[LogBatch], limit: i64) -> i64 {
    let mut end = batches[0].offsets.end;
    for batch in &batches[1..] {
        if end >= limit || !batch.is_deliverable || batch.offsets.start != end {
            break;
        }
        end = batch.offsets.end;
    }
    end.min(limit)
}

/// Returns the number of records that a member may receive together with this run, if the run has used half of its
/// deliveries.
///
/// One bad record can fail its whole batch. Each further delivery halves the number.
fn throttled_size(run: &Run, settings: &Settings) -> Option<i64> {
    let deliveries = i32::from(run.deliveries);
    let limit = i32::from(settings.deliveries_max?);
    let halvings = u32::try_from(deliveries - ((limit + 1) / 2).max(2)).ok()? + 1;
    let size = (run.batch.end - run.batch.start).checked_shr(halvings).unwrap_or(0);
    Some(size.max(1))
}
