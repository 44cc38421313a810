//! The current values of a compacted topic or of a view, as a table in DuckDB.
//!
//! The records also stay here, because a new column needs all lines again, and because a key's record in another
//! partition can become its value.

use std::collections::BTreeMap;
use std::io;

use columns::Reader;
use protocol::ledger::{decode, encode};
use protocol::messages::{ValueHeader, ValueRecord};
use protocol::records::{Header, Record};
use sql::tokens::identifier;

use super::engine::Engine;
use super::lines::{Lines, headers};
use super::stop::Result;

/// DuckDB keeps deleted rows in memory. It copies the table if they exceed the other rows by this number.
const DELETED_ROWS_MIN: usize = 20_000;

/// The last record of a key in one partition.
struct Version {
    partition: i32,
    offset: i64,
    timestamp: i64,
    /// The encoded [`ValueRecord`], or `None` for a tombstone.
    record: Option<Box<[u8]>>,
}

/// A partition and an offset.
type Place = (i32, i64);

pub struct Current {
    lines: Lines,
    /// By the normal form of the key.
    keys: BTreeMap<Vec<u8>, Vec<Version>>,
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
            lines,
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
        self.keys.values().all(|versions| value(versions).is_none())
    }

    pub async fn add(&mut self, partition: i32, record: Record) -> io::Result<()> {
        let Some(key) = &record.key else { return Ok(()) };
        let key = self.lines.decoders.normal_key(key, headers(&record), &mut self.reader).await?;
        let version = Version { partition, offset: record.offset, timestamp: record.timestamp, record: pack(record) };

        let mut versions = self.keys.remove(&key).unwrap_or_else(|| Vec::with_capacity(1));
        note(&mut self.changed, &key, &versions);
        versions.retain(|it| it.partition != partition);
        if version.record.is_some() || self.keeps_tombstones {
            versions.push(version);
        }
        if !versions.is_empty() {
            self.keys.insert(key, versions);
        }
        Ok(())
    }

    /// Removes the records below the start of their partition, and those with an older timestamp than lookups accept.
    pub fn expire(&mut self, starts: &[i64], expired_below_ms: i64) {
        let is_gone =
            |it: &Version| it.offset < starts[it.partition as usize] || (0..expired_below_ms).contains(&it.timestamp);
        self.keys.retain(|key, versions| {
            if versions.iter().any(is_gone) {
                note(&mut self.changed, key, versions);
                versions.retain(|it| !is_gone(it));
            }
            !versions.is_empty()
        });
    }

    /// Brings the table up to date.
    pub async fn update(&mut self, engine: &mut Engine) -> Result<Update> {
        let Some(changed) = self.changed.replace(BTreeMap::new()) else { return self.create(engine).await };
        if changed.is_empty() {
            return Ok(Update::Nothing);
        }

        for versions in changed.keys().filter_map(|key| self.keys.get(key)) {
            write(versions, &mut self.lines).await?;
        }
        let (_, has_new_columns) = self.lines.store(engine).await?;
        if has_new_columns {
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
        statements += &format!("INSERT INTO {table} FROM {};", identifier(&self.lines.name));

        self.deleted_rows += places.len();
        if self.deleted_rows > self.keys.len() + DELETED_ROWS_MIN {
            self.deleted_rows = 0;
            statements += &format!("CREATE OR REPLACE TABLE {table} AS FROM {table};");
        }
        engine.execute(&statements).await?;
        Ok(Update::Rows)
    }

    async fn create(&mut self, engine: &mut Engine) -> Result<Update> {
        for versions in self.keys.values() {
            write(versions, &mut self.lines).await?;
        }
        self.lines.store(engine).await?;

        let table = identifier(&Current::table(&self.lines.topic));
        engine.execute(&format!("CREATE OR REPLACE TABLE {table} AS FROM {};", identifier(&self.lines.name))).await?;
        Ok(Update::Columns)
    }
}

/// Returns the record with the value of a key. As in a lookup, the timestamps decide between partitions.
fn value(versions: &[Version]) -> Option<&Version> {
    versions.iter().max_by_key(|it| (it.timestamp, it.partition)).filter(|it| it.record.is_some())
}

/// Remembers the row of a key before its first change.
fn note(changed: &mut Option<BTreeMap<Vec<u8>, Option<Place>>>, key: &[u8], versions: &[Version]) {
    if let Some(changed) = changed
        && !changed.contains_key(key)
    {
        changed.insert(key.to_vec(), value(versions).map(|it| (it.partition, it.offset)));
    }
}

/// A record as fetched keeps its whole response in memory.
fn pack(record: Record) -> Option<Box<[u8]>> {
    let value = Some(record.value?);
    let headers = record.headers.into_iter().map(|Header { key, value }| ValueHeader { key, value }).collect();
    Some(encode(&ValueRecord { key: record.key?, value, headers, ..Default::default() })[..].into())
}

async fn write(versions: &[Version], lines: &mut Lines) -> io::Result<()> {
    let Some(&Version { partition, offset, timestamp, record: Some(ref packed) }) = value(versions) else {
        return Ok(());
    };
    let ValueRecord { key, value, headers, .. } = decode(packed).expect("this process has encoded the record");
    let headers = headers.into_iter().map(|ValueHeader { key, value }| Header { key, value }).collect();
    lines.write(partition, &Record { offset, timestamp, key: Some(key), value, headers }).await
}
