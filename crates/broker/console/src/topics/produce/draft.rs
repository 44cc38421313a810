//! Converts between a message and the fields of its form (pure).
//!
//! A browser cannot return all bytes: it needs UTF-8, and sends each line break as CR LF. So a field that the user has
//! not edited stands for the bytes of the original message, and a line break in an edited field is a single LF.

use bytes::Bytes;
use formats::decoder::Part;
use protocol::records::Header;
use serde::Deserialize;

use crate::topics::messages::{Excerpt, FoundMessage};

/// A form does not show a larger field.
const EDITABLE_BYTES_MAX: usize = 256 << 10;

/// A message to produce. It has no `Debug`, so that it cannot reach a log.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Draft {
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
}

/// The fields of the form that hold the message.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Fields {
    pub key: String,
    pub value: String,
    pub headers: String,
    /// The checkbox that makes the value null.
    pub tombstone: Option<String>,
}

impl From<FoundMessage> for Draft {
    fn from(found: FoundMessage) -> Draft {
        let bytes = |excerpt: Excerpt| excerpt.bytes;
        let headers = found.headers.into_iter().map(|(key, value)| Header { key: key.bytes, value: value.map(bytes) });
        Draft { key: found.key.map(bytes), value: found.value.map(bytes), headers: headers.collect() }
    }
}

fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn editable(bytes: &Bytes) -> Option<String> {
    let excerpt = Excerpt::new(bytes, EDITABLE_BYTES_MAX);
    if excerpt.is_cut { None } else { excerpt.readable().map(with_line_feeds) }
}

/// Reads lines of the form `name: value`. The error is the number of a line without a colon.
fn parse_headers(text: &str) -> Result<Vec<Header>, usize> {
    let header = |(number, line): (usize, &str)| {
        let (key, value) = line.split_once(':').ok_or(number)?;
        let value = value.strip_prefix(' ').unwrap_or(value);
        Ok(Header { key: key.trim().to_owned().into(), value: Some(value.to_owned().into()) })
    };
    (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()).map(header).collect()
}

impl Draft {
    /// Returns the texts for key, value and headers. A text is `None` if the form cannot show these bytes.
    pub fn texts(&self) -> [Option<String>; 3] {
        let text = |bytes: &Option<Bytes>| bytes.as_ref().map_or(Some(String::new()), editable);
        let line =
            |header: &Header| Some(format!("{}: {}\n", editable(&header.key)?, editable(header.value.as_ref()?)?));
        let headers: Option<String> = self.headers.iter().map(line).collect();
        let is_exact =
            |text: &String| text.len() <= EDITABLE_BYTES_MAX && parse_headers(text).as_ref() == Ok(&self.headers);
        [text(&self.key).filter(|key| !key.contains('\n')), text(&self.value), headers.filter(is_exact)]
    }

    /// Returns the key if it is a text. Bytes whose schema id is in a header can only resemble one.
    pub fn key_text(&self) -> Option<String> {
        if self.headers.iter().any(|header| header.key == Part::Key.header()) {
            return None;
        }
        String::from_utf8(self.key.as_ref()?.to_vec()).ok().filter(|it| !it.contains(char::is_control))
    }

    pub fn fields(&self) -> Fields {
        let [key, value, headers] = self.texts().map(Option::unwrap_or_default);
        Fields { key, value, headers, tombstone: self.value.is_none().then(String::new) }
    }

    /// Whether a form that started with this message has both a tombstone and a newly typed value.
    pub fn discards_value(&self, fields: &Fields) -> bool {
        let value = with_line_feeds(&fields.value);
        fields.tombstone.is_some() && !value.is_empty() && value != self.fields().value
    }

    /// Returns the message of a form that started with this message.
    /// The error is the number of an invalid line of headers.
    pub fn edited(mut self, fields: &Fields) -> Result<Draft, usize> {
        let shown = self.fields();
        let value = with_line_feeds(&fields.value);
        let headers = with_line_feeds(&fields.headers);

        // The original's schema id does not describe a new text.
        for (part, is_new) in [(Part::Key, fields.key != shown.key), (Part::Value, value != shown.value)] {
            if is_new {
                self.headers.retain(|header| header.key != part.header());
            }
        }

        let new_key = || (!fields.key.is_empty()).then(|| fields.key.clone().into());
        let value = match self.value {
            Some(original) if value == shown.value => original,
            _ => value.into(),
        };
        Ok(Draft {
            key: if fields.key == shown.key { self.key } else { new_key() },
            value: fields.tombstone.is_none().then_some(value),
            headers: if headers == shown.headers { self.headers } else { parse_headers(&headers)? },
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes() -> impl Strategy<Value = Bytes> {
        prop_oneof![
            "[a:울 \r\n]{0,5}".prop_map(Bytes::from),
            prop::collection::vec(any::<u8>(), 0..4).prop_map(Bytes::from)
        ]
    }

    proptest! {
        #[test]
        fn a_form_without_edits_returns_the_exact_bytes(
            key in prop::option::of(bytes()),
            value in prop::option::of(bytes()),
            headers in prop::collection::vec((bytes(), prop::option::of(bytes())), 0..3),
        ) {
            let draft = Draft { key, value, headers: headers.into_iter().map(|(key, value)| Header { key, value }).collect() };
            let shown = draft.fields();
            let (value, headers) = (shown.value.replace('\n', "\r\n"), shown.headers.replace('\n', "\r\n"));
            let sent = Fields { key: shown.key.replace('\n', ""), value, headers, ..shown };
            prop_assert!(draft.clone().edited(&sent) == Ok(draft));
        }
    }

    #[test]
    fn a_new_message_has_line_feeds_and_no_key_by_default() {
        let fields =
            Fields { value: "a\r\nb".into(), headers: "url: http://x\r\n\r\nempty:".into(), ..Fields::default() };
        let draft = Draft::default().edited(&fields).unwrap();
        assert_eq!((draft.key, draft.value), (None, Some("a\nb".into())));
        let header = |key: &'static str, value: &'static str| Header { key: key.into(), value: Some(value.into()) };
        assert_eq!(draft.headers, [header("url", "http://x"), header("empty", "")]);
    }

    #[test]
    fn an_empty_value_is_not_a_tombstone_and_a_header_needs_a_colon() {
        assert_eq!(Draft::default().edited(&Fields::default()).unwrap().value, Some(Bytes::new()));
        assert!(Draft::default().edited(&Fields { headers: "a: b\nc".into(), ..Fields::default() }) == Err(2));
    }
}
