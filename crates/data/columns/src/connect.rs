//! The envelope of Kafka Connect's `JsonConverter`: `{"schema": …, "payload": …}`.
//!
//! The payload becomes ordinary JSON, with decimals as numbers and times as strings. Marks carry their types to the profile.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use config::Primitive;
use data_encoding::BASE64;
use serde::Deserialize;

use crate::json::{Document, Kind, quote};
use crate::number::{from_twos_complement, shortest, with_point};
use crate::profile::traits::*;
use crate::scalar::{Cell, DAY_NS, Form, MILLISECOND_NS, Scalar};

/// The cache starts again when the texts of its schemas exceed this size.
const CACHE_BYTES_MAX: usize = 4 << 20;
/// A longer decimal stays base64. This suffices for the 1,000 digits that PostgreSQL can declare.
const DECIMAL_BYTES_MAX: usize = 420;

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Base {
    #[serde(rename = "int64", alias = "int32", alias = "int16", alias = "int8")]
    Integer,
    #[serde(alias = "float")]
    Double,
    Boolean,
    String,
    Bytes,
    Array,
    Map,
    Struct,
}

/// The schema of a value. It lacks `default`, because a null must stay null.
#[derive(Deserialize)]
pub struct Schema {
    #[serde(rename = "type")]
    base: Base,
    name: Option<String>,
    /// The name in the struct around it.
    field: Option<String>,
    parameters: Option<Parameters>,
    fields: Option<Vec<Schema>>,
    #[serde(alias = "values")]
    items: Option<Box<Schema>>,
    #[serde(skip)]
    positions: OnceLock<HashMap<String, usize>>,
}

#[derive(Deserialize)]
struct Parameters {
    scale: Option<String>,
}

enum Meaning {
    Base(Base),
    /// With its scale.
    Decimal(i32),
    VariableDecimal,
    /// With its trait.
    Time(Scalar, u16),
    /// With its unit in nanoseconds. All units become microseconds, because the precision of a source column can change.
    TimeOfDay(i64),
}

impl Schema {
    fn is_valid(&self) -> bool {
        match self.base {
            Base::Struct => self.fields.is_some() && self.fields().iter().all(|it| it.field.is_some() && it.is_valid()),
            Base::Array | Base::Map => self.items.as_ref().is_some_and(|items| items.is_valid()),
            _ => true,
        }
    }

    fn fields(&self) -> &[Schema] {
        self.fields.as_deref().unwrap_or_default()
    }

    fn member(&self, name: &str) -> Option<&Schema> {
        let all = || self.fields().iter().map(|it| it.field.clone().unwrap_or_default()).zip(0..).collect();
        self.fields().get(*self.positions.get_or_init(all).get(name)?)
    }

    fn meaning(&self) -> Meaning {
        let time = |kind, unit_ns, mark| Meaning::Time(Scalar { unit_ns, ..Scalar::new(kind, Form::Quoted) }, mark);
        let scale = || self.parameters.as_ref()?.scale.as_ref().filter(|text| text.len() < 12)?.parse().ok();
        match self.name.as_deref().unwrap_or_default() {
            "org.apache.kafka.connect.data.Decimal" => scale().map_or(Meaning::Base(self.base), Meaning::Decimal),
            "io.debezium.data.VariableScaleDecimal" => Meaning::VariableDecimal,
            "org.apache.kafka.connect.data.Date" | "io.debezium.time.Date" => time(Primitive::Date, Some(DAY_NS), DATE),
            "io.debezium.time.Timestamp" => time(Primitive::Timestamp, Some(MILLISECOND_NS), TIMESTAMP),
            "io.debezium.time.MicroTimestamp" => time(Primitive::Timestamp, Some(1000), TIMESTAMP),
            "io.debezium.time.ZonedTimestamp" => time(Primitive::Timestamptz, None, TIMESTAMPTZ),
            "org.apache.kafka.connect.data.Timestamp" => {
                time(Primitive::Timestamptz, Some(MILLISECOND_NS), TIMESTAMPTZ)
            }
            "org.apache.kafka.connect.data.Time" | "io.debezium.time.Time" => Meaning::TimeOfDay(MILLISECOND_NS),
            "io.debezium.time.MicroTime" => Meaning::TimeOfDay(1000),
            "io.debezium.time.NanoTime" => Meaning::TimeOfDay(1),
            _ => Meaning::Base(self.base),
        }
    }

    pub fn is_struct(&self) -> bool {
        matches!(self.meaning(), Meaning::Base(Base::Struct))
    }
}

/// A value or key with exactly a valid or null `schema` and a `payload`.
pub struct Envelope {
    /// Connect writes null for a record without a schema.
    pub schema: Option<Arc<Schema>>,
    /// Whether the cache lacked the schema.
    pub is_new: bool,
    /// The index of the payload.
    pub payload: usize,
}

/// Parsed schemas by their text.
#[derive(Clone, Default)]
pub struct Schemas {
    known: HashMap<String, Arc<Schema>>,
    bytes: usize,
}

impl Schemas {
    pub fn open(&mut self, document: &Document) -> Option<Envelope> {
        if document.members(0).nth(2).is_some() {
            return None;
        }
        let (text, payload) = (document.source(document.member(0, "schema")?), document.member(0, "payload")?);
        let known = self.known.get(text).cloned();
        if known.is_some() || text == "null" {
            return Some(Envelope { schema: known, is_new: false, payload });
        }
        let schema = Arc::new(serde_json::from_str(text).ok().filter(Schema::is_valid)?);
        if self.bytes > CACHE_BYTES_MAX {
            *self = Schemas::default();
        }
        self.bytes += text.len();
        self.known.insert(text.to_owned(), schema.clone());
        Some(Envelope { schema: Some(schema), is_new: true, payload })
    }
}

/// A payload as ordinary JSON.
#[derive(Clone, Default)]
pub struct Payload {
    pub text: String,
    /// The start of each value whose schema adds traits, with these traits.
    pub marks: Vec<(usize, u16)>,
}

impl Payload {
    /// Replaces the content with an object. Any other value becomes the field `payload`.
    pub fn fill(&mut self, is_object: bool, write: impl FnOnce(&mut Payload)) {
        self.marks.clear();
        self.text.replace_range(.., if is_object { "" } else { "{\"payload\":" });
        write(self);
        self.text.extend((!is_object).then_some('}'));
    }

    fn push(&mut self, text: &str, traits: u16) {
        self.marks.extend((traits != 0).then_some((self.text.len(), traits)));
        self.text.push_str(text);
    }

    /// Writes a value with each field of a schema, so that a field has its column even while it is only null.
    pub fn write_example(&mut self, schema: &Schema) {
        let items = schema.items.as_deref().into_iter();
        match schema.meaning() {
            Meaning::Decimal(scale) => self.push(&decimal("0", scale), FIXED_SCALE),
            Meaning::VariableDecimal => self.push("0", NOT_DOUBLE),
            Meaning::Time(_, traits) => self.push("\"\"", traits),
            Meaning::Base(Base::Integer) | Meaning::TimeOfDay(_) => self.push("0", 0),
            Meaning::Base(Base::Double) => self.push("0.0", 0),
            Meaning::Base(Base::Boolean) => self.push("true", 0),
            Meaning::Base(Base::String) => self.push("\"\"", 0),
            Meaning::Base(Base::Bytes) => self.push("\"\"", BINARY),
            Meaning::Base(Base::Array) => self.write_all(ARRAY, items, Payload::write_example),
            Meaning::Base(Base::Map) => self.write_all(MAP, items, |out, value| out.name("").write_example(value)),
            Meaning::Base(Base::Struct) => self.write_all(FIXED_NAMES, schema.fields().iter(), |out, member| {
                out.name(member.field.as_deref().unwrap_or_default()).write_example(member);
            }),
        }
    }

    fn name(&mut self, name: &str) -> &mut Payload {
        quote(name, &mut self.text);
        self.text.push(':');
        self
    }

    fn write_all<T>(&mut self, traits: u16, parts: impl Iterator<Item = T>, write: impl Fn(&mut Payload, T)) {
        self.push(if traits == ARRAY { "[" } else { "{" }, traits);
        for (position, part) in parts.enumerate() {
            self.text.extend((position > 0).then_some(','));
            write(self, part);
        }
        self.text.push(if traits == ARRAY { ']' } else { '}' });
    }

    /// Writes a value. A value that contradicts its schema stays unchanged, so its column widens.
    pub fn write(&mut self, schema: Option<&Schema>, document: &Document, index: usize) {
        if schema.and_then(|schema| self.write_typed(schema, document, index)).is_none() {
            self.push(document.source(index), 0);
        }
    }

    fn write_typed(&mut self, schema: &Schema, document: &Document, index: usize) -> Option<()> {
        let (source, items) = (document.source(index), schema.items.as_deref());
        match (schema.meaning(), document.token(index).kind) {
            (Meaning::Decimal(scale), _) => self.push(&decimal(&unscaled(document, index)?, scale), FIXED_SCALE),
            (Meaning::VariableDecimal, Kind::Object) => {
                let scale = document.source(document.member(index, "scale")?).parse().ok()?;
                self.push(&decimal(&unscaled(document, document.member(index, "value")?)?, scale), NOT_DOUBLE);
            }
            (Meaning::Time(scalar, traits), _) => match scalar.convert(document, index)? {
                (cell @ Cell::Integer(_), true) => self.push(&format!("\"{}\"", scalar.print(cell)), traits),
                _ => self.push(scalar.unit_ns.is_none().then_some(source)?, traits),
            },
            (Meaning::TimeOfDay(unit_ns), Kind::Integer) => {
                self.push(&shortest(i128::from(unit_ns).checked_mul(source.parse().ok()?)?, 3), 0);
            }
            // Java before version 19 prints more digits than a double needs.
            (Meaning::Base(Base::Double), Kind::Decimal) => {
                self.push(&serde_json::Number::from_f64(source.parse().ok()?)?.to_string(), 0);
            }
            (Meaning::Base(Base::Bytes), _) => self.push(bytes(document, index).map(|_| source)?, BINARY),
            (Meaning::Base(Base::Array), Kind::Array) => {
                self.write_all(ARRAY, document.elements(index), |out, index| out.write(items, document, index));
            }
            (Meaning::Base(Base::Map), _) => {
                self.write_all(MAP, pairs(document, index)?.iter(), |out, [key, value]| {
                    out.name(&document.text(*key)).write(items, document, *value);
                })
            }
            (Meaning::Base(Base::Struct), Kind::Object) => {
                self.write_all(FIXED_NAMES, document.members(index), |out, index| {
                    let name = document.text(index - 1);
                    out.name(&name).write(schema.member(&name), document, index);
                })
            }
            _ => return None,
        }
        Some(())
    }
}

/// Returns the indexes of a map's keys and values. If the keys are not strings, Connect writes an array of pairs.
fn pairs(document: &Document, map: usize) -> Option<Vec<[usize; 2]>> {
    let pair = |index| Vec::from_iter(document.elements(index).take(3)).try_into().ok();
    match document.token(map).kind {
        Kind::Object => Some(document.members(map).map(|index| [index - 1, index]).collect()),
        Kind::Array => document.elements(map).map(pair).collect(),
        _ => None,
    }
}

fn bytes(document: &Document, index: usize) -> Option<Vec<u8>> {
    document.is_string(index).then(|| BASE64.decode(document.text(index).as_bytes()).ok())?
}

fn unscaled(document: &Document, index: usize) -> Option<String> {
    Some(from_twos_complement(&bytes(document, index).filter(|bytes| (1..=DECIMAL_BYTES_MAX).contains(&bytes.len()))?))
}

fn decimal(unscaled: &str, scale: i32) -> String {
    match scale {
        0..=38 => with_point(unscaled, scale as u8),
        _ => format!("{unscaled}e{}", -i64::from(scale)),
    }
}
