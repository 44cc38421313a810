//! The leader: what its followers have, who is in sync, and how far the high watermark can rise.

use protocol::ErrorCode;

use crate::handover::Handover;
use crate::isr::Isr;
use crate::remote_replica::RemoteReplica;
use crate::slowness::Lateness;
use crate::witness::JOIN_MS;
use crate::{Broker, EpochEnd, FollowerFetch, IsrMember, Now, PartitionState, Settings, divergence};

/// The role of the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    broker_id: i32,
    /// The first of the consecutive epochs in which this replica leads.
    /// Its flushed appends since then are still in the log.
    pub(crate) first_epoch: i32,
    /// The log end offset at the start of this leader epoch.
    epoch_start: i64,
    /// The log end offset at the last input.
    log_end: i64,
    /// The end of the flushed records at the last input.
    flushed_end: i64,
    followers: Vec<RemoteReplica>,
    /// One of the followers, or this leader.
    witness: Option<i32>,
    /// The followers in the zone of this leader.
    neighbors: Vec<i32>,
    /// Since when the ISR is too small.
    small_isr_since_ms: Option<i64>,
    /// Whether the ISR became too small so recently that producers wait for the witness, and get no error.
    pub(crate) awaits_witness: bool,
    pub(crate) isr: Isr,
    /// As in the metadata. 0 while the ISR is newer than the metadata, because a new replica may have become eligible
    /// since.
    pub(crate) incomplete_new_replicas: usize,
    /// The delays of the own disk, compared with the followers.
    lateness: Lateness,
    /// The log end offset at the last measurement of the disk.
    measured_end: i64,
    pub(crate) handover: Option<Handover>,
}

impl Leader {
    /// Starts a leader epoch. The log ends of the followers are unknown until they fetch in this epoch.
    pub(crate) fn new(broker_id: i32, first_epoch: i32, partition: &PartitionState, now: Now) -> Leader {
        let caught_up_ms = |broker: &Broker| partition.isr.contains(&broker.id).then_some(now.uptime_ms);
        let follower = |broker: &Broker| RemoteReplica::new(*broker, caught_up_ms(broker));
        let brokers = partition.replicas.iter().filter(|broker| broker.id != broker_id);

        Leader {
            broker_id,
            first_epoch,
            epoch_start: now.log.end,
            log_end: now.log.end,
            flushed_end: now.log.flushed,
            followers: brokers.map(follower).collect(),
            witness: partition.witness,
            neighbors: partition.neighbors.clone(),
            small_isr_since_ms: None,
            awaits_witness: false,
            isr: Isr::new(partition.isr.clone()),
            incomplete_new_replicas: partition.incomplete_new_replicas,
            lateness: Lateness::default(),
            measured_end: now.log.end,
            handover: None,
        }
    }

    /// Starts the next epoch of the same leader. With old metadata versions, the removal of a slow follower causes one.
    pub(crate) fn next_epoch(&self, partition: &PartitionState, now: Now) -> Leader {
        let mut next = Leader::new(self.broker_id, self.first_epoch, partition, now);
        for follower in &mut next.followers {
            let known = self.followers.iter().find(|known| known.broker.id == follower.broker.id);
            follower.latency = known.map(|known| known.latency).unwrap_or_default();
        }
        next
    }

    /// Replaces the list of replicas, and keeps what is known about those that stay.
    pub(crate) fn set_replicas(&mut self, partition: &PartitionState) {
        self.witness = partition.witness;
        self.neighbors.clone_from(&partition.neighbors);

        let known = std::mem::take(&mut self.followers);
        let follower = |broker: &Broker| match known.iter().find(|follower| follower.broker.id == broker.id).copied() {
            Some(mut follower) => {
                follower.broker_changed(*broker);
                follower
            }
            None => RemoteReplica::new(*broker, None),
        };
        self.followers = partition.replicas.iter().filter(|broker| broker.id != self.broker_id).map(follower).collect();
    }

    /// Applies the ISR of newer metadata. A removed follower must fetch again before it can return, because its disk
    /// may have failed.
    pub(crate) fn set_isr(&mut self, isr: &[i32]) {
        let is_removed = |id| self.isr.may_contain(id) && !isr.contains(&id);
        for follower in self.followers.iter_mut().filter(|follower| is_removed(follower.broker.id)) {
            let latency = follower.latency;
            *follower = RemoteReplica::new(follower.broker, None);
            follower.latency = latency;
        }

        self.isr = Isr::new(isr.to_vec());
    }

    pub(crate) fn broker_changed(&mut self, broker: Broker) {
        if let Some(follower) = self.followers.iter_mut().find(|follower| follower.broker.id == broker.id) {
            follower.broker_changed(broker);
            self.isr.broker_changed();
        }
    }

    /// Returns the end of the last common epoch if the follower must truncate its log, and `None` if it can continue.
    pub(crate) fn follower_fetched(
        &mut self,
        now: Now,
        fetch: &FollowerFetch,
        epoch_end: Option<EpochEnd>,
        settings: &Settings,
    ) -> Result<Option<EpochEnd>, ErrorCode> {
        let is_witness = self.followers.iter().any(|it| it.broker.id == fetch.broker_id && self.is_witness(it));
        let follower = self.followers.iter_mut().find(|follower| follower.broker.id == fetch.broker_id);
        // The follower knows newer metadata than this leader. With this error, it tries again.
        let follower = follower.ok_or(ErrorCode::UnknownLeaderEpoch)?;

        // A witness has no store, and needs no history.
        if !is_witness && let Some(diverging) = now.log.compare_with_tier(&fetch.position)? {
            return Ok(Some(diverging));
        }

        let diverging = divergence::find(&fetch.position, &now.log, epoch_end)?;
        if diverging.is_none() {
            follower.fetched(now, fetch, settings)?;
        }
        Ok(diverging)
    }

    /// Starts the clocks of the other followers, if enough in-sync followers have the records below `offset`, for which
    /// a producer waits.
    pub(crate) fn note_overdue(&mut self, uptime_ms: i64, offset: i64, settings: &Settings) {
        let confirmed = self.in_sync_brokers().filter(|follower| follower.end_offset() >= Some(offset)).count();
        if confirmed + 1 < self.size_without_slow(settings) {
            return;
        }

        for follower in &mut self.followers {
            // A follower that only catches up delays nobody.
            let is_judged = self.isr.may_contain(follower.broker.id) || follower.latency.is_slow(uptime_ms);
            if is_judged && follower.end_offset().is_some_and(|end| end < offset) {
                follower.latency.fell_behind(offset, uptime_ms);
            }
        }
    }

    /// Compares a write of the own disk with the confirmations of the followers, and begins a handover if the disk
    /// stays slower.
    pub(crate) fn disk_measured(&mut self, now: Now, write_ms: i64, settings: &Settings) {
        let has_new_records = self.measured_end < now.log.end;
        self.measured_end = now.log.end;
        if !has_new_records {
            return;
        }

        let slowest_ms = self.in_sync_brokers().map(|follower| follower.confirmation_ms).max();
        let Some(slowest_ms) = slowest_ms else { return };
        if self.lateness.add(now.uptime_ms, write_ms - slowest_ms, settings) {
            self.hand_over(now, None);
        }
    }

    pub(crate) fn hand_over(&mut self, now: Now, successor: Option<i32>) {
        let has_successor = self.in_sync_brokers().next().is_some();
        if has_successor && self.handover.is_none_or(|last| last.can_repeat(now.uptime_ms, successor)) {
            self.handover = Some(Handover { end_offset: now.log.end, started_ms: now.uptime_ms, successor });
        }
    }

    /// Returns the followers that stay out of the ISR because they are slow.
    pub(crate) fn slow_followers(&self, uptime_ms: i64) -> impl Iterator<Item = i32> {
        let slow = self
            .followers
            .iter()
            .filter(move |follower| follower.latency.is_slow(uptime_ms) && !follower.broker.fenced);
        slow.map(|follower| follower.broker.id).filter(|id| !self.isr.committed().contains(id))
    }

    fn in_sync_followers(&self) -> impl Iterator<Item = &RemoteReplica> + Clone {
        self.followers.iter().filter(|follower| self.isr.committed().contains(&follower.broker.id))
    }

    fn is_witness(&self, follower: &RemoteReplica) -> bool {
        self.witness == Some(follower.broker.id)
    }

    fn is_in_other_zone(&self, follower: &RemoteReplica) -> bool {
        !self.neighbors.contains(&follower.broker.id)
    }

    /// Returns how much this leader and these followers count for `min.insync.replicas`.
    fn copies_with<'a>(&self, followers: impl Iterator<Item = &'a RemoteReplica> + Clone) -> usize {
        let has_two_zones = followers.clone().any(|follower| self.is_in_other_zone(follower));
        if has_two_zones { followers.count() + 1 } else { 1 }
    }

    fn in_sync_brokers(&self) -> impl Iterator<Item = &RemoteReplica> {
        self.in_sync_followers().filter(|follower| !self.is_witness(follower))
    }

    /// Notes whether the ISR is too small, and whether the witness can still change that in time.
    pub(crate) fn observe_isr_size(&mut self, now: Now, settings: &Settings) {
        let can_join = |follower: &RemoteReplica| self.is_witness(follower) && follower.broker.may_join_isr();
        let can_help =
            self.followers.iter().any(can_join) && self.min_isr(settings) == 2 && self.is_under_min_isr(settings);
        if !can_help {
            self.small_isr_since_ms = None;
            self.awaits_witness = false;
            return;
        }

        let since_ms = *self.small_isr_since_ms.get_or_insert(now.uptime_ms);
        self.awaits_witness = now.uptime_ms - since_ms < JOIN_MS;
    }

    /// Returns the size that the ISR keeps if it removes slow followers.
    /// Slowness never leaves the records on a single disk.
    fn size_without_slow(&self, settings: &Settings) -> usize {
        self.min_isr(settings).max(2)
    }

    /// Notes the end of the log, which grows without an input. A full disk can remove its unflushed records.
    pub(crate) fn observe_log(&mut self, now: Now) {
        let flushed_end = std::mem::replace(&mut self.flushed_end, now.log.flushed);
        assert!(now.log.end >= flushed_end, "the log of the leader fell from {flushed_end} to {}", now.log.end);

        if now.log.end > self.log_end {
            for follower in &mut self.followers {
                follower.log_grew(self.log_end, now.uptime_ms);
            }
        }

        self.log_end = now.log.end;
        self.epoch_start = self.epoch_start.min(now.log.end);
    }

    /// Returns the ISR to propose. `None` if the current one is right, or if an answer of the controller is missing.
    /// Replicas that lag leave the ISR only if `remove_lagging` is set.
    pub(crate) fn isr_to_propose(
        &self,
        now: Now,
        settings: &Settings,
        high_watermark: i64,
        remove_lagging: bool,
    ) -> Option<Vec<IsrMember>> {
        let is_member = |follower: &RemoteReplica| self.isr.committed().contains(&follower.broker.id);
        let lags = |follower: &RemoteReplica| follower.lags(now, settings.replica_lag_time_max_ms);
        let belongs = |follower: &RemoteReplica| {
            if is_member(follower) {
                return !remove_lagging || !lags(follower);
            }
            // Committed records of earlier epochs may lie above the high watermark that a new leader knows.
            follower.can_join(high_watermark.max(self.epoch_start))
                && !lags(follower)
                && !self.must_delete(follower, now)
        };

        // The witness belongs to the ISR only while no broker of another zone does.
        let is_second_copy = |follower: &RemoteReplica| !self.is_witness(follower) && self.is_in_other_zone(follower);
        let has_broker = self.followers.iter().any(|follower| is_second_copy(follower) && belongs(follower));
        let caught_up =
            self.followers.iter().filter(|follower| belongs(follower) && !(has_broker && self.is_witness(follower)));

        // Slow followers stay out, but only as many as the ISR can spare, and never the last one of the other zones.
        let mut spare = (caught_up.clone().count() + 1).saturating_sub(self.size_without_slow(settings));
        let mut in_other_zones = caught_up.clone().filter(|follower| self.is_in_other_zone(follower)).count();
        let stays = move |follower: &&RemoteReplica| {
            let is_remote = self.is_in_other_zone(follower);
            let is_needed = spare == 0 || (is_remote && in_other_zones == 1);
            let leaves = !is_needed && follower.latency.is_slow(now.uptime_ms);
            spare -= usize::from(leaves);
            in_other_zones -= usize::from(leaves && is_remote);
            !leaves
        };
        let wanted = caught_up.filter(stays).map(RemoteReplica::as_isr_member);

        let is_current = wanted.clone().eq(self.in_sync_followers().map(RemoteReplica::as_isr_member));
        if is_current || !self.isr.can_propose() {
            return None;
        }

        let leader = IsrMember { broker_id: self.broker_id, broker_epoch: -1 };
        Some(std::iter::once(leader).chain(wanted).collect())
    }

    /// Whether a follower must first adopt the log start offset. After a witness, it would lead at once and serve
    /// deleted records. And if the leader has deleted all its records, no epoch shows whether they diverge.
    fn must_delete(&self, follower: &RemoteReplica, now: Now) -> bool {
        let start = Some(now.log.visible_start());
        follower.log_start() < start && (self.witness == Some(self.broker_id) || follower.end_offset() == start)
    }

    /// Whether the proposed ISR contains the witness, or a former one.
    pub(crate) fn proposes_witness(&self) -> bool {
        let is_broker = |id: i32| self.followers.iter().any(|it| it.broker.id == id && !self.is_witness(it));
        self.isr.proposed().iter().any(|member| member.broker_id != self.broker_id && !is_broker(member.broker_id))
    }

    /// Returns the highest offset that all replicas in sync have on disk.
    /// `None` while the high watermark must not rise.
    pub(crate) fn high_watermark(&self, now: Now, settings: &Settings) -> Option<i64> {
        // Eligible replicas outside a small ISR must keep having all committed records (KIP-966).
        if self.is_under_min_isr(settings) || self.witness == Some(self.broker_id) {
            return None;
        }

        let mut lowest = now.log.flushed;
        for follower in self.awaited_followers(now, settings) {
            // The end of a follower is unknown until it fetches in this epoch.
            lowest = lowest.min(follower.end_offset()?);
        }
        Some(lowest)
    }

    /// Returns the followers for which the high watermark waits.
    pub(crate) fn awaited_followers(&self, now: Now, settings: &Settings) -> impl Iterator<Item = &RemoteReplica> {
        self.followers.iter().filter(move |follower| {
            self.isr.may_contain(follower.broker.id) || follower.is_joining(now, settings.replica_lag_time_max_ms)
        })
    }

    /// A partition with fewer replicas than `min.insync.replicas` must stay writable while it moves. If all other
    /// replicas are in sync, no eligible replica can fall behind.
    fn min_isr(&self, settings: &Settings) -> usize {
        let brokers = self.followers.len() + 1 - usize::from(self.witness.is_some());
        settings.min_isr(brokers.saturating_sub(self.incomplete_new_replicas))
    }

    /// Whether the ISR has fewer members than `min.insync.replicas` requires.
    pub(crate) fn is_under_min_isr(&self, settings: &Settings) -> bool {
        self.copies_with(self.in_sync_followers()) < self.min_isr(settings)
    }

    /// Whether the ISR stays smaller than `min.insync.replicas` even if the controller accepts the proposal.
    pub(crate) fn lost_min_isr(&self, settings: &Settings) -> bool {
        let followers = self.followers.iter().filter(|follower| self.isr.may_contain(follower.broker.id));
        self.copies_with(followers) < self.min_isr(settings)
    }

    /// Returns the smallest log start offset of all live replicas. `None` if it is not known yet.
    pub(crate) fn low_watermark(&self, log_start: i64) -> Option<i64> {
        let has_log = |follower: &RemoteReplica| {
            !self.is_witness(follower) || follower.end_offset().is_some() || self.isr.may_contain(follower.broker.id)
        };
        let mut live = self.followers.iter().filter(|follower| !follower.broker.fenced && has_log(follower));
        live.try_fold(log_start, |lowest, follower| Some(lowest.min(follower.log_start()?)))
    }

    /// Whether ListOffsets can answer: the high watermark has reached the start of this leader epoch (KIP-207).
    pub(crate) fn knows_latest_offset(&self, high_watermark: i64) -> bool {
        high_watermark >= self.epoch_start
    }

    /// Returns the in-sync followers that have the record at an offset (KIP-392).
    pub(crate) fn followers_with(&self, offset: i64) -> impl Iterator<Item = i32> {
        let has_offset = move |follower: &&RemoteReplica| {
            follower.log_start().is_some_and(|start| start <= offset) && follower.end_offset() >= Some(offset)
        };
        self.in_sync_brokers()
            .filter(|follower| follower.broker.may_join_isr())
            .filter(has_offset)
            .map(|follower| follower.broker.id)
    }
}
