//! Applies the committed records of the log to the metadata.

use std::path::Path;

use bytes::Bytes;
use kraft::OffsetAndEpoch;
use metadata::{ApplyError, Image, KRAFT_VERSION, LeaderRecovery, Loader, RECORD_FEATURES, check_readable};
use protocol::messages::MetadataRecord;
use protocol::records::{BatchError, BatchHeader, Batches, records};
use protocol::{DecodeError, metadata_record};
use storage::files::snapshot::Snapshot;
use storage::{Log, ReadLimit, ReadRequest, SliceData, StorageError};
use thiserror::Error;

use crate::{CommittedImage, QuorumError};

/// Bytes to read from the log at a time. A single batch can be larger.
const READ_BYTES: usize = 1024 * 1024;
/// Maximum size of a decompressed batch. Neither Kafka nor Yeoul compresses them, and Kafka's have at most 8 MiB.
pub(crate) const DECOMPRESSED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The reason why a batch or a record cannot be applied.
#[derive(Debug, Error)]
pub(crate) enum BatchProblem {
    #[error("{0}")]
    Batch(#[from] BatchError),
    #[error("{0}")]
    Record(#[from] DecodeError),
    #[error("{0}")]
    Change(#[from] ApplyError),
    #[error("a record has no value")]
    NoValue,
    #[error("the records up to offset {0} are missing")]
    Missing(i64),
    #[error("the next batch claims offset {0}")]
    Offset(i64),
    #[error("the epoch of the batch is too large for another election")]
    Epoch,
}

impl BatchProblem {
    /// Adds the place of the record.
    pub(crate) fn at(self, dir: &Path, offset: i64) -> QuorumError {
        let dir = dir.to_owned();
        match self {
            BatchProblem::Change(reason @ ApplyError::UnsupportedLevel { .. }) => {
                QuorumError::UnsupportedLevel { dir, reason }
            }
            reason => QuorumError::Damaged { dir, offset, reason: reason.to_string() },
        }
    }
}

/// The metadata with the records of the log up to an offset.
#[derive(Clone, Default)]
pub(crate) struct AppliedMetadata {
    pub(crate) loader: Loader,
    /// The offset after the last applied record.
    pub(crate) end_offset: i64,
    /// The epoch of that record; 0 if there is none.
    pub(crate) epoch: i32,
    /// The timestamp of its batch in milliseconds, or -1.
    pub(crate) last_timestamp_ms: i64,
    /// Whether a record has disabled erasures or tiering, and no snapshot has replaced their records yet.
    pub(crate) has_dropped_feature: bool,
    /// The unclean leader elections among the records since the snapshot.
    pub(crate) unclean_elections: u64,
}

impl AppliedMetadata {
    /// Returns the metadata in a snapshot. The records from formatting do not count, because they are not in the log
    /// yet.
    pub(crate) fn of_snapshot(id: OffsetAndEpoch, content: &Snapshot) -> Result<AppliedMetadata, BatchProblem> {
        check_readable(KRAFT_VERSION, content.kraft_version)?;

        let OffsetAndEpoch { offset, epoch } = id;
        let mut applied =
            AppliedMetadata { end_offset: offset, epoch, last_timestamp_ms: -1, ..AppliedMetadata::default() };
        if offset > 0 {
            for value in content.values.iter() {
                apply(&mut applied.loader, value)?;
            }
            applied.loader.take_delta();
            applied.last_timestamp_ms = content.last_contained_log_timestamp;
        }
        Ok(applied)
    }

    /// Whether the first records of the cluster are still missing.
    pub(crate) fn is_empty(&self) -> bool {
        *self.loader.image() == Image::default()
    }

    pub(crate) fn image(&self) -> CommittedImage {
        CommittedImage { image: self.loader.image().clone(), offset: self.end_offset, epoch: self.epoch }
    }

    /// Applies the next batches of the log, up to an offset, and passes each one to `check` before. Returns their size
    /// in bytes. Recent batches are in memory; reading the others blocks on the disk.
    pub(crate) fn read(
        &mut self,
        log: &Log,
        end_offset: i64,
        mut check: impl FnMut(&Bytes) -> Result<(), BatchProblem>,
    ) -> Result<u64, QuorumError> {
        let mut size = 0;
        while self.end_offset < end_offset {
            let from = self.end_offset;
            let bytes = read_batches(log, from, READ_BYTES)?;

            // Another node can report a high watermark within a batch.
            let ends_within_batch = BatchHeader::parse(&bytes).is_ok_and(|next| next.next_offset() > end_offset);
            if ends_within_batch && end_offset < log.log_end_offset() {
                break;
            }

            size += self.apply_batches(log.dir(), &bytes, end_offset, &mut check)?;
            if self.end_offset == from {
                return Err(BatchProblem::Missing(end_offset).at(log.dir(), from));
            }
        }
        Ok(size)
    }

    fn apply_batches(
        &mut self,
        dir: &Path,
        bytes: &Bytes,
        end_offset: i64,
        check: &mut impl FnMut(&Bytes) -> Result<(), BatchProblem>,
    ) -> Result<u64, QuorumError> {
        let from = self.end_offset;
        let mut size = 0;
        for batch in Batches::new(bytes) {
            let (header, batch) = batch.map_err(|error| BatchProblem::from(error).at(dir, self.end_offset))?;
            self.check_continues(&header).map_err(|reason| reason.at(dir, self.end_offset))?;
            if header.next_offset() > end_offset {
                break;
            }

            // A read returns whole batches, so the first one can begin with records that are applied already.
            if header.base_offset >= from {
                let batch = bytes.slice_ref(batch);
                let damaged = |reason: BatchProblem| reason.at(dir, header.base_offset);
                check(&batch).map_err(damaged)?;
                self.apply_batch(&header, &batch).map_err(damaged)?;
                size += batch.len() as u64;
            }
            self.end_offset = header.next_offset();
        }
        Ok(size)
    }

    /// Checks the fields that the checksum of a batch does not cover. The metadata log has no gaps.
    fn check_continues(&self, header: &BatchHeader) -> Result<(), BatchProblem> {
        if !(header.base_offset..header.next_offset()).contains(&self.end_offset) {
            return Err(BatchProblem::Offset(header.base_offset));
        }
        if header.partition_leader_epoch == i32::MAX {
            return Err(BatchProblem::Epoch);
        }
        Ok(())
    }

    /// Applies a batch. The machine knows the content of control batches already.
    fn apply_batch(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<(), BatchProblem> {
        if !header.is_control() {
            for record in records(batch, DECOMPRESSED_BYTES_MAX)? {
                let value = record?.value.ok_or(BatchProblem::NoValue)?;
                let record = apply(&mut self.loader, &value)?;

                let is_unclean = matches!(&record, MetadataRecord::PartitionChange(change)
                    if change.leader_recovery_state == LeaderRecovery::Recovering.code());
                self.unclean_elections += u64::from(is_unclean);
                self.has_dropped_feature |= matches!(record, MetadataRecord::FeatureLevel(level)
                    if RECORD_FEATURES.contains(&&*level.name) && level.feature_level == 0);
            }
        }

        self.epoch = header.partition_leader_epoch;
        self.last_timestamp_ms = header.max_timestamp;
        Ok(())
    }
}

/// Decodes and applies a record.
pub(crate) fn apply(loader: &mut Loader, value: &Bytes) -> Result<MetadataRecord, BatchProblem> {
    let record = metadata_record::decode(value)?;
    loader.apply(&record)?;
    Ok(record)
}

/// Reads at least the batch that contains `offset`. Returns nothing if the log does not contain it yet, or no longer.
/// Fails if a batch from a file is damaged.
pub(crate) fn read_batches(log: &Log, offset: i64, max_bytes: usize) -> Result<Bytes, StorageError> {
    let read = match log.read(ReadRequest { offset, max_bytes, min_one_batch: true, up_to: ReadLimit::LogEnd }) {
        Ok(read) => read,
        Err(storage::ReadError::Storage(error)) => return Err(error),
        Err(storage::ReadError::Deleted) => return Err(StorageError::Closed),
        Err(storage::ReadError::OffsetOutOfRange { .. }) => return Ok(Bytes::new()),
    };

    match read.data {
        SliceData::Memory(mut batches) if batches.len() == 1 => Ok(batches.pop().unwrap_or_default()),
        data => Ok(log.load(data)?.unwrap_or_default()),
    }
}
