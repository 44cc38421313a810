//! Notices that the cluster has replaced a silent broker. Such a broker closes no connection, so only the other brokers can tell.

use std::collections::HashMap;
use std::time::Duration;

use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{MetadataRequest, MetadataResponse};
use tokio::time::sleep;

use super::Cluster;
use crate::connection::Connection;
use crate::consumer::TopicPartition;

/// The pause before each metadata request.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// Asks the other brokers about a broker whose response is overdue.
pub(crate) struct BrokerWatch {
    others: Cluster,
    broker: i32,
    /// One of the partitions that the broker serves. Its leader epoch exposes outdated metadata.
    partition: TopicPartition,
    leader_epoch: i32,
}

impl Cluster {
    /// Prepares a watch for a broker that serves this partition in this leader epoch. It opens no connection yet.
    pub(crate) fn watch(&self, broker: i32, partition: TopicPartition, leader_epoch: i32) -> BrokerWatch {
        // A bootstrap address can be another name of the watched broker.
        let mut others = Cluster { bootstrap: Vec::new(), connections: HashMap::new(), ..self.share_connections() };
        others.addresses.remove(&broker);
        BrokerWatch { others, broker, partition, leader_epoch }
    }

    /// Replaces all shared connections, so that the next metadata request goes to this broker.
    pub(crate) fn switch_to(&mut self, connection: Connection) {
        self.connections = HashMap::from([(connection.origin().0.to_owned(), connection)]);
    }
}

impl BrokerWatch {
    /// Waits for `delay`, and then until the cluster has fenced the broker. Returns the connection to the broker that says so. For a broker
    /// that is only slow, it never returns.
    pub(crate) async fn replaced(mut self, delay: Duration) -> Connection {
        sleep(delay).await;
        loop {
            sleep(ASK_EVERY).await;
            // The box keeps the large state of a new connection out of each fetch.
            if let Some(informant) = Box::pin(self.ask()).await {
                return informant;
            }
        }
    }

    async fn ask(&mut self) -> Option<Connection> {
        let topics = Some(vec![MetadataRequestTopic { name: Some(self.partition.0.clone()), ..Default::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let connection = self.others.try_any().await.ok()?;
        let metadata = connection.call(&request).await.ok()?;
        self.is_replaced_in(&metadata).then_some(connection)
    }

    fn is_replaced_in(&self, metadata: &MetadataResponse) -> bool {
        let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let partition = partitions.find(|it| it.partition_index == self.partition.1);
        let is_fenced = metadata.brokers.iter().all(|it| it.node_id != self.broker);
        is_fenced && partition.is_some_and(|it| it.leader_id != self.broker && it.leader_epoch >= self.leader_epoch)
    }
}
