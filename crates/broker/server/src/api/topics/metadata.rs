//! Metadata (KIP-4, KIP-516, KIP-951), including automatic topic creation.

use std::hash::Hash;
use std::sync::Arc;

use authorizer::{ResourceType, checks};
use host::HashSet;
use metadata::{Image, Partition, Topic};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::{MetadataRequest, MetadataResponse, RegisterBrokerRecord};
use protocol::{ErrorCode, Uuid};

use super::automatic_topics;
use crate::Broker;
use crate::api::{Call, ClusterView, Handle, operations};
use crate::membership::health;
use crate::network::Started;
use crate::node::internal_topics::is_internal;
use crate::security::access::Access;

/// The first version that lists replicas on unavailable brokers.
const ALL_REPLICAS_SINCE: i16 = 1;
/// The first version with the error LISTENER_NOT_FOUND.
const LISTENER_ERROR_SINCE: i16 = 6;
/// The first version in which names can be null and topic ids are used.
const TOPIC_IDS_SINCE: i16 = 12;

impl Handle for MetadataRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let missing = missing_topics(broker, &call, &self);
        if missing.is_empty() {
            return call.done(&respond(broker, &call, &self));
        }
        call.needing_controller(broker, |broker, call| async move {
            automatic_topics::create(&broker, &call, automatic_topics::Creator::Client, missing).await;
            call.respond(&respond(&broker, &call, &self))
        })
    }
}

/// The topics that a request selects.
enum RequestedTopics<'a> {
    All,
    Names(Vec<&'a str>),
    Ids(Vec<Uuid>),
}

/// Returns the requested topics. Fails if an old version uses newer fields, or if a topic has neither name nor id.
fn requested_topics(request: &MetadataRequest, version: i16) -> Result<RequestedTopics<'_>, ErrorCode> {
    let topics = match &request.topics {
        None => return Ok(RequestedTopics::All),
        Some(topics) if topics.is_empty() && version == 0 => return Ok(RequestedTopics::All),
        Some(topics) => topics,
    };
    let newer = |topic: &MetadataRequestTopic| topic.name.is_none() || !topic.topic_id.is_zero();
    if version < TOPIC_IDS_SINCE && topics.iter().any(newer) {
        return Err(ErrorCode::InvalidRequest);
    }

    if topics.iter().any(|topic| !topic.topic_id.is_zero()) {
        let ids = topics.iter().map(|topic| topic.topic_id).filter(|id| !id.is_zero());
        return Ok(RequestedTopics::Ids(without_duplicates(ids)));
    }
    let names: Option<Vec<&str>> = topics.iter().map(|topic| topic.name.as_deref()).collect();
    Ok(RequestedTopics::Names(without_duplicates(names.ok_or(ErrorCode::UnknownServerError)?)))
}

/// Removes duplicates.
fn without_duplicates<T: Copy + Eq + Hash>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut known = HashSet::default();
    items.into_iter().filter(|one| known.insert(*one)).collect()
}

/// Returns the topics to create automatically.
fn missing_topics(broker: &Broker, call: &Call, request: &MetadataRequest) -> Vec<String> {
    let (true, Ok(RequestedTopics::Names(names))) =
        (creates_topics(broker, request), requested_topics(request, call.version))
    else {
        return Vec::new();
    };
    let committed = broker.node.published();
    let access = call.access(broker);
    let allowed =
        |name: &&str| access.allows(checks::metadata::TOPIC, name) && access.allows(checks::metadata::CREATION, name);
    let missing =
        |name: &&str| committed.image.topics.by_name(name).is_none() && controller::validate_topic_name(name).is_ok();
    names.into_iter().filter(allowed).filter(missing).map(str::to_owned).collect()
}

fn creates_topics(broker: &Broker, request: &MetadataRequest) -> bool {
    request.allow_auto_topic_creation && broker.node.config().topics.auto_create
}

fn respond(broker: &Broker, call: &Call, request: &MetadataRequest) -> MetadataResponse {
    // If the response names no controller, Yeoul's client asks other brokers.
    // Other admin clients would wait, so they get one.
    let may_be_outdated = request.confirm_controller && health::may_be_outdated(&broker.node);
    let committed = broker.node.published();
    let access = call.access(broker);
    let creates_topics = creates_topics(broker, request);
    let view =
        View { cluster: call.view(broker, &committed.image), access, creates_topics, request, version: call.version };
    let topics = match view.topics() {
        Ok(topics) => topics,
        Err(error) => return refused(request, error),
    };
    MetadataResponse {
        brokers: brokers(broker, call, &committed.image),
        cluster_id: Some(broker.node.cluster_id.clone()),
        controller_id: if may_be_outdated { -1 } else { view.cluster.controller_id(broker.node.id) },
        topics,
        cluster_authorized_operations: operations::on_cluster(
            request.include_cluster_authorized_operations,
            &view.access,
            checks::metadata::CLUSTER,
        ),
        ..Default::default()
    }
}

/// Returns a response with the same error for the request and for each topic, without information about the cluster.
fn refused(request: &MetadataRequest, error: ErrorCode) -> MetadataResponse {
    let topics = request.topics.iter().flatten();
    let refused = |topic: &MetadataRequestTopic| MetadataResponseTopic {
        error_code: error.code(),
        name: Some(topic.name.clone().unwrap_or_default()),
        topic_id: topic.topic_id,
        ..Default::default()
    };
    MetadataResponse {
        topics: topics.map(refused).collect(),
        cluster_id: None,
        error_code: error.code(),
        ..Default::default()
    }
}

/// If all brokers are fenced, this one lists itself.
/// After an empty list, librdkafka forgets all brokers and may never connect again.
fn brokers(broker: &Broker, call: &Call, image: &Image) -> Vec<MetadataResponseBroker> {
    let described = |registered: &Arc<RegisterBrokerRecord>| {
        let endpoint = broker.node.endpoint_of(registered, call.peer.listener)?;
        Some(MetadataResponseBroker {
            node_id: registered.broker_id,
            host: endpoint.host.clone(),
            port: i32::from(endpoint.port),
            rack: registered.rack.clone(),
        })
    };
    let last_resort = image.cluster.brokers().all(|known| known.fenced).then_some(broker.node.id);
    let listed = image.cluster.brokers().filter(|known| !known.fenced || last_resort == Some(known.broker_id));
    listed.filter_map(described).collect()
}

/// A metadata image and the request for which it is described.
struct View<'a> {
    cluster: ClusterView<'a>,
    access: Access,
    /// Whether the request creates missing topics.
    creates_topics: bool,
    version: i16,
    request: &'a MetadataRequest,
}

impl View<'_> {
    fn topics(&self) -> Result<Vec<MetadataResponseTopic>, ErrorCode> {
        Ok(match requested_topics(self.request, self.version)? {
            RequestedTopics::All => {
                let topics = self.cluster.image.topics.iter();
                let allowed = topics.filter(|topic| self.access.allows(checks::metadata::TOPIC, &topic.name));
                allowed.map(|topic| self.topic(topic)).collect()
            }
            RequestedTopics::Names(names) => names.into_iter().map(|name| self.by_name(name)).collect(),
            RequestedTopics::Ids(ids) => ids.into_iter().map(|id| self.by_id(id)).collect(),
        })
    }

    fn by_name(&self, name: &str) -> MetadataResponseTopic {
        if let Err(error) = self.access.check(checks::metadata::TOPIC, name) {
            return MetadataResponseTopic {
                error_code: error.code(),
                name: Some(name.to_owned()),
                ..Default::default()
            };
        }
        match self.cluster.image.topics.by_name(name) {
            Some(topic) => self.topic(topic),
            None => MetadataResponseTopic {
                error_code: self.error_of_missing(name).code(),
                name: Some(name.to_owned()),
                is_internal: is_internal(name),
                ..Default::default()
            },
        }
    }

    fn error_of_missing(&self, name: &str) -> ErrorCode {
        let creation = self.creates_topics.then(|| {
            self.access.check(checks::metadata::CREATION, name)?;
            controller::check_topic_case(name, self.cluster.image, &[]).map_err(|refusal| refusal.code)
        });
        creation.and_then(Result::err).unwrap_or_else(|| unknown_name(name))
    }

    fn by_id(&self, topic_id: Uuid) -> MetadataResponseTopic {
        let checked = self.access.check_topic_id(checks::metadata::TOPIC, topic_id);
        match checked.and_then(|()| self.cluster.image.topics.by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)) {
            Ok(topic) => self.topic(topic),
            Err(error) => {
                MetadataResponseTopic { error_code: error.code(), name: None, topic_id, ..Default::default() }
            }
        }
    }

    fn topic(&self, topic: &Topic) -> MetadataResponseTopic {
        let partition = |(number, partition): (i32, &Arc<Partition>)| self.partition(number, partition);
        MetadataResponseTopic {
            name: Some(topic.name.to_string()),
            topic_id: topic.id,
            is_internal: is_internal(&topic.name),
            partitions: topic.partitions().map(partition).collect(),
            topic_authorized_operations: operations::if_requested(
                self.request.include_topic_authorized_operations,
                &self.access,
                ResourceType::Topic,
                &topic.name,
            ),
            ..Default::default()
        }
    }

    fn partition(&self, partition_index: i32, partition: &Partition) -> MetadataResponsePartition {
        let leader = self.cluster.leader(partition);
        let replica_nodes = self.listed(partition.replicas.clone());
        let error = match leader {
            Err(_) if self.version < LISTENER_ERROR_SINCE => ErrorCode::LeaderNotAvailable,
            Err(error) => error,
            Ok(_) if replica_nodes.len() < partition.replicas.len() => ErrorCode::ReplicaNotAvailable,
            Ok(_) => ErrorCode::None,
        };
        MetadataResponsePartition {
            error_code: error.code(),
            partition_index,
            leader_id: leader.unwrap_or(-1),
            leader_epoch: partition.leader_epoch,
            replica_nodes,
            isr_nodes: self.listed(self.cluster.isr_and_elr(partition).0),
            offline_replicas: self.cluster.offline_replicas(partition),
        }
    }

    fn listed(&self, replicas: Vec<i32>) -> Vec<i32> {
        let is_listed = |id: &i32| self.version >= ALL_REPLICAS_SINCE || self.cluster.endpoint(*id).is_some();
        replicas.into_iter().filter(is_listed).collect()
    }
}

fn unknown_name(name: &str) -> ErrorCode {
    match controller::validate_topic_name(name) {
        Ok(()) => ErrorCode::UnknownTopicOrPartition,
        Err(refusal) => refusal.code,
    }
}
