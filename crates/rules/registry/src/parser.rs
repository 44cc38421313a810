//! The questions that the registry asks about the contents of schemas.

use serde::{Deserialize, Serialize};

/// The language of a schema. Its JSON form is the API's `schemaType`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    /// Apache Avro.
    #[default]
    Avro,
    /// Protocol Buffers.
    Protobuf,
    /// JSON Schema.
    Json,
}

impl Format {
    /// The API's `schemaType`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }

    /// The format with this `schemaType`.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Avro, Self::Protobuf, Self::Json].into_iter().find(|format| format.name() == name)
    }
}

/// A schema with everything that a parser needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Source {
    /// The language of all texts.
    pub format: Format,
    /// The schema. For Protobuf, each text is `.proto` text or a descriptor in base64.
    pub text: String,
    /// The name and text of each direct and indirect reference. Each name occurs once, after its dependencies.
    pub references: Vec<(String, String)>,
}

/// A readable schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParsedSchema {
    /// The text to store. Parsing it gives the same identity again.
    pub text: String,
    /// Equal for two spellings of one schema, and different for all other schemas.
    pub identity: String,
    /// The rules that it breaks, although readers can use it.
    pub flaws: Vec<Flaw>,
}

/// A reason to reject a new version. Another registry can have stored such a schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flaw {
    /// Names the place and the remedy. It is equal in each version that has this flaw.
    pub reason: String,
    /// Whether Java's serializers send such schemas. Only `validateNewSchemas=true` rejects them.
    pub is_common: bool,
}

/// A side in the comparison of two schemas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The schema that reads. In a backward check, this is the new schema.
    Reader,
    /// The schema that wrote the data. In a forward check, this is the new schema.
    Writer,
}

/// Why a [`Parser`] has no answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ParserError {
    /// The schema is wrong, or exceeds a limit.
    #[error("{0}")]
    Invalid(String),
    /// The parser cannot run now. The same question can succeed later.
    #[error("{0}")]
    Unavailable(String),
}

impl std::fmt::Debug for dyn Parser {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Parser")
    }
}

/// Parses and compares schemas. Implement it with [`macro@crate::async_trait`].
#[async_trait::async_trait]
pub trait Parser: Send + Sync {
    /// Checks a schema. With `normalize`, the text also loses each order that has no meaning.
    async fn parse(&self, source: &Source, normalize: bool) -> Result<ParsedSchema, ParserError>;

    /// The reasons why `reader` cannot read the data of `writer`. Each names a field, and a remedy in the `new` schema.
    async fn incompatibilities(&self, reader: &Source, writer: &Source, new: Role) -> Result<Vec<String>, ParserError>;

    /// The `FileDescriptorProto` of a Protobuf schema, in base64.
    async fn serialized(&self, source: &Source) -> Result<String, ParserError>;
}
