//! Turns Kafka records into Parquet files (pure).

mod column;
pub mod file;
pub mod inference;
mod json;
mod shredder;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::records::Record;

use crate::iceberg::schema::Schema;
use crate::settings::Settings;
use column::RowGroup;
use shredder::{Shredder, Unknown};

/// A record on its way into a table.
pub struct Row {
    pub partition: i32,
    /// The leader epoch of the record's batch.
    pub epoch: i32,
    pub record: Record,
    /// Why the row belongs in the error table.
    pub error: Option<&'static str>,
}

impl Row {
    fn value(&self) -> Option<&Bytes> {
        self.record.value.as_ref()
    }
}

/// The number of values that did not fit, by the path of their column.
pub type Misfits = BTreeMap<String, u64>;

/// The result of [`convert`].
pub struct Converted {
    /// The table's schema with the new columns.
    pub schema: Schema,
    pub group: RowGroup,
    pub misfits: Misfits,
    /// How many rows were handled, including the rejected rows.
    pub consumed: usize,
}

/// Converts the first rows to one row group, and sets [`Row::error`] of the rows that belong in the error table.
/// `has_errors` says whether that table exists.
pub fn convert(schema: &Schema, settings: &Settings, has_errors: bool, rows: &mut [Row]) -> Converted {
    let mut schema = inference::prepare(schema, settings, has_errors, rows);
    // Most batches have no new field, and need a single pass.
    let mut shredder = Shredder::new(&schema, settings.format);
    let mut consumed = shredder.add(rows, if schema.is_full() { Unknown::Keep } else { Unknown::Stop });
    if shredder.has_stopped() {
        schema = inference::evolve(&schema, settings, &rows[consumed..]);
        shredder = Shredder::new(&schema, settings.format);
        consumed = shredder.add(rows, Unknown::Keep);
    }
    Converted { misfits: shredder.misfits(), group: shredder.finish(), schema, consumed }
}
