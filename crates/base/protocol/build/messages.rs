//! Generates all messages: one module for each, and the enums over messages with keys.

use crate::schema::{Kind, Message};
use crate::structs;

/// Generates a module for each message and re-exports the messages.
pub fn modules(messages: &[&Message]) -> String {
    let mut text = String::new();
    for message in messages {
        let module = snake(&message.name);
        text += &format!("/// `{}` and the structs inside it.\npub mod {module} {{\nuse super::*;\n", message.name);
        for def in &message.structs {
            let is_other_message = |other: &&Message| other.name == def.name && other.name != message.name;
            if def.fields.is_empty() && messages.iter().any(is_other_message) {
                text += &format!("pub use super::{};\n", def.name);
            } else {
                text += &structs::generate(message, def);
            }
        }

        text += &traits(message);
        text += &format!("}}\npub use {module}::{};\n", message.name);
    }
    text
}

fn traits(message: &Message) -> String {
    let name = &message.name;
    let key = message.key.unwrap_or_default();
    let mut text = format!(
        "impl Message for {name} {{\nconst NAME: &'static str = {name:?};\nconst MIN_VERSION: i16 = {};\n\
         const MAX_VERSION: i16 = {};\nconst FLEXIBLE_FROM: Option<i16> = {:?};\n{}}}\n",
        message.versions.min,
        message.versions.max,
        message.flexible_from,
        accessors(message)
    );

    match message.kind {
        Kind::Request => {
            let response = response_name(message);
            text += &format!(
                "impl Request for {name} {{\nconst API_KEY: ApiKey = ApiKey({key});\ntype Response = super::{response};\n}}\n"
            );
        }
        Kind::Metadata | Kind::CoordinatorKey | Kind::CoordinatorValue => {
            text += &format!("impl Record for {name} {{\nconst KEY: i16 = {key};\n}}\n");
        }
        Kind::Response | Kind::Header | Kind::Data => {}
    }
    text
}

/// Generates the methods of `Message` for the fields that many responses share.
fn accessors(message: &Message) -> String {
    let mut text = String::new();
    for (name, ty) in [("throttle_time_ms", "i32"), ("error_code", "i16")] {
        if message.structs[0].fields.iter().any(|field| field.name == name) {
            text += &format!("fn {name}(&self) -> {ty} {{ self.{name} }}\n");
            text += &format!("fn set_{name}(&mut self, value: {ty}) {{ self.{name} = value; }}\n");
        }
    }
    text
}

fn response_name(request: &Message) -> String {
    request
        .name
        .strip_suffix("Request")
        .map(|stem| format!("{stem}Response"))
        .expect("the name of a request ends in Request")
}

/// Generates an enum over messages that are identified by a key, with a decoder.
pub fn keyed_enum(name: &str, doc: &str, suffix: &str, messages: &[&Message]) -> String {
    let variants: Vec<(String, &Message)> = messages
        .iter()
        .filter(|message| !message.versions.is_empty())
        .map(|message| (message.name.strip_suffix(suffix).unwrap_or(&message.name).to_owned(), *message))
        .collect();
    let each = |line: &dyn Fn(&str, &Message) -> String| -> String {
        variants.iter().map(|(variant, message)| line(variant, message)).collect()
    };

    let text = format!(
        "/// {doc}\n#[derive(Clone, Debug, PartialEq)]\npub enum {name} {{\n{}}}\nimpl {name} {{\n{}{}}}\n{}",
        each(&|variant, message| format!("/// Key {}.\n{variant}({}),\n", message.key.unwrap_or(0), message.name)),
        keyed_decoder(name, &each),
        keyed_methods(&each),
        each(&|variant, message| format!(
            "impl From<{0}> for {name} {{\nfn from(message: {0}) -> {name} {{ {name}::{variant}(message) }}\n}}\n",
            message.name
        )),
    );
    text
}

type Each<'a> = dyn Fn(&dyn Fn(&str, &Message) -> String) -> String + 'a;

fn keyed_decoder(name: &str, each: &Each<'_>) -> String {
    format!(
        "/// Decodes the message with this key.\n///\n/// # Errors\n\
         /// [`DecodeError::UnknownKey`] before it reads anything, or those of [`Message::decode`].\n\
         pub fn decode(key: i16, r: &mut Reader, version: i16) -> Result<Self, DecodeError> {{\nOk(match key {{\n{}\
         _ => return Err(DecodeError::UnknownKey {{ name: {name:?}, key }}),\n}})\n}}\n",
        each(&|variant, message| format!(
            "{} => Self::{variant}(Message::decode(r, version)?),\n",
            message.key.unwrap_or_default()
        ))
    )
}

fn keyed_methods(each: &Each<'_>) -> String {
    format!(
        "/// Encodes the message, without its key and version.\n///\n/// # Errors\n/// Those of [`Message::encode`].\n\
         pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {{\nmatch self {{\n{}}}\n}}\n\
         /// Returns the key of the message.\npub fn key(&self) -> i16 {{\nmatch self {{\n{}}}\n}}\n\
         /// Returns Kafka's name of the message.\npub fn name(&self) -> &'static str {{\nmatch self {{\n{}}}\n}}\n",
        each(&|variant, _| format!("Self::{variant}(message) => message.encode(w, version),\n")),
        each(&|variant, message| format!("Self::{variant}(_) => {},\n", message.key.unwrap_or_default())),
        each(&|variant, message| format!("Self::{variant}(_) => {:?},\n", message.name)),
    )
}

/// Converts to snake case: `KRaftVersionRecord` becomes `k_raft_version_record`.
pub fn snake(name: &str) -> String {
    let mut text = String::new();
    for (index, letter) in name.char_indices() {
        if letter.is_uppercase() && index > 0 {
            text.push('_');
        }
        text.push(letter.to_ascii_lowercase());
    }
    text
}
