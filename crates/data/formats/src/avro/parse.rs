//! Reads the JSON of a schema and of its references.

use std::collections::{BTreeSet, HashMap, HashSet};

use columns::json::{Document, Kind as Json};
use columns::{DAY_NS, Logical, MILLISECOND_NS, PreparedName, Primitive};
use registry::{LEVELS_MAX, SOURCE_BYTES_MAX, Source};

use super::print::{self, quoted};
use super::{Avro, Branch, Field, Id, Kind, Meaning, Node, Notes, split_name};

const NAME_BYTES_MAX: usize = 1000;
/// The first nodes of each schema.
const PRIMITIVES: [(&str, Kind); 8] = [
    ("null", Kind::Null),
    ("boolean", Kind::Boolean),
    ("int", Kind::Int),
    ("long", Kind::Long),
    ("float", Kind::Float),
    ("double", Kind::Double),
    ("bytes", Kind::Bytes),
    ("string", Kind::String),
];
const TYPE_KEYS: &[&str] =
    &["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "items", "values", "size"];
const FIELD_KEYS: &[&str] = &["type", "name", "doc", "aliases", "default", "order"];

/// A part of a schema's JSON.
#[derive(Clone, Copy)]
struct Part<'a>(Document<'a>, usize);

impl<'a> Part<'a> {
    fn kind(self) -> Json {
        self.0.token(self.1).kind
    }

    fn get(self, key: &str) -> Option<Part<'a>> {
        if self.kind() != Json::Object {
            return None;
        }
        self.0.member(self.1, key).map(|index| Part(self.0, index))
    }

    fn string(self) -> Option<String> {
        self.0.is_string(self.1).then(|| self.0.text(self.1).into_owned())
    }

    fn text(self, key: &str) -> Option<String> {
        self.get(key)?.string()
    }

    fn count(self, key: &str) -> Option<usize> {
        self.0.source(self.get(key)?.1).parse::<i32>().ok()?.try_into().ok()
    }

    fn elements(self) -> Option<impl Iterator<Item = Part<'a>>> {
        (self.kind() == Json::Array).then(|| self.0.elements(self.1).map(move |index| Part(self.0, index)))
    }

    fn strings(self, key: &str) -> Result<Vec<String>, String> {
        let strings = self.get(key).and_then(|list| list.elements()?.map(Part::string).collect());
        strings.ok_or_else(|| format!("`{key}` must be an array of strings"))
    }

    /// Returns the JSON without spaces, in its own order.
    fn compact(self) -> String {
        let Part(document, index) = self;
        let part = |index| Part(document, index).compact();
        let member = |index| part(index - 1) + ":" + &part(index);
        match self.kind() {
            Json::Array => format!("[{}]", Vec::from_iter(document.elements(index).map(part)).join(",")),
            Json::Object => format!("{{{}}}", Vec::from_iter(document.members(index).map(member)).join(",")),
            Json::EscapedText => quoted(&document.text(index)),
            _ => document.source(index).to_owned(),
        }
    }

    fn properties(self, reserved: &[&str]) -> Vec<(String, String)> {
        let all = Vec::from_iter(self.0.members(self.1).map(|index| (self.0.text(index - 1), index)));
        let last: HashMap<_, _> = all.iter().cloned().collect();
        let others = all.iter().filter(|(key, index)| last[key] == *index && !reserved.contains(&&**key));
        others.map(|(key, index)| (key.to_string(), Part(self.0, *index).compact())).collect()
    }
}

#[derive(Default)]
struct Parser {
    schema: Avro,
    named: HashMap<String, Id>,
    /// Each short name repeats its namespace, so the names can be far longer than the text.
    name_bytes: usize,
    /// Whether the error names its field already. The fields around that field then add nothing.
    is_error_located: bool,
}

impl Avro {
    pub fn parse(source: &Source) -> Result<Avro, String> {
        let mut parser = Parser::default();
        parser.schema.nodes.extend(PRIMITIVES.map(|(name, kind)| Node { kind, name: name.into(), ..Node::default() }));
        for (name, text) in &source.references {
            parser.text(text).map_err(|why| format!("the reference `{name}` is invalid: {why}"))?;
        }
        parser.schema.first_own = parser.schema.nodes.len();
        parser.schema.root = parser.text(&source.text)?;
        parser.schema.label_branches();
        Ok(parser.schema)
    }

    fn label_branches(&mut self) {
        // Records with the same field names share a group. Each other node gets a separate group.
        let mut first_with = HashMap::new();
        let groups = Vec::from_iter(self.nodes.iter().enumerate().map(|(id, node)| match node.kind {
            Kind::Record { .. } => *first_with.entry(BTreeSet::from_iter(node.positions.keys())).or_insert(id),
            _ => id,
        }));
        let structs = Vec::from_iter(self.nodes.iter().map(Node::is_struct));
        let maps = Vec::from_iter(self.nodes.iter().map(|node| matches!(node.kind, Kind::Map(_))));

        for node in &mut self.nodes {
            let Kind::Union(branches) = &mut node.kind else { continue };
            let mut sizes = HashMap::new();
            for branch in branches.iter() {
                *sizes.entry(groups[branch.id]).or_insert(0) += 1;
            }
            let objects = branches.iter().filter(|it| structs[it.id] || maps[it.id]).count();

            for branch in branches.iter_mut() {
                branch.is_labeled = sizes[&groups[branch.id]] > 1;
                branch.is_named = branch.is_labeled || (structs[branch.id] && objects > 1);
            }
        }
    }
}

impl Parser {
    fn text(&mut self, text: &str) -> Result<Id, String> {
        let text = &*crate::without_comments(text);
        serde_json::from_str::<serde::de::IgnoredAny>(text).map_err(|why| format!("the schema is not JSON: {why}"))?;

        let mut tokens = Vec::new();
        let first = self.schema.nodes.len();
        // A record in a union needs four levels of JSON.
        let document = Document::parse_nested(text, 4 * LEVELS_MAX + 10, &mut tokens).map_err(|_| too_deep())?;
        let root = self.node(Part(document, 0), "", 0)?;

        match self.schema.nodes[first..].iter().find(|node| matches!(node.kind, Kind::Undefined)) {
            Some(Node { name, .. }) => {
                Err(format!("the type `{name}` is unknown. Define it, or add a reference to its subject"))
            }
            None => Ok(root),
        }
    }

    fn add(&mut self, node: Node) -> Id {
        self.schema.nodes.push(node);
        self.schema.nodes.len() - 1
    }

    fn full_name(&mut self, name: &str, space: &str) -> Result<String, String> {
        let (space, name) = name.rsplit_once('.').unwrap_or((space, name));
        self.name_bytes += space.len() + name.len();
        if space.len() + name.len() > NAME_BYTES_MAX || self.name_bytes > SOURCE_BYTES_MAX {
            return Err("a full name has more than 1,000 bytes, or all names have more than 16 MiB".to_owned());
        }
        Ok(if space.is_empty() { name.to_owned() } else { format!("{space}.{name}") })
    }

    /// Returns the node of a full name, which stays undefined until its definition ends.
    fn reserve(&mut self, name: String) -> Id {
        let id =
            self.named.get(&name).copied().unwrap_or_else(|| self.add(Node { name: name.clone(), ..Node::default() }));
        self.named.insert(name, id);
        id
    }

    fn find(&mut self, name: &str, space: &str) -> Result<Id, String> {
        if let Some(id) = primitive(name) {
            return Ok(id);
        }
        let full = self.full_name(name, space)?;
        Ok(self.named.get(&full).or(self.named.get(name)).copied().unwrap_or_else(|| self.reserve(full)))
    }

    fn node(&mut self, part: Part, space: &str, depth: usize) -> Result<Id, String> {
        if depth > LEVELS_MAX {
            return Err(too_deep());
        }
        if let Some(name) = part.string() {
            return self.find(&name, space);
        }
        if let Some(branches) = part.elements() {
            return self.union(branches.collect(), space, depth);
        }

        let name = part.text("type").ok_or("a type must be a name, an array, or an object with a string in `type`")?;
        let mut inner =
            |key| self.node(part.get(key).ok_or_else(|| format!("the {name} lacks `{key}`"))?, space, depth + 1);
        let kind = match (&*name, primitive(&name)) {
            (_, Some(id)) => PRIMITIVES[id].1.clone(),
            ("array", _) => Kind::Array(inner("items")?),
            ("map", _) => Kind::Map(inner("values")?),
            ("record" | "error" | "enum" | "fixed", _) => return self.define(part, &name, space, depth),
            _ => return self.find(&name, space),
        };

        let notes = Notes { properties: part.properties(TYPE_KEYS), ..Notes::default() };
        Ok(self.add(Node { meaning: self.meaning(part, &kind), kind, name, notes, ..Node::default() }))
    }

    fn union(&mut self, parts: Vec<Part>, space: &str, depth: usize) -> Result<Id, String> {
        if parts.iter().any(|part| part.kind() == Json::Array) {
            return Err("a union contains another union. Merge them".to_owned());
        }
        let ids: Vec<Id> = parts.into_iter().map(|part| self.node(part, space, depth)).collect::<Result<_, _>>()?;
        positions(ids.iter().map(|id| &self.schema.nodes[*id].name), "a union")?;
        let kind = Kind::Union(ids.into_iter().map(Branch::plain).collect());
        Ok(self.add(Node { kind, name: "union".to_owned(), ..Node::default() }))
    }

    fn define(&mut self, part: Part, keyword: &str, space: &str, depth: usize) -> Result<Id, String> {
        let name = part.text("name").ok_or_else(|| format!("the {keyword} lacks a string in `name`"))?;
        let name = self.full_name(&name, part.text("namespace").as_deref().unwrap_or(space))?;
        if primitive(&name).is_some() {
            return Err(format!("`{name}` is a primitive type. Give the {keyword} another name"));
        }

        let id = self.reserve(name.clone());
        let node = self.definition(part, keyword, &name, depth)?;
        let known = &self.schema.nodes[id];
        if matches!(known.kind, Kind::Undefined) {
            self.schema.nodes[id] = node;
        } else if print::outline(&self.schema, known)? != print::outline(&self.schema, &node)? {
            return Err(format!("`{name}` has two different definitions. Define it once, and then use only its name"));
        }
        Ok(id)
    }

    fn definition(&mut self, part: Part, keyword: &str, name: &str, depth: usize) -> Result<Node, String> {
        let space = split_name(name).0;
        let owner = format!("the {keyword} `{name}`");
        let mut node = Node { name: name.to_owned(), notes: self.notes(part, TYPE_KEYS, space)?, ..Node::default() };
        node.kind = match keyword {
            "fixed" => {
                Kind::Fixed(part.count("size").ok_or_else(|| format!("{owner} lacks a number of bytes in `size`"))?)
            }
            "enum" => {
                let symbols = part.strings("symbols")?;
                let default = part.text("default");
                node.positions = positions(symbols.iter(), &owner)?;
                if default.as_ref().is_some_and(|default| !symbols.contains(default)) {
                    return Err(format!("the default of {owner} is none of its symbols"));
                }
                node.notes.default = default.as_deref().map(quoted);
                node.notes.properties.retain(|(key, _)| key != "default");
                Kind::Enum(symbols)
            }
            _ => {
                let parts = part
                    .get("fields")
                    .and_then(Part::elements)
                    .ok_or_else(|| format!("{owner} lacks an array in `fields`"))?;
                let mut fields = Vec::new();
                for part in parts {
                    fields.push(self.field(part, name, depth)?);
                }
                node.positions = positions(fields.iter().map(|field| &field.name), &owner)?;
                Kind::Record { fields, is_error: keyword == "error" }
            }
        };
        node.meaning = self.meaning(part, &node.kind);
        Ok(node)
    }

    fn field(&mut self, part: Part, record: &str, depth: usize) -> Result<Field, String> {
        let name = part.text("name").ok_or_else(|| format!("a field of `{record}` lacks a string in `name`"))?;
        match self.named_field(part, name.clone(), record, depth) {
            Err(why) if !self.is_error_located => {
                self.is_error_located = true;
                Err(format!("in the field `{name}` of `{record}`, {why}"))
            }
            result => result,
        }
    }

    fn named_field(&mut self, part: Part, name: String, record: &str, depth: usize) -> Result<Field, String> {
        let kind = part.get("type").ok_or("`type` is missing")?;
        let id = self.node(kind, split_name(record).0, depth + 1)?;

        let order =
            part.get("order").map(|it| it.string().unwrap_or_default().to_lowercase()).filter(|it| it != "ascending");
        if !matches!(order.as_deref(), None | Some("descending" | "ignore")) {
            return Err("`order` must be ascending, descending or ignore".to_owned());
        }

        let notes = Notes { default: part.get("default").map(Part::compact), ..self.notes(part, FIELD_KEYS, "")? };
        Ok(Field { prepared: PreparedName::new(&name), name, id, order, notes })
    }

    fn notes(&mut self, part: Part, reserved: &[&str], space: &str) -> Result<Notes, String> {
        let aliases = if part.get("aliases").is_some() { part.strings("aliases")? } else { Vec::new() };
        let mut aliases: Vec<String> = aliases.iter().map(|it| self.full_name(it, space)).collect::<Result<_, _>>()?;
        let mut seen = HashSet::new();
        aliases.retain(|alias| seen.insert(alias.clone()));
        Ok(Notes { doc: part.text("doc"), default: None, aliases, properties: part.properties(reserved) })
    }

    /// As the specification demands, a logical type that is unknown or does not fit has no effect.
    fn meaning(&self, part: Part, kind: &Kind) -> Meaning {
        let is = |field: &Field, name, kind| field.name == name && self.schema.nodes[field.id].name == kind;
        let fits = |meaning: &Meaning| match (meaning, kind) {
            (Meaning::Logical(Logical::VariableDecimal), Kind::Record { fields, .. }) => {
                matches!(&fields[..], [scale, value] if is(scale, "scale", "int") && is(value, "value", "bytes"))
            }
            (Meaning::Logical(Logical::Time(_, Some(_)) | Logical::TimeOfDay(_)), Kind::Int | Kind::Long)
            | (Meaning::Logical(Logical::Time(_, None)), Kind::String)
            | (Meaning::Decimal { .. }, Kind::Bytes | Kind::Fixed(_))
            | (Meaning::BigDecimal, Kind::Bytes)
            | (Meaning::Uuid, Kind::Fixed(16))
            | (Meaning::Duration, Kind::Fixed(12)) => true,
            _ => false,
        };
        logical_type(part, kind).into_iter().chain(connect_type(part)).find(fits).unwrap_or_default()
    }
}

/// Nanoseconds stay a `long`, because the times of a table have only microseconds.
fn logical_type(part: Part, kind: &Kind) -> Option<Meaning> {
    let time = |kind, unit_ns| Meaning::Logical(Logical::Time(kind, Some(unit_ns)));
    Some(match (&*part.text("logicalType")?, kind) {
        ("decimal", _) => {
            let scale = if part.get("scale").is_some() { part.count("scale")? } else { 0 };
            Meaning::Decimal {
                precision: part.count("precision").filter(|it| *it >= scale.max(1))?,
                scale: scale as i32,
            }
        }
        ("big-decimal", _) => Meaning::BigDecimal,
        ("uuid", _) => Meaning::Uuid,
        ("duration", _) => Meaning::Duration,
        ("date", Kind::Int) => time(Primitive::Date, DAY_NS),
        ("time-millis", Kind::Int) => Meaning::Logical(Logical::TimeOfDay(MILLISECOND_NS)),
        ("time-micros", Kind::Long) => Meaning::Logical(Logical::TimeOfDay(1000)),
        ("timestamp-millis", Kind::Long) => time(Primitive::Timestamptz, MILLISECOND_NS),
        ("timestamp-micros", Kind::Long) => time(Primitive::Timestamptz, 1000),
        ("local-timestamp-millis", Kind::Long) => time(Primitive::Timestamp, MILLISECOND_NS),
        ("local-timestamp-micros", Kind::Long) => time(Primitive::Timestamp, 1000),
        _ => return None,
    })
}

fn connect_type(part: Part) -> Option<Meaning> {
    let scale = || part.get("connect.parameters")?.text("scale")?.parse().ok();
    match &*part.text("connect.name")? {
        Logical::DECIMAL => Some(Meaning::Decimal { precision: usize::MAX, scale: scale()? }),
        name => Logical::named(name).map(Meaning::Logical),
    }
}

fn primitive(name: &str) -> Option<Id> {
    PRIMITIVES.iter().position(|(known, _)| *known == name)
}

fn positions<'a>(names: impl Iterator<Item = &'a String>, owner: &str) -> Result<HashMap<String, usize>, String> {
    let mut positions = HashMap::new();
    for (position, name) in names.enumerate() {
        if name.len() > NAME_BYTES_MAX {
            return Err(format!("{owner} has a name of more than 1,000 bytes"));
        }
        if positions.insert(name.clone(), position).is_some() {
            return Err(format!("{owner} has `{name}` twice"));
        }
    }
    Ok(positions)
}

pub fn too_deep() -> String {
    format!("the schema has more than {LEVELS_MAX} levels of nesting")
}
