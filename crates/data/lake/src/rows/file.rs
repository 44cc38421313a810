//! Writes Parquet files, from new rows or from other files of the table.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use flate2::Crc;
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical, ZstdLevel};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ColumnChunkMetaData, KeyValue, RowGroupMetaData};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::statistics::Statistics;
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::types::{ColumnDescPtr, Type as ParquetType, TypePtr};

use super::Misfits;
use super::column::{CELLS_MAX, Column, Leaf, RowGroup, fixed_bytes, leaves, physical, signed, signed_bytes};
use super::evolution::Columns;
use super::rewrite::{Source, malformed};
use crate::iceberg::manifest::{ColumnStatistics, DataFile};
use crate::iceberg::schema::{Field, Nested, Primitive, Schema, Type};

/// A merge combines smaller row groups up to these limits.
/// It copies row groups of at least half this size without decoding them.
pub const GROUP_ROWS: usize = 128 << 10;
const GROUP_BYTES: i64 = 32 << 20;
/// Bounds of strings are truncated to this length.
const BOUND_BYTES_MAX: usize = 32;
/// The footer has this text, followed by 8 hexadecimal digits: the CRC-32 of all other bytes of the file.
const CHECKSUM_PREFIX: &str = "crc32=";
const CHECKSUM_DIGITS: usize = 8;

/// Encodes a data file.
pub struct FileWriter {
    writer: SerializedFileWriter<Vec<u8>>,
    leaves: Vec<Leaf>,
    /// The rows of small row groups from [`FileWriter::merge`], and their size before compression.
    collected: RowGroup,
    collected_bytes: i64,
    /// The checksum of the bytes that [`FileWriter::take_bytes`] has returned.
    checksum: Crc,
}

impl FileWriter {
    pub fn new(schema: &Schema) -> Result<FileWriter> {
        let root = ParquetType::group_type_builder("table").with_fields(parquet_fields(&schema.fields)?).build()?;
        FileWriter::with_root(Arc::new(root), leaves(&schema.fields))
    }

    /// Copies the rows of a file for which `kept` is true.
    /// The copy has the file's own schema, so a widening treats both alike.
    pub fn filtered(file: &Bytes, mut kept: &[bool]) -> Result<FileWriter> {
        let reader = SerializedFileReader::new(file.clone())?;
        let schema = reader.metadata().file_metadata().schema_descr();
        let leaves = schema.columns().iter().map(Leaf::stored).collect::<Result<_>>()?;
        let mut copy = FileWriter::with_root(schema.root_schema_ptr(), leaves)?;

        for index in 0..reader.num_row_groups() {
            let source = Source::new(reader.get_row_group(index)?)?;
            let kept = kept.split_off(..source.rows).ok_or_else(malformed)?;
            if kept.contains(&true) {
                copy.copy(file, &source, HashMap::new(), Some(kept))?;
            }
        }
        Ok(copy)
    }

    pub(super) fn with_root(root: TypePtr, leaves: Vec<Leaf>) -> Result<FileWriter> {
        let properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::try_new(1)?))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_statistics_truncate_length(Some(BOUND_BYTES_MAX))
            .set_offset_index_disabled(true)
            .set_data_page_row_count_limit(GROUP_ROWS)
            .set_column_dictionary_enabled("_offset".into(), false)
            .build();
        let writer = SerializedFileWriter::new(Vec::new(), root, Arc::new(properties))?;
        Ok(FileWriter { writer, collected: RowGroup::new(&leaves), leaves, collected_bytes: 0, checksum: Crc::new() })
    }

    /// Adds a row group with the writer's schema.
    pub fn write(&mut self, group: &RowGroup) -> Result<()> {
        let mut writer = self.writer.next_row_group()?;
        for column in group.columns.iter() {
            encode(column, &mut writer)?;
        }
        writer.close().map(drop)
    }

    /// Returns the size of the row groups that are encoded so far.
    pub fn bytes(&self) -> usize {
        self.writer.bytes_written()
    }

    /// Adds all rows of a file with the writer's schema or an older schema. Counts the misfits of the columns that it
    /// widens. With `kept`, it adds only these rows, and keeps their order.
    pub fn merge(
        &mut self,
        file: &Bytes,
        mut kept: Option<&[bool]>,
        columns: &Columns,
        misfits: &mut Misfits,
    ) -> Result<()> {
        let reader = SerializedFileReader::new(file.clone())?;
        for (index, group) in reader.metadata().row_groups().iter().enumerate() {
            let source = Source::new(reader.get_row_group(index)?)?;
            let kept = kept.as_mut().map(|all| all.split_off(..source.rows).ok_or_else(malformed)).transpose()?;
            let rows = kept.map_or(source.rows, |kept| kept.iter().filter(|stays| **stays).count());
            if rows == 0 {
                continue;
            }

            let mut added_bytes = 0;
            let mut widened = source.widen(columns, misfits, &mut added_bytes)?;
            // A new field in a list can need as many nulls as the longest column has values.
            let longest = group.columns().iter().map(|chunk| chunk.num_values() as usize).max().unwrap_or(0);
            let added = self.leaves.iter().filter(|leaf| !source.chunks.contains_key(&leaf.id)).count();
            let is_large = longest.saturating_mul(added) > CELLS_MAX
                || 2 * source.rows >= GROUP_ROWS
                || 2 * group.total_byte_size() >= GROUP_BYTES;
            if is_large {
                // The collected rows come first, because the caller relies on the order.
                if kept.is_some() {
                    self.write_collected()?;
                }
                self.copy(file, &source, widened, kept)?;
                continue;
            }

            let decode = |leaf: &Leaf| kept_column(&source, leaf, &self.leaves, &mut widened, kept);
            self.collected.append(RowGroup { columns: self.leaves.iter().map(decode).collect::<Result<_>>()?, rows });
            self.collected_bytes += group.total_byte_size() + added_bytes as i64;
            if self.collected.rows >= GROUP_ROWS
                || self.collected_bytes >= GROUP_BYTES
                || self.collected.cells() >= CELLS_MAX
            {
                self.write_collected()?;
            }
        }
        Ok(())
    }

    /// Adds a row group without decoding its unchanged columns. Only a field id shows whether a column is the same.
    fn copy(
        &mut self,
        file: &Bytes,
        source: &Source,
        mut widened: HashMap<i32, Column>,
        kept: Option<&[bool]>,
    ) -> Result<()> {
        let kept = kept.filter(|kept| kept.contains(&false));
        let descriptors = self.writer.schema_descr().columns().to_vec();
        let mut writer = self.writer.next_row_group()?;
        for (leaf, descriptor) in self.leaves.iter().zip(descriptors) {
            match source.chunks.get(&leaf.id) {
                Some(chunk) if kept.is_none() && !widened.contains_key(&leaf.id) => {
                    writer.append_column(file, renamed(source, *chunk, descriptor)?)?
                }
                _ => encode(&kept_column(source, leaf, &self.leaves, &mut widened, kept)?, &mut writer)?,
            }
        }
        writer.close().map(drop)
    }

    fn write_collected(&mut self) -> Result<()> {
        let group = std::mem::replace(&mut self.collected, RowGroup::new(&self.leaves));
        self.collected_bytes = 0;
        if group.rows > 0 { self.write(&group) } else { Ok(()) }
    }

    /// Removes the bytes that are encoded so far, so that the caller can upload a large file in parts.
    pub fn take_bytes(&mut self) -> Bytes {
        let bytes = std::mem::take(self.writer.inner_mut());
        self.checksum.update(&bytes);
        bytes.into()
    }

    /// Removes the last bytes of a finished file, and fills in the checksum.
    fn take_end(&mut self) -> Result<Bytes> {
        let mut end = std::mem::take(self.writer.inner_mut());
        let found = checksum(std::mem::take(&mut self.checksum), &end);
        let (place, digits) = found.ok_or_else(|| ParquetError::General("the footer lacks the checksum".into()))?;
        end[place].copy_from_slice(digits.as_bytes());
        Ok(end.into())
    }

    /// Returns the remaining bytes, and the description of the file for a manifest.
    pub fn finish(mut self, path: String) -> Result<(Bytes, DataFile)> {
        self.write_collected()?;
        let placeholder = CHECKSUM_PREFIX.to_owned() + &"0".repeat(CHECKSUM_DIGITS);
        self.writer.append_key_value_metadata(KeyValue::new("yeoul.checksum".to_owned(), placeholder));
        let metadata = self.writer.finish()?;

        let groups = metadata.row_groups();
        let columns = self.leaves.iter().enumerate();
        let file = DataFile {
            path,
            rows: groups.iter().map(RowGroupMetaData::num_rows).sum(),
            bytes: self.writer.bytes_written().try_into()?,
            columns: columns.map(|(at, leaf)| statistics(leaf, groups.iter().map(|group| group.column(at)))).collect(),
            ..DataFile::default()
        };
        Ok((self.take_end()?, file))
    }
}

/// Whether a data file has the checksum that its footer states.
pub fn is_intact(file: &[u8]) -> bool {
    checksum(Crc::new(), file).is_some_and(|(place, digits)| file[place] == *digits.as_bytes())
}

/// Returns the place of the checksum in the end of a file, and its correct digits. `crc` covers the bytes before `end`.
fn checksum(mut crc: Crc, end: &[u8]) -> Option<(Range<usize>, String)> {
    // No name and no value of a record follows the checksum.
    let mut windows = end.windows(CHECKSUM_PREFIX.len() + CHECKSUM_DIGITS);
    let start = windows.rposition(|window| window.starts_with(CHECKSUM_PREFIX.as_bytes()))? + CHECKSUM_PREFIX.len();
    crc.update(&end[..start]);
    crc.update(&end[start + CHECKSUM_DIGITS..]);
    Some((start..start + CHECKSUM_DIGITS, format!("{:08x}", crc.sum())))
}

fn kept_column(
    source: &Source,
    leaf: &Leaf,
    all: &[Leaf],
    widened: &mut HashMap<i32, Column>,
    kept: Option<&[bool]>,
) -> Result<Column> {
    let mut column = match widened.remove(&leaf.id) {
        Some(column) => column,
        None => source.read(leaf, all)?,
    };
    if let Some(kept) = kept {
        column.retain_rows(leaf, kept);
    }
    Ok(column)
}

fn encode(column: &Column, writer: &mut SerializedRowGroupWriter<Vec<u8>>) -> Result<()> {
    let mut chunk = writer.next_column()?.ok_or_else(|| ParquetError::General("too many columns".into()))?;
    column.write(chunk.untyped())?;
    chunk.close()
}

/// Describes an encoded column chunk with the current name of its column.
fn renamed(source: &Source, chunk: usize, descriptor: ColumnDescPtr) -> Result<ColumnCloseResult> {
    let chunk = source.reader.metadata().column(chunk);
    let mut builder = ColumnChunkMetaData::builder(descriptor)
        .set_compression_codec(chunk.compression_codec())
        .set_encodings_mask(*chunk.encodings_mask())
        .set_total_compressed_size(chunk.compressed_size())
        .set_total_uncompressed_size(chunk.uncompressed_size())
        .set_num_values(chunk.num_values())
        .set_data_page_offset(chunk.data_page_offset())
        .set_dictionary_page_offset(chunk.dictionary_page_offset());
    if let Some(known) = chunk.statistics() {
        builder = builder.set_statistics(known.clone());
    }

    Ok(ColumnCloseResult {
        bytes_written: chunk.compressed_size().try_into()?,
        rows_written: source.rows.try_into()?,
        metadata: builder.build()?,
        bloom_filter: None,
        column_index: None,
        offset_index: None,
    })
}

/// Combines the statistics of a column's chunks.
fn statistics<'a>(leaf: &Leaf, chunks: impl Iterator<Item = &'a ColumnChunkMetaData> + Clone) -> ColumnStatistics {
    let bytes = chunks.clone().map(ColumnChunkMetaData::compressed_size).sum();
    // Engines do not use the statistics of fields in lists. The size shows that the file has the field.
    if leaf.levels.repetition > 0 {
        return ColumnStatistics { id: leaf.id, bytes, ..ColumnStatistics::default() };
    }

    let nulls = |chunk: &ColumnChunkMetaData| i64::try_from(chunk.statistics()?.null_count_opt()?).ok();
    let bound = |side: fn(&Statistics) -> Option<&[u8]>, wanted: Ordering| {
        let with_values = chunks.clone().filter(|chunk| nulls(chunk) != Some(chunk.num_values()));
        let bounds: Vec<&[u8]> = with_values.map(|chunk| side(chunk.statistics()?)).collect::<Option<_>>()?;
        let extreme = bounds.into_iter().reduce(|a, b| if compare(leaf.kind, b, a) == wanted { b } else { a })?;
        let may_hide_nan = leaf.kind == Primitive::Double && !f64::from_le_bytes(extreme.try_into().ok()?).is_finite();
        if may_hide_nan || extreme.len() > 2 * BOUND_BYTES_MAX {
            return None;
        }
        Some(iceberg_bound(leaf.kind, extreme))
    };

    ColumnStatistics {
        id: leaf.id,
        bytes,
        nulls: chunks.clone().map(nulls).sum(),
        lower: bound(Statistics::min_bytes_opt, Ordering::Less),
        upper: bound(Statistics::max_bytes_opt, Ordering::Greater),
    }
}

/// Reads a bound of Parquet, if its type is stored as an integer.
fn integer(kind: Primitive, bound: &[u8]) -> Option<i128> {
    match physical(kind) {
        Physical::INT32 | Physical::INT64 => Some(signed(bound.iter().rev())),
        Physical::FIXED_LEN_BYTE_ARRAY => Some(signed(bound.iter())),
        _ => None,
    }
}

/// Iceberg encodes bounds as Parquet does, except that each decimal is big-endian with the fewest bytes.
fn iceberg_bound(kind: Primitive, bound: &[u8]) -> Vec<u8> {
    match (kind, integer(kind, bound)) {
        (Primitive::Decimal(..), Some(value)) => value.to_be_bytes()[16 - signed_bytes(value)..].to_vec(),
        _ => bound.to_vec(),
    }
}

fn compare(kind: Primitive, a: &[u8], b: &[u8]) -> Ordering {
    let double = |bytes: &[u8]| f64::from_le_bytes(bytes.try_into().unwrap_or_default());
    if kind == Primitive::Double {
        double(a).total_cmp(&double(b))
    } else {
        (integer(kind, a), a).cmp(&(integer(kind, b), b))
    }
}

fn parquet_fields(fields: &[Field]) -> Result<Vec<TypePtr>> {
    fields.iter().map(|field| parquet_field(field.id, &field.name, &field.kind)).collect()
}

fn parquet_field(id: i32, name: &str, kind: &Type) -> Result<TypePtr> {
    let group = ParquetType::group_type_builder(name).with_repetition(Repetition::OPTIONAL).with_id(Some(id));
    let repeated = |name, fields| {
        let inner = ParquetType::group_type_builder(name).with_repetition(Repetition::REPEATED).with_fields(fields);
        inner.build().map(|inner| vec![Arc::new(inner)])
    };

    let (logical, fields) = match kind {
        Type::Primitive(kind) => return parquet_leaf(id, name, *kind, Repetition::OPTIONAL),
        Type::Nested(Nested::Struct { fields }) => (None, parquet_fields(fields)?),
        Type::Nested(Nested::List { element_id, element, .. }) => {
            (Some(LogicalType::List), repeated("list", vec![parquet_field(*element_id, "element", element)?])?)
        }
        Type::Nested(Nested::Map { key_id, value_id, value, .. }) => {
            let key = parquet_leaf(*key_id, "key", Primitive::String, Repetition::REQUIRED)?;
            (Some(LogicalType::Map), repeated("key_value", vec![key, parquet_field(*value_id, "value", value)?])?)
        }
    };
    group.with_logical_type(logical).with_fields(fields).build().map(Arc::new)
}

pub fn parquet_leaf(id: i32, name: &str, kind: Primitive, repetition: Repetition) -> Result<TypePtr> {
    let mut leaf =
        ParquetType::primitive_type_builder(name, physical(kind)).with_repetition(repetition).with_id(Some(id));
    let logical = match kind {
        Primitive::Date => Some(LogicalType::Date),
        Primitive::Timestamp => Some(LogicalType::timestamp(false, TimeUnit::MICROS)),
        Primitive::Timestamptz => Some(LogicalType::timestamp(true, TimeUnit::MICROS)),
        Primitive::String => Some(LogicalType::String),
        Primitive::Decimal(precision, scale) => {
            leaf = leaf.with_precision(precision.into()).with_scale(scale.into());
            Some(LogicalType::decimal(scale.into(), precision.into()))
        }
        _ => None,
    };
    let length = fixed_bytes(kind).map_or(-1, |bytes| bytes as i32);
    leaf.with_logical_type(logical).with_length(length).build().map(Arc::new)
}
