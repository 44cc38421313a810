//! PostgreSQL does not log a large value that an update left unchanged, and Debezium sends a placeholder for it.
//! The new row takes that value from the row that it replaces.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use parquet::errors::Result;
use parquet::file::reader::{FileReader, SerializedFileReader};

use super::column::{Column, Leaf, RowGroup, leaves};
use super::rewrite::Source;
use crate::iceberg::schema::Schema;
use crate::upsert::Slot;
use crate::upsert::keys::Applied;

/// For text and bytes, for bytes without a schema, for `hstore`, and for arrays of UUIDs.
const PLACEHOLDERS: [&str; 4] = [
    "__debezium_unavailable_value",
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
    "b68a35a7-17cd-35b8-af2a-ae91b4075aef",
];
/// Small events can refer to large values. A column of a batch takes at most this many bytes from files.
const COPIED_BYTES_MAX: usize = 1 << 30;

/// An array of integers has the bytes of the text.
fn has_placeholder(column: &Column) -> bool {
    column.byte_values().any(|value| PLACEHOLDERS.iter().any(|text| text.as_bytes() == value))
        || column.has_elements(PLACEHOLDERS[0].as_bytes())
}

/// Returns the names of the columns that have a placeholder.
pub fn incomplete_columns<'a>(schema: &'a Schema, group: &RowGroup) -> BTreeSet<&'a str> {
    let fields = schema.fields.iter().flat_map(|field| std::iter::repeat_n(field, leaves([field]).len()));
    fields.zip(&group.columns).filter(|(_, column)| has_placeholder(column)).map(|(field, _)| &*field.name).collect()
}

/// A column of new rows that has placeholders.
pub struct Incomplete {
    leaf: Leaf,
    index: usize,
    rows: Vec<Column>,
    /// The rows with a placeholder, by the row that they replace.
    /// The new file has the highest number, so its rows are last.
    wanted: BTreeMap<Slot, usize>,
    copied_bytes: usize,
}

impl Incomplete {
    /// Takes these columns out of the group. It omits structs and maps, whose leaves must change together.
    pub fn take(schema: &Schema, group: &mut RowGroup, applied: &Applied) -> Vec<Incomplete> {
        let mut found = Vec::new();
        let mut index = 0;
        for mut leaves in schema.fields.iter().filter(|field| field.is_from_value()).map(|field| leaves([field])) {
            let count = leaves.len();
            if count == 1
                && has_placeholder(&group.columns[index])
                && let Some(leaf) = leaves.pop()
            {
                let rows = std::mem::replace(&mut group.columns[index], Column::new(&leaf)).split_rows(&leaf);
                let lacking = (0..rows.len()).filter(|row| has_placeholder(&rows[*row]));
                let wanted = lacking.filter_map(|row| Some((applied.replaced[row]?, row))).collect();
                found.push(Incomplete { leaf, index, rows, wanted, copied_bytes: 0 });
            }
            index += count;
        }
        found
    }

    /// Returns the files that have the values.
    pub fn files(&self) -> impl Iterator<Item = u32> {
        self.wanted.keys().map(|slot| slot.file)
    }

    /// Copies the values that an earlier file has.
    pub fn read(&mut self, file: u32, content: &Bytes) -> Result<()> {
        let reader = SerializedFileReader::new(content.clone())?;
        let mut start = 0;
        for index in 0..reader.num_row_groups() {
            let source = Source::new(reader.get_row_group(index)?)?;
            let end = start + u32::try_from(source.rows)?;
            let wanted = Vec::from_iter(self.wanted.range(Slot { file, row: start }..Slot { file, row: end }));
            if !wanted.is_empty() && source.chunks.contains_key(&self.leaf.id) && self.copied_bytes < COPIED_BYTES_MAX {
                let mut column = source.read(&self.leaf, &[])?;
                let mut kept = vec![false; source.rows];
                for (slot, _) in &wanted {
                    kept[(slot.row - start) as usize] = true;
                }
                column.retain_rows(&self.leaf, &kept);

                self.copied_bytes += column.byte_values().map(<[u8]>::len).sum::<usize>() + 8 * column.cells();
                for ((_, row), value) in wanted.iter().zip(column.split_rows(&self.leaf)) {
                    self.rows[**row] = value;
                }
            }
            start = end;
        }
        Ok(())
    }

    /// Passes the values on between the new rows, and puts the column back. The replaced rows become null.
    pub fn finish(mut self, group: &mut RowGroup, applied: &Applied) {
        for (replaced, row) in self.wanted.split_off(&Slot { file: applied.file, row: 0 }) {
            let mut null = Column::new(&self.leaf);
            null.push_levels(0, 0);
            self.rows[row] = std::mem::replace(&mut self.rows[replaced.row as usize], null);
        }
        for row in self.rows {
            group.columns[self.index].append(row);
        }
    }
}
