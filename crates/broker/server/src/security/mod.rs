//! Layer 4: who a client is, what it may do, and how much it may use.
//!
//! | module | task |
//! |---|---|
//! | `certificates` | TLS of the listeners, and the renewal of certificates |
//! | `logins`, `delegation_tokens` | SASL logins and their credentials |
//! | `access` | checks permissions against the ACLs |
//! | `quotas`, `client_state` | limit the rates of a client, and the memory of its groups, producers, sessions and tokens |
//! | [`audit`] | the audit trail |
//! | `preflight` | checks the settings of TLS and SASL without a start |

pub(crate) mod access;
pub mod audit;
pub(crate) mod certificates;
pub(crate) mod client_state;
pub(crate) mod delegation_tokens;
pub(crate) mod logins;
pub(crate) mod preflight;
pub(crate) mod quotas;
