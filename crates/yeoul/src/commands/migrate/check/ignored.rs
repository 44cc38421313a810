//! The consequences of values that Yeoul accepts but does not follow.

use config::Setting;

use super::described::base_setting;
use super::findings::{Area, Severity};

const KAFKA_SECURITY_PACKAGE: &str = "org.apache.kafka.common.security.";
const JMX_REPORTER: &str = "org.apache.kafka.common.metrics.JmxReporter";

/// The effect of a setting on the move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Yeoul follows the setting, or the value is the default.
    None,
    /// Yeoul ignores the setting. Only tuning or tests need it.
    Harmless,
    /// The node behaves differently. The text continues a sentence after "but".
    Difference(Severity, Area, String),
}

/// Judges a value of a setting in any scope.
pub fn effect(row: &Setting, value: &str) -> Effect {
    let value = value.trim();
    if value.is_empty() || is_default(row, value) {
        return Effect::None;
    }

    let blocker = security_or_data(row.name, value).map(|(area, text)| (Severity::Blocker, area, text.to_owned()));
    let warning = || plugin(row.name, value).map(|text| (Severity::Warning, Area::Plugins, text.to_owned()));
    match blocker.or_else(warning).or_else(|| algorithms(row.name, value)) {
        Some((severity, area, text)) => Effect::Difference(severity, area, text),
        None if row.is_supported() => Effect::None,
        None => Effect::Harmless,
    }
}

/// Says how a client could notice that Yeoul ignores a broker's setting. The text continues a sentence after "but".
pub fn noticeable_difference(key: &str, value: &str) -> Option<String> {
    let row = base_setting(key).filter(|row| !row.is_supported())?;
    match effect(row, value) {
        Effect::Difference(_, _, text) => Some(text),
        Effect::None | Effect::Harmless => None,
    }
}

fn is_default(row: &Setting, value: &str) -> bool {
    row.default.value().is_some_and(|default| {
        default.trim_start_matches("class ").eq_ignore_ascii_case(value.trim_start_matches("class "))
    })
}

fn security_or_data(name: &str, value: &str) -> Option<(Area, &'static str)> {
    let is_one_of = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(value));
    let is_built_in = value.starts_with(KAFKA_SECURITY_PACKAGE) && !value.ends_with("JwtBearerJwtRetriever");
    Some(match name {
        "principal.builder.class" | "ssl.engine.factory.class" => (Area::Plugins, "Yeoul runs no Java classes"),
        "sasl.login.class"
        | "sasl.login.callback.handler.class"
        | "sasl.client.callback.handler.class"
        | "sasl.oauthbearer.jwt.retriever.class"
            if !is_built_in =>
        {
            (Area::Plugins, "Yeoul logs in at other nodes only with the credentials in its settings")
        }
        "sasl.oauthbearer.assertion.file" | "sasl.oauthbearer.assertion.private.key.file" => {
            (Area::Listeners, "Yeoul requests tokens only with a client secret")
        }
        "security.providers" | "ssl.provider" if !is_one_of(&["SunJSSE"]) => {
            (Area::Plugins, "Yeoul uses only its own cryptography")
        }
        "ssl.keymanager.algorithm" | "ssl.trustmanager.algorithm"
            if !is_one_of(&["PKIX", "SunPKIX", "SunX509", "NewSunX509", "X509"]) =>
        {
            (Area::Plugins, "Yeoul takes keys and certificates only from its stores")
        }
        "ssl.keystore.type" | "ssl.truststore.type" if !is_one_of(&["JKS", "PKCS12", "PEM"]) => (
            Area::Listeners,
            "Yeoul reads only PKCS12, JKS and PEM. `keytool -importkeystore -deststoretype PKCS12` converts a store",
        ),
        "group.share.persister.class.name" | "group.share.dlq.manager.class.name" => {
            (Area::Plugins, "Yeoul stores the state and the dead letters of share groups only in topics")
        }
        "max.decompressed.message.bytes" => (Area::Settings, "Yeoul does not reject records by this limit"),
        _ => return None,
    })
}

fn plugin(name: &str, value: &str) -> Option<&'static str> {
    let has_other = |known: &[&str]| value.split(',').any(|entry| !known.contains(&entry.trim()));
    Some(match name {
        "metric.reporters" | "kafka.metrics.reporters" if has_other(&[JMX_REPORTER]) => {
            "Yeoul calls no reporters. It serves Prometheus metrics at `yeoul.http.listener`"
        }
        "group.share.assignors"
            if has_other(&["simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"]) =>
        {
            "Yeoul uses only the assignor `simple`"
        }
        "group.streams.assignors" | "streams.assignor.name" if has_other(&["sticky"]) => {
            "Yeoul uses only the assignor `sticky`"
        }
        "group.streams.num.warmup.replicas" if value != "0" => "Yeoul assigns no warm-up tasks",
        "group.streams.topology.description.plugin.class" => "Yeoul runs no Java classes",
        _ => return None,
    })
}

fn algorithms(name: &str, value: &str) -> Option<(Severity, Area, String)> {
    let settings = tls::Settings::without_files(|key| (key == name).then(|| value.to_owned()));
    let omitted = settings.omitted_algorithms().join(", ");
    if omitted.is_empty() {
        return None;
    }

    let text = format!("Yeoul does not offer {omitted}, so clients that need them cannot connect");
    Some((Severity::Warning, Area::Listeners, text))
}
