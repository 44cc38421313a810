//! Decides which messages a search finds (pure).

use columns::key::{Likeness, Selector};
use protocol::records::RecordRef;

use super::found::{Extraction, PARSED_KEY_BYTES_MAX};
use crate::schemas::{Field, Fields};

/// The conditions of a search. A message must fulfil all of them.
#[derive(Clone, Default)]
pub(crate) struct Filter {
    /// The text, and its spelling in JSON that escapes all characters beyond ASCII. A message must contain either.
    spellings: Vec<String>,
    key: Option<Box<Selector>>,
}

impl Filter {
    /// Finds messages that contain `text` in their key, value or headers, and display this `key`. Case matters.
    pub fn new(text: Option<&str>, key: Option<&str>) -> Filter {
        let escaped = text.filter(|text| !text.is_ascii()).map(json_escaped);
        Filter {
            spellings: text.map(str::to_owned).into_iter().chain(escaped).collect(),
            key: key.map(Selector::new).map(Box::new),
        }
    }

    /// Returns the selector if the versions of the key's schema matter.
    pub fn object_key(&mut self) -> Option<&mut Selector> {
        self.key.as_deref_mut().filter(|it| it.is_object())
    }

    pub fn is_search(&self) -> bool {
        self.key.is_some() || !self.spellings.is_empty()
    }

    /// Tests a record. For an internal topic or a field with a schema, it tests the JSON that the page shows.
    pub fn matches(&mut self, record: &RecordRef<'_>, extraction: Extraction, fields: &Fields) -> bool {
        if !self.is_search() {
            return true;
        }

        let decoded = extraction.decode(record);
        let texts = fields.each_ref().map(|field| field.as_ref()?.text());
        let [key, value] = texts.each_ref().map(|text| text.as_deref().map(str::as_bytes));
        let (key, value) = match &decoded {
            Some((key, value)) => (Some(key.as_bytes()), value.as_deref().map(str::as_bytes)),
            None => (key.or(record.key), value.or(record.value)),
        };

        if let Some((wanted, key)) = self.key.as_mut().zip(key) {
            wanted.add_key(key);
            if let Some(Field { id, value: Ok(schema) }) = &fields[0] {
                wanted.add_schema(id.to_string(), schema, &[]);
            }
        }

        let headers = record.headers().flatten().flat_map(|(key, value)| [Some(key), value]);
        let mut fields = [value, key].into_iter().chain(headers).flatten();
        let mut keys = [key, record.key].into_iter().flatten().filter(|key| key.len() <= PARSED_KEY_BYTES_MAX);
        // A search changes nothing, so it also shows the doubtful keys.
        self.key.as_mut().is_none_or(|wanted| keys.any(|key| wanted.compare(key) != Likeness::Other))
            && (self.spellings.is_empty() || fields.any(|field| self.is_in(field)))
    }

    /// Searches the valid UTF-8 in any bytes. The time is linear, whatever the text is.
    fn is_in(&self, bytes: &[u8]) -> bool {
        let has_text = |valid: &str| self.spellings.iter().any(|text| valid.contains(text.as_str()));
        match str::from_utf8(bytes) {
            Ok(valid) => has_text(valid),
            Err(_) => bytes.utf8_chunks().any(|chunk| has_text(chunk.valid())),
        }
    }
}

/// Spells a text as Python's and PHP's JSON encoders do by default.
fn json_escaped(text: &str) -> String {
    let spell = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(spell).collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protocol::compression::Compression;
    use protocol::records::{BatchBuilder, HEADER_BYTES, Header, RecordRefs};

    use super::super::found::coordinator_of;
    use super::*;

    fn finds(topic: &str, filter: &Filter, key: Option<&[u8]>, value: Option<&[u8]>) -> bool {
        let headers = [Header { key: Bytes::from("trace"), value: Some(Bytes::from("7098")) }];
        let batch = BatchBuilder::new(0, Compression::None).append(0, key, value, &headers).build();
        let extraction = Extraction { bytes_max: 10, coordinator: coordinator_of(topic), unwraps_keys: true };
        RecordRefs::new(1, &batch[HEADER_BYTES..])
            .flatten()
            .any(|record| filter.clone().matches(&record, extraction, &Fields::default()))
    }

    #[test]
    fn a_text_is_found_in_key_value_and_headers_and_between_binary_bytes() {
        let found = |text| finds("t", &Filter::new(Some(text), None), Some(b"c-17"), Some(b"\xff\0paid\xfe"));
        assert!(found("c-1") && found("paid") && found("trace") && found("098"));
        assert!(!found("Paid") && !found("17paid"));
    }

    #[test]
    fn a_text_is_found_in_json_that_escapes_it() {
        let filter = Filter::new(Some("울산 😀"), None);
        assert!(finds("t", &filter, None, Some(b"\"\\uc6b8\\uc0b0 \\ud83d\\ude00\"")));
        assert!(finds("t", &filter, None, Some("울산 😀".as_bytes())));
    }

    #[test]
    fn a_key_must_be_equal() {
        let found = |text, key| finds("t", &Filter::new(text, Some("c-1")), key, Some(b"c-1"));
        assert!(found(None, Some(b"c-1")));
        assert!(found(None, Some(br#"{"schema":null,"payload":"c-1"}"#)));
        assert!(!found(None, Some(b"c-17")) && !found(None, None) && !found(Some("other"), Some(b"c-1")));
    }

    #[test]
    fn a_search_in_an_internal_topic_reads_the_decoded_records() {
        let filter = Filter::new(Some(r#""group":"gg""#), None);
        let key = b"\0\x01\0\x02gg\0\x02dd\0\0\0\0";
        assert!(finds("__consumer_offsets", &filter, Some(key), None));
        assert!(!finds("t", &filter, Some(key), None));
    }
}
