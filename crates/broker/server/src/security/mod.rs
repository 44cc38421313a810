//! Layer 4: who a client is, what it may do, and how much it may use.
//!
//! | module | task |
//! |---|---|
//! | `certificates` | TLS of the listeners, and the renewal of certificates |
//! | `logins`, `delegation_tokens` | SASL logins and their credentials |
//! | `access` | checks permissions against the ACLs |
//! | `quotas`, `client_state` | limit the rates of a client, and the memory of its groups, producers, sessions and tokens |
//! | `shares` | divides a pool of memory or turns among the principals |
//! | [`audit`] | the audit trail |
//! | `preflight` | checks TLS, SASL and the need for an authorizer without a start |
//!
//! # A login
//!
//! 1. On a secured listener, `network::gate` runs the TLS handshake and then the SASL login, with one deadline for
//!    both.
//! 2. `sasl::server::Session` (pure) decides each step.
//!    The resulting principal stays the same for the whole connection. A re-authentication replaces its groups.
//! 3. `access` checks each request against the ACLs in the metadata image.
//!    A forwarded request carries the client's principal and groups.
//!
//! # Quotas and the audit trail
//!
//! 1. If a quota applies to the client, `api::throttling` charges the request and puts the throttle time into the
//!    response. The connection then starts no request for that time.
//! 2. For an API in the table of `api::auditing`, the broker queues the bytes of request and response. The thread of
//!    `audit` turns them into lines.

pub(crate) mod access;
pub mod audit;
pub(crate) mod certificates;
pub(crate) mod client_state;
pub(crate) mod delegation_tokens;
pub(crate) mod logins;
pub(crate) mod preflight;
pub(crate) mod quotas;
pub(crate) mod shares;

use std::sync::Arc;

use access::Authorizer;
use audit::AuditTrail;
use certificates::Certificates;
use client_state::ClientState;
use logins::Logins;
use quotas::Quotas;
pub use shares::{Turn, Turns};

use crate::node::Node;

/// The state with which a node identifies, checks and limits its clients.
pub(crate) struct Security {
    /// The listeners that use TLS.
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) logins: Logins,
    /// None if every client has all permissions.
    pub(crate) authorizer: Option<Arc<Authorizer>>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) client_state: ClientState,
    /// None if the audit trail is off.
    pub(crate) audit: Option<Arc<AuditTrail>>,
}

impl Security {
    /// Completes the parts that a start loads before it opens the log directories.
    pub(crate) fn new(
        node: &Node,
        certificates: Certificates,
        logins: Logins,
        audit: Option<Arc<AuditTrail>>,
    ) -> Security {
        let config = node.config();
        let clock = &node.host.clock;
        Security {
            certificates: Arc::new(certificates),
            logins,
            authorizer: config.authorization.clone().map(|rules| Authorizer::new(rules, Arc::clone(clock))),
            quotas: Arc::new(Quotas::new(&config, Arc::clone(clock))),
            client_state: ClientState::new(&node.config, host::memory_bytes(), clock),
            audit,
        }
    }
}
