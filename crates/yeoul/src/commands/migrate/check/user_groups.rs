//! Finds the listeners on which Yeoul would refuse OAuth tokens, because Apache Kafka has stored a denial for a group.

use server::listeners_lacking_groups;

use super::facts::Facts;
use super::findings::{Area, Findings};
use super::startup::usable_config;

const REMEDY: &str = "set `yeoul.sasl.oauthbearer.allow.unverified.groups=true`, which ignores these denials as Apache \
    Kafka does. When all nodes run Yeoul, replace it with `yeoul.sasl.oauthbearer.groups.claim`";

pub fn judge(facts: &Facts, findings: &mut Findings) {
    if !facts.has_group_denials {
        return;
    }

    for id in facts.nodes.keys() {
        let Some(config) = usable_config(&facts.layers_of(*id).file) else { continue };
        for listener in listeners_lacking_groups(&config) {
            let problem =
                format!("an ACL has a denial for `Group:NAME`, so the listener {listener} would refuse OAuth tokens");
            findings.warn(Area::Listeners, &format!("node {id}"), &problem, REMEDY);
        }
    }
}
