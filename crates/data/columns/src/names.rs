//! The names of columns. A name that engines could confuse with another name gets a suffix.

use std::collections::{HashMap, HashSet};

use crate::PUT_COLUMNS;
use crate::layout::{Column, Type};

/// The name of `_partition` for engines that reserve that name.
pub const PARTITION_ALIAS: &str = "_kafka_partition";
/// While a column of the lake widens, its name is this prefix and its field id.
pub const HIDDEN_PREFIX: &str = "_widening_";
/// The column with the id of a value's schema.
pub const SCHEMA_ID: &str = "_schema_id";
/// The column for values that name their schema by a GUID instead.
pub const SCHEMA_GUID: &str = "_schema_guid";
/// The column with the name of a value's type. A struct has this field if its other fields do not show its type.
pub const SCHEMA_NAME: &str = "_schema_name";

/// The record's own parts, the partition fields, and the metadata columns of Iceberg's Java library and of PyArrow.
const RESERVED: &str = "_partition _kafka_partition _offset _timestamp _key _key:base64 _headers _value _value:base64 _rest _key_bytes \
    _timestamp_day _timestamp_hour \
    _file _pos _deleted _spec_id _row_id _last_updated_sequence_number __filename __batch_index __fragment_index __last_in_fragment";

/// Whether no field of a value can have a column with this name.
pub fn is_reserved(name: &str) -> bool {
    let name = name.to_lowercase();
    RESERVED.split(' ').any(|reserved| reserved == name)
        || [SCHEMA_ID, SCHEMA_GUID, SCHEMA_NAME].contains(&name.as_str())
        || name.starts_with(HIDDEN_PREFIX)
        || name.starts_with("_headers.")
}

/// Where a column is. That decides which names it cannot have.
#[derive(Clone, Copy)]
pub(crate) enum Depth {
    Nested,
    Top,
    /// At the top of a topic with puts.
    BesidePuts,
}

impl Depth {
    fn reserves(self, name: &str) -> bool {
        match self {
            Depth::Nested => false,
            Depth::Top => is_reserved(name),
            Depth::BesidePuts => is_reserved(name) || PUT_COLUMNS.iter().any(|it| it.name.eq_ignore_ascii_case(name)),
        }
    }
}

/// Whether a declared path names this field, or a field below it.
pub(crate) fn starts_path(name: &str, path: &str, ignores_case: bool) -> bool {
    path.split_at_checked(name.len()).is_some_and(|(start, rest)| {
        (rest.is_empty() || rest.starts_with('.'))
            && (start == name || (ignores_case && start.eq_ignore_ascii_case(name)))
    })
}

/// How many fields of an object have each name, if case is ignored.
pub(crate) struct Spellings(HashMap<String, usize>);

impl Spellings {
    pub fn of<'a>(names: impl Iterator<Item = &'a str>) -> Spellings {
        let mut counts = HashMap::new();
        for name in names {
            *counts.entry(name.to_lowercase()).or_default() += 1;
        }
        Spellings(counts)
    }

    pub fn count(&self, name: &str) -> usize {
        self.0.get(&name.to_lowercase()).copied().unwrap_or(0)
    }
}

/// Adds the suffixes. If only `E` had a suffix beside `e`, DuckDB's `sum("E")` would sum `e`.
/// Only the `pinned` names stay beside other spellings.
pub(crate) fn distinguish(columns: &mut [Column], spellings: &Spellings, pinned: &HashSet<&str>, depth: Depth) {
    let suffixed = |field: &str| format!("{}_{:04x}", field.replace(char::is_control, "_"), hash(field));
    let mut given = HashSet::new();
    let taken = HashSet::<_>::from_iter(columns.iter().map(|it| suffixed(&it.field).to_lowercase()));

    for index in 0..columns.len() {
        let field = &columns[index].field;
        let is_invalid = field.is_empty() || field.contains(char::is_control) || depth.reserves(field);
        let is_path = field.contains('.') && columns.iter().any(|other| is_path_into(field, other));
        // Queries can know this name as that of another field.
        let is_taken = field.split('.').take(1).chain([&**field]).any(|name| taken.contains(&name.to_lowercase()));
        if is_invalid || is_path || is_taken || (spellings.count(field) > 1 && !pinned.contains(&**field)) {
            let mut name = suffixed(field);
            while spellings.count(&name) > 0 || !given.insert(name.to_lowercase()) {
                name.push('_');
            }
            columns[index].name = name;
        }
    }
}

/// Whether engines can take a name with dots for a nested field of a column.
fn is_path_into(name: &str, column: &Column) -> bool {
    let first_part = |path: &str| path.split('.').next().map(str::to_lowercase);
    let nested = || first_part(name.to_lowercase().strip_prefix(&column.field.to_lowercase())?.strip_prefix('.')?);
    match &column.kind {
        Type::Scalar(_) => false,
        Type::Mixed(name) => nested().is_some_and(|part| part == *name),
        Type::List(_) | Type::Map(_) => nested().is_some(),
        Type::Struct(layout) => {
            nested().is_some_and(|part| layout.columns().iter().any(|it| first_part(&it.name).as_ref() == Some(&part)))
        }
    }
}

/// FNV-1a, folded to 16 bits. Queries contain the result, so it must not change.
fn hash(name: &str) -> u16 {
    let hash = name.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    (hash >> 16) as u16 ^ hash as u16
}
