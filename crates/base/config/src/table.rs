//! Splits the text of a [file](crate::file) into rows and cells, with the quoting of RFC 4180.
//!
//! The crate `csv` accepts an unclosed quotation mark, and so would silently skip all later rows. Errors quote
//! nothing, because a row can contain data that must be erased.

use std::io::{BufRead, Bytes};

/// The reader keeps only this much of a cell, and adds an ellipsis. No name in Kafka's protocol is longer.
pub const CELL_BYTES_MAX: usize = 32 << 10;
const COLUMNS_MAX: usize = 100_000;

/// A row in which at least one cell has text.
#[derive(Debug)]
pub struct Row {
    /// The cells, without the blanks around them.
    pub cells: Vec<String>,
    /// The line on which the row starts, from 1.
    pub line: u64,
    is_first: bool,
}

impl Row {
    /// Returns the cells without the empty ones at the end, which a spreadsheet adds for each column that was used.
    pub fn filled_cells(&self) -> &[String] {
        let count = self.cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1);
        &self.cells[..count]
    }

    /// Returns the message about an invalid row. It names the habits of spreadsheets that can be the cause.
    pub fn error(&self, reason: &str) -> String {
        let has_number = self.cells.iter().any(|cell| cell.parse::<i64>().is_ok());
        let hint = match self.cells.first() {
            Some(cell) if cell.contains(';') => ". Semicolons do not separate cells",
            Some(cell) if cell.contains('\t') => ". Tabs do not separate cells",
            _ if self.is_first && !has_number => ". If this is a title row, remove it",
            _ => "",
        };
        format!("line {}: {reason}{hint}", self.line)
    }
}

/// The rows of a table. An error names its line.
pub struct Rows<R> {
    bytes: Bytes<R>,
    separator: u8,
    line: u64,
    is_first: bool,
}

/// The reader's place in a cell.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Start,
    Plain,
    Quoted,
    /// The quotation mark has closed the cell, unless a second one follows.
    AfterQuote,
}

/// Returns the rows of a text whose lines end with `\n`. Skips empty rows.
pub fn rows<R: BufRead>(text: R, separator: u8) -> Rows<R> {
    Rows { bytes: text.bytes(), separator, line: 1, is_first: true }
}

impl<R: BufRead> Iterator for Rows<R> {
    type Item = Result<Row, String>;

    fn next(&mut self) -> Option<Result<Row, String>> {
        self.read_row().transpose()
    }
}

impl<R: BufRead> Rows<R> {
    fn read_row(&mut self) -> Result<Option<Row>, String> {
        let mut row = Row { cells: Vec::new(), line: self.line, is_first: self.is_first };
        loop {
            let end = self.read_cell(&mut row)?;
            if row.cells.len() > COLUMNS_MAX {
                return Err(row.error("too many columns"));
            }
            if end == Some(self.separator) {
                continue;
            }

            if row.cells.iter().any(|cell| !cell.is_empty()) {
                self.is_first = false;
                return Ok(Some(row));
            }
            if end.is_none() {
                return Ok(None);
            }
            row = Row { cells: Vec::new(), line: self.line, ..row };
        }
    }

    /// Adds a cell to the row, and returns the byte that ends it.
    fn read_cell(&mut self, row: &mut Row) -> Result<Option<u8>, String> {
        let mut cell = Vec::new();
        let mut place = Place::Start;
        let end = loop {
            let next = self.bytes.next().transpose().map_err(|error| error.to_string())?;
            self.line += u64::from(next == Some(b'\n'));
            let Some(byte) = next else { break None };
            if place != Place::Quoted && (byte == self.separator || byte == b'\n') {
                break next;
            }

            match (place, byte) {
                (Place::Start, b'"') => place = Place::Quoted,
                (Place::Quoted, b'"') => place = Place::AfterQuote,
                (Place::Start | Place::AfterQuote, b' ' | b'\t') => {}
                (Place::AfterQuote, b';') => return Err(row.error("semicolons do not separate cells")),
                (Place::AfterQuote, _) if byte != b'"' => {
                    return Err(row.error("a quotation mark is in the middle of a cell"));
                }
                _ => {
                    place = if matches!(place, Place::Start | Place::Plain) { Place::Plain } else { Place::Quoted };
                    if cell.len() <= CELL_BYTES_MAX {
                        cell.push(byte);
                    }
                }
            }
        };
        if place == Place::Quoted {
            return Err(row.error("a quotation mark is not closed"));
        }

        let text = String::from_utf8_lossy(&cell);
        let text = if place == Place::Plain { text.trim() } else { &text };
        row.cells.push(if cell.len() > CELL_BYTES_MAX { format!("{text}…") } else { text.to_owned() });
        Ok(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<Row>, String> {
        rows(text.as_bytes(), b',').collect()
    }

    #[test]
    fn quoted_cells_are_exact_and_empty_rows_are_skipped() {
        let rows = read("\n,,\n a , \" b,\"\"c\"\"\n\" ,5\" disk\n \n\"\",\nlast,").unwrap();
        assert_eq!(rows[0].cells, ["a", " b,\"c\"\n", "5\" disk"]);
        assert_eq!(rows[1].cells, ["last", ""]);
        assert_eq!(rows[1].filled_cells(), ["last"]);
        assert_eq!(Vec::from_iter(rows.iter().map(|row| row.line)), [3, 7]);
    }

    #[test]
    fn a_stray_quotation_mark_swallows_no_row() {
        for line in ["0,\"1", "0,\"1\"2", "0,\"1\n0,\"2"] {
            assert!(read(&format!("0,0\n{line}\n0,3\n")).unwrap_err().starts_with("line 2: "), "{line}");
        }
    }

    #[test]
    fn an_error_names_semicolons_and_a_title_row() {
        let errors = Vec::from_iter(read("March\na;b\nc").unwrap().iter().map(|row| row.error("no")));
        assert!(errors[0].contains("title row") && errors[1].contains("Semicolons") && errors[2] == "line 3: no");
        assert_eq!(read("t,0,x").unwrap()[0].error("no"), "line 1: no");
        assert!(read("\"a\";\"b\"").unwrap_err().contains("semicolons"));
    }
}
