//! Turns records into lines of JSON, and collects the columns that these lines need (pure).

use std::collections::HashMap;
use std::io::{self, Write};

use data_encoding::BASE64;

use super::columns::Columns;
use super::json_type::{is_object, members};

/// DuckDB counts microseconds in 64 bits. A later timestamp becomes NULL.
const TIMESTAMP_MS_MAX: i64 = 9_000_000_000_000_000;

/// The content of a column of bytes, from the narrowest to the widest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Content {
    #[default]
    Null,
    /// All values are UTF-8.
    Text,
    /// Some values are not UTF-8. The lines contain those in the field `NAME:base64`.
    Binary,
}

/// A key and a value.
pub type Header<'a> = (&'a [u8], Option<&'a [u8]>);

/// A record of a topic.
#[derive(Clone, Copy)]
pub struct Record<'a, H> {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Its timestamp in milliseconds since 1970, or -1.
    pub timestamp: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: Option<&'a [u8]>,
    /// An iterator over each [`Header`].
    pub headers: H,
}

/// A description of all lines of a topic.
#[derive(Clone, Debug, Default)]
pub struct Rows {
    pub(crate) columns: Columns,
    pub(crate) keys: Content,
    pub(crate) header_values: Content,
    /// The values that are not JSON objects.
    pub(crate) other_values: Content,
    /// Whether a field got no column.
    pub(crate) has_rest: bool,
    /// The number of lines.
    pub count: usize,
    pub(crate) line_bytes_max: usize,
}

impl Rows {
    /// Appends the line of a record.
    pub fn write<'a>(
        &mut self,
        record: Record<'a, impl Iterator<Item = Header<'a>>>,
        lines: &mut Vec<u8>,
    ) -> io::Result<()> {
        let start = lines.len();
        write!(lines, "{{\"_partition\":{},\"_offset\":{}", record.partition, record.offset)?;
        if (0..=TIMESTAMP_MS_MAX).contains(&record.timestamp) {
            write!(lines, ",\"_timestamp\":{}", record.timestamp)?;
        }
        if let Some(key) = record.key {
            self.keys = self.keys.max(write_bytes("_key", key, lines)?);
        }
        self.write_headers(record.headers, lines)?;
        if let Some(value) = record.value {
            self.write_value(value, lines)?;
        }
        lines.extend_from_slice(b"}\n");
        self.count += 1;
        self.line_bytes_max = self.line_bytes_max.max(lines.len() - start);
        Ok(())
    }

    fn write_headers<'a>(&mut self, headers: impl Iterator<Item = Header<'a>>, lines: &mut Vec<u8>) -> io::Result<()> {
        let start = lines.len();
        for (index, (key, value)) in headers.enumerate() {
            lines.extend_from_slice(if index == 0 { b",\"_headers\":[{\"key\":" } else { b"},{\"key\":" });
            serde_json::to_writer(&mut *lines, &String::from_utf8_lossy(key))?;
            if let Some(value) = value {
                self.header_values = self.header_values.max(write_bytes("value", value, lines)?);
            }
        }
        if lines.len() > start {
            lines.extend_from_slice(b"}]");
        }
        Ok(())
    }

    fn write_value(&mut self, value: &[u8], lines: &mut Vec<u8>) -> io::Result<()> {
        match str::from_utf8(value).map(|text| text.trim_matches([' ', '\t', '\r', '\n'])) {
            Ok(text) if self.columns.accept(text) => {
                let fields = text[1..text.len() - 1].trim_ascii();
                lines.extend((!fields.is_empty()).then_some(b','));
                write_in_one_line(fields, lines);
            }
            Ok(text) if is_object(text) => self.write_fields(text, lines)?,
            _ => self.other_values = self.other_values.max(write_bytes("_value", value, lines)?),
        }
        Ok(())
    }

    /// Writes each field with the name of its column. Of several fields with the same name, the last counts.
    fn write_fields(&mut self, object: &str, lines: &mut Vec<u8>) -> io::Result<()> {
        let fields: Vec<(String, &str)> = members(object).collect();
        let last: HashMap<&String, usize> = fields.iter().enumerate().map(|(index, (name, _))| (name, index)).collect();
        let mut rest = Vec::new();
        for (_, (name, value)) in fields.iter().enumerate().filter(|(index, (name, _))| last[name] == *index) {
            match self.columns.widen(name, value) {
                Some(column) => write_field(column, value, lines)?,
                None => write_field(name, value, &mut rest)?,
            }
        }
        if let Some(fields) = rest.strip_prefix(b",") {
            self.has_rest = true;
            lines.extend_from_slice(&[b",\"_rest\":{", fields, b"}"].concat());
        }
        Ok(())
    }
}

fn write_field(name: &str, value: &str, lines: &mut Vec<u8>) -> io::Result<()> {
    lines.push(b',');
    serde_json::to_writer(&mut *lines, name)?;
    lines.push(b':');
    write_in_one_line(value, lines);
    Ok(())
}

/// In valid JSON, a line break can occur only between tokens.
fn write_in_one_line(json: &str, lines: &mut Vec<u8>) {
    json.split('\n').for_each(|part| lines.extend_from_slice(part.as_bytes()));
}

fn write_bytes(name: &str, bytes: &[u8], lines: &mut Vec<u8>) -> io::Result<Content> {
    let Ok(text) = str::from_utf8(bytes) else {
        write!(lines, ",\"{name}:base64\":\"{}\"", BASE64.encode(bytes))?;
        return Ok(Content::Binary);
    };
    write!(lines, ",\"{name}\":")?;
    serde_json::to_writer(lines, text)?;
    Ok(Content::Text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_becomes_one_line_on_both_paths() {
        for (value, fields) in [
            (&b" {\"a\":\n0.1234567890123456789}\n"[..], r#","a":0.1234567890123456789"#),
            (b"{ }", ""),
            (br#"{"a":1,"_offset":2,"a":3}"#, r#","_offset_1":2,"a":3"#),
            (b"{}\n{}", r#","_value":"{}\n{}""#),
            (b"\xff", r#","_value:base64":"/w==""#),
        ] {
            let record = Record {
                partition: 1,
                offset: 2,
                timestamp: -1,
                key: None,
                value: Some(value),
                headers: std::iter::empty(),
            };
            let (mut rows, mut lines) = (Rows::default(), Vec::new());
            (0..2).for_each(|_| rows.write(record.clone(), &mut lines).unwrap());
            assert_eq!(
                String::from_utf8(lines).unwrap(),
                format!("{{\"_partition\":1,\"_offset\":2{fields}}}\n").repeat(2)
            );
        }
    }
}
