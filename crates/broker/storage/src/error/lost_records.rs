//! Acknowledged records that a log directory has lost.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use protocol::TopicPartition;

use crate::files::names;

/// An error message lists at most this many partitions.
const NAMED_MAX: usize = 50;

/// Offset ranges by partition. The ranges are in ascending order and do not touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostOffsets(BTreeMap<TopicPartition, Vec<Range<i64>>>);

impl LostOffsets {
    /// Returns the partitions and their ranges.
    pub fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &[Range<i64>])> {
        self.0.iter().map(|(partition, ranges)| (partition, &ranges[..]))
    }

    /// Returns the number of offsets.
    pub fn count(&self) -> u64 {
        self.0.values().flatten().map(|range| (range.end - range.start).unsigned_abs()).sum()
    }

    /// Returns whether there are no offsets.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, partition: TopicPartition, offsets: Range<i64>) {
        if offsets.is_empty() {
            return;
        }

        let ranges = self.0.entry(partition).or_default();
        ranges.push(offsets);
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, last| {
            let meets = next.start <= last.end;
            if meets {
                last.end = last.end.max(next.end);
            }
            meets
        });
    }
}

impl fmt::Display for LostOffsets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (partition, ranges)) in self.0.iter().take(NAMED_MAX).enumerate() {
            write!(f, "{}{partition} offsets", if index > 0 { "; " } else { "" })?;
            for (index, range) in ranges.iter().enumerate() {
                write!(f, "{} {}", if index > 0 { "," } else { "" }, range.start)?;
                if range.end - range.start > 1 {
                    write!(f, " to {}", range.end - 1)?;
                }
            }
        }

        match self.0.len().saturating_sub(NAMED_MAX) {
            0 => Ok(()),
            more => write!(f, "; and {more} more partitions"),
        }
    }
}

/// Acknowledged records that a log directory has lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostRecords {
    /// The journal is damaged where it held these records.
    pub unreadable: LostOffsets,
    /// Unreadable journal entries whose partitions are unknown.
    pub unknown_entries: u64,
    /// The journal still holds these records, but another program wrote other records to the log at the same offsets.
    pub replaced: LostOffsets,
    /// Neither the log nor the journal holds these records: the log was truncated.
    pub missing: LostOffsets,
}

impl LostRecords {
    /// Returns whether no record is lost.
    pub fn is_empty(&self) -> bool {
        *self == LostRecords::default()
    }

    /// Returns whether the journal is intact, and only the metadata log lacks records.
    pub fn are_only_metadata(&self) -> bool {
        let is_metadata = self.missing.iter().all(|(partition, _)| partition.to_string() == names::METADATA_DIR);
        is_metadata && self.missing.count() == self.count()
    }

    /// Returns the number of lost records. Each entry of an unknown partition counts as one record.
    pub fn count(&self) -> u64 {
        let known = [&self.unreadable, &self.replaced, &self.missing].into_iter().map(LostOffsets::count);
        known.sum::<u64>() + self.unknown_entries
    }
}

impl fmt::Display for LostRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of = |sentence: &str, lost: &LostOffsets| (!lost.is_empty()).then(|| format!("{sentence}: {lost}"));
        let unknown = (self.unknown_entries > 0).then(|| {
            format!("the journal is damaged, and entries of unknown partitions are lost: {}", self.unknown_entries)
        });
        let sentences = [
            of("the journal is damaged, and acknowledged records are lost", &self.unreadable),
            unknown,
            of(
                "another program wrote to the logs before `yeoul storage recover` ran. Its records stay, and \
                 acknowledged records that the journal held for the same offsets are lost",
                &self.replaced,
            ),
            of("the logs were truncated, and acknowledged records are lost", &self.missing),
        ];
        f.write_str(&sentences.into_iter().flatten().collect::<Vec<_>>().join(". Also, "))?;

        let mut lost = [&self.unreadable, &self.replaced, &self.missing].into_iter().flat_map(LostOffsets::iter);
        if lost.any(|(partition, _)| partition.to_string() == names::METADATA_DIR) {
            f.write_str(". The metadata log then ends at its first lost record, so newer topics vanish. Their folders get the suffix -stray")?;
        }
        Ok(())
    }
}
