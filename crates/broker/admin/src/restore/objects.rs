//! Verified reads from a tier, for `restore` and `download`.

use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use metadata::Image;
use protocol::messages::TierChunk;
use protocol::records::ErasedRecords;
use protocol::{Message, Uuid};
use store::{Store, StoreError};

use super::Failure;

/// The requests in flight for one object, which hide the latency of a bucket.
pub(super) const READS_AHEAD: usize = 4;

/// Why an object cannot be used.
#[derive(Debug)]
pub enum Fault {
    /// It is missing or damaged.
    Damage(String),
    /// A store has failed, so the object may be intact.
    Store(StoreError),
}

impl Fault {
    pub(super) fn damage(key: &str, error: impl std::fmt::Display) -> Fault {
        Fault::Damage(format!("`{key}` is damaged: {error}"))
    }
}

impl std::fmt::Display for Fault {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Fault::Damage(reason) => reason.fmt(formatter),
            Fault::Store(error) => error.fmt(formatter),
        }
    }
}

impl From<StoreError> for Fault {
    fn from(error: StoreError) -> Fault {
        match error {
            StoreError::NotFound(key) => Fault::Damage(format!("`{key}` is missing")),
            error => Fault::Store(error),
        }
    }
}

impl From<Fault> for Failure {
    fn from(fault: Fault) -> Failure {
        Failure::refused(fault)
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Failure {
        Failure::refused(error)
    }
}

/// Returns `None` after it has noted a damage. Only a failed store stays an error.
pub(super) fn unless_damaged<T>(result: Result<T, Fault>, damage: &mut Vec<String>) -> Result<Option<T>, Fault> {
    let Err(Fault::Damage(reason)) = result else { return result.map(Some) };
    damage.push(reason);
    Ok(None)
}

/// Reads and decodes a manifest, an index or a backup.
pub async fn load<M: Message>(store: &dyn Store, key: &str) -> Result<M, Fault> {
    tier::unseal(store.get(key).await?).map_err(|error| Fault::damage(key, error))
}

/// Returns the chunks of an object in order, without the erased records.
///
/// Each request has its own task, so that it does not time out while the caller writes.
pub fn read_chunks(
    store: &Arc<dyn Store>,
    key: &str,
    chunks: &[TierChunk],
    erased: &ErasedRecords,
) -> impl Stream<Item = Result<Bytes, Fault>> {
    let reads = chunks.iter().cloned().map(move |chunk| {
        let store = Arc::clone(store);
        let key = key.to_owned();
        let start = chunk.position as u64;
        tokio::spawn(async move {
            let bytes = store.get_range(&key, start..start.saturating_add(chunk.bytes as u64)).await?;
            tier::verify_chunk(&chunk, &bytes).map_err(|error| Fault::damage(&key, error))?;
            Ok::<_, Fault>(bytes)
        })
    });

    let reads = stream::iter(reads).buffered(READS_AHEAD);
    reads.map(move |joined| {
        let read = joined.map_err(|error| StoreError::Failed(error.to_string()))?;
        without(erased, key, read?)
    })
}

/// Returns the records of a partition that the erasures in the metadata remove.
pub fn erased_records(image: &Image, topic_id: Uuid, partition: i32) -> ErasedRecords {
    let erasures = image.erasures.iter().filter(|it| it.request.topic_id == topic_id);
    ErasedRecords::new(topic_id, erasures.flat_map(|it| &it.request.entries).filter(|it| it.partition == partition))
        .with_wildcard(columns::key::json_wildcard)
}

/// Removes the erased records from batches of the object `key`. The result has only whole batches.
pub(super) fn without(erased: &ErasedRecords, key: &str, batches: Bytes) -> Result<Bytes, Fault> {
    let kept = tier::erasure::without(erased, &batches, *storage::DECOMPRESSED_BYTES_MAX);
    Ok(kept.map_err(|error| Fault::damage(key, error))?.unwrap_or(batches))
}
