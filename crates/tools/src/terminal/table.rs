//! Tables in the format of Kafka's tools or as JSON.

use std::fmt::Display;
use std::io::{self, Write};

use clap::{Args, ValueEnum};
use serde_json::{Map, Value};
use text::escaped;

use crate::terminal::failure::{Failure, say_error};
use crate::terminal::output::{Print, stderr, stdout};

/// The output format of a command.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct Form {
    /// Output format: text like Kafka's tools, or one line of JSON
    #[arg(long, value_enum, value_name = "FORMAT", default_value_t)]
    pub output: Output,
}

impl Form {
    /// Prints a line that is not part of the table. With JSON output, it goes to standard error.
    pub fn remark(self, line: impl Display) -> io::Result<()> {
        match self.output {
            Output::Text => writeln!(stdout(), "{line}"),
            Output::Json => writeln!(stderr(), "{line}"),
        }
    }

    /// Like [`Form::remark`], for a text of several lines. Foreign text in it must have no line break.
    pub fn remark_text(self, text: impl Display) -> io::Result<()> {
        text.to_string().split('\n').try_for_each(|line| self.remark(line))
    }

    /// Prints the last line of a preview.
    pub fn end_preview(self) -> io::Result<()> {
        self.remark("Nothing was changed. Add --execute to apply this.")
    }
}

/// Prints the errors after which a tool for groups continues.
/// Kafka's tools print them on standard output, and exit with 0. A short form prints them on standard error, and fails.
pub struct Report {
    form: Form,
    pub(crate) is_short_form: bool,
    has_errors: bool,
}

impl Report {
    /// Creates a report without errors.
    pub fn new(form: Form, is_short_form: bool) -> Report {
        Report { form, is_short_form, has_errors: false }
    }

    /// Prints a line, like [`Form::remark`].
    pub fn remark(&self, line: impl Display) -> io::Result<()> {
        self.form.remark(line)
    }

    /// Prints an error. Kafka's tools start it with an empty line.
    pub fn error(&mut self, message: impl Display) -> io::Result<()> {
        self.has_errors = true;
        if self.is_short_form {
            say_error(format_args!("{}", escaped(&message.to_string())));
            return Ok(());
        }
        self.remark(format_args!("\nError: {message}"))
    }

    /// Fails after an error in a short form, or with JSON output.
    pub fn finish(self) -> Result<(), Failure> {
        let is_strict = self.is_short_form || self.form.output == Output::Json;
        if self.has_errors && is_strict { Err(Failure::Reported) } else { Ok(()) }
    }
}

/// The output format of a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Text in the format of Kafka's tools.
    #[default]
    Text,
    /// One line of JSON.
    Json,
}

impl Output {
    /// Prints a result on standard output: the text or the JSON, and a line break.
    pub fn print(self, text: impl Display, json: &Value) -> io::Result<()> {
        match self {
            Output::Text => stdout().write_text(format_args!("{text}\n")),
            Output::Json => writeln!(stdout(), "{json}"),
        }
    }
}

/// Rows with column titles.
#[derive(Clone, Debug)]
pub struct Table {
    titles: Vec<&'static str>,
    rows: Vec<Vec<Value>>,
}

impl Table {
    /// Creates a table without rows.
    pub fn new(titles: &[&'static str]) -> Table {
        Table { titles: titles.to_vec(), rows: Vec::new() }
    }

    /// Adds a row with a cell for each title.
    pub fn add(&mut self, row: impl Into<Vec<Value>>) {
        self.rows.push(row.into());
    }

    /// Like [`Table::show`], but the text has `-` for a missing value, where Kafka's tools print `None`.
    pub fn show_plainly(mut self, output: Output) -> String {
        if output == Output::Text {
            for cell in self.rows.iter_mut().flatten().filter(|cell| cell.is_null()) {
                *cell = "-".into();
            }
        }
        self.show(output)
    }

    /// Returns whether any row has a value in this column.
    pub(crate) fn has(&self, title: &str) -> bool {
        let column = self.titles.iter().position(|known| *known == title);
        column.is_some_and(|column| self.rows.iter().any(|row| !row.get(column).is_none_or(Value::is_null)))
    }

    /// Formats the table as text. Each column is as wide as its longest cell and ends with a tab.
    pub fn text(&self) -> String {
        let titles = self.titles.iter().map(|title| (*title).to_owned()).collect();
        let rows = self.rows.iter().map(|row| row.iter().map(cell).collect());
        let lines: Vec<Vec<String>> = std::iter::once(titles).chain(rows).collect();

        let width = |column: usize| lines.iter().filter_map(|line| Some(line.get(column)?.chars().count())).max();
        let widths: Vec<usize> = (0..self.titles.len()).map(|column| width(column).unwrap_or(0)).collect();

        let padded = |line: &Vec<String>| {
            let cells = line.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}\t"));
            cells.chain(["\n".to_owned()]).collect::<String>()
        };
        lines.iter().map(padded).collect()
    }

    /// Returns an array with an object for each row. Its keys are the titles in camel case.
    pub fn json(&self) -> Value {
        let object = |row: &Vec<Value>| {
            let pairs = self.titles.iter().zip(row).map(|(title, cell)| (key(title), cell.clone()));
            Value::Object(pairs.collect::<Map<_, _>>())
        };
        self.rows.iter().map(object).collect()
    }

    /// Formats the table as text or JSON.
    pub fn show(&self, output: Output) -> String {
        match output {
            Output::Text => self.text(),
            Output::Json => format!("{}\n", self.json()),
        }
    }
}

/// Formats a cell: a missing value is `None`, and the items of a list are separated by commas.
fn cell(value: &Value) -> String {
    match value {
        Value::Null => "None".to_owned(),
        Value::String(text) => escaped(text),
        Value::Array(many) => many.iter().map(cell).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// Converts the keys of all objects in a value. They must be names of fields, and no data.
pub fn with_camel_case(value: Value) -> Value {
    match value {
        Value::Object(fields) => fields.into_iter().map(|(name, it)| (key(&name), with_camel_case(it))).collect(),
        Value::Array(items) => items.into_iter().map(with_camel_case).collect(),
        other => other,
    }
}

/// Converts `ProducerId`, `producer_id` and `PRODUCER-ID` to `producerId`.
fn key(title: &str) -> String {
    let is_constant = !title.chars().any(char::is_lowercase);
    let words = title.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());

    let mut key = String::with_capacity(title.len());
    for word in words {
        let word = if is_constant { word.to_lowercase() } else { word.to_owned() };
        if let Some(first) = word.chars().next() {
            let first = if key.is_empty() { first.to_ascii_lowercase() } else { first.to_ascii_uppercase() };
            key.push(first);
        }
        key.push_str(word.get(1..).unwrap_or_default());
    }
    key
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_longest_cell_and_end_with_a_tab() {
        let mut table = Table::new(&["NodeId", "Lag"]);
        table.add([json!(1), json!("a long one")]);
        assert_eq!(table.text(), "NodeId\tLag       \t\n1     \ta long one\t\n");
        assert_eq!(table.json(), json!([{"nodeId": 1, "lag": "a long one"}]));
    }

    #[test]
    fn titles_are_converted_to_camel_case_keys() {
        assert_eq!(key("TransactionalId"), "transactionalId");
        assert_eq!(key("ENDPOINT_TYPE"), "endpointType");
        assert_eq!(key("Duration(min)"), "durationMin");
        assert_eq!(key("ID"), "id");
    }
}
