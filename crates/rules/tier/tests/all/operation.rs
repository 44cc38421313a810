//! The next operation of a leader whose tier ends at offset 10.

use protocol::messages::TierPointer;
use tier::copy::Offsets;
use tier::operation::Operation::{Begin, Erase, ResolveGap, Sweep, Trim, Upload};
use tier::operation::{Due, LeaderLog, next};
use tier::retention::Extent;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Log {
    start: i64,
    high_watermark: i64,
    last_stable: i64,
    durable_end: i64,
    inherited_end: i64,
    due_segment: Option<Extent>,
    is_copy_disabled: bool,
}

impl LeaderLog for Log {
    fn offsets(&self) -> Offsets {
        let Log { start, high_watermark, last_stable, durable_end, inherited_end, .. } = *self;
        Offsets { start, last_stable, high_watermark, durable_end, inherited_end }
    }

    fn due_segment_above(&self, offset: i64) -> Option<Extent> {
        self.due_segment.filter(|segment| segment.end_offset > offset)
    }

    fn is_copy_disabled(&self) -> bool {
        self.is_copy_disabled
    }
}

const SEGMENT: Extent =
    Extent { end_offset: 20, bytes: 100, max_timestamp: 0, arrival: protocol::Arrival { last_ms: 0, undated_ms: 0 } };
/// Each offset just allows the upload.
const READY: Log = Log {
    start: 10,
    high_watermark: 20,
    last_stable: 20,
    durable_end: 20,
    inherited_end: 20,
    due_segment: Some(SEGMENT),
    is_copy_disabled: false,
};
const AHEAD: Log = Log { inherited_end: 21, ..READY };
const AFTER_GAP: Log = Log { start: 11, ..READY };

fn pointer(manifest: &str) -> TierPointer {
    TierPointer { end: 10, manifest: manifest.into(), ..TierPointer::default() }
}

#[test]
fn work_in_the_store_comes_first_and_needs_no_log() {
    let cases = [
        (Due { erasure: true, sweep: true, trim: Some(5) }, Erase),
        (Due { erasure: false, sweep: true, trim: Some(5) }, Sweep),
        (Due { erasure: false, sweep: false, trim: Some(5) }, Trim(5)),
    ];
    for (due, expected) in cases {
        for log in [None, Some(READY), Some(AFTER_GAP)] {
            assert_eq!(next(&pointer("first"), due, log), Some(expected), "{due:?}, {log:?}");
        }
    }
}

#[test]
fn a_leader_uploads_only_a_stable_and_flushed_segment_that_continues_the_tier() {
    let cases = [
        ("ready", Some(READY), Some(Upload(READY, SEGMENT))),
        ("a gap", Some(AFTER_GAP), Some(ResolveGap(AFTER_GAP))),
        ("an offline log", None, None),
        ("no segment is due", Some(Log { due_segment: None, ..READY }), None),
        ("already tiered", Some(Log { due_segment: Some(Extent { end_offset: 10, ..SEGMENT }), ..READY }), None),
        ("an open transaction", Some(Log { last_stable: 19, ..READY }), None),
        ("an unflushed record", Some(Log { durable_end: 19, ..READY }), None),
        ("followers that lack an inherited record", Some(AHEAD), Some(Upload(AHEAD, SEGMENT))),
        ("a read-only tier", Some(Log { is_copy_disabled: true, ..READY }), None),
    ];
    for (case, log, expected) in cases {
        assert_eq!(next(&pointer("first"), Due::default(), log), expected, "{case}");
    }
}

#[test]
fn the_first_manifest_waits_for_a_committed_record() {
    let cases = [
        ("a due segment", READY, Some(Begin)),
        ("one record", Log { high_watermark: 11, due_segment: None, ..READY }, Some(Begin)),
        ("no record", Log { high_watermark: 10, ..READY }, None),
        ("a read-only tier", Log { is_copy_disabled: true, ..READY }, None),
        ("a gap", AFTER_GAP, Some(ResolveGap(AFTER_GAP))),
    ];
    for (case, log, expected) in cases {
        assert_eq!(next(&pointer(""), Due::default(), Some(log)), expected, "{case}");
    }
}
