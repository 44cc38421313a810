//! The formats of a result.

use std::io::{self, BufRead, Write};

use clap::ValueEnum;
use sql::query::split_last_statement;
use sql::tokens::{literal, tokens};
use sql::workbook;

/// The first tokens of the statements that COPY can write to a file.
const QUERIES: [&str; 12] =
    ["(", "desc", "describe", "from", "pivot", "select", "show", "summarize", "table", "unpivot", "values", "with"];

/// The format of a result. `json` is an array of objects, and `jsonl` has an object in each line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    #[value(alias = "text")]
    Table,
    Csv,
    Json,
    Jsonl,
    Parquet,
    Xlsx,
}

impl Format {
    /// Checks that the format suits the query, which is `None` for the prompt.
    pub fn check(self, query: Option<&str>, is_terminal: bool) -> Result<(), String> {
        let is_query = |statement| tokens(statement).first().is_some_and(|first| first.is(&QUERIES));
        let problem = match query.map(split_last_statement) {
            Some(None) => "The query is empty. Pass it as an argument or on standard input",
            None if self == Format::Parquet => "--output parquet needs a query",
            _ if self == Format::Parquet && is_terminal => "Parquet is binary. Redirect the output: > result.parquet",
            None if self == Format::Xlsx => "--output xlsx needs a query",
            _ if self == Format::Xlsx && is_terminal => "A workbook is binary. Redirect the output: > result.xlsx",
            Some(Some((_, last))) if self != Format::Table && !is_query(last) => {
                let first = tokens(last).first().map(|first| first.text.to_lowercase()).unwrap_or_default();
                match config::closest(&first, QUERIES) {
                    Some(meant) => return Err(format!("No statement starts with `{first}`. Did you mean `{meant}`?")),
                    None => "--output needs a query such as SELECT as the last statement",
                }
            }
            _ => return Ok(()),
        };
        Err(problem.to_owned())
    }

    /// Returns the commands that select the format at DuckDB's prompt.
    pub fn prompt_commands(self) -> &'static str {
        match self {
            Format::Table | Format::Parquet | Format::Xlsx => "",
            Format::Csv => ".mode csv\n.nullvalue ''\n",
            Format::Json => ".mode json\n",
            Format::Jsonl => ".mode jsonlines\n",
        }
    }

    /// Changes the last statement so that it writes its result to a file.
    /// Returns `None` for a table, which DuckDB prints itself.
    pub fn write_to_file(self, query: &str, path: &str) -> Option<String> {
        let format = match self {
            Format::Table => return None,
            Format::Csv => "csv, HEADER",
            Format::Json | Format::Jsonl => "json",
            Format::Parquet => "parquet, COMPRESSION zstd",
            Format::Xlsx => workbook::FORMAT,
        };
        let select = if self == Format::Xlsx { workbook::SELECT } else { "" };
        let (before, last) = split_last_statement(query)?;
        // FROM lets COPY accept DESCRIBE and SHOW.
        // The statement has its own lines, because DuckDB's errors quote a line.
        Some(format!(
            "{before}COPY ({select}FROM (\n{last}\n)) TO {} (FORMAT {format}, USE_TMP_FILE false);",
            literal(path)
        ))
    }

    /// Prints the output of DuckDB. Like the other commands, `--output json` prints one line.
    pub fn print(self, mut result: impl BufRead, out: &mut impl Write) -> io::Result<()> {
        if self == Format::Json {
            out.write_all(b"[")?;
            for (index, row) in result.split(b'\n').enumerate() {
                out.write_all(if index == 0 { b"" } else { b"," })?;
                out.write_all(&row?)?;
            }
            out.write_all(b"]\n")?;
        } else if self == Format::Xlsx {
            out.write_all(&workbook::of_result(result).map_err(io::Error::other)?)?;
        } else {
            io::copy(&mut result, out)?;
        }
        out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_gets_no_workbook() {
        assert!(Format::Xlsx.check(Some("select 1"), true).unwrap_err().ends_with("> result.xlsx"));
    }

    #[test]
    fn a_misspelled_query_is_not_blamed_on_the_format() {
        assert!(Format::Csv.check(Some("selec 1"), false).unwrap_err().ends_with("Did you mean `select`?"));
        assert!(Format::Csv.check(Some("create table t (a int)"), false).unwrap_err().starts_with("--output"));
    }
}
