//! Gives a row the fields that only other versions of its schema have, as a consumer with such a version reads them.
//!
//! A row never loses a field of its own schema. So a later version can complete a stored row again.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::json::{Document, Kind};
use crate::names::SCHEMA_NAME;
use crate::outline::{Constant, Label, Member, Nested, Record};
use crate::payload::Payload;
use crate::writers::{WARNINGS_MAX, Writers};

/// The comparison of all versions with each other takes quadratic time.
const STEPS_MAX: usize = 10_000_000;
/// The memory for the fills of all schemas.
const FILL_BYTES_MAX: usize = 16 << 20;
/// The defaults that one record can get. A rewrite holds them for each row of a row group.
const DEFAULT_BYTES_MAX: usize = 2 << 10;
const REUSED: &str = "has another number or meaning in some versions";
const UNRESOLVED: &str = "defaults and renamed fields can be null in some rows, because the schemas are too many or too large, or \
    an id has named two schemas. Use `coalesce` with `_schema_id`";

type Written = Result<(), &'static str>;

/// The value of a field that the writer lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fill {
    /// The value of this member, which is the same field under another name.
    Copy(usize),
    /// The default of this member.
    Default(usize),
}

/// The changes of one record.
#[derive(Debug)]
struct Rule {
    name: String,
    fills: BTreeMap<String, Fill>,
    nested: BTreeMap<String, Vec<Nested>>,
}

/// The changes of one schema's rows.
#[derive(Debug)]
struct Plan {
    /// For each record. Empty if none has a fill.
    rules: Vec<Rule>,
    roots: BTreeMap<String, usize>,
}

/// The changes of the rows of all schemas.
#[derive(Debug, Default)]
pub struct Resolution {
    plans: BTreeMap<String, Plan>,
    members: Vec<Member>,
    pub(crate) warnings: BTreeSet<String>,
}

impl Resolution {
    pub(crate) fn of(writers: &Writers) -> Resolution {
        let mut resolver = Resolver::new(writers);
        let mut plans = BTreeMap::new();
        for (id, writer) in &writers.by_id {
            let rules: Option<Vec<Rule>> =
                writer.records.as_ref().and_then(|records| records.iter().map(|it| resolver.rule(id, it)).collect());
            if rules.is_none() || writers.is_full() {
                resolver.warnings.insert(UNRESOLVED.to_owned());
            }
            let rules = rules.filter(|rules| rules.iter().any(|rule| !rule.fills.is_empty())).unwrap_or_default();
            plans.insert(id.clone(), Plan { rules, roots: writer.roots.clone() });
        }
        Resolution { plans, members: writers.members.clone(), warnings: resolver.warnings }
    }

    /// Whether all rows stay as they are.
    pub fn is_empty(&self) -> bool {
        self.plans.values().all(|plan| plan.rules.is_empty())
    }

    /// Returns `None` if such rows stay as they are. With `is_after`, a row has only the `after` of Debezium's event.
    #[inline]
    pub fn completion(&self, label: &Label, is_after: bool) -> Option<Completion<'_>> {
        let Plan { rules, roots } = self.plans.get(&label.id).filter(|plan| !plan.rules.is_empty())?;
        let mut rule = rules.get(*roots.get(&label.name)?)?;
        if is_after && let Some(after) = rule.nested.get("after") {
            rule = rules.get(after.first()?.record)?;
        }
        Some(Completion { members: &self.members, rules, rule })
    }

    /// Returns the top-level fields that are outdated in rows that an earlier resolution has completed.
    pub fn changed_fields(&self, earlier: &Resolution, is_after: bool) -> BTreeSet<String> {
        let mut fields = BTreeSet::new();
        for (id, plan) in &earlier.plans {
            let labels = plan.roots.keys().map(|name| Label { id: id.clone(), name: name.clone() });
            for completion in labels.filter_map(|label| self.completion(&label, is_after)) {
                fields.extend(completion.changed_fields(&plan.rules));
            }
        }
        fields
    }
}

struct Resolver<'a> {
    writers: &'a Writers,
    /// The records with each identity, and the ids of their schemas.
    versions: HashMap<&'a str, Vec<(&'a str, &'a Record<usize>)>>,
    steps_left: usize,
    bytes_left: usize,
    warnings: BTreeSet<String>,
}

impl<'a> Resolver<'a> {
    fn new(writers: &'a Writers) -> Resolver<'a> {
        let mut versions: HashMap<_, Vec<_>> = HashMap::new();
        for (id, writer) in &writers.by_id {
            for record in writer.records.iter().flatten() {
                for identity in &record.identities {
                    versions.entry(identity.as_str()).or_default().push((id.as_str(), record));
                }
            }
        }
        let warnings = BTreeSet::new();
        Resolver { writers, versions, steps_left: STEPS_MAX, bytes_left: FILL_BYTES_MAX, warnings }
    }

    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps_left = self.steps_left.saturating_sub(steps);
        if self.steps_left == 0 {
            return None;
        }
        Some(())
    }

    /// Returns the members of a record's other versions. Those whose defaults apply are last.
    fn others(&mut self, id: &str, record: &Record<usize>) -> Option<Vec<(usize, &'a Member)>> {
        let mut versions = Vec::new();
        for identity in &record.identities {
            versions.extend_from_slice(self.versions.get(identity.as_str())?);
            self.spend(versions.len())?;
        }

        versions.sort_by_key(|(id, _)| (id.len(), *id));
        // A database fills its rows when it adds a column. A later default changes none of them.
        if !self.writers.is_database {
            versions.reverse();
        }

        let mut seen = BTreeSet::new();
        let mut positions = Vec::new();
        for (_, other) in versions.into_iter().filter(|(other_id, _)| *other_id != id) {
            self.spend(other.members.len())?;
            if other.is_labeled != record.is_labeled && self.warnings.len() < WARNINGS_MAX {
                self.warnings.insert(format!(
                    "only some rows have the fields of `{}` below that name, because its union has changed. \
                     Combine both columns with `coalesce`",
                    record.name.escape_debug()
                ));
            }
            positions.extend(other.members.iter().copied().filter(|at| seen.insert(*at)));
        }
        positions.reverse();
        self.look_up(&positions)
    }

    fn look_up(&self, positions: &[usize]) -> Option<Vec<(usize, &'a Member)>> {
        positions.iter().map(|at| Some((*at, self.writers.members.get(*at)?))).collect()
    }

    /// Returns the writer's member for each identity, also through a chain of aliases.
    fn sources(
        &mut self,
        own: &[(usize, &'a Member)],
        others: &[(usize, &'a Member)],
    ) -> Option<HashMap<&'a str, usize>> {
        let mut sources = HashMap::new();
        for (at, member) in own {
            self.spend(member.identities.len())?;
            sources.extend(member.identities.iter().map(|identity| (identity.as_str(), *at)));
        }

        loop {
            let count = sources.len();
            for (_, member) in others {
                self.spend(member.identities.len())?;
                let Some(source) = member.identities.iter().find_map(|it| sources.get(it.as_str()).copied()) else {
                    continue;
                };
                for identity in &member.identities {
                    sources.entry(identity.as_str()).or_insert(source);
                }
            }
            if sources.len() == count {
                return Some(sources);
            }
        }
    }

    /// Returns `None` above the limits.
    fn rule(&mut self, id: &str, record: &Record<usize>) -> Option<Rule> {
        let own = self.look_up(&record.members)?;
        let others = self.others(id, record)?;
        let sources = self.sources(&own, &others)?;
        let by_name: HashMap<&str, &Member> = own.iter().map(|(_, member)| (member.name.as_str(), *member)).collect();

        // The name of one field can be the alias of another.
        if !record.only_warns && !others.is_empty() {
            for (at, member) in own.iter() {
                for name in member.identities.iter().filter(|it| sources[it.as_str()] != *at) {
                    self.warn(record, name, REUSED);
                }
            }
        }

        // Connect numbers the columns by their position. After it has dropped one, an equal number means no rename.
        let mut doubts_renames = record.only_warns || self.writers.is_database;
        let mut fills = BTreeMap::new();
        let members = &self.writers.members;
        for (at, other) in others {
            let source = other.identities.iter().find_map(|it| sources.get(it.as_str()).copied());
            let has_default = |default: &Constant| !default.is_null() || fills.contains_key(&other.name);
            let default = other.default.as_ref().is_some_and(has_default).then_some(Fill::Default(at));
            match (by_name.get(other.name.as_str()), source.map(Fill::Copy).or(default)) {
                (Some(member), _) if member.identities == other.identities => {}
                (Some(_), Some(Fill::Copy(source))) if members[source].name == other.name => {}
                (Some(_), _) => {
                    doubts_renames = true;
                    self.warn(record, &other.name, REUSED);
                }
                (None, Some(fill)) => {
                    fills.insert(other.name.clone(), fill);
                }
                (None, None) => {}
            }
        }

        let mut default_bytes = 0;
        fills.retain(|name, fill| {
            let doubt = match *fill {
                Fill::Copy(_) => doubts_renames.then_some("has another name in some versions"),
                Fill::Default(at) => {
                    default_bytes += members[at].default.as_ref().map_or(0, |it| it.json.len());
                    let is_omitted = record.only_warns || default_bytes > DEFAULT_BYTES_MAX;
                    is_omitted.then_some("has a default, but some versions lack it")
                }
            };
            if let Some(doubt) = doubt {
                self.warn(record, name, doubt);
            }
            doubt.is_none()
        });

        let bytes = fills.keys().map(|name| name.len() + size_of::<(String, Fill)>()).sum();
        self.bytes_left = self.bytes_left.checked_sub(bytes)?;
        let parents = by_name.values().filter(|member| !member.nested.is_empty());
        let nested = parents.map(|member| (member.name.clone(), member.nested.clone())).collect();
        Some(Rule { name: record.name.clone(), fills, nested })
    }

    fn warn(&mut self, record: &Record<usize>, field: &str, difference: &str) {
        if self.warnings.len() >= WARNINGS_MAX {
            return;
        }

        let path = format!("{}.{field}", record.name);
        self.warnings.insert(format!(
            "`{}` {difference}. Each row has what its producer wrote, so a consumer can read another value. \
             Tell the versions apart by `_schema_id`",
            path.trim_start_matches('.').escape_debug()
        ));
    }
}

/// The changes of the rows of one type.
#[derive(Clone, Copy)]
pub struct Completion<'a> {
    members: &'a [Member],
    rules: &'a [Rule],
    rule: &'a Rule,
}

impl<'a> Completion<'a> {
    /// Returns the row with the fields of the other versions. It fails as [`Payload::check`] does.
    pub fn apply<'p>(self, row: &Document, out: &'p mut Payload) -> Result<Document<'p>, &'static str> {
        out.row(|out| self.write_record(row, 0, out))
    }

    /// Like [`Completion::apply`], but the result has only this top-level field.
    /// `None` if the row lacks its source, or is too large.
    pub fn field<'p>(self, row: &Document, name: &str, out: &'p mut Payload) -> Option<Document<'p>> {
        let written: Result<_, &str> = out.row(|out| {
            out.begin_struct()?;
            self.write_field(row, 0, name, self.rule.fills.get(name), out)?;
            out.end();
            Ok(())
        });
        written.ok().filter(|field| field.members(0).next().is_some())
    }

    /// Returns the top-level field from which a field gets its value. That is the field itself, unless it was renamed.
    pub fn source(self, field: &'a str) -> &'a str {
        if let Some(Fill::Copy(source)) = self.rule.fills.get(field) { &self.members[*source].name } else { field }
    }

    fn nested(self, field: &str) -> &'a [Nested] {
        self.rule.nested.get(field).map_or(&[], Vec::as_slice)
    }

    fn write_record(self, row: &Document, object: usize, out: &mut Payload) -> Written {
        out.begin_struct()?;
        for at in row.members(object) {
            let name = row.text(at - 1);
            if !self.rule.fills.contains_key(&*name) {
                self.write_value(row, at, self.nested(&name), "", out.copy_name(row, at))?;
            }
        }
        for (name, fill) in &self.rule.fills {
            self.write_field(row, object, name, Some(fill), out)?;
        }
        out.end();
        out.check()
    }

    fn write_field(self, row: &Document, object: usize, name: &str, fill: Option<&Fill>, out: &mut Payload) -> Written {
        if let Some(Fill::Default(at)) = fill {
            if let Some(default) = &self.members[*at].default {
                out.name(name).marked(&default.json, &default.marks);
            }
            return Ok(());
        }

        let source = self.source(name);
        let Some(at) = row.member(object, source) else { return Ok(()) };
        self.write_value(row, at, self.nested(source), "", out.name(name))
    }

    fn write_value(self, row: &Document, at: usize, nested: &[Nested], containers: &str, out: &mut Payload) -> Written {
        let kind = row.token(at).kind;
        if nested.is_empty() || !matches!(kind, Kind::Array | Kind::Object) {
            return out.copy(row, at);
        }

        for place in nested.iter().filter(|place| kind == Kind::Object && place.containers == containers) {
            let has_name = |rule: &Rule| row.member(at, SCHEMA_NAME).is_some_and(|name| row.text(name) == rule.name);
            if let Some(rule) = self.rules.get(place.record).filter(|rule| !place.is_named || has_name(rule)) {
                return Completion { rule, ..self }.write_record(row, at, out);
            }
        }

        let containers = [containers, if kind == Kind::Array { "[" } else { "{" }].concat();
        if !nested.iter().any(|place| place.containers.starts_with(&containers)) {
            return out.copy(row, at);
        }
        if kind == Kind::Array {
            out.begin_array()?;
            for at in row.elements(at) {
                self.write_value(row, at, nested, &containers, out)?;
            }
        } else {
            out.begin_map()?;
            for at in row.members(at) {
                self.write_value(row, at, nested, &containers, out.copy_name(row, at))?;
            }
        }
        out.end();
        Ok(())
    }

    fn changed_fields(self, earlier: &[Rule]) -> Vec<String> {
        let root = self.rules.iter().position(|rule| std::ptr::eq(rule, self.rule)).unwrap_or_default();
        let value = |fill: Option<&Fill>| match *fill? {
            Fill::Copy(source) => Some((Some(source), None)),
            Fill::Default(at) => Some((None, Some(self.members[at].default.as_ref().filter(|it| !it.is_null())?))),
        };
        let is_new = |record: usize, name: &str, fill: Fill| {
            value(earlier.get(record).and_then(|it| it.fills.get(name))) != value(Some(&fill))
        };
        let has_changed =
            |record: usize| self.rules[record].fills.iter().any(|(name, fill)| is_new(record, name, *fill));

        let filled = self.rule.fills.iter().filter(|(name, fill)| is_new(root, name, **fill)).map(|(name, _)| name);
        let fields = self.rule.nested.keys().chain(self.rule.fills.keys());
        let parents = fields.filter(|field| self.records_below(self.source(field)).into_iter().any(has_changed));
        filled.chain(parents).cloned().collect()
    }

    fn records_below(self, field: &str) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        let mut open = Vec::from_iter(self.nested(field));
        while let Some(place) = open.pop() {
            if let Some(rule) = self.rules.get(place.record)
                && found.insert(place.record)
            {
                open.extend(rule.nested.values().flatten());
            }
        }
        found
    }
}
