//! CSV files (RFC 4180) for spreadsheets. An apostrophe prevents a spreadsheet from running a value as a formula.

use text::visible;

/// Without it, Excel reads a file in the code page of Windows.
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Returns the text that must precede a value. A negative number remains a number.
fn guard(value: &str) -> &'static str {
    let is_formula = value.trim_start().starts_with(['=', '+', '-', '@']);
    let is_number = value.starts_with('-') && value.parse::<f64>().is_ok();
    if is_formula && !is_number { "'" } else { "" }
}

/// Quotes and guards a field.
fn field(text: &str) -> String {
    format!("\"{}{}\"", guard(text), visible(text).replace('"', "\"\""))
}

/// Returns a file with these rows.
pub(crate) fn of_rows(rows: &[Vec<String>]) -> String {
    let mut file = BYTE_ORDER_MARK.to_owned();
    for row in rows {
        file += &Vec::from_iter(row.iter().map(|text| field(text))).join(",");
        file += "\r\n";
    }
    file
}

/// Guards each field of a file whose lines end with a line feed, and adds the byte order mark.
pub(crate) fn guarded(file: &[u8]) -> Vec<u8> {
    let mut is_quoted = false;
    let ends_field = |byte: &u8| {
        is_quoted ^= *byte == b'"';
        !is_quoted && matches!(byte, b',' | b'\n')
    };
    let mut result = Vec::from(BYTE_ORDER_MARK);
    for field in file.split_inclusive(ends_field) {
        let (quote, rest) = field.split_at(usize::from(field.starts_with(b"\"")));
        let guard = guard(String::from_utf8_lossy(rest).trim_end_matches([',', '\n']));
        for part in &[quote, guard.as_bytes(), rest] {
            result.extend_from_slice(part);
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_never_a_formula() {
        assert_eq!(["=1+\"a\"", "\t@x", "a,b"].map(field), ["\"'=1+\"\"a\"\"\"", "\"'\t@x\"", "\"a,b\""]);
    }

    #[test]
    fn a_file_gets_a_guard_for_each_formula_and_keeps_all_other_values() {
        let file = "=a,b\n-1.5,-1+1\n\"=1,\"\"2\"\"\",\"x\"\",=1\n=2\"\n,\"\n+A1\"\n";
        let expected = "\u{feff}'=a,b\n-1.5,'-1+1\n\"'=1,\"\"2\"\"\",\"x\"\",=1\n=2\"\n,\"'\n+A1\"\n";
        assert_eq!(guarded(file.as_bytes()), expected.as_bytes());
    }
}
