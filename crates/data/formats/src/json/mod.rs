//! JSON Schema, from draft 4 to 2020-12. A schema is a graph of nodes, in which a `$ref` is an edge.

mod bundle;
mod compatibility;
mod compile;
mod decode;
mod encode;
mod outline;
mod references;
mod validate;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use columns::json::{Document, Kind, quote};
use columns::outline::Outline;
use columns::{Payload, Primitive};
use indexmap::IndexMap;
use regex_automata::meta::Regex;
use registry::{ParsedSchema, Role, Source};

use crate::Language;

/// The position of a node.
type Id = usize;
const ANY: Id = 0;
const NEVER: Id = 1;
const ROOT: Id = 2;

/// The limits for a comparison. References can make it endless or exponential.
const STEPS_MAX: usize = 2_000_000;
const DEPTH_MAX: usize = 400;

pub struct JsonSchema {
    source: Source,
    nodes: Vec<Node>,
    /// Only producers need it.
    validator: OnceLock<Result<jsonschema::Validator, String>>,
}

/// A schema with several kinds of keywords is an `allOf`, and a list of types is an `anyOf`, as in Confluent's
/// verdicts.
enum Node {
    Any,
    Never,
    Reference(Id),
    Typed(Box<Typed>),
    /// `enum` or `const`, with the [`comparable`] text of each value.
    Values(&'static str, BTreeSet<String>),
    /// `allOf`, `anyOf` or `oneOf`.
    Combined(&'static str, Vec<Id>),
    Not(Id),
    /// `if`, `then` and `else`.
    Conditional,
}

/// The keywords for one type.
#[derive(Default)]
struct Typed {
    name: &'static str,
    /// Whether the schema lacks `type`, so that it permits all values of other types.
    is_implied: bool,
    /// Whether Connect's converter takes the value for bytes.
    is_bytes: bool,
    connect: Option<Box<columns::ConnectType>>,
    /// The keywords with a number, such as `maxLength`.
    bounds: BTreeMap<&'static str, f64>,
    pattern: Option<Pattern>,
    time: Option<Primitive>,
    properties: IndexMap<String, Id>,
    patterns: Vec<(Pattern, Id)>,
    required: BTreeSet<String>,
    /// The properties with a default.
    defaults: BTreeSet<String>,
    /// Those whose default is not null.
    filled: BTreeSet<String>,
    /// The other properties that a property needs.
    dependent_names: BTreeMap<String, BTreeSet<String>>,
    dependent_schemas: BTreeMap<String, Id>,
    /// The first items.
    tuple: Vec<Id>,
    is_unique: bool,
    /// All other properties or items.
    rest: Id,
    unevaluated: Id,
}

struct Pattern {
    text: String,
    regex: OnceLock<Option<Regex>>,
}

impl Pattern {
    /// Returns `None` for an expression that cannot run in linear time and little memory.
    fn matches(&self, text: &str) -> Option<bool> {
        // In JSON Schema, these classes have only ASCII.
        let ascii = |part: &str| part.replace(r"\w", "[0-9A-Za-z_]").replace(r"\d", "[0-9]");
        let build = || {
            let pattern = Vec::from_iter(self.text.split(r"\\").map(ascii)).join(r"\\");
            Regex::builder().configure(config::bounded_regex(100_000)).build(&pattern).ok()
        };
        Some(self.regex.get_or_init(build).as_ref()?.is_match(text))
    }
}

impl JsonSchema {
    pub fn parse(source: &Source) -> Result<JsonSchema, String> {
        Ok(JsonSchema { nodes: compile::compile(source)?, source: source.clone(), validator: OnceLock::new() })
    }

    /// The compiler has shortened each chain of references to one step.
    fn resolve(&self, id: Id) -> Id {
        if let Node::Reference(target) = self.nodes[id] { target } else { id }
    }

    fn node(&self, id: Id) -> &Node {
        &self.nodes[self.resolve(id)]
    }
}

impl Language for JsonSchema {
    fn parsed(&self, normalize: bool) -> Result<ParsedSchema, String> {
        let mut text = String::new();
        let mut identity = String::new();
        let mut nodes = Vec::new();
        let document = Document::parse_value(self.source.text.as_bytes(), &mut nodes)?;
        compact(&document, 0, normalize, &mut text);
        // Karapace sorts the keys of a schema before it stores it.
        compact(&document, 0, true, &mut identity);
        Ok(ParsedSchema { text, identity, flaws: Vec::new() })
    }

    fn incompatibilities(&self, writer: &dyn Any, new: Role) -> Option<Vec<String>> {
        Some(compatibility::compare(self, writer.downcast_ref()?, new))
    }

    fn decode(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String> {
        let mut tokens = Vec::new();
        let text = config::as_utf8(bytes);
        Ok(self.write(&self.alternatives([ROOT]), &Document::parse_value(&text, &mut tokens)?, 0, out)?)
    }

    fn decode_exactly(&self, bytes: &[u8], out: &mut Payload) -> Result<(), String> {
        let mut tokens = Vec::new();
        let text = config::as_utf8(bytes);
        let json = Document::parse_value(&text, &mut tokens)?;
        outline::check_names(self, &json)?;
        Ok(self.write(&self.alternatives([ROOT]), &json, 0, out)?)
    }

    fn outline(&self, _: &[u8], outline: &mut Outline) -> Result<(), String> {
        outline::describe(self, outline);
        Ok(())
    }

    fn example(&self, _: &[u8], out: &mut Payload) -> Result<(), String> {
        Ok(self.write_example(self.alternatives([ROOT]), &mut Vec::new(), out)?)
    }

    fn encode(&self, json: &str) -> Result<Vec<u8>, String> {
        let json = self.with_connect_forms(json)?;
        let validator = self.validator.get_or_init(|| validate::build(&self.source));
        validate::validate(validator.as_ref().map_err(String::clone)?, &json)?;

        // Confluent's serializers write no spaces, and equal keys need equal bytes.
        let mut text = String::new();
        compact(&Document::parse_value(json.as_bytes(), &mut Vec::new())?, 0, false, &mut text);
        Ok(text.into_bytes())
    }
}

/// Appends a value without white space. Numbers keep their digits.
fn compact(json: &Document, at: usize, sorts: bool, out: &mut String) {
    let (brackets, mut children) = match json.token(at).kind {
        Kind::Object => (['{', '}'], Vec::from_iter(json.members(at).map(|at| (Some(json.text(at - 1)), at)))),
        Kind::Array => (['[', ']'], json.elements(at).map(|at| (None, at)).collect()),
        Kind::EscapedText => return quote(&json.text(at), out),
        _ => return out.push_str(json.source(at)),
    };
    if sorts {
        children.sort();
    }

    out.push(brackets[0]);
    for (position, (name, at)) in children.into_iter().enumerate() {
        if position > 0 {
            out.push(',');
        }
        if let Some(name) = name {
            quote(&name, out);
            out.push(':');
        }
        compact(json, at, sorts, out);
    }
    out.push(brackets[1]);
}

/// Returns the same text for equal values.
fn comparable(json: &Document, at: usize) -> String {
    let mut text = String::new();
    compact(json, at, true, &mut text);
    let has_fraction = json.token(at).kind == Kind::Decimal && !text.contains(['e', 'E']);
    if has_fraction { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
}

/// Tolerates the rounding of doubles, so that 19.99 is a multiple of 0.01.
fn is_multiple(number: f64, factor: f64) -> bool {
    let times = number / factor;
    (times - times.round()).abs() <= times.abs() * 2.0 * f64::EPSILON
}
