//! The columns of a view, its rows as JSON objects, and the merge of two rows of totals (pure).

use std::cmp::Ordering;

use columns::json::{Document, Kind, quote};
use columns::{Cell, Declaration, Form, Primitive, Reader, Scalar, is_reserved};
use lookup::put::check_key;
use sql::tokens::identifier;

use super::stop::{Result, Stop};
use crate::definition::Role;

/// The values of a row. `None` is NULL.
type Cells<'a> = Vec<Option<Cell<'a>>>;

#[derive(Clone, PartialEq)]
pub struct Schema {
    columns: Vec<(String, Scalar)>,
}

impl Schema {
    /// Takes a line with the name and DuckDB's type for each column.
    pub fn parse(described: &str) -> Result<Schema> {
        let described = described.lines().map(serde_json::from_str::<(String, String)>);
        let described = described.collect::<serde_json::Result<Vec<_>>>().map_err(Stop::failed)?;
        let mut names = described.iter().map(|(name, _)| name).enumerate();
        if let Some((_, name)) = names.find(|&(index, name)| is_reserved(name) && !(index == 0 && name == "_key")) {
            return Err(Stop::failed(format!(
                "the view's own records have the column `{name}`, so rename it with AS. In place of `*`, list the \
                 columns, and start with `_key as id`"
            )));
        }

        let mut columns = Vec::new();
        for (name, sql) in described {
            let Some(kind) = primitive(&sql) else {
                let quoted = identifier(&name);
                return Err(Stop::failed(format!(
                    "a topic cannot declare the type {sql} of the column `{name}`. Cast it to a number, a time or a \
                     text, as in (…)::varchar as {quoted}, or to_json(…)::varchar as {quoted}"
                )));
            };
            let declared = Declaration::parse_list(&format!("{name}:string")).unwrap_or_default();
            if name.contains('.') || !declared.iter().map(|it| &it.path).eq([&name]) {
                return Err(Stop::failed(format!(
                    "a topic cannot declare the column `{name}`. Give it a plain name with AS"
                )));
            }

            let form = if kind == Primitive::String || kind.is_time() { Form::Quoted } else { Form::Bare };
            columns.push((name, Scalar::new(kind, form)));
        }
        Ok(Schema { columns })
    }

    /// Returns the value of `yeoul.table.columns`.
    pub fn declarations(&self) -> String {
        let declare =
            |(name, scalar): &(String, Scalar)| format!("{name}:{}", scalar.kind.to_string().replace(' ', ""));
        Vec::from_iter(self.columns.iter().map(declare)).join(",")
    }

    /// Returns the expression for a line of a result: an array with each value as text, which is exact.
    pub fn line_sql(&self) -> String {
        let texts = Vec::from_iter((1..=self.columns.len()).map(|position| format!("#{position}::VARCHAR")));
        format!("to_json([{}])", texts.join(", "))
    }

    /// Returns the key and the JSON object of such a line.
    pub fn row(&self, line: &str) -> Result<(String, String)> {
        let mut tokens = Vec::new();
        let document = Document::parse_value(line.as_bytes(), &mut tokens).map_err(Stop::failed)?;
        let cells = self.cells(&document, document.elements(0))?;

        let first = document.elements(0).next().filter(|_| cells[0].is_some());
        let key = first.map(|index| document.text(index).into_owned());
        let object = self.object(cells);
        let problem = match key {
            None => "is null. Unlike `||`, concat(item, '@', day) accepts a missing field",
            Some(key) => {
                match check_key(&key, |key| *Reader::default().normal_key(key.as_bytes()) == *key.as_bytes()) {
                    Ok(()) => return Ok((key, object)),
                    Err(problem) => problem,
                }
            }
        };
        let cause =
            format!("the first column is the key, and in one row it {problem}. Change it, or omit the row with WHERE");
        Err(Stop::Failed { cause, details: object })
    }

    /// Returns the totals of two objects with the same key.
    pub fn merge(&self, roles: &[Role], old: &str, new: &str) -> Result<String> {
        let (mut old_tokens, mut new_tokens) = (Vec::new(), Vec::new());
        let old_document = Document::parse(old.as_bytes(), &mut old_tokens).map_err(Stop::failed)?;
        let new_document = Document::parse(new.as_bytes(), &mut new_tokens).map_err(Stop::failed)?;
        let old_cells = self.cells(&old_document, old_document.members(0))?;
        let new_cells = self.cells(&new_document, new_document.members(0))?;

        let mut merged = Vec::new();
        for ((pair, role), (name, scalar)) in old_cells.into_iter().zip(new_cells).zip(roles).zip(&self.columns) {
            merged.push(match (role, pair) {
                (Role::Group, (a, b)) if a != b => return Err(repeated_key(old, new)),
                (Role::Sum | Role::Count, (Some(a), Some(b))) => {
                    Some(add(&a, &b, scalar.kind).ok_or_else(|| misfit(name, scalar, &format!("{old}\n{new}")))?)
                }
                (Role::Min, (Some(a), Some(b))) => Some(if compare(&a, &b).is_le() { a } else { b }),
                (Role::Max, (Some(a), Some(b))) => Some(if compare(&a, &b).is_ge() { a } else { b }),
                (_, (a, b)) => a.or(b),
            });
        }
        Ok(self.object(merged))
    }

    fn cells<'a>(&self, document: &Document<'a>, values: impl Iterator<Item = usize>) -> Result<Cells<'a>> {
        let mut cells = Vec::with_capacity(self.columns.len());
        for ((name, scalar), index) in self.columns.iter().zip(values) {
            let cell = scalar.convert(document, index).map(|(cell, _)| cell);
            cells.push(match document.token(index).kind {
                Kind::Null => None,
                _ => Some(cell.ok_or_else(|| misfit(name, scalar, document.source(0)))?),
            });
        }
        Ok(cells)
    }

    fn object(&self, cells: Cells) -> String {
        let mut object = String::new();
        for ((name, scalar), cell) in self.columns.iter().zip(cells) {
            object.push(if object.is_empty() { '{' } else { ',' });
            quote(name, &mut object);
            object.push(':');
            match cell {
                Some(cell) => scalar.restore(cell, &mut object),
                None => object.push_str("null"),
            }
        }
        object + "}"
    }
}

pub fn repeated_key(first: &str, second: &str) -> Stop {
    let cause = "the first column is the key, and two rows have the same. Make it unique, as in concat(item, '@', day)";
    Stop::Failed { cause: cause.to_owned(), details: format!("{first}\n{second}") }
}

fn misfit(name: &str, scalar: &Scalar, rows: &str) -> Stop {
    let kind = scalar.kind;
    let cause = format!("a value of the column `{name}` does not fit its type {kind}. Cast it, or omit it with WHERE");
    Stop::Failed { cause, details: rows.to_owned() }
}

fn primitive(sql: &str) -> Option<Primitive> {
    Some(match sql {
        "BOOLEAN" => Primitive::Boolean,
        "TINYINT" | "SMALLINT" | "INTEGER" | "BIGINT" | "UTINYINT" | "USMALLINT" | "UINTEGER" => Primitive::Long,
        "UBIGINT" | "HUGEINT" | "UHUGEINT" => Primitive::Decimal(38, 0),
        "FLOAT" | "DOUBLE" => Primitive::Double,
        "VARCHAR" | "UUID" => Primitive::String,
        "DATE" => Primitive::Date,
        "TIMESTAMP" | "TIMESTAMP_S" | "TIMESTAMP_MS" => Primitive::Timestamp,
        "TIMESTAMP WITH TIME ZONE" => Primitive::Timestamptz,
        _ => {
            let (precision, scale) = sql.strip_prefix("DECIMAL(")?.strip_suffix(')')?.split_once(',')?;
            Primitive::Decimal(precision.parse().ok()?, scale.parse().ok()?)
        }
    })
}

/// Returns `None` if the sum exceeds the type.
fn add(a: &Cell, b: &Cell, kind: Primitive) -> Option<Cell<'static>> {
    let limit = if let Primitive::Decimal(precision, _) = kind { 10_u128.pow(precision.into()) } else { 1 << 63 };
    match (a, b) {
        (Cell::Integer(a), Cell::Integer(b)) => {
            a.checked_add(*b).filter(|it| it.unsigned_abs() < limit).map(Cell::Integer)
        }
        (Cell::Double(a), Cell::Double(b)) => Some(a + b).filter(|it| it.is_finite()).map(Cell::Double),
        _ => None,
    }
}

/// Compares two cells of one column, as DuckDB does.
fn compare(a: &Cell, b: &Cell) -> Ordering {
    match (a, b) {
        (Cell::Integer(a), Cell::Integer(b)) => a.cmp(b),
        (Cell::Double(a), Cell::Double(b)) => a.total_cmp(b),
        (Cell::Text(a), Cell::Text(b)) => a.cmp(b),
        (Cell::Boolean(a), Cell::Boolean(b)) => a.cmp(b),
        _ => unreachable!("a column has one type"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROLES: [Role; 4] = [Role::Group, Role::Group, Role::Sum, Role::Min];

    fn schema() -> Schema {
        let types =
            [("id", "VARCHAR"), ("shop", "BIGINT"), ("sum", "DECIMAL(38,2)"), ("at", "TIMESTAMP WITH TIME ZONE")];
        Schema::parse(&types.map(|column| serde_json::json!(column).to_string()).join("\n")).unwrap()
    }

    fn merge(old: &str, new: &str) -> Result<String> {
        let schema = schema();
        schema.merge(&ROLES, &schema.row(old)?.1, &schema.row(new)?.1)
    }

    fn cause<T>(result: Result<T>) -> String {
        let Err(Stop::Failed { cause, .. }) = result else { panic!("it has not failed") };
        cause
    }

    #[test]
    fn a_merge_is_exact_and_ignores_null() {
        let old = r#"["1",null,"90071992547409930.10","2027-01-01 10:00:00.5+00"]"#;
        let merged = merge(old, r#"["1",null,"0.20","2027-01-01 10:00:00+00"]"#).unwrap();
        assert_eq!(merged, r#"{"id":"1","shop":null,"sum":90071992547409930.3,"at":"2027-01-01T10:00:00Z"}"#);
        assert_eq!(merge(old, r#"["1",null,null,null]"#).unwrap(), schema().row(old).unwrap().1);
    }

    #[test]
    fn two_groups_with_one_key_and_a_sum_beyond_its_type_fail() {
        assert!(cause(merge(r#"["a","1","1",null]"#, r#"["a",null,"1",null]"#)).contains("two rows"));
        let large = format!(r#"["a","1","{}",null]"#, "9".repeat(36));
        assert!(cause(merge(&large, &large)).contains("`sum` does not fit"));
    }

    #[test]
    fn a_key_that_a_put_refuses_fails_without_showing_readers_the_row() {
        for key in ["null", r#""""#, r#""a\nb""#, r#""\"a\"""#] {
            let cause = cause(schema().row(&format!(r#"[{key},"4711","1",null]"#)));
            assert!(cause.starts_with("the first column is the key") && !cause.contains("4711"), "{cause}");
        }
    }
}
