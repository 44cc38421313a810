//! Entries of the journal.
//!
//! Layout of an entry: kind (u8), topic id (16 bytes), partition (i32), offset (i64), leader epoch (i32), length of the
//! topic name (u16), length of the records (u32), the topic name, the records. Integers are little-endian.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use protocol::Uuid;
use protocol::records::{BatchHeader, Batches, verify};

use crate::files::TopicIdPartition;

/// Bytes of an entry before the topic name.
pub(super) const FIXED_BYTES: usize = 1 + 16 + 4 + 8 + 4 + 2 + 4;

/// The kind of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntryKind {
    /// Records were appended. The offset is that of the first record.
    Append,
    /// The log was truncated. The offset is its new end.
    Truncate,
    /// The log was deleted.
    Delete,
    /// The log start offset advanced to the entry's offset.
    Start,
    /// A new, empty log was created. Earlier logs of the partition no longer matter.
    Create,
    /// All records below the offset are flushed in segments, although the journal does not contain all of them.
    Flushed,
}

impl EntryKind {
    fn id(self) -> u8 {
        match self {
            EntryKind::Append => 1,
            EntryKind::Truncate => 2,
            EntryKind::Delete => 3,
            EntryKind::Start => 4,
            EntryKind::Create => 5,
            EntryKind::Flushed => 6,
        }
    }

    fn from_id(id: u8) -> Option<EntryKind> {
        use EntryKind::{Append, Create, Delete, Flushed, Start, Truncate};
        [Append, Truncate, Delete, Start, Create, Flushed].into_iter().find(|kind| kind.id() == id)
    }
}

/// The log of an entry, as far as the journal needs it.
pub(crate) trait Owner: Send + Sync {
    /// Returns the identifier of the partition.
    fn id(&self) -> &TopicIdPartition;
    /// Returns whether all records below an offset are flushed in segments.
    fn has_flushed(&self, end_offset: i64) -> bool;
    /// Called when an entry of `bytes` is on disk, and with it all records below `end_offset`.
    fn advance(self: Arc<Self>, end_offset: i64, bytes: usize);
    /// Called when a new log start offset is on disk.
    fn start_at(self: Arc<Self>, offset: i64);
    /// Called when entries of the log cannot be written. The queue then has no append of the log.
    /// Must not call the journal.
    fn fail(self: Arc<Self>);
    /// Returns whether appends of the log are lost, so that later ones would follow a gap.
    fn has_failed(&self) -> bool;
}

/// An entry to write.
pub(crate) struct Entry {
    pub(crate) kind: EntryKind,
    pub(crate) owner: Arc<dyn Owner>,
    pub(crate) offset: i64,
    /// The offset after the last record.
    pub(crate) end_offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) records: Bytes,
}

impl Entry {
    /// Omits the records if a segment writer has flushed them in the meantime.
    pub(super) fn omit_flushed(&mut self) {
        if self.kind == EntryKind::Append && self.owner.has_flushed(self.end_offset) {
            self.kind = EntryKind::Flushed;
            self.offset = self.end_offset;
            self.leader_epoch = -1;
            self.records = Bytes::new();
        }
    }

    /// Returns whether the entry is written even if the disk is full. This applies to entries that free space and to
    /// the metadata log, which records deletions and settings.
    pub(super) fn is_essential(&self) -> bool {
        !matches!(self.kind, EntryKind::Append | EntryKind::Flushed)
            || self.owner.id().topic_id == Uuid::METADATA_TOPIC_ID
    }

    /// Returns the size in the journal, in bytes.
    pub(super) fn size(&self) -> usize {
        FIXED_BYTES + self.owner.id().topic.len() + self.records.len()
    }

    /// Returns the bytes before the records.
    pub(super) fn head(&self) -> Vec<u8> {
        let id = self.owner.id();
        let mut head = Vec::with_capacity(FIXED_BYTES + id.topic.len());
        head.push(self.kind.id());
        head.extend_from_slice(&id.topic_id.0);
        head.extend_from_slice(&id.partition.to_le_bytes());
        head.extend_from_slice(&self.offset.to_le_bytes());
        head.extend_from_slice(&self.leader_epoch.to_le_bytes());
        head.extend_from_slice(&(id.topic.len() as u16).to_le_bytes());
        head.extend_from_slice(&(self.records.len() as u32).to_le_bytes());
        head.extend_from_slice(id.topic.as_bytes());
        head
    }
}

/// An entry that was read from the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadEntry {
    pub(crate) kind: EntryKind,
    pub(crate) log: TopicIdPartition,
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) records: Bytes,
}

impl ReadEntry {
    /// Returns the offset after the last record, or the entry's own offset if it has no records.
    pub(crate) fn end_offset(&self) -> i64 {
        end_offset(&self.records, self.offset)
    }

    fn is_valid(&self) -> bool {
        Batches::new(&self.records).all(|batch| batch.is_ok_and(|(_, bytes)| verify(bytes).is_ok()))
    }
}

/// An unusable entry whose log and offsets can still be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DamagedEntry {
    pub(crate) log: TopicIdPartition,
    /// Offsets of the appended records. Empty for other kinds of entries.
    pub(crate) offsets: Range<i64>,
}

/// The entries of one or more frames.
#[derive(Debug, Default)]
pub(super) struct DecodedEntries {
    pub(super) entries: Vec<ReadEntry>,
    /// Entries with a damaged batch or of an unknown kind.
    pub(super) unusable: Vec<DamagedEntry>,
    /// Whether the bytes contained only complete entries.
    pub(super) is_exact: bool,
}

impl DecodedEntries {
    pub(super) fn count(&self) -> u64 {
        (self.entries.len() + self.unusable.len()) as u64
    }
}

/// Decodes entries.
pub(super) fn decode(mut bytes: Bytes) -> DecodedEntries {
    let mut decoded = DecodedEntries::default();
    while let Some(head) = Head::parse(&bytes).filter(|head| head.records.end <= bytes.len()) {
        let entry_bytes = bytes.split_to(head.records.end);
        let records = entry_bytes.slice(head.records.clone());
        let damaged_entry = head.damaged_entry(&entry_bytes);
        let Head { log, offset, leader_epoch, .. } = head;
        let entry = EntryKind::from_id(head.kind).map(|kind| ReadEntry { kind, log, offset, leader_epoch, records });
        match entry {
            Some(entry) if entry.is_valid() => decoded.entries.push(entry),
            _ => decoded.unusable.push(damaged_entry),
        }
    }

    decoded.is_exact = bytes.is_empty();
    decoded
}

/// Returns the logs and offsets of the entries in a damaged frame, or in a part of a large entry.
/// Stops at the first implausible entry.
pub(super) fn damaged_entries(mut bytes: &[u8]) -> Vec<DamagedEntry> {
    let mut damaged_entries = Vec::new();
    while let Some(head) = Head::parse(bytes).filter(|head| head.is_plausible(bytes)) {
        damaged_entries.push(head.damaged_entry(bytes));
        bytes = bytes.get(head.records.end..).unwrap_or_default();
    }
    damaged_entries
}

/// The part of an entry before the records.
struct Head {
    kind: u8,
    log: TopicIdPartition,
    offset: i64,
    leader_epoch: i32,
    /// Position of the records within the entry.
    records: Range<usize>,
}

impl Head {
    fn parse(bytes: &[u8]) -> Option<Head> {
        let mut fixed = Fields(bytes.get(..FIXED_BYTES)?);
        let kind = u8::from_le_bytes(fixed.take()?);
        let topic_id = Uuid(fixed.take()?);
        let partition = i32::from_le_bytes(fixed.take()?);
        let offset = i64::from_le_bytes(fixed.take()?);
        let leader_epoch = i32::from_le_bytes(fixed.take()?);
        let name_end = FIXED_BYTES + usize::from(u16::from_le_bytes(fixed.take()?));
        let records = name_end..name_end + u32::from_le_bytes(fixed.take()?) as usize;

        let topic: Arc<str> = std::str::from_utf8(bytes.get(FIXED_BYTES..name_end)?).ok()?.into();
        Some(Head { kind, log: TopicIdPartition { topic, topic_id, partition }, offset, leader_epoch, records })
    }

    fn damaged_entry(&self, entry: &[u8]) -> DamagedEntry {
        let records = entry.get(self.records.start..self.records.end.min(entry.len())).unwrap_or_default();
        DamagedEntry { log: self.log.clone(), offsets: self.offset..end_offset(records, self.offset) }
    }

    /// Returns whether this can be the start of an entry. Needed when no checksum protects it.
    fn is_plausible(&self, bytes: &[u8]) -> bool {
        let Some(kind) = EntryKind::from_id(self.kind) else { return false };

        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        let records = bytes.get(self.records.start..).unwrap_or_default();
        let appends_here = || BatchHeader::parse(records).is_ok_and(|first| first.base_offset == self.offset);
        (kind != EntryKind::Append || appends_here())
            && !self.log.topic.is_empty()
            && self.log.topic.bytes().all(is_legal)
            && self.log.partition >= 0
            && self.offset >= 0
    }
}

/// Returns the offset after the last batch with a readable header.
fn end_offset(mut records: &[u8], offset: i64) -> i64 {
    let mut end = offset;
    while let Ok(header) = BatchHeader::parse(records) {
        end = header.next_offset();
        records = records.get(header.size_in_bytes()..).unwrap_or_default();
    }
    end
}

struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*field)
    }
}
