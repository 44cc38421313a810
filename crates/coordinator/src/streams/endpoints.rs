//! The partitions behind the endpoint of each member, with which applications route interactive queries.

use protocol::messages::streams_group_heartbeat_response::{Endpoint, EndpointToPartitions, TopicPartition};

use super::StreamsGroup;
use super::reconcile::roles;
use super::task::to_lists;
use super::topology::inputs;
use crate::catalog::Catalog;
use crate::context::Context;

impl StreamsGroup {
    pub(super) fn has_endpoint(&self, id: &str) -> bool {
        self.saved.members.get(id).is_some_and(|member| member.user_endpoint.is_some())
    }

    pub(super) fn note_endpoint_change(&mut self) {
        self.endpoint_epoch = self.endpoint_epoch.checked_add(1).unwrap_or(1);
    }

    /// The log does not store the epoch. If a new coordinator counted from zero, it could reach the epoch of a member with old endpoints.
    pub(super) fn restart_endpoint_epoch(&mut self, context: &Context) {
        if self.saved.members.keys().any(|id| self.has_endpoint(id)) {
            self.endpoint_epoch = context.now.wall_ms.rem_euclid(i32::MAX.into()) as i32;
        }
    }

    /// Lists the members that have an endpoint. As in Kafka, the receiver is last.
    pub(super) fn endpoints(&self, receiver: &str, catalog: &Catalog) -> Vec<EndpointToPartitions> {
        let others = self.saved.members.keys().map(|id| &**id).filter(|id| *id != receiver);
        let endpoints = others.chain([receiver]).filter_map(|id| {
            let endpoint = self.saved.members.get(id)?.user_endpoint.as_ref()?;
            let [active_partitions, standby_partitions, _] = self.input_partitions(id, catalog);
            let user_endpoint = Endpoint { host: endpoint.host.clone(), port: endpoint.port };
            Some(EndpointToPartitions { user_endpoint, active_partitions, standby_partitions })
        });
        endpoints.collect()
    }

    /// Returns the input partitions of a member's tasks, for each role. A topic can have fewer partitions than its subtopology has tasks.
    pub(super) fn input_partitions(&self, id: &str, catalog: &Catalog) -> [Vec<TopicPartition>; 3] {
        let lists = to_lists(roles(&self.saved.assignment(id).assigned), |subtopology, tasks| {
            let subtopology = self.saved.topology.as_ref().and_then(|topology| topology.subtopology(subtopology));
            let topics = subtopology.into_iter().flat_map(inputs).filter_map(|name| {
                let topic = catalog.image.topics.by_name(name)?;
                let partitions: Vec<i32> =
                    tasks.iter().copied().take_while(|task| topic.partition(*task).is_some()).collect();
                (!partitions.is_empty()).then(|| TopicPartition { topic: name.clone(), partitions })
            });
            topics.collect::<Vec<_>>()
        });
        lists.map(|list| list.into_iter().flatten().collect())
    }
}
