//! Rules for the return to Apache Kafka: state that only Yeoul knows, and settings that Apache Kafka reads differently.

use config::keys::broker::*;
use config::keys::group::YEOUL_GROUP_OWNER;
use config::keys::topic::{YEOUL_GROWTH_COMPACTED_MS, YEOUL_GROWTH_STEPS, YEOUL_PUT_ENABLE};
use config::{Overrides, Properties};
use metadata::{
    ERASURE_VERSION, METADATA_VERSION, PUT_VERSION, TAKEOVER_VERSION, TIER_VERSION, VIEW_VERSION, WITNESS_VERSION,
};

use super::facts::{Facts, Program};
use super::features::release;
use super::findings::{Area, Findings};
use super::listeners::ListenerSettings;
use super::startup::usable_config;
use text::shell_word;

const OWN_PREFIX: &str = "yeoul.";
const CONDITION_PREFIX: &str = "yeoul.group.allowed.";
const VALIDATOR: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const NO_WITNESS: &str = "Apache Kafka does not support a witness";
const THIRD_BROKER: &str = "first make the witness a third broker: see docs/how-to/operate/two-brokers.md";
/// The features that keep Apache Kafka out, each with its problem and remedy.
const OWN_FEATURES: [(&str, &str, &str); 3] = [
    (
        TIER_VERSION,
        "Apache Kafka cannot read Yeoul's tiered storage",
        "follow the steps in `yeoul storage download --help`, which keep the records and disable the feature yeoul.tier.version",
    ),
    (WITNESS_VERSION, NO_WITNESS, THIRD_BROKER),
    (
        TAKEOVER_VERSION,
        "Apache Kafka cannot join during a takeover",
        "first bring the other machine back: see docs/how-to/operate/two-brokers.md#continue-on-one-of-two-machines",
    ),
];
/// Further such features, which the operator disables with a command. Each has its problem, and the step before that.
const DISABLED_FEATURES: [(&str, &str, &str); 3] = [
    (
        ERASURE_VERSION,
        "Apache Kafka cannot read the erasures in the metadata",
        "wait until all erasures are complete, and save their receipts",
    ),
    (PUT_VERSION, "Apache Kafka cannot serve puts", "end the puts of all topics"),
    (VIEW_VERSION, "Apache Kafka cannot serve views", "delete each view with `yeoul views delete`"),
];

pub fn judge(facts: &Facts, findings: &mut Findings) {
    for (_, problem, remedy) in OWN_FEATURES.iter().filter(|(name, ..)| facts.features.contains_key(*name)) {
        findings.block(Area::Features, "the cluster", problem, remedy);
    }
    for (name, problem, first) in DISABLED_FEATURES.iter().filter(|(name, ..)| facts.features.contains_key(*name)) {
        let flags = &facts.connection_flags;
        let remedy = format!("{first}. While all nodes run, run `yeoul features {flags} disable --feature {name}`");
        findings.block(Area::Features, "the cluster", problem, &remedy);
    }
    if let Some(release) = facts.features.get(METADATA_VERSION).and_then(|level| release(*level)) {
        let problem = format!("`{METADATA_VERSION}` needs Apache Kafka {release} or newer");
        findings.note(Area::Features, "the cluster", &problem, "do not start an older release");
    }

    for resource in &facts.resources {
        if resource.overrides.contains_key(YEOUL_GROWTH_STEPS.name) {
            let problem =
                "the topic has grown with `--keep-key-order`, and Apache Kafka gives groups its new partitions at once";
            let remedy = "first wait until the delay has passed, and all groups read the new partitions";
            findings.warn(Area::Settings, &resource.subject(), problem, remedy);
        }

        if resource.overrides.contains_key(YEOUL_GROWTH_COMPACTED_MS.name) {
            let problem = "the compacted topic has grown, and Apache Kafka lets the tombstones of moved keys expire";
            let remedy = "raise `delete.retention.ms`, or copy the topic into a new one";
            findings.warn(Area::Settings, &resource.subject(), problem, remedy);
        }

        let has_puts =
            resource.overrides.get(YEOUL_PUT_ENABLE.name).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
        if has_puts {
            let problem = "the topic has puts, and Apache Kafka would let producers overwrite its values";
            let command = facts.alter_command(&resource.entity(), "--add-config yeoul.put.enable=false --execute");
            let remedy = format!("end the puts for good: run {command}. Then delete that setting");
            findings.block(Area::Settings, &resource.subject(), problem, &remedy);
        }

        let is_reserved = resource.overrides.contains_key(YEOUL_GROUP_OWNER.name);
        if is_reserved {
            let problem = "the group has a reservation, which Apache Kafka does not enforce";
            let flags = &facts.connection_flags;
            let group = shell_word(&resource.name);
            let remedy = format!(
                "protect the group with ACLs, and run `yeoul consumer-groups {flags} --release --group={group}`"
            );
            findings.block(Area::Access, &resource.subject(), problem, &remedy);
        }

        let is_released =
            |key: &str| is_reserved && (key == YEOUL_GROUP_OWNER.name || key.starts_with(CONDITION_PREFIX));
        let has_remedy = |key: &str| is_released(key) || (has_puts && key == YEOUL_PUT_ENABLE.name);
        let own = own_settings(facts, &resource.entity(), &resource.overrides);
        for (key, remedy) in own.into_iter().filter(|(key, _)| !has_remedy(key)) {
            let problem = format!("Apache Kafka silently drops `{key}` from its metadata, so the nodes would disagree");
            findings.block(Area::Settings, &resource.subject(), &problem, &remedy);
        }
    }

    for file in facts.files.iter() {
        judge_file(&file.path, &file.properties, findings);
    }
    for (id, node) in &facts.nodes {
        let subject = format!("node {id}");
        let layers = facts.layers_of(*id);
        for (subject, entity, overrides) in Facts::dynamic_settings(*id, &layers) {
            for (key, remedy) in own_settings(facts, &entity, overrides) {
                findings.warn(
                    Area::Settings,
                    &subject,
                    &format!("Apache Kafka ignores the dynamic setting `{key}`"),
                    &remedy,
                );
            }
        }

        if node.program() == Some(Program::Yeoul) {
            let problem = "Apache Kafka starts only on log directories that Yeoul has closed";
            let remedy = "stop Yeoul with SIGTERM. After a crash, run `yeoul storage recover -c server.properties`";
            findings.note(Area::LogFormats, &subject, problem, remedy);
            if facts.file_of(*id).is_none() {
                judge_file(&subject, &layers.file, findings);
            }
        }
    }
}

/// Returns each setting of Yeoul with the remedy that deletes it.
fn own_settings<'a>(facts: &Facts, entity: &str, overrides: &'a Overrides) -> Vec<(&'a String, String)> {
    let remedy = |key| format!("run {}", facts.alter_command(entity, &format!("--delete-config {}", shell_word(key))));
    // The brokers' state is no choice of a user. Where its loss matters, it has its own warning.
    let is_state = |key: &str| config::setting(config::Scope::Topic, key).is_some_and(config::Setting::is_state);
    overrides.keys().filter(|key| key.starts_with(OWN_PREFIX) && !is_state(key)).map(|key| (key, remedy(key))).collect()
}

fn judge_file(subject: &str, file: &Properties, findings: &mut Findings) {
    let own: Vec<&str> = file.iter().map(|(key, _)| key).filter(|key| key.starts_with(OWN_PREFIX)).collect();
    if !own.is_empty() {
        findings.note(Area::Settings, subject, &format!("Apache Kafka ignores {}", own.join(", ")), "none");
    }
    if file.text(PROCESS_ROLES).is_some_and(|roles| roles.contains("witness")) {
        findings.block(Area::Features, subject, NO_WITNESS, THIRD_BROKER);
    }
    if file.text(YEOUL_AUDIT_FILE).is_some_and(|path| !path.is_empty()) {
        let remedy = "set the logger `kafka.authorizer.logger` to DEBUG";
        findings.warn(
            Area::Settings,
            subject,
            "Apache Kafka does not write the audit trail of `yeoul.audit.file`",
            remedy,
        );
    }
    // The key can have the prefix of a listener.
    let claims = file.iter().filter(|(key, _)| key.ends_with(YEOUL_SASL_OAUTHBEARER_GROUPS_CLAIM.name));
    for (key, _) in claims.filter(|(_, claim)| !claim.trim().is_empty()) {
        let problem = "Apache Kafka ignores the groups in OAuth tokens, and so the denials for `Group:NAME`";
        let remedy = format!("replace the ACLs of groups with ACLs of users. Then remove `{key}` from all nodes");
        findings.block(Area::Access, subject, problem, &remedy);
    }

    let Some(config) = usable_config(file) else {
        let problem = "not checked: the listeners, because the settings are invalid or incomplete";
        return findings.warn(Area::Access, subject, problem, "correct them. `--to yeoul` names the errors");
    };
    for it in ListenerSettings::all(&config).filter(ListenerSettings::uses_tls) {
        judge_stores(subject, &it, findings);
    }
    for it in ListenerSettings::all(&config).filter(ListenerSettings::uses_sasl) {
        judge_logins(subject, &it, findings);
    }
}

/// Yeoul recognizes a store by its content. Apache Kafka needs its type.
fn judge_stores(subject: &str, settings: &ListenerSettings<'_>, findings: &mut Findings) {
    let stores = [
        (SSL_KEYSTORE_LOCATION, SSL_KEYSTORE_KEY, SSL_KEYSTORE_TYPE, SSL_KEYSTORE_PASSWORD),
        (SSL_TRUSTSTORE_LOCATION, SSL_TRUSTSTORE_CERTIFICATES, SSL_TRUSTSTORE_TYPE, SSL_TRUSTSTORE_PASSWORD),
    ];

    for (location, inline, type_name, password) in stores {
        let location = settings.text(location);
        let is_pem = !settings.text(inline).is_empty() || [".pem", ".crt"].iter().any(|end| location.ends_with(end));
        if is_pem && settings.text(type_name) != "PEM" {
            let problem = format!(
                "Apache Kafka would not start: listener {} has a PEM store, but `{type_name}` is not PEM",
                settings.listener.name
            );
            findings.block(Area::Listeners, subject, &problem, &format!("set `{}=PEM`", settings.key(type_name)));
        }
        if (is_pem || settings.text(type_name) == "PEM") && !settings.text(password).is_empty() {
            let name = &settings.listener.name;
            let problem = format!("Apache Kafka would not start: listener {name} has a PEM store and `{password}`");
            let remedy = "remove the password, or give it the prefixes of the listeners that need it";
            findings.block(Area::Listeners, subject, &problem, remedy);
        }
    }
}

fn judge_logins(subject: &str, settings: &ListenerSettings<'_>, findings: &mut Findings) {
    let name = &settings.listener.name;
    for mechanism in settings.text(SASL_ENABLED_MECHANISMS).split(',').map(|name| name.trim().to_lowercase()) {
        let handler = format!("{mechanism}.{SASL_SERVER_CALLBACK_HANDLER_CLASS}");
        let jaas = format!("{mechanism}.{SASL_JAAS_CONFIG}");
        if mechanism == "oauthbearer" && settings.own_text(&handler).is_none() {
            let problem = format!("Apache Kafka would accept unsigned OAuth tokens on listener {name}");
            findings.block(
                Area::Listeners,
                subject,
                &problem,
                &format!("set `{}={VALIDATOR}`", settings.key(&handler)),
            );
        }
        if mechanism.starts_with("scram") && settings.own_text(&jaas).is_none() {
            let problem =
                format!("Apache Kafka needs a login module for SCRAM on listener {name}, and the properties have none");
            let remedy = format!(
                "unless the JAAS file in KAFKA_OPTS has it, set `{}={SCRAM_MODULE} required;`",
                settings.key(&jaas)
            );
            findings.warn(Area::Listeners, subject, &problem, &remedy);
        }
    }
}
