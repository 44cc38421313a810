//! SyncGroup (KIP-559): distributes the leader's assignments. Members wait for them.

use std::sync::Arc;

use coordinator::{Reply, Request};
use protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::shell::error_code_of;
use crate::network::Started;

impl Handle for SyncGroupRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let reply = broker
            .coordinators
            .groups
            .request_for(Some(&call.holder()), Request::SyncGroup { version: call.version, request: self });
        call.awaiting_group(async move {
            match reply.await {
                Ok(Reply::SyncGroup(response)) => response,
                other => SyncGroupResponse { error_code: error_code_of(&other), ..Default::default() },
            }
        })
    }
}
