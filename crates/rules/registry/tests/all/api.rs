//! The routes and their error codes.

use registry::wire::{self, SchemaId};
use serde_json::json;

use crate::fixture::Registry;

#[test]
fn equal_schemas_share_an_id_and_a_known_schema_skips_all_checks() {
    let mut r = Registry::default();
    assert_eq!([r.register("s", "a b"), r.register("t", " a  b"), r.register("s", "a")], [1, 1, 2]);
    r.send("PUT /mode", json!({"mode": "READONLY"}));
    assert_eq!([r.register("s", "a   b"), r.register("s", "a c?")], [1, 42205]);
    assert_eq!(r.call("GET /schemas/ids/1/subjects"), json!(["s", "t"]));
    assert_eq!(r.send("POST /subjects/s", json!({"schema": "b a"})), 40403);
    assert_eq!(r.send("POST /subjects/s?normalize=True", json!({"schema": "b a"}))["version"], 1);
}

#[test]
fn each_level_checks_its_directions_and_versions() {
    let levels = [
        ("NONE", "yyyyy"),
        ("BACKWARD", "ynyyy"),
        ("BACKWARD_TRANSITIVE", "ynnyy"),
        ("FORWARD", "yyyny"),
        ("FORWARD_TRANSITIVE", "yyynn"),
        ("FULL", "ynyny"),
        ("FULL_TRANSITIVE", "ynnnn"),
    ];
    for (level, verdicts) in levels {
        for (text, verdict) in ["k a", "k a c", "k a b", "a", "k"].into_iter().zip(verdicts.chars()) {
            let mut r = Registry::default();
            let text = format!("{text} z?");
            assert_eq!([r.register("s", "k a"), r.register("s", "k a? b?")], [1, 2]);
            r.send("PUT /config/s", json!({"compatibility": level}));
            let test = r.send("POST /compatibility/subjects/s/versions", json!({"schema": text}));
            assert_eq!(test, json!({"is_compatible": verdict == 'y'}), "{level} {text}");
            assert_eq!(r.register("s", &text), if verdict == 'y' { 3 } else { 409 });
        }
    }
}

#[test]
fn a_rejection_names_the_version_the_level_and_all_reasons() {
    let mut r = Registry::default();
    r.send("PUT /config", json!({"compatibility": "full"}));
    r.register("s", "a");
    assert_eq!(
        r.respond("POST /subjects/s/versions", r#"{"schema":"b"}"#.into())["message"],
        "The schema is incompatible with version 1 of subject 's', whose level is FULL: Reader b. Writer a."
    );
}

#[test]
fn wrong_requests_get_confluents_codes_and_write_nothing() {
    let mut r = Registry::default();
    r.register("s", "a");
    for (line, code) in [
        ("GET /subjects/t/versions", 40401),
        ("GET /subjects/s/versions/2", 40402),
        ("GET /subjects/s/versions/0", 42202),
        ("GET /schemas/ids/2", 40403),
        ("GET /schemas/guids/x", 40403),
        ("GET /config/s", 40408),
        ("GET /mode/s", 40409),
        ("DELETE /config/s", 40401),
        ("DELETE /subjects/s?permanent=true", 40405),
        ("PUT /config", 42203),
        ("DELETE /subjects/s/versions/1?permanent=true", 40407),
        ("PUT /mode", 42204),
        ("PUT /subjects", 405),
        ("POST /subjects/%00/versions", 42208),
        ("POST /subjects/:.::.:s/versions", 42208),
        ("POST /subjects/_yeoul.highest.id/versions", 42208),
    ] {
        assert_eq!(r.send(line, json!({"schema": "a"})), code, "{line}");
    }
    for (body, code) in [
        (json!([]), 400),
        (json!({}), 42201),
        (json!({"schema": "!"}), 42201),
        (json!({"schema": "busy"}), 50001),
        (json!({"schema": "a", "schemaType": "XML"}), 42201),
        (json!({"schema": "a", "schemaType": "JSON"}), 409),
        (json!({"schema": "a", "id": 7}), 42205),
        (json!({"schema": "a", "version": 7}), 42201),
        (json!({"schema": "a", "metadata": 1}), 42201),
        (json!({"schema": "a", "ruleSet": {"domainRules": [1]}}), 42210),
        (json!({"schema": "a".repeat((1 << 20) + 1)}), 42209),
        (json!({"schema": "a", "x": vec![0; 30_000]}), 42209),
    ] {
        assert_eq!(r.post("s", body), code);
    }
    assert_eq!(r.log.len(), 1);
}

#[test]
fn a_soft_deletion_keeps_the_id_and_a_permanent_one_saves_the_highest_id() {
    let mut r = Registry::default();
    assert_eq!([r.register("s", "a"), r.register("s", "a b?")], [1, 2]);
    assert_eq!(std::mem::take(&mut r.saved_id), 2, "a registration saves its id");
    r.send("PUT /config/s", json!({"compatibility": "NONE"}));
    assert_eq!([r.call("DELETE /subjects/s/versions/latest"), r.call("DELETE /subjects/s/versions/2")], [2, 40406]);
    assert_eq!([r.call("DELETE /subjects/s"), r.call("DELETE /subjects/s")], [json!([1]), json!(40404)]);
    assert_eq!([r.call("GET /subjects"), r.call("GET /subjects?deletedOnly=true")], [json!([]), json!(["s"])]);
    assert_eq!(r.call("GET /schemas/ids/2/schema"), "a b?");
    assert_eq!((r.purge("s"), r.saved_id), (json!([1, 2]), 2));
    assert_eq!(
        [r.call("GET /schemas/ids/2"), r.call("GET /schemas/ids/3"), r.call("GET /config/s")],
        [40403, 40403, 40408]
    );
    assert_eq!(r.call("GET /subjects?deleted=true"), json!([]));
}

#[test]
fn a_reference_stays_as_long_as_a_schema_needs_it() {
    let mut r = Registry::default();
    assert_eq!([r.refer("b", "a"), r.register("a", "a"), r.refer("b", "a"), r.refer("c", "b")], [42201, 1, 2, 3]);
    assert_eq!(r.call("GET /subjects/a/versions/1/referencedby"), json!([2]));
    assert_eq!([r.call("DELETE /subjects/a"), r.call("DELETE /subjects/b/versions/1")], [42206, 42206]);
    r.call("DELETE /subjects/c");
    assert_eq!(r.purge("b"), 42206);
    let references = r.state.source(SchemaId::Number(3)).unwrap().references;
    assert_eq!(references, [("a".into(), "a".into()), ("b".into(), "b".into())]);
    assert_eq!([r.purge("c"), r.purge("b")], [json!([1]), json!([1])]);
}

#[test]
fn a_chain_of_references_ends_after_100_levels() {
    let mut r = Registry::default();
    r.register("s0", "a");
    for level in 1..=101 {
        assert_eq!(
            r.refer(&format!("s{level}"), &format!("s{}", level - 1)),
            if level > 100 { 42201 } else { level + 1 }
        );
    }
}

#[test]
fn an_import_keeps_ids_and_versions_and_overwrites_neither() {
    let mut r = Registry::default();
    r.register("old", "a");
    assert_eq!(r.send("PUT /mode", json!({"mode": "IMPORT"})), 42205);
    r.send("PUT /mode/s", json!({"mode": "IMPORT"}));
    let imports = [("b", 70, 5), ("b", 70, 5), ("c", 60, 2), ("d", 1, 6), ("d", 71, 5), ("a", 1, 6), ("a", 9, 7)];
    let ids = imports.map(|(text, id, version)| r.post("s", json!({"schema": text, "id": id, "version": version})));
    assert_eq!(ids, [70, 70, 60, 42205, 42205, 1, 9]);
    assert_eq!(r.call("GET /subjects/s/versions?offset=1&limit=2"), json!([5, 6]));
    assert_eq!([r.register("s", "e"), r.register("t", "e")], [42205, 71]);
    r.post("s", json!({"schema": "f", "id": i32::MAX}));
    assert_eq!(r.register("u", "g"), 42205);
}

#[test]
fn contexts_separate_subjects_and_settings() {
    let mut r = Registry::default();
    assert_eq!([r.register(":.:s", "a"), r.register(":.x:s", "b")], [1, 2]);
    assert_eq!(r.call("GET /contexts"), json!([".", ".x"]));
    assert_eq!(r.call("GET /subjects"), json!([":.x:s", "s"]));
    assert_eq!(r.call("GET /subjects?subjectPrefix=s"), json!(["s"]));
    assert_eq!(r.call("GET /contexts/.x/subjects/s/versions/1")["id"], 2);
    r.send("PUT /contexts/x/mode?force=true", json!({"mode": "IMPORT"}));
    assert_eq!(r.post(":.x:t", json!({"schema": "c", "id": 1})), 1);
    let texts = ["", "s", "t", ":.x:"].map(|hint| r.call(&format!("GET /schemas/ids/1/schema?subject={hint}")));
    assert_eq!(texts, ["a", "a", "c", "c"]);
    assert_eq!([r.register("u", "d"), r.call("DELETE /contexts/.x")], [3, 42211]);
}

#[test]
fn a_guid_is_the_md5_of_the_text_unless_that_names_another_schema() {
    let mut r = Registry::default();
    r.register("s", "a");
    let other = r.send("POST /subjects/t/versions", json!({"schema": "a", "schemaType": "PROTOBUF"}))["guid"].clone();
    r.compact(0);
    let guids = ["0cc175b9-c0f1-b6a8-31c3-99e269772661", other.as_str().unwrap()];
    assert_eq!(
        guids.map(|guid| r.call(&format!("GET /schemas/guids/{guid}?format=serialized"))["schema"].take()),
        ["a", "A"]
    );
}

#[test]
fn a_new_version_inherits_metadata_and_rules() {
    let mut r = Registry::default();
    r.send("PUT /config/s", json!({"compatibilityGroup": "major", "defaultMetadata": {"properties": {"team": "x"}}}));
    let major = |number| json!({"properties": {"major": number}, "tags": null});
    r.post("s", json!({"schema": "a", "metadata": major("1"), "ruleSet": {"domainRules": [{"name": "r"}]}}));
    assert_eq!(
        [r.register("s", "a"), r.register("s", "a b?"), r.register("s", "c"), r.register("t", "a")],
        [1, 2, 409, 3]
    );
    assert_eq!(r.post("s", json!({"schema": "c", "metadata": major("2")})), 4);
    let found = r.call("GET /subjects/s/metadata?key=major&value=1");
    assert_eq!(found["metadata"], json!({"properties": {"major": "1", "team": "x"}}));
    assert_eq!((&found["id"], &found["ruleSet"]["domainRules"][0]["name"]), (&json!(2), &json!("r")));
}

#[test]
fn a_header_wins_over_a_prefix() {
    let data = [0, 0, 0, 1, 2, 9];
    let guid = SchemaId::Guid([7; 16]);
    assert_eq!(wire::read(None, &data), Some((SchemaId::Number(258), vec![9].into())));
    assert_eq!(
        wire::read(Some(&[guid.prefix(), vec![5]].concat()), &data),
        Some((guid, vec![5, 0, 0, 0, 1, 2, 9].into()))
    );
    assert_eq!(wire::read(None, &data[..4]), None);
}

#[test]
fn a_full_registry_keeps_its_ids_and_has_room_after_a_deletion() {
    let mut r = Registry::default();
    r.state.memory_bytes_max = Some(100);
    assert_eq!([r.register("s", "a"), r.register("t", "b"), r.register("s", "a")], [1, 42205, 1]);
    r.purge("s");
    assert_eq!(r.register("t", "b"), 3);
}

#[test]
fn the_switch_and_the_earlier_versions_decide_about_flaws() {
    let mut r = Registry::default();
    assert_eq!([r.register("s", "이름"), r.register("s", "a~?")], [1, 42201]);
    assert_eq!(r.send("PUT /config", json!({"validateNewSchemas": "no"})), 42203);
    r.send("PUT /config", json!({"validateNewSchemas": false}));
    assert_eq!([r.register("s", "a~?"), r.register("s", "!")], [2, 42201]);
    r.send("PUT /config/s", json!({"validateNewSchemas": true}));
    assert_eq!([r.register("s", "a~? b?"), r.register("s", "a~? c~?"), r.register("s", "나이?")], [3, 42201, 42201]);
    assert_eq!(r.send("POST /compatibility/subjects/s/versions", json!({"schema": "a~?"}))["is_compatible"], true);
}
