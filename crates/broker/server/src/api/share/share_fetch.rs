//! ShareFetch (KIP-932, KIP-1206, KIP-1222): applies acknowledgements, and locks records for the member while their
//! states are stored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use authorizer::checks;
use bytes::Bytes;
use futures::future::{pending, select_all};
use protocol::messages::share_fetch_response::{AcquiredRecords, PartitionData, ShareFetchableTopicResponse};
use protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use protocol::{ApiError, ErrorCode, PartitionId, Records};
use quota::Holder;
use share_partition::{
    AcknowledgementBatch, AcquireMode, AcquiredRange, Demand, FINAL_EPOCH, INITIAL_EPOCH, Member, Outcome, Settings,
    SharePartition,
};
use tokio::time::{Instant, timeout_at};

use super::share_acknowledge::{Acknowledger, Applied, Requested, by_topic, code_and_message, find, member};
use crate::Broker;
use crate::api::guards::Guard;
use crate::api::{Call, Handle, STORAGE_ERROR_WAIT, new_leaders};
use crate::coordinators::share::deliveries;
use crate::coordinators::share::delivery::{Delivered, Delivery, Portion};
use crate::meters::Counted;
use crate::network::{Done, Started};
use crate::security::access::Access;

/// The limit for the records of a response, except for its first batch.
/// They stay in memory while the response waits for a write.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// The time that a fetch waits for the state of its new partitions, even if `max_wait_ms` is shorter or other
/// partitions have records.
const LOAD_WAIT: Duration = Duration::from_millis(200);
/// The time after `max_wait_ms` in which a fetch still searches for the end of aborted records.
const SKIP_WAIT: Duration = Duration::from_millis(100);
/// A session forgets its denied and unknown partitions above this number.
/// The metadata limits only the other partitions.
const USELESS_PARTITIONS_MAX: usize = 1_000;

impl Guard for ShareFetchRequest {
    fn denial(&self, access: &Access, _: &Call) -> Option<ShareFetchResponse> {
        access.check(checks::share_fetch::GROUP, self.group_id.as_ref()?).err().map(refused)
    }
}

impl Handle for ShareFetchRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let deadline = Instant::now() + crate::api::wait_max(broker, self.max_wait_ms);
        match ShareFetch::begin(broker, &call, self, deadline) {
            Ok((fetch, applied)) => Started::LongPoll(Box::pin(fetch.run(applied))),
            // Clients repeat the request at once.
            Err(error @ ErrorCode::ShareSessionLimitReached) => {
                let mut stopping = broker.node.stopping.clone();
                Started::LongPoll(Box::pin(async move {
                    tokio::select! {
                        biased;
                        _ = timeout_at(deadline, stopping.wait_for(|stopping| *stopping)) => {}
                        () = call.peer.hurried() => {}
                    }
                    call.respond(&refused(error))
                }))
            }
            Err(error) => call.done(&refused(error)),
        }
    }
}

fn refused(error: ErrorCode) -> ShareFetchResponse {
    ShareFetchResponse { error_code: error.code(), ..Default::default() }
}

/// Checks the parts of a request that are independent of its session.
fn demand(request: &ShareFetchRequest, member: &Member, has_acknowledgements: bool) -> Result<Demand, ErrorCode> {
    let fetches = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms] != [0; 4];
    if (request.is_renew_ack && fetches) || (request.share_session_epoch == INITIAL_EPOCH && has_acknowledgements) {
        return Err(ErrorCode::InvalidRequest);
    }
    let mode = match request.share_acquire_mode {
        0 => AcquireMode::BatchOptimized,
        1 => AcquireMode::RecordLimit,
        _ => return Err(ErrorCode::InvalidRequest),
    };
    let member_id = Arc::clone(&member.member_id);
    let records_max = request.max_records.into();
    Ok(Demand { member_id, mode, records_max, batch_size: request.batch_size.into(), skips_lone_retries: false })
}

fn take_acknowledgements(request: &mut ShareFetchRequest) -> Requested {
    let mut requested = Requested::new();
    for topic in std::mem::take(&mut request.topics) {
        for partition in topic.partitions {
            let batches = partition.acknowledgement_batches.into_iter().map(|batch| AcknowledgementBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                types: batch.acknowledge_types,
            });
            requested.insert(PartitionId::new(topic.topic_id, partition.partition_index), batches.collect());
        }
    }
    requested
}

/// Opens or continues the session. Returns its partitions in the order for this fetch, and whether each is new.
fn join_session(
    broker: &Broker,
    call: &Call,
    member: &Member,
    request: &ShareFetchRequest,
    added: &[PartitionId],
) -> Result<Vec<(PartitionId, bool)>, ErrorCode> {
    let epoch = request.share_session_epoch;
    let mut forgotten = Vec::new();
    if epoch != INITIAL_EPOCH {
        for topic in &request.forgotten_topics_data {
            forgotten.extend(topic.partitions.iter().map(|number| PartitionId::new(topic.topic_id, *number)));
        }
    }

    broker
        .coordinators
        .deliveries
        .join(member, epoch, call.slot(), |sessions| sessions.update(member, added, &forgotten))
}

/// A partition of the session, and its part of the response.
struct Target {
    id: PartitionId,
    delivery: Result<Arc<Delivery>, ApiError>,
    is_new: bool,
    /// Whether the partition was loaded and had free locks. As in Kafka, the response omits the other partitions.
    was_open: bool,
    ranges: Vec<AcquiredRange>,
    batches: Vec<Bytes>,
    /// The first offset that the fetch can still acquire. Clients need ascending offsets, and each batch only once.
    floor: i64,
}

impl Target {
    fn new(broker: &Arc<Broker>, access: &Access, member: &Member, (id, is_new): (PartitionId, bool)) -> Target {
        let found = find(broker, access, checks::share_fetch::TOPIC, id).map_err(ApiError::from);
        let delivery = found.map(|partition| broker.coordinators.deliveries.get_or_start(&member.group_id, &partition));
        if is_new && let Ok(delivery) = &delivery {
            delivery.verify();
        }
        Target { id, delivery, is_new, was_open: false, ranges: Vec::new(), batches: Vec::new(), floor: 0 }
    }

    fn is_useless(&self) -> bool {
        use ErrorCode::{TopicAuthorizationFailed, UnknownTopicId, UnknownTopicOrPartition};
        matches!(
            &self.delivery,
            Err(ApiError { code: TopicAuthorizationFailed | UnknownTopicId | UnknownTopicOrPartition, .. })
        )
    }

    fn has_storage_error(&self) -> bool {
        matches!(&self.delivery, Err(ApiError { code: ErrorCode::KafkaStorageError, .. }))
    }

    /// Locks records until the response is full or the partition has no more.
    /// Skips aborted records only until `deadline`.
    async fn fill(&mut self, broker: &Broker, room: &mut Room, settings: &Settings, deadline: Instant) {
        let Ok(delivery) = self.delivery.clone() else { return };
        if let Err(error) = broker.partitions.check_current(&delivery.partition())
            && self.ranges.is_empty()
        {
            self.delivery = Err(error.into());
            return;
        }

        self.was_open |= delivery.next_offset(0, settings).is_some();
        let mut has_more = self.was_open;
        while has_more && !room.is_full() {
            let demand = &room.demand;
            let bytes_max = room.bytes_max - room.bytes;
            let portion =
                Portion { demand, holder: &room.holder, floor: self.floor, bytes_max, min_one_batch: room.bytes == 0 };
            match delivery.deliver(&broker.coordinators.deliveries, portion, settings).await {
                Ok(delivered) => {
                    has_more =
                        delivered.has_progressed && (delivered.acquisition.count > 0 || Instant::now() < deadline);
                    self.add(delivered, room);
                }
                // The member must learn about the locks that it already holds. Its next fetch meets the error again.
                Err(_) if !self.ranges.is_empty() => return,
                Err(error) => {
                    delivery.partition().meter.fetch_failed(error);
                    self.delivery = Err(error.into());
                    return;
                }
            }
        }
    }

    fn add(&mut self, Delivered { acquisition, batches, end_offset, .. }: Delivered, room: &mut Room) {
        room.demand.records_max = if acquisition.is_alone { 0 } else { room.demand.records_max - acquisition.count };
        room.is_alone |= acquisition.is_alone;
        room.demand.skips_lone_retries |= acquisition.count > 0;
        room.bytes += batches.iter().map(Bytes::len).sum::<usize>();
        self.floor = if acquisition.is_throttled { i64::MAX } else { self.floor.max(end_offset) };
        self.ranges.extend(acquisition.ranges);
        self.batches.extend(batches);
    }

    /// Returns `None` if the response must omit the partition. The records of a delivery that has ended have no locks.
    fn into_data(self) -> Option<(Outcome, PartitionData)> {
        let result = self.delivery.and_then(|delivery| delivery.failure().map_or(Ok(delivery), Err));
        let delivery = match result {
            Ok(_) if !self.was_open => return None,
            Ok(delivery) => delivery,
            Err(ApiError { code, message }) => {
                return Some((
                    Outcome::Failed,
                    PartitionData { error_code: code.code(), error_message: message, ..empty(self.id) },
                ));
            }
        };

        delivery.partition().meter.fetched(self.batches.iter().map(Bytes::len).sum());
        let outcome = if self.ranges.is_empty() { Outcome::Empty } else { Outcome::Records };
        let acquired = self.ranges.into_iter().map(|AcquiredRange { offsets, delivery_count }| AcquiredRecords {
            first_offset: offsets.start,
            last_offset: offsets.end - 1,
            delivery_count,
        });
        Some((
            outcome,
            PartitionData {
                records: Records::Chunks(self.batches),
                acquired_records: acquired.collect(),
                ..empty(self.id)
            },
        ))
    }
}

fn empty(PartitionId { partition: partition_index, .. }: PartitionId) -> PartitionData {
    PartitionData { partition_index, records: Records::Bytes(Bytes::new()), ..Default::default() }
}

/// The remaining room in the response.
struct Room {
    demand: Demand,
    holder: Holder,
    bytes_max: usize,
    bytes: usize,
    /// Whether the response has a record that must come alone.
    is_alone: bool,
}

impl Room {
    fn is_full(&self) -> bool {
        self.demand.records_max <= 0 || self.bytes >= self.bytes_max
    }
}

/// A fetch in progress.
struct ShareFetch {
    broker: Arc<Broker>,
    call: Call,
    member: Member,
    epoch: i32,
    settings: Settings,
    /// The [fingerprint](Access::fingerprint) of the permissions at the start.
    acl_fingerprint: u128,
    targets: Vec<Target>,
    /// Whether the session's last records were a retry that came alone.
    has_retried: bool,
    room: Room,
    bytes_min: usize,
    deadline: Instant,
    /// The time that the fetch has waited for records.
    awaited: Duration,
}

impl ShareFetch {
    fn begin(
        broker: &Arc<Broker>,
        call: &Call,
        mut request: ShareFetchRequest,
        deadline: Instant,
    ) -> Result<(ShareFetch, Applied), ErrorCode> {
        let member = member(broker, request.group_id.as_deref(), request.member_id.as_deref())?;
        let requested = take_acknowledgements(&mut request);
        let has_acknowledgements = requested.values().any(|batches| !batches.is_empty());
        let demand = demand(&request, &member, has_acknowledgements)?;
        let partitions = join_session(broker, call, &member, &request, &requested.keys().copied().collect::<Vec<_>>())?;

        let access = call.access(broker);
        let settings = deliveries::settings(&broker.node, &member.group_id);
        let check = checks::share_fetch::TOPIC;
        let is_renewal = request.is_renew_ack;
        let acknowledger =
            Acknowledger { broker, access: &access, check, member: &member, settings: &settings, is_renewal };
        let applied = if has_acknowledgements { acknowledger.apply(requested) } else { Applied::default() };

        let mut targets: Vec<_> =
            partitions.into_iter().map(|partition| Target::new(broker, &access, &member, partition)).collect();
        let useless = targets.iter().filter(|target| target.is_useless()).skip(USELESS_PARTITIONS_MAX);
        let useless: Vec<_> = useless.map(|target| target.id).collect();
        let epoch = request.share_session_epoch;
        if epoch == FINAL_EPOCH {
            broker.coordinators.deliveries.with_sessions(|sessions| sessions.close(&member));
        } else if !useless.is_empty() {
            broker.coordinators.deliveries.with_sessions(|sessions| sessions.update(&member, &[], &useless));
        }
        if is_renewal {
            targets.clear();
        }

        let size = |bytes: i32| usize::try_from(bytes).unwrap_or(0);
        let admitted_max = call.throttle.as_ref().and_then(|throttle| throttle.fetch_bytes_max()).unwrap_or(usize::MAX);
        let bytes_max = size(request.max_bytes)
            .min(broker.node.config().limits.fetch_bytes_max)
            .min(admitted_max)
            .min(RESPONSE_BYTES_MAX);
        let has_retried = broker.coordinators.deliveries.with_sessions(|sessions| sessions.has_retried(&member));
        let fetch = ShareFetch {
            broker: Arc::clone(broker),
            call: call.clone(),
            member,
            epoch,
            settings,
            acl_fingerprint: access.fingerprint(),
            targets,
            has_retried,
            room: Room { demand, holder: call.holder(), bytes_max, bytes: 0, is_alone: false },
            bytes_min: size(request.min_bytes).min(bytes_max),
            deadline,
            awaited: Duration::ZERO,
        };
        Ok((fetch, applied))
    }

    async fn run(mut self, applied: Applied) -> Done {
        if !self.room.is_full() {
            self.await_loads().await;
            self.shorten_wait();
            self.await_records().await;
        }
        let acknowledged = applied.results(&self.broker).await;
        // The stored acknowledgements have freed locks.
        // A fuller response saves the member a round trip with another flush.
        if !acknowledged.is_empty() && self.room.bytes > 0 && self.may_acquire() {
            self.acquire().await;
        }
        self.respond(acknowledged)
    }

    fn deliveries(&self) -> impl Iterator<Item = &Arc<Delivery>> {
        self.targets.iter().filter_map(|target| target.delivery.as_ref().ok())
    }

    async fn await_loads(&self) {
        let deadline = Instant::now() + LOAD_WAIT;
        for target in self.targets.iter().filter(|target| target.is_new) {
            while let Ok(delivery) = &target.delivery {
                let change = delivery.next_change();
                if !delivery.is_loading() || timeout_at(deadline, change).await.is_err() {
                    break;
                }
            }
        }
    }

    /// With key order, a member that holds locks must soon be able to acknowledge them.
    fn shorten_wait(&mut self) {
        let member_id = &self.member.member_id;
        let uptime_ms = self.broker.node.host.clock.uptime_ms();
        if !self.settings.orders_keys {
            return;
        }

        let waits = self
            .deliveries()
            .filter_map(|it| it.inspect(|records| records.wait_max_ms(member_id, &self.settings, uptime_ms))?);
        if let Some(wait_ms) = waits.min() {
            self.deadline = self.deadline.min(Instant::now() + Duration::from_millis(wait_ms.unsigned_abs()));
        }
    }

    /// Waits until the fetch has locked records, a partition has failed, or the time has passed.
    async fn await_records(&mut self) {
        while self.may_acquire() {
            let changes: Vec<_> = self.deliveries().map(|delivery| Box::pin(delivery.next_change())).collect();
            let is_due =
                Instant::now() >= self.deadline || self.deliveries().any(|delivery| delivery.failure().is_some());
            if is_due || self.has_min_bytes() {
                self.acquire().await;
            }

            let is_satisfied =
                self.room.bytes > 0 || (self.bytes_min == 0 && self.targets.iter().any(|target| target.was_open));
            if is_due || is_satisfied {
                return;
            }
            let has_failed = changes.is_empty() || self.deliveries().count() < changes.len();
            if has_failed {
                if !self.targets.iter().any(Target::has_storage_error) {
                    return;
                }
                self.deadline = self.deadline.min(Instant::now() + STORAGE_ERROR_WAIT);
            }

            let _waiting = Counted::new(&self.broker.meters.waiting_fetches);
            let begun = Instant::now();
            let next_change =
                async { if changes.is_empty() { pending().await } else { drop(select_all(changes).await) } };
            let is_hurried = tokio::select! {
                biased;
                () = self.call.peer.hurried() => true,
                _ = timeout_at(self.deadline, next_change) => false,
            };
            self.awaited += begun.elapsed();
            // The member may have left, and a lock would count as a delivery.
            if is_hurried {
                return;
            }

            self.settings = deliveries::settings(&self.broker.node, &self.member.group_id);
        }
    }

    /// Whether the session and the login still exist, and the ACLs are unchanged. Otherwise the next request repeats
    /// all checks.
    fn may_acquire(&self) -> bool {
        self.call.access(&self.broker).fingerprint() == self.acl_fingerprint
            && self.broker.security.logins.revocation_of(&self.broker.node, &self.call.peer.identity).is_none()
            && self
                .broker
                .coordinators
                .deliveries
                .with_sessions(|sessions| sessions.is_current(&self.member, self.epoch))
    }

    fn has_min_bytes(&self) -> bool {
        let available = self.deliveries().map(|delivery| delivery.available_bytes(&self.settings));
        self.bytes_min <= 1 || available.fold(0, u64::saturating_add) >= self.bytes_min as u64
    }

    async fn acquire(&mut self) {
        if !self.room.demand.skips_lone_retries && self.must_yield() {
            self.room.demand.skips_lone_retries = true;
            self.fill_all().await;
            if self.room.bytes > 0 {
                return;
            }
            self.room.demand.skips_lone_retries = false;
        }
        self.fill_all().await;
    }

    /// Whether the other records of all partitions come before the retries without end.
    fn must_yield(&self) -> bool {
        let has_backlog = |delivery: &Arc<Delivery>| delivery.inspect(SharePartition::has_backlog) == Some(true);
        self.settings.retries_without_end() && (self.has_retried || self.deliveries().any(has_backlog))
    }

    async fn fill_all(&mut self) {
        for target in &mut self.targets {
            target.fill(&self.broker, &mut self.room, &self.settings, self.deadline + SKIP_WAIT).await;
        }
    }

    fn respond(mut self, acknowledged: Vec<(PartitionId, Result<(), ApiError>)>) -> Done {
        let subject = self.deliveries().next().map(|delivery| Arc::clone(&delivery.partition().log.id().topic));
        let mut partitions = self.reported();
        for (id, result) in acknowledged {
            let data = partitions.entry(id).or_insert_with(|| empty(id));
            (data.acknowledge_error_code, data.acknowledge_error_message) = code_and_message(result);
        }

        let topic = |(topic_id, partitions)| ShareFetchableTopicResponse { topic_id, partitions };
        let responses = by_topic(partitions).into_iter().map(topic).collect();
        let mut response = ShareFetchResponse {
            acquisition_lock_timeout_ms: self.settings.lock_duration_ms,
            responses,
            ..Default::default()
        };

        new_leaders::add_to_share_fetch(&self.broker, &self.call, &mut response);
        // Unlike a throttled Fetch, the response keeps its records.
        // They would stay locked, and lose one of their deliveries.
        if let Some(throttle) = &self.call.throttle {
            throttle.charge_bytes(self.room.bytes);
        }
        self.call.respond(&response).noting(|notes| {
            notes.subject = subject;
            notes.awaited = self.awaited;
        })
    }

    /// Returns the partitions that the session must report.
    fn reported(&mut self) -> BTreeMap<PartitionId, PartitionData> {
        let targets = std::mem::take(&mut self.targets).into_iter();
        let results: Vec<_> = targets.filter_map(|target| Some((target.id, target.into_data()?))).collect();
        self.broker.coordinators.deliveries.with_sessions(|sessions| {
            let mut report = sessions.reporter(&self.member);
            let reported = results.into_iter().filter(move |(id, (outcome, _))| report(*id, *outcome));
            let reported = reported.map(|(id, (_, data))| (id, data)).collect();
            if self.room.bytes > 0 {
                sessions.note_turn(&self.member, self.room.is_alone && self.settings.retries_without_end());
            }
            reported
        })
    }
}
