//! The HTTP endpoints for operators. `exposure` decides which requests may see names.
//!
//! | path | response |
//! |---|---|
//! | `/metrics` | all metrics as OpenMetrics text |
//! | `/health/live` | 200 while the process responds |
//! | `/health/ready` | 200 while the broker serves clients, otherwise 503 with the reasons |
//! | `/health/caught-up` | the same, but 503 until the node votes and its replicas are in sync for the first time |
//! | `/cache` | JSON: the location of each partition's bytes, and the sources of each reader |
//! | all others | the console, if the program provides it |
//!
//! `registry` is a second listener, for the schema registry.

mod exposure;
mod limits;
mod refusal;
pub(crate) mod registry;
mod routes;
mod serve;
mod start;

pub use limits::{BODY_BYTES_MAX, BODY_TIMEOUT, LookupPlace, Watched};
pub(crate) use serve::HttpListener;
pub(crate) use start::start;
pub use start::{Console, DEFAULT_PORT, configured_address, url};
