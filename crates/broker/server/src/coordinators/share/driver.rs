//! The task of a [`Delivery`]: loads and stores its state, ends its locks and waits, and writes its dead letters.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use coordinator::share_state::{SharePartitionKey, StateUpdate, StoredState};
use futures::future::OptionFuture;
use futures::{StreamExt, stream};
use metadata::Image;
use metadata::growth::{Growth, Parent};
use protocol::{ApiError, ErrorCode};
use share_partition::{Cause, DeadRecords, OffsetReset, Settings, SharePartition, StateBatch, StateWrite};
use storage::OffsetSpec;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::dead_letters::{Writer, note_drops};
use super::deliveries::{Deliveries, settings};
use super::delivery::{Delivery, Waiter};
use super::recovery;
use crate::coordinators::groups::check_share_groups;
use crate::node::Retry;

/// The pause after a failure that can repeat at once.
const RETRY: Retry = Retry::after(Duration::from_millis(200));
/// The pause after a failure of the store, which the tier has reported. The members wait.
pub(super) const STORE_RETRY: Retry = Retry::after(Duration::from_secs(1));
/// The pause between two reads of the group's progress, while the partition waits for older partitions.
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The pause before the broker repeats dead letters that have failed.
const LETTER_RETRY: Retry = Retry::after(Duration::from_secs(2));
/// The share coordinator's error for a share partition without a state.
const NO_STATE: ErrorCode = ErrorCode::InvalidRequest;

/// The state epoch and the time of the initialization from which the state in memory descends.
type Initialization = (i32, Option<i64>);

/// Runs until the group stops using the partition, the leadership ends, or the share coordinator fences this broker.
pub(super) async fn run(deliveries: Arc<Deliveries>, delivery: Arc<Delivery>) {
    let mut stopping = deliveries.node.stopping.clone();
    let driver = Driver { deliveries, delivery, has_dead_records: Notify::new(), has_loaded: Notify::new() };
    let failure = tokio::select! {
        biased;
        _ = stopping.wait_for(|stopping| *stopping) => ErrorCode::NotLeaderOrFollower.into(),
        error = driver.leadership_ended() => error.into(),
        result = driver.store() => result.err().unwrap_or_else(|| ErrorCode::NotLeaderOrFollower.into()),
        never = driver.archive() => match never {},
        never = driver.withhold() => match never {},
    };
    driver.deliveries.remove(&driver.delivery);
    driver.delivery.end(failure);
}

struct Driver {
    deliveries: Arc<Deliveries>,
    delivery: Arc<Delivery>,
    has_dead_records: Notify,
    has_loaded: Notify,
}

impl Driver {
    async fn leadership_ended(&self) -> ErrorCode {
        let mut published = self.deliveries.node.published.clone();
        let key = &self.delivery.key;
        loop {
            let offset = published.get().offset;
            let continues = match self.deliveries.partitions.by_id(key.topic_id, key.partition) {
                Ok(current) => self.delivery.follow(&current) && check_share_groups(&self.deliveries.node).is_ok(),
                Err(error) => return error,
            };
            if !continues || published.wait_for(|image| image.offset != offset).await.is_err() {
                return ErrorCode::NotLeaderOrFollower;
            }

            // A changed back-off moves the end of each wait.
            self.delivery.work.notify_one();
        }
    }

    /// Reads and writes take turns, so that the share coordinator sees them in order.
    async fn store(&self) -> Result<(), ApiError> {
        let mut initialization = (-1, None);
        loop {
            if self.delivery.is_loading() {
                tokio::select! {
                    biased;
                    () = self.retired() => return Ok(()),
                    loaded = self.load(&mut initialization) => loaded?,
                }
            }
            if let Some((write, waiters)) = self.begin_write() {
                self.write(initialization, write, waiters).await?;
            } else if self.deliveries.retire(&self.delivery) {
                return Ok(());
            } else if !self.delivery.is_loading() {
                self.await_work().await;
            }
        }
    }

    /// Completes when no session uses the partition.
    /// Loads must end then, or short sessions of many groups could accumulate them.
    async fn retired(&self) {
        while !self.deliveries.retire(&self.delivery) {
            self.delivery.work.notified().await;
        }
    }

    async fn await_work(&self) {
        let settings = self.settings();
        let due_ms = {
            let state = self.delivery.state.lock();
            let expiry_ms = state.records.as_ref().and_then(|records| records.next_expiry_ms(&settings));
            expiry_ms
                .into_iter()
                .chain(state.window.as_ref().map(|kept| kept.expires_ms))
                .chain(state.kept_until_ms)
                .min()
        };
        let delay =
            |due_ms: i64| due_ms.saturating_sub(self.deliveries.node.host.clock.uptime_ms()).max(0).unsigned_abs();
        tokio::select! {
            biased;
            () = self.delivery.work.notified() => {}
            Some(()) = OptionFuture::from(due_ms.map(|due_ms| sleep(Duration::from_millis(delay(due_ms))))) => {}
        }
    }

    fn settings(&self) -> Settings {
        settings(&self.deliveries.node, &self.delivery.key.group_id)
    }

    /// Reads the stored state. It replaces the state in memory if there is none, or if somebody has reset or deleted
    /// the group.
    async fn load(&self, initialization: &mut Initialization) -> Result<(), ApiError> {
        let begun = Instant::now();
        let is_loaded = self.delivery.inspect(|_| ()).is_some();
        match self.read_and_recover().await {
            Ok(stored) => {
                let continues =
                    self.delivery.inspect(|records| records.continues(stored.start_offset, &stored.batches));
                if (stored.state_epoch, stored.initialized_ms) != *initialization || continues != Some(true) {
                    self.replace(self.restore(stored.start_offset, &stored.batches).await?);
                    *initialization = (stored.state_epoch, stored.initialized_ms);
                    self.deliveries.meters.load_time.note_duration(begun.elapsed());
                }
            }
            Err(failure) if failure.code != ErrorCode::CoordinatorNotAvailable => return Err(failure),
            Err(_) if is_loaded => {}
            // In a fetch, this error would end Java's consumer with an exception. The members wait instead.
            Err(failure) => {
                self.warn("load", &failure);
                RETRY.wait().await;
                return Ok(());
            }
        }

        self.delivery.state.lock().must_read = false;
        self.delivery.changed.notify_waiters();
        Ok(())
    }

    /// Returns the stored state. Initializes it again if it is lost, or if the log has lost some of its records.
    async fn read_and_recover(&self) -> Result<StoredState, ApiError> {
        let deliveries = &self.deliveries;
        let delivery = &*self.delivery;
        let read = || deliveries.persister.read(&delivery.key, delivery.partition().leader_epoch);
        let recovered = match read().await {
            Ok(stored) => {
                let Some(lost) =
                    recovery::first_lost_offset(deliveries.partitions.reader(), &delivery.partition(), &stored).await
                else {
                    return Ok(stored);
                };
                // Below the minimum, an eligible replica can still return with the records.
                delivery.partition().check(replica::Replica::check_produce).map_err(|_| {
                    let message = "the leader lacks records of the group, and waits for its followers";
                    ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
                })?;
                let unfinished = self.restore(stored.start_offset, &stored.batches).await?.start_offset();
                recovery::move_back(&deliveries.persister, delivery, stored.state_epoch, unfinished.min(lost)).await
            }
            Err(error)
                if error.code == NO_STATE
                    && recovery::is_assigned(&deliveries.node, &deliveries.groups, &delivery.key).await =>
            {
                // `latest` must not skip records that this leader knows to be unfinished.
                let unfinished = delivery.inspect(SharePartition::start_offset).unwrap_or(i64::MAX);
                let reset = self.reset_offset(self.settings().offset_reset).await?;
                recovery::start_again(&deliveries.persister, delivery, unfinished.min(reset)).await
            }
            Err(error) => Err(error),
        };
        recovered.map_err(member_error)?;
        read().await.map_err(member_error)
    }

    fn replace(&self, records: SharePartition) {
        let mut state = self.delivery.state.lock();
        state.records = Some(records);
        state.is_withheld = true;
        state.waiters.clear();
        self.has_loaded.notify_one();
        self.has_dead_records.notify_one();
    }

    async fn restore(&self, start_offset: i64, batches: &[StateBatch]) -> Result<SharePartition, ErrorCode> {
        let settings = self.settings();
        if start_offset < 0 {
            return self.reset_offset(settings.offset_reset).await.map(SharePartition::new);
        }

        let partition = self.delivery.partition();
        let mut records = SharePartition::restore(start_offset, batches, &settings, partition.role_began_ms);
        // The stored state does not say whether a retry has killed the last member.
        records.yield_to_backlog(partition.log.high_watermark());
        Ok(records)
    }

    async fn reset_offset(&self, reset: OffsetReset) -> Result<i64, ErrorCode> {
        let partition = self.delivery.partition();
        if reset == OffsetReset::Earliest {
            return Ok(partition.log_start_offset());
        }

        partition.check(replica::Replica::check_latest_offset)?;
        let end = partition.log.high_watermark();
        let OffsetReset::ByDuration(age_ms) = reset else { return Ok(end) };
        let spec = OffsetSpec::Timestamp(self.deliveries.node.host.clock.now_ms().saturating_sub(age_ms).max(0));

        loop {
            let shared = Arc::clone(&partition);
            let local = tasks::spawn_blocking(move || shared.offset_without_store(spec)).await;
            match self
                .deliveries
                .partitions
                .reader()
                .search(&partition, spec, local.map_err(|_| ErrorCode::UnknownServerError)??)
                .await
            {
                Ok(found) => return Ok(found.map_or(end, |found| found.offset.min(end))),
                Err(_) => STORE_RETRY.wait().await,
            }
        }
    }

    /// Expires locks, waits and the kept window, and returns all changes since the last write.
    fn begin_write(&self) -> Option<(StateWrite, Vec<Waiter>)> {
        let uptime_ms = self.deliveries.node.host.clock.uptime_ms();
        let settings = self.settings();
        let state = &mut *self.delivery.state.lock();
        state.window.take_if(|kept| kept.expires_ms <= uptime_ms);
        state.kept_until_ms.take_if(|until_ms| *until_ms <= uptime_ms);

        let records = state.records.as_mut()?;
        records.expire_locks(&settings, uptime_ms);
        if records.end_waits(&settings, uptime_ms) {
            self.delivery.changed.notify_waiters();
        }
        Some((records.begin_write(&settings)?, std::mem::take(&mut state.waiters)))
    }

    /// Fails if the share coordinator will reject all further writes.
    async fn write(
        &self,
        initialization: Initialization,
        write: StateWrite,
        waiters: Vec<Waiter>,
    ) -> Result<(), ApiError> {
        let update = update(&write, initialization, self.delivery.partition().leader_epoch);
        let result = self.deliveries.persister.write(&self.delivery.key, update).await;
        if result.as_ref().is_err_and(|error| error.code == NO_STATE) {
            self.delivery.verify();
        }

        let result = result.map_err(member_error);
        let fenced = result.clone().err().filter(|failure| is_final(failure.code));
        match (&fenced, &result) {
            // Before the responses, so that the next request loads the state again.
            (Some(failure), _) => self.delivery.end(failure.clone()),
            (None, Err(failure)) => self.warn("store", failure),
            (None, Ok(())) => {}
        }

        self.end_write(&write, result.is_ok());
        for waiter in waiters {
            drop(waiter.send(result.clone()));
        }
        self.delivery.changed.notify_waiters();
        self.has_dead_records.notify_one();

        // A missing start offset and archived records are written again at once, so a failure needs a pause.
        if fenced.is_none() && result.is_err() {
            RETRY.wait().await;
        }
        fenced.map_or(Ok(()), Err)
    }

    fn end_write(&self, write: &StateWrite, is_stored: bool) {
        let settings = self.settings();
        let mut state = self.delivery.state.lock();
        let Some(records) = &mut state.records else { return };
        let dropped = records.end_write(write, is_stored, &settings);
        state.charge_keys(None);
        drop(state);

        if dropped > 0 {
            note_drops(
                &self.deliveries.node,
                &self.deliveries.dead_letters,
                &self.delivery.key.group_id,
                &self.delivery.partition(),
                dropped,
            );
        }
    }

    fn warn(&self, action: &str, failure: &ApiError) {
        let partition = self.delivery.partition();
        let id = partition.log.id();
        tracing::warn!(
            group = &*self.delivery.key.group_id,
            topic = &*id.topic,
            partition = id.partition,
            error = failure.code.name(),
            reason = failure.message,
            "the broker cannot {action} the state of a share group. Check that __share_group_state has enough in-sync replicas"
        );
    }

    /// After each load, withholds the partition until the group has completed the partitions from which this partition
    /// has received keys.
    async fn withhold(&self) -> Infallible {
        loop {
            self.has_loaded.notified().await;
            self.delivery.state.lock().is_withheld = true;
            loop {
                let published = self.deliveries.node.published();
                let offset = published.offset;
                let parents = self.parents(&published.image);
                drop(published);
                if parents.is_empty() {
                    break;
                } else if !self.settings().orders_keys || parents.iter().any(|parent| parent.end.is_none()) {
                    if self.deliveries.node.await_published(offset + 1).await.is_err() {
                        std::future::pending::<Infallible>().await;
                    }
                } else if stream::iter(parents).all(|parent| self.has_completed(parent)).await {
                    break;
                } else {
                    sleep(PARENT_CHECK_INTERVAL).await;
                }
            }

            self.delivery.state.lock().is_withheld = false;
            self.delivery.changed.notify_waiters();
        }
    }

    fn parents(&self, image: &Image) -> Vec<Parent> {
        let key = &self.delivery.key;
        let growth = image.topics.by_id(key.topic_id).and_then(|topic| Growth::of(image, topic));
        growth.map_or_else(Vec::new, |growth| growth.parents(key.partition).filter(|it| it.end != Some(0)).collect())
    }

    async fn has_completed(&self, parent: Parent) -> bool {
        let key = SharePartitionKey { partition: parent.partition, ..self.delivery.key.clone() };
        let summary = self.deliveries.persister.summarize(&key).await;
        summary.ok().zip(parent.end).is_some_and(|(summary, end)| summary.start_offset >= end)
    }

    async fn archive(&self) -> Infallible {
        loop {
            self.has_dead_records.notified().await;
            while !self.write_dead_letters().await {
                // The waiting records keep this delivery in memory, so it must notice a reset or a deletion of the
                // group.
                if !self.deliveries.with_sessions(|sessions| sessions.is_used(&self.delivery.key.group_id)) {
                    self.delivery.verify();
                }
                LETTER_RETRY.wait().await;
            }
        }
    }

    /// Archives the records whose letters it has written. Returns whether these were all.
    async fn write_dead_letters(&self) -> bool {
        let dead = self.delivery.inspect(SharePartition::dead_records).unwrap_or_default();
        let mut remaining = dead.clone();
        let previous = self.delivery.state.lock().letter_error.clone();
        let writer = Writer { deliveries: &self.deliveries, key: &self.delivery.key };
        let result = if dead.is_empty() { Ok(()) } else { Box::pin(writer.write(&mut remaining, previous)).await };

        let unwritten_from = remaining.first().map_or(i64::MAX, |records| records.first_offset);
        let has_limit = self.settings().deliveries_max.is_some();
        let mut state = self.delivery.state.lock();
        for range in dead.into_iter().filter(|range| range.first_offset < unwritten_from) {
            let written = DeadRecords { last_offset: range.last_offset.min(unwritten_from - 1), ..range };
            match &mut state.records {
                // The group has lost its dead letters, and nobody has chosen to give these records up.
                Some(records) if range.cause == Cause::DeliveryCountExceeded && !has_limit => records.retry(&written),
                Some(records) => records.archive(&written),
                None => {}
            }
            self.delivery.work.notify_one();
        }
        state.letter_error = result.err();
        state.letter_error.is_none()
    }
}

fn update(write: &StateWrite, (state_epoch, initialized_ms): Initialization, leader_epoch: i32) -> StateUpdate {
    let StateWrite { start_offset, delivery_complete_count, .. } = *write;
    StateUpdate {
        state_epoch,
        initialized_ms,
        leader_epoch,
        start_offset,
        delivery_complete_count,
        batches: write.batches.clone(),
    }
}

/// Translates an error of the share coordinator for a member, as Kafka does.
fn member_error(error: ApiError) -> ApiError {
    use ErrorCode::*;
    let code = match error.code {
        NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress => CoordinatorNotAvailable,
        FencedLeaderEpoch | FencedStateEpoch => NotLeaderOrFollower,
        GroupIdNotFound | UnknownTopicOrPartition => error.code,
        _ => UnknownServerError,
    };
    ApiError::new(code, error.into_message())
}

fn is_final(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::NotLeaderOrFollower | ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition)
}
