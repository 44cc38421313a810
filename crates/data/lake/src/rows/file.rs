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
use parquet::file::reader::{FileReader, RowGroupReader, SerializedFileReader};
use parquet::file::statistics::Statistics;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{Type as ParquetType, TypePtr};

use super::column::{CELLS_MAX, Leaf, Levels, RowGroup, leaves};
use crate::iceberg::manifest::{ColumnStatistics, DataFile};
use crate::iceberg::schema::{Field, Nested, Primitive, Schema, Type};

/// A merge combines smaller row groups up to these limits. It copies row groups of at least half this size without decoding them.
const GROUP_ROWS: usize = 128 << 10;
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
        let properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::try_new(1)?))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_statistics_truncate_length(Some(BOUND_BYTES_MAX))
            .set_offset_index_disabled(true)
            .set_data_page_row_count_limit(GROUP_ROWS)
            .set_column_dictionary_enabled("_offset".into(), false)
            .build();
        let root = ParquetType::group_type_builder("table").with_fields(parquet_fields(&schema.fields)?).build()?;
        let writer = SerializedFileWriter::new(Vec::new(), Arc::new(root), Arc::new(properties))?;
        let leaves = leaves(schema);
        Ok(FileWriter { writer, collected: RowGroup::new(&leaves), leaves, collected_bytes: 0, checksum: Crc::new() })
    }

    /// Adds a row group with the writer's schema.
    pub fn write(&mut self, group: &RowGroup) -> Result<()> {
        let mut writer = self.writer.next_row_group()?;
        for column in &group.columns {
            let mut chunk = writer.next_column()?.ok_or_else(|| ParquetError::General("too many columns".into()))?;
            column.write(chunk.untyped())?;
            chunk.close()?;
        }
        writer.close().map(drop)
    }

    /// Returns the size of the row groups that are encoded so far.
    pub fn bytes(&self) -> usize {
        self.writer.bytes_written()
    }

    /// Adds all rows of a file with the writer's schema or an older schema.
    pub fn merge(&mut self, file: &Bytes) -> Result<()> {
        let reader = SerializedFileReader::new(file.clone())?;
        for (index, group) in reader.metadata().row_groups().iter().enumerate() {
            let is_large = 2 * group.num_rows() >= GROUP_ROWS as i64 || 2 * group.total_byte_size() >= GROUP_BYTES;
            if is_large && group.num_columns() == self.leaves.len() {
                self.copy(file, group)?;
                continue;
            }
            self.collected.append(decode(&*reader.get_row_group(index)?, &self.leaves)?);
            self.collected_bytes += group.total_byte_size();
            if self.collected.rows >= GROUP_ROWS
                || self.collected_bytes >= GROUP_BYTES
                || self.collected.cells() >= CELLS_MAX
            {
                self.write_collected()?;
            }
        }
        Ok(())
    }

    fn copy(&mut self, file: &Bytes, group: &RowGroupMetaData) -> Result<()> {
        let mut writer = self.writer.next_row_group()?;
        for chunk in group.columns() {
            let encoded = ColumnCloseResult {
                bytes_written: chunk.compressed_size().try_into()?,
                rows_written: group.num_rows().try_into()?,
                metadata: chunk.clone(),
                bloom_filter: None,
                column_index: None,
                offset_index: None,
            };
            writer.append_column(file, encoded)?;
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
        // Engines do not use the statistics of fields in lists.
        let columns = self.leaves.iter().enumerate().filter(|(_, leaf)| leaf.levels.repetition == 0);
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

/// Reads a row group. Fields that the file lacks are null.
fn decode(reader: &dyn RowGroupReader, leaves: &[Leaf]) -> Result<RowGroup> {
    let mut group = RowGroup { rows: reader.metadata().num_rows().try_into()?, ..RowGroup::new(leaves) };
    let infos = reader.metadata().columns().iter().map(|chunk| chunk.column_descr().self_type().get_basic_info());
    let stored: HashMap<i32, usize> =
        infos.zip(0..).filter(|(info, _)| info.has_id()).map(|(info, at)| (info.id(), at)).collect();
    let (present, absent): (Vec<usize>, Vec<usize>) =
        (0..leaves.len()).partition(|at| stored.contains_key(&leaves[*at].id));
    for &at in &present {
        group.columns[at].read(reader.get_column_reader(stored[&leaves[at].id])?, group.rows)?;
    }
    for at in absent {
        // The nearest stored relative shows where the structs around the new field are null, and how long the lists are.
        let shared =
            |other: usize| leaves[at].structs.iter().zip(&leaves[other].structs).take_while(|(a, b)| a == b).count();
        let sibling = present.iter().copied().max_by_key(|other| shared(*other));
        let sibling = sibling.ok_or_else(|| ParquetError::General("a file has no column of the table".into()))?;
        let parent = leaves[at].structs[..shared(sibling)].last().map_or(Levels::default(), |(_, levels)| *levels);
        let [column, sibling] = group.columns.get_disjoint_mut([at, sibling]).expect("only the sibling is stored");
        column.push_nulls_like(sibling, parent);
    }
    Ok(group)
}

/// Combines the statistics of a column's chunks. Parquet and Iceberg encode bounds in the same way.
fn statistics<'a>(leaf: &Leaf, chunks: impl Iterator<Item = &'a ColumnChunkMetaData> + Clone) -> ColumnStatistics {
    let nulls = |chunk: &ColumnChunkMetaData| i64::try_from(chunk.statistics()?.null_count_opt()?).ok();
    let bound = |side: fn(&Statistics) -> Option<&[u8]>, wanted: Ordering| {
        let with_values = chunks.clone().filter(|chunk| nulls(chunk) != Some(chunk.num_values()));
        let bounds: Vec<&[u8]> = with_values.map(|chunk| side(chunk.statistics()?)).collect::<Option<_>>()?;
        let extreme = bounds.into_iter().reduce(|a, b| if compare(leaf.kind, b, a) == wanted { b } else { a })?;
        (extreme.len() <= 2 * BOUND_BYTES_MAX).then(|| extreme.to_vec())
    };
    ColumnStatistics {
        id: leaf.id,
        bytes: chunks.clone().map(ColumnChunkMetaData::compressed_size).sum(),
        nulls: chunks.clone().map(nulls).sum(),
        lower: bound(Statistics::min_bytes_opt, Ordering::Less),
        upper: bound(Statistics::max_bytes_opt, Ordering::Greater),
    }
}

fn compare(kind: Primitive, a: &[u8], b: &[u8]) -> Ordering {
    fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
        bytes.try_into().unwrap_or([0; N])
    }
    match parquet_primitive(kind).0 {
        Physical::INT32 => i32::from_le_bytes(array(a)).cmp(&i32::from_le_bytes(array(b))),
        Physical::INT64 => i64::from_le_bytes(array(a)).cmp(&i64::from_le_bytes(array(b))),
        Physical::DOUBLE => f64::from_le_bytes(array(a)).total_cmp(&f64::from_le_bytes(array(b))),
        _ => a.cmp(b),
    }
}

fn parquet_fields(fields: &[Field]) -> Result<Vec<TypePtr>> {
    fields.iter().map(|field| parquet_field(field.id, &field.name, &field.kind)).collect()
}

fn parquet_field(id: i32, name: &str, kind: &Type) -> Result<TypePtr> {
    let group = ParquetType::group_type_builder(name).with_repetition(Repetition::OPTIONAL).with_id(Some(id));
    let field = match kind {
        Type::Primitive(kind) => {
            let (physical, logical) = parquet_primitive(*kind);
            let field = ParquetType::primitive_type_builder(name, physical).with_logical_type(logical);
            field.with_repetition(Repetition::OPTIONAL).with_id(Some(id)).build()
        }
        Type::Nested(Nested::Struct { fields }) => group.with_fields(parquet_fields(fields)?).build(),
        Type::Nested(Nested::List { element_id, element, .. }) => {
            let repeated = ParquetType::group_type_builder("list").with_repetition(Repetition::REPEATED);
            let repeated = repeated.with_fields(vec![parquet_field(*element_id, "element", element)?]).build()?;
            group.with_logical_type(Some(LogicalType::List)).with_fields(vec![Arc::new(repeated)]).build()
        }
    };
    field.map(Arc::new)
}

fn parquet_primitive(kind: Primitive) -> (Physical, Option<LogicalType>) {
    match kind {
        Primitive::Boolean => (Physical::BOOLEAN, None),
        Primitive::Int => (Physical::INT32, None),
        Primitive::Long => (Physical::INT64, None),
        Primitive::Double => (Physical::DOUBLE, None),
        Primitive::Date => (Physical::INT32, Some(LogicalType::Date)),
        Primitive::Timestamp => (Physical::INT64, Some(LogicalType::timestamp(false, TimeUnit::MICROS))),
        Primitive::Timestamptz => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
        Primitive::String => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Primitive::Binary => (Physical::BYTE_ARRAY, None),
    }
}
