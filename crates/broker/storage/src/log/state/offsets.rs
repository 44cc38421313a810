//! The offsets of a log, and their order.

use std::sync::atomic::{AtomicI64, Ordering};

use host::threads::{Mutex, MutexGuard};

use crate::log::Writer;
use crate::log::append::PastTruncations;
use crate::log::segments::DestageState;

/// Value of `replicated_end` if no other replica matters.
const NO_REPLICAS: i64 = i64::MAX;
/// Value of `first_unstable` if there is no open transaction.
const NO_TRANSACTION: i64 = i64::MAX;
/// Value of `truncating_to` if no truncation has begun.
const NO_TRUNCATION: i64 = i64::MAX;
/// Value of `truncating_to` if the truncation removes all records.
const FULL_TRUNCATION: i64 = -1;

/// How far the records of a log have come. All ends are exclusive, and any thread reads them without a lock. The log
/// end offset belongs to the tail, because it changes together with the batches.
///
/// ```text
/// recovery point <= flushed end <= destaged end <= acknowledged end <= fetchable end <= log end offset
///                   flushed end <= durable end                                    <= log end offset
///
/// last stable offset <= high watermark = min(acknowledged end, replicated end)
/// ```
///
/// The first three offsets change only under the log's `destage` lock, and only the fetchable end falls without it.
/// A method that needs the lock takes its state as proof, and [asserts](LogOffsets::assert_order) the order.
/// Without the lock, two reads can contradict the order, because the offsets change one after the other.
/// A segment writer raises the acknowledged end last, just before it releases the lock.
///
/// These pairs have no order:
///
/// - **The durable and the acknowledged end.** The acknowledged end follows the durable end a moment later. It runs
///   ahead if the topic acknowledges records from memory (`yeoul.acks.flush=false`).
/// - **The durable and the destaged end.** The journal has a small append before the segment. Records that are
///   acknowledged from memory reach the segment before the disk.
/// - **The replicated and the acknowledged end.** The high watermark of the leader can be above the records of a
///   follower.
/// - **The log start offset and the ends of the segments.** The journal can delete records that are in no segment yet.
/// - **The log start offset and the high watermark.** A replica that becomes the only one skips its missing first
///   segments before its high watermark rises.
pub(in crate::log) struct LogOffsets {
    log_start: AtomicI64,
    recovery_point: AtomicI64,
    flushed_end: AtomicI64,
    destaged_end: AtomicI64,
    durable_end: AtomicI64,
    acknowledged_end: AtomicI64,
    /// The end of the last append that followers could read before its flush.
    fetchable_end: AtomicI64,
    /// The in-sync replicas have stored all records below this offset, as far as this replica knows.
    replicated_end: AtomicI64,
    /// The last high watermark that the watchers know or will soon know.
    announced_end: AtomicI64,
    first_unstable: AtomicI64,
    /// The log end offset when the log last loaded or replaced its producer state.
    producers_loaded_at: AtomicI64,
    truncating_to: AtomicI64,
    truncations: Mutex<PastTruncations>,
}

impl LogOffsets {
    /// Returns the offsets of a log whose records are all in segments.
    /// Limits the recovery point to the end, because it comes from a file.
    pub(in crate::log) fn new(log_start: i64, recovery_point: i64, end: i64) -> LogOffsets {
        assert!(log_start <= end, "the log starts at {log_start}, after its end {end}");
        LogOffsets {
            log_start: log_start.into(),
            recovery_point: recovery_point.min(end).into(),
            flushed_end: recovery_point.min(end).into(),
            destaged_end: end.into(),
            durable_end: end.into(),
            acknowledged_end: end.into(),
            fetchable_end: 0.into(),
            replicated_end: NO_REPLICAS.into(),
            announced_end: end.into(),
            first_unstable: NO_TRANSACTION.into(),
            producers_loaded_at: end.into(),
            truncating_to: NO_TRUNCATION.into(),
            truncations: Mutex::default(),
        }
    }

    /// Returns the first offset that can be read.
    pub(in crate::log) fn log_start(&self) -> i64 {
        self.log_start.load(Ordering::Acquire)
    }

    /// Returns the end of the records that are flushed in segments, and whose indexes and producer state are written.
    pub(in crate::log) fn recovery_point(&self) -> i64 {
        self.recovery_point.load(Ordering::Acquire)
    }

    /// Returns the end of the records that are flushed in segments.
    pub(in crate::log) fn flushed_end(&self) -> i64 {
        self.flushed_end.load(Ordering::Acquire)
    }

    /// Returns the end of the records that are in segments, but possibly not flushed.
    pub(in crate::log) fn destaged_end(&self) -> i64 {
        self.destaged_end.load(Ordering::Acquire)
    }

    /// Returns the end of the records that are on disk, in the journal or in segments.
    pub(in crate::log) fn durable_end(&self) -> i64 {
        self.durable_end.load(Ordering::Acquire)
    }

    /// Returns the end of the records that this replica has stored: on disk, or in the page cache if the topic
    /// acknowledges from memory.
    pub(in crate::log) fn acknowledged_end(&self) -> i64 {
        self.acknowledged_end.load(Ordering::Acquire)
    }

    /// Returns the end of the records that followers can read.
    pub(in crate::log) fn fetchable_end(&self) -> i64 {
        self.fetchable_end.load(Ordering::Acquire).max(self.acknowledged_end())
    }

    /// Returns the former value.
    pub(in crate::log) fn replace_fetchable_end(&self, _writer: &Writer, end: i64) -> i64 {
        self.fetchable_end.swap(end, Ordering::AcqRel)
    }

    pub(in crate::log) fn has_replicas(&self) -> bool {
        self.replicated_end.load(Ordering::Acquire) != NO_REPLICAS
    }

    pub(in crate::log) fn high_watermark(&self) -> i64 {
        self.acknowledged_end().min(self.replicated_end.load(Ordering::Acquire))
    }

    pub(in crate::log) fn last_stable(&self) -> i64 {
        // In the other order, a transaction could begin and pass the high watermark between the two reads.
        let high_watermark = self.high_watermark();
        let first_unstable = self.first_unstable.load(Ordering::Acquire).max(self.log_start());
        high_watermark.min(first_unstable)
    }

    /// Returns whether a transaction is open, or has its marker above the high watermark.
    pub(in crate::log) fn has_unstable(&self) -> bool {
        self.first_unstable.load(Ordering::Acquire) != NO_TRANSACTION
    }

    /// Returns whether such a transaction begins below an offset.
    pub(in crate::log) fn has_unstable_below(&self, offset: i64) -> bool {
        self.first_unstable.load(Ordering::Acquire) < offset
    }

    /// Checks the offsets that cannot fall or race while `destage` is held. Other threads only raise the durable end.
    ///
    /// No input can break the first two relations: the recovery point rises only to the offset of the preceding flush,
    /// a flush also raises the durable end, and a truncation limits all three alike. The third also depends on the
    /// contents of the segments after a disk failure. So tests and simulations check it, but it never stops a broker.
    fn assert_order(&self, _destage: &DestageState) {
        let recovery_point = self.recovery_point();
        let flushed_end = self.flushed_end();
        assert!(recovery_point <= flushed_end, "the recovery point {recovery_point} is above the flushed records");
        assert!(flushed_end <= self.durable_end(), "the flushed records below {flushed_end} are not durable");
        debug_assert!(flushed_end <= self.destaged_end(), "the flushed records below {flushed_end} are in no segment");
    }
}

/// The way to the disk.
impl LogOffsets {
    /// Records that the journal has written the records below `end`.
    pub(in crate::log) fn note_journaled(&self, end: i64) {
        self.durable_end.fetch_max(end, Ordering::AcqRel);
    }

    /// Records that a start has read the records below `end` from the journal.
    pub(in crate::log) fn note_replayed(&self, end: i64) {
        self.note_journaled(end);
        self.acknowledge(end);
    }

    /// Sets the end of the segments after a write, or after a failed flush has removed the unflushed records from them.
    pub(in crate::log) fn set_destaged_end(&self, destage: &DestageState, end: i64) {
        self.destaged_end.store(end, Ordering::Release);
        self.assert_order(destage);
    }

    /// Records that the records below `end` are flushed in segments, which makes them durable.
    pub(in crate::log) fn note_flushed(&self, destage: &DestageState, end: i64) {
        self.flushed_end.fetch_max(end, Ordering::AcqRel);
        self.durable_end.fetch_max(end, Ordering::AcqRel);
        self.assert_order(destage);
    }

    /// Sets the recovery point. The caller has [flushed](LogOffsets::note_flushed) up to it, and has held the lock
    /// since then.
    pub(in crate::log) fn set_recovery_point(&self, destage: &DestageState, offset: i64) {
        self.recovery_point.store(offset, Ordering::Release);
        self.assert_order(destage);
    }

    /// Acknowledges the records that a segment writer has written.
    pub(in crate::log) fn acknowledge_destaged(&self, destage: &DestageState) {
        self.acknowledge(self.destaged_end());
        self.assert_order(destage);
    }

    /// Acknowledges the durable records. The lock keeps a truncation from lowering the ends between the read and the
    /// write.
    pub(in crate::log) fn acknowledge_durable(&self, _truncations: &PastTruncations) {
        self.acknowledge(self.durable_end());
    }

    fn acknowledge(&self, end: i64) {
        self.acknowledged_end.fetch_max(end, Ordering::AcqRel);
    }
}

/// The records that consumers can read.
impl LogOffsets {
    /// Advances the log start offset, and returns whether it was lower.
    pub(super) fn raise_log_start(&self, offset: i64) -> bool {
        self.log_start.fetch_max(offset, Ordering::AcqRel) < offset
    }

    /// Sets the replicated end of a new role, or `None` for a leader without followers.
    pub(in crate::log) fn set_replicated_end(&self, end: Option<i64>) {
        let end = end.unwrap_or(NO_REPLICAS);
        self.replicated_end.store(end, Ordering::Release);
        // The first role after a start can lower the high watermark.
        // Its return to the former offset must count as a change.
        self.announced_end.fetch_min(end, Ordering::AcqRel);
    }

    pub(in crate::log) fn raise_replicated_end(&self, end: i64) {
        self.replicated_end.fetch_max(end, Ordering::AcqRel);
    }

    /// Records that the watchers will learn of a high watermark. Returns whether it differs from the last one.
    pub(in crate::log) fn note_announced(&self, high_watermark: i64) -> bool {
        self.announced_end.swap(high_watermark, Ordering::AcqRel) != high_watermark
    }

    /// Sets the first offset of the first transaction that is not stable. The caller holds `writer`.
    pub(in crate::log) fn set_first_unstable(&self, offset: Option<i64>) {
        self.first_unstable.store(offset.unwrap_or(NO_TRANSACTION), Ordering::Release);
    }

    pub(in crate::log) fn producers_loaded_at(&self) -> i64 {
        self.producers_loaded_at.load(Ordering::Acquire)
    }

    /// The caller holds `writer`.
    pub(in crate::log) fn set_producers_loaded_at(&self, end: i64) {
        self.producers_loaded_at.store(end, Ordering::Release);
    }
}

/// Truncations.
impl LogOffsets {
    /// Locks the past truncations. No end except the destaged and the fetchable end falls while this lock is held.
    pub(in crate::log) fn truncations(&self) -> MutexGuard<'_, PastTruncations> {
        self.truncations.lock()
    }

    /// Records that the log will end at an offset. It rejects appends until the truncation has
    /// [ended](LogOffsets::end_truncation).
    pub(in crate::log) fn begin_truncation(&self, end: i64) {
        self.truncating_to.store(end, Ordering::Release);
    }

    /// Begins a truncation that removes all records.
    pub(in crate::log) fn begin_full_truncation(&self) {
        self.begin_truncation(FULL_TRUNCATION);
    }

    pub(in crate::log) fn end_truncation(&self) {
        self.truncating_to.store(NO_TRUNCATION, Ordering::Release);
    }

    /// Returns whether a truncation is running or has failed.
    pub(in crate::log) fn is_truncating(&self) -> bool {
        self.truncating_to().is_some()
    }

    /// Returns the new end if a truncation is running or has failed. It is negative for a full truncation.
    pub(in crate::log) fn truncating_to(&self) -> Option<i64> {
        Some(self.truncating_to.load(Ordering::Acquire)).filter(|end| *end != NO_TRUNCATION)
    }

    pub(in crate::log) fn is_truncating_fully(&self) -> bool {
        self.truncating_to() == Some(FULL_TRUNCATION)
    }

    /// Lowers all ends that are above `end`.
    pub(in crate::log) fn truncate(&self, destage: &DestageState, end: i64) {
        let truncations = self.truncations();
        for offset in [
            &self.fetchable_end,
            &self.acknowledged_end,
            &self.announced_end,
            &self.flushed_end,
            &self.durable_end,
            &self.recovery_point,
        ] {
            offset.fetch_min(end, Ordering::AcqRel);
        }
        self.limit_replicated_end(end);
        assert!(self.high_watermark() <= end, "the high watermark stays above the truncation to {end}");
        drop(truncations);

        self.destaged_end.fetch_min(end, Ordering::AcqRel);
        self.assert_order(destage);
    }

    /// Moves the log start offset and all ends to `start`, which can be higher or lower.
    pub(in crate::log) fn truncate_fully_and_start_at(&self, destage: &DestageState, start: i64) {
        let _truncations = self.truncations();
        for offset in [
            &self.log_start,
            &self.fetchable_end,
            &self.acknowledged_end,
            &self.announced_end,
            &self.destaged_end,
            &self.flushed_end,
            &self.durable_end,
            &self.recovery_point,
        ] {
            offset.store(start, Ordering::Release);
        }

        self.limit_replicated_end(i64::MIN);
        self.raise_replicated_end(start);
        assert_eq!(self.high_watermark(), start, "the high watermark of an empty log is not at its start");
        self.assert_order(destage);
    }

    fn limit_replicated_end(&self, end_max: i64) {
        let limit = |end: i64| (end != NO_REPLICAS).then_some(end.min(end_max));
        let _ = self.replicated_end.try_update(Ordering::AcqRel, Ordering::Acquire, limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the recovery point, and the flushed, destaged, durable and acknowledged end.
    fn ends(it: &LogOffsets) -> [i64; 5] {
        [it.recovery_point(), it.flushed_end(), it.destaged_end(), it.durable_end(), it.acknowledged_end()]
    }

    fn empty() -> (LogOffsets, DestageState) {
        (LogOffsets::new(0, 0, 0), DestageState::default())
    }

    #[test]
    fn a_stored_recovery_point_is_limited_to_the_records() {
        assert_eq!(ends(&LogOffsets::new(0, 4, 10)), [4, 4, 10, 10, 10]);
        assert_eq!(ends(&LogOffsets::new(0, 99, 10)), [10; 5]);
    }

    #[test]
    fn a_small_append_is_acknowledged_before_it_reaches_a_segment() {
        let (offsets, destage) = empty();
        offsets.note_journaled(5);
        assert_eq!((ends(&offsets), offsets.high_watermark()), ([0, 0, 0, 5, 0], 0));
        offsets.acknowledge_durable(&offsets.truncations());
        assert_eq!((ends(&offsets), offsets.high_watermark()), ([0, 0, 0, 5, 5], 5));
        offsets.set_destaged_end(&destage, 5);
        offsets.note_flushed(&destage, 5);
        offsets.set_recovery_point(&destage, 5);
        assert_eq!(ends(&offsets), [5; 5]);
    }

    #[test]
    fn records_that_are_acknowledged_from_memory_stay_acknowledged_after_a_failed_flush() {
        let (offsets, destage) = empty();
        offsets.set_destaged_end(&destage, 5);
        offsets.acknowledge_destaged(&destage);
        assert_eq!(ends(&offsets), [0, 0, 5, 0, 5]);
        offsets.set_destaged_end(&destage, 0);
        offsets.acknowledge_durable(&offsets.truncations());
        assert_eq!(ends(&offsets), [0, 0, 0, 0, 5]);
    }

    #[test]
    fn a_late_report_of_the_journal_or_of_a_flush_lowers_no_end() {
        let offsets = LogOffsets::new(0, 10, 10);
        let destage = DestageState::default();
        offsets.note_journaled(5);
        offsets.note_flushed(&destage, 5);
        assert_eq!(ends(&offsets), [10; 5]);
    }

    #[test]
    fn the_high_watermark_passes_neither_the_replicas_nor_the_own_records() {
        let offsets = LogOffsets::new(0, 10, 10);
        offsets.set_replicated_end(Some(4));
        let raised = [2, 7, 99].map(|end| {
            offsets.raise_replicated_end(end);
            offsets.high_watermark()
        });
        assert_eq!(raised, [4, 7, 10]);
    }

    #[test]
    fn a_high_watermark_that_returns_after_a_new_role_is_announced_again() {
        let offsets = LogOffsets::new(0, 10, 10);
        assert!(!offsets.note_announced(10));
        offsets.set_replicated_end(Some(4));
        assert!(offsets.note_announced(10));
    }

    #[test]
    fn the_last_stable_offset_stays_between_the_log_start_and_the_high_watermark() {
        let offsets = LogOffsets::new(3, 10, 10);
        let stable = [None, Some(1), Some(6), Some(12)].map(|first_unstable| {
            offsets.set_first_unstable(first_unstable);
            offsets.last_stable()
        });
        assert_eq!(stable, [10, 3, 6, 10]);
    }

    #[test]
    fn a_truncation_lowers_only_the_ends_above_it() {
        let offsets = LogOffsets::new(0, 4, 10);
        let destage = DestageState::default();
        offsets.truncate(&destage, 7);
        assert_eq!(ends(&offsets), [4, 4, 7, 7, 7]);
        offsets.truncate(&destage, 2);
        assert_eq!(ends(&offsets), [2; 5]);
    }

    #[test]
    fn after_a_truncation_only_a_log_with_replicas_waits_for_them() {
        for (replicated_end, high_watermark) in [(Some(10), 7), (None, 12)] {
            let offsets = LogOffsets::new(0, 10, 10);
            offsets.set_replicated_end(replicated_end);
            offsets.truncate(&DestageState::default(), 7);
            offsets.note_replayed(12);
            assert_eq!(offsets.high_watermark(), high_watermark);
        }
    }

    #[test]
    fn a_full_truncation_moves_all_offsets_up_or_down() {
        for start in [1, 20] {
            let offsets = LogOffsets::new(3, 4, 10);
            offsets.set_replicated_end(Some(8));
            offsets.truncate_fully_and_start_at(&DestageState::default(), start);
            assert_eq!((offsets.log_start(), ends(&offsets), offsets.high_watermark()), (start, [start; 5], start));
        }
    }

    #[test]
    #[should_panic(expected = "above the flushed records")]
    fn the_recovery_point_cannot_pass_the_flushed_records() {
        LogOffsets::new(0, 4, 10).set_recovery_point(&DestageState::default(), 5);
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "are in no segment")]
    fn only_records_in_segments_can_be_flushed() {
        LogOffsets::new(0, 4, 10).note_flushed(&DestageState::default(), 11);
    }
}
