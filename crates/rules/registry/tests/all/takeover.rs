//! The records of other registries.

use std::sync::atomic::Ordering;

use registry::Record;
use serde_json::{Value, json};

use crate::fixture::Registry;

fn record(key: &str, value: Value) -> Record {
    Record { key: key.to_owned().into(), value: Some(value.to_string().into()) }
}

/// The key has the order of old Karapace versions.
fn schema(subject: &str, id: i32, text: &str, more_key: &str) -> Record {
    let key = format!(r#"{{"subject":"{subject}","version":1,"magic":1,"keytype":"SCHEMA"{more_key}}}"#);
    record(&key, json!({"subject": subject, "version": 1, "id": id, "schema": text, "references": null, "new": [1]}))
}

fn last_value(r: &Registry) -> Value {
    let value = r.log.values().last().and_then(|record| serde_json::from_slice(record.value.as_ref()?).ok());
    value.unwrap_or_default()
}

#[test]
fn keys_have_confluents_bytes() {
    let mut r = Registry::default();
    r.register("s", "a");
    assert_eq!(last_value(&r), json!({"subject": "s", "version": 1, "id": 1, "schema": "a", "deleted": false}));
    r.send("PUT /config/s", json!({"compatibility": "NONE"}));
    assert_eq!(last_value(&r), json!({"subject": "s", "compatibilityLevel": "NONE"}));
    r.call("DELETE /subjects/s");
    let keys = [
        r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#,
        r#"{"keytype":"CONFIG","subject":"s","magic":0}"#,
        r#"{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}"#,
    ];
    assert_eq!(Vec::from_iter(r.log.into_values().map(|record| record.key)), keys);
}

#[test]
fn a_deletion_keeps_unknown_fields_and_covers_each_spelling_of_the_key() {
    let mut r = Registry::default();
    assert!(r.append(schema("s", 1, "a", "")) && r.append(schema("s", 1, "a", r#","seq":1,"node":0"#)));
    assert!(!r.append(schema("s", 2, "lost race", r#","seq":1,"node":1"#)));
    assert_eq!(r.call("GET /subjects/s/versions/1")["id"], 1);
    r.call("DELETE /subjects/s/versions/1");
    assert_eq!(last_value(&r)["new"], json!([1]));
    r.purge("s");
    r.compact(0);
    assert_eq!(r.call("GET /subjects?deleted=true"), json!([]));
}

#[test]
fn a_rejected_schema_stays_usable_and_an_unreadable_record_keeps_its_id() {
    let mut r = Registry::default();
    r.append(schema("s", 5, "a!", ""));
    assert!(r.append(record(r#"{"keytype":"ASSOC"}"#, json!(1))) && !r.append(record("x", json!({}))));
    assert!(
        !r.append(record(r#"{"keytype":"SCHEMA","subject":"x","version":1}"#, json!({"id": 8, "schemaType": "X"})))
    );
    assert_eq!([r.register("s", "a!"), r.register("s", "a")], [5, 409]);
    r.append(record(r#"{"keytype":"CONFIG","subject":null,"magic":0}"#, json!({"compatibilityLevel": "NONE"})));
    assert_eq!(r.register("s", "a"), 9);
    r.call("DELETE /config");
    r.call("DELETE /subjects/s/versions/1");
    r.append(record(r#"{"keytype":"CLEAR_SUBJECT","subject":"s","magic":0}"#, json!({"subject": "s"})));
    r.compact(0);
    assert_eq!(r.call("GET /config"), json!({"compatibilityLevel": "BACKWARD"}));
    assert_eq!(r.call("GET /subjects/s/versions?deleted=true"), json!([2]));
}

#[test]
fn a_flawed_schema_keeps_its_id_in_another_spelling_but_cannot_be_new() {
    let mut r = Registry::default();
    r.append(schema("s", 5, " a~b", ""));
    assert_eq!([r.register("s", "a~b "), r.register("t", "a~b")], [5, 42201]);
}

#[test]
fn an_id_that_has_two_schemas_is_shared_only_for_the_first() {
    let mut r = Registry::default();
    assert!(r.append(schema("t", 1, "a", "")) && r.append(schema("s", 1, "b", "")));
    assert_eq!([r.register("u", "a"), r.register("v", "b"), r.register("w", "b")], [1, 2, 2]);
}

#[test]
fn another_spelling_keeps_its_id_among_50_000_schemas_without_parsing_them() {
    let mut r = Registry::default();
    for id in 1..=50_000 {
        assert!(r.append(schema(&format!("s{id}"), id, &format!(" a   f{id}"), "")));
    }
    assert_eq!(r.send("POST /subjects/s7", json!({"schema": "a f7"}))["id"], 7);
    assert_eq!([r.register("s7", "a f7"), r.register("new", "a g"), r.register("other", "a f9")], [7, 50_001, 9]);
    assert_eq!(last_value(&r)["schema"], " a   f9");
    assert_eq!(r.parser.parses.load(Ordering::Relaxed), 6);
}
