//! A replica is away or copies slowly for longer than `delete.retention.ms`.
//! No deleted key and no aborted record may return.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use host::Disk;
use host::sim::DiskSpeed;
use host::threads::uptime;
use protocol::messages::ProduceRequest;
use protocol::messages::create_topics_request::CreatableTopic;

use super::Cluster;
use super::bad_machines::scenario;
use super::bucket::Outage;
use super::connections::{Connections, succeeded};
use super::disks::read;
use super::events::Event;
use super::features::{Feature, Features};
use super::layout::Layout;
use super::lookups::get;
use super::node::Node;
use super::stored::StoredLog;
use super::transactions::Producer;
use crate::support::produce;
use crate::world::{DATA, now_ms};

pub const KEYS_TOPIC: &str = "keys";
/// A marker needs a session timeout, three cleanings and `delete.retention.ms` to vanish.
const ABSENCE: Duration = Duration::from_secs(12);
/// After the faults, these writes cause the cleanings that remove the tombstone.
const LAST_WRITES: usize = 12;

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
pub struct Absence {
    stage: Cell<Stage>,
    /// Whether the client's clock is so far ahead that the records of the absent replica look new at its return.
    pub is_clock_ahead: Cell<bool>,
    /// The number of further keys, which prolong a copy.
    further_keys: Cell<usize>,
    /// Whether the value was acknowledged. Otherwise it can arrive after its tombstone.
    has_value: Cell<bool>,
    tombstone_offset: Cell<Option<i64>>,
    /// The acknowledged writes between the tombstone and the return.
    missed_writes: Cell<usize>,
    /// A wrong clock or damage can delay the cleaner, so only chosen faults demand that the tombstone vanishes.
    pub expects_removal: Cell<bool>,
}

impl Absence {
    pub fn creatable(features: &Features) -> CreatableTopic {
        let settings = [("delete.retention.ms", "1000"), ("segment.ms", "300"), ("min.cleanable.dirty.ratio", "0")];
        Features::compaction().topic(KEYS_TOPIC, 1, &[&settings, features.lookup_settings()].concat())
    }

    pub async fn look_up(&self, connections: &mut Connections<'_>, broker: i32) -> Option<()> {
        let is_deleted = self.has_value.get() && self.tombstone_offset.get().is_some();
        let key = if is_deleted { connections.clients.any_of(&["deleted", "aborted"]) } else { "aborted" };
        let record = get(connections, broker, KEYS_TOPIC, key.into()).await?.record;
        assert!(record.is_none_or(|record| record.value.is_none()), "a lookup at broker {broker} finds the {key} key");
        Some(())
    }

    /// Checks a copy that has the records below `end`.
    pub fn check_backup(&self, log: &StoredLog, end: i64) {
        let table = log.content().table();
        let has = |key: &'static str| table.contains_key(&Some(key.into()));
        let is_deleted = self.has_value.get() && self.tombstone_offset.get().is_some_and(|offset| offset < end);
        assert!(!(is_deleted && has("deleted")), "{} has the deleted key", log.name);
        assert!(!has("aborted"), "{} has the aborted record", log.name);
        assert!(end == 0 || has("filler"), "{} has lost a key", log.name);
    }

    pub async fn run(&self, mut connections: Connections<'_>) {
        let clients = connections.clients;
        let connections = &mut connections;
        // A power failure can remove an empty log.
        connections.retry(async |connections| write(connections, None, "filler", Some("value")).await).await;
        while self.stage.get() == Stage::Idle {
            if !clients.continues_after(400).await {
                return;
            }
        }
        self.has_value.set(write(connections, None, "deleted", Some("value")).await.is_some());
        let producer = Producer::start(connections, KEYS_TOPIC).await;
        write(connections, Some(producer), "aborted", Some("value")).await;
        for key in 0..self.further_keys.get() {
            write(connections, None, &key.to_string(), Some("value")).await;
        }
        self.stage.set(Stage::Prepared);
        while self.stage.get() == Stage::Prepared {
            clients.pause(100).await;
        }
        // This aborts the transaction.
        Producer::start(connections, KEYS_TOPIC).await;
        let offset = connections.retry(async |connections| write(connections, None, "deleted", None).await).await;
        self.tombstone_offset.set(Some(offset));
        while self.stage.get() == Stage::Absent {
            let offset = write(connections, None, "filler", Some("value")).await;
            self.missed_writes.set(self.missed_writes.get() + usize::from(offset.is_some()));
            clients.pause(600).await;
        }
        while clients.continues_after(400).await {}
        for _ in 0..LAST_WRITES {
            write(connections, None, "filler", Some("value")).await;
            tokio::time::sleep(Duration::from_millis(350)).await;
        }
        connections.retry(async |connections| write(connections, None, "filler", Some("value")).await).await;
    }
}

/// Returns the offset of the record.
async fn write(
    connections: &mut Connections<'_>,
    producer: Option<Producer>,
    key: &str,
    value: Option<&str>,
) -> Option<i64> {
    let clients = connections.clients;
    let leader = connections.metadata(clients.any_broker(), KEYS_TOPIC).await?[0].leader_id;
    (leader >= 0).then_some(())?;
    let builder = match producer {
        Some(producer) => clients.builder().producer(producer.id, producer.epoch, 0).transactional(),
        None => clients.builder(),
    };
    let ahead_ms = if clients.absence.is_clock_ahead.get() { ABSENCE.as_millis() as i64 } else { 0 };
    let batch = builder.append(now_ms() + ahead_ms, Some(key.as_bytes()), value.map(str::as_bytes), &[]).build();
    let transactional_id = producer.map(|_| KEYS_TOPIC.to_owned());
    let request = ProduceRequest { timeout_ms: 1_000, transactional_id, ..produce(KEYS_TOPIC, 0, batch) };
    let produced = connections.request(leader, &request, 12).await?.responses[0].partition_responses.remove(0);
    if producer.is_none() {
        succeeded("Produce", produced.error_code)?;
    }
    (produced.error_code == 0).then_some(produced.base_offset)
}

impl Cluster<'_> {
    /// A paused node returns with outdated metadata, in which it is still in sync.
    pub(super) fn stay_away(&mut self, index: usize, is_paused: bool) {
        let stage = &self.clients.absence.stage;
        if !self.clients.has(Feature::Compaction) || stage.get() != Stage::Idle {
            return;
        }
        self.leave(index, is_paused, ABSENCE);
        self.run_for(ABSENCE);
        stage.set(Stage::Returned);
    }

    /// A fixed time does not ensure a gap, because the client can spend it waiting for the paused node.
    pub(super) fn stay_away_until_compacted(&mut self, index: usize, is_paused: bool) {
        let absence = &self.clients.absence;
        self.leave(index, is_paused, Duration::MAX);
        self.run_until("the node has missed several cleanings", |_| absence.missed_writes.get() >= 8);
        self.nodes[index].paused_until = uptime();
        self.nodes[index].down_until = uptime();
        absence.stage.set(Stage::Returned);
    }

    fn leave(&mut self, index: usize, is_paused: bool, duration: Duration) {
        let stage = &self.clients.absence.stage;
        stage.set(Stage::Preparing);
        self.run_until("a transaction is open", |_| stage.get() == Stage::Prepared);
        if is_paused {
            self.nodes[index].paused_until = uptime().saturating_add(duration);
        } else {
            self.kill(index, uptime().saturating_add(duration));
        }
        stage.set(Stage::Absent);
    }

    pub(super) fn compare_keys(&self, replicas: &[&StoredLog]) {
        for log in replicas {
            let content = log.content();
            let first = replicas[0];
            assert_eq!(content.table(), first.content().table(), "the keys differ: {} and {}", log.name, first.name);
            let absence = &self.clients.absence;
            let table = content.table();
            let row = |key: &'static str| table.get(&Some(key.into()));
            assert!(row("deleted").is_none() || !absence.has_value.get(), "{} has the deleted key", log.name);
            assert!(row("aborted").is_none_or(|(_, is_open)| *is_open), "{} has the aborted record", log.name);
            let has_key = content.records.values().any(|(_, record)| record.key.as_deref() == Some(b"deleted"));
            assert!(!has_key || !absence.expects_removal.get(), "{} keeps the tombstone", log.name);
            self.clients
                .events
                .add_if(self.clients.absence.stage.get() == Stage::Returned && !has_key, Event::RemovedTombstone);
        }
    }
}

fn three_brokers() -> Layout {
    let mut layout = Layout::of(1..=1, 2..=4);
    layout.features = Features::compaction();
    layout
}

#[test]
fn an_absent_replica_whose_records_look_new_misses_no_deletion() {
    scenario(three_brokers(), |cluster| {
        cluster.clients.absence.is_clock_ahead.set(true);
        cluster.clients.absence.expects_removal.set(true);
        cluster.warm_up();
        cluster.stay_away(3, true);
    });
}

#[test]
fn a_slow_copy_misses_no_deletion() {
    let mut layout = three_brokers();
    layout.features.settings.push(("replica.fetch.max.bytes", "1"));
    scenario(layout, |cluster| {
        let absence = &cluster.clients.absence;
        absence.further_keys.set(60);
        cluster.warm_up();
        absence.stage.set(Stage::Preparing);
        cluster.run_until("the keys are written", |_| absence.stage.get() == Stage::Prepared);
        cluster.replace(3, uptime());
        let disk = cluster.nodes[3].disk.clone();
        cluster.run_until("the copy begins", |_| disk.exists(&Path::new(DATA).join("keys-0")));
        cluster.run_for(Duration::from_millis(500));
        disk.set_speed(DiskSpeed { flush: Duration::from_millis(400), ..DiskSpeed::default() });
        absence.stage.set(Stage::Absent);
        cluster.run_for(ABSENCE);
        absence.stage.set(Stage::Returned);
        cluster.nodes[3].repair_disk();
    });
}

#[test]
fn a_backup_misses_no_deletion_that_compaction_completes_while_the_store_is_absent() {
    let mut layout = Layout::with_compacted_backup();
    layout.features.outlast_time_jumps();
    scenario(layout, |cluster| {
        let absence = &cluster.clients.absence;
        let bucket = &cluster.clients.tiers.bucket;
        let has_key = |bytes: &[u8]| bytes.windows(7).any(|it| it == b"deleted");
        cluster.warm_up();
        absence.stage.set(Stage::Preparing);
        cluster.run_until("the keys are written", |_| absence.stage.get() == Stage::Prepared);
        cluster.run_until("the store has the value", |_| {
            bucket.state().objects.iter().any(|(key, content)| !key.contains("/backup/") && has_key(content))
        });
        bucket.state().outages.extend((2..=4).map(|id| (id, (Outage::Fails, Duration::MAX, 1))));
        absence.stage.set(Stage::Absent);
        let has_tombstone = |node: &Node| {
            let mut files = node.disk.files("keys-0").into_iter();
            files
                .any(|path| path.extension() == Some("log".as_ref()) && has_key(&read(node, &path).unwrap_or_default()))
        };
        // The cleaner waits half an hour for the backup before each of its cleanings.
        for round in 0.. {
            cluster.run_for(Duration::from_secs(3));
            if !cluster.nodes.iter().any(has_tombstone) {
                break;
            }
            assert!(round < 30, "the tombstone stays");
            // A write that spans the jump looks like a hanging disk. Its replica would leave the ISR.
            cluster.are_clients_paused = true;
            cluster.run_for(Duration::from_secs(1));
            host::threads::sleep(Duration::from_mins(30));
            cluster.are_clients_paused = false;
        }
        bucket.state().outages.clear();
        cluster.run_until("the backup passes the tombstone", |cluster| {
            Some(cluster.clients.tiers.end(KEYS_TOPIC)) > absence.tombstone_offset.get()
        });
        absence.stage.set(Stage::Returned);
    });
}
