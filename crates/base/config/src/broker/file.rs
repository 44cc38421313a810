//! Checks each key of a properties file.

use std::collections::BTreeSet;

use crate::error::{ConfigError, Notice};
use crate::keys::broker::*;
use crate::layers::Layers;
use crate::properties::Properties;
use crate::setting::{Preset, Scope, Setting, Support, nearest, setting, settings};
use crate::value::parse;

/// The properties with `node.id` and its old name `broker.id` filled from each other.
pub(super) fn with_synonyms(properties: &Properties) -> Properties {
    let mut filled = properties.clone();
    for (one, other) in [(NODE_ID.name, BROKER_ID.name), (BROKER_ID.name, NODE_ID.name)] {
        if let (None, Some(value)) = (properties.get(one), properties.get(other)) {
            filled.set(one, value);
        }
    }
    filled
}

/// Returns errors for invalid values and missing settings, and notices for unknown and unsupported settings. `filled`
/// also contains the synonyms of the settings in the file.
pub(super) fn check(file: &Properties, filled: &Properties) -> (Vec<ConfigError>, Vec<Notice>) {
    let mut errors: Vec<ConfigError> = missing(filled).collect();
    let mut notices = Vec::new();
    let mut idle: Vec<&Setting> = Vec::new();
    for (key, value) in file.iter() {
        match setting(Scope::Broker, key) {
            Some(row) => match parse(row, value) {
                Ok(_) if is_idle(row, value) => idle.push(row),
                Ok(_) => {}
                Err(message) => errors.push(with_hint(ConfigError::new(message), row)),
            },
            None if super::authorization::KEYS.contains(&key) => {}
            None if key.strip_prefix(crate::CONSOLE_REGISTRY_PREFIX).is_some_and(crate::is_http_setting) => {}
            None if key.starts_with("yeoul.") => errors.push(unknown_own(key)),
            None if key.starts_with("config.providers.") || key.starts_with(super::tier::STORE_PREFIX) => {}
            None if let Some(row) = of_login(key) => errors.extend(parse(row, value).err().map(ConfigError::new)),
            None if let Some(row) = of_listener(key) => errors.extend(parse(row, value).err().map(ConfigError::new)),
            None => notices.push(unknown(file, key)),
        }
    }

    for support in [Support::Needless, Support::Missing] {
        let names: Vec<&str> = idle.iter().filter(|row| row.support == support).map(|row| row.name).collect();
        notices.extend(without_effect(&names, support));
    }
    (errors, notices)
}

fn missing(file: &Properties) -> impl Iterator<Item = ConfigError> {
    let required = settings(Scope::Broker).iter().filter(|row| row.default == Preset::Required);
    required.filter(|row| file.get(row.name).is_none()).map(|row| {
        let message = format!("Missing required configuration \"{}\" which has no default value.", row.name);
        ConfigError::new(message).with_hint(example_hint(row.name))
    })
}

fn example_hint(name: &str) -> &'static str {
    match name {
        "process.roles" => "for a single node, set `process.roles=broker,controller`",
        "node.id" => "for a single node, set `node.id=1`",
        _ => "for a single node, set `controller.listener.names=CONTROLLER` and add that listener to `listeners`",
    }
}

fn with_hint(error: ConfigError, row: &Setting) -> ConfigError {
    match row.default {
        // The default of `broker.id` only says that `node.id` is used.
        Preset::Value(default) if !default.is_empty() && row.name != "broker.id" => {
            error.with_hint(format!("the default is `{default}`"))
        }
        _ => error,
    }
}

/// Whether an unsupported setting has a value that differs from the broker's behavior.
fn is_idle(row: &Setting, value: &str) -> bool {
    let value = value.trim();
    !row.is_supported() && row.default.value() != Some(value) && !(value == "1" && counts_replicas(row.name))
}

/// A single node has one replica of everything, so it satisfies a value of 1.
fn counts_replicas(name: &str) -> bool {
    name.ends_with(".replication.factor") || name.ends_with(".min.isr")
}

/// Returns one notice that lists the unsupported settings of one kind.
fn without_effect(names: &[&str], support: Support) -> Option<Notice> {
    if names.is_empty() {
        return None;
    }

    let message = ignored(names, support);
    Some(Notice {
        key: names.join(","),
        message,
        hint: Some("docs/reference/settings.md lists the supported settings".to_owned()),
    })
}

/// Says that Yeoul ignores these keys. Only a missing feature gets a "yet".
fn ignored(keys: &[&str], support: Support) -> String {
    let listed = keys.join("`, `");
    match support {
        Support::Needless if keys.len() == 1 => format!("`{listed}` has no effect in Yeoul"),
        Support::Needless => format!("`{listed}` have no effect in Yeoul"),
        Support::Missing | Support::Supported => format!("not supported yet, ignored: `{listed}`"),
    }
}

fn unknown_own(key: &str) -> ConfigError {
    let error = ConfigError::new(format!("unknown setting `{key}`"));
    match nearest(Scope::Broker, key) {
        Some(name) => error.with_hint(format!("did you mean `{name}`?")),
        None => error,
    }
}

/// The setting that a key sets for one listener, as `listener.name.external.max.connections`.
fn of_listener(key: &str) -> Option<&'static Setting> {
    let (_, name) = key.strip_prefix("listener.name.")?.split_once('.')?;
    let acts = matches!(name, "max.connections" | "max.connection.creation.rate");
    setting(Scope::Broker, name).filter(|row| acts || (row.is_supported() && name.starts_with("ssl.")))
}

/// The SASL setting that a key sets for one listener or one of its mechanisms, as
/// `listener.name.external.plain.sasl.jaas.config`.
fn of_login(key: &str) -> Option<&'static Setting> {
    let row = behind_prefix(key)?;
    let is_of_sasl = row.name.starts_with("sasl.") || row.name.starts_with("yeoul.sasl.");
    (row.is_supported() && (is_of_sasl || row.name == "connections.max.reauth.ms")).then_some(row)
}

/// The setting behind the prefix of a listener, or of one of its mechanisms.
pub(super) fn behind_prefix(key: &str) -> Option<&'static Setting> {
    let (_, name) = key.strip_prefix("listener.name.")?.split_once('.')?;
    setting(Scope::Broker, name).or_else(|| setting(Scope::Broker, name.split_once('.')?.1))
}

/// Returns a notice for each prefix that applies to no listener.
pub(super) fn unused_prefixes(layers: &Layers) -> Vec<Notice> {
    let mapped = layers.text(LISTENER_SECURITY_PROTOCOL_MAP).unwrap_or_default().split(',');
    let controllers = layers.get(CONTROLLER_LISTENER_NAMES);
    let names = mapped.filter_map(|entry| entry.split(':').next()).chain(controllers.iter().map(String::as_str));
    let known: BTreeSet<String> = names.map(|name| name.trim().to_lowercase()).collect();

    let keys = layers.file.iter().map(|(key, _)| key).filter(|key| of_listener(key).or(of_login(key)).is_some());
    let used: BTreeSet<&str> = keys.filter_map(|key| key.split('.').nth(2)).collect();

    let notice = |name| Notice {
        key: format!("listener.name.{name}"),
        message: format!(
            "the settings with the prefix `listener.name.{name}.` apply to no listener, so they are ignored"
        ),
        hint: Some("use a name from `listener.security.protocol.map`, in lower case".to_owned()),
    };
    used.into_iter().filter(|name| !known.contains(*name)).map(notice).collect()
}

// Kafka passes unknown keys to its plugins, so existing files contain them: only a misspelled protection prevents the
// start.
fn unknown(file: &Properties, key: &str) -> Notice {
    let plain = |message: String, hint: Option<String>| Notice { key: key.to_owned(), message, hint };
    if key.starts_with("listener.name.") {
        let support = behind_prefix(key).map_or(Support::Missing, |row| row.support);
        return plain(ignored(&[key], support), None);
    }

    let meant = super::intended_key(file, key);
    plain(format!("unknown setting `{key}`"), meant.map(|name| format!("did you mean `{name}`?")))
}
