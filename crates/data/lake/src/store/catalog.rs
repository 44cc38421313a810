//! The client of an external REST catalog, with its login.

use std::path::PathBuf;
use std::sync::Arc;

use client::http::{Endpoint, Response, Url};
use config::Properties;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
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
        // A token on a line of its own looks like a key.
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
        let mut session = Session { endpoint, token, base: format!("{}/v1", self.url) };
        let query = settings.get("warehouse").map(|name| format!("?warehouse={}", encoded(name.trim())));
        let config = session.send("GET", &format!("config{}", query.unwrap_or_default()), None).await;
        let config = config.map_err(|error| match error.catalog_status() {
            Some(404) => failure("/v1/config has the status 404. Check --catalog, and `warehouse` in --catalog-config"),
            _ => error,
        })?;
        let prefix = config["overrides"]["prefix"].as_str().or(config["defaults"]["prefix"].as_str());
        session.base.extend(prefix.filter(|it| !it.is_empty()).map(|it| format!("/{}", it.trim_matches('/'))));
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
    async fn call(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value> {
        let earlier = self.session.lock().clone();
        if let Some(session) = earlier {
            match session.send(method, path, body).await {
                Err(error) if error.catalog_status().is_some_and(|status| UNAUTHORIZED.contains(&status)) => {}
                result => return result,
            }
        }
        let session = Arc::new(self.log_in().await?);
        *self.session.lock() = Some(session.clone());
        session.send(method, path, body).await
    }

    fn tables_path(&self) -> String {
        format!("namespaces/{}/tables", encoded(&self.namespace.replace('.', "\x1f")))
    }

    /// Sends a request for a table. Its name must need no encoding.
    pub async fn table(&self, method: &str, name: &str, body: Option<&Value>) -> Result<Value> {
        self.call(method, &format!("{}/{name}", self.tables_path()), body).await
    }

    /// Creates a table, and its namespace if that is missing.
    pub async fn create(&self, request: &Value) -> Result<Value> {
        match self.call("POST", &self.tables_path(), Some(request)).await {
            Err(error) if error.catalog_status() == Some(404) => {}
            result => return result,
        }
        let namespace = json!({"namespace": Vec::from_iter(self.namespace.split('.'))});
        match self.call("POST", "namespaces", Some(&namespace)).await {
            Err(error) if error.catalog_status() != Some(409) => Err(error),
            _ => self.call("POST", &self.tables_path(), Some(request)).await,
        }
    }
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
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
        let mut message = json["error"]["message"].as_str().unwrap_or("no reason").replace(char::is_control, " ");
        if let Some(token) = &self.token {
            message = message.replace(token, "***");
        }
        let mut why = format!("{method} {} has the status {status}: {message:.300}", endpoint.url);
        if UNAUTHORIZED.contains(&status.as_u16()) {
            why += ". Check `token` or `credential` in --catalog-config, and its permissions";
        }
        Err(LakeError::Catalog { status: Some(status.as_u16()), why })
    }
}
