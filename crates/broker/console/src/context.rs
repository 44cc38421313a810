//! The facts about a request that handlers and pages need.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use authorizer::{CLUSTER_NAME, Operation, ResourceType};
use axum::http::request::Parts;
use config::{HostPort, SecurityProtocol};
use diagnostics::Sample;
use host::threads::Mutex;
use maud::html;
use protocol::ErrorCode;
use serde::de::DeserializeOwned;
use server::monitoring::inspection::{Credential, HttpPeer, Inspector, LoginMode, Permissions, Viewer};

use crate::error::{Error, Result};
use crate::locale::Locale;
use crate::names::name;
use crate::preferences::Preferences;
use crate::routes::{Routes, malformed};
use crate::sessions::{Sessions, random_secret};
use crate::submissions::Submissions;
use crate::texts::t;
use crate::topics::Searchers;
use crate::ui::Command;
use crate::urls::{API, Url};

/// An operation on the resource with this type and name.
pub(crate) type Permission<'a> = (Operation, ResourceType, &'a str);

/// The state that all requests share.
pub(crate) struct Console {
    pub(crate) inspector: Inspector,
    pub(crate) routes: Routes,
    pub(crate) sessions: Mutex<Sessions<Credential>>,
    pub(crate) submissions: Mutex<Submissions>,
    pub(crate) searchers: Mutex<Searchers>,
    /// The users whose SQL query runs or waits.
    pub(crate) queriers: Mutex<Searchers>,
    /// The client of `yeoul.console.registry.url`, or why that address is invalid.
    pub(crate) external_registry: OnceLock<Option<Result<formats::remote::Client, String>>>,
    /// The token of all forms if the console has no login. Otherwise the key for the forms of OAuth logins.
    pub(crate) form_secret: String,
}

impl Console {
    pub(crate) fn new(inspector: Inspector, routes: Routes) -> Console {
        let form_secret = random_secret(&*inspector.host().random);
        Console {
            inspector,
            routes,
            sessions: Mutex::default(),
            submissions: Mutex::default(),
            searchers: Mutex::default(),
            queriers: Mutex::default(),
            external_registry: OnceLock::new(),
            form_secret,
        }
    }
}

/// A request. Clones are cheap, and the formats of [`Locale`] are its methods.
#[derive(Clone)]
pub(crate) struct Context(Arc<Facts>);

#[derive(Clone)]
struct Facts {
    console: Arc<Console>,
    head: Arc<Parts>,
    peer: HttpPeer,
    preferences: Preferences,
    locale: Locale,
    viewer: Viewer,
    /// `None` until the request is admitted. Such a request may do nothing.
    permissions: Option<Permissions>,
    token: String,
    parameters: Vec<(String, String)>,
    sample: OnceLock<Arc<Sample>>,
}

impl Deref for Context {
    type Target = Locale;

    fn deref(&self) -> &Locale {
        &self.0.locale
    }
}

impl Context {
    /// Returns the context of a request that is not admitted yet.
    pub(crate) fn new(console: Arc<Console>, head: Parts, peer: HttpPeer) -> Context {
        let preferences = Preferences::of(&head.headers);
        Context(Arc::new(Facts {
            locale: preferences.locale(console.inspector.now_ms()),
            viewer: Viewer::anonymous(peer.address),
            console,
            head: Arc::new(head),
            peer,
            preferences,
            permissions: None,
            token: String::new(),
            parameters: Vec::new(),
            sample: OnceLock::new(),
        }))
    }

    /// Lets the request act as a viewer. Its forms carry the token.
    pub(crate) fn admit(&mut self, viewer: Viewer, token: String) {
        let facts = Arc::make_mut(&mut self.0);
        facts.permissions = Some(facts.console.inspector.permissions(&viewer));
        facts.viewer = viewer;
        facts.token = token;
    }

    pub(crate) fn set_parameters(&mut self, parameters: Vec<(String, String)>) {
        Arc::make_mut(&mut self.0).parameters = parameters;
    }

    pub(crate) fn is_admitted(&self) -> bool {
        self.0.permissions.is_some()
    }

    pub(crate) fn console(&self) -> &Arc<Console> {
        &self.0.console
    }

    pub(crate) fn inspector(&self) -> &Inspector {
        &self.0.console.inspector
    }

    /// Returns a client whose requests run inside the broker, with the viewer's permissions.
    pub(crate) fn cluster(&self) -> client::Cluster {
        self.inspector().cluster(self.viewer())
    }

    /// Returns the error for a failed request of [`Context::cluster`].
    pub(crate) fn failed(&self, error: &client::ClientError) -> Error {
        // The broker has answered, with a rejection of all requests.
        if let client::ClientError::Connect { source, .. } = error
            && source.kind() == std::io::ErrorKind::Unsupported
        {
            return Error::unavailable(t!(self, "Cause: {reason}.", reason = source.to_string()));
        }

        let reason = error.to_string();
        match error.code() {
            Some(code) => Error::kafka(code, t!(self, "Cause: {reason}.", reason = reason.trim_end_matches('.'))),
            None => Error::unavailable(t!(
                self,
                "A broker did not answer: {reason}. Check the [brokers](url), then try again.",
                reason = reason,
                url = crate::urls::brokers()
            )),
        }
    }

    /// Returns the method, the address and the headers.
    pub(crate) fn head(&self) -> &Parts {
        &self.0.head
    }

    pub(crate) fn peer(&self) -> &HttpPeer {
        &self.0.peer
    }

    pub(crate) fn preferences(&self) -> &Preferences {
        &self.0.preferences
    }

    pub(crate) fn viewer(&self) -> &Viewer {
        &self.0.viewer
    }

    /// Returns the secret part of the tokens of forms, which protects them against cross-site requests.
    pub(crate) fn token(&self) -> &str {
        &self.0.token
    }

    pub(crate) fn has_login(&self) -> bool {
        *self.inspector().login_mode() != LoginMode::Anonymous
    }

    pub(crate) fn is_api(&self) -> bool {
        self.head().uri.path().strip_prefix(API).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Returns the address of this request.
    pub(crate) fn here(&self) -> Url {
        Url::of_request(self.head().uri.path(), self.head().uri.query().unwrap_or_default())
    }

    /// Reads the query. A parameter with an empty value counts as absent.
    pub(crate) fn query<Q: DeserializeOwned>(&self) -> Result<Q> {
        serde_urlencoded::from_str(&self.here().query()).map_err(|error| malformed(self, &error))
    }

    /// Returns the first parameter of the path: the name of a topic or the id of a group.
    pub(crate) fn name(&self) -> &str {
        self.0.parameters.first().map_or("", |(_, value)| value)
    }

    /// Returns the parameter of the path that the route writes as `{key}`.
    pub(crate) fn parameter(&self, key: &str) -> &str {
        self.0.parameters.iter().find(|(other, _)| other == key).map_or("", |(_, value)| value)
    }

    /// Returns the sample without the resources that the viewer may not describe.
    /// All calls of a request return the same sample.
    pub(crate) async fn sample(&self) -> Result<Arc<Sample>> {
        if let Some(sample) = self.loaded_sample() {
            return Ok(Arc::clone(sample));
        }

        let sample = match &self.0.permissions {
            Some(permissions) => self.inspector().sample(permissions).await,
            None => None,
        };
        let sample = sample.ok_or_else(|| Error::unavailable(t!(self, "The broker has no figures yet. Try again.")))?;
        Ok(Arc::clone(self.0.sample.get_or_init(|| sample)))
    }

    /// Returns the result of an earlier call of [`Context::sample`].
    pub(crate) fn loaded_sample(&self) -> Option<&Arc<Sample>> {
        self.0.sample.get()
    }

    /// Whether the ACLs permit an operation to the viewer.
    pub(crate) fn allows(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        self.0.permissions.as_ref().is_some_and(|permissions| permissions.allows(operation, kind, name))
    }

    /// See [`Permissions::fingerprint`].
    pub(crate) fn acl_fingerprint(&self) -> Option<u128> {
        self.0.permissions.as_ref().map(Permissions::fingerprint)
    }

    /// Whether a permission check of a Kafka request passes.
    pub(crate) fn passes(&self, check: authorizer::Check, name: &str) -> bool {
        self.0.permissions.as_ref().is_some_and(|permissions| permissions.passes(check, name))
    }

    /// Whether the viewer may see disks, controllers and processes, as with DescribeLogDirs and DescribeQuorum.
    pub(crate) fn may_describe_cluster(&self) -> bool {
        self.allows(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// Fails unless the ACLs permit an operation. The error names the command that grants it.
    pub(crate) fn require(&self, operation: Operation, kind: ResourceType, resource: &str) -> Result<()> {
        if self.allows(operation, kind, resource) { Ok(()) } else { Err(self.denied(operation, kind, resource)) }
    }

    /// Returns the error for a missing permission. Its command grants it, or else finds the ACL that denies it.
    pub(crate) fn denied(&self, operation: Operation, kind: ResourceType, resource: &str) -> Error {
        let is_denied = self.0.permissions.as_ref().is_some_and(|known| known.is_denied(operation, kind, resource));
        let operation = format!("{operation:?}");
        let shown = name(resource);
        let acls = Command::new(self, "acls");
        let command = match kind {
            ResourceType::Cluster if is_denied => acls.flag("--list"),
            _ if is_denied => acls.flag("--list").option("--resource-pattern-type", "match"),
            _ => {
                let grant = acls.flag("--add").option("--allow-principal", self.viewer().principal.as_str());
                grant.option("--operation", &operation)
            }
        };

        let (code, command, message) = match kind {
            ResourceType::Topic => (
                ErrorCode::TopicAuthorizationFailed,
                command.option("--topic", resource),
                t!(
                    self,
                    "You need the permission `{operation}` for topic {topic}. Ask an administrator for it.",
                    operation = operation,
                    topic = shown
                ),
            ),
            ResourceType::Group => (
                ErrorCode::GroupAuthorizationFailed,
                command.option("--group", resource),
                t!(
                    self,
                    "You need the permission `{operation}` for group {group}. Ask an administrator for it.",
                    operation = operation,
                    group = shown
                ),
            ),
            _ => (
                ErrorCode::ClusterAuthorizationFailed,
                command.flag("--cluster"),
                t!(
                    self,
                    "You need the permission `{operation}` for the cluster. Ask an administrator for it.",
                    operation = operation
                ),
            ),
        };

        let message = html! {
            (message)
            @if is_denied { " " (t!(self, "An ACL denies it to you or to one of your groups. The command finds that ACL.")) }
        };
        Error { command: Some(command.to_string()), ..Error::kafka(code, message) }
    }

    pub(crate) fn is_readonly(&self) -> bool {
        self.inspector().config().monitoring.is_console_readonly
    }

    /// Fails if the console is read-only.
    pub(crate) fn require_changes(&self) -> Result<()> {
        if !self.is_readonly() {
            return Ok(());
        }
        Err(Error::forbidden(t!(
            self,
            "Changes are switched off (`yeoul.console.readonly=true`). Use the command line."
        )))
    }

    /// Returns the address of a broker for the viewer's tools.
    pub(crate) fn address_of(&self, broker: i32) -> Option<String> {
        let image = self.inspector().image();
        let listener = self.inspector().bootstrap_listener()?;
        let endpoint =
            image.cluster.broker(broker)?.end_points.iter().find(|endpoint| endpoint.name == listener.name)?;
        Some(HostPort(&endpoint.host, endpoint.port).to_string())
    }

    /// Returns the value for `--bootstrap-server`.
    pub(crate) fn bootstrap_server(&self) -> String {
        self.address_of(self.inspector().node_id()).unwrap_or_default()
    }

    /// Returns the words that connect a command to this cluster.
    pub(crate) fn connection(&self) -> Vec<String> {
        let mut words = vec!["--bootstrap-server".to_owned(), self.bootstrap_server()];
        if self.clients_need_settings() {
            words.extend(["--command-config", "client.properties"].map(str::to_owned));
        }
        words
    }

    /// Whether clients need settings for TLS or a login to reach [`Context::bootstrap_server`].
    pub(crate) fn clients_need_settings(&self) -> bool {
        self.inspector().bootstrap_listener().is_some_and(|listener| listener.protocol != SecurityProtocol::Plaintext)
    }

    /// Returns `yeoul.cluster.name`, otherwise the address of this broker.
    pub(crate) fn cluster_name(&self) -> String {
        let name = self.inspector().config().monitoring.cluster_name.clone().unwrap_or_else(|| self.bootstrap_server());
        if name.is_empty() { "Yeoul".to_owned() } else { name }
    }
}
