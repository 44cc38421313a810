//! Schema evolution: which fields of the records become columns, and with which types.

use std::collections::{HashMap, HashSet};

use indexmap::IndexMap;

use super::Row;
use super::json::{Document, Kind};
use crate::iceberg::schema::{COLUMNS_MAX, Field, Nested, Primitive, Schema, Type, id};
use crate::settings::{Format, Settings};

/// Deeper fields do not become columns.
const DEPTH_MAX: usize = 10;
/// A batch contributes at most this many distinct fields. Objects with arbitrary keys would otherwise fill the memory.
const SAMPLES_MAX: usize = 10_000;
const NAME_BYTES_MAX: usize = 255;

/// The name of `_partition` for engines that reserve that name.
pub const PARTITION_ALIAS: &str = "_kafka_partition";

/// Names of columns that the lake may add later, and of the metadata columns of Iceberg's Java library and of PyArrow.
const RESERVED_NAMES: [&str; 12] = [
    "_value",
    PARTITION_ALIAS,
    "_file",
    "_pos",
    "_deleted",
    "_spec_id",
    "_row_id",
    "_last_updated_sequence_number",
    "__filename",
    "__batch_index",
    "__fragment_index",
    "__last_in_fragment",
];

/// Adds the declared top-level columns, and `_value` if the topic does not contain JSON.
pub(super) fn prepare(schema: &Schema, settings: &Settings, has_errors: bool, rows: &[Row]) -> Schema {
    let mut growth = Growth::of(schema, settings);
    let mut fields = schema.fields.clone();
    // A name with dots can be a path or a top-level name. The first record with the field decides.
    for (name, kind) in settings.columns.iter().filter(|(name, _)| !name.contains('.')) {
        growth.add(&mut fields, "", name, |growth, _| growth.column(*kind));
    }
    let is_undecided = !has_errors && !fields.iter().any(Field::is_from_value);
    let is_raw = || match settings.format {
        Format::Auto => is_undecided && lacks_json(rows),
        format => format == Format::Raw,
    };
    if !schema.has(id::VALUE) && is_raw() {
        fields.insert(fields.partition_point(Field::is_from_value), Field::raw_value());
    }
    Schema { fields, ..*schema }
}

/// Returns the declared columns that exist with another type.
pub fn conflicts(schema: &Schema, settings: &Settings) -> Vec<String> {
    if settings.columns.is_empty() { Vec::new() } else { Growth::of(schema, settings).conflicts }
}

/// Whether the rows have values, but none is a JSON object.
fn lacks_json(rows: &[Row]) -> bool {
    let mut tokens = Vec::new();
    let mut values = rows.iter().filter_map(Row::value).peekable();
    values.peek().is_some() && values.all(|value| Document::parse(value, &mut tokens).is_err())
}

/// Adds a column for each new field of the rows.
pub(super) fn evolve(schema: &Schema, settings: &Settings, rows: &[Row]) -> Schema {
    let (mut sample, mut room, mut tokens) = (Sample::default(), SAMPLES_MAX, Vec::new());
    for value in rows.iter().filter_map(Row::value) {
        if let Ok(document) = Document::parse(value, &mut tokens) {
            sample.observe(&document, 0, 0, &mut room);
        }
    }
    let mut fields = schema.fields.clone();
    Growth::of(schema, settings).extend_fields(&mut fields, "", &sample);
    Schema { fields, ..*schema }
}

/// How often a field had each kind of value.
#[derive(Default)]
struct Sample {
    booleans: usize,
    integers: usize,
    decimals: usize,
    strings: usize,
    objects: usize,
    arrays: usize,
    members: IndexMap<String, Sample>,
    element: Option<Box<Sample>>,
}

impl Sample {
    fn observe(&mut self, document: &Document, index: usize, depth: usize, room: &mut usize) {
        match document.token(index).kind {
            Kind::Null => {}
            Kind::False | Kind::True => self.booleans += 1,
            Kind::Integer => self.integers += 1,
            Kind::Decimal => self.decimals += 1,
            Kind::Text | Kind::EscapedText => self.strings += 1,
            Kind::Array | Kind::Object if depth >= DEPTH_MAX => {}
            Kind::Array => {
                self.arrays += 1;
                let element = self.element.get_or_insert_default();
                document.elements(index).for_each(|index| element.observe(document, index, depth + 1, room));
            }
            Kind::Object => {
                self.objects += 1;
                document.members(index).for_each(|index| self.observe_member(document, index, depth + 1, room));
            }
        }
    }

    fn observe_member(&mut self, document: &Document, index: usize, depth: usize, room: &mut usize) {
        let Some(name) = document.string(index - 1) else { return };
        if let Some(known) = self.members.get_mut(&*name) {
            known.observe(document, index, depth, room);
        } else if *room > 0 {
            *room -= 1;
            self.members.entry(name.into_owned()).or_default().observe(document, index, depth, room);
        }
    }
}

/// The names, ids and columns that a growing schema has used.
struct Growth {
    /// Full names in lower case. Engines ignore the case, and confuse the field `a.b` with the field `b` of `a`.
    names: HashSet<String>,
    /// The types of `yeoul.table.columns`, by full name.
    declared: HashMap<String, Primitive>,
    /// The existing columns whose types differ from their declarations.
    conflicts: Vec<String>,
    last_id: i32,
    columns: usize,
}

impl Growth {
    fn of(schema: &Schema, settings: &Settings) -> Growth {
        let names = RESERVED_NAMES.map(str::to_owned).into();
        let declared = settings.columns.iter().map(|(name, kind)| (full_name("", name), *kind)).collect();
        let mut growth = Growth {
            names,
            declared,
            conflicts: Vec::new(),
            last_id: schema.id_max(),
            columns: schema.value_columns(),
        };
        schema.fields.iter().for_each(|field| growth.reserve(full_name("", &field.name), &field.kind));
        growth
    }

    /// A declaration may omit `element` before the field of a struct in a list.
    fn declared(&self, name: &str) -> Option<Primitive> {
        self.declared.get(name).or_else(|| self.declared.get(&name.replace(".element.", "."))).copied()
    }

    fn reserve(&mut self, name: String, kind: &Type) {
        if self.declared(&name).is_some_and(|declared| *kind != Type::Primitive(declared)) {
            self.conflicts.push(name.clone());
        }
        match kind {
            Type::Primitive(_) => {}
            Type::Nested(Nested::Struct { fields }) => {
                fields.iter().for_each(|field| self.reserve(full_name(&name, &field.name), &field.kind));
            }
            Type::Nested(Nested::List { element, .. }) => self.reserve(full_name(&name, "element"), element),
        }
        self.names.insert(name);
    }

    fn next_id(&mut self) -> i32 {
        self.last_id += 1;
        self.last_id
    }

    fn column(&mut self, kind: Primitive) -> Option<Type> {
        (self.columns < COLUMNS_MAX).then(|| {
            self.columns += 1;
            Type::Primitive(kind)
        })
    }

    /// Returns the type that `create` makes for a full name, unless the name is taken.
    fn named(&mut self, name: String, create: impl FnOnce(&mut Growth, &str) -> Option<Type>) -> Option<Type> {
        let kind = if self.names.contains(&name) { None } else { create(self, &name) }?;
        self.names.insert(name);
        Some(kind)
    }

    /// Adds a field after the other fields of the value.
    fn add(
        &mut self,
        fields: &mut Vec<Field>,
        parent: &str,
        name: &str,
        create: impl FnOnce(&mut Growth, &str) -> Option<Type>,
    ) {
        let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
        if is_valid && let Some(kind) = self.named(full_name(parent, name), create) {
            fields.insert(fields.partition_point(Field::is_from_value), Field::new(self.next_id(), name, kind));
        }
    }

    fn extend_fields(&mut self, fields: &mut Vec<Field>, parent: &str, sample: &Sample) {
        for (name, sample) in &sample.members {
            match fields.iter_mut().find(|field| field.is_from_value() && field.name == *name) {
                Some(field) => self.extend(&mut field.kind, &full_name(parent, name), sample),
                None => self.add(fields, parent, name, |growth, name| growth.infer(name, sample)),
            }
        }
    }

    fn extend(&mut self, kind: &mut Type, name: &str, sample: &Sample) {
        match (kind, &sample.element) {
            (Type::Nested(Nested::Struct { fields }), _) => self.extend_fields(fields, name, sample),
            (Type::Nested(Nested::List { element, .. }), Some(sample)) => {
                self.extend(element, &full_name(name, "element"), sample);
            }
            _ => {}
        }
    }

    /// Returns the declared type, or the type of the most frequent kind of value. Nulls, empty arrays and empty objects have no type.
    fn infer(&mut self, name: &str, sample: &Sample) -> Option<Type> {
        let numbers = sample.integers + sample.decimals;
        let most = sample.strings.max(numbers).max(sample.booleans).max(sample.objects).max(sample.arrays);
        if let Some(kind) = self.declared(name) {
            self.column(kind)
        } else if most == 0 {
            None
        } else if most == sample.strings {
            self.column(Primitive::String)
        } else if most == numbers {
            self.column(if sample.decimals == 0 { Primitive::Long } else { Primitive::Double })
        } else if most == sample.booleans {
            self.column(Primitive::Boolean)
        } else if most == sample.objects {
            let mut fields = Vec::new();
            self.extend_fields(&mut fields, name, sample);
            (!fields.is_empty()).then(|| Type::structure(fields))
        } else {
            let sample = sample.element.as_ref()?;
            let element = self.named(full_name(name, "element"), |growth, name| growth.infer(name, sample))?;
            Some(Type::list(self.next_id(), element))
        }
    }
}

fn full_name(parent: &str, name: &str) -> String {
    if parent.is_empty() { name.to_lowercase() } else { format!("{parent}.{}", name.to_lowercase()) }
}
