//! The numbers and defaults by which a consumer reads the messages of another version.

use columns::Payload;
use columns::outline::{Member, Nested, Outline, Record};
use indexmap::IndexMap;
use prost_reflect::{EnumDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, Value};

use super::names::declared;
use super::{Known, declared_fields, decode, entry_fields};

/// The messages and enums by their full names, in the order of the outline.
type Types = IndexMap<String, Kind>;

pub fn describe(file: &FileDescriptor, root: &MessageDescriptor, outline: &mut Outline) {
    let mut types = Types::new();
    for message in file.messages() {
        position(&message, &mut types);
    }
    while let Some((name, kind)) = types.get_index(outline.records.len()) {
        let name = name.clone();
        let kind = kind.clone();
        let members = match &kind {
            Kind::Message(message) => fields(message, &mut types),
            _ => kind.as_enum().map(symbols).unwrap_or_default(),
        };
        // The dot keeps a message apart from an Avro record with its name.
        let identities = vec![format!(".{name}")];
        let only_warns = kind.as_enum().is_some();
        outline.records.push(Record { name, identities, is_labeled: false, only_warns, members });
    }

    outline.root = position(root, &mut types);
    outline.label.name = root.full_name().to_owned();
}

fn position(message: &MessageDescriptor, types: &mut Types) -> usize {
    types.insert_full(message.full_name().to_owned(), Kind::Message(message.clone())).0
}

fn fields(message: &MessageDescriptor, types: &mut Types) -> Vec<Member> {
    for child in message.child_messages().filter(|child| !child.is_map_entry()) {
        position(&child, types);
    }
    let members = declared_fields(message).map(|field| Member {
        name: declared(field.name()).to_owned(),
        // A consumer skips a value with another wire type.
        identities: vec![format!("{} {}", field.number(), field.kind().wire_type() as u8)],
        default: Payload::constant(|out| {
            if decode::has_default(&field) {
                return decode::value(&field, &Value::default_value_for_field(&field), out);
            }
            out.null();
            Ok(())
        }),
        also_takes_null: false,
        nested: Vec::from_iter(nested(&field, types)),
    });
    members.collect()
}

fn nested(field: &FieldDescriptor, types: &mut Types) -> Option<Nested> {
    let (kind, containers) = match entry_fields(field) {
        Some([_, values]) => (values.kind(), "{"),
        None => (field.kind(), if field.is_list() { "[" } else { "" }),
    };
    if let Some(symbols) = kind.as_enum() {
        types.insert(symbols.full_name().to_owned(), kind.clone());
    }
    let message = kind.as_message().filter(|message| Known::of(message).is_none())?;
    Some(Nested { containers: containers.to_owned(), record: position(message, types), is_named: false })
}

fn symbols(symbols: &EnumDescriptor) -> Vec<Member> {
    let members = symbols.values().map(|symbol| Member {
        name: declared(symbol.name()).to_owned(),
        identities: vec![symbol.number().to_string()],
        ..Member::default()
    });
    members.collect()
}
