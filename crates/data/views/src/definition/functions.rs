//! What DuckDB says about its functions, and what it does not say.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use sql::tokens::tokens;

/// Selects the JSON of [`Functions`].
///
/// The overloads that use the time zone, such as those of `+`, are consistent only within a query. The runner locks
/// that setting, so a function is stable if it also has a consistent overload.
pub(super) const QUERY: &str = "SELECT json_group_object(name, facts) FROM (\
    SELECT lower(function_name) AS name, {\
        is_aggregate: bool_or(function_type = 'aggregate'), \
        is_unstable: coalesce(bool_or(stability = 'VOLATILE') OR bool_and(stability <> 'CONSISTENT'), false), \
        macros: coalesce(string_agg(macro_definition, ' '), '')} AS facts \
    FROM duckdb_functions() WHERE function_type IN ('scalar', 'aggregate', 'macro') GROUP BY name)";

/// The clocks that need no brackets. The tree shows them as columns.
pub(super) const CLOCK_KEYWORDS: [&str; 5] =
    ["current_date", "current_time", "current_timestamp", "localtime", "localtimestamp"];

/// DuckDB calls these functions consistent, but they read a clock or the process, or sample their input.
const ALSO_UNSTABLE: [&str; 7] = [
    "approx_quantile",
    "approx_top_k",
    "current_localtime",
    "current_localtimestamp",
    "getenv",
    "reservoir_quantile",
    "version",
];

/// The aggregates whose result depends on the order of their rows.
const ORDERED: [&str; 12] = [
    "any_value",
    "arbitrary",
    "array_agg",
    "combine_aggr",
    "first",
    "group_concat",
    "last",
    "list",
    "listagg",
    "lttb",
    "string_agg",
    "variant_group_object",
];

/// DuckDB's functions by their names in lower case, without table functions.
#[derive(Deserialize)]
pub(super) struct Functions(BTreeMap<String, Facts>);

#[derive(Deserialize)]
struct Facts {
    is_aggregate: bool,
    is_unstable: bool,
    /// The definitions of all macros with this name.
    macros: String,
}

impl Functions {
    /// Whether a function can return another result for the same arguments.
    pub fn is_unstable(&self, name: &str) -> bool {
        self.reaches(name, |name| {
            // `error` is volatile only so that DuckDB does not evaluate it early.
            let is_marked = name != "error" && self.0.get(name).is_some_and(|facts| facts.is_unstable);
            let reads_catalog = name.starts_with("duckdb_") || name.starts_with("pragma_");
            is_marked || reads_catalog || ALSO_UNSTABLE.contains(&name) || CLOCK_KEYWORDS.contains(&name)
        })
    }

    pub fn is_aggregate(&self, name: &str) -> bool {
        self.reaches(name, |name| self.0.get(name).is_some_and(|facts| facts.is_aggregate))
    }

    pub fn depends_on_order(&self, name: &str) -> bool {
        self.reaches(name, |name| ORDERED.contains(&name))
    }

    /// Whether a function can turn one value into several rows or columns.
    pub fn unnests(&self, name: &str) -> bool {
        self.reaches(name, |name| matches!(name, "unnest" | "unlist"))
    }

    pub fn exists(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Whether a function has a property, or is a macro that calls such a function, also through other macros.
    fn reaches(&self, name: &str, has_property: impl Fn(&str) -> bool) -> bool {
        let mut visited = BTreeSet::new();
        let mut pending = vec![name.to_owned()];
        while let Some(name) = pending.pop() {
            if has_property(&name) {
                return true;
            }
            let Some(facts) = self.0.get(&name) else { continue };
            if !visited.insert(name) {
                continue;
            }

            let tokens = tokens(&facts.macros);
            for (index, token) in tokens.iter().enumerate() {
                if token.is(&CLOCK_KEYWORDS) || tokens.get(index + 1).is_some_and(|next| next.is(&["("])) {
                    pending.push(token.unquoted().to_ascii_lowercase());
                }
            }
        }
        false
    }
}
