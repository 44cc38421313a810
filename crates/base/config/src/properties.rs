//! The format of Java's properties files, as documented for `java.util.Properties`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::iter::Peekable;
use std::path::Path;
use std::str::Chars;

use encoding_rs::mem::decode_latin1;
use encoding_rs::{Encoding, UTF_8};
use thiserror::Error;

use crate::file::{FILE_BYTES_MAX, read_bytes};
use crate::keys::Key;

/// The keys and values of a properties file. If a key occurs twice, the last value is used.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Properties {
    entries: BTreeMap<String, String>,
    /// The file from which the properties were read.
    file: Option<String>,
    /// The line on which each key is set.
    lines: BTreeMap<String, usize>,
    /// The keys whose lines have a character beyond ASCII that is not an escape.
    non_ascii: BTreeSet<String>,
}

/// Prints only the keys, because the values include passwords.
impl fmt::Debug for Properties {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.entries.keys()).finish()
    }
}

/// A line that is not a valid property.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PropertiesError {
    /// `\u` without four hexadecimal digits, or half a surrogate pair.
    #[error("line {line}: malformed \\uxxxx encoding")]
    MalformedUnicode {
        /// The number of the first line of the property, from 1.
        line: usize,
    },
    /// An override without `=`.
    #[error("`{0}` is not of the form key=value")]
    NotAPair(String),
    /// The file cannot be read, is too large, or is invalid UTF-16.
    #[error("{0}")]
    Unreadable(String),
}

impl Properties {
    /// No properties.
    pub fn new() -> Properties {
        Properties::default()
    }

    /// Opens a file, and returns the result of [`Properties::read`].
    pub fn open(file: &Path) -> Result<Properties, PropertiesError> {
        let content =
            read_bytes(file, FILE_BYTES_MAX).map_err(|error| PropertiesError::Unreadable(error.to_string()))?;
        Properties::read(file.display().to_string(), &content)
    }

    /// Reads the content of a file as Java does, as ISO 8859-1.
    ///
    /// A byte order mark, which some editors write, is skipped. Java would make it part of the first key.
    /// Java cannot read UTF-16, which Windows PowerShell writes, so such a file keeps its characters.
    pub fn read(file: impl Into<String>, content: &[u8]) -> Result<Properties, PropertiesError> {
        let properties = match Encoding::for_bom(content) {
            None => Properties::parse(&decode_latin1(content))?,
            Some((encoding, mark)) if encoding == UTF_8 => Properties::parse(&decode_latin1(&content[mark..]))?,
            Some(_) => {
                let text = crate::file::decode(content).map_err(|it| PropertiesError::Unreadable(it.to_string()))?;
                Properties { non_ascii: BTreeSet::new(), ..Properties::parse(&text)? }
            }
        };
        Ok(Properties { file: Some(file.into()), ..properties })
    }

    /// Adds the file to an error message, and the line that sets the first key that the message contains. A message
    /// about a property from another source is returned unchanged.
    pub fn located(&self, message: &str) -> String {
        let Some(file) = &self.file else { return message.to_owned() };

        let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        let words = message.split(|c| !is_part(c)).map(|word| word.trim_matches('.'));
        match words.into_iter().find(|word| self.entries.contains_key(*word)) {
            None => format!("{file}: {message}"),
            Some(key) => match self.lines.get(key) {
                Some(line) => format!("{file}: line {line}: {message}"),
                None => message.to_owned(),
            },
        }
    }

    /// Returns a warning for each value in which [`Properties::read`] has found a byte above 127.
    pub fn encoding_warnings(&self) -> impl Iterator<Item = String> {
        self.non_ascii.iter().filter(|key| self.lines.contains_key(*key)).map(|key| {
            self.located(&format!(
                "`{key}` has a byte above 127, and Yeoul reads properties files as ISO 8859-1, like Apache Kafka. If \
                 the file is in UTF-8 or CP949, write each such character as an escape, for example \\uac00 for 가"
            ))
        })
    }

    /// Parses the text of a properties file.
    pub fn parse(text: &str) -> Result<Properties, PropertiesError> {
        let mut properties = Properties::new();
        let mut lines = text.lines().flat_map(|line| line.split('\r')).enumerate();
        while let Some((at, line)) = lines.next() {
            let start = line.trim_start_matches(BLANK);
            if start.is_empty() || start.starts_with(['#', '!']) {
                continue;
            }

            let mut logical = start.to_owned();
            while continues(&logical) {
                logical.pop();
                match lines.next() {
                    Some((_, next)) => logical.push_str(next.trim_start_matches(BLANK)),
                    None => break,
                }
            }

            let (key, value) = pair(&logical).ok_or(PropertiesError::MalformedUnicode { line: at + 1 })?;
            if !logical.is_ascii() {
                properties.non_ascii.insert(key.clone());
            }
            properties.lines.insert(key.clone(), at + 1);
            properties.entries.insert(key, value);
        }
        Ok(properties)
    }

    /// Sets a property from `key=value`, as Kafka's `--override` does. Blanks around key and value are removed.
    pub fn set_pair(&mut self, pair: &str) -> Result<(), PropertiesError> {
        let (key, value) = pair.split_once('=').ok_or_else(|| PropertiesError::NotAPair(pair.to_owned()))?;
        self.set(key.trim(), value.trim());
        Ok(())
    }

    /// Sets a property and replaces an earlier value.
    pub fn set(&mut self, key: impl Into<String>, value: impl Into<String>) {
        let key = key.into();
        self.lines.remove(&key);
        self.entries.insert(key, value.into());
    }

    /// Removes the properties whose key `keep` rejects.
    pub fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.entries.retain(|key, _| keep(key));
        self.lines.retain(|key, _| keep(key));
    }

    /// The value of a setting, without surrounding blanks. It is not checked, and no default applies.
    pub fn text<S, T>(&self, key: Key<S, T>) -> Option<&str> {
        self.get(key.name)
    }

    /// Like [`Properties::text`], for a key that is known only at runtime or is in no table.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.entries.get(key).map(|value| value.trim())
    }

    /// Keys and values, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Properties {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Properties {
        let entries = pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        Properties { entries, ..Properties::default() }
    }
}

const BLANK: [char; 3] = [' ', '\t', '\u{c}'];

/// Whether a line ends with an odd number of backslashes.
fn continues(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits a logical line into key and value. Returns `None` if an escape is malformed.
fn pair(line: &str) -> Option<(String, String)> {
    let mut chars = line.chars().peekable();
    let key = unescaped(&mut chars, |c| matches!(c, '=' | ':') || BLANK.contains(&c))?;
    skip_blanks(&mut chars);
    if chars.next_if(|c| matches!(c, '=' | ':')).is_some() {
        skip_blanks(&mut chars);
    }
    Some((key, unescaped(&mut chars, |_| false)?))
}

fn skip_blanks(chars: &mut Peekable<Chars<'_>>) {
    while chars.next_if(|c| BLANK.contains(c)).is_some() {}
}

/// Reads and unescapes the text up to the first unescaped character for which `ends` is true.
fn unescaped(chars: &mut Peekable<Chars<'_>>, ends: impl Fn(char) -> bool) -> Option<String> {
    let mut units: Vec<u16> = Vec::new();
    while let Some(c) = chars.next_if(|c| !ends(*c)) {
        match c {
            '\\' => escape(chars, &mut units)?,
            c => units.extend(c.encode_utf16(&mut [0; 2]).iter()),
        }
    }
    String::from_utf16(&units).ok()
}

// Java's characters are UTF-16 units, so two escapes can form one character.
fn escape(chars: &mut Peekable<Chars<'_>>, units: &mut Vec<u16>) -> Option<()> {
    let c = match chars.next() {
        None => return Some(()),
        Some('u') => {
            let digits: String = chars.by_ref().take(4).collect();
            if digits.len() != 4 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                return None;
            }
            units.push(u16::from_str_radix(&digits, 16).ok()?);
            return Some(());
        }
        Some('t') => '\t',
        Some('n') => '\n',
        Some('r') => '\r',
        Some('f') => '\u{c}',
        Some(other) => other,
    };
    units.extend(c.encode_utf16(&mut [0; 2]).iter());
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_line_ends_a_continued_value() {
        for end in ["\n", "\r\n", "\r"] {
            let properties = Properties::parse(&["a=1\\", " 2\\", "", "b=3"].join(end)).unwrap();
            assert_eq!((properties.get("a"), properties.get("b"), properties.lines["b"]), (Some("12"), Some("3"), 4));
        }
    }

    fn parsed(text: &str) -> Vec<(String, String)> {
        let properties = Properties::parse(text).unwrap();
        properties.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn assert_one(text: &str, key: &str, value: &str) {
        assert_eq!(parsed(text), [(key.to_owned(), value.to_owned())], "{text:?}");
    }

    #[test]
    fn a_key_ends_at_an_equals_sign_a_colon_or_a_blank() {
        for text in ["Truth = Beauty", " Truth:Beauty", "Truth\t\t\t:Beauty", "Truth Beauty", "\n\nTruth=Beauty\r\n"] {
            assert_one(text, "Truth", "Beauty");
        }
        assert_one("a==b", "a", "=b");
        assert_one("a : = b", "a", "= b");
        assert_one("cheeses", "cheeses", "");
        assert_one("=x", "", "x");
    }

    #[test]
    fn a_backslash_at_the_end_of_a_line_continues_it_without_the_indentation_of_the_next_line() {
        assert_one("fruits   apple, banana, \\\n      pear, \\\r\n   mango", "fruits", "apple, banana, pear, mango");
        assert_one("path=c:\\\\", "path", "c:\\");
        assert_one("a=b\\", "a", "b");
        assert_one("a=b\\\n# not a comment", "a", "b# not a comment");
    }

    #[test]
    fn comments_and_empty_lines_are_skipped() {
        assert_eq!(parsed("# a=b\n  ! c=d\n\n   \n\t\n"), []);
        assert_one("# does not continue \\\na=b", "a", "b");
    }

    #[test]
    fn escapes_are_replaced_by_their_characters() {
        assert_one("\\:\\=\\ k = \\tv\\n\\q", ":= k", "\tv\nq");
        assert_one("k=\\u00e9\\uD83D\\uDE00", "k", "é😀");
        assert_one("k=é😀", "k", "é😀");
    }

    #[test]
    fn an_error_for_a_malformed_escape_contains_its_line() {
        for text in ["\n\nk=\\u12", "\n\nk=\\u12g4", "\n\nk=\\u+123", "\n\nk=\\ud800"] {
            assert_eq!(Properties::parse(text), Err(PropertiesError::MalformedUnicode { line: 3 }));
        }
    }

    #[test]
    fn a_file_is_read_as_iso_8859_1() {
        let latin = Properties::read("f", b"# f\xfcr\nbroker.rack=z\xfcrich\n").unwrap();
        assert_eq!(latin.get("broker.rack"), Some("zürich"));
        assert!(latin.encoding_warnings().collect::<String>().contains("ISO 8859-1"));
        let utf8 = Properties::read("f", "\u{feff}broker.rack=zürich\nnode.id=1".as_bytes()).unwrap();
        assert_eq!(utf8.get("broker.rack"), Some("zÃ¼rich"));
        assert!(utf8.encoding_warnings().collect::<String>().starts_with("f: line 1: `broker.rack`"));
    }

    #[test]
    fn cp949_causes_a_warning_but_escapes_and_utf_16_are_read() {
        assert_eq!(Properties::read("f", b"a=\xb0\xa1").unwrap().encoding_warnings().count(), 1);
        assert_eq!(Properties::read("f", br"a=\u00f6\u00df").unwrap().encoding_warnings().count(), 0);
        assert_eq!(Properties::read("f", b"\xff\xfea\0=\0\0\xac").unwrap().get("a"), Some("가"));
        assert_eq!(Properties::read("f", b"\xff\xfea\0=\0\xfc\0").unwrap().encoding_warnings().count(), 0);
        assert_eq!(Properties::read("f", b"a=\x8c\x63").unwrap().encoding_warnings().count(), 1);
    }

    #[test]
    fn an_error_message_is_prefixed_with_the_file_and_the_line_that_sets_its_key() {
        let mut properties = Properties::read("s.properties", b"#\nlog.dirs=/a\r\n\\\nlog.dir=/b\nport=1").unwrap();
        assert_eq!(properties.located("bad `log.dirs`"), "s.properties: line 2: bad `log.dirs`");
        assert_eq!(properties.located("missing x.y"), "s.properties: missing x.y");
        properties.set("port", "2");
        assert_eq!(properties.located("port is 2."), "port is 2.");
        assert_eq!(Properties::parse("a=1").unwrap().located("a is 1"), "a is 1");
    }

    #[test]
    fn the_last_value_of_a_key_and_overrides_take_precedence() {
        let mut properties = Properties::parse("a=1\na=2").unwrap();
        assert_eq!(properties.get("a"), Some("2"));
        properties.set_pair("a = 3=4 ").unwrap();
        assert_eq!(properties.get("a"), Some("3=4"));
        assert_eq!(properties.set_pair("a"), Err(PropertiesError::NotAPair("a".into())));
    }
}
