//! The Parquet of upsert tables: position delete files, and the key at each position of a data file.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use columns::key::Versions;
use columns::{Cell, Reader};
use parquet::basic::Repetition;
use parquet::errors::Result;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::schema::types::Type;

use super::column::{Leaf, Levels, RowGroup};
use super::file::{FileWriter, GROUP_ROWS, parquet_leaf};
use super::rewrite::{Source, malformed};
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::{Primitive, id};
use crate::upsert::Slot;
use crate::upsert::deletes::Deletes;
use crate::upsert::keys::{Identity, Keyed};

/// The columns of a delete file, with the field ids of Iceberg's specification.
const COLUMNS: [(i32, &str, Primitive); 2] =
    [(2_147_483_546, "file_path", Primitive::String), (2_147_483_545, "pos", Primitive::Long)];

fn leaves() -> [Leaf; 2] {
    COLUMNS.map(|(id, _, kind)| Leaf { levels: Levels::default(), ..Leaf::top_level(id, kind) })
}

/// Engines silently ignore an entry whose path is spelled differently from the manifest.
pub fn write_deletes(entries: &BTreeMap<&str, &[Slot]>, path: String) -> Result<(Bytes, DataFile)> {
    let fields = COLUMNS.iter().map(|(id, name, kind)| parquet_leaf(*id, name, *kind, Repetition::REQUIRED));
    let root = Type::group_type_builder("table").with_fields(fields.collect::<Result<_>>()?).build()?;
    let mut writer = FileWriter::with_root(Arc::new(root), leaves().into())?;

    let mut group = RowGroup::new(&leaves());
    for (data_file, slots) in entries {
        let data_file = Bytes::from(data_file.to_string());
        for slot in *slots {
            if group.columns[0].cells() == GROUP_ROWS {
                writer.write(&std::mem::replace(&mut group, RowGroup::new(&leaves())))?;
            }
            group.columns[0].push_bytes(Some(data_file.clone()), 0, 0);
            group.columns[1].push(Cell::Integer(slot.row.into()), None, 0, 0);
        }
    }
    writer.write(&group)?;

    let (content, mut file) = writer.finish(path)?;
    // Engines match the bounds with the paths of data files, so they must not be truncated.
    file.columns[0].lower = entries.keys().next().map(|path| Vec::from(*path));
    file.columns[0].upper = entries.keys().next_back().map(|path| Vec::from(*path));
    Ok((content, file))
}

/// Fails if an entry names no row of the table.
pub fn read_deletes(file: Bytes, deletes: &Deletes) -> Result<Vec<Slot>> {
    let reader = SerializedFileReader::new(file)?;
    let mut slots = Vec::new();
    for index in 0..reader.num_row_groups() {
        let source = Source::new(reader.get_row_group(index)?)?;
        let paths = source.read(&leaves()[0], &[])?;
        let rows = source.read(&leaves()[1], &[])?;
        let mut paths = paths.cursor();
        let mut rows = rows.cursor();
        while let (Some(Cell::Text(path)), Some(Cell::Integer(row))) = (paths.take(), rows.take()) {
            slots.push(deletes.slot(&path, row.try_into()?).ok_or_else(malformed)?);
        }
    }
    Ok(slots)
}

/// Calls `visit` with each row of a data file and its position.
pub fn read_keys(file: Bytes, mut visit: impl FnMut(Keyed, u32)) -> Result<()> {
    let reader = SerializedFileReader::new(file)?;
    let mut positions = 0..;
    let mut keys = Reader::default();
    for index in 0..reader.num_row_groups() {
        let source = Source::new(reader.get_row_group(index)?)?;
        for ((key, row), position) in source.texts(id::KEY)?.into_iter().zip(source.row_ids()?).zip(&mut positions) {
            // Only a new row looks for the other versions of its key.
            let key = Identity::of(key.ok_or_else(malformed)?.as_bytes(), &Versions::default(), &mut keys);
            visit(Keyed::new(key.map_err(|_| malformed())?, row), position);
        }
    }
    Ok(())
}
