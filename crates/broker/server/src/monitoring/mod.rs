//! The view of a broker for its operators: metrics, health checks and the data of the console.
//!
//! | module | task |
//! |---|---|
//! | [`http`], `status` | the HTTP listener, and the stage of the broker that it shows |
//! | `metrics`, `caches` | collect the metrics for a request |
//! | [`inspection`] | the console's access to the broker |
//! | `sampling`, `changes` | the sample for the console and `yeoul lag`, and the list of recent changes |
//! | `checklist` | the checks of `yeoul status --production` |

pub(crate) mod caches;
pub(crate) mod changes;
pub(crate) mod checklist;
pub(crate) mod group_names;
pub mod http;
pub mod inspection;
pub(crate) mod metrics;
pub(crate) mod sampling;
pub(crate) mod status;

use std::sync::Arc;

use changes::ChangeLog;
use host::Host;
use inspection::Handlers;
use sampling::{Sampler, Start};

/// The history that a broker keeps for the consoles.
pub(crate) struct Monitoring {
    /// None if the program has no console.
    pub(crate) changes: Option<Arc<ChangeLog>>,
    cache_scan: Arc<tokio::sync::Mutex<()>>,
    sampler: Arc<Sampler>,
    start: Start,
    handlers: &'static dyn Handlers,
}

impl Monitoring {
    pub(crate) fn new(host: &Host, has_console: bool, handlers: &'static dyn Handlers) -> Monitoring {
        Monitoring {
            changes: has_console.then(|| ChangeLog::new(host)),
            cache_scan: Arc::default(),
            sampler: Arc::default(),
            start: Start::now(&*host.clock),
            handlers,
        }
    }
}

/// Encodes the field `json` of a response.
pub(crate) fn json_of(document: &impl serde::Serialize) -> Result<bytes::Bytes, protocol::ErrorCode> {
    serde_json::to_vec(document).map(Into::into).or(Err(protocol::ErrorCode::UnknownServerError))
}
