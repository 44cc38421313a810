//! Gives stored rows the defaults and the names of schemas that are newer than their file.

use std::collections::BTreeSet;

use columns::json::{Document, Token};
use columns::outline::Label;
use columns::{Completion, Payload};
use parquet::errors::Result;

use super::evolution::Columns;
use super::rewrite::Source;
use crate::iceberg::schema::{Primitive, id};

/// Returns the changes of each row.
pub fn completions<'a>(source: &Source, columns: &'a Columns) -> Result<Vec<Option<Completion<'a>>>> {
    let ids = source.integers(id::SCHEMA_ID, Primitive::Int)?.into_iter().zip(source.texts(id::SCHEMA_GUID)?);
    let completions = ids.zip(source.texts(id::SCHEMA_NAME)?).map(|((number, guid), name)| {
        let label = Label { id: number.map(|it| it.to_string()).or(guid)?, name: name.unwrap_or_default() };
        columns.profile.writers.resolution().completion(&label, columns.profile.stores_after)
    });
    Ok(completions.collect())
}

/// A top-level field in the rows of a row group.
pub struct Field<'a> {
    name: &'a str,
    completions: &'a [Option<Completion<'a>>],
    /// For each row that changes, an object with the stored field from which this field gets its value.
    inputs: Vec<Option<String>>,
    payload: Payload,
    tokens: Vec<Token>,
}

impl<'a> Field<'a> {
    pub fn read(
        source: &Source,
        columns: &Columns,
        completions: &'a [Option<Completion<'a>>],
        name: &'a str,
    ) -> Result<Field<'a>> {
        let origins = Vec::from_iter(completions.iter().map(|it| it.map(|completion| completion.source(name))));
        let mut tokens = Vec::new();
        // If `_rest` has the field, its column has only a part.
        let mut inputs = Vec::from_iter(source.rest()?.into_iter().zip(&origins).map(|(rest, origin)| {
            let rest = rest?;
            let origin = (*origin)?;
            let rest = Document::parse(rest.as_bytes(), &mut tokens).ok()?;
            rest.excerpt(&[rest.member(0, origin)?])
        }));

        for origin in BTreeSet::from_iter(origins.iter().flatten().copied()) {
            let mut all = columns.current.iter().chain(&columns.retired);
            let Some(stored) = all.find(|it| it.column.field == origin && source.has(it)) else { continue };
            source.restore(stored, |row, value| {
                if origins[row] == Some(origin) {
                    inputs[row].get_or_insert_with(|| value.source(0).to_owned());
                }
                Ok(())
            })?;
        }

        Ok(Field { name, completions, inputs, payload: Payload::default(), tokens })
    }

    /// Returns an object with only the completed field, and removes the field from `_rest`.
    /// `None` if the stored value stays.
    pub fn take(&mut self, row: usize, rest: &mut Option<String>) -> Option<Document<'_>> {
        let completion = self.completions[row]?;
        let input = Document::parse(self.inputs[row].as_deref().unwrap_or("{}").as_bytes(), &mut self.tokens).ok()?;
        let field = completion.field(&input, self.name, &mut self.payload)?;

        if let Some(text) = rest.as_deref() {
            let mut tokens = Vec::new();
            let all = Document::parse(text.as_bytes(), &mut tokens).ok()?;
            *rest = all.excerpt(&Vec::from_iter(all.members(0).filter(|at| all.text(at - 1) != self.name)));
        }
        Some(field)
    }
}
