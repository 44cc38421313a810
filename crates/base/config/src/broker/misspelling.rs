//! Finds the setting that an unknown key stands for. A node that ignored a misspelled protection would be more open,
//! or delete records sooner, than its file says. So it does not start.

use super::authorization;
use crate::error::ConfigError;
use crate::keys::broker::*;
use crate::layers::Layers;
use crate::properties::Properties;
use crate::setting::{Scope, closest, setting, settings};
use crate::topic::inherited;
use crate::value::parse;

/// Parts of the keys that concern retention, cleanup or security.
const PROTECTIONS: &str = "retention cleanup cleaner backup delete.topic ssl. sasl. security. authorizer super.users \
    .acl. principal token policy reauth audit readonly";
/// The keys with these prefixes are in no table, and their readers check them.
const OWN_PREFIXES: [&str; 3] = ["yeoul.", "config.providers.", super::tier::STORE_PREFIX];
/// The start of each key that applies to a single listener.
pub const LISTENER_PREFIX: &str = "listener.name.";
const MECHANISM_PREFIXES: [&str; 4] = ["plain.", "scram-sha-256.", "scram-sha-512.", "oauthbearer."];
/// The start of the keys that differ only in their unit, and those that exist.
const RETENTION_KEYS: [(&str, &str); 2] = [
    ("log.retention.", "`log.retention.hours`, `log.retention.ms` or `log.retention.bytes`"),
    ("offsets.retention.", "`offsets.retention.minutes`"),
];
/// So few edits are a slip of the finger in any part of a key.
const SLIP_EDITS_MAX: usize = 2;

/// Returns the key that an unknown key most likely stands for. `None` for a known key, and for the key of a plug-in.
pub fn intended_key(file: &Properties, key: &str) -> Option<String> {
    if is_of_broker(key) || is_of_listener(file, key) {
        return None;
    }

    let written = with_dots(key);
    general_key(&written).map(str::to_owned).or_else(|| listener_key(file, &written))
}

/// Whether a broker reads this key, which has no prefix of a listener.
pub fn is_of_broker(key: &str) -> bool {
    let is_known = setting(Scope::Broker, key).is_some() || authorization::KEYS.contains(&key);
    is_known || OWN_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Whether a key gives a known setting to a known listener.
pub fn is_of_listener(file: &Properties, key: &str) -> bool {
    key.starts_with(LISTENER_PREFIX) && super::file::behind_prefix(key).is_some() && has_known_listener(file, key)
}

/// Whether a node without this line would lack a protection: the key concerns retention, cleanup or security, and the
/// layers give it another value.
pub fn lacks_protection(layers: &Layers, key: &str, value: &str) -> bool {
    let has_secure_listener = key == LISTENERS.name && ["SSL", "SASL"].iter().any(|word| value.contains(word));
    (is_protection(key) || has_secure_listener) && !has_value(layers, key, value.trim())
}

/// Whether a key concerns retention, cleanup or security.
pub fn is_protection(key: &str) -> bool {
    PROTECTIONS.split(' ').any(|part| key.contains(part))
}

/// Returns an error for each misspelled protection in the file.
pub(super) fn check(layers: &Layers) -> Vec<ConfigError> {
    layers.file.iter().filter_map(|(key, value)| check_line(layers, key, value).err()).collect()
}

/// Fails if a line is a misspelled protection. The error omits the value, which can be a password.
pub(crate) fn check_line(layers: &Layers, key: &str, value: &str) -> Result<(), ConfigError> {
    let Some(intended) = intended_key(&layers.file, key) else { return Ok(()) };
    if !lacks_protection(layers, &intended, value) {
        return Ok(());
    }

    // With `log.retention.days=30`, a plain rename would delete all records after 30 milliseconds.
    let unit = |key: &str| with_dots(key).rsplit('.').next().map(str::to_owned);
    if let Some((start, keys)) = RETENTION_KEYS.into_iter().find(|(start, _)| intended.starts_with(start))
        && unit(key) != unit(&intended)
    {
        let error = ConfigError::new(format!("unknown setting `{key}`, so no setting `{start}*` would get its value"));
        return Err(error.with_hint(format!("convert its value to the unit of {keys}, or delete it to change nothing")));
    }

    // A rename can delete records too, so the operator must choose.
    let error = ConfigError::new(format!("unknown setting `{key}`, so `{intended}` would not get its value"));
    Err(error.with_hint(format!("rename it to `{intended}` and check its value, or delete it to change nothing")))
}

/// Whether a key with the prefix of a listener names a listener of this node, or one in its map of protocols.
fn has_known_listener(file: &Properties, key: &str) -> bool {
    let name = key.split('.').nth(2).unwrap_or_default();
    let lists = [LISTENERS.name, LISTENER_SECURITY_PROTOCOL_MAP.name, CONTROLLER_LISTENER_NAMES.name];
    lists.into_iter().flat_map(|list| listener_names(file, list)).any(|known| known == name)
}

/// Returns the names in a list of listeners as their prefixes have them, in lower case.
fn listener_names(file: &Properties, list: &str) -> Vec<String> {
    let default = || setting(Scope::Broker, list)?.default.value();
    let entries = file.get(list).or_else(default).unwrap_or_default().split(',');
    entries.filter_map(|entry| entry.split(':').next()).map(|name| name.trim().to_lowercase()).collect()
}

fn with_dots(key: &str) -> String {
    key.to_lowercase().replace(['_', '-'], ".")
}

/// Finds the broker's setting for a misspelled key, for the key of a topic, or for a key without `log.` or `.enable`.
fn general_key(written: &str) -> Option<&'static str> {
    let names = |scope| settings(scope).iter().map(|row| row.name);
    let default_of = |name: &str| setting(Scope::Topic, name)?.synonyms.first().copied();
    let known = |key: String| setting(Scope::Broker, &key).map(|row| row.name);

    default_of(written)
        .or_else(|| known(format!("log.{written}")))
        .or_else(|| known(format!("{written}.enable")))
        .or_else(|| misspelled(written, names(Scope::Broker).chain(authorization::KEYS)))
        .or_else(|| default_of(misspelled(written, names(Scope::Topic))?))
        .or_else(|| written.starts_with("log.retention.").then_some(LOG_RETENTION_MS.name))
        .or_else(|| written.starts_with("offsets.retention.").then_some(OFFSETS_RETENTION_MINUTES.name))
}

/// A plug-in often puts its own word before one of Kafka's keys, as in `ldap.ssl.truststore.location`.
fn misspelled(written: &str, names: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    let name = closest(written, names)?;
    let (written_start, _) = written.split_once('.').unwrap_or((written, ""));
    let has_same_start = closest(written_start, name.split('.').take(1)).is_some();
    (has_same_start || strsim::osa_distance(written, name) <= SLIP_EDITS_MAX).then_some(name)
}

/// Finds the key that sets TLS or SASL for a listener of this node.
fn listener_key(file: &Properties, written: &str) -> Option<String> {
    let mut keys = Vec::new();
    for listener in listener_names(file, LISTENERS.name) {
        for row in settings(Scope::Broker).iter().filter(|row| is_protection(row.name)) {
            keys.push(format!("{LISTENER_PREFIX}{listener}.{}", row.name));
            if row.name.starts_with("sasl.") {
                keys.extend(
                    MECHANISM_PREFIXES.map(|prefix| format!("{LISTENER_PREFIX}{listener}.{prefix}{}", row.name)),
                );
            }
        }
    }

    keys.retain(|key| key.len().abs_diff(written.len()) <= SLIP_EDITS_MAX);
    let (edits, key) = keys.into_iter().map(|key| (strsim::osa_distance(&with_dots(&key), written), key)).min()?;
    (edits <= SLIP_EDITS_MAX).then_some(key)
}

fn has_value(layers: &Layers, key: &str, value: &str) -> bool {
    let Some(row) = setting(Scope::Broker, key) else {
        let own = layers.node.get(key).map(String::as_str).or(layers.file.get(key));
        return match (own, super::file::behind_prefix(key)) {
            (Some(own), _) => own == value,
            (None, Some(general)) => has_value(layers, general.name, value),
            // The defaults of the authorizer's own keys.
            (None, None) => value.is_empty() || value.eq_ignore_ascii_case("false"),
        };
    };
    let Ok(wanted) = parse(row, value) else { return false };

    // Several keys give a topic its default, such as the retention in hours and in milliseconds.
    if let Some(of_topic) = settings(Scope::Topic).iter().find(|of_topic| of_topic.synonyms.contains(&key)) {
        let mut changed = layers.clone();
        changed.node.insert(key.to_owned(), value.to_owned());
        return inherited(layers, of_topic) == inherited(&changed, of_topic);
    }
    layers.lookup(key).is_some_and(|text| parse(row, text) == Ok(wanted))
}
