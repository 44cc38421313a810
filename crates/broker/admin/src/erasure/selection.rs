//! The selected records of a topic, and the requests that erase them (pure).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use protocol::Uuid;
use protocol::messages::{EraseRecordsRequest, EraseRecordsResponse, ErasureEntry, ErasureView};
use protocol::records::{ALL_KEYS, NO_LEADER_EPOCH, Record, UNSEEN, key_hash};
use thiserror::Error;

use super::originals::Trace;
use super::{Ledger, Readers, Wanted};
use client::reading::ReadError;

/// The controller keeps at most this number of entries, so a larger selection cannot succeed.
pub const RECORDS_MAX: usize = 1_000_000;
/// The hash of no key. An entry with it matches no record of a log, not even a future one.
/// A table still erases the named row.
const NO_KEY: Uuid = Uuid([0xff; 16]);
const EXCERPTS_MAX: usize = 1000;
const EXCERPT_BYTES_MAX: usize = 200;

/// The reason why a selection fails.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("offset {offset} is out of range: the partition ends before offset {end}")]
    OutOfRange { offset: i64, end: i64 },
    #[error(
        "offset {offset} is out of range: the partition starts at offset {start}. \
         If the table still has the row, use --offsets with the column _timestamp"
    )]
    Deleted { offset: i64, start: i64 },
    #[error("offset {offset} is a transaction marker. It contains no data, and consumers need it")]
    Marker { offset: i64 },
    #[error(
        "offset {offset} is in or behind an open transaction. In a compacted topic, the outcome decides which values must vanish. \
         Try again when the transaction has ended"
    )]
    OpenTransaction { offset: i64 },
    #[error("offset {offset} has a record with the timestamp {found}, and not {wanted}. Select the records again")]
    OtherRecord { offset: i64, wanted: i64, found: i64 },
    #[error("more than {RECORDS_MAX} records are selected, which is the limit of a cluster")]
    TooMany,
    #[error("cannot read the records: {0}")]
    Unreadable(#[from] ReadError),
}

/// The state of an entry's record at the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A record of a committed transaction, or of none.
    Committed,
    /// A committed record without a value, in a compacted topic.
    Tombstone,
    /// A record of an aborted transaction.
    Aborted,
    /// A record of a transaction whose outcome is not known.
    Open,
    /// The leader has no record at this offset. The table or a follower can still have it.
    NotInLog,
    /// The leader has another record at this offset, which stays, or its log ends before.
    /// The table can still have the wanted record.
    Replaced,
    /// No single record: the entry covers a key, or all keys, in offsets that the leader no longer has.
    Unseen,
}

/// An entry of a request, with the facts for a preview.
#[derive(Clone, Debug)]
pub struct Selected {
    /// The entry.
    pub entry: ErasureEntry,
    /// The state of its record.
    pub kind: Kind,
    /// Only the first 1,000 records of a topic have an excerpt.
    pub excerpt: Option<Box<Excerpt>>,
}

/// The first 200 bytes of a record's key and value. They can contain control characters.
#[derive(Clone, Debug, Default)]
pub struct Excerpt {
    /// `None` for a record without a key.
    pub key: Option<String>,
    /// `None` for a record without a value.
    pub value: Option<String>,
}

/// Returns the `_key` that a table has instead of this key, if the two can differ.
type TableKey = fn(&[u8]) -> Option<String>;

/// The selected records of one topic.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The name of the topic.
    pub topic: String,
    /// Its id before the first scan. The controller therefore refuses the requests if the topic was created again.
    pub topic_id: Uuid,
    /// Whether `cleanup.policy` contains `compact`.
    pub is_compacted: bool,
    /// Whether an erasure waits for the table.
    pub has_table: bool,
    /// Whether the store has a copy, which can keep values that compaction has removed from the log.
    pub is_backed_up: bool,
    /// The entries, in the order of the scans.
    pub records: Vec<Selected>,
    /// The wanted partitions and offsets whose records are gone. They get no entry.
    pub missing: Vec<(i32, i64)>,
    /// The partitions in which a search for a key can miss records, because a replica is out of sync.
    pub under_replicated: Vec<i32>,
    /// The topics into which Yeoul has copied records of this topic, as the controller has named them.
    pub copy_topics: Vec<String>,
    /// The topics with copies in which the same command erases. The receipt omits them.
    pub covered_topics: Vec<String>,
    /// Whether further topics have copies, which the user may not describe.
    pub hides_copy_topics: bool,
    /// The topics from which this topic can have copies. A name that ends with `*` stands for several.
    pub copy_sources: Vec<String>,
    /// Whether a scan for copies has passed a record that is no dead letter.
    pub has_records_without_origin: bool,
    /// The views that depend on the topic. The name `*` stands for one that the user may not describe.
    pub views: Vec<ErasureView>,
    /// The totals that can have counted records which their input has lost, and the views on them.
    pub uncovered_views: Vec<String>,
    /// The effects on a topic with puts.
    pub ledger: Ledger,
    /// Whether a scan for a key has missed offsets, which retention or compaction has removed.
    pub(super) has_removed_records: bool,
    /// For each record that a scan has selected, by partition and offset.
    pub(super) traces: BTreeMap<(i32, i64), Trace>,
    table_key: TableKey,
}

impl Selection {
    /// Creates a selection without records. `table_key` removes the envelope of a key, as a table does.
    pub fn new(topic: &str, topic_id: Uuid, is_compacted: bool, has_table: bool, table_key: TableKey) -> Selection {
        Selection {
            topic: topic.to_owned(),
            topic_id,
            is_compacted,
            has_table,
            is_backed_up: false,
            records: Vec::new(),
            missing: Vec::new(),
            under_replicated: Vec::new(),
            copy_topics: Vec::new(),
            covered_topics: Vec::new(),
            hides_copy_topics: false,
            copy_sources: Vec::new(),
            has_records_without_origin: false,
            views: Vec::new(),
            uncovered_views: Vec::new(),
            ledger: Ledger::default(),
            has_removed_records: false,
            traces: BTreeMap::new(),
            table_key,
        }
    }

    /// Like [`new`](Self::new), with the controller's answer to an EraseRecords without entries.
    pub fn described(topic: &str, topic_id: Uuid, facts: EraseRecordsResponse, table_key: TableKey) -> Selection {
        Selection {
            is_backed_up: facts.is_backed_up,
            copy_topics: facts.copy_topics,
            hides_copy_topics: facts.hides_copy_topics,
            copy_sources: facts.copy_sources,
            views: facts.views,
            ..Selection::new(topic, topic_id, facts.is_compacted, facts.has_table, table_key)
        }
    }

    /// Removes the results of the scans so far.
    pub fn clear(&mut self) {
        self.records.clear();
        self.traces.clear();
    }

    /// Sorts a topic before its copies, whose search needs its records.
    pub fn search_order(&self) -> Reverse<usize> {
        Reverse(self.copy_topics.len())
    }

    /// Whether copies of this topic's records can have returned to it.
    pub fn gets_own_copies(&self) -> bool {
        self.copy_sources.iter().any(|source| self.copy_topics.contains(source))
    }

    /// Whether a log of a completely scanned topic starts after offset 0.
    pub(super) fn has_deleted_records(&self) -> bool {
        self.records.iter().any(|it| it.entry.key_hash == ALL_KEYS)
    }

    /// After the search for this topic's copies, lets the receipts name only the `failed` topics.
    /// This selection gets the longest list of covered topics.
    pub fn cover(&mut self, copies: &mut [Selection], failed: &BTreeSet<String>, readers: &Readers) {
        let mut covered = BTreeSet::from_iter(self.remaining_copies(readers));
        for selection in copies {
            selection.covered_topics = selection.remaining_copies(readers);
            selection.covered_topics.retain(|topic| !failed.contains(topic));
            covered.extend(selection.covered_topics.iter().cloned());
        }
        self.covered_topics = covered.difference(failed).cloned().collect();
    }

    /// Returns the entries that name a record.
    pub fn named(&self) -> impl Iterator<Item = &Selected> {
        self.records.iter().filter(|selected| selected.kind != Kind::Unseen)
    }

    /// Adds a record. In a compacted topic, its entry also covers the older values of the key, which would otherwise
    /// become current.
    ///
    /// # Errors
    /// [`Refusal::TooMany`].
    pub fn add(&mut self, partition: i32, leader_epoch: i32, record: &Record, kind: Kind) -> Result<(), Refusal> {
        if self.records.len() >= RECORDS_MAX {
            return Err(Refusal::TooMany);
        }
        let Record { offset, timestamp, .. } = *record;

        let is_tombstone = self.is_compacted && kind == Kind::Committed && record.value.is_none();
        let kind = if is_tombstone { Kind::Tombstone } else { kind };
        // After an aborted record, the older value is still current.
        let covers_older_values = self.is_compacted && kind != Kind::Aborted;
        let key = if covers_older_values { record.key.as_deref() } else { None };
        let entry = ErasureEntry { partition, offset, leader_epoch, timestamp, ..self.hashes(key) };

        let table_key = self.table_key;
        let shown = |key: &[u8]| cut(table_key(key).as_deref().map_or(key, str::as_bytes));
        let excerpt = if self.records.len() < EXCERPTS_MAX {
            Some(Box::new(Excerpt { key: record.key.as_deref().map(shown), value: record.value.as_deref().map(cut) }))
        } else {
            None
        };
        self.records.push(Selected { entry, kind, excerpt });
        Ok(())
    }

    /// Returns an entry that has only the hashes of a key: for the log, and for the table.
    fn hashes(&self, key: Option<&[u8]>) -> ErasureEntry {
        let hash = |key: Option<&[u8]>| key.map_or(Uuid::ZERO, |key| key_hash(self.topic_id, key));
        let table_key_hash = hash(key.and_then(self.table_key).as_deref().map(str::as_bytes));
        ErasureEntry { key_hash: hash(key), table_key_hash, ..Default::default() }
    }

    /// Adds a record that the leader does not have.
    /// Only its timestamp distinguishes it from other records with this offset.
    pub(super) fn add_absent(&mut self, partition: i32, offset: i64, timestamp: Option<i64>, kind: Kind) {
        let Some(timestamp) = timestamp else {
            self.missing.push((partition, offset));
            return;
        };
        let entry = ErasureEntry { partition, offset, leader_epoch: NO_LEADER_EPOCH, timestamp, ..Default::default() };
        self.records.push(Selected { entry, kind, excerpt: None });
    }

    /// Takes the wanted offsets from the log's `end` on that have a timestamp. Only a table can have these records.
    pub fn take_lost_rows(&mut self, partition: i32, end: i64, wanted: &mut Wanted) {
        let Wanted::Offsets(offsets) = wanted else { return };
        offsets.retain(|&(offset, timestamp)| {
            let Some(timestamp) = timestamp else { return true };
            if !self.has_table || offset < end {
                return true;
            }

            let row = ErasureEntry { partition, offset, timestamp, ..Default::default() };
            let entry = ErasureEntry { leader_epoch: NO_LEADER_EPOCH, key_hash: NO_KEY, ..row };
            self.records.push(Selected { entry, kind: Kind::Replaced, excerpt: None });
            false
        });
    }

    /// Covers a key within the partition, the offsets and the epoch of `bounds`. `None` stands for all keys.
    pub(super) fn add_unseen(&mut self, bounds: &ErasureEntry, key: Option<&[u8]>) {
        let ErasureEntry { key_hash, table_key_hash, .. } = self.hashes(key);
        let key_hash = if key.is_some() { key_hash } else { ALL_KEYS };
        let entry = ErasureEntry { timestamp: UNSEEN, key_hash, table_key_hash, ..*bounds };
        self.records.push(Selected { entry, kind: Kind::Unseen, excerpt: None });
    }

    /// Removes what an earlier erasure of the topic has with these entries, so that repeated offsets need no request.
    /// Returns whether it has removed anything.
    pub fn subtract(&mut self, earlier: &[ErasureEntry]) -> bool {
        let named = || earlier.iter().filter(|entry| entry.timestamp != UNSEEN);
        let offsets: BTreeSet<_> = named().map(|it| (it.partition, it.offset)).collect();
        let rows: BTreeSet<_> = named().map(|it| (it.partition, it.offset, it.timestamp)).collect();
        // The erasures of other keys have the same entry for all keys, and this receipt must not complete without it.
        let mut keys = self.records.iter().filter(|it| it.kind == Kind::Unseen && it.entry.key_hash != ALL_KEYS);
        let has_same_key = keys.any(|it| earlier.contains(&it.entry));

        let before = self.records.len() + self.missing.len();
        self.missing.retain(|place| !offsets.contains(place));
        self.records.retain(|Selected { entry, kind, .. }| match kind {
            Kind::NotInLog | Kind::Replaced => !rows.contains(&(entry.partition, entry.offset, entry.timestamp)),
            Kind::Unseen if has_same_key => !earlier.contains(entry),
            _ => true,
        });
        self.records.len() + self.missing.len() < before
    }

    /// Returns the topics whose [`Readers`] the requests need.
    pub fn with_copy_topics(&self) -> impl Iterator<Item = &String> {
        [&self.topic].into_iter().chain(&self.copy_topics)
    }

    /// Returns the topics that can keep copies of the records, sorted by name.
    pub fn remaining_copies(&self, readers: &Readers) -> Vec<String> {
        let mut topics = BTreeSet::from_iter(self.with_copy_topics().flat_map(|it| readers.dead_letter_topics(it)));
        topics.extend(self.copy_topics.iter().cloned());
        topics.remove(&self.topic);
        topics.into_iter().filter(|topic| !self.covered_topics.contains(topic)).collect()
    }

    /// Returns a request for each 10,000 entries.
    pub fn requests(
        &self,
        reason: &str,
        readers: &Readers,
        mut new_id: impl FnMut() -> Uuid,
    ) -> Vec<EraseRecordsRequest> {
        let request = |records: &[Selected]| EraseRecordsRequest {
            erasure_id: new_id(),
            topic_id: self.topic_id,
            topic_name: self.topic.clone(),
            reason: reason.to_owned(),
            entries: records.iter().map(|selected| selected.entry.clone()).collect(),
            passed_groups: readers.past(&self.topic, records),
            dead_letter_topics: self.remaining_copies(readers),
            covered_topics: self.covered_topics.clone(),
            has_all_groups: readers.is_complete,
            ..Default::default()
        };
        self.records.chunks(EraseRecordsRequest::ENTRIES_MAX).map(request).collect()
    }
}

pub(super) fn cut(bytes: &[u8]) -> String {
    let (shown, rest) = bytes.split_at(bytes.len().min(EXCERPT_BYTES_MAX));
    format!("{}{}", String::from_utf8_lossy(shown), if rest.is_empty() { "" } else { "…" })
}
