//! The permissions of clients. The rules are in the crate `authorizer`; this module supplies the ACLs and logs the
//! denials.

mod denial;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use authorizer::{CLUSTER_NAME, Check, Operation, ResourceType, Subject, Verdict};
use config::Authorization;
use futures::FutureExt;
use host::Clock;
use protocol::{ApiKey, ErrorCode, UserGroups, Uuid};
use quorum::{CommittedImage, Quorum};
use text::{excerpt, shell_word};

use self::denial::Denial;
use crate::meters::{LogLimiter, LogPermit};
use crate::network::Peer;
use crate::node::Node;

/// The log has this much of a denied name, because a client without permissions chooses it.
const LOGGED_NAME_BYTES_MAX: usize = 255;
/// The log has this much of the list of a client's groups.
const LOGGED_GROUPS_CHARS_MAX: usize = 1024;

/// The state of a node that checks permissions.
pub(crate) struct Authorizer {
    settings: Authorization,
    /// Whether this node has read the metadata log up to a leader's high watermark. It then stays true.
    is_loaded: AtomicBool,
    denials: LogLimiter,
    clock: Arc<dyn Clock>,
}

impl Authorizer {
    pub(crate) fn new(settings: Authorization, clock: Arc<dyn Clock>) -> Arc<Authorizer> {
        Arc::new(Authorizer { settings, is_loaded: AtomicBool::new(false), denials: LogLimiter::default(), clock })
    }

    /// Returns the latest metadata. `None` while the node starts, because its metadata may still lack an ACL that
    /// denies something.
    fn metadata(&self, quorum: &Quorum) -> Option<Arc<CommittedImage>> {
        if !self.is_loaded.load(Ordering::Acquire) {
            quorum.caught_up().now_or_never()?.ok()?;
            self.is_loaded.store(true, Ordering::Release);
        }
        Some(quorum.image())
    }
}

/// The permissions of a client at one moment. Without an authorizer, and for super users, every check passes at once.
#[derive(Clone)]
pub(crate) struct Access(Option<Restricted>);

/// A client to which the ACLs apply.
#[derive(Clone)]
struct Restricted {
    authorizer: Arc<Authorizer>,
    peer: Arc<Peer>,
    /// The groups of the peer at this moment. A re-authentication can replace those of the peer.
    groups: Option<Arc<UserGroups>>,
    api: ApiKey,
    /// `None` denies everything.
    metadata: Option<Arc<CommittedImage>>,
}

impl Access {
    /// The permissions of this broker's own requests.
    pub(crate) const UNRESTRICTED: Access = Access(None);

    pub(crate) fn of(node: &Node, authorizer: Option<&Arc<Authorizer>>, peer: &Arc<Peer>, api: ApiKey) -> Access {
        let is_restricted =
            |authorizer: &&Arc<Authorizer>| !authorizer.settings.super_users.contains(&peer.identity.principal);
        Access(authorizer.filter(is_restricted).map(|authorizer| Restricted {
            authorizer: Arc::clone(authorizer),
            peer: Arc::clone(peer),
            groups: peer.identity.groups(),
            api,
            metadata: authorizer.metadata(&node.quorum),
        }))
    }

    /// Whether a check can fail.
    pub(crate) fn is_restricted(&self) -> bool {
        self.0.is_some()
    }

    /// Whether every check fails, because this node has not loaded the ACLs yet.
    pub(crate) fn lacks_acls(&self) -> bool {
        self.0.as_ref().is_some_and(|client| client.metadata.is_none())
    }

    /// Returns a number that changes with the ACLs and with the groups of this client, and thus with its permissions.
    pub(crate) fn fingerprint(&self) -> u128 {
        let of_acls = self.metadata().map_or(0, |metadata| metadata.image.security.acl_fingerprint());
        let groups = self.0.as_ref().and_then(|client| client.groups.as_deref());
        of_acls ^ groups.map_or(0, UserGroups::fingerprint)
    }

    /// Whether a check passes for the resource with this name. Does not log: use it for items that a list omits.
    pub(crate) fn allows(&self, check: Check, name: &str) -> bool {
        self.0.as_ref().is_none_or(|client| client.verdict(check, name) == Verdict::Allowed)
    }

    /// Whether the ACLs allow an operation on a resource. Does not log. The cluster needs no name.
    pub(crate) fn allows_operation(&self, operation: Operation, resource: ResourceType, name: &str) -> bool {
        let name = if resource == ResourceType::Cluster { CLUSTER_NAME } else { name };
        let is_allowed = |subject: Subject<'_>| subject.decide(resource, name, operation) == Verdict::Allowed;
        self.0.as_ref().is_none_or(|client| client.subject().is_some_and(is_allowed))
    }

    /// Whether an ACL denies an operation on a resource, so that no further ACL can allow it. Does not log.
    pub(crate) fn is_denied(&self, operation: Operation, resource: ResourceType, name: &str) -> bool {
        let name = if resource == ResourceType::Cluster { CLUSTER_NAME } else { name };
        let subject = self.0.as_ref().and_then(Restricted::subject);
        subject.is_some_and(|subject| subject.decide(resource, name, operation) == Verdict::Denied)
    }

    /// Tells a client why it lacks these operations on a topic, and names the command for its administrator.
    pub(crate) fn topic_remedy(&self, principal: &str, topic: &str, operations: &[Operation]) -> String {
        let command = "yeoul acls --bootstrap-server BROKER --command-config ADMIN.properties";
        let shown = shell_word(&topic[..topic.floor_char_boundary(249)]);
        if operations.iter().any(|operation| self.is_denied(*operation, ResourceType::Topic, topic)) {
            return format!(
                "An ACL denies this to you or to one of your groups. An administrator can find it with `{command} \
                 --list --resource-pattern-type match --topic {shown}`"
            );
        }

        let principal = shell_word(principal);
        let options: Vec<String> = operations.iter().map(|operation| format!("--operation {operation:?}")).collect();
        let options = options.join(" ");
        format!(
            "Check the name, or ask an administrator to run `{command} --add --allow-principal {principal} {options} \
             --topic {shown}`"
        )
    }

    /// Checks the resource with this name, and logs a denial. A check of the cluster ignores the name.
    pub(crate) fn check(&self, check: Check, name: &str) -> Result<(), ErrorCode> {
        let Some(client) = &self.0 else { return Ok(()) };
        match client.verdict(check, name) {
            Verdict::Allowed => Ok(()),
            verdict => {
                client.log(check, name, verdict);
                Err(check.error)
            }
        }
    }

    /// Performs a check that needs no name, and logs a denial.
    pub(crate) fn check_cluster(&self, check: Check) -> Result<(), ErrorCode> {
        debug_assert!(check.resource == ResourceType::Cluster || check.is_on_any);
        self.check(check, "")
    }

    /// Checks a topic by its id, and logs a denial.
    /// Fails with UNKNOWN_TOPIC_ID if a restricted client names an unknown id.
    pub(crate) fn check_topic_id(&self, check: Check, id: Uuid) -> Result<(), ErrorCode> {
        if self.is_restricted() {
            self.check(check, self.topic_name(id).ok_or(ErrorCode::UnknownTopicId)?)
        } else {
            Ok(())
        }
    }

    /// Returns the name of a topic for the checks of a restricted client.
    pub(crate) fn topic_name(&self, id: Uuid) -> Option<&str> {
        self.metadata()?.image.topics.by_id(id).map(|topic| &*topic.name)
    }

    /// Returns the name of an erasure's topic for the checks of a restricted client.
    pub(crate) fn erased_topic(&self, erasure_id: Uuid) -> Option<&str> {
        Some(&self.metadata()?.image.erasures.get(erasure_id)?.request.topic_name)
    }

    /// Whether a topic exists in the metadata of a restricted client's checks.
    pub(crate) fn has_topic(&self, name: &str) -> bool {
        self.metadata().is_some_and(|metadata| metadata.image.topics.by_name(name).is_some())
    }

    /// Returns the bit field of the authorized operations on a resource (KIP-430).
    pub(crate) fn operations(&self, resource: ResourceType, name: &str) -> i32 {
        let Some(client) = &self.0 else { return resource.operation_bits() };
        client.subject().map_or(0, |subject| subject.operations(resource, name))
    }

    fn metadata(&self) -> Option<&CommittedImage> {
        self.0.as_ref()?.metadata.as_deref()
    }
}

impl Restricted {
    fn subject(&self) -> Option<Subject<'_>> {
        Some(Subject {
            acls: self.metadata.as_ref()?.image.security.acl_index(),
            allows_without_acls: self.authorizer.settings.allows_without_acls,
            principal: &self.peer.identity.principal,
            groups: self.groups.as_deref(),
            address: self.peer.address.ip(),
        })
    }

    fn verdict(&self, check: Check, name: &str) -> Verdict {
        self.subject().map_or(Verdict::NotAllowed, |subject| subject.check(check, name))
    }

    fn log(&self, check: Check, name: &str, verdict: Verdict) {
        let Some(LogPermit { suppressed }) = self.authorizer.denials.admit(self.authorizer.clock.monotonic()) else {
            return;
        };
        let name = &name[..name.floor_char_boundary(LOGGED_NAME_BYTES_MAX)];
        let denial = Denial { principal: self.peer.identity.principal.as_str(), check, name, verdict };
        let address = self.peer.address.ip().to_canonical();
        let groups = self.groups.as_ref().map(|groups| Vec::from_iter(groups.names()).join(", "));
        let groups = groups.map(|list| excerpt(&list, LOGGED_GROUPS_CHARS_MAX));
        let hint = denial.hint();
        tracing::warn!(api = %self.api, %address, groups, suppressed, hint, "{denial}");
    }
}
