//! Hides erased records from readers, and keeps new copies out of the log. The module `erasure` removes their bytes.

use std::sync::Arc;

use bytes::Bytes;
use protocol::records::{BatchError, Batches, ErasedRecords};

use super::RUN_BYTES;
use crate::context::ErasedTopic;
use crate::error::StorageError;
use crate::log::{DECOMPRESSED_BYTES_MAX, Log, ReadRequest, SliceData};

/// Any number of threads can inflate batches of this size.
const SMALL_BATCH_BYTES: usize = 2 << 20;

impl Log {
    /// Returns the erased records of the topic, if this partition has some.
    /// Each erasure replaces the `Arc`, which outdates earlier reads.
    pub fn erased(&self) -> Option<Arc<ErasedTopic>> {
        let topics = self.state.context.erased.load();
        topics
            .get(&self.state.id.topic_id)
            .filter(|topic| topic.partitions.contains_key(&self.state.id.partition))
            .cloned()
    }

    /// Returns the erased records while reads must hide them.
    pub(in crate::log) fn hidden(&self) -> Option<Arc<ErasedTopic>> {
        self.erased().filter(|topic| topic.may_be_stored())
    }

    /// Like [`read_below`](Log::read_below), without erased records. Ends before a batch that it cannot filter.
    pub(crate) fn read_visible(&self, request: &ReadRequest, limit: i64) -> Result<SliceData, StorageError> {
        let Some(hidden) = self.hidden() else { return self.read_intact(request, limit) };
        let request = ReadRequest { max_bytes: request.max_bytes.min(RUN_BYTES), ..*request };
        let Some(run) = self.load(self.read_intact(&request, limit)?)? else { return Ok(SliceData::Empty) };

        let mut batches =
            remaining(&run, |batch| self.erase_stored(&hidden.partitions[&self.state.id.partition], batch));
        let first = batches.next().transpose().map_err(|fault| self.segments.damage_at(request.offset, fault))?;
        Ok(SliceData::Memory(first.into_iter().chain(batches.map_while(Result::ok)).collect()))
    }

    /// Returns a batch of this log without its erased records, or `None` if it has none.
    pub(crate) fn erase_stored(&self, erased: &ErasedRecords, batch: &[u8]) -> Result<Option<Bytes>, BatchError> {
        self.erase_in_turn(|bytes_max| erased.erase_with_epoch(batch, bytes_max, |header| self.true_epoch(header)))
    }

    /// Calls `erase` with a limit for inflated bytes. Each reader and follower gets here, so large batches take turns.
    fn erase_in_turn<T>(&self, erase: impl Fn(usize) -> Result<T, BatchError>) -> Result<T, BatchError> {
        match erase(SMALL_BATCH_BYTES) {
            Err(BatchError::TooLarge { .. }) => {
                let _turn = self.state.context.large_erasure.lock();
                erase(*DECOMPRESSED_BYTES_MAX)
            }
            outcome => outcome,
        }
    }

    /// Filters batches from the tier or another replica, or for them. Can drop an incomplete one at the end. A caller
    /// that stores them holds `writer` or runs a rewrite, so that a later erasure finds them.
    ///
    /// # Errors
    /// A header is damaged, or a batch that can have an erased record is unreadable.
    pub fn without_erased(&self, records: Bytes) -> Result<Bytes, BatchError> {
        let Some(topic) = self.erased() else { return Ok(records) };
        let erased = &topic.partitions[&self.state.id.partition];
        let erase = |batch: &[u8]| self.erase_in_turn(|bytes_max| erased.erase(batch, bytes_max));
        let batches: Vec<_> = remaining(&records, erase).collect::<Result<_, _>>()?;

        let is_unchanged = batches.iter().all(|batch| records.as_ptr_range().contains(&batch.as_ptr()));
        Ok(if is_unchanged { records } else { batches.concat().into() })
    }
}

/// Returns each whole batch without its erased records. An unchanged batch is a slice of `records`.
fn remaining(
    records: &Bytes,
    erase: impl Fn(&[u8]) -> Result<Option<Bytes>, BatchError>,
) -> impl Iterator<Item = Result<Bytes, BatchError>> {
    Batches::new(records).take_while(|batch| !matches!(batch, Err(BatchError::Short { .. }))).map(move |batch| {
        let (_, bytes) = batch?;
        Ok(erase(bytes)?.unwrap_or_else(|| records.slice_ref(bytes)))
    })
}
