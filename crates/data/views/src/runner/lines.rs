//! Records on their way to DuckDB, with the rows and columns that `yeoul sql` gives them.

use std::io;

use columns::{Column, Type};
use protocol::records::Record;
use serde::Deserialize;
use sql::decoding::Decoders;
use sql::names::Scope;
use sql::rows::{self, Header, Rows};
use sql::shape::{self, Shape, Types};
use sql::tokens::identifier;
use sql::view;

use super::engine::Engine;
use super::stop::{Result, Stop};
use crate::definition::Sight;

pub struct Lines {
    /// The name of DuckDB's view of the stored lines.
    pub name: String,
    pub rows: Rows,
    pub decoders: Decoders,
    pub unstored: Vec<u8>,
    pub topic: String,
    /// What the queries see of them.
    pub sight: Sight,
    /// The statement that has created that view.
    created: String,
}

impl Lines {
    pub fn new(scope: Scope, topic: &str, rows: Rows, decoders: Decoders, sight: Sight) -> Lines {
        let name = format!("{scope:?} lines of {topic}");
        Lines { name, rows, decoders, unstored: Vec::new(), topic: topic.to_owned(), sight, created: String::new() }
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

    /// Whether the queries see the same columns as in an earlier shape.
    pub fn keeps_types(&self, earlier: &Shape) -> bool {
        earlier.keeps_types(&self.rows, |path| self.sight.sees(path))
    }

    /// Returns the types that the queries see, without `_rest`, which only stored lines have.
    pub fn seen_types(&mut self) -> Types {
        self.rows.finish();
        shape::types(&self.rows, |path| path[0] != "_rest" && self.sight.sees(path))
    }

    /// Names a field that the queries use although its values have no common type, and the remedies.
    pub fn mixed_field(&self) -> Option<String> {
        let is_mixed = |it: &&Column| {
            matches!(it.kind.innermost(), Type::Mixed(_)) && self.sight.has_value(std::slice::from_ref(&it.name))
        };
        let mut named = self.rows.layout.columns().iter().filter(|column| self.sight.names(&column.name));
        named.find_map(|column| {
            let layout = columns::Layout::new(vec![column.clone()]);
            let name = &layout.columns_at_any_depth().into_iter().find(is_mixed)?.name;
            let (partition, offset) = self.rows.widenings.get(&column.field)?;
            Some(format!(
                "No type holds all values of `{name}` in the topic `{}`: the record at offset {offset} of partition \
                 {partition} differs from those before it. Declare a type in the topic's yeoul.table.columns, or erase \
                 the wrong record",
                self.topic
            ))
        })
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
        self.rows
            .misfits
            .keys()
            .find(|path| self.sight.names(path) || path.split('.').any(|name| self.sight.names(name)))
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
