//! Reads stored row groups, and fills the hidden columns that they lack.

use std::collections::HashMap;

use columns::Cell;
use columns::json::{Document, quote};
use parquet::errors::{ParquetError, Result};
use parquet::file::reader::RowGroupReader;

use super::column::{CELLS_MAX, Column, Cursor, Leaf, leaves};
use super::completing;
use super::erasure::RowId;
use super::evolution::{Columns, Stored};
use super::node::{Input, Node};
use super::{Misfits, RecordId};
use crate::iceberg::schema::{Primitive, id};

/// Each new field in a list adds a null for each stored element, so a row group can grow by a large factor.
const WIDENED_CELLS_MAX: usize = 16 * CELLS_MAX;
/// The same for the JSON that other versions of a schema add. Each new name repeats a stored value.
const ADDED_BYTES_MAX: usize = 1 << 30;
const TOO_LARGE: &str = "the new names and defaults of a schema need too much memory in older rows. To convert the topic again, \
    stop the lake and delete the folders topics/TOPIC and errors/TOPIC. That loses the rows that the topic no longer has";

pub fn malformed() -> ParquetError {
    ParquetError::General("the values of a file contradict the table's schema".to_owned())
}

/// A row group of a stored file.
pub struct Source<'a> {
    pub reader: Box<dyn RowGroupReader + 'a>,
    pub rows: usize,
    /// The position of each column chunk, by its field id.
    pub chunks: HashMap<i32, usize>,
}

impl<'a> Source<'a> {
    pub fn new(reader: Box<dyn RowGroupReader + 'a>) -> Result<Source<'a>> {
        let infos = reader.metadata().columns().iter().map(|chunk| chunk.column_descr().self_type().get_basic_info());
        let chunks = infos.zip(0..).filter(|(info, _)| info.has_id()).map(|(info, at)| (info.id(), at)).collect();
        Ok(Source { rows: reader.metadata().num_rows().try_into()?, chunks, reader })
    }

    pub fn has(&self, stored: &Stored) -> bool {
        leaves([&stored.field]).iter().any(|leaf| self.chunks.contains_key(&leaf.id))
    }

    /// Decodes one of `all` leaves. A leaf that the file lacks is null.
    pub fn read(&self, leaf: &Leaf, all: &[Leaf]) -> Result<Column> {
        let mut column = Column::new(leaf);
        if let Some(chunk) = self.chunks.get(&leaf.id) {
            column.read(self.reader.get_column_reader(*chunk)?, self.rows)?;
            return Ok(column);
        }

        // The nearest stored relative shows where the structs around the new field are null, and how long the lists
        // are.
        let shared = |other: &Leaf| leaf.structs.iter().zip(&other.structs).take_while(|(a, b)| a == b).count();
        match all.iter().filter(|it| shared(it) > 0 && self.chunks.contains_key(&it.id)).max_by_key(|it| shared(it)) {
            Some(sibling) => column.push_nulls_like(&self.read(sibling, all)?, leaf.structs[shared(sibling) - 1].1),
            None => {
                for _ in 0..self.rows {
                    column.push_levels(0, 0);
                }
            }
        }
        Ok(column)
    }

    /// Returns a value for each row of a top-level column of the record itself.
    fn cells<T>(&self, id: i32, kind: Primitive, convert: fn(Cell) -> Option<T>) -> Result<Vec<Option<T>>> {
        let column = self.read(&Leaf::top_level(id, kind), &[])?;
        let mut cursor = column.cursor();
        Ok((0..self.rows).map(|_| cursor.take_optional().and_then(convert)).collect())
    }

    /// Returns `_rest` of each row.
    pub fn rest(&self) -> Result<Vec<Option<String>>> {
        self.texts(id::REST)
    }

    /// Returns a top-level column of strings.
    pub fn texts(&self, id: i32) -> Result<Vec<Option<String>>> {
        self.cells(id, Primitive::String, |cell| if let Cell::Text(text) = cell { Some(text.into()) } else { None })
    }

    /// Returns `_key_bytes` of each row.
    pub fn key_bytes(&self) -> Result<Vec<Option<Vec<u8>>>> {
        self.cells(id::KEY_BYTES, Primitive::Binary, |cell| if let Cell::Bytes(it) = cell { Some(it) } else { None })
    }

    pub fn integers(&self, id: i32, kind: Primitive) -> Result<Vec<Option<i64>>> {
        self.cells(id, kind, |cell| if let Cell::Integer(it) = cell { Some(it as i64) } else { None })
    }

    pub fn row_ids(&self) -> Result<Vec<RowId>> {
        let rows = self.records()?.into_iter().zip(self.integers(id::TIMESTAMP, Primitive::Timestamptz)?);
        Ok(rows.map(|(record, micros)| (record.offset, record.partition, micros.map(|it| it / 1000))).collect())
    }

    fn records(&self) -> Result<Vec<RecordId>> {
        let pairs =
            self.integers(id::PARTITION, Primitive::Int)?.into_iter().zip(self.integers(id::OFFSET, Primitive::Long)?);
        let records = pairs.map(|(partition, offset)| Some(RecordId { partition: partition? as i32, offset: offset? }));
        records.collect::<Option<_>>().ok_or_else(malformed)
    }

    /// Calls `visit` for each row, with an object whose only member is the field of a column.
    pub fn restore(&self, stored: &Stored, mut visit: impl FnMut(usize, Document) -> Result<()>) -> Result<()> {
        let mut kind = stored.column.kind.clone();
        let mut leaves = leaves([&stored.field]);
        // Each field that is newer than the file would need a null for each element of the lists around it.
        if let Some(present) = kind.with_leaves(&mut leaves.iter().map(|leaf| self.chunks.contains_key(&leaf.id))) {
            kind = present;
            leaves.retain(|leaf| self.chunks.contains_key(&leaf.id));
        }
        if kind.leaves() != leaves.len() {
            return Err(malformed());
        }

        let node = Node::top_level(&kind);
        let columns = leaves.iter().map(|leaf| self.read(leaf, &leaves)).collect::<Result<Vec<Column>>>()?;
        let mut cursors: Vec<Cursor> = columns.iter().map(Column::cursor).collect();
        let mut text = format!("{{{}:", serde_json::json!(stored.column.field));
        let mut tokens = Vec::new();
        let start = text.len();

        for row in 0..self.rows {
            text.truncate(start);
            node.restore(&mut cursors, &mut text).ok_or_else(malformed)?;
            text.push('}');
            if let Ok(document) = Document::parse(text.as_bytes(), &mut tokens) {
                visit(row, document)?;
                continue;
            }

            // Strings that contain JSON have exceeded a limit of the parser.
            // One such record must not hide a column for ever.
            let value = text.split_off(start);
            quote(&value[..value.len() - 1], &mut text);
            text.push('}');
            visit(row, Document::parse(text.as_bytes(), &mut tokens).map_err(|_| malformed())?)?;
        }
        Ok(())
    }

    /// Returns the leaves of the hidden columns that the row group lacks, and the new `_rest`, by their field ids.
    /// `added` counts the bytes that the rows get from other versions of their schemas.
    pub fn widen(&self, columns: &Columns, misfits: &mut Misfits, added: &mut usize) -> Result<HashMap<i32, Column>> {
        let lacking = Vec::from_iter(columns.hidden().filter(|it| !self.has(it)));
        let mut filled = HashMap::new();
        if columns.hides_value && self.chunks.contains_key(&id::TEXT_VALUE) {
            filled.insert(id::VALUE, self.read(&Leaf::top_level(id::TEXT_VALUE, Primitive::Binary), &[])?);
        }
        if lacking.is_empty() {
            return Ok(filled);
        }

        let mut rest = self.rest()?;
        let records = self.records()?;
        let completions = completing::completions(self, columns)?;
        for new in lacking {
            let leaves = leaves([&new.field]);
            let name = &new.column.field;
            let old = columns.retired.iter().find(|old| old.column.field == *name && self.has(old));
            let mut target = Target {
                name,
                node: Node::top_level(&new.column.kind),
                columns: leaves.iter().map(Column::new).collect(),
            };

            let cells_max = WIDENED_CELLS_MAX.saturating_sub(filled.values().map(Column::cells).sum());
            let mut completed = completing::Field::read(self, columns, &completions, name)?;
            self.restore(old.unwrap_or(new), |row, stored| {
                let value = completed.take(row, &mut rest[row]).unwrap_or(stored);
                *added += value.source(0).len().saturating_sub(stored.source(0).len());
                if *added > ADDED_BYTES_MAX {
                    return Err(ParquetError::General(TOO_LARGE.to_owned()));
                }
                target.add(value, &mut rest[row], records[row]).ok_or_else(malformed)?;
                target.check_size(cells_max)
            })?;

            target.node.collect_misfits(new.field.id, "", misfits);
            filled.extend(leaves.iter().map(|leaf| leaf.id).zip(target.columns));
        }

        let column = filled.entry(id::REST).or_insert(Column::new(&Leaf::top_level(id::REST, Primitive::String)));
        for rest in rest {
            column.push_bytes(rest.map(Into::into), 1, 0);
        }
        Ok(filled)
    }
}

/// A hidden column that is being filled.
struct Target<'a> {
    name: &'a str,
    node: Node<'a>,
    columns: Vec<Column>,
}

impl Target<'_> {
    fn check_size(&self, cells_max: usize) -> Result<()> {
        if self.columns.iter().map(Column::cells).sum::<usize>() <= cells_max {
            return Ok(());
        }
        let name = self.name.escape_debug();
        Err(ParquetError::General(format!(
            "the new type of `{name}` needs too much memory. Declare `{name}:string` in yeoul.table.columns"
        )))
    }

    /// Adds the value from `_rest`, or else the restored value.
    /// Afterwards, `_rest` has it only if the column cannot give it back.
    fn add(&mut self, restored: Document, rest: &mut Option<String>, record: RecordId) -> Option<()> {
        let mut tokens = Vec::new();
        let parsed = rest.as_ref().map(|rest| Document::parse(rest.as_bytes(), &mut tokens)).transpose().ok()?;
        let original = parsed.and_then(|rest| Some((rest, rest.member(0, self.name)?)));
        let (document, index) = original.unwrap_or((restored, restored.members(0).next()?));

        let is_whole = self.node.add(&Input { document, bytes: None, record }, index, 0, &mut self.columns);
        if is_whole && original.is_some() {
            *rest =
                document.excerpt(&Vec::from_iter(document.members(0).filter(|it| document.text(it - 1) != self.name)));
        } else if !is_whole && original.is_none() {
            let added = restored.source(0);
            let open = rest.as_ref().and_then(|rest| rest.strip_suffix('}'));
            *rest = Some(open.map_or(added.to_owned(), |open| format!("{open},{}", &added[1..])));
        }
        Some(())
    }
}
