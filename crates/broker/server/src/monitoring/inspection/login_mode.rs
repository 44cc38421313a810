//! Decides from the settings whether the console needs a login, and which listener provides users and certificate.
//! Pure.

use config::keys::broker::SASL_ENABLED_MECHANISMS;
use config::{BrokerConfig, ConfigError, Listener, SecurityProtocol, requires_certificate};
use protocol::scram::ScramMechanism;
use sasl::server::Mechanism;

use crate::security::logins::reads_groups;

/// How viewers log in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginMode {
    /// All viewers are `User:ANONYMOUS`, as on a listener without authentication. Only on a loopback address.
    Anonymous,
    /// Viewers log in as users of a listener. OAuth tokens can work too.
    Password {
        /// The name of a listener with SCRAM or PLAIN.
        listener: String,
    },
    /// No listener accepts passwords, so each request needs an OAuth token.
    Token,
    /// The console needs a login, but has no users. It must show no data.
    Unavailable(NoLogin),
}

/// The reason why the console needs a login that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoLogin {
    /// The broker has no authentication, and other machines can reach the HTTP listener.
    BeyondLoopback,
    /// The broker authenticates its clients, but with neither a password nor a token that the console can accept.
    NoPasswords,
    /// The console's listener accepts only tokens, but ignores the groups that another listener reads from them.
    IgnoredGroups,
}

impl LoginMode {
    /// Returns the mode for an HTTP listener.
    ///
    /// # Errors
    /// If `yeoul.console.listener.name` is not a listener for clients.
    pub fn of(config: &BrokerConfig, is_loopback: bool) -> Result<LoginMode, ConfigError> {
        Ok(match console_listener(config)? {
            Some(listener) if accepts_passwords(config, listener) => {
                LoginMode::Password { listener: listener.name.clone() }
            }
            Some(_) if token_listener(config).is_some() => LoginMode::Token,
            Some(listener) if has_sasl(listener) && listener_without_groups(config).is_some() => {
                LoginMode::Unavailable(NoLogin::IgnoredGroups)
            }
            Some(listener) if authenticates(config, listener) => LoginMode::Unavailable(NoLogin::NoPasswords),
            Some(_) if is_loopback => LoginMode::Anonymous,
            _ => LoginMode::Unavailable(NoLogin::BeyondLoopback),
        })
    }
}

/// Whether the HTTP listener must hide names from requests without a login. A broker follows the console's listener,
/// and a node that is only a controller follows its controller listeners.
pub fn is_secured(config: &BrokerConfig) -> bool {
    match console_listener(config) {
        Ok(Some(listener)) => authenticates(config, listener),
        Ok(None) => config.network.controller_listeners.iter().any(|listener| authenticates(config, listener)),
        Err(_) => true,
    }
}

/// Returns the listener in `yeoul.console.listener.name`, or else the most protected one.
/// `None` if the node is not a broker.
fn console_listener(config: &BrokerConfig) -> Result<Option<&Listener>, ConfigError> {
    let listeners = &config.network.listeners;
    let name = match &config.monitoring.console_listener {
        Some(name) if !listeners.is_empty() => name,
        _ => return Ok(most_protected(config, listeners.iter())),
    };
    listeners.iter().find(|listener| listener.name == *name).map(Some).ok_or_else(|| {
        let names: Vec<&str> = listeners.iter().map(|listener| listener.name.as_str()).collect();
        ConfigError::new(format!("`yeoul.console.listener.name` is {name}, which is not a listener for clients"))
            .with_hint(format!("use one of {}", names.join(", ")))
    })
}

/// Returns the one listener whose rules verify the OAuth tokens of viewers, so that a viewer cannot choose the rules.
pub(super) fn token_listener(config: &BrokerConfig) -> Option<&Listener> {
    let has_groups = |listener: &Listener| reads_groups(config.values(), &listener.name);
    // The rules of a listener without the claim would escape the denials for groups.
    let needs_groups =
        config.network.listeners.iter().any(|listener| has_tokens(config, listener) && has_groups(listener));

    let candidates = token_candidates(config).into_iter().filter(|listener| has_groups(listener) == needs_groups);
    candidates.min_by_key(|listener| (listener.name == config.network.inter_broker_listener, !has_tls(listener)))
}

/// Returns a listener that would verify the tokens of viewers if it read their groups. `None` if tokens work.
pub fn listener_without_groups(config: &BrokerConfig) -> Option<&Listener> {
    if token_listener(config).is_some() {
        return None;
    }
    token_candidates(config).into_iter().next()
}

fn token_candidates(config: &BrokerConfig) -> Vec<&Listener> {
    let of_https = tls_listener(config).ok().flatten().map(|listener| &listener.name);
    let with_tokens = config.network.listeners.iter().filter(|listener| has_tokens(config, listener));
    with_tokens
        .filter(|listener| config.monitoring.console_listener.as_ref().is_none_or(|name| *name == listener.name))
        .filter(|listener| !requires_certificate(config.values(), listener) || of_https == Some(&listener.name))
        .collect()
}

fn has_tokens(config: &BrokerConfig, listener: &Listener) -> bool {
    mechanisms(config, listener).contains(&Mechanism::OAuthBearer)
}

fn most_protected<'a>(config: &BrokerConfig, listeners: impl Iterator<Item = &'a Listener>) -> Option<&'a Listener> {
    listeners.min_by_key(|listener| {
        let is_for_brokers = listener.name == config.network.inter_broker_listener;
        (!accepts_passwords(config, listener), !authenticates(config, listener), is_for_brokers, !has_tls(listener))
    })
}

/// Returns the listener for the commands on pages.
/// In a container, the console's listener is on loopback and only provides the login.
pub(super) fn command_listener(config: &BrokerConfig) -> Option<&Listener> {
    let own = console_listener(config).ok()?;
    let is_reachable = |listener: &&Listener| !config::is_loopback(&listener.host);
    let reachable = config.network.listeners.iter().filter(is_reachable);
    own.filter(is_reachable).or_else(|| most_protected(config, reachable)).or(own)
}

/// Returns the listener whose certificate the HTTP listener presents. `None` without HTTPS.
pub(crate) fn tls_listener(config: &BrokerConfig) -> Result<Option<&Listener>, ConfigError> {
    if !config.monitoring.http_uses_tls {
        return Ok(None);
    }
    let others = config.network.listeners.iter().chain(&config.network.controller_listeners);
    let found = console_listener(config)?.into_iter().chain(others).find(|listener| has_tls(listener));
    found.map(Some).ok_or_else(|| {
        ConfigError::new("`yeoul.http.ssl.enable` is true, but no listener uses TLS, so there is no certificate")
            .with_hint(
                "use SSL or SASL_SSL for a listener, or create certificates and settings with `yeoul security init`",
            )
    })
}

pub(crate) fn has_tls(listener: &Listener) -> bool {
    matches!(listener.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
}

fn has_sasl(listener: &Listener) -> bool {
    matches!(listener.protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
}

pub(crate) fn authenticates(config: &BrokerConfig, listener: &Listener) -> bool {
    has_sasl(listener) || requires_certificate(config.values(), listener)
}

/// If the listener requires a certificate too, only HTTPS can demand both.
fn accepts_passwords(config: &BrokerConfig, listener: &Listener) -> bool {
    mechanisms(config, listener).iter().any(|mechanism| *mechanism != Mechanism::OAuthBearer)
        && (config.monitoring.http_uses_tls || !requires_certificate(config.values(), listener))
}

fn mechanisms(config: &BrokerConfig, listener: &Listener) -> Vec<Mechanism> {
    if !has_sasl(listener) {
        return Vec::new();
    }

    let values = config.values();
    let key = SASL_ENABLED_MECHANISMS;
    let names = values.own_text_of_listener(&listener.name, key).or_else(|| values.text(key));
    names.unwrap_or_default().split(',').filter_map(|name| Mechanism::from_name(name.trim())).collect()
}

/// Returns the SCRAM mechanisms that at least one listener for clients accepts.
pub fn scram_mechanisms(config: &BrokerConfig) -> Vec<ScramMechanism> {
    let enabled = Vec::from_iter(config.network.listeners.iter().flat_map(|listener| mechanisms(config, listener)));
    ScramMechanism::ALL.into_iter().filter(|scram| enabled.contains(&Mechanism::Scram(*scram))).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const NO_PASSWORDS: LoginMode = LoginMode::Unavailable(NoLogin::NoPasswords);
    const OAUTH: &str = "sasl.enabled.mechanisms=OAUTHBEARER";
    const SCRAM: &str = "sasl.enabled.mechanisms=SCRAM-SHA-256";

    /// Returns the settings of a broker with the inter-broker listener A and the listener B.
    fn config(a: &str, b: &str, pairs: &[&str]) -> BrokerConfig {
        let mut properties = BrokerConfig::standalone(Path::new("/data"));
        properties.set("listeners", "A://:9092,B://:9094,CONTROLLER://:9093");
        properties.set("inter.broker.listener.name", "A");
        properties.set("listener.security.protocol.map", format!("A:{a},B:{b},CONTROLLER:PLAINTEXT"));
        for pair in pairs.iter() {
            properties.set_pair(pair).unwrap();
        }
        BrokerConfig::of_stopped_node(&properties).unwrap().0
    }

    fn mode(a: &str, b: &str, pairs: &[&str]) -> LoginMode {
        LoginMode::of(&config(a, b, pairs), true).unwrap()
    }

    fn password(listener: &str) -> LoginMode {
        LoginMode::Password { listener: listener.to_owned() }
    }

    #[test]
    fn viewers_are_anonymous_only_on_loopback_and_without_authentication() {
        assert_eq!(mode("PLAINTEXT", "SSL", &[]), LoginMode::Anonymous);
        let exposed = LoginMode::of(&config("PLAINTEXT", "SSL", &[]), false).unwrap();
        assert_eq!(exposed, LoginMode::Unavailable(NoLogin::BeyondLoopback));
        assert_eq!(mode("SASL_PLAINTEXT", "PLAINTEXT", &[SCRAM]), password("A"));
        assert_eq!(mode("PLAINTEXT", "SSL", &["ssl.client.auth=required"]), NO_PASSWORDS);
        assert_eq!(mode("PLAINTEXT", "SASL_SSL", &[OAUTH]), LoginMode::Token);
    }

    fn verifier(pairs: &[&str]) -> Option<String> {
        token_listener(&config("SASL_SSL", "SASL_SSL", pairs)).map(|listener| listener.name.clone())
    }

    #[test]
    fn one_listener_verifies_tokens_and_it_never_ignores_their_groups() {
        let groups_on_a = "listener.name.a.oauthbearer.yeoul.sasl.oauthbearer.groups.claim=groups";
        assert_eq!(verifier(&[SCRAM]), None);
        assert_eq!(verifier(&[OAUTH]).as_deref(), Some("B"));
        assert_eq!(verifier(&[OAUTH, "yeoul.console.listener.name=A"]).as_deref(), Some("A"));
        assert_eq!(verifier(&[OAUTH, groups_on_a]).as_deref(), Some("A"));
        assert_eq!(verifier(&[OAUTH, groups_on_a, "yeoul.console.listener.name=B"]), None);
    }

    #[test]
    fn a_listener_that_lacks_only_the_groups_is_named_as_the_reason() {
        let groups_on_a = "listener.name.a.oauthbearer.yeoul.sasl.oauthbearer.groups.claim=groups";
        let pairs = [OAUTH, groups_on_a, "yeoul.console.listener.name=B"];
        let named = |pairs: &[&str]| {
            listener_without_groups(&config("SASL_SSL", "SASL_SSL", pairs)).map(|listener| listener.name.clone())
        };

        assert_eq!(named(&pairs[..2]), None);
        assert_eq!(named(&pairs[..]).as_deref(), Some("B"));
        assert_eq!(mode("SASL_SSL", "SASL_SSL", &pairs), LoginMode::Unavailable(NoLogin::IgnoredGroups));
    }

    #[test]
    fn a_token_does_not_replace_a_required_certificate() {
        let only_b = "listener.name.b.sasl.enabled.mechanisms=OAUTHBEARER";
        let with_https = [SCRAM, only_b, "listener.name.b.ssl.client.auth=required", "yeoul.http.ssl.enable=true"];
        assert_eq!(verifier(&with_https[..2]).as_deref(), Some("B"));
        assert_eq!(verifier(&with_https[..3]), None);
        // HTTPS follows the listener A, which demands no certificate.
        assert_eq!(verifier(&with_https), None);
        assert_eq!(verifier(&[&with_https[..], &["yeoul.console.listener.name=B"]].concat()).as_deref(), Some("B"));
    }

    #[test]
    fn the_listener_for_clients_wins_unless_the_setting_names_another_one() {
        assert_eq!(mode("SASL_SSL", "SASL_PLAINTEXT", &[SCRAM]), password("B"));
        assert_eq!(mode("SASL_SSL", "SASL_SSL", &[SCRAM, "yeoul.console.listener.name=a"]), password("A"));
        assert_eq!(mode("PLAINTEXT", "SASL_SSL", &[SCRAM, "yeoul.console.listener.name=A"]), LoginMode::Anonymous);
        let wrong = config("SSL", "SSL", &["yeoul.console.listener.name=CONTROLLER"]);
        assert!(LoginMode::of(&wrong, true).unwrap_err().to_string().contains("use one of A, B"));
    }

    #[test]
    fn commands_prefer_a_listener_that_other_machines_can_reach() {
        let chosen = |(a, b): (&str, &str)| {
            let listeners = format!("listeners=A://{a}:9092,B://{b}:9094,CONTROLLER://:9093");
            command_listener(&config("PLAINTEXT", "SASL_PLAINTEXT", &[SCRAM, &listeners])).unwrap().name.clone()
        };
        assert_eq!([("", ""), ("", "127.0.0.1"), ("127.0.0.1", "127.0.0.1")].map(chosen), ["B", "A", "B"]);
    }

    #[test]
    fn a_password_does_not_replace_a_required_certificate() {
        let both = [SCRAM, "listener.name.b.ssl.client.auth=required", "yeoul.http.ssl.enable=true"];
        assert_eq!(mode("SSL", "SASL_SSL", &both[..2]), NO_PASSWORDS);
        assert_eq!(mode("SSL", "SASL_SSL", &both), password("B"));
        assert_eq!(tls_listener(&config("SSL", "SASL_SSL", &both)).unwrap().unwrap().name, "B");
        assert!(tls_listener(&config("PLAINTEXT", "PLAINTEXT", &both)).is_err());
    }
}
