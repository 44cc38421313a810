//! The witness: a node that stores the new records of a partition while only one broker or zone is in sync.
//! `docs/internals/decisions/replication.md#rules-of-the-witness` numbers its rules.
//!
//! The log of a witness has the log start offset of its leader.
//! A gap replaces the history, and ends at the [`FirstBatch`].

use protocol::ErrorCode;
use protocol::records::OFFSET_MAX;

use crate::replica::Role;
use crate::{EpochEnd, FetchPosition, FollowerFetch, LogOffsets, Now, Replica};

/// A leader holds `acks=all` for this time while its witness joins, and then until the next tick.
pub(crate) const JOIN_MS: i64 = 1_000;

/// The oldest batch in the log of a witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FirstBatch {
    /// Its base offset, or the log start offset if that is larger.
    pub offset: i64,
    /// Its leader epoch.
    pub epoch: i32,
}

impl LogOffsets {
    /// Returns the first batch if the history before it is missing.
    /// The leader had committed this batch when it sent it.
    pub(crate) fn after_history(&self) -> Option<FirstBatch> {
        self.first_batch.filter(|first| first.offset > self.start)
    }

    /// Rule 9: answers an empty follower that has skipped the first batch, and asks where to start. The log start
    /// offset would make it wait for the history. It takes all later records instead, because no leader epoch shows
    /// that it has skipped the same ones.
    pub(crate) fn start_of_empty_follower(&self, position: &FetchPosition) -> Option<EpochEnd> {
        let asks_for_start = position.last_fetched_epoch.is_none() && position.offset == OFFSET_MAX;
        let first = self.after_history()?;
        if !asks_for_start || position.log_start <= first.offset {
            return None;
        }

        Some(EpochEnd { epoch: first.epoch, end_offset: first.offset + 1 })
    }

    /// Rule 7: a witness can neither send nor compare the history.
    /// Any other answer would make the follower delete or skip records.
    pub(crate) fn check_can_serve(&self, position: &FetchPosition) -> Result<(), ErrorCode> {
        let Some(first) = self.after_history() else { return Ok(()) };

        let FetchPosition { offset, last_fetched_epoch, log_start, .. } = *position;
        // A log that has started again at its leader's log start offset has no epoch. It needs no history either.
        let has_epoch = last_fetched_epoch.map_or(offset == log_start, |epoch| epoch >= first.epoch);
        if offset > first.offset && has_epoch { Ok(()) } else { Err(ErrorCode::ReplicaNotAvailable) }
    }
}

/// A partition as the witness sees it in new metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WitnessPartition {
    /// Whether the ISR or the ELR contains the witness.
    pub is_electable: bool,
    /// The size of the ISR without the witness, or 1 if these brokers share a zone.
    pub brokers_in_sync: usize,
    /// `min.insync.replicas`, but at most the number of replicas.
    pub min_isr: usize,
    /// Whether this process has used its log in the current leader epoch.
    pub has_begun: bool,
}

impl WitnessPartition {
    /// Rule 5. Within a leader epoch, an earlier fetch can still bring the witness into the ISR. While no broker is in
    /// sync, even a damaged log can have the last copy of some records.
    pub fn keeps_log(self) -> bool {
        self.is_electable || self.has_begun || self.brokers_in_sync == 0
    }

    /// Rule 4: whether the witness follows or leads. It starts with an empty log unless it
    /// [keeps](WitnessPartition::keeps_log) one.
    pub fn replicates(self) -> bool {
        self.is_electable || (self.brokers_in_sync == 1 && (self.min_isr == 2 || self.has_begun))
    }
}

impl Replica {
    /// Returns the offset from which this leader answers a witness with an empty log: the last committed one. The
    /// absent broker has that batch too. The shell passes only other fetches to [`Replica::follower_fetched`].
    pub fn witness_start(&self, now: Now, fetch: &FollowerFetch) -> Option<i64> {
        let FetchPosition { leader_epoch, offset, last_fetched_epoch, log_start } = fetch.position;
        let is_empty = last_fetched_epoch.is_none() && offset == log_start;
        let leads = matches!(self.role, Role::Leader(_)) && leader_epoch == self.leader_epoch;
        if !leads || self.witness != Some(fetch.broker_id) || !is_empty {
            return None;
        }

        let last = self.high_watermark - 1;
        (last > offset && last >= now.log.start).then_some(last)
    }
}
