//! Checks for client requests. They change nothing.

use protocol::ErrorCode;

use crate::leader::Leader;
use crate::replica::Role;
use crate::{Now, Replica};

impl Replica {
    /// Returns the high watermark, exclusive.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// Returns the newest leader epoch that the replica knows. -1 before the first metadata.
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Returns the in-sync replicas that the controller has confirmed. Empty on followers.
    pub fn isr(&self) -> &[i32] {
        self.leader().map_or(&[], |leader| leader.isr.committed())
    }

    /// Whether a clean election can choose this replica, according to the metadata.
    pub fn is_electable(&self) -> bool {
        self.is_electable
    }

    /// Checks the leader epoch of a request that may go to any replica (KIP-320, KIP-392).
    /// `None` if the request has none.
    ///
    /// # Errors
    /// `FENCED_LEADER_EPOCH` if the epoch is older, `UNKNOWN_LEADER_EPOCH` if it is newer than the one of the replica.
    /// `NOT_LEADER_OR_FOLLOWER` if the replica has no role, and `KAFKA_STORAGE_ERROR` if its directory failed.
    pub fn check_leader_epoch(&self, leader_epoch: Option<i32>) -> Result<(), ErrorCode> {
        match (&self.role, leader_epoch) {
            (Role::Offline, _) => Err(ErrorCode::KafkaStorageError),
            (_, Some(epoch)) if epoch < self.leader_epoch => Err(ErrorCode::FencedLeaderEpoch),
            (_, Some(epoch)) if epoch > self.leader_epoch => Err(ErrorCode::UnknownLeaderEpoch),
            (Role::Idle, _) => Err(ErrorCode::NotLeaderOrFollower),
            _ => Ok(()),
        }
    }

    /// Checks a request that only the leader can answer.
    ///
    /// # Errors
    /// As [`Replica::check_leader_epoch`], and `NOT_LEADER_OR_FOLLOWER` on a follower.
    pub fn check_leader(&self, leader_epoch: Option<i32>) -> Result<(), ErrorCode> {
        self.check_leader_epoch(leader_epoch)?;
        self.leader().map(drop)
    }

    /// Whether consumers can read up to the high watermark in this leader epoch (KIP-392).
    ///
    /// Unlike in Apache Kafka, a follower outside the ISR serves no consumers.
    /// They would receive no new records for minutes.
    pub fn is_readable(&self, leader_epoch: i32) -> bool {
        self.is_in_sync && self.check_leader_epoch(Some(leader_epoch)).is_ok()
    }

    /// Checks a produce request with acks=all before the append. Other requests need only [`Replica::check_leader`].
    ///
    /// # Errors
    /// `NOT_ENOUGH_REPLICAS` if the ISR is smaller than `min.insync.replicas`, and no witness is about to join.
    pub fn check_produce(&self) -> Result<(), ErrorCode> {
        let leader = self.leader()?;
        let too_few = leader.is_under_min_isr(&self.settings) && !leader.awaits_witness;
        if too_few { Err(ErrorCode::NotEnoughReplicas) } else { Ok(()) }
    }

    /// Whether all in-sync replicas have the records below `end_offset` on disk. A produce request with acks=all waits
    /// until then. The leader appended its records in `leader_epoch`.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if another replica may have led since the append. `NOT_ENOUGH_REPLICAS_AFTER_APPEND` if
    /// the ISR has become smaller than `min.insync.replicas`.
    pub fn is_committed(&self, leader_epoch: i32, end_offset: i64) -> Result<bool, ErrorCode> {
        let leader = self.leader()?;
        if leader_epoch < leader.first_epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        // The high watermark cannot rise with too few replicas.
        // Kafka lets the request time out; this error tells the client why.
        if leader.lost_min_isr(&self.settings) && !leader.awaits_witness {
            return Err(ErrorCode::NotEnoughReplicasAfterAppend);
        }
        Ok(self.high_watermark >= end_offset)
    }

    /// Like [`Replica::is_committed`] for acks=1, after the leader's flush.
    /// The request waits for the followers only during a handover.
    ///
    /// # Errors
    /// Those of [`Replica::is_committed`]. Without a handover, only `NOT_LEADER_OR_FOLLOWER`.
    pub fn is_acknowledged(&self, uptime_ms: i64, leader_epoch: i32, end_offset: i64) -> Result<bool, ErrorCode> {
        let leader = self.leader()?;
        let stays = leader.handover.is_none_or(|handover| !handover.can_succeed(uptime_ms));
        if stays && leader_epoch >= leader.first_epoch { Ok(true) } else { self.is_committed(leader_epoch, end_offset) }
    }

    /// Whether the controller could elect another replica in place of this leader, without a loss of committed records.
    pub fn has_successor(&self) -> bool {
        self.isr().len() > 1 || self.has_elr
    }

    /// Whether this follower refuses to truncate committed records that its leader lacks.
    pub fn keeps_records(&self) -> bool {
        matches!(self.role, Role::Follower(follower) if follower.keeps_since_ms.is_some())
    }

    /// Returns the running brokers that this leader keeps out of the ISR because they are slow.
    pub fn slow_followers(&self, uptime_ms: i64) -> impl Iterator<Item = i32> {
        self.leader().into_iter().flat_map(move |leader| leader.slow_followers(uptime_ms))
    }

    /// Returns how many other followers must answer this one before it replaces an unreachable leader.
    /// With fewer, it could commit nothing.
    pub fn peers_needed(&self) -> usize {
        self.settings.min_isr(self.replica_count).saturating_sub(1)
    }

    /// Checks whether the leader can answer ListOffsets for the latest offset (KIP-207).
    ///
    /// # Errors
    /// `OFFSET_NOT_AVAILABLE` while the high watermark of a new leader may be lower than what consumers have read.
    pub fn check_latest_offset(&self) -> Result<(), ErrorCode> {
        let known = self.leader()?.knows_latest_offset(self.high_watermark);
        if known { Ok(()) } else { Err(ErrorCode::OffsetNotAvailable) }
    }

    /// Returns the smallest log start offset of all live replicas, given the leader's own. DeleteRecords waits until it
    /// reaches the requested offset. `None` if a replica has not fetched in this leader epoch.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if this is not the leader.
    pub fn low_watermark(&self, log_start: i64) -> Result<Option<i64>, ErrorCode> {
        self.leader().map(|leader| leader.low_watermark(log_start))
    }

    /// Returns the broker ids of the in-sync followers from which a consumer can read this offset (KIP-392).
    /// Empty on followers.
    pub fn followers_with(&self, offset: i64) -> impl Iterator<Item = i32> {
        self.leader().into_iter().flat_map(move |leader| leader.followers_with(offset))
    }

    /// Whether this leader can throttle a follower without delaying producers (KIP-73).
    pub fn is_catching_up(&self, now: Now, follower: i32) -> bool {
        self.leader().is_ok_and(|leader| {
            self.witness != Some(follower)
                && leader.awaited_followers(now, &self.settings).all(|awaited| awaited.broker.id != follower)
        })
    }

    fn leader(&self) -> Result<&Leader, ErrorCode> {
        match &self.role {
            Role::Leader(leader) => Ok(leader),
            Role::Offline => Err(ErrorCode::KafkaStorageError),
            Role::Idle | Role::Follower(_) => Err(ErrorCode::NotLeaderOrFollower),
        }
    }
}
