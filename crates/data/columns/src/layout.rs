//! The names and types of the columns, from a profile and the declarations.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;
use std::sync::OnceLock;

use config::Declaration;
use serde::{Deserialize, Serialize};

use crate::json::{Document, Kind};
use crate::names::{Depth, Spellings, distinguish, starts_path};
use crate::profile::traits::*;
use crate::profile::{Node, OMITTED_FIELDS, Profile};
use crate::scalar::Scalar;

/// A list or map is mixed if one value can fill more cells.
/// A list of empty objects needs far more memory in columns than as text.
const CELLS_MAX: usize = 4 << 20;
/// The same for elements with a schema. A batch of OpenTelemetry has 100 leaves, and can have 100,000 attributes.
const DECLARED_CELLS_MAX: usize = 16 << 20;

/// The type of a column or of a part of it. Each part can be null. It displays like `list<struct<price: long>>`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Type {
    /// A type without nested fields.
    Scalar(Scalar),
    /// `struct<text: string>`, for values without a common type. With a plain string, `price > 10` would compare text.
    /// It has the name of its field, which is `text` unless queries can know that name from the objects among the
    /// values.
    Mixed(String),
    /// Arrays, with the type of their elements.
    List(Box<Type>),
    /// Objects with changing names, with the type of their values. The keys are strings.
    Map(Box<Type>),
    /// Other objects. The layout has at least one column.
    Struct(Layout),
}

impl Type {
    /// Returns the number of Parquet columns.
    pub fn leaves(&self) -> usize {
        match self {
            Type::Scalar(_) | Type::Mixed(_) => 1,
            Type::List(element) => element.leaves(),
            Type::Map(value) => 1 + value.leaves(),
            Type::Struct(layout) => layout.columns.iter().map(|column| column.kind.leaves()).sum(),
        }
    }

    /// Returns the type inside all lists and maps.
    pub fn innermost(&self) -> &Type {
        match self {
            Type::List(inner) | Type::Map(inner) => inner.innermost(),
            other => other,
        }
    }

    /// Returns the part that has the kept leaves, if any. `keeps` has a flag for each [leaf](Type::leaves).
    pub fn with_leaves(&self, keeps: &mut impl Iterator<Item = bool>) -> Option<Type> {
        match self {
            Type::Scalar(_) | Type::Mixed(_) => keeps.next()?.then(|| self.clone()),
            Type::List(element) => Some(Type::List(element.with_leaves(keeps)?.into())),
            Type::Map(value) => {
                // Skip the flag of the keys. A map keeps its keys if it keeps any leaf of its values.
                keeps.next()?;
                Some(Type::Map(value.with_leaves(keeps)?.into()))
            }
            Type::Struct(layout) => {
                let part = |it: &Column| Some(Column { kind: it.kind.with_leaves(keeps)?, ..it.clone() });
                let columns = Vec::from_iter(layout.columns.iter().filter_map(part));
                (!columns.is_empty()).then(|| Type::Struct(Layout::new(columns)))
            }
        }
    }

    /// Whether stored values of this type are also right for a later type, with nulls in its new fields.
    pub fn grows_to(&self, later: &Type) -> bool {
        match (self, later) {
            (Type::Scalar(old), Type::Scalar(new)) => (old.kind, old.unit_ns) == (new.kind, new.unit_ns),
            (Type::Mixed(old), Type::Mixed(new)) => old == new,
            (Type::List(old), Type::List(new)) | (Type::Map(old), Type::Map(new)) => old.grows_to(new),
            (Type::Struct(old), Type::Struct(new)) => {
                let stays =
                    |it: &Column| new.position(&it.field).is_some_and(|at| it.kind.grows_to(&new.columns[at].kind));
                old.columns.iter().all(stays) && old.untyped.is_subset(&new.untyped)
            }
            _ => false,
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Type::Scalar(scalar) => scalar.kind.fmt(formatter),
            Type::Mixed(name) => write!(formatter, "struct<{name}: string>"),
            Type::List(element) => write!(formatter, "list<{element}>"),
            Type::Map(value) => write!(formatter, "map<string, {value}>"),
            Type::Struct(layout) => write!(formatter, "struct<{layout}>"),
        }
    }
}

/// The column of a JSON field, or a field of a struct.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Column {
    /// The name in the JSON.
    pub field: String,
    /// The name in queries.
    pub name: String,
    /// Its type.
    pub kind: Type,
}

/// The columns for the fields of objects.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Layout {
    columns: Vec<Column>,
    /// The fields that have values but no type yet, such as `[]` and `{}`. These values belong in `_rest`.
    pub untyped: BTreeSet<String>,
    /// The declared paths that match no field. Only [`Layout::of`] lists them, and only after the first field.
    #[serde(skip)]
    pub unmatched: BTreeSet<String>,
    /// As in the [`Profile`], for the result of [`Layout::of`].
    #[serde(skip)]
    pub omits_fields: bool,
    /// The result of [`Writers::warnings`](crate::Writers::warnings), for the result of [`Layout::of`].
    #[serde(skip)]
    pub schema_warnings: Vec<String>,
    #[serde(skip)]
    positions: OnceLock<HashMap<String, usize>>,
}

impl Layout {
    /// Returns a layout with exactly these columns.
    pub fn new(columns: Vec<Column>) -> Layout {
        Layout { columns, ..Layout::default() }
    }

    /// Returns the layout of a topic.
    pub fn of(profile: &Profile, declarations: &[Declaration]) -> Layout {
        let mut fields = members(&profile.fields.list);
        let absent = Node::default();
        let known = Spellings::of(fields.iter().map(|(name, _)| *name));

        // A name with dots can be a path or a top-level name. The first record with the field decides.
        let declared = declarations.iter().map(|it| &*it.path).filter(|it| !it.contains('.') && known.count(it) == 0);
        let unseen: BTreeSet<&str> = declared.collect();
        fields.extend(unseen.iter().map(|name| (*name, &absent)));

        let rules: Vec<Rule> =
            declarations.iter().map(|declaration| Rule { declaration, is_used: Cell::new(false) }).collect();
        let depth = if profile.has_puts { Depth::BesidePuts } else { Depth::Top };
        let layout = Scope(rules.iter().map(|it| (Some(&*it.declaration.path), it)).collect()).layout(fields, depth);

        let unused = rules.iter().filter(|it| !it.is_used.get()).map(|it| &*it.declaration.path);
        let unmatched =
            if profile.has_fields() { unused.chain(unseen).map(str::to_owned).collect() } else { BTreeSet::new() };
        Layout { unmatched, omits_fields: profile.omits_fields, schema_warnings: profile.writers.warnings(), ..layout }
    }

    /// Returns the columns, in the order of the first appearance of their fields.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Returns the columns, and the fields of all structs in them.
    pub fn columns_at_any_depth(&self) -> Vec<&Column> {
        let nested = self.columns.iter().flat_map(|column| match column.kind.innermost() {
            Type::Struct(layout) => layout.columns_at_any_depth(),
            _ => Vec::new(),
        });
        self.columns.iter().chain(nested).collect()
    }

    /// Returns the position of a field's column.
    pub fn position(&self, field: &str) -> Option<usize> {
        let all = || self.columns.iter().map(|column| column.field.clone()).zip(0..).collect();
        self.positions.get_or_init(all).get(field).copied()
    }

    /// Calls `visit` for each member of an object, with the position of its column and the index of its value.
    /// The members without a column are last. Of these, it visits only the last value of each name, unless that is
    /// null.
    #[inline]
    pub fn assign(&self, document: &Document, object: usize, mut visit: impl FnMut(Option<usize>, usize)) {
        let mut expected = 0;
        let mut others = Vec::new();
        for index in document.members(object) {
            let is_expected =
                self.columns.get(expected).is_some_and(|column| document.has_plain_name(index, &column.field));
            let position = if is_expected { Some(expected) } else { self.position(&document.text(index - 1)) };
            expected = position.map_or(expected, |position| position + 1);
            if position.is_some() {
                visit(position, index);
            } else if !others.is_empty() || document.token(index).kind != Kind::Null {
                others.push(index);
            }
        }
        if !others.is_empty() {
            for index in last_values(document, others.into_iter()).into_values() {
                visit(None, index);
            }
        }
    }

    /// Returns the entries of a map, with the indexes of their values. As in a struct, null is the same as absent.
    pub fn entries<'a>(document: &Document<'a>, object: usize) -> BTreeMap<Cow<'a, str>, usize> {
        last_values(document, document.members(object))
    }

    /// Returns a sentence for the fields without a column, for each declaration without a field, and for each doubt
    /// about a schema.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let unmatched = self.unmatched.iter().map(|path| {
            format!(
                "`{}` in yeoul.table.columns matches no field yet. Check its spelling and its path",
                path.escape_debug()
            )
        });
        let omitted = self.omits_fields.then(|| OMITTED_FIELDS.to_owned());
        omitted.into_iter().chain(unmatched).chain(self.schema_warnings.iter().cloned())
    }

    /// Returns a sentence for each field that a query cannot use in the obvious way: renamed fields, mixed fields and
    /// maps.
    pub fn notices(&self) -> BTreeSet<String> {
        let mut notices = BTreeSet::new();
        self.collect_notices("", &mut notices);
        notices
    }

    fn collect_notices(&self, parent: &str, notices: &mut BTreeSet<String>) {
        for Column { field, name, kind } in &self.columns {
            let path = format!("{parent}{name}");
            if field != name {
                let field = field.escape_debug();
                notices.insert(format!(
                    "the field `{field}` is in the column `{path}`, because engines would reject its name or confuse it with another"
                ));
            }
            collect_notices(kind, &path, notices);
        }
    }
}

/// Returns the last of these members for each name, unless it is null.
fn last_values<'a>(document: &Document<'a>, members: impl Iterator<Item = usize>) -> BTreeMap<Cow<'a, str>, usize> {
    let mut entries = BTreeMap::new();
    entries.extend(members.map(|index| (document.text(index - 1), index)));
    entries.retain(|_, index| document.token(*index).kind != Kind::Null);
    entries
}

fn collect_notices(kind: &Type, path: &str, notices: &mut BTreeSet<String>) {
    match kind {
        Type::Scalar(_) => {}
        Type::Mixed(name) => {
            notices.insert(format!(
                "no type holds all values of `{path}`. `max`, `min` and `order by` compare them as text. \
                 Query their text in `{path}.{name}`, or declare a type in yeoul.table.columns"
            ));
        }
        Type::List(element) => collect_notices(element, &format!("{path}[1]"), notices),
        Type::Map(value) => {
            notices
                .insert(format!("`{path}` is a map, because the names in its objects change. Query `{path}['NAME']`"));
            collect_notices(value, &format!("{path}['NAME']"), notices);
        }
        Type::Struct(layout) => layout.collect_notices(&format!("{path}."), notices),
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let columns = self.columns.iter().map(|column| format!("{}: {}", column.name, column.kind));
        formatter.write_str(&Vec::from_iter(columns).join(", "))
    }
}

fn members(list: &[(String, Node)]) -> Vec<(&str, &Node)> {
    list.iter().map(|(name, node)| (name.as_str(), node)).collect()
}

/// A declaration, and whether it has found its field.
struct Rule<'a> {
    declaration: &'a Declaration,
    is_used: Cell<bool>,
}

/// The declarations at and below a field, each with the rest of its path. `None` declares the field itself.
struct Scope<'a>(Vec<(Option<&'a str>, &'a Rule<'a>)>);

impl<'a> Scope<'a> {
    fn enter(&self, name: &str, ignores_case: bool) -> Scope<'a> {
        let entered = self.0.iter().filter_map(|(path, rule)| {
            let path = path.filter(|path| starts_path(name, path, ignores_case))?;
            Some((path[name.len()..].strip_prefix('.'), *rule))
        });
        Scope(entered.collect())
    }

    /// Returns the names that no other spelling renames: each is the first and the only declared spelling.
    /// A later spelling must not take over a name, because queries would silently read another field.
    fn pinned<'n>(&self, fields: &[(&'n str, &Node)]) -> HashSet<&'n str> {
        let names = fields.iter().map(|(name, _)| *name);
        let is_declared = |name: &&str| !self.enter(name, false).0.is_empty();
        let declared = Spellings::of(names.clone().filter(is_declared));
        let mut seen = HashSet::new();
        let mut pinned = HashSet::new();
        for name in names {
            let is_first = seen.insert(name.to_lowercase());
            if is_first && is_declared(&name) && declared.count(name) == 1 {
                pinned.insert(name);
            }
        }
        pinned
    }

    fn layout(&self, mut fields: Vec<(&str, &Node)>, depth: Depth) -> Layout {
        // A spelling that has only been null renames no column.
        let used = Spellings::of(fields.iter().filter(|(_, node)| node.values.has(KINDS)).map(|(name, _)| *name));
        fields.retain(|(name, node)| node.values.has(KINDS) || used.count(name) == 0);

        let pinned = self.pinned(&fields);
        let spellings = Spellings::of(fields.iter().map(|(name, _)| *name));
        let mut layout = Layout::default();
        for (field, node) in fields {
            match self.enter(field, spellings.count(field) == 1).kind(node) {
                Some(kind) => layout.columns.push(Column { field: field.to_owned(), name: field.to_owned(), kind }),
                None if node.values.has(KINDS) => {
                    layout.untyped.insert(field.to_owned());
                }
                None => {}
            }
        }
        distinguish(&mut layout.columns, &spellings, &pinned, depth);
        layout
    }

    /// Returns the type that the last declaration of the field itself gives.
    fn declared(&self, node: &Node) -> Option<Scalar> {
        let mut own = self.0.iter().filter(|(rest, _)| rest.is_none()).map(|(_, rule)| rule);
        for rule in own.clone() {
            rule.is_used.set(true);
        }
        let Declaration { kind, unit_ns, .. } = *own.next_back()?.declaration;
        let is_utc = node.values.has(DATE | TIMESTAMP | TIMESTAMPTZ);
        Some(Scalar { kind, unit_ns, form: node.form, is_utc, has_nan: node.values.has_nan })
    }

    /// Returns `None` while the values are only nulls and containers without values.
    fn kind(&self, node: &Node) -> Option<Type> {
        if let Some(declared) = self.declared(node) {
            return Some(Type::Scalar(declared));
        }

        let scalar = |kind| Type::Scalar(Scalar { has_nan: node.values.has_nan, ..Scalar::new(kind, node.form) });
        // A stray string or number must not take a declared field away from its parent.
        let is_pinned = !self.0.is_empty() && node.values.has(ARRAY | OBJECT);
        // PHP writes an empty object as `[]`.
        let containers = if node.inner.is_none() && node.values.has(OBJECT) { OBJECT } else { ARRAY | OBJECT };
        let considered = if is_pinned { containers | OPAQUE } else { KINDS };
        let kind = match node.values.traits & considered {
            0 => None,
            ARRAY => self.repeated(node, "element", Type::List),
            OBJECT if node.values.has(MAP) => self.repeated(node, "value", Type::Map),
            OBJECT => {
                let layout = self.layout(members(&node.members.list), Depth::Nested);
                if layout.columns.is_empty() { None } else { Some(Type::Struct(layout)) }
            }
            _ => Some(node.values.primitive().map_or_else(|| mixed(node), scalar)),
        };
        if kind.is_none() && (node.values.traits & KINDS).count_ones() > 1 {
            return Some(mixed(node));
        }
        kind
    }

    fn repeated(&self, node: &Node, name: &str, wrap: fn(Box<Type>) -> Type) -> Option<Type> {
        // A path can omit `element` before the field of a struct.
        // In a map, such a path is left from the time when it was a struct.
        let mut scope = Scope(Vec::new());
        if name == "element" {
            let short = self.0.iter().filter(|(path, _)| path.and_then(|path| path.split('.').next()) != Some(name));
            scope.0.extend(short.copied());
        }
        scope.0.extend(self.enter(name, false).0);

        let inner = node.inner.as_ref()?;
        let kind = wrap(scope.kind(inner)?.into());
        let cells_max = if inner.values.has(FIXED_NAMES) { DECLARED_CELLS_MAX } else { CELLS_MAX };
        Some(if node.elements_max.saturating_mul(kind.leaves()) > cells_max { mixed(node) } else { kind })
    }
}

fn mixed(node: &Node) -> Type {
    let members = Spellings::of(node.members.list.iter().map(|(name, _)| name.as_str()));
    let mut name = if node.values.has(MAP) { "text_" } else { "text" }.to_owned();
    while members.count(&name) > 0 {
        name.push('_');
    }
    Type::Mixed(name)
}
