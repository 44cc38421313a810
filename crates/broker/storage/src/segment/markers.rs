//! Finds aborted transactions in the batches themselves.
//! The markers are the truth, and the transaction index is their cache.

use std::sync::Arc;

use protocol::records::{BatchHeader, EndTxn, read_end_txn};

use super::scan::VerifiedBatches;
use super::{Segment, SegmentError, check_within};
use crate::files::index_checksum::LastBatch;
use crate::files::producer_snapshot::ProducerEntry;
use crate::files::transaction_index::AbortedTransaction;
use crate::producers::Producers;

/// A marker has 78 bytes, and a few more after compaction has set its delete horizon.
const MARKER_BYTES_MAX: usize = 128;

/// The producers that have an open transaction at some offset.
pub(crate) type OpenTransactions = Arc<[ProducerEntry]>;

/// The transactions of consecutive batches. Pure.
#[derive(Default)]
pub(crate) struct MarkerScan {
    producers: Producers,
    /// The transactions that were aborted, sorted by last offset.
    pub(crate) aborted: Vec<AbortedTransaction>,
    pub(crate) last_batch: Option<LastBatch>,
}

impl MarkerScan {
    /// Starts at an offset at which these transactions are open.
    pub(crate) fn after(open: &[ProducerEntry]) -> MarkerScan {
        MarkerScan { producers: Producers::from_snapshot(open), ..MarkerScan::default() }
    }

    /// Returns the offset below which the scan knows the outcome of each of its records.
    pub(crate) fn decided_end(&self) -> i64 {
        self.producers.first_unstable_offset().unwrap_or(self.end_offset())
    }

    pub(crate) fn open(&self) -> OpenTransactions {
        only_open(self.producers.to_snapshot())
    }

    /// Returns the offset after the last batch.
    pub(crate) fn end_offset(&self) -> i64 {
        self.last_batch.map_or(i64::MIN, |last| last.end_offset)
    }

    /// Adds the batch at a position of its segment.
    pub(crate) fn add(&mut self, position: u64, header: &BatchHeader, marker: Option<EndTxn>) {
        if header.is_transactional() || header.is_control() {
            self.aborted.extend(self.producers.record(header, marker));
            self.producers.high_watermark_moved(i64::MAX);
        }
        self.last_batch = Some(LastBatch::at(position, header));
    }

    /// Forgets the producers without an open transaction, and the aborted transactions.
    pub(crate) fn forget_ended(&mut self) {
        self.producers.expire(i64::MAX, 0);
        self.aborted.clear();
    }

    /// Returns whether a damaged batch can be the marker of an open transaction.
    fn may_end_with(&self, damaged: &BatchHeader) -> bool {
        let may_be_marker = damaged.is_control() || damaged.size_in_bytes() <= MARKER_BYTES_MAX;
        may_be_marker && self.producers.first_unstable_offset().is_some()
    }
}

fn only_open(producers: Vec<ProducerEntry>) -> OpenTransactions {
    producers.into_iter().filter(|producer| producer.current_txn_first_offset >= 0).collect()
}

impl Segment {
    /// Adds the batches from `position` on to the scan, until `is_done` or the end of the segment. Returns the next
    /// position. Bypasses the page cache, unless damage prevents an index: each `read_committed` fetch then scans,
    /// until the repair.
    ///
    /// # Errors
    /// [`SegmentError::Corrupt`] if a damaged batch may be the marker of an open transaction, or hides the later
    /// batches.
    pub(crate) fn scan_markers(
        &self,
        scan: &mut MarkerScan,
        mut position: u64,
        is_done: &dyn Fn(&MarkerScan) -> bool,
    ) -> Result<u64, SegmentError> {
        let (size, segment_end) = self.extent();
        let mut batches = if self.is_unprovable() {
            VerifiedBatches::new(self, position, size)?
        } else {
            VerifiedBatches::uncached(self, position, size)?
        };

        while position < size && !is_done(scan) {
            let Some(batch) = batches.next_bounded()? else { break };
            let (header, marker) = match batch {
                Ok((header, bytes)) => (header, read_end_txn(bytes).ok().flatten()),
                Err(fault) => match batches.skip_damaged(i64::MAX)? {
                    Some((header, _)) if !scan.may_end_with(&header) => (header, None),
                    _ => return Err(self.corrupt(position, fault)),
                },
            };

            // The CRC does not cover the offsets.
            check_within(&header, scan.end_offset()..segment_end).map_err(|fault| self.corrupt(position, fault))?;
            scan.add(position, &header, marker);
            position += header.size_in_bytes() as u64;
        }
        Ok(position)
    }

    /// Returns the transactions that are open at the base offset, if an earlier scan or a producer snapshot shows them.
    /// Can block on disk I/O.
    pub(crate) fn open_at_start(&self) -> Option<OpenTransactions> {
        if let Some(open) = &self.state.read().open_at_start {
            return Some(open.clone());
        }

        let open = only_open(self.partition_dir.load_snapshot(self.base_offset)?);
        Some(self.state.write().open_at_start.get_or_insert(open).clone())
    }

    /// Stores the result of a scan that has reached this segment.
    pub(crate) fn set_open_at_start(&self, open: OpenTransactions) {
        self.state.write().open_at_start = Some(open);
    }

    /// Forgets the transactions that are open at the base offset, because their markers can expire.
    pub(crate) fn forget_open_at_start(&self) {
        self.state.write().open_at_start.take_if(|open| !open.is_empty());
    }
}
