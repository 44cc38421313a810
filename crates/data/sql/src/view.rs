//! The SQL that shows the files of a topic as a view (pure).

use columns::{Column, PUT_COLUMNS, Primitive, PutColumn, SCHEMA_GUID, SCHEMA_ID, SCHEMA_NAME, Type};

use super::rows::{Content, HEADERS_BASE64, Offsets, Rows};
use super::tokens::{identifier, literal};

/// DuckDB's default for the size of the longest line.
const LINE_BYTES: usize = 16 << 20;
const UNREAD_COLUMN: &str = "a column was not read, because the query does not name it. Write `from (from TOPIC)`";
const TIME: &str = "TIMESTAMP WITH TIME ZONE";
const HEADERS: &str = "STRUCT(key VARCHAR, value VARCHAR)[]";

/// The names and types of the record's own parts in the files.
const PARTS: [(&str, &str); 10] = [
    ("_value", "VARCHAR"),
    ("_value:base64", "VARCHAR"),
    ("_rest", "VARCHAR"),
    ("_partition", "INTEGER"),
    ("_offset", "BIGINT"),
    ("_timestamp", "BIGINT"),
    ("_key", "VARCHAR"),
    ("_key:base64", "VARCHAR"),
    ("_headers", HEADERS),
    (HEADERS_BASE64, "VARCHAR[]"),
];

/// Returns the statement that creates the view of a topic.
pub fn create(topic: &str, rows: &Rows, paths: &[String]) -> String {
    let fields = rows.layout.columns().iter().map(|column| (column.name.as_str(), sql_type(&column.kind, "VARCHAR")));
    let types = fields.chain(PARTS.into_iter().chain(labels(rows)).map(|(name, sql)| (name, sql.to_owned())));
    let types: Vec<String> = types.map(|(name, sql)| format!("{}: {}", identifier(name), literal(&sql))).collect();
    let paths: Vec<String> = paths.iter().map(|path| literal(path)).collect();
    let mut selected = Vec::new();
    for Selected { name, kind, mut sql } in selection(rows) {
        // The lines can lack its values, so it must not answer with nulls.
        if rows.projection.as_ref().is_some_and(|projection| !projection.has(&name)) {
            sql = format!("error({})::{kind}", literal(UNREAD_COLUMN));
        }
        selected.push(format!("{sql} AS {}", identifier(&name)));
    }

    format!(
        "CREATE VIEW {} AS SELECT {} FROM read_json([{}], format = 'newline_delimited', records = true, \
         compression = 'uncompressed', hive_partitioning = false, maximum_object_size = {}, columns = {{{}}});\n",
        identifier(topic),
        selected.join(", "),
        paths.join(", "),
        LINE_BYTES.max(rows.line_bytes_max + 1),
        types.join(", "),
    )
}

/// Returns the type that DuckDB also gives the column of the lake's table, with `binary` as the type of bytes.
pub fn sql_type(kind: &Type, binary: &str) -> String {
    match kind {
        Type::Scalar(scalar) => primitive_type(scalar.kind, binary),
        Type::Mixed(name) => format!("STRUCT({name} VARCHAR)"),
        Type::List(element) => format!("{}[]", sql_type(element, binary)),
        Type::Map(value) => format!("MAP(VARCHAR, {})", sql_type(value, binary)),
        Type::Struct(layout) => {
            let fields =
                layout.columns().iter().map(|it| format!("{} {}", identifier(&it.name), sql_type(&it.kind, binary)));
            format!("STRUCT({})", Vec::from_iter(fields).join(", "))
        }
    }
}

fn primitive_type(kind: Primitive, binary: &str) -> String {
    match kind {
        Primitive::Binary => binary.to_owned(),
        Primitive::Int => "INTEGER".to_owned(),
        Primitive::Long => "BIGINT".to_owned(),
        Primitive::String => "VARCHAR".to_owned(),
        Primitive::Timestamptz => TIME.to_owned(),
        other => other.to_string().to_uppercase().replace(' ', ""),
    }
}

/// Returns the statement for a view that only SHOW TABLES uses. Reading it fails.
pub fn placeholder(topic: &str) -> String {
    let error = literal(&format!("the topic was not read. Add --topic {topic}"));
    format!("CREATE VIEW IF NOT EXISTS {} AS SELECT NULL AS _value WHERE error({error});\n", identifier(topic))
}

/// Returns the names and DuckDB's types of the columns in the view of a topic.
pub fn columns(rows: &Rows) -> Vec<(String, String)> {
    selection(rows).into_iter().map(|column| (column.name, column.kind)).collect()
}

/// Returns the names and types of the columns that identify the schemas of the values.
fn labels<'a>(rows: &Rows) -> impl Iterator<Item = (&'a str, &'a str)> {
    let writers = &rows.profile.writers;
    let common = (!writers.is_empty()).then_some([(SCHEMA_ID, "INTEGER"), (SCHEMA_NAME, "VARCHAR")]);
    common.into_iter().flatten().chain(writers.has_guids().then_some((SCHEMA_GUID, "VARCHAR")))
}

/// A column of a view.
struct Selected {
    name: String,
    kind: String,
    /// Its expression over the columns of the files.
    sql: String,
}

impl Selected {
    fn new(name: &str, kind: &str, sql: &str) -> Selected {
        Selected { name: name.to_owned(), kind: kind.to_owned(), sql: sql.to_owned() }
    }

    fn plain(name: &str, kind: &str) -> Selected {
        Selected::new(name, kind, &identifier(name))
    }

    /// The files have bytes as text if they are UTF-8, and else in `NAME:base64`.
    fn bytes(name: &str, part: &str) -> Selected {
        Selected::new(name, "BLOB", &format!("coalesce(from_base64(\"{part}:base64\"), encode({part}))"))
    }
}

fn selection(rows: &Rows) -> Vec<Selected> {
    let mut columns: Vec<Selected> = rows.layout.columns().iter().map(field).collect();
    match rows.other_values {
        Content::Null if !rows.layout.columns().is_empty() && !rows.profile.has_puts => {}
        Content::Null | Content::Text => columns.push(Selected::plain("_value", "VARCHAR")),
        Content::Binary => columns.push(Selected::bytes("_value", "_value")),
    }
    if rows.has_rest {
        columns.push(Selected::plain("_rest", "VARCHAR"));
    }

    columns.push(Selected::plain("_partition", "INTEGER"));
    match rows.offsets {
        Offsets::Shown => columns.push(Selected::plain("_offset", "BIGINT")),
        Offsets::Hidden => {}
        Offsets::Wrapped => columns.push(Selected::new("_offset", "STRUCT(newest BIGINT)", "{newest: _offset}")),
    }
    columns.push(Selected::new("_timestamp", TIME, "make_timestamptz(_timestamp * 1000)"));
    columns.push(Selected::plain("_key", "VARCHAR"));
    columns.push(Selected::new("_headers", HEADERS, "coalesce(_headers, [])"));

    if rows.profile.has_puts {
        columns.extend(PUT_COLUMNS.map(of_put));
    }
    columns.extend(labels(rows).map(|(name, kind)| Selected::plain(name, kind)));
    if rows.has_escaped_keys {
        columns.push(Selected::bytes("_key_bytes", "_key"));
    }
    if rows.has_escaped_headers {
        columns.push(header_bytes(&columns));
    }
    columns
}

/// Tables do not reserve this name, so a field keeps it.
fn header_bytes(others: &[Selected]) -> Selected {
    let mut name = "_header_bytes".to_owned();
    while others.iter().any(|other| other.name.eq_ignore_ascii_case(&name)) {
        name.push('_');
    }
    let decoded = format!("[from_base64(part) FOR part IN {}]", identifier(HEADERS_BASE64));
    Selected::new(&name, "BLOB[]", &format!("coalesce({decoded}, [encode(part['value']) FOR part IN _headers], [])"))
}

fn of_put(column: PutColumn) -> Selected {
    let kind = primitive_type(column.kind, "BLOB");
    // `header.key` would refer to a column named `header`.
    let values = format!("[header['value'] FOR header IN _headers IF header['key'] = {}]", literal(column.header));
    Selected::new(column.name, &kind, &format!("{values}[1]::{kind}"))
}

/// Only a cast decodes the `\xNN` of bytes. `read_json` does not.
fn field(column: &Column) -> Selected {
    let kind = sql_type(&column.kind, "BLOB");
    let name = identifier(&column.name);
    let sql = if kind.contains("BLOB") { format!("{name}::{kind}") } else { name };
    Selected { name: column.name.clone(), kind, sql }
}
