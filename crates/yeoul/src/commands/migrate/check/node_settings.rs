//! Rules for the static and dynamic settings of nodes that move to Yeoul.

use std::collections::BTreeSet;

use config::{
    BrokerConfig, ConfigError, Layers, Properties, ReplicaSelector, Scope, SecurityProtocol, is_sensitive, setting,
};

use server::{Secrets, is_sasl_setting, security_errors};

use super::described::{NodeSettings, base_setting};
use super::facts::{Acls, Facts, NodeFile, Program};
use super::findings::{Area, Findings};
use super::ignored::{Effect, effect};
use super::listeners::ListenerSettings;
use super::startup::{Startup, named_key, usable_config};
use text::shell_word;

/// Apache Kafka can change these settings at runtime. Yeoul reads them only from the file.
const LISTENERS: [&str; 3] = ["listeners", "advertised.listeners", "listener.security.protocol.map"];
const CHECK_FILE: &str = "on the node's machine, repeat the check with `--config server.properties`";

pub fn judge(facts: &Facts, findings: &mut Findings) {
    for file in &facts.files {
        if let Some(error) = &file.reference_error {
            let remedy =
                "run the check with the user and the environment of the node, or write the value into the file";
            findings.block(Area::Plugins, &file.path, &format!("Yeoul would not start: {error}"), remedy);
        }
        judge_file(&file.path, &file.properties, &file.startup, findings);
        judge_acls(facts.acls, &file.path, &file.startup, findings);
    }

    for (id, node) in &facts.nodes {
        let Some(settings) = &node.settings else { continue };
        if settings.program == Program::ApacheKafka && facts.file_of(*id).is_none() {
            let subject = format!("node {id}");
            let startup = Startup::of(&settings.layers.file, Secrets::Hidden);
            judge_file(&subject, &settings.layers.file, &startup, findings);
            judge_acls(facts.acls, &subject, &startup, findings);
            if facts.acls == Acls::Hidden && startup.config.as_ref().is_some_and(|it| it.check_accepts_acls().is_err())
            {
                let problem = "not checked: whether the metadata has old ACLs, because no broker has an authorizer";
                findings.note(Area::Access, &subject, problem, CHECK_FILE);
            }
            judge_hidden(&subject, settings, startup.config.as_ref(), findings);
        }
        judge_dynamic(facts, *id, &settings.hidden, findings);
    }
}

/// A node can get further settings from `--override`, or from a script that rewrites its file.
/// The next program would start without them.
pub fn compare_with_node(facts: &Facts, file: &NodeFile, findings: &mut Findings) {
    let Some(node) = file.node_id().and_then(|id| facts.nodes.get(&id)) else {
        let problem = "the cluster has no node with the `node.id` of the file";
        return findings.warn(
            Area::Settings,
            &file.path,
            problem,
            "unless the node is new, check the path and the cluster's address",
        );
    };
    let Some(running) = &node.settings else { return };
    if file.reference_error.is_some() {
        return;
    }

    let differs = |(key, value): &(&str, &str)| match file.properties.get(key) {
        // Apache Kafka fills these settings from each other.
        None if matches!(*key, "broker.id" | "node.id") => false,
        // docs/how-to/operate/migration.md keeps Yeoul's own settings out of the file.
        None => !key.starts_with("yeoul."),
        Some(own) => own != value.trim() && !running.hidden.contains(*key),
    };
    let keys: Vec<&str> = running.layers.file.iter().filter(differs).map(|(key, _)| key).collect();
    if !keys.is_empty() {
        let problem = format!("the file lacks or changes settings of the running node: {}", keys.join(", "));
        findings.warn(
            Area::Settings,
            &file.path,
            &problem,
            "if the node gets them from `--override`, add them to the file",
        );
    }
}

fn judge_file(subject: &str, file: &Properties, startup: &Startup, findings: &mut Findings) {
    let mut rejected = BTreeSet::new();
    for error in &startup.setting_errors {
        let key = named_key(file, &error.message);
        rejected.extend(key);
        let is_plugin = key.is_some_and(|key| key.contains(".class") || key.ends_with(".assignors"));
        let area = if is_plugin { Area::Plugins } else { Area::Settings };
        findings.block(area, subject, &would_not_start(error), &setting_remedy(key, error));
    }

    for error in &startup.security_errors {
        findings.block(Area::Listeners, subject, &would_not_start(error), &setting_remedy(None, error));
    }
    if let Some(config) = &startup.config {
        judge_config(subject, config, findings);
    }

    let others = file.iter().filter(|(key, _)| !base_setting(key).is_some_and(|row| rejected.contains(row.name)));
    judge_ignored(subject, others, &|key| format!("remove `{key}` from the properties file"), findings);
}

fn judge_acls(acls: Acls, subject: &str, startup: &Startup, findings: &mut Findings) {
    if acls == Acls::Present
        && let Some(Err(error)) = startup.config.as_ref().map(BrokerConfig::check_accepts_acls)
    {
        findings.block(Area::Listeners, subject, &would_not_start(&error), &setting_remedy(None, &error));
    }
}

/// Finds the differences in a configuration with which Yeoul starts.
fn judge_config(subject: &str, config: &BrokerConfig, findings: &mut Findings) {
    if matches!(config.replication.selector, ReplicaSelector::Unknown(_)) {
        let problem =
            "`replica.selector.class` is a Java class that Yeoul cannot run, so consumers will read from the leaders";
        findings.warn(
            Area::Plugins,
            subject,
            problem,
            "set it to org.apache.kafka.common.replica.RackAwareReplicaSelector",
        );
    }
}

fn would_not_start(error: &ConfigError) -> String {
    format!("Yeoul would not start: {}", error.message)
}

fn setting_remedy(key: Option<&str>, error: &ConfigError) -> String {
    match (key, &error.hint) {
        (Some(key @ "remote.log.storage.system.enable"), _) => {
            format!("disable tiered storage for all topics, then set `{key}=false`")
        }
        (Some(key @ "create.topic.policy.class.name"), _) => format!(
            "if the node can run without it, remove `{key}` from the properties file. To demand a number of replicas \
             after the move, set `yeoul.topic.replicas.min`"
        ),
        (Some(key), _) if setting(Scope::Broker, key).is_some_and(|row| !row.is_supported()) => {
            format!("if the node can run without it, remove `{key}` from the properties file")
        }
        (_, Some(hint)) => hint.clone(),
        (_, None) => "change the setting in the properties file".to_owned(),
    }
}

/// Reports each setting that changes the node's behavior, and lists the other ignored settings together.
fn judge_ignored<'a>(
    subject: &str,
    settings: impl Iterator<Item = (&'a str, &'a str)>,
    removal: &dyn Fn(&str) -> String,
    findings: &mut Findings,
) {
    let mut harmless = Vec::new();
    let mut unknown = Vec::new();
    for (key, value) in settings {
        match base_setting(key).map(|row| effect(row, value)) {
            Some(Effect::Difference(severity, area, text)) => {
                let shown = if is_sensitive(Scope::Broker, key) { "set" } else { value };
                let remedy = format!("if the node can run without it, {}", removal(key));
                findings.add(severity, area, subject, &format!("`{key}` is {shown}, but {text}"), &remedy);
            }
            Some(Effect::Harmless) => harmless.push(key),
            None if !is_read_without_table(key) => unknown.push(key),
            Some(Effect::None) | None => {}
        }
    }

    if !harmless.is_empty() {
        let problem = format!("Yeoul ignores {}", harmless.join(", "));
        findings.note(Area::Settings, subject, &problem, "none. docs/reference/settings.md describes each setting");
    }
    if !unknown.is_empty() {
        let problem = format!("Yeoul does not know {}", unknown.join(", "));
        findings.note(
            Area::Settings,
            subject,
            &problem,
            "none, unless a plugin or a vendor's extension needs these settings",
        );
    }
}

fn is_read_without_table(key: &str) -> bool {
    matches!(key, "super.users" | "allow.everyone.if.no.acl.found") || key.starts_with("config.providers.")
}

fn judge_hidden(subject: &str, settings: &NodeSettings, config: Option<&BrokerConfig>, findings: &mut Findings) {
    let can_block = |key: &&str| match base_setting(key) {
        Some(row) => !row.is_sensitive(),
        None => key.starts_with("config.providers.") && key.ends_with(".class"),
    };
    let keys: Vec<&str> =
        settings.hidden.iter().map(String::as_str).filter(|key| !key.starts_with("yeoul.")).filter(can_block).collect();
    if !keys.is_empty() {
        let problem = format!("not checked: Apache Kafka hides the values of {}", keys.join(", "));
        findings.warn(Area::Access, subject, &problem, CHECK_FILE);
    }

    if config.is_some_and(|config| protocols(config).any(|protocol| protocol != SecurityProtocol::Plaintext)) {
        let problem =
            "not checked: key stores, passwords, login modules and `super.users`, because only the node can read them";
        findings.warn(Area::Access, subject, problem, CHECK_FILE);
    }
}

fn protocols(config: &BrokerConfig) -> impl Iterator<Item = SecurityProtocol> {
    ListenerSettings::all(config).map(|it| it.listener.protocol).chain([config.network.controller_protocol])
}

fn judge_dynamic(facts: &Facts, id: i32, hidden: &BTreeSet<String>, findings: &mut Findings) {
    let layers = facts.layers_of(id);
    let Some(of_file) = usable_config(&layers.file) else { return };
    let config = of_file.with_dynamic(&layers.cluster, &layers.node);

    let levels =
        Facts::dynamic_settings(id, &layers).into_iter().zip([&config.values().node, &config.values().cluster]);
    for ((subject, entity, overrides), in_effect) in levels {
        let removal = |key: &str| {
            format!("run {}", facts.alter_command(&entity, &format!("--delete-config {}", shell_word(key))))
        };
        for (key, value) in overrides {
            let is_lost = !in_effect.contains_key(key) || is_read_from_file(&config, key);
            if is_lost && !has_same_static_value(&layers, hidden, key, value) {
                let problem =
                    format!("Yeoul ignores the dynamic value of `{key}`, and uses the value of the properties file");
                findings.block(
                    Area::Settings,
                    &subject,
                    &problem,
                    &format!("set it in the file, and {}", removal(key)),
                );
            }
        }
        judge_ignored(&subject, overrides.iter().map(|(key, value)| (&**key, &**value)), &removal, findings);
    }

    let errors_of =
        |config: &BrokerConfig| [security_errors(config, Secrets::Hidden), config.client_auth_errors()].concat();
    let static_errors = errors_of(&of_file);
    for error in errors_of(&config).iter().filter(|error| !static_errors.contains(error)) {
        let problem = format!("Yeoul rejects the dynamic settings: {}", error.message);
        findings.block(
            Area::Listeners,
            &format!("node {id}"),
            &problem,
            error.hint.as_deref().unwrap_or("change them"),
        );
    }
}

fn is_read_from_file(config: &BrokerConfig, key: &str) -> bool {
    let is_sasl = |protocol| matches!(protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl);
    LISTENERS.contains(&key) || (is_sasl_setting(key) && protocols(config).any(is_sasl))
}

fn has_same_static_value(layers: &Layers, hidden: &BTreeSet<String>, key: &str, value: &str) -> bool {
    !hidden.contains(key) && layers.file.get(key) == Some(value.trim())
}
