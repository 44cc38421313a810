//! The share sessions of this broker, and the partitions that it delivers to them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use config::ShareGroups;
use config::keys::group::*;
use coordinator::share_state::SharePartitionKey;
use diagnostics::{Fault, ReplicaFault};
use host::HashMap;
use host::threads::Mutex;
use meter::{Histogram, Scale};
use protocol::{ErrorCode, PartitionId};
use quota::{Slot, Slots};
use share_partition::{Departure, FINAL_EPOCH, INITIAL_EPOCH, Member, OffsetReset, Sessions, Settings};
use tokio::sync::Semaphore;

use super::dead_letters::DeadLetters;
use super::delivery::Delivery;
use super::persister::Persister;
use super::{dead_letters, driver};
use crate::coordinators::groups::Groups;
use crate::coordinators::topic_creation::TopicCreations;
use crate::node::Node;
use crate::partitions::replication::faults;
use crate::partitions::{Partition, Partitions};
use crate::security::Security;
use crate::security::access::Authorizer;
use crate::security::client_state::{Lease, Table};

/// The number of partitions that can keep a [`Window`](super::window::Window) between two fetches.
const WINDOWS_MAX: usize = 32;
/// The number of fetches of groups with key order that can decompress batches at the same time.
const DECOMPRESSIONS_MAX: usize = 4;
/// The memory of a session without its group id and its partitions.
const SESSION_BYTES: usize = 1_024;
/// The memory of a partition in a session.
const PARTITION_BYTES: usize = 64;

/// The state of share delivery on this broker.
pub(crate) struct Deliveries {
    pub(super) node: Arc<Node>,
    pub(super) partitions: Arc<Partitions>,
    pub(super) groups: Arc<Groups>,
    pub(super) persister: Arc<Persister>,
    pub(super) topic_creations: Arc<TopicCreations>,
    /// Counts the sessions, the keys, and the records of groups without sessions for their clients.
    pub(super) session_memory: Arc<Table>,
    pub(super) authorizer: Option<Arc<Authorizer>>,
    pub(crate) dead_letters: DeadLetters,
    /// Lock it before the state of a [`Delivery`].
    registry: Mutex<Registry>,
    pub(super) window_permits: Arc<Semaphore>,
    pub(super) decompression_permits: Arc<Semaphore>,
    pub(crate) meters: DeliveryMeters,
}

#[derive(Default)]
struct Registry {
    sessions: Sessions,
    /// The client and the memory of each session.
    leases: BTreeMap<Member, (Slot, Lease)>,
    /// The same sessions, by client.
    slots: Slots<Member>,
    groups: HashMap<Arc<str>, HashMap<PartitionId, Arc<Delivery>>>,
}

/// Counters for all share groups.
pub(crate) struct DeliveryMeters {
    /// Records, by [`AcknowledgeType`](share_partition::AcknowledgeType).
    pub(crate) acknowledged: [AtomicU64; 5],
    /// Partitions whose acknowledgements have failed.
    pub(crate) failed_acknowledgements: AtomicU64,
    pub(crate) load_time: Histogram,
}

impl Deliveries {
    pub(crate) fn new(
        node: &Arc<Node>,
        partitions: &Arc<Partitions>,
        groups: &Arc<Groups>,
        persister: &Arc<Persister>,
        topic_creations: &Arc<TopicCreations>,
        security: &Security,
    ) -> Deliveries {
        let meters = DeliveryMeters {
            acknowledged: Default::default(),
            failed_acknowledgements: AtomicU64::new(0),
            load_time: Histogram::new(Scale::DURATION),
        };

        Deliveries {
            node: Arc::clone(node),
            partitions: Arc::clone(partitions),
            groups: Arc::clone(groups),
            persister: Arc::clone(persister),
            topic_creations: Arc::clone(topic_creations),
            session_memory: Arc::clone(&security.client_state.share_sessions),
            authorizer: security.authorizer.clone(),
            dead_letters: DeadLetters::default(),
            registry: Mutex::new(Registry::default()),
            window_permits: Arc::new(Semaphore::new(WINDOWS_MAX)),
            decompression_permits: Arc::new(Semaphore::new(DECOMPRESSIONS_MAX)),
            meters,
        }
    }

    /// Reads or changes the sessions. Releases the locks of the sessions that have ended.
    pub(crate) fn with_sessions<R>(&self, change: impl FnOnce(&mut Sessions) -> R) -> R {
        self.with_registry(|registry| change(&mut registry.sessions))
    }

    /// Opens or continues a session, and changes its partitions with `update`. Returns the result of `update`.
    ///
    /// Fails with SHARE_SESSION_LIMIT_REACHED and ends the session if the client has no room for it.
    pub(crate) fn join<T>(
        &self,
        member: &Member,
        epoch: i32,
        slot: Slot,
        update: impl FnOnce(&mut Sessions) -> Vec<T>,
    ) -> Result<Vec<T>, ErrorCode> {
        self.with_registry(|registry| {
            match epoch {
                INITIAL_EPOCH => registry.open(&self.node, &self.session_memory, member, &slot)?,
                _ => registry.sessions.advance(member, epoch)?,
            }
            if epoch == FINAL_EPOCH {
                return Ok(Vec::new());
            }

            let partitions = update(&mut registry.sessions);
            let bytes = SESSION_BYTES + 3 * member.group_id.len() + partitions.len() * PARTITION_BYTES;
            if registry.leases.get_mut(member).is_some_and(|(_, lease)| lease.try_resize(bytes, &slot.holder)) {
                return Ok(partitions);
            }
            registry.sessions.close(member);
            Err(ErrorCode::ShareSessionLimitReached)
        })
    }

    fn with_registry<R>(&self, change: impl FnOnce(&mut Registry) -> R) -> R {
        let mut registry = self.registry.lock();
        let result = change(&mut registry);
        for Departure { group_id, member_id } in registry.sessions.take_departures() {
            if let Some(member_id) = member_id.clone() {
                registry.release(&Member { group_id: Arc::clone(&group_id), member_id });
            }
            let Some(group) = registry.groups.get(&group_id) else { continue };
            let settings = settings(&self.node, &group_id);
            let uptime_ms = self.node.host.clock.uptime_ms();
            let holds_retry = |delivery: &Arc<Delivery>| {
                member_id.as_ref().and_then(|id| delivery.inspect(|records| records.holds_lone_record(id)))
                    == Some(true)
            };
            let may_be_killed = settings.retries_without_end() && group.values().any(holds_retry);
            for delivery in group.values() {
                if may_be_killed {
                    delivery.note_death(uptime_ms);
                }
                delivery.note_departure(member_id.as_deref(), &settings, uptime_ms);
            }
        }
        result
    }

    /// Returns the delivery of a partition that this broker leads, if it exists.
    pub(crate) fn get(&self, group_id: &str, partition: &Arc<Partition>) -> Option<Arc<Delivery>> {
        self.registry.lock().get(group_id, partition)
    }

    /// Like [`get`](Deliveries::get), but starts to load the state if there is no delivery.
    /// The group must have a session.
    pub(crate) fn get_or_start(self: &Arc<Self>, group_id: &Arc<str>, partition: &Arc<Partition>) -> Arc<Delivery> {
        let mut registry = self.registry.lock();
        registry.get(group_id, partition).unwrap_or_else(|| {
            let id = id_of(partition);
            let key =
                SharePartitionKey { group_id: Arc::clone(group_id), topic_id: id.topic_id, partition: id.partition };
            let delivery = Arc::new(Delivery::new(key, Arc::clone(partition), &self.session_memory));
            registry.groups.entry(Arc::clone(group_id)).or_default().insert(id, Arc::clone(&delivery));
            tokio::spawn(driver::run(Arc::clone(self), Arc::clone(&delivery)));
            delivery
        })
    }

    /// Removes a delivery if it is idle and its group is unused.
    /// The next member then sees a reset or a deletion of the group.
    ///
    /// A delivery that must stay although its group is unused counts for its last client.
    pub(super) fn retire(&self, delivery: &Arc<Delivery>) -> bool {
        let mut registry = self.registry.lock();
        let is_unused = !registry.sessions.is_used(&delivery.key.group_id);
        let can_retire = is_unused && delivery.is_idle();
        delivery.charge_records(is_unused && !can_retire);
        if can_retire {
            registry.remove(delivery);
        }
        can_retire
    }

    pub(super) fn remove(&self, delivery: &Arc<Delivery>) {
        self.registry.lock().remove(delivery);
    }

    /// Returns a fault for each share partition whose dead letters fail.
    pub(crate) fn faults(&self, node_id: i32) -> Vec<ReplicaFault> {
        let failing = self.all().into_iter().filter(|delivery| delivery.state.lock().letter_error.is_some());
        failing.map(|delivery| faults::of_log(&delivery.partition().log, Fault::DeadLettersFail, node_id)).collect()
    }

    /// Returns all deliveries, in no particular order.
    pub(crate) fn all(&self) -> Vec<Arc<Delivery>> {
        self.registry.lock().groups.values().flat_map(HashMap::values).cloned().collect()
    }
}

impl Registry {
    /// If the broker has its maximum number of sessions, a client with more than its share loses a session.
    fn open(&mut self, node: &Node, memory: &Arc<Table>, member: &Member, slot: &Slot) -> Result<(), ErrorCode> {
        let sessions_max = node.config().share_groups.sessions_max;
        if self.sessions.count() >= sessions_max && !self.leases.contains_key(member) {
            self.sessions.close(self.slots.displaced_by(slot).ok_or(ErrorCode::ShareSessionLimitReached)?);
        }
        self.sessions.open(member, slot.connection_id, sessions_max)?;
        self.release(member);
        self.slots.insert(member, slot);
        self.leases.insert(member.clone(), (slot.clone(), memory.lease()));
        Ok(())
    }

    /// Frees the slot and the memory of a session.
    fn release(&mut self, member: &Member) {
        if let Some((slot, _)) = self.leases.remove(member) {
            self.slots.remove(member, &slot);
        }
    }

    fn get(&self, group_id: &str, partition: &Arc<Partition>) -> Option<Arc<Delivery>> {
        self.groups.get(group_id)?.get(&id_of(partition)).filter(|delivery| delivery.follow(partition)).cloned()
    }

    /// Keeps a successor of the delivery.
    fn remove(&mut self, delivery: &Arc<Delivery>) {
        let SharePartitionKey { group_id, topic_id, partition } = &delivery.key;
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let id = PartitionId::new(*topic_id, *partition);
        if group.get(&id).is_some_and(|current| Arc::ptr_eq(current, delivery)) {
            group.remove(&id);
        }
        if group.is_empty() {
            self.groups.remove(group_id);
        }
    }
}

fn id_of(partition: &Partition) -> PartitionId {
    PartitionId::new(partition.topic_id, partition.log.id().partition)
}

/// The controller has checked the text. A duration that overflows counts as the longest one.
fn parse_offset_reset(text: &str) -> OffsetReset {
    match text.strip_prefix("by_duration:") {
        Some(duration) => OffsetReset::ByDuration(config::iso_duration_ms(duration).unwrap_or(i64::MAX)),
        None if text == "earliest" => OffsetReset::Earliest,
        None => OffsetReset::Latest,
    }
}

/// Returns the current settings of a group: its own, or else the broker's defaults.
pub(crate) fn settings(node: &Node, group_id: &str) -> Settings {
    let defaults = &node.config().share_groups;
    let published = node.published();
    let own = published.image.configs.of_group(group_id);
    let text = |key| own.text(key).unwrap_or_else(|| key.default_text());

    // Unless a user has chosen a limit, only a dead letter may end the retries.
    let has_dead_letters = dead_letters::is_enabled(node, group_id);
    let chosen_limit = own.get(SHARE_DELIVERY_COUNT_LIMIT).flatten().or(defaults.deliveries_max);
    let limit = chosen_limit.or(has_dead_letters.then_some(ShareGroups::DELIVERIES_BEFORE_LETTER));

    Settings {
        lock_duration_ms: own.get(SHARE_RECORD_LOCK_DURATION_MS).unwrap_or(defaults.lock_duration_ms),
        deliveries_max: limit.and_then(|limit| i16::try_from(limit).ok()),
        locks_max: own.get(SHARE_PARTITION_MAX_RECORD_LOCKS).unwrap_or(defaults.locks_max),
        allows_renewal: own.get(SHARE_RENEW_ACKNOWLEDGE_ENABLE) != Some(false),
        reads_committed: text(SHARE_ISOLATION_LEVEL).eq_ignore_ascii_case("read_committed"),
        offset_reset: parse_offset_reset(text(SHARE_AUTO_OFFSET_RESET)),
        has_dead_letters,
        orders_keys: own.text(YEOUL_SHARE_ORDER) == Some("key"),
        retry_backoff_ms: config::backoff_steps_ms(text(YEOUL_SHARE_RETRY_BACKOFF_MS)).unwrap_or_default(),
    }
}
