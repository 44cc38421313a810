//! The JSON of a put and of its answers, for the route and `yeoul put` (pure).

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::messages::{PutValuesRequest, PutValuesResponse, PutWrite};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use server::{InvalidField, validate_put};

/// Writes that succeed or fail together. At most 64 KiB.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Put {
    /// 1 to 100 writes with different keys.
    writes: Vec<KeyWrite>,
}

// The fields accept any JSON, because serde's error for a wrong type would not name its field.
/// One action (`value`, `delete` or `add`), and at most one condition (`if_absent` or `if_value`).
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct KeyWrite {
    /// A text of 1 to 4,096 bytes, without control characters.
    #[schemars(with = "String")]
    key: Value,
    /// Stores this text.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    value: Option<Value>,
    /// Deletes the key. It must be true.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    delete: Option<Value>,
    /// Adds to the stored integer. An absent key counts as 0, and the sum must not be negative.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "i64")]
    add: Option<Value>,
    /// Demands that the key has no value. It must be true.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    if_absent: Option<Value>,
    /// Demands that the key has exactly this value.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    if_value: Option<Value>,
}

/// Keeps null apart from an omitted field. Otherwise `"if_value": null` would drop the condition.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

/// A caller that negates a count of 0 can send `-0`, which serde reads as a float.
fn integer_of(json: &Value) -> Option<i64> {
    let is_negative_zero = json.as_f64().map(f64::to_bits) == Some((-0.0_f64).to_bits());
    if is_negative_zero { Some(0) } else { json.as_i64() }
}

impl KeyWrite {
    fn convert(self, index: usize) -> Result<PutWrite, InvalidField> {
        let invalid = |field: &'static str, problem: &str| InvalidField::of_write(index, field, problem);
        let text = |field: &'static str, json: Value| match json {
            Value::String(text) => Ok(text),
            _ => Err(invalid(field, "must be a text")),
        };
        let flag = |field: &'static str, json: Option<Value>| match json {
            None => Ok(false),
            Some(Value::Bool(true)) => Ok(true),
            Some(_) => Err(invalid(field, "must be true, or omitted")),
        };
        let integer = |json: Value| integer_of(&json).ok_or_else(|| invalid("add", "must be an integer of 64 bits"));

        let optional = [
            ("value", &self.value),
            ("delete", &self.delete),
            ("add", &self.add),
            ("if_absent", &self.if_absent),
            ("if_value", &self.if_value),
        ];
        if let Some((field, _)) = optional.into_iter().find(|(_, json)| **json == Some(Value::Null)) {
            return Err(invalid(field, "is null: omit null fields"));
        }

        let key = text("key", self.key)?;
        let value = self.value.map(|json| text("value", json)).transpose()?;
        let deletes = flag("delete", self.delete)?;
        let addend = self.add.map(integer).transpose()?;
        let if_absent = flag("if_absent", self.if_absent)?;
        let if_value = self.if_value.map(|json| text("if_value", json)).transpose()?;

        if usize::from(value.is_some()) + usize::from(deletes) + usize::from(addend.is_some()) != 1 {
            let message = format!("`writes[{index}]` needs exactly one of `value`, `delete` and `add`");
            return Err(InvalidField { field: "writes", message });
        }
        Ok(PutWrite {
            key,
            value: value.map(Bytes::from),
            is_addition: addend.is_some(),
            addend: addend.unwrap_or(0),
            if_absent,
            if_value: if_value.map(Bytes::from),
            ..PutWrite::default()
        })
    }
}

/// Returns the put in a JSON text, without a topic. Fails unless it is valid.
pub fn parse_put(json: &[u8]) -> Result<PutValuesRequest, InvalidField> {
    let put: Put = serde_json::from_slice(json).map_err(|error| InvalidField {
        field: "writes",
        message: format!("{error}. A put is an object with the list `writes`"),
    })?;

    // Serde also fills a struct from a list, so `["pen", "5"]` would store a value.
    let tree: Value = serde_json::from_slice(json).unwrap_or_default();
    if !tree["writes"].as_array().is_some_and(|writes| writes.iter().all(Value::is_object)) {
        return Err(InvalidField { field: "writes", message: "`writes` must be a list of objects".to_owned() });
    }

    let mut writes = Vec::new();
    for (index, write) in put.writes.into_iter().enumerate() {
        writes.push(write.convert(index)?);
    }
    let request = PutValuesRequest { writes, ..Default::default() };
    validate_put(&request)?;
    Ok(request)
}

/// A put that is written.
#[derive(Serialize, JsonSchema)]
pub struct WrittenPut {
    /// The offset of the first record. The others follow it, in the order of the writes.
    offset: i64,
    /// The new value of each key with `add`.
    sums: BTreeMap<String, String>,
}

impl WrittenPut {
    /// Takes a response without an error.
    pub fn new(response: &PutValuesResponse) -> WrittenPut {
        let sums = response.sums.iter().map(|it| (it.key.clone(), it.sum.to_string())).collect();
        WrittenPut { offset: response.offset, sums }
    }
}

/// A put whose condition has failed. It extends the body of all errors.
#[derive(Serialize)]
pub struct RefusedPut {
    error: &'static str,
    message: String,
    reason: String,
    key: String,
    value: Option<String>,
}

impl RefusedPut {
    /// Returns `None` unless the response has a refusal.
    pub fn of(response: &PutValuesResponse) -> Option<RefusedPut> {
        let refusal = response.refusal.as_ref()?;
        Some(RefusedPut {
            error: "PRECONDITION_FAILED",
            message: response.error_message.clone().unwrap_or_default(),
            reason: refusal.reason.clone(),
            key: refusal.key.clone(),
            value: refusal.value.as_deref().map(|value| String::from_utf8_lossy(value).into_owned()),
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
            (r#""key": "a", "add": 1, "if_absnet": true"#, "`if_absnet`"),
        ] {
            let invalid = parse_put(format!(r#"{{"writes": [{{{fields}}}]}}"#).as_bytes()).unwrap_err();
            assert!(invalid.message.contains(named), "{fields}: {invalid:?}");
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
