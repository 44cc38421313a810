//! Whether a schema can read the data of another. Numbers identify fields, and names identify messages.

use std::collections::BTreeSet;

use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax};
use registry::Role;

use super::entry_fields;
use super::names::declared;
use super::print::{declared_oneof, map_type, type_name};

const REASONS_MAX: usize = 20;

pub fn compare(reader: &FileDescriptor, writer: &FileDescriptor, new: Role) -> Vec<String> {
    let mut comparison = Comparison { new, reasons: Vec::new(), pending: Vec::new() };
    let [old, new] = comparison.old_and_new(reader.package_name(), writer.package_name());
    if old != new {
        return vec![format!("The package changes from `{old}` to `{new}`. Keep the package, or use another subject")];
    }

    comparison.declared(reader.messages(), writer.messages());
    let mut compared = BTreeSet::new();
    while let Some([reader, writer]) = comparison.pending.pop() {
        if compared.insert([&reader, &writer].map(|message| message.full_name().to_owned())) {
            comparison.message(&reader, &writer);
        }
    }
    comparison.reasons
}

struct Comparison {
    new: Role,
    reasons: Vec<String>,
    /// A reader's and a writer's message. A list replaces recursion, because a chain of messages can be long.
    pending: Vec<[MessageDescriptor; 2]>,
}

impl Comparison {
    fn old_and_new<T>(&self, reader: T, writer: T) -> [T; 2] {
        if self.new == Role::Reader { [writer, reader] } else { [reader, writer] }
    }

    /// Takes the end of the sentence for a new reader, and for a new writer.
    fn reject(&mut self, subject: &str, [backward, forward]: [&str; 2]) {
        if self.reasons.len() < REASONS_MAX {
            self.reasons.push(format!("{subject} {}", self.old_and_new(backward, forward)[1]));
        }
    }

    fn declared<I: Iterator<Item = MessageDescriptor>>(&mut self, readers: I, writers: I) {
        let readers = std::collections::BTreeMap::from_iter(readers.map(|it| (it.name().to_owned(), it)));
        for writer in writers.filter(|message| !message.is_map_entry()) {
            let ends = [
                "is removed, but old records can have this type. Keep the message",
                "is new, so old readers cannot read its records. Import it from another schema, or use the level BACKWARD",
            ];
            match readers.get(writer.name()) {
                Some(reader) => self.pending.push([reader.clone(), writer]),
                None => self.reject(&format!("The message `{}`", writer.full_name()), ends),
            }
        }
    }

    fn message(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let added = "is new and required. Make it optional";
        let removed = "is required, but removed. Keep the field";
        for field in reader.fields() {
            match writer.get_field(field.number()) {
                Some(written) => self.field(&field, &written),
                None if field.is_required() => self.reject(&subject(&field), [added, removed]),
                None => {}
            }
        }
        for field in writer.fields().filter(|it| it.is_required() && reader.get_field(it.number()).is_none()) {
            self.reject(&subject(&field), [removed, added]);
        }

        for oneof in reader.oneofs() {
            self.joined_fields(&oneof, writer);
        }
        let names = BTreeSet::from_iter(reader.descriptor_proto().oneof_decl.iter().map(|oneof| oneof.name()));
        for oneof in writer.oneofs() {
            self.lost_choices(&oneof, reader, names.contains(oneof.name()));
        }

        self.declared(reader.child_messages(), writer.child_messages());
    }

    /// A reader's oneof keeps only one of the fields that the writer can set together.
    fn joined_fields(&mut self, oneof: &OneofDescriptor, writer: &MessageDescriptor) {
        let mut written = oneof.fields().filter_map(|field| writer.get_field(field.number()));
        let Some(first) = written.next() else { return };
        if let Some(other) = written.find(|it| declared_oneof(it).is_none_or(|it| Some(it) != declared_oneof(&first))) {
            let ends = [
                "but old records can have both. Leave them where they were, and give the oneof new fields",
                "but only in the old schema, whose readers would lose one. Keep both in the oneof",
            ];
            self.reject(
                &format!("{} shares the oneof `{}` with `{}`,", subject(&other), oneof.name(), first.name()),
                ends,
            );
        }
    }

    /// A reader that lacks a choice takes the oneof for unset. It may lack the whole oneof.
    fn lost_choices(&mut self, oneof: &OneofDescriptor, reader: &MessageDescriptor, keeps_name: bool) {
        let is_lost = |field: &FieldDescriptor| reader.get_field(field.number()).is_none();
        if oneof.is_synthetic() || !keeps_name && oneof.fields().all(|field| is_lost(&field)) {
            return;
        }
        let ends = [
            "is removed from its oneof, so old records would seem to have no choice. Keep it, and mark it as deprecated",
            "is new in its oneof, so old readers would see no choice. Add it outside the oneof",
        ];
        for field in oneof.fields().filter(is_lost) {
            self.reject(&subject(&field), ends);
        }
    }

    fn field(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor) {
        if !self.has_same_encoding(reader, writer) {
            let [old, new] = self.old_and_new(reader, writer);
            let from = declaration(old);
            let to = declaration(new);
            let end = format!("changes from {from} to {to}. Keep {from}, and add a field with a new number");
            self.reject(&subject(new), [&end; 2]);
        }
    }

    fn has_same_encoding(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor) -> bool {
        if let (Some(readers), Some(writers)) = (entry_fields(reader), entry_fields(writer)) {
            return readers.iter().zip(&writers).all(|(reader, writer)| self.has_same_encoding(reader, writer));
        }

        if reader.is_map() != writer.is_map() || reader.is_group() != writer.is_group() {
            return false;
        }

        match [reader, writer].map(|field| encoding(field.kind())) {
            [Kind::Message(reader), Kind::Message(writer)] if local_name(&reader) == local_name(&writer) => {
                self.pending.push([reader, writer]);
                true
            }
            [Kind::Bytes, Kind::Bytes] => true,
            [read, written] => read == written && label(reader).zip(label(writer)).is_none_or(|(a, b)| a == b),
        }
    }
}

/// Returns the same type for all types that can read each other.
fn encoding(kind: Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other,
    }
}

/// Confluent's registry compares only the labels that both texts spell out.
fn label(field: &FieldDescriptor) -> Option<&'static str> {
    let is_implicit = field.parent_file().syntax() == Syntax::Proto3 || field.containing_oneof().is_some();
    match (field.is_list(), field.is_required()) {
        (true, _) => Some("repeated "),
        (_, true) => Some("required "),
        _ => (!is_implicit || field.field_descriptor_proto().proto3_optional()).then_some("optional "),
    }
}

fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name().strip_prefix(message.package_name()).unwrap_or_default().trim_start_matches('.')
}

fn subject(field: &FieldDescriptor) -> String {
    format!("The field `{}` (number {})", declared(field.full_name()), field.number())
}

fn declaration(field: &FieldDescriptor) -> String {
    let name = type_name(field.field_descriptor_proto());
    map_type(field).unwrap_or_else(|| [label(field).unwrap_or_default(), name.trim_start_matches('.')].concat())
}
