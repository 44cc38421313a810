//! Rewrites a schema and its references as one flat document of draft 2020-12, for the validator.
//!
//! `jsonschema` refuses many addresses and annotations that registries accept, and has no limit for its work.
//! So the bundle has only the keywords that check something, its references are resolved, and each subschema starts
//! with the keyword [`BUDGET`].

use std::collections::BTreeSet;

use columns::json::{Document, Kind};
use indexmap::IndexSet;
use serde_json::{Map, Value, json};

use super::references::{Files, is_draft};

/// Its value is the size of the subschema in bytes.
pub const BUDGET: &str = "yeoul.budget";
pub const TOO_COMPLEX: &str = "the schema is too complex to check this value";
const SUBSCHEMAS_MAX: usize = 30_000;
/// Dynamic references need a copy of a subschema for each scope.
const BYTES_MAX: usize = 8 << 20;
/// The longest chain of subschemas that apply to the same value.
/// The library compiles it with up to 30 KB of stack for each.
const CHAIN_MAX: usize = 40;
const IN_PLACE: [&str; 12] = [
    "$ref",
    "$dynamicRef",
    "$recursiveRef",
    "allOf",
    "anyOf",
    "oneOf",
    "not",
    "if",
    "then",
    "else",
    "dependencies",
    "dependentSchemas",
];

pub struct Bundle<'a> {
    json: Document<'a>,
    files: Files<'a>,
    /// The token of each subschema, with its dynamic scope: the resources that lead to it, the outermost first.
    subschemas: IndexSet<(usize, Vec<usize>)>,
    /// The dynamic scope of the current subschema.
    scope: Vec<usize>,
    /// The subschemas that apply to the same value as the current one.
    successors: Vec<usize>,
    patterns: BTreeSet<String>,
}

impl Bundle<'_> {
    /// Returns the document and its regular expressions. `json` has each file under its name.
    pub fn of(json: Document) -> Result<(Value, BTreeSet<String>), String> {
        let subschemas = json.members(0).take(1).map(|root| (root, Vec::new())).collect();
        let mut bundle = Bundle {
            json,
            files: Files::new(json)?,
            subschemas,
            scope: Vec::new(),
            successors: Vec::new(),
            patterns: BTreeSet::new(),
        };

        let is_dynamic = ["$dynamicRef", "$recursiveRef"].iter().any(|keyword| json.source(0).contains(keyword));
        let mut all = Vec::new();
        let mut successors = Vec::new();
        let mut total_bytes = 0;
        while let Some((at, mut scope)) = bundle.subschemas.get_index(all.len()).cloned() {
            if is_dynamic
                && let Some(root) = bundle.files.root(at)
                && !scope.contains(&root)
            {
                scope.push(root);
            }
            bundle.scope = scope;

            let keywords = bundle.subschema(at)?;
            let bytes = keywords.to_string().len();
            total_bytes += bytes;
            if bundle.subschemas.len() > SUBSCHEMAS_MAX
                || total_bytes > BYTES_MAX
                || bundle.scope.len() > registry::LEVELS_MAX
            {
                return Err(TOO_COMPLEX.to_owned());
            }
            successors.push(std::mem::take(&mut bundle.successors));
            all.push(json!({"if": {BUDGET: bytes}, "then": keywords, "else": false}));
        }

        if has_long_chain(&successors) {
            return Err(TOO_COMPLEX.to_owned());
        }
        Ok((json!({"$ref": "#/all/0", "all": all}), bundle.patterns))
    }

    fn subschema(&mut self, at: usize) -> Result<Value, String> {
        let json = self.json;
        if json.token(at).kind != Kind::Object {
            return Ok(self.link(at));
        }

        // Older drafts ignore the keywords beside a `$ref`.
        let has_only_ref = self.files.member(at, "$ref").is_some() && !self.files.is_modern(at);
        let mut keywords = Map::new();
        for value in json.members(at) {
            let name = json.text(value - 1);
            if name == "$ref" || !has_only_ref {
                let known = self.successors.len();
                keywords.extend(self.keyword(at, &name, value)?);
                if !IN_PLACE.contains(&&*name) {
                    self.successors.truncate(known);
                }
            }
        }

        if let Some(pattern) = keywords.get("pattern").and_then(Value::as_str) {
            self.patterns.insert(pattern.to_owned());
        }
        if let Some(by_pattern) = keywords.get("patternProperties").and_then(Value::as_object) {
            self.patterns.extend(by_pattern.keys().cloned());
        }
        Ok(keywords.into())
    }

    /// Returns a keyword of the subschema `at` as draft 2020-12 writes it. `None` if it checks nothing.
    #[rustfmt::skip]
    fn keyword(&mut self, at: usize, name: &str, value: usize) -> Result<Option<(String, Value)>, String> {
        let json = self.json;
        let is_modern = self.files.is_modern(at);
        let is = |keyword: &str, kind: Kind| self.files.member(at, keyword).is_some_and(|at| json.token(at).kind == kind);
        let copy = || serde_json::from_str::<Value>(json.source(value)).map_err(|error| format!("`{name}`: {error}"));
        let (name, value) = match name {
            "$dynamicRef" | "$recursiveRef" | "prefixItems" | "minContains" | "maxContains" | "dependentRequired"
            | "dependentSchemas" | "unevaluatedItems" | "unevaluatedProperties" if !is_modern => return Ok(None),
            "$ref" => (name, self.reference(at, &json.text(value), false)?),
            "$dynamicRef" | "$recursiveRef" => ("$dynamicRef", self.reference(at, &json.text(value), true)?),
            "items" if is(name, Kind::Array) => ("prefixItems", self.links(value)),
            "additionalItems" if is("items", Kind::Array) => ("items", self.link(value)),
            "items" | "contains" | "additionalProperties" | "propertyNames" | "unevaluatedItems" | "unevaluatedProperties"
            | "not" | "if" | "then" | "else" => (name, self.link(value)),
            "allOf" | "anyOf" | "oneOf" | "prefixItems" | "properties" | "dependencies"
            | "dependentRequired" | "dependentSchemas" => (name, self.links(value)),
            "pattern" if is(name, Kind::EscapedText) => (name, Value::String(portable(&json.text(value)))),
            "patternProperties" if is(name, Kind::Object) => {
                (name, Value::from_iter(json.members(value).map(|at| (portable(&json.text(at - 1)), self.link(at)))))
            }
            // These keywords are flags in drafts 3 and 4.
            "exclusiveMinimum" | "exclusiveMaximum" | "required" if is(name, Kind::True) || is(name, Kind::False) => return Ok(None),
            "minimum" if is("exclusiveMinimum", Kind::True) => ("exclusiveMinimum", copy()?),
            "maximum" if is("exclusiveMaximum", Kind::True) => ("exclusiveMaximum", copy()?),
            // The library would panic.
            "multipleOf" if copy()?.as_f64() <= Some(0.0) => return Err("the schema's `multipleOf` must be above 0".to_owned()),
            // Only these formats give a column its type.
            "format" if matches!(&*json.text(value), "date" | "date-time") => (name, copy()?),
            "type" | "enum" | "const" | "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf"
            | "minLength" | "maxLength" | "pattern" | "minItems" | "maxItems" | "uniqueItems" | "minContains" | "maxContains"
            | "minProperties" | "maxProperties" => (name, copy()?),
            "required" => (name, self.link(value)),
            _ => return Ok(None),
        };
        Ok(Some((name.to_owned(), value)))
    }

    fn reference(&mut self, at: usize, address: &str, is_dynamic: bool) -> Result<Value, String> {
        match self.files.target(at, address) {
            Some(target) if is_dynamic => Ok(self.address(self.files.dynamic_target(target, address, &self.scope))),
            Some(target) => Ok(self.address(target)),
            // The library contains the schemas of the drafts.
            None if is_draft(address) => Ok(address.into()),
            None => Err(format!("the schema's reference \"{address}\" has no target")),
        }
    }

    fn address(&mut self, at: usize) -> Value {
        let (index, _) = self.subschemas.insert_full((at, self.scope.clone()));
        self.successors.push(index);
        format!("#/all/{index}").into()
    }

    fn link(&mut self, at: usize) -> Value {
        match self.json.token(at).kind {
            Kind::Object => json!({"$ref": self.address(at)}),
            // A list of required names. The library miscounts a repeated one.
            Kind::Array => json!(BTreeSet::from_iter(self.json.elements(at).map(|at| self.json.text(at)))),
            _ => serde_json::from_str(self.json.source(at)).unwrap_or_default(),
        }
    }

    fn links(&mut self, at: usize) -> Value {
        let json = self.json;
        match json.token(at).kind {
            Kind::Array => json.elements(at).map(|at| self.link(at)).collect(),
            Kind::Object => json.members(at).map(|at| (json.text(at - 1).into_owned(), self.link(at))).collect(),
            _ => Value::Null,
        }
    }
}

/// In Java and JavaScript, the hyphen of `[\w-.]` and the bracket of `\<` are literal.
/// The library reads a range and a word boundary.
fn portable(pattern: &str) -> String {
    const SPELLINGS: [(&str, &str); 5] =
        [(r"\w-", r"\w\-"), (r"\d-", r"\d\-"), (r"\s-", r"\s\-"), (r"\<", "<"), (r"\>", ">")];
    let respell = |part: &str| SPELLINGS.into_iter().fold(part.to_owned(), |part, (old, new)| part.replace(old, new));
    Vec::from_iter(pattern.split(r"\\").map(respell)).join(r"\\")
}

/// A cycle is an endless chain.
fn has_long_chain(successors: &[Vec<usize>]) -> bool {
    let mut ends = BTreeSet::from_iter(0..successors.len());
    for _ in 0..CHAIN_MAX {
        ends = ends.iter().flat_map(|end| &successors[*end]).copied().collect();
    }
    !ends.is_empty()
}
