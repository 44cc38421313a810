//! The brokers and leaders as the clients of one listener see them: without the witness. Pure.

use metadata::{Image, Partition};
use protocol::ErrorCode;
use protocol::messages::register_broker_record::BrokerEndpoint;

/// A metadata image and the name of a listener.
#[derive(Clone, Copy)]
pub(super) struct ClusterView<'a> {
    pub(super) image: &'a Image,
    pub(super) listener_name: &'a str,
}

impl<'a> ClusterView<'a> {
    /// Returns the endpoint of a broker that is not fenced.
    pub(super) fn endpoint(self, broker_id: i32) -> Option<&'a BrokerEndpoint> {
        let cluster = &self.image.cluster;
        let broker = cluster.broker(broker_id).filter(|broker| !broker.fenced && !cluster.is_witness(broker_id))?;
        broker.end_points.iter().find(|endpoint| endpoint.name == self.listener_name)
    }

    /// Returns the broker for admin requests, or -1.
    /// Every broker forwards them, so this broker names itself unless it leaves the cluster.
    pub(super) fn controller_id(self, own_id: i32) -> i32 {
        let mut ids = [own_id].into_iter().chain(self.image.cluster.brokers().map(|broker| broker.broker_id));
        ids.find(|id| self.image.cluster.is_active(*id) && self.endpoint(*id).is_some()).unwrap_or(-1)
    }

    /// Returns the leader of a partition, or the reason why clients cannot reach it.
    pub(super) fn leader(self, partition: &Partition) -> Result<i32, ErrorCode> {
        // A partition with one replica keeps its fenced leader in the image.
        if !partition.leading_broker().is_some_and(|id| self.image.cluster.is_active(id)) {
            return Err(ErrorCode::LeaderNotAvailable);
        }
        self.endpoint(partition.leader).map(|_| partition.leader).ok_or(ErrorCode::ListenerNotFound)
    }

    /// Returns the in-sync replicas and the eligible leader replicas.
    /// A fenced leader counts as eligible, as in Kafka (KIP-966).
    pub(super) fn isr_and_elr(self, partition: &Partition) -> (Vec<i32>, Vec<i32>) {
        let is_away = partition.isr == [partition.leader] && !self.image.cluster.is_active(partition.leader);
        let brokers = |ids: &[i32]| ids.iter().copied().filter(|id| !self.image.cluster.is_witness(*id)).collect();
        if is_away && self.image.features.elr_enabled() {
            (Vec::new(), brokers(&partition.isr))
        } else {
            (brokers(&partition.isr), brokers(&partition.elr))
        }
    }

    /// Returns the replicas on fenced or unreachable brokers, and those in offline log directories.
    pub(super) fn offline_replicas(self, partition: &Partition) -> Vec<i32> {
        let is_online =
            |id| self.endpoint(id).is_some() && self.image.cluster.is_directory_online(id, partition.directory_of(id));
        partition.replicas.iter().copied().filter(|id| !is_online(*id)).collect()
    }
}
