//! One partition for one share group. Requests change its state under a lock, and its [driver](super::driver) stores
//! the changes.

use std::sync::Arc;

use bytes::Bytes;
use coordinator::share_state::SharePartitionKey;
use host::threads::Mutex;
use protocol::{ApiError, ErrorCode, PartitionId};
use quota::Holder;
use share_partition::{Acknowledgements, Acquisition, Demand, Settings, SharePartition};
use storage::{ReadLimit, Watch};
use tokio::sync::futures::OwnedNotified;
use tokio::sync::{Notify, oneshot};

use super::dead_letters::WriteError;
use super::deliveries::Deliveries;
use super::keys;
use super::window::{DOWNLOADING, KeptWindow, Window};
use crate::partitions::Partition;
use crate::security::client_state::{Lease, Table};

/// The number of offsets that a group with key order can have in flight, even if its client has no memory left.
const KEYS_MIN: usize = 16;
/// Twice the longest pause of Kubernetes between two restarts.
const KEPT_AFTER_DEATH_MS: i64 = 10 * 60_000;

/// Receives the result of the write that contains some acknowledgements. Closed if the delivery has ended before.
pub(crate) type Stored = oneshot::Receiver<Result<(), ApiError>>;
pub(super) type Waiter = oneshot::Sender<Result<(), ApiError>>;

/// A partition for a share group.
pub(crate) struct Delivery {
    pub(crate) key: SharePartitionKey,
    pub(super) state: Mutex<State>,
    /// Wakes the waiting fetches: the log has grown, locks or keys are free, a retry is due, or the delivery has loaded
    /// or ended.
    pub(super) changed: Arc<Notify>,
    /// Wakes the driver.
    pub(super) work: Notify,
    /// Fetches take turns, so that they do not read the same batches from disk.
    turn: tokio::sync::Mutex<()>,
    _log_watch: Watch,
}

pub(super) struct State {
    pub(super) partition: Arc<Partition>,
    /// `None` until the first load has succeeded, and after the end.
    pub(super) records: Option<SharePartition>,
    /// Whether the driver must read the stored state before members acquire further records.
    pub(super) must_read: bool,
    /// Whether the topic may have grown with key order, and the group has yet to complete the older records of this
    /// partition's keys.
    pub(super) is_withheld: bool,
    pub(super) ended: Option<ApiError>,
    /// Why the last write of dead letters has failed.
    pub(super) letter_error: Option<WriteError>,
    /// The requests that wait for the next write.
    pub(super) waiters: Vec<Waiter>,
    pub(super) window: Option<KeptWindow>,
    /// The uptime until which the delivery stays without members, so that `yeoul status` names what kills them.
    pub(super) kept_until_ms: Option<i64>,
    /// The memory of the keys in `records`.
    keys_lease: Lease,
    /// The memory of `records` while the group has no session.
    records_lease: Lease,
    /// The client of the last fetch that has read the log.
    last_holder: Option<Holder>,
}

impl State {
    /// Notes the memory of the keys. Growth counts for `holder`.
    pub(super) fn charge_keys(&mut self, holder: Option<&Holder>) {
        self.keys_lease.resize(self.records.as_ref().map_or(0, SharePartition::keys_bytes), holder);
    }
}

/// The part of a partition that a fetch still needs.
pub(crate) struct Portion<'a> {
    pub(crate) demand: &'a Demand,
    /// The client that pays for the memory of keys.
    pub(crate) holder: &'a Holder,
    /// The offset after the batches that the response already contains.
    pub(crate) floor: i64,
    pub(crate) bytes_max: usize,
    /// Whether the first batch may exceed `bytes_max`.
    pub(crate) min_one_batch: bool,
}

/// Locked records and the batches that contain them.
#[derive(Default)]
pub(crate) struct Delivered {
    pub(crate) acquisition: Acquisition,
    pub(crate) batches: Vec<Bytes>,
    /// The offset after the last of the batches.
    pub(crate) end_offset: i64,
    /// Whether another call can deliver more.
    pub(crate) has_progressed: bool,
}

impl Delivery {
    pub(super) fn new(key: SharePartitionKey, partition: Arc<Partition>, memory: &Arc<Table>) -> Delivery {
        let changed = Arc::new(Notify::new());
        let of_log = Arc::clone(&changed);
        let _log_watch = partition.log.watch(Arc::new(move || of_log.notify_waiters()));
        let state = State {
            partition,
            records: None,
            must_read: true,
            is_withheld: true,
            ended: None,
            letter_error: None,
            waiters: Vec::new(),
            window: None,
            kept_until_ms: None,
            keys_lease: memory.lease(),
            records_lease: memory.lease(),
            last_holder: None,
        };
        Delivery { key, state: Mutex::new(state), changed, work: Notify::new(), turn: Default::default(), _log_watch }
    }

    pub(crate) fn partition(&self) -> Arc<Partition> {
        Arc::clone(&self.state.lock().partition)
    }

    /// Returns a future that completes at the next change after this call.
    pub(crate) fn next_change(&self) -> OwnedNotified {
        Arc::clone(&self.changed).notified_owned()
    }

    /// Reads the delivery state, if it is loaded.
    pub(crate) fn inspect<R>(&self, read: impl FnOnce(&SharePartition) -> R) -> Option<R> {
        self.state.lock().records.as_ref().map(read)
    }

    pub(crate) fn is_loading(&self) -> bool {
        let state = self.state.lock();
        state.must_read && state.ended.is_none()
    }

    pub(crate) fn failure(&self) -> Option<ApiError> {
        self.state.lock().ended.clone()
    }

    pub(super) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.records.as_ref().is_none_or(|records| records.is_idle() && state.kept_until_ms.is_none())
    }

    /// Counts the records for their last client while they outlast the sessions of their group.
    /// A client that has left too many behind gets no further session until their waits end.
    pub(super) fn charge_records(&self, is_abandoned: bool) {
        let state = &mut *self.state.lock();
        let Some(holder) = &state.last_holder else { return };
        let bytes = if is_abandoned { state.records.as_ref().map_or(0, SharePartition::records_bytes) } else { 0 };
        state.records_lease.overdraw(bytes, holder);
    }

    /// Continues with the current leadership. Returns false if the delivery has ended, or if another broker can have
    /// led in between.
    pub(super) fn follow(&self, current: &Arc<Partition>) -> bool {
        let mut state = self.state.lock();
        let epochs = current.leader_epoch - state.partition.leader_epoch;
        let continues = state.ended.is_none() && epochs <= 1 && Arc::ptr_eq(&current.log, &state.partition.log);
        if continues && epochs >= 0 {
            state.partition = Arc::clone(current);
        }
        continues
    }

    /// Compares the state with the stored state before the next acquisition.
    ///
    /// Nobody tells a leader about a reset or a deletion of a group.
    /// Both need an empty group, so a new session follows them.
    pub(crate) fn verify(&self) {
        self.state.lock().must_read = true;
        self.work.notify_one();
    }

    /// Notes that a retry, in any partition of the group, may have killed its member.
    pub(super) fn note_death(&self, uptime_ms: i64) {
        let state = &mut *self.state.lock();
        if let Some(records) = &mut state.records {
            records.yield_to_backlog(state.partition.log.high_watermark());
            state.kept_until_ms = Some(uptime_ms + KEPT_AFTER_DEATH_MS);
        }
    }

    pub(super) fn note_departure(&self, member_id: Option<&str>, settings: &Settings, uptime_ms: i64) {
        if let Some((records, member_id)) = self.state.lock().records.as_mut().zip(member_id) {
            records.release_member(member_id, settings, uptime_ms);
        }
        self.work.notify_one();
    }

    /// Fails all requests from now on.
    pub(super) fn end(&self, failure: ApiError) {
        let mut state = self.state.lock();
        for waiter in state.waiters.drain(..) {
            drop(waiter.send(Err(failure.clone())));
        }
        state.records = None;
        state.window = None;
        state.ended = Some(failure);
        state.charge_keys(None);
        self.changed.notify_waiters();
    }

    /// Applies acknowledgements. Returns the number of records for each type, and the write that the response must wait
    /// for.
    pub(crate) fn acknowledge(
        &self,
        member_id: &str,
        acknowledgements: &Acknowledgements,
        settings: &Settings,
        uptime_ms: i64,
    ) -> Result<([u64; 5], Option<Stored>), ApiError> {
        let state = &mut *self.state.lock();
        let records = state.records.as_mut().ok_or(ErrorCode::NotLeaderOrFollower)?;
        self.work.notify_one();
        let counts @ [changed @ .., _renewed] =
            records.acknowledge(member_id, acknowledgements, settings, uptime_ms)?;
        let stored = changed.iter().any(|count| *count > 0).then(|| {
            let (waiter, stored) = oneshot::channel();
            state.waiters.push(waiter);
            stored
        });
        Ok((counts, stored))
    }

    /// Returns the first offset at or after `floor` that a member can acquire, even if the log does not reach it yet.
    ///
    /// Returns `None` during a load, while the partition is withheld, and while the group has used all locks.
    pub(crate) fn next_offset(&self, floor: i64, settings: &Settings) -> Option<i64> {
        self.if_open(settings, |records| records.next_offset(floor, settings))
    }

    /// Follows the log's start, and then calls `find` if members can acquire records.
    fn if_open(&self, settings: &Settings, find: impl FnOnce(&SharePartition) -> Option<i64>) -> Option<i64> {
        let state = &mut *self.state.lock();
        if state.must_read {
            return None;
        }
        let records = state.records.as_mut()?;

        let log_start_offset = state.partition.log_start_offset();
        if log_start_offset > records.start_offset() {
            // A deleted record still gets its letter, without a copy.
            if records.dead_records().first().is_some_and(|dead| dead.first_offset < log_start_offset) {
                return None;
            }
            records.set_log_start(log_start_offset);
            self.work.notify_one();
        }

        // The leaders of withheld partitions wait for the stored start offset.
        if settings.orders_keys && records.store_idle_start() {
            self.work.notify_one();
        }

        if settings.orders_keys && state.is_withheld { None } else { find(records) }
    }

    /// Estimates the bytes that a member can acquire. Records that have left the memory count as unlimited.
    pub(crate) fn available_bytes(&self, settings: &Settings) -> u64 {
        let Some(offset) = self.read_offset(0, false, settings) else { return 0 };
        let log = &self.partition().log;
        let positions = log.bytes_before(log.readable_end(read_limit(settings))).zip(log.bytes_before(offset));
        positions.map_or(u64::MAX, |(end, start)| end.saturating_sub(start))
    }

    /// Returns the offset at which a fetch must read the log, if the log has records for it.
    fn read_offset(&self, floor: i64, skips_lone_retries: bool, settings: &Settings) -> Option<i64> {
        let readable = floor..self.partition().log.readable_end(read_limit(settings));
        self.if_open(settings, |records| records.read_offset(readable, skips_lone_retries, settings))
    }

    /// Reads the log once, and locks records for a member.
    pub(crate) async fn deliver(
        &self,
        deliveries: &Deliveries,
        portion: Portion<'_>,
        settings: &Settings,
    ) -> Result<Delivered, ErrorCode> {
        let _turn = self.turn.lock().await;
        let read_offset = || self.read_offset(portion.floor, portion.demand.skips_lone_retries, settings);
        let Some(offset) = read_offset() else { return Ok(Delivered::default()) };
        let result = if settings.orders_keys {
            self.acquire_in_order(deliveries, &portion, settings).await
        } else {
            self.acquire(deliveries, offset, &portion, settings).await
        };
        // An old record can be in the tier. A failure of the store must not stop the newer ones.
        if matches!(result, Err(DOWNLOADING))
            && let Some(records) = &mut self.state.lock().records
        {
            records.postpone_retries();
        }
        let mut delivered = match result {
            // Retention has overtaken the read, or the members must wait for the store.
            Err(ErrorCode::OffsetOutOfRange | DOWNLOADING) => Delivered::default(),
            result => result?,
        };

        // The member gets only a few records of each batch.
        let is_endless_retry = delivered.acquisition.is_alone && settings.retries_without_end();
        if settings.orders_keys || is_endless_retry {
            let batches = delivered.batches.clone();
            let ranges = delivered.acquisition.ranges.clone();
            let is_compressed = batches.iter().any(keys::is_compressed);
            let trimmed = keys::with_opened(deliveries, is_compressed, move || keys::trim(batches, &ranges)).await;
            delivered.batches = trimmed.unwrap_or(delivered.batches);
        }

        delivered.has_progressed = delivered.acquisition.count > 0 || read_offset() != Some(offset);
        Ok(delivered)
    }

    /// Reads further keys, and locks the member's share of the records that no key blocks.
    async fn acquire_in_order(
        &self,
        deliveries: &Deliveries,
        portion: &Portion<'_>,
        settings: &Settings,
    ) -> Result<Delivered, ErrorCode> {
        match self.read_keys(deliveries, portion.holder, settings).await {
            Ok(()) | Err(DOWNLOADING) => {}
            Err(error) => return Err(error),
        }

        let id = PartitionId::new(self.key.topic_id, self.key.partition);
        let members = deliveries.with_sessions(|sessions| sessions.readers(&self.key.group_id, id));
        let demand = self.inspect(|records| records.fair_share(portion.demand, members, settings));
        let offset = self.read_offset(portion.floor, portion.demand.skips_lone_retries, settings);
        let next = demand.filter(|demand| demand.records_max > 0).zip(offset);
        let Some((demand, offset)) = next else { return Ok(Delivered::default()) };

        self.acquire(deliveries, offset, &Portion { demand: &demand, ..*portion }, settings).await
    }

    /// Reads the log once for missing keys. The kept window stays, because the members need earlier batches.
    async fn read_keys(&self, deliveries: &Deliveries, holder: &Holder, settings: &Settings) -> Result<(), ErrorCode> {
        let partition = self.partition();
        let up_to = read_limit(settings);
        let missing = self.inspect(|records| records.missing_keys(settings)).flatten();
        let Some(mut wanted) = missing.filter(|it| it.start < partition.log.readable_end(up_to)) else { return Ok(()) };
        wanted.end = wanted.end.min(wanted.start.saturating_add(self.room_for_keys(deliveries, holder)));
        if wanted.is_empty() {
            return Ok(());
        }

        let uptime_ms = deliveries.node.host.clock.uptime_ms();
        let kept = self
            .state
            .lock()
            .window
            .as_mut()
            .and_then(|kept| kept.reuse(&partition.log, wanted.start, up_to, uptime_ms));
        let window = match kept {
            Some(window) => window,
            None => {
                Arc::new(Window::read(deliveries.partitions.reader(), &partition, wanted.start, up_to, false).await?)
            }
        };
        let read = window.keys(deliveries, wanted).await?;

        let mut state = self.state.lock();
        if let Some(records) = &mut state.records {
            records.add_keys(&read);
        }
        state.charge_keys(Some(holder));
        self.work.notify_one();
        Ok(())
    }

    /// Returns the number of further keys that fit into the memory. A quarter of the table remains for sessions.
    fn room_for_keys(&self, deliveries: &Deliveries, holder: &Holder) -> i64 {
        let table = &deliveries.session_memory;
        let room = table.room(holder).saturating_sub(table.limit().bytes_max / 4) / SharePartition::KEY_BYTES;
        let held = self.inspect(SharePartition::keys_bytes).unwrap_or(0) / SharePartition::KEY_BYTES;
        i64::try_from(room.max(KEYS_MIN.saturating_sub(held))).unwrap_or(i64::MAX)
    }

    async fn window_at(
        &self,
        deliveries: &Deliveries,
        offset: i64,
        settings: &Settings,
    ) -> Result<Arc<Window>, ErrorCode> {
        let up_to = read_limit(settings);
        let uptime_ms = deliveries.node.host.clock.uptime_ms();
        let partition = self.partition();
        let permit = {
            let mut state = self.state.lock();
            if let Some(window) =
                state.window.as_mut().and_then(|kept| kept.reuse(&partition.log, offset, up_to, uptime_ms))
            {
                return Ok(window);
            }

            // A retry can lie far behind the new records, which still need the kept window.
            if settings.passes_waiting() && state.window.as_ref().is_some_and(|kept| offset < kept.start_offset()) {
                None
            } else {
                state.window = None;
                Arc::clone(&deliveries.window_permits).try_acquire_owned().ok()
            }
        };

        let window =
            Arc::new(Window::read(deliveries.partitions.reader(), &partition, offset, up_to, permit.is_some()).await?);
        if let Some(permit) = permit {
            self.state.lock().window = KeptWindow::new(&window, permit, uptime_ms);
        }
        Ok(window)
    }

    async fn acquire(
        &self,
        deliveries: &Deliveries,
        offset: i64,
        portion: &Portion<'_>,
        settings: &Settings,
    ) -> Result<Delivered, ErrorCode> {
        let window = self.window_at(deliveries, offset, settings).await?;
        let batches = window.batches_from(offset, portion.bytes_max, portion.min_one_batch);
        let in_flight_end = self.inspect(|records| records.start_offset() + records.in_flight()).unwrap_or(offset);
        let thinned = window.thinned_keys(deliveries, offset..in_flight_end).await?;

        let uptime_ms = deliveries.node.host.clock.uptime_ms();
        let acquire = |records: &mut SharePartition| {
            for read in &thinned {
                records.archive_removed(read, settings);
            }
            records.acquire(portion.demand, offset, batches, settings, uptime_ms)
        };
        let acquisition = {
            let mut state = self.state.lock();
            state.last_holder = Some(Arc::clone(portion.holder));
            state.records.as_mut().map(acquire).unwrap_or_default()
        };
        self.work.notify_one();
        let (batches, end_offset) = window.containing(&acquisition.ranges);
        Ok(Delivered { acquisition, batches, end_offset, has_progressed: false })
    }
}

fn read_limit(settings: &Settings) -> ReadLimit {
    if settings.reads_committed { ReadLimit::LastStable } else { ReadLimit::HighWatermark }
}
