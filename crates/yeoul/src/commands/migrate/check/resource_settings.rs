//! Rules for the settings of topics, groups and client metrics subscriptions in a cluster that moves to Yeoul.

use config::keys::broker::{SOCKET_REQUEST_MAX_BYTES, YEOUL_JOURNAL_BYTES_MAX};
use config::{Fault, Scope, parse_value, setting, validate_client_metrics};

use super::facts::{Facts, Resource};
use super::findings::{Area, Findings};
use super::ignored::{Effect, effect};
use text::shell_word;

/// The part of the journal that the records of a request cannot use.
const JOURNAL_MARGIN_BYTES: i64 = 2 << 20;

pub fn judge(facts: &Facts, findings: &mut Findings) {
    let batch_bytes_max = batch_bytes_max(facts);
    for resource in &facts.resources {
        for (key, value) in resource.overrides.iter() {
            judge_setting(facts, resource, key, value, findings);
        }
        if resource.scope == Scope::ClientMetrics {
            judge_subscription(facts, resource, findings);
        }
        if let Some(bytes) = resource.max_message_bytes
            && let Some(limit) = batch_bytes_max
            && bytes > limit
        {
            let problem =
                format!("`max.message.bytes` is {bytes}, but Yeoul's journal limits a batch to {limit} bytes");
            let remedy = format!(
                "set `yeoul.journal.bytes.max={}` in the properties files",
                bytes.saturating_add(JOURNAL_MARGIN_BYTES)
            );
            findings.block(Area::Settings, &resource.subject(), &problem, &remedy);
        }
    }
}

/// Returns the lowest limit of a journal. None if the size of a request is the stricter limit on all brokers.
fn batch_bytes_max(facts: &Facts) -> Option<i64> {
    let limit = |id: &i32| {
        let layers = facts.layers_of(*id);
        Some(layers.get(YEOUL_JOURNAL_BYTES_MAX) - JOURNAL_MARGIN_BYTES)
            .filter(|limit| *limit < layers.long(SOCKET_REQUEST_MAX_BYTES))
    };
    facts.nodes.iter().filter(|(_, node)| node.is_broker).filter_map(|(id, _)| limit(id)).min()
}

fn judge_setting(facts: &Facts, resource: &Resource, key: &str, value: &str, findings: &mut Findings) {
    let subject = resource.subject();
    let alter = |change: &str| format!("run {}", facts.alter_command(&resource.entity(), change));
    let removal = || alter(&format!("--delete-config {}", shell_word(key)));

    let Some(row) = setting(resource.scope, key) else {
        return findings.note(Area::Settings, &subject, &format!("Yeoul does not know the setting {key}"), &removal());
    };
    // Apache Kafka hides the values of Yeoul's own settings.
    if let Err(error) = parse_value(row, value)
        && !key.starts_with("yeoul.")
    {
        return findings.block(Area::Settings, &subject, &format!("Yeoul would use the default: {error}"), &removal());
    }

    match effect(row, value) {
        // With Yeoul's feature, the tier is Yeoul's own.
        _ if key == "remote.storage.enable"
            && value.trim().eq_ignore_ascii_case("true")
            && !facts.features.contains_key(metadata::TIER_VERSION) =>
        {
            let problem =
                "the topic uses tiered storage, but Yeoul cannot read the records that Kafka's plugin has stored";
            let disable = alter("--add-config remote.storage.enable=false,remote.log.delete.on.disable=true");
            let remedy = format!(
                "copy the records that you need to another topic. Then {disable}, which DELETES the remote records"
            );
            findings.block(Area::Settings, &subject, problem, &remedy);
        }
        Effect::None => {}
        Effect::Harmless => findings.note(Area::Settings, &subject, &format!("Yeoul ignores {key}"), "none"),
        Effect::Difference(severity, area, text) => {
            findings.add(severity, area, &subject, &format!("`{key}` is set, but {text}"), &removal());
        }
    }
}

fn judge_subscription(facts: &Facts, resource: &Resource, findings: &mut Findings) {
    if let Err(Fault::Config(error) | Fault::Request(error)) = validate_client_metrics(&resource.overrides) {
        let remedy = format!("correct it with {}", facts.alter_command(&resource.entity(), "--add-config KEY=VALUE"));
        findings.warn(
            Area::Settings,
            &resource.subject(),
            &format!("Yeoul cannot use the subscription: {error}"),
            &remedy,
        );
    }
}
