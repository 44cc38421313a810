//! The topics and the requests of consumer groups.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use coordinator::{Caller, Reply, Request, TopicRegex, validate_heartbeat};
use metadata::{Delta, Image};
use protocol::messages::consumer_group_describe_response::DescribedGroup;
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, MetadataRecord, OffsetCommitRequest,
    PartitionRecord, RemoveTopicRecord, TopicRecord,
};
use protocol::{ErrorCode, Message, PartitionId, Reader, Uuid, Writer};

use crate::support::TestCoordinator;
use crate::support::requests::GROUP;

pub type Partitions = BTreeSet<PartitionId>;

pub const REBALANCE_MS: i32 = 8_000;

pub fn joining(member_id: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: REBALANCE_MS,
        subscribed_topic_names: Some(topics.iter().map(|topic| (*topic).to_owned()).collect()),
        ..owning(member_id, 0, &Partitions::new())
    }
}

pub fn staying(member_id: &str, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: GROUP.to_owned(),
        member_id: member_id.to_owned(),
        member_epoch,
        ..Default::default()
    }
}

pub fn owning(member_id: &str, epoch: i32, owned: &Partitions) -> ConsumerGroupHeartbeatRequest {
    let topics = owned.iter().map(|id| TopicPartitions { topic_id: id.topic_id, partitions: vec![id.partition] });
    ConsumerGroupHeartbeatRequest { topic_partitions: Some(topics.collect()), ..staying(member_id, epoch) }
}

pub fn assigned(response: &ConsumerGroupHeartbeatResponse) -> Option<Partitions> {
    let topics = response.assignment.as_ref()?.topic_partitions.iter();
    Some(
        topics
            .flat_map(|topic| topic.partitions.iter().map(|number| PartitionId::new(topic.topic_id, *number)))
            .collect(),
    )
}

/// Compiles each expression only once, because the schedules use a few of them very often.
pub fn is_match(regex: &str, topic: &str) -> bool {
    thread_local!(static COMPILED: RefCell<BTreeMap<String, TopicRegex>> = RefCell::default());
    COMPILED.with_borrow_mut(|all| {
        all.entry(regex.to_owned()).or_insert_with(|| TopicRegex::new(regex).unwrap()).is_match(topic)
    })
}

pub fn embed(message: &impl Message) -> Bytes {
    let mut writer = Writer::new();
    writer.i16(3);
    message.encode(&mut writer, 3).unwrap();
    writer.into_bytes()
}

pub fn extract<M: Message>(bytes: &Bytes) -> M {
    let mut reader = Reader::new(bytes.clone());
    let version = reader.i16().unwrap();
    M::decode(&mut reader, version).unwrap()
}

impl TestCoordinator {
    pub fn change_metadata(&mut self, record: impl Into<MetadataRecord>) {
        Arc::<Image>::make_mut(&mut self.image).apply(&record.into(), &mut Delta::default()).unwrap();
        self.coordinator.configure(|state| state.set_image(self.image.clone(), true));
    }

    /// Adds partitions to a topic. Creates the topic if it does not exist.
    pub fn grow(&mut self, name: &str, count: usize) {
        if self.image.topics.by_name(name).is_none() {
            self.last_random += 1;
            self.change_metadata(TopicRecord {
                name: name.to_owned(),
                topic_id: Uuid((self.last_random + 9).to_be_bytes()),
            });
        }
        let topic = self.image.topics.by_name(name).unwrap().clone();
        for partition_id in (topic.partition_count() as i32..).take(count) {
            let (replicas, isr) = (vec![1], vec![1]);
            self.change_metadata(PartitionRecord {
                topic_id: topic.id,
                partition_id,
                replicas,
                isr,
                ..Default::default()
            });
        }
    }

    pub fn delete_topic(&mut self, name: &str) {
        if let Some(topic_id) = self.image.topics.by_name(name).map(|topic| topic.id) {
            self.change_metadata(RemoveTopicRecord { topic_id });
        }
    }

    pub fn partitions_of(&self, name: &str) -> Partitions {
        let topic = self.image.topics.by_name(name).into_iter();
        topic.flat_map(|topic| topic.partitions().map(|(number, _)| PartitionId::new(topic.id, number))).collect()
    }

    pub fn call(&mut self, request: Request) -> Reply {
        let token = self.send(request);
        self.reply(token).unwrap()
    }

    pub fn send_consumer_heartbeat(&mut self, request: ConsumerGroupHeartbeatRequest) -> coordinator_runtime::Token {
        let caller = Caller { client_id: "c".to_owned(), client_host: "/h".to_owned(), ..Caller::default() };
        self.send(Request::ConsumerGroupHeartbeat { caller, request })
    }

    /// Handles a heartbeat as the broker does: checks it first, and resolves a regular expression afterwards.
    pub fn beat(&mut self, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
        if let Err(rejection) = validate_heartbeat(1, &request, &self.coordinator.state().settings().consumer.assignors)
        {
            return rejection.into();
        }
        let token = self.send_consumer_heartbeat(request);
        let Some(Reply::ConsumerGroupHeartbeat(response, regex)) = self.reply(token) else { panic!("no reply") };
        if let Some(regex) = regex {
            self.resolve(regex);
        }
        response
    }

    pub fn resolve(&mut self, regex: Arc<str>) {
        let names = self.image.topics.iter().map(|topic| topic.name.to_string());
        let topics = names.filter(|name| is_match(&regex, name)).collect();
        self.send(Request::RegexResolved { group_id: GROUP.to_owned(), regex, topics, metadata_offset: 0 });
    }

    pub fn described(&mut self) -> DescribedGroup {
        let reply = self.call(Request::DescribeConsumerGroup { group_id: GROUP.to_owned() });
        let Reply::DescribeConsumerGroup(group) = reply else { panic!("{reply:?}") };
        group
    }

    pub fn partition_commit(
        &self,
        member_id: &str,
        epoch: i32,
        PartitionId { topic_id, partition: partition_index }: PartitionId,
    ) -> OffsetCommitRequest {
        let name = self.image.topics.by_id(topic_id).map(|topic| topic.name.to_string()).unwrap_or_default();
        let partitions =
            vec![OffsetCommitRequestPartition { partition_index, committed_offset: 7, ..Default::default() }];
        OffsetCommitRequest {
            group_id: GROUP.to_owned(),
            member_id: member_id.to_owned(),
            generation_id_or_member_epoch: epoch,
            topics: vec![OffsetCommitRequestTopic { name, topic_id, partitions }],
            ..Default::default()
        }
    }

    pub fn commit_error(&mut self, request: Request) -> ErrorCode {
        let Reply::OffsetCommit(response) = self.call(request) else { panic!("another reply") };
        response.topics[0].partitions[0].error_code.into()
    }

    pub fn commit_partition(&mut self, member_id: &str, epoch: i32, partition: PartitionId) -> ErrorCode {
        self.commit_error(Request::OffsetCommit {
            version: 9,
            caller: Default::default(),
            request: self.partition_commit(member_id, epoch, partition),
        })
    }
}
