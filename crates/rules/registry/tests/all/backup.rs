//! The copy of the topic for a backup, and its restore.

use registry::State;
use registry::backup::{Compacted, highest_lost_id};
use registry::wire::SchemaId;
use serde_json::json;

fn key(subject: &str, more: &str) -> String {
    format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1{more}}}"#)
}

fn schema(subject: &str, id: i32, text: &str) -> (String, Option<String>) {
    (
        key(subject, ""),
        Some(json!({"subject": subject, "version": 1, "id": id, "schema": text, "ruleSet": {}}).to_string()),
    )
}

fn topic(records: &[(String, Option<String>)]) -> Compacted {
    let mut topic = Compacted::default();
    for (offset, (key, value)) in (0..).zip(records.to_vec()) {
        topic.apply(offset, key.into(), value.map(Into::into));
    }
    topic
}

fn texts(topic: &Compacted) -> Vec<(String, Option<String>)> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    topic.records().map(|(key, value)| (text(&key), Some(text(&value)))).collect()
}

#[test]
fn a_backup_keeps_bytes_and_order_and_remembers_deleted_ids() {
    let unknown = (r#"{"magic": 0, "keytype": "FUTURE"}"#.to_owned(), Some("?".to_owned()));
    let kept = [schema("z", 1, "z"), unknown, schema("a", 2, "a")];
    let tombstone = (r#"{"subject":"gone","version":1,"magic":1,"keytype":"SCHEMA"}"#.to_owned(), None);
    let backup = topic(&[&kept[..], &[schema("gone", 3, "g"), tombstone]].concat());
    assert_eq!((texts(&backup), backup.highest_id, backup.schema_count()), (kept.to_vec(), 3, 2));
}

#[test]
fn redpandas_records_keep_their_meaning_at_other_offsets() {
    let at = |sequence: i32, text| (key("a", &format!(r#","seq":{sequence},"node":0"#)), schema("a", 1, text).1);
    assert_eq!(texts(&topic(&[at(7, "early"), at(1, "winner"), at(1, "late")])), [schema("a", 1, "winner")]);
}

#[test]
fn a_restore_adds_only_missing_records_and_refuses_another_meaning_of_an_id_or_a_version() {
    let backup = topic(&[schema("a", 1, "a"), schema("b", 2, "b")]);
    let missing = |own| backup.missing_in(&topic(&[own])).map(|records| records.len());
    assert_eq!(missing(schema("a", 1, "a")), Ok(1));
    for harmless in [schema("c", 1, "a"), schema("c", 3, "c"), schema(":.other:c", 1, "c")] {
        assert_eq!(missing(harmless), Ok(2));
    }
    assert!(missing(schema("c", 2, "c")).unwrap_err().contains("id 2 is version 1 of subject \"b\""));
    assert!(missing(schema("b", 3, "b")).unwrap_err().contains("another id"));
}

#[test]
fn a_reservation_raises_the_next_id_and_leaves_no_schema() {
    let mut state = State::default();
    let mut copy = Compacted::default();
    for (offset, record) in (0..).zip(topic(&[]).reservations(highest_lost_id(5))) {
        state.apply(offset, &record.key, record.value.as_deref()).unwrap();
        copy.apply(offset, record.key, record.value);
    }
    assert_eq!((copy.highest_id, copy.records().count()), (100_005, 0));
    assert_eq!((state.highest_id(), state.subjects_of(SchemaId::Number(100_005)).count()), (100_005, 0));
    assert_eq!(highest_lost_id(i32::MAX - 10), i32::MAX - 5);
}

#[test]
fn the_schemas_of_a_moment_keep_their_ids_beside_later_ones() {
    let moment = topic(&[schema("deleted", 1, "a"), schema("replaced", 2, "b"), schema("same", 3, "c")]);
    let later = topic(&[schema("same", 3, "c"), schema("replaced", 4, "d"), schema("new", 5, "e")]);

    let union = moment.with_later(&later);

    let subjects =
        [("deleted", 1, "a"), ("replaced", 2, "b"), ("same", 3, "c"), ("replaced.later", 4, "d"), ("new", 5, "e")];
    assert_eq!(texts(&union), subjects.map(|(subject, id, text)| schema(subject, id, text)));
}

#[test]
fn a_renamed_topic_gets_only_its_own_subjects() {
    let all =
        ["a-key", "a-shop.Refund", ":.other:a-value", "a-b-value", "ab-value"].map(|subject| schema(subject, 1, "s"));

    let renamed = topic(&all).of_renamed_topic("a", "z");

    assert_eq!(texts(&renamed), ["z-key", "z-shop.Refund", ":.other:z-value"].map(|subject| schema(subject, 1, "s")));
}
