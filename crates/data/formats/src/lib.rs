//! Schemas in Avro, Protobuf and JSON Schema: parsing, compatibility, decoding and encoding.
//!
//! A [`Schema`] decodes a value to a [`Payload`], which has its JSON text and the types of its columns.
//! The broker's own process must not run this code, because a library can overflow its stack.

mod avro;
mod json;
mod protobuf;
mod tokens;

pub mod decoder;
pub mod remote;
pub mod topic;

use std::any::Any;
use std::sync::atomic::{AtomicU64, Ordering};

use columns::outline::{Outline, Owner};
pub use columns::{Payload, TypedSchema};
use registry::wire::SchemaId;
use registry::{Format, ParsedSchema, Role, Source};
use serde::{Deserialize, Serialize};
pub use tokens::without_comments;

/// What each format implements. [`Schema`] and [`TypedSchema`] describe the functions.
trait Language: Any + Send + Sync {
    fn parsed(&self, normalize: bool) -> Result<ParsedSchema, String>;
    /// `None` if the writer has another format.
    fn incompatibilities(&self, writer: &dyn Any, new: Role) -> Option<Vec<String>>;
    fn decode(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String>;
    fn example(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String>;
    fn encode(&self, json: &str) -> Result<Vec<u8>, String>;
    /// Adds the records and the value's type to an outline.
    fn outline(&self, bytes: &[u8], outline: &mut Outline) -> Result<(), String>;

    /// Like `decode`, for a schema that may not be the writer's. It also rejects what a consumer would skip.
    fn decode_exactly(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String> {
        self.decode(bytes, out)
    }

    fn check_single_type(&self, _json: &str) -> Result<(), String> {
        Ok(())
    }

    /// Identifies the type of a value, if the schema has several.
    fn variant(&self, _bytes: &[u8]) -> u64 {
        0
    }

    fn serialized(&self) -> Result<String, String> {
        Err("only a Protobuf schema has a serialized form".to_owned())
    }
}

/// How the reader of a topic has found a schema.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Origin {
    /// The id in the records.
    pub id: SchemaId,
    /// Whose subjects contain the schema.
    pub owner: Owner,
}

/// A valid schema with its references. Each error is a sentence for the user.
pub struct Schema {
    format: Format,
    language: Box<dyn Language>,
    /// Unique in this process.
    serial: u64,
    text_bytes: usize,
    origin: Option<Origin>,
}

impl Schema {
    /// Fails if a text is invalid, or exceeds a limit.
    pub fn parse(source: &Source) -> Result<Schema, String> {
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        let language: Box<dyn Language> = match source.format {
            Format::Avro => Box::new(avro::Avro::parse(source)?),
            Format::Protobuf => Box::new(protobuf::Protobuf::parse(source)?),
            Format::Json => Box::new(json::JsonSchema::parse(source)?),
        };

        let text_bytes = source.references.iter().fold(source.text.len(), |sum, (_, text)| sum + text.len());
        Ok(Schema {
            format: source.format,
            language,
            text_bytes,
            origin: None,
            serial: SERIAL.fetch_add(1, Ordering::Relaxed),
        })
    }

    /// Gives its rows a schema id. Unless the schema surely is the writer's, values must then match it exactly.
    pub fn with_origin(self, origin: Origin) -> Schema {
        Schema { origin: Some(origin), ..self }
    }

    /// Returns the size of its text and of its references.
    pub fn text_bytes(&self) -> usize {
        self.text_bytes
    }

    /// Returns its format.
    pub fn format(&self) -> Format {
        self.format
    }

    /// Returns what a registry stores and compares.
    pub fn parsed(&self, normalize: bool) -> Result<ParsedSchema, String> {
        self.language.parsed(normalize)
    }

    /// Returns why this schema cannot read the data of `writer`.
    /// Each reason names a field, and a remedy in the `new` schema.
    pub fn incompatibilities(&self, writer: &Schema, new: Role) -> Vec<String> {
        self.language.incompatibilities(&*writer.language, new).unwrap_or_else(|| {
            let old = if new == Role::Reader { writer } else { self };
            let old = old.format.name();
            vec![format!("The old schema has the type {old}. Keep this type, or use another subject")]
        })
    }

    /// Returns the descriptor of a Protobuf schema in base64. It fails for other formats.
    pub fn serialized(&self) -> Result<String, String> {
        self.language.serialized()
    }

    /// Returns the bytes after a schema id as JSON. It fails unless they are exactly one value of the schema.
    pub fn to_json(&self, bytes: &[u8]) -> Result<String, String> {
        Ok(Payload::default().value(|out| self.decode(bytes, out))?.source(0).to_owned())
    }

    /// The reverse of [`Schema::to_json`]. It fails if the JSON does not fit, and names the field.
    pub fn encode(&self, json: &str) -> Result<Vec<u8>, String> {
        self.language.encode(json)
    }

    /// Fails if [`Schema::encode`] would have to choose between several Protobuf messages.
    /// The error says how to name one.
    pub fn check_single_type(&self, json: &str) -> Result<(), String> {
        self.language.check_single_type(json)
    }

    /// Like [`Schema::encode`], but a string needs no quotation marks.
    pub fn encode_text(&self, text: &str) -> Result<Vec<u8>, String> {
        match self.encode(text) {
            Err(why) if !text.trim_start().starts_with(['{', '[', '"']) => {
                self.encode(&serde_json::Value::from(text).to_string()).or(Err(why))
            }
            encoded => encoded,
        }
    }
}

impl TypedSchema for Schema {
    fn decode(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String> {
        match self.origin {
            // Each registry counts its own numbers. A GUID is a hash of its schema.
            Some(Origin { id: SchemaId::Number(_), owner }) if owner != Owner::Topic => {
                self.language.decode_exactly(bytes, out)
            }
            _ => self.language.decode(bytes, out),
        }
    }

    fn outline(&self, bytes: &[u8]) -> Result<Option<Outline>, String> {
        let Some(Origin { id, owner }) = self.origin else { return Ok(None) };
        let mut outline = Outline { owner, ..Outline::default() };
        outline.label.id = id.to_string();
        self.language.outline(bytes, &mut outline)?;
        Ok(Some(outline))
    }

    fn example(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String> {
        out.example(|out| self.language.example(bytes, out))
    }

    fn shape(&self, bytes: &[u8]) -> [u64; 2] {
        [self.serial, self.language.variant(bytes)]
    }
}
