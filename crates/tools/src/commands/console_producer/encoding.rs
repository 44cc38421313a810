//! Encodes JSON with a schema, which is the topic's own unless `--key-schema` or `--value-schema` names one.

use std::path::Path;

use bytes::Bytes;
use config::file::{self, Encoding};
use formats::Schema;
use formats::decoder::{Frame, Part, is_misplaced};
use formats::remote::{Client, Error};
use protocol::records::Header;
use registry::wire::SchemaId;
use registry::{Format, Source};
use serde_json::Value;

const AVRO_PRIMITIVES: [&str; 7] = ["boolean", "int", "long", "float", "double", "bytes", "string"];
const JSON_KEYWORDS: [&str; 3] = ["$schema", "$id", "properties"];

/// The schema that a flag selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchemaChoice {
    /// The input stays unchanged.
    None,
    /// The schema that the topic's consumers expect, if any.
    OfTopic,
    /// The latest version of the topic's subject.
    Latest,
    /// A registered schema.
    Id(i32),
    /// A schema to register.
    Text(Source),
}

impl SchemaChoice {
    /// Parses a flag of the producer, whose `--encoding` describes the records.
    pub(super) fn of_flag(word: &str) -> Result<SchemaChoice, String> {
        SchemaChoice::parse(word, Encoding::default()).map_err(|error| {
            format!(
                "{error}. Give a file, the text of a schema, an id, `latest` or `none`. For a file in another \
                 encoding, use `yeoul schemas register --encoding`"
            )
        })
    }

    /// Fails if the word names a file that cannot be read.
    pub fn parse(word: &str, encoding: Encoding) -> Result<SchemaChoice, String> {
        let text = match (word, word.parse()) {
            ("none", _) => return Ok(SchemaChoice::None),
            ("latest", _) => return Ok(SchemaChoice::Latest),
            (_, Ok(id)) => return Ok(SchemaChoice::Id(id)),
            _ if AVRO_PRIMITIVES.contains(&word) => format!("\"{word}\""),
            _ if word.contains(['{', '"']) => word.to_owned(),
            _ => file::read(Path::new(word), encoding).map_err(|error| error.to_string())?,
        };

        let format = if word.ends_with(".avsc") { Format::Avro } else { format_of(&formats::without_comments(&text)) };
        Ok(SchemaChoice::Text(Source { format, text, references: Vec::new() }))
    }
}

/// A text that is valid in both Avro and JSON Schema, such as `{"type": "string"}`, is Avro.
fn format_of(text: &str) -> Format {
    let Ok(Value::Object(object)) = serde_json::from_str(text) else {
        return if text.trim_start().starts_with(['{', '[', '"']) { Format::Avro } else { Format::Protobuf };
    };
    match object.get("type").and_then(Value::as_str) {
        Some("record") => Format::Avro,
        None | Some("object" | "number" | "integer") => Format::Json,
        _ if JSON_KEYWORDS.iter().any(|keyword| object.contains_key(*keyword)) => Format::Json,
        _ => Format::Avro,
    }
}

/// A registered schema for keys or values.
pub struct Encoder {
    id: SchemaId,
    part: Part,
    schema: Schema,
    /// Whether no flag has named the schema.
    is_inferred: bool,
    write_rule: Option<String>,
}

impl Encoder {
    /// Looks up or registers the schema. Returns `None` unless a flag names one.
    pub async fn new(
        choice: &SchemaChoice,
        client: &Client,
        topic: &str,
        part: Part,
    ) -> Result<Option<Encoder>, String> {
        let id = match choice {
            SchemaChoice::None | SchemaChoice::OfTopic => return Ok(None),
            SchemaChoice::Id(id) => Ok(*id),
            SchemaChoice::Latest => client.latest(&part.subject(topic)).await,
            SchemaChoice::Text(source) => client.register(&part.subject(topic), source).await,
        };
        let explain = |error| match error {
            Error::Unknown(why) if !matches!(choice, SchemaChoice::Text(_)) => {
                format!("{why}. To register a schema, use --{part}-schema FILE")
            }
            error => error.to_string(),
        };
        let id = SchemaId::Number(id.map_err(explain)?);

        // Readers use the registry's text, in which the messages of Protobuf can have another order.
        let registered = client.schema(id, &part.subject(topic)).await.map_err(explain)?;
        let schema = Schema::parse(&registered.source)?;
        Ok(Some(Encoder { id, part, schema, is_inferred: false, write_rule: registered.write_rule }))
    }

    /// Looks up a schema that the topic suggests.
    pub async fn inferred(id: SchemaId, client: &Client, topic: &str, part: Part) -> Result<Encoder, String> {
        let registered = client.schema(id, &part.subject(topic)).await.map_err(|error| error.to_string())?;
        if is_misplaced(client, topic, part, &registered.subjects).await {
            return Err(format!("the newest records have schema {id}, which belongs to another topic"));
        }
        let schema = Schema::parse(&registered.source)?;
        Ok(Encoder { id, part, schema, is_inferred: true, write_rule: registered.write_rule })
    }

    /// Fails if the schema has a rule for writes, because [`Encoder::encode`] executes none.
    pub fn check_no_rule(&self) -> Result<(), String> {
        let Encoder { id, part, write_rule: Some(rule), .. } = self else { return Ok(()) };
        Err(format!(
            "Schema {id} of the {part}s has the rule `{rule}`, which can encrypt or reject data, and Yeoul executes no \
             rules. Use a serializer that does. To write the data without the rules, add --ignore-schema-rules."
        ))
    }

    /// Returns the id and the encoded JSON. A key that is a string needs no quotation marks.
    /// `number` is the line number.
    pub fn encode(&self, text: &[u8], number: u64) -> Result<Bytes, String> {
        let Encoder { id, part, schema, is_inferred, .. } = self;
        let invalid = |why: String| {
            let advice =
                if *is_inferred { format!(". To write it unchanged, add --{part}-schema none") } else { String::new() };
            format!("Invalid {part} on line number {number} for schema {id}: {why}{advice}")
        };

        let text = str::from_utf8(text).map_err(|error| invalid(error.to_string()))?;
        if *is_inferred {
            schema.check_single_type(text).map_err(invalid)?;
        }
        let encoded = if *part == Part::Key || *is_inferred { schema.encode_text(text) } else { schema.encode(text) };
        Ok([id.prefix(), encoded.map_err(invalid)?].concat().into())
    }
}

/// Returns the schema id and the payload of a key or a value that seems to have them.
pub fn frame<'a>(part: Part, bytes: &'a [u8], headers: &[Header]) -> Option<Frame<'a>> {
    Frame::of(part, bytes, headers.iter().map(|it| (&*it.key, it.value.as_deref())))
}
