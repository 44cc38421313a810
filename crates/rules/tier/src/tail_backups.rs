//! A *tail backup* has committed records that no object has yet. Only restores, loads and repairs read it.
//!
//! No metadata names the tail backups, so the store can also have those of a former leader, with records that an
//! unclean election has dropped. Two logs with the same leader epoch at an offset are equal up to that offset. So the
//! name of a tail backup shows whether it belongs to a log.

use std::collections::BTreeSet;
use std::ops::Range;

use protocol::messages::{TierEpoch, TierPointer};

use crate::Folder;

/// A tail backup ends after the read that reaches this size.
pub const TAIL_BACKUP_BYTES: usize = 8 << 20;
/// An object replaces this many tail backups, even if their segment is still open.
const BACKLOG_MAX: usize = 100;
/// A larger history is left to the uploads. Tail backups would copy it a second time, and without the quota.
const HISTORY_BYTES_MAX: u64 = 256 << 20;

/// `<base offset>.<end offset>.<last epoch>.<leader epoch>.piece`, the name of a [sealed](crate::seal)
/// `TierTailBackup`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TailBackupName {
    /// Can be inside the first batch, or in a gap before it.
    pub base_offset: i64,
    /// The offset after the last batch.
    pub end_offset: i64,
    /// The leader epoch of the last offset, or -1.
    pub last_epoch: i32,
    /// The epoch of the leader that wrote the tail backup.
    pub leader_epoch: i32,
}

impl TailBackupName {
    /// Takes a key or a file name. Returns `None` for any other file, also for an unfinished tail backup.
    pub fn parse(key: &str) -> Option<TailBackupName> {
        let mut parts = key.rsplit('/').next()?.strip_suffix(".piece")?.splitn(4, '.');
        let base_offset = parts.next()?.parse().ok()?;
        let end_offset = parts.next()?.parse().ok()?;
        let last_epoch = parts.next()?.parse().ok()?;
        let leader_epoch = parts.next()?.parse().ok()?;
        (0..end_offset).contains(&base_offset).then_some(TailBackupName {
            base_offset,
            end_offset,
            last_epoch,
            leader_epoch,
        })
    }

    /// Returns the key in the store.
    pub fn key(&self, folder: &Folder) -> String {
        let TailBackupName { base_offset, end_offset, last_epoch, leader_epoch } = self;
        format!("{}/{base_offset:020}.{end_offset}.{last_epoch}.{leader_epoch}.piece", prefix(folder))
    }

    /// Whether the log with these epochs has the records of this tail backup.
    pub fn belongs_to(&self, epochs: &[TierEpoch]) -> bool {
        epoch_before(epochs, self.end_offset) == self.last_epoch
    }
}

/// Returns the folder of the tail backups, without a trailing slash.
/// Its listing stays short if the partition has many objects.
pub fn prefix(folder: &Folder) -> String {
    folder.key("pieces")
}

/// Returns the leader epoch of the offset before `end_offset`, or -1.
pub fn epoch_before(epochs: &[TierEpoch], end_offset: i64) -> i32 {
    epochs[..epochs.partition_point(|it| it.start_offset < end_offset)].last().map_or(-1, |it| it.epoch)
}

/// Returns the last tail backup of the last leader. Its epochs describe the log to restore.
pub fn newest(names: &[TailBackupName]) -> Option<TailBackupName> {
    names.iter().copied().max_by_key(|name| (name.leader_epoch, name.end_offset))
}

/// Returns the tail backups of the log with these `epochs` that continue at `start`, in order, up to the first gap.
/// They can overlap.
///
/// `last_epoch` is that of the record before `start`, or -1.
/// If the log has another epoch there, no tail backup continues the tier.
pub fn chain(names: &[TailBackupName], start: i64, last_epoch: i32, epochs: &[TierEpoch]) -> Vec<TailBackupName> {
    let own_epoch = epoch_before(epochs, start);
    if own_epoch != last_epoch && own_epoch.min(last_epoch) >= 0 {
        return Vec::new();
    }

    let mut names = names.to_vec();
    let mut end = start;
    names.sort();
    names.retain(|name| {
        let continues = (name.base_offset..name.end_offset).contains(&end) && name.belongs_to(epochs);
        if continues {
            end = name.end_offset;
        }
        continues
    });
    names
}

/// Returns the offset of a new leader's first tail backup.
/// `history` has the segments from the tier's end on that are ready for their upload.
///
/// A topic of `generation` 0 was always tiered. Its segments only wait for a quota or a copy lag, so the tail backups
/// never skip them.
pub fn continuation(
    names: &[TailBackupName],
    epochs: &[TierEpoch],
    generation: i64,
    history: Range<i64>,
    history_bytes: u64,
) -> i64 {
    let end_from = |start| chain(names, start, -1, epochs).last().map(|last| last.end_offset);
    let start = if generation != 0 && history_bytes > HISTORY_BYTES_MAX { history.end } else { history.start };
    end_from(history.start).or_else(|| end_from(start)).unwrap_or(start)
}

/// Returns the offset that the uploads must reach until the store has all records below `next`, the [`continuation`].
/// It is 0 if the tail backups have skipped nothing.
pub fn skipped_end(names: &[TailBackupName], epochs: &[TierEpoch], history: Range<i64>, next: i64) -> i64 {
    let stored_end = chain(names, history.start, -1, epochs).last().map_or(history.start, |last| last.end_offset);
    if stored_end < next { history.end } else { 0 }
}

/// Whether no restore needs a file below [`prefix`], because the tier ends at `tier_end`.
/// Even a former leader may delete it.
pub fn is_garbage(key: &str, tier_end: i64) -> bool {
    key.split('#').next().and_then(TailBackupName::parse).is_some_and(|name| name.end_offset <= tier_end)
}

/// The ends of the tail backups that no object has replaced yet. A restore reads each of them.
#[derive(Debug, Default)]
pub struct Backlog(BTreeSet<i64>);

impl Backlog {
    /// Notes a stored tail backup, also that of a former leader.
    pub fn add(&mut self, end_offset: i64) {
        self.0.insert(end_offset);
    }

    /// Forgets the tail backups whose records the objects have.
    pub fn trim(&mut self, tier_end: i64) {
        self.0 = self.0.split_off(&tier_end.saturating_add(1));
    }

    /// Whether an upload up to this offset would replace enough tail backups.
    pub fn is_due(&self, stable_end: i64) -> bool {
        self.0.iter().nth(BACKLOG_MAX - 1).is_some_and(|end| *end <= stable_end)
    }
}

/// The result of a leader's last complete round. A new leader has none, so it does not know the age of the backup.
#[derive(Clone, Copy, Debug)]
pub struct Coverage {
    /// The store has all records below this offset.
    pub end_offset: i64,
    /// No later record was committed at this uptime, in milliseconds.
    pub at_ms: i64,
}

impl Coverage {
    /// Returns the longest time for which a committed record can have waited for the store, in milliseconds.
    /// It is 0 only if none waits.
    pub fn lag_ms(self, high_watermark: i64, uptime_ms: i64) -> i64 {
        if high_watermark <= self.end_offset { 0 } else { (uptime_ms - self.at_ms).max(1) }
    }
}

/// When a leader deletes tail backups. It lags by one round, so that a running restore can finish its reads.
///
/// A committed manifest must have their records, or a start above them. The pointer's start is not enough, because
/// the metadata backup can lack it for any time.
#[derive(Debug, Default)]
pub struct DeletionSchedule {
    covered_end: i64,
    deleted_below: i64,
}

impl DeletionSchedule {
    /// Returns the offset for [`is_garbage`], if a deletion is due in this round.
    pub fn due_below(&self) -> Option<i64> {
        (self.deleted_below < self.covered_end).then_some(self.covered_end)
    }

    /// Notes a successful round. `trimmed_below` is the offset of the leader's last complete trim, or 0.
    pub fn note_round(&mut self, pointer: &TierPointer, trimmed_below: i64) {
        // A new start also moves the end of an empty tier, without a manifest.
        let covered_end = if pointer.start < pointer.end { pointer.end } else { trimmed_below };
        self.deleted_below = self.covered_end;
        self.covered_end = self.covered_end.max(covered_end);
    }
}
