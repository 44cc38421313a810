//! Copies a partition to another topic exactly once, even if it is killed and restarted. Each transaction contains the
//! copied records and the offset of the next record to read.
//!
//! `cargo run -p yeoul-client --example copy -- 127.0.0.1:9092 FROM TO NAME 20`: NAME is used as group id and as
//! transactional id, and 20 is the maximum number of records in a transaction.
//! It stops at the offset where the topic ended when it started.

use std::error::Error;
use std::time::Duration;

use client::{
    ClientOptions, Cluster, Consumer, ConsumerOptions, ConsumerRecord, GroupMember, OffsetSpec, ProducerOptions,
    ProducerRecord, Start, TransactionOptions, TransactionalProducer,
};
use protocol::TopicPartition;

type Failure = Box<dyn Error>;

const PARTITION: i32 = 0;
const USAGE: &str = "usage: copy HOST:PORT FROM TO NAME RECORDS";

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut words = std::env::args().skip(1);
    let mut word = || words.next().ok_or(USAGE);
    let servers = word()?;
    let from = word()?;
    let to = word()?;
    let name = word()?;
    let at_once = word()?.parse::<usize>()?.max(1);
    let mut cluster = Cluster::connect(&servers, ClientOptions::default()).await?;
    // Start the producer first. This aborts the transaction that a killed process left open, so its committed offset
    // stays valid.
    let transactions = TransactionOptions { transactional_id: name.clone(), timeout: Duration::from_secs(60) };
    let producer =
        TransactionalProducer::start(cluster.duplicate().await?, ProducerOptions::default(), transactions).await?;
    let tp = TopicPartition::new(from, PARTITION);
    let group = GroupMember { group_id: name, member_id: String::new(), generation: -1, instance_id: None };
    let mut next = cluster.group_offsets(&group.group_id).await?.get(&tp).map_or(0, |it| it.offset);
    let end = end_of(&mut cluster, &tp).await?;
    let options = ConsumerOptions { read_committed: true, ..ConsumerOptions::default() };
    let start = vec![(tp.topic.to_string(), tp.partition, Start::At(next))];
    let mut consumer = Consumer::assign(cluster, options, start);
    let mut copier = Copier { producer, group, partition: tp, to };
    while next < end {
        let records = consumer.poll().await?;
        for records in records.chunks(at_once) {
            next = copier.copy(records).await?;
        }
    }
    copier.producer.close().await;
    Ok(())
}

async fn end_of(cluster: &mut Cluster, tp: &TopicPartition) -> Result<i64, Failure> {
    let mut ends = cluster.list_offsets(vec![(tp.clone(), OffsetSpec::Latest)], true).await?;
    Ok(ends.remove(tp).ok_or("no response")??.offset)
}

struct Copier {
    producer: TransactionalProducer,
    group: GroupMember,
    partition: TopicPartition,
    to: String,
}

impl Copier {
    /// Copies records in one transaction. Returns the offset of the next record to read.
    async fn copy(&mut self, records: &[ConsumerRecord]) -> Result<i64, Failure> {
        let next = records.last().ok_or("no records")?.offset + 1;
        self.producer.begin()?;
        for record in records {
            let topic = self.to.as_str().into();
            let value = record.value.clone();
            let copied = ProducerRecord { topic, value, timestamp: record.timestamp, ..ProducerRecord::default() };
            // A failed record makes the commit fail.
            self.producer.send(copied).await;
        }
        self.producer.send_offsets(&[(self.partition.clone(), next)], &self.group).await?;
        self.producer.commit().await?;
        Ok(next)
    }
}
