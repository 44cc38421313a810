//! Which records the totals of a view have, and whether a start can continue behind them (pure).

use std::collections::BTreeSet;
use std::ops::Range;

use client::reading::{Batch, Snapshot};
use protocol::Uuid;
use serde::{Deserialize, Serialize};
use sql::shape::Shape;

use super::cursor::{Change, Position};
use super::erasing::Erased;
use super::fields::Field;

/// The content of [`protocol::view::STATE_HEADER`].
#[derive(Serialize, Deserialize)]
pub struct State {
    /// The digest of the query.
    pub query: String,
    /// The step's `now()`.
    pub now_ms: i64,
    /// Only totals have it.
    pub totals: Option<(Counted, Shape)>,
    /// Of all rows. It shows a foreign write, and a truncation of the view.
    pub checksum: Option<u64>,
    #[serde(flatten)]
    pub erased: Erased,
    /// The fields that the query names.
    #[serde(default)]
    pub fields: Vec<Field>,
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
    /// The partition and the offset of each erased record. Only these gaps are known to be no loss.
    pub erased: BTreeSet<(i32, i64)>,
    /// Whether the totals need the unstored events. Other totals can need earlier ones.
    pub needs_events: bool,
    /// By partition, the ends of the earlier totals.
    old_ends: Vec<Position>,
    /// The number of old records that a new computation has not met yet.
    unmet: i64,
    /// Whether it has met a gap below the old ends. The earlier totals can have met the same one.
    has_old_gap: bool,
}

impl Tally {
    /// Begins at the start of the input.
    pub fn new(input: &Snapshot) -> Tally {
        let starts = Vec::from_iter(input.extents.values().map(|extent| extent.start));
        let ends = starts.iter().copied().map(Position::at).collect();
        Tally {
            counted: Counted { topic_id: input.leaders.topic_id, starts, ends, records: 0 },
            loss: None,
            erased: BTreeSet::new(),
            needs_events: false,
            old_ends: Vec::new(),
            unmet: 0,
            has_old_gap: false,
        }
    }

    /// Continues behind the counted records, or at the input's start if that is later.
    pub fn resume(mut counted: Counted, input: &Snapshot) -> Tally {
        counted.starts.resize(input.extents.len(), 0);
        counted.ends.resize(input.extents.len(), Position::at(0));

        let mut loss = None;
        for (end, (&partition, extent)) in counted.ends.iter_mut().zip(&input.extents) {
            let offset = end.rewound().offset;
            if offset < extent.start {
                loss.get_or_insert(Loss::Unread { partition, offset });
                let held = end.offset - extent.start;
                *end = if held > 0 { Position { held, ..*end } } else { Position::at(extent.start) };
            }
        }
        Tally { old_ends: counted.ends.clone(), counted, loss, ..Tally::new(input) }
    }

    /// Begins again. An unexplained gap among the old records is no loss if it meets this many of them.
    pub fn replace(old: Counted, unmet: i64, input: &Snapshot) -> Tally {
        let mut tally = Tally::new(input);
        let mut starts = old.starts.iter().zip(&old.ends).zip(&tally.counted.starts);
        let has_expired = starts.any(|((old_start, end), start)| start > old_start && end.offset > *old_start);
        if old.records > 0 && (has_expired || old.topic_id != input.leaders.topic_id) {
            tally.loss = Some(Loss::Counted);
        }
        Tally { old_ends: old.ends, unmet, ..tally }
    }

    /// Whether the totals lack this change.
    pub fn needs(&self, change: &Change) -> bool {
        change.follows(self.counted.ends[change.batch.partition as usize])
    }

    /// Notes a change with this number of rows.
    pub fn pass(&mut self, change: &Change, rows: i64) {
        if !self.needs(change) {
            return;
        }
        self.counted.records += rows;

        let Batch { partition, header, ref offsets, .. } = change.batch;
        let Some(&old_end) = self.old_ends.get(partition as usize) else { return };
        let first = offsets.start.max(self.counted.ends[partition as usize].offset).min(header.base_offset);
        if change.follows(old_end) {
            let offset = old_end.offset.clamp(first, header.base_offset);
            self.has_old_gap |= self.has_gap(partition, first..offset, 0);
            if self.has_gap(partition, offset..offsets.end, header.records_count) {
                self.loss.get_or_insert(Loss::Unread { partition, offset });
            }
        } else {
            self.has_old_gap |= self.has_gap(partition, first..offsets.end, header.records_count);
            self.unmet -= rows;
        }
    }

    /// Whether more of these offsets lack their record than erasures explain.
    fn has_gap(&self, partition: i32, Range { start, end }: Range<i64>, records: i32) -> bool {
        end - start - i64::from(records) > self.erased.range((partition, start)..(partition, end)).count() as i64
    }

    /// Call this at the input's end.
    pub fn finish(&mut self) {
        if std::mem::take(&mut self.unmet) > 0 && self.has_old_gap {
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
        Counted { topic_id: Uuid::ZERO, starts: vec![0], ends: vec![Position::at(3)], records: 3 }
    }

    fn loss_after(mut tally: Tally, offsets: &[i64]) -> Option<Loss> {
        let mut position = 0;
        for &offset in offsets {
            let bytes = BatchBuilder::new(offset, Compression::None).append(1, None, Some(b"v"), &[]).build().to_vec();
            let header = BatchHeader::parse(&bytes).unwrap();
            let offsets = position..offset + 1;
            let batch =
                Batch { partition: 0, leader: 1, offsets, header, bytes: bytes.into(), outcome: Outcome::Committed };
            tally.pass(&Change { batch, end: offset + 1, overtakes: false }, 1);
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
    fn a_new_computation_must_meet_each_old_record_unless_erasures_explain_all_gaps() {
        let replace = |unmet, start| Tally::replace(old(), unmet, &input(&[start]));
        assert_eq!(loss_after(replace(3, 0), &[0, 1, 2, 3]), None);
        assert_eq!(loss_after(replace(3, 0), &[0, 2, 3]), Some(Loss::Counted));
        assert_eq!(loss_after(replace(2, 0), &[0, 2, 3]), None);
        assert_eq!(loss_after(replace(i64::MAX, 0), &[0, 1, 2]), None);
        assert_eq!(loss_after(replace(i64::MAX, 0), &[0, 2]), Some(Loss::Counted));
        assert_eq!(replace(3, 1).loss, Some(Loss::Counted));

        let erasing = |offset| Tally { erased: BTreeSet::from([(0, offset)]), ..replace(3, 0) };
        assert_eq!(loss_after(erasing(1), &[0, 2, 3]), None);
        assert_eq!(loss_after(erasing(3), &[0, 1, 4]), Some(Loss::Counted));
        assert_eq!(loss_after(erasing(2), &[0, 1, 4]), Some(Loss::Unread { partition: 0, offset: 3 }));
    }
}
