//! A stored schema, and the hashes that find it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::OnceLock;

use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Format;
use crate::contract::Contract;

/// The version number that means the latest version.
pub(crate) const LATEST: i32 = -1;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// Everything that an id stands for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Schema {
    pub format: Format,
    pub text: String,
    pub references: Vec<Reference>,
    pub contract: Contract,
    /// Caches a hash of [`crate::ParsedSchema::identity`], without and with normalization.
    pub identities: [OnceLock<[u8; 16]>; 2],
}

impl Schema {
    /// Takes the fields of a schema out of a request or a record.
    pub fn take(fields: &mut serde_json::Map<String, Value>) -> Result<Self, String> {
        let mut take = |name| fields.remove(name).unwrap_or_default();
        let format = match take("schemaType") {
            Value::Null => Format::Avro,
            name if name == "" => Format::Avro,
            name => name.as_str().and_then(Format::named).ok_or("`schemaType` must be AVRO, PROTOBUF or JSON")?,
        };
        let text =
            Option::deserialize(take("schema")).map_err(|_| "`schema` must be a string with the schema's text")?;
        let references = Option::deserialize(take("references"))
            .map_err(|_| "`references` must be a list of objects with `name`, `subject` and `version`")?;
        let contract = Contract::new(take("metadata"), take("ruleSet"));

        let text = text.unwrap_or_default();
        let references = references.unwrap_or_default();
        Ok(Self { format, text, references, contract, ..Self::default() })
    }

    /// The fields that [`Self::take`] reads.
    pub fn fields(&self) -> Value {
        let optional = [
            ("schemaType", json!(Some(self.format).filter(|&format| format != Format::Avro))),
            ("references", json!(Some(&self.references).filter(|references| !references.is_empty()))),
            ("metadata", self.contract.metadata.clone()),
            ("ruleSet", self.contract.rules.clone()),
        ];
        optional.into_iter().filter(|(_, value)| !value.is_null()).chain([("schema", json!(self.text))]).collect()
    }

    /// The GUID that Confluent's registry computes for this schema.
    pub fn guid(&self) -> [u8; 16] {
        let mut hash = Md5::new_with_prefix(&self.text);
        for reference in &self.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        self.contract.hash(&mut hash);
        hash.finalize().into()
    }

    /// A hash of the set of words in the text. It finds other spellings among all schemas without parsing them.
    ///
    /// Spaces, order, escapes, comments and the qualification of names do not change it.
    /// Only a parser confirms a match.
    pub fn vocabulary(&self) -> u64 {
        let mut words = Vec::new();
        let mut rest = self.text.as_bytes();
        let mut quoted = false;
        while let Some(&first) = rest.first() {
            let until = |end: &[u8]| rest.windows(end.len()).position(|at| at == end).map(|at| at + end.len());
            let length = match rest {
                [b'\\', b'u', ..] => 6,
                [b'\\', ..] => 2,
                [b'/', b'/', ..] if !quoted => until(b"\n").unwrap_or(rest.len()),
                [b'/', b'*', ..] if !quoted => until(b"*/").unwrap_or(rest.len()),
                _ => rest.iter().take_while(|byte| byte.is_ascii_alphanumeric()).count().max(1),
            };

            let token;
            (token, rest) = rest.split_at(length.min(rest.len()));
            quoted ^= first == b'"';
            let optional = matches!(token, b"type" | b"namespace" | b"syntax" | b"proto2" | b"0");
            if first.is_ascii_alphanumeric() && !optional {
                words.push(token);
            }
        }

        words.sort_unstable();
        words.dedup();
        let mut hash = DefaultHasher::new();
        words.hash(&mut hash);
        hash.finish()
    }
}
