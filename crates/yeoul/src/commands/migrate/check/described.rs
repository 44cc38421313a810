//! Restores the settings of nodes and other resources from the rows of DescribeConfigs.

use std::collections::BTreeSet;

use config::keys::topic::{MAX_MESSAGE_BYTES, MIN_INSYNC_REPLICAS};
use config::{Kind, Layers, Properties, Scope, Setting, Source, parse_value, setting};
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult as Row;

use super::facts::{Program, Resource};

/// Only Yeoul knows the type of this setting. Apache Kafka lists it with an unknown type if its file contains it.
const OWN_SETTING: &str = "yeoul.journal.bytes.max";

/// The settings of a node.
#[derive(Debug)]
pub struct NodeSettings {
    pub program: Program,
    /// A placeholder stands for each hidden value.
    pub layers: Layers,
    /// The keys with a hidden value: passwords, and settings whose type the node does not know.
    pub hidden: BTreeSet<String>,
}

impl NodeSettings {
    /// The rows must contain synonyms, which show the value in each layer.
    pub fn of(rows: &[Row]) -> NodeSettings {
        let is_yeoul = rows.iter().any(|row| row.name == OWN_SETTING && !row.is_sensitive);
        let program = if is_yeoul { Program::Yeoul } else { Program::ApacheKafka };
        let mut settings = NodeSettings { program, layers: Layers::default(), hidden: BTreeSet::new() };
        for synonym in rows.iter().flat_map(|row| &row.synonyms) {
            settings.add(&synonym.name, synonym.value.as_deref(), synonym.source);
        }
        settings
    }

    fn add(&mut self, key: &str, value: Option<&str>, source: i8) {
        let layers = [Source::DynamicBroker, Source::DynamicDefaultBroker, Source::StaticBroker];
        let Some(layer) = layers.into_iter().find(|layer| layer.code() == source) else { return };
        if value.is_none() {
            self.hidden.insert(key.to_owned());
        }

        let Some(value) = value.or_else(|| placeholder(key)) else { return };
        match layer {
            Source::DynamicBroker => {
                self.layers.node.insert(key.to_owned(), value.to_owned());
            }
            Source::DynamicDefaultBroker => {
                self.layers.cluster.insert(key.to_owned(), value.to_owned());
            }
            _ => self.layers.file.set(key, value),
        }
    }
}

/// Returns a value that passes all checks, so that a hidden value causes no false blocker.
/// Only a misspelled protection blocks with any value.
fn placeholder(key: &str) -> Option<&'static str> {
    let Some(row) = base_setting(key) else {
        // An empty value could pass for the default of the intended setting.
        return Some(if config::intended_key(&Properties::new(), key).is_some() { "hidden" } else { "" });
    };
    let value = match row.name {
        "sasl.oauthbearer.jwks.endpoint.url" => "file:hidden",
        "sasl.oauthbearer.expected.audience" | "sasl.oauthbearer.expected.issuer" => "hidden",
        "sasl.oauthbearer.allow.unverified.audience" | "sasl.oauthbearer.allow.unverified.issuer" => "true",
        "yeoul.sasl.oauthbearer.allow.unverified.groups" => "true",
        _ if row.kind == Kind::Password => "hidden",
        _ => row.default.value()?,
    };
    parse_value(row, value).is_ok().then_some(value)
}

/// Returns the broker setting of a key, which can have the prefix of a listener and of a SASL mechanism.
pub fn base_setting(key: &str) -> Option<&'static Setting> {
    let Some(prefixed) = key.strip_prefix("listener.name.") else { return setting(Scope::Broker, key) };
    let (_, name) = prefixed.split_once('.')?;
    setting(Scope::Broker, name).or_else(|| setting(Scope::Broker, name.split_once('.')?.1))
}

/// Reads the rows of a topic, a group or a client metrics subscription.
pub fn resource(scope: Scope, name: String, rows: &[Row]) -> Resource {
    let sources = [Source::DynamicTopic, Source::Group, Source::ClientMetrics].map(Source::code);
    // Only the synonyms show that a topic stores state of the brokers.
    let source = |row: &Row| row.synonyms.first().map_or(row.config_source, |first| first.source);
    let own = rows.iter().filter(|row| sources.contains(&source(row)));
    let effective = |name: &str| rows.iter().find(|row| row.name == name)?.value.as_deref();

    Resource {
        scope,
        name,
        overrides: own.map(|row| (row.name.clone(), row.value.clone().unwrap_or_default())).collect(),
        min_insync_replicas: effective(MIN_INSYNC_REPLICAS.name).and_then(|text| text.parse().ok()),
        max_message_bytes: effective(MAX_MESSAGE_BYTES.name).and_then(|text| text.parse().ok()),
    }
}
