//! The message that a form starts with. The form shows its value as the page did, and writes an edit in the same type.

use std::sync::Arc;

use bytes::Bytes;
use formats::decoder::Part;
use metadata::Topic;

use super::draft::Draft;
use super::encoding::{NO_SCHEMA, encoded, frame};
use super::{COPY_BYTES_MAX, Place, original};
use crate::prelude::*;
use crate::topics::messages::{Encoding, Excerpt, read_one};

/// The text that stands for a value.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Notation {
    #[default]
    Stored,
    /// The value as its schema decodes it.
    Json,
    /// A signed big-endian integer.
    Number,
}

#[derive(Clone, Default)]
pub(super) struct Original {
    /// The message, with its value in the notation.
    pub shown: Draft,
    pub notation: Notation,
    /// The choice of a schema that keeps the type of the value.
    pub value_schema: String,
    stored_value: Option<Bytes>,
}

impl Original {
    /// Uses [`Notation::Stored`] if the value does not have the wanted notation.
    pub async fn read(cx: &Context, topic: &Arc<Topic>, place: Place, wanted: Notation) -> Result<Original> {
        let stored = original(cx, topic, place).await?;
        let converted = match (&stored.value, wanted) {
            (Some(value), Notation::Number) => {
                let number = Excerpt::new(value, COPY_BYTES_MAX).number();
                number.map(|number| (Bytes::from(number.to_string()), NO_SCHEMA.to_owned()))
            }
            // A deleted key has no value that could show the size.
            (None, Notation::Number) => {
                let value_schema = NO_SCHEMA.to_owned();
                return Ok(Original { shown: stored, notation: wanted, value_schema, stored_value: None });
            }
            (Some(value), Notation::Json) if frame(Part::Value, value, &stored.headers).is_some() => {
                decoded(cx, topic, place).await
            }
            _ => None,
        };

        let stored_value = stored.value.clone();
        let Some((text, value_schema)) = converted else {
            return Ok(Original { shown: stored, stored_value, ..Original::default() });
        };
        Ok(Original { shown: Draft { value: Some(text), ..stored }, notation: wanted, value_schema, stored_value })
    }

    /// Converts the value of the form back from the notation. JSON stays, because the schema encodes it later.
    pub fn value_of(&self, cx: &Context, text: Bytes, value_schema: &str) -> Result<Bytes> {
        let keeps_schema = value_schema.is_empty() || value_schema == self.value_schema;
        match &self.stored_value {
            Some(stored) if self.shown.value.as_ref() == Some(&text) && keeps_schema => Ok(stored.clone()),
            stored if self.notation == Notation::Number => {
                let len = stored.as_ref().map_or(size_of::<i64>(), Bytes::len);
                integer(&text, len).ok_or_else(|| {
                    let text = t!(cx, "Enter an integer that fits into {size}.", size = cx.bytes(len));
                    Error::invalid(text).field("value")
                })
            }
            _ => Ok(text),
        }
    }

    /// Whether a draft has edited JSON, and the unedited JSON would not give the stored bytes. JSON does not show which
    /// branch of a union has a value.
    pub async fn changes_other_fields(&self, cx: &Context, topic: &Arc<Topic>, edited: &Draft) -> bool {
        if self.notation != Notation::Json || edited.value.is_none() || edited.value == self.stored_value {
            return false;
        }

        let stored = self.stored_value.as_deref().and_then(|value| frame(Part::Value, value, &self.shown.headers));
        let stored = stored.map(|frame| frame.payload);
        // A value of JSON Schema is its own JSON.
        if stored.as_deref().is_some_and(|stored| serde_json::from_slice::<serde::de::IgnoredAny>(stored).is_ok()) {
            return false;
        }

        let unedited = Draft { value: self.shown.value.clone(), ..Draft::default() };
        let Ok(again) = encoded(cx, topic, unedited, [NO_SCHEMA, &self.value_schema]).await else { return false };
        again.value.as_deref().and_then(|value| frame(Part::Value, value, &[])).map(|frame| frame.payload) != stored
    }
}

/// Returns the decoded value, and the id of its schema.
async fn decoded(cx: &Context, topic: &Arc<Topic>, Place { partition, offset }: Place) -> Option<(Bytes, String)> {
    let found = read_one(cx, Arc::clone(topic), partition, offset, COPY_BYTES_MAX, Encoding::Decoded).await.ok()?;
    let value = found.value.filter(|value| !value.is_cut)?;
    let id = value.decoded_with()?;
    Some((value.bytes, id.to_string()))
}

/// Returns a number in `len` bytes, if it fits.
fn integer(text: &[u8], len: usize) -> Option<Bytes> {
    let number: i64 = parse_number(str::from_utf8(text).ok()?)?;
    let bytes = Bytes::copy_from_slice(&number.to_be_bytes()[size_of::<i64>() - len..]);
    (Excerpt::new(&bytes, len).number() == Some(number)).then_some(bytes)
}
