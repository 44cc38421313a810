//! Connects the rules of a partition's replica with its log.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use bytes::Bytes;
use config::{BrokerConfig, TopicConfig};
use diagnostics::Fault;
use host::threads::{Mutex, MutexGuard};
use metadata::Image;
use protocol::messages::TierPointer;
use protocol::messages::fetch_response::ArrivalSpan;
use protocol::{ErrorCode, PartitionId, Uuid};
use replica::{
    AlteredIsr, Effect, EpochEnd, FetchAnswer, FetchPosition, FirstBatch, FollowerFetch, Gap, LogOffsets, Now,
    PartitionState, Replica, Settings, TierRange,
};
use storage::{AppendError, LeadershipError, Log, Lsn, PendingAppend, ReadLimit, Watch};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::Shared;
use super::fetch_plan::FAILURES_BEFORE_WARNING;
use super::fetcher::FetcherId;
use super::lanes::{FetcherLink, Lane};
use super::proposals::Proposal;
use super::truncations::{TruncationKind, TruncationRequest};
use super::witness::Witness;
use crate::log_dirs::directories::OpenDirectory;
use crate::node::internal_topics::is_internal;
use crate::node::memory::Parallelism;

/// The records in the answer of a leader.
#[derive(Default)]
pub(super) struct FetchedRecords {
    pub(super) batches: Bytes,
    /// Apache Kafka sends none.
    pub(super) arrivals: Vec<ArrivalSpan>,
}

/// The metadata and the settings that determine the role of a replica.
pub(crate) struct Role {
    pub(super) partition: PartitionState,
    pub(super) settings: Settings,
    /// `num.replica.fetchers`
    fetchers: u32,
    lane: Lane,
    /// Whether `leader.replication.throttled.replicas` contains this replica.
    throttles_followers: bool,
    tier: Option<TierRange>,
}

impl Role {
    pub(crate) fn of(
        image: &Image,
        PartitionId { topic_id, partition: number }: PartitionId,
        known: &metadata::Partition,
        topic: &TopicConfig,
        broker: &BrokerConfig,
        parallelism: Parallelism,
    ) -> Role {
        let node_id = broker.node.id;
        let config = &broker.replication;
        let partition = PartitionState {
            leader: (known.leader >= 0).then_some(known.leader),
            leader_epoch: known.leader_epoch,
            partition_epoch: known.partition_epoch,
            replicas: image.cluster.replicas_and_witness(known).map(|id| broker_in(image, id)).collect(),
            witness: image.cluster.assigned_witness(known),
            neighbors: image.cluster.neighbors(known, known.leader),
            isr: known.isr.clone(),
            elr: known.elr.iter().copied().filter(|id| image.cluster.is_assigned(known, *id)).collect(),
            incomplete_new_replicas: known.incomplete_new_replicas(),
        };

        let settings = Settings {
            min_insync_replicas: usize::try_from(topic.min_insync_replicas).unwrap_or(0),
            replica_lag_time_max_ms: i64::try_from(config.lag_time_max.as_millis()).unwrap_or(i64::MAX),
            slow_ms: i64::try_from(config.slow_delay.as_millis()).unwrap_or(i64::MAX),
        };

        // Producers wait for each copy from or to the witness.
        let is_between_brokers = known.leading_broker().is_some() && !broker.node.roles.witness;
        let is_listed = is_between_brokers && topic.follower_throttled_replicas.contains(number, node_id);
        let lane = Lane::of(known, node_id, is_listed && config.follower_throttled_rate.is_some());
        let throttles_followers = is_between_brokers && topic.leader_throttled_replicas.contains(number, node_id);

        let tier =
            image.tiers.tiered_pointer(topic_id, number).map(|&TierPointer { start, end, last_epoch, .. }| TierRange {
                start,
                end,
                last_epoch: (last_epoch >= 0).then_some(last_epoch),
            });
        let tier = if broker.node.roles.witness { tier.map(TierRange::for_witness) } else { tier };
        Role { partition, settings, fetchers: parallelism.fetchers(broker), lane, throttles_followers, tier }
    }
}

pub(super) fn broker_in(image: &Image, id: i32) -> replica::Broker {
    let known = image.cluster.broker(id);
    replica::Broker {
        id,
        epoch: known.map_or(-1, |known| known.broker_epoch),
        fenced: known.is_none_or(|known| known.fenced),
        shutting_down: known.is_some_and(|known| known.in_controlled_shutdown),
    }
}

/// This broker's replica of a partition.
pub(crate) struct LocalReplica {
    pub(super) id: PartitionId,
    /// Changes only under the lock of `state`, and only on a leader.
    location: ArcSwap<Location>,
    shared: Arc<Shared>,
    /// Acquired before the locks of the log.
    state: Mutex<State>,
    /// Wakes the requests that wait for the followers.
    changed: Notify,
}

/// The log of a replica, and its log directory.
struct Location {
    log: Arc<Log>,
    directory: OpenDirectory,
    _flushes: Watch,
}

impl Location {
    fn new(replica: Weak<LocalReplica>, log: &Arc<Log>, directory: &OpenDirectory) -> Arc<Location> {
        let changed = move || {
            if let Some(replica) = replica.upgrade() {
                replica.log_advanced();
            }
        };
        // The clocks of the followers start with the append.
        // Otherwise their disks would seem quicker than the leader's.
        let _flushes = log.watch_up_to(ReadLimit::Follower, Arc::new(changed));
        Arc::new(Location { log: Arc::clone(log), directory: directory.clone(), _flushes })
    }
}

struct State {
    rules: Replica,
    leads: bool,
    throttles_followers: bool,
    tier: Option<TierRange>,
    /// The log before a move. Requests read it until the publisher serves the new log.
    former_log: Weak<Log>,
    /// The fetcher of a follower in this leader epoch.
    fetcher: Option<FetcherLink>,
    /// The number of fetches that failed in a row.
    failures: u32,
    /// The journal entry of a new log start offset. The next fetch request waits for it.
    new_log_start: Option<Lsn>,
}

/// Work on the disk that must end before a follower fetches again.
pub(super) enum DiskWork {
    Flush(PendingAppend),
    Truncate(TruncationRequest),
}

impl LocalReplica {
    pub(super) fn new(
        id: PartitionId,
        log: &Arc<Log>,
        directory: &OpenDirectory,
        shared: &Arc<Shared>,
        settings: Settings,
        high_watermark: i64,
    ) -> Arc<LocalReplica> {
        let mut rules = Replica::new(shared.node_id, settings, high_watermark);
        if is_internal(&log.id().topic) {
            // Coordinators wait for each of their records, but they watch the log and not this replica.
            rules.commit_awaited(shared.clock.uptime_ms(), i64::MAX);
        }
        Arc::new_cyclic(|this: &Weak<LocalReplica>| LocalReplica {
            id,
            location: ArcSwap::new(Location::new(Weak::clone(this), log, directory)),
            shared: Arc::clone(shared),
            state: Mutex::new(State {
                rules,
                leads: false,
                throttles_followers: false,
                tier: None,
                former_log: Weak::new(),
                fetcher: None,
                failures: 0,
                new_log_start: None,
            }),
            changed: Notify::new(),
        })
    }

    pub(crate) fn log(&self) -> Arc<Log> {
        Arc::clone(&self.location.load().log)
    }

    pub(super) fn directory(&self) -> OpenDirectory {
        self.location.load().directory.clone()
    }

    /// Lets a leader continue with the complete copy of its log, so that producers keep waiting for the followers.
    /// After an error, they would send their records again. Returns whether the replica uses `log` now.
    pub(super) fn continue_with(self: &Arc<Self>, log: &Arc<Log>, directory: &OpenDirectory) -> bool {
        let mut state = self.state.lock();
        let former = self.log();
        if Arc::ptr_eq(&former, log) {
            return true;
        }

        let is_copy = former.is_frozen() && log.acknowledged_end() == former.log_end_offset();
        // A follower starts anew, because its fetches and truncations belong to a log directory.
        if !state.leads || !is_copy || log.lead_followers(state.rules.leader_epoch()).is_err() {
            return false;
        }

        log.raise_high_watermark(state.rules.high_watermark());
        state.former_log = Arc::downgrade(&former);
        self.location.store(Location::new(Arc::downgrade(self), log, directory));
        true
    }

    /// Applies new metadata or settings.
    pub(super) fn assign(&self, role: &Role) -> Result<(), LeadershipError> {
        let mut state = self.state.lock();
        let is_new_epoch = role.partition.leader_epoch != state.rules.leader_epoch();
        if is_new_epoch {
            self.begin_epoch(&mut state, role)?;
        }

        state.throttles_followers = role.throttles_followers;
        state.tier = role.tier;
        if let Some(fetcher) = &mut state.fetcher {
            fetcher.assign(&self.shared, role.lane);
        }

        let now = self.now(&state);
        state.rules.assign(now, &role.partition, role.settings);
        if is_new_epoch {
            self.log().raise_high_watermark(state.rules.high_watermark());
        }

        self.execute(&mut state, &FetchedRecords::default(), Log::raise_high_watermark);
        self.wake_requests();
        Ok(())
    }

    fn begin_epoch(&self, state: &mut State, role: &Role) -> Result<(), LeadershipError> {
        let PartitionState { leader, leader_epoch, .. } = role.partition;
        let leads = leader == Some(self.shared.node_id);

        // The log changes its role first. If it refuses, the replica stays in its former epoch.
        if leads {
            self.log().lead_followers(leader_epoch)?;
        } else {
            self.log().become_follower(leader_epoch)?;
        }

        state.leads = leads;
        state.failures = 0;
        state.fetcher = match leader {
            Some(leader) if !leads => {
                let fetcher = FetcherId::of(self.id, leader, self.directory().id, role.fetchers, role.lane);
                Some(FetcherLink::new(&self.shared, self.id, fetcher))
            }
            _ => None,
        };
        Ok(())
    }

    /// Ends the role for good.
    pub(super) fn retire(&self) {
        let mut state = self.state.lock();
        state.rules.directory_failed();
        state.fetcher = None;
        self.wake_requests();
    }

    fn wake_requests(&self) {
        self.changed.notify_waiters();
        self.log().wake_watchers();
    }

    /// Passes an input to the rules, and executes the effects.
    fn input<T>(&self, input: impl FnOnce(&mut Replica, Now) -> T) -> T {
        let mut state = self.state.lock();
        let now = self.now(&state);
        let output = input(&mut state.rules, now);
        let work = self.execute(&mut state, &FetchedRecords::default(), Log::raise_high_watermark);
        assert!(work.is_none(), "only the answer of a leader appends or truncates");
        output
    }

    /// For the rules, the log of a leader ends with the records that followers can read.
    /// A full disk can replace later ones in this epoch.
    fn now(&self, state: &State) -> Now {
        let log = &self.location.load().log;
        let flushed = log.acknowledged_end();
        let end = if state.leads { log.readable_end(ReadLimit::Follower) } else { log.log_end_offset() };
        // A truncation on another thread changes the offsets separately.
        let start = log.local_log_start_offset().min(end);
        let flushed = flushed.min(end);

        let first_epoch = if self.shared.witness.is_some() { log.epochs().first().copied() } else { None };
        let first_batch = first_epoch.map(|first| FirstBatch { offset: first.start_offset, epoch: first.epoch });
        let latest_epoch = log.latest_epoch();
        let deleted_epoch = if latest_epoch.is_none() { log.last_deleted_epoch() } else { None };
        let log = LogOffsets { start, end, flushed, latest_epoch, deleted_epoch, first_batch, tier: state.tier };
        Now { uptime_ms: self.shared.clock.uptime_ms(), log }
    }

    /// Executes the effects of a fetch. After a new high watermark, calls the pending watchers of the whole log
    /// directory on this thread, so the caller must hold no other lock.
    ///
    /// A fetch wakes one task already. If it also woke the task of the log directory, tokio would wake another worker.
    fn execute_for_fetch(&self, mut state: MutexGuard<'_, State>, records: &FetchedRecords) -> Option<DiskWork> {
        let location = self.location.load_full();
        let mut has_raised = false;
        let work = self.execute(&mut state, records, |log, offset| {
            has_raised |= log.raise_high_watermark_quietly(offset);
        });

        // Some watchers take this lock.
        drop(state);
        if has_raised {
            location.directory.dir.call_watchers();
        }
        work
    }

    /// `records` are the records in the leader's answer, if the input was an answer.
    fn execute(
        &self,
        state: &mut State,
        records: &FetchedRecords,
        mut raise_high_watermark: impl FnMut(&Arc<Log>, i64),
    ) -> Option<DiskWork> {
        let mut work = None;
        let truncate =
            |offset, leader_epoch, kind| Some(DiskWork::Truncate(TruncationRequest { offset, leader_epoch, kind }));
        while let Some(effect) = state.rules.next_effect() {
            match effect {
                Effect::Fetch { position, backoff, .. } => {
                    state.failures = state.failures.saturating_add(u32::from(backoff));
                    if let Some(fetcher) = &mut state.fetcher {
                        fetcher.fetch(&self.shared, position, state.failures);
                    }
                }
                Effect::AppendFetched { .. } if self.shared.witness.as_ref().is_some_and(Witness::is_full) => {
                    self.shared.withdrawals.put(self.id, ());
                    state.failures = state.failures.saturating_add(1);
                }
                Effect::AppendFetched { leader_epoch } => work = self.append(state, records, leader_epoch),
                Effect::Truncate { offset, leader_epoch } => {
                    work = truncate(offset, leader_epoch, TruncationKind::Suffix)
                }
                Effect::TruncateFully { offset, leader_epoch } => {
                    work = truncate(offset, leader_epoch, TruncationKind::Full)
                }
                Effect::StartNewCopy { offset, leader_epoch } => {
                    work = truncate(offset, leader_epoch, TruncationKind::NewCopy)
                }
                Effect::RaiseLogStart { offset } => {
                    // After a failure, the next tick repeats the effect.
                    state.new_log_start = self.log().follow_log_start(offset).ok().flatten();
                }
                Effect::RaiseHighWatermark { offset } => {
                    raise_high_watermark(&self.log(), offset);
                    if let Some(former) = state.former_log.upgrade() {
                        former.raise_high_watermark(offset);
                    }
                    self.changed.notify_waiters();
                }
                Effect::AlterPartition { request, leader_epoch, partition_epoch, isr } => {
                    self.shared.proposals.put(self.id, Proposal { request, leader_epoch, partition_epoch, isr });
                }
                Effect::MoveLeader(wish) => self.shared.leader_moves.put(self.id, wish),
            }
        }
        work
    }

    fn append(&self, state: &mut State, records: &FetchedRecords, leader_epoch: i32) -> Option<DiskWork> {
        let end = self.log().log_end_offset();
        match self.log().append_fetched_with(records.batches.clone(), &records.arrivals, leader_epoch) {
            Ok(pending) if self.log().log_end_offset() > end => {
                state.failures = 0;
                return Some(DiskWork::Flush(pending));
            }
            Err(AppendError::Leadership(_)) => {}
            Err(_) if self.location.load().directory.is_full() => self.shared.withdrawals.put(self.id, ()),
            _ if state.failures != FAILURES_BEFORE_WARNING => {}
            Ok(_) => self.report_damage("the batch is incomplete, or has a future leader epoch"),
            Err(error @ AppendError::Invalid(_)) => self.report_damage(&error.to_string()),
            Err(error) => {
                tracing::warn!(partition = %self.log().id(), %error, "the follower cannot append the leader's records; retrying");
            }
        }
        state.failures = state.failures.saturating_add(1);
        None
    }

    fn report_damage(&self, reason: &str) {
        tracing::error!(
            partition = %self.log().id(), offset = self.log().log_end_offset(), reason,
            "the follower cannot copy a damaged batch of the leader. A leader with Yeoul repairs it: see `yeoul scrub --status`. Otherwise, \
             stop the leader's broker, so that another in-sync replica leads"
        );
    }

    pub(super) fn log_advanced(&self) {
        self.input(Replica::log_advanced);
    }

    /// `write_ms` has the mean duration of the writes since the last tick, for each log directory that has finished
    /// any.
    pub(super) fn tick(&self, write_ms: &BTreeMap<Uuid, i64>) {
        self.input(|rules, now| {
            // The log calls no watcher when it discards appends after a disk error.
            rules.log_advanced(now);

            if let Some(&write_ms) = write_ms.get(&self.location.load().directory.id) {
                rules.disk_measured(now, write_ms);
            }
            rules.tick(now);

            let log_start = now.log.visible_start();
            if rules.low_watermark(log_start).is_ok_and(|low| low < Some(log_start)) {
                // Retention calls no watcher, and the followers must learn the new log start offset.
                self.log().wake_watchers();
            }

            // A full follower withdraws only when it misses records.
            // Otherwise its next fetch would return it to the ISR.
            let is_full_leader = self.location.load().directory.is_full() && rules.check_leader(None).is_ok();
            if is_full_leader || rules.wants_to_withdraw() {
                self.shared.withdrawals.put(self.id, ());
            }

            if self.log().fenced_epoch() == Some(rules.leader_epoch()) {
                self.shared.fenced_epochs.put(self.id, rules.leader_epoch());
            }

            if rules.check_produce() == Err(ErrorCode::NotEnoughReplicas) {
                // Producers may have waited for a witness in vain.
                self.changed.notify_waiters();
            }
        });
    }

    pub(crate) fn is_readable(&self, leader_epoch: i32) -> bool {
        self.state.lock().rules.is_readable(leader_epoch)
    }

    /// Returns the end of a leader epoch in the records that this replica has stored or made fetchable.
    pub(super) fn epoch_end(&self, epoch: i32) -> Option<EpochEnd> {
        let log = &self.location.load().log;
        let (epoch, end_offset) = log.end_offset_for_epoch(epoch)?;
        Some(EpochEnd { epoch, end_offset: end_offset.min(log.readable_end(ReadLimit::Follower)) })
    }
}

/// While a controller restarts, two brokers can disagree about the leader for some seconds.
fn rejections_before_warning(error: ErrorCode) -> u32 {
    use ErrorCode::{FencedLeaderEpoch, NotLeaderOrFollower, UnknownLeaderEpoch};
    match error {
        NotLeaderOrFollower | FencedLeaderEpoch | UnknownLeaderEpoch => 2 * FAILURES_BEFORE_WARNING,
        _ => FAILURES_BEFORE_WARNING,
    }
}

/// The follower.
impl LocalReplica {
    /// Handles the leader's answer. The caller does the returned work, and then calls `log_advanced` or `truncated`.
    pub(super) fn fetch_answered(
        &self,
        position: &FetchPosition,
        answer: FetchAnswer,
        records: &FetchedRecords,
    ) -> Option<DiskWork> {
        let mut state = self.state.lock();
        match answer {
            FetchAnswer::Records { empty: true, .. } => state.failures = 0,
            FetchAnswer::Error(ErrorCode::OffsetMovedToTieredStorage) => self.shared.below_tier.put(self.id, ()),
            FetchAnswer::Error(ErrorCode::ReplicaNotAvailable) if state.failures == FAILURES_BEFORE_WARNING => {
                tracing::warn!(
                    partition = %self.log().id(),
                    "the witness has only the newest records, and this broker lacks older ones. The partition stays offline: start the other broker"
                )
            }
            FetchAnswer::Error(error) if state.failures == rejections_before_warning(error) => {
                tracing::warn!(partition = %self.log().id(), error = error.name(), "the leader rejects the follower's fetches; retrying");
            }
            _ => {}
        }

        let now = self.now(&state);
        if let Some(fetcher) = &mut state.fetcher {
            fetcher.answered(position, answer);
            if self.location.load().log.is_bulk(records.batches.len()) {
                fetcher.note_bulk(now.uptime_ms);
            }
        }

        let kept_records = state.rules.keeps_records();
        match self.gap_in(&records.batches) {
            Some(gap) => state.rules.gap_fetched(now, position, answer, gap),
            None => state.rules.fetch_answered(now, position, answer),
        }
        if state.rules.keeps_records() && !kept_records {
            tracing::error!(
                partition = %self.log().id(), high_watermark = state.rules.high_watermark(),
                "the leader lacks committed records, so this follower keeps its own and does not join. An eligible replica takes over. \
                 If this lasts, start the brokers in the column Elr of `yeoul topics describe`, and stop the leader's broker"
            );
        }

        self.execute_for_fetch(state, records)
    }

    fn gap_in(&self, records: &[u8]) -> Option<Gap> {
        let log = &self.location.load().log;
        log.misses_compacted_records(records).then(|| Gap {
            newest_record_age_ms: log.newest_timestamp().map(|at_ms| self.shared.clock.now_ms().saturating_sub(at_ms)),
            delete_retention_ms: log.config().compaction.delete_retention_ms,
            timestamp_after_max_ms: log.config().timestamp_after_max_ms,
        })
    }

    /// Returns the fault of this follower, or those of this leader's followers, with the ids of their brokers.
    pub(super) fn faults(&self, uptime_ms: i64) -> Vec<(Fault, i32)> {
        let rules = &self.state.lock().rules;
        let own = rules.keeps_records().then_some((Fault::KeepsRecords, self.shared.node_id));
        rules.slow_followers(uptime_ms).map(|id| (Fault::SlowFollower, id)).chain(own).collect()
    }

    /// Leaves the ISR, and then replaces the log with a copy from broker `leader`. The caller has read that whole log
    /// without an error. `None` ends this wish.
    pub(crate) fn start_anew(&self, leader: Option<i32>) {
        self.input(|rules, now| rules.start_anew(now, leader));
    }

    pub(super) fn moves_unsupported(&self) {
        self.state.lock().rules.moves_unsupported();
    }

    pub(super) fn peers_needed(&self) -> usize {
        self.state.lock().rules.peers_needed()
    }

    pub(super) fn take_new_log_start(&self) -> Option<Lsn> {
        self.state.lock().new_log_start.take()
    }

    pub(super) fn is_in_epoch(&self, leader_epoch: i32) -> bool {
        self.state.lock().rules.check_leader_epoch(Some(leader_epoch)).is_ok()
    }

    pub(super) fn withdraw(&self) {
        self.shared.withdrawals.put(self.id, ());
    }

    pub(super) fn is_electable(&self) -> bool {
        self.state.lock().rules.is_electable()
    }

    pub(super) fn truncated(&self, leader_epoch: i32) {
        self.input(|rules, now| rules.truncated(now, leader_epoch));
    }
}

/// The leader.
impl LocalReplica {
    /// Notes the position of a follower. Returns the end of the last common epoch if the follower must truncate its
    /// log.
    pub(crate) fn follower_fetched(&self, fetch: &FollowerFetch) -> Result<Option<EpochEnd>, ErrorCode> {
        let mut state = self.state.lock();
        let now = self.now(&state);
        let low_watermark = state.rules.low_watermark(now.log.visible_start());
        let epoch_end = fetch.position.last_fetched_epoch.and_then(|epoch| self.epoch_end(epoch));
        let diverging = state.rules.follower_fetched(now, fetch, epoch_end);
        if state.rules.low_watermark(now.log.visible_start()) != low_watermark {
            self.changed.notify_waiters();
        }

        let work = self.execute_for_fetch(state, &FetchedRecords::default());
        assert!(work.is_none(), "only the answer of a leader appends or truncates");
        diverging
    }

    /// See [`Replica::witness_start`].
    pub(crate) fn witness_start(&self, fetch: &FollowerFetch) -> Option<i64> {
        if fetch.position.last_fetched_epoch.is_some() {
            return None;
        }
        self.input(|rules, now| rules.witness_start(now, fetch))
    }

    /// Gives the partition to another in-sync replica, because the log has a corrupt range.
    pub(crate) fn hand_over(&self, successor: i32) {
        self.input(|rules, now| rules.hand_over(now, successor));
    }

    /// Whether `leader.replication.throttled.rate` applies to a follower now.
    pub(crate) fn throttles(&self, follower: i32) -> bool {
        let state = self.state.lock();
        state.throttles_followers && state.rules.is_catching_up(self.now(&state), follower)
    }

    pub(super) fn broker_changed(&self, broker: replica::Broker) {
        self.input(|rules, now| rules.broker_changed(now, broker));
        self.wake_requests();
    }

    pub(super) fn isr_answered(&self, request: u64, answer: Result<AlteredIsr, ErrorCode>) {
        self.input(|rules, now| rules.isr_answered(now, request, answer));
        self.changed.notify_waiters();
    }

    /// Checks a client's request against the rules. A replica that no longer leads sends the client to the new leader.
    pub(crate) fn check<T>(&self, check: impl FnOnce(&Replica) -> Result<T, ErrorCode>) -> Result<T, ErrorCode> {
        let state = self.state.lock();
        state.rules.check_leader(None).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        check(&state.rules)
    }

    /// Waits until all in-sync replicas have the records below `end_offset`, which this leader has flushed in
    /// `leader_epoch`.
    pub(crate) async fn committed(
        &self,
        leader_epoch: i32,
        end_offset: i64,
        deadline: Instant,
    ) -> Result<(), ErrorCode> {
        self.state.lock().rules.commit_awaited(self.shared.clock.uptime_ms(), end_offset);
        self.wait_until(deadline, |rules| rules.is_committed(leader_epoch, end_offset)).await
    }

    /// Like [`committed`](LocalReplica::committed) for acks=1. It waits only during a handover.
    pub(crate) async fn acknowledged(
        &self,
        leader_epoch: i32,
        end_offset: i64,
        deadline: Instant,
    ) -> Result<(), ErrorCode> {
        self.wait_until(deadline, |rules| {
            rules.is_acknowledged(self.shared.clock.uptime_ms(), leader_epoch, end_offset)
        })
        .await
    }

    /// Waits until all live replicas have deleted the records below the leader's log start offset.
    pub(crate) async fn deleted_below(&self, log_start: i64, deadline: Instant) -> Result<(), ErrorCode> {
        self.log().wake_watchers();
        self.wait_until(deadline, |rules| Ok(rules.low_watermark(log_start)? == Some(log_start))).await
    }

    async fn wait_until(
        &self,
        deadline: Instant,
        is_reached: impl Fn(&Replica) -> Result<bool, ErrorCode>,
    ) -> Result<(), ErrorCode> {
        loop {
            // Subscribe before the check, so that no change falls between the two.
            let changed = self.changed.notified();
            if self.check(&is_reached)? {
                return Ok(());
            }
            timeout_at(deadline, changed).await.map_err(|_| ErrorCode::RequestTimedOut)?;
        }
    }
}
