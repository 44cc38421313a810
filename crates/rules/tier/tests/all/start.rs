//! Which logs continue a tier that ends at offset 10, in leader epoch 3.

use std::ops::Range;

use protocol::messages::{TierAbort, TierEpoch, TierIndex, TierPointer};
use tier::start::Standing::{self, Behind, Continues, Contradicts};
use tier::start::{DiscardedLog, first_difference, first_replaced, needs_marker, needs_tail_backups, was_aborted};

fn epoch((epoch, start_offset): (i32, i64)) -> TierEpoch {
    TierEpoch { epoch, start_offset }
}

fn standing(offsets: Range<i64>, listed: Option<i32>, batch: Option<(i32, i64)>) -> Standing {
    let pointer = TierPointer { end: 10, last_epoch: 3, ..TierPointer::default() };
    Standing::of(&pointer, offsets, |_| listed, |_| Ok::<_, ()>(batch.map(epoch))).expect("the batch is readable")
}

#[test]
fn a_log_needs_the_last_record_of_the_tier() {
    assert_eq!([2, 3, 4].map(|it| standing(0..10, Some(it), Some((it, 9)))), [Contradicts, Continues, Contradicts]);
    assert_eq!([standing(0..9, Some(3), None), standing(0..0, None, None)], [Behind; 2]);
}

#[test]
fn a_log_that_starts_at_or_above_the_end_stays_unless_its_epoch_is_older() {
    for start in [10, 12] {
        let standings = [2, 3, 4].map(|it| standing(start..20, Some(it), Some((it, start))));
        assert_eq!(standings, [Contradicts, Continues, Continues]);
        assert_eq!(standing(start..start, None, None), Continues);
    }
}

#[test]
fn neither_a_gap_nor_one_damaged_epoch_discards_a_log() {
    for (listed, batch) in [(2, (4, 11)), (7, (3, 9)), (3, (7, 9))] {
        assert_eq!(standing(0..20, Some(listed), Some(batch)), Continues);
    }
}

#[test]
fn only_a_follower_that_nobody_can_elect_copies_while_it_waits_for_the_store() {
    assert_eq!([Continues, Behind, Contradicts].map(|it| it.allows_role(false)), [true, true, false]);
    assert_eq!([Continues, Behind, Contradicts].map(|it| it.allows_role(true)), [true, false, false]);
}

#[test]
fn a_log_differs_from_the_first_offset_with_another_epoch() {
    let tier = [(1, 2), (3, 6)].map(epoch);
    let log = [(0, 0), (1, 1), (2, 8)].map(epoch);
    assert_eq!([0..6, 0..10, 7..10].map(|offsets| first_difference(&tier, &log, offsets)), [None, Some(6), Some(7)]);
}

#[test]
fn an_earlier_abort_of_the_producer_does_not_abort_its_open_transaction() {
    let aborted = [(1, 0, 4), (2, 6, 14)].map(|(producer_id, first_offset, last_offset)| TierAbort {
        producer_id,
        first_offset,
        last_offset,
    });
    let index = TierIndex { aborted: aborted.to_vec(), ..TierIndex::default() };
    assert_eq!([was_aborted(&index, 1, 5), was_aborted(&index, 2, 6)], [false, true]);
}

#[test]
fn a_transaction_that_the_uploader_may_not_have_known_stays_open() {
    let pointer = TierPointer { start: 5, end: 10, ..TierPointer::default() };
    let needs = |(first_offset, last_offset)| needs_marker(&pointer, first_offset, last_offset);
    assert_eq!([(5, 12), (9, 9), (4, 9), (2, 4)].map(needs), [true; 4]);
    assert_eq!([(4, 10), (10, 12), (-1, 7)].map(needs), [false; 3]);
}

#[test]
fn a_log_that_contradicts_the_tier_loses_only_its_committed_records() {
    let pointer = TierPointer { end: 10, last_epoch: 3, ..TierPointer::default() };
    let tier = [(1, 0), (3, 6)].map(epoch);
    let log = [epoch((1, 0))];
    let replaced = |committed| first_replaced(&pointer, &tier, &log, committed);
    assert_eq!([0..4, 0..6, 0..7, 12..12, 12..15].map(replaced), [None, None, Some(6), None, Some(12)]);

    let expired = TierPointer { start: 10, ..pointer };
    assert_eq!([0..6, 0..11].map(|committed| first_replaced(&expired, &[], &log, committed)), [None, Some(10)]);
}

#[test]
fn a_discarded_log_saves_the_committed_records_that_the_tier_may_lack() {
    let pointer = TierPointer { end: 10, last_epoch: 3, ..TierPointer::default() };
    let tier = [(1, 0), (3, 6)].map(epoch);
    let epochs = [epoch((1, 0))];
    let cases = [
        ("a follower that lags", Behind, false, 2..6, None),
        ("an electable replica with equal epochs", Behind, true, 2..6, Some(2)),
        ("a short log with another epoch", Behind, false, 2..8, Some(6)),
        ("an ordinary failover", Contradicts, false, 2..6, None),
        ("an unclean election", Contradicts, false, 2..12, Some(6)),
        ("an electable replica with another epoch", Contradicts, true, 2..12, Some(2)),
    ];
    for (case, standing, has_committed_records, committed, expected) in cases {
        let log = DiscardedLog { standing, has_committed_records, committed, epochs: &epochs };
        assert_eq!(log.first_to_save(&pointer, &tier), expected, "{case}");
    }
}

#[test]
fn a_leader_that_is_fenced_during_its_load_does_not_skip_the_tail_backups() {
    let needs = |(leader, in_sync)| needs_tail_backups(1, leader, in_sync);
    assert_eq!([(1, 1), (1, 2), (2, 1), (-1, 0)].map(needs), [Some(true), Some(false), Some(false), None]);
}
