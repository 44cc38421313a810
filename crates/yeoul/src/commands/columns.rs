//! Formats tables like Kafka's tools: columns with a minimum width, separated by a blank.

/// The default minimum width of a column.
pub const DEFAULT_WIDTH: usize = 15;

/// The text for an unknown value.
pub const MISSING: &str = "-";

/// Formats a row. Cells are padded to the width of their column. A width of 0 means no padding.
pub fn line(cells: &[(&str, usize)]) -> String {
    let filled: Vec<String> = cells.iter().map(|(cell, width)| format!("{cell:<width$}")).collect();
    filled.join(" ")
}

/// Returns the width of a column: that of its longest cell, but at least `min`.
pub fn width<'a>(cells: impl Iterator<Item = &'a str>, min: usize) -> usize {
    cells.map(|cell| cell.chars().count()).max().unwrap_or(0).max(min)
}

/// Formats a table. Each column is as wide as its longest cell, and two blanks separate the columns.
pub fn aligned<'a>(titles: impl IntoIterator<Item = &'a str>, rows: impl Iterator<Item = Vec<String>>) -> String {
    let titles = titles.into_iter().map(str::to_owned).collect();
    let rows: Vec<Vec<String>> = std::iter::once(titles).chain(rows).collect();
    let columns = rows.first().map_or(0, Vec::len);
    let widths: Vec<usize> = (0..columns)
        .map(|column| rows.iter().filter_map(|row| row.get(column)).map(String::len).max().unwrap_or(0))
        .collect();
    let line = |row: &Vec<String>| {
        let cells: Vec<String> = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        format!("{}\n", cells.join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

/// Formats a value, or returns the text for an unknown value.
pub fn or_missing(value: Option<impl ToString>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_padded_to_the_width_of_their_column() {
        assert_eq!(line(&[("a", 3), ("", 2), ("wider", 3), ("end", 0)]), "a      wider end");
        assert_eq!(width(["ab", "여울물"].into_iter(), 2), 3);
        assert_eq!(width([].into_iter(), DEFAULT_WIDTH), 15);
        assert_eq!((or_missing(Some(7)), or_missing(None::<i64>)), ("7".to_owned(), "-".to_owned()));
    }
}
