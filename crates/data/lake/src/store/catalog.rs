//! The client of an external REST catalog, with its login.

use std::path::PathBuf;
use std::sync::Arc;

use client::http::{Endpoint, Response, Url};
use config::Properties;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use protocol::Secret;
use sasl::client::ClientCredentials;
use serde_json::{Value, json};

use crate::arguments::read_properties;
use crate::error::{LakeError, Result};

/// The names are those of Iceberg's clients.
const SETTINGS: [&str; 5] = ["token", "credential", "oauth2-server-uri", "scope", "warehouse"];
/// The statuses with which catalogs answer an expired token.
const UNAUTHORIZED: [u16; 3] = [401, 403, 419];
const RESPONSE_BYTES_MAX: usize = 64 << 20;
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-');

/// A namespace in an external catalog.
pub struct Catalog {
    url: String,
    /// Dots separate its levels.
    namespace: String,
    config: Option<PathBuf>,
    session: Mutex<Option<Arc<Session>>>,
}

struct Session {
    endpoint: Endpoint,
    token: Option<String>,
    /// The start of all URLs, without a slash at the end.
    base: String,
    /// The path of the namespace's tables below `base`.
    tables: String,
}

fn failure(why: impl ToString) -> LakeError {
    LakeError::Catalog { status: None, why: why.to_string() }
}

/// An invalid text can contain a password, so the error does not repeat it.
fn endpoint(name: &str, url: &str, settings: &Properties) -> Result<Endpoint> {
    let url = Url::parse(url).ok_or_else(|| failure(format!("{name} must have the form http[s]://HOST[:PORT][/PATH]")));
    Endpoint::external(url?, |key| settings.get(key).map(str::to_owned)).map_err(failure)
}

impl Catalog {
    /// Checks the address and the settings, but sends no request.
    pub fn new(url: &str, namespace: String, config: Option<PathBuf>) -> Result<Catalog> {
        let catalog = Catalog { url: url.trim_end_matches('/').to_owned(), namespace, config, session: None.into() };
        if url.contains(['?', '#']) {
            return Err(failure("--catalog cannot have a query. Set `warehouse` in --catalog-config"));
        }
        endpoint("--catalog", url, &catalog.settings()?)?;
        Ok(catalog)
    }

    fn settings(&self) -> Result<Properties> {
        let settings = self.config.as_deref().map_or(Ok(Properties::new()), read_properties).map_err(failure)?;
        let is_known =
            |key: &str| SETTINGS.contains(&key) || config::is_http_setting(key) || key.starts_with("config.providers");
        // A line with only a token looks like a key.
        if let Some((key, _)) = settings.iter().find(|(key, _)| !is_known(key)) {
            let known = SETTINGS.join(", ");
            return Err(failure(format!(
                "--catalog-config has `{key:.4}…`, but takes only {known}, ssl.* and proxy.*"
            )));
        }

        let has = |key: &str| settings.get(key).is_some();
        if (has("credential") && has("token")) || (!has("credential") && (has("scope") || has("oauth2-server-uri"))) {
            return Err(failure("set either `token`, or `credential` with its `scope` and `oauth2-server-uri`"));
        }
        Ok(settings)
    }

    /// Reads the file again, so that a new token or secret needs no restart.
    async fn log_in(&self) -> Result<Session> {
        let settings = self.settings()?;
        let token = match settings.get("credential") {
            Some(credential) => Some(self.request_token(credential.trim(), &settings).await?),
            None => settings.get("token").map(|token| token.trim().to_owned()),
        };
        let endpoint = endpoint("--catalog", &self.url, &settings)?;
        let mut session = Session { endpoint, token, base: format!("{}/v1", self.url), tables: String::new() };

        let query = settings.get("warehouse").map(|name| format!("?warehouse={}", encoded(name.trim())));
        let config = session.send("GET", &format!("config{}", query.unwrap_or_default()), None).await;
        let config = config.map_err(|error| match error.catalog_status() {
            Some(404) => failure("/v1/config has the status 404. Check --catalog, and `warehouse` in --catalog-config"),
            _ => error,
        })?;

        session.base = base_url(&self.url, &config);
        let separator = percent_decode_str(announced(&config, "namespace-separator").unwrap_or("%1F"));
        let namespace = self.namespace.replace('.', &separator.decode_utf8_lossy());
        session.tables = format!("namespaces/{}/tables", encoded(&namespace));
        Ok(session)
    }

    async fn request_token(&self, credential: &str, settings: &Properties) -> Result<String> {
        let (id, secret) = credential.split_once(':').ok_or_else(|| failure("`credential` must be ID:SECRET"))?;
        let own = format!("{}/v1/oauth/tokens", self.url);
        let provider = endpoint("oauth2-server-uri", settings.get("oauth2-server-uri").unwrap_or(&own), settings)?;
        let login = ClientCredentials::new(id, &secret.into(), settings.get("scope").or(Some("catalog")), false);

        let advice = "Check `credential`, `scope` and `oauth2-server-uri` in --catalog-config";
        let fail = |why: String| failure(format!("{} gave no token: {why}. {advice}", provider.url));
        let body = provider.post_form(&login.authorization, login.form).await.and_then(Response::success);
        let json: Value = serde_json::from_slice(&body.map_err(|error| fail(error.to_string()))?).unwrap_or_default();
        let token = json["access_token"].as_str().map(str::to_owned);
        token.ok_or_else(|| fail("the response lacks `access_token`".to_owned()))
    }

    /// Repeats the request only after the catalog has refused an earlier login.
    async fn call(&self, method: &str, path: impl Fn(&Session) -> String, body: Option<&Value>) -> Result<Value> {
        let earlier = self.session.lock().clone();
        if let Some(session) = earlier {
            match session.send(method, &path(&session), body).await {
                Err(error) if error.catalog_status().is_some_and(|status| UNAUTHORIZED.contains(&status)) => {}
                result => return result,
            }
        }

        let session = Arc::new(self.log_in().await?);
        *self.session.lock() = Some(session.clone());
        session.send(method, &path(&session), body).await
    }

    /// Sends a request for a table. Its name must need no encoding.
    pub async fn table(&self, method: &str, name: &str, body: Option<&Value>) -> Result<Value> {
        self.call(method, |session| format!("{}/{name}", session.tables), body).await
    }

    /// Removes a table, but not its files. By default, Lakekeeper would empty the folder later, when a new table can
    /// already be there: <https://github.com/lakekeeper/lakekeeper/issues/1735>.
    pub async fn remove(&self, name: &str) -> Result<()> {
        self.call("DELETE", |session| format!("{}/{name}?purgeRequested=false", session.tables), None).await.map(drop)
    }

    /// Creates a table, and its namespace if that is missing.
    pub async fn create(&self, request: &Value) -> Result<Value> {
        match self.call("POST", |session| session.tables.clone(), Some(request)).await {
            Err(error) if error.catalog_status() == Some(404) => self.create_namespace().await?,
            result => return result,
        }
        self.call("POST", |session| session.tables.clone(), Some(request)).await
    }

    /// Some catalogs need the parents first. Their errors do not count: they can exist and belong to another user.
    async fn create_namespace(&self) -> Result<()> {
        let levels = Vec::from_iter(self.namespace.split('.'));
        for depth in 1..=levels.len() {
            let request = json!({"namespace": levels[..depth]});
            match self.call("POST", |_| "namespaces".to_owned(), Some(&request)).await {
                Err(error) if depth == levels.len() && error.catalog_status() != Some(409) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns a setting from the response of `/v1/config`.
fn announced<'a>(config: &'a Value, key: &str) -> Option<&'a str> {
    config["overrides"][key].as_str().or(config["defaults"][key].as_str()).filter(|value| !value.is_empty())
}

/// A catalog can move its clients to another path. The token must not go to another scheme, host or port.
fn base_url(url: &str, config: &Value) -> String {
    let moved = config["overrides"]["uri"].as_str().filter(|it| it.split('/').take(3).eq(url.split('/').take(3)));
    let prefix = announced(config, "prefix").map(|prefix| format!("/{}", prefix.trim_matches('/')));
    format!("{}/v1{}", moved.unwrap_or(url).trim_end_matches('/'), prefix.unwrap_or_default())
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}

impl Session {
    /// Returns null for a successful response without JSON.
    async fn send(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value> {
        let url = Url::parse(&format!("{}/{path}", self.base)).ok_or_else(|| failure("its prefix is invalid"))?;
        let endpoint = Endpoint { url, response_bytes_max: RESPONSE_BYTES_MAX, ..self.endpoint.clone() };
        let authorization = self.token.as_ref().map(|token| Secret::from(format!("Bearer {token}")));
        let response = endpoint.call(method, authorization.as_ref(), body.map(Value::to_string).as_deref()).await;
        let unreachable = |why| failure(format!("{}: {why}. Check --catalog and --catalog-config", self.endpoint.url));
        let Response { status, body, .. } = response.map_err(unreachable)?;

        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        if status.is_success() {
            return Ok(json);
        }
        // A gateway without a route does not know whether a table exists.
        if status.as_u16() == 404 && !json["error"].is_object() {
            return Err(failure(format!(
                "no Iceberg catalog answers at {} (status 404). Check --catalog",
                endpoint.url
            )));
        }

        let mut message = json["error"]["message"].as_str().unwrap_or("no reason").replace(char::is_control, " ");
        if let Some(token) = &self.token {
            message = message.replace(token, "***");
        }
        let mut why = format!("{method} {} has the status {status}: {message:.300}", endpoint.url);
        if UNAUTHORIZED.contains(&status.as_u16()) {
            why += ". Check `token` or `credential` in --catalog-config, and its permissions";
        } else if message.starts_with("Invalid") && message.contains(" timestamp ") {
            why += ". Check that the clocks of the lake and the catalog differ by less than a minute";
        }
        Err(LakeError::Catalog { status: Some(status.as_u16()), why })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_catalog_moves_the_token_only_within_its_server() {
        let base = |uri: &str| base_url("https://a/dev", &json!({"overrides": {"uri": uri}}));
        assert_eq!(base("https://a/"), "https://a/v1");
        for uri in ["http://a", "https://a:1", "https://a.b", "https://a@b", "https:/", ""] {
            assert_eq!(base(uri), "https://a/dev/v1");
        }
    }
}
