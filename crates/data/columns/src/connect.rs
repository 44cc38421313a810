//! The envelope of Kafka Connect's `JsonConverter`: `{"schema": …, "payload": …}`.
//!
//! The payload becomes a [`Payload`].

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use config::Primitive;
use data_encoding::BASE64;
use serde::Deserialize;

use crate::json::{Document, Kind};
use crate::payload::{DECIMAL_BYTES_MAX, Payload};
use crate::profile::traits::*;
use crate::scalar::{Cell, DAY_NS, Form, MILLISECOND_NS, Scalar};

/// The cache starts again when the texts of its schemas exceed this size.
const CACHE_BYTES_MAX: usize = 4 << 20;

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
    Logical(Logical),
}

/// A type of Connect or Debezium that its name defines. Their converters keep this name in the schemas of a registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logical {
    /// A struct with `scale` and `value`.
    VariableDecimal,
    /// A count since 1970 with its unit in nanoseconds, or else ISO 8601.
    Time(Primitive, Option<i64>),
    /// A count since midnight with its unit in nanoseconds.
    TimeOfDay(i64),
}

impl Logical {
    /// The name of the decimal whose parameter `scale` gives its scale.
    pub const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

    /// Returns `None` for a name whose values keep their base type.
    pub fn named(name: &str) -> Option<Logical> {
        Some(match name {
            "io.debezium.data.VariableScaleDecimal" => Logical::VariableDecimal,
            "org.apache.kafka.connect.data.Date" | "io.debezium.time.Date" => {
                Logical::Time(Primitive::Date, Some(DAY_NS))
            }
            "io.debezium.time.Timestamp" => Logical::Time(Primitive::Timestamp, Some(MILLISECOND_NS)),
            "io.debezium.time.MicroTimestamp" => Logical::Time(Primitive::Timestamp, Some(1000)),
            "io.debezium.time.ZonedTimestamp" => Logical::Time(Primitive::Timestamptz, None),
            "org.apache.kafka.connect.data.Timestamp" => Logical::Time(Primitive::Timestamptz, Some(MILLISECOND_NS)),
            "org.apache.kafka.connect.data.Time" | "io.debezium.time.Time" => Logical::TimeOfDay(MILLISECOND_NS),
            "io.debezium.time.MicroTime" => Logical::TimeOfDay(1000),
            "io.debezium.time.NanoTime" => Logical::TimeOfDay(1),
            _ => return None,
        })
    }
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
        let scale = || self.parameters.as_ref()?.scale.as_ref().filter(|text| text.len() < 12)?.parse().ok();
        match self.name.as_deref().unwrap_or_default() {
            Logical::DECIMAL => scale().map_or(Meaning::Base(self.base), Meaning::Decimal),
            name => Logical::named(name).map_or(Meaning::Base(self.base), Meaning::Logical),
        }
    }

    pub fn is_struct(&self) -> bool {
        matches!(self.meaning(), Meaning::Base(Base::Struct))
    }
}

/// A type of Connect that a JSON Schema names. Confluent's converter writes its values as the `JsonConverter` does.
pub struct ConnectType(Schema);

impl ConnectType {
    /// Returns `None` unless the type is bytes or a logical type.
    pub fn new(name: Option<String>, scale: Option<String>, is_bytes: bool) -> Option<ConnectType> {
        let parameters = Some(Parameters { scale });
        let schema = Schema {
            base: Base::Bytes,
            name,
            field: None,
            parameters,
            fields: None,
            items: None,
            positions: OnceLock::new(),
        };
        let is_logical = !matches!(schema.meaning(), Meaning::Base(_));
        (is_logical || is_bytes).then_some(ConnectType(schema))
    }

    /// Returns `None` for bytes, and for a decimal with a fixed scale.
    pub fn logical(&self) -> Option<Logical> {
        Logical::named(self.0.name.as_deref()?)
    }

    /// Returns false and writes nothing if the value has another form, such as a decimal that is a number.
    pub fn write(&self, document: &Document, index: usize, out: &mut Payload) -> bool {
        out.write_typed(&self.0, document, index).is_some()
    }

    /// Writes a value that gives a column this type.
    pub fn write_example(&self, out: &mut Payload) {
        out.write_example(&self.0);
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

        let text = document.source(document.member(0, "schema")?);
        let payload = document.member(0, "payload")?;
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

impl Payload {
    /// Returns an object. Any other value becomes the field `payload`.
    pub(crate) fn unwrapped(
        &mut self,
        is_object: bool,
        write: impl FnOnce(&mut Payload),
    ) -> Result<Document<'_>, &'static str> {
        self.row(|out| {
            if !is_object {
                out.wrap();
            }
            write(out);
            Ok(())
        })
    }

    /// Writes a value with each field of a schema, so that a field has its column even while it is only null.
    pub(crate) fn write_example(&mut self, schema: &Schema) {
        let items = schema.items.as_deref().into_iter();
        match schema.meaning() {
            Meaning::Decimal(scale) => self.decimal(&[0], scale),
            Meaning::Logical(Logical::VariableDecimal) => self.push("0", NOT_DOUBLE),
            Meaning::Logical(Logical::Time(kind, _)) => self.time(kind, 0, DAY_NS),
            Meaning::Base(Base::Integer) | Meaning::Logical(Logical::TimeOfDay(_)) => self.push("0", 0),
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

    fn write_all<T>(&mut self, traits: u16, parts: impl Iterator<Item = T>, write: impl Fn(&mut Payload, T)) {
        self.begin(traits);
        for part in parts {
            write(self, part);
        }
        self.end();
    }

    /// Writes a value. A value that contradicts its schema stays unchanged, so its column widens.
    pub(crate) fn write(&mut self, schema: Option<&Schema>, document: &Document, index: usize) {
        if schema.and_then(|schema| self.write_typed(schema, document, index)).is_none() {
            self.push(document.source(index), 0);
        }
    }

    fn write_typed(&mut self, schema: &Schema, document: &Document, index: usize) -> Option<()> {
        let source = document.source(index);
        let items = schema.items.as_deref();
        match (schema.meaning(), document.token(index).kind) {
            (Meaning::Decimal(scale), _) => self.decimal(&unscaled(document, index)?, scale),
            (Meaning::Logical(Logical::VariableDecimal), Kind::Object) => {
                let scale = document.source(document.member(index, "scale")?).parse().ok()?;
                self.variable_decimal(&unscaled(document, document.member(index, "value")?)?, scale);
            }
            (Meaning::Logical(Logical::Time(kind, unit_ns)), _) => {
                let step_ns = if kind == Primitive::Date { DAY_NS } else { 1000 };
                match (Scalar { unit_ns, ..Scalar::new(kind, Form::Quoted) }).convert(document, index)? {
                    (Cell::Integer(steps), true) => self.time(kind, steps.try_into().ok()?, step_ns),
                    _ if unit_ns.is_some() => return None,
                    _ => self.push(source, of_time(kind)),
                }
            }
            (Meaning::Logical(Logical::TimeOfDay(unit_ns)), Kind::Integer) => {
                self.time_of_day(source.parse().ok()?, unit_ns)
            }
            // Java before version 19 prints more digits than a double needs.
            (Meaning::Base(Base::Double), Kind::Decimal) => {
                self.push(&serde_json::Number::from_f64(source.parse().ok()?)?.to_string(), 0);
            }
            (Meaning::Base(Base::Bytes), _) => {
                bytes(document, index)?;
                self.push(source, BINARY);
            }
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
    if !document.is_string(index) {
        return None;
    }
    BASE64.decode(document.text(index).as_bytes()).ok()
}

fn unscaled(document: &Document, index: usize) -> Option<Vec<u8>> {
    bytes(document, index).filter(|bytes| (1..=DECIMAL_BYTES_MAX).contains(&bytes.len()))
}
