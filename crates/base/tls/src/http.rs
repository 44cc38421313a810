//! Configures each HTTP client of the program: its trusted authorities and its proxy. No client follows a redirect.

use std::error::Error;
use std::io;
use std::sync::Arc;

pub use config::is_http_setting as is_setting;
use config::{ConfigError, HostPort};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, NoProxy, Proxy, Url};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, RootCertStore};

use crate::{Connector, Failure};

const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// Returns a client that uses no proxy. Without `tls`, it trusts no certificate.
pub fn direct(tls: Option<&Connector>) -> Client {
    builder(tls).build().expect("the client has no option that can be invalid")
}

/// Starts a client for a server outside the cluster. `lookup` returns the values of the names of [`is_setting`].
///
/// A proxy in the settings replaces `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
/// These variables never apply to loopback addresses.
///
/// # Errors
/// If a proxy's address is invalid, and those of [`Connector::new`]. No message contains a password.
pub fn external(uses_tls: bool, lookup: impl Fn(&str) -> Option<String>) -> Result<ClientBuilder, ConfigError> {
    let proxies = Proxies::read(&lookup, &|name| std::env::var(name).ok())?;
    // Reading the system's authorities takes longer than a request.
    let uses_tls = uses_tls || proxies.http.as_ref().is_some_and(|url| url.scheme() == "https");
    let tls = if uses_tls { Some(Connector::new(&lookup)?) } else { None };

    let mut builder = builder(tls.as_ref());
    for proxy in [proxies.http.map(Proxy::http), proxies.https.map(Proxy::https)].into_iter().flatten() {
        let proxy = proxy.map_err(|_| invalid_proxy("proxy.url"))?;
        builder = builder.proxy(proxy.no_proxy(NoProxy::from_string(&proxies.excludes)));
    }
    Ok(builder)
}

fn builder(tls: Option<&Connector>) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls.map_or_else(without_trust, Connector::config))
        .no_proxy()
        .redirect(Policy::none())
        .pool_max_idle_per_host(0)
        .user_agent(concat!("yeoul/", env!("CARGO_PKG_VERSION")))
}

fn without_trust() -> ClientConfig {
    ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth()
}

/// The proxy for each scheme of a server.
struct Proxies {
    http: Option<Url>,
    https: Option<Url>,
    /// Domains, addresses and networks, separated by commas.
    excludes: String,
}

type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

impl Proxies {
    fn read(settings: Lookup<'_>, environment: Lookup<'_>) -> Result<Proxies, ConfigError> {
        let excludes = settings("proxy.excludes").unwrap_or_default();
        if let Some(url) = configured_proxy(settings)? {
            return Ok(Proxies { http: Some(url.clone()), https: Some(url), excludes });
        }

        let variable = |name: &str| filled(environment, name).or_else(|| filled(environment, &name.to_lowercase()));
        let proxy = |name: &str| variable(name).map(|text| proxy_url(name, &text)).transpose();
        let excludes = format!("{LOOPBACK},{excludes},{}", variable("NO_PROXY").unwrap_or_default());
        Ok(Proxies { http: proxy("HTTP_PROXY")?, https: proxy("HTTPS_PROXY")?, excludes })
    }
}

fn filled(lookup: Lookup<'_>, name: &str) -> Option<String> {
    lookup(name).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
}

/// `proxy.host` and `proxy.port` are the names of Confluent's clients, whose default port is -1.
fn configured_proxy(settings: Lookup<'_>) -> Result<Option<Url>, ConfigError> {
    let port = filled(settings, "proxy.port").filter(|port| port != "-1").map(|port| port.parse::<u16>());
    match (filled(settings, "proxy.url"), filled(settings, "proxy.host"), port) {
        (None, None, None) => Ok(None),
        (Some(url), None, None) => proxy_url("proxy.url", &url).map(Some),
        (None, Some(host), Some(Ok(port))) => proxy_url("proxy.host", &HostPort(&host, port).to_string()).map(Some),
        _ => Err(ConfigError::new("set either `proxy.url`, or `proxy.host` with a number in `proxy.port`")),
    }
}

fn proxy_url(name: &str, text: &str) -> Result<Url, ConfigError> {
    let scheme = if text.contains("://") { "" } else { "http://" };
    let url = Url::parse(&format!("{scheme}{text}")).ok();
    url.filter(|url| matches!(url.scheme(), "http" | "https") && url.path() == "/").ok_or_else(|| invalid_proxy(name))
}

fn invalid_proxy(name: &str) -> ConfigError {
    ConfigError::new(format!("`{name}` is invalid: a proxy has the form http[s]://[USER:PASSWORD@]HOST:PORT"))
}

/// Returns the root cause of a failed request, without its URL. [`Failure::of`] finds an error of TLS in the result.
pub fn cause(error: reqwest::Error) -> io::Error {
    let error = error.without_url();
    let mut root: &(dyn Error + 'static) = &error;
    while let Some(next) = inner(root) {
        root = next;
    }

    if let Some(tls) = root.downcast_ref::<rustls::Error>() {
        return Failure::from(tls.clone()).into();
    }
    let kind = root.downcast_ref::<io::Error>().map_or(io::ErrorKind::Other, io::Error::kind);
    let proxy = error.proxy_url().map(|url| format!("the proxy {} failed: ", url.origin().ascii_serialization()));
    io::Error::new(kind, format!("{}{root}", proxy.unwrap_or_default()))
}

/// The `source` of an I/O error skips the error that it wraps.
fn inner<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

/// Replaces each setting in a message with the name under which the user can set it for this client.
pub fn with_names(message: &str, name_of: impl Fn(&str) -> String) -> String {
    let renamed = |part: &str| match part {
        "security.protocol" => "https://".to_owned(),
        _ if is_setting(part) => name_of(part),
        _ => part.to_owned(),
    };
    Vec::from_iter(message.split('`').map(renamed)).join("`")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<Proxies, ConfigError> {
        let lookup = |name: &str| pairs.iter().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned());
        Proxies::read(&lookup, &lookup)
    }

    #[test]
    fn the_environments_proxy_spares_loopback_addresses() {
        let proxies = read(&[("HTTPS_PROXY", ""), ("https_proxy", "proxy:3128"), ("NO_PROXY", ".corp")]).unwrap();
        assert_eq!((proxies.http, proxies.https.unwrap().as_str()), (None, "http://proxy:3128/"));
        assert!(proxies.excludes.contains(LOOPBACK) && proxies.excludes.contains(".corp"));
    }

    #[test]
    fn a_setting_replaces_the_environment() {
        let proxies =
            read(&[("proxy.host", "a"), ("proxy.port", "1"), ("HTTPS_PROXY", "b"), ("NO_PROXY", "*")]).unwrap();
        assert_eq!((proxies.https.unwrap().as_str(), proxies.excludes.as_str()), ("http://a:1/", ""));
    }

    #[test]
    fn an_invalid_proxy_is_refused_without_its_password() {
        for pair in [("proxy.url", "socks5://a:SECRET@b"), ("HTTP_PROXY", "a:1/SECRET@b"), ("proxy.host", "a")] {
            let why = read(&[pair]).err().unwrap().to_string();
            assert!(why.contains(pair.0) && !why.contains("SECRET"), "{why}");
        }
    }
}
