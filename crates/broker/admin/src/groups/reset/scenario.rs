//! The rules of `kafka-consumer-groups --reset-offsets`. Pure.

/// A rule for the new offset in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// This offset.
    ToOffset(i64),
    /// The earliest record.
    ToEarliest,
    /// The end of the log.
    ToLatest,
    /// The committed offset.
    ToCurrent,
    /// The committed offset plus this number of records, which can be negative.
    ShiftBy(i64),
    /// The first record with at least this timestamp, in milliseconds since 1970.
    ToTime(i64),
    /// Like `ToTime`, but never beyond an unread record.
    BackToTime(i64),
}

/// The offsets of a partition that the rules need.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionOffsets {
    /// The offset of the earliest record.
    pub earliest: i64,
    /// The log end offset.
    pub latest: i64,
    /// The committed offset of the group.
    pub committed: Option<i64>,
    /// The offset of the first record with the requested timestamp or a later one.
    pub at_time: Option<i64>,
}

/// The new offset in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The requested offset.
    At(i64),
    /// The end of the log, because no record is as new as the requested time.
    NoRecordSince(i64),
    /// The requested offset, which is out of range, and the nearest valid offset.
    Nearest(i64, i64),
}

impl Target {
    /// Returns the new offset.
    pub fn offset(&self) -> i64 {
        match self {
            Target::At(offset) | Target::NoRecordSince(offset) | Target::Nearest(_, offset) => *offset,
        }
    }
}

impl PartitionOffsets {
    /// Returns the new offset. `None` for a shift without a committed offset.
    pub fn target(self, scenario: Scenario) -> Option<Target> {
        Some(match scenario {
            Scenario::ToOffset(offset) if self.nearest(offset) == offset => Target::At(offset),
            Scenario::ToOffset(offset) => Target::Nearest(offset, self.nearest(offset)),
            Scenario::ToEarliest => Target::At(self.earliest),
            Scenario::ToLatest => Target::At(self.latest),
            Scenario::ToCurrent => Target::At(self.committed.unwrap_or(self.latest)),
            Scenario::ShiftBy(count) => self.target(Scenario::ToOffset(self.committed?.saturating_add(count)))?,
            Scenario::ToTime(_) => self.at_time.map_or(Target::NoRecordSince(self.latest), Target::At),
            Scenario::BackToTime(_) => {
                let at_time = self.at_time.unwrap_or(self.latest);
                let first_unread = self.committed.unwrap_or(self.earliest);
                Target::At(at_time.min(first_unread))
            }
        })
    }

    /// Returns the valid offset that is nearest to this offset.
    pub fn nearest(self, offset: i64) -> i64 {
        offset.min(self.latest).max(self.earliest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: PartitionOffsets =
        PartitionOffsets { earliest: 10, latest: 20, committed: Some(15), at_time: Some(12) };

    fn target_of(scenario: Scenario, known: PartitionOffsets) -> Target {
        known.target(scenario).unwrap()
    }

    #[test]
    fn a_rewind_to_a_time_skips_no_unread_record() {
        for (at_time, committed, offset) in
            [(Some(12), Some(15), 12), (Some(18), Some(15), 15), (None, Some(15), 15), (Some(12), None, 10)]
        {
            let known = PartitionOffsets { committed, at_time, ..KNOWN };
            assert_eq!(target_of(Scenario::BackToTime(7), known), Target::At(offset));
        }
    }

    #[test]
    fn each_scenario_determines_the_offset() {
        for (scenario, expected) in [
            (Scenario::ToOffset(11), Target::At(11)),
            (Scenario::ToEarliest, Target::At(10)),
            (Scenario::ToLatest, Target::At(20)),
            (Scenario::ToCurrent, Target::At(15)),
            (Scenario::ShiftBy(-3), Target::At(12)),
            (Scenario::ToTime(7), Target::At(12)),
        ] {
            assert_eq!(target_of(scenario, KNOWN), expected, "{scenario:?}");
        }
    }

    #[test]
    fn an_offset_out_of_range_becomes_the_nearest_valid_offset() {
        assert_eq!(target_of(Scenario::ToOffset(99), KNOWN), Target::Nearest(99, 20));
        assert_eq!(target_of(Scenario::ToOffset(-5), KNOWN), Target::Nearest(-5, 10));
        assert_eq!(target_of(Scenario::ShiftBy(i64::MAX), KNOWN), Target::Nearest(i64::MAX, 20));
        assert_eq!(target_of(Scenario::ShiftBy(-6), KNOWN).offset(), 10);
    }

    #[test]
    fn a_group_without_a_committed_offset_moves_to_the_end_and_cannot_be_shifted() {
        let uncommitted = PartitionOffsets { committed: None, at_time: None, ..KNOWN };
        assert_eq!(target_of(Scenario::ToCurrent, uncommitted), Target::At(20));
        assert_eq!(target_of(Scenario::ToTime(7), uncommitted), Target::NoRecordSince(20));
        assert_eq!(uncommitted.target(Scenario::ShiftBy(1)), None);
    }
}
