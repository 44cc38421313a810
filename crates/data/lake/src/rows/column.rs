//! Parquet columns in memory: values with their definition and repetition levels.

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};
use columns::Cell;
use parquet::basic::Type as Physical;
use parquet::column::reader::ColumnReader;
use parquet::column::writer::ColumnWriter;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::errors::{ParquetError, Result};
use parquet::schema::types::ColumnDescPtr;

use crate::iceberg::schema::{Field, Nested, Primitive, Type};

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

    /// Returns the levels of the keys of this map, which are never null. Its values have the levels of elements.
    pub fn key(self) -> Levels {
        Levels { definition: self.definition + 1, repetition: self.repetition + 1 }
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

impl Leaf {
    /// Describes a column of a stored file, as far as its encoding and its bounds need it.
    pub fn stored(column: &ColumnDescPtr) -> Result<Leaf> {
        let kind = match column.physical_type() {
            _ if (1..=38).contains(&column.type_precision()) => {
                Primitive::Decimal(column.type_precision().try_into()?, column.type_scale().try_into()?)
            }
            Physical::BOOLEAN => Primitive::Boolean,
            Physical::INT32 => Primitive::Int,
            Physical::INT64 => Primitive::Long,
            Physical::DOUBLE => Primitive::Double,
            _ => Primitive::Binary,
        };
        let info = column.self_type().get_basic_info();
        if !info.has_id() {
            return Err(unused_type());
        }

        let id = info.id();
        let levels = Levels { definition: column.max_def_level(), repetition: column.max_rep_level() };
        Ok(Leaf { id, kind, levels, structs: Vec::new() })
    }

    pub fn top_level(id: i32, kind: Primitive) -> Leaf {
        Leaf { id, kind, levels: Levels::default().field(), structs: Vec::new() }
    }
}

/// Returns the primitive fields of top-level columns, in the order of Parquet's columns.
pub fn leaves<'a>(fields: impl IntoIterator<Item = &'a Field>) -> Vec<Leaf> {
    fn visit(id: i32, kind: &Type, levels: Levels, structs: &[(i32, Levels)], found: &mut Vec<Leaf>) {
        match kind {
            Type::Primitive(kind) => found.push(Leaf { id, kind: *kind, levels, structs: structs.to_vec() }),
            Type::Nested(Nested::Struct { fields }) => {
                let structs = [structs, &[(id, levels)]].concat();
                for field in fields.iter() {
                    visit(field.id, &field.kind, levels.field(), &structs, found);
                }
            }
            Type::Nested(Nested::Map { key_id, key, value_id, value, .. }) => {
                visit(*key_id, key, levels.key(), structs, found);
                visit(*value_id, value, levels.element(), structs, found);
            }
            Type::Nested(Nested::List { element_id, element, .. }) => {
                visit(*element_id, element, levels.element(), structs, found);
            }
        }
    }

    let mut found = Vec::new();
    for field in fields {
        visit(field.id, &field.kind, Levels::default().field(), &[], &mut found);
    }
    found
}

/// Returns the physical type that Iceberg prescribes.
pub fn physical(kind: Primitive) -> Physical {
    match kind {
        Primitive::Boolean => Physical::BOOLEAN,
        Primitive::Int | Primitive::Date | Primitive::Decimal(..=9, _) => Physical::INT32,
        Primitive::Long | Primitive::Timestamp | Primitive::Timestamptz | Primitive::Decimal(..=18, _) => {
            Physical::INT64
        }
        Primitive::Decimal(..) => Physical::FIXED_LEN_BYTE_ARRAY,
        Primitive::Double => Physical::DOUBLE,
        Primitive::String | Primitive::Binary => Physical::BYTE_ARRAY,
    }
}

/// Returns the length of each value, if the type is a decimal in a byte array.
pub fn fixed_bytes(kind: Primitive) -> Option<usize> {
    if let Primitive::Decimal(precision @ 19.., _) = kind {
        Some(signed_bytes(10_i128.pow(precision.into())))
    } else {
        None
    }
}

/// Returns the fewest bytes that hold an integer in two's complement.
pub fn signed_bytes(value: i128) -> usize {
    (128 - value.leading_zeros().max(value.leading_ones()) as usize) / 8 + 1
}

/// Reads an integer in two's complement, from its highest byte to its lowest.
pub fn signed<'a>(mut bytes: impl Iterator<Item = &'a u8>) -> i128 {
    let highest = bytes.next().map_or(0, |byte| byte.cast_signed().into());
    bytes.fold(highest, |value, byte| value << 8 | i128::from(*byte))
}

/// The values and nulls of a leaf. Only the list for its physical type has values.
#[derive(Default)]
pub struct Column {
    definitions: Vec<i16>,
    /// Empty for a leaf outside of lists.
    repetitions: Vec<i16>,
    is_repeated: bool,
    is_int: bool,
    is_text: bool,
    fixed_bytes: Option<usize>,
    booleans: Vec<bool>,
    ints: Vec<i32>,
    longs: Vec<i64>,
    doubles: Vec<f64>,
    bytes: Vec<ByteArray>,
    decimals: Vec<FixedLenByteArray>,
    /// The free space for copies of short strings.
    block: BytesMut,
}

impl Column {
    pub fn new(leaf: &Leaf) -> Column {
        Column {
            is_repeated: leaf.levels.repetition > 0,
            is_int: physical(leaf.kind) == Physical::INT32,
            is_text: leaf.kind == Primitive::String,
            fixed_bytes: fixed_bytes(leaf.kind),
            ..Column::default()
        }
    }

    /// Adds a null, or the levels of a value.
    pub fn push_levels(&mut self, definition: i16, repetition: i16) {
        self.definitions.push(definition);
        if self.is_repeated {
            self.repetitions.push(repetition);
        }
    }

    /// Adds a value that fits the leaf's type. If there is a `source`, a borrowed text must be a part of it.
    pub fn push(&mut self, cell: Cell, source: Option<&Bytes>, definition: i16, repetition: i16) {
        self.push_levels(definition, repetition);
        match (cell, source) {
            (Cell::Boolean(value), _) => self.booleans.push(value),
            (Cell::Integer(value), _) => self.push_integer(value),
            (Cell::Double(value), _) => self.doubles.push(value),
            (Cell::Text(text), _) if text.len() <= SHORT_BYTES_MAX => {
                self.bytes.push(copy(&mut self.block, text.as_bytes()))
            }
            (Cell::Text(Cow::Borrowed(text)), Some(source)) => {
                self.bytes.push(source.slice_ref(text.as_bytes()).into())
            }
            (Cell::Text(text), _) => self.bytes.push(text.into_owned().into_bytes().into()),
            (Cell::Bytes(bytes), _) => self.bytes.push(bytes.into()),
        }
    }

    fn push_integer(&mut self, value: i128) {
        match self.fixed_bytes {
            Some(length) => self.decimals.push(copy(&mut self.block, &value.to_be_bytes()[16 - length..]).into()),
            None if self.is_int => self.ints.push(value as i32),
            None => self.longs.push(value as i64),
        }
    }

    /// Adds bytes with this definition level, or a null.
    pub fn push_bytes(&mut self, value: Option<Bytes>, definition: i16, repetition: i16) {
        self.push_levels(definition - i16::from(value.is_none()), repetition);
        if let Some(value) = value {
            let bytes = if value.len() <= SHORT_BYTES_MAX { copy(&mut self.block, &value) } else { value.into() };
            self.bytes.push(bytes);
        }
    }

    fn cell(&self, at: usize) -> Option<Cell<'_>> {
        if let Some(bytes) = self.bytes.get(at).map(ByteArray::data) {
            return Some(if self.is_text {
                Cell::Text(str::from_utf8(bytes).ok()?.into())
            } else {
                Cell::Bytes(bytes.into())
            });
        }
        if let Some(long) = self.longs.get(at) {
            return Some(Cell::Integer(i128::from(*long)));
        }
        if let Some(int) = self.ints.get(at) {
            return Some(Cell::Integer(i128::from(*int)));
        }
        if let Some(decimal) = self.decimals.get(at) {
            return Some(Cell::Integer(signed(decimal.data().iter())));
        }
        if let Some(double) = self.doubles.get(at) {
            return Some(Cell::Double(*double));
        }
        self.booleans.get(at).copied().map(Cell::Boolean)
    }

    /// Returns the number of values and nulls.
    pub fn cells(&self) -> usize {
        self.definitions.len()
    }

    pub fn cursor(&self) -> Cursor<'_> {
        Cursor { column: self, levels: 0, values: 0 }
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

    /// Repeats the mark of each row: for each of its values and nulls, and for each of its values.
    fn spread<T: Copy + Default>(&self, leaf: &Leaf, marks: &[T]) -> (Vec<T>, Vec<T>) {
        let mut rows = marks.iter();
        let mut mark = T::default();
        let mut cells = Vec::new();
        let mut values = Vec::new();

        for (index, definition) in self.definitions.iter().enumerate() {
            if self.repetitions.get(index).is_none_or(|repetition| *repetition == 0) {
                mark = rows.next().copied().unwrap_or_default();
            }
            cells.push(mark);
            if *definition == leaf.levels.definition {
                values.push(mark);
            }
        }
        (cells, values)
    }

    /// Moves each row to the part with the index in `targets`.
    fn distribute(mut self, leaf: &Leaf, targets: &[usize], parts: &mut [&mut Column]) {
        let (cells, values) = self.spread(leaf, targets);
        self.move_items(&cells, parts, |it| &mut it.definitions);
        self.move_items(&cells, parts, |it| &mut it.repetitions);
        self.move_items(&values, parts, |it| &mut it.booleans);
        self.move_items(&values, parts, |it| &mut it.ints);
        self.move_items(&values, parts, |it| &mut it.longs);
        self.move_items(&values, parts, |it| &mut it.doubles);
        self.move_items(&values, parts, |it| &mut it.bytes);
        self.move_items(&values, parts, |it| &mut it.decimals);
    }

    fn move_items<T>(&mut self, targets: &[usize], parts: &mut [&mut Column], list: fn(&mut Column) -> &mut Vec<T>) {
        for (item, target) in list(self).drain(..).zip(targets) {
            list(parts[*target]).push(item);
        }
    }

    /// Removes the rows for which `kept` is false.
    pub fn retain_rows(&mut self, leaf: &Leaf, kept: &[bool]) {
        let (cells, values) = self.spread(leaf, kept);
        retain(&mut self.definitions, &cells);
        retain(&mut self.repetitions, &cells);
        retain(&mut self.booleans, &values);
        retain(&mut self.ints, &values);
        retain(&mut self.longs, &values);
        retain(&mut self.doubles, &values);
        retain(&mut self.bytes, &values);
        retain(&mut self.decimals, &values);
    }

    /// Returns a column for each row. They share no memory with Parquet's pages.
    pub fn split_rows(self, leaf: &Leaf) -> Vec<Column> {
        let mut rows = Vec::new();
        let mut cursor = self.cursor();
        let mut block = BytesMut::new();
        while let Some(definition) = cursor.definition() {
            let repetition = cursor.repetition();
            // A repetition level above 0 continues the last row.
            let continued = if repetition > 0 { rows.pop() } else { None };
            let mut row = Column { block, ..continued.unwrap_or_else(|| Column::new(leaf)) };
            if definition < leaf.levels.definition {
                cursor.skip();
                row.push_levels(definition, repetition);
            } else if let Some(cell) = cursor.take() {
                row.push(cell, None, definition, repetition);
            }
            block = std::mem::take(&mut row.block);
            rows.push(row);
        }
        rows
    }

    /// Returns the strings and the binary values.
    pub fn byte_values(&self) -> impl Iterator<Item = &[u8]> {
        self.bytes.iter().map(ByteArray::data)
    }

    /// Whether the lists of the column have this series of integers.
    pub fn has_elements(&self, series: &[u8]) -> bool {
        let matches = |longs: &[i64]| longs.iter().zip(series).all(|(a, b)| *a == i64::from(*b));
        self.is_repeated && self.longs.windows(series.len()).any(matches)
    }

    pub fn append(&mut self, mut other: Column) {
        self.definitions.append(&mut other.definitions);
        self.repetitions.append(&mut other.repetitions);
        self.booleans.append(&mut other.booleans);
        self.ints.append(&mut other.ints);
        self.longs.append(&mut other.longs);
        self.doubles.append(&mut other.doubles);
        self.bytes.append(&mut other.bytes);
        self.decimals.append(&mut other.decimals);
    }

    /// Fills an empty column with a column chunk of this many rows.
    pub fn read(&mut self, reader: ColumnReader, rows: usize) -> Result<()> {
        let definitions = Some(&mut self.definitions);
        let repetitions = self.is_repeated.then_some(&mut self.repetitions);
        let (read, _, _) = match reader {
            ColumnReader::BoolColumnReader(mut r) => r.read_records(rows, definitions, repetitions, &mut self.booleans),
            ColumnReader::Int32ColumnReader(mut r) => r.read_records(rows, definitions, repetitions, &mut self.ints),
            ColumnReader::Int64ColumnReader(mut r) => r.read_records(rows, definitions, repetitions, &mut self.longs),
            ColumnReader::DoubleColumnReader(mut r) => {
                r.read_records(rows, definitions, repetitions, &mut self.doubles)
            }
            ColumnReader::FixedLenByteArrayColumnReader(mut r) => {
                r.read_records(rows, definitions, repetitions, &mut self.decimals)
            }
            ColumnReader::ByteArrayColumnReader(mut r) => {
                r.read_records(rows, definitions, repetitions, &mut self.bytes)
            }
            _ => Err(unused_type()),
        }?;
        if read != rows {
            return Err(ParquetError::General(format!("a column has {read} of {rows} rows")));
        }
        Ok(())
    }

    pub fn write(&self, writer: &mut ColumnWriter) -> Result<usize> {
        let definitions = Some(&*self.definitions);
        let repetitions = self.is_repeated.then_some(&*self.repetitions);
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => writer.write_batch(&self.booleans, definitions, repetitions),
            ColumnWriter::Int32ColumnWriter(writer) => writer.write_batch(&self.ints, definitions, repetitions),
            ColumnWriter::Int64ColumnWriter(writer) => writer.write_batch(&self.longs, definitions, repetitions),
            // Parquet's bounds ignore NaN, but engines sort it above all numbers.
            // With finite bounds, a filter would skip it.
            ColumnWriter::DoubleColumnWriter(writer) if self.doubles.iter().any(|it| it.is_nan()) => {
                let lower = Some(&f64::NEG_INFINITY);
                let upper = Some(&f64::INFINITY);
                writer.write_batch_with_statistics(&self.doubles, definitions, repetitions, lower, upper, None)
            }
            ColumnWriter::DoubleColumnWriter(writer) => writer.write_batch(&self.doubles, definitions, repetitions),
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                writer.write_batch(&self.decimals, definitions, repetitions)
            }
            ColumnWriter::ByteArrayColumnWriter(writer) => writer.write_batch(&self.bytes, definitions, repetitions),
            _ => Err(unused_type()),
        }
    }
}

fn retain<T>(items: &mut Vec<T>, kept: &[bool]) {
    let mut kept = kept.iter();
    items.retain(|_| kept.next() == Some(&true));
}

/// The encoder reads a column at a time. Strings that stay in their records would each cause a cache miss.
fn copy(block: &mut BytesMut, value: &[u8]) -> ByteArray {
    if block.capacity() < value.len() {
        *block = BytesMut::with_capacity(BLOCK_BYTES);
    }
    block.extend_from_slice(value);
    block.split().freeze().into()
}

/// Reads the values and nulls of a column in their order.
pub struct Cursor<'a> {
    column: &'a Column,
    levels: usize,
    values: usize,
}

impl<'a> Cursor<'a> {
    /// Returns the next definition level, or `None` at the end.
    pub fn definition(&self) -> Option<i16> {
        self.column.definitions.get(self.levels).copied()
    }

    /// Returns the next repetition level, or 0 at the end.
    pub fn repetition(&self) -> i16 {
        self.column.repetitions.get(self.levels).copied().unwrap_or(0)
    }

    /// Passes a null.
    pub fn skip(&mut self) {
        self.levels += 1;
    }

    /// Passes a value. `None` at the end.
    pub fn take(&mut self) -> Option<Cell<'a>> {
        self.levels += 1;
        self.values += 1;
        self.column.cell(self.values - 1)
    }

    /// Passes a value or a null of a top-level leaf.
    pub fn take_optional(&mut self) -> Option<Cell<'a>> {
        if self.definition()? > 0 {
            return self.take();
        }
        self.skip();
        None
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
        self.columns.iter().map(Column::cells).sum()
    }

    /// Removes the rows for which `kept` is false.
    pub fn retain_rows(&mut self, fields: &[Field], kept: &[bool]) {
        for (column, leaf) in self.columns.iter_mut().zip(leaves(fields)) {
            column.retain_rows(&leaf, kept);
        }
        self.rows = kept.iter().filter(|stays| **stays).count();
    }

    /// Returns parts. `targets` has the index of each row's part.
    pub fn split(self, leaves: &[Leaf], targets: &[usize]) -> Vec<RowGroup> {
        let count = targets.iter().max().map_or(0, |last| last + 1);
        let mut parts = Vec::from_iter((0..count).map(|_| RowGroup::new(leaves)));
        for target in targets {
            parts[*target].rows += 1;
        }

        for (at, column) in self.columns.into_iter().enumerate() {
            let mut columns = Vec::from_iter(parts.iter_mut().map(|part| &mut part.columns[at]));
            column.distribute(&leaves[at], targets, &mut columns);
        }
        parts
    }

    pub fn append(&mut self, other: RowGroup) {
        self.rows += other.rows;
        for (column, other) in self.columns.iter_mut().zip(other.columns) {
            column.append(other);
        }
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
        for string in strings.iter() {
            column.push_bytes(Some(string.clone()), 1, 0);
        }
        assert!(column.bytes.iter().map(ByteArray::data).eq(strings.iter().map(|string| &string[..])));
    }
}
