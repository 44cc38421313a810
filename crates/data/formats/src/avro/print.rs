//! Writes a schema in the spelling of Java's library, which Confluent's registry stores.

use std::collections::HashSet;

use registry::LEVELS_MAX;
use serde_json::Value;

use super::parse::too_deep;
use super::{Avro, Field, Id, Kind, Node, Notes, split_name};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Style {
    Stored,
    /// With sorted properties and aliases. Unlike Avro's canonical form, it keeps defaults and logical types.
    Normalized,
    /// Normalized, without documentation and without the definitions of other types.
    Outline,
}

pub fn schema(schema: &Avro, style: Style) -> Result<String, String> {
    Printer { schema, style, defined: HashSet::new() }.usage(schema.root, "", 0)
}

/// Returns a text that is equal for two equal definitions of a name.
pub fn outline(schema: &Avro, node: &Node) -> Result<String, String> {
    Printer { schema, style: Style::Outline, defined: HashSet::new() }.definition(node, "", 0)
}

pub fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

/// The names and the JSON of an object's members.
type Members<'a> = Vec<(&'a str, String)>;

struct Printer<'a> {
    schema: &'a Avro,
    style: Style,
    defined: HashSet<Id>,
}

impl Printer<'_> {
    fn usage(&mut self, id: Id, space: &str, depth: usize) -> Result<String, String> {
        let node = &self.schema.nodes[id];
        if depth > LEVELS_MAX {
            return Err(too_deep());
        }

        // Only the first use of a named type defines it.
        if node.is_named() && (self.style == Style::Outline || id < self.schema.first_own || !self.defined.insert(id)) {
            return Ok(relative(&node.name, space));
        }
        self.definition(node, space, depth)
    }

    fn definition(&mut self, node: &Node, outer: &str, depth: usize) -> Result<String, String> {
        let (space, name) = split_name(&node.name);
        let mut parts = Vec::new();
        let (keyword, content) = match &node.kind {
            Kind::Union(branches) => {
                for branch in branches {
                    parts.push(self.usage(branch.id, outer, depth)?);
                }
                return Ok(array(parts));
            }
            Kind::Record { fields, is_error } => {
                for field in fields {
                    parts.push(self.field(field, space, depth)?);
                }
                (if *is_error { "error" } else { "record" }, Some(("fields", array(parts))))
            }
            Kind::Enum(symbols) => ("enum", Some(("symbols", array(symbols.iter().map(|it| quoted(it)))))),
            Kind::Fixed(size) => ("fixed", Some(("size", size.to_string()))),
            Kind::Array(items) => (name, Some(("items", self.usage(*items, outer, depth + 1)?))),
            Kind::Map(values) => (name, Some(("values", self.usage(*values, outer, depth + 1)?))),
            _ if node.notes.properties.is_empty() => return Ok(quoted(name)),
            _ => (name, None),
        };

        let mut members = vec![("type", quoted(keyword))];
        if node.is_named() {
            members.push(("name", quoted(name)));
            if space != outer {
                members.push(("namespace", quoted(space)));
            }
        }
        members.extend(self.doc(&node.notes).into_iter().chain(content));
        members.extend(node.notes.default.clone().map(|default| ("default", default)));
        members.extend(self.properties(&node.notes, true).into_iter().chain(self.aliases(&node.notes, space)));
        Ok(object(members))
    }

    fn field(&mut self, field: &Field, space: &str, depth: usize) -> Result<String, String> {
        let mut members = vec![("name", quoted(&field.name)), ("type", self.usage(field.id, space, depth + 1)?)];
        members.extend(self.doc(&field.notes));
        members.extend(field.notes.default.as_ref().map(|default| ("default", self.default(field, default))));
        members.extend(field.order.as_ref().map(|order| ("order", quoted(order))));
        members.extend(self.aliases(&field.notes, "").into_iter().chain(self.properties(&field.notes, false)));
        Ok(object(members))
    }

    /// JavaScript sends the default `0.0` as `0`.
    fn default(&self, field: &Field, json: &str) -> String {
        let is_float =
            self.style != Style::Stored && matches!(self.schema.nodes[field.id].kind, Kind::Float | Kind::Double);
        if is_float && let Some(number) = json.parse().ok().and_then(serde_json::Number::from_f64) {
            return number.to_string();
        }
        self.json(json)
    }

    fn json(&self, json: &str) -> String {
        if self.style == Style::Stored {
            return json.to_owned();
        }
        let Ok(mut value) = serde_json::from_str::<Value>(json) else { return json.to_owned() };
        value.sort_all_objects();
        // A number can have more digits than a double.
        if value.is_number() { json.to_owned() } else { value.to_string() }
    }

    fn doc(&self, notes: &Notes) -> Option<(&'static str, String)> {
        if self.style == Style::Outline {
            return None;
        }
        notes.doc.as_ref().map(|doc| ("doc", quoted(doc)))
    }

    fn aliases(&self, notes: &Notes, space: &str) -> Option<(&'static str, String)> {
        let mut aliases = notes.aliases.clone();
        if self.style != Style::Stored {
            aliases.sort();
        }
        // Without its dot, an alias outside of all namespaces would move into the type's namespace.
        let spelled = |it: &String| {
            if space.is_empty() || it.contains('.') { relative(it, space) } else { quoted(&format!(".{it}")) }
        };
        (!aliases.is_empty()).then(|| ("aliases", array(aliases.iter().map(spelled))))
    }

    fn properties<'n>(&self, notes: &'n Notes, is_type: bool) -> Members<'n> {
        let mut members: Members = notes.properties.iter().map(|(key, json)| (&**key, self.json(json))).collect();
        if self.style != Style::Stored {
            let is_logical = is_type && members.iter().any(|(key, _)| *key == "logicalType");
            let comes_first = |key: &str| is_logical && matches!(key, "logicalType" | "precision" | "scale");
            members.sort_by_key(|(key, _)| (!comes_first(key), *key));
        }
        members
    }
}

fn relative(full: &str, space: &str) -> String {
    const KEYWORDS: &str = "record enum array map union fixed string bytes int long float double boolean null";
    let (own, name) = split_name(full);
    quoted(if own == space && !KEYWORDS.split(' ').any(|keyword| keyword == name) { name } else { full })
}

fn array(parts: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", Vec::from_iter(parts).join(","))
}

fn object(members: Members) -> String {
    format!("{{{}}}", Vec::from_iter(members.iter().map(|(key, json)| quoted(key) + ":" + json)).join(","))
}
