//! Protobuf schemas, as `.proto` text or as a descriptor in base64.
//!
//! A value starts with the indexes of its message in the file: a count, and an index for each level, as zigzag varints.

mod compatibility;
mod compile;
mod decode;
mod encode;
mod limits;
mod names;
mod outline;
mod print;

use std::any::Any;

use columns::Payload;
use columns::json::Document;
use columns::outline::Outline;
use data_encoding::BASE64;
use prost_reflect::prost::encoding::decode_varint;
use prost_reflect::{DynamicMessage, FieldDescriptor, FileDescriptor, MapKey, MessageDescriptor, Value};
use registry::{LEVELS_MAX, ParsedSchema, Role, Source};

use crate::Language;

/// The most messages that a value with ambiguous indexes is decoded as.
const TRIALS_MAX: usize = 8;

pub struct Protobuf {
    file: FileDescriptor,
    /// As the user wrote it, or printed from a descriptor.
    text: String,
    /// Whether `file` lacks the custom options of `text`, because one has no definition.
    lacks_options: bool,
}

impl Protobuf {
    pub fn parse(source: &Source) -> Result<Protobuf, String> {
        let compile = |text: &str, drops_options| compile::compile(text, &source.references, drops_options);
        // A descriptor takes the way through its text, so that the stored text surely loads, and has the same identity.
        let text = match compile::descriptor_bytes(&source.text) {
            Some(_) => print::file(&compile(&source.text, false).or_else(|_| compile(&source.text, true))?, false),
            None => source.text.clone(),
        };
        match compile(&text, false) {
            Ok(file) => Ok(Protobuf { file, text, lacks_options: false }),
            Err(_) => Ok(Protobuf { file: compile(&text, true)?, text, lacks_options: true }),
        }
    }

    /// Returns the type of a value, and its bytes after the indexes.
    fn split<'a>(&self, bytes: &'a [u8]) -> Result<(MessageDescriptor, &'a [u8]), String> {
        if let Some((candidates, body)) = self.indexed(bytes) {
            return Ok((choose(&candidates, body)?, body));
        }

        // KafkaJS writes no indexes. Its first byte is a tag, which as a count means at least four levels.
        let first = if bytes.first() >= Some(&8) { self.file.messages().next() } else { None };
        Ok((first.ok_or("the message indexes of the value name no message of its schema")?, bytes))
    }

    /// Returns all messages that the indexes can mean.
    fn indexed<'a>(&self, mut bytes: &'a [u8]) -> Option<(Vec<MessageDescriptor>, &'a [u8])> {
        let mut next = || usize::try_from(decode_varint(&mut bytes).ok().filter(|it| it % 2 == 0)? / 2).ok();
        let count = next().filter(|count| *count <= LEVELS_MAX)?;
        let mut candidates = vec![self.file.messages().nth(if count == 0 { 0 } else { next()? })?];
        for _ in 1..count {
            let index = next()?;
            candidates = candidates.iter().flat_map(|parent| children_at(parent, index)).collect();
        }
        (!candidates.is_empty()).then_some((candidates, bytes))
    }
}

/// Some clients count the entry types of maps, and the stored text need not have the maps where the writer has them.
/// So an index can include any number of the parent's maps.
fn children_at(parent: &MessageDescriptor, index: usize) -> impl Iterator<Item = MessageDescriptor> {
    let maps = parent.child_messages().filter(MessageDescriptor::is_map_entry).count();
    let declared = parent.child_messages().filter(|child| !child.is_map_entry());
    declared.take(index.saturating_add(1)).skip(index.saturating_sub(maps))
}

/// Excludes the messages that cannot have written the bytes. Fails unless the others have equal fields.
fn choose(candidates: &[MessageDescriptor], body: &[u8]) -> Result<MessageDescriptor, String> {
    let fits = |kind: &MessageDescriptor| {
        DynamicMessage::decode(kind.clone(), body).is_ok_and(|message| message.unknown_fields().next().is_none())
    };
    let needs_trials = (2..=TRIALS_MAX).contains(&candidates.len());
    let mut fitting = candidates.iter().filter(|kind| !needs_trials || fits(kind));
    match fitting.next() {
        Some(first) if fitting.all(|it| it.descriptor_proto().field == first.descriptor_proto().field) => {
            Ok(first.clone())
        }
        _ => Err(format!(
            "the value can be `{}`, because clients number the nested messages beside a map differently. \
             Write records as top-level messages",
            Vec::from_iter(candidates.iter().take(TRIALS_MAX).map(MessageDescriptor::full_name)).join("` or `")
        )),
    }
}

impl Language for Protobuf {
    fn parsed(&self, normalize: bool) -> Result<ParsedSchema, String> {
        let identity = if self.lacks_options { self.text.clone() } else { print::identity(&self.file, normalize) };
        let text = if normalize && !self.lacks_options { print::file(&self.file, true) } else { self.text.clone() };
        Ok(ParsedSchema { text, identity, flaws: Vec::new() })
    }

    fn incompatibilities(&self, writer: &dyn Any, new: Role) -> Option<Vec<String>> {
        Some(compatibility::compare(&self.file, &writer.downcast_ref::<Self>()?.file, new))
    }

    fn decode(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String> {
        let (kind, body) = self.split(bytes)?;
        let message = DynamicMessage::decode(kind, body).map_err(|error| error.to_string())?;
        if body.len() == bytes.len() && message.unknown_fields().next().is_some() {
            return Err("the value has no message indexes, and is not the first message of its schema".to_owned());
        }
        Ok(decode::message(&message, out)?)
    }

    fn decode_exactly(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String> {
        let (kind, body) = self.split(bytes)?;
        let message = DynamicMessage::decode(kind, body).map_err(|error| error.to_string())?;
        if decode::has_unknown_fields(&message) {
            return Err(
                "the value has a field that the schema lacks, and the topic's subject lacks the schema".to_owned()
            );
        }
        Ok(decode::message(&message, out)?)
    }

    fn outline(&self, bytes: &[u8], outline: &mut Outline) -> Result<(), String> {
        outline::describe(&self.file, &self.split(bytes)?.0, outline);
        Ok(())
    }

    fn example(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String> {
        Ok(decode::example(self.split(bytes)?.0, &mut Vec::new(), out)?)
    }

    /// Uses the top-level message of the member `_schema_name`, or else the first that has all names of the object.
    fn encode(&self, json: &str) -> Result<Vec<u8>, String> {
        encode::first_fitting(&self.file, &Document::parse_value(json.as_bytes(), &mut Vec::new())?)
    }

    fn check_single_type(&self, json: &str) -> Result<(), String> {
        encode::check_single_type(&self.file, &Document::parse_value(json.as_bytes(), &mut Vec::new())?)
    }

    fn variant(&self, bytes: &[u8]) -> u64 {
        let mix = |hash: u64, step: &i32| hash.wrapping_mul(1_000_003).wrapping_add(*step as u64);
        self.split(bytes).map_or(0, |(message, _)| message.path().iter().fold(0, mix))
    }

    fn serialized(&self) -> Result<String, String> {
        Ok(BASE64.encode(&names::edited(&self.file.encode_to_vec(), names::remove_suffix)?))
    }
}

/// A built-in message that stands for a single value.
#[derive(Clone, Copy)]
enum Known {
    Timestamp,
    Date,
    TimeOfDay,
    Decimal,
    Wrapper,
    /// A string in Protobuf's JSON mapping.
    Text,
    /// Any JSON.
    Json,
}

impl Known {
    /// The file decides, because a schema can give the name of a built-in message to other fields.
    fn of(message: &MessageDescriptor) -> Option<Known> {
        Some(match message.parent_file_descriptor_proto().name() {
            "google/protobuf/timestamp.proto" => Known::Timestamp,
            "google/type/date.proto" => Known::Date,
            "google/type/timeofday.proto" => Known::TimeOfDay,
            "confluent/type/decimal.proto" => Known::Decimal,
            "google/protobuf/wrappers.proto" => Known::Wrapper,
            "google/protobuf/duration.proto" | "google/protobuf/field_mask.proto" => Known::Text,
            "google/protobuf/struct.proto" => Known::Json,
            _ => return None,
        })
    }
}

/// Returns the scale that the option `confluent.field_meta` gives to a decimal.
fn declared_scale(field: &FieldDescriptor) -> Option<u8> {
    field.field_descriptor_proto().options.as_ref()?;
    let options = field.options();
    let (_, meta) = options.extensions().find(|(option, _)| option.full_name() == "confluent.field_meta")?;
    let parameters = meta.as_message()?.get_field_by_name("params")?;
    parameters.as_map()?.get(&MapKey::String("scale".to_owned()))?.as_str()?.parse().ok()
}

/// Returns the fields in the order of the text.
fn declared_fields(message: &MessageDescriptor) -> impl Iterator<Item = FieldDescriptor> {
    message.descriptor_proto().field.iter().filter_map(|field| message.get_field(field.number() as u32))
}

/// Returns the key and the value of a map's entries, or `None` for another field.
fn entry_fields(field: &FieldDescriptor) -> Option<[FieldDescriptor; 2]> {
    if !field.is_map() {
        return None;
    }
    let entry = field.kind();
    Some([entry.as_message()?.get_field(1)?, entry.as_message()?.get_field(2)?])
}

/// Returns the entries of a map in the order of their keys, so that equal maps have equal text.
fn sorted_entries(map: &Value) -> std::collections::BTreeMap<&MapKey, &Value> {
    map.as_map().into_iter().flatten().collect()
}
