//! The current values of a compacted topic or of a view, as a table in DuckDB.
//!
//! The records also stay here, because a new column needs all lines again, and because a key's record in another
//! partition can become its value.
//!
//! As in `yeoul sql`, only the current values determine the types. A few keys suffice to show them, so the others are
//! read again only if one of these changes, and only until the types are shown again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use columns::Reader;
use lookup::Version;
use protocol::ledger::{decode, encode};
use protocol::messages::{ValueHeader, ValueRecord};
use protocol::records::{Header, Record};
use sql::rows::Rows;
use sql::tokens::identifier;

use super::engine::Engine;
use super::lines::{Lines, headers};
use super::stop::Result;

/// DuckDB keeps deleted rows in memory. It copies the table if they exceed the other rows by this number.
const DELETED_ROWS_MIN: usize = 20_000;

/// The last record of a key in one partition.
struct Entry {
    version: Version,
    /// The encoded [`ValueRecord`], or `None` for a tombstone.
    record: Option<Box<[u8]>>,
}

/// A partition and an offset.
type Place = (i32, i64);

pub struct Current {
    pub lines: Lines,
    /// The rows before their first line.
    blank: Rows,
    /// The keys whose values alone give the queries the present types.
    witnesses: BTreeSet<Vec<u8>>,
    /// By the normal form of the key.
    keys: BTreeMap<Vec<u8>, Vec<Entry>>,
    /// The keys whose rows are outdated, with the places of these rows. `None` until the table exists.
    changed: Option<BTreeMap<Vec<u8>, Option<Place>>>,
    /// Whether a tombstone can hide the value of another partition.
    keeps_tombstones: bool,
    deleted_rows: usize,
    reader: Reader,
}

/// What an update has changed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Update {
    Nothing,
    Rows,
    Columns,
}

impl Current {
    pub fn new(lines: Lines, partition_count: usize) -> Current {
        Current {
            blank: lines.rows.clone(),
            lines,
            witnesses: BTreeSet::new(),
            keys: BTreeMap::new(),
            changed: None,
            keeps_tombstones: partition_count > 1,
            deleted_rows: 0,
            reader: Reader::default(),
        }
    }

    /// Returns the name of a topic's table. No topic has it.
    pub fn table(topic: &str) -> String {
        format!("values of {topic}")
    }

    /// Whether no key has a value.
    pub fn is_empty(&self) -> bool {
        self.keys.values().all(|entries| value(entries).is_none())
    }

    /// If the record `overtakes`, an older one of its key can follow.
    pub async fn add(&mut self, partition: i32, record: Record, overtakes: bool) -> io::Result<()> {
        let Some(key) = &record.key else { return Ok(()) };
        let key = self.lines.decoders.normal_key(key, headers(&record), &mut self.reader).await?;
        let version = Version { timestamp: record.timestamp, partition, offset: record.offset };
        let record = pack(record);

        let mut entries = self.keys.remove(&key).unwrap_or_else(|| Vec::with_capacity(1));
        if !entries.iter().any(|it| it.version.partition == partition && it.version.offset > version.offset) {
            note(&mut self.changed, &key, &entries);
            entries.retain(|it| it.version.partition != partition);
            if record.is_some() || self.keeps_tombstones || overtakes {
                entries.push(Entry { version, record });
            }
        }
        if !entries.is_empty() {
            self.keys.insert(key, entries);
        }
        Ok(())
    }

    /// Removes the records below the start of their partition, and those with an `expired` timestamp.
    pub fn expire(&mut self, starts: &[i64], expired: &Range<i64>) {
        let is_gone = |Entry { version, .. }: &Entry| {
            version.offset < starts[version.partition as usize] || expired.contains(&version.timestamp)
        };
        self.keys.retain(|key, entries| {
            if entries.iter().any(is_gone) {
                note(&mut self.changed, key, entries);
                entries.retain(|it| !is_gone(it));
            }
            !entries.is_empty()
        });
    }

    /// Brings the table up to date.
    pub async fn update(&mut self, engine: &mut Engine) -> Result<Update> {
        let Some(changed) = self.changed.replace(BTreeMap::new()) else { return self.create(engine).await };
        if changed.is_empty() {
            return Ok(Update::Nothing);
        }

        for entries in changed.keys().filter_map(|key| self.keys.get(key)) {
            write(entries, &mut self.lines).await?;
        }
        let (_, has_new_columns) = self.lines.store(engine).await?;
        if has_new_columns || !self.needs_its_types(&changed).await? {
            return self.create(engine).await;
        }

        let table = identifier(&Current::table(&self.lines.topic));
        let mut statements = String::new();
        let places = Vec::from_iter(changed.into_values().flatten());
        if !places.is_empty() {
            // DuckDB splits a text faster than it parses a list.
            let numbers = |part: fn(&Place) -> i64| {
                let numbers = Vec::from_iter(places.iter().map(|place| part(place).to_string()));
                format!("unnest(string_split('{}', ',')::BIGINT[])", numbers.join(","))
            };
            statements = format!(
                "DELETE FROM {table} USING (SELECT {}, {}) old(_p, _o) WHERE _offset = old._o AND _partition = old._p;",
                numbers(|place| place.0.into()),
                numbers(|place| place.1),
            );
        }
        statements += &format!("INSERT INTO {table} BY NAME FROM {};", identifier(&self.lines.name));

        self.deleted_rows += places.len();
        if self.deleted_rows > self.keys.len() + DELETED_ROWS_MIN {
            self.deleted_rows = 0;
            statements += &format!("CREATE OR REPLACE TABLE {table} AS FROM {table};");
        }
        engine.execute(&statements).await?;
        Ok(Update::Rows)
    }

    /// Whether the values still need the types that the queries see. Without any value, the types stay.
    async fn needs_its_types(&mut self, changed: &BTreeMap<Vec<u8>, Option<Place>>) -> io::Result<bool> {
        if !self.witnesses.is_empty() && !self.witnesses.iter().any(|key| changed.contains_key(key)) {
            return Ok(true);
        }

        let types = self.lines.seen_types();
        let rows = std::mem::replace(&mut self.lines.rows, self.blank.clone());
        let earlier = std::mem::take(&mut self.witnesses);
        let candidates = earlier.iter().chain(changed.keys()).filter_map(|key| self.keys.get_key_value(key));
        for (count, (key, entries)) in (1_usize..).zip(candidates.chain(&self.keys)) {
            if write(entries, &mut self.lines).await? {
                self.witnesses.insert(key.clone());
            }
            self.lines.unstored.clear();
            if count.is_power_of_two() && self.lines.seen_types() == types {
                break;
            }
        }

        let are_needed = self.lines.seen_types() == types || self.is_empty();
        self.lines.rows = rows;
        Ok(are_needed)
    }

    async fn create(&mut self, engine: &mut Engine) -> Result<Update> {
        self.lines.rows = self.blank.clone();
        self.witnesses.clear();
        let mut keys = Vec::from_iter(&self.keys);
        keys.sort_by_cached_key(|(_, entries)| place(entries));
        for (key, entries) in keys {
            if write(entries, &mut self.lines).await? {
                self.witnesses.insert(key.clone());
            }
        }
        self.lines.store(engine).await?;

        let (table, lines) = (identifier(&Current::table(&self.lines.topic)), identifier(&self.lines.name));
        engine.execute(&format!("CREATE OR REPLACE TABLE {table} AS FROM {lines};")).await?;
        Ok(Update::Columns)
    }
}

/// Returns the entry with the value of a key.
fn value(entries: &[Entry]) -> Option<&Entry> {
    entries.iter().max_by_key(|it| it.version).filter(|it| it.record.is_some())
}

fn place(entries: &[Entry]) -> Option<Place> {
    value(entries).map(|it| (it.version.partition, it.version.offset))
}

/// Remembers the row of a key before its first change.
fn note(changed: &mut Option<BTreeMap<Vec<u8>, Option<Place>>>, key: &[u8], entries: &[Entry]) {
    if let Some(changed) = changed
        && !changed.contains_key(key)
    {
        changed.insert(key.to_vec(), place(entries));
    }
}

/// A record as fetched keeps its whole response in memory.
fn pack(record: Record) -> Option<Box<[u8]>> {
    let value = Some(record.value?);
    let headers = record.headers.into_iter().map(|Header { key, value }| ValueHeader { key, value }).collect();
    Some(encode(&ValueRecord { key: record.key?, value, headers, ..Default::default() })[..].into())
}

/// Returns whether the value can have changed the columns.
async fn write(entries: &[Entry], lines: &mut Lines) -> io::Result<bool> {
    let Some(Entry { version, record: Some(packed) }) = value(entries) else { return Ok(false) };
    let Version { timestamp, partition, offset } = *version;
    let ValueRecord { key, value, headers, .. } = decode(packed).expect("this process has encoded the record");
    let headers = headers.into_iter().map(|ValueHeader { key, value }| Header { key, value }).collect();
    let growth = lines.rows.growth();
    lines.write(partition, &Record { offset, timestamp, key: Some(key), value, headers }).await?;
    Ok(lines.rows.growth() > growth)
}
