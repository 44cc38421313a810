//! The order of each key (`yeoul.share.order=key`): a record is *blocked* while an earlier record with its key is
//! unfinished.
//!
//! A record is finished when it is complete and the share coordinator has stored that. Otherwise a new leader could
//! deliver it again after its successor. The keys are not stored: each leader reads them from the log, from the start
//! offset on.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{AcquireMode, Demand, Run, SharePartition, State};
use crate::Settings;

/// The most records of a partition in one response.
/// The start offset waits for the slowest member, and the limit of locks then stops all.
const SHARE_RECORDS_MAX: i64 = 64;
/// The shortest wait of a fetch, so that a client that fetches ahead does not spin.
const WAIT_MIN_MS: i64 = 5;

/// The key of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    /// The record has no key. It is never blocked, and blocks no other record.
    Null,
    /// A hash of the key. Two keys with the same hash count as one key, which only costs time.
    Hash(u64),
    /// The broker cannot read the record, so it counts as equal to each key.
    Unknown,
}

/// All records for the members in a part of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogKeys {
    /// The part of the log.
    pub offsets: Range<i64>,
    /// The offset and the key of each record, ascending. Markers, aborted records and removed records are absent.
    pub records: Vec<(i64, Key)>,
}

impl LogKeys {
    /// Returns the offsets from `next` on that have no record.
    pub(super) fn gaps_from(&self, mut next: i64) -> Vec<(Range<i64>, ())> {
        let mut gaps = Vec::new();
        for offset in self.records.iter().map(|(offset, _)| *offset).chain([self.offsets.end]) {
            if next < offset {
                gaps.push((next..offset, ()));
            }
            next = next.max(offset.saturating_add(1));
        }
        gaps
    }
}

/// The keys that the leader has read.
#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    /// The offset up to which the leader has read the keys.
    end_offset: i64,
    /// The unfinished records with a key, ascending.
    unfinished: Vec<(i64, Key)>,
    /// The offsets below `end_offset` that are not blocked, ascending.
    pub(super) unblocked: Vec<Range<i64>>,
}

impl Keys {
    fn find_unblocked(&mut self, start_offset: i64) {
        let mut hashes = BTreeSet::new();
        let mut follows_unknown = false;
        let mut next = start_offset;
        self.unblocked.clear();
        for (index, (offset, key)) in self.unfinished.iter().enumerate() {
            let is_blocked = match key {
                Key::Hash(hash) => follows_unknown || !hashes.insert(*hash),
                _ => index > 0,
            };
            follows_unknown |= *key == Key::Unknown;
            if is_blocked {
                if next < *offset {
                    self.unblocked.push(next..*offset);
                }
                next = offset + 1;
            }
        }
        if next < self.end_offset {
            self.unblocked.push(next..self.end_offset);
        }
    }
}

impl SharePartition {
    /// The most memory that the key of one record needs.
    pub const KEY_BYTES: usize = size_of::<(i64, Key)>() + size_of::<Range<i64>>();

    /// Returns the memory of the keys.
    pub fn keys_bytes(&self) -> usize {
        self.keys.as_ref().map_or(0, |keys| keys.unfinished.len() * SharePartition::KEY_BYTES)
    }

    /// Returns the offsets that may be in flight and whose keys the leader has not read. The log can end before them.
    pub fn missing_keys(&self, settings: &Settings) -> Option<Range<i64>> {
        let missing = self.keys_end_offset()..self.start_offset().saturating_add(settings.locks_max.into());
        (settings.orders_keys && !missing.is_empty()).then_some(missing)
    }

    fn keys_end_offset(&self) -> i64 {
        self.keys.as_ref().map_or(0, |keys| keys.end_offset).max(self.start_offset())
    }

    /// Puts records in flight, and archives the offsets between them.
    ///
    /// The state can have changed since [`missing_keys`](Self::missing_keys) returned their offsets.
    pub fn add_keys(&mut self, read: &LogKeys) {
        let next = self.keys_end_offset();
        let end_offset = read.offsets.end;
        if !read.offsets.contains(&next) {
            return;
        }

        let records = &read.records[read.records.partition_point(|(offset, _)| *offset < next)..];
        let keys = self.keys.get_or_insert_default();
        keys.unfinished.extend(records.iter().filter(|(_, key)| *key != Key::Null));
        keys.end_offset = end_offset;
        self.runs.extend_to(end_offset, State::Available, 0);
        self.archive_gaps(&read.gaps_from(next), true);
        self.unblock();
    }

    /// Limits a demand to the member's share of the acquirable records. `members` read the partition.
    ///
    /// Each member takes a fraction of the records that remain, so the next member finds records too.
    pub fn fair_share(&self, demand: &Demand, members: usize, settings: &Settings) -> Demand {
        let free: i64 = self.acquirable(0..i64::MAX, settings).map(|(offsets, _)| offsets.end - offsets.start).sum();
        let share = free.unsigned_abs().div_ceil(members.max(1) as u64).cast_signed().min(SHARE_RECORDS_MAX);
        Demand { mode: AcquireMode::RecordLimit, records_max: demand.records_max.min(share), ..demand.clone() }
    }

    /// Returns the longest wait for a fetch of a member that holds locks: a quarter of the age of its newest lock.
    /// `None` without locks.
    ///
    /// A client that fetches ahead, such as franz-go, cannot acknowledge during its fetch. The fetch would wait for
    /// keys that it blocks itself.
    pub fn wait_max_ms(&self, member_id: &str, settings: &Settings, uptime_ms: i64) -> Option<i64> {
        let locks = self.runs.all().iter().filter_map(Run::lock).filter(|lock| *lock.member_id == *member_id);
        let locked_ms = locks.map(|lock| lock.expires_ms).max()?.saturating_sub(settings.lock_duration_ms.into());
        Some((uptime_ms.saturating_sub(locked_ms) / 4).max(WAIT_MIN_MS))
    }

    /// Forgets the keys of finished records, which unblocks their successors.
    pub(super) fn unblock(&mut self) {
        let Some(keys) = &mut self.keys else { return };
        keys.unfinished
            .retain(|(offset, _)| !self.runs.overlapping(&(*offset..offset + 1)).iter().all(Run::is_finished));
        keys.find_unblocked(self.runs.start_offset());
        keys.unfinished.shrink_to_fit();
        keys.unblocked.shrink_to_fit();
    }
}
