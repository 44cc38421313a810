//! Objects and their chunks. The list of chunks is the offset index, the time index and the checksums of an object.

use protocol::messages::{TierChunk, TierIndex, TierManifest, TierObject};
use protocol::records::{BatchHeader, Batches, verify};

use crate::{FormatError, ObjectName};

/// The most bytes in a chunk, unless it has a single batch. One request to the store reads one chunk.
pub const CHUNK_BYTES: usize = 4 << 20;

/// Checks and indexes the batches of a new object. It copies nothing: the caller uploads the same bytes.
pub struct ObjectBuilder {
    object: TierObject,
    chunks: Vec<TierChunk>,
}

impl ObjectBuilder {
    /// The first batch may start below the name's base offset, because DeleteRecords can cut inside a batch.
    pub fn new(name: ObjectName) -> ObjectBuilder {
        let base_offset = name.base_offset;
        let name = name.to_string();
        let object = TierObject { name, base_offset, end_offset: base_offset, ..Default::default() };
        ObjectBuilder { object, chunks: Vec::new() }
    }

    /// Begins a copy for another folder. It keeps the name, and the largest timestamp even without that record.
    pub fn copy_of(old: &TierObject) -> ObjectBuilder {
        let object = TierObject { end_offset: old.base_offset, bytes: 0, ..old.clone() };
        ObjectBuilder { object, chunks: Vec::new() }
    }

    /// Describes the batches so far. Its name gives the keys for the upload.
    pub fn object(&self) -> &TierObject {
        &self.object
    }

    /// Adds whole batches. Their offsets may have gaps.
    ///
    /// # Errors
    /// [`FormatError::Batch`], also if the last batch is incomplete, or [`FormatError::Overlap`].
    /// Discard the object then.
    pub fn push(&mut self, batches: &[u8]) -> Result<(), FormatError> {
        Batches::new(batches).try_for_each(|batch| {
            let verified = batch.and_then(|(_, batch)| verify(batch).map(|_| batch));
            self.push_verified(verified.map_err(|error| FormatError::Batch(self.object.end_offset, error))?)
        })
    }

    /// Like [`push`](Self::push), for batches whose checksums the caller has checked.
    ///
    /// # Errors
    /// Those of `push`.
    pub fn push_verified(&mut self, batches: &[u8]) -> Result<(), FormatError> {
        for batch in Batches::new(batches) {
            let end = self.object.end_offset;
            let (header, batch) = batch.map_err(|error| FormatError::Batch(end, error))?;
            if header.next_offset() <= end || (header.base_offset < end && !self.chunks.is_empty()) {
                return Err(FormatError::Overlap(end));
            }
            self.add(&header, batch);
        }
        Ok(())
    }

    fn add(&mut self, header: &BatchHeader, batch: &[u8]) {
        let with_space = self.chunks.pop_if(|last| last.bytes as usize + batch.len() <= CHUNK_BYTES);
        let mut chunk = with_space.unwrap_or(TierChunk { position: self.object.bytes, ..Default::default() });
        chunk.end_offset = header.next_offset();
        chunk.bytes += batch.len() as i32;
        chunk.max_timestamp = chunk.max_timestamp.max(header.max_timestamp);
        chunk.crc = crc32c::crc32c_append(chunk.crc.cast_unsigned(), batch).cast_signed();
        self.object.end_offset = chunk.end_offset;
        self.object.bytes += batch.len() as i64;
        self.object.max_timestamp = self.object.max_timestamp.max(chunk.max_timestamp);
        self.chunks.push(chunk);
    }

    /// Returns the entry for the manifest, and the chunks for the index.
    /// An `end_offset` above the last batch covers a gap.
    pub fn finish(self, end_offset: i64) -> (TierObject, Vec<TierChunk>) {
        (TierObject { end_offset: end_offset.max(self.object.end_offset), ..self.object }, self.chunks)
    }
}

/// Checks the bytes of a chunk. Unlike the checksum of a batch, this also covers the offsets and the leader epochs.
///
/// # Errors
/// [`FormatError::Checksum`].
pub fn verify_chunk(chunk: &TierChunk, bytes: &[u8]) -> Result<(), FormatError> {
    let is_intact = bytes.len() == chunk.bytes as usize && crc32c::crc32c(bytes).cast_signed() == chunk.crc;
    is_intact.then_some(()).ok_or(FormatError::Checksum)
}

/// Returns the objects that end above an offset.
pub fn objects_from(manifest: &TierManifest, offset: i64) -> &[TierObject] {
    &manifest.objects[manifest.objects.partition_point(|object| object.end_offset <= offset)..]
}

/// Returns the chunks that end above an offset. If there is none, the object ends with a gap: continue in the next
/// object.
pub fn chunks_from(index: &TierIndex, offset: i64) -> &[TierChunk] {
    &index.chunks[index.chunks.partition_point(|chunk| chunk.end_offset <= offset)..]
}
