//! The SQL that shows the files of a topic as a view (pure).

use super::rows::{Content, Rows};
use super::tokens::{identifier, literal};

/// DuckDB's default for the size of the longest line.
const LINE_BYTES: usize = 16 << 20;

/// The names and types of the record's own parts in the files.
const PARTS: [(&str, &str); 9] = [
    ("_value", "VARCHAR"),
    ("_value:base64", "VARCHAR"),
    ("_rest", "JSON"),
    ("_partition", "INTEGER"),
    ("_offset", "BIGINT"),
    ("_timestamp", "BIGINT"),
    ("_key", "VARCHAR"),
    ("_key:base64", "VARCHAR"),
    ("_headers", "STRUCT(key VARCHAR, value VARCHAR, \"value:base64\" VARCHAR)[]"),
];

/// Returns the statement that creates the view of a topic.
pub fn create(topic: &str, rows: &Rows, paths: &[String]) -> String {
    let fields = rows.columns.list().iter().map(|(name, known)| (name.as_str(), known.sql()));
    let types = fields.chain(PARTS.map(|(name, sql)| (name, sql.to_owned())));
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

/// Returns the statement for a view that only SHOW TABLES uses. Reading it fails.
pub fn placeholder(topic: &str) -> String {
    let error = literal(&format!("the topic was not read. Add --topic {topic}"));
    format!("CREATE VIEW IF NOT EXISTS {} AS SELECT NULL AS _value WHERE error({error});\n", identifier(topic))
}

/// Returns the names of the columns in the view of a topic.
pub fn columns(rows: &Rows) -> Vec<String> {
    let fields = rows.columns.list().iter().map(|(name, _)| name.as_str());
    let optional = [has_value(rows).then_some("_value"), rows.has_rest.then_some("_rest")].into_iter().flatten();
    fields
        .chain(optional)
        .chain(["_partition", "_offset", "_timestamp", "_key", "_headers"])
        .map(str::to_owned)
        .collect()
}

fn has_value(rows: &Rows) -> bool {
    rows.other_values != Content::Null || rows.columns.list().is_empty()
}

fn selection(rows: &Rows) -> Vec<String> {
    let mut columns: Vec<String> = rows.columns.list().iter().map(|(name, _)| identifier(name)).collect();
    if has_value(rows) {
        columns.push(format!("{} AS _value", bytes("_value", "\"_value:base64\"", rows.other_values)));
    }
    columns.extend(rows.has_rest.then(|| "_rest".to_owned()));
    // `header.key` would refer to a column named `header`.
    let value = bytes("header['value']", "header['value:base64']", rows.header_values);
    let header = format!("{{key: header['key'], value: {value}}}");
    columns.extend([
        "_partition, _offset, make_timestamptz(_timestamp * 1000) AS _timestamp".to_owned(),
        format!("{} AS _key", bytes("_key", "\"_key:base64\"", rows.keys)),
        format!("[{header} FOR header IN coalesce(_headers, [])] AS _headers"),
    ]);
    columns
}

/// Returns the expression for a column of bytes: VARCHAR if all its values are UTF-8, or else BLOB.
fn bytes(text: &str, base64: &str, content: Content) -> String {
    match content {
        Content::Null | Content::Text => text.to_owned(),
        Content::Binary => format!("coalesce(encode({text}), from_base64({base64}))"),
    }
}
