//! The SQL type of JSON values (pure). A type only widens, so it fits all earlier values.

use std::collections::HashMap;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::tokens::identifier;

/// The maximum number of fields in a row or a struct.
pub const FIELDS_MAX: usize = 500;
/// A field with a longer name gets no column. Inside an object, it gives the object the type JSON.
pub const NAME_BYTES_MAX: usize = 255;
/// Objects and arrays below this depth have the type JSON.
const DEPTH_MAX: usize = 8;

/// The type of a column or of a part of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum JsonType {
    /// All values are null.
    #[default]
    Null,
    Boolean,
    BigInt,
    /// Integers of up to 128 bits.
    HugeInt,
    Double,
    /// Strings, or a mix of strings, numbers and booleans.
    Text,
    List(Box<JsonType>),
    Struct(Fields),
    /// Any value.
    Json,
}

/// The fields of an object, in the order of their first appearance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    pub list: Vec<(String, JsonType)>,
    indexes: HashMap<String, usize>,
}

impl Fields {
    /// Returns the index of a field.
    pub fn index(&self, name: &str) -> Option<usize> {
        self.indexes.get(name).copied()
    }

    /// Adds a field, and returns its index.
    pub fn add(&mut self, name: String) -> usize {
        self.indexes.insert(name.clone(), self.list.len());
        self.list.push((name, JsonType::Null));
        self.list.len() - 1
    }

    /// Returns whether the text is a valid JSON object that has only these fields, each at most once and with a fitting value.
    pub fn accept(&self, text: &str) -> bool {
        let mut parser = serde_json::Deserializer::from_str(text);
        parser.deserialize_map(FitsFields(self)).is_ok() && parser.end().is_ok()
    }

    /// Widens the fields for an object. Returns `None` if a struct of DuckDB cannot hold the object.
    fn widen(&mut self, object: &str, depth: usize) -> Option<()> {
        let mut present = [false; FIELDS_MAX];
        for (name, value) in members(object) {
            let index = match self.index(&name) {
                Some(index) => index,
                None => self.has_room_for(&name).then(|| self.add(name))?,
            };
            if std::mem::replace(&mut present[index], true) {
                return None;
            }
            self.list[index].1.widen_at(value, depth + 1);
        }
        Some(())
    }

    fn has_room_for(&self, name: &str) -> bool {
        let is_taken = self.list.iter().any(|(other, _)| other.eq_ignore_ascii_case(name));
        let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
        self.list.len() < FIELDS_MAX && !is_taken && is_valid
    }
}

impl JsonType {
    /// Widens the type so that it also fits this valid JSON value.
    pub fn widen(&mut self, value: &str) {
        self.widen_at(value, 0);
    }

    fn widen_at(&mut self, value: &str, depth: usize) {
        let first = value.bytes().next();
        *self = match (std::mem::take(self), first) {
            (known, Some(b'n')) | (known @ JsonType::Json, _) => known,
            (_, Some(b'{' | b'[')) if depth == DEPTH_MAX => JsonType::Json,
            (JsonType::Null, Some(b'{')) => JsonType::structure(Fields::default(), value, depth),
            (JsonType::Struct(fields), Some(b'{')) => JsonType::structure(fields, value, depth),
            (JsonType::Null, Some(b'[')) => JsonType::list(Box::default(), value, depth),
            (JsonType::List(element), Some(b'[')) => JsonType::list(element, value, depth),
            (JsonType::Struct(_) | JsonType::List(_), _) | (_, Some(b'{' | b'[')) => JsonType::Json,
            (known, _) => known.with_scalar(JsonType::of_scalar(value)),
        };
    }

    fn structure(mut fields: Fields, object: &str, depth: usize) -> JsonType {
        fields.widen(object, depth).map_or(JsonType::Json, |()| JsonType::Struct(fields))
    }

    fn list(mut element: Box<JsonType>, array: &str, depth: usize) -> JsonType {
        parts(array).for_each(|value| element.widen_at(value, depth + 1));
        JsonType::List(element)
    }

    fn of_scalar(value: &str) -> JsonType {
        match value.bytes().next() {
            Some(b'"') => JsonType::Text,
            Some(b't' | b'f') => JsonType::Boolean,
            _ if value.parse::<i64>().is_ok() => JsonType::BigInt,
            _ if value.parse::<i128>().is_ok() => JsonType::HugeInt,
            _ => JsonType::Double,
        }
    }

    fn with_scalar(self, other: JsonType) -> JsonType {
        use JsonType::{BigInt, Boolean, Double, HugeInt, Null, Text};
        match (self, other) {
            (Null, other) => other,
            (Boolean, Boolean) => Boolean,
            (BigInt, BigInt) => BigInt,
            (BigInt | HugeInt, BigInt | HugeInt) => HugeInt,
            (BigInt | HugeInt | Double, BigInt | HugeInt | Double) => Double,
            _ => Text,
        }
    }

    /// Returns the number of fields and lists inside the type. DuckDB allocates a vector for each.
    pub fn nested(&self) -> usize {
        match self {
            JsonType::List(element) => 1 + element.nested(),
            JsonType::Struct(fields) => fields.list.iter().map(|(_, field)| 1 + field.nested()).sum(),
            _ => 0,
        }
    }

    /// Returns DuckDB's name of the type.
    pub fn sql(&self) -> String {
        match self {
            JsonType::Null | JsonType::Text => "VARCHAR".to_owned(),
            JsonType::Boolean => "BOOLEAN".to_owned(),
            JsonType::BigInt => "BIGINT".to_owned(),
            JsonType::HugeInt => "HUGEINT".to_owned(),
            JsonType::Double => "DOUBLE".to_owned(),
            JsonType::List(element) => format!("{}[]", element.sql()),
            JsonType::Struct(fields) if !fields.list.is_empty() => {
                let fields = fields.list.iter().map(|(name, field)| format!("{} {}", identifier(name), field.sql()));
                format!("STRUCT({})", fields.collect::<Vec<_>>().join(", "))
            }
            JsonType::Struct(_) | JsonType::Json => "JSON".to_owned(),
        }
    }
}

/// Returns whether the text is a valid JSON object.
pub fn is_object(text: &str) -> bool {
    let mut parser = serde_json::Deserializer::from_str(text);
    // `IgnoredAny` would accept half of a surrogate pair, which DuckDB rejects.
    text.starts_with('{') && Fits(&JsonType::Json).deserialize(&mut parser).is_ok() && parser.end().is_ok()
}

/// Returns the names and the unchanged values of a valid JSON object.
pub fn members(object: &str) -> impl Iterator<Item = (String, &str)> {
    let mut parts = parts(object);
    std::iter::from_fn(move || Some((serde_json::from_str(parts.next()?).ok()?, parts.next()?)))
}

/// Returns the elements of a valid JSON array, or alternately the names and values of an object.
fn parts(container: &str) -> impl Iterator<Item = &str> {
    let mut rest = container;
    std::iter::from_fn(move || {
        // One bracket, comma or colon precedes each part.
        let start = rest.trim_ascii_start().get(1..)?.trim_ascii_start();
        let mut values = serde_json::Deserializer::from_str(start).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        let (part, after) = start.split_at_checked(values.byte_offset())?;
        rest = after;
        Some(part)
    })
}

/// Validates a value, and fails if the type may have to widen. Most records take only this path, which allocates no memory.
struct Fits<'a>(&'a JsonType);

impl Fits<'_> {
    fn scalar<E: Error>(&self, is_same_type: bool) -> Result<(), E> {
        if is_same_type || matches!(self.0, JsonType::Text | JsonType::Json) { Ok(()) } else { Err(mismatch()) }
    }
}

fn mismatch<E: Error>() -> E {
    E::custom("the value does not fit the type")
}

impl<'de> DeserializeSeed<'de> for Fits<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Fits<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("a value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<(), E> {
        self.scalar(matches!(self.0, JsonType::Boolean))
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        self.scalar(matches!(self.0, JsonType::BigInt | JsonType::HugeInt | JsonType::Double))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<(), E> {
        match i64::try_from(number) {
            Ok(number) => self.visit_i64(number),
            Err(_) => self.scalar(matches!(self.0, JsonType::HugeInt | JsonType::Double)),
        }
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        self.scalar(matches!(self.0, JsonType::Double))
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        self.scalar(false)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        let element = match self.0 {
            JsonType::List(element) => element,
            JsonType::Json => self.0,
            _ => return Err(mismatch()),
        };
        while elements.next_element_seed(Fits(element))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        match self.0 {
            JsonType::Struct(fields) => FitsFields(fields).visit_map(members),
            JsonType::Json => {
                while members.next_entry_seed(Fits(self.0), Fits(self.0))?.is_some() {}
                Ok(())
            }
            _ => Err(mismatch()),
        }
    }
}

/// Like [`Fits`], for an object.
struct FitsFields<'a>(&'a Fields);

impl<'de> Visitor<'de> for FitsFields<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let mut present = [false; FIELDS_MAX];
        let mut expected = 0;
        while let Some(index) = members.next_key_seed(FieldIndex { fields: self.0, expected })? {
            if std::mem::replace(&mut present[index], true) {
                return Err(mismatch());
            }
            members.next_value_seed(Fits(&self.0.list[index].1))?;
            expected = index + 1;
        }
        Ok(())
    }
}

/// Turns the name of a field into its index. Producers keep the order of their fields, so it tries the `expected` index first.
struct FieldIndex<'a> {
    fields: &'a Fields,
    expected: usize,
}

impl<'de> DeserializeSeed<'de> for FieldIndex<'_> {
    type Value = usize;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<usize, D::Error> {
        parser.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldIndex<'_> {
    type Value = usize;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<usize, E> {
        match self.fields.list.get(self.expected) {
            Some((expected, _)) if expected == name => Ok(self.expected),
            _ => self.fields.index(name).ok_or_else(mismatch),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn widened(values: &[&str]) -> JsonType {
        let mut known = JsonType::Null;
        values.iter().for_each(|value| known.widen(value));
        known
    }

    #[test]
    fn a_type_fits_all_its_values() {
        for (values, sql) in [
            (&["null", "1", "-2"][..], "BIGINT"),
            (&["1", "18446744073709551615"], "HUGEINT"),
            (&["1", "2e3"], "DOUBLE"),
            (&["1", "true"], "VARCHAR"),
            (&["\"a\"", "[]"], "JSON"),
            (&["[]", "[ 1 , null,2.5 ]"], "DOUBLE[]"),
            (&["{}"], "JSON"),
            (&[r#"{"b" : true}"#, r#"{"a\"":[{"c":1}]}"#], r#"STRUCT("b" BOOLEAN, "a""" STRUCT("c" BIGINT)[])"#),
            (&[r#"{"a":1}"#, r#"{"A":1}"#], "JSON"),
            (&[r#"{"a":1,"a":2}"#], "JSON"),
            (&[r#"{"":1}"#], "JSON"),
            (&["[[[[[[[[[[1]]]]]]]]]]"], "JSON[][][][][][][][]"),
        ] {
            assert_eq!(widened(values).sql(), sql, "{values:?}");
        }
    }

    #[test]
    fn a_struct_keeps_no_long_name() {
        let is_json = |bytes| widened(&[&format!(r#"{{"{}":1}}"#, "x".repeat(bytes))]) == JsonType::Json;
        assert_eq!([NAME_BYTES_MAX, NAME_BYTES_MAX + 1].map(is_json), [false, true]);
    }

    #[test]
    fn the_fast_path_accepts_a_value_exactly_if_the_type_stays() {
        let values = [
            "null",
            "true",
            "1",
            "9223372036854775808",
            "0.5",
            "\"a\"",
            "[]",
            "[1]",
            "[[]]",
            "{}",
            r#"{"a":1}"#,
            r#"{"a":"b"}"#,
            r#"{"A":1}"#,
            r#"{"a":1,"a":1}"#,
            r#"{"b":{},"a":null}"#,
        ];
        for first in values {
            for second in values {
                let known = widened(&[first]);
                let fits = Fits(&known).deserialize(&mut serde_json::Deserializer::from_str(second)).is_ok();
                assert_eq!(fits, widened(&[first, second]) == known, "{first} {second}");
            }
        }
    }

    #[test]
    fn an_object_is_valid_only_if_duckdb_can_parse_it() {
        assert!(is_object(r#"{"a":"\ud83d\ude00"}"#));
        let deep = format!("{{\"a\":{}{}}}", "[".repeat(100_000), "]".repeat(100_000));
        for text in ["[]", "{", "{}{}", r#"{"a":"\ud83d"}"#, r#"{"a":1e999}"#, "{\"a\":\"\n\"}", &deep] {
            assert!(!is_object(text));
        }
    }
}
