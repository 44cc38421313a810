//! The JSON of a put and of its answers, for the route and `yeoul put` (pure).

use std::collections::BTreeMap;

use bytes::Bytes;
use lookup::put::{InvalidField, NEVER, has_condition};
use protocol::messages::{PutExpiry, PutValuesRequest, PutValuesResponse, PutWrite, StoredWrite};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::validate_put;

const FIELDS: [&str; 12] = [
    "id",
    "reason",
    "writes",
    "key",
    "value",
    "delete",
    "add",
    "if_absent",
    "if_present",
    "if_value",
    "expires",
    "after_ms",
];

// The fields accept any JSON, because serde's error for a wrong type would not name its field.
/// Writes that succeed or fail together. At most 64 KiB.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Put {
    /// A repetition with this id gets the first answer, and writes nothing. 1 to 100 bytes, and no personal data.
    /// The header `Idempotency-Key` means the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    id: Option<Value>,
    /// A label for the history, such as `sale`. 1 to 100 bytes, and no personal data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    reason: Option<Value>,
    /// 1 to 100 writes with different keys. At least one has an action.
    writes: Vec<KeyWrite>,
}

/// One action (`value`, `delete` or `add`), one condition (`if_absent`, `if_present` or `if_value`), or both.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct KeyWrite {
    /// A text of 1 to 4,096 bytes, without control characters.
    #[schemars(with = "String")]
    key: Value,
    /// Stores this text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    value: Option<Value>,
    /// Deletes the key. It must be true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    delete: Option<Value>,
    /// Adds to the stored integer. An absent key counts as 0. Only a positive number can leave a negative sum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "i64")]
    add: Option<Value>,
    /// Demands that the key has no value. It must be true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    if_absent: Option<Value>,
    /// Demands that the key has a value. It must be true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    if_present: Option<Value>,
    /// Demands that the key has exactly this value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    if_value: Option<Value>,
    /// Only with `value`. A second put, which runs after a time unless the key is written before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Expiry")]
    expires: Option<Expiry>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Expiry {
    /// The time from the put to the expiry.
    #[schemars(with = "i64")]
    after_ms: Value,
    /// 1 to 100 writes without conditions. One sets or deletes the key that expires, and the others have a positive
    /// `add`. Their `expires` has no `writes`. Without this list, the key is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Vec<Map<String, Value>>")]
    writes: Option<Vec<KeyWrite>>,
}

/// A caller that negates a count of 0 can send `-0`, which serde reads as a float.
fn integer_of(json: &Value) -> Option<i64> {
    let is_negative_zero = json.as_f64().map(f64::to_bits) == Some((-0.0_f64).to_bits());
    if is_negative_zero { Some(0) } else { json.as_i64() }
}

fn integer(field: &'static str, json: &Value) -> Result<i64, InvalidField> {
    integer_of(json).ok_or_else(|| InvalidField::new(field, "must be an integer of 64 bits"))
}

fn text(field: &'static str, json: Value) -> Result<String, InvalidField> {
    match json {
        Value::String(text) => Ok(text),
        _ => Err(InvalidField::new(field, "must be a text")),
    }
}

fn flag(field: &'static str, json: Option<Value>) -> Result<bool, InvalidField> {
    match json {
        None => Ok(false),
        Some(Value::Bool(true)) => Ok(true),
        Some(_) => Err(InvalidField::new(field, "must be true, or omitted")),
    }
}

/// Converts each write, and names it in an error.
fn convert_all<T>(
    writes: Vec<KeyWrite>,
    convert: impl Fn(KeyWrite) -> Result<T, InvalidField>,
) -> Result<Vec<T>, InvalidField> {
    let numbered = writes.into_iter().enumerate();
    numbered.map(|(index, write)| convert(write).map_err(|invalid| invalid.in_write(index))).collect()
}

impl KeyWrite {
    fn convert(self) -> Result<PutWrite, InvalidField> {
        let addend = self.add.map(|json| integer("add", &json)).transpose()?;
        let deletes = flag("delete", self.delete)?;
        let mut write = PutWrite {
            key: text("key", self.key)?,
            value: self.value.map(|json| text("value", json)).transpose()?.map(Bytes::from),
            is_addition: addend.is_some(),
            addend: addend.unwrap_or(0),
            if_absent: flag("if_absent", self.if_absent)?,
            if_present: flag("if_present", self.if_present)?,
            if_value: self.if_value.map(|json| text("if_value", json)).transpose()?.map(Bytes::from),
            is_check: false,
            expires: self.expires.map(Expiry::convert).transpose().map_err(|invalid| invalid.inside("expires"))?,
        };

        match usize::from(write.value.is_some()) + usize::from(deletes) + usize::from(write.is_addition) {
            0 if has_condition(&write) => write.is_check = true,
            1 => {}
            _ => {
                return Err(InvalidField::new(
                    "key",
                    "needs exactly one of `value`, `delete` and `add`, or only a condition",
                ));
            }
        }
        Ok(write)
    }

    fn convert_stored(self) -> Result<StoredWrite, InvalidField> {
        let conditions =
            [("if_absent", &self.if_absent), ("if_present", &self.if_present), ("if_value", &self.if_value)];
        if let Some((field, _)) = conditions.into_iter().find(|(_, json)| json.is_some()) {
            return Err(InvalidField::new(field, "is a condition, which the writes of an expiry cannot have"));
        }
        if self.expires.as_ref().is_some_and(|expiry| expiry.writes.is_some()) {
            return Err(
                InvalidField::new("writes", "must be omitted: this expiry only deletes its key").inside("expires")
            );
        }

        let PutWrite { key, value, is_addition, addend, expires, .. } = self.convert()?;
        Ok(StoredWrite { key, value, is_addition, addend, expires_after_ms: expires.map_or(NEVER, |it| it.after_ms) })
    }
}

impl Expiry {
    fn convert(self) -> Result<PutExpiry, InvalidField> {
        let after_ms = integer("after_ms", &self.after_ms)?;
        if after_ms < 1 {
            return Err(InvalidField::new("after_ms", "must be positive"));
        }
        if self.writes.as_ref().is_some_and(Vec::is_empty) {
            return Err(InvalidField::new("writes", "is empty. Omit it to delete the key"));
        }
        Ok(PutExpiry { after_ms, writes: convert_all(self.writes.unwrap_or_default(), KeyWrite::convert_stored)? })
    }
}

/// Refuses what serde would accept. It reads null as an omitted field, so `"if_value": null` would drop a condition.
/// It also fills a struct from a list, so `["pen", "5"]` would store a value.
fn check_shape(object: &Map<String, Value>) -> Result<(), InvalidField> {
    if let Some(field) = FIELDS.into_iter().find(|field| object.get(*field).is_some_and(Value::is_null)) {
        return Err(InvalidField::new(field, "is null: omit null fields"));
    }

    if let Some(expiry) = object.get("expires") {
        let expiry = expiry.as_object().ok_or_else(|| InvalidField::new("expires", "must be an object"))?;
        check_shape(expiry).map_err(|invalid| invalid.inside("expires"))?;
    }
    if let Some(writes) = object.get("writes") {
        let no_list = || InvalidField::new("writes", "must be a list of objects");
        for (index, write) in writes.as_array().ok_or_else(no_list)?.iter().enumerate() {
            check_shape(write.as_object().ok_or_else(no_list)?).map_err(|invalid| invalid.in_write(index))?;
        }
    }
    Ok(())
}

/// Returns the put in a JSON text, without a topic. Fails unless it is valid.
///
/// # Errors
/// The first invalid field.
pub fn parse_put(json: &[u8]) -> Result<PutValuesRequest, InvalidField> {
    let unreadable = |error: serde_json::Error| InvalidField {
        field: "writes",
        message: format!("{error}. A put is an object with the list `writes`"),
    };
    check_shape(&serde_json::from_slice(json).map_err(unreadable)?)?;

    // Only the text shows a repeated field.
    let put: Put = serde_json::from_slice(json).map_err(unreadable)?;
    let request = PutValuesRequest {
        topic: String::new(),
        id: put.id.map(|json| text("id", json)).transpose()?,
        reason: put.reason.map(|json| text("reason", json)).transpose()?,
        writes: convert_all(put.writes, KeyWrite::convert)?,
    };
    validate_put(&request)?;
    Ok(request)
}

/// Gives a put the id in a header `Idempotency-Key`, which can have it in double quotes.
///
/// # Errors
/// The header is no valid id, or the put has another.
pub fn add_idempotency_key(put: &mut PutValuesRequest, header: &[u8]) -> Result<(), InvalidField> {
    let invalid = |problem| InvalidField::new("Idempotency-Key", problem);
    let text = str::from_utf8(header).map_err(|_| invalid("is not UTF-8"))?;
    let id = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text);
    if *put.id.get_or_insert_with(|| id.to_owned()) != id {
        return Err(invalid("differs from the put's `id`"));
    }
    validate_put(put).map_err(|_| invalid("needs 1 to 100 bytes without control characters, as an `id` does"))
}

/// A put that is written.
#[derive(Serialize, JsonSchema)]
pub struct WrittenPut {
    /// The offset of the first record. The others follow it, in the order of the writes with an action.
    offset: i64,
    /// The new value of each key with `add`. A repetition lacks those whose records are compacted or erased.
    sums: BTreeMap<String, String>,
    /// Only present if an earlier request with this id has written the put.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    repeated: bool,
}

impl WrittenPut {
    /// Takes a response without an error.
    pub fn new(response: &PutValuesResponse) -> WrittenPut {
        let sums = response.sums.iter().map(|it| (it.key.clone(), it.sum.to_string())).collect();
        WrittenPut { offset: response.offset, sums, repeated: response.is_repeated }
    }
}

/// A put whose condition has failed. It extends the body of all errors.
#[derive(Serialize)]
pub struct RefusedPut {
    error: &'static str,
    message: String,
    reason: String,
    #[serde(flatten)]
    first: FailedWrite,
    failures: Vec<FailedWrite>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    repeated: bool,
}

#[derive(Clone, Serialize)]
struct FailedWrite {
    key: String,
    /// Null for an absent key. A repetition omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Value>,
}

impl RefusedPut {
    /// Returns `None` unless the response has a refusal.
    pub fn of(response: &PutValuesResponse) -> Option<RefusedPut> {
        let refusal = response.refusal.as_ref()?;
        let failed = |key: &str, stored: Option<&[u8]>| {
            let value = Value::from(stored.map(String::from_utf8_lossy));
            FailedWrite { key: key.to_owned(), value: (!response.is_repeated).then_some(value) }
        };

        let first = failed(&refusal.key, refusal.value.as_deref());
        let mut failures = vec![first.clone()];
        failures.extend(refusal.further_failures.iter().map(|it| failed(&it.key, it.value.as_deref())));
        Some(RefusedPut {
            error: "PRECONDITION_FAILED",
            message: response.error_message.clone().unwrap_or_default(),
            reason: refusal.reason.clone(),
            first,
            failures,
            repeated: response.is_repeated,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_action_and_each_condition_reaches_its_write() {
        let json = br#"{"writes": [{"key": "order", "value": "", "if_absent": true},
                                   {"key": "pen", "add": -2},
                                   {"key": "hold", "delete": true, "if_value": "open"}]}"#;
        let write = |key: &str| PutWrite { key: key.to_owned(), ..PutWrite::default() };
        let expected = [
            PutWrite { value: Some(Bytes::new()), if_absent: true, ..write("order") },
            PutWrite { is_addition: true, addend: -2, ..write("pen") },
            PutWrite { if_value: Some("open".into()), ..write("hold") },
        ];
        assert_eq!(parse_put(json).unwrap().writes, expected);
    }

    #[test]
    fn a_negated_zero_adds_nothing() {
        let writes = parse_put(br#"{"writes": [{"key": "pen", "add": -0}]}"#).unwrap().writes;
        assert_eq!((writes[0].is_addition, writes[0].addend), (true, 0));
    }

    #[test]
    fn the_error_for_an_invalid_write_names_its_field() {
        for (fields, named) in [
            (r#""value": "a""#, "`key`"),
            (r#""key": null, "value": "a""#, "`writes[0].key`"),
            (r#""key": "\"a\"", "value": "a""#, "`writes[0].key`"),
            (r#""key": "a""#, "exactly one of"),
            (r#""key": "a", "add": 1, "delete": true"#, "exactly one of"),
            (r#""key": "a", "value": null"#, "`writes[0].value`"),
            (r#""key": "a", "value": "x", "add": null"#, "omit null fields"),
            (r#""key": "a", "value": 5"#, "`writes[0].value`"),
            (r#""key": "a", "delete": false"#, "`writes[0].delete`"),
            (r#""key": "a", "add": 1.5"#, "`writes[0].add`"),
            (r#""key": "a", "add": "1""#, "`writes[0].add`"),
            (r#""key": "a", "add": 9223372036854775808"#, "`writes[0].add`"),
            (r#""key": "a", "add": 1, "add": 2"#, "`add`"),
            (r#""key": "a", "add": 1, "if_absent": false"#, "`writes[0].if_absent`"),
            (r#""key": "a", "add": 1, "if_value": null"#, "`writes[0].if_value`"),
            (r#""key": "a", "add": 1, "if_value": "1", "if_absent": true"#, "`writes[0].if_value`"),
            (r#""key": "a", "add": 1, "if_present": true, "if_absent": true"#, "`writes[0].if_present`"),
            (r#""key": "a", "add": 1, "expires": {"after_ms": 1}"#, "`writes[0].expires`"),
            (r#""key": "a", "if_present": true"#, "`writes` needs a write with"),
            (r#""key": "a", "add": 1, "if_absnet": true"#, "`if_absnet`"),
        ] {
            let invalid = parse_put(format!(r#"{{"writes": [{{{fields}}}]}}"#).as_bytes()).unwrap_err();
            assert!(invalid.message.contains(named), "{fields}: {invalid:?}");
        }
    }

    #[test]
    fn the_error_for_an_invalid_expiry_names_its_field() {
        let own = r#"{"key": "a", "delete": true}"#;
        let with_writes = |writes: &str| format!(r#"{{"after_ms": 1, "writes": [{writes}]}}"#);
        for (expiry, named) in [
            ("null".to_owned(), "`writes[0].expires` is null"),
            ("[1]".to_owned(), "`writes[0].expires`"),
            ("{}".to_owned(), "`after_ms`"),
            (r#"{"after_ms": 0}"#.to_owned(), "`writes[0].expires.after_ms`"),
            (r#"{"after_ms": "1"}"#.to_owned(), "`writes[0].expires.after_ms`"),
            (r#"{"after_ms": 9223372036854775807}"#.to_owned(), "`writes[0].expires.after_ms`"),
            (r#"{"after_ms": 1, "writes": null}"#.to_owned(), "`writes[0].expires.writes` is null"),
            (with_writes(""), "`writes[0].expires.writes`"),
            (with_writes(r#"{"key": "pen", "add": 1}"#), "`writes[0].expires.writes`"),
            (with_writes(r#"{"key": "a", "add": 1}"#), "`writes[0].expires.writes`"),
            (with_writes(&format!("{own}, {own}")), "`writes[0].expires.writes[1].key`"),
            (with_writes(&format!(r#"{own}, {{"key": "pen", "add": 0}}"#)), "`writes[0].expires.writes[1].add`"),
            (with_writes(&format!(r#"{own}, {{"key": "pen", "value": "1"}}"#)), "`writes[0].expires.writes[1].add`"),
            (with_writes(r#"{"key": "a", "delete": true, "if_value": "x"}"#), "`writes[0].expires.writes[0].if_value`"),
            (with_writes(r#"{"key": "a", "delete": true, "expires": {"after_ms": 1}}"#), "writes[0].expires` needs"),
            (with_writes(r#"{"key": "a", "value": "", "expires": {"after_ms": -1}}"#), "writes[0].expires.after_ms`"),
            (
                with_writes(&format!(r#"{{"key": "a", "value": "", "expires": {}}}"#, with_writes(own))),
                "`writes[0].expires.writes[0].expires.writes`",
            ),
        ] {
            let json = format!(r#"{{"writes": [{{"key": "a", "value": "held", "expires": {expiry}}}]}}"#);
            let invalid = parse_put(json.as_bytes()).unwrap_err();
            assert!(invalid.message.contains(named), "{expiry}: {invalid:?}");
        }
    }

    #[test]
    fn an_id_and_a_reason_are_short_texts() {
        for field in ["id", "reason"] {
            let parse = |json: &str| {
                parse_put(format!(r#"{{"{field}": {json}, "writes": [{{"key": "a", "add": 1}}]}}"#).as_bytes())
            };
            assert!(parse(&format!("{:?}", "x".repeat(100))).is_ok());
            for json in ["null", "7", r#""""#, r#""a\nb""#, &format!("{:?}", "x".repeat(101))] {
                assert_eq!(parse(json).unwrap_err().field, field, "{json}");
            }
        }
    }

    #[test]
    fn a_put_has_writes_and_nothing_else() {
        let dry_run = r#"{"writes": [{"key": "a", "add": 1}], "dry_run": true}"#;
        let lists = [r#"{"writes": [["a", "5"]]}"#, r#"[[{"key": "a", "add": 1}]]"#];
        for json in ["", "{}", r#"{"writes": null}"#, r#"{"writes": []}"#, dry_run].into_iter().chain(lists) {
            assert!(parse_put(json.as_bytes()).is_err(), "{json}");
        }
    }
}
