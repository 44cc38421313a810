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
        let group_id = self.group_id.clone();
        let member_id = self.member_id.clone();
        let holder = call.holder();
        let request = Request::SyncGroup { version: call.version, request: self };
        let reply = broker.coordinators.groups.request_for(Some(&holder), request);

        let broker = Arc::clone(broker);
        call.awaiting_group(async move {
            match reply.await {
                Ok(Reply::SyncGroup(response)) => {
                    if response.error_code == 0 {
                        super::start_empty_partitions(&broker, &group_id, &member_id, &holder).await;
                    }
                    response
                }
                other => SyncGroupResponse { error_code: error_code_of(&other), ..Default::default() },
            }
        })
    }
}
