//! The acknowledgements of one partition, as ranges of offsets (pure).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::consumer::ConsumerRecord;

/// The number of a gap in requests: an acquired offset without a record for the caller.
const GAP: i8 = 0;

/// The caller's decision about a record, with its number in requests (KIP-932).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The record is processed.
    Accept = 1,
    /// The group delivers the record again, until the delivery count reaches its limit.
    Release = 2,
    /// The record cannot be processed. The group does not deliver it again.
    Reject = 3,
    /// The caller needs more time. The leader extends the lock, and a later poll returns the record again (KIP-1222).
    Renew = 4,
}

/// Consecutive offsets with the same acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcknowledgedRange {
    /// The offsets.
    pub offsets: RangeInclusive<i64>,
    /// The decision. `None` stands for a gap: a control record, or a record that compaction has removed.
    pub kind: Option<AcknowledgeType>,
}

impl AcknowledgedRange {
    /// Returns the field `acknowledge_types` of a request. A single number applies to all offsets.
    pub(super) fn types(&self) -> Vec<i8> {
        vec![self.kind.map_or(GAP, |kind| kind as i8)]
    }
}

/// The acknowledgements of one partition for one request.
#[derive(Debug, Default)]
pub(super) struct Acknowledgements {
    by_first_offset: BTreeMap<i64, AcknowledgedRange>,
    /// The records that return to the caller if the leader renews their locks, by offset.
    pub(super) renewing: BTreeMap<i64, ConsumerRecord>,
}

impl Acknowledgements {
    /// Adds the decision about a record. It replaces an earlier decision.
    pub(super) fn add(&mut self, record: &ConsumerRecord, kind: AcknowledgeType) {
        let offset = record.offset;
        self.by_first_offset.insert(offset, AcknowledgedRange { offsets: offset..=offset, kind: Some(kind) });
        if kind == AcknowledgeType::Renew {
            self.renewing.insert(offset, record.clone());
        } else {
            self.renewing.remove(&offset);
        }
    }

    pub(super) fn add_gap(&mut self, offsets: RangeInclusive<i64>) {
        self.by_first_offset.insert(*offsets.start(), AcknowledgedRange { offsets, kind: None });
    }

    /// Returns the fewest ranges, in ascending order.
    pub(super) fn ranges(&self) -> Vec<AcknowledgedRange> {
        let mut ranges: Vec<AcknowledgedRange> = Vec::new();
        for (first, next) in &self.by_first_offset {
            match ranges.last_mut() {
                Some(last) if last.kind == next.kind && last.offsets.end().checked_add(1) == Some(*first) => {
                    last.offsets = *last.offsets.start()..=*next.offsets.end();
                }
                _ => ranges.push(next.clone()),
            }
        }
        ranges
    }
}
