//! Producers with transaction version 2 (KIP-890). They commit, abort, crash, stall, and continue as zombies.

use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::messages::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use protocol::messages::{EndTxnRequest, InitProducerIdRequest, ProduceRequest, TxnOffsetCommitRequest};
use protocol::records::BatchBuilder;
use tracing::debug;

use super::clients::{Clients, batch, send_request};
use super::connections::{Connections, succeeded};
use super::events::Event;
use super::groups::stable_offset;
use super::outcomes::record_value;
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
struct Producer {
    transactional_id: &'static str,
    id: i64,
    epoch: i16,
}

/// Runs transactions until the faults have ended.
pub async fn run(mut connections: Connections<'_>, transactional_id: &'static str) {
    let clients = connections.clients;
    let mut next = Some(Producer::start(&mut connections, transactional_id).await);
    while clients.continues_after(1_000).await {
        let producer = match next {
            Some(producer) => producer,
            None => Producer::start(&mut connections, transactional_id).await,
        };
        let number = clients.outcomes.begin();
        let transaction = Transaction { clients, producer, number, sequences: Default::default() };
        next = transaction.run(&mut connections).await.ok().flatten();
    }
    // As in Kafka, timeouts use the wall clock. With correct clocks, the coordinator must end an abandoned transaction by itself.
    if clients.events.contains(Event::ClockSkew) {
        Producer::start(&mut connections, transactional_id).await;
    }
}

/// Checks that exactly the committed transactions have committed their offsets.
pub async fn check_offsets(connections: &mut Connections<'_>) {
    let clients = connections.clients;
    for number in clients.transactions_with_offsets.take() {
        let is_committed = stable_offset(connections, group_id(number)).await == number as i64;
        clients.outcomes.add(number, is_committed, "OffsetFetch");
        clients.events.add(if is_committed { Event::CommittedOffsets } else { Event::AbortedOffsets });
    }
}

/// Each transaction has its own group, because a later commit would hide its outcome.
fn group_id(number: usize) -> String {
    format!("transaction-{number}")
}

impl Producer {
    async fn start(connections: &mut Connections<'_>, transactional_id: &'static str) -> Producer {
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id.to_owned()),
            transaction_timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let attempt = async |connections: &mut Connections<'_>| {
            let response = connections.ask_transaction_coordinator(&request, 5).await?;
            succeeded("InitProducerId", response.error_code)?;
            Some(Producer { transactional_id, id: response.producer_id, epoch: response.producer_epoch })
        };
        connections.retry(attempt).await
    }
}

struct Transaction<'a> {
    clients: &'a Clients,
    producer: Producer,
    number: usize,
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
        let (Producer { transactional_id, id, epoch }, sequence) = (self.producer, self.sequences[partition as usize]);
        let value = record_value(self.number, partition, sequence);
        let batch =
            batch(BatchBuilder::new(0, Compression::None).producer(id, epoch, sequence).transactional(), &value);
        let request =
            ProduceRequest { transactional_id: Some(transactional_id.to_owned()), ..produce(TOPIC, partition, batch) };
        let attempt = async |connections: &mut Connections<'_>| {
            let produced = send_request(connections, partition, request.clone()).await?;
            unless_fenced("Produce", produced.error_code, produced.base_offset)
        };
        let offset = connections.retry(attempt).await?;
        debug!(self.number, partition, offset, "a transaction receives an acknowledgement");
        self.clients.history.add(partition, offset, value.as_bytes());
        self.sequences[partition as usize] += 1;
        Ok(())
    }

    async fn commit_offset(&self, connections: &mut Connections<'_>) -> Result<(), Fenced> {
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
            let response = connections.ask_coordinator(&request, 5).await?;
            unless_fenced("TxnOffsetCommit", response.topics[0].partitions[0].error_code, ())
        };
        debug!(self.number, "a transaction sends an offset");
        self.clients.transactions_with_offsets.borrow_mut().insert(self.number);
        connections.retry(attempt).await
    }

    async fn end(&self, connections: &mut Connections<'_>, committed: bool) -> Result<Producer, Fenced> {
        let (Producer { transactional_id, id: producer_id, epoch: producer_epoch }, outcomes) =
            (self.producer, &self.clients.outcomes);
        let request =
            EndTxnRequest { transactional_id: transactional_id.to_owned(), producer_id, producer_epoch, committed };
        let attempt = async |connections: &mut Connections<'_>| {
            let response = connections.ask_transaction_coordinator(&request, 5).await?;
            let next = Producer { transactional_id, id: response.producer_id, epoch: response.producer_epoch };
            unless_fenced("EndTxn", response.error_code, next)
        };
        if committed {
            outcomes.request_commit(self.number);
        }
        let ended = connections.retry(attempt).await;
        debug!(self.number, committed, ?ended, "a transaction ends");
        if ended.is_ok() {
            outcomes.add(self.number, committed, "EndTxn");
        }
        ended
    }
}

/// Returns `None` if the producer must try again.
fn unless_fenced<T>(api: &str, error_code: i16, value: T) -> Option<Result<T, Fenced>> {
    use ErrorCode::{InvalidProducerEpoch, InvalidProducerIdMapping, InvalidTxnState, ProducerFenced};
    match ErrorCode::from(error_code) {
        // A deposed coordinator may not know the producer.
        error @ (ProducerFenced | InvalidProducerEpoch | InvalidTxnState | InvalidProducerIdMapping) => {
            debug!(api, ?error, "a producer is fenced");
            Some(Err(Fenced))
        }
        _ => succeeded(api, error_code).map(|()| Ok(value)),
    }
}
