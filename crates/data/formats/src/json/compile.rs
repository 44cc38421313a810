//! Checks the keywords of a schema, and turns it into nodes. Each subschema is compiled once, without recursion.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use columns::Primitive;
use columns::json::{Document, Kind, quote};
use registry::{LEVELS_MAX, SCHEMA_BYTES_MAX, Source};
use serde::de::{DeserializeOwned, IgnoredAny};

use super::references::{Files, is_draft};
use super::{ANY, Id, NEVER, Node, Pattern, Typed, comparable};

const NODES_MAX: usize = 200_000;
/// Further or longer regular expressions never run.
const PATTERNS_MAX: usize = 1000;
const PATTERN_BYTES_MAX: usize = 2000;

/// A type, its keywords with a number, and the other keywords that imply it.
type Type = (&'static str, &'static [&'static str], &'static [&'static str]);
const NUMBER_BOUNDS: &[&str] = &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"];
#[rustfmt::skip]
const TYPES: [Type; 7] = [
    ("object", &["minProperties", "maxProperties"], &["properties", "required", "additionalProperties", "patternProperties",
        "dependencies", "dependentRequired", "dependentSchemas", "unevaluatedProperties", "propertyNames"]),
    ("array", &["minItems", "maxItems", "minContains", "maxContains"],
        &["items", "prefixItems", "additionalItems", "uniqueItems", "unevaluatedItems", "contains"]),
    ("string", &["minLength", "maxLength"], &["pattern", "format"]),
    ("number", NUMBER_BOUNDS, &[]),
    ("integer", NUMBER_BOUNDS, &[]),
    ("boolean", &[], &[]),
    ("null", &[], &[]),
];

type Compiled<T> = Result<T, String>;

pub fn compile(source: &Source) -> Compiled<Vec<Node>> {
    let text = all_files(source)?;
    let mut tokens = Vec::new();
    let json = Document::parse(text.as_bytes(), &mut tokens).map_err(|why| why.replace("the value", "the schema"))?;
    let files = Files::new(json)?;
    let nodes = vec![Node::Any, Node::Never];
    let mut compiler = Compiler { json, files, nodes, ids: BTreeMap::new(), pending: Vec::new(), patterns: 0 };

    if let Some(root) = json.members(0).next() {
        compiler.id(root);
    }
    while let Some((at, id)) = compiler.pending.pop() {
        compiler.nodes[id] = compiler.node(at).map_err(|why| format!("at {:.500}: {why}", pointer(&json, at)))?;
        if compiler.nodes.len() > NODES_MAX {
            return Err(format!("the schema has more than {NODES_MAX} subschemas"));
        }
    }
    shorten_references(compiler.nodes)
}

pub fn all_files(source: &Source) -> Compiled<String> {
    let mut all = String::new();
    for (name, text) in [("", &source.text)].into_iter().chain(source.references.iter().map(|it| (&*it.0, &it.1))) {
        if text.len() > SCHEMA_BYTES_MAX {
            return Err("the schema has more than 1 MiB".to_owned());
        }
        let file = if name.is_empty() { "the schema" } else { name };
        serde_json::from_str::<IgnoredAny>(text).map_err(|error| format!("{file} is not valid JSON: {error}"))?;
        all.push(if all.is_empty() { '{' } else { ',' });
        quote(name, &mut all);
        all.extend([":", text]);
    }
    Ok(all + "}")
}

/// Returns the file and the JSON pointer of a token.
fn pointer(json: &Document, target: usize) -> String {
    let mut at = 0;
    let mut path = String::new();
    while at != target {
        let is_object = json.token(at).kind == Kind::Object;
        let children = if is_object { json.members(at) } else { json.elements(at) };
        let Some((position, child)) = children.take_while(|child| *child <= target).enumerate().last() else { break };
        let step = if is_object { json.text(child - 1) } else { position.to_string().into() };
        path.extend(if at == 0 { [&*step, "#"] } else { ["/", &*step] });
        at = child;
    }
    path
}

fn shorten_references(mut nodes: Vec<Node>) -> Compiled<Vec<Node>> {
    for id in (0..nodes.len()).rev() {
        let next = |id: &Id| if let Node::Reference(target) = nodes[*id] { Some(target) } else { None };
        match std::iter::successors(next(&id), next).take(LEVELS_MAX).last() {
            Some(last) if next(&last).is_some() => return Err("a `$ref` leads only to further `$ref`s".to_owned()),
            Some(last) => nodes[id] = Node::Reference(last),
            None => {}
        }
    }
    Ok(nodes)
}

struct Compiler<'a> {
    json: Document<'a>,
    files: Files<'a>,
    nodes: Vec<Node>,
    /// The node of each token.
    ids: BTreeMap<usize, Id>,
    pending: Vec<(usize, Id)>,
    patterns: usize,
}

impl Compiler<'_> {
    fn id(&mut self, at: usize) -> Id {
        *self.ids.entry(at).or_insert_with(|| {
            self.pending.push((at, self.nodes.len()));
            self.nodes.push(Node::Any);
            self.nodes.len() - 1
        })
    }

    fn subschema(&mut self, at: usize, keyword: &str) -> Id {
        self.files.member(at, keyword).map_or(ANY, |at| self.id(at))
    }

    fn value<T: DeserializeOwned>(&self, at: usize, keyword: &str, needed: &str) -> Compiled<Option<T>> {
        let value = self.files.member(at, keyword).map(|at| serde_json::from_str(self.json.source(at)));
        value.transpose().map_err(|_| format!("`{keyword}` must be {needed}"))
    }

    /// Returns the values in a keyword's array or object.
    fn children(&self, at: usize, keyword: &str, kind: Kind) -> Compiled<Vec<usize>> {
        let Some(at) = self.files.member(at, keyword) else { return Ok(Vec::new()) };
        match (kind, self.json.token(at).kind) {
            (Kind::Array, Kind::Array) => Ok(self.json.elements(at).collect()),
            (Kind::Object, Kind::Object) => Ok(self.json.members(at).collect()),
            _ => Err(format!("`{keyword}` must be an {}", if kind == Kind::Array { "array" } else { "object" })),
        }
    }

    fn combine(&mut self, keyword: &'static str, parts: Vec<Node>) -> Node {
        let first = self.nodes.len();
        self.nodes.extend(parts);
        Node::Combined(keyword, (first..self.nodes.len()).collect())
    }

    fn node(&mut self, at: usize) -> Compiled<Node> {
        match self.json.token(at).kind {
            Kind::Object | Kind::True => {}
            Kind::False => return Ok(Node::Reference(NEVER)),
            _ => return Err("a schema must be an object, true or false".to_owned()),
        }

        let mut parts = Vec::from_iter(self.reference(at)?);
        // Older drafts ignore the keywords beside a `$ref`.
        if parts.is_empty() || self.files.is_modern(at) {
            parts.extend(self.types(at)?);
            parts.extend(self.untyped(at)?);
        }
        Ok(if parts.len() > 1 { self.combine("allOf", parts) } else { parts.pop().unwrap_or(Node::Reference(ANY)) })
    }

    fn reference(&mut self, at: usize) -> Compiled<Option<Node>> {
        let Some(address) = self.value::<String>(at, "$ref", "a string")? else { return Ok(None) };
        match self.files.target(at, &address) {
            Some(target) => Ok(Some(Node::Reference(self.id(target)))),
            None if is_draft(&address) => Ok(Some(Node::Reference(ANY))),
            None => Err(format!(
                "the `$ref` \"{address}\" has no target. Define it, or register its file and add a reference with that name"
            )),
        }
    }

    fn untyped(&mut self, at: usize) -> Compiled<Vec<Node>> {
        let json = self.json;
        let mut parts = Vec::new();
        for keyword in ["enum", "const", "allOf", "anyOf", "oneOf", "not", "if"] {
            let Some(value) = self.files.member(at, keyword) else { continue };
            let elements = self.children(at, keyword, Kind::Array).map(Vec::into_iter);
            parts.push(match keyword {
                "enum" => Node::Values(keyword, elements?.map(|at| comparable(&json, at)).collect()),
                "const" => Node::Values(keyword, [comparable(&json, value)].into()),
                "not" => Node::Not(self.id(value)),
                "if" => {
                    // No comparison reads the branches, but they must be valid.
                    for branch in ["if", "then", "else"] {
                        self.subschema(at, branch);
                    }
                    Node::Conditional
                }
                _ => {
                    let mut seen = BTreeSet::new();
                    let distinct = elements?.filter(|at| seen.insert(json.source(*at)));
                    Node::Combined(keyword, distinct.map(|at| self.id(at)).collect())
                }
            });
        }
        Ok(parts)
    }

    fn types(&mut self, at: usize) -> Compiled<Vec<Node>> {
        let named = |name: &str| {
            let unknown = || format!("the type \"{name}\" is unknown. Use one of {}", TYPES.map(|it| it.0).join(", "));
            TYPES.iter().find(|it| it.0 == name).ok_or_else(unknown)
        };
        if let Some(name) = self.files.text(at, "type") {
            return Ok(vec![self.typed(at, named(&name)?)?]);
        }
        if let Some(names) = self.value::<BTreeSet<String>>(at, "type", "a name or an array of names")? {
            let parts = names.iter().map(|name| self.typed(at, named(name)?)).collect::<Compiled<_>>()?;
            return Ok(vec![self.combine("anyOf", parts)]);
        }

        let is_implied =
            |it: &&Type| it.0 != "integer" && it.1.iter().chain(it.2).any(|it| self.files.member(at, it).is_some());
        Vec::from_iter(TYPES.iter().filter(is_implied)).into_iter().map(|kind| self.typed(at, kind)).collect()
    }

    fn typed(&mut self, at: usize, &(name, bounds, _): &Type) -> Compiled<Node> {
        let is_implied = self.files.member(at, "type").is_none();
        let is_bytes = self.files.text(at, "connect.type").as_deref() == Some("bytes");
        let mut typed = Typed { name, is_implied, is_bytes, bounds: self.bounds(at, bounds)?, ..Typed::default() };
        typed.connect = self.connect_type(at, is_bytes && name == "string").map(Box::new);
        match name {
            "object" => self.object(at, &mut typed)?,
            "array" => self.array(at, &mut typed)?,
            "string" => {
                typed.pattern = self.value(at, "pattern", "a string")?.map(|text| self.pattern(text));
                typed.time = match self.value::<String>(at, "format", "a string")?.as_deref() {
                    Some("date-time") => Some(Primitive::Timestamptz),
                    Some("date") => Some(Primitive::Date),
                    _ => None,
                };
            }
            _ => {}
        }
        Ok(Node::Typed(Box::new(typed)))
    }

    fn connect_type(&self, at: usize, is_bytes: bool) -> Option<columns::ConnectType> {
        let scale = self.files.member(at, "connect.parameters").and_then(|at| self.files.text(at, "scale"));
        columns::ConnectType::new(self.files.text(at, "title").map(String::from), scale.map(String::from), is_bytes)
    }

    fn bounds(&self, at: usize, keywords: &[&'static str]) -> Compiled<BTreeMap<&'static str, f64>> {
        let mut bounds = BTreeMap::new();
        for keyword in keywords {
            let number = match (keyword.strip_prefix("exclusive"), self.value::<bool>(at, keyword, "")) {
                // In draft 4, a flag makes the other bound exclusive.
                (Some(other), Ok(Some(true))) => bounds.get(&*other.to_lowercase()).copied(),
                (Some(_), Ok(Some(false))) => None,
                _ => self.value(at, keyword, "a number")?,
            };
            if let Some(number) = number {
                bounds.insert(*keyword, number);
            }
        }
        Ok(bounds)
    }

    fn pattern(&mut self, text: String) -> Pattern {
        self.patterns += 1;
        let may_run = self.patterns <= PATTERNS_MAX && text.len() <= PATTERN_BYTES_MAX;
        Pattern { text, regex: if may_run { OnceLock::new() } else { None.into() } }
    }

    fn object(&mut self, at: usize, typed: &mut Typed) -> Compiled<()> {
        let json = self.json;
        let name = |at: usize| json.text(at - 1).into_owned();
        for at in self.children(at, "properties", Kind::Object)? {
            typed.properties.insert(name(at), self.id(at));
            if let Some(default) = self.files.member(at, "default") {
                typed.defaults.insert(name(at));
                if json.token(default).kind != Kind::Null {
                    typed.filled.insert(name(at));
                }
            }
        }

        for at in self.children(at, "patternProperties", Kind::Object)? {
            typed.patterns.push((self.pattern(name(at)), self.id(at)));
        }
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for at in self.children(at, keyword, Kind::Object)? {
                match serde_json::from_str(json.source(at)) {
                    Ok(names) => _ = typed.dependent_names.insert(name(at), names),
                    Err(_) => _ = typed.dependent_schemas.insert(name(at), self.id(at)),
                }
            }
        }

        typed.required = self.value(at, "required", "an array of names")?.unwrap_or_default();
        typed.rest = self.subschema(at, "additionalProperties");
        typed.unevaluated = if self.files.is_modern(at) { self.subschema(at, "unevaluatedProperties") } else { ANY };
        Ok(())
    }

    fn array(&mut self, at: usize, typed: &mut Typed) -> Compiled<()> {
        let is_old = self.files.member(at, "prefixItems").is_none() && self.children(at, "items", Kind::Array).is_ok();
        let [tuple, rest] = if is_old { ["items", "additionalItems"] } else { ["prefixItems", "items"] };
        typed.tuple = self.children(at, tuple, Kind::Array)?.into_iter().map(|at| self.id(at)).collect();
        typed.rest = self.subschema(at, rest);
        typed.unevaluated = if self.files.is_modern(at) { self.subschema(at, "unevaluatedItems") } else { ANY };
        typed.is_unique = self.value(at, "uniqueItems", "true or false")?.unwrap_or_default();
        Ok(())
    }
}
