//! The requests of share groups.

use std::collections::BTreeSet;

use coordinator::{Caller, Notice, Reply, Request, ShareReply, ShareRequest, StateChange, validate_share_heartbeat};
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use protocol::{ApiError, ErrorCode, PartitionId};

use crate::support::TestCoordinator;

pub type Partitions = BTreeSet<PartitionId>;

/// An empty list of topics leaves the subscription unchanged.
pub fn heartbeat(group_id: &str, member_id: &str, member_epoch: i32, topics: &[&str]) -> ShareRequest {
    let request = ShareGroupHeartbeatRequest {
        group_id: group_id.to_owned(),
        member_id: member_id.to_owned(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: (!topics.is_empty()).then(|| topics.iter().map(|topic| (*topic).to_owned()).collect()),
    };
    validate_share_heartbeat(&request).unwrap();
    ShareRequest::Heartbeat(
        Caller { client_id: "c".to_owned(), client_host: "/h".to_owned(), ..Caller::default() },
        request,
    )
}

pub fn alteration(group_id: &str, topic: &str, offsets: &[(i32, i64)]) -> ShareRequest {
    let partitions = offsets.iter().map(|&(partition_index, start_offset)| AlterShareGroupOffsetsRequestPartition {
        partition_index,
        start_offset,
    });
    let topics =
        vec![AlterShareGroupOffsetsRequestTopic { topic_name: topic.to_owned(), partitions: partitions.collect() }];
    ShareRequest::AlterOffsets(AlterShareGroupOffsetsRequest { group_id: group_id.to_owned(), topics })
}

pub fn deletion(group_id: &str, topic: &str) -> ShareRequest {
    let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: topic.to_owned() }];
    ShareRequest::DeleteOffsets(DeleteShareGroupOffsetsRequest { group_id: group_id.to_owned(), topics })
}

pub fn assigned(response: &ShareGroupHeartbeatResponse) -> Option<Partitions> {
    let topics = response.assignment.as_ref()?.topic_partitions.iter();
    Some(
        topics
            .flat_map(|topic| topic.partitions.iter().map(|number| PartitionId::new(topic.topic_id, *number)))
            .collect(),
    )
}

/// The partitions of a change with their start offsets.
pub fn offsets_of(change: &StateChange) -> impl Iterator<Item = (PartitionId, i64)> {
    let topics = change.topics.iter();
    topics.flat_map(|(id, topic)| {
        topic.start_offsets.iter().map(|(number, offset)| (PartitionId::new(*id, *number), *offset))
    })
}

impl TestCoordinator {
    pub fn share(&mut self, request: ShareRequest) -> Result<ShareReply, ApiError> {
        let Reply::Share(reply) = self.call(Request::Share(request)) else { panic!("another reply") };
        reply
    }

    pub fn share_beat(&mut self, request: ShareRequest) -> Result<ShareGroupHeartbeatResponse, ErrorCode> {
        let ShareReply::Heartbeat(response) = self.share(request).map_err(|rejection| rejection.code)? else {
            panic!("another reply")
        };
        Ok(response)
    }

    pub fn share_change(&mut self, request: ShareRequest) -> Result<StateChange, ErrorCode> {
        let ShareReply::Change(change) = self.share(request).map_err(|rejection| rejection.code)? else {
            panic!("another reply")
        };
        Ok(change)
    }

    /// Returns the change that must precede the deletion, or the result.
    pub fn delete_any_group(&mut self, group_id: &str) -> Result<StateChange, ErrorCode> {
        match self.call(Request::DeleteGroup { group_id: group_id.to_owned() }) {
            Reply::Share(Ok(ShareReply::Change(change))) => Ok(change),
            Reply::DeleteGroup(result) => Err(result.error_code.into()),
            other => panic!("{other:?}"),
        }
    }

    /// Takes the initializations that heartbeats have started.
    pub fn take_changes(&mut self) -> Vec<StateChange> {
        let notices = self.notices.extract_if(.., |notice| matches!(notice, Notice::ShareState(_)));
        notices.filter_map(|notice| if let Notice::ShareState(change) = notice { Some(change) } else { None }).collect()
    }

    /// Reports an outcome. Returns whether the group has accepted it.
    pub fn report(&mut self, change: &StateChange, failed: Partitions) -> bool {
        self.share(ShareRequest::StateChanged(change.clone(), failed)).is_ok()
    }

    pub fn initialized(&mut self, group_id: &str) -> Partitions {
        let Ok(ShareReply::Partitions(partitions)) = self.share(ShareRequest::ListPartitions(group_id.to_owned()))
        else {
            panic!("another reply")
        };
        partitions
    }
}
