//! The address and the login of a registry on HTTP.

use std::io;

use client::http::{Endpoint, Url};
use data_encoding::BASE64;
use percent_encoding::percent_decode_str;
use protocol::Secret;

const PREFIX: &str = "schema.registry.";
const USER_INFO: &str = "basic.auth.user.info";

type Settings<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Whether a client setting configures the registry. The names are those of Confluent's serializers:
/// `schema.registry.url`, `schema.registry.ssl.*`, `schema.registry.proxy.*` and `basic.auth.user.info`.
pub fn is_setting(name: &str) -> bool {
    let own = name.strip_prefix(PREFIX);
    own.is_some_and(|name| name == "url" || name.starts_with("ssl.") || config::is_http_setting(name))
        || [USER_INFO, "basic.auth.credentials.source"].contains(&own.unwrap_or(name))
}

#[derive(Debug)]
pub(super) struct Site {
    /// Without a login, and without a slash at the end.
    pub url: String,
    /// `user:password`
    login: Option<Secret>,
    endpoint: Endpoint,
}

impl Site {
    /// A comma separates only if a scheme follows, because a password can contain commas.
    pub fn list(urls: &str, settings: Settings) -> Result<Vec<Site>, String> {
        let has_scheme = |text: &str| ["http://", "https://"].iter().any(|it| text.trim_start().starts_with(it));
        let ends = urls.match_indices(',').map(|(at, _)| at).filter(|at| has_scheme(&urls[at + 1..]));
        let mut sites = Vec::new();
        let mut start = 0;
        for end in ends.chain([urls.len()]) {
            sites.push(Site::parse(urls[start..end].trim(), settings)?);
            start = end + 1;
        }
        Ok(sites)
    }

    fn parse(text: &str, settings: Settings) -> Result<Site, String> {
        // An invalid text can have its password anywhere, so the message does not repeat it.
        let invalid = "the URL of a schema registry must have the form http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH]";
        let (scheme, rest) = text.split_once("://").ok_or(invalid)?;
        let (login, place) = rest.rsplit_once('@').map_or((None, rest), |(login, place)| (Some(login), place));
        let port = place.split('/').next().filter(|host| !host.ends_with(']')).and_then(|host| host.rsplit_once(':'));
        let is_plain = port.is_none_or(|(_, port)| port.parse::<u16>().is_ok()) && !place.contains(['?', '#']);

        if !is_plain {
            return Err(invalid.to_owned());
        }

        let url = format!("{scheme}://{}", place.trim_end_matches('/'));
        let own = |name: &str| settings(&format!("{PREFIX}{name}"));
        let endpoint = Endpoint::external(Url::parse(&url).ok_or(invalid)?, own);
        let endpoint = endpoint.map_err(|error| with_prefix(&error.to_string()))?;

        let login = login.map(|login| Vec::from_iter(percent_decode_str(login)).into());
        Ok(Site {
            url,
            login: login.or_else(|| own(USER_INFO).or_else(|| settings(USER_INFO)).map(Secret::from)),
            endpoint,
        })
    }

    pub fn hide_password(&self, message: String) -> String {
        let Some(login) = &self.login else { return message };
        let text = String::from_utf8_lossy(login.expose());
        let encoded = BASE64.encode(login.expose());
        let secrets = [&encoded, text.split_once(':').unwrap_or_default().1];
        secrets.iter().filter(|it| !it.is_empty()).fold(message, |message, it| message.replace(it, "***"))
    }

    async fn send(&self, method: &str, target: &str, body: Option<&str>) -> io::Result<(u16, Vec<u8>)> {
        let endpoint = Endpoint {
            url: Url::parse(&format!("{}{target}", self.url)).ok_or_else(|| io::Error::other("invalid path"))?,
            client: self.endpoint.client.clone(),
            timeout: super::REQUEST_TIMEOUT,
            response_bytes_max: registry::BODY_BYTES_MAX,
        };
        let login = self.login.as_ref().map(|login| Secret::from(format!("Basic {}", BASE64.encode(login.expose()))));
        let response = endpoint.call(method, login.as_ref(), body).await?;
        Ok((response.status.as_u16(), response.body.into()))
    }
}

/// Returns the status and the body from the first site that works, or else the result of the last site.
pub(super) async fn send(
    sites: &[Site],
    method: &str,
    target: &str,
    body: Option<&str>,
) -> Result<(u16, Vec<u8>), String> {
    let mut result = Err(io::ErrorKind::NotFound.into());
    for site in sites {
        result = site.send(method, target, body).await;
        if matches!(result, Ok((..500, _))) {
            break;
        }
    }
    result.map_err(|error| with_prefix(&error.to_string()))
}

/// The advice of a TLS error names the settings for brokers, which have no effect on a registry.
fn with_prefix(message: &str) -> String {
    tls::http::with_names(message, |name| format!("{PREFIX}{name}"))
}
