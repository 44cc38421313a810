//! Which columns of its inputs a query can see. A change in any other column leaves its result as it is.

use std::collections::BTreeSet;

use super::tree::Node;

/// All names are in lower case. In doubt, a column is seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sight {
    /// Each part of each name in an expression.
    names: BTreeSet<String>,
    /// The last parts. The query sees all fields in them.
    values: BTreeSet<String>,
    sees_whole_rows: bool,
}

impl Sight {
    pub(super) fn of(root: Node) -> Sight {
        let nodes = root.all();
        let mut sight = Sight::default();
        let mut lists = Vec::new();
        for node in &nodes {
            let call = node.get("function");
            if call.function().is_some_and(|name| name == "unnest") {
                let columns = call.arguments().into_iter().filter(|it| it.text("class") == "COLUMN_REF");
                lists.extend(columns.map(|list| (list, node.given_names())));
            }

            let column = node.column();
            if !lists.iter().any(|(list, _)| std::ptr::eq(list.0, node.0)) {
                sight.values.extend(column.last().cloned());
            }
            sight.values.extend(node.texts("using_columns"));
            sight.names.extend(column.into_iter().chain(node.texts("using_columns")));
        }

        // In `from orders, unnest(lines) as t(line)`, only the use of `line` decides which fields of `lines` are seen.
        let is_chain = lists.len() > 1 && lists.iter().any(|(_, names)| sight.has_value(names));
        for (list, names) in &lists {
            if is_chain || sight.has_value(names) || sight.values.contains("unnest") {
                sight.values.extend(list.column().pop());
            }
        }

        let takes_rows = |node: &Node| match node.text("type") {
            "BASE_TABLE" => node.has("column_name_alias") || sight.has_value(&node.given_names()),
            "STAR" | "POSITIONAL_REFERENCE" | "PIVOT" => true,
            _ => node.text("ref_type") == "NATURAL",
        };
        sight.sees_whole_rows = sight.names.contains("_rest") || nodes.iter().any(takes_rows);
        sight
    }

    /// Returns what any of several queries sees.
    pub fn union<'a>(sights: impl IntoIterator<Item = &'a Sight>) -> Sight {
        sights.into_iter().fold(Sight::default(), |all, one| Sight {
            names: &all.names | &one.names,
            values: &all.values | &one.values,
            sees_whole_rows: all.sees_whole_rows || one.sees_whole_rows,
        })
    }

    /// Whether the result can depend on a column, or on a field in it. `path` has the names from the column on.
    pub fn sees(&self, path: &[String]) -> bool {
        let is_named = |name: Option<&String>| name.is_some_and(|name| self.names(name));
        self.sees_whole_rows || (is_named(path.first()) && (is_named(path.last()) || self.has_value(path)))
    }

    /// Whether an expression has this name.
    pub fn names(&self, name: &str) -> bool {
        self.names.contains(&name.to_ascii_lowercase())
    }

    /// Whether the query uses one of these names as a whole, and not only fields in it.
    pub fn has_value(&self, names: &[String]) -> bool {
        names.iter().any(|name| self.values.contains(&name.to_ascii_lowercase()))
    }
}
