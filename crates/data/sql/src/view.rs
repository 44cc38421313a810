//! The SQL that shows the files of a topic as a view (pure).

use columns::{Column, Primitive, SCHEMA_GUID, SCHEMA_ID, SCHEMA_NAME, Type};

use super::rows::{Content, Rows};
use super::tokens::{identifier, literal};

/// DuckDB's default for the size of the longest line.
const LINE_BYTES: usize = 16 << 20;
const TIME: &str = "TIMESTAMP WITH TIME ZONE";

/// The names and types of the record's own parts in the files.
const PARTS: [(&str, &str); 9] = [
    ("_value", "VARCHAR"),
    ("_value:base64", "VARCHAR"),
    ("_rest", "VARCHAR"),
    ("_partition", "INTEGER"),
    ("_offset", "BIGINT"),
    ("_timestamp", "BIGINT"),
    ("_key", "VARCHAR"),
    ("_key:base64", "VARCHAR"),
    ("_headers", "STRUCT(key VARCHAR, value VARCHAR, \"value:base64\" VARCHAR)[]"),
];

/// Returns the statement that creates the view of a topic.
pub fn create(topic: &str, rows: &Rows, paths: &[String]) -> String {
    let fields = rows.layout.columns().iter().map(|column| (column.name.as_str(), sql_type(&column.kind, "VARCHAR")));
    let types = fields.chain(PARTS.into_iter().chain(labels(rows)).map(|(name, sql)| (name, sql.to_owned())));
    let types: Vec<String> = types.map(|(name, sql)| format!("{}: {}", identifier(name), literal(&sql))).collect();
    let paths: Vec<String> = paths.iter().map(|path| literal(path)).collect();

    format!(
        "CREATE VIEW {} AS SELECT {} FROM read_json([{}], format = 'newline_delimited', records = true, \
         compression = 'uncompressed', hive_partitioning = false, maximum_object_size = {}, columns = {{{}}});\n",
        identifier(topic),
        selection(rows).join(", "),
        paths.join(", "),
        LINE_BYTES.max(rows.line_bytes_max + 1),
        types.join(", "),
    )
}

/// Returns the type that DuckDB also gives the column of the lake's table, with `binary` as the type of bytes.
fn sql_type(kind: &Type, binary: &str) -> String {
    match kind {
        Type::Scalar(scalar) => match scalar.kind {
            Primitive::Binary => binary.to_owned(),
            Primitive::Int => "INTEGER".to_owned(),
            Primitive::Long => "BIGINT".to_owned(),
            Primitive::String => "VARCHAR".to_owned(),
            Primitive::Timestamptz => TIME.to_owned(),
            other => other.to_string().to_uppercase().replace(' ', ""),
        },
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

/// Returns the statement for a view that only SHOW TABLES uses. Reading it fails.
pub fn placeholder(topic: &str) -> String {
    let error = literal(&format!("the topic was not read. Add --topic {topic}"));
    format!("CREATE VIEW IF NOT EXISTS {} AS SELECT NULL AS _value WHERE error({error});\n", identifier(topic))
}

/// Returns the names and DuckDB's types of the columns in the view of a topic.
pub fn columns(rows: &Rows) -> Vec<(String, String)> {
    let of = |content: Content| if content == Content::Binary { "BLOB" } else { "VARCHAR" };
    let fields = rows.layout.columns().iter().map(|column| (column.name.clone(), sql_type(&column.kind, "BLOB")));
    let optional =
        [has_value(rows).then_some(("_value", of(rows.other_values))), rows.has_rest.then_some(("_rest", "VARCHAR"))];
    let headers = format!("STRUCT(key VARCHAR, value {})[]", of(rows.header_values));
    let fixed = [
        ("_partition", "INTEGER"),
        ("_offset", "BIGINT"),
        ("_timestamp", TIME),
        ("_key", of(rows.keys)),
        ("_headers", headers.as_str()),
    ];
    let parts = optional.into_iter().flatten().chain(fixed).chain(labels(rows));
    let parts = parts.filter(|(name, _)| *name != "_offset" || !rows.hides_offsets);
    fields.chain(parts.map(|(name, kind)| (name.to_owned(), kind.to_owned()))).collect()
}

/// Returns the names and types of the columns that identify the schemas of the values.
fn labels<'a>(rows: &Rows) -> impl Iterator<Item = (&'a str, &'a str)> {
    let writers = &rows.profile.writers;
    let common = (!writers.is_empty()).then_some([(SCHEMA_ID, "INTEGER"), (SCHEMA_NAME, "VARCHAR")]);
    common.into_iter().flatten().chain(writers.has_guids().then_some((SCHEMA_GUID, "VARCHAR")))
}

fn has_value(rows: &Rows) -> bool {
    rows.other_values != Content::Null || rows.layout.columns().is_empty()
}

fn selection(rows: &Rows) -> Vec<String> {
    let mut columns: Vec<String> = rows.layout.columns().iter().map(field).collect();
    if has_value(rows) {
        columns.push(format!("{} AS _value", bytes("_value", "\"_value:base64\"", rows.other_values)));
    }
    if rows.has_rest {
        columns.push("_rest".to_owned());
    }

    // `header.key` would refer to a column named `header`.
    let value = bytes("header['value']", "header['value:base64']", rows.header_values);
    let header = format!("{{key: header['key'], value: {value}}}");
    columns.extend([
        if rows.hides_offsets { "_partition" } else { "_partition, _offset" }.to_owned(),
        "make_timestamptz(_timestamp * 1000) AS _timestamp".to_owned(),
        format!("{} AS _key", bytes("_key", "\"_key:base64\"", rows.keys)),
        format!("[{header} FOR header IN coalesce(_headers, [])] AS _headers"),
    ]);
    columns.extend(labels(rows).map(|(name, _)| name.to_owned()));
    columns
}

/// Only a cast decodes the `\xNN` of bytes. `read_json` does not.
fn field(column: &Column) -> String {
    let name = identifier(&column.name);
    let kind = sql_type(&column.kind, "BLOB");
    if kind.contains("BLOB") { format!("{name}::{kind} AS {name}") } else { name }
}

/// Returns the expression for a column of bytes: VARCHAR if all its values are UTF-8, or else BLOB.
fn bytes(text: &str, base64: &str, content: Content) -> String {
    match content {
        Content::Null | Content::Text => text.to_owned(),
        Content::Binary => format!("coalesce(encode({text}), from_base64({base64}))"),
    }
}
