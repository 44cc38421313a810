//! Distributes the fields of records to the columns of a schema.

use std::borrow::Cow;

use bytes::Bytes;
use columns::outline::Label;
use columns::{Cell, Layout, MILLIS, PUT_COLUMNS, Primitive, Profile, Reader};
use formats::decoder::Part;
use protocol::records::Header;

use super::column::{CELLS_MAX, Column, Levels, RowGroup, leaves};
use super::decoding::Rejection;
use super::node::{Input, Members};
use super::{Changes, Misfits, Row};
use crate::iceberg::schema::{Schema, id};
use crate::settings::Format;
use crate::upsert::Effect;
use crate::upsert::keys::{Identity, Keyed};

/// A short value with a schema can expand to a long text, so a row group also ends at this size.
const DECODED_BYTES_MAX: usize = 64 << 20;
const NO_KEY: &str = "the record has no key, and an upsert table needs one";

/// Builds a row group.
pub struct Shredder<'a> {
    /// The value's fields.
    root: Members<'a>,
    /// The id and the column of each other leaf.
    others: Vec<(i32, usize)>,
    reads_json: bool,
    /// Whether values that are not JSON objects go to `_value`, and not to the error table.
    has_raw_value: bool,
    is_error_table: bool,
    is_upsert: bool,
    /// After puts are switched off, a producer can forge their headers.
    pub trusts_put_headers: bool,
    group: RowGroup,
    effects: Vec<(Keyed, Effect)>,
    reader: Reader,
    decoded_bytes: usize,
}

impl<'a> Shredder<'a> {
    /// The schema starts with the columns of the layout.
    pub fn new(schema: &Schema, layout: &'a Layout, format: Format, is_upsert: bool) -> Shredder<'a> {
        let leaves = leaves(&schema.fields);
        Shredder {
            root: Members::new(layout, Levels::default(), 0),
            others: leaves.iter().map(|leaf| leaf.id).zip(0..).filter(|(id, _)| *id <= id::RESERVED_MAX).collect(),
            reads_json: format != Format::Raw,
            has_raw_value: schema.has_raw_value() && format != Format::Json,
            is_error_table: schema.has(id::ERROR),
            is_upsert,
            trusts_put_headers: false,
            group: RowGroup::new(&leaves),
            effects: Vec::new(),
            reader: Reader::default(),
            decoded_bytes: 0,
        }
    }

    /// Adds rows until the row group is full, or a row changes the profile. Returns the number of handled rows.
    pub(super) fn add(&mut self, rows: &mut [Row], profile: &mut Profile, changes: &mut Changes) -> usize {
        for (index, row) in rows.iter_mut().enumerate() {
            if row.error.is_none() || self.is_error_table {
                self.add_row(row, profile, changes);
            }
            // The earlier row of the key is outdated, so it must not pass for the current state.
            if self.is_upsert
                && row.error.is_some()
                && let Ok(Some(key)) = self.key(row, profile)
            {
                for node in self.root.nodes.iter() {
                    node.add_null(0, &mut self.group.columns);
                }
                self.add_others(row, Effect::Delete, Some(key), None, None, None);
            }
            if !changes.0.is_empty() || self.group.cells() >= CELLS_MAX || self.decoded_bytes >= DECODED_BYTES_MAX {
                return index + 1;
            }
        }
        rows.len()
    }

    pub fn finish(self, schema: &Schema) -> (RowGroup, Vec<(Keyed, Effect)>, Misfits) {
        let mut misfits = Misfits::new();
        for (node, field) in self.root.nodes.iter().zip(&schema.fields) {
            node.collect_misfits(field.id, "", &mut misfits);
        }
        (self.group, self.effects, misfits)
    }

    fn key(&mut self, row: &Row, profile: &mut Profile) -> Result<Option<(Bytes, Identity)>, Rejection> {
        // The error table also decodes keys, so that an erasure finds its rows by the same text.
        let decoded = row.decoded_key(&mut self.reader);
        let decoded = if self.is_error_table { decoded.unwrap_or(None) } else { decoded? };
        self.decoded_bytes += decoded.as_ref().map_or(0, String::len);

        let Some(key) = &row.record.key else { return Ok(None) };
        let shown = match self.reader.key_text(key, decoded, profile) {
            Some(Cow::Owned(shown)) => Bytes::from(shown),
            Some(Cow::Borrowed(_)) => text(key),
            None => return Ok(None),
        };
        if !self.is_upsert {
            return Ok(Some((shown, Identity::default())));
        }

        row.add_key_schema(&mut profile.key_versions);
        let identity = Identity::of(&shown, &profile.key_versions, &mut self.reader)?;
        Ok(Some((shown, identity)))
    }

    fn add_row(&mut self, row: &mut Row, profile: &mut Profile, changes: &mut Changes) {
        let key = match self.key(row, profile) {
            Ok(key) => key,
            Err(why) => {
                row.error = Some(why);
                return;
            }
        };

        let record = row.id();
        let value = row.value();
        let follows_debezium = self.is_upsert && !profile.keeps_envelopes;
        // Without schemas, Connect writes a flattened delete event in this way.
        let is_null = follows_debezium && value.is_some_and(|value| &value[..] == b"null");
        let parsed = if self.reads_json && !is_null { row.parse(&mut self.reader, profile, changes) } else { None };
        let effect = match &parsed {
            Some(Ok(parsed)) if follows_debezium && parsed.is_flat_delete() => Effect::Delete,
            Some(Ok(parsed)) => parsed.effect,
            _ if is_null => Effect::Delete,
            _ if value.is_none() => Effect::Delete,
            _ => Effect::Put,
        };

        // After a change of the profile, the caller converts the rows again with the new columns.
        if !changes.0.is_empty() {
            return;
        }
        if self.is_upsert && key.is_none() && effect != Effect::Truncate {
            row.error = Some(NO_KEY.into());
            return;
        }

        let (rest, raw_value, label) = match parsed {
            Some(Ok(parsed)) => {
                let has_own_text = parsed.is_unwrapped || parsed.is_converted;
                if has_own_text {
                    self.decoded_bytes += parsed.document.source(0).len();
                }
                let input = Input { document: parsed.document, bytes: if has_own_text { None } else { value }, record };
                let left_over = self.root.add(&input, 0, 0, &mut self.group.columns);
                (input.document.excerpt(&left_over), None, parsed.label)
            }
            Some(Err(why)) if !self.has_raw_value || row.has_schema(Part::Value) => {
                row.error = Some(why);
                return;
            }
            _ => {
                for node in self.root.nodes.iter() {
                    node.add_null(0, &mut self.group.columns);
                }
                (None, row.value(), None)
            }
        };
        self.add_others(row, effect, key, rest, raw_value, label.as_deref());
    }

    fn add_others(
        &mut self,
        row: &Row,
        effect: Effect,
        key: Option<(Bytes, Identity)>,
        mut rest: Option<String>,
        raw_value: Option<&Bytes>,
        label: Option<&Label>,
    ) {
        let (mut key, identity) = key.unzip();
        let record = &row.record;
        let has_time = record.timestamp != -1 && MILLIS.contains(&record.timestamp);
        if self.is_upsert {
            let id = (record.offset, row.partition, has_time.then_some(record.timestamp));
            self.effects.push((Keyed::new(identity.unwrap_or_default(), id), effect));
        }

        self.group.rows += 1;
        for &(id, first) in &self.others {
            let columns = &mut self.group.columns[first..];
            match id {
                id::PARTITION => columns[0].push(Cell::Integer(row.partition.into()), None, 1, 0),
                id::OFFSET => columns[0].push(Cell::Integer(record.offset.into()), None, 1, 0),
                id::TIMESTAMP if has_time => {
                    columns[0].push(Cell::Integer((record.timestamp * 1000).into()), None, 1, 0)
                }
                id::KEY => columns[0].push_bytes(key.take(), 1, 0),
                id::KEY_BYTES if row.has_schema(Part::Key) => columns[0].push_bytes(record.key.clone(), 1, 0),
                id::REST => columns[0].push_bytes(rest.take().map(Bytes::from), 1, 0),
                id::VALUE | id::TEXT_VALUE => columns[0].push_bytes(raw_value.cloned(), 1, 0),
                id::ERROR => columns[0].push_bytes(row.error.as_ref().map(|why| why.to_string().into()), 1, 0),
                id::SCHEMA_ID | id::SCHEMA_NAME | id::SCHEMA_GUID => match label.and_then(|it| label_cell(id, it)) {
                    Some(cell) => columns[0].push(cell, None, 1, 0),
                    None => columns[0].push_levels(0, 0),
                },
                id::PUT..=id::RESERVED_MAX => match put_cell(id, &record.headers).filter(|_| self.trusts_put_headers) {
                    Some(cell) => columns[0].push(cell, None, 1, 0),
                    None => columns[0].push_levels(0, 0),
                },
                id::HEADER_KEY => add_headers(&record.headers, columns),
                id::HEADER_VALUE => {}
                _ => columns[0].push_levels(0, 0),
            }
        }
    }
}

fn label_cell(column_id: i32, label: &Label) -> Option<Cell<'_>> {
    let number = || label.id.parse::<i32>().ok();
    match column_id {
        id::SCHEMA_ID => Some(Cell::Integer(number()?.into())),
        id::SCHEMA_GUID => number().is_none().then(|| Cell::Text(label.id.as_str().into())),
        _ => (!label.name.is_empty()).then(|| Cell::Text(label.name.as_str().into())),
    }
}

fn put_cell(column_id: i32, headers: &[Header]) -> Option<Cell<'_>> {
    let column = PUT_COLUMNS.get(usize::try_from(column_id - id::PUT).ok()?)?;
    let header = headers.iter().find(|header| header.key == column.header)?;
    let text = str::from_utf8(header.value.as_deref()?).ok()?;
    if column.kind == Primitive::String { Some(Cell::Text(text.into())) } else { text.parse().ok().map(Cell::Integer) }
}

/// `columns` starts with the headers' keys and values.
fn add_headers(headers: &[Header], columns: &mut [Column]) {
    let list = Levels::default().field();
    if headers.is_empty() {
        for column in columns[..2].iter_mut() {
            column.push_levels(list.definition, 0);
        }
    }
    for (index, header) in headers.iter().enumerate() {
        let definition = list.element().field().definition;
        let repetition = i16::from(index > 0);
        columns[0].push_bytes(Some(text(&header.key)), definition, repetition);
        columns[1].push_bytes(header.value.as_ref().map(text), definition, repetition);
    }
}

fn text(bytes: &Bytes) -> Bytes {
    match columns::key::as_text(bytes) {
        Cow::Borrowed(_) => bytes.clone(),
        Cow::Owned(escaped) => escaped.into(),
    }
}

/// Returns the bytes that [`text`] escapes to this text, if there are any.
pub fn unescape(escaped: &str) -> Option<Bytes> {
    columns::key::unescape(escaped).map(Bytes::from).filter(|bytes| text(bytes) == escaped)
}
