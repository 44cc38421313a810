//! Subscriptions to client metrics (KIP-714).

use crate::Pattern;
use crate::keys::client_metrics::{INTERVAL_MS, MATCH, METRICS};
use crate::keys::{Key, OfClientMetrics, ValueType};
use crate::layers::Overrides;
use crate::setting::{Scope, setting, settings};
use crate::value::parse;

/// Default interval in milliseconds between two pushes.
pub const PUSH_INTERVAL_DEFAULT_MS: i32 = 5 * 60 * 1000;
const PUSH_INTERVAL_MIN_MS: i32 = 100;
const PUSH_INTERVAL_MAX_MS: i32 = 60 * 60 * 1000;

/// An attribute of a client by which a subscription selects clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientAttribute {
    /// `client_instance_id`: the id that the broker assigned.
    InstanceId,
    /// `client_id`.
    ClientId,
    /// `client_software_name`.
    SoftwareName,
    /// `client_software_version`.
    SoftwareVersion,
    /// `client_source_address`.
    SourceAddress,
    /// `client_source_port`.
    SourcePort,
}

impl ClientAttribute {
    fn from_name(name: &str) -> Option<ClientAttribute> {
        match name {
            "client_instance_id" => Some(ClientAttribute::InstanceId),
            "client_id" => Some(ClientAttribute::ClientId),
            "client_software_name" => Some(ClientAttribute::SoftwareName),
            "client_software_version" => Some(ClientAttribute::SoftwareVersion),
            "client_source_address" => Some(ClientAttribute::SourceAddress),
            "client_source_port" => Some(ClientAttribute::SourcePort),
            _ => None,
        }
    }
}

/// The reason why settings are rejected, by Kafka's error code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// INVALID_CONFIG, with Kafka's message.
    Config(String),
    /// INVALID_REQUEST, with Kafka's message.
    Request(String),
}

/// A subscription: the selected clients, the requested metrics and the push interval.
#[derive(Clone, Debug)]
pub struct ClientMetricsConfig {
    /// `metrics`: prefixes of metric names; `*` for all.
    pub metrics: Vec<String>,
    /// `interval.ms`.
    pub push_interval_ms: i32,
    patterns: Vec<(ClientAttribute, Pattern)>,
}

impl ClientMetricsConfig {
    /// Reads a subscription from its settings.
    pub fn resolve(overrides: &Overrides) -> Result<ClientMetricsConfig, Fault> {
        if let Some(name) = overrides.keys().find(|name| setting(Scope::ClientMetrics, name).is_none()) {
            return Err(Fault::Request(format!("Unknown client metrics configuration: {name}")));
        }
        for row in settings(Scope::ClientMetrics) {
            if let Some(text) = overrides.get(row.name) {
                parse(row, text).map_err(Fault::Config)?;
            }
        }

        Ok(ClientMetricsConfig {
            metrics: own(overrides, METRICS).unwrap_or_default(),
            push_interval_ms: push_interval_ms(overrides)?,
            patterns: own(overrides, MATCH).iter().flatten().map(|word| pattern(word)).collect::<Result<_, _>>()?,
        })
    }

    /// Whether the subscription applies to a client. Each pattern must match the whole attribute.
    pub fn matches<'a>(&self, attribute: impl Fn(ClientAttribute) -> &'a str) -> bool {
        self.patterns.iter().all(|(of, pattern)| pattern.is_match(attribute(*of)))
    }
}

/// Checks the settings of a subscription.
pub fn validate_client_metrics(overrides: &Overrides) -> Result<(), Fault> {
    ClientMetricsConfig::resolve(overrides).map(drop)
}

fn own<T: ValueType>(overrides: &Overrides, key: Key<OfClientMetrics, T>) -> Option<T> {
    T::from_text(overrides.get(key.name)?)
}

fn push_interval_ms(overrides: &Overrides) -> Result<i32, Fault> {
    match own(overrides, INTERVAL_MS).unwrap_or(PUSH_INTERVAL_DEFAULT_MS) {
        number @ PUSH_INTERVAL_MIN_MS..=PUSH_INTERVAL_MAX_MS => Ok(number),
        number => Err(Fault::Request(format!(
            "Invalid value {number} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
        ))),
    }
}

/// Parses `attribute=pattern`.
fn pattern(word: &str) -> Result<(ClientAttribute, Pattern), Fault> {
    let illegal = || Fault::Config(format!("Illegal client matching pattern: {word}"));
    let (name, pattern) = word.split_once('=').ok_or_else(illegal)?;
    let attribute = ClientAttribute::from_name(name.trim()).ok_or_else(illegal)?;

    let pattern = pattern.trim();
    if pattern.is_empty() || pattern.contains('=') {
        return Err(illegal());
    }
    Ok((attribute, Pattern::new(pattern).ok_or_else(illegal)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(pairs: &[(&str, &str)]) -> Result<ClientMetricsConfig, Fault> {
        let overrides = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        ClientMetricsConfig::resolve(&overrides)
    }

    #[test]
    fn a_subscription_applies_if_every_pattern_matches_its_whole_attribute() {
        let config = resolve(&[("match", "client_id=a.*,client_software_name=lib.+")]).expect("both are patterns");
        let client = |id: &'static str, software: &'static str| {
            config.matches(|attribute| match attribute {
                ClientAttribute::ClientId => id,
                ClientAttribute::SoftwareName => software,
                _ => "",
            })
        };
        assert!(client("abc", "librdkafka"));
        assert!(!client("abc", "my-librdkafka"));
        assert!(!client("b", "librdkafka"));
        assert!(resolve(&[]).expect("valid settings").matches(|_| ""));
    }

    #[test]
    fn a_pattern_that_needs_too_much_memory_is_rejected() {
        assert!(resolve(&[("match", r"client_id=[\w.-]+")]).is_ok());
        assert!(resolve(&[("match", r"client_id=(?:(?:\w{50}){50}){50}")]).is_err());
    }

    #[test]
    fn invalid_settings_are_rejected_with_apache_kafkas_messages() {
        let config = |message: &str| Some(Fault::Config(message.to_owned()));
        let request = |message: &str| Some(Fault::Request(message.to_owned()));
        let recorded = [
            (
                "interval.ms",
                "99",
                request("Invalid value 99 for interval.ms, interval must be between 100 and 3600000 (1 hour)"),
            ),
            ("interval.ms", "x", config("Invalid value x for configuration interval.ms: Not a number of type INT")),
            ("match", "foo=bar", config("Illegal client matching pattern: foo=bar")),
            ("match", "client_id=[", config("Illegal client matching pattern: client_id=[")),
            ("match", "client_id", config("Illegal client matching pattern: client_id")),
            ("match", "client_id=a=b", config("Illegal client matching pattern: client_id=a=b")),
            ("foo", "bar", request("Unknown client metrics configuration: foo")),
            ("metrics", "*", None),
            ("interval.ms", "100", None),
        ];
        for (name, value, fault) in recorded {
            assert_eq!(resolve(&[(name, value)]).err(), fault, "{name}={value}");
        }
    }
}
