//! The names, aliases and defaults that Avro's schema resolution uses.

use std::collections::{BTreeMap, HashMap};

use columns::Payload;
use columns::outline::{Member, Nested, OUTLINE_BYTES_MAX, Outline, Owner, Record};

use super::{Avro, Branch, Field, Id, Kind, decode, encode, split_name};

struct Builder<'a> {
    schema: &'a Avro,
    positions: BTreeMap<Id, usize>,
    records: Vec<Record>,
    /// The cost of all defaults so far. They can contain each other.
    default_steps: usize,
    default_bytes: usize,
}

pub fn describe(schema: &Avro, bytes: &[u8], outline: &mut Outline) -> Result<(), String> {
    let ids = Vec::from_iter((0..schema.nodes.len()).filter(|id| schema.nodes[*id].is_struct()));
    let positions = ids.iter().copied().zip(0..).collect();
    let records = named_records(schema, &ids, outline.owner);
    let mut builder = Builder { schema, positions, records, default_steps: 0, default_bytes: 0 };

    for (position, id) in ids.into_iter().enumerate() {
        builder.records[position].members = schema.nodes[id].fields().iter().map(|it| builder.member(it)).collect();
    }

    let own = decode::root(schema, bytes)?.id;
    for branch in branches(schema, schema.root) {
        let root = builder.record(branch).unwrap_or_else(|| {
            let nested = builder.nested(branch.id, "");
            builder.wrapper("payload", nested)
        });
        if branch.id == own {
            outline.root = root;
        }
    }

    outline.label.name = schema.nodes[own].name.clone();
    outline.records = builder.records;
    Ok(())
}

/// Avro ignores a change of the namespace. Outside one subject, equal short names can be different events.
fn named_records(schema: &Avro, ids: &[Id], owner: Owner) -> Vec<Record> {
    let nodes = ids.iter().map(|id| &schema.nodes[*id]);
    let mut counts = HashMap::new();
    for node in nodes.clone() {
        *counts.entry(split_name(&node.name).1).or_insert(0) += 1;
    }

    let records = nodes.map(|node| {
        let short =
            Some(split_name(&node.name).1).filter(|it| owner == Owner::Topic && counts[it] == 1 && *it != node.name);
        let names = node.notes.aliases.iter().chain([&node.name]).map(String::as_str).chain(short);
        Record { name: node.name.clone(), identities: names.map(str::to_owned).collect(), ..Record::default() }
    });
    records.collect()
}

fn branches(schema: &Avro, id: Id) -> Vec<Branch> {
    if let Kind::Union(branches) = &schema.nodes[id].kind { branches.clone() } else { vec![Branch::plain(id)] }
}

impl Builder<'_> {
    fn member(&mut self, field: &Field) -> Member {
        let is_wanted = field.notes.default.is_some() && self.default_bytes <= OUTLINE_BYTES_MAX;
        let bytes = if is_wanted { encode::default(self.schema, field, &mut self.default_steps) } else { None };
        let default = bytes.and_then(|it| Payload::constant(|out| decode::part(self.schema, field.id, &it, out)));
        self.default_bytes += default.as_ref().map_or(0, |it| it.json.len());

        // As in Java, an alias comes before the name.
        let identities = field.notes.aliases.iter().chain([&field.name]).cloned().collect();
        let takes_null =
            branches(self.schema, field.id).iter().any(|it| matches!(self.schema.nodes[it.id].kind, Kind::Null));
        let also_takes_null = takes_null && default.as_ref().is_none_or(|it| it.json != "null");
        Member { name: field.name.clone(), identities, default, also_takes_null, nested: self.nested(field.id, "") }
    }

    fn nested(&mut self, id: Id, containers: &str) -> Vec<Nested> {
        let mut all = Vec::new();
        for branch in branches(self.schema, id) {
            let place = |record| Nested { containers: containers.to_owned(), record, is_named: branch.is_named };
            match self.schema.nodes[branch.id].kind {
                Kind::Array(items) => all.extend(self.nested(items, &[containers, "["].concat())),
                Kind::Map(values) => all.extend(self.nested(values, &[containers, "{"].concat())),
                _ => all.extend(self.record(branch).map(place)),
            }
        }
        all
    }

    /// Returns the position of the branch's outermost object, if it is a record.
    fn record(&mut self, branch: Branch) -> Option<usize> {
        let record = *self.positions.get(&branch.id)?;
        if !branch.is_labeled {
            return Some(record);
        }
        self.records[record].is_labeled = true;
        Some(self.wrapper(&self.schema.nodes[branch.id].name, vec![Nested { record, ..Nested::default() }]))
    }

    /// Adds an object with one member, which rows have but the schema lacks.
    fn wrapper(&mut self, name: &str, nested: Vec<Nested>) -> usize {
        let members = vec![Member { name: name.to_owned(), nested, ..Member::default() }];
        self.records.push(Record { name: name.to_owned(), members, ..Record::default() });
        self.records.len() - 1
    }
}
