//! Producers, consumers and a group that commits offsets. They check each response against the history.

use std::cell::Cell;
use std::time::Duration;

use futures::future::{join_all, join3};
use host::Random;
use host::sim::SeededRandom;
use net::{SimulatedHost, Sockets};
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest};
use protocol::{ErrorCode, Records};
use tokio::time::sleep;
use tracing::trace;

use crate::history::History;
use crate::support::{Client, batch, fetch, produce};
use crate::world::BROKER;

pub const TOPIC: &str = "t";
pub const GROUP: &str = "g";
pub const PARTITIONS: i32 = 3;
const PRODUCERS: usize = 3;

/// The clients of a simulation. They outlive the broker's processes.
pub struct Clients {
    random: SeededRandom,
    /// The share of records that can be large enough to bypass the journal.
    large_percent: u64,
    pub history: History,
    /// The last offset commit that the broker acknowledged, or -1.
    committed: Cell<i64>,
}

impl Clients {
    pub fn new(seed: u64, large_percent: u64) -> Clients {
        Clients {
            random: SeededRandom::new(seed),
            large_percent,
            history: History::default(),
            committed: Cell::new(-1),
        }
    }

    /// Sends requests for ever.
    pub async fn run(&self, sockets: &SimulatedHost) {
        let producers = join_all((0..PRODUCERS).map(|_| self.produce(sockets)));
        let consumers = join_all((0..PARTITIONS).map(|partition| self.consume(sockets, partition)));
        join3(producers, consumers, self.commit_offsets(sockets)).await;
    }

    /// Checks that the broker has the whole history, and accepts new records.
    pub async fn check(&self, sockets: &SimulatedHost) {
        let mut client = connect(sockets).await;
        for partition in 0..PARTITIONS {
            self.produce_record(&mut client, partition).await;
            let mut offset = 0;
            while offset < self.history.end_offset(partition) {
                offset = self.fetch_records(&mut client, partition, offset).await;
            }
        }
        self.check_committed_offset(&mut client).await;
    }

    async fn pause(&self) {
        sleep(Duration::from_millis(self.random.below(20))).await;
    }

    async fn produce(&self, sockets: &SimulatedHost) {
        let mut client = connect(sockets).await;
        loop {
            self.produce_record(&mut client, self.random.below(PARTITIONS as u64) as i32).await;
            self.pause().await;
        }
    }

    async fn produce_record(&self, client: &mut Client, partition: i32) {
        let value = random_value(&self.random, self.large_percent);
        let batch = batch(&value, None);
        let response = client.request(&produce(TOPIC, partition, batch.clone()), 9).await;
        let produced = &response.responses[0].partition_responses[0];
        assert_eq!(produced.error_code, 0, "the broker rejects a record for partition {partition}");
        trace!(partition, offset = produced.base_offset, bytes = value.len(), "a producer receives an acknowledgement");
        self.history.add(partition, produced.base_offset, &batch);
    }

    async fn consume(&self, sockets: &SimulatedHost, partition: i32) {
        let mut client = connect(sockets).await;
        let mut offset = self.random.below(self.history.end_offset(partition) as u64) as i64;
        loop {
            offset = self.fetch_records(&mut client, partition, offset).await;
            self.pause().await;
        }
    }

    /// Returns the offset after the fetched records.
    async fn fetch_records(&self, client: &mut Client, partition: i32, offset: i64) -> i64 {
        let known_end = self.history.end_offset(partition);
        let response = client.request(&fetch(TOPIC, partition, offset, 500), 12).await;
        let fetched = &response.responses[0].partitions[0];
        let error = fetched.error_code;
        let end = fetched.high_watermark;
        assert!(error == 0 || error == ErrorCode::OffsetOutOfRange.code(), "partition {partition} has error {error}");
        assert!(
            end >= known_end,
            "{}: the high watermark is {end}",
            self.history.describe_loss(partition, known_end - 1)
        );
        let Records::Bytes(bytes) = &fetched.records else { panic!("a client decodes bytes") };
        self.history.add_batches(partition, offset, bytes)
    }

    async fn commit_offsets(&self, sockets: &SimulatedHost) {
        let mut client = connect(sockets).await;
        // The next commit would hide a lost commit.
        self.check_committed_offset(&mut client).await;
        for offset in self.committed.get() + 1.. {
            let response = client.request(&commit(offset), 8).await;
            assert_eq!(response.topics[0].partitions[0].error_code, 0, "the broker rejects an offset commit");
            trace!(offset, "the group receives an acknowledgement of its commit");
            self.committed.set(offset);
            self.pause().await;
        }
    }

    async fn check_committed_offset(&self, client: &mut Client) {
        let stored = committed_offset(client).await;
        let committed = self.committed.get();
        assert!(stored >= committed, "the broker lost the commit of offset {committed}: it returns {stored}");
    }
}

/// Every client tries to create the topic, so that several requests wait for the same change of the metadata.
async fn connect(sockets: &SimulatedHost) -> Client {
    let mut client = sockets.connect(&BROKER.to_string()).await.map(Client::on).expect("the broker listens");
    let error = client.create_topic(TOPIC, PARTITIONS).await;
    assert!(error == 0 || error == ErrorCode::TopicAlreadyExists.code(), "CreateTopics fails with error {error}");
    client
}

/// Returns a value whose first 16 bytes are unique.
pub fn random_value(random: &SeededRandom, large_percent: u64) -> String {
    let bytes_max = if random.below(100) < large_percent { 400_000 } else { 3_000 };
    format!("{:016x}", random.next_u64()).repeat(1 + random.below(bytes_max / 16) as usize)
}

pub fn fetch_offset() -> OffsetFetchRequest {
    let topic = OffsetFetchRequestTopic { name: TOPIC.to_owned(), partition_indexes: vec![0] };
    OffsetFetchRequest { group_id: GROUP.to_owned(), topics: Some(vec![topic]), ..Default::default() }
}

pub fn commit(committed_offset: i64) -> OffsetCommitRequest {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let topic = OffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions, ..Default::default() };
    OffsetCommitRequest { group_id: GROUP.to_owned(), topics: vec![topic], ..Default::default() }
}

/// Waits until the broker has created or loaded the topic for offsets.
async fn committed_offset(client: &mut Client) -> i64 {
    let find_coordinator = FindCoordinatorRequest { coordinator_keys: vec![GROUP.to_owned()], ..Default::default() };
    loop {
        let response = client.request(&fetch_offset(), 7).await;
        if response.error_code == 0 {
            return response.topics[0].partitions[0].committed_offset;
        }
        client.request(&find_coordinator, 4).await;
        sleep(Duration::from_millis(10)).await;
    }
}
