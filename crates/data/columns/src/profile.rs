//! What the values of each field have been. A profile only grows, so its type fits all earlier values.

use std::collections::{BTreeSet, HashMap};

use config::{Declaration, Primitive};
use serde::{Deserialize, Serialize};

use crate::json::{Document, Kind, Known, Token};
use crate::key::Versions;
use crate::names::starts_path;
use crate::number::{DIGITS_MAX, DOUBLE_DIGITS, Number, exact_double};
use crate::scalar::Form;
use crate::writers::Writers;
use traits::*;

/// Further top-level fields get no column.
const FIELDS_MAX: usize = 500;
/// An object with more distinct names becomes a map.
const STRUCT_NAMES_MAX: usize = 200;
/// The limit for the names in all structs. The struct that would exceed it becomes a map.
const NESTED_NAMES_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 255;
/// Arrays and objects below this many others are mixed.
const DEPTH_MAX: usize = 8;
/// The limits above guess where plain JSON has data in its names. Declared fields have only these limits, which protect
/// the memory. This one applies to the top level, and to all structs together. Examples can use half of it.
const DECLARED_NAMES_MAX: usize = 10_000;
/// A table's metadata needs 4 levels of JSON for each level, and parsers accept 128.
pub(crate) const DECLARED_DEPTH_MAX: usize = 24;

/// The warning for [`Profile::omits_fields`].
pub const OMITTED_FIELDS: &str = "some fields have no column, because the values have more than 500 top-level names, too many \
    names beside those of their schema, or a name of more than 255 bytes. `_rest` has these fields. \
    To give a field a column, declare it in yeoul.table.columns";

/// The bits of [`Values::traits`]. Tables store them, so their numbers must not change.
pub(crate) mod traits {
    pub const BOOLEAN: u16 = 1;
    pub const NUMBER: u16 = 1 << 1;
    pub const ARRAY: u16 = 1 << 2;
    pub const OBJECT: u16 = 1 << 3;
    pub const STRING: u16 = 1 << 4;
    pub const DATE: u16 = 1 << 5;
    pub const TIMESTAMP: u16 = 1 << 6;
    pub const TIMESTAMPTZ: u16 = 1 << 7;
    pub const BINARY: u16 = 1 << 8;
    /// A value that the profile does not describe.
    pub const OPAQUE: u16 = 1 << 9;
    /// A number with a point or an exponent.
    pub const FRACTION: u16 = 1 << 10;
    pub const NOT_LONG: u16 = 1 << 11;
    pub const NOT_DOUBLE: u16 = 1 << 12;
    /// A decimal whose schema gives its scale.
    pub const FIXED_SCALE: u16 = 1 << 13;
    pub const MAP: u16 = 1 << 14;
    /// An object whose schema gives its names, or such a name.
    pub const FIXED_NAMES: u16 = 1 << 15;

    pub const QUOTED: u16 = STRING | DATE | TIMESTAMP | TIMESTAMPTZ | BINARY;
    /// Each value has exactly one of these.
    pub const KINDS: u16 = BOOLEAN | NUMBER | ARRAY | OBJECT | QUOTED | OPAQUE;

    /// Returns 0 for a type that is no time.
    #[inline]
    pub fn of_time(kind: config::Primitive) -> u16 {
        match kind {
            config::Primitive::Date => DATE,
            config::Primitive::Timestamp => TIMESTAMP,
            config::Primitive::Timestamptz => TIMESTAMPTZ,
            _ => 0,
        }
    }
}

/// The effect of a value on the profile of its field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// The layout stays.
    #[default]
    None,
    /// The profile has grown, for example by a name.
    Grown,
    /// The value needs a wider type than the earlier values.
    Widened,
}

/// The values of a field, without their nested values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Values {
    pub traits: u16,
    /// The most digits before and after the point.
    whole: u8,
    scale: u8,
    /// Whether a double of a schema has been NaN or infinite.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_nan: bool,
}

impl Values {
    fn with(traits: u16) -> Values {
        Values { traits, ..Values::default() }
    }

    #[inline]
    fn of(document: &Document, index: usize, depth: usize) -> Values {
        let token = document.token(index);
        Values::with(match token.kind {
            Kind::Null => 0,
            Kind::False | Kind::True => BOOLEAN,
            Kind::Integer => return Values::of_integer(document.source(index), token.traits),
            Kind::Decimal => return Values::of_fraction(document.source(index), token),
            Kind::Text if token.traits & NUMBER != 0 => {
                return Values { traits: token.traits, whole: u8::MAX, scale: 0, has_nan: true };
            }
            Kind::Text | Kind::EscapedText if token.traits == 0 => STRING,
            Kind::Text | Kind::EscapedText => token.traits,
            Kind::Array | Kind::Object if depth >= DEPTH_MAX && token.traits == 0 => OPAQUE,
            Kind::Array | Kind::Object if depth >= DECLARED_DEPTH_MAX => OPAQUE,
            Kind::Array => ARRAY,
            Kind::Object => OBJECT | token.traits,
        })
    }

    #[inline]
    fn of_integer(text: &str, mut traits: u16) -> Values {
        let digits = text.len() - usize::from(text.starts_with(['-', '0']));
        if digits > DOUBLE_DIGITS {
            if text.parse::<i64>().is_err() {
                traits |= NOT_LONG;
            }
            if digits > 17 || exact_double(text).is_none() {
                traits |= NOT_DOUBLE;
            }
        }
        Values { traits: traits | NUMBER, whole: digits.min(255) as u8, scale: 0, has_nan: false }
    }

    fn of_fraction(text: &str, Token { mut traits, known, .. }: Token) -> Values {
        if let Some([whole, scale]) = known_places(text, known, traits) {
            return Values { traits: traits | NUMBER | FRACTION, whole, scale, has_nan: false };
        }

        let [whole, mut scale] = Number::places_of(text).unwrap_or([u8::MAX; 2]);
        if usize::from(whole.saturating_add(scale)) > DOUBLE_DIGITS && exact_double(text).is_none() {
            traits |= NOT_DOUBLE;
        }
        if traits & FIXED_SCALE != 0 && !text.contains(['e', 'E']) {
            scale = text.split_once('.').map_or(0, |(_, fraction)| fraction.len().min(255) as u8);
        }
        Values { traits: traits | NUMBER | FRACTION, whole, scale, has_nan: false }
    }

    /// Whether the kind and the length of a value show that it adds nothing.
    #[inline]
    fn surely_cover(self, token: Token) -> bool {
        match token.kind {
            _ if token.traits != 0 => token.known == Known::Time && self.has(token.traits),
            Kind::Null => true,
            Kind::Text => self.has(STRING),
            Kind::Integer => token.end - token.start <= DOUBLE_DIGITS.min(self.whole.into()),
            _ => false,
        }
    }

    fn join(self, other: Values) -> Values {
        let whole = self.whole.max(other.whole);
        let scale = self.scale.max(other.scale);
        Values { traits: self.traits | other.traits, whole, scale, has_nan: self.has_nan || other.has_nan }
    }

    pub fn has(self, traits: u16) -> bool {
        self.traits & traits != 0
    }

    /// Returns the type without nested fields that holds all values.
    pub fn primitive(self) -> Option<Primitive> {
        match self.traits & KINDS {
            NUMBER => self.numeric(),
            BOOLEAN => Some(Primitive::Boolean),
            STRING => Some(Primitive::String),
            DATE => Some(Primitive::Date),
            TIMESTAMP => Some(Primitive::Timestamp),
            TIMESTAMPTZ => Some(Primitive::Timestamptz),
            BINARY => Some(Primitive::Binary),
            _ => None,
        }
    }

    fn numeric(self) -> Option<Primitive> {
        let fits = |scale: u8| self.scale <= scale && self.whole.saturating_add(scale) <= DIGITS_MAX;
        let decimal = |scale| fits(scale).then_some(Primitive::Decimal(DIGITS_MAX, scale));
        if self.has(FIXED_SCALE) {
            return decimal(self.scale);
        }
        if !self.has(FRACTION) {
            return if self.has(NOT_LONG) { decimal(0) } else { Some(Primitive::Long) };
        }
        if self.has(NOT_DOUBLE) { decimal(9).or(decimal(18)) } else { Some(Primitive::Double) }
    }
}

/// Counts the digits before and after the point of a number that a decoder has printed, without parsing it.
#[inline]
fn known_places(text: &str, known: Known, traits: u16) -> Option<[u8; 2]> {
    if known == Known::Nothing || traits & NOT_DOUBLE != 0 {
        return None;
    }
    let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
    let point = digits.iter().rposition(|byte| !byte.is_ascii_digit()).filter(|at| digits[*at] == b'.')?;
    Some([point - usize::from(digits[0] == b'0'), digits.len() - point - 1].map(|places| places as u8))
}

/// The profile of a field.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Node {
    pub values: Values,
    pub form: Form,
    /// A bound for the number of elements in one value, including nested elements. It is 0 for up to 1,024.
    pub elements_max: usize,
    #[serde(skip_serializing_if = "Members::is_empty")]
    pub members: Members,
    /// The elements of arrays, and the values of maps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inner: Option<Box<Node>>,
    /// The last object that had this field.
    #[serde(skip)]
    object: u64,
}

impl Node {
    /// Adds a value, and returns its number of elements.
    #[inline]
    fn observe(&mut self, document: &Document, index: usize, depth: usize, walk: &mut Walk) -> usize {
        let values = Values::of(document, index, depth);
        if self.values.join(values) != self.values {
            // The profile lacks the members of the opaque values, so their column must stay mixed.
            if self.values.has(OPAQUE) && values.has(ARRAY | OBJECT) {
                return 0;
            }
            self.widen(values, walk);
        }
        walk.is_irregular |= document.has_half_pair(index);
        if values.has(ARRAY | OBJECT) { self.observe_nested(document, index, depth + 1, walk) } else { 0 }
    }

    fn widen(&mut self, values: Values, walk: &mut Walk) {
        let before = self.values;
        let names = self.names();
        self.merge(Node { values, ..Node::default() });
        walk.names = walk.names.saturating_sub(names - self.names());

        let shape = |values: Values| (values.traits & (KINDS | MAP), values.primitive());
        let is_wider = before.has(KINDS) && shape(before) != shape(self.values);
        walk.note(if is_wider { Change::Widened } else { Change::Grown });
    }

    fn observe_nested(&mut self, document: &Document, index: usize, depth: usize, walk: &mut Walk) -> usize {
        let elements = match document.token(index).kind {
            Kind::Array => document.elements(index).map(|index| self.observe_inner(document, index, depth, walk)).sum(),
            _ => self.observe_members(document, index, depth, walk),
        };
        if elements > self.elements_max.max(1024) {
            self.elements_max = elements.next_power_of_two();
            walk.note(Change::Grown);
        }
        elements
    }

    fn observe_inner(&mut self, document: &Document, index: usize, depth: usize, walk: &mut Walk) -> usize {
        self.inner.get_or_insert_default().observe(document, index, depth, walk).max(1)
    }

    fn observe_members(&mut self, document: &Document, index: usize, depth: usize, walk: &mut Walk) -> usize {
        let object = walk.next_object();
        let mut expected = 0;
        let mut elements = 0;
        for index in document.members(index) {
            if self.members.covers(expected, object, document, index) {
                expected += 1;
                continue;
            }

            let name = document.text(index - 1);
            let known = self.members.find(&name, expected);
            let position = known.or_else(|| self.add_member(&name, is_declared(document, index), walk));
            elements += match position {
                Some(position) => {
                    expected = position + 1;
                    self.members.visit(position, object, walk).observe(document, index, depth, walk)
                }
                None if self.values.has(MAP) => self.observe_inner(document, index, depth, walk),
                None => 0,
            };
        }
        elements
    }

    /// Returns `None` if the objects are maps, also because of this name, or if the name gets no field.
    fn add_member(&mut self, name: &str, is_declared: bool, walk: &mut Walk) -> Option<usize> {
        if self.values.has(MAP) || (walk.is_example && walk.names >= DECLARED_NAMES_MAX / 2) {
            return None;
        }

        let has_schema = self.values.has(FIXED_NAMES);
        let may_guess = walk.names < NESTED_NAMES_MAX + walk.declared_names;
        let has_room = match (is_declared, has_schema) {
            (true, _) => walk.declared_names < DECLARED_NAMES_MAX,
            // A name that was omitted once must not get a field without its earlier values.
            (false, true) => may_guess && !walk.omits_names,
            (false, false) => may_guess,
        };

        if !has_room || self.members.list.len() >= self.names_max() || name.len() > NAME_BYTES_MAX {
            // A map would remove the declared fields.
            if !has_schema {
                self.widen(Values::with(MAP), walk);
            } else if !walk.omits_names {
                walk.omits_names = true;
                walk.note(Change::Grown);
            }
            return None;
        }

        walk.declared_names += usize::from(is_declared);
        walk.names += 1;
        walk.note(Change::Grown);
        Some(self.members.add(name))
    }

    fn names_max(&self) -> usize {
        if self.values.has(FIXED_NAMES) { DECLARED_NAMES_MAX } else { STRUCT_NAMES_MAX }
    }

    /// Adds the values of another field. The members of a map then share one profile.
    fn merge(&mut self, other: Node) {
        if !self.values.has(KINDS) && other.values.has(QUOTED) {
            self.form = Form::Quoted;
        }
        self.values = self.values.join(other.values);
        self.elements_max = self.elements_max.max(other.elements_max);

        for (name, member) in other.members.list {
            let position = self.members.find(&name, 0).unwrap_or_else(|| self.members.add(&name));
            self.members.list[position].1.merge(member);
        }

        if self.values.has(MAP) || self.members.list.len() > self.names_max() {
            self.values.traits |= MAP;
            for (_, member) in std::mem::take(&mut self.members).list {
                self.inner.get_or_insert_default().merge(member);
            }
        }
        if let Some(inner) = other.inner {
            self.inner.get_or_insert_default().merge(*inner);
        }
    }

    fn children(&self) -> impl Iterator<Item = &Node> {
        self.members.list.iter().map(|(_, member)| member).chain(self.inner.as_deref())
    }

    fn names(&self) -> usize {
        self.members.list.len() + self.children().map(Node::names).sum::<usize>()
    }
}

/// Whether a schema declares the member whose value has this index.
fn is_declared(document: &Document, index: usize) -> bool {
    document.token(index - 1).traits == FIXED_NAMES
}

/// The fields of objects, in the order of their first appearance.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Members {
    pub list: Vec<(String, Node)>,
    #[serde(skip)]
    positions: HashMap<String, usize>,
}

impl Members {
    fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// The fast path for most members: it has the expected name, and cannot change the profile.
    #[inline(always)]
    fn covers(&mut self, expected: usize, object: u64, document: &Document, index: usize) -> bool {
        self.list.get_mut(expected).is_some_and(|(name, node)| {
            node.values.surely_cover(document.token(index))
                && document.has_plain_name(index, name)
                && std::mem::replace(&mut node.object, object) != object
        })
    }

    /// Producers usually repeat the order of their fields, so `expected` saves most lookups.
    #[inline]
    fn find(&mut self, name: &str, expected: usize) -> Option<usize> {
        if self.list.get(expected).is_some_and(|(known, _)| known == name) {
            return Some(expected);
        }
        let unindexed = self.list.iter().enumerate().skip(self.positions.len());
        self.positions.extend(unindexed.map(|(position, (name, _))| (name.clone(), position)));
        self.positions.get(name).copied()
    }

    fn add(&mut self, name: &str) -> usize {
        self.list.push((name.to_owned(), Node::default()));
        self.list.len() - 1
    }

    fn visit(&mut self, position: usize, object: u64, walk: &mut Walk) -> &mut Node {
        let node = &mut self.list[position].1;
        walk.is_irregular |= std::mem::replace(&mut node.object, object) == object;
        node
    }

    /// A replacement character can stand for half of a surrogate pair.
    fn has_replaced_name(&self) -> bool {
        fn below(node: &Node) -> bool {
            node.members.has_replaced_name() || node.inner.as_deref().is_some_and(below)
        }
        self.list.iter().any(|(name, node)| name.contains(char::REPLACEMENT_CHARACTER) || below(node))
    }
}

/// The state that all fields share.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Walk {
    /// The number of names in all structs.
    names: usize,
    /// How many of them came from schemas.
    #[serde(default)]
    declared_names: usize,
    /// Whether a struct of a schema lacks a field for a name.
    #[serde(default)]
    omits_names: bool,
    #[serde(skip)]
    is_example: bool,
    #[serde(skip)]
    objects: u64,
    #[serde(skip)]
    change: Change,
    /// Whether an object has repeated a name, or a string has had half of a surrogate pair.
    #[serde(skip)]
    is_irregular: bool,
}

impl Walk {
    fn note(&mut self, change: Change) {
        self.change = self.change.max(change);
    }

    fn next_object(&mut self) -> u64 {
        self.objects += 1;
        self.objects
    }
}

/// The fields of a topic. Its size is limited. Below the limits for names, the order of the values changes no type.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Profile {
    pub(crate) fields: Members,
    walk: Walk,
    /// The declared paths that had no top-level field. Their fields may exceed the limits.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    awaited: BTreeSet<String>,
    /// Whether a field has exceeded a limit, and gets no column.
    pub omits_fields: bool,
    /// Whether the `schema` and `payload` of Kafka Connect are ordinary fields.
    pub keeps_envelopes: bool,
    /// Whether the values are change events of Debezium, and the fields are those of their `after`.
    #[serde(default)]
    pub stores_after: bool,
    /// Whether the rows have the [columns of puts](crate::PUT_COLUMNS), whose names no field can have then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_puts: bool,
    /// The schemas of the values.
    #[serde(default)]
    pub writers: Writers,
    /// The schemas of the keys in an upsert table.
    #[serde(default, skip_serializing_if = "Versions::is_empty")]
    pub key_versions: Versions,
}

impl Profile {
    /// Adds an object. Calls `changed` with the name of each top-level field that changes the profile.
    pub fn observe(&mut self, document: &Document, changed: &mut dyn FnMut(&str, Change)) {
        let object = self.walk.next_object();
        let mut expected = 0;
        for index in document.members(0) {
            if self.fields.covers(expected, object, document, index) {
                expected += 1;
                continue;
            }

            let name = document.text(index - 1);
            let known = self.fields.find(&name, expected);
            let position = known.or_else(|| self.add_field(&name, is_declared(document, index)));
            if let Some(position) = position {
                expected = position + 1;
                self.fields.visit(position, object, &mut self.walk).observe(document, index, 0, &mut self.walk);
            }
            if self.walk.change != Change::None {
                self.omits_fields |= self.walk.omits_names;
                changed(&name, std::mem::take(&mut self.walk.change));
            }
        }
    }

    /// Adds the example of a schema. Unlike a value, it repeats a name for each type of a union.
    pub(crate) fn observe_example(&mut self, document: &Document, changed: &mut dyn FnMut(&str, Change)) {
        let was_irregular = self.walk.is_irregular;
        self.walk.is_example = true;
        self.observe(document, changed);
        self.walk.is_example = false;
        self.walk.is_irregular = was_irregular;
    }

    fn add_field(&mut self, name: &str, is_declared: bool) -> Option<usize> {
        let fields_max = if is_declared { DECLARED_NAMES_MAX } else { FIELDS_MAX };
        let has_room = (self.fields.list.len() < fields_max && name.len() <= NAME_BYTES_MAX) || self.awaits(name);
        if !has_room {
            if !self.omits_fields {
                self.omits_fields = true;
                self.walk.note(Change::Grown);
            }
            return None;
        }

        self.walk.note(Change::Grown);
        Some(self.fields.add(name))
    }

    fn awaits(&self, name: &str) -> bool {
        // A name can have millions of spellings.
        let ignores_case = self.fields.list.len() < 2 * FIELDS_MAX;
        self.awaited.iter().any(|path| starts_path(name, path, ignores_case))
    }

    /// Lets declared fields exceed the limits. Returns whether the profile may lack earlier values of such a field.
    pub fn admit(&mut self, declarations: &[Declaration]) -> bool {
        let unknown = declarations.iter().filter(|it| !self.names().any(|name| starts_path(name, &it.path, false)));
        let awaited = unknown.map(|it| it.path.clone()).collect();
        let earlier = std::mem::replace(&mut self.awaited, awaited);
        self.omits_fields && !self.awaited.is_subset(&earlier)
    }

    /// Returns the top-level names, in the order of their first appearance.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.list.iter().map(|(name, _)| name.as_str())
    }

    /// Removes all that may come from the schemas in [`Writers::foreign_ids`].
    pub fn remove_foreign_fields(&mut self) {
        let foreign = std::mem::take(&mut self.writers).foreign_fields;
        self.fields.list.retain(|(name, _)| !foreign.contains(name));
        self.fields.positions.clear();
    }

    /// Whether any value has had a field.
    pub fn has_fields(&self) -> bool {
        !self.fields.is_empty()
    }

    /// Whether the values that this process has added may have repeated names, reserved names, or halves of surrogate
    /// pairs.
    pub fn is_irregular(&self) -> bool {
        let has_reserved_name = self.fields.list.iter().any(|(name, _)| crate::names::is_reserved(name));
        self.walk.is_irregular || has_reserved_name || self.fields.has_replaced_name()
    }
}
