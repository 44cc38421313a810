//! Generates the permission checks and their documentation from `schemas/permissions.tsv` into `OUT_DIR`.
//!
//! `schemas/README.md` describes the columns.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// A line of the table. Empty cells are `None`.
struct Line<'a> {
    api: &'a str,
    check: Option<&'a str>,
    resource: &'a str,
    operation: &'a str,
    or_on_cluster: Option<&'a str>,
    denial: &'a str,
    error: Option<&'a str>,
    note: Option<&'a str>,
}

fn main() {
    let path = Path::new("../../../schemas/permissions.tsv");
    println!("cargo::rerun-if-changed={}", path.display());
    let table = fs::read_to_string(path).unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()));
    let lines: Vec<Line<'_>> = table.lines().skip(1).map(parse).collect();
    let apis: Vec<&[Line<'_>]> = lines.chunk_by(|a, b| a.api == b.api).collect();
    write("checks.rs", apis.iter().map(|lines| module(lines)).chain([list(&apis)]).collect());
    write("checks.md", lines.iter().map(documentation).collect());
}

fn write(name: &str, text: String) {
    let path = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR for build scripts")).join(name);
    fs::write(&path, text).unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display()));
}

fn parse(line: &str) -> Line<'_> {
    let cells: Vec<&str> = line.split('\t').collect();
    let [api, check, resource, operation, or_on_cluster, denial, error, note] = cells[..] else {
        panic!("a line of permissions.tsv needs 8 cells: {line}");
    };
    let [check, or_on_cluster, error, note] =
        [check, or_on_cluster, error, note].map(|cell| Some(cell).filter(|cell| *cell != "-"));
    Line { api, check, resource, operation, or_on_cluster, denial, error, note }
}

fn module(lines: &[Line<'_>]) -> String {
    let api = lines[0].api;
    let constants = lines.iter().filter_map(constant).collect::<String>();
    if constants.is_empty() {
        return constants;
    }
    format!("/// The checks of {api}.\npub mod {} {{\nuse super::*;\n{constants}}}\n", snake(api))
}

fn constant(line: &Line<'_>) -> Option<String> {
    let name = line.check?;
    let documentation = format!("{}. {}", permission(line), line.note.unwrap_or_default());
    let (resource, is_on_any) = line.resource.strip_prefix("ANY_").map_or((line.resource, false), |kind| (kind, true));
    let or_on_cluster = line.or_on_cluster.map_or("None".to_owned(), |or| format!("Some(Operation::{})", camel(or)));

    // Checks that only hide something still have a code, for the responses that name the reason.
    let of_resource = if resource == "USER" { "DELEGATION_TOKEN" } else { resource };
    let error = camel(line.error.unwrap_or(&format!("{of_resource}_AUTHORIZATION_FAILED")));
    let resource = camel(resource);
    let operation = camel(line.operation);
    Some(format!(
        "#[doc = {documentation:?}]\npub const {name}: Check = Check {{ resource: ResourceType::{resource}, \
         is_on_any: {is_on_any}, operation: Operation::{operation}, or_on_cluster: {or_on_cluster}, \
         error: ErrorCode::{error} }};\n"
    ))
}

fn list(apis: &[&[Line<'_>]]) -> String {
    let entry = |lines: &&[Line<'_>]| {
        format!("(ApiKey::{}, {}),\n", snake(lines[0].api).to_uppercase(), lines[0].check.is_some())
    };
    format!("const APIS: &[(ApiKey, bool)] = &[\n{}];\n", apis.iter().map(entry).collect::<String>())
}

fn documentation(line: &Line<'_>) -> String {
    let error = line.error.unwrap_or_default();
    let denial = match line.denial {
        "request" => format!("the request fails with `{error}`"),
        "item" => format!("the item fails with `{error}`"),
        "omit" => "the response omits the item".to_owned(),
        "detail" => "the response omits details".to_owned(),
        "none" => String::new(),
        other => panic!("unknown denial `{other}` in permissions.tsv"),
    };
    format!("| {} | {} | {denial} | {} |\n", line.api, permission(line), line.note.unwrap_or_default())
}

fn permission(line: &Line<'_>) -> String {
    if line.check.is_none() {
        return "none".to_owned();
    }
    let article = if line.resource.starts_with("ANY_") { "" } else { "the " };
    let resource = line.resource.to_lowercase().replace('_', " ");
    let or = line.or_on_cluster.map(|or| format!(", or `{}` on the cluster", camel(or)));
    format!("`{}` on {article}{resource}{}", camel(line.operation), or.unwrap_or_default())
}

/// Turns `DESCRIBE_CONFIGS` into `DescribeConfigs`.
fn camel(name: &str) -> String {
    name.split('_').map(|word| word[..1].to_owned() + &word[1..].to_lowercase()).collect()
}

/// Turns `ListOffsets` into `list_offsets`.
fn snake(name: &str) -> String {
    let mut separated = String::new();
    for (at, letter) in name.char_indices() {
        if at > 0 && letter.is_uppercase() {
            separated.push('_');
        }
        separated.push(letter);
    }
    separated.to_lowercase()
}
