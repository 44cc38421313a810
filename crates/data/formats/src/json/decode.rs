//! Adds the schema's types to a value. A value that contradicts its schema stays unchanged, so its column widens.

use columns::json::{Document, Kind};
use columns::{ConnectType, Payload, Primitive};
use indexmap::IndexSet;

use super::{Id, JsonSchema, Node, Typed};

/// With more subschemas for one value, the value alone gives the type.
/// GitHub's webhooks have about 300 types of events.
const ALTERNATIVES_MAX: usize = 1000;
/// The types of events often share their parts. In a shorter list, the search for duplicates costs more than it saves.
const DUPLICATES_MIN: usize = 8;

type Written = Result<(), &'static str>;

impl JsonSchema {
    /// Returns the nodes that can describe a value, without asking which branch it matches.
    pub(super) fn alternatives(&self, ids: impl IntoIterator<Item = Id>) -> Vec<Id> {
        let mut all = Vec::from_iter(ids.into_iter().take(ALTERNATIVES_MAX + 1));
        let mut next = 0;
        while next < all.len() {
            all[next] = self.resolve(all[next]);
            if let Node::Combined(_, parts) = self.node(all[next]) {
                all.extend(parts.iter().take(ALTERNATIVES_MAX));
            }
            if all.len() > ALTERNATIVES_MAX {
                return Vec::new();
            }
            next += 1;
        }

        if all.len() < DUPLICATES_MIN { all } else { all.into_iter().collect::<IndexSet<_>>().into_iter().collect() }
    }

    pub(super) fn typed(&self, ids: &[Id], name: &str) -> impl Iterator<Item = &Typed> {
        ids.iter().filter_map(move |id| match self.node(*id) {
            Node::Typed(typed) if typed.name == name => Some(&**typed),
            _ => None,
        })
    }

    pub(super) fn member(&self, ids: &[Id], name: &str) -> Vec<Id> {
        self.property(ids, name).0
    }

    /// Returns the nodes of a member, and whether `properties` lists it.
    fn property(&self, ids: &[Id], name: &str) -> (Vec<Id>, bool) {
        let mut is_declared = false;
        let nodes = self.alternatives(self.typed(ids, "object").map(|object| {
            let declared = object.properties.get(name).copied();
            is_declared |= declared.is_some();
            declared.unwrap_or(if object.patterns.is_empty() { object.rest } else { super::ANY })
        }));
        (nodes, is_declared)
    }

    pub(super) fn items(&self, ids: &[Id]) -> Vec<Id> {
        self.alternatives(self.typed(ids, "array").flat_map(|array| array.tuple.iter().copied().chain([array.rest])))
    }

    fn time(&self, ids: &[Id]) -> Option<Primitive> {
        let mut times = self.typed(ids, "string").map(|string| string.time);
        let first = times.next()?;
        if times.all(|time| time == first) { first } else { None }
    }

    /// In a union of several types, a value does not show which one it has.
    pub(super) fn connect_type(&self, ids: &[Id]) -> Option<&ConnectType> {
        let mut types = ids.iter().filter_map(|id| match self.node(*id) {
            Node::Typed(typed) if typed.name != "null" => Some(typed),
            _ => None,
        });
        let first = types.next()?;
        if types.next().is_some() {
            return None;
        }
        first.connect.as_deref()
    }

    fn is_struct(&self, ids: &[Id]) -> bool {
        self.typed(ids, "object").any(|object| !object.properties.is_empty())
    }

    fn is_map(&self, ids: &[Id]) -> bool {
        let describes_values =
            |it: &Typed| !it.patterns.is_empty() || !matches!(self.node(it.rest), Node::Any | Node::Never);
        !self.is_struct(ids) && self.typed(ids, "object").any(describes_values)
    }

    pub(super) fn write(&self, ids: &[Id], json: &Document, at: usize, out: &mut Payload) -> Written {
        if self.connect_type(ids).is_some_and(|connect| connect.write(json, at, out)) {
            return out.check();
        }

        match (json.token(at).kind, self.time(ids)) {
            (Kind::Object, _) if at == 0 || self.is_struct(ids) || self.is_map(ids) => {
                if at > 0 && self.is_map(ids) {
                    out.begin_map()?;
                } else {
                    out.begin_struct()?;
                }
                for at in json.members(at) {
                    let name = json.text(at - 1);
                    let (member, is_declared) = self.property(ids, &name);
                    if is_declared {
                        out.name(&name);
                    } else {
                        out.undeclared_name(&name);
                    }
                    self.write(&member, json, at, out)?;
                }
                out.end();
            }
            (Kind::Array, _) => {
                let items = self.items(ids);
                out.begin_array()?;
                for at in json.elements(at) {
                    self.write(&items, json, at, out)?;
                }
                out.end();
            }
            (Kind::Text | Kind::EscapedText, Some(kind)) => out.time_text(kind, &json.text(at)),
            _ => {
                let mut text = String::new();
                // A line of output must not contain the line breaks of an indented object.
                if json.token(at).kind == Kind::Object && json.source(at).contains(['\n', '\r']) {
                    super::compact(json, at, false, &mut text);
                }
                out.json(if text.is_empty() { json.source(at) } else { &text });
            }
        }
        out.check()
    }

    /// Returns the only type beside null.
    fn single_type(&self, ids: &[Id]) -> Option<&'static str> {
        let mut names = ids.iter().filter_map(|id| match self.node(*id) {
            Node::Typed(typed) if typed.is_implied && typed.properties.is_empty() => None,
            Node::Typed(typed) => Some(typed.name).filter(|name| *name != "null"),
            Node::Values(_, values) => values.first()?.starts_with('"').then_some("string"),
            _ => None,
        });
        let first = names.next()?;
        names.all(|name| name == first).then_some(first)
    }

    /// `outer` has the nodes of the values around this one.
    pub(super) fn write_example(&self, ids: Vec<Id>, outer: &mut Vec<Id>, out: &mut Payload) -> Written {
        if let Some(connect) = self.connect_type(&ids) {
            connect.write_example(out);
            return Ok(());
        }

        let outer_count = outer.len();
        let is_root = outer.is_empty();
        let is_end = out.is_example_full() || ids.iter().any(|id| outer.contains(id));
        outer.extend(ids.iter().filter(|id| matches!(self.node(**id), Node::Typed(it) if it.name != "null")));
        let single_type = if is_end { None } else { self.single_type(&ids) };
        match (single_type, self.time(&ids)) {
            (Some("string"), Some(kind)) => out.time(kind, 0, 1000),
            (Some("string"), None) => out.string(""),
            (Some("integer"), _) => out.long(0),
            (Some("number"), _) => out.double(0.0),
            (Some("boolean"), _) => out.boolean(true),
            (Some("array"), _) => {
                out.begin_array()?;
                self.write_example(self.items(&ids), outer, out)?;
                out.end();
            }
            (Some(_), _) if !is_root && self.is_map(&ids) => {
                out.begin_map()?;
                self.write_example(self.member(&ids, ""), outer, out.name(""))?;
                out.end();
            }
            (name, _) if is_root || name.is_some() && self.is_struct(&ids) => {
                out.begin_struct()?;
                for name in self.typed(&ids, "object").flat_map(|it| it.properties.keys()).collect::<IndexSet<_>>() {
                    if out.is_example_full() {
                        break;
                    }
                    self.write_example(self.member(&ids, name), outer, out.name(name))?;
                }
                out.end();
            }
            _ => out.null(),
        }

        outer.truncate(outer_count);
        Ok(())
    }
}
