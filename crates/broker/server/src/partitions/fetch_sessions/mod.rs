//! Fetch sessions (KIP-227): the broker remembers what a client fetches, so that requests and responses contain only
//! changes. Pure, except for `sessionless` and the task in `expiry`: the caller passes the time and random numbers.

pub(crate) mod expiry;

mod cache;
mod parking;
mod sessionless;

use std::sync::Arc;

use host::HashMap;
use host::threads::Mutex;
use indexmap::IndexMap;
use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::FetchPartition;
use protocol::messages::fetch_response::FetchableTopicResponse;
use protocol::{ErrorCode, Principal, Uuid};
use quota::Slot;

use self::cache::Cache;
pub(crate) use self::parking::{Changes, Subscription};
pub(crate) use self::sessionless::{Conditions, Sessionless};
use crate::security::client_state::{Lease, Table};

/// The first version whose response can report a diverging epoch.
const DIVERGING_EPOCH_SINCE: i16 = 12;
/// The first version that identifies topics by id.
pub(crate) const TOPIC_IDS_SINCE: i16 = 13;
/// Requests a new session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// Closes the session in the request. No new one is created.
const FINAL_EPOCH: i32 = -1;
/// `min.incremental.fetch.session.eviction.ms`: a session that was used more recently is not evicted.
pub(crate) const UNUSED_MIN_MS: i64 = 120_000;
/// The memory of a session without its partitions.
const SESSION_BYTES: usize = 1024;
/// The watch of a partition, and its share of the unused capacity of the maps.
const PARTITION_OVERHEAD_BYTES: usize = 160;

/// A topic, identified as in the request.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum TopicKey {
    Name(Arc<str>),
    Id(Uuid),
}

impl TopicKey {
    /// Returns the name and the id for a response. One of them is empty.
    pub(crate) fn fields(&self) -> (&str, Uuid) {
        match self {
            TopicKey::Name(name) => (name, Uuid::ZERO),
            TopicKey::Id(id) => ("", *id),
        }
    }

    /// Returns the topic's entry in a response, without partitions.
    pub(crate) fn response(&self) -> FetchableTopicResponse {
        let (topic, topic_id) = self.fields();
        FetchableTopicResponse { topic: topic.to_owned(), topic_id, partitions: Vec::new() }
    }
}

/// A topic and a partition number.
pub(crate) type PartitionKey = (TopicKey, i32);

/// The request for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestedPartition {
    pub(crate) fetch_offset: i64,
    pub(crate) bytes_max: usize,
    pub(crate) current_leader_epoch: i32,
    pub(crate) last_fetched_epoch: i32,
    /// The log start offset of a follower.
    pub(crate) log_start_offset: i64,
    /// The high watermark of a follower that waits for a higher value (KIP-1166). Otherwise `i64::MAX`.
    pub(crate) high_watermark: i64,
}

impl RequestedPartition {
    /// Whether this high watermark lets the follower serve more of its records to consumers.
    pub(crate) fn awaits(&self, high_watermark: i64) -> bool {
        high_watermark.min(self.fetch_offset) > self.high_watermark
    }
}

/// The state of a partition that the last response contained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentPartition {
    pub(crate) high_watermark: i64,
    pub(crate) log_start_offset: i64,
    pub(crate) has_records: bool,
    /// Whether the client cannot continue here, because of an error, a diverging epoch or a preferred read replica.
    pub(crate) has_failed: bool,
}

struct Remembered {
    requested: RequestedPartition,
    high_watermark: i64,
    log_start_offset: i64,
    /// The number of responses in a row that omitted the partition.
    idle_responses: u8,
    subscription: Option<Subscription>,
}

impl Remembered {
    fn new(requested: RequestedPartition) -> Remembered {
        Remembered { requested, high_watermark: -1, log_start_offset: -1, idle_responses: 0, subscription: None }
    }

    fn note_activity(&mut self) {
        self.idle_responses = 0;
        self.subscription = None;
    }

    /// Stores the state that the response contains, and returns whether it differs from the last one.
    fn note(&mut self, sent: &SentPartition) -> bool {
        let failed = sent.has_failed;
        let changed = failed
            || sent.has_records
            || sent.high_watermark != self.high_watermark
            || sent.log_start_offset != self.log_start_offset;
        self.log_start_offset = sent.log_start_offset;
        // After an error, the next response must contain the partition.
        self.high_watermark = if failed { -1 } else { sent.high_watermark };
        self.idle_responses = self.idle_responses.saturating_add(1);
        if changed {
            self.note_activity();
        }
        changed
    }
}

/// The client that sends a request.
#[derive(Clone, Copy)]
pub(crate) struct Owner<'a> {
    /// Only the principal that created a session can use or close it.
    pub(crate) principal: &'a Principal,
    /// Changes with the ACLs, and with the groups of the user.
    /// The session then reads its parked partitions again, so that the broker checks them.
    pub(crate) acl_fingerprint: u128,
    pub(crate) slot: &'a Slot,
}

/// A client's fetch session.
pub(crate) struct Session {
    id: i32,
    principal: Principal,
    lease: Lease,
    acl_fingerprint: u128,
    /// The epoch that the next request must contain.
    next_epoch: i32,
    /// The version of the last request.
    version: i16,
    follower_id: Option<i32>,
    last_used_ms: i64,
    partitions: IndexMap<PartitionKey, Remembered>,
    /// The idle partitions. Fetches do not read them.
    parked: HashMap<PartitionKey, Remembered>,
    changes: Changes,
}

/// A request, completed from its session.
#[derive(Default)]
pub(crate) struct Plan {
    /// None for a client without a session.
    pub(crate) session: Option<Arc<Mutex<Session>>>,
    /// The parked partitions of a consumer without a session.
    pub(crate) sessionless: Option<Box<Sessionless>>,
    /// The id of the session, or 0.
    pub(crate) session_id: i32,
    /// Whether the response omits unchanged partitions.
    pub(crate) is_incremental: bool,
    /// In the order in which they are read.
    pub(crate) partitions: Vec<(PartitionKey, RequestedPartition)>,
}

/// All fetch sessions of a broker.
pub(crate) struct FetchSessions {
    sessions_max: usize,
    table: Arc<Table>,
    sessions: Mutex<Cache>,
    /// By connection id. A fetch takes its entry until it responds.
    sessionless: Mutex<HashMap<u64, Box<Sessionless>>>,
}

impl FetchSessions {
    /// Creates an empty cache for this many sessions (`max.incremental.fetch.session.cache.slots`).
    pub(crate) fn new(sessions_max: usize, table: Arc<Table>) -> FetchSessions {
        FetchSessions { sessions_max, table, sessions: Mutex::default(), sessionless: Mutex::default() }
    }

    /// Finds or creates the session of a request. `draw` is a random number for the id of a new session.
    pub(crate) fn begin(
        &self,
        request: &FetchRequest,
        version: i16,
        owner: Owner<'_>,
        uptime_ms: i64,
        draw: u64,
    ) -> Result<Plan, ErrorCode> {
        if request.session_epoch == FINAL_EPOCH || request.session_epoch == INITIAL_EPOCH {
            if self.find(request.session_id, owner).is_some() {
                self.sessions.lock().remove(request.session_id);
            }

            let partitions: Vec<_> = requested_partitions(request, version).collect();
            let session = if request.session_epoch == INITIAL_EPOCH {
                self.make(&partitions, version, owner, uptime_ms, follower_id(request), draw)
            } else {
                None
            };
            let session_id = session.as_ref().map_or(0, |session| session.lock().id);
            return Ok(Plan { session, session_id, partitions, ..Plan::default() });
        }

        self.resume(request, version, owner, uptime_ms)
    }

    /// Removes a session. Its client then starts with a full request.
    pub(crate) fn close(&self, session_id: i32) {
        self.sessions.lock().remove(session_id);
    }

    /// Ends the watches of unused sessions, which slow down appends and keep deleted logs in memory. A consumer can
    /// still continue. Also forgets the parked partitions of each connection that has no fetch in progress.
    pub(crate) fn release_unused(&self, uptime_ms: i64) {
        let _dropped_without_lock = std::mem::take(&mut *self.sessionless.lock());
        let is_unused = |session: &Session| uptime_ms.saturating_sub(session.last_used_ms) > UNUSED_MIN_MS;
        self.sessions.lock().remove_followers(is_unused);

        let all = self.sessions.lock().all();
        for session in all {
            let mut session = session.lock();
            if is_unused(&session) {
                session.unpark_all();
            }
        }
    }

    fn find(&self, id: i32, owner: Owner<'_>) -> Option<Arc<Mutex<Session>>> {
        let known = self.sessions.lock().get(id).cloned();
        known.filter(|session| session.lock().principal == *owner.principal)
    }

    fn resume(
        &self,
        request: &FetchRequest,
        version: i16,
        owner: Owner<'_>,
        uptime_ms: i64,
    ) -> Result<Plan, ErrorCode> {
        let shared = self.find(request.session_id, owner).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let mut session = shared.lock();
        if session.next_epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if (session.version >= TOPIC_IDS_SINCE) != (version >= TOPIC_IDS_SINCE) {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }

        if std::mem::replace(&mut session.acl_fingerprint, owner.acl_fingerprint) != owner.acl_fingerprint {
            session.unpark_all();
        }
        let count = session.partition_count();
        session.update(request, version);
        let has_other_partitions = session.partition_count() != count || !request.forgotten_topics_data.is_empty();
        if !session.try_version(version) || (has_other_partitions && !session.try_count(owner)) {
            drop(session);
            self.close(request.session_id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }

        session.next_epoch = epoch_after(session.next_epoch);
        session.last_used_ms = uptime_ms;
        let partitions: Vec<_> = session.partitions.iter().map(|(key, known)| (key.clone(), known.requested)).collect();
        let is_empty = partitions.is_empty() && session.parked.is_empty();
        drop(session);

        if is_empty {
            self.sessions.lock().remove(request.session_id);
            return Ok(Plan::default());
        }

        let session_id = request.session_id;
        Ok(Plan { session: Some(shared), session_id, is_incremental: true, partitions, sessionless: None })
    }

    fn make(
        &self,
        partitions: &[(PartitionKey, RequestedPartition)],
        version: i16,
        owner: Owner<'_>,
        uptime_ms: i64,
        follower_id: Option<i32>,
        draw: u64,
    ) -> Option<Arc<Mutex<Session>>> {
        let mut sessions = self.sessions.lock();
        if let Some((follower_id, (key, _))) = follower_id.zip(partitions.first()) {
            // A follower cannot close a session after a restart, or if it missed the response with the id.
            sessions.remove_followers(|session| session.replicates(follower_id, key));
        }

        let bytes = session_bytes(partitions.iter().map(|(key, _)| key));
        while self.table.room(&owner.slot.holder) < bytes && sessions.evict_unused(uptime_ms, UNUSED_MIN_MS) {}
        let mut lease = self.table.lease();
        if !try_resize(&mut lease, bytes, follower_id, owner) {
            return None;
        }

        // A follower fetches far more often than a consumer, so it evicts any session.
        let unused_min_ms = if follower_id.is_some() { -1 } else { UNUSED_MIN_MS };
        if sessions.len() >= self.sessions_max && !sessions.evict_unused(uptime_ms, unused_min_ms) {
            let displaced = sessions.displaced_by(owner.slot)?;
            sessions.remove(displaced);
        }

        let mut id = (draw as i32 & i32::MAX).max(1);
        while sessions.get(id).is_some() {
            id = epoch_after(id);
        }
        let remembered = partitions.iter().map(|(key, requested)| (key.clone(), Remembered::new(*requested)));
        let session = Session {
            id,
            principal: owner.principal.clone(),
            lease,
            acl_fingerprint: owner.acl_fingerprint,
            next_epoch: 1,
            version,
            follower_id,
            last_used_ms: uptime_ms,
            partitions: remembered.collect(),
            parked: HashMap::default(),
            changes: Changes::default(),
        };
        Some(sessions.insert(session, owner.slot))
    }
}

/// Returns the broker id of the follower that sent a request, or `None` for a consumer.
pub(crate) fn follower_id(request: &FetchRequest) -> Option<i32> {
    Some(request.replica_id.max(request.replica_state.replica_id)).filter(|id| *id >= 0)
}

/// Returns the most memory that a session needs for a partition, in bytes.
pub(crate) fn remembered_bytes((topic, _): &PartitionKey) -> usize {
    let name_bytes = if let TopicKey::Name(name) = topic { name.len() } else { 0 };
    size_of::<(PartitionKey, Remembered)>() + name_bytes
}

fn session_bytes<'a>(keys: impl Iterator<Item = &'a PartitionKey>) -> usize {
    SESSION_BYTES + keys.map(|key| remembered_bytes(key) + PARTITION_OVERHEAD_BYTES).sum::<usize>()
}

/// The session of a follower counts for the broker, but always has room.
fn try_resize(lease: &mut Lease, bytes: usize, follower_id: Option<i32>, owner: Owner<'_>) -> bool {
    if follower_id.is_some() {
        lease.resize(bytes, None);
    }
    lease.try_resize(bytes, &owner.slot.holder)
}

/// Returns the next positive number.
pub(crate) fn epoch_after(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

impl Session {
    fn partition_count(&self) -> usize {
        self.partitions.len() + self.parked.len()
    }

    /// Counts the current partitions. Returns false if they have no room.
    fn try_count(&mut self, owner: Owner<'_>) -> bool {
        let bytes = session_bytes(self.partitions.keys().chain(self.parked.keys()));
        try_resize(&mut self.lease, bytes, self.follower_id, owner)
    }

    /// Whether this follower fetches the partition here. A follower uses a single session for each partition.
    fn replicates(&self, follower_id: i32, key: &PartitionKey) -> bool {
        self.follower_id == Some(follower_id) && (self.partitions.contains_key(key) || self.parked.contains_key(key))
    }

    /// Continues in this version. Returns false if its responses could not report that a remembered epoch diverges.
    fn try_version(&mut self, version: i16) -> bool {
        let previous = std::mem::replace(&mut self.version, version);
        let loses_epochs = previous >= DIVERGING_EPOCH_SINCE && version < DIVERGING_EPOCH_SINCE;
        let mut all = self.partitions.values().chain(self.parked.values());
        !loses_epochs || all.all(|known| known.requested.last_fetched_epoch < 0)
    }

    /// Applies the changes in a request.
    fn update(&mut self, request: &FetchRequest, version: i16) {
        self.unpark_changed();
        for (key, requested) in requested_partitions(request, version) {
            self.unpark(&key);
            match self.partitions.get_mut(&key) {
                Some(known) => known.requested = requested,
                None => drop(self.partitions.insert(key, Remembered::new(requested))),
            }
        }

        let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
            let key = topic_key(version, &topic.topic, topic.topic_id);
            topic.partitions.iter().map(move |number| (key.clone(), *number))
        });
        let forgotten: host::HashSet<PartitionKey> = forgotten.collect();
        if !forgotten.is_empty() {
            for key in forgotten.iter() {
                drop(self.parked.remove(key));
            }
            self.partitions.retain(|key, _| !forgotten.contains(key));
        }
    }

    /// Stores the state of each partition in the plan, and returns which of them the response must contain.
    ///
    /// Moves partitions with records to the end, so that the next fetch reads the others first.
    pub(crate) fn note(&mut self, sent: &[(PartitionKey, SentPartition)]) -> Vec<bool> {
        let mut with_records = host::HashSet::default();
        let changed = sent.iter().map(|(key, sent)| {
            let Some(known) = self.partitions.get_mut(key) else { return true };
            if sent.has_records {
                with_records.insert(key);
            }
            known.note(sent)
        });
        let changed = changed.collect();

        if (1..self.partitions.len()).contains(&with_records.len()) {
            let moved: Vec<_> = self.partitions.extract_if(.., |key, _| with_records.contains(key)).collect();
            self.partitions.extend(moved);
        }
        changed
    }
}

/// Returns the partitions that a request contains. If a partition occurs several times, the last one counts.
fn requested_partitions(
    request: &FetchRequest,
    version: i16,
) -> impl Iterator<Item = (PartitionKey, RequestedPartition)> {
    let partitions = request.topics.iter().flat_map(move |topic| {
        let key = topic_key(version, &topic.topic, topic.topic_id);
        topic.partitions.iter().map(move |partition| ((key.clone(), partition.partition), requested(partition)))
    });
    partitions.collect::<IndexMap<_, _>>().into_iter()
}

fn topic_key(version: i16, name: &str, id: Uuid) -> TopicKey {
    if version >= TOPIC_IDS_SINCE { TopicKey::Id(id) } else { TopicKey::Name(name.into()) }
}

fn requested(partition: &FetchPartition) -> RequestedPartition {
    RequestedPartition {
        fetch_offset: partition.fetch_offset,
        bytes_max: usize::try_from(partition.partition_max_bytes).unwrap_or(0),
        current_leader_epoch: partition.current_leader_epoch,
        last_fetched_epoch: partition.last_fetched_epoch,
        log_start_offset: partition.log_start_offset,
        high_watermark: partition.high_watermark,
    }
}

#[cfg(test)]
mod tests;
