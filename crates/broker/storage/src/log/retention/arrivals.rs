//! Notes when records with old timestamps arrive, so that retention does not delete them at once.

use std::ops::Range;

use protocol::Arrival;
use protocol::messages::fetch_response::ArrivalSpan;

use crate::log::append::CheckedBatch;
use crate::log::{Log, LogConfig, Writer};

/// A follower gets this many spans at most. Its records come from one segment, or from the few in memory.
const FETCHED_SPANS_MAX: usize = 64;

/// Where appended records have arrived first.
#[derive(Clone, Copy)]
pub(in crate::log) enum Source<'a> {
    /// Here and now.
    Producer,
    /// In the log or the backup with these spans. The copy keeps their times.
    Copy(&'a [ArrivalSpan]),
}

impl Source<'_> {
    /// Returns the spans of an append, which has these offsets.
    pub(in crate::log) fn spans(
        self,
        offsets: Range<i64>,
        batches: &[CheckedBatch],
        config: &LogConfig,
        now_ms: i64,
    ) -> Vec<ArrivalSpan> {
        match self {
            Source::Producer => {
                let oldest = batches.iter().map(|batch| batch.header.max_timestamp).min().unwrap_or(now_ms);
                if !config.retention.counts_arrival || !config.retention.is_late(oldest, now_ms) {
                    return Vec::new();
                }
                vec![ArrivalSpan::new(offsets.start, offsets.end, Arrival::of_batch(oldest, now_ms))]
            }
            Source::Copy(spans) => {
                let clip = |span: &ArrivalSpan| ArrivalSpan {
                    start_offset: span.start_offset.max(offsets.start),
                    end_offset: span.end_offset.min(offsets.end),
                    ..span.clone()
                };
                spans
                    .iter()
                    .map(clip)
                    .filter(|span| span.start_offset < span.end_offset && span.arrival_ms > 0)
                    .collect()
            }
        }
    }
}

impl Log {
    /// Returns the arrival of the records with these offsets.
    pub fn arrival(&self, offsets: Range<i64>) -> Arrival {
        let arrivals = self.state.arrivals.lock();
        arrivals.within(offsets).iter().map(ArrivalSpan::arrival).fold(Arrival::default(), Arrival::join)
    }

    /// Returns the spans for a copy of the next records from an offset on.
    pub fn arrivals_from(&self, offset: i64) -> Vec<ArrivalSpan> {
        self.state.arrivals.lock().within(offset..i64::MAX).iter().take(FETCHED_SPANS_MAX).cloned().collect()
    }

    /// Forgets the arrivals of truncated records. Ends the active segment if the next append, whose first batch has
    /// this timestamp, would hold it for too long.
    pub(in crate::log) fn prepare_arrivals(
        &self,
        writer: &mut Writer,
        spans: &[ArrivalSpan],
        timestamp: i64,
        config: &LogConfig,
    ) {
        let end_offset = self.log_end_offset();
        let mut arrivals = self.state.arrivals.lock();
        arrivals.truncate(end_offset);

        let Some(next) = spans.first() else { return };
        let segment_start = writer.active.base_offset();
        if let Some(last) = arrivals.within(segment_start..end_offset).last()
            && last.start_offset >= segment_start
        {
            let age_ms = next.first_arrival_ms.saturating_sub(last.first_arrival_ms);
            writer.rolls_next |= config.retention.ends_segment(age_ms, config.segment_ms, timestamp, next.arrival_ms);
        }
    }

    /// Notes the spans of the batches that were just added.
    pub(in crate::log) fn add_arrivals(&self, writer: &Writer, spans: Vec<ArrivalSpan>) {
        for span in spans {
            self.state.arrivals.lock().add(span, writer.active.base_offset());
        }
    }

    /// Notes the records that a crash has kept from the file: those from `offset` on, with this oldest timestamp.
    /// They have arrived after the last checkpoint, and before the crash.
    pub(in crate::log) fn recover_arrivals(&self, offset: i64, timestamp: i64, crashed_ms: i64) {
        if self.state.is_metadata_log() || !self.config().retention.is_late(timestamp, crashed_ms) {
            return;
        }

        let start_offset = offset.max(self.state.arrivals.lock().end_offset());
        let span = ArrivalSpan::new(start_offset, self.log_end_offset(), Arrival::of_batch(timestamp, crashed_ms));
        self.add_arrivals(&self.writer.lock(), vec![span]);
    }
}
