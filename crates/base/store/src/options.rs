//! The options of a bucket's HTTP client. `object_store` only collects them, so this crate must apply or refuse each
//! one.

use std::collections::BTreeMap;
use std::fmt;

use object_store::ClientConfigKey;

use crate::StoreError;

const TRUST_STORE: &str = "ssl.truststore.location";

/// Where the user of a program can set an option.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Origin {
    /// `rsm.config.*`, or the provider's variables.
    Settings,
    /// Only the provider's variables.
    Environment,
}

#[derive(Clone)]
pub(crate) struct Options {
    /// The start of the provider's variables, such as `AWS_`.
    provider: &'static str,
    origin: Origin,
    /// The user's spelling and the value for each name of the form `proxy.url`.
    entries: BTreeMap<String, (String, String)>,
}

impl Options {
    /// The settings override the variables.
    pub(crate) fn new(
        provider: &'static str,
        origin: Origin,
        variables: impl Iterator<Item = (String, String)>,
        settings: &[(String, String)],
    ) -> Result<Options, StoreError> {
        let variables = variables.map(|(name, value)| (plain_name(provider, &name), (name, value)));
        let settings = settings
            .iter()
            .map(|(name, value)| (plain_name(provider, name), (format!("rsm.config.{name}"), value.clone())));
        let options = Options { provider, origin, entries: variables.chain(settings).collect() };

        for (name, (_, value)) in &options.entries {
            options.check(name, value)?;
        }
        Ok(options)
    }

    /// Returns the options for a service that no proxy can reach.
    pub(crate) fn of_local_service(&self) -> Options {
        let mut options = self.clone();
        for (name, value) in [("allow.http", "true"), ("proxy.excludes", "*")] {
            options.entries.insert(name.into(), (name.into(), value.into()));
        }
        options
    }

    fn check(&self, name: &str, value: &str) -> Result<(), StoreError> {
        use ClientConfigKey::*;
        let Ok(key) = name.replace('.', "_").parse::<ClientConfigKey>() else { return Ok(()) };
        let problem = match (key, boolean(value)) {
            (ProxyUrl | ProxyExcludes | UserAgent | DefaultContentType, _)
            | (AllowHttp, Some(_))
            | (Http1Only, Some(true))
            | (AllowInvalidCertificates | NoSystemCertificates | Http2Only | RandomizeAddresses, Some(false)) => {
                return Ok(());
            }
            (AllowHttp, None) => "must be true or false".to_owned(),
            (AllowInvalidCertificates | NoSystemCertificates | ProxyCaCertificate, _) => {
                format!(
                    "is not supported. Remove it, and name a file with the trusted certificates in `{}`",
                    self.name_of(TRUST_STORE)
                )
            }
            _ => {
                "is not supported, because the store uses HTTP/1.1 with fixed timeouts and pools. Remove it".to_owned()
            }
        };
        Err(StoreError::Invalid(format!("`{}` {problem}", self.name_of(name))))
    }

    pub(crate) fn get(&self, name: &str) -> Option<String> {
        self.entries.get(name).map(|(_, value)| value.clone())
    }

    /// The default is that of `object_store`.
    pub(crate) fn allows_http(&self) -> bool {
        self.get("allow.http").and_then(|value| boolean(&value)).unwrap_or(self.provider == "GOOGLE_")
    }

    /// Returns the setting or variable that changes an option.
    pub(crate) fn name_of(&self, name: &str) -> String {
        match self.entries.get(name) {
            Some((spelling, _)) => spelling.clone(),
            None if self.origin == Origin::Settings => format!("rsm.config.{name}"),
            None if name == TRUST_STORE => "SSL_CERT_FILE".to_owned(),
            None => format!("{}{}", self.provider, name.to_ascii_uppercase().replace('.', "_")),
        }
    }

    pub(crate) fn with_names(&self, message: &str) -> String {
        tls::http::with_names(message, |name| self.name_of(name))
    }
}

/// Prints no values, because they include credentials.
impl fmt::Debug for Options {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Options").finish_non_exhaustive()
    }
}

/// Turns `AWS_PROXY_URL` and `proxy_url` into `proxy.url`.
pub(crate) fn plain_name(provider: &str, name: &str) -> String {
    let name = name.to_ascii_uppercase().replace(['.', '-'], "_");
    name.strip_prefix(provider).unwrap_or(&name).to_ascii_lowercase().replace('_', ".")
}

/// Accepts the same words as `object_store`.
fn boolean(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "1" | "true" | "on" | "yes" | "y" => Some(true),
        "0" | "false" | "off" | "no" | "n" | "" => Some(false),
        _ => None,
    }
}
