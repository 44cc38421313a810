//! Which records the totals of a view have, and whether a start can continue behind them (pure).

use client::reading::{Batch, Snapshot};
use protocol::Uuid;
use serde::{Deserialize, Serialize};
use sql::shape::Shape;

use super::cursor::Position;

/// The content of [`protocol::view::STATE_HEADER`].
#[derive(Serialize, Deserialize)]
pub struct State {
    /// The digest of the query.
    pub query: String,
    /// The step's `now()`.
    pub now_ms: i64,
    /// Only totals have it.
    pub totals: Option<(Counted, Shape)>,
}

/// The records in the totals.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Counted {
    pub topic_id: Uuid,
    /// By partition, the first offset.
    pub starts: Vec<i64>,
    /// By partition.
    pub ends: Vec<Position>,
    pub records: i64,
}

/// What the input lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The totals do not have these records yet.
    Unread { partition: i32, offset: i64 },
    /// The old totals have them, and a new computation would not.
    Counted,
}

/// Follows the batches that a session gives to the totals.
pub struct Tally {
    /// Its ends are those at the session's start. The totals skip the records before them.
    pub counted: Counted,
    /// The first loss.
    pub loss: Option<Loss>,
    /// Whether a gap behind the ends is a loss.
    pub needs_all_records: bool,
    /// The old totals that a new computation replaces, with the number of their records that it has not met yet.
    replaced: Option<Counted>,
}

impl Tally {
    /// Begins at the start of the input.
    pub fn new(input: &Snapshot) -> Tally {
        let starts = Vec::from_iter(input.extents.values().map(|extent| extent.start));
        let ends = starts.iter().map(|&offset| Position { offset, epoch: -1 }).collect();
        let counted = Counted { topic_id: input.leaders.topic_id, starts, ends, records: 0 };
        Tally { counted, loss: None, needs_all_records: false, replaced: None }
    }

    /// Continues behind the counted records, or at the input's start if that is later.
    pub fn resume(mut counted: Counted, input: &Snapshot) -> Tally {
        counted.starts.resize(input.extents.len(), 0);
        counted.ends.resize(input.extents.len(), Position { offset: 0, epoch: -1 });

        let mut loss = None;
        for (end, (&partition, extent)) in counted.ends.iter_mut().zip(&input.extents) {
            if end.offset < extent.start {
                loss.get_or_insert(Loss::Unread { partition, offset: end.offset });
                *end = Position { offset: extent.start, epoch: -1 };
            }
        }
        Tally { counted, loss, needs_all_records: true, replaced: None }
    }

    /// Begins again, and checks that the input still has the old records, apart from `excused` ones.
    pub fn replace(old: Counted, excused: i64, input: &Snapshot) -> Tally {
        let mut tally = Tally::new(input);
        let mut starts = old.starts.iter().zip(&old.ends).zip(&tally.counted.starts);
        let has_expired = starts.any(|((old_start, end), start)| start > old_start && end.offset > *old_start);
        if old.records > 0 && (has_expired || old.topic_id != input.leaders.topic_id) {
            tally.loss = Some(Loss::Counted);
        }
        tally.replaced = Some(Counted { records: old.records - excused.min(old.records), ..old });
        tally
    }

    /// Whether the totals lack this batch.
    pub fn needs(&self, batch: &Batch) -> bool {
        batch.offsets.end > self.counted.ends[batch.partition as usize].offset
    }

    /// Notes a batch with this number of rows.
    pub fn pass(&mut self, batch: &Batch, rows: i64) {
        if !self.needs(batch) {
            return;
        }
        self.counted.records += rows;

        let Batch { partition, header, .. } = *batch;
        let offset = batch.offsets.start.max(self.counted.ends[partition as usize].offset);
        if self.needs_all_records && (header.base_offset > offset || header.records_count <= header.last_offset_delta) {
            self.loss.get_or_insert(Loss::Unread { partition, offset });
        }
        if let Some(old) = &mut self.replaced
            && old.ends.get(partition as usize).is_some_and(|end| batch.offsets.end <= end.offset)
        {
            old.records -= rows;
        }
    }

    /// Call this at the input's end. Only the number of records shows what compaction has removed.
    pub fn finish(&mut self) {
        if self.replaced.take().is_some_and(|old| old.records > 0) {
            self.loss.get_or_insert(Loss::Counted);
        }
    }
}

#[cfg(test)]
mod tests {
    use client::Outcome;
    use client::reading::{Extent, Leaders};
    use protocol::compression::Compression;
    use protocol::records::{BatchBuilder, BatchHeader};

    use super::*;

    fn input(starts: &[i64]) -> Snapshot {
        let extents = (0..).zip(starts.iter().map(|&start| Extent { start, stable_end: 9, end: 9 })).collect();
        Snapshot { topic: "sales".to_owned(), leaders: Leaders::default(), is_confirmed: true, extents }
    }

    /// The records at the offsets 0 to 2.
    fn old() -> Counted {
        Counted { topic_id: Uuid::ZERO, starts: vec![0], ends: vec![Position { offset: 3, epoch: 0 }], records: 3 }
    }

    fn loss_after(mut tally: Tally, offsets: &[i64]) -> Option<Loss> {
        let mut position = 0;
        for &offset in offsets {
            let bytes = BatchBuilder::new(offset, Compression::None).append(1, None, Some(b"v"), &[]).build().to_vec();
            let header = BatchHeader::parse(&bytes).unwrap();
            let offsets = position..offset + 1;
            tally.pass(
                &Batch { partition: 0, leader: 1, offsets, header, bytes: bytes.into(), outcome: Outcome::Committed },
                1,
            );
            position = offset + 1;
        }
        tally.finish();
        tally.loss
    }

    #[test]
    fn only_a_gap_behind_the_counted_records_is_a_loss_for_totals_that_continue() {
        let resume = |starts: &[i64]| Tally::resume(old(), &input(starts));
        assert_eq!(loss_after(resume(&[0, 0]), &[1, 3, 4]), None);
        assert_eq!(loss_after(resume(&[0]), &[1, 4]), Some(Loss::Unread { partition: 0, offset: 3 }));
        assert_eq!(resume(&[3, 1]).loss, Some(Loss::Unread { partition: 1, offset: 0 }));
    }

    #[test]
    fn a_new_computation_must_meet_each_old_record_that_no_erasure_excuses() {
        let replace = |excused, start| Tally::replace(old(), excused, &input(&[start]));
        assert_eq!(loss_after(replace(0, 0), &[0, 1, 2, 5]), None);
        assert_eq!(loss_after(replace(0, 0), &[0, 2, 3]), Some(Loss::Counted));
        assert_eq!(loss_after(replace(1, 0), &[0, 2, 3]), None);
        assert_eq!(loss_after(replace(i64::MAX, 0), &[0, 1, 2]), None);
        assert_eq!(replace(1, 1).loss, Some(Loss::Counted));
    }
}
