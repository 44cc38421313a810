//! DescribeTopicPartitions (KIP-966): describes topics in pages, including the eligible leader replicas.

use std::collections::BTreeSet;
use std::sync::Arc;

use authorizer::{ResourceType, checks};
use metadata::{Partition, Topic};
use protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use protocol::{ErrorCode, Uuid};

use crate::Broker;
use crate::api::{Call, ClusterView, Handle};
use crate::network::Started;
use crate::node::internal_topics::is_internal;
use crate::security::access::Access;

impl Handle for DescribeTopicPartitionsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let limit = usize::try_from(self.response_partition_limit).unwrap_or(0);
        let limit = limit.min(broker.node.config().limits.request_partitions_max).max(1);
        let committed = broker.node.published();
        call.done(&match check(&self) {
            Ok(()) => Page::new(call.view(broker, &committed.image), call.access(broker), limit).fill(&self),
            Err(error) => refused(&self, error),
        })
    }
}

/// Returns the topic and partition at which the page starts.
fn start(request: &DescribeTopicPartitionsRequest) -> (&str, i32) {
    request.cursor.as_ref().map_or(("", 0), |cursor| (&cursor.topic_name, cursor.partition_index))
}

/// Checks the cursor: its topic must be one of the requested topics, unless all topics are requested.
fn check(request: &DescribeTopicPartitionsRequest) -> Result<(), ErrorCode> {
    let Some(cursor) = &request.cursor else { return Ok(()) };
    let is_requested = request.topics.is_empty() || request.topics.iter().any(|topic| topic.name == cursor.topic_name);
    if is_requested && cursor.partition_index >= 0 { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

fn refused(request: &DescribeTopicPartitionsRequest, error: ErrorCode) -> DescribeTopicPartitionsResponse {
    let topics = request.topics.iter().map(|topic| refused_topic(&topic.name, error));
    DescribeTopicPartitionsResponse { topics: topics.collect(), ..Default::default() }
}

fn refused_topic(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic { error_code: error.code(), name: Some(name.to_owned()), ..Default::default() }
}

/// A page that is being filled.
struct Page<'a> {
    cluster: ClusterView<'a>,
    access: Access,
    /// The number of partitions that still fit.
    left: usize,
    response: DescribeTopicPartitionsResponse,
}

impl<'a> Page<'a> {
    fn new(cluster: ClusterView<'a>, access: Access, left: usize) -> Page<'a> {
        Page { cluster, access, left, response: DescribeTopicPartitionsResponse::default() }
    }

    fn fill(mut self, request: &DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse {
        let (first_topic, first_number) = start(request);
        let all = request.topics.is_empty();
        let names: BTreeSet<&str> = if all {
            self.cluster.image.topics.iter().map(|topic| &*topic.name).collect()
        } else {
            request.topics.iter().map(|topic| &*topic.name).collect()
        };

        for name in names.range(first_topic..) {
            // The cursor must not name a denied topic either.
            if !self.admit(name, all) {
                continue;
            }
            let from = if *name == first_topic { first_number } else { 0 };
            if self.left == 0 {
                self.end_at(name, 0);
            } else {
                match self.cluster.image.topics.by_name(name) {
                    Some(topic) => self.add(topic, from),
                    // The topic was deleted in the meantime.
                    None if all => {}
                    None => self.response.topics.push(self.unknown(name)),
                }
            }
            if self.response.next_cursor.is_some() {
                break;
            }
        }
        self.response
    }

    /// Whether the client may see a topic. Adds an error for a denied topic that the request names.
    fn admit(&mut self, name: &str, is_for_all: bool) -> bool {
        let check = checks::describe_topic_partitions::TOPIC;
        if is_for_all {
            return self.access.allows(check, name);
        }
        self.access
            .check(check, name)
            .inspect_err(|error| self.response.topics.push(refused_topic(name, *error)))
            .is_ok()
    }

    /// Makes the next page start here.
    fn end_at(&mut self, topic: &str, partition_index: i32) {
        self.response.next_cursor = Some(Cursor { topic_name: topic.to_owned(), partition_index });
    }

    /// Adds the partitions of a topic, starting at this number, as many as fit.
    fn add(&mut self, topic: &Topic, from: i32) {
        let mut partitions = topic.partitions().skip_while(|(number, _)| *number < from);
        let shown = partitions.by_ref().take(self.left);
        let partitions_shown: Vec<_> = shown.map(|(number, known)| self.partition(number, known)).collect();
        let next = partitions.next();
        self.left -= partitions_shown.len();
        self.response.topics.push(DescribeTopicPartitionsResponseTopic {
            partitions: partitions_shown,
            ..self.described(&topic.name, topic.id, ErrorCode::None)
        });
        if let Some((number, _)) = next {
            self.end_at(&topic.name, number);
        }
    }

    fn partition(&self, partition_index: i32, known: &Partition) -> DescribeTopicPartitionsResponsePartition {
        let (isr, elr) = self.cluster.isr_and_elr(known);
        DescribeTopicPartitionsResponsePartition {
            partition_index,
            leader_id: self.cluster.leader(known).unwrap_or(-1),
            leader_epoch: known.leader_epoch,
            replica_nodes: known.replicas.clone(),
            isr_nodes: isr,
            eligible_leader_replicas: Some(elr),
            last_known_elr: Some(known.last_known_elr.clone()),
            offline_replicas: self.cluster.offline_replicas(known),
            ..Default::default()
        }
    }

    fn described(&self, name: &str, topic_id: Uuid, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
        DescribeTopicPartitionsResponseTopic {
            error_code: error.code(),
            name: Some(name.to_owned()),
            topic_id,
            is_internal: is_internal(name),
            topic_authorized_operations: self.access.operations(ResourceType::Topic, name),
            ..Default::default()
        }
    }

    fn unknown(&self, name: &str) -> DescribeTopicPartitionsResponseTopic {
        let valid = controller::validate_topic_name(name);
        let error = valid.map_or_else(|refusal| refusal.code, |()| ErrorCode::UnknownTopicOrPartition);
        self.described(name, Uuid::ZERO, error)
    }
}
