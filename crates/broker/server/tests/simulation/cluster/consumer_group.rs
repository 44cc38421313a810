//! The members of a consumer group (KIP-848). They stall, leave and return, so that the coordinator hands partitions
//! over.

use protocol::ErrorCode;
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::{ConsumerGroupHeartbeatRequest, OffsetCommitRequest};
use tracing::debug;

use super::connections::{Connections, succeeded};
use super::events::Event;
use super::groups::Owners;
use crate::clients::{PARTITIONS, TOPIC, commit};

const GROUP_ID: &str = "consumers";
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

#[derive(Default)]
pub struct ConsumerGroup {
    owners: Owners,
}

impl ConsumerGroup {
    /// After the faults, member 0 must receive all partitions, because the other member has left.
    pub async fn run_member(&self, mut connections: Connections<'_>, number: usize) {
        let clients = connections.clients;
        let mut member =
            Member { owners: &self.owners, id: format!("member-{number}"), epoch: JOIN_EPOCH, owned: Vec::new() };
        // A member sometimes stalls for longer than its session, and then uses its old epoch.
        while clients.continues_after(if clients.random.below(8) == 0 { 5_000 } else { 800 }).await {
            match clients.random.below(12) {
                0 => member.leave(&mut connections).await,
                _ => connections.retry(async |connections| member.poll(connections).await).await,
            }
        }
        if number > 0 {
            return member.leave(&mut connections).await;
        }
        let owns_all = async |connections: &mut Connections<'_>| {
            member.poll(connections).await.filter(|()| member.partitions().len() == PARTITIONS as usize)
        };
        connections.retry(owns_all).await;
    }
}

struct Member<'a> {
    owners: &'a Owners,
    id: String,
    epoch: i32,
    owned: Vec<TopicPartitions>,
}

impl Member<'_> {
    fn partitions(&self) -> Vec<i32> {
        self.owned.iter().flat_map(|topic| topic.partitions.clone()).collect()
    }

    async fn poll(&mut self, connections: &mut Connections<'_>) -> Option<()> {
        if !self.partitions().is_empty() {
            self.commit(connections, connections.clients.any_of(&self.partitions())).await?;
        }
        self.heartbeat(connections).await
    }

    /// A member that can commit the offset of a partition still owns it.
    async fn commit(&self, connections: &mut Connections<'_>, partition: i32) -> Option<()> {
        let group_id = GROUP_ID.to_owned();
        let member_id = self.id.clone();
        let epoch = self.epoch;
        let mut request =
            OffsetCommitRequest { group_id, member_id, generation_id_or_member_epoch: epoch, ..commit(0) };
        request.topics[0].partitions[0].partition_index = partition;
        let other = self.owners.newest_of_others(partition, &self.id);
        let error_code = connections.ask_coordinator(&request, 9).await?.topics[0].partitions[0].error_code;
        // The next heartbeat tells the member what has changed.
        if !matches!(
            ErrorCode::from(error_code),
            ErrorCode::StaleMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound
        ) {
            succeeded("OffsetCommit", error_code)?;
            assert!(
                other < Some(epoch),
                "partition {partition} has two owners: epoch {epoch} commits after {other:?} began"
            );
            connections.clients.events.add_if(other.is_some(), Event::ConsumerGroupHandover);
        }
        Some(())
    }

    async fn heartbeat(&mut self, connections: &mut Connections<'_>) -> Option<()> {
        let response = connections.ask_coordinator(&self.request(self.epoch), 1).await?;
        // A deposed coordinator may not know the group.
        if matches!(
            ErrorCode::from(response.error_code),
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound
        ) {
            connections.clients.events.add(Event::FencedGroupMember);
            self.epoch = JOIN_EPOCH;
            self.owned = Vec::new();
            return None;
        }
        succeeded("ConsumerGroupHeartbeat", response.error_code)?;
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.owned =
                topics.map(|of| TopicPartitions { topic_id: of.topic_id, partitions: of.partitions }).collect();
        }
        debug!(self.id, self.epoch, partitions = ?self.partitions(), "a member has its assignment");
        for partition in self.partitions() {
            self.owners.add(self.epoch, partition, &self.id);
        }
        Some(())
    }

    /// If the request is lost, the session expires.
    async fn leave(&mut self, connections: &mut Connections<'_>) {
        self.epoch = JOIN_EPOCH;
        self.owned = Vec::new();
        connections.ask_coordinator(&self.request(LEAVE_EPOCH), 1).await;
    }

    fn request(&self, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: GROUP_ID.to_owned(),
            member_id: self.id.clone(),
            member_epoch,
            rebalance_timeout_ms: 1_500,
            subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
            topic_partitions: Some(self.owned.clone()),
            ..Default::default()
        }
    }
}
