//! Settings in environment variables: `KAFKA_ADVERTISED_LISTENERS` for `advertised.listeners`, as in Apache Kafka's container image.

use config::{Properties, Scope};

/// Returns the setting of a variable. `__` stands for `_`, and `___` for `-`. Some images write `KAFKA_CFG_` instead of `KAFKA_`.
fn setting_of(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("KAFKA_")?;
    let name = name.strip_prefix("CFG_").unwrap_or(name).to_lowercase();
    let key = name.replace("___", "-").replace("__", "\0").replace('_', ".").replace('\0', "_");
    // Other variables belong to Java, or to Kubernetes, such as KAFKA_SERVICE_HOST.
    let is_known = config::setting(Scope::Broker, &key).is_some();
    (is_known || config::nearest(Scope::Broker, &key).is_some()).then_some(key)
}

fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

/// Sets all settings that are in environment variables.
pub fn apply(properties: &mut Properties) {
    for (name, value) in variables() {
        if let Some(key) = setting_of(&name) {
            properties.set(&key, &value);
        }
    }
}

/// Returns the id with which the node formats new log directories.
pub fn cluster_id() -> Option<String> {
    std::env::var("CLUSTER_ID").ok().filter(|id| !id.is_empty())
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
    fn unused_variables_are_named_with_the_flag_that_replaces_them() {
        let names = ["HOME", "KAFKA_ADVERTISED_LISTENERS", "KAFKA_NODE_ID", "KAFKA_OPTS"].map(str::to_owned);
        let (names, hint) = unused(&names).unwrap();
        assert_eq!(names, "KAFKA_ADVERTISED_LISTENERS, KAFKA_NODE_ID");
        assert!(hint.contains("--override advertised.listeners=VALUE"), "{hint}");
        assert_eq!(unused(&["KAFKA_OPTS".to_owned()]), None);
    }
}
