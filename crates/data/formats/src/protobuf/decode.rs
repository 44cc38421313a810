//! Writes messages as typed values, with the names and the order of the `.proto` text.

use chrono::{DateTime, NaiveDate, NaiveTime, SecondsFormat, Timelike};
use columns::{DAY_NS, Payload, Primitive};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value};

use super::names::declared;
use super::{Known, declared_fields, declared_scale, entry_fields, sorted_entries};

type Written = Result<(), &'static str>;

/// An absent field has its default, unless the format can tell that it is unset.
pub fn message(message: &DynamicMessage, out: &mut Payload) -> Written {
    let descriptor = message.descriptor();
    begin(&descriptor, out)?;
    for field in declared_fields(&descriptor) {
        out.name(declared(field.name()));
        if has_default(&field) || message.has_field(&field) {
            value(&field, &message.get_field(&field), out)?;
        } else {
            out.null();
        }
    }
    out.end();
    Ok(())
}

/// A struct without fields would get no column, although it can be the choice of a `oneof`.
fn begin(message: &MessageDescriptor, out: &mut Payload) -> Written {
    out.begin_struct()?;
    if message.fields().len() == 0 {
        out.type_name(message.full_name());
    }
    Ok(())
}

/// Whether the field has a value even if it is absent.
pub fn has_default(field: &FieldDescriptor) -> bool {
    !field.supports_presence()
        || (field.field_descriptor_proto().default_value.is_some() && field.containing_oneof().is_none())
}

/// Whether the schema has no place for a field, at any depth.
pub fn has_unknown_fields(message: &DynamicMessage) -> bool {
    fn below(value: &Value) -> bool {
        match value {
            Value::Message(message) => has_unknown_fields(message),
            Value::List(items) => items.iter().any(below),
            Value::Map(entries) => entries.values().any(below),
            _ => false,
        }
    }
    let is_extension = |number| message.descriptor().extension_ranges().any(|range| range.contains(&number));
    message.unknown_fields().any(|field| !is_extension(field.number()))
        || message.fields().any(|(_, value)| below(value))
}

pub fn value(field: &FieldDescriptor, item: &Value, out: &mut Payload) -> Written {
    match item {
        Value::Bool(it) => out.boolean(*it),
        Value::I32(it) => out.long((*it).into()),
        Value::U32(it) => out.long((*it).into()),
        Value::I64(it) => out.long(*it),
        Value::U64(it) => out.unsigned(*it),
        Value::F32(it) => out.float(*it),
        Value::F64(it) => out.double(*it),
        Value::String(it) => out.string(it),
        Value::Bytes(it) => out.bytes(it),
        Value::EnumNumber(number) => match field.kind().as_enum().and_then(|all| all.get_value(*number)) {
            Some(symbol) => out.string(declared(symbol.name())),
            None => out.string(&number.to_string()),
        },
        Value::Message(it) => {
            if known(field, it, out).is_none() {
                message(it, out)?;
            }
        }
        Value::List(items) => {
            out.begin_array()?;
            for item in items.iter() {
                value(field, item, out)?;
            }
            out.end();
        }
        Value::Map(_) => map(field, item, out)?,
    }
    out.check()
}

fn map(field: &FieldDescriptor, map: &Value, out: &mut Payload) -> Written {
    let [_, values] = entry_fields(field).ok_or("the schema has an invalid map")?;
    out.begin_map()?;
    for (key, item) in sorted_entries(map) {
        match key {
            MapKey::String(name) => out.name(name),
            other => out.name(&Value::from(other.clone()).to_string()),
        };
        value(&values, item, out)?;
    }
    out.end();
    Ok(())
}

/// Debezium's type for a `numeric` without a scale. Connect's converter keeps only the last part of its name.
pub(super) fn is_variable_decimal(message: &MessageDescriptor) -> bool {
    let fields = || message.fields().map(|field| (field.number(), field.kind()));
    message.name() == "VariableScaleDecimal" && fields().eq([(1, Kind::Int32), (2, Kind::Bytes)])
}

/// Returns `None` if the message must stay a struct, like a date without a year.
fn known(field: &FieldDescriptor, message: &DynamicMessage, out: &mut Payload) -> Option<()> {
    let get = |number| message.get_field_by_number(number);
    let count = |number| u32::try_from(get(number)?.as_i32()?).ok().filter(|it| *it < 1_000_000_000);
    if is_variable_decimal(&message.descriptor()) {
        out.variable_decimal(get(2)?.as_bytes()?, get(1)?.as_i32()?);
        return Some(());
    }

    match Known::of(&message.descriptor())? {
        Known::Timestamp => {
            let time = DateTime::from_timestamp(get(1)?.as_i64()?, count(2)?)?;
            match time.nanosecond() % 1000 {
                0 => out.time(Primitive::Timestamptz, time.timestamp_micros(), 1000),
                _ => out.time_text(Primitive::Timestamptz, &time.to_rfc3339_opts(SecondsFormat::Nanos, true)),
            }
        }
        Known::Date => {
            let year = get(1)?.as_i32().filter(|year| (1..=9999).contains(year))?;
            let date = NaiveDate::from_ymd_opt(year, count(2)?, count(3)?)?;
            out.time(Primitive::Date, date.to_epoch_days().into(), DAY_NS);
        }
        Known::TimeOfDay => {
            let time = NaiveTime::from_hms_nano_opt(count(1)?, count(2)?, count(3)?, count(4)?)?;
            out.time_of_day((time - NaiveTime::MIN).num_nanoseconds()?, 1);
        }
        // A declared scale reaches the column through the example.
        Known::Decimal => out.variable_decimal(get(1)?.as_bytes()?, get(3)?.as_i32()?),
        Known::Wrapper => value(field, &*get(1)?, out).ok()?,
        Known::Text | Known::Json => out.json(&serde_json::to_string(message).ok()?),
    }
    Some(())
}

/// `outer` has the messages around this one.
pub fn example(message: MessageDescriptor, outer: &mut Vec<MessageDescriptor>, out: &mut Payload) -> Written {
    begin(&message, out)?;
    outer.push(message.clone());
    for field in declared_fields(&message) {
        out.name(declared(field.name()));
        if let Some([_, values]) = entry_fields(&field) {
            out.begin_map()?;
            example_value(&values, outer, out.name(""))?;
            out.end();
        } else if field.is_list() {
            out.begin_array()?;
            example_value(&field, outer, out)?;
            out.end();
        } else {
            example_value(&field, outer, out)?;
        }
    }
    outer.pop();
    out.end();
    Ok(())
}

fn example_value(field: &FieldDescriptor, outer: &mut Vec<MessageDescriptor>, out: &mut Payload) -> Written {
    let kind = field.kind();
    let Kind::Message(message) = &kind else { return value(field, &kind.default_value(), out) };
    match (Known::of(message), declared_scale(field)) {
        (Some(Known::Date), _) => out.time(Primitive::Date, 0, DAY_NS),
        (Some(Known::Decimal), Some(scale)) => out.decimal(&[0], scale.into()),
        (Some(Known::Decimal), None) => out.variable_decimal(&[0], 1),
        (None, _) if is_variable_decimal(message) => out.variable_decimal(&[0], 1),
        (Some(Known::Json), _) => out.null(),
        (Some(_), _) => value(field, &kind.default_value(), out)?,
        _ if out.is_example_full() || outer.contains(message) => out.null(),
        _ => example(message.clone(), outer, out)?,
    }
    Ok(())
}
