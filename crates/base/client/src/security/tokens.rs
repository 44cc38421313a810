//! The source of a client's OAuth tokens: a file, or a token endpoint (KIP-768).

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use config::keys::client::{
    SASL_LOGIN_CONNECT_TIMEOUT_MS, SASL_LOGIN_READ_TIMEOUT_MS, SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_ID as ID,
    SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_SECRET as SECRET, SASL_OAUTHBEARER_HEADER_URLENCODE,
    SASL_OAUTHBEARER_SCOPE, SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL as URL,
};
use config::keys::{Key, OfClient};
use protocol::Secret;
use sasl::LoginModule;
use sasl::client::{AccessToken, ClientCredentials};
use tokio::sync::Mutex;

use super::{Lookup, SecurityError};
use crate::ClientError;
use crate::http::{Endpoint, Url};
use crate::now_ms;

/// The default of `sasl.login.connect.timeout.ms` and of `sasl.login.read.timeout.ms`.
const TIMEOUT_MS: u64 = 10_000;
/// The part of a token's lifetime after which the client requests another token.
/// Re-authentication starts later, so it has a new token.
const REFRESH_PERCENT: i64 = 80;

#[derive(Debug)]
pub(super) enum TokenSource {
    /// The client reads the file at each login, so another program can renew the token.
    File(PathBuf),
    Provider(Box<Provider>),
    Fixed(AccessToken),
}

#[derive(Debug)]
pub(super) struct Provider {
    endpoint: Endpoint,
    credentials: ClientCredentials,
    /// The lock is held during a request, so that concurrent logins share its token.
    cached: Mutex<Option<Cached>>,
}

#[derive(Debug)]
struct Cached {
    token: AccessToken,
    received_ms: i64,
}

impl Cached {
    /// Whether less than this part of the lifetime has passed. False if the expiry is unknown.
    fn is_younger_than(&self, percent: i64, now_ms: i64) -> bool {
        let lifetime_ms = self.token.expires_ms.map(|expires_ms| expires_ms.saturating_sub(self.received_ms));
        lifetime_ms.is_some_and(|lifetime_ms| now_ms - self.received_ms < lifetime_ms.saturating_mul(percent) / 100)
    }
}

impl TokenSource {
    pub(super) fn new(settings: Lookup<'_>, module: Option<&LoginModule>) -> Result<TokenSource, String> {
        let text = settings(URL.name).ok_or_else(|| {
            format!("OAUTHBEARER needs a token: set {URL} to the address of the provider, or to file:/PATH of a token")
        })?;
        if let Some(path) = text.strip_prefix("file:") {
            return Ok(TokenSource::File(path.strip_prefix("//").unwrap_or(path).into()));
        }

        let url = Url::parse(text).ok_or_else(|| format!("{URL} must begin with https://, http:// or file:"))?;
        let option = |key: &str| module.and_then(|module| module.text(key));
        // As in Kafka, the JAAS options configure TLS for the provider. The other `ssl.*` settings apply to brokers.
        let endpoint =
            Endpoint::external(url, |key| option(key).map(str::to_owned)).map_err(|error| error.to_string())?;
        let timeout = millis(settings, SASL_LOGIN_CONNECT_TIMEOUT_MS)? + millis(settings, SASL_LOGIN_READ_TIMEOUT_MS)?;
        let endpoint = Endpoint { timeout, ..endpoint };

        let credentials = client_credentials(settings, &option)?;
        Ok(TokenSource::Provider(Box::new(Provider { endpoint, credentials, cached: Mutex::default() })))
    }

    pub(super) async fn token(&self) -> Result<AccessToken, ClientError> {
        match self {
            TokenSource::File(path) => Ok(read_token(path).map_err(|error| no_token(&path.display(), &error))?),
            TokenSource::Provider(provider) => provider.token().await,
            TokenSource::Fixed(token) => Ok(token.clone()),
        }
    }
}

fn client_credentials(settings: Lookup<'_>, option: Lookup<'_>) -> Result<ClientCredentials, String> {
    let missing = |key| format!("the token endpoint needs client credentials: set {key}");
    let id = settings(ID.name).or(option("clientId")).ok_or_else(|| missing(ID))?;
    let secret = settings(SECRET.name).or(option("clientSecret")).ok_or_else(|| missing(SECRET))?;
    let scope = settings(SASL_OAUTHBEARER_SCOPE.name).or(option("scope"));
    let encodes =
        settings(SASL_OAUTHBEARER_HEADER_URLENCODE.name).is_some_and(|text| text.eq_ignore_ascii_case("true"));
    Ok(ClientCredentials::new(id, &secret.into(), scope, encodes))
}

fn millis(settings: Lookup<'_>, key: Key<OfClient, i32>) -> Result<Duration, String> {
    let millis = settings(key.name).map_or(Ok(TIMEOUT_MS), |text| text.parse::<u32>().map(u64::from));
    millis.map(Duration::from_millis).map_err(|_| format!("{key} must be a number of milliseconds"))
}

fn read_token(path: &Path) -> io::Result<AccessToken> {
    let content = Secret::from(config::file::read(path, Default::default())?.into_bytes());
    AccessToken::parse(content.expose()).ok_or_else(|| io::Error::other("the file contains no token"))
}

fn no_token(source: &dyn std::fmt::Display, why: &dyn std::fmt::Display) -> SecurityError {
    SecurityError::Settings(format!("cannot get a token from `{source}`: {why}. Check {URL}"))
}

impl Provider {
    /// While the provider fails, the previous token serves until it expires.
    async fn token(&self) -> Result<AccessToken, ClientError> {
        let mut cached = self.cached.lock().await;
        let younger_than = |percent| cached.as_ref().filter(|cached| cached.is_younger_than(percent, now_ms()));
        if let Some(fresh) = younger_than(REFRESH_PERCENT) {
            return Ok(fresh.token.clone());
        }

        match self.request().await {
            Ok(token) => Ok(cached.insert(Cached { token, received_ms: now_ms() }).token.clone()),
            Err(error) => younger_than(100).map(|valid| valid.token.clone()).ok_or(error),
        }
    }

    async fn request(&self) -> Result<AccessToken, ClientError> {
        let url = &self.endpoint.url;
        let ClientCredentials { authorization, form } = &self.credentials;
        let unavailable = |why: String| SecurityError::ProviderUnavailable { url: url.to_string(), why };

        let response = self.endpoint.post_form(authorization, form.clone()).await;
        let response = response.map_err(|error| match super::tls_failure(&error) {
            Some(why) => SecurityError::Settings(format!(
                "TLS with the token endpoint `{url}` failed: {why}. For this endpoint, ssl.* settings are options of the JAAS line"
            )),
            None => unavailable(error.to_string()),
        })?;

        let status = format!("the response has the status {}", response.status);
        let token = match response.status.as_u16() {
            200 | 201 => {
                AccessToken::from_response(&response.body).ok_or_else(|| no_token(url, &"the response has no token"))
            }
            400 | 401 | 403 => Err(SecurityError::Settings(format!(
                "the token endpoint `{url}` rejected the client: {status}. Check the client id, the client secret and the scope"
            ))),
            408 | 429 | 500.. => Err(unavailable(status)),
            _ => Err(no_token(url, &status)),
        };
        Ok(token?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_fresh_for_most_of_its_lifetime_and_never_without_an_expiry() {
        let mut cached = Cached { token: AccessToken::parse(b"opaque").unwrap(), received_ms: 1000 };
        assert!(!cached.is_younger_than(100, 1000));
        cached.token.expires_ms = Some(2000);
        assert!(cached.is_younger_than(REFRESH_PERCENT, 1799) && !cached.is_younger_than(REFRESH_PERCENT, 1800));
    }
}
