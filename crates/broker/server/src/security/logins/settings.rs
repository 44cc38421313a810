//! Reads the SASL settings of a listener from the properties file and the JAAS file.

use std::collections::BTreeMap;
use std::time::Duration;

use client::http::{Endpoint, Url};
use config::keys::broker::{SASL_OAUTHBEARER_JWKS_ENDPOINT_URL as JWKS_URL, *};
use config::keys::{Key, OfBroker};
use config::{BrokerConfig, ConfigError, Layers, SecurityProtocol};
use protocol::Secret;
use sasl::LoginModule;
use sasl::server::{JwtRules, Mechanism, Rules};

use super::signing_keys::{Location, Provider};
use crate::security::preflight::Secrets;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const BEARER_MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
/// Kafka's classes whose checks Yeoul performs, below `org.apache.kafka.common.security`.
const BUILT_IN_CLASSES: [&str; 6] = [
    "plain.internals.PlainServerCallbackHandler",
    "scram.internals.ScramServerCallbackHandler",
    "oauthbearer.OAuthBearerValidatorCallbackHandler",
    "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
    "oauthbearer.DefaultJwtValidator",
    "oauthbearer.BrokerJwtValidator",
];
/// The time for a request to the OAuth provider.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the rules of a listener, and its OAuth provider if it has one.
pub(super) fn read(values: &Layers, listener: &str) -> Result<(Rules, Option<Provider>), ConfigError> {
    let common = Settings::new(values, listener, None);
    // In Kafka, -1 means no limit.
    let request_bytes_max = usize::try_from(common.values.long(SASL_SERVER_MAX_RECEIVE_SIZE));
    let request_bytes_max = request_bytes_max.unwrap_or_else(|_| values.size(SOCKET_REQUEST_MAX_BYTES));
    let mut rules = Rules { mechanisms: common.mechanisms()?, request_bytes_max, ..Rules::default() };
    let mut provider = None;

    for mechanism in rules.mechanisms.clone() {
        let settings = Settings::new(values, listener, Some(mechanism));
        settings.check_classes()?;
        let session_ms_max = settings.values.get(CONNECTIONS_MAX_REAUTH_MS);
        if session_ms_max > 0 {
            rules.session_ms_max.insert(mechanism, session_ms_max);
        }
        match mechanism {
            Mechanism::Plain => rules.passwords = settings.passwords()?,
            Mechanism::Scram(_) => {}
            Mechanism::OAuthBearer => {
                provider = Some(settings.provider()?);
                rules.jwt = settings.jwt_rules()?;
            }
        }
    }
    Ok((rules, provider))
}

/// Returns the errors of [`read`] for all mechanisms of a listener at once.
pub(crate) fn errors(values: &Layers, listener: &str, secrets: Secrets) -> Vec<ConfigError> {
    let common = Settings::new(values, listener, None);
    let mut errors: Vec<ConfigError> = common.mechanisms().err().into_iter().collect();
    for mechanism in common.values.get(SASL_ENABLED_MECHANISMS).iter().filter_map(|name| Mechanism::from_name(name)) {
        let settings = Settings::new(values, listener, Some(mechanism));
        errors.extend(settings.check_classes().err());
        match (mechanism, secrets) {
            (Mechanism::Plain, Secrets::Readable) => errors.extend(settings.passwords().err()),
            (Mechanism::OAuthBearer, Secrets::Readable) => errors.extend(settings.location().err()),
            (Mechanism::OAuthBearer, Secrets::Hidden) => errors.extend(settings.jwks_url().err()),
            _ => {}
        }
        if mechanism == Mechanism::OAuthBearer {
            errors.extend(settings.jwt_rules().err());
        }
    }
    errors
}

/// Whether the OAuth logins of a listener have groups.
pub(crate) fn reads_groups(values: &Layers, listener: &str) -> bool {
    Settings::new(values, listener, Some(Mechanism::OAuthBearer)).text(YEOUL_SASL_OAUTHBEARER_GROUPS_CLAIM).is_some()
}

/// Returns the names of the listeners that refuse OAuth tokens while a denial for a group exists, because they would
/// ignore it.
pub fn listeners_lacking_groups(config: &BrokerConfig) -> Vec<String> {
    if config.authorization.is_none() {
        return Vec::new();
    }

    let values = config.values();
    let mut names = Vec::new();
    for listener in config.network.listeners.iter().chain(&config.network.controller_listeners) {
        let name = &listener.name;
        let has_sasl = matches!(listener.protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl);
        let mechanisms = Settings::new(values, name, None).values.get(SASL_ENABLED_MECHANISMS);
        let has_tokens = has_sasl && mechanisms.iter().any(|mechanism| mechanism == Mechanism::OAuthBearer.name());
        let oauth = Settings::new(values, name, Some(Mechanism::OAuthBearer));
        if has_tokens
            && !reads_groups(values, name)
            && !oauth.values.get(YEOUL_SASL_OAUTHBEARER_ALLOW_UNVERIFIED_GROUPS)
        {
            names.push(name.clone());
        }
    }
    names
}

fn is_loopback(url: &str) -> bool {
    url.parse()
        .is_ok_and(|uri: hyper::Uri| uri.host().is_some_and(|host| config::is_loopback(host.trim_matches(['[', ']']))))
}

fn supported_mechanisms() -> String {
    Mechanism::ALL.map(Mechanism::name).join(", ")
}

/// The settings of a listener, or of one of its mechanisms.
struct Settings<'a> {
    listener: &'a str,
    /// `listener.name.LISTENER.`, followed by `MECHANISM.` if there is one.
    prefix: String,
    /// The properties file, in which the settings with a prefix have replaced the common ones.
    values: Layers,
}

impl<'a> Settings<'a> {
    fn new(all: &Layers, listener: &'a str, mechanism: Option<Mechanism>) -> Settings<'a> {
        let of_listener = format!("listener.name.{}.", listener.to_lowercase());
        let of_mechanism = mechanism.map(|mechanism| format!("{}.", mechanism.name().to_lowercase()));
        let prefix = format!("{of_listener}{}", of_mechanism.unwrap_or_default());
        let mut file = all.file.clone();
        for prefix in [&of_listener, &prefix] {
            let prefixed = all.file.iter().filter_map(|(key, value)| Some((key.strip_prefix(prefix.as_str())?, value)));
            for (key, value) in prefixed {
                file.set(key, value);
            }
        }
        Settings { listener, prefix, values: Layers { file, ..Layers::default() } }
    }

    fn text<T>(&self, key: Key<OfBroker, T>) -> Option<&str> {
        self.values.text(key).map(str::trim).filter(|text| !text.is_empty())
    }

    fn error(&self, problem: impl std::fmt::Display, hint: impl Into<String>) -> ConfigError {
        ConfigError::new(format!("listener {}: {problem}", self.listener)).with_hint(hint)
    }

    fn mechanisms(&self) -> Result<Vec<Mechanism>, ConfigError> {
        let hint = || format!("set `{}sasl.enabled.mechanisms` to some of {}", self.prefix, supported_mechanisms());
        let default = if self.values.is_set(SASL_ENABLED_MECHANISMS) { "" } else { ", Kafka's default" };
        let parse = |name: &String| {
            let unknown = || self.error(format!("Yeoul does not support the SASL mechanism {name}{default}"), hint());
            Mechanism::from_name(name).ok_or_else(unknown)
        };
        let names = self.values.get(SASL_ENABLED_MECHANISMS);
        if names.is_empty() {
            return Err(self.error("No SASL mechanisms are enabled", hint()));
        }
        names.iter().map(parse).collect()
    }

    fn check_classes(&self) -> Result<(), ConfigError> {
        let is_built_in = |class: &str| {
            let name = class.trim_start_matches("class ").strip_prefix("org.apache.kafka.common.security.");
            name.is_some_and(|name| BUILT_IN_CLASSES.contains(&name))
        };
        let handler = SASL_SERVER_CALLBACK_HANDLER_CLASS;
        let validator = SASL_OAUTHBEARER_JWT_VALIDATOR_CLASS;
        let classes = [(handler.name, self.text(handler)), (validator.name, self.text(validator))];
        let mut classes = classes.into_iter().filter_map(|(name, class)| Some((name, class?)));
        let Some((name, class)) = classes.find(|(_, class)| !is_built_in(class)) else { return Ok(()) };
        let hint = format!("remove the setting. Yeoul itself checks logins with {}", supported_mechanisms());
        Err(self.error(format!("`{name}` is {class}, but Yeoul cannot run this Java class"), hint))
    }

    /// Returns the login modules of a class. As in Kafka, `sasl.jaas.config` counts only with the prefix of a
    /// mechanism.
    fn modules(&self, class: &str) -> Result<Vec<LoginModule>, ConfigError> {
        let key = format!("{}{SASL_JAAS_CONFIG}", self.prefix);
        let hint = || format!("the form is `{class} required KEY=\"VALUE\";`");
        let modules = match self.values.file.get(&key).map(LoginModule::parse) {
            Some(parsed) => vec![parsed.map_err(|error| self.error(format!("invalid `{key}`: {error}"), hint()))?],
            None => {
                client::jaas_file().map_err(ConfigError::new)?.of_listener(self.listener).unwrap_or_default().to_vec()
            }
        };
        Ok(modules.into_iter().filter(|module| module.class == class).collect())
    }

    fn passwords(&self) -> Result<BTreeMap<String, Secret>, ConfigError> {
        let modules = self.modules(PLAIN_MODULE)?;
        if modules.is_empty() {
            let hint = format!("set `{}sasl.jaas.config={PLAIN_MODULE} required user_NAME=\"PASSWORD\";`", self.prefix);
            return Err(
                self.error("PLAIN is enabled, but no JAAS configuration with a PlainLoginModule lists its users", hint)
            );
        }
        // The first module with a user wins.
        let options = modules.iter().rev().flat_map(LoginModule::options);
        Ok(options.filter_map(|(key, value)| Some((key.strip_prefix("user_")?.to_owned(), value.clone()))).collect())
    }

    fn jwt_rules(&self) -> Result<JwtRules, ConfigError> {
        let audiences = self.values.get(SASL_OAUTHBEARER_EXPECTED_AUDIENCE);
        let issuer = self.text(SASL_OAUTHBEARER_EXPECTED_ISSUER).map(str::to_owned);
        self.require_claim("audience", SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE, !audiences.is_empty())?;
        self.require_claim("issuer", SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER, issuer.is_some())?;
        let subject_claim = self.text(SASL_OAUTHBEARER_SUB_CLAIM_NAME).unwrap_or("sub").to_owned();
        let groups_claim = self.text(YEOUL_SASL_OAUTHBEARER_GROUPS_CLAIM).map(str::to_owned);
        let clock_skew_ms = self.values.long(SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS).max(0) * 1000;
        Ok(JwtRules { audiences, issuer, subject_claim, groups_claim, clock_skew_ms })
    }

    fn require_claim(&self, claim: &str, waiver: Key<OfBroker, bool>, is_expected: bool) -> Result<(), ConfigError> {
        let key = format!("sasl.oauthbearer.expected.{claim}");
        if is_expected {
            return Ok(());
        }
        if self.values.get(waiver) {
            tracing::warn!(
                listener = self.listener,
                "the broker accepts tokens of any {claim}, because {key} is not set"
            );
            return Ok(());
        }
        let hint =
            format!("set it to the {claim} in the provider's tokens. To accept any {claim}, set `{waiver}=true`");
        Err(self.error(format!("OAUTHBEARER requires `{key}`"), hint))
    }

    fn provider(&self) -> Result<Provider, ConfigError> {
        let time = |key| Duration::from_millis(self.values.long(key).max(1).unsigned_abs());
        let refresh = time(SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS);
        let backoff = time(SASL_OAUTHBEARER_JWKS_ENDPOINT_RETRY_BACKOFF_MS);
        let backoff_max = time(SASL_OAUTHBEARER_JWKS_ENDPOINT_RETRY_BACKOFF_MAX_MS);
        Ok(Provider { location: self.location()?, refresh, backoff, backoff_max: backoff_max.max(backoff) })
    }

    /// Returns the URL of the provider's keys. None for a file.
    fn jwks_url(&self) -> Result<Option<Url>, ConfigError> {
        let hint = "set it to the provider's public keys: `https://HOST/PATH` or `file:/PATH`";
        let missing = format!("OAUTHBEARER requires `{JWKS_URL}`, because Yeoul accepts no unsigned tokens");
        let text = self.text(JWKS_URL).ok_or_else(|| self.error(missing, hint))?;
        if text.starts_with("file:") {
            return Ok(None);
        }
        let url = Url::parse(text).ok_or_else(|| self.error(format!("`{JWKS_URL}` is not a valid URL"), hint))?;
        if !url.is_https() && !is_loopback(text) {
            let problem = format!("`{JWKS_URL}` uses HTTP to another machine, so an attacker could replace the keys");
            return Err(self.error(problem, hint));
        }
        Ok(Some(url))
    }

    fn location(&self) -> Result<Location, ConfigError> {
        let Some(url) = self.jwks_url()? else {
            let path = self.text(JWKS_URL).and_then(|text| text.strip_prefix("file:")).unwrap_or_default();
            return Ok(Location::File(path.strip_prefix("//").unwrap_or(path).into()));
        };
        // Kafka takes the trust store for the provider from the options of the login module.
        let module = self.modules(BEARER_MODULE)?.into_iter().next();
        let option = |key: &str| Some(module.as_ref()?.text(key)?.to_owned());
        Ok(Location::Http(Box::new(Endpoint { timeout: FETCH_TIMEOUT, ..Endpoint::external(url, option)? })))
    }
}

#[cfg(test)]
mod tests {
    use config::Properties;
    use protocol::scram::ScramMechanism;

    use super::*;

    const OAUTH: &str = "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=file:/keys\n";

    fn rules(text: &str) -> Result<Rules, String> {
        let values = Layers { file: Properties::parse(text).unwrap(), ..Layers::default() };
        read(&values, "OUT").map(|(rules, _)| rules).map_err(|error| error.to_string())
    }

    #[test]
    fn the_setting_with_the_longest_prefix_wins() {
        let text = "sasl.enabled.mechanisms=GSSAPI\nlistener.name.out.sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512\n\
                    connections.max.reauth.ms=1\nlistener.name.out.connections.max.reauth.ms=2\n\
                    listener.name.out.scram-sha-512.connections.max.reauth.ms=3\nlistener.name.in.connections.max.reauth.ms=4";
        let expected = ScramMechanism::ALL.map(Mechanism::Scram).into_iter().zip([2, 3]).collect();
        assert_eq!(rules(text).unwrap().session_ms_max, expected);
    }

    #[test]
    fn a_listener_can_have_its_own_claim_for_groups() {
        let key = YEOUL_SASL_OAUTHBEARER_GROUPS_CLAIM;
        let provider = format!("{OAUTH}sasl.oauthbearer.expected.issuer=i\nsasl.oauthbearer.expected.audience=a");
        let claim = |lines: &str| rules(&format!("{provider}\n{lines}")).unwrap().jwt.groups_claim;

        assert_eq!(claim(""), None);
        assert_eq!(claim(&format!("{key}=groups")).as_deref(), Some("groups"));
        assert_eq!(claim(&format!("{key}=groups\nlistener.name.out.{key}=roles")).as_deref(), Some("roles"));
    }

    #[test]
    fn settings_that_would_weaken_the_login_are_errors_with_advice() {
        for (text, advice) in [
            (
                "",
                "GSSAPI, Kafka's default\nhint: set `listener.name.out.sasl.enabled.mechanisms` to some of PLAIN, SCRAM",
            ),
            ("sasl.enabled.mechanisms=PLAIN", "listener.name.out.plain.sasl.jaas.config="),
            (
                "sasl.enabled.mechanisms=PLAIN\nlistener.name.out.plain.sasl.server.callback.handler.class=a.Ldap",
                "a.Ldap",
            ),
            ("sasl.enabled.mechanisms=OAUTHBEARER", "no unsigned tokens"),
            (&format!("{OAUTH}sasl.oauthbearer.expected.issuer=i"), "expected.audience"),
            (&format!("{OAUTH}sasl.oauthbearer.allow.unverified.audience=true"), "expected.issuer"),
            (&format!("{OAUTH}{JWKS_URL}=http://example.com/keys"), "uses HTTP"),
        ] {
            let error = rules(text).unwrap_err();
            assert!(error.contains(advice), "{error}");
        }
    }
}
