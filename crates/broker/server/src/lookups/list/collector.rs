//! Keeps the last record of each key in each partition, for a list (pure).

use std::collections::BTreeMap;

use columns::Reader;
use host::HashState;
use indexmap::IndexMap;
use protocol::messages::ValueRecord;
use protocol::records::RecordRef;
use protocol::view::Progress;

use super::Selection;
use super::runs::KeyedRecord;
use crate::lookups::keys::EncodedKey;
use crate::lookups::replica_index::{Outcome, checked_size};

/// The memory that a record needs beside its contents.
pub(super) const RECORD_OVERHEAD_BYTES: usize = 256;

/// Returns the memory of a record with the normal form of its key.
pub(super) fn kept_bytes(record: &RecordRef<'_>, offset: i64) -> Outcome<usize> {
    Ok(RECORD_OVERHEAD_BYTES + 2 * record.key.map_or(0, <[u8]>::len) + checked_size(record, offset)?)
}

#[derive(PartialEq, Eq, Hash)]
pub(super) enum StoredKey {
    /// The normal form.
    Plain(Vec<u8>),
    /// It is decoded after the read, so a key with many records needs the decoder only once.
    Encoded(Box<EncodedKey>),
}

impl StoredKey {
    /// An encoded key takes the next one of the decoded `texts`.
    pub(super) fn into_normal(self, reader: &mut Reader, texts: &mut impl Iterator<Item = Option<String>>) -> Vec<u8> {
        match self {
            StoredKey::Plain(key) => key,
            StoredKey::Encoded(key) => {
                let text = texts.next().flatten().map_or(key.bytes, String::into_bytes);
                reader.normal_key(&text).into_owned()
            }
        }
    }
}

/// A record, and its memory in bytes.
type Kept = (Box<ValueRecord>, usize);

#[derive(Default)]
pub(super) struct Collector {
    pub(super) selection: Selection,
    pub(super) reader: Reader,
    /// By partition and key.
    records: BTreeMap<i32, IndexMap<StoredKey, Kept, HashState>>,
    /// Whether a tombstone can hide the value of another partition, of an encoded key or of a spill, or is an answer.
    pub(super) keeps_tombstones: bool,
    pub(super) keyless: usize,
    pub(super) progress: Progress,
    /// The memory of the records.
    pub(super) bytes: usize,
    pub(super) bytes_max: usize,
}

impl Collector {
    pub(super) fn new(mut selection: Selection, bytes_max: usize) -> Collector {
        let mut reader = Reader::default();
        for key in &mut selection.keys {
            *key = reader.normal_key(key).into_owned().into();
        }
        Collector { selection, reader, bytes_max, ..Collector::default() }
    }

    /// Returns the key of a record, if the selection can have it. Counts the records without a key, and notes the
    /// progress of a view.
    pub(super) fn select(&mut self, record: &RecordRef<'_>) -> Option<StoredKey> {
        self.keyless += usize::from(record.key.is_none());
        if let Some(progress) = Progress::of(record) {
            self.progress = progress;
        }
        if let Some(key) = EncodedKey::of_record(record) {
            return Some(StoredKey::Encoded(Box::new(key)));
        }
        let key = self.reader.normal_key(record.key?);
        if self.selection.has(&key) { Some(StoredKey::Plain(key.into_owned())) } else { None }
    }

    pub(super) fn add(&mut self, key: StoredKey, record: ValueRecord, bytes: usize) -> Outcome<()> {
        self.keeps_tombstones |= matches!(key, StoredKey::Encoded(_));
        let records = self.records.entry(record.partition).or_default();
        let older = if self.selection.has_value_of(&record) || self.keeps_tombstones {
            self.bytes += bytes;
            records.insert(key, (Box::new(record), bytes))
        } else {
            records.swap_remove(&key)
        };

        self.bytes -= older.map_or(0, |(_, older_bytes)| older_bytes);
        if self.bytes > self.bytes_max { Err("the records need too much memory".into()) } else { Ok(()) }
    }

    /// Forgets the records, and the progress of a view.
    pub(super) fn clear(&mut self) {
        self.records.clear();
        self.bytes = 0;
        self.progress = Progress::default();
    }

    /// Returns the last record of a key in a topic with puts.
    pub(super) fn get(&self, key: &[u8]) -> Option<&ValueRecord> {
        let (record, _) = self.records.get(&0)?.get(&StoredKey::Plain(key.to_vec()))?;
        Some(record)
    }

    /// Returns the records whose keys seem to name a schema.
    pub(super) fn encoded_records(&self) -> Vec<&ValueRecord> {
        let encoded = self.records.values().flatten().filter(|(key, _)| matches!(key, StoredKey::Encoded(_)));
        encoded.map(|(_, (record, _))| &**record).collect()
    }

    /// Returns the offsets of a partition's values below `end`. A named key's tombstone counts as one.
    pub(super) fn values_below(&self, partition: i32, end: i64) -> Vec<i64> {
        let own = self.records.get(&partition).into_iter().flatten().map(|(_, (record, _))| record);
        let answers = own.filter(|record| record.value.is_some() || !self.selection.keys.is_empty());
        answers.map(|record| record.offset).filter(|offset| *offset < end).collect()
    }

    /// Removes all records, and gives them the normal form of their keys. `texts` are those of the encoded records.
    pub(super) fn take(&mut self, texts: Vec<Option<String>>) -> Vec<KeyedRecord> {
        let mut texts = texts.into_iter();
        let mut records = Vec::new();
        for (stored, (record, _)) in std::mem::take(&mut self.records).into_values().flatten() {
            let key = stored.into_normal(&mut self.reader, &mut texts);
            if self.selection.has(&key) {
                records.push((key, record));
            }
        }
        self.bytes = 0;
        records
    }
}
