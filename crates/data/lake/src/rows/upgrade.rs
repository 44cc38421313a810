//! Repairs a table that is older than profiles. There, the first values fixed a type, and other values went to `_rest`.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use columns::json::Document;
use columns::{Column, Form, Layout, Scalar, property};
use parquet::errors::Result;
use parquet::file::reader::{FileReader, SerializedFileReader};
use serde_json::json;

use super::evolution::{Causes, Columns, Stored};
use super::rewrite::{Source, malformed};
use crate::iceberg::metadata::Metadata;
use crate::iceberg::schema::{Field, Nested, Primitive, Type};

const CAUSE: &str = "values that an earlier version of the lake stored";

/// Returns the columns of a table without a profile, which can also be a new table. Columns with misfits are hidden.
pub fn adopt(metadata: &Metadata, has_rows: bool) -> Columns {
    let misfits = metadata.properties.get(property::MISFITS).and_then(|text| serde_json::from_str(text).ok());
    let misfits: BTreeMap<String, u64> = misfits.unwrap_or_default();
    let mut columns =
        Columns { last_id: metadata.last_column_id, has_rows, needs_scan: has_rows, ..Columns::default() };
    columns.in_rest = (!has_rows).then(Default::default);
    columns.profile.keeps_envelopes = has_rows;
    for field in metadata.schema().fields.iter().filter(|field| has_rows && field.is_from_value()) {
        let has_misfits =
            misfits.keys().any(|path| *path == field.name || path.starts_with(&format!("{}.", field.name)));
        let mut stored = Stored { column: column(field), field: field.clone(), misfits: BTreeMap::new(), cause: None };
        stored.set_cause(has_misfits.then(|| CAUSE.to_owned()));
        columns.current.push(stored);
    }
    // The columns keep their order, and remain even if retention has deleted their values.
    if let Ok(document) = Document::parse(example_of(&columns.layout()).as_bytes(), &mut Vec::new()) {
        columns.profile.observe(&document, &mut |_, _| {});
    }
    columns
}

fn column(field: &Field) -> Column {
    Column { field: field.name.clone(), name: field.name.clone(), kind: kind(&field.kind) }
}

fn kind(stored: &Type) -> columns::Type {
    match stored {
        Type::Primitive(kind) => {
            let form = if *kind == Primitive::String || kind.is_time() { Form::Quoted } else { Form::Bare };
            columns::Type::Scalar(Scalar::new(*kind, form))
        }
        Type::Nested(Nested::Struct { fields }) => {
            columns::Type::Struct(Layout::new(fields.iter().map(column).collect()))
        }
        Type::Nested(Nested::List { element, .. }) => columns::Type::List(kind(element).into()),
        Type::Nested(Nested::Map { value, .. }) => columns::Type::Map(kind(value).into()),
    }
}

fn example_of(layout: &Layout) -> String {
    let members = layout.columns().iter().map(|column| format!("{}:{}", json!(column.field), example(&column.kind)));
    format!("{{{}}}", Vec::from_iter(members).join(","))
}

fn example(kind: &columns::Type) -> String {
    match kind {
        columns::Type::Struct(layout) => example_of(layout),
        columns::Type::List(element) => format!("[{}]", example(element)),
        columns::Type::Scalar(Scalar { kind: Primitive::Long, .. }) => "0".to_owned(),
        columns::Type::Scalar(Scalar { kind: Primitive::Double, .. }) => "0.0".to_owned(),
        columns::Type::Scalar(Scalar { kind: Primitive::Boolean, .. }) => "true".to_owned(),
        _ => "\"\"".to_owned(),
    }
}

/// Adds the values of a file to the profile, and hides the columns that have values in `_rest`.
pub fn scan(columns: &mut Columns, file: Bytes) -> Result<()> {
    let (reader, layout) = (SerializedFileReader::new(file)?, columns.layout());
    let (mut incomplete, mut tokens) = (HashSet::new(), Vec::new());
    let is_text = |stored: &Stored| stored.field.kind == Type::Primitive(Primitive::String);
    for index in 0..reader.num_row_groups() {
        let source = Source::new(reader.get_row_group(index)?)?;
        for stored in columns.current.iter().filter(|stored| !is_text(stored)) {
            source.restore(stored, |_, value| {
                columns.profile.observe(&value, &mut |_, _| {});
                Ok(())
            })?;
        }
        for rest in source.rest()?.into_iter().flatten() {
            let rest = Document::parse(rest.as_bytes(), &mut tokens).map_err(|_| malformed())?;
            columns.profile.observe(&rest, &mut |_, _| {});
            layout.assign(&rest, 0, |position, _| incomplete.extend(position));
        }
    }
    incomplete.into_iter().for_each(|position| columns.current[position].set_cause(Some(CAUSE.to_owned())));
    Ok(())
}

/// Ends the scan of all files. The hidden columns then widen like any others.
pub fn finish(columns: &mut Columns, declarations: &str) {
    columns.retired.extend(columns.current.extract_if(.., |stored| stored.cause.is_some()));
    columns.declarations = declarations.to_owned();
    columns.evolve(&Causes::new(), CAUSE);
    columns.needs_scan = false;
}
