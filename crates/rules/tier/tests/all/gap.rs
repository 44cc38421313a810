//! The tier ends at offset 10, and the leader's log starts at 20.

use protocol::messages::TierPointer;
use tier::gap::Resolution::{Accept, HandOver, RaiseStart, WaitFor};
use tier::gap::{Answer, is_confirmed, resolve};

fn pointer(start: i64) -> TierPointer {
    TierPointer { start, end: 10, ..TierPointer::default() }
}

fn in_sync(broker: i32, first_offset: Option<i64>) -> Answer {
    Answer { broker, is_in_sync: true, first_offset }
}

fn lagging(broker: i32, first_offset: Option<i64>) -> Answer {
    Answer { broker, is_in_sync: false, first_offset }
}

#[test]
fn only_an_unchanged_pointer_confirms_a_gap() {
    let cases = [
        ("nothing has changed", Some(pointer(0)), 20, true),
        ("the log continues the tier", Some(pointer(0)), 10, false),
        ("the start has risen", Some(pointer(5)), 20, false),
        ("the sweep has adopted a manifest", Some(TierPointer { end: 15, ..pointer(0) }), 20, false),
        ("the leadership has ended", None, 20, false),
    ];
    for (case, after_sweep, local_start, expected) in cases {
        assert_eq!(is_confirmed(&pointer(0), after_sweep.as_ref(), local_start), expected, "{case}");
    }
}

#[test]
fn a_leader_gives_offsets_up_only_if_all_replicas_lack_them() {
    let cases = [
        ("no other replica", 0, vec![], Accept),
        ("all lack them", 0, vec![in_sync(2, Some(20)), lagging(3, Some(25))], Accept),
        ("one tiered record is left", 9, vec![in_sync(2, Some(20))], Accept),
        ("an empty tier", 10, vec![in_sync(2, Some(20))], RaiseStart),
        ("an empty tier and no answer", 10, vec![in_sync(2, None)], WaitFor(2)),
        ("no answer", 0, vec![in_sync(2, Some(20)), lagging(3, None)], WaitFor(3)),
        ("only a lagging replica has them", 0, vec![in_sync(2, Some(20)), lagging(3, Some(10))], WaitFor(3)),
        ("one offset is enough", 0, vec![in_sync(2, Some(19))], HandOver(2)),
        ("the most offsets win", 0, vec![in_sync(2, Some(15)), in_sync(3, Some(10))], HandOver(3)),
        ("the ISR wins", 0, vec![lagging(2, Some(10)), in_sync(3, Some(15))], HandOver(3)),
        ("an answer wins", 0, vec![in_sync(2, None), in_sync(3, Some(15))], HandOver(3)),
        ("a tie", 0, vec![in_sync(3, Some(10)), in_sync(2, Some(10))], HandOver(2)),
    ];
    for (case, tier_start, answers, expected) in cases {
        assert_eq!(resolve(&pointer(tier_start), 20, &answers), expected, "{case}");
    }
}
