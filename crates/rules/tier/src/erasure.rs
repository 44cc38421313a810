//! Finds and removes erased records in objects and tail backups.
//!
//! DeleteRecords can cut inside a batch. So a file without a predecessor can have records below its base offset.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::messages::{TierChunk, TierIndex, TierManifest, TierObject};
use protocol::records::{Batches, ErasedRecords};

use crate::FormatError;
use crate::tail_backups::TailBackupName;

/// Returns the objects that can have erased records, each after a lower bound of its offsets.
pub fn affected_objects<'a>(manifest: &'a TierManifest, erased: &ErasedRecords) -> Vec<(i64, &'a TierObject)> {
    let starts = [0].into_iter().chain(manifest.objects.iter().map(|object| object.end_offset));
    starts.zip(&manifest.objects).filter(|(start, object)| erased.overlaps(*start..object.end_offset)).collect()
}

/// Returns the chunks that can have erased records. `from` is a lower bound of the object's offsets.
pub fn affected_chunks<'a>(index: &'a TierIndex, from: i64, erased: &ErasedRecords) -> Vec<&'a TierChunk> {
    let starts = [from].into_iter().chain(index.chunks.iter().map(|chunk| chunk.end_offset));
    starts.zip(&index.chunks).filter_map(|(start, it)| erased.overlaps(start..it.end_offset).then_some(it)).collect()
}

/// Returns the keys of the tail backups that can have erased records, including unfinished ones.
pub fn affected_tail_backups(mut keys: Vec<String>, erased: &ErasedRecords) -> Vec<String> {
    let name = |key: &String| TailBackupName::parse(key.split('#').next()?);
    // The log of another leader can have other batches.
    let ends = BTreeSet::from_iter(keys.iter().filter_map(name).map(|it| (it.end_offset, it.leader_epoch)));
    let start = |it: TailBackupName| if ends.contains(&(it.base_offset, it.leader_epoch)) { it.base_offset } else { 0 };
    keys.retain(|key| name(key).is_some_and(|it| erased.overlaps(start(it)..it.end_offset)));
    keys
}

/// Returns whole batches without their erased records, or `None` if they have none.
///
/// # Errors
/// [`FormatError::Batch`], also if an affected batch decompresses to more than `decompressed_bytes_max`.
pub fn without(
    erased: &ErasedRecords,
    batches: &[u8],
    decompressed_bytes_max: usize,
) -> Result<Option<Bytes>, FormatError> {
    let mut kept = Vec::with_capacity(batches.len());
    let mut offset = 0;
    let mut has_changed = false;
    for batch in Batches::new(batches) {
        let (header, batch) = batch.map_err(|error| FormatError::Batch(offset, error))?;
        let rest = erased
            .erase(batch, decompressed_bytes_max)
            .map_err(|error| FormatError::Batch(header.base_offset, error))?;

        kept.extend_from_slice(rest.as_deref().unwrap_or(batch));
        offset = header.next_offset();
        has_changed = has_changed || rest.is_some();
    }
    Ok(has_changed.then(|| kept.into()))
}
