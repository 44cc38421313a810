//! Writes JSON in the binary encoding. It also accepts times as numbers, and unions as `{"TYPE": value}`.
//!
//! Avro's own JSON has such labels too, but it writes bytes and decimals as ISO 8859-1, so that `"09"` is 123.45.
//! A value that has another meaning there is refused.

use chrono::{NaiveTime, Timelike};
use columns::json::{Document, Kind as Json};
use columns::{Logical, Number, Primitive, parse_time};
use data_encoding::BASE64;
use registry::wire::parse_guid;

use super::{Avro, Branch, DURATION_FIELDS, Field, Id, Kind, Meaning, Node, listed, split_name};

/// Defaults can contain each other, and nested unions can multiply the attempts.
const STEPS_MAX: usize = 4_000_000;
const DEPTH_MAX: usize = 260;
const DECIMAL_DIGITS_MAX: usize = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    User,
    /// A default has no logical types, and its bytes are ISO 8859-1.
    Default,
    /// A default that is only checked. Java accepts any string for an enum or a fixed.
    Check,
}

#[derive(Clone, Copy)]
struct Value<'a> {
    document: Document<'a>,
    index: usize,
    depth: usize,
    origin: Origin,
    /// Whether the value is inside a label that only Avro's own JSON needs.
    is_labeled: bool,
}

impl<'a> Value<'a> {
    fn at(self, index: usize) -> Value<'a> {
        Value { index, depth: self.depth + 1, ..self }
    }

    fn kind(self) -> Json {
        self.document.token(self.index).kind
    }
}

enum Problem {
    Type(Id),
    Missing,
    Unknown,
    Limit,
    Ambiguous,
}

struct Misfit {
    problem: Problem,
    /// The fields from the innermost to the outermost.
    path: Vec<String>,
}

impl Misfit {
    fn of(problem: Problem) -> Misfit {
        Misfit { problem, path: Vec::new() }
    }

    fn inside(mut self, name: &str) -> Misfit {
        self.path.push(name.to_owned());
        self
    }
}

struct Encoder<'a> {
    nodes: &'a [Node],
    out: Vec<u8>,
    steps: usize,
    /// Whether the JSON has a label that only Avro's own JSON needs.
    has_label: bool,
}

pub fn value(schema: &Avro, json: &str) -> Result<Vec<u8>, String> {
    let mut tokens = Vec::new();
    let root = &schema.nodes[schema.root];
    let document = Document::parse_value(json.as_bytes(), &mut tokens)?;
    let mut encoder = Encoder::new(&schema.nodes);
    let value = Value { document, index: 0, depth: 0, origin: Origin::User, is_labeled: false };
    encoder.value(schema.root, value).map_err(|misfit| explain(schema, misfit))?;
    // A label also casts doubt on the fields before it.
    if encoder.has_label {
        encoder = Encoder { has_label: true, ..Encoder::new(&schema.nodes) };
        encoder.value(schema.root, value).map_err(|misfit| explain(schema, misfit))?;
    }
    Ok(match root.kind {
        Kind::Bytes => binary(root.meaning, value).unwrap_or_default(),
        _ => encoder.out,
    })
}

pub fn wrong_defaults(schema: &Avro) -> impl Iterator<Item = String> {
    let mut encoder = Encoder::new(&schema.nodes);
    let fields = schema.nodes[schema.first_own..].iter().flat_map(Node::fields);
    let wrong = fields.filter(move |it| it.notes.default.is_some() && encoder.default(it, 0, Origin::Check).is_err());
    wrong.map(|Field { name, id, .. }| {
        format!(
            "the default of the field `{name}` does not have its type {:.1000}. Change the default, or use a union with its type",
            schema.describe(*id)
        )
    })
}

/// Returns the bytes of a field's valid default. `steps` counts the work for all defaults of the schema.
pub fn default(schema: &Avro, field: &Field, steps: &mut usize) -> Option<Vec<u8>> {
    let mut encoder = Encoder { steps: *steps, ..Encoder::new(&schema.nodes) };
    let written = encoder.default(field, 0, Origin::Default);
    *steps = encoder.steps;
    written.ok().map(|()| encoder.out)
}

fn explain(schema: &Avro, Misfit { problem, mut path }: Misfit) -> String {
    path.reverse();
    let place = if path.is_empty() { "the value".to_owned() } else { format!("the field `{}`", path.join(".")) };
    match problem {
        Problem::Type(id) => format!("{place} must be {}", expectation(schema, id)),
        Problem::Missing => format!("{place} is missing, and has no usable default"),
        Problem::Unknown => format!("{place} is not in the schema"),
        Problem::Limit => "the value is too large or too deep for its schema".to_owned(),
        Problem::Ambiguous => format!(
            "{place} has another meaning in Avro's own JSON. Write a decimal as a number without quotation marks, and \
             all unions without their labels. A map that looks like a label needs {{\"map\": …}} around it"
        ),
    }
}

fn expectation(schema: &Avro, id: Id) -> String {
    match (&schema.nodes[id].kind, schema.nodes[id].meaning) {
        (Kind::Union(branches), _) => {
            Vec::from_iter(branches.iter().take(10).map(|it| expectation(schema, it.id))).join(", or ")
        }
        (Kind::Null, _) => "null".to_owned(),
        (Kind::Enum(symbols), _) => format!("one of {}", listed(symbols.iter())),
        (_, Meaning::Decimal { precision, scale }) => {
            format!(
                "a number of at most {} digits, with at most {scale} after the point",
                precision.min(DECIMAL_DIGITS_MAX)
            )
        }
        (_, Meaning::BigDecimal | Meaning::Logical(Logical::VariableDecimal)) => "a number".to_owned(),
        (_, Meaning::Uuid) => "a UUID".to_owned(),
        (_, Meaning::Duration) => "an object with months, days and milliseconds".to_owned(),
        (_, Meaning::Logical(logical)) => {
            let example = match logical {
                Logical::Time(Primitive::Date, _) => "2026-03-01",
                Logical::Time(Primitive::Timestamp, _) => "2026-03-01T12:30:00",
                Logical::Time(..) => "2026-03-01T12:30:00Z",
                _ => "12:30:00",
            };
            format!("like \"{example}\", and not more precise than its type")
        }
        (Kind::Bytes | Kind::Fixed(_), _) => format!("base64 for the type {}", schema.describe(id)),
        _ => format!("of the type {}", schema.describe(id)),
    }
}

impl<'a> Encoder<'a> {
    fn new(nodes: &'a [Node]) -> Encoder<'a> {
        Encoder { nodes, out: Vec::new(), steps: 0, has_label: false }
    }

    fn long(&mut self, value: i64) {
        let mut zigzag = (value << 1 ^ value >> 63).cast_unsigned();
        while zigzag >= 0x80 {
            self.out.push(zigzag as u8 | 0x80);
            zigzag >>= 7;
        }
        self.out.push(zigzag as u8);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.long(bytes.len() as i64);
        self.out.extend(bytes);
    }

    fn value(&mut self, id: Id, value: Value) -> Result<(), Misfit> {
        self.steps += 1;
        if self.steps > STEPS_MAX || value.depth > DEPTH_MAX {
            return Err(Misfit::of(Problem::Limit));
        }

        let node = &self.nodes[id];
        match (&node.kind, value.kind()) {
            (Kind::Union(branches), _) => self.union(id, branches, value),
            (Kind::Record { .. }, Json::Object) => self.record(node, value),
            (Kind::Array(inner), Json::Array) | (Kind::Map(inner), Json::Object) => self.block(*inner, value),
            _ if is_ambiguous(node, value, self.has_label) => Err(Misfit::of(Problem::Ambiguous)),
            _ => self.scalar(node, value).ok_or(Misfit::of(Problem::Type(id))),
        }
    }

    fn block(&mut self, id: Id, value @ Value { document, index, .. }: Value) -> Result<(), Misfit> {
        let is_map = value.kind() == Json::Object;
        let parts = Vec::from_iter(if is_map { document.members(index) } else { document.elements(index) });
        self.long(parts.len() as i64);
        for &part in &parts {
            if is_map {
                self.bytes(document.text(part - 1).as_bytes());
            }
            self.value(id, value.at(part))?;
        }
        // An empty block ends the value. Without parts, the count above is that block.
        if !parts.is_empty() {
            self.out.push(0);
        }
        Ok(())
    }

    fn record(&mut self, node: &Node, value: Value) -> Result<(), Misfit> {
        let mut given = vec![None; node.fields().len()];
        for index in value.document.members(value.index) {
            let name = value.document.text(index - 1);
            self.steps += 1;
            match node.positions.get(&*name) {
                Some(position) => given[*position] = Some(index),
                None if value.origin == Origin::User => return Err(Misfit::of(Problem::Unknown).inside(&name)),
                None => {}
            }
        }

        for (field, index) in node.fields().iter().zip(given) {
            let written = match index {
                Some(index) => self.value(field.id, value.at(index)),
                None => self.default(field, value.depth + 1, value.origin),
            };
            written.map_err(|misfit| misfit.inside(&field.name))?;
        }
        Ok(())
    }

    /// A user can also omit a field that has no default but accepts null.
    fn default(&mut self, field: &Field, depth: usize, origin: Origin) -> Result<(), Misfit> {
        let (absent, origin) = if origin == Origin::User { ("null", Origin::Default) } else { ("", origin) };
        let json = field.notes.default.as_deref().unwrap_or(absent);
        let mut tokens = Vec::new();
        self.steps += json.len() / 4;
        let document = Document::parse_value(json.as_bytes(), &mut tokens).ok();
        let value = document.map(|document| Value { document, index: 0, depth, origin, is_labeled: false });
        let written = value.and_then(|value| self.value(field.id, value).ok());
        written.ok_or(Misfit::of(if self.steps > STEPS_MAX { Problem::Limit } else { Problem::Missing }))
    }

    /// Takes the first branch that fits.
    fn union(&mut self, id: Id, branches: &[Branch], value: Value) -> Result<(), Misfit> {
        let nodes = self.nodes;
        let document = value.document;
        let members = if value.kind() == Json::Object { document.members(value.index).collect() } else { Vec::new() };
        let mut attempts = Vec::from_iter((0..branches.len()).map(|position| (position, value.at(value.index))));
        attempts.sort_by_key(|(position, _)| rank(&nodes[branches[*position].id], value, members.len()));

        let mut labeled = None;
        if let ([only], Origin::User) = (&members[..], value.origin) {
            let label = document.text(only - 1);
            let names = || branches.iter().map(|it| &*nodes[it.id].name);
            let position =
                names().position(|it| it == label).or_else(|| names().position(|it| split_name(it).1 == label));
            if let Some(position) = position {
                let is_labeled = value.is_labeled || !branches[position].is_labeled;
                labeled = Some((position, Value { is_labeled, ..value.at(*only) }));
            }
        }

        self.steps += members.len();
        let start = self.out.len();
        let mut deepest = Misfit::of(Problem::Type(id));
        for (position, inner) in attempts.into_iter().chain(labeled) {
            let is_label = inner.index != value.index;
            self.long(position as i64);
            match self.value(branches[position].id, inner) {
                Ok(()) if !is_label && labeled.is_some_and(|(other, it)| self.fits(branches[other].id, it)) => {
                    return Err(Misfit::of(Problem::Ambiguous));
                }
                done @ (Ok(()) | Err(Misfit { problem: Problem::Limit | Problem::Ambiguous, .. })) => {
                    self.has_label |= inner.is_labeled;
                    return done;
                }
                Err(misfit) if misfit.path.len() > deepest.path.len() || is_label => deepest = misfit,
                Err(_) => {}
            }
            self.out.truncate(start);
        }
        Err(deepest)
    }

    fn fits(&mut self, id: Id, value: Value) -> bool {
        let start = self.out.len();
        let written = self.value(id, value);
        self.out.truncate(start);
        matches!(written, Ok(()) | Err(Misfit { problem: Problem::Limit | Problem::Ambiguous, .. }))
    }

    fn scalar(&mut self, node: &Node, value: Value) -> Option<()> {
        let text = value.document.text(value.index);
        let is_string = value.document.is_string(value.index);
        let meaning = if value.origin == Origin::User { node.meaning } else { Meaning::Plain };
        let is_special = matches!(&*text, "NaN" | "Infinity" | "-Infinity");
        let is_float = !is_string || is_special || value.origin != Origin::User;

        match (&node.kind, value.kind()) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, kind @ (Json::True | Json::False)) => self.out.push((kind == Json::True).into()),
            (Kind::Int, _) => self.long(i32::try_from(integer(meaning, value)?).ok()?.into()),
            (Kind::Long, _) => self.long(integer(meaning, value)?.try_into().ok()?),
            (Kind::Float, _) if is_float => {
                self.out.extend(text.parse::<f32>().ok().filter(|it| it.is_finite() || is_special)?.to_le_bytes())
            }
            (Kind::Double, _) if is_float => {
                self.out.extend(text.parse::<f64>().ok().filter(|it| it.is_finite() || is_special)?.to_le_bytes())
            }
            (Kind::Enum(_) | Kind::Fixed(_) | Kind::Bytes, _) if is_string && value.origin == Origin::Check => {}
            (Kind::String, _) if is_string => self.bytes(text.as_bytes()),
            (Kind::Enum(_), _) if is_string => self.long(*node.positions.get(&*text)? as i64),
            (Kind::Bytes, _) => self.bytes(&binary(meaning, value)?),
            (Kind::Fixed(size), _) => {
                let bytes = binary(meaning, value)?;
                let padding_max = if matches!(meaning, Meaning::Decimal { .. }) { DECIMAL_DIGITS_MAX } else { 0 };
                let padding = size.checked_sub(bytes.len()).filter(|it| *it <= padding_max)?;
                let sign = if bytes.first() >= Some(&0x80) { 0xff } else { 0 };
                self.out.extend(std::iter::repeat_n(sign, padding).chain(bytes));
            }
            (Kind::Record { .. }, _) if matches!(meaning, Meaning::Logical(_)) => {
                let (unscaled, scale) = decimal(&text, None, usize::MAX)?;
                self.long(scale.into());
                self.bytes(&unscaled);
            }
            _ => return None,
        }
        Some(())
    }
}

/// Whether a text is valid bytes in Avro's own JSON, and another value in ours. Without a label, our reading counts
/// for base64, and for a decimal with digits around its point.
fn is_ambiguous(node: &Node, value: Value, has_label: bool) -> bool {
    if value.origin != Origin::User || !value.document.is_string(value.index) {
        return false;
    }

    let text = value.document.text(value.index);
    let fits = match (&node.kind, node.meaning) {
        (Kind::Bytes, Meaning::Plain) => {
            return has_label && !text.is_empty() && BASE64.decode(text.as_bytes()).is_ok();
        }
        // A byte holds 2.4 digits.
        (Kind::Bytes, Meaning::Decimal { precision, .. }) => text.len() <= precision.saturating_mul(5) / 12 + 1,
        (Kind::Fixed(size), Meaning::Decimal { .. }) => text.len() == *size,
        _ => false,
    };
    let has_point = text.trim_matches(['.', '-']).contains('.');
    fits && (has_label || !has_point) && decimal(&text, None, usize::MAX).is_some()
}

/// Orders the branches of a union. Those that would round the value, add defaults, or print it differently come last.
fn rank(branch: &Node, value: Value, members: usize) -> u8 {
    let is_string = value.document.is_string(value.index);
    let is_date = || value.document.source(value.index).len() == r#""2026-03-01""#.len();
    match (&branch.kind, branch.meaning) {
        _ if value.origin != Origin::User => 0,
        (Kind::String | Kind::Enum(_), _) => 0,
        (_, Meaning::Logical(Logical::Time(..) | Logical::TimeOfDay(_))) if !is_string => 4,
        (_, Meaning::Logical(Logical::Time(kind, _))) if (kind == Primitive::Date) != is_date() => 4,
        (_, Meaning::Decimal { .. } | Meaning::BigDecimal) if is_string => 4,
        (Kind::Record { fields, .. }, Meaning::Plain) if fields.len() != members => 3,
        (Kind::Float, _) if value.kind() == Json::Integer => 5,
        (Kind::Float, _) => 3,
        (Kind::Double | Kind::Map(_), _) => 2,
        _ => 1,
    }
}

fn integer(meaning: Meaning, value: Value) -> Option<i128> {
    let text = value.document.text(value.index);
    match (value.kind(), meaning) {
        (Json::Integer, _) => text.parse().ok(),
        (Json::Decimal, _) if value.origin == Origin::User => Number::parse(&text)?.scaled(0),
        (_, Meaning::Logical(logical)) => time_count(logical, &text),
        _ => None,
    }
}

/// Returns a time in the units of its type. It never rounds.
pub fn time_count(logical: Logical, text: &str) -> Option<i128> {
    let (nanos, unit_ns) = match logical {
        Logical::Time(kind, unit_ns) => (parse_time(text, kind == Primitive::Timestamptz)?, unit_ns?),
        Logical::TimeOfDay(unit_ns) => {
            let time: NaiveTime = text.parse().ok()?;
            (i128::from(time.num_seconds_from_midnight()) * 1_000_000_000 + i128::from(time.nanosecond()), unit_ns)
        }
        Logical::VariableDecimal => return None,
    };
    (nanos % i128::from(unit_ns) == 0).then(|| nanos / i128::from(unit_ns))
}

fn binary(meaning: Meaning, value @ Value { document, index, .. }: Value) -> Option<Vec<u8>> {
    let text = document.text(index);
    match meaning {
        Meaning::Decimal { precision, scale } => Some(decimal(&text, Some(scale), precision)?.0),
        Meaning::BigDecimal => {
            let (unscaled, scale) = decimal(&text, None, usize::MAX)?;
            let mut inner = Encoder::new(&[]);
            inner.bytes(&unscaled);
            inner.long(scale.into());
            Some(inner.out)
        }
        Meaning::Duration if value.kind() == Json::Object && document.members(index).count() == 3 => {
            let part = |name| document.source(document.member(index, name)?).parse().ok().map(u32::to_le_bytes);
            Some(DURATION_FIELDS.into_iter().map(part).collect::<Option<Vec<_>>>()?.concat())
        }
        _ if !document.is_string(index) => None,
        Meaning::Uuid => parse_guid(&text).map(Vec::from),
        _ if value.origin == Origin::User && !value.is_labeled => BASE64.decode(text.as_bytes()).ok(),
        _ => text.chars().map(|it| u8::try_from(it).ok()).collect(),
    }
}

/// Returns the unscaled value and the scale, which is the text's own unless one is given. `None` if that would round.
pub fn decimal(text: &str, scale: Option<i32>, precision: usize) -> Option<(Vec<u8>, i32)> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let own = i32::try_from(fraction.len()).ok()?.checked_sub(exponent.parse().ok()?)?;
    let all = [whole, fraction].concat();
    let scale = scale.unwrap_or(own);
    let digits = all.trim_matches('0');
    let trailing = all.len() - all.trim_end_matches('0').len();

    let zeros = if digits.is_empty() {
        0
    } else {
        usize::try_from(trailing as i64 + i64::from(scale) - i64::from(own)).ok()?
    };

    let fits = !all.is_empty()
        && all.bytes().all(|it| it.is_ascii_digit())
        && digits.len() + zeros <= precision.min(DECIMAL_DIGITS_MAX);
    if !fits {
        return None;
    }

    let unscaled = digits.to_owned() + &"0".repeat(zeros);
    Some((twos_complement(&unscaled, text.starts_with('-')), scale))
}

/// Returns the shortest big-endian bytes, as Java does. Equal keys need equal bytes.
fn twos_complement(digits: &str, is_negative: bool) -> Vec<u8> {
    let mut bytes = vec![0_u8; digits.len() / 2 + 2];
    for digit in digits.bytes() {
        let mut carry = i32::from(digit - b'0') * if is_negative { -1 } else { 1 };
        for byte in bytes.iter_mut().rev() {
            carry += i32::from(*byte) * 10;
            *byte = carry as u8;
            carry >>= 8;
        }
    }
    let padding = bytes.windows(2).take_while(|pair| matches!(pair, [0, 0..=0x7f] | [0xff, 0x80..=0xff])).count();
    bytes.split_off(padding)
}
