//! Parses the keys and values of records.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use crate::connect::{Schema, Schemas};
use crate::debezium::{self, Effect, NULL_PAYLOAD};
use crate::json::{Document, Kind, Token};
use crate::names::SCHEMA_ID;
use crate::outline::{Label, Outline, Owner};
use crate::payload::Payload;
use crate::profile::{Change, Profile};

/// A reader forgets the shapes when it has this many.
const SHAPES_MAX: usize = 10_000;

/// A schema from a registry. `bytes` is a key or value after its schema id.
/// An error is a sentence without the value's content.
pub trait TypedSchema {
    /// Writes the value.
    fn decode(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String>;
    /// Writes a value with each field of this value's type, so that a field has its column even while it is only null.
    fn example(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String>;
    /// Identifies the schema in this process, and the value's type in the schema. Equal shapes have equal examples.
    fn shape(&self, bytes: &[u8]) -> [u64; 2];
    /// Describes the schema and the type of the value. `None` if the schema has no id.
    fn outline(&self, bytes: &[u8]) -> Result<Option<Outline>, String>;
}

/// The value of a record.
pub struct ParsedValue<'a> {
    /// Its fields.
    pub document: Document<'a>,
    /// Whether the value had an envelope or a schema id, so that the document has its own text.
    pub is_unwrapped: bool,
    /// Whether the value was UTF-16 or UTF-32. The document then has its own text too.
    pub is_converted: bool,
    /// What it does to an upsert table.
    pub effect: Effect,
    /// Its schema and its type, if it has a schema id.
    pub label: Option<Arc<Label>>,
}

impl<'a> ParsedValue<'a> {
    /// Whether Debezium has flattened a delete event to this value: a null with a schema, or a row with `__deleted`.
    pub fn is_flat_delete(&self) -> bool {
        (self.is_unwrapped && self.document.source(0) == NULL_PAYLOAD) || debezium::is_marked_deleted(&self.document)
    }

    fn new(
        document: Document<'a>,
        is_unwrapped: bool,
        profile: &Profile,
        after: &'a mut Vec<Token>,
    ) -> Result<ParsedValue<'a>, &'static str> {
        let (document, effect) =
            if profile.stores_after { debezium::open(document, after)? } else { (document, Effect::Put) };
        Ok(ParsedValue { document, is_unwrapped, is_converted: false, effect, label: None })
    }
}

/// Returns the part of an example that has the fields of the profile.
fn fields_of<'a>(example: Document<'a>, profile: &Profile, after: &'a mut Vec<Token>) -> Option<Document<'a>> {
    if profile.stores_after { debezium::after(example, after) } else { Some(example) }
}

/// Returns the `_key` for a key with an envelope. `None` for other keys, and for a null payload.
pub fn unwrapped_key(key: &[u8]) -> Option<String> {
    match Reader::default().unwrap_key(key, &Profile::default())? {
        KeyPayload::Text(text) => Some(text),
        KeyPayload::Null => None,
    }
}

/// The payload of a key with an envelope.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyPayload {
    Null,
    /// The content of a string, or else JSON.
    Text(String),
}

/// What a reader remembers about a type of a schema.
#[derive(Clone)]
struct Shape {
    label: Option<Arc<Label>>,
    is_foreign: bool,
}

impl Shape {
    /// Adds the value's schema and its example to the profile.
    fn learn(
        schema: &dyn TypedSchema,
        bytes: &[u8],
        profile: &mut Profile,
        changed: &mut dyn FnMut(&str, Change),
    ) -> Result<Shape, String> {
        let outline = schema.outline(bytes)?;
        profile.writers.is_database = profile.stores_after;
        let is_new = outline.as_ref().is_some_and(|outline| profile.writers.add(outline));
        if is_new {
            changed(SCHEMA_ID, Change::Grown);
        }

        let mut example = Payload::default();
        let mut after = Vec::new();
        // Without an example, the values still add their columns.
        if (is_new || outline.is_none() || profile.writers.is_full())
            && let Ok(example) = example.row(|out| schema.example(bytes, out))
            && let Some(example) = fields_of(example, profile, &mut after)
        {
            profile.observe_example(&example, changed);
        }

        let is_foreign = outline.as_ref().is_some_and(|outline| outline.owner != Owner::Topic);
        Ok(Shape { label: outline.map(|outline| Arc::new(outline.label)), is_foreign })
    }
}

/// Buffers and cached schemas. Use a reader with a single profile.
#[derive(Clone, Default)]
pub struct Reader {
    /// The last value in another encoding, as UTF-8.
    converted: Vec<u8>,
    tokens: Vec<Token>,
    /// For the event inside a CloudEvent.
    event_tokens: Vec<Token>,
    payload: Payload,
    after: Vec<Token>,
    /// The shapes whose examples the profile has.
    shapes: BTreeMap<[u64; 2], Shape>,
    completed: Payload,
    value_schemas: Schemas,
    key_schemas: Schemas,
}

impl Reader {
    /// Parses a value, and adds it to the profile as [`Profile::observe`] does.
    /// Like the JSON converter of Kafka Connect, it accepts a byte order mark, UTF-16 and UTF-32.
    ///
    /// # Errors
    /// Those of [`Document::parse`].
    pub fn value<'a>(
        &'a mut self,
        bytes: &'a [u8],
        profile: &mut Profile,
        changed: &mut dyn FnMut(&str, Change),
    ) -> Result<ParsedValue<'a>, &'static str> {
        let Reader { converted, tokens, event_tokens, payload, value_schemas, after, .. } = self;
        let (bytes, is_converted) = match config::as_utf8(bytes) {
            Cow::Borrowed(text) => (text, false),
            Cow::Owned(text) => {
                *converted = text;
                (converted.as_slice(), true)
            }
        };

        let mut document = Document::parse(bytes, tokens)?;
        if profile.stores_after
            && let Some(data) = debezium::cloud_event_data(&document)
        {
            document = Document::parse(&bytes[data], event_tokens)?;
        }

        let envelope = if profile.keeps_envelopes { None } else { value_schemas.open(&document) };
        if let Some(envelope) = &envelope {
            let schema = envelope.schema.as_deref();
            let index = envelope.payload;
            if envelope.is_new
                && let Some(schema) = schema
            {
                let example = payload.unwrapped(schema.is_struct(), |out| out.write_example(schema))?;
                if let Some(fields) = fields_of(example, profile, after) {
                    profile.observe(&fields, changed);
                }
            }
            let is_object = schema.is_none_or(Schema::is_struct) && document.token(index).kind == Kind::Object;
            document = payload.unwrapped(is_object, |out| out.write(schema, &document, index))?;
        }

        let mut parsed = ParsedValue::new(document, envelope.is_some(), profile, after)?;
        if envelope.is_some_and(|envelope| envelope.schema.is_none()) && document.source(0) == NULL_PAYLOAD {
            parsed.effect = Effect::Delete;
        }
        profile.observe(&parsed.document, changed);
        Ok(ParsedValue { is_converted, ..parsed })
    }

    /// Like [`Reader::value`], for the bytes after a schema id.
    /// If they do not match the schema, it fails and the profile stays.
    pub fn typed_value(
        &mut self,
        schema: &dyn TypedSchema,
        bytes: &[u8],
        profile: &mut Profile,
        changed: &mut dyn FnMut(&str, Change),
    ) -> Result<ParsedValue<'_>, String> {
        let document = self.payload.row(|out| schema.decode(bytes, out))?;

        if self.shapes.len() >= SHAPES_MAX {
            self.shapes.clear();
        }
        let mut fields = Vec::new();
        let changed = &mut |field: &str, change: Change| {
            fields.push(field.to_owned());
            changed(field, change);
        };
        let shape = match self.shapes.entry(schema.shape(bytes)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Shape::learn(schema, bytes, profile, changed)?),
        };

        let completion = shape.label.as_ref().and_then(|label| profile.writers.resolution().completion(label, false));
        let is_completed = completion.is_some();
        let completed = match completion {
            Some(completion) => completion.apply(&document, &mut self.completed),
            None => Ok(document),
        };
        let parsed = completed.and_then(|document| ParsedValue::new(document, true, profile, &mut self.after));
        if let Ok(parsed) = &parsed {
            profile.observe(&parsed.document, changed);
        }

        if !fields.is_empty() && (shape.is_foreign || (is_completed && profile.writers.foreign_ids().next().is_some()))
        {
            profile.writers.foreign_fields.extend(fields);
        }
        Ok(ParsedValue { label: shape.label.clone(), ..parsed? })
    }

    /// Returns the `_key` for the bytes after a schema id: the content of a string, or else JSON.
    /// It fails as the schema does.
    pub fn typed_key(&mut self, schema: &dyn TypedSchema, bytes: &[u8]) -> Result<String, String> {
        Ok(self.payload.value(|out| schema.decode(bytes, out))?.text(0).into_owned())
    }

    /// Returns `None` for a key without an envelope.
    pub(crate) fn unwrap_key(&mut self, key: &[u8], profile: &Profile) -> Option<KeyPayload> {
        if profile.keeps_envelopes || !key.starts_with(b"{") {
            return None;
        }

        let document = Document::parse(key, &mut self.tokens).ok()?;
        let envelope = self.key_schemas.open(&document)?;
        let write = |out: &mut Payload| out.write(envelope.schema.as_deref(), &document, envelope.payload);
        let document = self.payload.unwrapped(false, write).ok()?;
        let payload = document.members(0).find(|index| document.token(*index).kind != Kind::Null);
        Some(payload.map_or(KeyPayload::Null, |index| KeyPayload::Text(document.text(index).into_owned())))
    }
}
