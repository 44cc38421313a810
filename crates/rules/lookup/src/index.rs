//! The newest offset of each key in one partition.

use std::ops::Range;

use protocol::ledger::{self, EXPIRES_HEADER};
use protocol::records::{BatchError, BatchHeader, Batches, RecordRef, RecordRefs, open_batch};

use crate::ledger::Ledger;
use crate::table::{Floors, KeyHash, Table};

/// A scan ends after the batch with which it has inflated this much.
const SCAN_BYTES: usize = 512 << 10;
/// A scan ends within a batch when its visitor keeps this much. A small batch can inflate to millions of keys.
const KEPT_BYTES: usize = 1 << 20;
/// No request can name a longer key, not even without its envelope.
const KEY_BYTES_MAX: usize = 1 << 20;
const OUTLIVED_AGE_MS: i64 = 24 * 3_600_000;

/// The offsets of a log. Read them in this order.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ends {
    /// The log start offset.
    pub start: i64,
    /// The last stable offset.
    pub stable: i64,
    /// The high watermark. At most [`OFFSET_END`](crate::OFFSET_END).
    pub high_watermark: i64,
}

/// Records that an index lacks.
#[derive(Clone, Debug)]
pub struct Span {
    /// Never empty.
    pub offsets: Range<i64>,
    /// Whether they are below the last stable offset.
    pub is_stable: bool,
}

/// A record with a key that is not known to be aborted.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    /// The offset of the record.
    pub offset: i64,
    is_decided: bool,
    is_tombstone: bool,
    /// This and the deadline count only in a topic with puts.
    is_id: bool,
    deadline_ms: Option<i64>,
}

impl Write {
    fn of(record: &RecordRef<'_>, offset: i64, is_decided: bool) -> Write {
        Write {
            offset,
            is_decided,
            is_tombstone: record.value.is_none(),
            is_id: record.key.is_some_and(ledger::is_id_key),
            deadline_ms: ledger::header(record, EXPIRES_HEADER).and_then(ledger::deadline_ms),
        }
    }
}

/// The part of a span that a scan has passed.
#[derive(Clone, Copy, Debug)]
pub struct Scanned {
    end: i64,
    is_stable: bool,
    timestamp_max: i64,
    /// Whether records are missing. Compaction can have removed them in favor of records after the span, so the index
    /// must reach newer [`Ends`] before it answers.
    pub has_gap: bool,
}

impl Span {
    /// Visits the writes in the first `batches`, which a read at the start of the span has returned.
    /// No batches mean that the span has no records. `visit` returns the memory that it keeps for a write.
    /// Fails if a batch is invalid, or if the first one inflates beyond the limit.
    pub fn scan(
        &self,
        batches: &[u8],
        decompressed_bytes_max: usize,
        is_aborted: impl Fn(&BatchHeader) -> bool,
        mut visit: impl FnMut(&RecordRef<'_>, Write) -> usize,
    ) -> Result<Scanned, BatchError> {
        let end = if batches.is_empty() { self.offsets.end } else { self.offsets.start };
        let mut scanned = Scanned { end, is_stable: self.is_stable, timestamp_max: 0, has_gap: batches.is_empty() };
        let mut inflated_bytes = 0;
        let mut kept_bytes = 0;

        for batch in Batches::new(batches) {
            if scanned.end == self.offsets.end || inflated_bytes >= SCAN_BYTES {
                break;
            }

            let (header, bytes) = batch?;
            let (header, payload) = match open_batch(&header, bytes, decompressed_bytes_max) {
                Err(BatchError::TooLarge { .. }) if scanned.end > self.offsets.start => break,
                opened => opened?,
            };

            inflated_bytes += payload.len();
            scanned.has_gap |= header.base_offset > scanned.end || header.records_count <= header.last_offset_delta;
            scanned.end = header.next_offset().min(self.offsets.end);
            if header.is_control() || (header.is_transactional() && is_aborted(&header)) {
                continue;
            }

            scanned.timestamp_max = scanned.timestamp_max.max(header.max_timestamp);
            let is_decided = self.is_stable || !header.is_transactional();
            for record in RecordRefs::new(header.records_count, &payload) {
                let record = record?;
                let offset = header.base_offset.saturating_add(record.offset_delta.into());
                if record.key.is_some_and(|key| key.len() <= KEY_BYTES_MAX) && self.offsets.contains(&offset) {
                    kept_bytes += visit(&record, Write::of(&record, offset, is_decided));
                }
                if kept_bytes >= KEPT_BYTES {
                    return Ok(Scanned { end: offset + 1, ..scanned });
                }
            }
        }
        Ok(scanned)
    }
}

/// Maps the hashes of keys to offsets. It reads the records above the last stable offset again when they are decided.
#[derive(Default)]
pub struct Index {
    pub(crate) committed: Table,
    /// Transactional records. Only those from `stable_end` on count.
    undecided: Table,
    pub(crate) start: i64,
    pub(crate) stable_end: i64,
    pub(crate) end: i64,
    /// Such a topic has one partition and one spelling of each key, so a deleted key may leave the index.
    pub has_puts: bool,
    /// The same holds for a view.
    pub is_view: bool,
    /// Empty without puts.
    pub ledger: Ledger,
    has_start_moved: bool,
    /// The uptime at which the index first lacked nothing.
    loaded_ms: Option<i64>,
}

impl Index {
    /// Returns the next records to read, or `None` if the index has reached `ends`.
    pub fn next_span(&mut self, ends: Ends, uptime_ms: i64) -> Option<Span> {
        self.has_start_moved |= ends.start > self.start && self.end > 0;
        self.start = ends.start;
        self.stable_end = self.stable_end.max(ends.start);
        self.end = self.end.max(ends.start);

        let stable = Span { offsets: self.stable_end..ends.stable.min(ends.high_watermark), is_stable: true };
        let unstable = Span { offsets: self.end..ends.high_watermark, is_stable: false };
        let next = [stable, unstable].into_iter().find(|span| !span.offsets.is_empty());
        if next.is_none() && self.loaded_ms.is_none() {
            self.loaded_ms = Some(uptime_ms);
        }
        next
    }

    /// Adds all writes of a scan, in any order.
    pub fn apply(&mut self, scanned: Scanned, writes: &[(KeyHash, Write)]) {
        let floors = self.floors();
        let undecided_floors = Floors { all: self.stable_end, tombstones: 0 };
        for (hash, write) in writes {
            if !write.is_decided {
                self.undecided.raise(*hash, write.offset, write.is_tombstone, undecided_floors);
            } else if self.has_puts {
                self.apply_put(*hash, write, floors);
            } else {
                self.committed.raise(*hash, write.offset, write.is_tombstone, floors);
            }
        }

        self.ledger.timestamp_max = self.ledger.timestamp_max.max(scanned.timestamp_max);
        self.end = self.end.max(scanned.end);
        if scanned.is_stable {
            self.stable_end = scanned.end;
        }
        if self.stable_end == self.end {
            self.undecided = Table::default();
        }
    }

    fn apply_put(&mut self, hash: KeyHash, write: &Write, floors: Floors) {
        if write.is_id {
            self.ledger.ids.raise(hash, write.offset, false, self.ledger.id_floors());
            return;
        }

        // Only the newest record of a key can expire, and a scan can repeat an older one.
        let former_offset = self.committed.raise(hash, write.offset, write.is_tombstone, floors);
        if former_offset < write.offset {
            self.ledger.remove_expiry(former_offset);
            if let Some(deadline_ms) = write.deadline_ms {
                self.ledger.add_expiry(write.offset, deadline_ms);
            }
        }
    }

    /// Turns the ids that have left their retention into dead keys. Call it after each scan, and as time passes.
    pub fn forget_ids(&mut self, retention_ms: i64, now_ms: i64) {
        self.ledger.forget_ids(self.end, retention_ms, now_ms);
    }

    /// Returns the offsets of all keys and ids, in no order.
    pub fn offsets(&self) -> impl Iterator<Item = i64> {
        self.committed.offsets().chain(self.ledger.ids.offsets())
    }

    /// Drops the keys, ids and expiries at these sorted offsets. No older record of such a key may be left.
    pub fn remove(&mut self, offsets: &[i64]) {
        self.committed.remove(offsets, self.floors());
        self.ledger.ids.remove(offsets, self.ledger.id_floors());
        for offset in offsets {
            self.ledger.remove_expiry(*offset);
        }
    }

    /// Returns the highest committed offset of a key's forms, without those whose records are `gone`.
    pub fn newest(&self, forms: &[KeyHash], gone: &[i64]) -> Option<i64> {
        forms.iter().filter_map(|hash| self.committed.get(*hash)).filter(|offset| !gone.contains(offset)).max()
    }

    /// Returns the offset of a key's last record, if the index does not know the outcome of its transaction.
    pub fn undecided(&self, forms: &[KeyHash]) -> Option<i64> {
        let offset = forms.iter().filter_map(|hash| self.undecided.get(*hash)).max()?;
        (offset >= self.stable_end && Some(offset) > self.newest(forms, &[])).then_some(offset)
    }

    /// Returns the offset of each key that has a value, in no order.
    pub fn live_offsets(&self) -> Vec<i64> {
        self.committed.value_offsets().filter(|offset| *offset >= self.start).collect()
    }

    /// Returns the offsets that the index has read.
    pub fn offset_range(&self) -> Range<i64> {
        self.start..self.end
    }

    /// Returns the offset below which the index knows the outcome of each record.
    pub fn stable_end(&self) -> i64 {
        self.stable_end
    }

    /// Whether the index has ever lacked nothing.
    pub fn is_loaded(&self) -> bool {
        self.loaded_ms.is_some()
    }

    /// Whether the index is a day old, and has read records that have left the log since.
    pub fn has_outlived_records(&self, uptime_ms: i64) -> bool {
        self.has_start_moved && self.loaded_ms.is_some_and(|loaded_ms| uptime_ms - loaded_ms >= OUTLIVED_AGE_MS)
    }

    /// Whether [`drop_dead_keys`](Index::drop_dead_keys) has work.
    pub fn has_dead_keys(&self) -> bool {
        self.committed.shard_with_dead_keys(self.floors()).is_some()
            || self.ledger.ids.shard_with_dead_keys(self.ledger.id_floors()).is_some()
    }

    /// Frees the memory of some expired and deleted keys, and of forgotten ids. It needs no second index.
    pub fn drop_dead_keys(&mut self) {
        self.committed.drop_dead_keys(self.floors());
        self.ledger.ids.drop_dead_keys(self.ledger.id_floors());
    }

    /// A later scan can repeat the writes from `stable_end` on, so the tombstones that hide them must stay.
    fn floors(&self) -> Floors {
        Floors { all: self.start, tombstones: if self.has_puts || self.is_view { self.stable_end } else { 0 } }
    }

    /// Returns the memory of the index.
    pub fn bytes(&self) -> usize {
        self.committed.bytes() + self.undecided.bytes() + self.ledger.bytes()
    }
}
