//! Encodes the decoder's JSON. It also accepts the names and the quoted numbers of Protobuf's JSON mapping.

use chrono::{Datelike, NaiveDate, NaiveTime, TimeDelta, Timelike};
use columns::json::{Document, Kind as Json};
use columns::{DAY_NS, Number, SCHEMA_NAME};
use data_encoding::BASE64URL_NOPAD;
use prost_reflect::prost::Message;
use prost_reflect::prost::encoding::encode_varint;
use prost_reflect::{DynamicMessage, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, Value};

use super::names::declared;
use super::print::{map_type, type_name};
use super::{Known, declared_scale, entry_fields};

/// Returns the indexes and the bytes of a top-level message.
pub fn first_fitting(file: &FileDescriptor, json: &Document) -> Result<Vec<u8>, String> {
    let (kind, index) = closest(file, json)?.into_iter().next().ok_or("the schema has no message")?;
    // The indexes are zigzag varints after their count. A single zero stands for the first message.
    let mut bytes = if index > 0 { vec![2] } else { Vec::new() };
    encode_varint(2 * index, &mut bytes);
    Ok([bytes, message(&kind, json, 0)?.encode_to_vec()].concat())
}

/// Fails if several top-level messages have all names of the object.
pub fn check_single_type(file: &FileDescriptor, json: &Document) -> Result<(), String> {
    let kinds = closest(file, json)?;
    let fitting = kinds.iter().filter(|(kind, _)| unknown_names(kind, json) == 0);
    let choices = Vec::from_iter(fitting.map(|(kind, _)| format!(r#"`"{SCHEMA_NAME}": "{}"`"#, kind.full_name())));
    if choices.len() > 1 {
        return Err(format!("several messages have these fields. Add {}", choices.join(" or ")));
    }
    Ok(())
}

/// Returns the top-level messages that the object can mean, with their indexes. A wrong value must not select another
/// one, so only names count.
fn closest(file: &FileDescriptor, json: &Document) -> Result<Vec<(MessageDescriptor, u64)>, String> {
    if json.token(0).kind != Json::Object {
        return Err("a Protobuf message must be a JSON object".to_owned());
    }
    let mut kinds = file.messages().zip(0_u64..);
    if let Some(name) = type_member(file, json).map(|at| json.text(at)) {
        let chosen = kinds.find(|(kind, _)| name == kind.full_name());
        return chosen.map(|it| vec![it]).ok_or_else(|| format!("no top-level message has the full name `{name}`"));
    }

    let fewest = file.messages().map(|kind| unknown_names(&kind, json)).min();
    Ok(kinds.filter(|(kind, _)| Some(unknown_names(kind, json)) == fewest).collect())
}

/// Returns the index of the value that names the message, unless that member is a field.
fn type_member(file: &FileDescriptor, json: &Document) -> Option<usize> {
    let at = json.member(0, SCHEMA_NAME)?;
    let is_field = file.messages().any(|kind| named(&kind, SCHEMA_NAME).is_some());
    if is_field { None } else { Some(at) }
}

fn unknown_names(kind: &MessageDescriptor, json: &Document) -> usize {
    json.members(0).filter(|at| named(kind, &json.text(at - 1)).is_none()).count()
}

fn named(kind: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    let suffixed = || kind.fields().find(|field| declared(field.name()) == name);
    kind.get_field_by_name(name).or_else(suffixed).or_else(|| kind.get_field_by_json_name(name))
}

fn message(kind: &MessageDescriptor, json: &Document, object: usize) -> Result<DynamicMessage, String> {
    let mut message = DynamicMessage::new(kind.clone());
    for at in json.members(object) {
        let name = json.text(at - 1);
        if name == SCHEMA_NAME && type_member(&kind.parent_file(), json) == Some(at) {
            continue;
        }
        let field =
            named(kind, &name).ok_or_else(|| format!("the message {} has no field `{name}`", kind.full_name()))?;
        if json.token(at).kind == Json::Null {
            continue;
        }

        if let Some(other) = field.containing_oneof().and_then(|it| it.fields().find(|it| message.has_field(it))) {
            return Err(format!("the fields `{}` and `{name}` share a oneof. Set only one", other.name()));
        }
        message.try_set_field(&field, whole(&field, json, at)?).map_err(|_| mismatch(&field))?;
    }

    match kind.fields().find(|field| field.is_required() && !message.has_field(field)) {
        Some(field) => Err(format!("the required field `{}` is missing", field.full_name())),
        None => Ok(message),
    }
}

fn mismatch(field: &FieldDescriptor) -> String {
    let name = map_type(field).unwrap_or_else(|| type_name(field.field_descriptor_proto()));
    let needed = if field.is_list() { "an array" } else { "a value" };
    format!("the field `{}` needs {needed} of the type {}", field.full_name(), name.trim_start_matches('.'))
}

fn whole(field: &FieldDescriptor, json: &Document, at: usize) -> Result<Value, String> {
    match (entry_fields(field), field.is_list(), json.token(at).kind) {
        (Some([keys, values]), _, Json::Object) => {
            let entry = |at| {
                Ok((single(&keys, json, at - 1)?.into_map_key().ok_or("invalid key")?, single(&values, json, at)?))
            };
            let entries: Result<_, String> = json.members(at).map(entry).collect();
            entries.map(Value::Map).map_err(|why| format!("in the map `{}`, {why}", field.name()))
        }
        (_, true, Json::Array) => {
            json.elements(at).map(|at| single(field, json, at)).collect::<Result<_, _>>().map(Value::List)
        }
        (None, false, _) => single(field, json, at),
        _ => Err(mismatch(field)),
    }
}

fn single(field: &FieldDescriptor, json: &Document, at: usize) -> Result<Value, String> {
    let value = match field.kind() {
        Kind::Message(kind)
            if json.token(at).kind == Json::Object && !matches!(Known::of(&kind), Some(Known::Json)) =>
        {
            Some(Value::Message(message(&kind, json, at)?))
        }
        Kind::Message(kind) if super::decode::is_variable_decimal(&kind) => {
            variable_decimal(kind, &json.text(at)).map(Value::Message)
        }
        Kind::Message(kind) => known(field, kind, json, at).map(Value::Message),
        kind => scalar(&kind, json, at),
    };
    value.ok_or_else(|| mismatch(field))
}

fn scalar(kind: &Kind, json: &Document, at: usize) -> Option<Value> {
    let text = json.text(at);
    let integer = || Number::parse(&text)?.scaled(0);
    let is_infinite = text.ends_with("Infinity");
    Some(match kind {
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(integer()?.try_into().ok()?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(integer()?.try_into().ok()?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(integer()?.try_into().ok()?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(integer()?.try_into().ok()?),
        Kind::Float => Value::F32(text.parse().ok().filter(|it: &f32| it.is_infinite() == is_infinite)?),
        Kind::Double => Value::F64(text.parse().ok().filter(|it: &f64| it.is_infinite() == is_infinite)?),
        Kind::Bool => Value::Bool(text.parse().ok()?),
        Kind::String if json.is_string(at) => Value::String(text.into_owned()),
        Kind::Bytes if json.is_string(at) => Value::Bytes(base64(&text)?.into()),
        Kind::Enum(all) => {
            let value = all.get_value_by_name(&text).or_else(|| all.values().find(|it| declared(it.name()) == text));
            Value::EnumNumber(value.map(|it| it.number()).or(text.parse().ok())?)
        }
        _ => return None,
    })
}

/// Protobuf's JSON allows the standard and the URL-safe alphabet, with or without padding.
fn base64(text: &str) -> Option<Vec<u8>> {
    BASE64URL_NOPAD.decode(text.trim_end_matches('=').replace('+', "-").replace('/', "_").as_bytes()).ok()
}

fn known(field: &FieldDescriptor, kind: MessageDescriptor, json: &Document, at: usize) -> Option<DynamicMessage> {
    let text = json.text(at);
    let counts = |counts: &[u32]| Vec::from_iter(counts.iter().map(|it| Value::I32(*it as i32)));
    let values = match Known::of(&kind)? {
        Known::Timestamp | Known::Text | Known::Json => {
            return DynamicMessage::deserialize(kind, &mut serde_json::Deserializer::from_str(json.source(at))).ok();
        }
        Known::Date => text.parse().map(|it: NaiveDate| counts(&[it.year() as u32, it.month(), it.day()])).ok()?,
        Known::TimeOfDay => {
            let nanos = text.parse().ok().filter(|nanos| (0..DAY_NS).contains(nanos));
            let time = nanos.map(|nanos| NaiveTime::MIN + TimeDelta::nanoseconds(nanos)).or(text.parse().ok())?;
            counts(&[time.hour(), time.minute(), time.second(), time.nanosecond()])
        }
        Known::Decimal => decimal(&text, declared_scale(field))?,
        Known::Wrapper => vec![scalar(&kind.get_field(1)?.kind(), json, at)?],
    };

    let mut message = DynamicMessage::new(kind);
    for (value, number) in values.into_iter().zip(1..) {
        message.try_set_field_by_number(number, value).ok()?;
    }
    Some(message)
}

fn variable_decimal(kind: MessageDescriptor, text: &str) -> Option<DynamicMessage> {
    let (unscaled, scale) = crate::avro::decimal(text, None, usize::MAX)?;
    let mut message = DynamicMessage::new(kind);
    message.try_set_field_by_number(1, Value::I32(scale)).ok()?;
    message.try_set_field_by_number(2, Value::Bytes(unscaled.into())).ok()?;
    Some(message)
}

/// Returns the unscaled bytes, the precision and the scale. It never rounds.
fn decimal(text: &str, scale: Option<u8>) -> Option<Vec<Value>> {
    let number = Number::parse(text)?;
    let spelled = text.split_once('.').map_or(0, |(_, rest)| rest.bytes().take_while(u8::is_ascii_digit).count());
    let scale = scale.unwrap_or(number.places()[1].max(spelled.try_into().ok()?));
    let unscaled = number.scaled(scale)?;

    let sign_bytes = (unscaled.leading_zeros().max(unscaled.leading_ones()) as usize - 1) / 8;
    let precision = unscaled.unsigned_abs().checked_ilog10().unwrap_or(0) + 1;
    let bytes = unscaled.to_be_bytes()[sign_bytes..].to_vec();
    Some(vec![Value::Bytes(bytes.into()), Value::U32(precision), Value::I32(scale.into())])
}
