//! Formats tables like Kafka's tools: columns with a minimum width, separated by a blank. Hidden characters in a
//! cell become escapes.

use text::escaped;
use unicode_width::UnicodeWidthStr;

/// The default minimum width of a column.
pub const DEFAULT_WIDTH: usize = 15;

/// The text for an unknown value.
pub const MISSING: &str = "-";

/// Formats a row. Cells are padded to the width of their column. A width of 0 means no padding.
pub fn line(cells: &[(&str, usize)]) -> String {
    let filled: Vec<String> = cells.iter().map(|(cell, width)| format!("{:<width$}", escaped(cell))).collect();
    filled.join(" ")
}

/// Joins lines, and puts an empty line before them. Without lines, only the empty line remains.
pub fn paragraph(lines: &[String]) -> String {
    lines.iter().flat_map(|line| ["\n", line]).chain(["\n"]).collect()
}

/// Returns the width of a column: that of its longest cell, but at least `min`.
pub fn width<'a>(cells: impl Iterator<Item = &'a str>, min: usize) -> usize {
    cells.map(|cell| escaped(cell).chars().count()).max().unwrap_or(0).max(min)
}

/// Returns how many columns of a terminal a text takes. A Korean letter takes two.
pub fn shown_width(text: &str) -> usize {
    text.width()
}

/// Returns the blanks that fill a cell up to this [`shown_width`].
pub fn padding(cell: &str, width: usize) -> String {
    " ".repeat(width.saturating_sub(shown_width(cell)))
}

/// Formats a table. Each column is as wide as its longest cell, and two blanks separate the columns.
pub fn aligned<'a>(titles: impl IntoIterator<Item = &'a str>, rows: impl Iterator<Item = Vec<String>>) -> String {
    let titles = titles.into_iter().map(str::to_owned).collect();
    let rows = rows.map(|row| row.iter().map(|cell| escaped(cell)).collect());
    let rows: Vec<Vec<String>> = std::iter::once(titles).chain(rows).collect();
    let columns = rows.first().map_or(0, Vec::len);
    let widths: Vec<usize> = (0..columns)
        .map(|column| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.width()).max().unwrap_or(0))
        .collect();

    let line = |row: &Vec<String>| {
        let cells: Vec<String> =
            row.iter().zip(&widths).map(|(cell, width)| cell.clone() + &padding(cell, *width)).collect();
        format!("{}\n", cells.join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

/// A column of a [`table`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Column {
    title: &'static str,
    width: usize,
    grows: bool,
    is_shown: bool,
}

impl Column {
    /// A column with this width. A longer cell moves the rest of its row.
    pub fn fixed(title: &'static str, width: usize) -> Column {
        Column { title, width, grows: false, is_shown: true }
    }

    /// A column that is as wide as its longest cell, and has at least this width.
    pub fn growing(title: &'static str, width: usize) -> Column {
        Column { grows: true, ..Column::fixed(title, width) }
    }

    /// Omits the column unless the condition is true.
    pub fn only_if(self, is_shown: bool) -> Column {
        Column { is_shown, ..self }
    }
}

/// Formats a table with its titles.
pub(crate) fn table<const N: usize>(columns: [Column; N], rows: impl IntoIterator<Item = [String; N]>) -> Vec<String> {
    let rows: Vec<[String; N]> = [columns.map(|column| column.title.to_owned())].into_iter().chain(rows).collect();
    let width_of = |at: usize| {
        let column = columns[at];
        if column.grows { width(rows.iter().map(|row| row[at].as_str()), column.width) } else { column.width }
    };
    let shown: Vec<(usize, usize)> = (0..N).filter(|at| columns[*at].is_shown).map(|at| (at, width_of(at))).collect();

    let format =
        |row: &[String; N]| line(&shown.iter().map(|&(at, width)| (row[at].as_str(), width)).collect::<Vec<_>>());
    rows.iter().map(format).collect()
}

/// Formats a value, or returns the text for an unknown value.
pub fn or_missing(value: Option<impl ToString>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_korean_letter_takes_two_columns_of_the_terminal() {
        let rows = [vec!["여울물".to_owned(), "1".to_owned()]];
        assert_eq!(aligned(["NAME", "LAG"], rows.into_iter()), "NAME    LAG\n여울물  1\n");
    }

    #[test]
    fn a_cell_stays_on_its_line_and_in_its_column() {
        let row = ["a\n\tb".to_owned(), "1".to_owned()];
        assert_eq!(aligned(["NAME", "LAG"], [row.to_vec()].into_iter()), "NAME    LAG\na\\n\\tb  1\n");
        assert_eq!(table([Column::growing("NAME", 0), Column::fixed("LAG", 0)], [row]), ["NAME   LAG", r"a\n\tb 1"]);
    }

    #[test]
    fn cells_are_padded_to_the_width_of_their_column() {
        assert_eq!(line(&[("a", 3), ("", 2), ("wider", 3), ("end", 0)]), "a      wider end");
        assert_eq!(width(["ab", "여울물"].into_iter(), 2), 3);
        assert_eq!(width([].into_iter(), DEFAULT_WIDTH), 15);
        assert_eq!((or_missing(Some(7)), or_missing(None::<i64>)), ("7".to_owned(), "-".to_owned()));
    }
}
