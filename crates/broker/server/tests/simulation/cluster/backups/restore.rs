//! A new cluster restores a backup: its controller creates the topics, and its replicas load their copies.

use std::time::Duration;

use host::Random;
use host::sim::SeededRandom;
use host::threads::uptime;
use metadata::Image;
use net::SimulatedNetwork;
use protocol::ErrorCode;
use protocol::messages::{ProduceRequest, RestoreTierRequest, RestoreTierResponse, RestoredPartition, RestoredSetting};
use protocol::records::Record;
use sim::Process;
use storage::files::names;
use tier::Folder;
use tracing::{debug, info};

use super::super::clients::Clients;
use super::super::connections::{Connections, accepted, succeeded};
use super::super::disks::recover;
use super::super::events::Event;
use super::super::faults::Fault;
use super::super::features::Feature;
use super::super::layout::Layout;
use super::super::lookups::get;
use super::super::node::ip;
use super::super::puts::{self, SHOP_TOPIC};
use super::super::{CLIENTS, Cluster};
use super::ENABLE;
use super::moment::{Moment, PartitionCopy, Restored, Target};
use crate::history::verified_batches;
use crate::support::{CLUSTER_ID, fetch, produce};
use crate::world::now_ms;

const FAULTS: [Fault; 6] =
    [Fault::PowerFailure, Fault::PowerFailureOfAll, Fault::Kill, Fault::Restart, Fault::FullDisk, Fault::StoreOutage];

impl Cluster<'_> {
    pub(super) fn restore_backup(&self, moment: &Moment, target: Target) {
        info!(moment = moment.seconds(), ?target, "a new cluster restores the backup");
        let Restored { image, copies, .. } = moment.restore_to(target);
        let mut layout = if self.layout.witness.is_some() { Layout::with_witness() } else { Layout::of(1..=1, 1..=3) };
        layout.features = self.layout.features.clone();
        let clients = Clients::new(layout, self.random.next_u64());
        clients.history.erased.replace(self.clients.history.erased.borrow().clone());
        let mut new = Cluster::new(SeededRandom::new(self.random.next_u64()), &clients, &[]);
        new.client_process = Process::start("restore", run(&clients, new.network.clone(), image, &copies));
        let victim = 1 + self.below(2);
        new.run_until("a load begins", |new| new.is_loading(victim) || new.client_process.has_ended());
        new.run_for(self.random_duration(200));
        if new.is_loading(victim) {
            self.clients.events.add(Event::InterruptedLoad);
            new.begin(clients.any_of(&FAULTS), victim, self.random_duration(3_000));
        }
        new.run_until("the restore ends", |new| new.client_process.has_ended());
        for node in &mut new.nodes {
            node.lose_power();
            node.repair_disk();
        }
        for node in new.nodes.iter().filter(|node| clients.layout.brokers.contains(&node.id)) {
            let logs = recover(node);
            for copy in &copies {
                let log = &logs[&names::of_partition(copy.topic, copy.number)];
                let is_equal = log.start == copy.log.start && log.batches.starts_with(&copy.log.batches);
                assert!(is_equal, "{} differs from {}", log.name, copy.log.name);
                let next = log.batches.iter().skip(copy.log.batches.len()).find(|(it, _)| it.records_count > 0);
                let end = copy.log.end().max(copy.end);
                assert_eq!(next.map(|(it, _)| it.base_offset), Some(end), "{} continues elsewhere", log.name);
            }
        }
    }
}

async fn run(clients: &Clients, network: SimulatedNetwork, lost: Image, copies: &[PartitionCopy]) {
    let sockets = network.host(ip(CLIENTS), uptime());
    let connections = &mut Connections::new(clients, &sockets);
    let replication_factor = clients.layout.replicas() as i16;
    let next_producer_id = lost.producer_ids.next_producer_id;
    let prepare = RestoreTierRequest { next_producer_id, replication_factor, ..Default::default() };
    send(connections, &prepare).await;
    let generation = send(connections, &prepare).await.generation;
    for topic in copies.chunk_by(|a, b| a.topic == b.topic) {
        let request = RestoreTierRequest {
            topic_name: topic[0].topic.to_owned(),
            topic_id: topic[0].topic_id,
            replication_factor,
            settings: settings(clients, topic[0].topic),
            partitions: topic.iter().map(|copy| store(clients, copy, generation)).collect(),
            ..Default::default()
        };
        // Each broker must get a replica.
        while send(connections, &prepare).await.replication_factor < replication_factor {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        send(connections, &request).await;
    }
    if clients.has(Feature::Lookups) {
        for topic in copies.chunk_by(|a, b| a.topic == b.topic) {
            look_up(connections, topic).await;
        }
    }
    for copy in copies {
        connections.retry(async |connections| read(connections, copy).await).await;
        connections.retry(async |connections| write(connections, copy).await).await;
    }
}

/// Neither retention nor the cleaner may change the logs before their comparison.
fn settings(clients: &Clients, topic: &str) -> Vec<RestoredSetting> {
    let has_puts = topic == SHOP_TOPIC;
    let policy = if has_puts || clients.history.cleanup.is_compacted { "compact" } else { "delete" };
    let settings =
        [(ENABLE, "true"), ("cleanup.policy", policy), ("retention.ms", "-1"), ("min.compaction.lag.ms", "3000000000")];
    let of_keys = if has_puts { &puts::SETTINGS[..] } else { clients.layout.features.lookup_settings() };
    let settings = [&settings[..], of_keys].concat().into_iter();
    settings
        .map(|(name, value)| RestoredSetting { name: name.into(), value: value.into(), is_inherited: false })
        .collect()
}

/// Begins while the replicas load. A broker that answers at all must know the whole copy of each partition.
async fn look_up(connections: &mut Connections<'_>, topic: &[PartitionCopy]) {
    let clients = connections.clients;
    let name = topic[0].topic;
    let contents = Vec::from_iter(topic.iter().map(|copy| copy.log.content()));
    // The expiries of the shop continue after the load.
    let stays = |record: &Record| name != SHOP_TOPIC || puts::is_receipt(record);
    let last_records =
        contents.iter().filter_map(|it| it.records.values().rfind(|(header, it)| !header.is_control() && stays(it)));
    for key in last_records.filter_map(|(_, record)| record.key.clone()) {
        let records = topic.iter().zip(&contents).filter_map(|(copy, it)| Some((copy.number, it.last_of(&key)?)));
        let expected = records.map(|(partition, it)| (it.timestamp, partition, it.offset, it.value.clone())).max();
        let response = connections
            .retry(async |connections| get(connections, clients.any_broker(), name, key.clone()).await)
            .await;
        let found = response.record.map(|it| (it.timestamp, it.partition, it.offset, it.value));
        assert_eq!(found, expected, "a lookup of {key:?} differs from the backup of {name}");
    }
}

async fn send(connections: &mut Connections<'_>, request: &RestoreTierRequest) -> RestoreTierResponse {
    let attempt = async |connections: &mut Connections<'_>| {
        let response = connections.ask_any_broker(request, 0).await?;
        debug!(?response, "the restore receives a response");
        // The nodes may not have registered yet, and the store can fail.
        let refusals = [ErrorCode::InvalidConfig, ErrorCode::ResourceNotFound];
        accepted("RestoreTier", response.error_code, &refusals).map(|()| response)
    };
    connections.retry(attempt).await
}

/// Puts the files that the command has written into the store of the new cluster.
fn store(clients: &Clients, copy: &PartitionCopy, generation: i64) -> RestoredPartition {
    let folder = Folder::new(CLUSTER_ID, copy.topic_id, generation, copy.number);
    for (name, content) in &copy.files {
        clients.tiers.bucket.state().apply((folder.key(name), Some(content.clone())));
    }
    copy.partition.clone()
}

async fn leader_of(connections: &mut Connections<'_>, copy: &PartitionCopy) -> Option<i32> {
    let partitions = connections.metadata(connections.clients.any_broker(), copy.topic).await?;
    partitions.iter().find(|it| it.partition_index == copy.number && it.leader_id >= 0).map(|it| it.leader_id)
}

/// A leader that answers at all must give a `read_committed` consumer the whole copy.
async fn read(connections: &mut Connections<'_>, copy: &PartitionCopy) -> Option<()> {
    let leader = leader_of(connections, copy).await?;
    let mut rest = &copy.log.batches[..];
    while let Some((next, _)) = rest.first() {
        let mut request = fetch(copy.topic, copy.number, next.base_offset.max(copy.log.start), 0);
        request.isolation_level = 1;
        let fetched = connections.request(leader, &request, 12).await?.responses[0].partitions.remove(0);
        succeeded("Fetch", fetched.error_code)?;
        let batches = verified_batches(connections.received(leader, (copy.topic, copy.number), &fetched.records))?;
        // The high watermark of a restarted leader can lag.
        batches.first()?;
        let count = batches.len().min(rest.len());
        assert!(batches[..count] == rest[..count], "node {leader} serves other records than {}", copy.log.name);
        rest = &rest[count..];
    }
    Some(())
}

/// Succeeds if all replicas have the new record.
async fn write(connections: &mut Connections<'_>, copy: &PartitionCopy) -> Option<()> {
    let leader = leader_of(connections, copy).await?;
    if copy.topic == SHOP_TOPIC {
        // The put must continue with the stock of the copy.
        let response = puts::request(connections, leader, vec![puts::add("pen", 0)]).await?;
        let sum = response.sums.first()?.sum.to_string();
        let stored = copy.log.content().last_of(&"pen".into()).and_then(|record| record.value.clone());
        assert_eq!(sum.as_bytes(), stored.as_deref().unwrap_or(b"0"), "a put differs from {}", copy.log.name);
    } else {
        let batch = connections.clients.builder().append(now_ms(), Some(b"new"), None, &[]).build();
        let request = ProduceRequest { timeout_ms: 2_000, ..produce(copy.topic, copy.number, batch) };
        let response = connections.request(leader, &request, 12).await?;
        succeeded("Produce", response.responses[0].partition_responses[0].error_code)?;
    }
    connections.full_isr(leader, copy.topic).await.map(drop)
}
