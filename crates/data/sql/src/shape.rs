//! What earlier records have shown about the columns of a topic, for a reader that continues behind them (pure).

use std::collections::BTreeMap;

use columns::{Declaration, Layout, Profile, Type};
use serde::{Deserialize, Serialize};

use crate::rows::{Content, Rows};
use crate::view;

/// The type of each column, and of each field in a struct, by the names that lead to it.
pub type Types = BTreeMap<Vec<String>, String>;

/// The part of [`Rows`] that determines the columns.
#[derive(Clone, Serialize, Deserialize)]
pub struct Shape {
    profile: Profile,
    declared: String,
    other_values: Content,
    has_rest: bool,
    has_escaped_keys: bool,
    has_escaped_headers: bool,
    #[serde(default)]
    has_no_lines: bool,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    widenings: BTreeMap<String, (i32, i64)>,
}

impl Shape {
    /// Returns the shape of the lines so far.
    pub fn of(rows: &Rows) -> Shape {
        let Rows { other_values, has_rest, has_escaped_keys, has_escaped_headers, .. } = *rows;
        let (profile, declared, widenings) = (rows.profile.clone(), rows.declared.clone(), rows.widenings.clone());
        let has_no_lines = rows.count == 0 && !rows.has_earlier_lines;
        Shape {
            profile,
            declared,
            other_values,
            has_rest,
            has_escaped_keys,
            has_escaped_headers,
            has_no_lines,
            widenings,
        }
    }

    /// Gives new rows these columns, unless the topic's settings now read the values in another way.
    pub fn restore(&self, rows: &mut Rows) {
        if self.reads_like(rows) {
            self.copy_to(rows);
        }
    }

    fn copy_to(&self, rows: &mut Rows) {
        rows.profile = self.profile.clone();
        rows.profile.admit(&rows.declarations);
        rows.other_values = self.other_values;
        rows.has_rest = self.has_rest;
        rows.has_escaped_keys = self.has_escaped_keys;
        rows.has_escaped_headers = self.has_escaped_headers;
        rows.has_earlier_lines = !self.has_no_lines;
        rows.widenings = self.widenings.clone();
    }

    /// Whether a query that sees these paths finds the earlier lines unchanged in later, [finished](Rows::finish) rows.
    pub fn keeps_types(&self, later: &Rows, is_seen: impl Fn(&[String]) -> bool) -> bool {
        let mut earlier = Rows::default();
        earlier.declarations = Declaration::parse_list(&self.declared).unwrap_or_default();
        self.copy_to(&mut earlier);
        earlier.finish();
        self.has_no_lines || (self.reads_like(later) && types(&earlier, &is_seen) == types(later, &is_seen))
    }

    fn reads_like(&self, rows: &Rows) -> bool {
        self.profile.keeps_envelopes == rows.profile.keeps_envelopes && self.profile.has_puts == rows.profile.has_puts
    }
}

/// Returns the types at some paths of [finished](Rows::finish) rows. That of a struct does not include its fields.
pub fn types(rows: &Rows, is_seen: impl Fn(&[String]) -> bool) -> Types {
    let mut types = Types::from_iter(view::columns(rows).into_iter().map(|(name, kind)| (vec![name], kind)));
    add_fields(&rows.layout, &[], &mut types);
    types.retain(|path, _| is_seen(path));
    types
}

fn add_fields(layout: &Layout, parent: &[String], types: &mut Types) {
    for column in layout.columns() {
        let path = [parent, std::slice::from_ref(&column.name)].concat();
        let mut kind = column.kind.to_string();
        match column.kind.innermost() {
            Type::Struct(fields) => {
                kind.truncate(kind.find("struct<").unwrap_or_default());
                add_fields(fields, &path, types);
            }
            Type::Scalar(scalar) => kind += &format!(" in {:?}", scalar.unit_ns),
            _ => {}
        }
        types.insert(path, kind);
    }
}
