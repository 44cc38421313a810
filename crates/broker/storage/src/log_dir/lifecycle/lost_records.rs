//! Finds the acknowledged records that a damaged journal has lost. Pure.

use std::ops::Range;

use host::{HashMap, HashSet};

use crate::error::LostRecords;
use crate::files::{TopicIdPartition, names};
use crate::journal::{DamagedEntry, EntryKind, Gap, ReadEntry};

/// The state of a log while the entries of a damaged journal are read in order.
struct LastEntry {
    end: i64,
    /// Number of gaps before the last entry of the log.
    gaps: usize,
}

/// Finds the records that a damaged journal has lost. Returns the entries that can still be replayed, without those
/// that depend on lost entries. `directories` are the subdirectories of the log directory.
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
        search.pass_gaps(gaps, index);
        search.note(entry, &mut kept);
    }
    search.pass_gaps(gaps, usize::MAX);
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
    fn pass_gaps(&mut self, gaps: &[Gap], index: usize) {
        while let Some(gap) = gaps.get(self.gaps).filter(|gap| gap.before <= index) {
            self.lost_records.unknown_entries += gap.entries.saturating_sub(gap.damaged.len() as u64);
            for damaged_entry in gap.damaged.iter() {
                self.lose_damaged(damaged_entry);
            }
            self.gaps += 1;
        }
    }

    /// Counts an entry whose header is readable but not protected by a checksum. Ignores the header if the log does not
    /// exist or ended at another offset.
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
                // A note can follow the appends of later records.
                let is_behind = |last: &LastEntry| last.gaps == self.gaps && entry.offset < last.end;
                if !self.logs.get(&entry.log).is_some_and(is_behind) {
                    self.logs.insert(entry.log.clone(), LastEntry { end: entry.offset, gaps: self.gaps });
                }
                kept.push(entry);
                return;
            }
            EntryKind::Delete | EntryKind::Create | EntryKind::Start => {
                if entry.kind == EntryKind::Delete {
                    self.logs.remove(&entry.log);
                } else if let Some(last) = self.logs.get_mut(&entry.log) {
                    // A log can start again at a higher offset.
                    last.end = last.end.max(entry.offset);
                }
                kept.push(entry);
                return;
            }
        };

        let known = self.logs.insert(entry.log.clone(), LastEntry { end, gaps: self.gaps });
        // A gap lies between the previous entry of this log and this one.
        if let Some(known) = known
            && known.gaps < self.gaps
        {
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
        for _ in 0..records {
            builder.push(1, None, None, &[]);
        }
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
