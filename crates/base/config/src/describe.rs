//! The rows of a DescribeConfigs response.
//!
//! The rows equal those of Apache Kafka 4.4.0, including two surprises. Synonyms are listed only if the first setting
//! of the fallback chain has a value, and unknown settings are marked as sensitive.

use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::keys::group::{ERRORS_DEADLETTERQUEUE_TOPIC_NAME, SHARE_DELIVERY_COUNT_LIMIT};
use crate::layers::{Layers, Overrides};
use crate::logger::LogLevels;
use crate::setting::{Scope, Setting, Update, setting, settings};
use crate::topic::inherited;
use crate::value::parse;
use crate::{BrokerConfig, ShareGroups};

/// The source of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Set for the topic.
    DynamicTopic,
    /// Set for this node at runtime.
    DynamicBroker,
    /// Set for all nodes at runtime.
    DynamicDefaultBroker,
    /// The properties file or the command line.
    StaticBroker,
    /// Not set.
    Default,
    /// A logger's level.
    DynamicBrokerLogger,
    /// Set for the client metrics subscription.
    ClientMetrics,
    /// Set for the group.
    Group,
}

impl Source {
    /// Kafka's number for the source.
    pub fn code(self) -> i8 {
        match self {
            Source::DynamicTopic => 1,
            Source::DynamicBroker => 2,
            Source::DynamicDefaultBroker => 3,
            Source::StaticBroker => 4,
            Source::Default => 5,
            Source::DynamicBrokerLogger => 6,
            Source::ClientMetrics => 7,
            Source::Group => 8,
        }
    }
}

/// A setting from which the value can come, with the value that it has there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The key.
    pub name: String,
    /// The value; `None` if it is sensitive.
    pub value: Option<String>,
    /// The source of this value.
    pub source: Source,
}

/// One setting of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigRow {
    /// Kafka's key.
    pub name: String,
    /// The effective value; `None` if there is none or it is sensitive.
    pub value: Option<String>,
    /// Whether the setting cannot change at runtime.
    /// Yeoul's own topic settings have the flag too, so that MirrorMaker skips them.
    pub read_only: bool,
    /// The source of the effective value.
    pub source: Source,
    /// Whether the value is hidden.
    pub is_sensitive: bool,
    /// All sources of the value, the effective one first. Sent only if the request includes synonyms.
    pub synonyms: Vec<Synonym>,
    /// Kafka's number for the type, 0 for unknown. Sent from version 3 on.
    pub kind: i8,
    /// The description. Sent only if the request includes documentation.
    pub documentation: Option<Cow<'static, str>>,
}

/// The settings of a topic, sorted by key.
pub fn describe_topic(broker: &BrokerConfig, overrides: &Overrides) -> Vec<ConfigRow> {
    let rows = settings(Scope::Topic).iter().filter(|row| !row.internal || overrides.contains_key(row.name));
    rows.map(|row| topic_row(broker.values(), overrides, row)).collect()
}

/// The settings of a node, including unknown settings, sorted by key.
pub fn describe_broker(broker: &BrokerConfig) -> Vec<ConfigRow> {
    let layers = broker.values();
    let is_dynamic = |name: &str| layers.node.contains_key(name) || layers.cluster.contains_key(name);
    let known = settings(Scope::Broker).iter().filter(|row| !row.internal || is_dynamic(row.name));
    let dynamic = layers.node.keys().chain(layers.cluster.keys()).map(String::as_str);
    let set: BTreeSet<&str> = layers.file.iter().map(|(key, _)| key).chain(dynamic).collect();
    let unknown = set.into_iter().filter(|key| setting(Scope::Broker, key).is_none());

    let mut rows: Vec<ConfigRow> =
        known.map(|row| broker_row(layers, row)).chain(unknown.map(|key| unknown_row(layers, key))).collect();
    rows.sort_by(|a, b| a.name.cmp(&b.name));
    rows
}

/// The dynamic settings that are set for all nodes (the broker resource without a name), sorted by key.
pub fn describe_cluster_defaults(broker: &BrokerConfig) -> Vec<ConfigRow> {
    let layers = Layers { cluster: broker.values().cluster.clone(), ..Layers::default() };
    let mut rows = Vec::new();
    for key in layers.cluster.keys() {
        let mut described = match setting(Scope::Broker, key) {
            Some(row) => broker_row(&layers, row),
            None => unknown_row(&layers, key),
        };
        described.synonyms.retain(|synonym| synonym.source == Source::DynamicDefaultBroker);
        rows.push(described);
    }
    rows
}

/// The settings of a client metrics subscription, sorted by key.
pub fn describe_client_metrics(overrides: &Overrides) -> Vec<ConfigRow> {
    let row = |row: &'static Setting| {
        let own = own_value(overrides, row, Source::ClientMetrics);
        let value = own.clone().and_then(|own| own.value).or_else(|| row.default.value().map(str::to_owned));
        described(row, value, own.into_iter().collect(), false)
    };
    settings(Scope::ClientMetrics).iter().map(row).collect()
}

/// The loggers of a node with their levels, sorted by name.
pub fn describe_loggers(levels: &LogLevels) -> Vec<ConfigRow> {
    let row = |(logger, level): (&str, crate::LogLevel)| ConfigRow {
        name: logger.to_owned(),
        value: Some(level.name().to_owned()),
        read_only: false,
        source: Source::DynamicBrokerLogger,
        is_sensitive: false,
        synonyms: Vec::new(),
        kind: 0,
        documentation: Some(Cow::Borrowed("")),
    };
    levels.all().map(row).collect()
}

/// The settings of a group, sorted by key.
pub fn describe_group(broker: &BrokerConfig, overrides: &Overrides) -> Vec<ConfigRow> {
    let shown = |row: &&Setting| !row.internal || overrides.contains_key(row.name);
    settings(Scope::Group).iter().filter(shown).map(|row| group_row(broker.values(), overrides, row)).collect()
}

fn topic_row(layers: &Layers, overrides: &Overrides, row: &'static Setting) -> ConfigRow {
    let own = own_value(overrides, row, Source::DynamicTopic);
    let synonyms: Vec<Synonym> = own.clone().into_iter().chain(chain(layers, row.synonyms)).collect();
    let value = own.and_then(|own| own.value).or_else(|| inherited(layers, row));
    let described = described(row, value, synonyms, row.is_extension());
    // Tools take each value with the source `DynamicTopic` for a choice of the user.
    if row.is_state() { ConfigRow { source: Source::Default, ..described } } else { described }
}

fn group_row(layers: &Layers, overrides: &Overrides, row: &'static Setting) -> ConfigRow {
    let own = own_value(overrides, row, Source::Group);
    let broker_name = group_default(row.name);
    let inherited: Vec<Synonym> = match setting(Scope::Broker, &broker_name) {
        Some(broker) => origins(layers, broker).collect(),
        None => own_default(row).into_iter().collect(),
    };

    let synonyms: Vec<Synonym> = own.into_iter().chain(inherited).collect();
    let value = synonyms.first().and_then(|first| first.value.clone());
    let has_letters = overrides.get(ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name).is_some_and(|name| !name.trim().is_empty());
    let value = match value {
        Some(names) if row.name == ASSIGNOR_OF_STREAMS => Some(first_of(&names)),
        None if row.name == SHARE_DELIVERY_COUNT_LIMIT.name && has_letters => {
            Some(ShareGroups::DELIVERIES_BEFORE_LETTER.to_string())
        }
        value => value,
    };
    described(row, value, synonyms, false)
}

const ASSIGNOR_OF_STREAMS: &str = "streams.assignor.name";

/// The broker setting that is the default for groups.
fn group_default(name: &str) -> String {
    match name {
        ASSIGNOR_OF_STREAMS => "group.streams.assignors".to_owned(),
        own if own.starts_with("yeoul.group.") => own.to_owned(),
        _ => format!("group.{name}"),
    }
}

fn first_of(list: &str) -> String {
    list.split(',').next().unwrap_or_default().trim().to_owned()
}

fn own_value(overrides: &Overrides, row: &Setting, source: Source) -> Option<Synonym> {
    let value = overrides.get(row.name).filter(|text| parse(row, text).is_ok())?;
    Some(Synonym { name: row.name.to_owned(), value: Some(value.clone()), source })
}

fn own_default(row: &Setting) -> Option<Synonym> {
    let value = row.default.value()?.to_owned();
    Some(Synonym { name: row.name.to_owned(), value: Some(value), source: Source::Default })
}

fn broker_row(layers: &Layers, row: &'static Setting) -> ConfigRow {
    let alone = [row.name];
    let synonyms = chain(layers, fallbacks(row.name).unwrap_or(&alone));
    let value = layers.lookup(row.name).map(|text| text.trim().to_owned());
    described(row, value, synonyms, row.update == Update::ReadOnly)
}

/// The chain of broker settings with the same meaning in different units, starting at `name`.
fn fallbacks(name: &str) -> Option<&'static [&'static str]> {
    const CHAINS: [&[&str]; 4] = [
        &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
        &["log.roll.ms", "log.roll.hours"],
        &["log.roll.jitter.ms", "log.roll.jitter.hours"],
        &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
    ];
    CHAINS.into_iter().find_map(|chain| {
        let start = chain.iter().position(|known| *known == name)?;
        Some(&chain[start..])
    })
}

/// The values of all named settings, if the first one has an effective value.
fn chain(layers: &Layers, names: &[&str]) -> Vec<Synonym> {
    let rows = names.iter().filter_map(|name| setting(Scope::Broker, name));
    match names.first().and_then(|first| layers.lookup(first)) {
        Some(_) => rows.flat_map(|row| origins(layers, row)).collect(),
        None => Vec::new(),
    }
}

fn origins(layers: &Layers, row: &'static Setting) -> impl Iterator<Item = Synonym> {
    let own = set_under(layers, row.name).into_iter().chain([(row.default.value(), Source::Default)]);
    own.filter_map(|(text, source)| {
        let text = text.filter(|text| parse(row, text).is_ok())?;
        let value = if row.is_sensitive() { None } else { Some(text.trim().to_owned()) };
        Some(Synonym { name: row.name.to_owned(), value, source })
    })
}

/// The values of a setting in each layer, in order of precedence.
fn set_under<'a>(layers: &'a Layers, name: &str) -> [(Option<&'a str>, Source); 3] {
    [
        (layers.node.get(name).map(String::as_str), Source::DynamicBroker),
        (layers.cluster.get(name).map(String::as_str), Source::DynamicDefaultBroker),
        (layers.file.get(name), Source::StaticBroker),
    ]
}

fn described(row: &'static Setting, value: Option<String>, synonyms: Vec<Synonym>, read_only: bool) -> ConfigRow {
    ConfigRow {
        name: row.name.to_owned(),
        value: if row.is_sensitive() { None } else { value },
        read_only,
        source: synonyms.first().map_or(Source::Default, |first| first.source),
        is_sensitive: row.is_sensitive(),
        synonyms,
        kind: row.kind.code(),
        documentation: Some(row.doc()),
    }
}

/// Whether the value of a key must stay secret: that of a password, and that of an unknown setting.
pub fn is_sensitive(scope: Scope, key: &str) -> bool {
    let of_listener = || key.strip_prefix("listener.name.").and_then(base_of);
    crate::setting(scope, key).or_else(of_listener).is_none_or(Setting::is_sensitive)
}

/// Describes a key without a row in the table. A key with a listener prefix has the type of the setting without the
/// prefix, and falls back to it.
fn unknown_row(layers: &Layers, key: &str) -> ConfigRow {
    let base = key.strip_prefix("listener.name.").and_then(base_of);
    let is_sensitive = base.is_none_or(Setting::is_sensitive);
    let own = set_under(layers, key).into_iter().filter_map(|(text, source)| {
        let text = text?;
        let value = if is_sensitive { None } else { Some(text.to_owned()) };
        Some(Synonym { name: key.to_owned(), value, source })
    });

    let synonyms: Vec<Synonym> = own.chain(base.into_iter().flat_map(|row| origins(layers, row))).collect();
    ConfigRow {
        name: key.to_owned(),
        value: synonyms.first().and_then(|first| first.value.clone()),
        read_only: true,
        source: synonyms.first().map_or(Source::Default, |first| first.source),
        is_sensitive,
        synonyms,
        kind: base.map_or(0, |row| row.kind.code()),
        documentation: None,
    }
}

/// The longest setting name with which the key of a listener ends.
fn base_of(key: &str) -> Option<&'static Setting> {
    let ends = |row: &&Setting| key.strip_suffix(row.name).is_some_and(|before| before.ends_with('.'));
    settings(Scope::Broker).iter().filter(ends).max_by_key(|row| row.name.len())
}
