//! The title and the defaults of a schema. Only some consumers apply a default, so it causes a warning and changes no
//! value.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use columns::json::{Document, Kind};
use columns::outline::{Constant, Member, Outline, Record};

use super::{Id, JsonSchema, Node, ROOT};

/// References can give a schema very many paths. The outline has the shortest ones.
const PROPERTIES_MAX: usize = 1000;
const TITLE_CHARS_MAX: usize = 255;

pub fn describe(schema: &JsonSchema, outline: &mut Outline) {
    outline.label.name = title(&schema.source.text).unwrap_or_default();
    let mut open =
        VecDeque::from([(outline.label.name.clone(), schema.alternatives([ROOT]), Rc::new(BTreeSet::<Id>::new()))]);
    let mut properties_left = PROPERTIES_MAX;

    while let Some((path, mut ids, outer)) = open.pop_front() {
        ids.extend(schema.items(&ids));
        ids.retain(|id| matches!(schema.node(*id), Node::Typed(it) if it.name == "object"));
        // A recursive object appears once in a path, or its paths would fill a table's space for schemas.
        if ids.iter().all(|id| outer.contains(id)) {
            continue;
        }

        let outer = Rc::new(BTreeSet::from_iter(outer.iter().chain(&ids).copied()));
        let objects = Vec::from_iter(schema.typed(&ids, "object"));
        let names = BTreeSet::from_iter(objects.iter().flat_map(|object| object.properties.keys()));
        let mut members = Vec::new();
        for name in names.into_iter().take(properties_left) {
            let default = objects.iter().any(|it| it.filled.contains(name)).then(Constant::default);
            members.push(Member { name: name.clone(), default, ..Member::default() });
            open.push_back((format!("{path:.1000}.{name}"), schema.member(&ids, name), Rc::clone(&outer)));
        }

        properties_left -= members.len();
        let identities = vec![format!("#{path}")];
        outline.records.push(Record { name: path, identities, is_labeled: false, only_warns: true, members });
    }
}

fn title(text: &str) -> Option<String> {
    let mut tokens = Vec::new();
    let json = Document::parse(text.as_bytes(), &mut tokens).ok()?;
    Some(json.text(json.member(0, "title")?).chars().take(TITLE_CHARS_MAX).collect())
}

/// Checks the top-level names of a value. A whole validation would be too slow for each record.
pub fn check_names(schema: &JsonSchema, json: &Document) -> Result<(), &'static str> {
    let Node::Typed(object) = schema.node(ROOT) else { return Ok(()) };
    if json.token(0).kind != Kind::Object {
        return if object.name == "object" && !object.is_implied { Err("the value is not an object") } else { Ok(()) };
    }

    let names = || json.members(0).map(|at| json.text(at - 1));
    if names().filter(|name| object.required.contains(&**name)).count() < object.required.len() {
        return Err("the value lacks a required property");
    }

    let is_closed = object.patterns.is_empty() && matches!(schema.node(object.rest), Node::Never);
    if is_closed && names().any(|name| !object.properties.contains_key(&*name)) {
        return Err("the value has a property that the schema forbids");
    }
    Ok(())
}
