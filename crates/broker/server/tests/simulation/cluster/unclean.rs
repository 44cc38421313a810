//! A topic with unclean elections, and its client.
//! It has its own history, so that these elections excuse nothing in the other topics.
//!
//! An unclean election excuses only the loss of records that no leader has served since then.
//! The replicas must agree in every case.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use host::Random;
use metadata::LeaderRecovery;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::{MetadataRecord, PartitionChangeRecord, ProduceRequest};
use protocol::records::{BatchHeader, Record};
use protocol::{ErrorCode, metadata_record};
use tracing::debug;

use super::clients::{Clients, log_start};
use super::connections::{Connections, Leader, succeeded};
use super::events::Event;
use super::stored::StoredLog;
use super::transactions::Producer;
use crate::history::{records_of, verified_batches};
use crate::support::{fetch, produce};

pub const UNCLEAN_TOPIC: &str = "unclean";

struct Served {
    header: BatchHeader,
    record: Record,
    /// The epoch of the newest leader that has served the record.
    leader_epoch: i32,
}

#[derive(Default)]
pub struct UncleanTopic {
    /// The records that the client has read, by the leader epoch of their batch and their offset.
    served: RefCell<BTreeMap<(i32, i64), Served>>,
    /// The replicas of the only partition, as far as the client knows.
    pub replicas: RefCell<Vec<i32>>,
}

impl UncleanTopic {
    pub fn creatable(clients: &Clients) -> CreatableTopic {
        let settings = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
        CreatableTopic { replication_factor: 2, ..clients.layout.features.topic(UNCLEAN_TOPIC, 1, &settings) }
    }

    pub async fn run(&self, mut connections: Connections<'_>) {
        // The leader epoch and the offset of the next fetch.
        let mut position = (-1, 0);
        let mut step = async |connections: &mut Connections<'_>| {
            let known = connections.metadata(connections.clients.any_broker(), UNCLEAN_TOPIC).await?.remove(0);
            self.replicas.replace(known.replica_nodes);
            let leader =
                Some(Leader { id: known.leader_id, epoch: known.leader_epoch }).filter(|leader| leader.id >= 0)?;
            write(connections, leader.id).await?;
            let (epoch, offset) = std::mem::replace(&mut position, (-1, 0));
            let offset =
                if epoch == leader.epoch { offset } else { log_start(connections, leader, (UNCLEAN_TOPIC, 0)).await? };
            position = (leader.epoch, self.read(connections, leader, offset).await?);
            Some(())
        };
        while connections.clients.continues_after(400).await {
            if step(&mut connections).await.is_none() {
                connections.forget_leaders();
            }
        }
        connections.retry(step).await;
    }

    /// Returns the next offset.
    async fn read(&self, connections: &mut Connections<'_>, leader: Leader, mut offset: i64) -> Option<i64> {
        let mut request = fetch(UNCLEAN_TOPIC, 0, offset, 0);
        request.topics[0].partitions[0].current_leader_epoch = leader.epoch;
        let fetched = connections.request(leader.id, &request, 12).await?.responses[0].partitions.remove(0);
        (fetched.error_code != ErrorCode::OffsetOutOfRange.code()).then_some(())?;
        succeeded("Fetch", fetched.error_code)?;
        let bytes = connections.received(leader.id, (UNCLEAN_TOPIC, 0), &fetched.records);
        for (header, batch) in verified_batches(bytes).expect("a fetch returns intact batches") {
            for record in records_of(&batch) {
                self.add(header, record, leader.epoch);
            }
            offset = header.next_offset();
        }
        debug!(?leader, offset, "the client has read the topic with unclean elections");
        Some(offset)
    }

    fn add(&self, header: BatchHeader, record: Record, leader_epoch: i32) {
        let mut served = self.served.borrow_mut();
        let place = (header.partition_leader_epoch, record.offset);
        let known = served.entry(place).or_insert_with(|| Served { header, record: record.clone(), leader_epoch });
        assert!(known.record == record, "{UNCLEAN_TOPIC}-0 has two records with the epoch and offset {place:?}");
        known.leader_epoch = known.leader_epoch.max(leader_epoch);
    }

    /// Checks the log of a replica at the end.
    pub fn check(&self, clients: &Clients, log: &StoredLog, metadata_log: &StoredLog) {
        let unclean_epoch = last_unclean_epoch(metadata_log);
        let content = log.content();
        clients.events.add_if(unclean_epoch.is_some(), Event::UncleanElection);
        for Served { header, record, leader_epoch } in self.served.borrow().values() {
            let is_deleted = record.offset < log.start && record.timestamp < clients.history.expired_below_ms();
            let is_compacted = clients.history.cleanup.is_compacted && content.has_compacted(header, record);
            let is_erased = clients.erasures.explain((UNCLEAN_TOPIC, 0), header, record, i64::MAX);
            clients.events.add_if(is_erased && unclean_epoch.is_some(), Event::ErasureBesideUncleanElection);
            if !content.has(header, record) && !is_deleted && !is_compacted && !is_erased {
                assert!(
                    Some(*leader_epoch) < unclean_epoch,
                    "{} lost the record at offset={} that epoch {leader_epoch} has served; the last unclean election began epoch {unclean_epoch:?}",
                    log.name,
                    record.offset
                );
                clients.events.add(Event::UncleanLoss);
            }
        }
    }
}

/// Writes a batch, sometimes as a transaction. An unclean election can remove its marker or the state of its producer.
async fn write(connections: &mut Connections<'_>, leader: i32) -> Option<()> {
    let clients = connections.clients;
    let send = async |connections: &mut Connections<'_>, batch: Bytes, transactional_id: Option<String>| {
        let request = ProduceRequest { timeout_ms: 1_000, transactional_id, ..produce(UNCLEAN_TOPIC, 0, batch) };
        Some(connections.request(leader, &request, 12).await?.responses[0].partition_responses[0].error_code)
    };
    let value = |_| Some(format!("{:016x}", clients.random.next_u64()));
    if clients.random.below(6) > 0 {
        return succeeded("Produce", send(connections, clients.batch(clients.builder(), value).0, None).await?);
    }
    let producer = Producer::try_start(connections, UNCLEAN_TOPIC).await?;
    let (batch, _) = clients.batch(clients.builder().producer(producer.id, producer.epoch, 0).transactional(), value);
    send(connections, batch, Some(UNCLEAN_TOPIC.to_owned())).await?;
    connections.ask_transaction_coordinator(&producer.end_request(clients.random.below(2) == 0), 5).await.map(drop)
}

/// Returns the leader epoch that the last unclean election of the topic began.
fn last_unclean_epoch(metadata_log: &StoredLog) -> Option<i32> {
    let mut topic_id = None;
    let mut epoch = 0;
    let mut is_recovering = false;
    let mut unclean_epoch = None;
    let batches = metadata_log.batches.iter().filter(|(header, _)| !header.is_control());
    for value in batches.flat_map(|(_, batch)| records_of(batch)).filter_map(|record| record.value) {
        match metadata_record::decode(&value).expect("metadata records can be read") {
            MetadataRecord::Topic(topic) if topic.name == UNCLEAN_TOPIC => topic_id = Some(topic.topic_id),
            MetadataRecord::PartitionChange(change) if Some(change.topic_id) == topic_id => {
                epoch += i32::from(change.leader != PartitionChangeRecord::default().leader);
                // The state stays unchanged if a second unclean election follows before the first leader has recovered.
                is_recovering = match change.leader_recovery_state {
                    -1 => is_recovering,
                    state => state == LeaderRecovery::Recovering.code(),
                };
                if is_recovering && change.leader >= 0 {
                    unclean_epoch = Some(epoch);
                }
            }
            _ => {}
        }
    }
    unclean_epoch
}
