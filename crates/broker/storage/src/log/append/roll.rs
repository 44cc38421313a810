//! Predicts the state of the active segment after all appended batches are written, to decide at the append where the
//! next segment starts.

use protocol::records::BatchHeader;

use crate::error::StorageError;
use crate::log::producer_state::PendingSnapshot;
use crate::log::{Log, LogConfig};
use crate::segment::{IncomingBatch, SegmentFacts, must_roll};

/// The predicted state of the active segment.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct ActiveFacts {
    facts: SegmentFacts,
    bytes_since_index: u64,
    /// The largest timestamp so far, and the largest one in the time index; -1 if there is none.
    max_timestamp: i64,
    indexed_timestamp: i64,
    /// Random for each log, so that the logs do not all roll at the same time.
    /// Determines the jitter, together with the base offset.
    pub(in crate::log) jitter_seed: u64,
}

impl ActiveFacts {
    /// Returns the state of an existing segment.
    pub(in crate::log) fn of(facts: SegmentFacts, jitter_seed: u64) -> ActiveFacts {
        ActiveFacts { facts, bytes_since_index: 0, max_timestamp: -1, indexed_timestamp: -1, jitter_seed }
    }

    /// Returns the state of a new segment.
    pub(in crate::log) fn starting_at(base_offset: i64, now_ms: i64, jitter_seed: u64) -> ActiveFacts {
        let facts = SegmentFacts {
            base_offset,
            size: 0,
            created_ms: now_ms,
            first_timestamp: None,
            offset_entries: 0,
            time_entries: 0,
        };
        ActiveFacts::of(facts, jitter_seed)
    }

    /// Returns the state of the next segment.
    pub(super) fn successor(&self, base_offset: i64, now_ms: i64) -> ActiveFacts {
        ActiveFacts::starting_at(base_offset, now_ms, self.jitter_seed)
    }

    pub(in crate::log) fn base_offset(&self) -> i64 {
        self.facts.base_offset
    }

    /// Returns a different number for each segment.
    fn draw(&self) -> u64 {
        let mixed = self.jitter_seed ^ self.facts.base_offset.unsigned_abs();
        mixed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 1
    }

    /// Returns whether the batch must start a new segment.
    pub(super) fn must_roll(&self, batch: &BatchHeader, config: &LogConfig, now_ms: i64) -> bool {
        let incoming = IncomingBatch {
            size_in_bytes: batch.size_in_bytes() as u64,
            max_timestamp: batch.max_timestamp,
            last_offset: batch.last_offset(),
        };
        must_roll(&self.facts, &config.roll_rules(self.draw()), &incoming, now_ms).is_some()
    }

    /// Adds a batch.
    pub(super) fn note(&mut self, batch: &BatchHeader, config: &LogConfig) {
        let facts = &mut self.facts;
        facts.first_timestamp.get_or_insert(batch.max_timestamp);
        self.max_timestamp = self.max_timestamp.max(batch.max_timestamp);

        if self.bytes_since_index > u64::from(config.index_interval_bytes) {
            facts.offset_entries += 1;
            // Only a larger timestamp gets an entry.
            facts.time_entries += u32::from(self.max_timestamp > self.indexed_timestamp);
            self.indexed_timestamp = self.max_timestamp;
            self.bytes_since_index = 0;
        }

        self.bytes_since_index += batch.size_in_bytes() as u64;
        facts.size += batch.size_in_bytes() as u64;
    }
}

impl Log {
    /// Returns the state that the active segment will have after all batches in memory are written.
    pub(in crate::log) fn active_facts(&self, jitter_seed: u64) -> ActiveFacts {
        let config = self.state.config.load();
        let now_ms = self.state.context.host.clock.now_ms();
        let active = self.segments.active();
        let mut facts = match active {
            Some(active) => ActiveFacts::of(active.facts(), jitter_seed),
            None => ActiveFacts::starting_at(self.state.tail.read().start_offset(), now_ms, jitter_seed),
        };

        let destaged_end = self.state.offsets.destaged_end();
        for batch in self.state.tail.read().since(destaged_end) {
            if batch.rolls {
                facts = ActiveFacts::starting_at(batch.segment_base_offset(), now_ms, jitter_seed);
            }
            if let Ok(header) = BatchHeader::parse(&batch.bytes) {
                facts.note(&header, &config);
            }
        }
        facts
    }

    /// Ends the active segment: now if all its records are flushed, or else at the next append.
    pub(crate) fn roll(&self) -> Result<(), StorageError> {
        if !self.begin_empty_segment(self.recovery_point())? {
            self.writer.lock().rolls_next = true;
        }
        Ok(())
    }

    /// Creates an empty segment at the end of the log. Returns whether the last segment starts there now. The segment
    /// and the producer snapshot are on disk when this returns.
    pub(in crate::log) fn begin_empty_segment(&self, end: i64) -> Result<bool, StorageError> {
        if !self.roll_at(end) {
            return Ok(false);
        }
        if !self.segments.create_empty_segment(end)? {
            return Ok(false);
        }
        self.checkpoint_producers()?;
        Ok(true)
    }

    /// Makes the next append start a new segment if `end` is still the log end offset.
    fn roll_at(&self, end: i64) -> bool {
        let mut writer = self.writer.lock();
        let at_end = self.log_end_offset() == end && self.state.offsets.destaged_end() == end;
        if at_end && self.state.check_usable().is_ok() {
            let snapshot = PendingSnapshot::at_roll(end, &writer.producers);
            writer.snapshots.push(snapshot);
            writer.rolls_next = true;
        }
        at_end
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::compression::Compression;
    use protocol::records::BatchBuilder;

    #[test]
    fn a_full_index_rolls_the_segment_and_the_time_index_has_one_entry_per_timestamp() {
        let config = LogConfig { index_bytes: 96, index_interval_bytes: 1, ..LogConfig::default() };
        let rolls_after = |step_ms: i64| {
            let mut active = ActiveFacts::starting_at(0, 0, 1);
            let batch = |number| {
                let one = BatchBuilder::new(number, Compression::None);
                let bytes = one.append(1_000 + number * step_ms, None, Some(b"x"), &[]).build();
                BatchHeader::parse(&bytes).expect("it has a header")
            };
            let numbers = 0..100;
            numbers
                .take_while(|number| {
                    let rolls = active.must_roll(&batch(*number), &config, 0);
                    active.note(&batch(*number), &config);
                    !rolls
                })
                .count()
        };
        // The offset index has 12 entries. The time index has 7, plus a reserved one.
        assert_eq!([rolls_after(0), rolls_after(1)], [13, 8]);
    }
}
