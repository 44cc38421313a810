//! Decides which messages a search finds (pure).

use columns::key::{Likeness, Selector};
use protocol::records::RecordRef;

use super::content::unescaped;
use super::found::{Extraction, PARSED_KEY_BYTES_MAX};
use crate::schemas::{Field, Fields};

/// The conditions of a search. A message must fulfil all of them.
#[derive(Clone, Default)]
pub(crate) struct Filter {
    text: Option<String>,
    key: Option<Box<Selector>>,
}

impl Filter {
    /// Finds messages that contain `text` in their key, value or headers, and display this `key`. Case matters.
    pub fn new(text: Option<&str>, key: Option<&str>) -> Filter {
        Filter { text: text.map(str::to_owned), key: key.map(Selector::new).map(Box::new) }
    }

    /// Returns the selector if the versions of the key's schema matter.
    pub fn object_key(&mut self) -> Option<&mut Selector> {
        self.key.as_deref_mut().filter(|it| it.is_object())
    }

    pub fn is_search(&self) -> bool {
        self.key.is_some() || self.text.is_some()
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
            && self.text.as_ref().is_none_or(|text| fields.any(|field| contains(field, text)))
    }
}

/// Searches the valid UTF-8 in any bytes, also without the escapes of JSON. The time is linear, whatever the text is.
fn contains(bytes: &[u8], text: &str) -> bool {
    let has_text = |valid: &str| valid.contains(text) || (valid.contains('\\') && unescaped(valid).contains(text));
    match str::from_utf8(bytes) {
        Ok(valid) => has_text(valid),
        Err(_) => bytes.utf8_chunks().any(|chunk| has_text(chunk.valid())),
    }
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
        assert!(finds("t", &filter, None, Some(br#""\uC6B8\uC0B0 \uD83D\uDE00""#)));
        assert!(finds("t", &Filter::new(Some("+82/1"), None), None, Some(br#""\u002B82\/1""#)));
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
