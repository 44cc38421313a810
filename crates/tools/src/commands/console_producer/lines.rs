//! Converts lines to records. The input is bytes and does not have to be UTF-8.

use bytes::Bytes;
use memchr::memchr2_iter;
use protocol::records::Header;
use serde::de::IgnoredAny;

use crate::field_type::FieldType;
use crate::java::regex::Separator;

/// The advice for a user whose input is right as it is.
pub const KEEP_BYTES: &str = "To write each line as it is, add --encoding binary.";

/// Splits chunks of the input into lines, which end with `\n`, `\r\n` or `\r`, as in Java.
#[derive(Debug, Default)]
pub struct LineSplitter {
    rest: Vec<u8>,
    /// Whether the last line ended with `\r`, so that a following `\n` belongs to it.
    after_return: bool,
}

impl LineSplitter {
    /// Returns the lines that this chunk completes. They share its memory.
    pub fn push(&mut self, chunk: &Bytes) -> Vec<Bytes> {
        let mut lines = Vec::new();
        let mut start = 0;
        for end in memchr2_iter(b'\n', b'\r', chunk) {
            let continues_break = self.after_return && end == start && chunk[end] == b'\n';
            if !continues_break {
                lines.push(self.complete(chunk.slice(start..end)));
            }
            self.after_return = chunk[end] == b'\r';
            start = end + 1;
        }

        if start < chunk.len() {
            self.after_return = false;
            self.rest.extend_from_slice(&chunk[start..]);
        }
        lines
    }

    /// Joins the end of a line with its start in earlier chunks.
    fn complete(&mut self, end: Bytes) -> Bytes {
        if self.rest.is_empty() {
            return end;
        }
        self.rest.extend_from_slice(&end);
        std::mem::take(&mut self.rest).into()
    }

    /// The size of the line that has not ended yet.
    pub fn unfinished_bytes(&self) -> usize {
        self.rest.len()
    }

    /// Returns the last line if it has no line break.
    pub fn finish(self) -> Option<Bytes> {
        if self.rest.is_empty() { None } else { Some(Bytes::from(self.rest)) }
    }
}

/// The input format of a line, from Kafka's reader properties.
#[derive(Clone, Debug)]
pub struct LineFormat {
    /// The key of all lines.
    key: Option<Bytes>,
    parse_key: bool,
    parse_headers: bool,
    ignore_error: bool,
    key_separator: String,
    headers_delimiter: String,
    headers_separator: String,
    /// Of all separators, Kafka reads only `headers_separator` as a regular expression.
    headers_pattern: Separator,
    headers_key_separator: String,
    null_marker: Option<String>,
}

/// The parts of a line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parts {
    /// The key.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Option<Bytes>,
    /// The headers.
    pub headers: Vec<Header>,
}

impl Parts {
    /// Fails if the value is only the start of a JSON object or array. `number` is the line number, from 1.
    pub fn check_not_indented(&self, number: u64) -> Result<(), String> {
        let value = self.value.as_deref().unwrap_or_default().trim_ascii();
        let is_open = matches!(value, [b'{' | b'[', ..])
            && serde_json::from_slice::<IgnoredAny>(value).is_err_and(|error| error.is_eof());
        if is_open {
            return Err(format!(
                "The JSON on line number {number} does not end there, but each line is one record. Put indented JSON \
                 on one line with `jq -c .`, or each element of an array with `jq -c '.[]'`. {KEEP_BYTES}"
            ));
        }
        Ok(())
    }

    /// Fails if the line has the quoting of CSV: the separator has split a quoted key, or JSON has doubled quotes.
    pub fn check_not_quoted(&self, number: u64) -> Result<(), String> {
        let is_split = matches!(self.key.as_deref(), Some([b'"', rest @ ..]) if !rest.contains(&b'"'));
        let is_doubled = self.value.as_deref().is_some_and(|value| value.starts_with(br#""{"""#));
        if is_split || is_doubled {
            return Err(format!(
                "Line number {number} has the quotation marks of CSV, which would stay in the record. Remove them, and \
                 choose a separator that no key contains. {KEEP_BYTES}"
            ));
        }
        Ok(())
    }

    /// Converts the texts of key and value to bytes. `number` is the line number, from 1.
    ///
    /// # Errors
    /// A message with the line number and the expected data type.
    pub fn typed(self, key_type: FieldType, value_type: FieldType, number: u64) -> Result<Parts, String> {
        let read = |part: &str, field_type: FieldType, text: Option<Bytes>| {
            let bytes = text.map(|text| field_type.read(&text)).transpose();
            bytes.map_err(|reason| format!("Invalid {part} on line number {number}: {reason}"))
        };
        let key = read("key", key_type, self.key)?;
        Ok(Parts { key, value: read("value", value_type, self.value)?, headers: self.headers })
    }
}

impl LineFormat {
    /// Creates the format from the properties. Ignores unknown properties.
    ///
    /// # Errors
    /// Kafka's message about separators that are equal.
    pub fn new(properties: &[(String, String)]) -> Result<LineFormat, String> {
        let text = |key: &str| properties.iter().rev().find(|(name, _)| name == key).map(|(_, value)| value);
        let is_true = |key| text(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let or = |key, default: &str| text(key).map_or_else(|| default.to_owned(), String::clone);

        let format = LineFormat {
            key: None,
            parse_key: is_true("parse.key"),
            parse_headers: is_true("parse.headers"),
            ignore_error: is_true("ignore.error"),
            key_separator: or("key.separator", "\t"),
            headers_delimiter: or("headers.delimiter", "\t"),
            headers_separator: or("headers.separator", ","),
            headers_pattern: Separator::new(&or("headers.separator", ","))?,
            headers_key_separator: or("headers.key.separator", ":"),
            null_marker: text("null.marker").cloned(),
        };
        format.check()?;
        Ok(format)
    }

    /// Whether each line has its own key.
    pub fn parses_key(&self) -> bool {
        self.parse_key
    }

    /// Whether a line has only blanks and key separators, like a spreadsheet's empty row, and is not the null marker.
    pub fn is_empty(&self, line: &Bytes) -> bool {
        let mut rest = line.trim_ascii();
        while self.parse_key
            && let Some(shorter) = rest.strip_prefix(self.key_separator.as_bytes()).filter(|it| it.len() < rest.len())
        {
            rest = shorter.trim_ascii();
        }
        rest.is_empty() && self.unless_null(line.clone()).is_some()
    }

    /// Gives all lines this key, if any. Fails if the lines have their own keys.
    pub fn with_key(self, key: Option<String>) -> Result<LineFormat, String> {
        if key.is_some() && self.parse_key {
            return Err("--key and parse.key=true both set the key. Remove one of them.".to_owned());
        }
        Ok(LineFormat { key: key.map(Bytes::from), ..self })
    }

    fn check(&self) -> Result<(), String> {
        let marker = self.null_marker.as_deref();
        let pairs = [
            ("headers.delimiter", Some(&*self.headers_delimiter), "headers.separator", &self.headers_separator),
            ("headers.delimiter", Some(&*self.headers_delimiter), "headers.key.separator", &self.headers_key_separator),
            ("headers.separator", Some(&*self.headers_separator), "headers.key.separator", &self.headers_key_separator),
            ("null.marker", marker, "key.separator", &self.key_separator),
            ("null.marker", marker, "headers.separator", &self.headers_separator),
            ("null.marker", marker, "headers.delimiter", &self.headers_delimiter),
            ("null.marker", marker, "headers.key.separator", &self.headers_key_separator),
        ];
        match pairs.iter().find(|(_, one, _, other)| *one == Some(other.as_str())) {
            Some((one, _, other, _)) => Err(format!("{one} and {other} may not be equal")),
            None => Ok(()),
        }
    }

    /// Splits a line into its parts. `number` is the line number, from 1.
    ///
    /// # Errors
    /// Kafka's message about a missing separator.
    pub fn parse(&self, line: &Bytes, number: u64) -> Result<Parts, String> {
        let (headers, rest) =
            self.cut(self.parse_headers, line.clone(), line, &self.headers_delimiter, "headers delimiter", number)?;
        let (key, value) = self.cut(self.parse_key, rest, line, &self.key_separator, "key separator", number)?;
        Ok(Parts {
            key: key.and_then(|key| self.unless_null(key)).or_else(|| self.key.clone()),
            value: self.unless_null(value),
            headers: match headers.and_then(|headers| self.unless_null(headers)) {
                Some(headers) => self.headers(&headers, number)?,
                None => Vec::new(),
            },
        })
    }

    /// Splits a text at a separator if `enabled`, and returns the part before it and the rest.
    fn cut(
        &self,
        enabled: bool,
        text: Bytes,
        line: &Bytes,
        separator: &str,
        name: &str,
        number: u64,
    ) -> Result<(Option<Bytes>, Bytes), String> {
        if !enabled {
            return Ok((None, text));
        }
        match find(&text, separator.as_bytes()) {
            Some(at) => Ok((Some(text.slice(..at)), text.slice(at + separator.len()..))),
            None if self.ignore_error => Ok((None, text)),
            None => {
                let line = String::from_utf8_lossy(line);
                Err(format!("No {name} found on line number {number}: '{line}'"))
            }
        }
    }

    fn unless_null(&self, text: Bytes) -> Option<Bytes> {
        let is_null = self.null_marker.as_ref().is_some_and(|marker| marker.as_bytes() == text);
        if is_null { None } else { Some(text) }
    }

    fn headers(&self, text: &Bytes, number: u64) -> Result<Vec<Header>, String> {
        let pairs = self.headers_pattern.split(text);
        pairs.into_iter().map(|pair| self.header(pair, number)).collect()
    }

    fn header(&self, pair: Bytes, number: u64) -> Result<Header, String> {
        let separator = self.headers_key_separator.as_bytes();
        let Some(at) = find(&pair, separator) else {
            if self.ignore_error {
                return Ok(Header { key: pair, value: None });
            }
            let pair = String::from_utf8_lossy(&pair);
            return Err(format!("No header key separator found in pair '{pair}' on line number {number}"));
        };
        let Some(key) = self.unless_null(pair.slice(..at)) else {
            let marker = self.null_marker.as_deref().unwrap_or_default();
            return Err(format!("Header keys should not be equal to the null marker '{marker}' as they can't be null"));
        };
        Ok(Header { key, value: self.unless_null(pair.slice(at + separator.len()..)) })
    }
}

/// Returns the position of `wanted` in `text`.
fn find(text: &[u8], wanted: &[u8]) -> Option<usize> {
    match wanted {
        [byte] => memchr::memchr(*byte, text),
        _ => memchr::memmem::find(text, wanted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(chunks: &[&str]) -> Vec<String> {
        let mut splitter = LineSplitter::default();
        let mut lines: Vec<Bytes> =
            chunks.iter().flat_map(|chunk| splitter.push(&Bytes::copy_from_slice(chunk.as_bytes()))).collect();
        lines.extend(splitter.finish());
        lines.iter().map(|line| String::from_utf8(line.to_vec()).unwrap()).collect()
    }

    fn format(properties: &[(&str, &str)]) -> LineFormat {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        LineFormat::new(&properties.iter().map(owned).collect::<Vec<_>>()).unwrap()
    }

    fn parse(format: &LineFormat, line: &'static str) -> Result<Parts, String> {
        format.parse(&Bytes::from_static(line.as_bytes()), 7)
    }

    fn header(key: &str, value: Option<&'static str>) -> Header {
        Header {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: value.map(|value| Bytes::from_static(value.as_bytes())),
        }
    }

    fn some(text: &'static str) -> Option<Bytes> {
        Some(Bytes::from_static(text.as_bytes()))
    }

    #[test]
    fn a_line_ends_with_a_newline_a_return_or_both() {
        assert_eq!(lines(&["a\nb\r\nc\rd\n\ne"]), ["a", "b", "c", "d", "", "e"]);
        assert_eq!(lines(&["a\n"]), ["a"]);
        assert_eq!(lines(&[""]), Vec::<String>::new());
        assert_eq!(lines(&["\r\n\n"]), ["", ""]);
    }

    #[test]
    fn lines_do_not_depend_on_the_chunks() {
        let whole = "ab\r\ncd\n\r\n\re\r\r\n\nlast";
        let expected = lines(&[whole]);
        for at in 0..whole.len() {
            assert_eq!(lines(&[&whole[..at], &whole[at..]]), expected, "cut at {at}");
        }
        let letters: Vec<String> = whole.chars().map(String::from).collect();
        assert_eq!(lines(&letters.iter().map(String::as_str).collect::<Vec<_>>()), expected);
    }

    #[test]
    fn by_default_a_line_is_a_value() {
        let plain = format(&[]);
        assert_eq!(parse(&plain, "a\tb"), Ok(Parts { value: some("a\tb"), ..Parts::default() }));
        assert_eq!(parse(&plain, ""), Ok(Parts { value: some(""), ..Parts::default() }));
        let not_text = Bytes::from_static(&[0xff, 0x00, 0xfe]);
        assert_eq!(plain.parse(&not_text, 1).unwrap().value, Some(not_text));
    }

    #[test]
    fn headers_precede_the_key_and_the_key_precedes_the_value() {
        let all = format(&[("parse.key", "true"), ("parse.headers", " TRUE "), ("null.marker", "NULL")]);
        assert_eq!(
            parse(&all, "h1:v1,h2:v:2,h3:NULL\tk\tv\tw"),
            Ok(Parts {
                key: some("k"),
                value: some("v\tw"),
                headers: vec![header("h1", Some("v1")), header("h2", Some("v:2")), header("h3", None)],
            })
        );
        assert_eq!(parse(&all, "NULL\tNULL\tNULL"), Ok(Parts::default()));
    }

    #[test]
    fn separators_can_be_any_text() {
        let other = format(&[
            ("parse.key", "true"),
            ("key.separator", "=>"),
            ("parse.headers", "true"),
            ("headers.delimiter", "|"),
            ("headers.separator", ";"),
            ("headers.key.separator", "="),
        ]);
        let headers = vec![header("a", Some("1")), header("b", Some(""))];
        let expected = Parts { key: some("k"), value: some("v"), headers };
        assert_eq!(parse(&other, "a=1;b=;|k=>v"), Ok(expected));
    }

    #[test]
    fn a_missing_separator_is_reported_with_the_line_or_ignored() {
        let key = format(&[("parse.key", "true")]);
        let words = "No key separator found on line number 7: 'x'";
        assert_eq!(parse(&key, "x"), Err(words.to_owned()));
        let headers = format(&[("parse.headers", "true")]);
        let words = "No headers delimiter found on line number 7: 'h:v'";
        assert_eq!(parse(&headers, "h:v"), Err(words.to_owned()));
        let words = "No header key separator found in pair 'h' on line number 7";
        assert_eq!(parse(&headers, "h\tv"), Err(words.to_owned()));

        let lenient = format(&[("parse.key", "true"), ("parse.headers", "true"), ("ignore.error", "true")]);
        assert_eq!(parse(&lenient, "x"), Ok(Parts { value: some("x"), ..Parts::default() }));
        let expected = Parts { key: some("k"), value: some("v"), headers: vec![header("h", None)] };
        assert_eq!(parse(&lenient, "h\tk\tv"), Ok(expected));
    }

    #[test]
    fn a_text_of_the_wrong_type_is_reported_with_its_line() {
        let parts = |key, value| Parts { key: some(key), value: some(value), headers: Vec::new() };
        let typed = parts("7", "00ff").typed(FieldType::Integer, FieldType::Hex, 3).unwrap();
        assert_eq!(typed.key, Some(Bytes::from_static(&[0, 0, 0, 7])));
        assert_eq!(typed.value, Some(Bytes::from_static(&[0, 255])));
        let error = parts("x", "").typed(FieldType::Integer, FieldType::Text, 3).unwrap_err();
        assert!(error.starts_with("Invalid key on line number 3: `x` is not a number from -2147483648"), "{error}");
        let deleted = Parts { value: None, ..parts("7", "") };
        assert_eq!(deleted.typed(FieldType::Text, FieldType::Long, 1).unwrap().value, None);
    }

    #[test]
    fn only_json_that_continues_on_the_next_line_is_indented() {
        let is_indented = |value| Parts { value: some(value), ..Parts::default() }.check_not_indented(1).is_err();
        assert_eq!(["{", " [ ", r#"{"a": 1,"#, r#"[{"a": 1},"#].map(is_indented), [true; 4]);
        assert_eq!(["{}", "[INFO] {", "{name}", "\"open", "[1] ["].map(is_indented), [false; 5]);
    }

    #[test]
    fn equal_separators_are_rejected() {
        for (key, value, words) in [
            ("headers.delimiter", ",", "headers.delimiter and headers.separator may not be equal"),
            ("headers.delimiter", ":", "headers.delimiter and headers.key.separator may not be equal"),
            ("headers.separator", ":", "headers.separator and headers.key.separator may not be equal"),
            ("null.marker", "\t", "null.marker and key.separator may not be equal"),
            ("null.marker", ",", "null.marker and headers.separator may not be equal"),
        ] {
            let result = LineFormat::new(&[(key.to_owned(), value.to_owned())]);
            assert_eq!(result.unwrap_err(), words);
        }
        let words = "Header keys should not be equal to the null marker 'N' as they can't be null".to_owned();
        let format = format(&[("parse.headers", "true"), ("null.marker", "N")]);
        assert_eq!(parse(&format, "N:v\tx"), Err(words));
    }
}
