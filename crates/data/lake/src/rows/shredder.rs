//! Distributes the fields of records to the columns of a schema.

use std::collections::HashMap;
use std::fmt::Write;
use std::ops::Range;

use bytes::Bytes;
use chrono::{DateTime, NaiveDate, NaiveDateTime};
use protocol::records::Header;

use super::column::{CELLS_MAX, Column, Levels, RowGroup, Value, leaves};
use super::json::{Document, Kind, Token};
use super::{Misfits, Row};
use crate::iceberg::schema::{Field, Nested, Primitive, Schema, Type, id};
use crate::settings::Format;

/// The lists of one record may fill this many cells. A list of empty objects needs far more memory in columns than as text.
const LIST_CELLS_MAX: usize = 4 << 20;
/// A double represents all integers up to this magnitude.
const EXACT_INTEGER_MAX: u64 = 1 << 53;
/// The years 1 to 9999 in milliseconds since 1970. Several engines cannot read other timestamps.
const MILLIS: Range<i64> = -62_135_596_800_000..253_402_300_800_000;

/// The handling of a field without a column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unknown {
    /// Stop, so that the caller can add a column.
    Stop,
    /// Keep the field in `_rest`.
    Keep,
}

/// Builds a row group.
pub struct Shredder {
    /// The value's fields.
    root: Members,
    /// The id and the first column of each other field.
    others: Vec<(i32, usize)>,
    reads_json: bool,
    /// Whether values that are not JSON objects go to `_value`, and not to the error table.
    has_raw_value: bool,
    is_error_table: bool,
    output: Output,
    tokens: Vec<Token>,
}

struct Output {
    group: RowGroup,
    /// The number of objects so far, which identifies the current object.
    objects: u64,
    /// The cells that the lists of the current row have filled.
    list_cells: usize,
    has_unknown_field: bool,
}

impl Shredder {
    pub fn new(schema: &Schema, format: Format) -> Shredder {
        let (from_value, others) = schema.fields.split_at(schema.fields.partition_point(Field::is_from_value));
        let mut next = 0;
        let root = Members::new(from_value, Levels::default(), &mut next);
        let place = |field: &Field| (field.id, Node::new(&field.kind, Levels::default(), &mut next).columns.start);
        let group = RowGroup::new(&leaves(schema));
        Shredder {
            root,
            others: others.iter().map(place).collect(),
            reads_json: format != Format::Raw,
            has_raw_value: schema.has(id::VALUE) && format != Format::Json,
            is_error_table: schema.has(id::ERROR),
            output: Output { group, objects: 0, list_cells: 0, has_unknown_field: false },
            tokens: Vec::new(),
        }
    }

    /// Adds rows until the row group is full. Returns the number of handled rows.
    pub fn add(&mut self, rows: &mut [Row], unknown: Unknown) -> usize {
        let mut cells = 0;
        for (index, row) in rows.iter_mut().enumerate() {
            self.add_row(row);
            self.output.has_unknown_field &= unknown == Unknown::Stop;
            if self.has_stopped() {
                return index;
            }
            cells += self.output.group.columns.len() + self.output.list_cells;
            if cells >= CELLS_MAX {
                return index + 1;
            }
        }
        rows.len()
    }

    /// Whether [`Shredder::add`] stopped at a field without a column.
    pub fn has_stopped(&self) -> bool {
        self.output.has_unknown_field
    }

    pub fn misfits(&self) -> Misfits {
        let mut misfits = Misfits::new();
        self.root.collect_misfits("", &mut misfits);
        misfits
    }

    pub fn finish(self) -> RowGroup {
        self.output.group
    }

    fn add_row(&mut self, row: &mut Row) {
        if row.error.is_some() && !self.is_error_table {
            return;
        }
        self.output.list_cells = 2 * row.record.headers.len();
        let value = row.record.value.as_ref().filter(|_| self.reads_json);
        let (rest, raw_value) = match value.map(|bytes| (bytes, Document::parse(bytes, &mut self.tokens))) {
            Some((bytes, Ok(document))) => (self.root.add_root(&Input { document, bytes }, &mut self.output), None),
            Some((_, Err(why))) if !self.has_raw_value => return row.error = Some(why),
            _ => {
                self.root.nodes.iter().for_each(|node| node.add_null(0, &mut self.output));
                (None, row.value())
            }
        };
        self.add_others(row, rest, raw_value);
        self.output.group.rows += 1;
    }

    fn add_others(&mut self, row: &Row, mut rest: Option<String>, raw_value: Option<&Bytes>) {
        let record = &row.record;
        for &(id, first) in &self.others {
            let columns = &mut self.output.group.columns[first..];
            let value = match id {
                id::PARTITION => Some(Value::Int(row.partition)),
                id::OFFSET => Some(Value::Long(record.offset)),
                id::TIMESTAMP if record.timestamp != -1 => micros(record.timestamp).map(Value::Long),
                id::KEY => record.key.as_ref().map(text),
                id::REST => rest.take().map(|rest| Value::Bytes(rest.into())),
                id::VALUE => raw_value.cloned().map(Value::Bytes),
                id::ERROR => row.error.map(|why| Value::Bytes(why.into())),
                id::HEADERS => {
                    add_headers(&record.headers, columns);
                    continue;
                }
                _ => None,
            };
            push(&mut columns[0], value, 1, 0);
        }
    }
}

/// Adds a value with this definition level, or a null.
fn push(column: &mut Column, value: Option<Value>, definition: i16, repetition: i16) {
    match value {
        Some(value) => column.push(value, definition, repetition),
        None => column.push_levels(definition - 1, repetition),
    }
}

/// `columns` starts with the headers' keys and values.
fn add_headers(headers: &[Header], columns: &mut [Column]) {
    let list = Levels::default().field();
    if headers.is_empty() {
        columns[..2].iter_mut().for_each(|column| column.push_levels(list.definition, 0));
    }
    for (index, header) in headers.iter().enumerate() {
        let (definition, repetition) = (list.element().field().definition, i16::from(index > 0));
        push(&mut columns[0], Some(text(&header.key)), definition, repetition);
        push(&mut columns[1], header.value.as_ref().map(text), definition, repetition);
    }
}

/// Returns UTF-8 unchanged. In other bytes, it writes backslashes and all bytes except printable ASCII as `\xNN`, as DuckDB does.
fn text(bytes: &Bytes) -> Value {
    if std::str::from_utf8(bytes).is_ok() {
        return Value::Bytes(bytes.clone());
    }
    let mut escaped = String::new();
    for &byte in bytes {
        match byte {
            b' '..=b'~' if byte != b'\\' => escaped.push(byte.into()),
            _ => write!(escaped, "\\x{byte:02X}").expect("writing to a string cannot fail"),
        }
    }
    Value::Bytes(escaped.into())
}

fn micros(millis: i64) -> Option<i64> {
    MILLIS.contains(&millis).then(|| millis * 1000)
}

/// The value of a record.
struct Input<'a> {
    document: Document<'a>,
    bytes: &'a Bytes,
}

impl Input<'_> {
    /// Converts a JSON value without loss. `None` if the type cannot hold it.
    fn value(&self, index: usize, kind: Primitive) -> Option<Value> {
        let token = self.document.token(index);
        let integer = || self.document.source(index).parse::<i64>().ok();
        let string = || self.document.string(index);
        match (kind, token.kind) {
            (Primitive::String, Kind::Text) => Some(Value::Bytes(self.bytes.slice(token.start + 1..token.end - 1))),
            (Primitive::String, _) => Some(Value::Bytes(string()?.into_owned().into())),
            (Primitive::Long, Kind::Integer) => integer().map(Value::Long),
            (Primitive::Long, Kind::Decimal) => {
                let (whole, fraction) = self.document.source(index).split_once('.')?;
                whole.parse().ok().filter(|_| fraction.bytes().all(|digit| digit == b'0')).map(Value::Long)
            }
            (Primitive::Double, Kind::Integer) => integer()
                .filter(|value| value.unsigned_abs() <= EXACT_INTEGER_MAX)
                .map(|value| Value::Double(value as f64)),
            (Primitive::Double, Kind::Decimal) => {
                self.document.source(index).parse().ok().filter(|value: &f64| value.is_finite()).map(Value::Double)
            }
            (Primitive::Boolean, Kind::True | Kind::False) => Some(Value::Boolean(token.kind == Kind::True)),
            (Primitive::Timestamp | Primitive::Timestamptz, Kind::Integer) => micros(integer()?).map(Value::Long),
            (Primitive::Timestamptz, _) => instant(time_with_zone(&string()?)?),
            (Primitive::Timestamp, _) => instant(time_without_zone(&string()?)?),
            (Primitive::Date, _) => {
                let millis = string()?.parse::<NaiveDate>().ok()?.and_hms_opt(0, 0, 0)?.and_utc().timestamp_millis();
                micros(millis).and(i32::try_from(millis / 86_400_000).ok()).map(Value::Int)
            }
            _ => None,
        }
    }
}

/// Parses RFC 3339 to UTC. The seconds are optional, and the zone can also be `+0900` or `+09`.
fn time_with_zone(text: &str) -> Option<NaiveDateTime> {
    let parse = |format| DateTime::parse_from_str(&text.replacen(' ', "T", 1), format);
    let time = DateTime::parse_from_rfc3339(text).or_else(|_| parse("%FT%T%.f%#z")).or_else(|_| parse("%FT%R%#z"));
    Some(time.ok()?.naive_utc())
}

/// Parses a date with an optional time, whose seconds are also optional.
fn time_without_zone(text: &str) -> Option<NaiveDateTime> {
    let text = text.replacen(' ', "T", 1);
    let time = text.parse().or_else(|_| NaiveDateTime::parse_from_str(&text, "%FT%R"));
    time.or_else(|_| text.parse::<NaiveDate>().map(NaiveDateTime::from)).ok()
}

fn instant(time: NaiveDateTime) -> Option<Value> {
    let time = time.and_utc();
    MILLIS.contains(&time.timestamp_millis()).then(|| Value::Long(time.timestamp_micros()))
}

/// A field of the value, with its place in the row group.
struct Node {
    shape: Shape,
    levels: Levels,
    columns: Range<usize>,
    /// The last object that had this field.
    object: u64,
    /// The number of values that this field could not hold.
    misfits: u64,
}

enum Shape {
    Primitive(Primitive),
    Struct(Members),
    List(Box<Node>),
}

impl Node {
    /// `next` is the index of the next column.
    fn new(kind: &Type, levels: Levels, next: &mut usize) -> Node {
        let first = *next;
        let shape = match kind {
            Type::Primitive(kind) => {
                *next += 1;
                Shape::Primitive(*kind)
            }
            Type::Nested(Nested::Struct { fields }) => Shape::Struct(Members::new(fields, levels, next)),
            Type::Nested(Nested::List { element, .. }) => {
                Shape::List(Box::new(Node::new(element, levels.element(), next)))
            }
        };
        Node { shape, levels, columns: first..*next, object: 0, misfits: 0 }
    }

    fn collect_misfits(&self, path: String, found: &mut Misfits) {
        match &self.shape {
            Shape::Primitive(_) => {}
            Shape::Struct(members) => members.collect_misfits(&format!("{path}."), found),
            Shape::List(element) => element.collect_misfits(format!("{path}.element"), found),
        }
        if self.misfits > 0 {
            found.insert(path, self.misfits);
        }
    }

    fn add_levels(&self, definition: i16, repetition: i16, output: &mut Output) {
        for column in &mut output.group.columns[self.columns.clone()] {
            column.push_levels(definition, repetition);
        }
    }

    fn add_null(&self, repetition: i16, output: &mut Output) {
        self.add_levels(self.levels.definition - 1, repetition, output);
    }

    /// Adds a JSON value, with nulls for the parts that do not fit. Returns whether all parts fit.
    fn add(&mut self, input: &Input, index: usize, repetition: i16, output: &mut Output) -> bool {
        let kind = input.document.token(index).kind;
        match (&mut self.shape, kind) {
            (_, Kind::Null) => {}
            (Shape::Primitive(primitive), _) => {
                if let Some(value) = input.value(index, *primitive) {
                    output.group.columns[self.columns.start].push(value, self.levels.definition, repetition);
                    return true;
                }
            }
            (Shape::Struct(members), Kind::Object) => {
                let mut fits = true;
                members.add(input, index, repetition, output, |_| fits = false);
                return fits;
            }
            (Shape::List(_), Kind::Array) if input.document.elements(index).next().is_none() => {
                self.add_levels(self.levels.definition, repetition, output);
                return true;
            }
            (Shape::List(element), Kind::Array) => {
                let cells = output.list_cells + input.document.elements(index).count() * self.columns.len();
                if cells <= LIST_CELLS_MAX {
                    output.list_cells = cells;
                    return element.add_elements(input, index, repetition, output);
                }
            }
            _ => {}
        }
        self.add_null(repetition, output);
        self.misfits += u64::from(kind != Kind::Null);
        kind == Kind::Null
    }

    fn add_elements(&mut self, input: &Input, array: usize, mut repetition: i16, output: &mut Output) -> bool {
        let mut fits = true;
        for index in input.document.elements(array) {
            fits &= self.add(input, index, repetition, output);
            repetition = self.levels.repetition;
        }
        fits
    }
}

/// The fields of a struct.
struct Members {
    nodes: Vec<Node>,
    names: Vec<String>,
    by_name: HashMap<String, usize>,
}

impl Members {
    fn new(fields: &[Field], parent: Levels, next: &mut usize) -> Members {
        let names: Vec<String> = fields.iter().map(|field| field.name.clone()).collect();
        Members {
            nodes: fields.iter().map(|field| Node::new(&field.kind, parent.field(), next)).collect(),
            by_name: names.iter().cloned().zip(0..).collect(),
            names,
        }
    }

    fn collect_misfits(&self, prefix: &str, found: &mut Misfits) {
        for (node, name) in self.nodes.iter().zip(&self.names) {
            node.collect_misfits(format!("{prefix}{name}"), found);
        }
    }

    /// Producers usually repeat the order of their fields, so `expected` saves most lookups.
    fn find(&self, name: &str, expected: usize) -> Option<usize> {
        match self.names.get(expected) {
            Some(known) if known == name => Some(expected),
            _ => self.by_name.get(name).copied(),
        }
    }

    /// Adds the value of a record. Returns `_rest`: an object with the members that do not fit completely.
    fn add_root(&mut self, input: &Input, output: &mut Output) -> Option<String> {
        let mut rest = String::new();
        self.add(input, 0, 0, output, |index| {
            let separator = if rest.is_empty() { "{" } else { "," };
            rest.extend([separator, input.document.source(index - 1), ":", input.document.source(index)]);
        });
        (!rest.is_empty()).then(|| rest + "}")
    }

    /// Adds an object. Calls `misfit` with the index of each member that does not fit completely.
    fn add(
        &mut self,
        input: &Input,
        object: usize,
        repetition: i16,
        output: &mut Output,
        mut misfit: impl FnMut(usize),
    ) {
        output.objects += 1;
        let (current, mut expected, mut found) = (output.objects, 0, 0);
        for index in input.document.members(object) {
            let fits = match input.document.string(index - 1).and_then(|name| self.find(&name, expected)) {
                // The object repeats a name.
                Some(position) if self.nodes[position].object == current => false,
                Some(position) => {
                    (expected, found) = (position + 1, found + 1);
                    self.nodes[position].object = current;
                    self.nodes[position].add(input, index, repetition, output)
                }
                None => {
                    let token = input.document.token(index);
                    let is_empty =
                        matches!(token.kind, Kind::Null | Kind::Array | Kind::Object) && token.next == index + 1;
                    output.has_unknown_field |= !is_empty;
                    token.kind == Kind::Null
                }
            };
            if !fits {
                misfit(index);
            }
        }
        if found < self.nodes.len() {
            self.nodes.iter().filter(|node| node.object != current).for_each(|node| node.add_null(repetition, output));
        }
    }
}
