//! Fetch (KIP-227, KIP-320, KIP-392, KIP-516, KIP-951): responds when enough records are available or the maximum wait
//! time has passed.
//!
//! 1. The fetch session determines the partitions, and skips those that are idle. Without a session, the broker skips
//!    the idle partitions of the connection. A consumer reads the others up to the high watermark.
//! 2. New records come from the tail. Older records come from segment files, through the page cache.
//! 3. `network::file_slice` reads and verifies them while the response is sent. Damage ends the connection. The next
//!    fetch then gets the records before the damage.
//! 4. If there are fewer bytes than the client requested, the request waits (`delayed`). New records only add to its
//!    sum of bytes. When there are enough, the broker reads the partitions again, except for those that are still idle.
//! 5. Records below the local start come from the tier (`tiered`).

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use authorizer::checks;
use futures::future::OptionFuture;
use protocol::messages::fetch_response::{
    AbortedTransaction, ArrivalSpan, EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{ErrorCode, Records};
use replica::{EpochEnd, FetchPosition, FollowerFetch};
use storage::{Log, LogSlice, ReadLimit, ReadRequest, SliceData};
use tasks::watch;
use tokio::time::Instant;

use self::delayed::DelayedFetch;
use self::throttle::Throttled;
use crate::Broker;
use crate::api::{Call, Handle, STORAGE_ERROR_WAIT, new_leaders};
use crate::membership::health;
use crate::meters::{Counted, Reader, SliceReads};
use crate::network::{Done, FileSlice, ReadObserver, Started};
use crate::partitions::fetch_sessions::{
    Changes, Conditions, INITIAL_EPOCH, Owner, PartitionKey, Plan, RequestedPartition, SentPartition, Subscription,
    TopicKey, follower_id, remembered_bytes,
};
use crate::partitions::tier::{Loading, TierReader, TierUse};
use crate::partitions::{Partition, PartitionRead};
use crate::security::access::Access;

mod delayed;
mod empty_batches;
mod nearest;
mod throttle;
mod tiered;

const READ_COMMITTED: i8 = 1;
/// The memory of a session for denied and unknown partitions.
/// Above it, the consumer continues without a session or parking.
const USELESS_SESSION_BYTES_MAX: usize = 32 << 10;

impl Handle for FetchRequest {
    fn start(self, broker: &Arc<Broker>, mut call: Call) -> Started {
        if follower_id(&self).is_some() {
            call.exempt_from_quotas();
        }

        let uptime_ms = broker.node.host.clock.uptime_ms();
        let access = call.access(broker);
        if follower_id(&self).is_some() && access.allows(checks::fetch::FOLLOWER, "") {
            call.peer.is_follower.store(true, Ordering::Relaxed);
            broker.node.health.note_contact(uptime_ms);
        }

        let plan = match plan(broker, &call, &access, &self, uptime_ms) {
            Ok(plan) => plan,
            Err(error) => {
                return call.done(&FetchResponse { error_code: error.code(), ..Default::default() });
            }
        };

        let mut fetch = Fetch::new(broker, call, &access, self, plan);
        if fetch.plan.session.is_some() && (fetch.is_wasteful() || !may_park(broker, &fetch.request)) {
            broker.partitions.fetch_sessions.close(fetch.plan.session_id);
            if fetch.plan.is_incremental {
                let error_code = ErrorCode::FetchSessionIdNotFound.code();
                return fetch.call.done(&FetchResponse { error_code, ..Default::default() });
            }
            fetch.plan.session = None;
            fetch.plan.session_id = 0;
        }

        // A read that may wait for the disk must leave this thread.
        if is_cold(&fetch.targets) {
            return Started::LongPoll(Box::pin(fetch.run(None)));
        }
        let reader = broker.partitions.reader();
        let reading = read_all(reader, &fetch.targets, fetch.bounds).with_downloads(reader, &fetch.targets);
        if fetch.is_complete_with(&reading) {
            Started::Done(fetch.respond(reading))
        } else {
            Started::LongPoll(Box::pin(fetch.run(Some(reading))))
        }
    }
}

/// An idle partition gets no checks, so its consumer would stay at a former leader.
fn may_park(broker: &Broker, request: &FetchRequest) -> bool {
    follower_id(request).is_some() || !health::refuses_reads(&broker.node)
}

fn plan(
    broker: &Broker,
    call: &Call,
    access: &Access,
    request: &FetchRequest,
    uptime_ms: i64,
) -> Result<Plan, ErrorCode> {
    let sessions = &broker.partitions.fetch_sessions;
    let slot = &call.slot();
    if may_park(broker, request)
        && let Some(mut known) = sessions.take_sessionless(request, slot, || conditions(broker, call, access, request))
    {
        return Ok(Plan {
            partitions: known.unpark(read_limit(request), true),
            sessionless: Some(known),
            ..Plan::default()
        });
    }

    // A random number costs a system call.
    let draw = if request.session_epoch == INITIAL_EPOCH { broker.node.host.random.next_u64() } else { 0 };
    let owner = Owner { principal: &call.peer.identity.principal, slot, acl_fingerprint: access.fingerprint() };
    sessions.begin(request, call.version, owner, uptime_ms, draw)
}

fn conditions(broker: &Broker, call: &Call, access: &Access, request: &FetchRequest) -> Conditions {
    let acl_fingerprint = access.fingerprint();
    let served_generation = broker.partitions.served.generation();
    Conditions { acl_fingerprint, served_generation, version: call.version, rack: request.rack_id.clone() }
}

fn read_limit(request: &FetchRequest) -> ReadLimit {
    match follower_id(request) {
        Some(_) => ReadLimit::Follower,
        None if request.isolation_level == READ_COMMITTED => ReadLimit::LastStable,
        None => ReadLimit::HighWatermark,
    }
}

/// Returns the same error for all partitions, without a session.
pub(in crate::api) fn refused_request(request: &FetchRequest, error: ErrorCode) -> FetchResponse {
    let responses = request.topics.iter().map(|topic| FetchableTopicResponse {
        topic: topic.topic.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(|requested| failed(requested.partition, error)).collect(),
    });
    FetchResponse { responses: responses.collect(), ..Default::default() }
}

fn check_permission(access: &Access, request: &FetchRequest, (topic, _): &PartitionKey) -> Result<(), ErrorCode> {
    match topic {
        _ if follower_id(request).is_some() => access.check_cluster(checks::fetch::FOLLOWER),
        TopicKey::Name(name) => access.check(checks::fetch::TOPIC, name),
        TopicKey::Id(id) => access.check_topic_id(checks::fetch::TOPIC, *id),
    }
}

/// A partition to read.
#[derive(Clone)]
struct Target {
    key: PartitionKey,
    requested: RequestedPartition,
    partition: Result<Arc<Partition>, ErrorCode>,
    /// The end of the last common epoch, if a follower must truncate its log.
    diverging: Option<EpochEnd>,
    /// The follower from which a consumer should read instead.
    preferred_replica: Option<i32>,
    /// Whether the throttle keeps the records out of this response.
    is_withheld: bool,
}

impl Target {
    /// Finds the partition.
    fn new(
        broker: &Broker,
        call: &Call,
        access: &Access,
        request: &FetchRequest,
        key: PartitionKey,
        requested: RequestedPartition,
    ) -> Target {
        let is_nearest_allowed = nearest::is_allowed(call, request);
        let found =
            check_permission(access, request, &key).and_then(|()| find(broker, call, request, &key, &requested));
        let preferred_replica = match &found {
            Ok(partition) if is_nearest_allowed => {
                nearest::preferred_replica(broker, call, &request.rack_id, partition, requested.fetch_offset)
            }
            _ => None,
        };
        Target { key, requested, partition: found, diverging: None, preferred_replica, is_withheld: false }
    }

    /// Tells the leader which records a follower has.
    fn note_position(&mut self, request: &FetchRequest) {
        let (Ok(partition), Some(id)) = (&self.partition, follower_id(request)) else { return };
        match note_follower(partition, id, request.replica_state.replica_epoch, &mut self.requested) {
            Ok(diverging) => self.diverging = diverging,
            Err(error) => self.partition = Err(error),
        }
    }

    fn has_records(&self, up_to: ReadLimit) -> bool {
        self.partition.as_ref().is_ok_and(|found| self.requested.fetch_offset < found.log.readable_end(up_to))
    }

    /// Reports the changes of a partition whose reader has all records.
    fn subscribe(&self, changes: &Changes, up_to: ReadLimit) -> Option<Subscription> {
        let partition = self.partition.as_ref().ok()?;
        let key = self.key.clone();
        let changes = Arc::clone(changes);
        let watch = partition.log.watch_up_to(up_to, Arc::new(move || changes.put(key.clone(), ())));
        // The next request of the session can have another isolation level.
        let has_all =
            self.requested.fetch_offset == partition.log.readable_end(up_to).max(partition.log.high_watermark());
        (has_all && partition.check_readable().is_ok()).then(|| Box::new(watch) as Subscription)
    }
}

/// Moves the fetch offset of a witness past the history.
fn note_follower(
    partition: &Partition,
    broker_id: i32,
    broker_epoch: i64,
    requested: &mut RequestedPartition,
) -> Result<Option<EpochEnd>, ErrorCode> {
    let position = FetchPosition {
        leader_epoch: partition.leader_epoch,
        offset: requested.fetch_offset,
        last_fetched_epoch: Some(requested.last_fetched_epoch).filter(|epoch| *epoch >= 0),
        log_start: requested.log_start_offset,
    };
    // Without a leader epoch, the request could describe the log of an earlier leader.
    if requested.current_leader_epoch < 0 {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let replica = partition.replica.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;

    let fetch = FollowerFetch { broker_id, broker_epoch, position };
    let Some(offset) = replica.witness_start(&fetch) else { return replica.follower_fetched(&fetch) };
    requested.fetch_offset = offset;
    Ok(None)
}

/// A fetch in progress.
struct Fetch {
    broker: Arc<Broker>,
    call: Call,
    /// The request without its partitions.
    request: FetchRequest,
    plan: Plan,
    /// The [fingerprint](Access::fingerprint) of the permissions at the start.
    acl_fingerprint: u128,
    targets: Arc<Vec<Target>>,
    throttled: Option<Throttled>,
    bounds: Bounds,
    bytes_min: usize,
    wait_max: Duration,
    stopping: watch::Receiver<bool>,
    /// The time that the fetch has waited for records.
    awaited: Duration,
}

/// The reason why a waiting fetch continues.
#[derive(PartialEq, Eq)]
enum Wakeup {
    /// The fetch has enough records, its time has passed, it is hurried, or the broker is stopping.
    Respond,
    /// An idle partition has changed.
    IdlePartition,
}

/// The limits for reads.
#[derive(Clone, Copy)]
struct Bounds {
    bytes_max: usize,
    up_to: ReadLimit,
    /// The version of the request.
    version: i16,
}

impl Bounds {
    /// Whether the response for a follower is full enough.
    /// Searching the files of all partitions for a batch that fits would only delay it.
    fn is_nearly_reached(self, bytes: usize, partition_bytes_max: usize) -> bool {
        self.up_to == ReadLimit::Follower && self.bytes_max.saturating_sub(bytes) < bytes.min(partition_bytes_max)
    }
}

/// The result of reading one partition.
struct Read {
    slice: LogSlice,
    /// The size of the slice, or 0 if it must not end the wait: the consumer would ask for the same empty batch again
    /// at once.
    bytes: usize,
    aborted: Option<Vec<AbortedTransaction>>,
    diverging: Option<EpochEndOffset>,
    preferred_replica: Option<i32>,
    tiered: Option<TierUse>,
    loading: Option<Loading>,
}

impl Read {
    /// Whether the client must continue at another offset or at another broker.
    fn redirects(&self) -> bool {
        self.diverging.is_some() || self.preferred_replica.is_some()
    }
}

/// The results of reading all partitions.
#[derive(Default)]
struct Reading {
    partitions: Vec<Result<Read, ErrorCode>>,
    bytes: usize,
}

impl Reading {
    /// Whether the response must be sent at once, because of a redirection or an error other than a storage error.
    /// Tiered records could leave the cache in a wait.
    fn is_urgent(&self) -> bool {
        self.partitions.iter().any(|read| match read {
            Ok(read) => read.redirects() || read.is_from_tier(),
            Err(error) => *error != ErrorCode::KafkaStorageError,
        })
    }

    fn has_storage_error(&self) -> bool {
        self.partitions.iter().any(|read| matches!(read, Err(ErrorCode::KafkaStorageError)))
    }
}

impl Fetch {
    fn new(broker: &Arc<Broker>, call: Call, access: &Access, request: FetchRequest, mut plan: Plan) -> Fetch {
        let partitions = std::mem::take(&mut plan.partitions).into_iter();
        let targets = partitions.map(|(key, requested)| Target::new(broker, &call, access, &request, key, requested));
        let mut targets: Vec<Target> = targets.collect();
        for target in targets.iter_mut() {
            target.note_position(&request);
        }

        let throttled = follower_id(&request).and_then(|follower| Throttled::apply(broker, follower, &mut targets));
        let delay = throttled.as_ref().and_then(|throttled| throttled.delay).unwrap_or(Duration::MAX);

        let size = |bytes: i32| usize::try_from(bytes).unwrap_or(0);
        let admitted_max = call.throttle.as_ref().and_then(|throttle| throttle.fetch_bytes_max()).unwrap_or(usize::MAX);
        let bytes_max = size(request.max_bytes).min(broker.node.config().limits.fetch_bytes_max).min(admitted_max);
        Fetch {
            targets: Arc::new(targets),
            throttled,
            bounds: Bounds { bytes_max, up_to: read_limit(&request), version: call.version },
            call,
            plan,
            acl_fingerprint: access.fingerprint(),
            bytes_min: size(request.min_bytes).min(bytes_max),
            wait_max: crate::api::wait_max(broker, request.max_wait_ms).min(delay),
            stopping: broker.node.stopping.clone(),
            awaited: Duration::ZERO,
            broker: Arc::clone(broker),
            request: FetchRequest { topics: Vec::new(), forgotten_topics_data: Vec::new(), ..request },
        }
    }

    fn logs(&self) -> impl Iterator<Item = (&Arc<Log>, &RequestedPartition)> {
        logs(&self.targets)
    }

    /// Whether a consumer has too many denied or unknown partitions to remember.
    /// The metadata limits only the other partitions.
    fn is_wasteful(&self) -> bool {
        use ErrorCode::{TopicAuthorizationFailed, UnknownTopicId, UnknownTopicOrPartition};
        let is_useless = |target: &&Target| {
            matches!(target.partition, Err(TopicAuthorizationFailed | UnknownTopicId | UnknownTopicOrPartition))
        };
        let useless_bytes =
            || self.targets.iter().filter(is_useless).map(|target| remembered_bytes(&target.key)).sum::<usize>();
        follower_id(&self.request).is_none() && useless_bytes() > USELESS_SESSION_BYTES_MAX
    }

    /// Whether the response can be sent without waiting.
    fn is_complete_with(&self, reading: &Reading) -> bool {
        // A session can consist of parked partitions only.
        let is_empty = self.targets.is_empty() && !self.plan.is_incremental && self.plan.sessionless.is_none();
        // A follower pauses a failed partition itself.
        let is_urgent = reading.is_urgent() || (follower_id(&self.request).is_some() && reading.has_storage_error());
        self.wait_max.is_zero() || is_empty || reading.bytes >= self.bytes_min || is_urgent
    }

    /// Waits until there are enough records, then responds. `read` contains the first read, if it was already done.
    async fn run(mut self, read: Option<Reading>) -> Done {
        let begun = Instant::now();
        let mut reading = match read {
            Some(reading) => reading,
            None => read_anywhere(&self.broker, &self.targets, self.bounds).await,
        };

        self.allow_for_downloads(&reading);
        if reading.has_storage_error() {
            self.wait_max = self.wait_max.min(STORAGE_ERROR_WAIT);
        }

        if !self.is_complete_with(&reading) {
            self.wait(reading, begun + self.wait_max).await;
            self.follow_moves();
            reading = read_anywhere(&self.broker, &self.targets, self.bounds).await;
        }

        reading.reveal_failed_downloads();
        self.withhold_revoked(&mut reading);
        self.respond(reading)
    }

    /// Continues with the new logs of partitions that have moved to another log directory. After an error, a follower
    /// would pause, and producers would wait for it.
    fn follow_moves(&mut self) {
        if self.logs().any(|(log, _)| log.is_deleted()) {
            for partition in Arc::make_mut(&mut self.targets).iter_mut().flat_map(|target| &mut target.partition) {
                let current = self.broker.partitions.served.current(partition);
                if let Some(current) = current.filter(|current| current.leader_epoch == partition.leader_epoch) {
                    *partition = current;
                }
            }
        }
    }

    /// Repeats the checks if the ACLs have changed.
    /// Otherwise a waiting client would receive records from after the end of its permission.
    fn withhold_revoked(&self, reading: &mut Reading) {
        let access = self.call.access(&self.broker);
        if access.fingerprint() == self.acl_fingerprint {
            return;
        }
        for (target, read) in self.targets.iter().zip(&mut reading.partitions) {
            if let Err(error) = check_permission(&access, &self.request, &target.key) {
                reading.bytes -= std::mem::replace(read, Err(error)).map_or(0, |read| read.bytes);
            }
        }
    }

    /// An absence of this broker can begin during the wait. And an offset beyond its end can exist at its successor.
    fn withhold_outdated(&self, reading: &mut Reading) {
        let refuses_reads = health::refuses_reads(&self.broker.node);
        for (target, read) in self.targets.iter().zip(&mut reading.partitions) {
            let Ok(partition) = &target.partition else { continue };
            let is_ahead = matches!(read, Err(ErrorCode::OffsetOutOfRange))
                && target.requested.fetch_offset > partition.log.high_watermark();
            let may_exist = is_ahead && partition.replica.is_some() && health::may_be_outdated(&self.broker.node);
            if may_exist || (refuses_reads && self.broker.partitions.check_current(partition).is_err()) {
                reading.bytes -=
                    std::mem::replace(read, Err(ErrorCode::NotLeaderOrFollower)).map_or(0, |read| read.bytes);
            }
        }
    }

    /// Waits until the fetch must respond. Parked partitions join the fetch when they change.
    async fn wait(&mut self, reading: Reading, deadline: Instant) {
        let delayed = DelayedFetch::new(self.bounds.up_to, self.bytes_min);
        let downloads = Vec::from_iter(reading.downloads().cloned());
        let mut watches = delayed.watch(&self.targets, reading);
        loop {
            let wakeup = self.wait_for(&delayed, &downloads, deadline).await;
            let unparked = self.unpark_changed(&wakeup);
            Arc::make_mut(&mut self.targets).extend_from_slice(&unparked);
            let has_enough = self.bytes_min <= 1 && unparked.iter().any(|it| it.has_records(self.bounds.up_to));

            // A follower must send a new request. Its old position could return it to the ISR after its disk has
            // failed.
            if wakeup == Wakeup::Respond || has_enough || follower_id(&self.request).is_some() {
                return;
            }

            let unparked = Arc::new(unparked);
            let reading = read_anywhere(&self.broker, &unparked, self.bounds).await;
            if reading.is_urgent() || reading.has_storage_error() {
                return;
            }
            watches.extend(delayed.watch(&unparked, reading));
        }
    }

    fn unpark_changed(&mut self, wakeup: &Wakeup) -> Vec<Target> {
        let Fetch { broker, call, request, plan, bounds, .. } = self;
        let access = call.access(broker);
        let mut unparked = plan.session.as_ref().map(|session| session.lock().unpark_changed()).unwrap_or_default();
        if let Some(known) = &mut plan.sessionless {
            let holds = known.forget_outdated_checks(&conditions(broker, call, &access, request));
            unparked = known.unpark(bounds.up_to, !holds || *wakeup == Wakeup::Respond);
        }

        if follower_id(request).is_some() {
            // Only the next request can apply the throttle, or move a witness without records past the history.
            let is_unlimited = || broker.node.config().replication.leader_throttled_rate.is_none();
            unparked.retain(|(_, requested)| requested.last_fetched_epoch >= 0 && is_unlimited());
        }
        unparked
            .into_iter()
            .map(|(key, requested)| Target::new(broker, call, &access, request, key, requested))
            .collect()
    }

    async fn wait_for(&mut self, delayed: &DelayedFetch, downloads: &[Loading], deadline: Instant) -> Wakeup {
        let _waiting = Counted::new(&self.broker.meters.waiting_fetches);
        let begun = Instant::now();
        let changes = self.plan.session.as_ref().map(|session| session.lock().changes());
        let changes = changes.as_ref().or(self.plan.sessionless.as_ref().map(|known| &known.changes));
        let wakeup = tokio::select! {
            biased;
            () = delayed.completed() => Wakeup::Respond,
            () = tiered::any_changed(downloads) => Wakeup::Respond,
            () = tokio::time::sleep_until(deadline) => Wakeup::Respond,
            () = self.call.peer.hurried() => Wakeup::Respond,
            _ = self.stopping.wait_for(|stopping| *stopping) => Wakeup::Respond,
            Some(()) = OptionFuture::from(changes.map(|changes| changes.filled())) => Wakeup::IdlePartition,
        };
        self.awaited += begun.elapsed();
        wakeup
    }

    /// Responds without partitions, because the client exceeds a quota. The session must not note anything as sent.
    fn respond_throttled(&self) -> Done {
        // After an empty response to a full request, clients start a new session.
        let session_id = if self.plan.is_incremental { self.plan.session_id } else { 0 };
        if session_id != self.plan.session_id {
            self.broker.partitions.fetch_sessions.close(self.plan.session_id);
        }
        let response = FetchResponse { session_id, ..Default::default() };
        self.call.respond(&response).noting(|notes| notes.awaited = self.awaited)
    }

    fn respond(&mut self, mut reading: Reading) -> Done {
        debug_assert_eq!(reading.partitions.len(), self.targets.len(), "each target has one result");
        if follower_id(&self.request).is_none() {
            self.withhold_outdated(&mut reading);
        }

        if self.call.throttle.as_ref().is_some_and(|throttle| !throttle.admit_fetch(reading.bytes)) {
            return self.respond_throttled();
        }
        if let Some(throttled) = &self.throttled {
            throttled.record(&self.broker, &reading);
        }

        let mut files = Vec::new();
        let mut response = FetchResponse { session_id: self.plan.session_id, ..Default::default() };
        let changed = self.changed(&reading);
        let reader = (reading.bytes > 0).then(|| self.reader(&reading));

        for ((target, read), changed) in self.targets.iter().zip(reading.partitions).zip(changed) {
            let observer = self.note(target, &read, reader.as_ref());
            if changed {
                let data = match read {
                    Ok(read) => PartitionData {
                        arrivals: self.arrivals(target, &read),
                        ..partition_data(target.key.1, read, observer, &mut files)
                    },
                    Err(error) => refused(target, error),
                };
                match &mut self.plan.sessionless {
                    Some(known) => known.note(&target.key, target.partition.as_ref().ok(), data),
                    None => topic_of(&mut response, &target.key.0).partitions.push(data),
                }
            }
        }

        if let Some(mut known) = self.plan.sessionless.take() {
            response.responses = known.take_responses(self.bounds.up_to);
            if !self.is_wasteful() {
                self.broker.partitions.fetch_sessions.keep_sessionless(self.call.peer.connection_id, known);
            }
        }

        new_leaders::add_to_fetch(&self.broker, &self.call, &mut response);
        self.call.respond_with_files(&response, &files).noting(|notes| {
            notes.subject = self.logs().next().map(|(log, _)| Arc::clone(&log.id().topic));
            notes.awaited = self.awaited;
        })
    }

    /// Tells a follower when its records have arrived here, so that it keeps them for the same time.
    fn arrivals(&self, target: &Target, read: &Read) -> Vec<ArrivalSpan> {
        match &target.partition {
            Ok(partition) if self.request.include_arrivals && !read.slice.data.is_empty() => {
                partition.log.arrivals_from(target.requested.fetch_offset)
            }
            _ => Vec::new(),
        }
    }

    fn now_seconds(&self) -> u64 {
        self.broker.node.host.clock.monotonic().as_secs()
    }

    /// Returns the reader that will receive the records.
    fn reader(&self, reading: &Reading) -> Arc<Reader> {
        let now = self.now_seconds();
        let address = self.call.peer.address.ip();
        let reader = self.broker.meters.readers.of(&self.call.client_id, address, now);
        reader.sources.add_response(reading.partitions.iter().map(tail_bytes).sum(), now);
        reader
    }

    /// Counts a read. Bytes in files are counted when they are sent.
    fn note(
        &self,
        target: &Target,
        read: &Result<Read, ErrorCode>,
        reader: Option<&Arc<Reader>>,
    ) -> Option<Arc<dyn ReadObserver>> {
        let partition = target.partition.as_ref().ok()?;
        let meter = &partition.meter;
        let slice = match read {
            Ok(read) => &read.slice,
            Err(error) => {
                meter.fetch_failed(*error);
                return None;
            }
        };

        // A read of the console or of a preview must not look like a consumer that has not committed yet.
        if !self.call.peer.has_connection() || &*self.call.client_id == client::REPORT_CLIENT_ID {
            meter.fetched(0);
            return None;
        }

        // As in Kafka, the bytes for followers do not count as consumed.
        meter.fetched(if self.bounds.up_to == ReadLimit::Follower { 0 } else { slice.data.len() });
        let in_file = match &slice.data {
            SliceData::Empty => return None,
            SliceData::Memory(_) => false,
            SliceData::File { .. } => true,
        };

        let now = self.now_seconds();
        let tail_bytes = tail_bytes(read);
        meter.reads().add_response(tail_bytes, now);
        let reader = Arc::clone(reader?);
        let of_both = self.broker.meters.readers.of_partition(&reader, partition.log.id(), now);
        for both in of_both.iter() {
            both.add_response(tail_bytes, now);
        }

        let clock = Arc::clone(&self.broker.node.host.clock);
        let reads = SliceReads { partition: Arc::clone(meter), reader, of_both, clock };
        if read.as_ref().is_ok_and(Read::is_from_tier) {
            reads.was_on_disk(slice.data.len(), self.awaited);
        }
        if !in_file {
            return None;
        }
        Some(Arc::new(SentSlice { log: Arc::clone(&partition.log), reads }))
    }

    /// Returns which partitions the response must contain.
    fn changed(&self, reading: &Reading) -> Vec<bool> {
        let Some(session) = &self.plan.session else { return vec![true; self.targets.len()] };
        let sent = self.targets.iter().zip(&reading.partitions);
        let sent: Vec<_> = sent.map(|(target, read)| (target.key.clone(), sent_partition(read))).collect();

        let mut session = session.lock();
        let changed = session.note(&sent);
        let was_woken = reading.bytes > 0 && !self.awaited.is_zero();
        session.park_idle(sent.iter().map(|(key, _)| key), was_woken, |index, changes| {
            self.targets[index].subscribe(changes, self.bounds.up_to)
        });
        if self.plan.is_incremental { changed } else { vec![true; self.targets.len()] }
    }
}

fn find(
    broker: &Broker,
    call: &Call,
    request: &FetchRequest,
    key @ (topic, number): &PartitionKey,
    requested: &RequestedPartition,
) -> Result<Arc<Partition>, ErrorCode> {
    let led = match topic {
        TopicKey::Name(name) => broker.partitions.by_name(name, *number),
        TopicKey::Id(id) => broker.partitions.by_id(*id, *number),
    };
    let partition =
        match led {
            Err(error @ ErrorCode::NotLeaderOrFollower) if broker.node.is_witness() => {
                if follower_id(request).is_some() { broker.partitions.in_any_role(key) } else { Err(error) }
            }
            Err(ErrorCode::NotLeaderOrFollower) if nearest::is_allowed(call, request) => {
                broker.partitions.in_any_role(key).inspect(|partition| partition.log.note_consumer())
            }
            led => led,
        }?;

    partition.check_leader_epoch(requested.current_leader_epoch)?;
    if follower_id(request).is_none() {
        if requested.last_fetched_epoch > partition.leader_epoch {
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        broker.partitions.check_current(&partition)?;
    }
    Ok(partition)
}

fn logs(targets: &[Target]) -> impl Iterator<Item = (&Arc<Log>, &RequestedPartition)> {
    targets.iter().filter_map(|target| Some((&target.partition.as_ref().ok()?.log, &target.requested)))
}

/// Whether reading may wait for the disk.
fn is_cold(targets: &[Target]) -> bool {
    let is_cold =
        |target: &Target| target.partition.as_ref().is_ok_and(|found| found.log.is_cold(target.requested.fetch_offset));
    targets.iter().any(|target| !target.is_withheld && is_cold(target))
}

/// Reads all partitions, on blocking threads if the disk may be needed.
async fn read_anywhere(broker: &Arc<Broker>, targets: &Arc<Vec<Target>>, bounds: Bounds) -> Reading {
    if !is_cold(targets) {
        return read_all(broker.partitions.reader(), targets, bounds)
            .with_downloads(broker.partitions.reader(), targets);
    }

    let requested: usize = logs(targets).map(|(_, requested)| requested.bytes_max).sum();
    // If all requested bytes fit into the response, the partitions can be read in parallel.
    let threads = if requested <= bounds.bytes_max { broker.node.parallelism.cold_read_threads } else { 1 };
    let share = targets.len().div_ceil(threads).max(1);
    let shares = (0..targets.len()).step_by(share).map(|from| {
        let broker = Arc::clone(broker);
        let targets = Arc::clone(targets);
        let to = targets.len().min(from + share);
        tasks::spawn_blocking(move || read_all(broker.partitions.reader(), &targets[from..to], bounds))
    });

    let mut all = Reading { partitions: Vec::with_capacity(targets.len()), bytes: 0 };
    for read in futures::future::join_all(shares).await {
        let read = read.unwrap_or_default();
        all.bytes += read.bytes;
        all.partitions.extend(read.partitions);
    }
    all.partitions.resize_with(targets.len(), || Err(ErrorCode::UnknownServerError));
    all.with_downloads(broker.partitions.reader(), targets)
}

/// Reads the partitions in order until the response is full.
fn read_all(reader: TierReader, targets: &[Target], mut bounds: Bounds) -> Reading {
    let mut reading = Reading { partitions: Vec::with_capacity(targets.len()), bytes: 0 };
    for target in targets {
        let read = read_one(reader, target, bounds, reading.bytes);
        reading.bytes += read.as_ref().map_or(0, |read| read.bytes);
        reading.partitions.push(read);
        if bounds.is_nearly_reached(reading.bytes, target.requested.bytes_max) {
            bounds.bytes_max = reading.bytes;
        }
    }
    reading
}

fn read_one(reader: TierReader, target: &Target, bounds: Bounds, bytes_before: usize) -> Result<Read, ErrorCode> {
    let partition = target.partition.as_ref().map_err(|error| *error)?;
    let RequestedPartition { fetch_offset: offset, bytes_max, last_fetched_epoch, .. } = target.requested;
    let left = bounds.bytes_max.saturating_sub(bytes_before);

    // The rules of the replica have already checked a follower's position in this leader epoch, also if it was parked
    // since.
    let has_epoch = bounds.up_to != ReadLimit::Follower && last_fetched_epoch >= 0;
    let epoch_end = has_epoch.then(|| reader.cached_end_of_epoch(partition, last_fetched_epoch, offset)).transpose();
    let diverging = match (target.diverging, epoch_end) {
        (Some(EpochEnd { epoch, end_offset }), _) => Some(EpochEndOffset { epoch, end_offset }),
        // The log of a former leader says nothing about the reader's epoch.
        (None, Ok(Some(known))) => {
            diverging(known, last_fetched_epoch, offset).or_else(|error| partition.check_readable().and(Err(error)))?
        }
        (None, _) => None,
    };

    // A diverging reader must truncate first, and a redirected consumer reads from the follower.
    let needs_records =
        diverging.is_none() && target.preferred_replica.is_none() && !target.is_withheld && epoch_end.is_ok();
    let max_bytes = if needs_records { bytes_max.min(left) } else { 0 };
    let offset = diverging.as_ref().map_or(offset, |diverging| diverging.end_offset);
    // A reader beyond the end must wait for the tier's epochs.
    // After `OFFSET_OUT_OF_RANGE`, it would skip the new records.
    let offset = if epoch_end.is_err() { offset.min(partition.log.high_watermark()) } else { offset };
    // The first batch is always returned as a whole, so that readers with small limits make progress.
    let min_one_batch = bytes_before == 0 && needs_records;

    let request = ReadRequest { offset, max_bytes, min_one_batch, up_to: bounds.up_to };
    let mut read = reader.read(partition, request)?;
    // kafka-go delivers records while their response still arrives, so the end of the connection would come too late.
    if bounds.version == empty_batches::KAFKA_GO_VERSION && !read.slice.data.is_intact() {
        read = reader.read(partition, request)?;
    }

    let mut bytes = read.slice.data.len();
    if empty_batches::needs_filter(&read, &request, bounds.version) {
        (read, bytes) = empty_batches::filter(reader, partition, read, request, bounds.version)?;
    }

    let PartitionRead { slice, aborted, tiered } = read;
    let tiered = epoch_end.err().or(tiered);
    let preferred_replica = target.preferred_replica;
    let aborted = aborted.map(|aborted| aborted.iter().map(aborted_transaction).collect());
    Ok(Read { slice, bytes, aborted, diverging, preferred_replica, tiered, loading: None })
}

/// Returns the end of the reader's last epoch, if the reader has read past it: it then has records that this log does
/// not contain (KIP-595). Fails with `OFFSET_OUT_OF_RANGE` if the log cannot know the epoch.
fn diverging(
    known: Option<(i32, i64)>,
    last_fetched_epoch: i32,
    fetch_offset: i64,
) -> Result<Option<EpochEndOffset>, ErrorCode> {
    let (epoch, end_offset) = known.ok_or(ErrorCode::OffsetOutOfRange)?;
    let agrees = epoch == last_fetched_epoch && end_offset >= fetch_offset;
    Ok((!agrees).then_some(EpochEndOffset { epoch, end_offset }))
}

fn aborted_transaction(entry: &storage::AbortedTransaction) -> AbortedTransaction {
    AbortedTransaction { producer_id: entry.producer_id, first_offset: entry.first_offset }
}

fn sent_partition(read: &Result<Read, ErrorCode>) -> SentPartition {
    match read {
        Ok(read @ Read { slice, .. }) => SentPartition {
            high_watermark: slice.high_watermark,
            log_start_offset: slice.log_start_offset,
            has_records: !slice.data.is_empty(),
            has_failed: read.redirects(),
        },
        Err(_) => SentPartition { high_watermark: -1, log_start_offset: -1, has_records: false, has_failed: true },
    }
}

/// Returns the topic's entry in the response. Consecutive partitions of a topic share one entry.
fn topic_of<'a>(response: &'a mut FetchResponse, key: &TopicKey) -> &'a mut FetchableTopicResponse {
    let responses = &mut response.responses;
    if responses.last().is_none_or(|last| (&*last.topic, last.topic_id) != key.fields()) {
        responses.push(key.response());
    }
    let last = responses.len() - 1;
    &mut responses[last]
}

/// Returns the number of bytes that were read from memory.
fn tail_bytes(read: &Result<Read, ErrorCode>) -> usize {
    match read {
        Ok(Read { slice: LogSlice { data: SliceData::Memory(batches), .. }, tiered: None, .. }) => {
            batches.iter().map(bytes::Bytes::len).sum()
        }
        _ => 0,
    }
}

/// Reports how a slice of a log file was read while it is sent.
struct SentSlice {
    log: Arc<Log>,
    reads: SliceReads,
}

impl ReadObserver for SentSlice {
    fn was_in_page_cache(&self, bytes: usize) {
        self.reads.was_in_page_cache(bytes);
    }

    fn was_on_disk(&self, bytes: usize, waited: Duration) {
        self.reads.was_on_disk(bytes, waited);
    }

    fn was_unreadable(&self, error: &io::Error) {
        self.log.note_unreadable(error);
    }
}

fn partition_data(
    partition_index: i32,
    read: Read,
    observer: Option<Arc<dyn ReadObserver>>,
    files: &mut Vec<FileSlice>,
) -> PartitionData {
    let Read { slice, aborted, diverging, preferred_replica, .. } = read;
    PartitionData {
        partition_index,
        high_watermark: slice.high_watermark,
        last_stable_offset: slice.last_stable_offset,
        log_start_offset: slice.log_start_offset,
        diverging_epoch: diverging.unwrap_or_default(),
        aborted_transactions: aborted,
        preferred_read_replica: preferred_replica.unwrap_or(-1),
        records: records(slice.data, observer, files),
        ..Default::default()
    }
}

fn refused(target: &Target, error: ErrorCode) -> PartitionData {
    // Like Kafka: an empty list if the partition is unknown or denied, otherwise null.
    let is_hidden = is_unknown(error) || error == ErrorCode::TopicAuthorizationFailed;
    PartitionData {
        aborted_transactions: (target.partition.is_err() && is_hidden).then(Vec::new),
        ..failed(target.key.1, error)
    }
}

fn failed(partition_index: i32, error: ErrorCode) -> PartitionData {
    PartitionData {
        partition_index,
        error_code: error.code(),
        high_watermark: -1,
        records: Records::Bytes(bytes::Bytes::new()),
        ..Default::default()
    }
}

fn is_unknown(error: ErrorCode) -> bool {
    matches!(error, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
}

fn records(data: SliceData, observer: Option<Arc<dyn ReadObserver>>, files: &mut Vec<FileSlice>) -> Records {
    match data {
        SliceData::Empty => Records::Bytes(bytes::Bytes::new()),
        SliceData::Memory(batches) => Records::Chunks(batches),
        SliceData::File { pages, position, len, check, .. } => {
            let id = u32::try_from(files.len()).unwrap_or(u32::MAX);
            files.push(FileSlice::new(pages, position..position + len as u64, check, observer));
            Records::External { len, id }
        }
    }
}
