//! Avro's container files, with limits for those that other programs have written.

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::types::Value;
use apache_avro::{AvroResult, Codec, DeflateSettings, Reader, Schema, Writer};
use miniz_oxide::deflate::CompressionLevel;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

const MAGIC: &[u8] = b"Obj\x01";
/// Each block starts a new compressor.
const BLOCK_BYTES: usize = 1 << 20;
/// The limit for a decompressed block, and for a decoded record.
const ALLOCATION_BYTES_MAX: usize = 64 << 20;
/// The limits for the [`weight`] of all records: in total, and for each byte of the file.
const WEIGHT_MAX: usize = 128 << 20;
const EXPANSION_MAX: usize = 1024;

/// Returns a file with these records. They must fit the schema.
pub fn write(schema: &Json, metadata: &[(&str, String)], records: impl Iterator<Item = impl Serialize>) -> Vec<u8> {
    let encode = || -> AvroResult<Vec<u8>> {
        let schema = Schema::parse_str(&schema.to_string())?;
        let codec = Codec::Deflate(DeflateSettings::new(CompressionLevel::BestSpeed));
        let mut writer =
            Writer::builder().schema(&schema).writer(Vec::new()).codec(codec).block_size(BLOCK_BYTES).build()?;

        for (key, value) in metadata {
            writer.add_user_metadata((*key).to_owned(), value)?;
        }
        writer.extend_ser(records)?;
        writer.into_inner()
    };
    encode().expect("the records fit their schema, and writing to memory cannot fail")
}

/// Returns an entry of a file's header that contains JSON.
pub fn header<T: DeserializeOwned>(file: &[u8], key: &str) -> Option<T> {
    apache_avro::util::max_allocation_bytes(ALLOCATION_BYTES_MAX);
    let schema = Schema::map(Schema::Bytes).build();
    let reader = GenericDatumReader::builder(&schema).build().ok()?;
    let Value::Map(entries) = reader.read_value(&mut file.strip_prefix(MAGIC)?).ok()? else { return None };
    let Value::Bytes(text) = entries.get(key)? else { return None };
    serde_json::from_slice(text).ok()
}

/// Returns the records of a file, without the fields that `T` lacks. `None` if it is damaged or exceeds a limit.
pub fn read<T: DeserializeOwned>(file: &[u8]) -> Option<Vec<T>> {
    if has_nested_default(&header(file, "avro.schema")?) {
        return None;
    }

    let mut weight_left = file.len().saturating_mul(EXPANSION_MAX).min(WEIGHT_MAX);
    let mut records = Vec::new();
    // The library's direct deserializer has no limit for arrays of empty values.
    for value in Reader::new(file).ok()? {
        let value = value.ok()?;
        weight_left = weight_left.checked_sub(weight(&value))?;
        records.push(apache_avro::from_value(&value).ok()?);
    }
    Some(records)
}

/// The library expands the defaults of records when it parses a schema. Each level can double their size.
fn has_nested_default(schema: &Json) -> bool {
    match schema {
        Json::Array(items) => items.iter().any(has_nested_default),
        Json::Object(members) => {
            members.get("default").is_some_and(|it| it.is_object() || it.is_array())
                || members.values().any(has_nested_default)
        }
        _ => false,
    }
}

/// Counts the values and their bytes.
fn weight(value: &Value) -> usize {
    let named = |name: &String, value: &Value| name.len() + weight(value);
    let content: usize = match value {
        Value::Bytes(bytes) | Value::Fixed(_, bytes) => bytes.len(),
        Value::String(text) | Value::Enum(_, text) => text.len(),
        Value::Union(_, inner) => weight(inner),
        Value::Array(items) => items.iter().map(weight).sum(),
        Value::Map(entries) => entries.iter().map(|(key, value)| named(key, value)).sum(),
        Value::Record(fields) => fields.iter().map(|(name, value)| named(name, value)).sum(),
        _ => 0,
    };
    1 + content
}
