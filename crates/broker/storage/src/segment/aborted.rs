//! The transaction index of a segment, and its checksum.
//!
//! A missing entry would mean "committed", so a segment uses its index only while it knows that the index is complete.
//! Without a checksum, it still appends new entries to the file, because Apache Kafka trusts the file.

use host::OpenMode;

use super::{Segment, SegmentError};
use crate::files::index_checksum::{self, Digest, IndexChecksum, LastBatch};
use crate::files::transaction_index::{self, AbortedTransaction, count_below};
use crate::files::{is_full, load_whole, names, remove_if_there, store_whole};

/// Whether the entries of an index are all aborted transactions of its segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Trust {
    /// The checksum was not read yet.
    #[default]
    Unchecked,
    /// The index is complete.
    Verified,
    /// The checksum is missing or wrong.
    Unverified,
    /// The checksum is missing or wrong, and the index waits for its rebuild.
    Queued,
    /// The checksum is missing or wrong, and a damaged batch prevents a rebuild.
    Unverifiable,
}

/// The state of a transaction index. The default is that of a file that was not read yet.
#[derive(Default)]
pub(super) struct TransactionIndex {
    trust: Trust,
    /// Identifies the entries at the start of the file. Only a truncation or a rebuild changes these entries.
    stored: Digest,
    /// The later entries, which the next flush writes.
    recent: Vec<AbortedTransaction>,
    /// The offset after the marker of the last entry.
    end_offset: i64,
    /// Whether the file can contain other bytes after the stored entries.
    has_excess: bool,
}

impl TransactionIndex {
    /// Returns the index of a segment without batches.
    pub(super) fn empty() -> TransactionIndex {
        TransactionIndex { trust: Trust::Verified, ..TransactionIndex::default() }
    }

    /// Continues after the first entries of a file with `file_bytes` bytes.
    fn after(entries: &[AbortedTransaction], file_bytes: usize, is_verified: bool) -> TransactionIndex {
        let stored = Digest::default().extended(&transaction_index::encode(entries));
        TransactionIndex {
            trust: if is_verified { Trust::Verified } else { Trust::Unverified },
            stored,
            recent: Vec::new(),
            end_offset: entries.last().map_or(0, |last| last.last_offset + 1),
            has_excess: file_bytes > stored.size_bytes(),
        }
    }
}

impl Segment {
    /// Adds an aborted transaction, unless the index has it already.
    /// Call this after its marker was appended, and before the next flush.
    pub fn append_aborted(&self, transaction: AbortedTransaction) {
        let index = &mut self.state.write().transactions;
        if transaction.last_offset >= index.end_offset {
            index.end_offset = transaction.last_offset + 1;
            index.recent.push(transaction);
        }
    }

    /// Returns the aborted transactions whose markers are in this segment, sorted by last offset. Returns `None` if
    /// nothing proves that the index is complete. Can block on disk I/O.
    ///
    /// # Errors
    /// A file cannot be read. A missing or damaged index or checksum is no error: the result is `None`.
    pub fn aborted(&self) -> Result<Option<Vec<AbortedTransaction>>, SegmentError> {
        self.open_sealed_index()?;
        let (stored, recent) = match &self.state.read().transactions {
            TransactionIndex { trust: Trust::Verified, stored, recent, .. } => (*stored, recent.clone()),
            _ => return Ok(None),
        };

        let file = if stored == Digest::default() { Vec::new() } else { self.load(names::TRANSACTION_INDEX)? };
        if let Some(entries) = stored.entries_in(&file) {
            return Ok(Some([self.decode(entries), recent].concat()));
        }

        // The file lacks the expected entries. That is damage, unless a truncation has changed the index meanwhile.
        let index = &mut self.state.write().transactions;
        if (index.trust, index.stored) == (Trust::Verified, stored) {
            index.trust = Trust::Unverified;
        }
        Ok(None)
    }

    /// Changes the trust if it is one of `from`, and returns whether it was.
    pub(crate) fn change_trust(&self, from: &[Trust], to: Trust) -> bool {
        let trust = &mut self.state.write().transactions.trust;
        let is_changed = from.contains(trust);
        if is_changed {
            *trust = to;
        }
        is_changed
    }

    /// Stops using the index and writing its checksum.
    pub(crate) fn doubt_index(&self) {
        self.change_trust(&[Trust::Unchecked, Trust::Verified], Trust::Unverified);
    }

    /// Withdraws the checksum, because the batches contradict it.
    pub(crate) fn distrust_index(&self) -> Result<(), SegmentError> {
        let _guard = self.flushing.lock();
        self.doubt_index();
        self.remove_index_checksum()
    }

    /// Returns whether the index lacks a valid checksum, and a rebuild can succeed. Can block on disk I/O.
    pub(crate) fn needs_rebuild(&self) -> Result<bool, SegmentError> {
        Ok(self.aborted()?.is_none() && !self.is_unprovable())
    }

    pub(super) fn is_unprovable(&self) -> bool {
        self.state.read().transactions.trust == Trust::Unverifiable
    }

    /// Reads the index and its checksum at their first use.
    fn open_sealed_index(&self) -> Result<(), SegmentError> {
        let is_unchecked = || self.state.read().transactions.trust == Trust::Unchecked;
        if !is_unchecked() {
            return Ok(());
        }

        let _guard = self.flushing.lock();
        // Another thread can have read the index meanwhile.
        if is_unchecked() {
            self.borrow_file(|| self.open_transaction_index(i64::MAX))?;
        }
        Ok(())
    }

    /// Reads the index and its checksum. The caller must then [append](Segment::append_aborted) all transactions whose
    /// markers are at or above `appended_from`. Changes no entry of the file, because a crash can follow before the
    /// next flush.
    pub(super) fn open_transaction_index(&self, appended_from: i64) -> Result<(), SegmentError> {
        let file = self.load(names::TRANSACTION_INDEX)?;

        // The checksum covers the markers up to its last batch, and the caller adds those from `appended_from` on.
        // A marker between the two would be missing.
        let leaves_no_gap = |IndexChecksum { last_batch, .. }: &IndexChecksum| {
            last_batch.end_position == self.size() || last_batch.end_offset >= appended_from
        };
        let checksum = self.load_index_checksum()?.filter(leaves_no_gap);
        let verified = checksum.and_then(|checksum| checksum.entries.entries_in(&file));

        // Without a checksum, keep only the entries that the caller does not add again.
        let entries = self.decode(verified.unwrap_or(&file));
        let end_offset = if verified.is_some() { i64::MAX } else { appended_from.min(self.next_offset()) };
        let kept = &entries[..count_below(&entries, end_offset)];

        // The index is also complete if the caller adds all its entries, or if the segment has no batch.
        let is_verified = verified.is_some() || appended_from <= self.base_offset || self.size() == 0;
        self.state.write().transactions = TransactionIndex::after(kept, file.len(), is_verified);
        Ok(())
    }

    /// Returns the checksum if its last batch is in the log file.
    fn load_index_checksum(&self) -> Result<Option<IndexChecksum>, SegmentError> {
        let Some(checksum) = self.stored_index_checksum()? else { return Ok(None) };
        let LastBatch { position, end_position, .. } = checksum.last_batch;
        if end_position <= self.size()
            && self.header_at(position)?.is_ok_and(|header| LastBatch::at(position, &header) == checksum.last_batch)
        {
            return Ok(Some(checksum));
        }

        if self.writable {
            self.remove_index_checksum()?;
        }
        Ok(None)
    }

    /// Returns the size that the log file had when the checksum was written.
    pub(super) fn size_at_checksum(&self) -> Option<u64> {
        Some(self.stored_index_checksum().ok()??.last_batch.end_position)
    }

    /// Like [`aborted`](Segment::aborted), but also if a corrupt range contains the last batch, to which the checksum
    /// refers.
    pub(crate) fn aborted_before_damage(&self) -> Result<Option<Vec<AbortedTransaction>>, SegmentError> {
        let range = self.findings().and_then(|found| found.corrupt_ranges.last().cloned()).unwrap_or_default();
        let ends_in_range = |IndexChecksum { last_batch, .. }: &IndexChecksum| {
            let former_size = self.size() + range.missing_bytes;
            range.offsets.contains(&(last_batch.end_offset - 1)) && last_batch.end_position == former_size
        };
        let Some(checksum) = self.stored_index_checksum()?.filter(ends_in_range) else { return self.aborted() };

        let file = self.load(names::TRANSACTION_INDEX)?;
        Ok(checksum.entries.entries_in(&file).map(|entries| self.decode(entries)))
    }

    fn stored_index_checksum(&self) -> Result<Option<IndexChecksum>, SegmentError> {
        Ok(index_checksum::decode(&self.load(names::INDEX_CHECKSUM)?, self.partition_dir.fingerprint).ok())
    }

    /// Returns the offset of the last marker in the index file, with or without a checksum.
    pub(super) fn last_stored_abort(&self) -> Option<i64> {
        self.decode(&self.load(names::TRANSACTION_INDEX).ok()?).last().map(|last| last.last_offset)
    }

    /// Removes the checksum when its last batch leaves the log. Otherwise a later append could put an equal batch at
    /// that position, and the old checksum would seem valid for other batches.
    fn remove_index_checksum(&self) -> Result<(), SegmentError> {
        remove_if_there(self.partition_dir.disk(), &self.path(names::INDEX_CHECKSUM))?;
        Ok(())
    }

    /// Removes the transactions that end at or after an offset. The caller holds `flushing`, and has flushed the index.
    pub(super) fn truncate_aborted(&self, offset: i64) -> Result<(), SegmentError> {
        self.remove_index_checksum()?;
        let file = self.load(names::TRANSACTION_INDEX)?;
        let entries = self.decode(&file);
        {
            let index = &mut self.state.write().transactions;
            let is_verified = index.trust == Trust::Verified && index.stored.entries_in(&file).is_some();
            *index = TransactionIndex::after(&entries[..count_below(&entries, offset)], file.len(), is_verified);
        }
        self.flush_entries()
    }

    /// Replaces the index with the entries from a scan of all batches, of which `last_batch` is the last. Returns the
    /// number of entries that the index lacked. No other thread may append or truncate.
    pub(crate) fn replace_aborted(
        &self,
        entries: Vec<AbortedTransaction>,
        last_batch: Option<LastBatch>,
    ) -> Result<usize, SegmentError> {
        let _guard = self.flushing.lock();
        let stored = self.decode(&self.load(names::TRANSACTION_INDEX)?);
        let recent = self.state.read().transactions.recent.clone();
        let has_marker = |known: &[AbortedTransaction], entry: &AbortedTransaction| {
            known.binary_search_by_key(&entry.last_offset, |known| known.last_offset).is_ok()
        };
        let missing = entries.iter().filter(|entry| !has_marker(&stored, entry) && !has_marker(&recent, entry)).count();

        {
            let mut state = self.state.write();
            let end_offset = entries.last().map_or(0, |last| last.last_offset + 1);
            state.transactions =
                TransactionIndex { recent: entries, end_offset, has_excess: true, ..TransactionIndex::empty() };
            state.last_batch = last_batch;
        }
        self.flush_aborted()?;
        Ok(missing)
    }

    /// Flushes the new entries, and then writes the checksum.
    /// The caller holds `flushing`, and no other thread may append.
    pub(super) fn flush_aborted(&self) -> Result<(), SegmentError> {
        self.flush_entries()?;
        let Some(checksum) = self.index_checksum() else { return Ok(()) };

        let bytes = index_checksum::encode(checksum, self.partition_dir.fingerprint);
        // The checksum needs no flush, and no space on a full disk: without it, the broker rebuilds the index.
        match self.write_index(names::INDEX_CHECKSUM, 0, &bytes, false) {
            Err(source) if !is_full(source.kind()) => Err(self.io_error(names::INDEX_CHECKSUM, source)),
            _ => Ok(()),
        }
    }

    /// Returns the checksum to write, or `None` if the index may be incomplete or the last batch is unknown.
    fn index_checksum(&self) -> Option<IndexChecksum> {
        let state = self.state.read();
        let last_batch = state.last_batch.filter(|last| last.end_position == state.size)?;
        let TransactionIndex { trust, stored, .. } = state.transactions;
        (trust == Trust::Verified).then_some(IndexChecksum { last_batch, entries: stored })
    }

    /// Writes the recent entries after the stored ones, and removes any other bytes from the file.
    fn flush_entries(&self) -> Result<(), SegmentError> {
        let (stored, bytes) = match &self.state.read().transactions {
            TransactionIndex { recent, has_excess: false, .. } if recent.is_empty() => return Ok(()),
            TransactionIndex { stored, recent, .. } => (*stored, transaction_index::encode(recent)),
        };

        self.write_entries(stored.size_bytes() as u64, &bytes)?;
        let index = &mut self.state.write().transactions;
        index.recent.drain(..bytes.len() / transaction_index::ENTRY_BYTES);
        index.stored = stored.extended(&bytes);
        index.has_excess = false;
        Ok(())
    }

    /// Makes `bytes` the end of the index file, from a position on. They are on disk when this returns.
    fn write_entries(&self, at: u64, bytes: &[u8]) -> Result<(), SegmentError> {
        let disk = self.partition_dir.disk();
        let path = self.path(names::TRANSACTION_INDEX);
        let append = || {
            let file = disk.open(&path, OpenMode::ReadWrite)?;
            file.write_all_at(bytes, at)?;
            file.set_len(at + bytes.len() as u64)?;
            file.sync_data()
        };
        match (at, bytes) {
            (0, []) => Ok(remove_if_there(disk, &path).map(drop)?),
            (0, _) => Ok(store_whole(disk, &path, bytes)?),
            _ => append().map_err(|source| self.io_error(names::TRANSACTION_INDEX, source)),
        }
    }

    /// Returns the contents of a file, or nothing if it does not exist.
    fn load(&self, suffix: &str) -> Result<Vec<u8>, SegmentError> {
        let file_state = self.file_state.read();
        Ok(load_whole(self.partition_dir.disk(), &self.path_in(*file_state, suffix))?.unwrap_or_default())
    }

    fn decode(&self, entries: &[u8]) -> Vec<AbortedTransaction> {
        transaction_index::decode_prefix(entries, self.base_offset)
    }
}
