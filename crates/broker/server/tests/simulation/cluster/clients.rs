//! The producers and consumers of a cluster. They repeat failed requests, and check each response against the history.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use host::Random;
use host::sim::{SeededRandom, SimDisk};
use host::threads::uptime;
use net::SimulatedNetwork;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::messages::{
    CreateTopicsRequest, InitProducerIdRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest, ProduceRequest,
};
use protocol::{ErrorCode, Uuid};
use storage::files::meta_properties;
use tracing::debug;

use super::absence::{Absence, KEYS_TOPIC};
use super::connections::{Connections, Leader, succeeded};
use super::consumer_group::ConsumerGroup;
use super::erasures::Erasures;
use super::events::{Event, Events};
use super::features::{Feature, any_of};
use super::groups::Groups;
use super::layout::Layout;
use super::lookups::Lookups;
use super::node::ip;
use super::outcomes::{Outcomes, TransactionReader};
use super::puts::{self, Puts, SHOP_TOPIC};
use super::schemas::Schemas;
use super::share_group::ShareGroup;
use super::tiers::{self, Tiers};
use super::timeline::Timeline;
use super::unclean::{UNCLEAN_TOPIC, UncleanTopic};
use super::{CLIENTS, administrator, backups, directories, expiry, reassignments, transactions, voters};
use crate::clients::{PARTITIONS, TOPIC};
use crate::history::History;
use crate::support::{fetch, produce};
use crate::world::{DATA, now_ms};

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
pub const METADATA_TOPIC: &str = "__cluster_metadata";
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";
/// Stands for the log start offset in ListOffsets.
const EARLIEST: i64 = -2;

/// The phases of the clients, in their order. A cluster that hangs reports its phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Faults,
    LastRequests,
    Purge,
    Receipts,
    Schemas,
    FullIsr,
    WriteAndRead,
    Lookups,
    CommittedOffsets,
    ShareDeliveries,
}

pub struct Clients {
    pub history: History,
    pub outcomes: Outcomes,
    pub timeline: Timeline,
    /// The numbers of the transactions that have sent TxnOffsetCommit.
    pub transactions_with_offsets: RefCell<BTreeSet<usize>>,
    /// The time at which a broker answered NOT_LEADER_OR_FOLLOWER, by the value of the record without idempotence.
    pub refusals: RefCell<BTreeMap<Bytes, i64>>,
    pub phase: Cell<Phase>,
    pub events: Rc<Events>,
    pub unclean: UncleanTopic,
    pub absence: Absence,
    pub erasures: Erasures,
    pub lookups: Lookups,
    pub puts: Puts,
    pub schemas: Schemas,
    pub tiers: Rc<Tiers>,
    pub layout: Layout,
    /// The disk of each node. The operator reads its directory id.
    pub disks: RefCell<BTreeMap<i32, SimDisk>>,
    /// The node that the operator has stopped permanently.
    pub retired: Cell<Option<i32>>,
    /// Whether a disk has been full, has failed or has been damaged.
    pub has_disk_fault: Cell<bool>,
    /// Whether a broker can lead with the records of a snapshot, because the other replicas have not returned yet.
    pub has_outdated_leader: Cell<bool>,
    /// Whether the operator postpones all reassignments until a repair has ended.
    pub is_repair_waiting: Cell<bool>,
    /// The replicas after the recovery, by topic and partition.
    pub replicas: RefCell<BTreeMap<(&'static str, i32), Vec<i32>>>,
    pub random: SeededRandom,
}

impl Clients {
    pub fn new(layout: Layout, seed: u64) -> Clients {
        Clients {
            history: History::new(layout.features.cleanup),
            outcomes: Outcomes::default(),
            timeline: Timeline::default(),
            transactions_with_offsets: RefCell::default(),
            refusals: RefCell::default(),
            phase: Cell::new(Phase::Faults),
            events: Rc::default(),
            unclean: UncleanTopic::default(),
            absence: Absence::default(),
            erasures: Erasures::default(),
            lookups: Lookups::default(),
            puts: Puts::default(),
            schemas: Schemas::default(),
            tiers: Rc::default(),
            layout,
            disks: RefCell::default(),
            retired: Cell::new(None),
            replicas: RefCell::default(),
            has_disk_fault: Cell::new(false),
            has_outdated_leader: Cell::new(false),
            is_repair_waiting: Cell::new(false),
            random: SeededRandom::new(seed),
        }
    }

    /// Sends requests until the faults have ended, and then checks the cluster.
    pub async fn run(&self, network: SimulatedNetwork) {
        let sockets = network.host(ip(CLIENTS), uptime());
        let groups = Groups::default();
        let connect = || Connections::new(self, &sockets);
        let consumer_group = ConsumerGroup::default();
        let share_group = ShareGroup::default();
        self.create_topics(&mut connect(), &share_group).await;
        let mut clients = FuturesUnordered::new();
        if self.has(Feature::Schemas) {
            self.schemas.begin(connect()).await;
            clients.extend((0..3).map(|_| self.schemas.write(connect()).boxed_local()));
            clients.extend((0..2).map(|_| self.schemas.read(connect()).boxed_local()));
        }
        for partition in 0..PARTITIONS {
            clients.push(match self.has(Feature::Pipelines) {
                true => self.produce_in_pipeline([connect(), connect()], partition).boxed_local(),
                false => self.produce_idempotently(connect(), partition).boxed_local(),
            });
            clients.push(self.consume(connect(), partition).boxed_local());
        }
        clients.push(transactions::run(connect(), "first", false).boxed_local());
        clients.push(transactions::run(connect(), "second", self.has(Feature::TransactionVersion1)).boxed_local());
        let members = |feature| if self.has(feature) { 0..2 } else { 0..0 };
        clients.extend(members(Feature::ClassicGroup).map(|_| groups.run_member(connect()).boxed_local()));
        clients.extend(
            members(Feature::ConsumerGroup).map(|number| consumer_group.run_member(connect(), number).boxed_local()),
        );
        clients
            .extend(members(Feature::ShareGroup).map(|number| share_group.run_member(connect(), number).boxed_local()));
        clients.extend(self.has(Feature::UncleanElections).then(|| self.unclean.run(connect()).boxed_local()));
        clients.extend(self.has(Feature::TwoDirectories).then(|| directories::run(connect()).boxed_local()));
        clients.extend(self.has(Feature::Compaction).then(|| self.absence.run(connect()).boxed_local()));
        clients.push(groups.commit_offsets(connect()).boxed_local());
        clients.push(self.produce_without_idempotence(connect()).boxed_local());
        clients.push(self.probe_leaders(connect()).boxed_local());
        let changes = &self.layout.changes;
        // A new topic could get replicas on a drained broker.
        let deletes_topics = changes.leaving.is_none() && self.has(Feature::Deletions);
        clients.extend(deletes_topics.then(|| administrator::run(connect()).boxed_local()));
        clients.extend(changes.moves_replicas.then(|| reassignments::run(connect()).boxed_local()));
        clients.extend(changes.changes_voters.then(|| voters::run(connect()).boxed_local()));
        clients.extend(self.has(Feature::Erasures).then(|| self.erasures.run(connect()).boxed_local()));
        if self.has(Feature::Tiering) {
            clients.extend([tiers::run(connect()).boxed_local(), self.read_again(connect()).boxed_local()]);
        }
        if self.history.cleanup.delete_retention_ms.is_some() {
            clients
                .extend([expiry::configure_offsets(connect()).boxed_local(), self.read_again(connect()).boxed_local()]);
        }
        clients.extend(self.has(Feature::Backup).then(|| tiers::run(connect()).boxed_local()));
        if self.layout.features.has_single_replicas {
            clients.push(backups::elect_empty_replicas(connect()).boxed_local());
        }
        if self.has(Feature::Lookups) {
            clients.extend(self.layout.brokers.clone().map(|id| self.lookups.run(connect(), id).boxed_local()));
            clients.extend(changes.leaving.is_none().then(|| self.lookups.growth.run(connect()).boxed_local()));
        }
        if self.has(Feature::Puts) {
            let brokers = self.layout.brokers.clone().flat_map(|id| [id, id]);
            clients.extend(brokers.map(|id| puts::run(connect(), id).boxed_local()));
        }
        clients.count().await;
        if self.has(Feature::Deletions) && self.has(Feature::Backup) && self.events.contains(Event::ClockSkew) {
            self.phase.set(Phase::Purge);
            backups::purge_kept_copies(connect()).await;
        }
        if self.has(Feature::Erasures) {
            self.phase.set(Phase::Receipts);
            self.erasures.await_receipts(connect()).await;
        }
        if self.has(Feature::Schemas) {
            self.phase.set(Phase::Schemas);
            self.schemas.check(connect()).await;
        }
        self.check(&mut connect(), &groups, &share_group).await;
    }

    async fn create_topics(&self, connections: &mut Connections<'_>, share_group: &ShareGroup) {
        // A broker that knows the topic then also knows the settings of the group.
        if self.has(Feature::ShareGroup) {
            share_group.orders_keys.set(self.any_of(&[false, true]));
            connections.retry(async |connections| share_group.configure(connections).await).await;
        }
        let unclean = self.has(Feature::UncleanElections).then(|| UncleanTopic::creatable(self));
        let keys = self.has(Feature::Compaction).then(|| Absence::creatable(&self.layout.features));
        let shop = self.has(Feature::Puts).then(|| puts::creatable(1, &[]));
        let mut main = self.layout.features.topic(TOPIC, PARTITIONS, &[]);
        main.configs.extend(expiry::setting(self));
        for topic in unclean.into_iter().chain(keys).chain(shop).chain([main]) {
            connections.retry(async |connections| create_topic(connections, topic.clone()).await).await;
        }
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.layout.features.has(feature)
    }

    /// Returns the topics whose replicas the simulation compares.
    pub fn checked_topics(&self) -> Vec<&'static str> {
        let optional = [
            (Feature::ShareGroup, SHARE_STATE_TOPIC),
            (Feature::UncleanElections, UNCLEAN_TOPIC),
            (Feature::Compaction, KEYS_TOPIC),
            (Feature::Puts, SHOP_TOPIC),
            (Feature::Schemas, registry::TOPIC),
        ];
        let optional = optional.into_iter().filter(|(feature, _)| self.has(*feature)).map(|(_, topic)| topic);
        [TOPIC, OFFSETS_TOPIC, TRANSACTIONS_TOPIC].into_iter().chain(optional).collect()
    }

    async fn check(&self, connections: &mut Connections<'_>, groups: &Groups, share_group: &ShareGroup) {
        self.wait_for_full_isr(connections).await;
        self.phase.set(Phase::WriteAndRead);
        let producer_id = connections.retry(new_producer_id).await;
        for partition in 0..PARTITIONS {
            self.produce_batch(connections, partition, (producer_id, 0)).await;
            let mut position = Position::new(self, partition);
            // With `read_committed`, the consumer reaches the end only after all transactions have ended.
            while position.offset < self.history.end_offset(partition).max(position.high_watermark) {
                connections.retry(async |connections| position.fetch(connections, partition).await).await;
            }
        }
        if self.has(Feature::Lookups) {
            self.phase.set(Phase::Lookups);
            self.lookups.ask_all_brokers(connections).await;
        }
        self.phase.set(Phase::CommittedOffsets);
        groups.check_offsets(connections).await;
        transactions::check_offsets(connections).await;
        if self.has(Feature::ShareGroup) {
            self.phase.set(Phase::ShareDeliveries);
            share_group.check_deliveries(connections).await;
        }
        self.wait_for_full_isr(connections).await;
    }

    async fn wait_for_full_isr(&self, connections: &mut Connections<'_>) {
        self.phase.set(Phase::FullIsr);
        for topic in self.checked_topics() {
            let replicas = connections.retry(async |connections| self.agreed_replicas(connections, topic).await).await;
            self.replicas.borrow_mut().extend((0..).map(|partition| (topic, partition)).zip(replicas));
        }
    }

    /// Returns the replicas of each partition, if all brokers name the same ones and all are in sync.
    async fn agreed_replicas(&self, connections: &mut Connections<'_>, topic: &str) -> Option<Vec<Vec<i32>>> {
        let mut answers = Vec::new();
        for broker in self.layout.staying_brokers() {
            answers.push(connections.full_isr(broker, topic).await?);
        }
        answers.dedup();
        answers.pop().filter(|_| answers.is_empty())
    }

    pub fn directory_id(&self, node: i32) -> Option<Uuid> {
        meta_properties::load(&self.disks.borrow()[&node], &Path::new(DATA).join(meta_properties::NAME))
            .ok()??
            .directory_id
    }

    pub fn is_draining(&self) -> bool {
        self.layout.changes.leaving.is_some() && !self.events.contains(Event::RemovedBroker)
    }

    pub fn any_of<T: Clone>(&self, choices: &[T]) -> T {
        any_of(&self.random, choices)
    }

    pub fn any_broker(&self) -> i32 {
        self.any_of(&Vec::from_iter(self.layout.brokers.clone().filter(|id| self.retired.get() != Some(*id))))
    }

    pub fn any_partition(&self) -> i32 {
        self.random.below(PARTITIONS as u64) as i32
    }

    pub async fn pause(&self, ms_max: u64) {
        tokio::time::sleep(Duration::from_millis(self.random.below(ms_max))).await;
    }

    /// Pauses, and returns whether the client sends another request.
    pub async fn continues_after(&self, ms_max: u64) -> bool {
        self.pause(ms_max).await;
        self.phase.get() == Phase::Faults
    }

    async fn produce_idempotently(&self, mut connections: Connections<'_>, partition: i32) {
        let producer_id = connections.retry(new_producer_id).await;
        let mut sequence = 0;
        // One busy partition meets races, and idle partitions meet other bugs.
        while self.continues_after(200 << (2 * partition).min(3)).await {
            sequence += self.produce_batch(&mut connections, partition, (producer_id, sequence)).await;
        }
    }

    /// Returns the number of records.
    async fn produce_batch(
        &self,
        connections: &mut Connections<'_>,
        partition: i32,
        (id, sequence): (i64, i32),
    ) -> i32 {
        let (batch, count) = self.idempotent_batch(id, sequence);
        let offset = connections.retry(async |connections| send(connections, partition, batch.clone()).await).await;
        debug!(partition, offset, "a producer receives an acknowledgement");
        self.add_acknowledged(partition, offset, &batch);
        count
    }

    /// A cluster may lose records with acks=1 until a consumer has read them.
    /// They make the logs of deposed leaders diverge.
    async fn produce_without_idempotence(&self, mut connections: Connections<'_>) {
        let attempt = async |connections: &mut Connections<'_>| {
            // The key is unique too, because the history may never learn of this record.
            let id = Bytes::from(format!("{:016x}", self.random.next_u64()));
            let partition = self.any_partition();
            let batch = self.builder().append(now_ms(), Some(&id), Some(&id), &[]).build();
            // With acks=all, a request can wait while its log moves to another directory.
            let acks = if self.has(Feature::TwoDirectories) { self.any_of(&[1, -1]) } else { 1 };
            let request = ProduceRequest { acks, ..produce(TOPIC, partition, batch) };
            let error_code = send_request(connections, partition, request, 12).await?.error_code;
            if error_code == ErrorCode::NotLeaderOrFollower.code() {
                self.refusals.borrow_mut().insert(id, now_ms());
            }
            succeeded("Produce", error_code)
        };
        while self.continues_after(800).await {
            // Brokers can disagree, so the producer writes to old and new leaders in turn.
            connections.forget_leaders();
            connections.retry(attempt).await;
        }
    }

    async fn consume(&self, mut connections: Connections<'_>, partition: i32) {
        let mut position = Position::new(self, partition);
        while self.continues_after(600).await {
            if self.random.below(8) == 0 {
                position.rack = self.any_of(&[String::new(), self.layout.rack(self.any_broker())]);
                position.follower = None;
                position.is_read_committed = self.random.below(2) == 0;
            }
            connections.retry(async |connections| position.fetch(connections, partition).await).await;
        }
    }

    /// Reads a partition from its start, again and again.
    /// The other consumers rarely fall behind the local segments or the cleaner.
    async fn read_again(&self, mut connections: Connections<'_>) {
        while self.continues_after(2_000).await {
            let partition = self.any_partition();
            let mut position = Position::new(self, partition);
            position.rack = self.any_of(&[String::new(), self.layout.rack(self.any_broker())]);
            while position.offset < self.history.end_offset(partition) && self.continues_after(100).await {
                connections.retry(async |connections| position.fetch(connections, partition).await).await;
            }
        }
    }

    async fn probe_leaders(&self, mut connections: Connections<'_>) {
        while self.continues_after(1_000).await {
            self.probe_leader(&mut connections, self.any_broker()).await;
        }
    }

    /// Asks a broker for the partitions that it leads.
    /// Only the leader of an epoch answers OffsetForLeaderEpoch without an error.
    async fn probe_leader(&self, connections: &mut Connections<'_>, broker: i32) -> Option<()> {
        let epochs: Vec<i32> =
            (0..PARTITIONS).map(|partition| self.history.newest_leader(TOPIC, partition).0).collect();
        let ask = |(partition, &epoch)| OffsetForLeaderPartition {
            partition,
            current_leader_epoch: epoch,
            leader_epoch: epoch,
        };
        let topic = OffsetForLeaderTopic { topic: TOPIC.to_owned(), partitions: (0..).zip(&epochs).map(ask).collect() };
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic] };
        let response = connections.request(broker, &request, 4).await?;
        for led in response.topics[0].partitions.iter().filter(|partition| partition.error_code == 0) {
            self.history.add_leader(TOPIC, led.partition, epochs[led.partition as usize], broker);
        }
        let mut answers = response.topics[0].partitions.iter();
        let partition = answers.find(|it| it.error_code == ErrorCode::UnknownLeaderEpoch.code())?.partition;
        self.read_from_former_leader(connections, broker, partition).await
    }

    /// A reader that has records of the successor, and believes the metadata of the former leader, must not lose its
    /// position.
    async fn read_from_former_leader(
        &self,
        connections: &mut Connections<'_>,
        broker: i32,
        partition: i32,
    ) -> Option<()> {
        let (newest_epoch, _) = self.history.newest_leader(TOPIC, partition);
        let former_epoch = connections.epoch_of(broker, partition).await.filter(|epoch| *epoch < newest_epoch)?;
        let mut request = fetch(TOPIC, partition, self.history.end_offset(partition), 0);
        request.topics[0].partitions[0].current_leader_epoch = former_epoch;
        request.topics[0].partitions[0].last_fetched_epoch = newest_epoch;
        let response = connections.request(broker, &request, 12).await?;
        succeeded("Fetch at a former leader", response.responses[0].partitions[0].error_code)?;
        panic!("broker {broker} serves a reader of epoch {newest_epoch} in epoch {former_epoch}: partition={partition}")
    }
}

/// The position of a consumer.
struct Position<'a> {
    offset: i64,
    high_watermark: i64,
    is_read_committed: bool,
    transactions: TransactionReader<'a>,
    /// The epoch of the last leader. As in KIP-320, a consumer never returns to an earlier leader.
    leader_epoch: i32,
    rack: String,
    /// The replica to which the leader has sent the consumer (KIP-392).
    /// The consumer returns to the leader after a failure.
    follower: Option<i32>,
}

impl Position<'_> {
    fn new(clients: &Clients, partition: i32) -> Position<'_> {
        Position {
            offset: 0,
            high_watermark: 0,
            is_read_committed: true,
            transactions: TransactionReader::new(&clients.outcomes, partition),
            leader_epoch: 0,
            rack: String::new(),
            follower: None,
        }
    }

    async fn fetch(&mut self, connections: &mut Connections<'_>, partition: i32) -> Option<()> {
        let leader = connections.leader(partition).await.filter(|leader| leader.epoch >= self.leader_epoch)?;
        let mut request = fetch(TOPIC, partition, self.offset, 500);
        request.topics[0].partitions[0].current_leader_epoch = leader.epoch;
        request.topics[0].partitions[0].partition_max_bytes =
            connections.clients.any_of(&[1, 10_000, 1 << 20, 1 << 20]);
        request.isolation_level = self.is_read_committed.into();
        request.rack_id.clone_from(&self.rack);
        let follower = self.follower.take().filter(|id| *id != leader.id);
        let response = connections.request(follower.unwrap_or(leader.id), &request, 12).await?;
        let fetched = &response.responses[0].partitions[0];
        let history = &connections.clients.history;
        if fetched.error_code == ErrorCode::OffsetOutOfRange.code() {
            return if follower.is_some() { None } else { self.skip_deleted(connections, leader, partition).await };
        }
        succeeded("Fetch", fetched.error_code)?;
        let bytes = connections.received(follower.unwrap_or(leader.id), (TOPIC, partition), &fetched.records);
        let start = self.offset;
        self.offset = history.add_batches(partition, start, bytes);
        if history.cleanup.delete_retention_ms.is_some() {
            self.transactions.pass_gaps(history, bytes, start..self.offset);
        }
        self.leader_epoch = leader.epoch;
        self.high_watermark = fetched.high_watermark;
        let aborted = self.is_read_committed.then(|| fetched.aborted_transactions.clone().unwrap_or_default());
        self.transactions.read(bytes, aborted);
        self.follower = follower.or(Some(fetched.preferred_read_replica).filter(|id| *id >= 0));
        connections.clients.events.add_if(follower.is_some() && !bytes.is_empty(), Event::ReadFromFollower);
        Some(())
    }

    /// Continues at the log start offset. Only retention explains that the leader lacks the consumer's offset.
    async fn skip_deleted(&mut self, connections: &mut Connections<'_>, leader: Leader, partition: i32) -> Option<()> {
        let clients = connections.clients;
        let start = log_start(connections, leader, (TOPIC, partition)).await?;
        let history = &clients.history;
        assert!(
            start > self.offset,
            "the broker lost the record at partition={partition} offset={}: the log of {leader:?} is shorter",
            self.offset - 1
        );
        history.add_log_start(partition, start);
        clients.events.add(Event::ConsumerBehindRetention);
        self.offset = start;
        self.leader_epoch = leader.epoch;
        self.transactions = TransactionReader::new(self.transactions.outcomes, partition);
        Some(())
    }
}

pub async fn log_start(
    connections: &mut Connections<'_>,
    leader: Leader,
    (topic, partition_index): (&str, i32),
) -> Option<i64> {
    let partitions =
        vec![ListOffsetsPartition { partition_index, current_leader_epoch: leader.epoch, timestamp: EARLIEST }];
    let topics = vec![ListOffsetsTopic { name: topic.to_owned(), partitions }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let listed = connections.request(leader.id, &request, 7).await?.topics[0].partitions.remove(0);
    succeeded("ListOffsets", listed.error_code).map(|()| listed.offset)
}

/// Returns the offset of the batch.
pub async fn send(connections: &mut Connections<'_>, partition: i32, batch: Bytes) -> Option<i64> {
    let produced = send_request(connections, partition, produce(TOPIC, partition, batch), 12).await?;
    succeeded("Produce", produced.error_code).map(|()| produced.base_offset)
}

pub async fn send_request(
    connections: &mut Connections<'_>,
    partition: i32,
    request: ProduceRequest,
    version: i16,
) -> Option<PartitionProduceResponse> {
    let leader = connections.leader(partition).await?;
    let mut response =
        connections.request(leader.id, &ProduceRequest { timeout_ms: 2_000, ..request }, version).await?;
    let produced = response.responses[0].partition_responses.remove(0);
    // A deposed leader lacks the newer batches of the producer. Kafka's producers try again too.
    let is_in_order = produced.error_code != ErrorCode::OutOfOrderSequenceNumber.code();
    let history = &connections.clients.history;
    if !is_in_order && leader.epoch < history.newest_leader(TOPIC, partition).0 {
        return None;
    }
    assert!(is_in_order, "the broker lost the record before a producer's next sequence number: partition={partition}");
    Some(produced)
}

pub async fn create_topic(connections: &mut Connections<'_>, mut topic: CreatableTopic) -> Option<()> {
    if connections.clients.has(Feature::Tiering) {
        tiers::configure(connections.clients, &mut topic);
    }
    if connections.clients.has(Feature::Backup) {
        backups::configure(connections.clients, &mut topic);
    }
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 2_000, ..Default::default() };
    let error = connections.ask_any_broker(&request, 7).await?.topics[0].error_code;
    [0, ErrorCode::TopicAlreadyExists.code()].contains(&error).then_some(())
}

pub async fn new_producer_id(connections: &mut Connections<'_>) -> Option<i64> {
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let response = connections.ask_any_broker(&request, 4).await?;
    succeeded("InitProducerId", response.error_code)?;
    connections.clients.history.add_producer(response.producer_id);
    Some(response.producer_id)
}
