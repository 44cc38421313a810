//! Delivers the messages of the transaction coordinators, and reports each outcome once.
//! The coordinators retry after failures.
//!
//! Markers and their outcomes wait for the hold of a restore point. A point could otherwise have a marker of a
//! transaction that it takes for open, or lack a marker of one that it takes for complete.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::transactions::{Marker, Message, Partitions, Request};
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use metadata::Image;
use protocol::{ErrorCode, TopicPartition};

use super::incidents;
use super::marker_queue::{Attempt, MarkerBatch, MarkerQueue};
use super::markers::write_marker;
use crate::coordinators::Coordinators;
use crate::coordinators::shell::Sender;
use crate::meters::Meters;
use crate::node::hold::HoldPass;
use crate::node::internal_topics::TRANSACTION_STATE;
use crate::node::{Node, Phase};

/// Starts the task, which ends when the broker stops.
pub(super) fn start(
    node: &Arc<Node>,
    meters: &Arc<Meters>,
    partitions: &Arc<crate::partitions::Partitions>,
    coordinators: &Arc<Coordinators>,
) {
    let writer = MarkerWriter {
        node: Arc::clone(node),
        meters: Arc::clone(meters),
        partitions: Arc::clone(partitions),
        coordinators: Arc::clone(coordinators),
    };
    node.scheduler.spawn("transaction-markers", Phase::Broker, async move { Delivery::new(&writer).run().await });
}

/// The parts with which the task writes markers, and reports their outcomes.
struct MarkerWriter {
    node: Arc<Node>,
    meters: Arc<Meters>,
    partitions: Arc<crate::partitions::Partitions>,
    coordinators: Arc<Coordinators>,
}

struct Delivery<'a> {
    writer: &'a MarkerWriter,
    /// The markers for other brokers, by node id.
    queues: BTreeMap<i32, MarkerQueue>,
    /// The requests to other brokers. Each returns its node id and its markers.
    requests: FuturesUnordered<BoxFuture<'a, (i32, MarkerBatch)>>,
    local_work: FuturesUnordered<BoxFuture<'a, ()>>,
}

impl<'a> Delivery<'a> {
    fn new(writer: &'a MarkerWriter) -> Self {
        Delivery {
            writer,
            queues: BTreeMap::new(),
            requests: FuturesUnordered::new(),
            local_work: FuturesUnordered::new(),
        }
    }

    async fn run(mut self) {
        loop {
            tokio::select! {
                biased;
                Some(()) = self.local_work.next() => continue,
                Some((leader, batch)) = self.requests.next() => self.queue(leader).finish(&batch),
                messages = self.writer.coordinators.transactions.messages() => {
                    let pass = self.writer.node.pass_hold().await;
                    for (sender, message) in messages {
                        self.accept(pass, sender, message);
                    }
                }
            }
            self.send_batches();
        }
    }

    fn accept(&mut self, pass: HoldPass, sender: Sender, message: Message) {
        match message {
            Message::AllocateProducerId(id) => {
                self.local_work.push(allocate_producer_id(self.writer, sender, id).boxed())
            }
            Message::WriteMarker(marker, partitions) => self.route(pass, sender, &marker, partitions),
            Message::Log(id, incident) => incidents::log(&self.writer.node, &self.writer.meters, &id, incident),
        }
    }

    fn route(&mut self, pass: HoldPass, sender: Sender, marker: &Arc<Marker>, partitions: Partitions) {
        let writer = self.writer;
        for (leader, partitions) in by_leader(&writer.node.published().image, partitions) {
            let attempt = Attempt { sender, marker: Arc::clone(marker), partitions };
            match leader {
                None => self.local_work.push(skip_deleted(writer, attempt).boxed()),
                Some(..0) => report(writer, pass, &attempt, attempt.outcomes(|_| ErrorCode::LeaderNotAvailable)),
                Some(leader) if leader == writer.node.id => {
                    self.local_work.push(write_locally(writer, pass, attempt).boxed())
                }
                Some(leader) => self.queue(leader).push(attempt),
            }
        }
    }

    fn queue(&mut self, leader: i32) -> &mut MarkerQueue {
        self.queues.entry(leader).or_default()
    }

    fn send_batches(&mut self) {
        for (&leader, queue) in &mut self.queues {
            while let Some(batch) = queue.next_batch() {
                self.requests.push(write_remotely(self.writer, leader, batch).boxed());
            }
        }
    }
}

async fn allocate_producer_id(writer: &MarkerWriter, sender: Sender, transactional_id: Arc<str>) {
    if let Ok(producer_id) = writer.coordinators.producer_ids.next(&writer.node).await {
        let outcome = Request::ProducerIdAllocated(transactional_id, producer_id);
        writer.coordinators.transactions.report(writer.node.pass_hold().await, sender, outcome);
    }
}

/// Returns `None` for an unknown partition, and -1 for a partition without a leader.
fn leader_of(image: &Image, TopicPartition { topic, partition }: &TopicPartition) -> Option<i32> {
    Some(image.topics.by_name(topic)?.partition(*partition)?.leader)
}

fn by_leader(image: &Image, partitions: Partitions) -> BTreeMap<Option<i32>, Partitions> {
    let mut leaders = BTreeMap::<_, Partitions>::new();
    for partition in partitions {
        leaders.entry(leader_of(image, &partition)).or_default().insert(partition);
    }
    leaders
}

/// A deleted topic needs no marker. Only current metadata can distinguish it from a new topic.
async fn skip_deleted(writer: &MarkerWriter, attempt: Attempt) {
    let is_current = writer.node.is_active_controller() || writer.node.catch_up().await.is_ok();
    let committed = writer.node.quorum.image();
    let outcomes = attempt.outcomes(|partition| match leader_of(&committed.image, partition) {
        None if is_current => ErrorCode::None,
        _ => ErrorCode::UnknownTopicOrPartition,
    });
    report(writer, writer.node.pass_hold().await, &attempt, outcomes);
}

async fn write_locally(writer: &MarkerWriter, pass: HoldPass, attempt: Attempt) {
    let marker = attempt.to_request();
    let writes = attempt.partitions.iter().map(|TopicPartition { topic, partition }| {
        write_marker(&writer.node, pass, &writer.partitions, &writer.coordinators.groups, topic, *partition, &marker)
    });
    let errors = join_all(writes).await;
    let pass = writer.node.pass_hold().await;
    report(writer, pass, &attempt, attempt.partitions.iter().cloned().zip(errors).collect());
}

async fn write_remotely(writer: &MarkerWriter, leader: i32, batch: MarkerBatch) -> (i32, MarkerBatch) {
    let response = writer.node.ask_broker(leader, &batch.to_request()).await;
    let pass = writer.node.pass_hold().await;
    for (attempt, outcomes) in batch.outcomes(&response.unwrap_or_default()) {
        report(writer, pass, attempt, outcomes);
    }
    (leader, batch)
}

fn report(writer: &MarkerWriter, pass: HoldPass, attempt: &Attempt, outcomes: Vec<(TopicPartition, ErrorCode)>) {
    if let Some((partition, error)) = outcomes.iter().find(|(_, error)| error.is_error() && !error.is_retriable()) {
        note_rejection(writer, attempt, partition, *error);
    }
    writer.coordinators.transactions.report(
        pass,
        attempt.sender,
        Request::MarkerOutcome(Arc::clone(&attempt.marker), outcomes),
    );
}

/// Logs a rejected marker, at most once a minute.
fn note_rejection(writer: &MarkerWriter, attempt: &Attempt, partition: &TopicPartition, error: ErrorCode) {
    if writer.meters.rejected_markers.admit(writer.node.host.clock.monotonic()).is_none() {
        return;
    }

    // After an ordinary failover, the former coordinator can send a marker before it learns of its successor.
    // By then, both the coordinator's epoch and the producer's epoch can be old.
    let node = Arc::clone(&writer.node);
    let sender = attempt.sender;
    let marker = Arc::clone(&attempt.marker);
    let partition = partition.clone();
    writer.node.scheduler.spawn("transaction-markers", Phase::Broker, async move {
        if still_leads(&node, sender).await {
            log_rejection(&marker, &partition, error);
        }
    });
}

/// Returns whether the current metadata confirms the leader epoch of a coordinator.
async fn still_leads(node: &Node, sender: Sender) -> bool {
    if node.catch_up().await.is_err() {
        return false;
    }

    let committed = node.published();
    let topic = committed.image.topics.by_name(TRANSACTION_STATE);
    let known = topic.and_then(|topic| topic.partition(sender.partition));
    known.is_some_and(|known| known.leader_epoch == sender.leader_epoch)
}

fn log_rejection(marker: &Marker, TopicPartition { topic, partition }: &TopicPartition, error: ErrorCode) {
    tracing::warn!(
        transactional_id = &*marker.transactional_id,
        %topic,
        partition,
        error = error.name(),
        cause = rejection_cause(error),
        producer_id = marker.producer.id,
        producer_epoch = marker.producer.epoch,
        hint = "compare the epochs in `yeoul transactions describe` and `yeoul transactions describe-producers`",
        "a partition rejected a transaction marker; the coordinator retries until its leadership ends"
    );
}

/// Only the coordinator raises the epoch of a transactional producer, so a higher epoch in a partition has another
/// origin.
fn rejection_cause(error: ErrorCode) -> Option<&'static str> {
    (error == ErrorCode::InvalidProducerEpoch).then_some(
        "the partition has a higher epoch for this producer id than the coordinator has assigned. Another client with Write on the \
         topic has probably forged it. Give the producer a new transactional.id",
    )
}
