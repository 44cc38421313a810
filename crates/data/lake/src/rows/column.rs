//! Parquet columns in memory: values with their definition and repetition levels.

use bytes::{Bytes, BytesMut};
use parquet::column::reader::ColumnReader;
use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
use parquet::errors::{ParquetError, Result};

use crate::iceberg::schema::{Nested, Primitive, Schema, Type};

/// A row group ends after this many values and nulls. The limit bounds the memory for wide tables.
pub const CELLS_MAX: usize = 16 << 20;
/// A column copies strings of up to a cache line into blocks.
const SHORT_BYTES_MAX: usize = 64;
const BLOCK_BYTES: usize = 4 << 10;

/// The levels of a field in Parquet's encoding of nested data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Levels {
    /// The definition level at which the field is not null.
    pub definition: i16,
    /// The number of lists around the field.
    pub repetition: i16,
}

impl Levels {
    /// Returns the levels of a field of this struct.
    pub fn field(self) -> Levels {
        Levels { definition: self.definition + 1, ..self }
    }

    /// Returns the levels of the element of this list. The level in between means that the element is null.
    pub fn element(self) -> Levels {
        Levels { definition: self.definition + 2, repetition: self.repetition + 1 }
    }
}

/// A field with a primitive type.
pub struct Leaf {
    pub id: i32,
    pub kind: Primitive,
    pub levels: Levels,
    /// The ids and levels of the structs around the field, from the outside.
    pub structs: Vec<(i32, Levels)>,
}

/// Returns the primitive fields of a schema, in the order of Parquet's columns.
pub fn leaves(schema: &Schema) -> Vec<Leaf> {
    fn visit(id: i32, kind: &Type, levels: Levels, structs: &[(i32, Levels)], found: &mut Vec<Leaf>) {
        match kind {
            Type::Primitive(kind) => found.push(Leaf { id, kind: *kind, levels, structs: structs.to_vec() }),
            Type::Nested(Nested::Struct { fields }) => {
                let structs = [structs, &[(id, levels)]].concat();
                fields.iter().for_each(|field| visit(field.id, &field.kind, levels.field(), &structs, found));
            }
            Type::Nested(Nested::List { element_id, element, .. }) => {
                visit(*element_id, element, levels.element(), structs, found);
            }
        }
    }
    let mut found = Vec::new();
    schema.fields.iter().for_each(|field| visit(field.id, &field.kind, Levels::default().field(), &[], &mut found));
    found
}

/// A value of a column, in its physical type.
pub enum Value {
    Boolean(bool),
    Int(i32),
    Long(i64),
    Double(f64),
    Bytes(Bytes),
}

/// The values and nulls of a leaf. Only the list for its physical type has values.
#[derive(Default)]
pub struct Column {
    definitions: Vec<i16>,
    /// Empty for a leaf outside of lists.
    repetitions: Vec<i16>,
    is_repeated: bool,
    booleans: Vec<bool>,
    ints: Vec<i32>,
    longs: Vec<i64>,
    doubles: Vec<f64>,
    bytes: Vec<ByteArray>,
    /// The free space for copies of short strings.
    block: BytesMut,
}

impl Column {
    pub fn new(leaf: &Leaf) -> Column {
        Column { is_repeated: leaf.levels.repetition > 0, ..Column::default() }
    }

    /// Adds a null, or the levels of a value.
    pub fn push_levels(&mut self, definition: i16, repetition: i16) {
        self.definitions.push(definition);
        if self.is_repeated {
            self.repetitions.push(repetition);
        }
    }

    pub fn push(&mut self, value: Value, definition: i16, repetition: i16) {
        self.push_levels(definition, repetition);
        match value {
            Value::Boolean(value) => self.booleans.push(value),
            Value::Int(value) => self.ints.push(value),
            Value::Long(value) => self.longs.push(value),
            Value::Double(value) => self.doubles.push(value),
            Value::Bytes(value) if value.len() <= SHORT_BYTES_MAX => self.push_copy(&value),
            Value::Bytes(value) => self.bytes.push(value.into()),
        }
    }

    /// The encoder reads a column at a time. Strings that stay in their records would each cause a cache miss.
    fn push_copy(&mut self, value: &[u8]) {
        if self.block.capacity() < value.len() {
            self.block = BytesMut::with_capacity(BLOCK_BYTES);
        }
        self.block.extend_from_slice(value);
        self.bytes.push(self.block.split().freeze().into());
    }

    /// Adds a null for each occurrence of a struct. `sibling` is another column of that struct.
    pub fn push_nulls_like(&mut self, sibling: &Column, parent: Levels) {
        for (index, definition) in sibling.definitions.iter().enumerate() {
            let repetition = sibling.repetitions.get(index).copied().unwrap_or(0);
            if repetition <= parent.repetition {
                self.push_levels(parent.definition.min(*definition), repetition);
            }
        }
    }

    fn append(&mut self, mut other: Column) {
        self.definitions.append(&mut other.definitions);
        self.repetitions.append(&mut other.repetitions);
        self.booleans.append(&mut other.booleans);
        self.ints.append(&mut other.ints);
        self.longs.append(&mut other.longs);
        self.doubles.append(&mut other.doubles);
        self.bytes.append(&mut other.bytes);
    }

    /// Fills an empty column with a column chunk of this many rows.
    pub fn read(&mut self, reader: ColumnReader, rows: usize) -> Result<()> {
        let (definitions, repetitions) =
            (Some(&mut self.definitions), self.is_repeated.then_some(&mut self.repetitions));
        let (read, _, _) = match reader {
            ColumnReader::BoolColumnReader(mut r) => r.read_records(rows, definitions, repetitions, &mut self.booleans),
            ColumnReader::Int32ColumnReader(mut r) => r.read_records(rows, definitions, repetitions, &mut self.ints),
            ColumnReader::Int64ColumnReader(mut r) => r.read_records(rows, definitions, repetitions, &mut self.longs),
            ColumnReader::DoubleColumnReader(mut r) => {
                r.read_records(rows, definitions, repetitions, &mut self.doubles)
            }
            ColumnReader::ByteArrayColumnReader(mut r) => {
                r.read_records(rows, definitions, repetitions, &mut self.bytes)
            }
            _ => Err(unused_type()),
        }?;
        if read == rows { Ok(()) } else { Err(ParquetError::General(format!("a column has {read} of {rows} rows"))) }
    }

    pub fn write(&self, writer: &mut ColumnWriter) -> Result<usize> {
        let (definitions, repetitions) = (Some(&*self.definitions), self.is_repeated.then_some(&*self.repetitions));
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => writer.write_batch(&self.booleans, definitions, repetitions),
            ColumnWriter::Int32ColumnWriter(writer) => writer.write_batch(&self.ints, definitions, repetitions),
            ColumnWriter::Int64ColumnWriter(writer) => writer.write_batch(&self.longs, definitions, repetitions),
            ColumnWriter::DoubleColumnWriter(writer) => writer.write_batch(&self.doubles, definitions, repetitions),
            ColumnWriter::ByteArrayColumnWriter(writer) => writer.write_batch(&self.bytes, definitions, repetitions),
            _ => Err(unused_type()),
        }
    }
}

fn unused_type() -> ParquetError {
    ParquetError::General("a column has a physical type that the lake does not write".to_owned())
}

/// Rows as a column for each leaf of the schema.
pub struct RowGroup {
    pub columns: Vec<Column>,
    pub rows: usize,
}

impl RowGroup {
    pub fn new(leaves: &[Leaf]) -> RowGroup {
        RowGroup { columns: leaves.iter().map(Column::new).collect(), rows: 0 }
    }

    /// Returns the number of values and nulls.
    pub fn cells(&self) -> usize {
        self.columns.iter().map(|column| column.definitions.len()).sum()
    }

    pub fn append(&mut self, other: RowGroup) {
        self.rows += other.rows;
        self.columns.iter_mut().zip(other.columns).for_each(|(column, other)| column.append(other));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_and_shared_strings_keep_their_content_and_order_across_blocks() {
        let sizes = [0, 1, SHORT_BYTES_MAX, SHORT_BYTES_MAX + 1].into_iter().cycle();
        let strings = Vec::from_iter((0..=u8::MAX).zip(sizes).map(|(byte, size)| Bytes::from(vec![byte; size])));
        let mut column = Column::default();
        strings.iter().for_each(|string| column.push(Value::Bytes(string.clone()), 1, 0));
        assert!(column.bytes.iter().map(ByteArray::data).eq(strings.iter().map(|string| &string[..])));
    }
}
