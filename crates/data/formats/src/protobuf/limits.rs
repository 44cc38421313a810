//! Rejects the files that would make the library panic, overflow its stack, or exhaust the memory.

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

/// The library copies the full name of a scope for each of its members.
const NAME_BYTES_MAX: usize = 512;
const NAME_PARTS_MAX: usize = 48;
const OPTION_LEVELS_MAX: usize = 16;
/// The library can create an error for each pair of a number and a reserved range.
const RANGE_CHECKS_MAX: usize = 200_000;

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
    /// Whether the last file has an option of Confluent.
    pub uses_meta: bool,
}

impl Limits {
    pub fn new(drops_options: bool) -> Limits {
        Limits { drops_options, range_checks: 0, uses_meta: false }
    }

    pub fn check(&mut self, file: &mut FileDescriptorProto) -> Checked {
        self.uses_meta = false;
        let package = full_name("", file.package())?;
        check_options!(self, [&mut *file], file.extension, file.service);
        for service in &mut file.service {
            full_name(&package, service.name())?;
            check_options!(self, service.method);
        }
        self.types(&package, &mut file.message_type, &mut file.enum_type)
    }

    fn types(&mut self, scope: &str, messages: &mut [DescriptorProto], enums: &mut [EnumDescriptorProto]) -> Checked {
        check_options!(self, messages, enums);
        for item in enums {
            self.ranges(&full_name(scope, item.name())?, item.value.len(), item.reserved_range.len())?;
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
            self.ranges(&name, item.field.len(), item.reserved_range.len() + item.extension_range.len())?;
            check_options!(self, item.field, item.extension, item.oneof_decl, item.extension_range);
            self.types(&name, &mut item.nested_type, &mut item.enum_type)?;
        }
        Ok(())
    }

    fn ranges(&mut self, name: &str, numbers: usize, ranges: usize) -> Checked {
        self.range_checks += numbers * ranges;
        match self.range_checks {
            ..=RANGE_CHECKS_MAX => Ok(()),
            _ => Err(format!("{name} has too many reserved ranges. Join them with `to`")),
        }
    }

    fn options(&mut self, options: &mut Vec<UninterpretedOption>) -> Checked {
        if options.iter().any(|it| it.name.len() + levels(it.aggregate_value()) > OPTION_LEVELS_MAX) {
            return Err(format!("an option has more than {OPTION_LEVELS_MAX} levels of nesting"));
        }
        options.retain(|option| !self.drops_options || option.name.iter().all(|part| !part.is_extension));
        let mut names = options.iter().flat_map(|option| &option.name);
        self.uses_meta |= names.any(|name| name.name_part.trim_start_matches('.').starts_with("confluent."));
        Ok(())
    }
}

/// Escapes all other characters, because the lexer uses stack for each. They are valid only in strings and comments.
pub fn ascii(text: &str) -> String {
    let mut escaped = String::new();
    for byte in text.trim_start_matches('\u{feff}').bytes() {
        match byte.is_ascii() {
            true => escaped.push(byte.into()),
            false => escaped.extend(byte.escape_ascii().map(char::from)),
        }
    }
    escaped
}

fn full_name(scope: &str, name: &str) -> Result<String, String> {
    let full = [scope, name].join(if scope.is_empty() { "" } else { "." });
    if full.len() > NAME_BYTES_MAX || full.split('.').count() > NAME_PARTS_MAX {
        return Err(format!("the name {full:.60}… has more than {NAME_BYTES_MAX} bytes or {NAME_PARTS_MAX} levels"));
    }
    Ok(full)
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
