//! Adds older records in front of a closed log, for `yeoul storage download`.
//!
//! The new segments lie below the log start offset until the last step lowers it.
//! So the log stays as it was after a crash.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::Disk;
use protocol::records::{BatchHeader, read_end_txn};

use crate::error::StorageError;
use crate::files::leader_epochs::{self, LeaderEpochs};
use crate::files::{TopicIdPartition, names, offset_checkpoint};
use crate::producers::Producers;
use crate::segment::{PartitionDir, Segment};

/// Kafka's default of `index.interval.bytes`.
const INDEX_INTERVAL_BYTES: u32 = 4096;
/// Kafka's default of `segment.bytes`.
const SEGMENT_BYTES_MAX: u64 = 1 << 30;

/// Writes the segments below the first one of a log.
/// The log directory must be closed cleanly, and [locked](crate::lock).
pub struct History {
    id: TopicIdPartition,
    dir: Arc<PartitionDir>,
    log_dir: PathBuf,
    segment: Option<Segment>,
    /// The base offset of the next segment.
    end_offset: i64,
    /// Apache Kafka trusts the transaction indexes, so each abort marker needs its entry.
    producers: Producers,
    epochs: LeaderEpochs,
}

impl History {
    /// Removes the segments that end at or below the log start offset, such as those of an interrupted attempt. Also
    /// returns the base offset of the first remaining segment. The new batches must end there.
    ///
    /// # Errors
    /// A file cannot be listed or created. Or the first segment has damage, which its log start offset may have hidden.
    pub fn begin(
        disk: Arc<dyn Disk>,
        log_dir: &Path,
        id: &TopicIdPartition,
        offsets: std::ops::Range<i64>,
    ) -> Result<(History, i64), StorageError> {
        let dir = PartitionDir::of(id, disk, log_dir.join(names::of_partition(&id.topic, id.partition)));
        if offsets.is_empty() {
            // Otherwise the last new segment would become the active one.
            Segment::create(dir.clone(), offsets.start, 0)?.seal()?;
        }

        let entries = dir.disk().list(&dir.path).map_err(|source| StorageError::io(&dir.path, source))?;
        let bases = entries.iter().filter_map(|entry| names::offset_in(&entry.name, names::LOG));
        let first = bases.clone().filter(|base| *base <= offsets.start).max().unwrap_or(offsets.start);
        for base in bases.filter(|base| *base < first) {
            Segment::sealed(dir.clone(), base, 0, base).remove_files();
        }

        if first < offsets.start
            && let Some(kept) = entries.iter().find(|entry| entry.name == names::of_offset(first, names::LOG))
        {
            Segment::sealed(dir.clone(), first, kept.len, offsets.end)
                .for_each_verified::<StorageError>(0..kept.len, |_, _| Ok(()))?;
        }

        let (producers, epochs) = Default::default();
        let id = id.clone();
        let log_dir = log_dir.to_owned();
        Ok((History { id, dir, log_dir, segment: None, end_offset: 0, producers, epochs }, first))
    }

    /// Starts a segment at this offset with the next batch.
    ///
    /// # Errors
    /// The disk is full or has failed.
    pub fn roll(&mut self, base_offset: i64) -> Result<(), StorageError> {
        self.end_offset = base_offset;
        let Some(segment) = self.segment.take() else { return Ok(()) };
        segment.log_file()?.sync_data().map_err(|source| StorageError::io(&self.dir.path, source))?;
        Ok(segment.seal()?)
    }

    /// Appends a verified batch.
    ///
    /// # Errors
    /// The disk is full or has failed.
    pub fn append(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), StorageError> {
        let (base, size) = self.segment.as_ref().map_or((self.end_offset, 0), |it| (it.base_offset(), it.size()));
        let fits_index = base <= header.base_offset && i32::try_from(header.last_offset() - base).is_ok();
        if !fits_index || size + batch.len() as u64 > SEGMENT_BYTES_MAX {
            self.roll(header.base_offset)?;
        }

        let segment = match &mut self.segment {
            Some(segment) => segment,
            none => none.insert(Segment::create(self.dir.clone(), self.end_offset, 0)?),
        };
        let written = segment.log_file()?.write_all_at(batch, segment.append(header, INDEX_INTERVAL_BYTES));
        written.map_err(|source| StorageError::io(&self.dir.path, source))?;

        let marker = if header.is_control() { read_end_txn(batch).ok().flatten() } else { None };
        if let Some(aborted) = self.producers.record(header, marker) {
            segment.append_aborted(aborted);
        }
        self.producers.high_watermark_moved(header.next_offset());
        self.epochs.assign(header.partition_leader_epoch, header.base_offset);
        Ok(())
    }

    /// Flushes the segments, and lowers the log start offset.
    ///
    /// # Errors
    /// The disk is full or has failed.
    pub fn finish(mut self, log_start_offset: i64) -> Result<(), StorageError> {
        self.roll(0)?;

        let disk = self.dir.disk();
        let path = self.dir.path.join(leader_epochs::NAME);
        for known in leader_epochs::load(disk, &path)?.entries() {
            self.epochs.assign(known.epoch, known.start_offset);
        }
        leader_epochs::store(disk, &path, &self.epochs)?;
        disk.sync_dir(&self.dir.path).map_err(|source| StorageError::io(&self.dir.path, source))?;

        // The start offset comes last, because it makes the new segments a part of the log.
        let path = self.log_dir.join(offset_checkpoint::LOG_START);
        let starts = offset_checkpoint::load(disk, &path)?;
        let lowered = starts.iter().map(|start| {
            let is_own = *start.topic == *self.id.topic && start.partition == self.id.partition;
            (&*start.topic, start.partition, if is_own { log_start_offset } else { start.offset })
        });
        Ok(offset_checkpoint::store(disk, &path, lowered)?)
    }
}
