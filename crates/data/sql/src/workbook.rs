//! Excel's workbooks. Unlike in CSV, each cell has a type, so a text never becomes a number, a date or a formula.

use std::error::Error;
use std::io::{self, Read, Write};
use std::sync::mpsc;

use rust_xlsxwriter::{Format, Workbook, Worksheet};

/// Puts a letter before each value of a result: `f` for a float, `n` for an exact number, and `t` for all other types.
pub const SELECT: &str = r"SELECT CASE
    WHEN typeof(COLUMNS(*)) IN ('FLOAT', 'DOUBLE') THEN 'f'
    WHEN regexp_full_match(typeof(COLUMNS(*)), 'U?(TINY|SMALL|BIG|HUGE)INT|U?INTEGER|DECIMAL\([0-9,]+\)') THEN 'n'
    ELSE 't' END || COLUMNS(*)::VARCHAR ";
/// The format in which DuckDB writes the result of [`SELECT`]. A NULL is not empty, because CSV has no empty rows.
pub const FORMAT: &str = "csv, HEADER, NULLSTR '-'";

// The limits of Excel.
const ROWS_MAX: usize = 1_048_576;
const COLUMNS_MAX: usize = 16_384;
const CELL_CHARACTERS_MAX: usize = 32_767;
const DIGITS_MAX: usize = 15;

/// Wide enough for a number with all its digits. Excel would show `####`.
const COLUMN_WIDTH: u8 = 18;

#[derive(Debug, PartialEq)]
enum Cell {
    Empty,
    Text(String),
    Integer(f64),
    Number(f64),
}

impl Cell {
    /// Parses a value of [`SELECT`]. A number that Excel would round becomes a text.
    fn parse(field: &str) -> Cell {
        let Some((kind @ ("f" | "n" | "t"), text)) = field.split_at_checked(1) else { return Cell::Empty };
        let is_exact = || text.replace(['-', '.'], "").trim_matches('0').len() <= DIGITS_MAX;
        match (kind, text.parse::<f64>()) {
            ("f", Ok(number)) if number.is_normal() || number == 0.0 => Cell::Number(number),
            ("n", Ok(number)) if is_exact() && text.contains('.') => Cell::Number(number),
            ("n", Ok(number)) if is_exact() => Cell::Integer(number),
            _ => Cell::Text(text.to_owned()),
        }
    }
}

/// Returns the workbook for a result in [`FORMAT`].
///
/// # Errors
/// Names the limit of Excel that the result exceeds.
pub fn of_result(result: impl Read) -> Result<Vec<u8>, String> {
    let mut reader = csv::Reader::from_reader(result);
    let titles = reader.headers().map_err(|error| error.to_string())?;
    let titles = Vec::from_iter(titles.iter().map(|title| Cell::Text(title.to_owned())));
    let rows = reader.into_records().map(|record| Ok(record?.iter().map(Cell::parse).collect()));
    write([Ok(titles)].into_iter().chain(rows)).map_err(|error| error.to_string())
}

/// Like [`of_result`], for a row of titles and rows of texts.
pub fn of_texts(rows: &[Vec<String>]) -> Result<Vec<u8>, String> {
    write(rows.iter().map(|row| Ok(row.iter().cloned().map(Cell::Text).collect()))).map_err(|error| error.to_string())
}

/// Compresses each row at once, so the memory has only the finished file.
fn write(rows: impl Iterator<Item = csv::Result<Vec<Cell>>>) -> Result<Vec<u8>, Box<dyn Error>> {
    let (sender, chunks) = mpsc::channel();
    let mut workbook = Workbook::new();
    workbook.save_to_writer_start(Chunks(sender))?;

    let sheet = workbook.add_worksheet_with_streaming()?;
    sheet.set_freeze_panes(1, 0)?;
    for (row, cells) in rows.enumerate() {
        write_row(sheet, row, cells?)?;
    }

    workbook.save_to_writer_finish()?;
    Ok(chunks.try_iter().flatten().collect())
}

fn write_row(sheet: &mut Worksheet, row: usize, cells: Vec<Cell>) -> Result<(), Box<dyn Error>> {
    if row >= ROWS_MAX || cells.len() > COLUMNS_MAX {
        return Err("Excel has room for 1,048,575 rows and 16,384 columns. Select fewer, or use CSV or Parquet".into());
    }
    if row == 0 {
        sheet.set_column_range_width(0, cells.len().saturating_sub(1) as u16, COLUMN_WIDTH)?;
    }

    let row = row as u32;
    for (column, cell) in (0..).zip(cells) {
        match cell {
            Cell::Empty => continue,
            Cell::Text(text) if text.encode_utf16().count() > CELL_CHARACTERS_MAX => {
                return Err(format!(
                    "Column {} of row {row} has more than the 32,767 characters of a cell in Excel. Shorten it with \
                     left(), or use CSV or Parquet",
                    column + 1
                )
                .into());
            }
            Cell::Text(text) => sheet.write_string(row, column, text)?,
            // The general format shows an integer of 12 digits as 1.23E+11.
            Cell::Integer(number) if number.abs() >= 1e11 => {
                sheet.write_number_with_format(row, column, number, &Format::new().set_num_format("0"))?
            }
            Cell::Integer(number) | Cell::Number(number) => sheet.write_number(row, column, number)?,
        };
    }
    Ok(())
}

/// A workbook keeps its writer, so the bytes return through a channel.
struct Chunks(mpsc::Sender<Vec<u8>>);

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send(bytes.to_vec()).map_err(io::Error::other)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_number_that_excel_keeps_is_a_number() {
        for text in ["t007", "t=1+1", "n1234567890123456", "n0.1234567890123456", "fnan", "finf"] {
            assert_eq!(Cell::parse(text), Cell::Text(text[1..].to_owned()));
        }
        assert_eq!(Cell::parse("n-123456789012345"), Cell::Integer(-123_456_789_012_345.0));
        assert_eq!(Cell::parse("n1.500000000000000000"), Cell::Number(1.5));
        assert_eq!(Cell::parse("f0.30000000000000004"), Cell::Number(0.1 + 0.2));
        assert_eq!(Cell::parse("-"), Cell::Empty);
    }

    #[test]
    fn a_result_beyond_a_limit_of_excel_is_refused() {
        let with_cell = |count| of_result(format!("a\nt{}\n", "😀".repeat(count)).as_bytes());
        assert!(with_cell(16_383).unwrap().starts_with(b"PK"));
        assert!(with_cell(16_384).unwrap_err().starts_with("Column 1 of row 1 has more"));
        assert!(write_row(&mut Worksheet::new(), ROWS_MAX - 1, vec![Cell::Integer(1.0)]).is_ok());
        assert!(write_row(&mut Worksheet::new(), ROWS_MAX, Vec::new()).is_err());
    }
}
