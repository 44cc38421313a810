//! Acknowledged records that a log directory has lost.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use host::{HashMap, HashSet};

use crate::files::names;
use crate::journal::{DamagedEntry, EntryKind, Gap, ReadEntry};
use crate::{TopicIdPartition, TopicPartition};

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

/// The state of a log while the entries of a damaged journal are read in order.
struct LastEntry {
    end: i64,
    /// Number of gaps before the last entry of the log.
    gaps: usize,
}

/// Finds the records that a damaged journal has lost. Returns the entries that can still be replayed, without those that depend on lost
/// entries. `directories` are the subdirectories of the log directory.
pub(crate) fn find_lost_records(
    entries: Vec<ReadEntry>,
    gaps: &[Gap],
    directories: HashSet<&str>,
) -> (Vec<ReadEntry>, LostRecords) {
    if gaps.is_empty() {
        return (entries, LostRecords::default());
    }
    let mut search = JournalSearch { directories, ..JournalSearch::default() };
    let mut kept = Vec::with_capacity(entries.len());
    for (index, entry) in entries.into_iter().enumerate() {
        search.pass(gaps, index);
        search.note(entry, &mut kept);
    }
    search.pass(gaps, usize::MAX);
    (kept, search.lost_records)
}

#[derive(Default)]
struct JournalSearch<'a> {
    directories: HashSet<&'a str>,
    logs: HashMap<TopicIdPartition, LastEntry>,
    gaps: usize,
    /// Set after a gap in the metadata log. Its later records are useless, because they build on the lost records.
    metadata_ends: bool,
    lost_records: LostRecords,
}

impl JournalSearch<'_> {
    /// Processes the gaps before an entry.
    fn pass(&mut self, gaps: &[Gap], index: usize) {
        while let Some(gap) = gaps.get(self.gaps).filter(|gap| gap.before <= index) {
            self.lost_records.unknown_entries += gap.entries.saturating_sub(gap.damaged.len() as u64);
            gap.damaged.iter().for_each(|damaged_entry| self.lose_damaged(damaged_entry));
            self.gaps += 1;
        }
    }

    /// Counts an entry whose header is readable but not protected by a checksum. Ignores the header if the log does not exist or ended at
    /// another offset.
    fn lose_damaged(&mut self, DamagedEntry { log, offsets }: &DamagedEntry) {
        if offsets.is_empty() {
            return;
        }
        let is_elsewhere = self.logs.get(log).is_some_and(|known| known.end != offsets.start);
        if is_elsewhere || !self.directories.contains(log.dir_name().as_str()) {
            self.lost_records.unknown_entries += 1;
            return;
        }
        self.lose(log, offsets.clone());
        self.logs.insert(log.clone(), LastEntry { end: offsets.end, gaps: self.gaps });
    }

    fn lose(&mut self, log: &TopicIdPartition, offsets: Range<i64>) {
        self.metadata_ends |= is_metadata(log) && !offsets.is_empty();
        self.lost_records.unreadable.add(log.topic_partition(), offsets);
    }

    fn note(&mut self, entry: ReadEntry, kept: &mut Vec<ReadEntry>) {
        let end = match entry.kind {
            EntryKind::Append => entry.end_offset(),
            EntryKind::Truncate => entry.offset,
            EntryKind::Flushed => {
                self.logs.insert(entry.log.clone(), LastEntry { end: entry.offset, gaps: self.gaps });
                return kept.push(entry);
            }
            EntryKind::Delete | EntryKind::Create | EntryKind::Start => {
                if entry.kind == EntryKind::Delete {
                    self.logs.remove(&entry.log);
                } else if let Some(last) = self.logs.get_mut(&entry.log) {
                    // A log can start again at a higher offset.
                    last.end = last.end.max(entry.offset);
                }
                return kept.push(entry);
            }
        };
        let known = self.logs.insert(entry.log.clone(), LastEntry { end, gaps: self.gaps });
        if let Some(known) = known.filter(|known| known.gaps < self.gaps) {
            let named = self.lost_records.unreadable.count();
            self.lose(&entry.log, known.end..entry.offset);
            if self.lost_records.unreadable.count() > named {
                // At least one of the unreadable entries belongs to this log.
                self.lost_records.unknown_entries = self.lost_records.unknown_entries.saturating_sub(1);
            }
            if entry.offset < known.end {
                // The gap contains the entry that truncated the log.
                let kind = EntryKind::Truncate;
                kept.push(ReadEntry { kind, records: bytes::Bytes::new(), ..entry.clone() });
            }
        }
        if self.metadata_ends && is_metadata(&entry.log) {
            self.lost_records.unreadable.add(entry.log.topic_partition(), entry.offset..end);
        } else {
            kept.push(entry);
        }
    }
}

fn is_metadata(log: &TopicIdPartition) -> bool {
    log.dir_name() == names::METADATA_DIR
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protocol::Uuid;
    use protocol::compression::Compression;
    use protocol::records::BatchBuilder;

    use super::*;

    fn append(topic: &str, offset: i64, records: usize) -> ReadEntry {
        let mut builder = BatchBuilder::new(offset, Compression::None);
        (0..records).for_each(|_| builder.push(1, None, None, &[]));
        let log = TopicIdPartition::new(topic, Uuid([7; 16]), 0);
        ReadEntry { kind: EntryKind::Append, log, offset, leader_epoch: 1, records: builder.build() }
    }

    fn lost(lost_records: &LostRecords) -> String {
        lost_records.unreadable.to_string()
    }

    #[test]
    fn lost_offsets_follow_from_the_entries_around_the_gap() {
        let entries = vec![append("a", 5, 5), append("b", 0, 1), append("a", 20, 2), append("b", 1, 1)];
        let gap = Gap { before: 2, entries: 2, damaged: Vec::new() };
        let (kept, lost_records) = find_lost_records(entries.clone(), &[gap], HashSet::default());
        assert_eq!(kept, entries);
        assert_eq!((lost(&lost_records), lost_records.count()), ("a-0 offsets 10 to 19".to_owned(), 11));
        assert_eq!(find_lost_records(entries.clone(), &[], HashSet::default()), (entries, LostRecords::default()));
    }

    #[test]
    fn damaged_entries_with_known_offsets_are_reported_even_at_the_end() {
        let damaged_entry = DamagedEntry { log: append("a", 0, 1).log, offsets: 10..13 };
        let gap = Gap { before: 1, entries: 1, damaged: vec![damaged_entry] };
        let (_, lost_records) = find_lost_records(vec![append("a", 5, 5)], &[gap], ["a-0"].into_iter().collect());
        assert_eq!((lost(&lost_records), lost_records.unknown_entries), ("a-0 offsets 10 to 12".to_owned(), 0));
    }

    #[test]
    fn the_metadata_log_ends_before_the_first_missing_record() {
        let entry = |offset| append("__cluster_metadata", offset, 1);
        let entries = vec![entry(1), append("a", 0, 1), entry(3), entry(4), append("a", 1, 1)];
        let gap = Gap { before: 1, entries: 1, damaged: Vec::new() };
        let (kept, lost_records) = find_lost_records(entries.clone(), &[gap], HashSet::default());
        assert_eq!(kept, [entries[0].clone(), entries[1].clone(), entries[4].clone()]);
        assert_eq!(lost(&lost_records), "__cluster_metadata-0 offsets 2 to 4");
    }

    #[test]
    fn a_log_that_continues_at_a_lower_offset_was_truncated() {
        let gap = Gap { before: 1, entries: 1, damaged: Vec::new() };
        let (kept, _) = find_lost_records(vec![append("a", 5, 5), append("a", 7, 1)], &[gap], HashSet::default());
        assert_eq!((kept[1].kind, kept[1].offset, kept[1].records.clone()), (EntryKind::Truncate, 7, Bytes::new()));
    }
}
