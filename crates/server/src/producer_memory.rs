//! Limits the producer ids in the logs of this broker.
//!
//! The broker rejects the first batch of a producer, and never evicts a producer, because it could then append a retry again.
//! Replication, recovery and markers add producers without a check. A recount finds them, and frees the producers that have expired.

use std::sync::Arc;

use coordinator::transactions::Partitions;
use host::HashMap;
use host::threads::Mutex;
use protocol::ErrorCode;
use quota::Holder;
use storage::Log;

use crate::Broker;
use crate::client_state::Lease;

/// The state of a producer in a partition, with its lease.
const PRODUCER_BYTES: usize = 320;
/// The shortest pause between two recounts.
const RECOUNT_PAUSE_MS: i64 = 1_000;
/// Clients do not retry after this error. After a retriable error, a later batch could overtake the rejected one.
pub(crate) const NO_ROOM: ErrorCode = ErrorCode::PolicyViolation;
/// The message for [`NO_ROOM`].
pub(crate) const NO_ROOM_MESSAGE: &str = "the producers of this principal have used up their memory on the broker: reuse producers, or raise yeoul.state.producer.ids.bytes.max";

/// The leases of all producers.
#[derive(Default)]
pub(crate) struct ProducerMemory(Mutex<Leases>);

#[derive(Default)]
struct Leases {
    by_partition: HashMap<(Arc<str>, i32), LogLeases>,
    /// The uptime before which no recount starts.
    recount_at_ms: i64,
}

#[derive(Default)]
struct LogLeases {
    /// Each lease lasts at least until its uptime, even if the log does not know the producer.
    admitted: HashMap<i64, (Lease, i64)>,
    /// The producers without a known principal.
    loaded: Option<Lease>,
}

/// Fails with [`NO_ROOM`] if the producer is new in the log, and its holder has no room.
pub(crate) fn admit(
    broker: &Broker,
    log: &Log,
    producer_id: i64,
    holder: impl FnOnce() -> Holder,
) -> Result<(), ErrorCode> {
    if log.has_producer(producer_id) { Ok(()) } else { lease(broker, log, producer_id, &holder(), RECOUNT_PAUSE_MS) }
}

/// Like [`admit`], for the partitions of a transaction that this broker leads. Its markers add the producer even without a batch.
pub(crate) fn admit_markers(
    broker: &Broker,
    partitions: &Partitions,
    producer_id: i64,
    holder: &Holder,
) -> Result<(), ErrorCode> {
    let timeout_ms = broker.config().transactions.timeout_max_ms.into();
    let led = partitions.iter().filter_map(|(topic, number)| broker.partition_by_name(topic, *number).ok());
    led.filter(|partition| !partition.log.has_producer(producer_id))
        .try_for_each(|partition| lease(broker, &partition.log, producer_id, holder, timeout_ms))
}

/// Brings the table up to date, unless that has just happened.
pub(crate) fn recount(broker: &Broker) {
    broker.producer_memory.0.lock().recount(broker);
}

fn lease(broker: &Broker, log: &Log, producer_id: i64, holder: &Holder, for_ms: i64) -> Result<(), ErrorCode> {
    let mut leases = broker.producer_memory.0.lock();
    leases.recount(broker);
    let admitted = &mut leases.by_partition.entry(key_of(log)).or_default().admitted;
    if admitted.contains_key(&producer_id) {
        return Ok(());
    }
    let mut lease = broker.client_state.producer_ids.lease();
    if !lease.try_resize(PRODUCER_BYTES, holder) {
        return Err(NO_ROOM);
    }
    admitted.insert(producer_id, (lease, broker.host.clock.uptime_ms() + for_ms));
    Ok(())
}

fn key_of(log: &Log) -> (Arc<str>, i32) {
    (Arc::clone(&log.id().topic), log.id().partition)
}

impl Leases {
    fn recount(&mut self, broker: &Broker) {
        let uptime_ms = broker.host.clock.uptime_ms();
        if uptime_ms < self.recount_at_ms {
            return;
        }
        self.recount_at_ms = uptime_ms + RECOUNT_PAUSE_MS;
        // The leases of deleted logs remain in the old map.
        let mut old = std::mem::take(&mut self.by_partition);
        for log in broker.directories.online().flat_map(|opened| opened.dir.logs()) {
            let mut leases = old.remove(&key_of(&log)).unwrap_or_default();
            leases.recount(broker, &log, uptime_ms);
            if leases.loaded.is_some() || !leases.admitted.is_empty() {
                self.by_partition.insert(key_of(&log), leases);
            }
        }
    }
}

impl LogLeases {
    fn recount(&mut self, broker: &Broker, log: &Log, uptime_ms: i64) {
        let count = log.producer_count();
        if count == self.admitted.len() + self.loaded.as_ref().map_or(0, Lease::bytes) / PRODUCER_BYTES {
            return;
        }
        self.admitted.retain(|id, (_, until_ms)| uptime_ms < *until_ms || log.has_producer(*id));
        self.admitted.shrink_to(2 * self.admitted.len());
        self.loaded = (count > self.admitted.len()).then(|| {
            let mut lease = broker.client_state.producer_ids.lease();
            lease.resize((count - self.admitted.len()) * PRODUCER_BYTES, None);
            lease
        });
    }
}
