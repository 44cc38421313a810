//! Schemas: the pages of the registry, and the child processes that parse schemas and decode messages.

mod access;
mod arrivals;
mod child;
mod decoding;
mod difference;
mod kept;
mod keys;
mod parsers;
mod subjects;
mod versions;

use std::time::Duration;

use tokio::sync::Semaphore;

pub(crate) use self::access::{Registry, has_registry};
pub(crate) use self::child::Output;
pub use self::child::{SCHEMA_CHILD, run_schema_child};
pub use self::decoding::FieldJson;
pub(crate) use self::decoding::{BATCH_RECORDS, Decoding, Field, Fields, unquoted};
pub(crate) use self::kept::decode_for;
pub use self::keys::Keys;
pub use self::parsers::Parsers;
pub(crate) use self::parsers::{encode, outline};
use crate::prelude::*;

const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) fn routes(routes: &mut Routes) {
    subjects::routes(routes);
    versions::routes(routes);
}

/// Explains [`Decoding::undecoded`].
pub(crate) fn undecoded_note(cx: &Context, topic: &str, reason: Option<&str>) -> Markup {
    html! {
        @if let Some(reason) = reason {
            p.note {
                (t!(cx, "Some messages of {topic} seem to have a schema id, but are not decoded: {reason}.", topic = name(topic), reason = reason))
                " " (registry_hint(cx))
            }
        }
    }
}

/// Says how the console gets the schemas of another registry.
pub(crate) fn registry_hint(cx: &Context) -> Markup {
    t!(
        cx,
        "If another registry has the schemas, start the broker with `--schema-registry URL`, or set `yeoul.console.registry.url`."
    )
}

fn format_name(format: &str) -> Markup {
    name(match format {
        "AVRO" => "Avro",
        "PROTOBUF" => "Protobuf",
        "JSON" => "JSON Schema",
        other => other,
    })
}

/// Does blocking work, which keeps its permit if the caller leaves.
/// Returns `None` if no permit comes within [`PATIENCE`].
pub(crate) async fn in_turn<T: Send + 'static>(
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
