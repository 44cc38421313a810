//! Random requests, restarts and compactions, against a model of the versions.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::fixture::Registry;

#[derive(Default)]
struct Model {
    /// The id, the text and the soft deletion of each version.
    versions: BTreeMap<(&'static str, u64), (u64, String, bool)>,
    highest_id: u64,
}

impl Model {
    fn register(&mut self, r: &mut Registry, subject: &'static str, text: String) {
        let id = r.register(subject, &text).as_u64().unwrap_or_default();
        let same_context = |name: &str| name.starts_with(':') == subject.starts_with(':');
        match self.versions.iter().find(|((name, _), old)| same_context(name) && old.1 == text) {
            Some((_, old)) => assert_eq!(id, old.0, "an id was lost"),
            None => assert!(id > self.highest_id, "the id {id} was reused"),
        }
        self.highest_id = self.highest_id.max(id);
        let mut own = self.versions.range((subject, 0)..(subject, u64::MAX));
        let new = (id, text, false);
        if own.clone().all(|(_, old)| *old != new) {
            let number = own.next_back().map_or(1, |((_, last), _)| last + 1);
            self.versions.insert((subject, number), new);
        }
    }

    fn delete(&mut self, r: &mut Registry, subject: &str, number: Option<u64>, permanent: bool) {
        let version = number.map(|number| format!("/versions/{number}")).unwrap_or_default();
        r.call(&format!("DELETE /subjects/{subject}{version}?permanent={permanent}"));
        let is_target = |key: &(&str, u64)| key.0 == subject && number.is_none_or(|number| number == key.1);
        if !permanent {
            for (key, version) in &mut self.versions {
                version.2 |= is_target(key);
            }
        } else if self.versions.iter().all(|(key, version)| version.2 || !is_target(key)) {
            self.versions.retain(|key, _| !is_target(key));
        }
    }
}

#[test]
fn no_id_is_lost_or_reused_even_by_a_registry_that_has_only_the_compacted_topic() {
    for seed in 0..30_u64 {
        let mut r = Registry::default();
        let mut model = Model::default();
        let mut random = seed;
        let mut below = |limit: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (random >> 33) % limit
        };
        println!("seed {seed}");
        for _ in 0..150 {
            let subject = ["s", "t", ":.x:s"][below(3) as usize];
            match below(8) {
                0..3 => model.register(&mut r, subject, format!("f{}?", below(6))),
                3 => r.compact(below(4) as i64),
                kind => model.delete(&mut r, subject, (kind > 5).then(|| 1 + below(3)), kind % 2 == 0),
            }
            let row = |v: &Value| json!([[v["subject"], v["version"]], [v["id"], v["schema"], v["deleted"] == true]]);
            let listed: Value = r.call("GET /schemas?deleted=true").as_array().unwrap().iter().map(row).collect();
            assert_eq!(listed, json!(Vec::from_iter(&model.versions)));
            for (id, text, _) in model.versions.values() {
                assert_eq!(r.call(&format!("GET /schemas/ids/{id}/schema")), *text);
            }
        }
    }
}
