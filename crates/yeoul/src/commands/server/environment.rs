//! Settings in environment variables: `KAFKA_ADVERTISED_LISTENERS` for `advertised.listeners`, as in Apache Kafka's
//! container image.

use std::collections::BTreeMap;
use std::path::Path;

use config::{BrokerConfig, ConfigError, Notice, Properties, Scope};

/// The keys, and the prefixes of keys, that are not in the table of settings.
const OTHER_KEYS: [&str; 6] = [
    "rsm.config.",
    config::CONSOLE_REGISTRY_PREFIX,
    "super.users",
    "allow.everyone.if.no.acl.found",
    "listener.name.",
    "config.providers.",
];
/// The images of Apache Kafka and Confluent expect stores and their passwords in this directory.
const SECRETS: &str = "/etc/kafka/secrets";
/// The variables that name a file in [`SECRETS`], and their settings. A password is the content of its file.
const FILE_VARIABLES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

/// Parts of the keys for which a wrong choice between two values could open the node, or hide or delete its records.
const CRITICAL: &str = "listener ssl. sasl. security. authorizer super.users .acl. principal token anonymous audit \
    config.providers policy log.dir retention unclean flush rsm.config. remote.log. backup node.id broker.id roles quorum";

/// Clients have most keys that start with `ssl.` or `sasl.` too, but none with these prefixes.
const BROKER_SECURITY_PREFIXES: &str = "ssl.client. ssl.principal. sasl.enabled. sasl.mechanism. sasl.server. \
    sasl.oauthbearer.expected. sasl.oauthbearer.jwks.";

/// Returns the setting of a variable. `__` stands for `_`, and `___` for `-`.
/// Some images write `KAFKA_CFG_` instead of `KAFKA_`.
fn setting_of(variable: &str) -> Option<String> {
    // `check_security` reports Bitnami's own variables.
    if replacement_of(variable).is_some() {
        return None;
    }

    let name = variable.strip_prefix("KAFKA_")?;
    // Bitnami's image accepts these two listener names with a single `_`.
    let of_bitnami =
        |name: &str| name.replace("_SASL_SSL_", "_SASL__SSL_").replace("_SASL_PLAINTEXT_", "_SASL__PLAINTEXT_");
    let name = name.strip_prefix("CFG_").map_or_else(|| name.to_owned(), of_bitnami).to_lowercase();
    let key = name.replace("___", "-").replace("__", "\0").replace('_', ".").replace('\0', "_");
    // Other variables belong to Java, or to Kubernetes, such as KAFKA_SERVICE_HOST.
    let is_known =
        config::setting(Scope::Broker, &key).is_some() || OTHER_KEYS.iter().any(|other| key.starts_with(other));
    let means_protection =
        || config::intended_key(&Properties::new(), &key).is_some_and(|it| config::is_protection(&it));
    (is_known || config::nearest(Scope::Broker, &key).is_some() || means_protection()).then_some(key)
}

fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

/// Sets all settings that are in environment variables. Returns a notice for each variable that another one overrides.
/// Fails if two variables give a [critical](CRITICAL) setting different values.
pub fn apply(properties: &mut Properties) -> Result<Vec<Notice>, String> {
    for (name, value) in std::env::vars_os() {
        if value.to_str().is_none() && name.to_str().and_then(setting_of).is_some() {
            return Err(format!("the value of {} is not UTF-8. Save its file in that encoding", name.display()));
        }
    }

    let mut variables = variables().collect();
    let notices = remove_overridden(&mut variables);
    for (key, (_, value)) in settings(&variables)? {
        properties.set(key, value);
    }
    Ok(notices)
}

/// Lets `KAFKA_X` win over `KAFKA_CFG_X`, as in the images of Apache Kafka and Confluent.
fn remove_overridden(variables: &mut BTreeMap<String, String>) -> Vec<Notice> {
    let mut notices = Vec::new();
    for (name, value) in variables.clone() {
        let Some(key) = setting_of(&name) else { continue };
        let winner = name.replacen("KAFKA_CFG_", "KAFKA_", 1);
        let differs = variables.get(&winner).is_some_and(|other| other.trim() != value.trim());
        if differs && !CRITICAL.split(' ').any(|part| key.contains(part)) {
            variables.remove(&name);
            let message = format!("{name} has no effect, because {winner} gives `{key}` another value");
            notices.push(Notice { key, message, hint: Some("remove one of these variables".to_owned()) });
        }
    }
    notices
}

/// Fails if a variable for TLS or logins is unusable. If no listener has either, the variable only causes a notice.
pub fn check_security(properties: &Properties) -> Result<Option<Notice>, String> {
    let variables = variables().collect();
    let checked =
        refuse_unreadable(&variables, properties).and_then(|()| refuse_bitnami_security(&variables, properties));
    let Err(message) = checked else { return Ok(None) };
    if may_be_secured(properties) {
        return Err(message);
    }

    let hint = "no listener has TLS or logins, so you can also remove such variables".to_owned();
    Ok(Some(Notice { key: "listeners".to_owned(), message, hint: Some(hint) }))
}

/// A reference such as `${env:…}` can stand for any protocol.
fn may_be_secured(properties: &Properties) -> bool {
    let is_secure = |value: &str| ["SSL", "SASL", "HTTPS", "${"].iter().any(|word| value.to_uppercase().contains(word));
    properties.iter().any(|(key, value)| key.contains("listener") && is_secure(value))
}

fn refuse_unreadable(variables: &BTreeMap<String, String>, properties: &Properties) -> Result<(), String> {
    for (name, key) in FILE_VARIABLES {
        if let Some(file) = variables.get(name).filter(|file| !file.is_empty())
            && properties.get(key).is_none()
        {
            of_file(name, &Path::new(SECRETS).join(file))?;
        }
    }
    Ok(())
}

fn refuse_bitnami_security(variables: &BTreeMap<String, String>, properties: &Properties) -> Result<(), String> {
    let unused = variables
        .iter()
        .filter(|(name, value)| !matches!(value.trim(), "" | "none") && !is_referenced(properties, name));
    let steps: Vec<_> = unused.filter_map(|(name, _)| Some(format!("{name} with {}", replacement_of(name)?))).collect();
    if steps.is_empty() {
        return Ok(());
    }

    Err(format!(
        "Yeoul does not read Bitnami's variables for TLS and logins, so the node would lack their protection. Replace {}. \
         In the name of a listener or a mechanism, write `__` for `_` and `___` for `-`. List the mechanisms in \
         KAFKA_SASL_ENABLED_MECHANISMS",
        steps.join(", and ")
    ))
}

/// Whether a setting reads a variable, as in `${env:NAME}`.
fn is_referenced(properties: &Properties, name: &str) -> bool {
    properties.iter().any(|(_, value)| value.contains(&format!(":{name}}}")))
}

/// Each variable of Bitnami has a twin that names a file. `KAFKA_TLS_<LISTENER>_CLIENT_AUTH` applies to one listener.
fn replacement_of(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("KAFKA_")?.trim_end_matches("_FILE");
    if let Some(listener) = name.strip_prefix("TLS_").and_then(|rest| rest.strip_suffix("_CLIENT_AUTH")) {
        return Some(format!("KAFKA_LISTENER_NAME_{}_SSL_CLIENT_AUTH", listener.replace('_', "__")));
    }

    let setting = match name.rsplit_once('_')? {
        ("TLS_CLIENT", "AUTH") => "KAFKA_SSL_CLIENT_AUTH",
        ("TLS", "TYPE") => "KAFKA_SSL_KEYSTORE_TYPE",
        ("TLS", "TRUSTSTORE") => "KAFKA_SSL_TRUSTSTORE_LOCATION",
        ("CERTIFICATE", "PASSWORD") => "KAFKA_SSL_KEYSTORE_PASSWORD",
        ("CLIENT" | "INTER_BROKER" | "BROKER" | "CONTROLLER", "USER" | "PASSWORD")
        | ("CLIENT", "USERS" | "PASSWORDS") => "KAFKA_LISTENER_NAME_<LISTENER>_<MECHANISM>_SASL_JAAS_CONFIG",
        _ => return None,
    };
    Some(setting.to_owned())
}

/// Returns the variable and the value of each setting.
fn settings(variables: &BTreeMap<String, String>) -> Result<BTreeMap<String, (&str, String)>, String> {
    let mut found = BTreeMap::<String, (&str, String)>::new();
    for (name, text) in variables {
        let Some(key) = setting_of(name) else { continue };
        let value = unescaped(text).ok_or_else(|| format!("{name} has a malformed \\uxxxx encoding"))?;
        add(&mut found, key, name, value)?;
    }

    for (name, key) in FILE_VARIABLES {
        let Some(file) = variables.get(name).filter(|file| !file.is_empty()) else { continue };
        // `check_security` reports an unreadable file.
        if let Ok(value) = of_file(name, &Path::new(SECRETS).join(file)) {
            add(&mut found, key.to_owned(), name, value)?;
        }
    }
    Ok(found)
}

fn add<'a>(
    found: &mut BTreeMap<String, (&'a str, String)>,
    key: String,
    variable: &'a str,
    value: String,
) -> Result<(), String> {
    // The error omits the values, because they can be passwords.
    if let Some((other, _)) = found.get(&key).filter(|(_, known)| known.trim() != value.trim()) {
        return Err(format!("{other} and {variable} give `{key}` different values. Remove one of these variables"));
    }
    found.entry(key).or_insert((variable, value));
    Ok(())
}

/// Returns the defaults of a container image: `YEOUL_DEFAULT_LISTENERS` for `listeners`.
/// Each setting of the user takes precedence.
///
/// Their ports follow `port`, which is the value of `--port`.
pub fn defaults(port: u16) -> Properties {
    let mut defaults = Properties::new();
    for (name, value) in variables() {
        if let Some(key) = name.strip_prefix("YEOUL_DEFAULT_").and_then(|name| setting_of(&format!("KAFKA_{name}"))) {
            defaults.set(key, on_port(&value, port));
        }
    }
    defaults
}

/// Replaces the default ports of clients and of the controller in a list of listeners.
fn on_port(listeners: &str, port: u16) -> String {
    let moved = listeners.split(',').map(|listener| match listener.rsplit_once(':') {
        Some((start, "9092")) => format!("{start}:{port}"),
        Some((start, "9093")) => format!("{start}:{}", if port == 0 { 0 } else { port + 1 }),
        _ => listener.to_owned(),
    });
    moved.collect::<Vec<_>>().join(",")
}

/// Other images copy the value into a properties file, so its backslashes are escapes or continue a line.
fn unescaped(value: &str) -> Option<String> {
    let line = value.lines().collect::<Vec<_>>().join("\n").replace("\\\n", "").replace('\n', "\\n");
    Some(Properties::parse(&format!("value={line}")).ok()?.get("value")?.to_owned())
}

/// Returns the value for a variable of [`FILE_VARIABLES`].
fn of_file(variable: &str, path: &Path) -> Result<String, String> {
    if variable.ends_with("_FILENAME") {
        return Ok(path.display().to_string());
    }
    // The error omits the path, because operators often write the password itself into the variable.
    config::file::read(path, Default::default())
        .map_err(|error| format!("cannot read the file in {SECRETS} that {variable} names: {error}"))
}

/// Returns the id with which the node formats new log directories.
pub fn cluster_id() -> Option<String> {
    ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"].into_iter().find_map(variable)
}

/// Returns the value of a variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Fails if a node without `--environment` would ignore a protection in a variable.
/// `written` are its settings before their references are resolved.
pub fn check_unused(written: &Properties, config: &BrokerConfig) -> Result<(), ConfigError> {
    let mut ignored = BTreeMap::new();
    for (name, text) in variables() {
        let Some(key) = setting_of(&name).filter(|key| !can_be_of_client(key)) else { continue };
        let key = config::intended_key(written, &key).unwrap_or(key);
        let value = unescaped(&text).unwrap_or(text);
        // Any other key is an application's.
        if (config::is_of_broker(&key) || key.starts_with(config::LISTENER_PREFIX))
            && !value.is_empty()
            && !is_referenced(written, &name)
            && config::lacks_protection(config.values(), &key, &value)
        {
            ignored.insert(name, key);
        }
    }

    if ignored.is_empty() {
        return Ok(());
    }
    let (names, keys): (Vec<String>, Vec<String>) = ignored.into_iter().unzip();
    let message = format!("without --environment, the node would ignore {}", names.join(", "));
    let hint = format!("set `{}` in the properties file or with --override, or unset each variable", keys.join("`, `"));
    Err(ConfigError::new(message).with_hint(format!("{hint}. To read all variables, add --environment")))
}

/// Whether an application in the same shell can mean a key: for its connections, or for the topics that it creates.
fn can_be_of_client(key: &str) -> bool {
    let is_of_connection = key.starts_with("ssl.") || key.starts_with("sasl.") || key == "security.providers";
    let is_of_broker = BROKER_SECURITY_PREFIXES.split(' ').any(|prefix| key.starts_with(prefix));
    let is_of_topic = config::setting(Scope::Topic, key).is_some() && config::setting(Scope::Broker, key).is_none();
    (is_of_connection && !is_of_broker) || is_of_topic
}

/// Logs one warning with all variables that would be settings in a container.
pub fn warn_of_unused() {
    let mut names: Vec<String> = variables().map(|(name, _)| name).collect();
    names.sort();
    if let Some((names, hint)) = unused(&names) {
        tracing::warn!(hint, "the broker does not read settings from environment variables: ignored {names}");
    }
}

fn unused(names: &[String]) -> Option<(String, String)> {
    let settings: Vec<(&str, String)> =
        names.iter().filter_map(|name| Some((name.as_str(), setting_of(name)?))).collect();
    let (_, first) = settings.first()?;
    let hint = format!("use `--override {first}=VALUE`, or add `--environment` to read all of them");
    let names: Vec<&str> = settings.iter().map(|(name, _)| *name).collect();
    Some((names.join(", "), hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_stands_for_the_setting_of_apache_kafkas_image() {
        for (variable, expected) in [
            ("KAFKA_ADVERTISED_LISTENERS", Some("advertised.listeners")),
            ("KAFKA_CFG_NODE_ID", Some("node.id")),
            ("KAFKA_YEOUL_ACKS_FLUSH", Some("yeoul.acks.flush")),
            ("KAFKA_ADVERTISED_LISTENER", Some("advertised.listener")),
            ("KAFKA_SUPER_USERS", Some("super.users")),
            ("KAFKA_LISTENER_NAME_SASL_SSL_CLIENT_AUTH", Some("listener.name.sasl.ssl.client.auth")),
            ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", Some("listener.name.sasl_ssl.ssl.client.auth")),
            ("KAFKA_RETENTION_MS", Some("retention.ms")),
            ("KAFKA_SSL_KEYSTORE_FILENAME", None),
            ("KAFKA_TLS_CLIENT_AUTH", None),
            ("KAFKA_HEAP_OPTS", None),
            ("KAFKA_OPTS", None),
            ("KAFKA_VERSION", None),
            ("KAFKA_HOME", None),
            ("KAFKA_PORT", None),
            ("KAFKA_PORT_9092_TCP", None),
            ("KAFKA_SERVICE_HOST", None),
            ("HOME", None),
        ] {
            assert_eq!(setting_of(variable).as_deref(), expected, "{variable}");
        }
    }

    #[test]
    fn two_variables_must_give_a_setting_the_same_value() {
        let error = |pairs: [(&str, &str); 2]| {
            settings(&pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()).err().unwrap_or_default()
        };
        assert_eq!(error([("KAFKA_NODE_ID", "1"), ("KAFKA_CFG_NODE_ID", "1")]), "");
        let said = error([("KAFKA_SSL_KEY_PASSWORD", "secret"), ("KAFKA_CFG_SSL_KEY_PASSWORD", "other")]);
        assert!(said.starts_with("KAFKA_CFG_SSL_KEY_PASSWORD and KAFKA_SSL_KEY_PASSWORD") && !said.contains("secret"));
        let with_store =
            |path| error([("KAFKA_SSL_KEYSTORE_FILENAME", "a.jks"), ("KAFKA_SSL_KEYSTORE_LOCATION", path)]);
        assert_eq!(with_store("/etc/kafka/secrets/a.jks"), "");
        assert!(with_store("/b.jks").contains("`ssl.keystore.location` different values"));
    }

    #[test]
    fn the_default_listeners_of_an_image_use_the_port_of_the_user() {
        assert_eq!(on_port("A://:9092,B://127.0.0.1:9093,C://:80", 9093), "A://:9093,B://127.0.0.1:9094,C://:80");
    }

    #[test]
    fn a_value_has_the_escapes_of_a_properties_file_and_keeps_its_lines() {
        assert_eq!(unescaped("a \\\nb\\ c\\\\,\nd\n").as_deref(), Some("a b c\\,\nd"));
        assert_eq!((unescaped(""), unescaped("\\u1")), (Some(String::new()), None));
    }

    #[test]
    fn unused_variables_are_named_with_the_flag_that_replaces_them() {
        let names = ["HOME", "KAFKA_ADVERTISED_LISTENERS", "KAFKA_NODE_ID", "KAFKA_OPTS"].map(str::to_owned);
        let (names, hint) = unused(&names).unwrap();
        assert_eq!(names, "KAFKA_ADVERTISED_LISTENERS, KAFKA_NODE_ID");
        assert!(hint.contains("--override advertised.listeners=VALUE"), "{hint}");
        assert_eq!(unused(&["KAFKA_OPTS".to_owned()]), None);
    }

    #[test]
    fn bitnamis_variables_for_security_are_refused_unless_a_setting_reads_them() {
        let properties = Properties::from_iter([("ssl.key.password", "${env:KAFKA_CERTIFICATE_PASSWORD}")]);
        let error = |name: &str, value: &str| {
            refuse_bitnami_security(&[(format!("KAFKA_{name}"), value.to_owned())].into(), &properties).err()
        };
        for name in ["TLS_CLIENT_AUTH", "TLS_OUT_CLIENT_AUTH", "TLS_TRUSTSTORE_FILE", "CLIENT_PASSWORDS_FILE"] {
            assert!(error(name, "secret").is_some_and(|text| text.contains(name) && !text.contains("secret")));
        }
        for (name, value) in [("TLS_CLIENT_AUTH", "none"), ("TLS_SERVICE_HOST", "a"), ("CERTIFICATE_PASSWORD", "a")] {
            assert_eq!(error(name, value), None);
        }
    }

    #[test]
    fn the_plain_prefix_wins_unless_the_choice_endangers_records_or_security() {
        let read = |name: &str| {
            let mut variables = BTreeMap::from([
                (format!("KAFKA_{name}"), "1".to_owned()),
                (format!("KAFKA_CFG_{name}"), "3".to_owned()),
            ]);
            let notices = remove_overridden(&mut variables);
            let (_, value) = settings(&variables).ok()?.into_values().next()?;
            Some((value, notices.len()))
        };
        for name in ["AUTO_CREATE_TOPICS_ENABLE", "DEFAULT_REPLICATION_FACTOR", "TRANSACTION_STATE_LOG_MIN_ISR"] {
            assert_eq!(read(name), Some(("1".to_owned(), 1)), "{name}");
        }
        for name in ["LISTENERS", "SSL_CLIENT_AUTH", "ALLOW_EVERYONE_IF_NO_ACL_FOUND", "LOG_DIRS", "LOG_RETENTION_MS"] {
            assert_eq!(read(name), None, "{name}");
        }
    }

    #[test]
    fn variables_for_security_matter_unless_all_listeners_are_plain() {
        for (map, expected) in
            [("A:PLAINTEXT", false), ("A:ssl", true), ("A:SASL_PLAINTEXT", true), ("${env:MAP}", true)]
        {
            assert_eq!(may_be_secured(&Properties::from_iter([("listener.security.protocol.map", map)])), expected);
        }
    }
}
