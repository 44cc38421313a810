//! LeaveGroup (KIP-345): removes members at once, without waiting for their session timeouts.

use std::sync::Arc;

use coordinator::{Reply, Request};
use protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::shell::error_code_of;
use crate::network::Started;

impl Handle for LeaveGroupRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        for (member, reason) in self.members.iter().filter_map(|member| Some((member, member.reason.as_deref()?))) {
            tracing::debug!(group = self.group_id, member = member.member_id, reason, "a member leaves a group");
        }
        let reply = broker.coordinators.groups.request(Request::LeaveGroup { version: call.version, request: self });
        call.pipelined(async move {
            match reply.await {
                Ok(Reply::LeaveGroup(response)) => response,
                other => LeaveGroupResponse { error_code: error_code_of(&other), ..Default::default() },
            }
        })
    }
}
