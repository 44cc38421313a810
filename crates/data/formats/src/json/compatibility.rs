//! Whether a reader's schema permits each value that a writer's schema permits.
//! It compares keywords, as Confluent's registry does.

use std::collections::BTreeSet;

use indexmap::IndexSet;
use registry::Role;

use super::{ANY, DEPTH_MAX, Id, JsonSchema, NEVER, Node, ROOT, STEPS_MAX, Typed, is_multiple};

const REASONS_MAX: usize = 20;

// Each pair ends a sentence about a field: for a new reader, and for a new writer.
const IN_OPEN_OBJECT: [&str; 2] = [
    "is new in an open object, so old records can have any value under this name. \
     Register the old schema with `\"additionalProperties\": false` first, under the level NONE. Or use the level FORWARD",
    "is removed from an open object, so new records can have any value under this name. \
     Keep the field, or set `\"additionalProperties\": false`",
];
const IN_CLOSED_OBJECT: [&str; 2] = [
    "is no longer permitted, but old records can have it. Keep it as an optional field",
    "is new, but the old schema permits nothing there. Remove it, or use the level BACKWARD",
];
const REQUIRED: [&str; 2] = [
    "is now required, but old records can lack it. Give it a `default`, or remove it from `required`",
    "is no longer required, but old readers need it. Keep it in `required`",
];

pub fn compare(reader: &JsonSchema, writer: &JsonSchema, new: Role) -> Vec<String> {
    let mut comparison = Comparison { reader, writer, new, path: Vec::new(), progress: Progress::default() };
    comparison.compare(ROOT, ROOT);
    match comparison.progress.steps {
        ..=STEPS_MAX => comparison.progress.reasons,
        _ => vec![
            "The schemas are too complex to compare. Use fewer alternatives and levels, or the level NONE".to_owned(),
        ],
    }
}

/// A reader's node, a writer's node, and whether `not` has swapped the schemas.
type Pair = (Id, Id, bool);

#[derive(Default)]
struct Progress {
    reasons: Vec<String>,
    failures: usize,
    /// Whether a failure only excludes an alternative.
    is_trial: bool,
    is_swapped: bool,
    /// The pairs that are compatible if all unfinished pairs are. This ends recursions.
    assumed: IndexSet<Pair>,
    /// The incompatible pairs, each with its `is_trial`.
    failed: BTreeSet<(Pair, bool)>,
    steps: usize,
    depth: usize,
}

struct Comparison<'a> {
    reader: &'a JsonSchema,
    writer: &'a JsonSchema,
    new: Role,
    path: Vec<&'a str>,
    progress: Progress,
}

impl<'a> Comparison<'a> {
    /// Counts a failure, and returns whether it needs a reason.
    fn fail(&mut self) -> bool {
        self.progress.failures += 1;
        !self.progress.is_trial && self.progress.reasons.len() < REASONS_MAX
    }

    fn reject(&mut self, ends: [&str; 2]) {
        if self.fail() {
            let path = Vec::from_iter(self.path.iter().map(|name| format!("{name:.200}"))).join(".").replace(".[", "[");
            let subject = if path.is_empty() { "The schema".to_owned() } else { format!("The field `{path}`") };
            self.progress.reasons.push(format!("{subject} {}", ends[usize::from(self.new == Role::Writer)]));
        }
    }

    /// Rejects a keyword that permits less in the reader's schema.
    fn reject_keyword(&mut self, keyword: &str) {
        self.reject([
            &format!("has a new or stricter `{keyword}`, which old records can violate. Keep `{keyword}` as it was"),
            &format!("permits values that the old `{keyword}` rejects. Keep `{keyword}` as it was"),
        ]);
    }

    fn reject_type(&mut self, reader: Id, writer: Id) {
        if self.fail() {
            let read = describe(self.reader, reader, true);
            let written = describe(self.writer, writer, true);
            self.reject([
                &format!("changes from {written} to {read}. Keep the old type, or add a field with another name"),
                &format!("changes from {read} to {written}. Keep the old type, or add a field with another name"),
            ]);
        }
    }

    fn spend(&mut self, steps: usize) -> bool {
        self.progress.steps += if self.progress.depth > DEPTH_MAX { STEPS_MAX } else { steps };
        self.progress.steps <= STEPS_MAX
    }

    fn inside(&mut self, name: &'a str, check: impl FnOnce(&mut Self)) {
        self.path.push(name);
        check(self);
        self.path.pop();
    }

    fn reads(&mut self, reader: Id, writer: Id) -> bool {
        let failures = self.progress.failures;
        let was_trial = std::mem::replace(&mut self.progress.is_trial, true);
        self.compare(reader, writer);
        self.progress.is_trial = was_trial;
        let has_failed = self.progress.failures != failures;
        self.progress.failures = failures;
        !has_failed
    }

    fn compare(&mut self, reader: Id, writer: Id) {
        let pair = (self.reader.resolve(reader), self.writer.resolve(writer), self.progress.is_swapped);
        let failures = self.progress.failures;
        let assumed = self.progress.assumed.len();
        if !self.spend(1) || self.progress.failed.contains(&(pair, self.progress.is_trial)) {
            self.progress.failures += 1;
            return;
        }
        if !self.progress.assumed.insert(pair) {
            return;
        }

        self.progress.depth += 1;
        self.nodes(pair.0, pair.1);
        self.progress.depth -= 1;

        // The pairs that were assumed since then can rely on this pair.
        if self.progress.failures > failures {
            self.progress.assumed.truncate(assumed);
            self.progress.failed.insert((pair, self.progress.is_trial));
        }
    }

    fn nodes(&mut self, reader: Id, writer: Id) {
        match (self.reader.node(reader), self.writer.node(writer)) {
            (Node::Any, _) | (_, Node::Never) | (Node::Conditional, Node::Conditional) => {}
            (Node::Never, _) => self.reject(IN_CLOSED_OBJECT),
            (Node::Combined(read, readers), Node::Combined(written, writers)) => {
                let is_wider = read == written
                    || *read == "anyOf"
                    || writers.len() == 1 && (readers.len() == 1 || *read == "oneOf")
                    || readers.len() == 1 && *written == "allOf";
                let has_room = match readers.len().cmp(&writers.len()) {
                    std::cmp::Ordering::Less => *written == "allOf",
                    order => order.is_eq() || *read != "allOf",
                };
                if is_wider && has_room { self.pair_up(readers, writers) } else { self.reject_type(reader, writer) }
            }
            (Node::Combined(keyword, readers), _)
                if readers.len() == 1 || *keyword != "allOf" && !readers.is_empty() =>
            {
                self.pair_up(readers, &[writer]);
            }
            (_, Node::Combined(keyword, writers))
                if writers.len() == 1 || *keyword == "allOf" && !writers.is_empty() =>
            {
                self.pair_up(&[reader], writers);
            }
            (Node::Values(keyword, read), Node::Values(other, written)) if keyword == other => {
                self.values(read, written)
            }
            (Node::Not(read), Node::Not(written)) => self.negations(*read, *written),
            (Node::Typed(read), Node::Typed(written)) if is_same_type(read, written) => self.typed(read, written),
            (Node::Typed(read), Node::Typed(written)) if read.is_bytes && written.is_bytes => {}
            _ => self.reject_type(reader, writer),
        }
    }

    /// Each subschema of the shorter list needs its own partner in the other list.
    fn pair_up(&mut self, readers: &[Id], writers: &[Id]) {
        if !self.spend(readers.len() * writers.len()) {
            return;
        }

        let mut partners = vec![Vec::new(); writers.len()];
        for (writer, partners) in writers.iter().zip(&mut partners) {
            partners.extend((0..readers.len()).filter(|at| self.reads(readers[*at], *writer)));
        }

        let mut taken = vec![None; readers.len()];
        let single =
            Vec::from_iter((0..writers.len()).filter(|at| !assign(*at, &partners, &mut taken, &mut BTreeSet::new())));
        if writers.len() - single.len() == readers.len().min(writers.len()) || !self.fail() {
            return;
        }

        // A remaining pair of the same type shows the field inside that has changed.
        let free = readers.iter().zip(&taken).filter(|(_, writer)| writer.is_none());
        let pairs = free.flat_map(|(reader, _)| single.iter().map(|at| (*reader, writers[*at])));
        let closest = pairs.min_by_key(|it| describe(self.reader, it.0, false) != describe(self.writer, it.1, false));
        if let Some((reader, writer)) = closest {
            self.compare(reader, writer);
            if self.progress.reasons.is_empty() {
                self.reject_type(reader, writer);
            }
        }
    }

    fn values(&mut self, reader: &BTreeSet<String>, writer: &BTreeSet<String>) {
        self.spend(writer.len());
        if let Some(value) = writer.difference(reader).next() {
            self.reject([
                &format!("no longer permits {value:.200}, which old records can have. Keep this value"),
                &format!("now permits {value:.200}, which old readers reject. Remove it, or use the level BACKWARD"),
            ]);
        }
    }

    fn negations(&mut self, reader: Id, writer: Id) {
        let swap = |it: &mut Self| {
            (it.reader, it.writer, it.progress.is_swapped) = (it.writer, it.reader, !it.progress.is_swapped)
        };
        swap(self);
        let excludes_less = self.reads(writer, reader);
        swap(self);
        if !excludes_less {
            self.reject_keyword("not");
        }
    }

    fn typed(&mut self, reader: &'a Typed, writer: &'a Typed) {
        for (keyword, read) in &reader.bounds {
            let is_looser = writer.bounds.get(keyword).is_some_and(|written| match *keyword {
                "multipleOf" => written == read || is_multiple(*written, *read),
                _ if keyword.starts_with("max") || keyword.ends_with("Maximum") => read >= written,
                _ => read <= written,
            });
            if !is_looser {
                self.reject_keyword(keyword);
            }
        }

        if reader.pattern.as_ref().is_some_and(|read| writer.pattern.as_ref().is_none_or(|it| it.text != read.text)) {
            self.reject_keyword("pattern");
        }
        match reader.name {
            "object" => self.objects(reader, writer),
            "array" => self.arrays(reader, writer),
            _ => {}
        }
    }

    fn objects(&mut self, reader: &'a Typed, writer: &'a Typed) {
        let removed = writer.properties.keys().filter(|name| !reader.properties.contains_key(*name));
        for name in reader.properties.keys().chain(removed) {
            if !self.spend((1 + reader.patterns.len() + writer.patterns.len()) * (1 + name.len() / 64)) {
                return;
            }
            let read = property(self.reader, reader, name);
            let written = property(self.writer, writer, name);
            let is_needed = reader.required.contains(name) && reader.properties.contains_key(name);
            self.inside(name, |comparison| {
                let is_open = written == ANY && read != ANY && !writer.properties.contains_key(name);
                if is_open {
                    comparison.reject(IN_OPEN_OBJECT);
                } else {
                    comparison.compare(read, written);
                }
                if is_needed && !writer.required.contains(name) && !reader.defaults.contains(name) {
                    comparison.reject(REQUIRED);
                }
            });
        }

        self.dependencies(reader, writer);
        self.others("additionalProperties", "*", reader.rest, writer.rest);
        self.others("unevaluatedProperties", "*", reader.unevaluated, writer.unevaluated);
    }

    fn dependencies(&mut self, reader: &'a Typed, writer: &'a Typed) {
        for (name, read) in &reader.dependent_names {
            if self.spend(1 + read.len()) && writer.dependent_names.get(name).is_none_or(|it| !read.is_subset(it)) {
                self.inside(name, |it| it.reject_keyword("dependencies"));
            }
        }
        for (name, read) in &reader.dependent_schemas {
            if self.spend(1) && writer.dependent_schemas.get(name).is_none_or(|written| !self.reads(*read, *written)) {
                self.inside(name, |it| it.reject_keyword("dependencies"));
            }
        }
    }

    fn arrays(&mut self, reader: &Typed, writer: &Typed) {
        for at in 0..reader.tuple.len().max(writer.tuple.len()) {
            let item = |schema, array: &Typed| array.tuple.get(at).copied().unwrap_or(unlisted(schema, array));
            self.inside("[]", |it| it.compare(item(it.reader, reader), item(it.writer, writer)));
        }
        if reader.is_unique && !writer.is_unique {
            self.reject_keyword("uniqueItems");
        }
        self.others("items", "[]", reader.rest, writer.rest);
        self.others("unevaluatedItems", "[]", reader.unevaluated, writer.unevaluated);
    }

    fn others(&mut self, keyword: &str, name: &'a str, reader: Id, writer: Id) {
        match (self.reader.resolve(reader), self.writer.resolve(writer)) {
            (ANY, _) | (_, NEVER) => {}
            (NEVER, _) | (_, ANY) => self.reject_keyword(keyword),
            _ => self.inside(name, |it| it.compare(reader, writer)),
        }
    }
}

fn is_same_type(reader: &Typed, writer: &Typed) -> bool {
    reader.name == writer.name || (reader.name, writer.name) == ("number", "integer")
}

/// Returns the schema of a property, also if the object does not list it.
fn property(schema: &JsonSchema, object: &Typed, name: &str) -> Id {
    let matching = || object.patterns.iter().find(|(pattern, _)| pattern.matches(name) == Some(true)).map(|it| &it.1);
    match (object.properties.get(name).or_else(matching), unlisted(schema, object)) {
        (Some(id), _) => schema.resolve(*id),
        // For Confluent's registry, patterns close an object.
        (None, ANY) if !object.patterns.is_empty() => NEVER,
        (None, id) => id,
    }
}

fn unlisted(schema: &JsonSchema, typed: &Typed) -> Id {
    schema.resolve(if schema.resolve(typed.rest) == ANY { typed.unevaluated } else { typed.rest })
}

/// Finds a reader for a writer, and moves other writers to make room (Kuhn's algorithm).
fn assign(writer: usize, partners: &[Vec<usize>], taken: &mut [Option<usize>], tried: &mut BTreeSet<usize>) -> bool {
    let free = partners[writer].iter().find(|reader| taken[**reader].is_none());
    for &reader in free.into_iter().chain(&partners[writer]) {
        if tried.insert(reader) && taken[reader].is_none_or(|other| assign(other, partners, taken, tried)) {
            taken[reader] = Some(writer);
            return true;
        }
    }
    false
}

fn describe(schema: &JsonSchema, id: Id, has_parts: bool) -> String {
    match schema.node(id) {
        Node::Combined(keyword, parts) if has_parts => {
            format!("{keyword}({})", Vec::from_iter(parts.iter().map(|id| describe(schema, *id, false))).join(", "))
        }
        Node::Combined(name, _) | Node::Values(name, _) => (*name).to_owned(),
        Node::Typed(typed) => typed.name.to_owned(),
        Node::Not(_) | Node::Conditional => "a condition".to_owned(),
        Node::Never => "no value".to_owned(),
        Node::Any | Node::Reference(_) => "any value".to_owned(),
    }
}
