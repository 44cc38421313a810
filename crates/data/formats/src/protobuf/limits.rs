//! Rejects the files that would make the library panic, overflow its stack, or exhaust the memory.

use std::collections::BTreeSet;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, DynamicMessage, Value};

use crate::tokens::{is_in_word, proto_tokens};

/// The library copies the full name of a scope for each of its members.
const NAME_BYTES_MAX: usize = 512;
const NAME_PARTS_MAX: usize = 48;
const OPTION_LEVELS_MAX: usize = 16;
/// A value can have one byte in a descriptor, and two long names in the text.
const OPTION_VALUES_MAX: usize = 50_000;
/// The library copies the default of a string for each value that it decodes.
const DEFAULT_BYTES_MAX: usize = 1024;
/// The library can create an error for each pair of a number and a reserved range.
const RANGE_CHECKS_MAX: usize = 200_000;

pub const NO_EDITIONS: &str = "Protobuf editions are not supported. Use proto2 or proto3";

type Checked = Result<(), String>;

/// Checks the options of some elements. Their types share no trait.
macro_rules! check_options {
    ($limits:ident, $($elements:expr),+) => {$(
        for options in $elements.iter_mut().filter_map(|element| element.options.as_mut()) {
            $limits.options(&mut options.uninterpreted_option)?;
        }
    )+};
}

pub struct Limits {
    drops_options: bool,
    range_checks: usize,
    /// Of all files. Names are not resolved yet, so each extension can belong to the message with the most ranges.
    extension_count: usize,
    message_ranges_max: usize,
    /// Whether the last file has an option of Confluent.
    pub uses_meta: bool,
}

impl Limits {
    pub fn new(drops_options: bool) -> Limits {
        Limits { drops_options, range_checks: 0, extension_count: 0, message_ranges_max: 0, uses_meta: false }
    }

    pub fn check(&mut self, file: &mut FileDescriptorProto) -> Checked {
        self.uses_meta = false;
        match file.syntax.as_deref() {
            None | Some("proto2" | "proto3") => {}
            Some("editions") => return Err(NO_EDITIONS.to_owned()),
            Some(syntax) => return Err(format!("the syntax \"{syntax:.60}\" is unknown. Use proto2 or proto3")),
        }

        let package = full_name("", file.package())?;
        check_options!(self, [&mut *file], file.extension, file.service);
        self.extensions(&package, &file.extension)?;
        for service in &mut file.service {
            full_name(&package, service.name())?;
            check_options!(self, service.method);
        }
        self.types(&package, &mut file.message_type, &mut file.enum_type)?;

        if self.extension_count * self.message_ranges_max > RANGE_CHECKS_MAX {
            return Err("a message has too many ranges for so many extensions. Join the ranges with `to`".to_owned());
        }
        Ok(())
    }

    fn types(&mut self, scope: &str, messages: &mut [DescriptorProto], enums: &mut [EnumDescriptorProto]) -> Checked {
        check_options!(self, messages, enums);
        for item in enums {
            self.ranges(&full_name(scope, item.name())?, item.value.len(), item.reserved_range.len())?;
            for value in &item.value {
                full_name("", value.name())?;
            }
            check_options!(self, item.value);
        }

        for item in messages {
            let name = full_name(scope, item.name())?;
            if name.starts_with("google.protobuf.") && name.ends_with("Options") {
                return Err(format!("{name} is built in. Import google/protobuf/descriptor.proto instead"));
            }
            if is_broken_map_entry(item) {
                return Err(format!("{name} is no valid entry of a map. Declare the field as map<KEY, VALUE>"));
            }
            if item.field.iter().any(|field| field.extendee.is_some()) {
                return Err(format!("{name} has an extension among its fields. Declare it with `extend`"));
            }
            for field in &item.field {
                check_field(field)?;
            }
            self.extensions(&name, &item.extension)?;
            let ranges = item.reserved_range.len() + item.extension_range.len();
            self.message_ranges_max = self.message_ranges_max.max(ranges);
            self.ranges(&name, item.field.len(), ranges)?;
            check_options!(self, item.field, item.extension, item.oneof_decl, item.extension_range);
            self.types(&name, &mut item.nested_type, &mut item.enum_type)?;
        }
        Ok(())
    }

    fn extensions(&mut self, scope: &str, extensions: &[FieldDescriptorProto]) -> Checked {
        for extension in extensions {
            let name = full_name(scope, extension.name())?;
            check_field(extension)?;
            if extension.extendee().is_empty() || extension.extendee().ends_with('.') {
                return Err(format!("the extension {name} extends no message"));
            }
        }
        self.extension_count += extensions.len();
        Ok(())
    }

    fn ranges(&mut self, name: &str, numbers: usize, ranges: usize) -> Checked {
        self.range_checks += numbers * ranges;
        if self.range_checks > RANGE_CHECKS_MAX {
            return Err(format!("{name} has too many reserved ranges. Join them with `to`"));
        }
        Ok(())
    }

    fn options(&mut self, options: &mut Vec<UninterpretedOption>) -> Checked {
        if options.iter().any(|it| it.name.len() + levels(it.aggregate_value()) > OPTION_LEVELS_MAX) {
            return Err(format!("an option has more than {OPTION_LEVELS_MAX} levels of nesting"));
        }

        if self.drops_options {
            options.retain(|option| option.name.iter().all(|part| !part.is_extension));
        }
        let mut names = options.iter().flat_map(|option| &option.name);
        self.uses_meta |= names.any(|name| name.name_part.trim_start_matches('.').starts_with("confluent."));
        Ok(())
    }
}

/// The library accepts two extensions of a message with one number, and panics if an option uses the second.
pub fn check_extension_numbers(pool: &DescriptorPool) -> Checked {
    let mut taken = BTreeSet::new();
    for extension in pool.all_extensions() {
        let message = extension.containing_message();
        if !taken.insert((message.full_name().to_owned(), extension.number())) {
            let name = extension.full_name();
            return Err(format!(
                "{name} has the number of another extension of {}. Change one of them",
                message.name()
            ));
        }
    }
    Ok(())
}

/// An edit that keeps only `allow_alias`, without which a valid enum can fail.
/// The encoded options of a descriptor can stay, because the library always reads them with the first extension.
pub fn drop_uninterpreted_options(element: &mut DynamicMessage) {
    if let Some(Value::List(options)) = element.get_field_by_name_mut("uninterpreted_option") {
        options.retain(is_allow_alias);
    }
}

fn is_allow_alias(option: &Value) -> bool {
    let Some(Ok(option)) = option.as_message().map(DynamicMessage::transcode_to::<UninterpretedOption>) else {
        return false;
    };
    matches!(&option.name[..], [name] if !name.is_extension && name.name_part == "allow_alias")
}

/// An edit for descriptors. The library searches all positions for each error, and panics on a negative one.
pub fn drop_positions(element: &mut DynamicMessage) {
    element.clear_field_by_name("source_code_info");
}

/// The library encodes the options when it links a file, and later panics if it cannot decode them again.
pub fn check_linked_options(pool: &DescriptorPool) -> Checked {
    // A pool without this message has no custom options.
    let Some(descriptor) = pool.get_message_by_name("google.protobuf.FileDescriptorProto") else { return Ok(()) };
    for file in pool.files().filter(|file| *file != descriptor.parent_file()) {
        let decoded = DynamicMessage::decode(descriptor.clone(), &*file.encode_to_vec())
            .map_err(|error| format!("an option has an invalid value: {:.200}", error.to_string()))?;
        if option_values(&Value::Message(decoded), false) > OPTION_VALUES_MAX {
            return Err(format!("the custom options have more than {OPTION_VALUES_MAX} values"));
        }
    }
    Ok(())
}

/// Counts the values of custom options in a part of a descriptor. `is_custom` says that it lies within such an option.
fn option_values(value: &Value, is_custom: bool) -> usize {
    let below = match value {
        Value::Message(message) => {
            let fields = message.fields().map(|(_, value)| option_values(value, is_custom));
            fields.chain(message.extensions().map(|(_, value)| option_values(value, true))).sum()
        }
        Value::List(items) => items.iter().map(|item| option_values(item, is_custom)).sum(),
        Value::Map(entries) => entries.values().map(|entry| option_values(entry, is_custom)).sum(),
        _ => 0,
    };
    below + usize::from(is_custom)
}

/// The parser copies the name after `extend` for each field, and the options of `extensions` for each range.
pub fn check_text(text: &str) -> Checked {
    let starts_with = |token: &str, keyword| token.split(['.', '-', '+']).next() == Some(keyword);
    let mut code = code(text).peekable();
    while let Some(first) = code.next() {
        let is_extend = starts_with(first, "extend");
        if !is_extend && !starts_with(first, "extensions") {
            continue;
        }

        let rest = std::iter::from_fn(|| code.next_if(|token| *token == "," || token.starts_with(is_in_word)));
        let head = String::from_iter([first].into_iter().chain(rest));
        if is_extend && head.len() > "extend.".len() + NAME_BYTES_MAX {
            return Err(format!("the name after `extend` has more than {NAME_BYTES_MAX} bytes"));
        }
        if head.contains(',') && code.peek() == Some(&"[") {
            return Err("`extensions` has options for several ranges. Give each range its own statement".to_owned());
        }
    }
    Ok(())
}

/// Returns the tokens without comments and spaces.
fn code(text: &str) -> impl Iterator<Item = &str> {
    proto_tokens(text).filter(|token| !token.starts_with(['#', '/']) && !token.trim().is_empty())
}

/// Escapes all other characters, because the lexer uses stack for each. They are valid only in strings and comments.
pub fn ascii(text: &str) -> String {
    let mut escaped = String::new();
    for byte in text.trim_start_matches('\u{feff}').bytes() {
        if byte.is_ascii() {
            escaped.push(byte.into());
        } else {
            escaped.extend(byte.escape_ascii().map(char::from));
        }
    }
    escaped
}

fn full_name(scope: &str, name: &str) -> Result<String, String> {
    let full = [scope, name].join(if scope.is_empty() { "" } else { "." });
    if full.len() > NAME_BYTES_MAX || full.split('.').count() > NAME_PARTS_MAX {
        return Err(format!("the name {full:.60}… has more than {NAME_BYTES_MAX} bytes or {NAME_PARTS_MAX} levels"));
    }
    if full.starts_with('.') {
        return Err(format!("the name {full:.60} starts with a dot. Remove that dot"));
    }
    Ok(full)
}

fn check_field(field: &FieldDescriptorProto) -> Checked {
    let name = full_name("", field.name())?;
    let default = field.default_value();
    match field.r#type() {
        Type::String if default.len() > DEFAULT_BYTES_MAX => {
            Err(format!("the default of {name} has more than {DEFAULT_BYTES_MAX} bytes"))
        }
        Type::Bytes if has_invalid_escape(default.as_bytes()) => {
            Err(format!("the default of {name} has an invalid escape. Use \\000 to \\377"))
        }
        _ => Ok(()),
    }
}

/// A descriptor has the default of `bytes` with C's escapes. The library expects that each number fits into a byte.
fn has_invalid_escape(mut rest: &[u8]) -> bool {
    loop {
        rest = match rest {
            [] => return false,
            [b'\\', b'4'..=b'7', b'0'..=b'7', b'0'..=b'7', ..] => return true,
            [b'\\', b'x' | b'X', _, 0x80..=0xff, ..] => return true,
            [b'\\', _, rest @ ..] | [_, rest @ ..] => rest,
        };
    }
}

fn is_broken_map_entry(message: &DescriptorProto) -> bool {
    let sets = |option: &UninterpretedOption| {
        option.identifier_value() != "false" && option.name.iter().any(|part| part.name_part == "map_entry")
    };
    let is_plain = |field: &FieldDescriptorProto, number| field.number() == number && field.label() != Label::Repeated;
    let is_key = |field: &FieldDescriptorProto| {
        field.type_name.is_none()
            && !matches!(
                field.r#type(),
                Type::Double | Type::Float | Type::Bytes | Type::Message | Type::Group | Type::Enum
            )
    };

    message.options.as_ref().is_some_and(|it| it.map_entry() || it.uninterpreted_option.iter().any(sets))
        && !matches!(&message.field[..], [key, value] if is_key(key) && is_plain(key, 1) && is_plain(value, 2))
}

/// Returns the nesting of an option's value.
fn levels(value: &str) -> usize {
    let mut level = 0_usize;
    let mut deepest = 0;
    let mut is_quoted = false;
    let mut bytes = value.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_quoted = !is_quoted,
            b'\\' => _ = bytes.next(),
            0x80.. => return OPTION_LEVELS_MAX + 1,
            _ if is_quoted => {}
            b'{' | b'<' | b'[' => level += 1,
            b'}' | b'>' | b']' => level = level.saturating_sub(1),
            // The parser leaves no comments or single quotes. In a forged descriptor, they could hide brackets.
            b'#' | b'\'' => return OPTION_LEVELS_MAX + 1,
            _ => {}
        }
        deepest = deepest.max(level);
    }
    deepest
}
