//! Writes JSON values so that DuckDB reads the same values as the lake's table has (pure).

use std::collections::BTreeMap;

use columns::json::{Document, Kind, quote};
use columns::{Cell, Layout, Primitive, Scalar, Type};

/// Whether DuckDB reads the unchanged JSON of inferred columns exactly. It would round a decimal through a double.
pub fn is_plain(layout: &Layout) -> bool {
    fn is_plain_type(kind: &Type) -> bool {
        use Primitive::{Boolean, Double, Long, String};
        match kind {
            Type::Scalar(scalar) => matches!(scalar.kind, Boolean | Long | Double | String),
            Type::List(element) => is_plain_type(element),
            Type::Struct(layout) => is_plain(layout),
            Type::Mixed(_) | Type::Map(_) => false,
        }
    }
    layout.untyped.is_empty() && layout.columns().iter().all(|it| it.name == it.field && is_plain_type(&it.kind))
}

/// Converts the fields of a record.
pub struct Writer<'a> {
    pub document: Document<'a>,
    pub out: &'a mut String,
    /// The number of values that did not fit, by the path of their column.
    pub misfits: &'a mut BTreeMap<String, u64>,
    /// The names around the current value.
    pub path: Vec<&'a str>,
}

impl<'a> Writer<'a> {
    /// Writes the members of an object. Returns the indexes of the values that belong in `_rest`, in ascending order.
    pub fn members(&mut self, layout: &'a Layout, object: usize) -> Vec<usize> {
        let mut values = Vec::new();
        let mut rest = Vec::new();
        layout.assign(&self.document, object, |position, index| match position {
            Some(position) => values.push((position, index)),
            None => rest.push(index),
        });

        values.sort_unstable();
        // If the object repeats a name, the last value counts.
        for &(position, index) in values.chunk_by(|a, b| a.0 == b.0).filter_map(<[_]>::last) {
            let column = &layout.columns()[position];
            let is_whole = self.entry(Some(&column.name), &column.name, &column.kind, index);
            if !is_whole {
                rest.push(index);
            }
        }
        rest.sort_unstable();
        rest
    }

    /// Writes a member or an element, with nulls for the parts that do not fit.
    /// Returns false if `_rest` must keep the original.
    fn entry(&mut self, key: Option<&str>, step: &'a str, kind: &'a Type, index: usize) -> bool {
        if !self.out.ends_with(['{', '[']) {
            self.out.push(',');
        }
        if let Some(key) = key {
            quote(key, self.out);
            self.out.push(':');
        }

        self.path.push(step);
        let is_null = self.document.token(index).kind == Kind::Null;
        let written = if is_null { None } else { self.value(kind, index) };
        if written.is_none() {
            self.out.push_str("null");
            if !is_null {
                *self.misfits.entry(self.path.join(".")).or_default() += 1;
            }
        }
        self.path.pop();
        written.unwrap_or(is_null)
    }

    /// Writes nothing and returns `None` for a misfit.
    fn value(&mut self, kind: &'a Type, index: usize) -> Option<bool> {
        let document = self.document;
        Some(match (kind, document.token(index).kind) {
            (Type::Scalar(scalar), _) => self.scalar(scalar, index)?,
            (Type::Mixed(name), _) => self.between("{", "}", |it| it.entry(Some(name), name, &TEXT, index)),
            (Type::Struct(layout), Kind::Object) => self.between("{", "}", |it| it.members(layout, index).is_empty()),
            (Type::List(element), Kind::Array) => self.between("[", "]", |writer| {
                let mut is_whole = true;
                for index in document.elements(index) {
                    is_whole &= writer.entry(None, "element", element, index);
                }
                is_whole
            }),
            (Type::Map(value), Kind::Object) => self.between("{", "}", |writer| {
                let mut is_whole = true;
                for (key, index) in Layout::entries(&document, index) {
                    is_whole &= writer.entry(Some(&key), "value", value, index);
                }
                is_whole
            }),
            _ => return None,
        })
    }

    fn between(&mut self, open: &str, close: &str, write: impl FnOnce(&mut Self) -> bool) -> bool {
        self.out.push_str(open);
        let is_whole = write(self);
        self.out.push_str(close);
        is_whole
    }

    /// DuckDB casts a string to each type without rounding.
    fn scalar(&mut self, scalar: &Scalar, index: usize) -> Option<bool> {
        let (cell, is_whole) = scalar.convert(&self.document, index)?;
        match cell {
            Cell::Bytes(bytes) => {
                quote(&String::from_iter(bytes.iter().map(|byte| format!("\\x{byte:02X}"))), self.out)
            }
            cell => quote(&scalar.print(cell), self.out),
        }
        Some(is_whole)
    }
}

static TEXT: Type = Type::Scalar(Scalar::MIXED);
