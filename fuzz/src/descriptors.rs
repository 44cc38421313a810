//! Changes the fields of a Protobuf descriptor. Most changes of its bytes break a length, and never reach the linker.

use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DynamicMessage, Kind, ReflectMessage, Value};

use crate::wire::Source;

const NUMBERS: [i32; 10] = [i32::MIN, -1, 0, 1, 2, 9, 11, 19_000, 1 << 29, i32::MAX];
/// The names in the sample, and texts with a special meaning.
const TEXTS: [&str; 12] = ["", ".", "a", "A", "X", ".p.A", ".p.E", ".p.A.MEntry", "proto3", "-1", "\\", "é"];

/// Returns an encoded file descriptor with up to three changed fields. `None` if `file` is no descriptor.
pub fn varied(file: &[u8], source: &mut Source) -> Option<Vec<u8>> {
    let mut file = DynamicMessage::decode(FileDescriptorProto::default().descriptor(), file).ok()?;
    for _ in 0..source.below(4) {
        change_field(&mut file, source);
    }
    Some(file.encode_to_vec())
}

fn change_field(message: &mut DynamicMessage, source: &mut Source) {
    // A field that is set has a second chance, because it can lead deeper into the sample.
    let mut fields: Vec<_> = message.descriptor().fields().collect();
    fields.extend(message.fields().map(|(field, _)| field));
    let field = &fields[source.below(fields.len())];

    if source.one_in(10) {
        message.clear_field(field);
    } else {
        change_value(message.get_field_mut(field), &field.kind(), source);
    }
}

fn change_value(value: &mut Value, kind: &Kind, source: &mut Source) {
    match value {
        Value::Message(message) => change_field(message, source),
        Value::List(list) => {
            if list.is_empty() || source.one_in(4) {
                list.push(list.last().cloned().unwrap_or_else(|| Value::default_value(kind)));
            }
            let index = source.below(list.len());
            change_value(&mut list[index], kind, source);
        }
        Value::Bool(flag) => *flag = !*flag,
        Value::I32(number) => *number = NUMBERS[source.below(NUMBERS.len())],
        Value::EnumNumber(number) => *number = source.below(20) as i32,
        Value::String(text) => *text = TEXTS[source.below(TEXTS.len())].to_owned(),
        _ => {}
    }
}
