//! The child processes that parse schemas and decode messages, so that hostile input cannot crash or exhaust a broker.
//!
//! The registry uses [`Parsers`], the lookups use [`Keys`], and the console uses [`Decoding`].

mod access;
mod arrivals;
mod child;
mod decoding;
mod kept;
mod keys;
mod parsers;

use std::time::Duration;

use tokio::sync::Semaphore;

pub use crate::access::{body_of, external_client};
pub use crate::child::{Output, SCHEMA_CHILD, run_schema_child};
pub use crate::decoding::{BATCH_RECORDS, Decoding, Field, FieldJson, Fields, unquoted};
pub use crate::kept::{Access, Reader, Viewer, decode_for};
pub use crate::keys::Keys;
pub use crate::parsers::{Parsers, encode, outline};

const PATIENCE: Duration = Duration::from_secs(20);

/// Does blocking work, which keeps its permit if the caller leaves.
/// Returns `None` if no permit comes in time.
pub async fn in_turn<T: Send + 'static>(
    permits: &'static Semaphore,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let permit = tokio::time::timeout(PATIENCE, permits.acquire()).await.ok()?;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    task.await.ok()
}
