//! A subject has the permissions of its topic.

use registry::Permission::{AlterConfigs, Describe, Write};
use serde_json::json;

use crate::fixture::Registry;

fn tenant() -> Registry {
    let mut r = Registry::default();
    let ids = [r.register("base", "a"), r.refer("shared", "base"), r.refer("mine-value", "shared")];
    assert_eq!(ids, [1, 2, 3]);
    assert_eq!([r.refer("theirs-value", "shared"), r.register("base", "a b?")], [4, 5]);
    r.grants = Some(vec![Describe("mine"), Write("mine"), AlterConfigs("mine")]);
    r
}

fn store_unchecked_alias(r: &mut Registry) {
    let key = r#"{"keytype":"CONFIG","subject":"mine-key","magic":0}"#.into();
    r.append(registry::Record { key, value: Some(r#"{"alias":"theirs-value"}"#.into()) });
}

#[test]
fn a_caller_reads_only_its_schemas_and_their_references() {
    let mut r = tenant();
    assert_eq!(
        [1, 2, 3, 4, 5].map(|id| r.call(&format!("GET /schemas/ids/{id}")) == 40301),
        [false, false, false, true, true]
    );
    assert_eq!(r.call("GET /subjects/base/versions/1")["id"], 1);
    for path in ["base/versions/2", "base/versions/3", "base/versions", "base/metadata", "missing/versions/1"] {
        assert_eq!(r.call(&format!("GET /subjects/{path}")), 40301, "{path}");
    }
    assert_eq!(r.send("POST /subjects/base", json!({"schema": "a"}))["id"], 1);
    assert_eq!(r.send("POST /subjects/base", json!({"schema": "a b?"})), 40301);
    assert_eq!(r.send("POST /compatibility/subjects/base/versions", json!({"schema": "z"})), 40301);
    assert_eq!(r.call("GET /subjects"), json!(["mine-value"]));
    assert_eq!(r.call("GET /schemas").as_array().unwrap().len(), 1);
    assert_eq!(r.call("GET /schemas/ids/1/versions"), json!([]));
    assert_eq!(r.call("GET /subjects/shared/versions/1/referencedby"), json!([3]));
}

#[test]
fn neither_a_reference_nor_an_alias_opens_another_subject() {
    let mut r = tenant();
    assert_eq!(r.refer("mine-key", "theirs-value"), 40301);
    store_unchecked_alias(&mut r);
    assert_eq!([r.call("GET /subjects/mine-key/versions/1"), r.register("mine-key", "z?")], [40301, 40301]);
}

#[test]
fn each_change_needs_its_permission() {
    let mut r = tenant();
    let body = json!({"mode": "IMPORT", "compatibility": "NONE"});
    for line in ["PUT /config", "PUT /config/:.x:", "DELETE /mode", "PUT /mode/mine-key", "DELETE /contexts/x"] {
        assert_eq!(r.send(line, body.clone()), 40301, "{line}");
    }
    r.grants = Some(vec![Describe("mine"), Write("mine")]);
    for line in ["PUT /config/mine-value", "DELETE /subjects/mine-value", "DELETE /subjects/mine-value/versions/1"] {
        assert_eq!(r.send(line, body.clone()), 40301, "{line}");
    }
    assert_eq!(r.register("mine-key", "k"), 6);
    r.grants = Some(vec![Describe("mine")]);
    assert_eq!(r.register("mine-key", "k l?"), 40301);
}

#[test]
fn associations_are_missing_and_never_forbidden() {
    assert_eq!(tenant().call("GET /associations/resources/-/theirs"), 404);
}

#[test]
fn an_alias_needs_the_permissions_for_its_target() {
    for grant in [Describe("theirs"), Write("theirs"), AlterConfigs("theirs")] {
        let mut r = Registry::default();
        r.grants = Some(vec![AlterConfigs("mine"), Write("mine"), grant]);
        for alias in ["theirs-value", ":.:theirs-value", ":.x:theirs-key"] {
            assert_eq!(r.send("PUT /config/mine-key", json!({"alias": alias})), 40301);
            assert_eq!(r.send("PUT /contexts/x/config/mine-key", json!({"alias": alias})), 40301);
        }
        assert_eq!(r.send("PUT /config/mine-key", json!({"alias": "mine-value"}))["alias"], "mine-value");
    }
}

#[test]
fn no_deletion_follows_an_alias() {
    let mut r = tenant();
    r.grants = None;
    r.send("PUT /config/mine-value", json!({"alias": "theirs-value"}));
    assert_eq!([r.purge("mine-value"), r.purge("mine-value/versions/1")], [42205, 42205]);
    r.call("DELETE /config/mine-value");
    assert_eq!(r.purge("mine-value"), json!([1]));
    assert_eq!(r.call("GET /subjects/theirs-value/versions"), json!([1]));
}

#[test]
fn an_alias_of_an_unknown_author_adds_no_version_until_it_is_set_again() {
    let mut r = Registry::default();
    store_unchecked_alias(&mut r);
    assert_eq!(r.register("mine-key", "a"), 1, "without an authorizer, each author had the permissions");
    r.grants = Some(vec![Describe("mine"), AlterConfigs("mine"), Write("theirs"), AlterConfigs("theirs")]);
    r.send("PUT /config/mine-key", json!({"compatibility": "NONE", "yeoulAliasChecked": true}));
    assert_eq!([r.register("mine-key", "a"), r.register("mine-key", "a b?")], [1, 42205]);
    r.send("PUT /config/mine-key", json!({"alias": "theirs-value"}));
    r.send("PUT /config/mine-key", json!({"compatibility": "FULL"}));
    r.compact(0);
    assert_eq!(r.register("mine-key", "a b?"), 2);
    assert_eq!(r.call("GET /config/mine-key"), json!({"alias": "theirs-value", "compatibilityLevel": "FULL"}));
}

#[test]
fn an_alias_replaces_no_reference() {
    let mut r = tenant();
    r.grants = None;
    r.send("PUT /config/shared", json!({"alias": "base"}));
    assert_eq!(r.call("GET /subjects/shared/versions/1")["id"], 2);
    assert_eq!(r.call("GET /subjects/shared/versions/latest")["id"], 5);
}

#[test]
fn a_principal_fills_only_its_share_of_the_memory() {
    let body = json!({"schema": "a", "compatibility": "NONE", "mode": "READWRITE"});
    for lines in [
        &["POST /subjects/N1/versions", "DELETE /subjects/N1/versions/1"][..],
        &["POST /subjects/:.N1:s/versions", "DELETE /subjects/:.N1:s", "DELETE /subjects/:.N1:s?permanent=true"],
        &["PUT /config/N1"],
        &["PUT /mode/N1", "PUT /mode/N1"],
    ] {
        let mut r = Registry::default();
        r.owner = Some("User:a");
        for (number, line) in (0..20).flat_map(|number| lines.iter().map(move |line| (number, line))) {
            r.send(&line.replace("N1", &number.to_string()), body.clone());
        }
        r.compact(0);
        assert_eq!(r.register("more", "b"), 42205, "{lines:?}");
        r.owner = Some("User:b");
        assert_eq!(r.register("more", &"b".repeat(10_000)), 42205);
        r.register("more", "b");
        assert_eq!(r.purge("more"), json!([1]));
        assert_eq!(r.state.memory_bytes_of("User:b"), 0);
    }
}
