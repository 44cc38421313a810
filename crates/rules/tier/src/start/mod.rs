//! Decides when a replica may lead or follow. Begin with [`next_step`], which has the whole decision.
//!
//! This file has the comparisons of a log with the store, which that rule and its steps use.

mod step;

use std::ops::Range;

use protocol::messages::{TierEpoch, TierIndex, TierPointer};

pub use step::{Facts, LoadState, Lookups, OpenTransactions, PendingWork, Question, ReplicaKind, StartStep, next_step};

/// How a log relates to the tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It has the tier's last record, or starts after it.
    Continues,
    /// It ends below the tier's end.
    Behind,
    /// It has other records than the tier at the same offsets.
    Contradicts,
}

impl Standing {
    /// Compares a log with these `offsets` with the tier.
    ///
    /// `listed_epoch` looks up an offset in the log's list of epochs. That list is inexact in a gap, and has no
    /// checksum. So `batch` must confirm a contradiction: it returns the epoch and the base offset of the first batch
    /// that ends at or after an offset.
    ///
    /// # Errors
    /// Those of `batch`.
    pub fn of<E>(
        pointer: &TierPointer,
        offsets: Range<i64>,
        listed_epoch: impl FnOnce(i64) -> Option<i32>,
        batch: impl FnOnce(i64) -> Result<Option<TierEpoch>, E>,
    ) -> Result<Standing, E> {
        if offsets.end < pointer.end {
            return Ok(Standing::Behind);
        }
        let differs =
            |epoch, offset| epoch < pointer.last_epoch || (epoch > pointer.last_epoch && offset < pointer.end);
        let offset = offsets.start.max(pointer.end.saturating_sub(1));
        let contradicts = pointer.last_epoch >= 0
            && listed_epoch(offset).is_some_and(|epoch| differs(epoch, offset))
            && batch(offset)?.is_none_or(|batch| differs(batch.epoch, batch.start_offset));
        Ok(if contradicts { Standing::Contradicts } else { Standing::Continues })
    }

    /// Whether the log can lead or follow now. A log that is only behind follows meanwhile, because the store may be
    /// down while the leader still has the records. But it must not pose as a replica that `has_committed_records`.
    pub fn allows_role(self, has_committed_records: bool) -> bool {
        self == Standing::Continues || (self == Standing::Behind && !has_committed_records)
    }
}

/// Returns whether a load adds the tail backups: only if no other replica has their records.
///
/// `None` without a leader. The load must then wait, because a finished log could lead alone without these records.
pub fn needs_tail_backups(node_id: i32, leader: i32, in_sync: usize) -> Option<bool> {
    (leader >= 0).then_some(leader == node_id && in_sync == 1)
}

/// A log that its replica discards, because it does not continue the tier.
#[derive(Clone, Debug)]
pub struct DiscardedLog<'a> {
    /// Why the replica discards it.
    pub standing: Standing,
    /// Whether the controller could elect the replica cleanly.
    pub has_committed_records: bool,
    /// From the local log start offset to the high watermark.
    pub committed: Range<i64>,
    /// The leader epochs of the log, ascending.
    pub epochs: &'a [TierEpoch],
}

impl DiscardedLog<'_> {
    /// Returns the offset from which the replica saves its records: they may be committed, and the tier may lack them.
    pub fn first_to_save(self, pointer: &TierPointer, tier: &[TierEpoch]) -> Option<i64> {
        // A node that starts from an old directory repeats the lost leader epochs, so equal ones prove nothing.
        if self.has_committed_records {
            return Some(self.committed.start);
        }
        match self.standing {
            Standing::Contradicts => first_replaced(pointer, tier, self.epochs, self.committed),
            Standing::Behind | Standing::Continues => first_difference(tier, self.epochs, self.committed),
        }
    }
}

/// Returns the first of these offsets at which a log has another leader epoch than the tier. Both lists ascend.
pub fn first_difference(tier: &[TierEpoch], log: &[TierEpoch], offsets: Range<i64>) -> Option<i64> {
    let epoch_at = |epochs: &[TierEpoch], offset| {
        epochs[..epochs.partition_point(|it| it.start_offset <= offset)].last().map(|it| it.epoch)
    };
    let differs = |offset: &i64| epoch_at(tier, *offset).zip(epoch_at(log, *offset)).is_some_and(|(a, b)| a != b);
    let changes = tier.iter().chain(log).map(|it| it.start_offset.max(offsets.start));
    changes.filter(|offset| offsets.contains(offset)).filter(differs).min()
}

/// Returns the first `committed` offset that a log loses because it contradicts the tier. `None` after an ordinary
/// failover, which replaces only uncommitted records.
/// If the epochs show no difference, each record that has not expired can differ.
pub fn first_replaced(
    pointer: &TierPointer,
    tier: &[TierEpoch],
    log: &[TierEpoch],
    committed: Range<i64>,
) -> Option<i64> {
    let unexpired = committed.start.max(pointer.start);
    let first = first_difference(tier, log, committed.start..pointer.end).unwrap_or(unexpired);
    committed.contains(&first).then_some(first)
}

/// Whether a leader must end a transaction that is open in its log, with these offsets of its first and its last
/// record.
///
/// An upload waits only for the transactions that its leader knows, and a new replica knows no record below the start.
/// So a transaction from there can still run, and only its coordinator may decide about records above the tier.
pub fn needs_marker(pointer: &TierPointer, first_offset: i64, last_offset: i64) -> bool {
    (0..pointer.end).contains(&first_offset) && (first_offset >= pointer.start || last_offset < pointer.end)
}

/// Returns the outcome of a transaction that began at `first_offset`, and is open at the tier's end. `index` belongs to
/// an object with some of its records. Uploads stay below the last stable offset, so the transaction was committed
/// unless the index lists it.
pub fn was_aborted(index: &TierIndex, producer_id: i64, first_offset: i64) -> bool {
    index.aborted.iter().any(|aborted| aborted.producer_id == producer_id && aborted.last_offset > first_offset)
}
