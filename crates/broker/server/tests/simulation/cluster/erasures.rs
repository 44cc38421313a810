//! A client that erases records. A broker that lists an erasure must hide its records, and each accepted erasure must
//! complete.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use host::Random;
use protocol::messages::fetch_response::{AbortedTransaction, PartitionData};
use protocol::messages::{
    DescribeErasuresRequest, DescribedErasure, EraseRecordsRequest, ErasureEntry, ErasurePlace, UnregisterBrokerRequest,
};
use protocol::records::{BatchHeader, Record, key_hash};
use protocol::{ErrorCode, Uuid};
use tracing::{debug, info};

use super::administrator::TEMPORARY_TOPIC;
use super::clients::{Clients, log_start};
use super::connections::{Connections, Leader, accepted, succeeded};
use super::events::Event;
use super::features::Feature;
use super::unclean::UNCLEAN_TOPIC;
use crate::clients::TOPIC;
use crate::history::{records_of, verified_batches};
use crate::support::fetch;
use crate::world::now_ms;

type Batch = (BatchHeader, Bytes);

#[derive(Clone, Copy, Debug)]
pub struct Partition {
    pub topic: &'static str,
    topic_id: Uuid,
    pub number: i32,
}

/// A record that the client has selected.
#[derive(Clone)]
pub struct Target {
    pub record: Record,
    pub leader_epoch: i32,
    pub with_older_values: bool,
}

pub struct Erasure {
    pub partition: Partition,
    pub targets: Vec<Target>,
    requested_ms: i64,
    is_accepted: bool,
    /// After the completion: the nodes that have confirmed.
    pub confirmed_by: Option<BTreeSet<i32>>,
}

#[derive(Default)]
pub struct Erasures {
    pub requested: RefCell<BTreeMap<Uuid, Erasure>>,
    /// Each broker with each erasure that it has listed, in the order of the responses.
    listings: RefCell<Vec<(i32, Uuid)>>,
    /// Whether an erasure has completed since the last search of the disks.
    pub has_new_receipt: Cell<bool>,
    /// A scenario waits for an erasure, so the operator skips no round.
    pub is_awaited: Cell<bool>,
}

impl Target {
    /// Compares whole records and keys, so that it shares no mistake with the broker. A producer knows no leader epoch.
    pub fn covers(&self, header: &BatchHeader, record: &Record) -> bool {
        let epoch = header.partition_leader_epoch;
        let is_older = record.key == self.record.key && record.offset <= self.record.offset;
        let is_same = *record == self.record && [-1, self.leader_epoch].contains(&epoch);
        is_same || (self.with_older_values && is_older && epoch <= self.leader_epoch)
    }

    fn entry(&self, Partition { topic_id, number, .. }: Partition) -> ErasureEntry {
        let Record { offset, timestamp, ref key, .. } = self.record;
        let key_hash = key.as_ref().filter(|_| self.with_older_values).map(|key| key_hash(topic_id, key));
        let leader_epoch = self.leader_epoch;
        let key_hash = key_hash.unwrap_or_default();
        ErasureEntry { partition: number, offset, leader_epoch, timestamp, key_hash, ..Default::default() }
    }
}

impl Erasure {
    pub fn covers(&self, partition: (&str, i32), header: &BatchHeader, record: &Record) -> bool {
        (self.partition.topic, self.partition.number) == partition
            && self.targets.iter().any(|target| target.covers(header, record))
    }
}

impl Erasures {
    pub async fn run(&self, mut connections: Connections<'_>) {
        let clients = connections.clients;
        connections.client_id = client::REPORT_CLIENT_ID;
        // Each erasure causes a checkpoint, so frequent ones would leave little in the journals.
        let one_in = clients.any_of(&[2, 4, 12]);
        let mut newest = None;
        while clients.continues_after(600).await {
            if self.is_awaited.get() || clients.random.below(one_in) == 0 {
                newest = self.erase(&mut connections).await.or(newest);
            }
            if let Some(newest) = newest {
                self.probe(&mut connections, newest).await;
            }
        }
    }

    /// Waits until a broker lists all accepted erasures as complete.
    pub async fn await_receipts(&self, mut connections: Connections<'_>) {
        connections.client_id = client::REPORT_CLIENT_ID;
        let are_complete = async |connections: &mut Connections<'_>| {
            let listed = self.list(connections, connections.clients.any_broker()).await?;
            // A node that was cut off can register after its removal, just before it stops.
            // The receipt advises a second removal.
            let awaits = |id: &i32| {
                listed.iter().flat_map(|it| &it.places).any(|it| it.node_id == *id && it.obstacle.contains("is down"))
            };
            if let Some(broker_id) = connections.clients.retired.get().filter(awaits) {
                connections.ask_any_broker(&UnregisterBrokerRequest { broker_id }, 0).await?;
            }
            let accepted = self.requested.borrow().values().filter(|erasure| erasure.is_accepted).count();
            (listed.iter().filter(|erasure| erasure.completed_ms >= 0).count() == accepted).then_some(())
        };
        connections.retry(are_complete).await;
    }

    /// Whether the client has requested the erasure of a record by this time.
    pub fn explain(&self, partition: (&str, i32), header: &BatchHeader, record: &Record, time_ms: i64) -> bool {
        self.requested.borrow().values().any(|it| it.requested_ms <= time_ms && it.covers(partition, header, record))
    }

    /// Returns the erasures that are complete, or that this broker has listed.
    pub fn hidden_by(&self, broker: i32) -> Vec<Uuid> {
        let requested = self.requested.borrow();
        let listings = self.listings.borrow();
        let hidden = listings.iter().filter(|(by, id)| *by == broker || requested[id].confirmed_by.is_some());
        hidden.map(|(_, id)| *id).collect()
    }

    pub fn listing_count(&self) -> usize {
        self.listings.borrow().len()
    }

    /// Checks the response to a request that began after this number of listings. A restart of the broker is no excuse.
    pub fn check_hidden(&self, broker: i32, listing_count: usize, partition: (&str, i32), bytes: &Bytes) {
        let requested = self.requested.borrow();
        let listings = self.listings.borrow();
        let listed = listings[..listing_count].iter().filter(|(by, _)| *by == broker);
        let listed = Vec::from_iter(listed.map(|(_, id)| &requested[id]));
        if listed.is_empty() {
            return;
        }
        for (header, batch) in verified_batches(bytes).expect("a fetch returns intact batches") {
            for record in records_of(&batch) {
                assert!(
                    !listed.iter().any(|erasure| erasure.covers(partition, &header, &record)),
                    "broker {broker} has listed the erasure of offset={} in {partition:?}, but returns the record",
                    record.offset
                );
            }
        }
    }

    /// Returns the id of a new erasure.
    async fn erase(&self, connections: &mut Connections<'_>) -> Option<Uuid> {
        let clients = connections.clients;
        let (partition, targets) = select(connections).await?;
        let erasure_id = Uuid(std::array::from_fn(|_| clients.random.next_u64() as u8));
        let entries = Vec::from_iter(targets.iter().map(|target| target.entry(partition)));
        info!(%erasure_id, partition.topic, ?entries, "the operator erases records");
        if partition.topic == TOPIC {
            clients.history.erased.borrow_mut().extend(entries.iter().map(|entry| (entry.partition, entry.offset)));
        }
        let erasure = Erasure { partition, targets, requested_ms: now_ms(), is_accepted: false, confirmed_by: None };
        self.requested.borrow_mut().insert(erasure_id, erasure);
        let topic_id = partition.topic_id;
        let topic_name = partition.topic.to_owned();
        let request = EraseRecordsRequest { erasure_id, topic_id, topic_name, entries, ..Default::default() };
        let attempt = async |connections: &mut Connections<'_>| {
            let response = connections.ask_any_broker(&request, 0).await?;
            debug!(?response, "the operator has requested an erasure");
            match ErrorCode::from(response.error_code) {
                ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::InconsistentTopicId
                | ErrorCode::OffsetOutOfRange
                    if partition.topic == TEMPORARY_TOPIC =>
                {
                    Some(false)
                }
                _ => accepted("EraseRecords", response.error_code, &[]).map(|()| true),
            }
        };
        let is_accepted = connections.retry(attempt).await;
        self.requested.borrow_mut().get_mut(&erasure_id)?.is_accepted = is_accepted;
        Some(erasure_id)
    }

    /// Asks a broker for an erased record. The consumers have usually passed it.
    async fn probe(&self, connections: &mut Connections<'_>, newest: Uuid) -> Option<()> {
        let clients = connections.clients;
        let broker = connections.clients.any_broker();
        let listed = self.list(connections, broker).await.filter(|listed| !listed.is_empty())?;
        let id = clients.any_of(&[newest, clients.any_of(&listed).request.erasure_id]);
        let (partition, offset) =
            self.requested.borrow().get(&id).map(|it| (it.partition, it.targets[0].record.offset))?;
        let (_, batches) = read(connections, broker, partition, offset - clients.any_of(&[0, 0, 3])).await?;
        let is_pending = listed.iter().any(|it| it.request.erasure_id == id && it.completed_ms < 0);
        clients.events.add_if(is_pending && !batches.is_empty(), Event::ReadDuringErasure);
        Some(())
    }

    async fn list(&self, connections: &mut Connections<'_>, broker: i32) -> Option<Vec<DescribedErasure>> {
        let response = connections.request(broker, &DescribeErasuresRequest::default(), 0).await?;
        accepted("DescribeErasures", response.error_code, &[])?;
        for listed in response.erasures.iter() {
            self.add_listing(broker, listed);
        }
        Some(response.erasures)
    }

    fn add_listing(&self, broker: i32, DescribedErasure { request, completed_ms, places, .. }: &DescribedErasure) {
        let id = request.erasure_id;
        let mut requested = self.requested.borrow_mut();
        let erasure = requested.get_mut(&id).expect("only this client erases");
        erasure.is_accepted = true;
        if !self.listings.borrow().contains(&(broker, id)) {
            self.listings.borrow_mut().push((broker, id));
        }
        for place in places.iter().filter(|place| place.is_pending()) {
            debug!(broker, %id, place.node_id, place.obstacle, "an erasure is pending");
        }
        if *completed_ms >= 0 && erasure.confirmed_by.is_none() {
            info!(broker, %id, "the operator has the receipt of an erasure");
            let confirmed = places.iter().filter(|place| place.state == ErasurePlace::ERASED);
            erasure.confirmed_by = Some(confirmed.map(|place| place.node_id).collect());
            self.has_new_receipt.set(true);
        }
    }
}

/// Reads some batches from a leader, often the newest ones, and selects some of their records.
async fn select(connections: &mut Connections<'_>) -> Option<(Partition, Vec<Target>)> {
    let clients = connections.clients;
    let (topic, number) = any_partition(connections.clients);
    let described = connections.describe(clients.any_broker(), topic).await?;
    let known = described.partitions.iter().find(|known| known.partition_index == number && known.leader_id >= 0)?;
    let leader = Leader { id: known.leader_id, epoch: known.leader_epoch };
    let partition = Partition { topic, topic_id: described.topic_id, number };
    let start = log_start(connections, leader, (topic, number)).await?;
    let end = read(connections, leader.id, partition, start).await?.0.high_watermark;
    let offset = start.max(end - 1 - clients.random.below(clients.any_of(&[1, 10, 100])) as i64);
    let (fetched, batches) = read(connections, leader.id, partition, offset).await?;
    let aborted = fetched.aborted_transactions.unwrap_or_default();
    let mut targets = Vec::new();
    for (header, batch) in batches.iter().filter(|(header, _)| !header.is_control()).take(clients.any_of(&[1, 1, 4])) {
        let with_older_values = is_compacted(clients, topic) && !is_aborted(header, &batches, &aborted);
        let target = |record| Target { record, leader_epoch: header.partition_leader_epoch, with_older_values };
        targets.extend(records_of(batch).filter(|_| clients.random.below(4) > 0).map(target));
    }
    (!targets.is_empty()).then_some((partition, targets))
}

fn any_partition(clients: &Clients) -> (&'static str, i32) {
    let optional = [(Feature::UncleanElections, UNCLEAN_TOPIC), (Feature::Deletions, TEMPORARY_TOPIC)];
    let optional = optional.into_iter().filter(|(feature, _)| clients.has(*feature)).map(|(_, topic)| (topic, 0));
    clients.any_of(&Vec::from_iter(optional.chain([(TOPIC, 0), (TOPIC, clients.any_partition())])))
}

fn is_compacted(clients: &Clients, topic: &str) -> bool {
    clients.history.cleanup.is_compacted && topic != TEMPORARY_TOPIC
}

fn is_aborted(header: &BatchHeader, batches: &[Batch], aborted: &[AbortedTransaction]) -> bool {
    let markers = batches.iter().map(|(it, _)| it).filter(|it| it.is_control() && it.producer_id == header.producer_id);
    let previous = markers.map(|marker| marker.base_offset).filter(|offset| *offset < header.base_offset).max();
    let starts = previous.map_or(0, |marker| marker + 1)..=header.base_offset;
    aborted.iter().any(|it| it.producer_id == header.producer_id && starts.contains(&it.first_offset))
}

/// Reads a leader or a follower. In a compacted topic, it stops at an open transaction, which nobody may erase there.
async fn read(
    connections: &mut Connections<'_>,
    broker: i32,
    Partition { topic, topic_id, number }: Partition,
    offset: i64,
) -> Option<(PartitionData, Vec<Batch>)> {
    let clients = connections.clients;
    let mut request = fetch(topic, number, offset, 0);
    request.isolation_level = is_compacted(clients, topic).into();
    request.topics[0].topic_id = topic_id;
    request.topics[0].partitions[0].partition_max_bytes = 8_000;
    let fetched = connections.request(broker, &request, 13).await?.responses.pop()?.partitions.pop()?;
    let is_gone = matches!(fetched.error_code.into(), ErrorCode::OffsetOutOfRange | ErrorCode::InconsistentTopicId);
    (!is_gone).then(|| succeeded("Fetch", fetched.error_code))??;
    let bytes = connections.received(broker, (topic, number), &fetched.records);
    let batches = verified_batches(bytes).expect("a fetch returns intact batches");
    if let Some((first, _)) = batches.first().filter(|_| topic == TOPIC) {
        clients.history.add_batches(number, offset.min(first.base_offset), bytes);
    }
    Some((fetched, batches))
}
