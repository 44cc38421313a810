//! The replica: its role, and what each input changes.

use std::collections::VecDeque;

use protocol::ErrorCode;

use crate::follower::Follower;
use crate::isr::{Isr, Rejection};
use crate::leader::Leader;
use crate::new_copy::NewCopy;
use crate::witness::JOIN_MS;
use crate::{
    AlteredIsr, Broker, Effect, EpochEnd, FetchAnswer, FetchPosition, FollowerFetch, LeaderMove, LogOffsets,
    MoveReason, Now, PartitionState, Settings,
};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    /// The partition has no leader, or this broker has no replica of it.
    Idle,
    Leader(Leader),
    Follower(Follower),
    /// The log directory has failed.
    Offline,
}

/// The replica of one partition on one broker; see the [crate documentation](crate).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    broker_id: i32,
    pub(crate) settings: Settings,
    pub(crate) leader_epoch: i32,
    partition_epoch: i32,
    /// Whether the ISR in the metadata contains this replica.
    pub(crate) is_in_sync: bool,
    /// Whether the ISR or the ELR in the metadata contains this replica.
    pub(crate) is_electable: bool,
    /// Whether the ELR in the metadata has members.
    pub(crate) has_elr: bool,
    /// The number of replicas in the metadata, without the witness.
    pub(crate) replica_count: usize,
    pub(crate) witness: Option<i32>,
    /// Exclusive.
    pub(crate) high_watermark: i64,
    /// The end of the records for whose commit a request has waited.
    awaited_end: i64,
    pub(crate) role: Role,
    /// The leader whose log should replace the log of this follower.
    pub(crate) wants_copy_of: Option<i32>,
    pub(crate) new_copy: Option<NewCopy>,
    /// Number of the last AlterPartition request.
    last_request: u64,
    pub(crate) effects: VecDeque<Effect>,
}

impl Replica {
    /// Creates a replica without a role. `high_watermark` is the stored one. After a failed log directory was replaced,
    /// create a new replica for the new directory.
    pub fn new(broker_id: i32, settings: Settings, high_watermark: i64) -> Replica {
        Replica {
            broker_id,
            settings,
            leader_epoch: -1,
            partition_epoch: -1,
            is_in_sync: false,
            is_electable: false,
            has_elr: false,
            replica_count: 0,
            witness: None,
            high_watermark,
            awaited_end: 0,
            role: Role::Idle,
            wants_copy_of: None,
            new_copy: None,
            last_request: 0,
            effects: VecDeque::new(),
        }
    }

    /// Returns the next effect. `None` if all effects of the inputs so far have been returned.
    pub fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Applies new metadata of the partition. Ignores metadata that is older than what the replica knows.
    ///
    /// # Panics
    /// If the leader epoch falls while the partition epoch grows.
    pub fn role_changed(&mut self, now: Now, partition: &PartitionState) {
        let new = partition.leader_epoch;
        let old = self.leader_epoch;
        let is_outdated = partition.partition_epoch < self.partition_epoch && new <= old;
        if matches!(self.role, Role::Offline) || is_outdated {
            return;
        }
        assert!(new >= old, "the metadata lowers the leader epoch from {old} to {new}");

        self.set_high_watermark_within(&now.log);
        self.is_in_sync = partition.isr.contains(&self.broker_id);
        self.is_electable = self.is_in_sync || partition.elr.contains(&self.broker_id);
        self.has_elr = !partition.elr.is_empty();
        self.witness = partition.witness;
        self.replica_count = partition.replicas.len() - usize::from(self.witness.is_some());

        if self.is_in_sync || !self.has_same_source(partition) {
            self.new_copy = None;
        }
        self.wants_copy_of.take_if(|leader| partition.leader != Some(*leader) || now.log.is_empty());

        self.role = match std::mem::replace(&mut self.role, Role::Idle) {
            role if partition.leader == Some(self.broker_id) => Role::Leader(self.lead(role, partition, now)),
            Role::Follower(follower) if new == old && partition.leader.is_some() => Role::Follower(follower),
            _ => self.follow(partition, now),
        };
        self.leader_epoch = partition.leader_epoch;
        self.partition_epoch = partition.partition_epoch;

        self.leader_changed(now, false);
    }

    fn lead(&self, role: Role, partition: &PartitionState, now: Now) -> Leader {
        match role {
            Role::Leader(mut leader) if partition.leader_epoch == self.leader_epoch => {
                leader.set_replicas(partition);
                leader.incomplete_new_replicas = partition.incomplete_new_replicas;
                // An answer of the controller has already brought this ISR. Another proposal may be on its way.
                if partition.partition_epoch > self.partition_epoch {
                    leader.set_isr(&partition.isr);
                }
                leader
            }
            Role::Leader(leader) => leader.next_epoch(partition, now),
            _ => Leader::new(self.broker_id, partition.leader_epoch, partition, now),
        }
    }

    fn follow(&mut self, partition: &PartitionState, now: Now) -> Role {
        let has_replica = partition.replicas.iter().any(|broker| broker.id == self.broker_id);
        if !has_replica {
            return Role::Idle;
        }
        let Some(leader) = partition.leader else { return Role::Idle };

        let mut follower = Follower::new(leader, partition.leader_epoch, self.is_electable, now.uptime_ms);
        // After its withdrawal, a broker stays eligible until the witness has joined.
        let has_left = if self.witness.is_some() { !self.is_in_sync } else { !self.is_electable };
        if self.wants_copy_of.is_some() && has_left {
            follower.probes_since_ms = Some(now.uptime_ms);
        }

        self.effects.extend(follower.continue_fetching(&now.log, false));
        Role::Follower(follower)
    }

    /// Notes that the registration of a broker changed.
    pub fn broker_changed(&mut self, now: Now, broker: Broker) {
        if let Role::Leader(leader) = &mut self.role {
            leader.broker_changed(broker);
            self.leader_changed(now, false);
        }
    }

    /// Applies changed settings.
    pub fn configure(&mut self, now: Now, settings: Settings) {
        self.settings = settings;
        self.leader_changed(now, false);
    }

    /// Applies metadata and settings that belong together.
    /// Neither the old nor the new ISR commits records with the other's lower minimum.
    pub fn assign(&mut self, now: Now, partition: &PartitionState, settings: Settings) {
        self.settings.min_insync_replicas = self.settings.min_insync_replicas.max(settings.min_insync_replicas);
        self.role_changed(now, partition);
        self.configure(now, settings);
    }

    /// Notes that the disk has more records of the log, or that the followers of this leader can read more.
    pub fn log_advanced(&mut self, now: Now) {
        match &mut self.role {
            Role::Leader(_) => self.leader_changed(now, false),
            Role::Follower(follower) => {
                let fetch = follower.log_advanced(&now.log);
                self.adopt_leader_offsets(&now.log);
                self.effects.extend(fetch);
            }
            Role::Idle | Role::Offline => {}
        }
    }

    /// Removes lagging replicas from the ISR, and asks for another leader if this one is slow or silent.
    pub fn tick(&mut self, now: Now) {
        let reason = match &mut self.role {
            Role::Leader(leader) => {
                leader.isr.tick(now.uptime_ms);
                let is_due =
                    leader.handover.is_some_and(|handover| handover.is_due(now.uptime_ms, self.high_watermark));
                is_due.then_some(MoveReason::Unfit)
            }
            Role::Follower(follower) => {
                let is_silent = now.uptime_ms - follower.answered_ms >= self.settings.replica_lag_time_max_ms;
                let is_broker = self.witness != Some(self.broker_id);
                (is_silent && is_broker && self.is_electable && !self.is_in_sync).then_some(MoveReason::Unreachable)
            }
            Role::Idle | Role::Offline => None,
        };

        self.leader_changed(now, true);
        if let Some(reason) = reason {
            self.move_leader(reason);
        }
    }

    fn move_leader(&mut self, reason: MoveReason) {
        let leader_epoch = self.leader_epoch;
        let partition_epoch = self.partition_epoch;
        let successor = match &self.role {
            Role::Leader(leader) => leader.handover.and_then(|handover| handover.successor),
            _ => None,
        };
        self.effects.push_back(Effect::MoveLeader(LeaderMove { reason, successor, leader_epoch, partition_epoch }));
    }

    /// Notes that the controller cannot move a leader on request.
    /// An eligible follower then keeps its records for a limited time.
    pub fn moves_unsupported(&mut self) {
        if let Role::Follower(follower) = &mut self.role {
            follower.can_move_leader = false;
        }
    }

    /// Notes that a request waits for the commit of the records below `end_offset`.
    /// Only such records can show that a follower is slow.
    pub fn commit_awaited(&mut self, uptime_ms: i64, end_offset: i64) {
        self.awaited_end = self.awaited_end.max(end_offset);
        if let Role::Leader(leader) = &mut self.role {
            // A request waits for the leader's flush first. The quick followers may have confirmed by then.
            leader.note_overdue(uptime_ms, end_offset, &self.settings);
        }
    }

    /// Notes the duration of the log directory's last write. It excludes the time in the queue, so that overload does
    /// not look like a slow disk.
    pub fn disk_measured(&mut self, now: Now, write_ms: i64) {
        if let Role::Leader(leader) = &mut self.role {
            leader.disk_measured(now, write_ms, &self.settings);
        }
    }

    /// Lets a leader with a corrupt range give the partition to a whole in-sync replica.
    /// An attempt keeps its successor for 10 seconds.
    pub fn hand_over(&mut self, now: Now, successor: i32) {
        if let Role::Leader(leader) = &mut self.role {
            leader.hand_over(now, Some(successor));
        }
    }

    /// Handles a fetch request of a follower. `epoch_end` is the end of its `last_fetched_epoch` in the leader's log,
    /// `None` if the log does not know the epoch. Returns `None` if the follower may read from its position. Otherwise
    /// the leader answers with this diverging epoch.
    ///
    /// # Errors
    /// The error code for the partition in the response.
    pub fn follower_fetched(
        &mut self,
        now: Now,
        fetch: &FollowerFetch,
        epoch_end: Option<EpochEnd>,
    ) -> Result<Option<EpochEnd>, ErrorCode> {
        self.check_leader_epoch(Some(fetch.position.leader_epoch))?;
        let Role::Leader(leader) = &mut self.role else { return Err(ErrorCode::NotLeaderOrFollower) };

        leader.observe_log(now);
        let diverging = leader.follower_fetched(now, fetch, epoch_end, &self.settings)?;
        if diverging.is_none() {
            leader.note_overdue(now.uptime_ms, fetch.position.offset.min(self.awaited_end), &self.settings);
            self.leader_changed(now, false);
        }
        Ok(diverging)
    }

    /// Handles the controller's answer to an AlterPartition request.
    /// If there was no answer, the error is `REQUEST_TIMED_OUT`.
    pub fn isr_answered(&mut self, now: Now, request: u64, answer: Result<AlteredIsr, ErrorCode>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let awaited = leader.isr.awaits(request);
        match answer {
            Ok(altered) if altered.leader_epoch != self.leader_epoch => {}
            // The controller may know a higher minimum, and keep the removed replica eligible.
            // Only the metadata has both changes.
            Ok(altered) if leader.isr.committed().iter().any(|id| !altered.isr.contains(id)) => {}
            Ok(altered) if altered.partition_epoch > self.partition_epoch => {
                self.partition_epoch = altered.partition_epoch;
                leader.isr = Isr::new(altered.isr);
                leader.incomplete_new_replicas = 0;
            }
            // The controller already had the proposed ISR, and changed nothing.
            Ok(altered) if awaited && altered.partition_epoch == self.partition_epoch => {
                leader.isr.withdraw(now.uptime_ms)
            }
            Err(error) if awaited => self.isr_rejected(now, error),
            _ => {}
        }

        self.leader_changed(now, false);
    }

    fn isr_rejected(&mut self, now: Now, error: ErrorCode) {
        let Role::Leader(leader) = &mut self.role else { return };

        // The witness can be unregistered without a change of the partition, so no new metadata would end the proposal.
        let has_lost_witness = error == ErrorCode::InvalidRequest && leader.proposes_witness();
        let rejection = if has_lost_witness { Rejection::Withdraw } else { Rejection::of(error) };
        match rejection {
            Rejection::Withdraw => leader.isr.withdraw(now.uptime_ms),
            Rejection::AwaitMetadata => {}
            Rejection::Retry => {
                self.last_request += 1;
                leader.isr.retry(self.last_request);
                self.send_proposal();
            }
        }
    }

    /// Handles the leader's answer to the fetch request from `position`. Ignores answers to earlier requests. If there
    /// was no answer, the error is `REQUEST_TIMED_OUT`.
    pub fn fetch_answered(&mut self, now: Now, position: &FetchPosition, answer: FetchAnswer) {
        let Role::Follower(follower) = &mut self.role else { return };
        if !follower.awaits(position) {
            return;
        }

        if answer != FetchAnswer::Error(ErrorCode::RequestTimedOut) {
            follower.answered_ms = now.uptime_ms;
        }

        let leader_lacks = follower.leader_lacks(&now.log, answer, self.high_watermark);
        // A new copy empties the log. So it must not begin if the leader lacks committed records, or while the
        // controller can elect this replica.
        if let Some(since_ms) = follower.probes_since_ms
            && (leader_lacks || self.is_electable || self.wants_copy_of.is_none())
        {
            let awaits_witness = self.witness.is_some() && !self.is_in_sync && now.uptime_ms - since_ms < 5 * JOIN_MS;
            if leader_lacks || !awaits_witness {
                self.wants_copy_of = None;
            }

            let still_probes = self.wants_copy_of.is_some();
            follower.probes_since_ms = still_probes.then_some(since_ms);
            self.effects.extend(follower.continue_fetching(&now.log, still_probes));
            return;
        }

        // A witness never makes a broker delete committed records.
        let follows_witness = self.witness == Some(follower.leader);
        // An eligible broker can lead instead, and does not know how many of its records it has committed before a
        // crash.
        let is_ahead = follows_witness && self.is_electable && follower.leader_lacks(&now.log, answer, now.log.end);
        let keeps_records = is_ahead
            || (leader_lacks
                && (follower.keeps_records(now.uptime_ms, self.is_electable, self.has_elr) || follows_witness));
        if keeps_records {
            self.effects.extend(follower.continue_fetching(&now.log, true));
            if self.is_electable {
                self.move_leader(MoveReason::LacksRecords);
            }
            return;
        }

        if !self.is_electable && self.high_watermark < now.log.end && follower.cannot_compare(&now.log, answer) {
            // The state of its producers would take their retries for duplicates of records that the partition never
            // had.
            self.effects.extend(follower.follow_start(&now.log, now.log.end));
            return;
        }

        if let FetchAnswer::Records { empty, high_watermark, .. } = answer {
            let has_caught_up = self.is_in_sync || (empty && now.log.end >= high_watermark);
            if has_caught_up {
                self.new_copy = None;
            } else if !empty {
                self.new_copy = NewCopy::answered(self.new_copy, now);
            }
        }

        let effect = follower.answered(&now.log, answer);
        self.adopt_leader_offsets(&now.log);
        self.effects.extend(effect);
    }

    /// Notes that the log was truncated, in the leader epoch of the effect.
    pub fn truncated(&mut self, now: Now, leader_epoch: i32) {
        if now.log.is_empty() {
            self.wants_copy_of = None;
        }

        let Role::Follower(follower) = &mut self.role else { return };
        if leader_epoch == self.leader_epoch {
            let fetch = follower.truncated(&now.log);
            self.set_high_watermark_within(&now.log);
            self.effects.extend(fetch);
        }
    }

    /// Takes the replica offline, because its log directory has failed. It ignores all further inputs.
    pub fn directory_failed(&mut self) {
        self.role = Role::Offline;
        self.effects.clear();
    }

    /// Proposes another ISR and raises the high watermark if the last input allows it. Does nothing on a follower.
    fn leader_changed(&mut self, now: Now, remove_lagging: bool) {
        if matches!(self.role, Role::Leader(_))
            && let Some(tier) = now.log.tier
        {
            // Tiered records are committed, even if the stored high watermark is older.
            self.raise_high_watermark(tier.end.min(now.log.flushed), &now.log);
        }

        let Role::Leader(leader) = &mut self.role else { return };
        leader.observe_log(now);
        leader.observe_isr_size(now, &self.settings);

        // First the proposal: its members already count for the high watermark.
        if let Some(isr) = leader.isr_to_propose(now, &self.settings, self.high_watermark, remove_lagging) {
            self.last_request += 1;
            leader.isr.propose(isr, self.last_request);
            self.send_proposal();
        }

        let Role::Leader(leader) = &self.role else { return };
        if let Some(offset) = leader.high_watermark(now, &self.settings) {
            self.raise_high_watermark(offset, &now.log);
        }
    }

    fn send_proposal(&mut self) {
        let Role::Leader(leader) = &self.role else { return };
        // The controller can add the members at once, so they must already count for the high watermark.
        assert!(leader.isr.awaits(self.last_request), "the leader sends an ISR that it has not noted as proposed");

        self.effects.push_back(Effect::AlterPartition {
            request: self.last_request,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            isr: leader.isr.proposed().to_vec(),
        });
    }

    /// Follows the leader's high watermark and log start, as far as the own disk has the records.
    fn adopt_leader_offsets(&mut self, log: &LogOffsets) {
        let Role::Follower(follower) = &self.role else { return };
        let high_watermark = follower.leader_high_watermark.min(log.flushed);

        // First the log start: records that the leader has deleted may differ from its own, and no consumer must see
        // them. The log of a witness can start at a local start of its former leader.
        let leader_start = match log.tier {
            Some(tier) if self.witness == Some(follower.leader) => tier.start,
            _ => follower.leader_log_start,
        };
        let offset = leader_start.min(high_watermark);
        if offset > log.start {
            self.effects.push_back(Effect::RaiseLogStart { offset });
        }

        self.raise_high_watermark(high_watermark, log);
    }

    fn raise_high_watermark(&mut self, offset: i64, log: &LogOffsets) {
        if offset <= self.high_watermark {
            return;
        }
        assert!(offset <= log.end, "the high watermark {offset} is above the log end {}", log.end);
        assert!(offset <= log.flushed, "the high watermark {offset} is above the flushed end {}", log.flushed);

        self.high_watermark = offset;
        self.effects.push_back(Effect::RaiseHighWatermark { offset });
    }

    /// A stored high watermark can be outside the log after a crash, and a known one after a truncation.
    fn set_high_watermark_within(&mut self, log: &LogOffsets) {
        self.high_watermark = self.high_watermark.clamp(log.start, log.end);
    }
}
