//! The client of a schema registry. It never parses a schema, and it limits the time and the memory that a registry can
//! take.

mod site;

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use client::{ClientError, Cluster, Connection, REPORT_CLIENT_ID};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::messages::CallRegistryRequest;
use registry::subject::{DEFAULT_CONTEXT, names_record_of, qualify, split};
use registry::wire::SchemaId;
use registry::{Format, LEVELS_MAX, REFERENCES_MAX, SOURCE_BYTES_MAX, Source};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use site::Site;
pub use site::is_setting;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for all references of a schema.
const REFERENCES_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
const MESSAGE_CHARS_MAX: usize = 2000;
const RULE_NAME_CHARS_MAX: usize = 100;
/// Confluent's error code for an unknown schema id.
const SCHEMA_NOT_FOUND: i64 = 40403;

/// Why a registry gives no result. No message contains a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The registry does not have it, or there is no registry.
    #[error("{0}")]
    Unknown(String),
    /// The registry rejects the request, or the schema exceeds a limit.
    #[error("{0}")]
    Invalid(String),
    /// A permission is missing.
    #[error("{0}")]
    Denied(String),
    /// The registry gives no valid response now, or rejects the login.
    #[error("{0}")]
    Unavailable(String),
}

/// A schema in a registry.
#[derive(Clone, Debug)]
pub struct RegisteredSchema {
    /// The schema with its references.
    pub source: Source,
    /// The subjects that contain it, without their context. Empty for a GUID, and if the registry does not list them.
    pub subjects: Vec<String>,
    /// The name of the first rule that a serializer must execute for each write, such as an encryption or a condition.
    /// Yeoul executes no rules, so its writers must refuse such a schema.
    pub write_rule: Option<String>,
}

/// A registry: that of a Yeoul cluster, or any registry with Confluent's API.
/// It displays as a noun phrase without a password.
#[derive(Clone, Debug)]
pub struct Client {
    route: Arc<Route>,
    retry_for: Duration,
}

#[derive(Debug)]
enum Route {
    None,
    Http(Vec<Site>),
    Kafka(Box<Mutex<Brokers>>),
    Proxy(Box<dyn Proxy>),
}

/// The caller's own way to read a registry. The console uses it to apply the permissions of its viewer.
#[registry::async_trait]
pub trait Proxy: fmt::Debug + Send + Sync {
    /// Like [`Client::get_text`].
    async fn get(&self, target: &str) -> Result<String, Error>;
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Version {
    schema: String,
    schema_type: Option<Format>,
    references: Option<Vec<Reference>>,
    #[serde(default)]
    rule_set: Value,
    /// The context of the references that name none.
    #[serde(skip)]
    context: String,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

#[derive(Deserialize)]
struct Numbered {
    id: i32,
}

#[derive(Deserialize)]
struct InContext {
    context: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Rejection {
    error_code: i64,
    message: String,
}

impl Client {
    /// Returns the registry at `flag`, or at the setting `schema.registry.url`, or else the cluster's registry.
    ///
    /// # Errors
    /// Those of [`Client::at`].
    pub fn select(
        flag: Option<&str>,
        settings: impl Fn(&str) -> Option<String>,
        cluster: &Cluster,
    ) -> Result<Client, String> {
        let urls = flag.map(str::to_owned).or_else(|| settings("schema.registry.url"));
        match urls {
            Some(urls) => Client::at(&urls, settings),
            None => Ok(Client::of_cluster(cluster)),
        }
    }

    /// Returns the registry at these URLs, which commas separate. The word `none` is a registry without schemas.
    /// `settings` looks up those of [`is_setting`].
    ///
    /// # Errors
    /// A URL or a TLS setting is invalid.
    pub fn at(urls: &str, settings: impl Fn(&str) -> Option<String>) -> Result<Client, String> {
        Ok(Client::new(if urls == "none" { Route::None } else { Route::Http(Site::list(urls, &settings)?) }))
    }

    /// Returns the registry of a cluster. It uses Kafka's protocol and the login of `cluster`, and connects at the
    /// first request.
    pub fn of_cluster(cluster: &Cluster) -> Client {
        let brokers = Brokers { cluster: cluster.share_connections(), connection: None };
        Client::new(Route::Kafka(Box::new(Mutex::new(brokers))))
    }

    /// Whether it is the result of [`Client::of_cluster`].
    pub fn is_of_cluster(&self) -> bool {
        matches!(*self.route, Route::Kafka(_))
    }

    /// Returns a registry that only reads.
    pub fn through(proxy: Box<dyn Proxy>) -> Client {
        Client::new(Route::Proxy(proxy))
    }

    fn new(route: Route) -> Client {
        Client { route: Arc::new(route), retry_for: Duration::ZERO }
    }

    /// Repeats a request for this time while the registry is unavailable. By default, the client does not retry.
    pub fn retrying(self, retry_for: Duration) -> Client {
        Client { retry_for, ..self }
    }

    /// Fetches a schema with its references and its subjects.
    /// If several contexts have the id, the reader's `subject` decides.
    pub async fn schema(&self, id: SchemaId, subject: &str) -> Result<RegisteredSchema, Error> {
        let path = format!("/schemas/{}/{id}", if matches!(id, SchemaId::Number(_)) { "ids" } else { "guids" });
        let users = format!("{path}/subjects?deleted=true&subject={}", escaped(subject));
        let subjects: Vec<String> = match id {
            SchemaId::Guid(_) => Vec::new(),
            SchemaId::Number(_) => self.optional(&users).await?.unwrap_or_default(),
        };

        let qualified = subjects.first().filter(|it| split(it).0 != DEFAULT_CONTEXT);
        let query = qualified.map(|it| format!("?subject={}", escaped(it))).unwrap_or_default();
        let version: Version = match self.request(&format!("{path}{query}"), None).await {
            Err(Error::Unknown(_)) => return Err(self.lacks(format_args!("schema {id}"))),
            Err(Error::Invalid(why)) => return Err(Error::Unavailable(why)),
            version => version?,
        };

        let contexts: Vec<InContext> = match (id, &version.references) {
            (SchemaId::Guid(_), Some(_)) => self.optional(&format!("{path}/ids")).await?.unwrap_or_default(),
            _ => Vec::new(),
        };
        let context = qualified.map(|it| split(it).0).or(contexts.first().map(|it| &*it.context));
        let version = Version { context: context.unwrap_or(DEFAULT_CONTEXT).to_owned(), ..version };

        let write_rule = version.write_rule();
        let late = |_| self.unavailable(format_args!("the references of schema {id} take too long"));
        let source = timeout(REFERENCES_TIMEOUT, self.resolve(version)).await.map_err(late)??;
        let subjects = subjects.iter().map(|it| split(it).1.to_owned()).collect();
        Ok(RegisteredSchema { source, subjects, write_rule })
    }

    /// Follows the references depth first, so that each follows its dependencies.
    async fn resolve(&self, root: Version) -> Result<Source, Error> {
        let format = root.schema_type.unwrap_or_default();
        let mut bytes = root.bytes();
        let mut open = vec![(String::new(), root)];
        let mut names = HashSet::new();
        let mut references = Vec::new();

        while let Some((_, version)) = open.last_mut() {
            let Some(reference) = version.references.as_mut().filter(|it| !it.is_empty()).map(|it| it.remove(0)) else {
                references.extend(open.pop().map(|(name, version)| (name, version.schema)));
                continue;
            };
            let waiting = version.references.as_ref().map_or(0, Vec::len);
            let subject = qualify(&version.context, &reference.subject);
            if !names.insert(reference.name.clone()) {
                continue;
            }
            if names.len().max(waiting) > REFERENCES_MAX || open.len() > LEVELS_MAX || bytes > SOURCE_BYTES_MAX {
                return Err(Error::Invalid(format!(
                    "the references exceed {REFERENCES_MAX} schemas, {LEVELS_MAX} levels or {SOURCE_BYTES_MAX} bytes"
                )));
            }

            let version = self.referenced(&subject, reference.version).await?;
            bytes += version.bytes();
            open.push((reference.name, version));
        }
        // The root ends last.
        let (_, text) = references.pop().unwrap_or_default();
        Ok(Source { format, text, references })
    }

    /// Drops the rules, because serializers execute only those of the root.
    async fn referenced(&self, subject: &str, version: i32) -> Result<Version, Error> {
        match self.request(&format!("{}/versions/{version}?deleted=true", subject_path(subject)), None).await {
            Err(Error::Unknown(why)) => Err(Error::Invalid(format!("a reference is missing: {why}"))),
            version => Ok(Version { context: split(subject).0.to_owned(), rule_set: Value::Null, ..version? }),
        }
    }

    /// Whether the caller can see a version of this subject, also a deleted version.
    pub async fn has_subject(&self, subject: &str) -> Result<bool, Error> {
        let versions = self.optional(&format!("{}/versions?deleted=true", subject_path(subject))).await?;
        Ok(versions.is_some_and(|versions: Vec<IgnoredAny>| !versions.is_empty()))
    }

    /// Returns the subjects that `TopicRecordNameStrategy` has given to the record types of a topic.
    pub async fn record_subjects(&self, topic: &str) -> Result<Vec<String>, Error> {
        let subjects: Option<Vec<String>> =
            self.optional(&format!("/subjects?subjectPrefix={}-", escaped(topic))).await?;
        Ok(subjects.into_iter().flatten().filter(|subject| names_record_of(subject, topic)).collect())
    }

    /// Returns the ids of the versions that the caller can see, also of deleted versions.
    pub async fn ids(&self, subject: &str) -> Result<Vec<i32>, Error> {
        let path = subject_path(subject);
        let versions: Option<Vec<i32>> = self.optional(&format!("{path}/versions?deleted=true")).await?;
        let mut ids = Vec::new();
        for version in versions.unwrap_or_default() {
            let Numbered { id } = self.request(&format!("{path}/versions/{version}?deleted=true"), None).await?;
            ids.push(id);
        }
        Ok(ids)
    }

    /// Returns the id of a subject's latest version.
    pub async fn latest(&self, subject: &str) -> Result<i32, Error> {
        match self.request(&format!("{}/versions/latest", subject_path(subject)), None).await {
            Err(Error::Unknown(_)) => Err(self.lacks(format_args!("subject `{subject}`"))),
            found => found.map(|Numbered { id }| id),
        }
    }

    /// Returns the id of a schema without references. Registers it if the subject lacks it.
    pub async fn register(&self, subject: &str, source: &Source) -> Result<i32, Error> {
        let body = serde_json::json!({"schema": source.text, "schemaType": source.format}).to_string();
        // The lookup also works in a registry that is read-only.
        // After a denial, the registration names the permission that suffices.
        let found = match self.request(&subject_path(subject), Some(&body)).await {
            Err(Error::Unknown(_) | Error::Denied(_)) => {
                self.request(&format!("{}/versions", subject_path(subject)), Some(&body)).await
            }
            found => found,
        };
        found.map(|Numbered { id }| id)
    }

    /// Returns the JSON of the response to a GET request. `target` is a percent-encoded path, maybe with a query.
    pub async fn get_text(&self, target: &str) -> Result<String, Error> {
        let (status, body) = self.send_with_retries("GET", target, None).await?;
        self.interpret(target, status, &body).map(|IgnoredAny| String::from_utf8_lossy(&body).into_owned())
    }

    /// For requests that some registries lack or forbid.
    async fn optional<T: DeserializeOwned>(&self, target: &str) -> Result<Option<T>, Error> {
        match self.get_text(target).await {
            Err(error @ Error::Unavailable(_)) => Err(error),
            found => Ok(found.ok().and_then(|json| serde_json::from_str(&json).ok())),
        }
    }

    /// Sends GET, or POST if there is a body.
    async fn request<T: DeserializeOwned>(&self, target: &str, body: Option<&str>) -> Result<T, Error> {
        self.call(if body.is_some() { "POST" } else { "GET" }, target, body).await
    }

    /// Sends any request of Confluent's API. `target` is as for [`Client::get_text`], and `body` is JSON.
    pub async fn call<T: DeserializeOwned>(&self, method: &str, target: &str, body: Option<&str>) -> Result<T, Error> {
        let (status, body) = self.send_with_retries(method, target, body).await?;
        self.interpret(target, status, &body)
    }

    async fn send_with_retries(&self, method: &str, target: &str, body: Option<&str>) -> Result<(u16, Vec<u8>), Error> {
        let deadline = Instant::now() + self.retry_for;
        loop {
            match self.send(method, target, body).await {
                Err(Error::Unavailable(_)) | Ok((429 | 500.., _)) if Instant::now() < deadline => {
                    sleep(RETRY_PAUSE).await
                }
                sent => return sent,
            }
        }
    }

    async fn send(&self, method: &str, target: &str, body: Option<&str>) -> Result<(u16, Vec<u8>), Error> {
        let response = match &*self.route {
            Route::Proxy(proxy) if method == "GET" => Some((200, proxy.get(target).await?.into_bytes())),
            Route::None | Route::Proxy(_) => None,
            Route::Http(sites) => {
                Some(site::send(sites, method, target, body).await.map_err(|why| self.unavailable(why))?)
            }
            Route::Kafka(brokers) => {
                let sent =
                    timeout(REQUEST_TIMEOUT, async { brokers.lock().await.send(method, target, body).await }).await;
                sent.map_err(|_| self.unavailable("no broker responds"))?.map_err(|why| self.unavailable(why))?
            }
        };
        response.ok_or_else(|| Error::Unknown("there is no schema registry. Add --schema-registry URL".to_owned()))
    }

    fn interpret<T: DeserializeOwned>(&self, target: &str, status: u16, body: &[u8]) -> Result<T, Error> {
        let foreign = || self.unavailable(format_args!("its response (status {status}) is not from Confluent's API"));
        if (200..300).contains(&status) {
            return serde_json::from_slice(body).map_err(|_| foreign());
        }

        let Rejection { error_code, message } = serde_json::from_slice(body).unwrap_or_default();
        let message = self.safe_message(message);
        let is_lookup = target.strip_prefix("/schemas/ids/").is_some_and(|id| !id.contains('/'));
        Err(match status {
            401 => Error::Unavailable(format!(
                "{self} needs a valid login (status 401). Put USER:PASSWORD@ before the host, or basic.auth.user.info into the file of --command-config"
            )),
            403 => Error::Denied(format!("{self} denies access (status 403): {message}")),
            // A wrong path, or a proxy without its registry, must not make valid records look invalid.
            404 if is_lookup && error_code != SCHEMA_NOT_FOUND => foreign(),
            404 => Error::Unknown(format!("{self} answers: {message}")),
            400 | 405 | 409 | 413 | 422 | 501 => Error::Invalid(format!("{self} rejects the request: {message}")),
            _ => self.unavailable(format!("status {status}. {message}").trim_end_matches(['.', ' '])),
        })
    }

    /// A registry's message can repeat the password, or control the terminal.
    fn safe_message(&self, mut message: String) -> String {
        if let Route::Http(sites) = &*self.route {
            message = sites.iter().fold(message, |message, site| site.hide_password(message));
        }
        text::excerpt(&message, MESSAGE_CHARS_MAX)
    }

    fn unavailable(&self, why: impl fmt::Display) -> Error {
        Error::Unavailable(format!("{self} is unavailable: {why}"))
    }

    /// Extends the reason why the schema of another topic does not decode a record. Each registry counts its own ids.
    pub(crate) fn with_advice(&self, why: String) -> String {
        match *self.route {
            Route::Kafka(_) => {
                format!("{why}. If the id is from a separate schema registry, add --schema-registry URL")
            }
            _ => why,
        }
    }

    fn lacks(&self, what: fmt::Arguments) -> Error {
        Error::Unknown(match *self.route {
            Route::None => format!("{what} needs a schema registry. Set --schema-registry to its URL"),
            Route::Proxy(_) => format!("{what} is unknown"),
            Route::Http(_) => format!("{self} has no {what}. Check --schema-registry"),
            Route::Kafka(_) => {
                format!("the cluster has no {what}. If a separate schema registry has it, add --schema-registry URL")
            }
        })
    }
}

impl fmt::Display for Client {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match &*self.route {
            Route::None => formatter.write_str("no schema registry"),
            Route::Proxy(_) => formatter.write_str("the schema registry"),
            Route::Kafka(_) => formatter.write_str("the cluster's schema registry"),
            Route::Http(sites) => {
                let urls = Vec::from_iter(sites.iter().map(|site| site.url.as_str()));
                write!(formatter, "the schema registry at {}", urls.join(","))
            }
        }
    }
}

impl Version {
    /// A rule without a mode applies to writes and reads. Migration rules apply only to readers.
    fn write_rule(&self) -> Option<String> {
        if self.rule_set["enableAt"] == "NONE" {
            return None;
        }

        let lists = ["domainRules", "encodingRules"].map(|list| self.rule_set[list].as_array());
        let rule = lists.into_iter().flatten().flatten().find(|it| it["disabled"] != true && it["mode"] != "READ")?;
        Some(text::excerpt(rule["name"].as_str().unwrap_or_default(), RULE_NAME_CHARS_MAX))
    }

    fn bytes(&self) -> usize {
        let references = self.references.iter().flatten();
        references.fold(self.schema.len() + self.context.len(), |sum, it| {
            sum + size_of::<Reference>() + it.name.len() + it.subject.len()
        })
    }
}

/// Returns the percent-encoded path of a subject.
pub fn subject_path(subject: &str) -> String {
    format!("/subjects/{}", escaped(subject))
}

/// Percent-encodes a subject for a path or a query.
pub fn escaped(subject: &str) -> impl fmt::Display {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(subject, ESCAPED)
}

#[derive(Debug)]
struct Brokers {
    cluster: Cluster,
    /// The last connection that worked. A broker offers the request only to [`REPORT_CLIENT_ID`].
    connection: Option<Connection>,
}

impl Brokers {
    /// Returns `None` if the broker is not Yeoul.
    async fn send(
        &mut self,
        method: &str,
        target: &str,
        body: Option<&str>,
    ) -> Result<Option<(u16, Vec<u8>)>, ClientError> {
        let connection = match self.connection.take().filter(Connection::is_open) {
            Some(connection) => connection,
            None => self.cluster.current_connection().await?.open_as(REPORT_CLIENT_ID).await?,
        };

        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let request = CallRegistryRequest {
            method: method.into(),
            path: path.into(),
            query: query.into(),
            body: body.unwrap_or_default().to_owned().into(),
        };
        let response = match connection.call(&request).await {
            Err(ClientError::UnsupportedApi(_)) => None,
            response => Some(response?),
        };

        // After an error of the server, another broker may work.
        self.connection = response.as_ref().is_none_or(|response| response.status < 500).then_some(connection);
        Ok(response.map(|response| (response.status, response.body.into())))
    }
}
