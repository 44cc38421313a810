//! Parses the message schemas in `schemas/`, for decoders that select messages by name at run time. Pure.

use std::iter::Peekable;
use std::str::Lines;
use std::sync::LazyLock;

/// A schema file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    Metadata,
    Groups,
    Transactions,
    Shares,
    Messages,
}

impl Table {
    /// Returns the messages. The file is parsed on first use.
    fn messages(self) -> &'static [Message] {
        static METADATA: LazyLock<Vec<Message>> = LazyLock::new(|| {
            [
                parse(include_str!("../../../../schemas/metadata-records.txt")),
                parse(include_str!("../../../../schemas/erasure.txt")),
                parse(include_str!("../../../../schemas/tier.txt")),
            ]
            .concat()
        });
        static GROUPS: LazyLock<Vec<Message>> =
            LazyLock::new(|| parse(include_str!("../../../../schemas/group-records.txt")));
        static TRANSACTIONS: LazyLock<Vec<Message>> =
            LazyLock::new(|| parse(include_str!("../../../../schemas/transaction-records.txt")));
        static SHARES: LazyLock<Vec<Message>> =
            LazyLock::new(|| parse(include_str!("../../../../schemas/share-records.txt")));
        static MESSAGES: LazyLock<Vec<Message>> =
            LazyLock::new(|| parse(include_str!("../../../../schemas/messages.txt")));
        match self {
            Table::Metadata => &METADATA,
            Table::Groups => &GROUPS,
            Table::Transactions => &TRANSACTIONS,
            Table::Shares => &SHARES,
            Table::Messages => &MESSAGES,
        }
    }

    /// Returns the message of this kind and key, for example a metadata record.
    pub fn message(self, kind: &str, key: i16) -> Option<&'static Message> {
        self.messages().iter().find(|message| message.kind == kind && message.key == Some(key))
    }
}

fn parse(table: &'static str) -> Vec<Message> {
    table.split("\n\n").map(|block| Message::parse(block.trim_start())).collect()
}

/// A range of versions, inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    min: i16,
    max: i16,
}

impl Versions {
    const NONE: Versions = Versions { min: 0, max: -1 };

    /// Parses `3+`, `1-2`, `0` or `none`.
    fn parse(text: &str) -> Versions {
        let number = |text: &str| text.parse().unwrap_or(-1);
        match (text.strip_suffix('+'), text.split_once('-')) {
            (Some(min), _) => Versions { min: number(min), max: i16::MAX },
            (None, Some((min, max))) => Versions { min: number(min), max: number(max) },
            (None, None) if text == "none" => Versions::NONE,
            (None, None) => Versions { min: number(text), max: number(text) },
        }
    }

    /// Returns whether the range contains a version.
    pub fn contains(self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }
}

/// A field of a message or struct.
#[derive(Clone, Debug)]
pub struct Field {
    pub name: &'static str,
    /// The type in the schema, for example `i32`, `[string]` or the name of a struct.
    pub kind: &'static str,
    pub versions: Versions,
    pub nullable: Versions,
    pub tag: Option<(u32, Versions)>,
    /// The default value, if the schema defines one.
    default: Option<&'static str>,
    /// The fields of an inline struct.
    pub fields: Vec<Field>,
}

impl Field {
    /// Returns whether a JSON value is the default of the field.
    pub fn is_default(&self, value: &str) -> bool {
        match self.default {
            Some("null") => value == "null",
            Some(default) if default != "None" => value == default,
            _ => matches!(value, "0" | "false" | "\"\"" | "[]" | "\"AAAAAAAAAAAAAAAAAAAAAA\""),
        }
    }
}

/// The schema of a message.
#[derive(Clone, Debug)]
pub struct Message {
    kind: &'static str,
    key: Option<i16>,
    pub name: &'static str,
    pub versions: Versions,
    pub flexible: Versions,
    pub fields: Vec<Field>,
    structs: Vec<Field>,
}

impl Message {
    /// Finds a protocol message by its name.
    pub fn of_name(name: &str) -> Option<&'static Message> {
        Table::Messages.messages().iter().find(|message| message.name == name)
    }

    fn parse(block: &'static str) -> Message {
        let mut lines = block.lines().peekable();
        let head = lines.next().unwrap_or_default();
        let word = |name: &str| head.split(' ').find_map(|word| word.strip_prefix(name));
        let versions = |name: &str| word(name).map_or(Versions::NONE, Versions::parse);
        let all = parse_fields(&mut lines, 2);
        let (structs, fields) = all.into_iter().partition(|field| field.kind == "struct");
        Message {
            kind: head.split(' ').next().unwrap_or_default(),
            key: word("key=").and_then(|key| key.parse().ok()),
            name: head.split(' ').nth(1).unwrap_or_default(),
            versions: versions("versions="),
            flexible: versions("flexible="),
            fields,
            structs,
        }
    }

    /// Returns the fields of the struct: an inline struct, one that several fields share, or one that several metadata
    /// records share.
    pub fn struct_of<'a>(&'a self, field: &'a Field) -> Option<&'a [Field]> {
        if !field.fields.is_empty() {
            return Some(&field.fields);
        }

        let name = field.kind.trim_start_matches('[').trim_end_matches(']');
        if let Some(shared) = self.structs.iter().find(|shared| shared.name == name) {
            return Some(&shared.fields);
        }
        let record = Table::Metadata.messages().iter().find(|record| record.name == name)?;
        Some(&record.fields)
    }
}

fn parse_fields(lines: &mut Peekable<Lines<'static>>, indent: usize) -> Vec<Field> {
    let depth = |line: &str| line.len() - line.trim_start().len();
    let mut fields: Vec<Field> = Vec::new();
    while let Some(line) = lines.peek() {
        match depth(line) {
            here if here < indent => break,
            here if here > indent => {
                let inner = parse_fields(lines, here);
                if let Some(field) = fields.last_mut() {
                    field.fields = inner;
                }
            }
            _ => {
                fields.push(parse_field(line.trim_start()));
                lines.next();
            }
        }
    }
    fields
}

fn parse_field(line: &'static str) -> Field {
    let mut words = line.split(' ');
    let first = words.next().unwrap_or_default();
    let second = words.next().unwrap_or_default();
    let versions = Versions::parse(words.next().unwrap_or_default());

    let attribute = |name: &str| line.split(' ').find_map(|word| word.strip_prefix(name));
    let tag = attribute("tag=").and_then(|tag| tag.split_once('@'));
    let (name, kind) = if first == "struct" { (second, first) } else { (first, second) };
    Field {
        name,
        kind,
        versions,
        nullable: attribute("nullable=").map_or(Versions::NONE, Versions::parse),
        default: attribute("default="),
        tag: tag.and_then(|(number, versions)| Some((number.parse().ok()?, Versions::parse(versions)))),
        fields: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_found_by_its_key_and_its_name() {
        let record = Table::Metadata.message("metadata", 3).unwrap();
        assert_eq!(record.name, "PartitionRecord");
        assert_eq!(record.fields[0].name, "partition_id");
        assert!(record.flexible.contains(0));
        let group = Table::Groups.message("coordinator-value", 2).unwrap();
        let members = group.fields.last().unwrap();
        assert_eq!(members.kind, "[MemberMetadata]");
        assert_eq!(group.struct_of(members).unwrap()[0].name, "member_id");
        assert_eq!(Message::of_name("VotersRecord").unwrap().name, "VotersRecord");
        assert!(!group.flexible.contains(3) && group.flexible.contains(4));
    }

    #[test]
    fn a_default_follows_from_the_schema_or_the_type() {
        let transaction = Table::Transactions.message("coordinator-value", 0).unwrap();
        let is_default = |name: &str, value: &str| {
            transaction.fields.iter().find(|field| field.name == name).unwrap().is_default(value)
        };
        assert!(is_default("next_producer_id", "-1") && !is_default("next_producer_id", "0"));
        assert!(is_default("client_transaction_version", "0"));
        assert!(is_default("transaction_timeout_ms", "0") && !is_default("transaction_timeout_ms", "-1"));
    }

    #[test]
    fn versions_are_parsed_as_ranges() {
        assert!(Versions::parse("2+").contains(7) && !Versions::parse("2+").contains(1));
        assert!(Versions::parse("1-2").contains(2) && !Versions::parse("1-2").contains(3));
        assert!(Versions::parse("0").contains(0) && !Versions::parse("none").contains(0));
    }
}
