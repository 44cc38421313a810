//! Reads the rows of an import from CSV or JSON lines (pure). Each error names its line.

use std::collections::HashMap;

use config::table::{self, CELL_BYTES_MAX};
use serde::Deserialize;
use serde_json::Value;

const SEPARATORS: [u8; 3] = *b",;\t";
const COLUMNS: [&str; 3] = ["key", "value", "add"];
/// The labels of rows with a sum.
const SUMS: [&str; 12] =
    ["total", "totals", "subtotal", "grandtotal", "sum", "합계", "총계", "총합", "총합계", "소계", "누계", "요약"];
/// The texts that a spreadsheet saves in place of a missing key.
const PLACEHOLDERS: [&str; 10] =
    ["#N/A", "#REF!", "#VALUE!", "#NAME?", "#DIV/0!", "#NUM!", "#NULL!", "#SPILL!", "(blank)", "(비어 있음)"];

/// One write of an import.
#[derive(Debug, PartialEq)]
pub struct Row {
    /// From 1.
    pub line: u64,
    pub key: String,
    pub action: Action,
}

#[derive(Debug, PartialEq)]
pub enum Action {
    Store(String),
    Add(i64),
}

/// Returns at least one row. No two rows have the same key.
pub fn parse(text: &str) -> Result<Vec<Row>, String> {
    let rows = if text.trim_start().starts_with('{') { parse_json_lines(text)? } else { parse_csv(text)? };
    if rows.is_empty() {
        return Err("it has no rows".to_owned());
    }

    let mut lines = HashMap::with_capacity(rows.len());
    for row in &rows {
        if let Some(earlier) = lines.insert(&row.key, row.line) {
            return Err(format!("line {}: the key `{}` is also in line {earlier}. Join both rows", row.line, row.key));
        }
    }
    Ok(rows)
}

fn action(value: Option<String>, add: Option<i64>) -> Result<Action, String> {
    match (value, add) {
        (Some(value), None) if value.len() > CELL_BYTES_MAX => Err("the `value` exceeds 32 KiB".to_owned()),
        (Some(value), None) => Ok(Action::Store(value)),
        (None, Some(addend)) => Ok(Action::Add(addend)),
        _ => Err("a row needs exactly one of `value` and `add`".to_owned()),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonRow {
    key: String,
    #[serde(default)]
    value: Value,
    add: Option<i64>,
}

fn parse_json_lines(text: &str) -> Result<Vec<Row>, String> {
    let mut rows = Vec::new();
    for (line, json) in (1..).zip(text.lines()) {
        if !json.trim().is_empty() {
            rows.push(json_row(line, json).map_err(|reason| format!("line {line}: {reason}"))?);
        }
    }
    Ok(rows)
}

fn json_row(line: u64, json: &str) -> Result<Row, String> {
    let form = r#"Each line needs one object, such as {"key": "pen", "add": 12}"#;
    // Serde also fills a struct from a list.
    if !json.trim_start().starts_with('{') {
        return Err(form.to_owned());
    }
    let row: JsonRow = serde_json::from_str(json)
        .map_err(|error| format!("{}. {form}", error.to_string().replace(" at line 1 column ", " at column ")))?;

    let value = match row.value {
        Value::Null => None,
        Value::String(text) => Some(text),
        Value::Number(number) if number.is_i64() => Some(unsigned(number.to_string())?),
        _ => return Err("the `value` must be a text, or an integer of 64 bits".to_owned()),
    };
    Ok(Row { line, key: row.key, action: action(value, row.add)? })
}

fn parse_csv(text: &str) -> Result<Vec<Row>, String> {
    // Excel's first line can name the separator. Its line break stays, so that the lines keep their numbers.
    let text = if text.starts_with("sep=") { text.trim_start_matches(|it| it != '\n') } else { text };

    // The first row must have a cell `key`, so the separator is no guess.
    let has_header = |separator: &u8| {
        let first = table::rows(text.as_bytes(), *separator).next();
        first.is_some_and(|row| row.is_ok_and(|row| row.cells.iter().any(|cell| cell.eq_ignore_ascii_case("key"))))
    };
    let Some(separator) = SEPARATORS.into_iter().find(has_header) else {
        let form = "the first row must name the columns `key`, and `value` or `add`, or be an object of JSON lines";
        return Err(format!("{form}. Remove any title"));
    };

    let mut table = table::rows(text.as_bytes(), separator);
    let Some(header) = table.next().transpose()? else { return Ok(Vec::new()) };
    let names = Vec::from_iter(header.cells.iter().map(|name| name.to_lowercase()));
    for (index, name) in names.iter().enumerate() {
        if !name.is_empty() && (!COLUMNS.contains(&name.as_str()) || names[..index].contains(name)) {
            return Err(format!("line {}: remove the column `{name}`. Keep `key`, and `value` or `add`", header.line));
        }
    }

    let mut rows = Vec::new();
    for row in table {
        let row = row?;
        rows.push(csv_row(&names, &row).map_err(|reason| format!("line {}: {reason}", row.line))?);
    }
    Ok(rows)
}

fn csv_row(names: &[String], row: &table::Row) -> Result<Row, String> {
    let key = names.iter().zip(&row.cells).find(|(name, _)| *name == "key").map_or("", |(_, cell)| cell).to_owned();
    if is_label(&key) {
        return Err(format!("remove the row `{key}`. If that is a real key, use JSON lines"));
    }
    if PLACEHOLDERS.contains(&key.as_str()) {
        return Err(format!("the spreadsheet has saved `{key}` in place of a key. Fill in the key"));
    }
    if has_exponent(&key) {
        return Err(format!("the key `{key}` has lost digits. Format its column as text, and enter the keys again"));
    }

    let mut value = None;
    let mut add = None;
    for (index, cell) in row.cells.iter().enumerate().filter(|(_, cell)| !cell.is_empty()) {
        let name = names.get(index).map_or("", String::as_str);
        // No put could add to a stock such as `1,200`, `12 EA` or `N/A`.
        if name == "value" && cell.parse::<i64>().is_err() {
            let advice = "Write only its digits, up to 18. To store a text, use JSON lines";
            return Err(format!("`{cell}` is no plain number. {advice}"));
        }

        match name {
            "key" => {}
            "value" => value = Some(unsigned(cell.clone())?),
            "add" => add = Some(cell.parse().map_err(|_| format!("`add` needs a whole number, and not `{cell}`"))?),
            _ => return Err(format!("`{cell}` is in a column without a name. A number can have no comma")),
        }
    }

    if key.contains(is_combining) {
        let cause = "has decomposed letters, so it differs from the typed key";
        return Err(format!("`{key}` {cause}. Type it again. If that is the real key, use JSON lines"));
    }
    if value.is_none() && add.is_none() {
        return Err(format!("`{key}` has no number. Fill its cell, or remove the row"));
    }
    Ok(Row { line: row.line, key, action: action(value, add)? })
}

/// Whether a key belongs to a repeated header, or to a sum such as `Grand Total`, `합 계:` or `Seoul Total`.
fn is_label(key: &str) -> bool {
    let is_sum = |text: &str| SUMS.contains(&text.replace([' ', '-', ':', '(', ')', '[', ']'], "").as_str());
    let key = key.to_lowercase();
    key == "key" || is_sum(&key) || key.rsplit(' ').next().is_some_and(is_sum)
}

/// The accents, Korean vowels and Japanese marks that macOS stores apart from their letters.
fn is_combining(character: char) -> bool {
    matches!(character, '\u{300}'..='\u{36f}' | '\u{1161}'..='\u{1175}' | '\u{3099}' | '\u{309a}')
}

/// Such a value is likely meant as an addition, but would replace a stock.
pub fn is_signed_number(value: &str) -> bool {
    value.starts_with(['-', '+']) && value.parse::<f64>().is_ok()
}

fn unsigned(value: String) -> Result<String, String> {
    if is_signed_number(&value) {
        let replace = format!(r#"To replace the value, use JSON lines with "value": "{value}""#);
        return Err(format!("the `value` {value} has a sign. To add a whole number, use the column `add`. {replace}"));
    }
    Ok(value)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// A spreadsheet saves a long number, such as a barcode, as `8.80123E+12`, and so loses digits.
fn has_exponent(cell: &str) -> bool {
    let Some((digits, exponent)) = cell.split_once("E+") else { return false };
    digits.split(['.', ',']).all(is_digits) && is_digits(exponent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_a_sheet_gives_the_same_writes() {
        for text in [
            "key,value,add\npen,1200,\n\"잉크, 파랑\",,-3\n",
            "sep=;\r\nkey;value;add\r\npen;1200\r\n잉크, 파랑;;-3",
            "\n Key ; Add ; Value ;\npen;;1200;\n;;;\n잉크, 파랑;-3",
            "\t\"KEY\"\t\"value\"\t\"add\"\n\tpen\t1200\n\t잉크, 파랑\t\t-3\n",
            "{\"key\": \"pen\", \"value\": 1200, \"add\": null}\n\n{\"key\": \"잉크, 파랑\", \"add\": -3}",
        ] {
            let writes = Vec::from_iter(parse(text).unwrap().into_iter().map(|row| (row.key, row.action)));
            let expected = [("pen".into(), Action::Store("1200".into())), ("잉크, 파랑".into(), Action::Add(-3))];
            assert_eq!(writes, expected, "{text}");
        }
    }

    #[test]
    fn a_key_can_resemble_a_number_or_a_label() {
        for key in ["100.200", "E+1", "car key", "total/pen", "시계"] {
            let rows = parse(&format!("key,value\n{key},007")).unwrap();
            assert_eq!(rows, [Row { line: 2, key: key.into(), action: Action::Store("007".into()) }]);
        }
    }

    #[test]
    fn an_error_names_the_line_and_the_cause() {
        let long = format!(r#"{{"key": "pen", "value": "{}"}}"#, "x".repeat(40_000));
        for (text, error) in [
            ("", "the first row must name"),
            ("March\nkey,add\npen,1", "the first row must name"),
            ("key,add\n", "it has no rows"),
            ("key,add,if_absent\npen,1,true", "line 1: remove the column `if_absent`"),
            ("key,add,add\npen,1,2", "line 1: remove the column `add`"),
            ("key,add\npen,1\n\npen,2", "line 4: the key `pen` is also in line 2"),
            ("key,add\npen,1.5", "line 2: `add` needs a whole number"),
            ("key,value\npen,", "line 2: `pen` has no number"),
            ("key,value,add\npen,1,1", "line 2: a row needs exactly one"),
            ("key,value\npen,1,200", "line 2: `200` is in a column without a name"),
            ("key,value\npen,\"1,200\"", "line 2: `1,200` is no plain number"),
            ("key;value\npen;1.200", "line 2: `1.200` is no plain number"),
            ("key,value\n8.80123E+12,1", "line 2: the key `8.80123E+12` has lost digits"),
            ("key,value\n#N/A,3", "line 2: the spreadsheet has saved `#N/A` in place of a key"),
            ("key,value\npen,1\nkey,value", "line 3: remove the row `key`"),
            ("key,value\npen,1\nTotal,1", "line 3: remove the row `Total`"),
            ("key,value\npen,12.0", "line 2: `12.0` is no plain number"),
            ("key,value\npen,#DIV/0!", "line 2: `#DIV/0!` is no plain number"),
            ("key,value\npen,\"1\nink,2", "line 2: a quotation mark is not closed"),
            (
                "key,value\nink,1\ncap,+5",
                "line 3: the `value` +5 has a sign. To add a whole number, use the column `add`",
            ),
            ("key,value\npen,-2", "line 2: the `value` -2 has a sign"),
            ("{\"key\": \"pen\", \"value\": -2}", "line 1: the `value` -2 has a sign"),
            (&long, "line 1: the `value` exceeds"),
            ("{\"key\": \"pen\", \"add\": 1, \"if_absent\": true}", "line 1: unknown field `if_absent`"),
            ("{\"key\": \"pen\", \"add\": 1}\n[\"ink\", \"2\", null]", "line 2: Each line needs one object"),
            ("{\"key\": \"pen\", \"value\": 1.0}", "line 1: the `value` must be"),
        ] {
            let found = parse(text).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }
}
