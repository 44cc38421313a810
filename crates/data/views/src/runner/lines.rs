//! Records on their way to DuckDB, with the rows and columns that `yeoul sql` gives them.

use std::collections::BTreeSet;
use std::io;

use protocol::records::Record;
use serde::Deserialize;
use sql::decoding::Decoders;
use sql::names::Scope;
use sql::rows::{self, Header, Rows};
use sql::shape::Shape;
use sql::tokens::{identifier, tokens};
use sql::view;

use super::engine::Engine;
use super::stop::{Result, Stop};

/// The words of queries, which include the names of the columns that they use.
#[derive(Clone, Default)]
pub struct Words(BTreeSet<String>);

impl Words {
    pub fn of<'a>(queries: impl IntoIterator<Item = &'a str>) -> Words {
        Words(queries.into_iter().flat_map(tokens).map(|token| token.unquoted().to_lowercase()).collect())
    }

    pub fn has(&self, name: &str) -> bool {
        self.0.contains(&name.to_lowercase())
    }
}

pub struct Lines {
    /// The name of DuckDB's view of the stored lines.
    pub name: String,
    pub rows: Rows,
    pub decoders: Decoders,
    pub unstored: Vec<u8>,
    pub topic: String,
    used: Words,
    /// The statement that has created that view.
    created: String,
}

impl Lines {
    pub fn new(scope: Scope, topic: &str, rows: Rows, decoders: Decoders, used: Words) -> Lines {
        let name = format!("{scope:?} lines of {topic}");
        Lines { name, rows, decoders, unstored: Vec::new(), topic: topic.to_owned(), used, created: String::new() }
    }

    pub async fn write(&mut self, partition: i32, record: &Record) -> io::Result<()> {
        let Record { offset, timestamp, .. } = *record;
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let record = rows::Record { partition, offset, timestamp, key, value, headers: headers(record) };
        self.decoders.write(record, &mut self.rows, &mut self.unstored).await
    }

    /// Shows the unstored lines in DuckDB, until any later call. Returns them, and whether the columns have changed.
    pub async fn store(&mut self, engine: &mut Engine) -> Result<(Vec<u8>, bool)> {
        if let Some(why) = self.rows.first_undecoded_value() {
            return Err(Stop::failed(format!(
                "a value of the topic `{}` cannot be decoded. {why}. Register its schema, erase the record, or read \
                 all values as bytes with --schema-registry none",
                self.topic
            )));
        }

        let mut lines = std::mem::take(&mut self.unstored);
        if self.rows.finish() {
            lines = self.convert(&lines)?;
        }
        engine.store(&lines)?;
        self.decoders.next_poll();

        let create = view::create(&self.name, &self.rows, &[engine.path().to_owned()]);
        let has_changed = create != self.created;
        if has_changed {
            engine.execute(&format!("DROP VIEW IF EXISTS {}; {create}", identifier(&self.name))).await?;
            self.created = create;
        }
        Ok((lines, has_changed))
    }

    /// Whether DuckDB has seen all lines, and the view of them.
    pub fn is_stored(&self) -> bool {
        self.unstored.is_empty() && !self.created.is_empty()
    }

    /// Whether the used columns still have the types of an earlier shape.
    pub fn keeps_types(&self, earlier: &Shape) -> bool {
        earlier.keeps_types(&self.rows, |name| self.used.has(name))
    }

    fn convert(&mut self, lines: &[u8]) -> Result<Vec<u8>> {
        let mut converted = Vec::new();
        let mut unread = lines;
        while self.rows.convert(&mut unread, &mut converted)? > 0 {}
        if self.misfit().is_none() {
            return Ok(converted);
        }

        self.rows.misfits.clear();
        for mut line in lines.split_inclusive(|byte| *byte == b'\n') {
            let place = place(line);
            self.rows.convert(&mut line, &mut io::sink())?;
            if let Some(column) = self.misfit() {
                return Err(Stop::failed(format!(
                    "{place} of the topic `{}` has a value that does not fit the column `{column}`. Change its type in \
                     the topic's yeoul.table.columns, or erase the record",
                    self.topic
                )));
            }
        }
        unreachable!("one of the lines has the value that does not fit")
    }

    /// Returns a used column that lacks a value.
    fn misfit(&self) -> Option<&String> {
        self.rows.misfits.keys().find(|path| self.used.has(path) || path.split('.').any(|name| self.used.has(name)))
    }
}

pub fn headers(record: &Record) -> impl Iterator<Item = Header<'_>> + Clone {
    record.headers.iter().map(|header| (&*header.key, header.value.as_deref()))
}

pub fn header<'a>(record: &'a Record, name: &str) -> Option<&'a str> {
    str::from_utf8(headers(record).find(|(key, _)| *key == name.as_bytes())?.1?).ok()
}

/// Names the record of a line.
pub fn place(line: &[u8]) -> String {
    #[derive(Deserialize)]
    struct Place {
        _partition: i32,
        _offset: i64,
    }

    // The fields after the tab can have the same names.
    let parts = line.split(|byte| *byte == b'\t').next().unwrap_or(line);
    match serde_json::Deserializer::from_slice(&[parts, b"}"].concat()).into_iter().next() {
        Some(Ok(Place { _partition: partition, _offset: offset })) => {
            format!("the record at offset {offset} of partition {partition}")
        }
        _ => "a record".to_owned(),
    }
}
