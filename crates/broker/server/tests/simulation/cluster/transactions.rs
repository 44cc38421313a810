//! Producers with transaction version 1 or 2 (KIP-890). They commit, abort, crash, stall, and continue as zombies.

use protocol::ErrorCode;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
    TxnOffsetCommitRequest,
};
use tracing::debug;

use super::clients::{Clients, Phase, send_request};
use super::connections::{Connections, succeeded};
use super::events::Event;
use super::groups::stable_offset;
use super::outcomes::record_value;
use super::timeline::Write;
use crate::clients::{PARTITIONS, TOPIC};
use crate::support::produce;

const TIMEOUT_MS: i32 = 2_500;

/// The producer's epoch has ended. A timeout or a late InitProducerId can end it at any time.
#[derive(Debug)]
struct Fenced;

/// The action of a producer after the writes of a transaction.
#[derive(Clone, Copy, Debug)]
enum Ending {
    Commit,
    Abort,
    /// The producer does not repeat its last write, so that write can arrive after the abort.
    AbortDuringWrite,
    Crash,
    /// The producer continues after a pause that can exceed its timeout.
    Stall,
    /// The producer continues after its successor has started.
    Zombie,
}

#[derive(Clone, Copy, Debug)]
pub struct Producer {
    transactional_id: &'static str,
    pub id: i64,
    pub epoch: i16,
}

/// Runs transactions until the faults have ended.
pub async fn run(mut connections: Connections<'_>, transactional_id: &'static str, is_version_1: bool) {
    let clients = connections.clients;
    let mut next = Some(Producer::start(&mut connections, transactional_id).await);
    while clients.continues_after(1_000).await {
        let producer = match next {
            Some(producer) => producer,
            None => Producer::start(&mut connections, transactional_id).await,
        };
        let number = clients.outcomes.begin(is_version_1);
        let transaction = Transaction { clients, producer, number, is_version_1, sequences: Default::default() };
        // In version 1, a late request or marker would join the next transaction of the same epoch, as in Kafka.
        next = transaction.run(&mut connections).await.ok().flatten().filter(|_| !is_version_1);
    }
    // As in Kafka, timeouts use the wall clock. With correct clocks, the coordinator must end an abandoned transaction
    // by itself.
    if clients.events.contains(Event::ClockSkew) {
        Producer::start(&mut connections, transactional_id).await;
    }
}

/// Commits one transaction after another, until the phase of the faults has ended.
pub async fn commit_without_pauses(mut connections: Connections<'_>, transactional_id: &'static str) {
    let mut producer = Producer::start(&mut connections, transactional_id).await;
    while connections.clients.phase.get() == Phase::Faults {
        producer = commit_everywhere(&mut connections, producer, || {}).await;
    }
}

/// Commits a transaction with an offset, and with a record in each partition. Returns the producer of the next one.
pub async fn commit_everywhere(
    connections: &mut Connections<'_>,
    producer: Producer,
    before_end: impl FnOnce(),
) -> Producer {
    const UNFENCED: &str = "no fault fences the producer";
    let clients = connections.clients;
    let number = clients.outcomes.begin(false);
    let mut transaction = Transaction { clients, producer, number, is_version_1: false, sequences: Default::default() };

    // The tests choose their slow links for this order.
    transaction.produce(connections, 0).await.expect(UNFENCED);
    transaction.commit_offset(connections).await.expect(UNFENCED);
    for partition in 1..PARTITIONS {
        transaction.produce(connections, partition).await.expect(UNFENCED);
    }

    before_end();
    transaction.end(connections, true).await.expect(UNFENCED)
}

/// Checks that exactly the committed transactions have committed their offsets.
pub async fn check_offsets(connections: &mut Connections<'_>) {
    let clients = connections.clients;
    let numbers = clients.transactions_with_offsets.borrow().clone();
    for number in numbers {
        let is_committed = stable_offset(connections, group_id(number)).await == number as i64;
        clients.outcomes.add(number, is_committed, "OffsetFetch");
        clients.events.add(if is_committed { Event::CommittedOffsets } else { Event::AbortedOffsets });
    }
}

/// Each transaction has its own group, because a later commit would hide its outcome.
pub fn group_id(number: usize) -> String {
    format!("transaction-{number}")
}

impl Producer {
    pub async fn start(connections: &mut Connections<'_>, transactional_id: &'static str) -> Producer {
        connections.retry(async |connections| Producer::try_start(connections, transactional_id).await).await
    }

    pub async fn try_start(connections: &mut Connections<'_>, transactional_id: &'static str) -> Option<Producer> {
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id.to_owned()),
            transaction_timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let response = connections.ask_transaction_coordinator(&request, 5).await?;
        succeeded("InitProducerId", response.error_code)?;
        Some(Producer { transactional_id, id: response.producer_id, epoch: response.producer_epoch })
    }

    pub fn end_request(&self, committed: bool) -> EndTxnRequest {
        let transactional_id = self.transactional_id.to_owned();
        EndTxnRequest { transactional_id, producer_id: self.id, producer_epoch: self.epoch, committed }
    }
}

struct Transaction<'a> {
    clients: &'a Clients,
    producer: Producer,
    number: usize,
    is_version_1: bool,
    /// The next sequence number of each partition.
    sequences: [i32; PARTITIONS as usize],
}

impl Transaction<'_> {
    /// Returns the producer of the next transaction, or `None` after a crash.
    async fn run(mut self, connections: &mut Connections<'_>) -> Result<Option<Producer>, Fenced> {
        use Ending::*;
        let clients = self.clients;
        let ending = clients.any_of(&[[Commit; 5], [Abort, AbortDuringWrite, Crash, Stall, Zombie]].concat());
        debug!(self.number, ?self.producer, ?ending, "a transaction begins");
        for _ in 0..=clients.random.below(4) {
            self.write(connections).await?;
        }
        match ending {
            Commit | Abort => {}
            AbortDuringWrite => tokio::select! {
                biased;
                written = self.write(connections) => written?,
                () = clients.pause(60) => {}
            },
            Crash => return Ok(None),
            Stall => clients.pause(2 * TIMEOUT_MS as u64).await,
            Zombie => return Ok(Some(self.continue_as_zombie(connections).await)),
        }
        let ended = self.end(connections, matches!(ending, Commit | Stall)).await;
        clients.events.add_if(matches!(ending, Stall) && ended.is_err(), Event::TransactionTimeout);
        ended.map(Some)
    }

    /// Returns the successor.
    async fn continue_as_zombie(&mut self, connections: &mut Connections<'_>) -> Producer {
        let successor = Producer::start(connections, self.producer.transactional_id).await;
        self.clients.outcomes.add(self.number, false, "InitProducerId");
        let is_fenced = self.write(connections).await.is_err() && self.end(connections, true).await.is_err();
        assert!(is_fenced, "a zombie continues transaction {}", self.number);
        self.clients.events.add(Event::FencedZombie);
        successor
    }

    async fn write(&mut self, connections: &mut Connections<'_>) -> Result<(), Fenced> {
        match self.clients.random.below(4) {
            0 => self.commit_offset(connections).await,
            _ => self.produce(connections, self.clients.any_partition()).await,
        }
    }

    async fn produce(&mut self, connections: &mut Connections<'_>, partition: i32) -> Result<(), Fenced> {
        let Producer { transactional_id, id, epoch } = self.producer;
        let sequence = self.sequences[partition as usize];
        if self.is_version_1 && sequence == 0 {
            self.add_partition(connections, partition).await?;
        }
        let builder = self.clients.builder().producer(id, epoch, sequence).transactional();
        let (batch, count) =
            self.clients.batch(builder, |index| Some(record_value(self.number, partition, sequence + index)));
        let request = ProduceRequest {
            transactional_id: Some(transactional_id.to_owned()),
            ..produce(TOPIC, partition, batch.clone())
        };
        let attempt = async |connections: &mut Connections<'_>| {
            let produced = send_request(connections, partition, request.clone(), self.version(12)).await?;
            unless_fenced("Produce", produced.error_code, produced.base_offset)
        };
        let offset = connections.retry(attempt).await?;
        debug!(self.number, partition, offset, "a transaction receives an acknowledgement");
        self.clients.add_acknowledged(partition, offset, &batch);
        self.sequences[partition as usize] += count;
        Ok(())
    }

    /// Returns the version of a request. `first_of_version_2` is the first one that selects transaction version 2.
    fn version(&self, first_of_version_2: i16) -> i16 {
        first_of_version_2 - i16::from(self.is_version_1)
    }

    async fn add_partition(&self, connections: &mut Connections<'_>, partition: i32) -> Result<(), Fenced> {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.producer.transactional_id.to_owned(),
            v3_and_below_producer_id: self.producer.id,
            v3_and_below_producer_epoch: self.producer.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: TOPIC.to_owned(), partitions: vec![partition] }],
            ..Default::default()
        };
        let attempt = async |connections: &mut Connections<'_>| {
            let topics = connections.ask_transaction_coordinator(&request, 3).await?.results_by_topic_v3_and_below;
            unless_fenced("AddPartitionsToTxn", topics[0].results_by_partition[0].partition_error_code, ())
        };
        connections.retry(attempt).await
    }

    async fn add_group(&self, connections: &mut Connections<'_>) -> Result<(), Fenced> {
        let Producer { transactional_id, id: producer_id, epoch: producer_epoch } = self.producer;
        let transactional_id = transactional_id.to_owned();
        let group_id = group_id(self.number);
        let request = AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id };
        let attempt = async |connections: &mut Connections<'_>| {
            unless_fenced("AddOffsetsToTxn", connections.ask_transaction_coordinator(&request, 4).await?.error_code, ())
        };
        connections.retry(attempt).await
    }

    async fn commit_offset(&self, connections: &mut Connections<'_>) -> Result<(), Fenced> {
        if self.is_version_1 {
            self.add_group(connections).await?;
        }
        let partitions =
            vec![TxnOffsetCommitRequestPartition { committed_offset: self.number as i64, ..Default::default() }];
        let request = TxnOffsetCommitRequest {
            transactional_id: self.producer.transactional_id.to_owned(),
            group_id: group_id(self.number),
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            topics: vec![TxnOffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }],
            ..Default::default()
        };
        let attempt = async |connections: &mut Connections<'_>| {
            let response = connections.ask_coordinator(&request, self.version(5)).await?;
            unless_fenced("TxnOffsetCommit", response.topics[0].partitions[0].error_code, ())
        };
        debug!(self.number, "a transaction sends an offset");
        self.clients.transactions_with_offsets.borrow_mut().insert(self.number);
        connections.retry(attempt).await
    }

    async fn end(&self, connections: &mut Connections<'_>, committed: bool) -> Result<Producer, Fenced> {
        let request = self.producer.end_request(committed);
        let outcomes = &self.clients.outcomes;
        let attempt = async |connections: &mut Connections<'_>| {
            let response = connections.ask_transaction_coordinator(&request, self.version(5)).await?;
            let next = Producer { id: response.producer_id, epoch: response.producer_epoch, ..self.producer };
            unless_fenced("EndTxn", response.error_code, next)
        };
        if committed {
            outcomes.request_commit(self.number);
            self.clients.timeline.send(Write::TransactionCommit(self.number));
        }
        let ended = connections.retry(attempt).await;
        debug!(self.number, committed, ?ended, "a transaction ends");
        if ended.is_ok() && committed {
            self.clients.timeline.acknowledge(Write::TransactionCommit(self.number));
        }
        if ended.is_ok() {
            outcomes.add(self.number, committed, "EndTxn");
            self.clients
                .events
                .add_if(self.is_version_1, if committed { Event::Version1Commit } else { Event::Version1Abort });
        }
        ended
    }
}

/// Returns `None` if the producer must try again.
fn unless_fenced<T>(api: &str, error_code: i16, value: T) -> Option<Result<T, Fenced>> {
    use ErrorCode::{
        InvalidProducerEpoch, InvalidProducerIdMapping, InvalidTxnState, ProducerFenced, TransactionAbortable,
    };
    match ErrorCode::from(error_code) {
        // A deposed coordinator may not know the producer, or a partition that a producer of version 1 has added.
        error @ (ProducerFenced
        | InvalidProducerEpoch
        | InvalidTxnState
        | InvalidProducerIdMapping
        | TransactionAbortable) => {
            debug!(api, ?error, "a producer is fenced");
            Some(Err(Fenced))
        }
        _ => succeeded(api, error_code).map(|()| Ok(value)),
    }
}
