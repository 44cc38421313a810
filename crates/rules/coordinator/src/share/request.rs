//! The requests and replies of share groups.

use coordinator_runtime::Token;
use protocol::messages::share_group_describe_response::DescribedGroup;
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use protocol::{ApiError, PartitionId};

use super::StateChange;
use crate::consumer::Partitions;
use crate::context::Context;
use crate::{Caller, GroupCoordinatorState, LiveGroups};

/// A request for a share group.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareRequest {
    /// Returns [`ShareReply::Heartbeat`]. Before, the broker calls
    /// [`validate_share_heartbeat`](crate::validate_share_heartbeat).
    Heartbeat(Caller, ShareGroupHeartbeatRequest),
    /// Returns [`ShareReply::Description`] of the group with this id.
    Describe(String),
    /// Returns the initialized [`ShareReply::Partitions`] of the group with this id. An unknown group has none.
    ListPartitions(String),
    /// Returns a [`ShareReply::Change`] for the partitions that exist.
    AlterOffsets(AlterShareGroupOffsetsRequest),
    /// Returns a [`ShareReply::Change`] for the topics that have state.
    DeleteOffsets(DeleteShareGroupOffsetsRequest),
    /// Internal request with the outcome of a change: the partitions for which it failed. Returns [`ShareReply::Done`].
    StateChanged(StateChange, Partitions),
}

/// The reply to a successful [`ShareRequest`].
#[derive(Clone, Debug, PartialEq)]
pub enum ShareReply {
    /// The response to ShareGroupHeartbeat.
    Heartbeat(ShareGroupHeartbeatResponse),
    /// A group of the response to ShareGroupDescribe.
    Description(DescribedGroup),
    /// The initialized partitions of a group.
    Partitions(Partitions),
    /// The broker must execute this change, and report its outcome with [`ShareRequest::StateChanged`].
    Change(StateChange),
    /// The group has stored the outcome.
    Done,
}

impl ShareRequest {
    pub(crate) fn group_id(&self) -> &str {
        match self {
            ShareRequest::Heartbeat(_, request) => &request.group_id,
            ShareRequest::Describe(group_id) | ShareRequest::ListPartitions(group_id) => group_id,
            ShareRequest::AlterOffsets(request) => &request.group_id,
            ShareRequest::DeleteOffsets(request) => &request.group_id,
            ShareRequest::StateChanged(change, _) => &change.group_id,
        }
    }

    pub(crate) fn is_read(&self) -> bool {
        matches!(self, ShareRequest::Describe(_) | ShareRequest::ListPartitions(_))
    }
}

impl GroupCoordinatorState {
    pub(crate) fn decide_share(
        &self,
        live: &mut LiveGroups,
        token: Token,
        request: ShareRequest,
        context: &mut Context,
    ) -> Result<ShareReply, ApiError> {
        Ok(match request {
            ShareRequest::Heartbeat(caller, request) => {
                ShareReply::Heartbeat(live.share_heartbeat(token, &caller, request, context)?)
            }
            ShareRequest::Describe(_) | ShareRequest::ListPartitions(_) => self.read_share(live, &request)?,
            ShareRequest::AlterOffsets(request) => {
                ShareReply::Change(live.alter_share_offsets(token, &request, context)?)
            }
            ShareRequest::DeleteOffsets(request) => {
                ShareReply::Change(live.delete_share_offsets(token, &request, context)?)
            }
            ShareRequest::StateChanged(change, failed) => {
                live.share_group(&change.group_id, "Group")?.complete(&change, &failed, context)?;
                ShareReply::Done
            }
        })
    }

    /// Answers a request that changes nothing.
    pub(crate) fn read_share(&self, live: &LiveGroups, request: &ShareRequest) -> Result<ShareReply, ApiError> {
        if let ShareRequest::Describe(group_id) = request {
            return self.describe_share_group(live, group_id).map(ShareReply::Description);
        }
        let saved = self.share_group(request.group_id()).into_iter();
        let topics = saved.flat_map(|saved| &saved.state_partitions().initialized);
        let partitions =
            topics.flat_map(|(id, (_, numbers))| numbers.iter().map(|number| PartitionId::new(*id, *number)));
        Ok(ShareReply::Partitions(partitions.collect()))
    }
}
