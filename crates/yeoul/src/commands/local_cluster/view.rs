//! The metadata of the cluster, as its nodes report it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use client::{ClientOptions, Connection, describe_quorum_request};
use protocol::messages::{DescribeLogDirsRequest, MetadataRequest, MetadataResponse};
use protocol::{Request, TopicPartition};
use tokio::time::timeout;

use super::node::{NodeStatus, State, brokers, has_majority};
use crate::commands::rebalance::survey::Disks;

/// After this time without a response, the observer asks another node.
const RESPONSE_MAX: Duration = Duration::from_secs(2);

/// The brokers and partitions at one moment.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    pub active_controller: Option<i32>,
    /// The highest epoch of an active controller so far. Only an election raises it.
    pub controller_epoch: i32,
    /// The brokers that are not fenced.
    pub brokers: BTreeSet<i32>,
    pub partitions: BTreeMap<TopicPartition, PartitionView>,
    /// The partitions of which the witness has a log.
    pub at_witness: BTreeSet<TopicPartition>,
}

/// The replicas of a partition, as node IDs.
#[derive(Clone, Debug)]
pub struct PartitionView {
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: BTreeSet<i32>,
}

impl ClusterView {
    fn of(
        metadata: MetadataResponse,
        active_controller: Option<i32>,
        controller_epoch: i32,
        at_witness: BTreeSet<TopicPartition>,
    ) -> ClusterView {
        let mut partitions = BTreeMap::new();
        for topic in metadata.topics {
            for partition in topic.partitions {
                let leader = Some(partition.leader_id).filter(|id| *id >= 0);
                let isr = partition.isr_nodes.into_iter().collect();
                let view = PartitionView { leader, replicas: partition.replica_nodes, isr };
                partitions.insert(
                    TopicPartition::new(topic.name.as_deref().unwrap_or_default(), partition.partition_index),
                    view,
                );
            }
        }

        let brokers = metadata.brokers.iter().map(|broker| broker.node_id).collect();
        ClusterView { active_controller, controller_epoch, brokers, partitions, at_witness }
    }

    /// Returns how many replicas, in-sync replicas and leaders a node has.
    pub fn counts(&self, id: i32) -> [usize; 3] {
        let partitions = || self.partitions.values();
        [
            partitions().filter(|partition| partition.replicas.contains(&id)).count(),
            partitions().filter(|partition| partition.isr.contains(&id)).count(),
            partitions().filter(|partition| partition.leader == Some(id)).count(),
        ]
    }
}

/// Requests the metadata from running nodes.
#[derive(Default)]
pub struct Observer {
    connections: HashMap<String, Connection>,
    /// The running nodes, in the order in which they started or resumed. The last nodes may still have old metadata.
    sources: Vec<NodeStatus>,
    controller_epoch: i32,
    /// The last answer of the witness.
    at_witness: BTreeSet<TopicPartition>,
}

impl Observer {
    /// Returns the view of the node that has run longest, or `None` if no node responds.
    pub async fn observe(&mut self, nodes: &[NodeStatus]) -> Option<ClusterView> {
        self.sources.retain(|source| nodes.contains(source));
        let new = nodes.iter().filter(|node| node.state == State::Running && !self.sources.contains(node));
        self.sources.extend(new.cloned().collect::<Vec<_>>());

        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        // The witness reacts to the metadata, so this order prints the cause before the effect.
        self.ask_witness().await;
        for source in brokers(&self.sources.clone()) {
            if let Some(metadata) = self.call(&source.address, &request).await {
                let active_controller = if has_majority(nodes) { self.active_controller().await } else { None };
                return Some(ClusterView::of(
                    metadata,
                    active_controller,
                    self.controller_epoch,
                    self.at_witness.clone(),
                ));
            }
        }
        None
    }

    /// The metadata for clients does not show the witness, but its disk shows its work.
    async fn ask_witness(&mut self) {
        if let Some(witness) = self.sources.iter().find(|node| node.is_witness).cloned()
            && let Some(response) = self.call(&witness.address, &DescribeLogDirsRequest { topics: None }).await
        {
            self.at_witness = Disks::of(response.results).sizes.into_keys().collect();
        }
    }

    /// Asks the controllers, because brokers name a random broker as the controller.
    /// After a pause, a replaced one has an old epoch.
    async fn active_controller(&mut self) -> Option<i32> {
        let request = describe_quorum_request();
        for source in self.sources.clone() {
            if let Some(address) = &source.controller_address
                && let Some(response) = self.call(address, &request).await
                && let Some(quorum) = response.topics.first().and_then(|topic| topic.partitions.first())
                && (quorum.error_code, quorum.leader_id) == (0, source.id)
                && quorum.leader_epoch >= self.controller_epoch
            {
                self.controller_epoch = quorum.leader_epoch;
                return Some(source.id);
            }
        }
        None
    }

    async fn call<R: Request>(&mut self, address: &str, request: &R) -> Option<R::Response> {
        let exchange = async {
            let connection = match self.connections.remove(address).filter(Connection::is_open) {
                Some(connection) => connection,
                None => Connection::open(address, ClientOptions::default()).await.ok()?,
            };
            let response = connection.call(request).await.ok()?;
            self.connections.insert(address.to_owned(), connection);
            Some(response)
        };
        timeout(RESPONSE_MAX, exchange).await.ok()?
    }
}

/// Returns whether a node responds to clients and is not fenced.
/// A witness lists only the brokers, and first responds when it is unfenced.
pub async fn is_serving(node: &NodeStatus) -> bool {
    let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
    let metadata = Observer::default().call(&node.address, &request).await;
    metadata.is_some_and(|metadata| node.is_witness || metadata.brokers.iter().any(|broker| broker.node_id == node.id))
}
