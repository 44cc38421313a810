//! The names that Confluent's registry accepts, and the libraries reject.
//!
//! - The parser reads only ASCII identifiers. It gets `shop-db` in an [`escaped`] form, and the descriptor gets the
//!   name back.
//! - The linker rejects `_id` beside `id`, and a value in two enums of one scope. Such a name keeps a suffix in the
//!   descriptor, such as `_id#1`. So the name of each field and enum value must pass [`declared`].

use std::collections::{HashMap, HashSet};

use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DynamicMessage, ReflectMessage, Value};

use crate::tokens::{is_in_word, proto_tokens};

/// Precedes the six hex digits of a character. It survives the change of case in the name of a map's entry.
const ESCAPE: &str = "YEOULX";
const SUFFIX: char = '#';

/// Returns the name that the schema gives to a field or an enum value.
pub fn declared(name: &str) -> &str {
    name.split_once(SUFFIX).map_or(name, |(name, _)| name)
}

/// Makes each name in `.proto` text an identifier.
pub fn escaped(text: &str) -> String {
    let mut out = String::new();
    let mut last_word = "";
    for token in proto_tokens(text) {
        let is_word = token.starts_with(is_in_word);
        let is_reserved = last_word == "reserved" && token.starts_with(['"', '\'']);
        let is_name = is_reserved || (is_word && !is_number(token));

        for (letter, before) in token.chars().zip(".".chars().chain(token.chars())) {
            let is_valid = match letter {
                '0'..='9' => before != '.' && !is_reserved,
                '_' => !is_reserved,
                _ => letter.is_ascii() && letter != '-',
            };
            if is_name && !is_valid {
                out += &format!("{ESCAPE}{:06X}", u32::from(letter));
            } else {
                out.push(letter);
            }
        }
        if is_word {
            last_word = token;
        }
    }
    out
}

fn is_number(word: &str) -> bool {
    ["-", "+", "0x", "0X"].iter().any(|start| word.starts_with(start))
        || word.trim_end_matches(['f', 'F']).parse::<f64>().is_ok()
}

/// The reverse of [`escaped`].
pub fn unescaped(text: &str) -> String {
    let restore = |part: &str| {
        let (digits, rest) = part.split_at_checked(6)?;
        Some(format!("{}{rest}", char::from_u32(u32::from_str_radix(digits, 16).ok()?)?))
    };
    let mut parts = text.split(ESCAPE);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |all, part| all + &restore(part).unwrap_or_else(|| [ESCAPE, part].concat()))
}

/// Changes each element of an encoded file. Unlike `FileDescriptorProto`, this keeps custom options.
pub fn edited(file: &[u8], edit: fn(&mut DynamicMessage)) -> Result<Vec<u8>, String> {
    fn visit(element: &mut DynamicMessage, edit: fn(&mut DynamicMessage)) {
        edit(element);
        for child in values(element, |_| true).filter_map(Value::as_message_mut) {
            visit(child, edit);
        }
    }
    let kind = FileDescriptorProto::default().descriptor();
    let mut file = DynamicMessage::decode(kind, file).map_err(|error| error.to_string())?;
    visit(&mut file, edit);
    Ok(file.encode_to_vec())
}

pub fn unescape(element: &mut DynamicMessage) {
    for text in values(element, |_| true).filter_map(Value::as_string_mut) {
        *text = unescaped(text);
    }
}

/// Two equal names in one message or enum remain an error.
pub fn add_suffixes(scope: &mut DynamicMessage) {
    let mut similar = HashMap::<String, Vec<String>>::new();
    for field in children(scope, "field") {
        let name = name_of(field);
        let spellings = similar.entry(name.replace('_', "").to_lowercase()).or_default();
        let index = spellings.iter().position(|other| *other == name).unwrap_or(spellings.len());
        spellings.push(name);
        if index > 0 {
            add_suffix(field, index);
        }
    }

    let mut taken = HashSet::<String>::new();
    for (index, item) in children(scope, "enum_type").enumerate() {
        let own = Vec::from_iter(children(item, "value").map(|value| name_of(value)));
        let repeated = children(item, "value").filter(|value| taken.contains(&name_of(value)));
        for value in repeated {
            add_suffix(value, index);
        }
        taken.extend(own);
    }
}

fn add_suffix(element: &mut DynamicMessage, index: usize) {
    for name in names(element) {
        *name += &format!("{SUFFIX}{index}");
    }
}

pub fn remove_suffix(element: &mut DynamicMessage) {
    let name = name_of(element);
    let suffix = &name[declared(&name).len()..];
    for name in names(element) {
        *name = name.strip_suffix(suffix).unwrap_or(name).to_owned();
    }
}

fn name_of(element: &DynamicMessage) -> String {
    element.get_field_by_name("name").and_then(|name| name.as_str().map(str::to_owned)).unwrap_or_default()
}

fn names(element: &mut DynamicMessage) -> impl Iterator<Item = &mut String> {
    values(element, |key| key == "name" || key == "json_name").filter_map(Value::as_string_mut)
}

fn children<'a>(element: &'a mut DynamicMessage, list: &'a str) -> impl Iterator<Item = &'a mut DynamicMessage> {
    values(element, move |key| key == list).filter_map(Value::as_message_mut)
}

/// Returns the values of some attributes, and the items of those that are lists.
fn values(element: &mut DynamicMessage, is_wanted: impl Fn(&str) -> bool) -> impl Iterator<Item = &mut Value> {
    let wanted = element.fields_mut().filter(move |(field, _)| is_wanted(field.name()));
    wanted.flat_map(|(_, value)| match value {
        Value::List(items) => items.as_mut_slice(),
        single => std::slice::from_mut(single),
    })
}
