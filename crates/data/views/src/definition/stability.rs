//! The rules for all views: the result depends only on the inputs' rows and on `now()`.
//!
//! The runner holds its rows in another order than `yeoul sql`, so a result must not depend on that order either.

use sql::names;

use super::Reason;
use super::functions::{CLOCK_KEYWORDS, Functions};
use super::tree::Node;

/// The table functions that read only their arguments.
const TABLE_FUNCTIONS: [&str; 5] = ["generate_series", "json_each", "json_tree", "range", "unnest"];

/// Checks that each table is one of `inputs`, or is made by the query. `existing` are the topics and the views.
pub(super) fn check_tables(root: Node, inputs: &[String], existing: &[String]) -> Result<(), Reason> {
    let nodes = root.all();
    let defined = nodes.iter().flat_map(|node| node.get("cte_map").list("map")).map(|entry| entry.text("key"));
    let known = Vec::from_iter(defined.chain(inputs.iter().map(String::as_str)));

    for node in &nodes {
        match node.text("type") {
            "BASE_TABLE" => {
                let parts = ["catalog_name", "schema_name", "table_name"].map(|part| node.text(part));
                let name = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(".");
                if name != node.text("table_name") || !known.iter().any(|it| it.eq_ignore_ascii_case(&name)) {
                    return Err(unknown_table(name, existing));
                }
            }
            "TABLE_FUNCTION" => {
                let name = node.get("function").function().unwrap_or_default();
                if !TABLE_FUNCTIONS.contains(&name.as_str()) {
                    return Err(Reason::NoTopic(format!("{name}()")));
                }
            }
            // WITH can have a statement that writes, such as `DELETE_QUERY_NODE`.
            kind if kind == "SHOW_REF" || kind.ends_with("_QUERY_NODE") => return Err(Reason::NoSelect),
            _ => {}
        }
    }
    Ok(())
}

fn unknown_table(name: String, existing: &[String]) -> Reason {
    let tables = names::tables(existing.to_vec());
    if let Some(table) = names::resolve(&name, &tables) {
        return Reason::UnusualName(table.to_owned());
    }
    let is_file = name.contains('/') || [".csv", ".json", ".parquet"].iter().any(|end| name.ends_with(end));
    if is_file || name.starts_with("lake.") {
        return Reason::NoTopic(name);
    }
    Reason::Table(names::explain_missing(&name, &tables))
}

/// Checks all expressions and clauses.
pub(super) fn check(root: Node, functions: &Functions) -> Result<(), Reason> {
    let nodes = root.all();
    // `list_sort(list(x))` has its own order.
    let sorts = nodes.iter().filter(|node| node.function().is_some_and(|name| name == "list_sort"));
    let arguments = sorts.flat_map(|sort| sort.arguments());
    let sorted = Vec::from_iter(arguments.filter(|it| matches!(it.function().as_deref(), Some("list" | "array_agg"))));

    for node in nodes {
        if let Some(name) = node.column().first().filter(|name| CLOCK_KEYWORDS.contains(&name.as_str())) {
            return Err(Reason::Unstable(name.clone()));
        }
        if let Some(name) = node.function()
            && !sorted.iter().any(|list| std::ptr::eq(list.0, node.0) && !list.has("start"))
        {
            check_call(node, name, functions)?;
        }
        if node.has("sample") {
            return Err(Reason::Sample);
        }
        if node.text("class") == "PARAMETER" {
            return Err(Reason::Parameter);
        }
        match node.text("ref_type") {
            "POSITIONAL" => return Err(Reason::PositionalJoin),
            "NEAREST" => return Err(Reason::NearestJoin),
            _ => check_modifiers(&node.list("modifiers"))?,
        }
    }
    Ok(())
}

fn check_call(call: Node, name: String, functions: &Functions) -> Result<(), Reason> {
    let is_unstable = match name.as_str() {
        // The runner's macro does not replace `system.main.now()`.
        "now" => !call.column().is_empty(),
        // With one argument, it measures from today.
        "age" => call.arguments().len() < 2,
        _ => functions.is_unstable(&name),
    };
    if is_unstable {
        return Err(Reason::Unstable([call.column(), vec![name + "()"]].concat().join(".")));
    }

    if call.text("class") == "WINDOW" {
        let counts_rows = call.text("start").ends_with("_ROWS") || call.text("end").ends_with("_ROWS");
        let needs_order = call.text("type") != "WINDOW_AGGREGATE" || functions.depends_on_order(&name);
        if !call.has("orders") && (counts_rows || (needs_order && !call.has("arg_orders"))) {
            return Err(Reason::UnorderedWindow(name));
        }
    } else if functions.depends_on_order(&name) && !call.get("order_bys").has("orders") {
        return Err(Reason::UnorderedAggregate(name));
    }
    Ok(())
}

fn check_modifiers(modifiers: &[Node]) -> Result<(), Reason> {
    if modifiers.iter().any(|modifier| modifier.text("type") == "ORDER_MODIFIER") {
        return Ok(());
    }
    for modifier in modifiers {
        if modifier.text("type").starts_with("LIMIT") {
            return Err(Reason::Unordered("LIMIT"));
        }
        if modifier.has("distinct_on_targets") {
            return Err(Reason::Unordered("DISTINCT ON"));
        }
    }
    Ok(())
}
