//! Dynamic broker settings: which can change at runtime, and Apache Kafka's error messages (KIP-226).

use crate::BrokerConfig;
use crate::error::ConfigError;
use crate::keys::broker::*;
use crate::keys::{Key, OfBroker};
use crate::layers::{Layers, Overrides};
use crate::setting::{Scope, Setting, Update, setting};
use crate::value::parse;

/// The scope of dynamic broker settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// One node.
    Node,
    /// All nodes.
    Cluster,
}

/// Thread counts, which Kafka allows to change at most by a factor of two at a time.
const THREADS: [Key<OfBroker, i32>; 6] = [
    NUM_IO_THREADS,
    NUM_REPLICA_FETCHERS,
    NUM_RECOVERY_THREADS_PER_DATA_DIR,
    BACKGROUND_THREADS,
    NUM_NETWORK_THREADS,
    LOG_CLEANER_THREADS,
];
/// Yeoul reads these settings only from the properties file. Kafka can change them at runtime.
const ONLY_IN_THE_FILE: [&str; 2] = [LISTENERS.name, LISTENER_SECURITY_PROTOCOL_MAP.name];
/// Settings that can be set for one listener on all nodes.
const CLUSTER_WIDE_OF_LISTENERS: [&str; 3] =
    [MAX_CONNECTIONS.name, MAX_CONNECTION_CREATION_RATE.name, NUM_NETWORK_THREADS.name];

/// Checks the `proposed` dynamic settings of a level together with the other settings of `broker`.
pub fn validate_dynamic(broker: &BrokerConfig, proposed: &Overrides, level: Level) -> Result<(), String> {
    check_dynamic(proposed, level)?;

    let now = broker.values();
    let mut layers = Layers::clone(now);
    match level {
        Level::Node => layers.node.clone_from(proposed),
        Level::Cluster => layers.cluster.clone_from(proposed),
    }

    check_listeners(now, proposed)?;
    check_log_dirs(now, proposed)?;
    check_protections(broker, &layers).map_err(|error| error.to_string().replace("\nhint:", ". Hint:"))?;
    if let Some(error) = crate::broker::check_consistency(&layers).into_iter().next() {
        return Err(format!("requirement failed: {}", error.message));
    }
    crate::group::check_defaults(&layers)?;

    for key in THREADS {
        if !proposed.contains_key(key.name) {
            continue;
        }
        check_threads(key.name, now.long(key), layers.long(key)).map_err(|why| {
            format!(
                "Invalid value org.apache.kafka.common.config.ConfigException: {why} for configuration Invalid dynamic \
                 configuration"
            )
        })?;
    }
    Ok(())
}

/// Removes settings that cannot be set at this level. An older version may have written them to the metadata log.
pub(crate) fn in_effect(overrides: &Overrides, level: Level) -> Overrides {
    let mut valid = Overrides::new();
    for (name, value) in overrides {
        let alone = Overrides::from([(name.clone(), value.clone())]);
        if check_dynamic(&alone, level).is_ok() {
            valid.extend(alone);
        }
    }
    valid
}

/// Checks the settings of a level without the other settings: whether each can be set at this level, and whether its
/// value is valid.
fn check_dynamic(proposed: &Overrides, level: Level) -> Result<(), String> {
    let refuse = |why: &str, refused: &dyn Fn(&str) -> bool| {
        let names: Vec<&str> = proposed.keys().map(String::as_str).filter(|name| refused(name)).collect();
        if names.is_empty() { Ok(()) } else { Err(format!("{why}: [{}]", names.join(", "))) }
    };

    refuse("Cannot update these configs dynamically", &is_static)?;
    refuse(
        "These security configs can be dynamically updated only per-listener using the listener prefix",
        &is_key_store,
    )?;
    for (name, value) in proposed.iter() {
        check_value(name, value)?;
    }
    match level {
        Level::Node => Ok(()),
        Level::Cluster => {
            refuse("Cannot update these configs at default cluster level, broker id must be specified", &is_of_one_node)
        }
    }
}

fn row(name: &str) -> Option<&'static Setting> {
    setting(Scope::Broker, name)
}

fn is_static(name: &str) -> bool {
    row(name).is_some_and(|row| row.update == Update::ReadOnly)
}

fn is_key_store(name: &str) -> bool {
    name == SSL_KEY_PASSWORD.name || name.starts_with("ssl.keystore.") || name.starts_with("ssl.truststore.")
}

fn is_of_one_node(name: &str) -> bool {
    match of_listener(name) {
        Some(base) => !CLUSTER_WIDE_OF_LISTENERS.contains(&base),
        None => row(name).is_some_and(|row| row.update == Update::PerBroker),
    }
}

/// The setting that `listener.name.NAME.SETTING` sets for one listener.
fn of_listener(name: &str) -> Option<&str> {
    name.strip_prefix("listener.name.")?.split_once('.').map(|(_, base)| base)
}

// Unknown settings are valid, because Kafka passes them to its plugins.
fn check_value(name: &str, value: &str) -> Result<(), String> {
    if let Some(known) = row(of_listener(name).unwrap_or(name)) {
        parse(known, value)?;
    }
    Ok(())
}

/// Refuses what would prevent a start if the file had it. A misspelled key that is stored already blocks no change.
fn check_protections(broker: &BrokerConfig, proposed: &Layers) -> Result<(), ConfigError> {
    let now = broker.values();
    for (before, after) in [(&now.node, &proposed.node), (&now.cluster, &proposed.cluster)] {
        for (key, value) in after.iter().filter(|(key, value)| before.get(*key) != Some(*value)) {
            crate::broker::check_spelling(proposed, key, value)?;
        }
    }

    let errors = broker.with_dynamic(&proposed.cluster, &proposed.node).client_auth_errors();
    errors.into_iter().next().map_or(Ok(()), Err)
}

fn check_listeners(now: &Layers, proposed: &Overrides) -> Result<(), String> {
    let other = |name: &&str| proposed.get(*name).is_some_and(|text| now.file.get(name) != Some(text));
    match ONLY_IN_THE_FILE.into_iter().find(other) {
        Some(name) => {
            Err(format!("{name} can change only in the properties file: Yeoul does not change listeners at runtime"))
        }
        None => Ok(()),
    }
}

/// Cordoned directories must be log directories of the node (KIP-1066).
fn check_log_dirs(now: &Layers, proposed: &Overrides) -> Result<(), String> {
    let cordoned: Vec<&str> = match proposed.get(CORDONED_LOG_DIRS.name) {
        Some(text) => text.split(',').map(str::trim).filter(|dir| !dir.is_empty()).collect(),
        None => Vec::new(),
    };

    let known = match now.get(LOG_DIRS) {
        dirs if dirs.is_empty() => now.get(LOG_DIR),
        dirs => dirs,
    };
    let is_missing = |dir: &&str| !known.iter().any(|known| known == dir);
    let missing: Vec<&str> = cordoned.iter().copied().filter(is_missing).collect();
    if cordoned == ["*"] || missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "requirement failed: All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries : {}",
        missing.join(", ")
    ))
}

fn check_threads(name: &str, current: i64, wanted: i64) -> Result<(), String> {
    let halved = current / 2;
    let doubled = current.saturating_mul(2);
    if name == LOG_CLEANER_THREADS.name {
        return match wanted {
            ..1 => Err("Log cleaner threads should be at least 1".to_owned()),
            fewer if fewer < halved => {
                Err(format!("Log cleaner threads cannot be reduced to less than half the current value {current}"))
            }
            more if more > doubled => {
                Err(format!("Log cleaner threads cannot be increased to more than double the current value {current}"))
            }
            _ => Ok(()),
        };
    }

    let why = match wanted {
        fewer if fewer < halved => "should be at least half",
        more if more > doubled => "should not be greater than double",
        _ => return Ok(()),
    };
    Err(format!(
        "Dynamic thread count update validation failed for {name}={wanted}, value {why} the current value {current}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    fn broker(extra: &[(&str, &str)]) -> BrokerConfig {
        let mut properties = BrokerConfig::standalone(Path::new("/data"));
        for (key, value) in extra.iter() {
            properties.set(*key, *value);
        }
        BrokerConfig::new(&properties).expect("the settings are valid").0
    }

    fn overrides(pairs: &[(&str, &str)]) -> Overrides {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn error(level: Level, pairs: &[(&str, &str)]) -> String {
        validate_dynamic(&broker(&[]), &overrides(pairs), level).err().unwrap_or_default()
    }

    #[test]
    fn invalid_settings_are_rejected_with_apache_kafkas_messages() {
        use Level::{Cluster, Node};
        let listener_only = "These security configs can be dynamically updated only per-listener using the listener prefix: [ssl.keystore.location]";
        let node_only = "Cannot update these configs at default cluster level, broker id must be specified: ";
        let recorded = [
            (Node, "num.partitions", "5", "Cannot update these configs dynamically: [num.partitions]"),
            (
                Node,
                "log.cleaner.backoff.ms",
                "x",
                "Invalid value x for configuration log.cleaner.backoff.ms: Not a number of type LONG",
            ),
            (
                Node,
                "log.cleaner.backoff.ms",
                "-1",
                "Invalid value -1 for configuration log.cleaner.backoff.ms: Value must be at least 0",
            ),
            (Node, "ssl.keystore.location", "/x", listener_only),
            (Cluster, "ssl.keystore.location", "/x", listener_only),
            (Cluster, "listeners", "PLAINTEXT://:9", &format!("{node_only}[listeners]")),
            (
                Cluster,
                "listener.name.plaintext.ssl.keystore.location",
                "/x",
                &format!("{node_only}[listener.name.plaintext.ssl.keystore.location]"),
            ),
            (
                Node,
                "num.io.threads",
                "100",
                "Invalid value org.apache.kafka.common.config.ConfigException: Dynamic thread count update validation \
                 failed for num.io.threads=100, value should not be greater than double the current value 8 for configuration \
                 Invalid dynamic configuration",
            ),
            (
                Node,
                "log.cleaner.threads",
                "10",
                "Invalid value org.apache.kafka.common.config.ConfigException: Log cleaner threads cannot be increased to more \
                 than double the current value 1 for configuration Invalid dynamic configuration",
            ),
            (
                Cluster,
                "group.consumer.assignment.interval.ms",
                "99999999",
                "group.consumer.assignment.interval.ms must be less than or equal to \
                 group.consumer.max.assignment.interval.ms",
            ),
            (
                Cluster,
                "log.retention.ms",
                "0",
                "requirement failed: log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
            ),
            (
                Cluster,
                "max.connections.per.ip",
                "0",
                "requirement failed: max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides \
                 property is set.",
            ),
            (
                Node,
                "cordoned.log.dirs",
                "/nowhere",
                "requirement failed: All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing \
                 entries : /nowhere",
            ),
        ];
        for (level, name, value, message) in recorded {
            assert_eq!(error(level, &[(name, value)]), message, "{level:?} {name}={value}");
        }
    }

    #[test]
    fn settings_that_apache_kafka_accepts_are_valid() {
        use Level::{Cluster, Node};
        let recorded = [
            (Node, "foo.bar", "5"),
            (Node, "listener.name.plaintext.ssl.keystore.location", "/x"),
            (Cluster, "listener.name.plaintext.max.connections", "900"),
            (Node, "log.cleanup.policy", "compact"),
            (Cluster, "log.retention.ms", "-5"),
            (Node, "cordoned.log.dirs", "/data"),
            (Node, "num.io.threads", "4"),
            (Node, "num.io.threads", "16"),
        ];
        for (level, name, value) in recorded {
            assert_eq!(error(level, &[(name, value)]), "", "{level:?} {name}={value}");
        }
    }

    #[test]
    fn settings_that_are_invalid_at_a_level_are_ignored_there() {
        let stored = overrides(&[
            ("num.partitions", "77"),
            ("cordoned.log.dirs", "*"),
            ("log.retention.ms", "x"),
            ("log.retention.bytes", "5"),
            ("foo.bar", "7"),
        ]);
        let names = |level| in_effect(&stored, level).into_keys().collect::<Vec<_>>();
        assert_eq!(names(Level::Cluster), ["foo.bar", "log.retention.bytes"]);
        assert_eq!(names(Level::Node), ["cordoned.log.dirs", "foo.bar", "log.retention.bytes"]);
    }

    #[test]
    fn listeners_cannot_change_at_runtime() {
        let same = "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093";
        assert_eq!(error(Level::Node, &[("listeners", same)]), "");
        assert!(error(Level::Node, &[("listeners", "PLAINTEXT://:9")]).contains("the properties file"));
    }
}
