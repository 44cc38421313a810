//! Tests when the leader of a backed-up partition appends to its copy, and when it replaces it.

use protocol::messages::{TierAbort, TierPointer};
use tier::copy::{Findings, Offsets, Sizes, Step, is_first_copy_unfinished, is_stale, next, remembers_abort};

const LOG: Offsets = Offsets { start: 0, last_stable: 30, high_watermark: 40, durable_end: 40, inherited_end: 40 };
const NOTHING: Findings = Findings { gap: None, stale_copy_ms: None };
const STALE: Findings = Findings { stale_copy_ms: Some(0), ..NOTHING };
const WEEK_MS: i64 = 7 * 86_400_000;

fn pointer(end: i64) -> TierPointer {
    TierPointer { end, bytes: 100, manifest: "m".into(), ..Default::default() }
}

#[test]
fn the_first_copy_is_unfinished_until_it_has_the_records_from_before_the_backup() {
    let none = TierPointer::default();
    assert_eq!([0, 7].map(|generation| is_first_copy_unfinished(generation, &none)), [false, true]);
    assert_eq!(next(7, &none, LOG, NOTHING, None), Some(Step::Begin(30)));
    let step = |end, first_copy_end| next(7, &TierPointer { first_copy_end, ..pointer(end) }, LOG, NOTHING, None);
    assert_eq!([step(29, 30), step(30, 30), step(30, 50)], [Some(Step::Append(30)), None, Some(Step::Begin(30))]);
}

#[test]
fn an_idle_partition_uploads_nothing() {
    assert_eq!(next(0, &TierPointer::default(), Offsets::default(), NOTHING, None), None);
    assert_eq!(next(0, &pointer(10), LOG, NOTHING, None), None);
    assert!(!is_stale(&pointer(10), Sizes { copied: 100, total: 100 }, 1, 9 * WEEK_MS));
    assert_eq!(next(0, &TierPointer { full_copy_ms: 1, ..pointer(10) }, LOG, STALE, None), None);
}

#[test]
fn only_a_full_copy_passes_a_gap_because_it_can_have_had_a_tombstone() {
    let step = |gap| next(0, &pointer(10), LOG, Findings { gap: Some(gap), ..NOTHING }, Some(20));
    assert_eq!([9, 10, 29, 30].map(step), [Some(Step::Append(30)), Some(Step::FullCopy), Some(Step::FullCopy), None]);
}

#[test]
fn a_full_copy_never_ends_below_records_that_a_former_leader_can_have_compacted() {
    assert_eq!(next(0, &pointer(10), LOG, STALE, None), Some(Step::FullCopy));
    for log in [Offsets { high_watermark: 39, ..LOG }, Offsets { durable_end: 39, ..LOG }] {
        assert_eq!(next(0, &pointer(10), log, STALE, None), None);
    }
}

#[test]
fn a_shorter_log_never_replaces_the_copy() {
    assert_eq!([LOG, Offsets::default()].map(|log| next(0, &pointer(31), log, STALE, None)), [None, None]);
}

#[test]
fn a_copy_is_stale_at_twice_the_size_or_some_time_after_any_cleaning() {
    let stale = |bytes, lag_ms, now_ms| is_stale(&pointer(10), Sizes { copied: bytes, total: bytes }, lag_ms, now_ms);
    assert!(stale(49, i64::MAX, 0) && !stale(50, i64::MAX, WEEK_MS - 1));
    assert!(stale(99, i64::MAX, WEEK_MS) && stale(101, i64::MAX, WEEK_MS));
    assert!(stale(99, 5, 5) && !stale(99, 5, 4));
}

#[test]
fn an_object_within_an_aborted_transaction_must_know_its_outcome_and_its_first_record() {
    let aborted = [TierAbort { producer_id: 1, first_offset: 5, last_offset: 50 }];
    let remembers = |open_since| remembers_abort(&aborted[0], &aborted, open_since);
    assert_eq!([Some(5), Some(6), Some(-1), None].map(remembers), [true, false, false, false]);
    assert!(!remembers_abort(&aborted[0], &[], Some(5)));
}
