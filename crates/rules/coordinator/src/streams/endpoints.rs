//! The partitions behind each endpoint, with which applications route interactive queries.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::streams_group_heartbeat_response::{Endpoint, EndpointToPartitions, TopicPartition};

use super::StreamsGroup;
use super::reconcile::roles;
use super::task::{Role, Task, to_lists};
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

    /// The log does not store the epoch. If a new coordinator counted from zero, it could reach the epoch of a member
    /// with old endpoints.
    pub(super) fn restart_endpoint_epoch(&mut self, context: &Context) {
        if self.saved.members.keys().any(|id| self.has_endpoint(id)) {
            self.endpoint_epoch = context.now.wall_ms.rem_euclid(i32::MAX.into()) as i32;
        }
    }

    /// Lists each endpoint with the partitions of all its members. As in Kafka, the receiver's endpoint is last.
    ///
    /// Kafka sends an entry for each member, but Kafka Streams 4.3.1 keeps only the last entry of an endpoint
    /// (KAFKA-20782).
    pub(super) fn endpoints(&self, receiver: &str, catalog: &Catalog) -> Vec<EndpointToPartitions> {
        let own = self.saved.members.get(receiver).and_then(|member| member.user_endpoint.as_ref());
        let mut endpoints = BTreeMap::<_, BTreeSet<_>>::new();
        for (id, member) in &self.saved.members {
            let Some(endpoint) = &member.user_endpoint else { continue };
            let tasks = endpoints.entry((Some(endpoint) == own, &endpoint.host, endpoint.port)).or_default();
            tasks.extend(roles(&self.saved.assignment(id).assigned));
        }

        let entries = endpoints.into_iter().map(|((_, host, port), tasks)| {
            let [active_partitions, standby_partitions, _] = self.input_partitions(tasks, catalog);
            let user_endpoint = Endpoint { host: host.clone(), port };
            EndpointToPartitions { user_endpoint, active_partitions, standby_partitions }
        });
        entries.collect()
    }

    /// Returns the input partitions of sorted tasks, for each role.
    /// A topic can have fewer partitions than its subtopology has tasks.
    pub(super) fn input_partitions<'a>(
        &self,
        tasks: impl IntoIterator<Item = (&'a Task, Role)>,
        catalog: &Catalog,
    ) -> [Vec<TopicPartition>; 3] {
        let lists = to_lists(tasks, |subtopology, tasks| {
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
