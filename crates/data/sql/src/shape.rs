//! What earlier records have shown about the columns of a topic, for a reader that continues behind them (pure).

use columns::{Column, Declaration, Layout, Profile};
use serde::{Deserialize, Serialize};

use crate::rows::{Content, Rows};

/// The part of [`Rows`] that determines the columns.
#[derive(Clone, Serialize, Deserialize)]
pub struct Shape {
    profile: Profile,
    declared: String,
    other_values: Content,
    has_rest: bool,
    has_escaped_keys: bool,
    has_escaped_headers: bool,
}

impl Shape {
    /// Returns the shape of the lines so far.
    pub fn of(rows: &Rows) -> Shape {
        let Rows { other_values, has_rest, has_escaped_keys, has_escaped_headers, .. } = *rows;
        let profile = rows.profile.clone();
        let declared = rows.declared.clone();
        Shape { profile, declared, other_values, has_rest, has_escaped_keys, has_escaped_headers }
    }

    /// Gives new rows these columns, unless the topic's settings now read the values in another way.
    pub fn restore(&self, rows: &mut Rows) {
        if !self.reads_like(rows) {
            return;
        }

        rows.profile = self.profile.clone();
        rows.profile.admit(&rows.declarations);
        rows.other_values = self.other_values;
        rows.has_rest = self.has_rest;
        rows.has_escaped_keys = self.has_escaped_keys;
        rows.has_escaped_headers = self.has_escaped_headers;
    }

    /// Whether the used columns have the same types in later, [finished](Rows::finish) rows. A struct can have grown.
    pub fn keeps_types(&self, later: &Rows, is_used: impl Fn(&str) -> bool) -> bool {
        let became_binary = self.other_values != later.other_values && later.other_values == Content::Binary;
        if !self.reads_like(later) || (became_binary && is_used("_value")) {
            return false;
        }

        let layout = Layout::of(&self.profile, &Declaration::parse_list(&self.declared).unwrap_or_default());
        let stays =
            |old: &Column| later.layout.columns().iter().any(|it| it.name == old.name && old.kind.grows_to(&it.kind));
        layout.columns().iter().filter(|column| is_used(&column.name)).all(stays)
    }

    fn reads_like(&self, rows: &Rows) -> bool {
        self.profile.keeps_envelopes == rows.profile.keeps_envelopes && self.profile.has_puts == rows.profile.has_puts
    }
}
