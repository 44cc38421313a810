//! Subscriptions to client metrics (KIP-714). Yeoul only checks and stores them, for migrations and Kafka's tool.

use std::ops::RangeInclusive;

use crate::Pattern;
use crate::keys::client_metrics::{INTERVAL_MS, MATCH};
use crate::keys::{Key, OfClientMetrics, ValueType};
use crate::layers::Overrides;
use crate::setting::{Scope, setting, settings};
use crate::value::parse;

const PUSH_INTERVALS_MS: RangeInclusive<i32> = 100..=60 * 60 * 1000;

/// The attributes by which a subscription selects clients.
const CLIENT_ATTRIBUTES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// The reason why settings are rejected, by Kafka's error code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// INVALID_CONFIG, with Kafka's message.
    Config(String),
    /// INVALID_REQUEST, with Kafka's message.
    Request(String),
}

/// Checks the settings of a subscription.
pub fn validate_client_metrics(overrides: &Overrides) -> Result<(), Fault> {
    if let Some(name) = overrides.keys().find(|name| setting(Scope::ClientMetrics, name).is_none()) {
        return Err(Fault::Request(format!("Unknown client metrics configuration: {name}")));
    }
    for row in settings(Scope::ClientMetrics) {
        if let Some(text) = overrides.get(row.name) {
            parse(row, text).map_err(Fault::Config)?;
        }
    }

    if let Some(interval_ms) = own(overrides, INTERVAL_MS)
        && !PUSH_INTERVALS_MS.contains(&interval_ms)
    {
        return Err(Fault::Request(format!(
            "Invalid value {interval_ms} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
        )));
    }

    match own(overrides, MATCH).iter().flatten().find(|word| !is_selector(word)) {
        Some(word) => Err(Fault::Config(format!("Illegal client matching pattern: {word}"))),
        None => Ok(()),
    }
}

fn own<T: ValueType>(overrides: &Overrides, key: Key<OfClientMetrics, T>) -> Option<T> {
    T::from_text(overrides.get(key.name)?)
}

/// Whether a word has the form `attribute=pattern`.
fn is_selector(word: &str) -> bool {
    let Some((attribute, pattern)) = word.split_once('=') else { return false };
    let pattern = pattern.trim();
    CLIENT_ATTRIBUTES.contains(&attribute.trim())
        && !pattern.is_empty()
        && !pattern.contains('=')
        && Pattern::new(pattern).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn validate(pairs: &[(&str, &str)]) -> Result<(), Fault> {
        let overrides = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        validate_client_metrics(&overrides)
    }

    #[test]
    fn a_pattern_that_needs_too_much_memory_is_rejected() {
        assert!(validate(&[("match", r"client_id=[\w.-]+")]).is_ok());
        assert!(validate(&[("match", r"client_id=(?:(?:\w{50}){50}){50}")]).is_err());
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
            assert_eq!(validate(&[(name, value)]).err(), fault, "{name}={value}");
        }
    }
}
