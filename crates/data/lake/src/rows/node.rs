//! Splits a JSON value into Parquet columns with their levels, and joins it again.

use std::ops::Range;

use bytes::Bytes;
use columns::json::{Document, Kind, quote};
use columns::{Cell, Layout, Scalar, Type};

use super::column::{Column, Cursor, Levels};
use super::{Misfit, Misfits, RecordId};

/// The fields of a record.
pub struct Input<'a> {
    pub document: Document<'a>,
    /// The document's text, if columns can share it.
    pub bytes: Option<&'a Bytes>,
    pub record: RecordId,
}

/// A field, with its place among the columns of a row group.
pub struct Node<'a> {
    shape: Shape<'a>,
    levels: Levels,
    columns: Range<usize>,
    misfit: Option<Misfit>,
}

enum Shape<'a> {
    /// With the definition level of its values.
    Leaf(Scalar, i16),
    Struct(Members<'a>),
    List(Box<Node<'a>>),
    /// With the values. The keys are in the first column.
    Map(Box<Node<'a>>),
}

impl<'a> Node<'a> {
    /// Returns a top-level field whose columns start at 0.
    pub fn top_level(kind: &'a Type) -> Node<'a> {
        Node::new(kind, Levels::default().field(), 0)
    }

    fn new(kind: &'a Type, levels: Levels, first: usize) -> Node<'a> {
        let shape = match kind {
            Type::Scalar(scalar) => Shape::Leaf(*scalar, levels.definition),
            Type::Mixed(_) => Shape::Leaf(Scalar::MIXED, levels.field().definition),
            Type::Struct(layout) => Shape::Struct(Members::new(layout, levels, first)),
            Type::List(element) => Shape::List(Node::new(element, levels.element(), first).into()),
            Type::Map(value) => Shape::Map(Node::new(value, levels.element(), first + 1).into()),
        };
        Node { shape, levels, columns: first..first + kind.leaves(), misfit: None }
    }

    /// `id` is the field id of the top-level column, and `path` leads from there to this field.
    pub fn collect_misfits(&self, id: i32, path: &str, found: &mut Misfits) {
        match &self.shape {
            Shape::Leaf(..) => {}
            Shape::List(element) => element.collect_misfits(id, &format!("{path}.element"), found),
            Shape::Map(value) => value.collect_misfits(id, &format!("{path}.value"), found),
            Shape::Struct(members) => {
                for (node, column) in members.nodes.iter().zip(members.layout.columns()) {
                    node.collect_misfits(id, &format!("{path}.{}", column.name), found);
                }
            }
        }

        if let Some(misfit) = self.misfit {
            found.entry((id, path.to_owned())).and_modify(|known| known.count += misfit.count).or_insert(misfit);
        }
    }

    fn add_levels(&self, definition: i16, repetition: i16, columns: &mut [Column]) {
        for column in columns[self.columns.clone()].iter_mut() {
            column.push_levels(definition, repetition);
        }
    }

    pub fn add_null(&self, repetition: i16, columns: &mut [Column]) {
        self.add_levels(self.levels.definition - 1, repetition, columns);
    }

    /// Adds a JSON value, with nulls for the parts that do not fit. Returns whether [`Node::restore`] can give it back.
    pub fn add(&mut self, input: &Input, index: usize, repetition: i16, columns: &mut [Column]) -> bool {
        let document = &input.document;
        let kind = input.document.token(index).kind;
        match (&mut self.shape, kind) {
            (_, Kind::Null) => {}
            (Shape::Leaf(scalar, definition), _) => {
                if let Some((cell, is_whole)) = scalar.convert(document, index) {
                    columns[self.columns.start].push(cell, input.bytes, *definition, repetition);
                    return is_whole;
                }
            }
            (Shape::Struct(members), Kind::Object) => return members.add(input, index, repetition, columns).is_empty(),
            (Shape::List(_), Kind::Array) => {
                return self.add_entries(input, document.elements(index).map(|it| (None, it)), repetition, columns);
            }
            (Shape::Map(_), Kind::Object) => {
                let entries = Layout::entries(document, index).into_iter().map(|(key, it)| (Some(Cell::Text(key)), it));
                return self.add_entries(input, entries, repetition, columns);
            }
            _ => {}
        }

        self.add_null(repetition, columns);
        if kind != Kind::Null {
            self.misfit.get_or_insert(Misfit { count: 0, first: input.record }).count += 1;
        }
        kind == Kind::Null
    }

    /// Adds the elements of a list, or the keys and values of a map.
    fn add_entries<'k>(
        &mut self,
        input: &Input,
        entries: impl Iterator<Item = (Option<Cell<'k>>, usize)>,
        mut repetition: i16,
        columns: &mut [Column],
    ) -> bool {
        let mut entries = entries.peekable();
        let mut is_whole = true;
        if entries.peek().is_none() {
            self.add_levels(self.levels.definition, repetition, columns);
        } else if let Shape::List(inner) | Shape::Map(inner) = &mut self.shape {
            for (key, index) in entries {
                if let Some(key) = key {
                    columns[self.columns.start].push(key, input.bytes, self.levels.key().definition, repetition);
                }
                is_whole &= inner.add(input, index, repetition, columns);
                repetition = inner.levels.repetition;
            }
        }
        is_whole
    }

    /// Appends the next value as JSON. `None` if the columns end too early.
    pub fn restore(&self, cursors: &mut [Cursor], out: &mut String) -> Option<()> {
        let definition = cursors.get(self.columns.start)?.definition()?;
        match &self.shape {
            _ if definition < self.levels.definition => self.skip("null", cursors, out),
            Shape::Leaf(scalar, _) => cursors[self.columns.start].take().map(|cell| scalar.restore(cell, out)),
            Shape::Struct(members) => members.restore(cursors, out),
            Shape::List(_) if definition == self.levels.definition => self.skip("[]", cursors, out),
            Shape::Map(_) if definition == self.levels.definition => self.skip("{}", cursors, out),
            Shape::List(inner) | Shape::Map(inner) => self.restore_entries(inner, cursors, out),
        }
    }

    fn skip(&self, text: &str, cursors: &mut [Cursor], out: &mut String) -> Option<()> {
        out.push_str(text);
        for cursor in cursors.get_mut(self.columns.clone())? {
            cursor.skip();
        }
        Some(())
    }

    fn restore_entries(&self, inner: &Node, cursors: &mut [Cursor], out: &mut String) -> Option<()> {
        let is_map = matches!(self.shape, Shape::Map(_));
        out.push(if is_map { '{' } else { '[' });
        loop {
            if is_map {
                quote(&Scalar::MIXED.print(cursors[self.columns.start].take()?), out);
                out.push(':');
            }
            inner.restore(cursors, out)?;
            if cursors[self.columns.start].repetition() < inner.levels.repetition {
                out.push(if is_map { '}' } else { ']' });
                return Some(());
            }
            out.push(',');
        }
    }
}

/// The fields of a struct.
pub struct Members<'a> {
    layout: &'a Layout,
    pub nodes: Vec<Node<'a>>,
    /// The index of each field's value in the current object. If the object repeats a name, the last value counts.
    values: Vec<Option<usize>>,
}

impl<'a> Members<'a> {
    pub fn new(layout: &'a Layout, parent: Levels, mut first: usize) -> Members<'a> {
        let nodes = layout.columns().iter().map(|column| {
            let node = Node::new(&column.kind, parent.field(), first);
            first = node.columns.end;
            node
        });
        Members { layout, nodes: nodes.collect(), values: vec![None; layout.columns().len()] }
    }

    /// Adds an object. Returns the indexes of the values that the columns cannot give back, in ascending order.
    pub fn add(&mut self, input: &Input, object: usize, repetition: i16, columns: &mut [Column]) -> Vec<usize> {
        let mut rest = Vec::new();
        self.layout.assign(&input.document, object, |position, index| match position {
            Some(position) => self.values[position] = Some(index),
            None => rest.push(index),
        });

        for (node, value) in self.nodes.iter_mut().zip(&mut self.values) {
            match value.take() {
                Some(index) if node.add(input, index, repetition, columns) => {}
                Some(index) => rest.push(index),
                None => node.add_null(repetition, columns),
            }
        }
        rest.sort_unstable();
        rest
    }

    fn restore(&self, cursors: &mut [Cursor], out: &mut String) -> Option<()> {
        out.push('{');
        let start = out.len();
        for (node, column) in self.nodes.iter().zip(self.layout.columns()) {
            if cursors.get(node.columns.start)?.definition()? < node.levels.definition {
                node.skip("", cursors, out)?;
                continue;
            }

            if out.len() > start {
                out.push(',');
            }
            quote(&column.field, out);
            out.push(':');
            node.restore(cursors, out)?;
        }
        out.push('}');
        Some(())
    }
}
