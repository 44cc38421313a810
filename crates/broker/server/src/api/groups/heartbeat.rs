//! Heartbeat: keeps a member in its group and informs it about rebalances.

use std::sync::Arc;

use coordinator::{Reply, Request};
use protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::shell::error_code_of;
use crate::network::Started;

impl Handle for HeartbeatRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let reply = broker.coordinators.groups.request(Request::Heartbeat(self));
        call.pipelined(async move {
            match reply.await {
                Ok(Reply::Heartbeat(response)) => response,
                other => HeartbeatResponse { error_code: error_code_of(&other), ..Default::default() },
            }
        })
    }
}
