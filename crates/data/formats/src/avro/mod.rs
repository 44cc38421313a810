//! Apache Avro, with the rules of its Java library 1.12.
//! `docs/internals/decisions/schemas.md` explains why this uses no library.

mod compare;
mod decode;
mod encode;
mod outline;
mod parse;
mod print;

use std::any::Any;
use std::collections::HashMap;

use columns::outline::Outline;
use columns::{Logical, Payload, PreparedName};
use registry::{Flaw, ParsedSchema, Role};

use crate::Language;
pub use encode::{decimal, time_count};
use print::Style;

/// Each flaw repeats names, so all flaws can be far longer than the schema.
const FLAWS_MAX: usize = 1000;

/// An index into [`Avro::nodes`].
type Id = usize;

/// A schema as a graph of types, which can have cycles.
#[derive(Default)]
pub struct Avro {
    nodes: Vec<Node>,
    root: Id,
    /// The nodes before this one belong to references.
    first_own: Id,
}

#[derive(Default)]
struct Node {
    kind: Kind,
    meaning: Meaning,
    /// The full name of a named type, or else a keyword such as `long`.
    name: String,
    notes: Notes,
    /// The position of each field or symbol.
    positions: HashMap<String, usize>,
}

#[derive(Clone, Default)]
enum Kind {
    /// A name that is used before its definition. A complete schema has none.
    #[default]
    Undefined,
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(usize),
    Enum(Vec<String>),
    Array(Id),
    Map(Id),
    Union(Vec<Branch>),
    Record {
        fields: Vec<Field>,
        is_error: bool,
    },
}

/// A `logicalType` or `connect.name` that fits its base type.
#[derive(Clone, Copy, Default)]
enum Meaning {
    #[default]
    Plain,
    Logical(Logical),
    Decimal {
        precision: usize,
        scale: i32,
    },
    BigDecimal,
    Uuid,
    Duration,
}

const DURATION_FIELDS: [&str; 3] = ["months", "days", "milliseconds"];

#[derive(Clone, Copy)]
struct Branch {
    id: Id,
    /// Whether the value needs `{"NAME": …}` around it, because another record of the union has the same field names.
    is_labeled: bool,
    /// Whether a row needs the record's name, because another branch is an object too.
    /// That is so for each labeled branch.
    is_named: bool,
}

impl Branch {
    fn plain(id: Id) -> Branch {
        Branch { id, is_labeled: false, is_named: false }
    }
}

#[derive(Clone)]
struct Field {
    name: String,
    prepared: PreparedName,
    id: Id,
    /// `None` is ascending.
    order: Option<String>,
    notes: Notes,
}

/// The attributes that do not change the encoding.
#[derive(Clone, Default)]
struct Notes {
    doc: Option<String>,
    /// JSON, for a field or an enum.
    default: Option<String>,
    /// The aliases of a type are full names.
    aliases: Vec<String>,
    /// The name and the JSON of each other attribute.
    properties: Vec<(String, String)>,
}

impl Node {
    fn is_struct(&self) -> bool {
        matches!((&self.kind, self.meaning), (Kind::Record { .. }, Meaning::Plain))
    }

    fn is_named(&self) -> bool {
        matches!(self.kind, Kind::Record { .. } | Kind::Enum(_) | Kind::Fixed(_) | Kind::Undefined)
    }

    fn fields(&self) -> &[Field] {
        if let Kind::Record { fields, .. } = &self.kind { fields } else { &[] }
    }
}

/// Returns the namespace and the rest of a full name.
fn split_name(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}

impl Avro {
    /// Describes a type for a message.
    fn describe(&self, id: Id) -> String {
        let Node { kind, name, .. } = &self.nodes[id];
        match kind {
            Kind::Record { .. } => format!("record {name}"),
            Kind::Enum(_) => format!("enum {name}"),
            Kind::Fixed(size) => format!("fixed {name} of {size} bytes"),
            Kind::Union(branches) => format!("[{}]", listed(branches.iter().map(|it| &self.nodes[it.id].name))),
            _ => name.clone(),
        }
    }

    /// Checks the names and the defaults. Readers skip this, because older registries have accepted such schemas.
    fn flaws(&self) -> Vec<Flaw> {
        let names = || self.nodes[self.first_own..].iter().flat_map(name_flaws);
        let defaults = encode::wrong_defaults(self).map(|reason| Flaw { reason, is_common: false });
        // The common flaws must not displace the others.
        let rare = names().filter(|flaw| !flaw.is_common).chain(defaults);
        rare.chain(names().filter(|flaw| flaw.is_common)).take(FLAWS_MAX).collect()
    }
}

/// Unlike the specification, Java accepts the letters of all languages, and until Avro 1.11 any namespace.
fn name_flaws(node: &Node) -> impl Iterator<Item = Flaw> {
    let (space, own) = split_name(&node.name);
    let symbols = if let Kind::Enum(symbols) = &node.kind { &symbols[..] } else { &[] };
    let members = node.fields().iter().map(|field| &field.name).chain(symbols).map(String::as_str);
    let names = members.chain([own]).map(|name| (name, &*node.name, is_identifier(name)));
    let spaces = space.split_terminator('.').map(move |part| (part, space, true));
    let invalid = spaces.chain(names).filter(|(name, ..)| !name.is_ascii() || !is_identifier(name));
    invalid.map(|(name, scope, is_common)| Flaw {
        reason: format!(
            "the name `{name}` in `{scope}` is invalid. Use only A-Z, a-z, 0-9 and _, and do not start with a digit"
        ),
        is_common,
    })
}

fn is_identifier(name: &str) -> bool {
    name.starts_with(|it: char| !it.is_ascii_digit()) && name.chars().all(|it| it.is_alphanumeric() || it == '_')
}

/// Joins the first names for a message.
fn listed<'a>(mut names: impl Iterator<Item = &'a String>) -> String {
    let first = Vec::from_iter(names.by_ref().take(10).map(String::as_str)).join(", ");
    if names.next().is_some() { first + ", …" } else { first }
}

impl Language for Avro {
    fn parsed(&self, normalize: bool) -> Result<ParsedSchema, String> {
        let identity = print::schema(self, Style::Normalized)?;
        let text = if normalize { identity.clone() } else { print::schema(self, Style::Stored)? };
        Ok(ParsedSchema { text, identity, flaws: self.flaws() })
    }

    fn incompatibilities(&self, writer: &dyn Any, new: Role) -> Option<Vec<String>> {
        Some(compare::incompatibilities(self, writer.downcast_ref()?, new))
    }

    fn decode(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String> {
        Ok(decode::value(self, bytes, out)?)
    }

    fn example(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String> {
        Ok(decode::example(self, bytes, out)?)
    }

    fn outline(&self, bytes: &[u8], outline: &mut Outline) -> Result<(), String> {
        outline::describe(self, bytes, outline)
    }

    fn variant(&self, bytes: &[u8]) -> u64 {
        decode::root(self, bytes).map_or(0, |branch| branch.id as u64)
    }

    fn encode(&self, json: &str) -> Result<Vec<u8>, String> {
        encode::value(self, json)
    }
}
