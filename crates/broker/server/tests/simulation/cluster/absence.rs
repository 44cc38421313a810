//! A node is away while the other replicas of a topic remove tombstones and markers. At the end, all replicas must have the same keys.

use std::cell::Cell;
use std::time::Duration;

use host::threads::uptime;
use protocol::messages::ProduceRequest;
use protocol::messages::create_topics_request::CreatableTopic;

use super::Cluster;
use super::connections::{Connections, succeeded};
use super::events::Event;
use super::features::{Feature, Features};
use super::stored::StoredLog;
use super::transactions::Producer;
use crate::support::produce;
use crate::world::now_ms;

pub const KEYS_TOPIC: &str = "keys";
/// A marker needs a session timeout, three cleanings and `delete.retention.ms` to vanish.
const ABSENCE: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Default, PartialEq)]
enum Stage {
    #[default]
    Idle,
    Preparing,
    Prepared,
    Absent,
    Returned,
}

/// Connects the fault with its client. A run has at most one absence.
#[derive(Default)]
pub struct Absence(Cell<Stage>);

impl Absence {
    pub fn creatable() -> CreatableTopic {
        let settings = [("delete.retention.ms", "1000"), ("segment.ms", "300"), ("min.cleanable.dirty.ratio", "0")];
        Features::compaction().topic(KEYS_TOPIC, 1, &settings)
    }

    /// Any write can fail, because the check only compares the replicas.
    pub async fn run(&self, mut connections: Connections<'_>) {
        let (clients, connections) = (connections.clients, &mut connections);
        // A power failure can remove an empty log.
        connections.retry(async |connections| write(connections, None, "filler", Some("value")).await).await;
        while self.0.get() == Stage::Idle {
            if !clients.continues_after(400).await {
                return;
            }
        }
        write(connections, None, "deleted", Some("value")).await;
        let producer = Producer::start(connections, KEYS_TOPIC).await;
        write(connections, Some(producer), "aborted", Some("value")).await;
        self.0.set(Stage::Prepared);
        while self.0.get() == Stage::Prepared {
            clients.pause(100).await;
        }
        // This aborts the transaction.
        Producer::start(connections, KEYS_TOPIC).await;
        connections.retry(async |connections| write(connections, None, "deleted", None).await).await;
        while self.0.get() == Stage::Absent {
            write(connections, None, "filler", Some("value")).await;
            clients.pause(600).await;
        }
        connections.retry(async |connections| write(connections, None, "filler", Some("value")).await).await;
    }
}

async fn write(
    connections: &mut Connections<'_>,
    producer: Option<Producer>,
    key: &str,
    value: Option<&str>,
) -> Option<()> {
    let clients = connections.clients;
    let leader = connections.metadata(clients.any_broker(), KEYS_TOPIC).await?[0].leader_id;
    (leader >= 0).then_some(())?;
    let builder = match producer {
        Some(producer) => clients.builder().producer(producer.id, producer.epoch, 0).transactional(),
        None => clients.builder(),
    };
    let batch = builder.append(now_ms(), Some(key.as_bytes()), value.map(str::as_bytes), &[]).build();
    let transactional_id = producer.map(|_| KEYS_TOPIC.to_owned());
    let request = ProduceRequest { timeout_ms: 1_000, transactional_id, ..produce(KEYS_TOPIC, 0, batch) };
    let error_code = connections.request(leader, &request, 12).await?.responses[0].partition_responses[0].error_code;
    if producer.is_some() { (error_code == 0).then_some(()) } else { succeeded("Produce", error_code) }
}

impl Cluster<'_> {
    /// A paused node returns with outdated metadata, in which it is still in sync.
    pub(super) fn stay_away(&mut self, index: usize, is_paused: bool) {
        let stage = &self.clients.absence.0;
        if !self.clients.has(Feature::Compaction) || stage.get() != Stage::Idle {
            return;
        }
        stage.set(Stage::Preparing);
        self.run_until("a transaction is open", |_| stage.get() == Stage::Prepared);
        if is_paused {
            self.nodes[index].paused_until = uptime() + ABSENCE;
        } else {
            self.kill(index, uptime() + ABSENCE);
        }
        stage.set(Stage::Absent);
        self.run_for(ABSENCE);
        stage.set(Stage::Returned);
    }

    pub(super) fn compare_keys(&self, replicas: &[&StoredLog]) {
        for log in replicas {
            let (content, first) = (log.content(), replicas[0]);
            assert_eq!(content.table(), first.content().table(), "the keys differ: {} and {}", log.name, first.name);
            let has_key = content.records.values().any(|(_, record)| record.key.as_deref() == Some(b"deleted"));
            self.clients
                .events
                .add_if(self.clients.absence.0.get() == Stage::Returned && !has_key, Event::RemovedTombstone);
        }
    }
}
