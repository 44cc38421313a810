//! When the records with old timestamps have arrived, by offset. Pure.
//!
//! A compaction, an erasure and a repair change no offset, so they cannot renew an arrival. A log whose records arrive
//! on time has no spans.

use std::ops::Range;

use protocol::messages::fetch_response::ArrivalSpan;

/// The spans of a log: about one for each segment with late records.
#[derive(Default)]
pub(in crate::log) struct Arrivals {
    /// They ascend, and do not overlap.
    spans: Vec<ArrivalSpan>,
    /// Whether the file lacks a change.
    pub(in crate::log) is_changed: bool,
}

impl Arrivals {
    /// Takes the spans of the file, without those that damage has put out of order.
    pub(in crate::log) fn new(stored: Vec<ArrivalSpan>) -> Arrivals {
        let mut arrivals = Arrivals::default();
        for span in stored {
            arrivals.add(span, i64::MAX);
        }
        Arrivals { is_changed: false, ..arrivals }
    }

    /// Returns the offset after the last span, or 0.
    pub(in crate::log) fn end_offset(&self) -> i64 {
        self.spans.last().map_or(0, |last| last.end_offset)
    }

    /// Returns the spans with one of these offsets.
    pub(in crate::log) fn within(&self, offsets: Range<i64>) -> &[ArrivalSpan] {
        let later = &self.spans[self.spans.partition_point(|span| span.end_offset <= offsets.start)..];
        &later[..later.partition_point(|span| span.start_offset < offsets.end)]
    }

    /// Forgets the records from an offset on.
    pub(in crate::log) fn truncate(&mut self, offset: i64) {
        if self.end_offset() <= offset {
            return;
        }

        self.spans.retain(|span| span.start_offset < offset);
        if let Some(last) = self.spans.last_mut() {
            last.end_offset = last.end_offset.min(offset);
        }
        self.is_changed = true;
    }

    /// Adds a span at the end, or extends the last one if that starts in the segment at `segment_start`.
    /// Ignores a span that is empty or out of order.
    pub(in crate::log) fn add(&mut self, span: ArrivalSpan, segment_start: i64) {
        if !(self.end_offset()..span.end_offset).contains(&span.start_offset) {
            return;
        }

        let joined = match self.spans.pop_if(|last| last.start_offset >= segment_start) {
            Some(last) => {
                let arrival = last.arrival().join(span.arrival());
                ArrivalSpan { end_offset: span.end_offset, ..last }.with_arrival(arrival)
            }
            None => span,
        };
        self.spans.push(joined);
        self.is_changed = true;
    }

    /// Forgets the deleted records, and joins the spans of segments that compaction has merged. Returns the rest.
    /// `bases` has the base offsets of the segments.
    pub(in crate::log) fn prune(&mut self, log_start: i64, bases: &[i64]) -> Vec<ArrivalSpan> {
        for span in std::mem::take(&mut self.spans) {
            let next = bases.partition_point(|base| *base <= span.start_offset);
            // A span after the last base offset can belong to a segment that has no files yet.
            let segment_start = if (1..bases.len()).contains(&next) { bases[next - 1] } else { i64::MAX };
            if span.end_offset > log_start {
                self.add(span, segment_start);
            }
        }
        self.spans.clone()
    }
}
