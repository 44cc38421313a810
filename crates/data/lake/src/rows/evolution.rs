//! The columns of a table over time.
//!
//! Iceberg cannot change `long` to `double`, so a top-level column widens in three steps:
//!
//! 1. [`Columns::evolve`] replaces it with a hidden column that has new field ids. Queries of its name fail.
//! 2. Merges rewrite each file that lacks these ids.
//! 3. [`Columns::publish`] gives the hidden column the name.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use columns::{
    Column, Declaration, HIDDEN_PREFIX, Layout, PUT_COLUMNS, Profile, SCHEMA_GUID, SCHEMA_ID, SCHEMA_NAME, property,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Misfits;
use super::column::leaves;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::{Field, Nested, Primitive, Schema, Type, id};
use crate::settings::{Format, Settings};

/// The property with [`Columns`] as JSON.
pub const STATE: &str = "yeoul.column-state";

/// Precedes the JSON in the state of an upsert table.
const UPSERT_PREFIX: &str = "upsert ";

const NEW_DECLARATIONS: &str = "a change of yeoul.table.columns";
const NEW_SCHEMA: &str = "another version of the schema, which fills older rows";
const PUTS: &str = "the columns of puts";
const BINARY_VALUE: &str = "a value that is not UTF-8";
const FROZEN_FORMAT: &str = "the table has rows, so it ignores the change of yeoul.table.format to or from `raw`. To apply the change, \
    stop the lake and delete the folders topics/TOPIC and errors/TOPIC. That loses the rows that the topic no longer has";

/// Why columns may have to widen, by the name of their JSON field.
pub type Causes = HashMap<String, String>;

/// A top-level column with its field ids.
#[derive(Clone, Serialize, Deserialize)]
pub struct Stored {
    pub column: Column,
    /// It has the same leaves as `column`, in the same order.
    pub field: Field,
    /// By the path below the column.
    pub misfits: BTreeMap<String, u64>,
    /// Why the column is hidden.
    pub cause: Option<String>,
}

impl Stored {
    /// Hides the column with a cause, or shows it.
    pub fn set_cause(&mut self, cause: Option<String>) {
        self.field.name =
            if cause.is_some() { format!("{HIDDEN_PREFIX}{}", self.field.id) } else { self.column.name.clone() };
        self.cause = cause;
    }

    /// Returns a test of whether a file lacks the column.
    fn lacked_by(&self) -> impl Fn(&DataFile) -> bool {
        let ids = BTreeSet::from_iter(leaves([&self.field]).iter().map(|leaf| leaf.id));
        move |file| !file.columns.iter().any(|column| ids.contains(&column.id))
    }
}

/// The columns for the fields of the values. Each commit stores them in the table's properties.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Columns {
    #[serde(skip)]
    pub profile: Profile,
    /// The value of `yeoul.table.columns` that the columns follow.
    pub declarations: String,
    pub current: Vec<Stored>,
    /// The predecessors of the hidden columns. A file has at most one predecessor of each.
    pub retired: Vec<Stored>,
    /// The profile's fields without a column that have values in `_rest`.
    pub in_rest: BTreeSet<String>,
    /// Ids are never used again, because files can still have the column.
    pub last_id: i32,
    pub has_rows: bool,
    #[serde(default)]
    pub is_upsert: bool,
    /// Whether `_value` is hidden, because it has become binary and some files still have it as text.
    #[serde(default)]
    pub hides_value: bool,
    /// Whether the rows have the format `raw`. `None` before the first conversion.
    pub is_raw: Option<bool>,
    /// The fields whose stored values a new schema changes. The next [`Columns::evolve`] replaces their columns.
    #[serde(skip)]
    pub outdated: BTreeSet<String>,
    /// Lines for the log. The caller removes them.
    #[serde(skip)]
    pub warnings: Vec<String>,
    /// The warnings of lasting conditions, which are not logged again.
    #[serde(skip)]
    pub warned: BTreeSet<String>,
}

impl Columns {
    /// Reads the properties that [`Columns::save`] wrote.
    pub fn load(properties: &BTreeMap<String, String>) -> Option<Columns> {
        let profile = serde_json::from_str(properties.get(property::PROFILE)?).ok()?;
        let state = properties.get(STATE)?.trim_start_matches(UPSERT_PREFIX);
        Some(Columns { profile, ..serde_json::from_str(state).ok()? })
    }

    /// Updates the properties of a table with these files.
    pub fn save(&self, files: &[&DataFile], properties: &mut BTreeMap<String, String>) {
        let misfits = self.current.iter().flat_map(|stored| {
            stored.misfits.iter().map(|(path, count)| (format!("{}{path}", stored.column.name), json!(count)))
        });
        let widening = self.hidden().map(|stored| {
            let lacks = stored.lacked_by();
            let left = files.iter().filter(|file| lacks(file)).count();
            (stored.column.name.clone(), json!({"cause": stored.cause, "files-left": left}))
        });
        let widening_value = self.hides_value.then(|| {
            let left = files.iter().filter(|file| has_text_value(file)).count();
            (Field::raw_value().name, json!({"cause": BINARY_VALUE, "files-left": left}))
        });
        let raw_values = files.iter().filter_map(|file| file.values(id::VALUE).or(file.values(id::TEXT_VALUE)));
        let raw_rows: i64 = if self.current.is_empty() || self.profile.has_puts { 0 } else { raw_values.sum() };

        let values = [
            (STATE, format!("{}{}", if self.is_upsert { UPSERT_PREFIX } else { "" }, json!(self))),
            (property::PROFILE, json!(self.profile).to_string()),
            (property::DECLARATIONS, self.declarations.clone()),
            (property::MISFITS, serde_json::Value::from_iter(misfits).to_string()),
            (property::SCHEMA_WARNINGS, self.profile.writers.warnings().join("\n")),
            (property::RAW_ROWS, raw_rows.to_string()),
            (property::WIDENING, serde_json::Value::from_iter(widening.chain(widening_value)).to_string()),
        ];
        for (key, value) in values {
            if matches!(&*value, "" | "{}" | "0") {
                properties.remove(key)
            } else {
                properties.insert(key.to_owned(), value)
            };
        }
    }

    pub fn layout(&self) -> Layout {
        Layout::new(self.current.iter().map(|stored| stored.column.clone()).collect())
    }

    /// Replaces the value's fields in a schema, and adds the columns of puts and of the values' schemas.
    pub fn schema(&self, earlier: &Schema) -> Schema {
        let others = earlier.fields.iter().filter(|field| !field.is_from_value());
        let mut fields = Vec::from_iter(self.current.iter().map(|stored| &stored.field).chain(others).cloned());
        if let Some(value) = fields.iter_mut().find(|field| field.id == id::VALUE) {
            value.name =
                if self.hides_value { format!("{HIDDEN_PREFIX}{}", id::VALUE) } else { Field::raw_value().name };
        }

        if self.profile.has_puts && !earlier.has(id::PUT) {
            fields.extend(PUT_COLUMNS.iter().zip(id::PUT..).map(|(it, id)| Field::primitive(id, it.name, it.kind)));
        }
        let writers = &self.profile.writers;
        if !writers.is_empty() && !earlier.has(id::SCHEMA_ID) {
            fields.push(Field::primitive(id::SCHEMA_ID, SCHEMA_ID, Primitive::Int));
            fields.push(Field::primitive(id::SCHEMA_NAME, SCHEMA_NAME, Primitive::String));
        }
        if writers.has_guids() && !earlier.has(id::SCHEMA_GUID) {
            fields.push(Field::primitive(id::SCHEMA_GUID, SCHEMA_GUID, Primitive::String));
        }
        Schema { id: earlier.id, fields }
    }

    pub fn hidden(&self) -> impl Iterator<Item = &Stored> {
        self.current.iter().filter(|stored| stored.cause.is_some())
    }

    /// Returns a test of whether a file must be rewritten.
    pub fn needs_rewrite(&self) -> impl Fn(&DataFile) -> bool {
        let tests = Vec::from_iter(self.hidden().map(Stored::lacked_by));
        let hides_value = self.hides_value;
        move |file| tests.iter().any(|lacks| lacks(file)) || (hides_value && has_text_value(file))
    }

    /// Returns the schema in which `_value` is binary instead of text.
    pub fn widen_value(&mut self, mut schema: Schema) -> Schema {
        for field in schema.fields.iter_mut().filter(|field| field.id == id::TEXT_VALUE) {
            *field = Field::raw_value();
        }
        self.hides_value = true;
        self.warnings.push(format!(
            "the column `_value` becomes binary, because of {BINARY_VALUE}. \
             Queries of this column fail until the lake has rewritten the table's files"
        ));
        self.schema(&schema)
    }

    /// Applies the settings as far as the existing rows allow, and returns the format for new rows.
    pub fn apply(&mut self, settings: &Settings) -> Format {
        self.declare(&settings.declarations);
        if settings.has_puts && !self.profile.has_puts {
            self.profile.has_puts = true;
            self.evolve(&Causes::new(), PUTS);
        }
        if self.profile.stores_after {
            self.profile.keeps_envelopes = false;
            return Format::Json;
        }

        let wants_raw = settings.format == Format::Raw;
        // A later change of either setting would split the values of a field between two columns.
        if !self.has_rows {
            self.profile.keeps_envelopes = settings.keeps_envelopes || wants_raw;
        }
        self.is_raw = Some(self.stays_raw(settings));
        if self.is_raw == Some(wants_raw) {
            return settings.format;
        }

        self.warn_once(FROZEN_FORMAT.to_owned());
        if wants_raw { Format::Auto } else { Format::Raw }
    }

    /// Whether [`Columns::apply`] would return the format `raw`.
    pub fn stays_raw(&self, settings: &Settings) -> bool {
        let wants_raw = settings.format == Format::Raw;
        let is_frozen = self.has_rows && (!wants_raw || self.profile.has_fields());
        if self.profile.stores_after {
            return false;
        }
        if is_frozen { self.is_raw.unwrap_or(wants_raw) } else { wants_raw }
    }

    pub fn warn_once(&mut self, warning: String) {
        if self.warned.insert(warning.clone()) {
            self.warnings.push(warning);
        }
    }

    /// Calls [`Profile::admit`] with a valid value of `yeoul.table.columns`.
    pub fn admit(&mut self, declarations: &str) -> bool {
        self.profile.admit(&Declaration::parse_list(declarations).unwrap_or_default())
    }

    /// Applies a valid value of `yeoul.table.columns`.
    pub fn declare(&mut self, declarations: &str) {
        if self.declarations != declarations {
            self.declarations = declarations.to_owned();
            self.admit(declarations);
            self.evolve(&Causes::new(), NEW_DECLARATIONS);
        }
    }

    /// Makes the columns follow the profile and the declarations.
    pub fn evolve(&mut self, causes: &Causes, other_cause: &str) {
        let layout = Layout::of(&self.profile, &Declaration::parse_list(&self.declarations).unwrap_or_default());
        self.warnings.extend(layout.notices().difference(&self.layout().notices()).cloned());

        let mut earlier: HashMap<_, _> = self.current.drain(..).map(|it| (it.column.field.clone(), it)).collect();
        for column in layout.columns() {
            let cause = causes.get(&column.field).map_or(other_cause, String::as_str);
            let stored = self.successor(earlier.remove(&column.field), column.clone(), cause);
            self.current.push(stored);
        }

        for warning in layout.warnings() {
            self.warn_once(warning);
        }
        self.in_rest = layout.untyped;
    }

    fn successor(&mut self, mut old: Option<Stored>, column: Column, cause: &str) -> Stored {
        let is_outdated = self.outdated.remove(&column.field);
        let kept = old.take_if(|old| !is_outdated && old.column.kind.grows_to(&column.kind));
        let field = self.number_field(&column, kept.as_ref().map(|kept| (&kept.column, &kept.field)));

        let has_values = old.is_some() || self.in_rest.contains(&column.field);
        let (misfits, cause) = match kept {
            Some(kept) => (kept.misfits, kept.cause),
            None if self.has_rows && (has_values || is_outdated) => {
                let cause = if is_outdated { NEW_SCHEMA } else { cause };
                self.retired.extend(old);
                self.warnings.push(widening_warning(&column, cause));
                (BTreeMap::new(), Some(cause.to_owned()))
            }
            None => (BTreeMap::new(), None),
        };

        let mut stored = Stored { column, field, misfits, cause: None };
        stored.set_cause(cause);
        stored
    }

    fn next_id(&mut self) -> i32 {
        self.last_id += 1;
        self.last_id
    }

    /// Returns Iceberg's field for a column. It keeps the ids of an earlier column that grows to it.
    fn number_field(&mut self, column: &Column, old: Option<(&Column, &Field)>) -> Field {
        let id = old.map_or_else(|| self.next_id(), |(_, field)| field.id);
        Field::new(id, &column.name, self.number(&column.kind, old.map(|(column, field)| (&column.kind, &field.kind))))
    }

    fn number(&mut self, kind: &columns::Type, old: Option<(&columns::Type, &Type)>) -> Type {
        use columns::Type::{List, Map, Mixed, Scalar, Struct};
        match (kind, old) {
            (Scalar(scalar), _) => Type::Primitive(scalar.kind),
            (Mixed(_), Some((_, numbered))) => numbered.clone(),
            (Mixed(name), None) => Type::structure(vec![Field::primitive(self.next_id(), name, Primitive::String)]),
            (List(new), Some((List(old), Type::Nested(Nested::List { element_id, element, .. })))) => {
                Type::list(*element_id, self.number(new, Some((old, element))))
            }
            (List(new), _) => Type::list(self.next_id(), self.number(new, None)),
            (Map(new), Some((Map(old), Type::Nested(Nested::Map { key_id, value_id, value, .. })))) => {
                Type::map(*key_id, *value_id, self.number(new, Some((old, value))))
            }
            (Map(new), _) => Type::map(self.next_id(), self.next_id(), self.number(new, None)),
            (Struct(new), Some((Struct(old), Type::Nested(Nested::Struct { fields })))) => {
                let earlier =
                    |it: &Column| old.position(&it.field).and_then(|at| old.columns().get(at).zip(fields.get(at)));
                Type::structure(new.columns().iter().map(|it| self.number_field(it, earlier(it))).collect())
            }
            (Struct(new), _) => Type::structure(new.columns().iter().map(|it| self.number_field(it, None)).collect()),
        }
    }

    /// Shows the hidden columns that all files have, and returns their names.
    pub fn publish(&mut self, files: &[&DataFile]) -> Vec<String> {
        let mut published = Vec::new();
        for stored in self.current.iter_mut().filter(|stored| stored.cause.is_some()) {
            if !files.iter().copied().any(stored.lacked_by()) {
                stored.set_cause(None);
                published.push(stored.column.name.clone());
            }
        }
        if self.hides_value && !files.iter().copied().any(has_text_value) {
            self.hides_value = false;
            published.push(Field::raw_value().name);
        }

        let hidden = BTreeSet::from_iter(self.hidden().map(|stored| stored.column.field.clone()));
        self.retired.retain(|retired| hidden.contains(&retired.column.field));
        published
    }

    /// Counts the misfits of a new or rewritten file.
    /// A column that was replaced meanwhile counts again in its own rewrite.
    pub fn count(&mut self, misfits: Misfits) {
        for ((id, path), misfit) in misfits {
            let Some(stored) = self.current.iter_mut().find(|stored| stored.field.id == id) else { continue };
            if !stored.misfits.contains_key(&path) {
                self.warnings.push(format!(
                    "some values do not fit the column `{}{path}`, first in {}. It is null in these rows, so sums and filters miss \
                     them. `_rest` has the values. Change or remove its type in yeoul.table.columns to bring them back",
                    stored.column.name, misfit.first
                ));
            }
            *stored.misfits.entry(path).or_default() += misfit.count;
        }
    }
}

fn has_text_value(file: &DataFile) -> bool {
    file.columns.iter().any(|column| column.id == id::TEXT_VALUE)
}

fn widening_warning(column: &Column, cause: &str) -> String {
    let advice = if matches!(cause, NEW_DECLARATIONS | NEW_SCHEMA) {
        ""
    } else {
        ". Wait for that, or fix its type in yeoul.table.columns to prevent further changes"
    };
    format!(
        "the column `{}` becomes {:.200}, because of {cause}. Queries of this column fail until the lake has rewritten the table's \
         files{advice}",
        column.name,
        column.kind.to_string()
    )
}
