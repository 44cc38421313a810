//! Reads the cluster's registry, or that of `yeoul.console.registry.url`, with the viewer's permissions.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use config::CONSOLE_REGISTRY_PREFIX;
use config::keys::broker::YEOUL_CONSOLE_REGISTRY_URL;
use formats::remote::{self, Client, Proxy};
use sandbox::{Access, Reader, Viewer, body_of, external_client};
use serde::de::DeserializeOwned;

use crate::prelude::*;

/// A page of messages must appear even if the registry hangs.
const REQUEST_DURATION_MAX: Duration = Duration::from_secs(4);
const PAGE_DURATION_MAX: Duration = Duration::from_secs(15);

/// The registry during one request of a viewer.
pub(crate) struct Registry {
    cx: Context,
    deadline: Instant,
    /// After a failure, the request does not wait for the registry again.
    outage: OnceLock<remote::Error>,
    /// Whether the viewer has lacked a permission.
    has_denied: Arc<AtomicBool>,
}

/// A version of a subject.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SchemaUse")]
pub(super) struct Use {
    pub subject: String,
    pub version: i32,
}

/// Whether the console can know any schema.
pub(crate) fn has_registry(cx: &Context) -> bool {
    external(cx).is_some() || cx.inspector().has_registry()
}

fn external(cx: &Context) -> Option<&Result<Client, String>> {
    cx.console().external_registry.get_or_init(|| external_client(&cx.inspector().config())).as_ref()
}

/// The client's advice names the settings of the commands.
fn with_own_settings(error: remote::Error) -> remote::Error {
    let remote::Error::Unavailable(why) = error else { return error };
    remote::Error::Unavailable(why.replace("`schema.registry.", &format!("`{CONSOLE_REGISTRY_PREFIX}")))
}

pub(super) fn may_describe(cx: &Context, subject: &str) -> bool {
    cx.allows(Operation::Describe, ResourceType::Topic, registry::topic_of(subject))
}

pub(super) fn versions_of(subject: &str) -> Url {
    Url::new("/subjects").join(subject).join("versions")
}

impl Registry {
    pub fn new(cx: &Context) -> Registry {
        Registry::until(cx, Instant::now() + PAGE_DURATION_MAX)
    }

    fn until(cx: &Context, deadline: Instant) -> Registry {
        Registry { cx: cx.clone(), deadline, outage: OnceLock::new(), has_denied: Arc::default() }
    }

    /// Whether the viewer may see the fields of all these schemas. If the registry cannot tell, that needs the
    /// permission for all topics.
    pub async fn may_describe_all(&self, writers: &columns::Writers) -> bool {
        let sees_all = may_describe(&self.cx, "*");
        for id in Vec::from_iter(writers.foreign_ids()) {
            let kind = if id.parse::<i32>().is_ok() { "ids" } else { "guids" };
            match self.get(&Url::new("/schemas").join(kind).join(id).to_string()).await {
                Err(error) if !sees_all || matches!(error, remote::Error::Denied(_)) => return false,
                _ => {}
            }
        }
        sees_all || !writers.is_full()
    }

    /// Returns `None` if the registry lacks it. The caller must check [`may_describe`] for subjects.
    pub(super) async fn find<T: DeserializeOwned>(&self, target: Url) -> Result<Option<T>> {
        let cx = &self.cx;
        let text = |why: String| t!(cx, "Cannot read the schemas: {reason}.", reason = why.trim_end_matches('.'));
        match self.get(&target.to_string()).await {
            Ok(json) => serde_json::from_str(&json).map_err(|error| Error::unavailable(text(error.to_string()))),
            Err(remote::Error::Unknown(_) | remote::Error::Invalid(_)) => Ok(None),
            Err(remote::Error::Denied(why)) => Err(Error::forbidden(text(why))),
            Err(remote::Error::Unavailable(why)) => Err(Error::unavailable(text(why))),
        }
    }

    /// Another registry knows only the console's login.
    /// Without this check, a forged message would reveal the fields of any schema.
    async fn check_id(&self, id: &str) -> Result<(), remote::Error> {
        let (id, context) = id.split_once('?').map_or((id, String::new()), |(id, query)| (id, format!("&{query}")));
        let uses: Vec<Use> = match self.send(&format!("/schemas/ids/{id}/versions?deleted=true{context}")).await {
            Err(error @ remote::Error::Unavailable(_)) => return Err(error),
            found => found.ok().and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default(),
        };

        // A schema without a known subject needs the permission for all topics.
        let mut subjects = uses.iter().map(|it| &*it.subject).chain(uses.is_empty().then_some("*"));
        if subjects.any(|subject| may_describe(&self.cx, subject)) {
            return Ok(());
        }
        Err(remote::Error::Denied(format!("you need the permission Describe for a topic with schema {id}")))
    }

    async fn send(&self, target: &str) -> Result<String, remote::Error> {
        if let Some(outage) = self.outage.get() {
            return Err(outage.clone());
        }

        let deadline = self.deadline.min(Instant::now() + REQUEST_DURATION_MAX);
        let late = |_| Err(remote::Error::Unavailable("the schema registry does not answer in time".to_owned()));
        let answer = tokio::time::timeout_at(deadline.into(), self.route(target)).await.unwrap_or_else(late);
        match answer.map_err(with_own_settings) {
            Err(error @ remote::Error::Unavailable(_)) => Err(self.outage.get_or_init(|| error).clone()),
            answer => answer,
        }
    }

    async fn route(&self, target: &str) -> Result<String, remote::Error> {
        match external(&self.cx) {
            Some(Ok(client)) => client.get_text(target).await,
            Some(Err(why)) => Err(remote::Error::Unavailable(format!("{YEOUL_CONSOLE_REGISTRY_URL}: {why}"))),
            None if !self.cx.inspector().has_registry() => Err(remote::Error::Unknown(String::new())),
            None => {
                body_of(self.cx.inspector().registry(self.cx.viewer(), registry::Request::new("GET", target, "")).await)
            }
        }
    }
}

impl Viewer for Context {
    fn reader(&self) -> Reader {
        Reader::Viewer {
            principal: self.viewer().principal.as_str().to_owned(),
            address: self.viewer().address.ip(),
            acl_fingerprint: self.acl_fingerprint(),
        }
    }

    fn access_until(&self, deadline: Instant) -> Access {
        let registry = Registry::until(self, deadline);
        Access { has_denied: Arc::clone(&registry.has_denied), client: Client::through(Box::new(registry)) }
    }
}

#[registry::async_trait]
impl Proxy for Registry {
    async fn get(&self, target: &str) -> Result<String, remote::Error> {
        let answer = self.send(target).await;
        // A GUID needs no check: it is a hash of its schema, so nobody can guess it.
        let id = target.strip_prefix("/schemas/ids/").filter(|id| !id.contains('/') && external(&self.cx).is_some());
        let answer = match (answer, id) {
            (Ok(json), Some(id)) => self.check_id(id).await.map(|()| json),
            (answer, _) => answer,
        };

        self.has_denied.fetch_or(matches!(answer, Err(remote::Error::Denied(_))), Ordering::Relaxed);
        answer
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("Registry")
    }
}
