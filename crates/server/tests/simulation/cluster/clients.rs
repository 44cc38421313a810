//! The producers and consumers of a cluster. They repeat failed requests, and check each response against the history.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use host::Random;
use host::sim::{SeededRandom, SimDisk};
use host::threads::uptime;
use net::SimulatedNetwork;
use protocol::compression::Compression;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::messages::{CreateTopicsRequest, InitProducerIdRequest, OffsetForLeaderEpochRequest, ProduceRequest};
use protocol::records::BatchBuilder;
use protocol::{ErrorCode, Records, Uuid};
use storage::files::meta_properties;
use tracing::debug;

use super::connections::{Connections, succeeded};
use super::events::{Event, Events};
use super::groups::Groups;
use super::layout::{Layout, rack};
use super::node::ip;
use super::outcomes::{Outcomes, TransactionReader};
use super::{CLIENTS, administrator, reassignments, transactions, voters};
use crate::clients::{PARTITIONS, TOPIC, random_value};
use crate::history::History;
use crate::support::{fetch, produce};
use crate::world::{DATA, STARTED_MS};

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// The topics whose replicas the simulation compares.
pub const CHECKED_TOPICS: [&str; 3] = [TOPIC, OFFSETS_TOPIC, TRANSACTIONS_TOPIC];

/// The phases of the clients, in their order. A cluster that hangs reports its phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Faults,
    LastRequests,
    FullIsr,
    WriteAndRead,
    CommittedOffsets,
}

pub struct Clients {
    pub history: History,
    pub outcomes: Outcomes,
    /// The numbers of the transactions that have sent TxnOffsetCommit.
    pub transactions_with_offsets: RefCell<BTreeSet<usize>>,
    pub phase: Cell<Phase>,
    pub events: Events,
    pub layout: Layout,
    /// The disk of each node. The operator reads its directory id.
    pub disks: RefCell<BTreeMap<i32, SimDisk>>,
    /// The node that the operator has stopped permanently.
    pub retired: Cell<Option<i32>>,
    /// The replicas after the recovery, by topic and partition.
    pub replicas: RefCell<BTreeMap<(&'static str, i32), Vec<i32>>>,
    pub random: SeededRandom,
    /// The share of records that can be large enough to bypass the journal.
    large_percent: u64,
}

impl Clients {
    pub fn new(layout: Layout, seed: u64) -> Clients {
        let random = SeededRandom::new(seed);
        let large_percent = if random.below(4) == 0 { 20 } else { 0 };
        Clients {
            history: History::default(),
            outcomes: Outcomes::default(),
            transactions_with_offsets: RefCell::default(),
            phase: Cell::new(Phase::Faults),
            events: Events::default(),
            layout,
            disks: RefCell::default(),
            retired: Cell::new(None),
            replicas: RefCell::default(),
            random,
            large_percent,
        }
    }

    /// Sends requests until the faults have ended, and then checks the cluster.
    pub async fn run(&self, network: SimulatedNetwork) {
        let (sockets, groups) = (network.host(ip(CLIENTS), uptime()), Groups::default());
        let connect = || Connections::new(self, &sockets);
        connect().retry(async |connections| create_topic(connections, TOPIC, PARTITIONS).await).await;
        let mut clients = FuturesUnordered::new();
        for partition in 0..PARTITIONS {
            clients.push(self.produce_idempotently(connect(), partition).boxed_local());
            clients.push(self.consume(connect(), partition).boxed_local());
        }
        clients.extend(["first", "second"].map(|id| transactions::run(connect(), id).boxed_local()));
        clients.extend((0..2).map(|_| groups.run_member(connect()).boxed_local()));
        clients.push(groups.commit_offsets(connect()).boxed_local());
        clients.push(self.produce_to_leaders_only(connect()).boxed_local());
        clients.push(self.probe_leaders(connect()).boxed_local());
        let changes = &self.layout.changes;
        // A new topic could get replicas on a drained broker.
        let deletes_topics = changes.leaving.is_none() && self.random.below(2) == 0;
        clients.extend(deletes_topics.then(|| administrator::run(connect()).boxed_local()));
        clients.extend(changes.moves_replicas.then(|| reassignments::run(connect()).boxed_local()));
        clients.extend(changes.changes_voters.then(|| voters::run(connect()).boxed_local()));
        clients.count().await;
        self.check(&mut connect(), &groups).await;
    }

    async fn check(&self, connections: &mut Connections<'_>, groups: &Groups) {
        self.wait_for_full_isr(connections).await;
        self.phase.set(Phase::WriteAndRead);
        let producer_id = connections.retry(new_producer_id).await;
        for partition in 0..PARTITIONS {
            self.produce_record(connections, partition, (producer_id, 0)).await;
            let mut position = Position::new(self, partition);
            // With `read_committed`, the consumer reaches the end only after all transactions have ended.
            while position.offset < self.history.end_offset(partition).max(position.high_watermark) {
                connections.retry(async |connections| position.fetch(connections, partition).await).await;
            }
        }
        self.phase.set(Phase::CommittedOffsets);
        groups.check_offsets(connections).await;
        transactions::check_offsets(connections).await;
        self.wait_for_full_isr(connections).await;
    }

    async fn wait_for_full_isr(&self, connections: &mut Connections<'_>) {
        self.phase.set(Phase::FullIsr);
        for topic in CHECKED_TOPICS {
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
        choices[self.random.below(choices.len() as u64) as usize].clone()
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
        let (producer_id, mut sequence) = (connections.retry(new_producer_id).await, 0);
        // One busy partition meets races, and idle partitions meet other bugs.
        while self.continues_after(200 << (2 * partition).min(3)).await {
            self.produce_record(&mut connections, partition, (producer_id, sequence)).await;
            sequence += 1;
        }
    }

    async fn produce_record(&self, connections: &mut Connections<'_>, partition: i32, (id, sequence): (i64, i32)) {
        let value = random_value(&self.random, self.large_percent);
        let batch = batch(BatchBuilder::new(0, Compression::None).producer(id, 0, sequence), &value);
        let offset = connections.retry(async |connections| send(connections, partition, batch.clone(), -1).await).await;
        debug!(partition, offset, "a producer receives an acknowledgement");
        self.history.add(partition, offset, value.as_bytes());
    }

    /// A cluster may lose records with acks=1 until a consumer has read them. They make the logs of deposed leaders diverge.
    async fn produce_to_leaders_only(&self, mut connections: Connections<'_>) {
        let attempt = async |connections: &mut Connections<'_>| {
            let batch = batch(BatchBuilder::new(0, Compression::None), &format!("{:016x}", self.random.next_u64()));
            send(connections, self.any_partition(), batch, 1).await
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
                (position.rack, position.follower) = (self.any_of(&[String::new(), rack(self.any_broker())]), None);
                position.is_read_committed = self.random.below(2) == 0;
            }
            connections.retry(async |connections| position.fetch(connections, partition).await).await;
        }
    }

    async fn probe_leaders(&self, mut connections: Connections<'_>) {
        while self.continues_after(1_000).await {
            self.probe_leader(&mut connections, self.any_broker()).await;
        }
    }

    /// Asks a broker for the partitions that it leads. Only the leader of an epoch answers OffsetForLeaderEpoch without an error.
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
        Some(())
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
    /// The replica to which the leader has sent the consumer (KIP-392). The consumer returns to the leader after a failure.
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
        request.isolation_level = self.is_read_committed.into();
        request.rack_id.clone_from(&self.rack);
        let follower = self.follower.take().filter(|id| *id != leader.id);
        let response = connections.request(follower.unwrap_or(leader.id), &request, 12).await?;
        let (fetched, history) = (&response.responses[0].partitions[0], &connections.clients.history);
        let is_in_range = fetched.error_code != ErrorCode::OffsetOutOfRange.code();
        if !is_in_range && follower.is_some() {
            return None;
        }
        assert!(is_in_range, "{}: the log of {leader:?} is shorter", history.describe_loss(partition, self.offset - 1));
        succeeded("Fetch", fetched.error_code)?;
        let Records::Bytes(bytes) = &fetched.records else { panic!("a client decodes bytes") };
        (self.offset, self.leader_epoch) = (history.add_batches(partition, self.offset, bytes), leader.epoch);
        self.high_watermark = fetched.high_watermark;
        let aborted = self.is_read_committed.then(|| fetched.aborted_transactions.clone().unwrap_or_default());
        self.transactions.read(bytes, aborted);
        self.follower = follower.or(Some(fetched.preferred_read_replica).filter(|id| *id >= 0));
        connections.clients.events.add_if(follower.is_some() && !bytes.is_empty(), Event::ReadFromFollower);
        Some(())
    }
}

/// The record has a current timestamp, because brokers forget producers with old ones.
pub fn batch(builder: BatchBuilder, value: &str) -> Bytes {
    builder.append(STARTED_MS, None, Some(value.as_bytes()), &[]).build()
}

/// Returns the offset of the batch.
async fn send(connections: &mut Connections<'_>, partition: i32, batch: Bytes, acks: i16) -> Option<i64> {
    let produced =
        send_request(connections, partition, ProduceRequest { acks, ..produce(TOPIC, partition, batch) }).await?;
    succeeded("Produce", produced.error_code).map(|()| produced.base_offset)
}

pub async fn send_request(
    connections: &mut Connections<'_>,
    partition: i32,
    request: ProduceRequest,
) -> Option<PartitionProduceResponse> {
    let leader = connections.leader(partition).await?;
    let mut response = connections.request(leader.id, &ProduceRequest { timeout_ms: 2_000, ..request }, 12).await?;
    let produced = response.responses[0].partition_responses.remove(0);
    // A deposed leader lacks the newer batches of the producer. Kafka's producers try again too.
    let is_in_order = produced.error_code != ErrorCode::OutOfOrderSequenceNumber.code();
    let history = &connections.clients.history;
    if !is_in_order && leader.epoch < history.newest_leader(TOPIC, partition).0 {
        return None;
    }
    assert!(
        is_in_order,
        "the broker lost the record before a producer's next sequence number: partition={partition} {leader:?}"
    );
    Some(produced)
}

pub async fn create_topic(connections: &mut Connections<'_>, name: &str, num_partitions: i32) -> Option<()> {
    let topic = CreatableTopic { name: name.to_owned(), num_partitions, replication_factor: -1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 2_000, ..Default::default() };
    let error = connections.ask_any_broker(&request, 7).await?.topics[0].error_code;
    [0, ErrorCode::TopicAlreadyExists.code()].contains(&error).then_some(())
}

async fn new_producer_id(connections: &mut Connections<'_>) -> Option<i64> {
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let response = connections.ask_any_broker(&request, 4).await?;
    succeeded("InitProducerId", response.error_code)?;
    connections.clients.history.add_producer(response.producer_id);
    Some(response.producer_id)
}
