//! Prints a descriptor as `.proto` text. The order of the messages stays, because values name them by their indexes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Range, RangeInclusive};

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
    MethodDescriptor, OneofDescriptor, ServiceDescriptor, Syntax, Value,
};

use super::names::declared;
use super::{declared_fields, entry_fields, sorted_entries};

/// With `normalize`, it sorts imports, fields and reservations.
pub fn file(file: &FileDescriptor, normalize: bool) -> String {
    print(file, normalize, Purpose::Text)
}

/// Also ignores the order of imports, and the place of oneofs and nested messages among the fields.
/// Confluent's registry and Karapace change these before they store a schema. With `normalize`, only the order of
/// messages and groups counts, and the first value of an enum and of each of its numbers.
pub fn identity(file: &FileDescriptor, normalize: bool) -> String {
    print(file, normalize, Purpose::Identity)
}

#[derive(PartialEq, Eq)]
enum Purpose {
    Text,
    Identity,
}

fn print(file: &FileDescriptor, normalize: bool, purpose: Purpose) -> String {
    let is_identity = purpose == Purpose::Identity;
    let proto = file.file_descriptor_proto();
    let is_proto3 = file.syntax() == Syntax::Proto3;
    let mut printer = Printer { text: String::new(), level: 0, is_proto3, normalize, is_identity };
    printer.line(format!("syntax = \"proto{}\";", if is_proto3 { 3 } else { 2 }));
    if !proto.package().is_empty() {
        printer.line(format!("package {};", proto.package()));
    }
    printer.gap();

    let public = BTreeSet::from_iter(&proto.public_dependency);
    printer.unordered(proto.dependency.iter().zip(0..).map(|(name, index)| {
        format!("import {}{};", if public.contains(&index) { "public " } else { "" }, quoted(name))
    }));
    printer.gap();
    printer.options(&file.options());
    printer.gap();
    printer.types(&mut file.messages().collect(), file.enums(), file.extensions());

    for service in printer.by_name(file.services(), ServiceDescriptor::name).iter() {
        printer.service(service);
    }
    printer.text
}

/// Returns the type as a declaration spells it, without a label.
pub fn type_name(field: &FieldDescriptorProto) -> String {
    match field.type_name() {
        "" => field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase(),
        name => name.to_owned(),
    }
}

/// Returns `None` unless the field is a map.
pub fn map_type(field: &FieldDescriptor) -> Option<String> {
    Some(format!("map<{}>", entry_fields(field)?.map(|it| type_name(it.field_descriptor_proto())).join(", ")))
}

/// Ignores the oneof that stands for proto3's `optional`.
pub fn declared_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    if field.field_descriptor_proto().proto3_optional() { None } else { field.containing_oneof() }
}

/// The messages of a scope that are not printed yet.
type Pending = VecDeque<MessageDescriptor>;

struct Printer {
    text: String,
    level: usize,
    is_proto3: bool,
    normalize: bool,
    is_identity: bool,
}

impl Printer {
    fn line(&mut self, line: String) {
        self.text.extend([&"  ".repeat(self.level), &line, "\n"]);
    }

    fn gap(&mut self) {
        if self.text.ends_with(";\n") {
            self.text.push('\n');
        }
    }

    fn unordered(&mut self, lines: impl Iterator<Item = String>) {
        let mut lines = Vec::from_iter(lines);
        if self.normalize || self.is_identity {
            lines.sort();
            lines.dedup();
        }
        for line in lines {
            self.line(line);
        }
    }

    fn by_name<T>(&self, items: impl Iterator<Item = T>, name: fn(&T) -> &str) -> Vec<T> {
        let mut items = Vec::from_iter(items);
        if self.normalize && self.is_identity {
            items.sort_by(|a, b| name(a).cmp(name(b)));
        }
        items
    }

    fn block(&mut self, head: String, body: impl FnOnce(&mut Printer)) {
        self.gap();
        self.line(head + " {");
        self.level += 1;
        body(self);
        self.level -= 1;
        self.line("}".to_owned());
    }

    fn options(&mut self, options: &DynamicMessage) {
        for option in assignments(options, false).iter() {
            self.line(format!("option {option};"));
        }
    }

    fn types(
        &mut self,
        pending: &mut Pending,
        enums: impl Iterator<Item = EnumDescriptor>,
        extensions: impl Iterator<Item = ExtensionDescriptor>,
    ) {
        for extension in self.by_name(extensions, ExtensionDescriptor::name) {
            let proto = extension.field_descriptor_proto();
            self.messages_before(proto, &extension.kind(), pending);
            self.block(format!("extend {}", proto.extendee()), |it| it.field(proto, &extension.options(), pending));
        }
        for message in pending.drain(..) {
            self.message(&message);
        }
        for item in self.by_name(enums, EnumDescriptor::name).iter() {
            self.enumeration(item);
        }
    }

    /// The field of a map or group also declares its message, so all earlier messages must precede the field.
    fn messages_before(&mut self, field: &FieldDescriptorProto, kind: &Kind, pending: &mut Pending) {
        let own = kind.as_message().filter(|message| declares(field, message));
        let count = own.and_then(|own| pending.iter().position(|message| message == own)).unwrap_or(0);
        for message in pending.drain(..count) {
            self.message(&message);
        }
    }

    fn message(&mut self, message: &MessageDescriptor) {
        self.block(format!("message {}", message.name()), |printer| printer.members(message));
    }

    fn members(&mut self, message: &MessageDescriptor) {
        let inclusive = |range: Range<u32>| range.start as i32..=range.end.wrapping_sub(1) as i32;
        self.options(&message.options());
        self.reserved(message.reserved_ranges().map(inclusive), message.reserved_names());
        self.unordered(message.extension_ranges().map(|it| format!("extensions {};", range(inclusive(it)))));

        let mut pending = Pending::from_iter(message.child_messages());
        let mut oneofs = BTreeMap::<_, Vec<_>>::new();
        let mut fields = self.field_order(message);
        if self.is_identity && !has_group(message) {
            fields.sort_by_key(|field| declared_oneof(field).is_some());
        }
        if self.is_identity {
            // Java declares the entries of maps as messages, with its own names and order.
            let maps = fields.iter().filter(|field| field.is_map());
            let entries = BTreeSet::from_iter(maps.map(|it| it.field_descriptor_proto().type_name()));
            pending.retain(|child| !entries.contains(&*format!(".{}", child.full_name())));
        }

        let oneof_of = |field: &FieldDescriptor| field.field_descriptor_proto().oneof_index;
        for field in fields.iter() {
            oneofs.entry(oneof_of(field)).or_default().push(field);
        }
        for field in &fields {
            if self.is_identity
                && let Some(kind) = map_type(field)
            {
                let options = bracketed(field_options(field.field_descriptor_proto(), &field.options()));
                self.line(format!("{kind} {} = {}{options};", declared(field.name()), field.number()));
                continue;
            }
            let Some(oneof) = declared_oneof(field) else {
                self.messages_before(field.field_descriptor_proto(), &field.kind(), &mut pending);
                self.field(field.field_descriptor_proto(), &field.options(), &mut pending);
                continue;
            };
            let Some(members) = oneofs.remove(&oneof_of(field)) else { continue };
            if let Some(group) = members.iter().find(|member| member.is_group()) {
                self.messages_before(group.field_descriptor_proto(), &group.kind(), &mut pending);
            }
            self.block(format!("oneof {}", oneof.name()), |printer| {
                printer.options(&oneof.options());
                for member in &members {
                    printer.field(member.field_descriptor_proto(), &member.options(), &mut pending);
                }
            });
        }

        self.types(&mut pending, message.child_enums(), message.child_extensions());
    }

    fn field_order(&self, message: &MessageDescriptor) -> Vec<FieldDescriptor> {
        let maps = message.fields().filter(|field| field.is_map());
        let keeps_indexes =
            !has_group(message) && (self.is_identity || maps.is_sorted_by_key(|field| field.path().last().copied()));
        if self.normalize && keeps_indexes { message.fields().collect() } else { declared_fields(message).collect() }
    }

    fn field(&mut self, field: &FieldDescriptorProto, options: &DynamicMessage, pending: &mut Pending) {
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            _ if field.proto3_optional() || !self.is_proto3 && field.oneof_index.is_none() => "optional ",
            _ => "",
        };

        let name = declared(field.name());
        let rest = format!("= {}{}", field.number(), bracketed(field_options(field, options)));
        match pending.pop_front_if(|message| declares(field, message)) {
            Some(group) if field.r#type() == Type::Group => {
                self.block(format!("{label}group {} {rest}", group.name()), |printer| printer.members(&group));
            }
            Some(entry) => {
                let types = Vec::from_iter(entry.descriptor_proto().field.iter().map(type_name));
                self.line(format!("map<{}> {name} {rest};", types.join(", ")));
            }
            None => self.line(format!("{label}{} {name} {rest};", type_name(field))),
        }
    }

    fn reserved<'a>(
        &mut self,
        ranges: impl Iterator<Item = RangeInclusive<i32>>,
        names: impl Iterator<Item = &'a str>,
    ) {
        self.unordered(ranges.map(range).chain(names.map(quoted)).map(|it| format!("reserved {it};")));
    }

    fn enumeration(&mut self, item: &EnumDescriptor) {
        self.block(format!("enum {}", item.name()), |printer| {
            printer.options(&item.options());
            printer.reserved(item.reserved_ranges(), item.reserved_names());
            let mut values = Vec::from_iter(item.values());
            values.sort_by_key(|value| value.path().last().copied());
            // The first value is the default.
            if printer.normalize
                && let [_, others @ ..] = &mut values[..]
            {
                others.sort_by_key(|value| value.number());
            }
            for value in values {
                let options = bracketed(assignments(&value.options(), false));
                printer.line(format!("{} = {}{options};", declared(value.name()), value.number()));
            }
        });
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        let side = |streams, it: MessageDescriptor| [if streams { "stream ." } else { "." }, it.full_name()].concat();
        self.block(format!("service {}", service.name()), |printer| {
            printer.options(&service.options());
            for method in printer.by_name(service.methods(), MethodDescriptor::name) {
                let input = side(method.is_client_streaming(), method.input());
                let output = side(method.is_server_streaming(), method.output());
                let head = format!("rpc {} ({input}) returns ({output})", method.name());
                if assignments(&method.options(), false).is_empty() {
                    printer.line(head + ";");
                } else {
                    printer.block(head, |printer| printer.options(&method.options()));
                }
            }
        });
    }
}

/// The fields of such a message keep their order, because text cannot declare a group apart from its message.
fn has_group(message: &MessageDescriptor) -> bool {
    message.fields().any(|field| field.is_group())
}

/// Whether the field is a map or group with this message.
fn declares(field: &FieldDescriptorProto, message: &MessageDescriptor) -> bool {
    let is_map = message.is_map_entry()
        && field.label() == Label::Repeated
        && message.name() == camel_case(&format!("_{}_entry", declared(field.name())));
    (is_map || field.r#type() == Type::Group) && field.type_name().strip_prefix('.') == Some(message.full_name())
}

fn camel_case(name: &str) -> String {
    let letters = name.chars().zip(" ".chars().chain(name.chars())).filter(|(letter, _)| *letter != '_');
    letters.map(|(letter, before)| if before == '_' { letter.to_ascii_uppercase() } else { letter }).collect()
}

fn field_options(field: &FieldDescriptorProto, options: &DynamicMessage) -> Vec<String> {
    let default = field.default_value.as_ref().map(|value| match (field.r#type(), value.parse()) {
        (Type::String, _) => quoted(value),
        (Type::Bytes, _) => format!("\"{value}\""),
        // Compilers spell these numbers differently.
        (Type::Double, Ok(number)) => literal(&Value::F64(number), &Kind::Double),
        (Type::Float, Ok(number)) => literal(&Value::F32(number as f32), &Kind::Float),
        _ => value.clone(),
    });
    let json_name = field.json_name.as_ref().filter(|name| **name != camel_case(field.name()));
    let json_name = json_name.map(|it| if declared(field.name()) == field.name() { it.as_str() } else { declared(it) });
    let special =
        [default.map(|it| format!("default = {it}")), json_name.map(|it| format!("json_name = {}", quoted(it)))];
    special.into_iter().flatten().chain(assignments(options, false)).collect()
}

/// Returns an assignment for each value in a message of options. Inside an option's value, the punctuation differs.
fn assignments(message: &DynamicMessage, is_nested: bool) -> Vec<String> {
    let (open, close, sign) = if is_nested { ('[', ']', ":") } else { ('(', ')', " =") };
    let fields = message.fields().map(|(field, value)| (field.name().to_owned(), field.kind(), value));
    let extensions =
        message.extensions().map(|(it, value)| (format!("{open}{}{close}", it.full_name()), it.kind(), value));
    let assign = |(name, kind, value): (String, Kind, &Value)| {
        let values = literals(value, &kind);
        if is_nested && matches!(value, Value::List(_) | Value::Map(_)) {
            vec![format!("{name}: [{}]", values.join(", "))]
        } else {
            values.iter().map(|value| format!("{name}{sign} {value}")).collect()
        }
    };
    fields.chain(extensions).flat_map(assign).collect()
}

fn literals(value: &Value, kind: &Kind) -> Vec<String> {
    match (value, kind) {
        (Value::List(values), _) => values.iter().map(|value| literal(value, kind)).collect(),
        (Value::Map(_), Kind::Message(entry)) => {
            Vec::from_iter(sorted_entries(value).into_iter().map(|(key, value)| {
                let value = literal(value, &entry.map_entry_value_field().kind());
                format!("{{ key: {}, value: {value} }}", literal(&key.clone().into(), kind))
            }))
        }
        _ => vec![literal(value, kind)],
    }
}

fn literal(value: &Value, kind: &Kind) -> String {
    match (value, kind) {
        (Value::Message(message), _) => format!("{{ {} }}", assignments(message, true).join(", ")),
        (Value::EnumNumber(number), Kind::Enum(all)) => {
            all.get_value(*number).map_or_else(|| number.to_string(), |value| value.name().to_owned())
        }
        (Value::String(text), _) => quoted(text),
        (Value::F32(_) | Value::F64(_), _) => value.to_string().to_lowercase(),
        _ => value.to_string(),
    }
}

fn quoted(text: &str) -> String {
    let escape = |it: char| if it.is_ascii() { (it as u8).escape_ascii().to_string() } else { it.to_string() };
    format!("\"{}\"", String::from_iter(text.chars().map(escape)))
}

fn bracketed(options: Vec<String>) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

fn range(range: RangeInclusive<i32>) -> String {
    let (first, last) = range.into_inner();
    if first == last { first.to_string() } else { format!("{first} to {last}") }
}
