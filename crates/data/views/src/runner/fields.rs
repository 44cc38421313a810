//! The fields that a query names, so that it can go on when no record has one of them any more (pure).
//!
//! The inputs' columns follow their records, so `yeoul sql` would then reject the query. But the last value of an
//! optional field must not stop a view. Its state therefore keeps these fields, and the query gets them as nulls.
//! The state has no other names, because the name of a field can be personal data.

use columns::{Layout, Type};
use serde::{Deserialize, Serialize};
use sql::rows::Rows;
use sql::tokens::{Token, identifier, literal, tokens};
use sql::view::{columns, sql_type};

/// A column of an input, or a field in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    /// The input's name in the query.
    pub table: String,
    /// The names from the column on.
    pub path: Vec<String>,
    /// DuckDB's type for a column that has only this field.
    kind: String,
}

impl Field {
    /// Returns the fields of a table whose whole path a query names.
    pub fn named(select: &str, table: &str, rows: &Rows) -> Vec<Field> {
        let words = tokens(select);
        let mut found = paths(&rows.layout, &words);
        for (name, kind) in columns(rows) {
            if is_named(&name, &words) && !found.iter().any(|(path, _)| path.first() == Some(&name)) {
                found.push((vec![name], kind));
            }
        }
        found.into_iter().map(|(path, kind)| Field { table: table.to_owned(), path, kind }).collect()
    }

    /// Whether no record of these rows has the field. It is false in doubt, so that nulls never hide a value.
    pub fn has_vanished(&self, rows: &Rows) -> bool {
        let mut layout = &rows.layout;
        for name in &self.path {
            let mut columns = layout.columns().iter();
            match columns.find(|it| it.name.eq_ignore_ascii_case(name) || it.field.eq_ignore_ascii_case(name)) {
                None => return !rows.layout.omits_fields,
                Some(column) => match column.kind.innermost() {
                    Type::Struct(fields) => layout = fields,
                    _ => return false,
                },
            }
        }
        false
    }

    /// Returns the clause that adds the field to a SELECT. DuckDB merges it into an existing struct.
    pub fn as_null(&self) -> String {
        // The type comes from a topic, so it must stay a text.
        let kind = literal(&serde_json::Value::from(self.kind.as_str()).to_string());
        let column = identifier(self.path.first().map_or("", String::as_str));
        format!(" UNION ALL BY NAME SELECT from_json('null', {kind}) AS {column} WHERE false")
    }
}

fn is_named(name: &str, words: &[Token]) -> bool {
    words.iter().any(|word| word.unquoted().eq_ignore_ascii_case(name))
}

/// Returns each named path, with the type of its first part.
fn paths(layout: &Layout, words: &[Token]) -> Vec<(Vec<String>, String)> {
    let mut found = Vec::new();
    for column in layout.columns().iter().filter(|column| is_named(&column.name, words)) {
        let mut inner = inner_paths(&column.kind, words);
        // `home.*` needs a struct, which may be empty.
        let is_expanded = |it: &[Token]| is_named(&column.name, &it[..1]) && it[1].is(&["."]) && it[2].is(&["*"]);
        if inner.len() == 1 && words.windows(3).any(is_expanded) {
            inner[0].1 = "STRUCT".to_owned();
        }
        for (rest, kind) in inner {
            found.push(([vec![column.name.clone()], rest].concat(), kind));
        }
    }
    found
}

/// Returns the empty path and each named path in a value, with the type of a value that has only this path.
fn inner_paths(kind: &Type, words: &[Token]) -> Vec<(Vec<String>, String)> {
    let wrap = |inner: &Type, before: &str, after: &str| {
        inner_paths(inner, words).into_iter().map(|(path, kind)| (path, format!("{before}{kind}{after}"))).collect()
    };
    match kind {
        Type::Scalar(_) | Type::Mixed(_) => vec![(Vec::new(), sql_type(kind, "BLOB"))],
        Type::List(element) => wrap(element, "", "[]"),
        Type::Map(value) => wrap(value, "MAP(VARCHAR, ", ")"),
        Type::Struct(layout) => {
            let mut found = vec![(Vec::new(), identifier("NULL"))];
            for (path, kind) in paths(layout, words) {
                let kind = format!("STRUCT({} {kind})", identifier(&path[0]));
                found.push((path, kind));
            }
            found
        }
    }
}

#[cfg(test)]
mod tests {
    use sql::rows::Record;

    use super::*;

    fn rows(values: &[&str]) -> Rows {
        let mut rows = Rows::default();
        for value in values {
            let value = Some(value.as_bytes());
            let record = Record { partition: 0, offset: 0, timestamp: 0, key: None, value, headers: [].into_iter() };
            rows.write(record, &mut Vec::new()).unwrap();
        }
        rows.finish();
        rows
    }

    #[test]
    fn only_the_names_in_the_query_are_kept() {
        let rows = rows(&[r#"{"cars":[{"doors":2,"kim":1}],"home":{"lee":1},"park":1}"#]);
        let fields = Field::named("select _key, cars[1]['Doors'], home.* from t", "t", &rows);
        assert_eq!(
            Vec::from_iter(fields.iter().map(|it| format!("{}: {}", it.path.join("."), it.kind))),
            [r#"cars: "NULL"[]"#, r#"cars.doors: STRUCT("doors" BIGINT)[]"#, "home: STRUCT", "_key: VARCHAR"]
        );
    }

    #[test]
    fn a_field_has_not_vanished_if_a_value_of_mixed_types_can_have_it() {
        let zip = r#"{"home":{"zip":1}}"#;
        let field = Field::named("select home.zip from t", "t", &rows(&[zip])).pop().unwrap();
        assert!(field.has_vanished(&rows(&[])) && field.has_vanished(&rows(&[r#"{"home":{"city":1}}"#])));
        assert!(!field.has_vanished(&rows(&[zip])) && !field.has_vanished(&rows(&[zip, r#"{"home":1}"#])));
    }
}
