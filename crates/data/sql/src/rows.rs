//! Turns records into lines of JSON, and collects the columns that these lines need (pure).
//!
//! A line has the record's own parts, a tab, and the unchanged fields of its value. The types are known only after the
//! last record. If [`Rows::finish`] then finds that DuckDB would misread the lines, the caller passes them through
//! [`Rows::convert`].

use std::collections::BTreeMap;
use std::io::{self, BufRead, Write};
use std::sync::Arc;

use columns::json::{Document, quote};
use columns::key::as_text;
use columns::outline::Label;
use columns::{
    Change, Declaration, Layout, Payload, Profile, Reader, SCHEMA_GUID, SCHEMA_ID, SCHEMA_NAME, TypedSchema, property,
};
use config::Overrides;
use config::keys::topic::{YEOUL_PUT_ENABLE, YEOUL_TABLE_COLUMNS, YEOUL_TABLE_ENVELOPE, YEOUL_TABLE_MODE};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use super::catalog::LakeTable;
use super::fields::{Writer, is_plain};
use super::names::Scope;
use super::projection::{Parts, Projection};

const HISTORY: &str =
    "its rows are records, so a key can appear several times. lake.topics.TOPIC has the newest row of each key";

/// DuckDB counts microseconds in 64 bits. A later timestamp becomes NULL.
const TIMESTAMP_MS_MAX: i64 = 9_000_000_000_000_000;

/// The part of a line with the values of all its headers, if one is not UTF-8. No field can have this name.
pub(crate) const HEADERS_BASE64: &str = "_headers.base64";

/// The content of a column of bytes, from the narrowest to the widest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Content {
    #[default]
    Null,
    /// All values are UTF-8.
    Text,
    /// Some values are not UTF-8. The lines contain those in the field `NAME:base64`.
    Binary,
}

/// The form of `_offset` in a view.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Offsets {
    #[default]
    Shown,
    /// See [`Scope::CurrentWithoutOffsets`].
    Hidden,
    /// In a struct, which neither an erasure nor a comparison with an offset accepts.
    /// Without any such column, a subquery would take that of the outer table.
    Wrapped,
}

pub(crate) const OTHER_VALUES: &str =
    "some values are not valid JSON objects, so their columns are null. `_value` has them";

/// A key and a value.
pub type Header<'a> = (&'a [u8], Option<&'a [u8]>);

/// A record of a topic.
#[derive(Clone, Copy)]
pub struct Record<'a, H> {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Its timestamp in milliseconds since 1970, or -1.
    pub timestamp: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: Option<&'a [u8]>,
    /// An iterator over each [`Header`].
    pub headers: H,
}

/// A decoded value.
pub struct Object {
    json: String,
    label: Option<Arc<Label>>,
}

/// How the lines have changed the profile.
#[derive(Clone, Default)]
struct Changes {
    count: usize,
    /// The top-level fields that the current record has widened.
    widened: Vec<String>,
}

impl Changes {
    fn note(&mut self, field: &str, change: Change) {
        self.count += 1;
        self.widened.extend((change == Change::Widened).then(|| field.to_owned()));
    }
}

/// A description of all lines of a topic.
#[derive(Clone, Default)]
pub struct Rows {
    pub(crate) profile: Profile,
    /// The text of `declarations`.
    pub(crate) declared: String,
    pub(crate) declarations: Vec<Declaration>,
    reader: Reader,
    /// With one, the lines omit what its query cannot use. The columns still describe the whole records.
    pub projection: Option<Projection>,
    /// The columns of the values, after [`Rows::finish`].
    pub layout: Layout,
    /// The number of values that did not fit a declared type, by the path of their column.
    pub misfits: BTreeMap<String, u64>,
    /// Whether a key is not UTF-8, so that the view needs `_key_bytes`.
    pub(crate) has_escaped_keys: bool,
    /// Whether a line has [`HEADERS_BASE64`], so that the view needs `_header_bytes`.
    pub(crate) has_escaped_headers: bool,
    /// The values that are not JSON objects.
    pub(crate) other_values: Content,
    /// Whether the columns lack a value.
    pub(crate) has_rest: bool,
    /// For `key` and `value`: how many have a schema id but stay bytes, and the first reason.
    undecoded: BTreeMap<String, (u64, String)>,
    /// Whether the topic has an upsert table.
    is_upsert: bool,
    pub(crate) offsets: Offsets,
    /// The number of lines.
    pub count: usize,
    /// Whether the columns also describe the lines of an earlier reader.
    pub(crate) has_earlier_lines: bool,
    pub(crate) line_bytes_max: usize,
    changes: Changes,
    /// By top-level field, the partition and the offset of the last record that has needed a wider type.
    pub widenings: BTreeMap<String, (i32, i64)>,
}

impl Rows {
    /// Starts with the settings of a topic, and with the profile of its table, so that both have the same columns.
    pub fn new(settings: &Overrides, table: Option<&LakeTable>, scope: Scope) -> Rows {
        let table = table.filter(|table| table.property(property::EARLIER_TOPIC).is_none());
        let own = settings.get(YEOUL_TABLE_COLUMNS.name).map(String::as_str).filter(|text| !text.is_empty());
        let declared = own.or_else(|| table?.property(property::DECLARATIONS)).unwrap_or_default();
        let mut empty = Profile::default();
        empty.keeps_envelopes = settings.get(YEOUL_TABLE_ENVELOPE.name).is_some_and(|value| value.trim() == "none");

        // The topic has whole change events, also if its table has only their `after`.
        let mut profile = match table.and_then(LakeTable::profile).filter(|it| it.has_fields() && !it.stores_after) {
            Some(stored) if scope == Scope::Records => stored,
            // The table's types also cover replaced values, which must not break a query of the current values.
            Some(stored) => {
                empty.keeps_envelopes = stored.keeps_envelopes;
                empty
            }
            None => empty,
        };
        profile.has_puts = settings.get(YEOUL_PUT_ENABLE.name).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
        let declarations = Declaration::parse_list(declared).unwrap_or_default();
        profile.admit(&declarations);

        let mode = settings.get(YEOUL_TABLE_MODE.name).map(|it| it.trim()).or_else(|| table?.property(property::MODE));
        let is_upsert = mode == Some("upsert") && scope == Scope::Records;
        let offsets = if scope == Scope::CurrentWithoutOffsets { Offsets::Hidden } else { Offsets::Shown };
        Rows { profile, declared: declared.to_owned(), declarations, is_upsert, offsets, ..Rows::default() }
    }

    /// Prepares the view for queries that no one checks with [`borrows_offset`](crate::query::borrows_offset).
    pub fn wrap_hidden_offsets(&mut self) {
        if self.offsets == Offsets::Hidden {
            self.offsets = Offsets::Wrapped;
        }
    }

    /// Determines the columns after the last record. Returns whether all lines must pass through [`Rows::convert`].
    pub fn finish(&mut self) -> bool {
        self.layout = Layout::of(&self.profile, &self.declarations);
        !self.declarations.is_empty()
            || self.layout.omits_fields
            || self.profile.is_irregular()
            || !self.profile.writers.resolution().is_empty()
            || !is_plain(&self.layout)
    }

    /// Converts about 1 MiB of lines to the final types. Returns the number of written bytes, which is 0 at the end.
    ///
    /// # Errors
    /// Reading or writing fails, or the lines are not from [`Rows::write`].
    pub fn convert(&mut self, lines: &mut impl BufRead, converted: &mut impl Write) -> io::Result<usize> {
        let mut line = String::new();
        let mut out = String::new();
        let mut tokens = Vec::new();
        let resolution = Arc::clone(self.profile.writers.resolution());
        let mut completed = Payload::default();
        let has_fills = !resolution.is_empty();
        while out.len() < 1 << 20 && lines.read_line(&mut line)? > 0 {
            let start = out.len();
            let (parts, fields) = line.split_once("\t,").unwrap_or((line.trim_end_matches("}\n"), "}"));
            out.push_str(parts);
            let object = ["{", fields].concat();
            let mut document = Document::parse(object.as_bytes(), &mut tokens).map_err(io::Error::other)?;

            // The line can be older than the reader's first record of another version.
            if has_fills && let Some(completion) = read_label(parts).and_then(|it| resolution.completion(&it, false)) {
                document = completion.apply(&document, &mut completed).map_err(io::Error::other)?;
            }
            self.convert_fields(document, &mut out);
            self.line_bytes_max = self.line_bytes_max.max(out.len() - start);
            line.clear();
        }
        converted.write_all(out.as_bytes())?;
        Ok(out.len())
    }

    fn convert_fields(&mut self, document: Document, out: &mut String) {
        let rest = Writer { document, out, misfits: &mut self.misfits, path: Vec::new() }.members(&self.layout, 0);
        if let Some(rest) = document.excerpt(&rest) {
            self.has_rest = true;
            out.push_str(",\"_rest\":");
            quote(&rest, out);
        }
        out.push_str("}\n");
    }

    /// Returns a number that grows with each line that can change the columns, apart from `_rest`.
    pub fn growth(&self) -> usize {
        let flags = usize::from(self.has_escaped_keys) + usize::from(self.has_escaped_headers);
        self.changes.count + self.other_values as usize + flags
    }

    /// Whether the columns are null in some rows, because their values are not JSON objects.
    /// In a topic with puts, numbers beside JSON are normal.
    pub fn has_raw_rows(&self) -> bool {
        !self.profile.has_puts && self.other_values != Content::Null && !self.layout.columns().is_empty()
    }

    /// Returns a sentence for each reason why the columns lack values.
    pub fn notices(&self) -> Vec<String> {
        let mut notices = Vec::new();
        if self.is_upsert {
            notices.push(HISTORY.to_owned());
        }
        for (part, (count, why)) in &self.undecoded {
            notices.push(format!("{count} of the {part}s cannot be decoded, so `_{part}` has their bytes. {why}"));
        }
        notices.extend(self.misfits.iter().map(misfit_notice));
        notices.extend(self.layout.warnings());
        if self.has_raw_rows() {
            notices.push(OTHER_VALUES.to_owned());
        }
        notices
    }

    /// Appends the line of a record.
    pub fn write<'a>(
        &mut self,
        record: Record<'a, impl Iterator<Item = Header<'a>>>,
        lines: &mut Vec<u8>,
    ) -> io::Result<()> {
        self.write_decoded(record, None, None, lines)
    }

    /// Returns the text of a key with a schema. Fails if the bytes after the id do not match the schema.
    pub fn typed_key(&mut self, schema: &dyn TypedSchema, bytes: &[u8]) -> Result<String, String> {
        self.reader.typed_key(schema, bytes)
    }

    /// Adds the columns of a value with a schema, and returns its JSON object. Fails as [`Rows::typed_key`] does.
    pub fn typed_value(&mut self, schema: &dyn TypedSchema, bytes: &[u8]) -> Result<Object, String> {
        let note = &mut |field: &str, change| self.changes.note(field, change);
        let parsed = self.reader.typed_value(schema, bytes, &mut self.profile, note)?;
        Ok(Object { json: parsed.document.source(0).to_owned(), label: parsed.label })
    }

    /// Counts a `key` or a `value` that has a schema id but stays bytes, for [`Rows::notices`].
    pub fn count_undecoded(&mut self, part: impl ToString, partition: i32, offset: i64, why: &str) {
        let first = || (0, format!("At offset {offset} of partition {partition}, {why}"));
        self.undecoded.entry(part.to_string()).or_insert_with(first).0 += 1;
    }

    /// Returns where the first value with a schema id has stayed bytes, and why.
    pub fn first_undecoded_value(&self) -> Option<&str> {
        self.undecoded.get("value").map(|(_, why)| why.as_str())
    }

    /// Like [`Rows::write`], with the results of [`Rows::typed_key`] and [`Rows::typed_value`] instead of the bytes.
    pub fn write_decoded<'a>(
        &mut self,
        record: Record<'a, impl Iterator<Item = Header<'a>>>,
        key: Option<String>,
        object: Option<Object>,
        lines: &mut Vec<u8>,
    ) -> io::Result<()> {
        let Record { partition, offset, timestamp, value, .. } = record;
        let headers = Vec::from_iter(record.headers);
        let record = Record { partition, offset, timestamp, key: record.key, value, headers: &headers[..] };
        self.write_line(&record, key, object, lines)
    }

    /// It is not generic, so it gets the optimization of this crate instead of the caller's.
    fn write_line(
        &mut self,
        record: &Record<&[Header]>,
        key: Option<String>,
        object: Option<Object>,
        lines: &mut Vec<u8>,
    ) -> io::Result<()> {
        if columns::is_reserved_record(record.key, record.value) {
            return Ok(());
        }

        let start = lines.len();
        write_number("{\"_partition\":", record.partition.into(), lines)?;
        let parts = self.projection.as_ref().map_or(Parts::ALL, |projection| projection.parts);
        if parts.offset {
            write_number(",\"_offset\":", record.offset, lines)?;
        }
        if parts.timestamp && (0..=TIMESTAMP_MS_MAX).contains(&record.timestamp) {
            write_number(",\"_timestamp\":", record.timestamp, lines)?;
        }

        if parts.key
            && let Some(key) = record.key.and_then(|bytes| self.reader.key_text(bytes, key, &self.profile))
        {
            let text = as_text(&key);
            write_text("_key", &text, lines)?;
            if text.as_bytes() != &*key {
                self.has_escaped_keys = true;
                write_bytes("_key", &key, lines)?;
            }
        }
        if parts.headers {
            write_headers(record.headers, lines)?;
            self.write_header_bytes(record.headers, lines)?;
        }
        if let Some(object) = object {
            if let Some(label) = &object.label {
                write_label(label, lines)?;
            }
            write_fields(&object.json, lines);
        } else if let Some(value) = record.value {
            self.write_value(value, lines)?;
        }

        lines.extend_from_slice(b"}\n");
        self.widenings.extend(self.changes.widened.drain(..).map(|field| (field, (record.partition, record.offset))));
        self.count += 1;
        self.line_bytes_max = self.line_bytes_max.max(lines.len() - start);
        Ok(())
    }

    /// In a topic with puts, only the broker's own header of an expiry is binary.
    fn write_header_bytes(&mut self, headers: &[Header], lines: &mut Vec<u8>) -> io::Result<()> {
        let values = headers.iter().map(|(_, value)| *value);
        if !self.profile.has_puts && values.clone().flatten().any(|value| str::from_utf8(value).is_err()) {
            self.has_escaped_headers = true;
            write!(lines, ",\"{HEADERS_BASE64}\":")?;
            serde_json::to_writer(lines, &Vec::from_iter(values.map(|value| value.map(|it| BASE64.encode(it)))))?;
        }
        Ok(())
    }

    fn write_value(&mut self, value: &[u8], lines: &mut Vec<u8>) -> io::Result<()> {
        let note = &mut |field: &str, change| self.changes.note(field, change);
        match (self.reader.value(value, &mut self.profile, note), &mut self.projection) {
            (Ok(parsed), Some(projection)) => write_needed_fields(&parsed.document, projection, lines),
            (Ok(parsed), None) => write_fields(parsed.document.source(0), lines),
            (Err(_), _) => self.other_values = self.other_values.max(write_bytes("_value", value, lines)?),
        }
        Ok(())
    }
}

pub(crate) fn misfit_notice((path, count): (&String, &u64)) -> String {
    format!(
        "the column `{path}` is null for {count} of its values, because they do not fit its type in yeoul.table.columns. `_rest` has them"
    )
}

fn write_headers(headers: &[Header], lines: &mut Vec<u8>) -> io::Result<()> {
    let start = lines.len();
    for (index, (key, value)) in headers.iter().enumerate() {
        lines.extend_from_slice(if index == 0 { b",\"_headers\":[{\"key\":" } else { b"},{\"key\":" });
        serde_json::to_writer(&mut *lines, &as_text(key))?;
        if let Some(value) = value {
            write_text("value", &as_text(value), lines)?;
        }
    }
    if lines.len() > start {
        lines.extend_from_slice(b"}]");
    }
    Ok(())
}

fn write_label(label: &Label, lines: &mut Vec<u8>) -> io::Result<()> {
    write_bytes(if label.id.parse::<i32>().is_ok() { SCHEMA_ID } else { SCHEMA_GUID }, label.id.as_bytes(), lines)?;
    if !label.name.is_empty() {
        write_bytes(SCHEMA_NAME, label.name.as_bytes(), lines)?;
    }
    Ok(())
}

/// `parts` is a line up to its tab.
fn read_label(parts: &str) -> Option<Label> {
    let object = [parts, "}"].concat();
    let mut tokens = Vec::new();
    let parts = Document::parse(object.as_bytes(), &mut tokens).ok()?;
    let text = |name| parts.member(0, name).map(|at| parts.text(at).into_owned());
    Some(Label { id: text(SCHEMA_ID).or_else(|| text(SCHEMA_GUID))?, name: text(SCHEMA_NAME).unwrap_or_default() })
}

fn write_fields(object: &str, lines: &mut Vec<u8>) {
    let fields = object[1..object.len() - 1].trim_ascii();
    if !fields.is_empty() {
        lines.extend_from_slice(b"\t,");
    }
    write_without_breaks(fields, lines);
}

/// Writes the fields of plain JSON that the query can name.
/// A value with a schema never comes here, because a later schema can rename its fields.
fn write_needed_fields(document: &Document, projection: &mut Projection, lines: &mut Vec<u8>) {
    let mut separator = &b"\t,"[..];
    for (position, index) in document.members(0).enumerate() {
        if projection.has_member(document, position, index) {
            lines.extend_from_slice(separator);
            lines.extend_from_slice(document.source(index - 1).as_bytes());
            lines.push(b':');
            write_without_breaks(document.source(index), lines);
            separator = b",";
        }
    }
}

/// In valid JSON, a line break can occur only between tokens.
fn write_without_breaks(json: &str, lines: &mut Vec<u8>) {
    if !json.as_bytes().contains(&b'\n') {
        return lines.extend_from_slice(json.as_bytes());
    }
    for part in json.split('\n') {
        lines.extend_from_slice(part.as_bytes());
    }
}

fn write_bytes(name: &str, bytes: &[u8], lines: &mut Vec<u8>) -> io::Result<Content> {
    let Ok(text) = str::from_utf8(bytes) else {
        write!(lines, ",\"{name}:base64\":\"{}\"", BASE64.encode(bytes))?;
        return Ok(Content::Binary);
    };
    write_text(name, text, lines)?;
    Ok(Content::Text)
}

/// It is several times faster than `write!`.
fn write_number(prefix: &str, number: i64, lines: &mut Vec<u8>) -> io::Result<()> {
    lines.extend_from_slice(prefix.as_bytes());
    Ok(serde_json::to_writer(lines, &number)?)
}

fn write_text(name: &str, text: &str, lines: &mut Vec<u8>) -> io::Result<()> {
    for part in [",\"", name, "\":"] {
        lines.extend_from_slice(part.as_bytes());
    }
    Ok(serde_json::to_writer(lines, text)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_becomes_one_line_on_both_paths() {
        for (value, fields) in [
            (&b" {\"a\":\n0.1234567890123456789}\n"[..], r#","a":{"text":"0.1234567890123456789"}"#),
            (b"{ }", ""),
            (br#"{"a":1,"_offset":null,"a":3,"b":[]}"#, r#","a":"3","_rest":"{\"b\":[]}""#),
            (br#"{"a":[1.5],"b":null}"#, "\t,\"a\":[1.5],\"b\":null"),
            (b"{}\n{}", r#","_value":"{}\n{}""#),
            (b"\xff", r#","_value:base64":"/w==""#),
        ] {
            let record = Record {
                partition: 1,
                offset: 2,
                timestamp: -1,
                key: None,
                value: Some(value),
                headers: std::iter::empty(),
            };
            let mut rows = Rows::default();
            let mut lines = Vec::new();
            for _ in 0..2 {
                rows.write(record.clone(), &mut lines).unwrap();
            }
            if rows.finish() {
                rows.convert(&mut &*std::mem::take(&mut lines), &mut lines).unwrap();
            }
            assert_eq!(
                String::from_utf8(lines).unwrap(),
                format!("{{\"_partition\":1,\"_offset\":2{fields}}}\n").repeat(2)
            );
        }
    }
}
