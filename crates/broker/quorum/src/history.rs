//! Reads old records of the metadata log again, for a list of past changes.

use std::sync::Arc;

use bytes::Bytes;
use protocol::messages::MetadataRecord;
use protocol::metadata_record;
use protocol::records::{BatchHeader, Batches, records};
use storage::StorageError;
use storage::files::{names, snapshot};

use crate::applied::{BatchProblem, DECOMPRESSED_BYTES_MAX, read_batches};
use crate::{Quorum, QuorumError};

/// Bytes to read from the log at a time. A single batch can be larger.
const READ_BYTES: usize = 1024 * 1024;

/// A committed batch of the metadata log.
#[derive(Clone, Debug)]
pub struct PastBatch {
    /// The offset of the first record.
    pub base_offset: i64,
    /// The offset after the last record.
    pub end_offset: i64,
    /// The time of the append, in milliseconds since 1970.
    pub time_ms: i64,
    /// Empty for a control batch.
    pub records: Vec<MetadataRecord>,
}

impl Quorum {
    /// Returns the first offset from which the log can be replayed, and the records of the snapshot at that offset.
    /// Blocks on the disk.
    ///
    /// # Errors
    /// [`QuorumError::Storage`] or [`QuorumError::File`] if the snapshot is unreadable. [`QuorumError::Damaged`] if it
    /// is invalid or missing, also if the quorum has deleted it during this call. The quorum itself continues.
    pub fn oldest_state(&self) -> Result<(i64, Vec<MetadataRecord>), QuorumError> {
        let disk = &*self.shared.host.disk;
        let dir = self.log().dir();
        let start = self.log().local_log_start_offset();
        if start == 0 {
            return Ok((0, Vec::new()));
        }

        let entries =
            disk.list(dir).map_err(|source| StorageError::Io { path: dir.into(), source: Arc::new(source) })?;
        let ids = entries.iter().filter_map(|entry| names::snapshot_in(&entry.name));
        let missing = || BatchProblem::Missing(start).at(dir, 0);
        let (offset, epoch) = ids.filter(|(offset, _)| *offset >= start).min().ok_or_else(missing)?;

        let content = snapshot::load(disk, &dir.join(names::of_snapshot(offset, epoch)))?.ok_or_else(missing)?;
        let records = content.values.iter().map(metadata_record::decode).collect::<Result<_, _>>();
        Ok((offset, records.map_err(|error| BatchProblem::from(error).at(dir, offset))?))
    }

    /// Returns committed batches from an offset on, about 1 MiB. Empty at the high watermark and below the log start.
    /// Blocks on the disk.
    ///
    /// # Errors
    /// [`QuorumError::Storage`] if the log is unreadable or closed, or [`QuorumError::Damaged`] if a record cannot be
    /// decoded. The quorum itself continues.
    pub fn past_batches(&self, offset: i64) -> Result<Vec<PastBatch>, QuorumError> {
        let high_watermark = self.high_watermark();
        let bytes = read_batches(self.log(), offset, READ_BYTES)?;
        let batches = Batches::new(&bytes).map_while(Result::ok);
        let committed = batches.take_while(|(header, _)| header.next_offset() <= high_watermark);
        let past = committed.map(|(header, batch)| past_batch(&header, &bytes.slice_ref(batch)));
        past.collect::<Result<_, _>>().map_err(|reason| reason.at(self.log().dir(), offset))
    }
}

fn past_batch(header: &BatchHeader, batch: &Bytes) -> Result<PastBatch, BatchProblem> {
    let mut decoded = Vec::new();
    if !header.is_control() {
        for record in records(batch, DECOMPRESSED_BYTES_MAX)? {
            decoded.push(metadata_record::decode(&record?.value.ok_or(BatchProblem::NoValue)?)?);
        }
    }

    let base_offset = header.base_offset;
    let end_offset = header.next_offset();
    Ok(PastBatch { base_offset, end_offset, time_ms: header.max_timestamp, records: decoded })
}
