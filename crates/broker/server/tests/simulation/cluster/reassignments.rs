//! A client that moves replicas. It changes replication factors, replaces, cancels and throttles moves, and drains a
//! broker.

use protocol::ErrorCode;
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, IncrementalAlterConfigsRequest, ListPartitionReassignmentsRequest,
    UnregisterBrokerRequest,
};
use tracing::info;

use super::administrator::TEMPORARY_TOPIC;
use super::clients::{Clients, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use super::connections::{Connections, accepted};
use super::events::Event;
use super::features::Feature;
use super::puts::SHOP_TOPIC;
use super::voters;
use crate::clients::TOPIC;

const REPLICAS_MAX: usize = 4;
/// A target can contain a broker that has not joined yet, or lack a zone. A move can end before its cancellation.
const REFUSALS: [ErrorCode; 2] = [ErrorCode::InvalidReplicaAssignment, ErrorCode::NoReassignmentInProgress];

pub async fn run(mut connections: Connections<'_>) {
    let clients = connections.clients;
    while clients.continues_after(2_000).await {
        if clients.is_repair_waiting.get() {
            continue;
        }
        match clients.random.below(8) {
            0 => throttle(&mut connections, Some(100 << clients.random.below(12))).await,
            1..=2 if clients.is_draining() => remove_broker(&mut connections).await,
            _ => move_any_partition(&mut connections).await,
        };
    }
    if clients.events.contains(Event::Throttle) {
        connections.retry(async |connections| throttle(connections, None).await).await;
    }
    connections.retry(remove_broker).await;
    connections.retry(moves_have_ended).await;
}

async fn move_any_partition(connections: &mut Connections<'_>) -> Option<()> {
    let clients = connections.clients;
    let mut partitions = vec![
        (TOPIC, 0),
        (TOPIC, clients.any_partition()),
        (OFFSETS_TOPIC, 0),
        (TRANSACTIONS_TOPIC, 0),
        (TEMPORARY_TOPIC, 0),
    ];
    if clients.has(Feature::Puts) {
        partitions.push((SHOP_TOPIC, 0));
    }
    let partition = clients.any_of(&partitions);
    reassign(connections, partition, Some(random_target(clients))).await?;
    clients.events.add(if partition.0 == OFFSETS_TOPIC { Event::MoveOfOffsets } else { Event::Move });
    clients.pause(100).await;
    let (event, target) = match clients.random.below(3) {
        0 if clients.layout.changes.reduces_redundancy => (Event::CanceledMove, None),
        1 if moving(connections).await?.contains(&(partition.0.to_owned(), partition.1)) => {
            (Event::ReplacedMove, Some(random_target(clients)))
        }
        _ => return Some(()),
    };
    reassign(connections, partition, target).await.map(|()| clients.events.add(event))
}

/// A request can arrive seconds late. So no target contains the broker that leaves, even before its drain.
pub fn random_target(clients: &Clients) -> Vec<i32> {
    let mut brokers: Vec<i32> = clients.layout.staying_brokers().collect();
    let replicas_min = if clients.layout.changes.reduces_redundancy { 1 } else { 2 };
    let count = clients.any_of(&Vec::from_iter(replicas_min..=REPLICAS_MAX.min(brokers.len())));
    (0..count).map(|_| brokers.swap_remove(clients.random.below(brokers.len() as u64) as usize)).collect()
}

/// Ends the throttles, and gives a partition at least the usual number of replicas. It keeps those that it has.
pub async fn add_spare(connections: &mut Connections<'_>, (topic, number): (&str, i32)) -> Option<()> {
    let clients = connections.clients;
    if clients.events.contains(Event::Throttle) {
        throttle(connections, None).await?;
    }

    let partitions = connections.metadata(clients.any_broker(), topic).await?;
    let replicas = &partitions.iter().find(|known| known.partition_index == number)?.replica_nodes;
    let (mut target, mut others): (Vec<i32>, Vec<i32>) =
        clients.layout.staying_brokers().partition(|id| replicas.contains(id));
    others.sort_by_key(|other| target.iter().any(|id| clients.layout.rack(*id) == clients.layout.rack(*other)));
    let missing = clients.layout.replicas().saturating_sub(target.len());
    target.extend(others.into_iter().take(missing));
    reassign(connections, (topic, number), Some(target)).await
}

/// Starts a move, or cancels it if there is no target.
pub async fn reassign(
    connections: &mut Connections<'_>,
    (topic, partition_index): (&str, i32),
    target: Option<Vec<i32>>,
) -> Option<()> {
    info!(?target, "the operator reassigns {topic}-{partition_index}");
    let partitions = vec![ReassignablePartition { partition_index, replicas: target }];
    let topics = vec![ReassignableTopic { name: topic.to_owned(), partitions }];
    let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: 1_000, ..Default::default() };
    let response = connections.ask_any_broker(&request, 1).await?;
    accepted("AlterPartitionReassignments", response.error_code, &[])?;
    accepted("AlterPartitionReassignments", response.responses[0].partitions[0].error_code, &REFUSALS)
}

async fn moving(connections: &mut Connections<'_>) -> Option<Vec<(String, i32)>> {
    let request = ListPartitionReassignmentsRequest { timeout_ms: 1_000, topics: None };
    let response = connections.ask_any_broker(&request, 0).await?;
    accepted("ListPartitionReassignments", response.error_code, &[])?;
    let topics = response.topics.iter();
    Some(topics.flat_map(|topic| topic.partitions.iter().map(|of| (topic.name.clone(), of.partition_index))).collect())
}

async fn moves_have_ended(connections: &mut Connections<'_>) -> Option<()> {
    moving(connections).await?.is_empty().then_some(())
}

/// Sets or deletes the throttles of all replicas of the main topic.
async fn throttle(connections: &mut Connections<'_>, bytes_per_second: Option<u64>) -> Option<()> {
    info!(bytes_per_second, "the operator changes the throttles");
    connections.clients.events.add(Event::Throttle);
    let resource = |resource_type: metadata::ResourceType, name: &str, suffix: &str, value: Option<String>| {
        let config = |side| AlterableConfig {
            name: format!("{side}.replication.throttled.{suffix}"),
            config_operation: value.is_none().into(),
            value: value.clone(),
        };
        let configs = ["leader", "follower"].map(config).to_vec();
        AlterConfigsResource { resource_type: resource_type.0, resource_name: name.to_owned(), configs }
    };
    let resources = vec![
        resource(metadata::ResourceType::BROKER, "", "rate", bytes_per_second.map(|rate| rate.to_string())),
        resource(metadata::ResourceType::TOPIC, TOPIC, "replicas", bytes_per_second.map(|_| "*".to_owned())),
    ];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let results = connections.ask_any_broker(&request, 1).await?.responses;
    results.iter().try_for_each(|result| accepted("IncrementalAlterConfigs", result.error_code, &[]))
}

/// Takes the next steps to remove the leaving broker. Succeeds when the broker is unregistered.
async fn remove_broker(connections: &mut Connections<'_>) -> Option<()> {
    let clients = connections.clients;
    let Some(broker_id) = clients.layout.changes.leaving.filter(|_| clients.is_draining()) else { return Some(()) };
    if clients.retired.get().is_none() {
        drain(connections, broker_id).await?;
        voters::retire(connections, broker_id).await?;
        info!(node = broker_id, "the operator stops a drained node");
        clients.retired.set(Some(broker_id));
        clients.pause(500).await;
    }
    let error_code = connections.ask_any_broker(&UnregisterBrokerRequest { broker_id }, 0).await?.error_code;
    if error_code != ErrorCode::BrokerIdNotRegistered.code() {
        accepted("UnregisterBroker", error_code, &[])?;
    }
    clients.events.add(Event::RemovedBroker);
    Some(())
}

/// Moves the replicas of a broker to other brokers. Succeeds if it had none.
async fn drain(connections: &mut Connections<'_>, broker: i32) -> Option<()> {
    let clients = connections.clients;
    let moving = moving(connections).await?;
    let mut is_empty = true;
    for topic in clients.checked_topics() {
        let partitions = connections.metadata(clients.any_broker(), topic).await?;
        for known in partitions.iter().filter(|known| known.replica_nodes.contains(&broker)) {
            is_empty = false;
            if !moving.contains(&(topic.to_owned(), known.partition_index)) {
                reassign(connections, (topic, known.partition_index), Some(random_target(clients))).await;
            }
        }
    }
    is_empty.then_some(())
}
