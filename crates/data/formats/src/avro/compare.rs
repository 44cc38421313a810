//! Schema resolution: whether a reader's schema can read all data of a writer's schema.
//! As in Java, logical types do not count.

use std::collections::HashMap;
use std::mem::discriminant;

use registry::{LEVELS_MAX, Role};

use super::{Avro, Branch, Field, Id, Kind, Node, listed, split_name};

const REASONS_MAX: usize = 20;
const STEPS_MAX: usize = 2_000_000;
/// In a longer union, only the branches with a matching name are compared, because the time would be quadratic.
const BRANCHES_MAX: usize = 16;

#[derive(Clone, Copy)]
enum Problem {
    Type,
    Name,
    Size,
    Symbols,
    Branch,
    Default,
}

#[derive(Clone)]
struct Reason<'a> {
    problem: Problem,
    reader: Id,
    writer: Id,
    /// The fields from the innermost to the outermost.
    path: Vec<&'a str>,
}

/// An error ends the whole comparison.
type Reasons<'a> = Result<Vec<Reason<'a>>, String>;

struct Comparison<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    known: HashMap<(Id, Id), Vec<Reason<'a>>>,
    steps: usize,
}

pub fn incompatibilities(reader: &Avro, writer: &Avro, new: Role) -> Vec<String> {
    let mut comparison = Comparison { reader, writer, known: HashMap::new(), steps: 0 };
    match comparison.pair(reader.root, writer.root, 0) {
        Ok(reasons) => reasons.iter().map(|reason| comparison.explain(reason, new)).collect(),
        Err(why) => vec![why],
    }
}

fn has_name_of(reader: &Node, writer: &Node) -> bool {
    split_name(&reader.name).1 == split_name(&writer.name).1 || reader.notes.aliases.contains(&writer.name)
}

impl<'a> Comparison<'a> {
    fn pair(&mut self, reader: Id, writer: Id, depth: usize) -> Reasons<'a> {
        if self.steps > STEPS_MAX || depth > 4 * LEVELS_MAX {
            return Err(
                "The schemas are too large or too deep to compare. Set the subject's compatibility to NONE".to_owned()
            );
        }

        if !self.known.contains_key(&(reader, writer)) {
            // A recursive type is compatible unless something else in it is not.
            self.known.insert((reader, writer), Vec::new());
            let mut reasons = self.compare(reader, writer, depth + 1)?;
            reasons.truncate(REASONS_MAX);
            self.known.insert((reader, writer), reasons);
        }

        let reasons = &self.known[&(reader, writer)];
        self.steps += 1 + reasons.iter().map(|it| it.path.len()).sum::<usize>();
        Ok(reasons.clone())
    }

    fn compare(&mut self, reader: Id, writer: Id, depth: usize) -> Reasons<'a> {
        let read = &self.reader.nodes[reader];
        let written = &self.writer.nodes[writer];
        let reason = |problem| Reason { problem, reader, writer, path: Vec::new() };
        let is_same_kind = discriminant(&read.kind) == discriminant(&written.kind);
        let mut reasons = Vec::new();
        if is_same_kind && !has_name_of(read, written) {
            reasons.push(reason(Problem::Name));
        }
        self.steps += read.positions.len() + written.positions.len() + read.notes.aliases.len();

        match (&read.kind, &written.kind) {
            (_, Kind::Union(branches)) => {
                for branch in branches {
                    reasons.extend(self.pair(reader, branch.id, depth)?);
                }
            }
            (Kind::Union(branches), _) => return self.any_branch(branches, reason(Problem::Branch), depth),
            (Kind::Array(read), Kind::Array(written)) | (Kind::Map(read), Kind::Map(written)) => {
                return self.pair(*read, *written, depth);
            }
            (Kind::Record { fields, .. }, Kind::Record { .. }) => {
                for field in fields {
                    let mut found = match source_of(field, written)? {
                        Some(source) => self.pair(field.id, source, depth)?,
                        None if field.notes.default.is_none() => vec![reason(Problem::Default)],
                        None => Vec::new(),
                    };
                    for inner in &mut found {
                        inner.path.push(&field.name);
                    }
                    reasons.extend(found);
                }
            }
            (Kind::Fixed(read), Kind::Fixed(written)) if read != written => reasons.push(reason(Problem::Size)),
            (Kind::Enum(_), Kind::Enum(_))
                if read.notes.default.is_none() && missing_symbols(read, written).next().is_some() =>
            {
                reasons.push(reason(Problem::Symbols));
            }
            (Kind::Long | Kind::Float | Kind::Double, Kind::Int | Kind::Long)
            | (Kind::Double, Kind::Float)
            | (Kind::Bytes | Kind::String, Kind::Bytes | Kind::String) => {}
            _ if !is_same_kind => reasons.push(reason(Problem::Type)),
            _ => {}
        }
        Ok(reasons)
    }

    /// If no branch reads the value, the branch with its name has the most useful reasons.
    fn any_branch(&mut self, branches: &[Branch], missing: Reason<'a>, depth: usize) -> Reasons<'a> {
        let written = &self.writer.nodes[missing.writer];
        let mut closest = None;
        for branch in branches {
            let has_name = has_name_of(&self.reader.nodes[branch.id], written);
            if has_name || !written.is_named() || branches.len() <= BRANCHES_MAX {
                let reasons = self.pair(branch.id, missing.writer, depth)?;
                if reasons.is_empty() {
                    return Ok(reasons);
                }
                if has_name && closest.is_none() {
                    closest = Some(reasons);
                }
            }
        }
        Ok(closest.unwrap_or_else(|| vec![missing]))
    }

    /// Each text has the code of Java's library, for which users search.
    fn explain(&self, reason: &Reason, new: Role) -> String {
        let read = &self.reader.nodes[reason.reader];
        let written = &self.writer.nodes[reason.writer];
        let reads = self.reader.describe(reason.reader);
        let writes = self.writer.describe(reason.writer);
        let (old, now) = if new == Role::Reader { (&writes, &reads) } else { (&reads, &writes) };
        let symbols = listed(missing_symbols(read, written));

        let text = match (reason.problem, new) {
            (Problem::Default, Role::Reader) => "is new and has no default, so old records cannot be read. \
                Add a `default`. If you have renamed the field, add its old name to `aliases`"
                .to_owned(),
            (Problem::Default, Role::Writer) => "is missing, and the old schema has no default for it. \
                Keep the field, or first register a version that gives it a `default`"
                .to_owned(),
            (Problem::Name, Role::Reader) => {
                format!("has changed from {old} to {now}. Keep the name, or add `{}` to `aliases`", written.name)
            }
            (Problem::Name, Role::Writer) => format!("has changed from {old} to {now}. Keep the old name"),
            (Problem::Size, _) => format!("has changed from {old} to {now}. Keep the size"),
            (Problem::Symbols, Role::Reader) => {
                format!("lacks the old symbols {symbols} of {now}. Keep them, or give the enum a `default`")
            }
            (Problem::Symbols, Role::Writer) => format!(
                "has the new symbols {symbols} in {now}. Remove them, or first register a version that gives the enum a `default`"
            ),
            (Problem::Type | Problem::Branch, Role::Reader) => format!(
                "has the type {now}, which cannot read the old type {old}. Keep the old type, or use a union that includes it"
            ),
            (Problem::Type | Problem::Branch, Role::Writer) => format!(
                "can have the type {now}, which the old type {old} cannot read. Keep the old type, and add a new field for other values"
            ),
        };
        let code = match reason.problem {
            Problem::Type => "TYPE_MISMATCH",
            Problem::Name => "NAME_MISMATCH",
            Problem::Size => "FIXED_SIZE_MISMATCH",
            Problem::Symbols => "MISSING_ENUM_SYMBOLS",
            Problem::Branch => "MISSING_UNION_BRANCH",
            Problem::Default => "READER_FIELD_MISSING_DEFAULT_VALUE",
        };

        let path = Vec::from_iter(reason.path.iter().rev().copied()).join(".");
        if path.is_empty() {
            format!("The schema {text} ({code})")
        } else {
            format!("The field `{path}` {text} ({code})")
        }
    }
}

/// Returns the type of the writer's field that a field reads.
fn source_of(field: &Field, written: &Node) -> Result<Option<Id>, String> {
    let mut found = std::iter::once(&field.name).chain(&field.notes.aliases).filter_map(|it| written.positions.get(it));
    match (found.next(), found.next()) {
        (first, None) => Ok(first.map(|position| written.fields()[*position].id)),
        _ => Err(format!(
            "The name and the aliases of the field `{}` match more than once in `{}`. Remove an alias, or the field that it names",
            field.name, written.name
        )),
    }
}

fn missing_symbols<'n>(read: &'n Node, written: &'n Node) -> impl Iterator<Item = &'n String> {
    let symbols = if let Kind::Enum(symbols) = &written.kind { &symbols[..] } else { &[] };
    symbols.iter().filter(|symbol| !read.positions.contains_key(*symbol))
}
