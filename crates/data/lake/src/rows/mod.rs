//! Turns Kafka records into Parquet files (pure).

pub mod admission;
mod column;
mod completing;
pub mod decoding;
pub mod erasure;
pub mod evolution;
pub mod file;
mod node;
pub mod partitioning;
pub mod positions;
mod rewrite;
mod shredder;
#[cfg(test)]
mod tests;
pub mod toast;

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use columns::json::Document;
use columns::{Change, Profile, Reader};
use formats::decoder::Part;
use protocol::records::Record;

use crate::iceberg::metadata::Maintenance;
use crate::iceberg::schema::{Field, Schema, id};
use crate::settings::{Format, Settings};
use crate::upsert::Effect;
use crate::upsert::keys::Keyed;
use column::RowGroup;
use decoding::Rejection;
use evolution::{Causes, Columns};
use shredder::Shredder;

/// A record on its way into a table.
pub struct Row {
    pub partition: i32,
    /// The leader epoch of the record's batch.
    pub epoch: i32,
    pub record: Record,
    /// Why the row belongs in the error table.
    pub error: Option<Rejection>,
    /// The schemas of the key and of the value.
    pub schemas: [Option<Arc<formats::Schema>>; 2],
}

impl Row {
    pub fn new(partition: i32, epoch: i32, record: Record) -> Row {
        Row { partition, epoch, record, error: None, schemas: [None, None] }
    }

    fn id(&self) -> RecordId {
        RecordId { partition: self.partition, offset: self.record.offset }
    }

    fn value(&self) -> Option<&Bytes> {
        self.record.value.as_ref()
    }
}

/// Names a record in the log.
#[derive(Clone, Copy)]
pub struct RecordId {
    partition: i32,
    offset: i64,
}

impl fmt::Display for RecordId {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "the record at offset {} of partition {}", self.offset, self.partition)
    }
}

/// The values that did not fit a declared type.
#[derive(Clone, Copy)]
pub struct Misfit {
    count: u64,
    first: RecordId,
}

/// By the field id of the top-level column, and the path below it, such as `.element.price`.
pub type Misfits = BTreeMap<(i32, String), Misfit>;

/// The result of [`convert`].
pub struct Converted {
    /// The table's schema with the new columns.
    pub schema: Schema,
    pub group: RowGroup,
    /// For each row of the group, if the table is an upsert table.
    pub effects: Vec<(Keyed, Effect)>,
    /// How many rows were handled, including the rejected rows.
    pub consumed: usize,
}

/// Converts the first rows to one row group, and sets [`Row::error`] of the rows that belong in the error table.
/// `has_errors` says whether that table exists.
pub fn convert(
    schema: &Schema,
    columns: &mut Columns,
    settings: &Settings,
    has_errors: bool,
    rows: &mut [Row],
) -> Converted {
    let format = columns.apply(settings);
    let mut schema = prepare(schema, columns, settings, format, has_errors, rows);

    // Most batches change no profile, and need a single pass. A profile cannot grow for ever with the same rows.
    loop {
        let layout = columns.layout();
        let mut changes = Changes::default();
        let mut shredder = Shredder::new(&schema, &layout, format, columns.is_upsert);
        shredder.trusts_put_headers = settings.has_puts;
        let earlier = Arc::clone(columns.profile.writers.resolution());
        let has_omitted = columns.profile.omits_fields;
        let consumed = shredder.add(rows, &mut columns.profile, &mut changes);

        if changes.0.is_empty() {
            let (group, effects, misfits) = shredder.finish(&schema);
            columns.count(misfits);
            columns.has_rows |= group.rows > 0;
            return Converted { schema, group, effects, consumed };
        }

        let causes = changes.complete(&rows[consumed..], &mut columns.profile);
        let resolution = columns.profile.writers.resolution();
        if !Arc::ptr_eq(resolution, &earlier) {
            columns.outdated = resolution.changed_fields(&earlier, columns.profile.stores_after);
            // The new schema can declare a field whose earlier values are in `_rest`.
            if has_omitted {
                columns.outdated.extend(causes.keys().cloned());
            }
        }

        columns.evolve(&causes, "a new field with a similar name");
        schema = columns.schema(&schema);
    }
}

/// Returns the schema of the columns, with `_value` if the topic has other values than JSON objects, and `_key_bytes`
/// if keys have schemas.
fn prepare(
    schema: &Schema,
    columns: &mut Columns,
    settings: &Settings,
    format: Format,
    has_errors: bool,
    rows: &[Row],
) -> Schema {
    let mut schema = columns.schema(schema);

    let is_raw = || match format {
        Format::Auto => settings.has_puts || (!has_errors && columns.current.is_empty() && lacks_json(rows)),
        format => format == Format::Raw,
    };
    if !schema.has_raw_value() && is_raw() {
        // With external maintenance, no column can widen later.
        let is_binary = settings.maintenance == Maintenance::External || has_binary_value(rows, format);
        schema.fields.insert(columns.current.len(), if is_binary { Field::raw_value() } else { Field::text_value() });
    } else if schema.has(id::TEXT_VALUE) && has_binary_value(rows, format) {
        schema = columns.widen_value(schema);
    }
    if !schema.has(id::KEY_BYTES) && rows.iter().any(|row| row.has_schema(Part::Key)) {
        schema.fields.push(Field::key_bytes());
    }
    schema
}

/// Returns the rows that can enter the table, with their values.
fn with_values(rows: &[Row]) -> impl Iterator<Item = (&Row, &Bytes)> {
    rows.iter().filter(|row| row.error.is_none()).filter_map(|row| Some((row, row.value()?)))
}

/// Whether a value is a JSON object or has a schema.
fn has_fields(row: &Row, value: &[u8]) -> bool {
    row.has_schema(Part::Value) || Document::parse(&config::as_utf8(value), &mut Vec::new()).is_ok()
}

/// Whether the rows have values, but none has fields.
fn lacks_json(rows: &[Row]) -> bool {
    with_values(rows).next().is_some() && with_values(rows).all(|(row, value)| !has_fields(row, value))
}

/// Whether `_value` would get bytes that are not UTF-8.
fn has_binary_value(rows: &[Row], format: Format) -> bool {
    let mut binary = with_values(rows).filter(|(_, value)| str::from_utf8(value).is_err());
    match format {
        Format::Auto => binary.any(|(row, value)| !has_fields(row, value)),
        Format::Raw => binary.next().is_some(),
        Format::Json => false,
    }
}

/// For each top-level field whose profile has changed: the last record that widened it, or else the first that changed
/// it.
#[derive(Default)]
struct Changes(HashMap<String, RecordId>);

impl Changes {
    fn note(&mut self, field: &str, change: Change, record: RecordId) {
        if change == Change::Widened || !self.0.contains_key(field) {
            self.0.insert(field.to_owned(), record);
        }
    }

    /// Adds the remaining rows of a batch to the profile.
    fn complete(mut self, rows: &[Row], profile: &mut Profile) -> Causes {
        let mut reader = Reader::default();
        for row in rows.iter().filter(|row| row.error.is_none()) {
            // The next pass handles the values that fail.
            row.parse(&mut reader, profile, &mut self);
        }
        self.0.into_iter().map(|(field, record)| (field, record.to_string())).collect()
    }
}
