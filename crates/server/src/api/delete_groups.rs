//! DeleteGroups (KIP-229): deletes groups without members, including their offsets.

use std::sync::Arc;

use coordinator::{Reply, Request};
use indexmap::IndexSet;
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use super::{Call, Handle};
use crate::Broker;
use crate::coordinators::error_code_of;
use crate::long_work::join_many;
use crate::network::Started;

impl Handle for DeleteGroupsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        // Groups that are named twice are deleted once.
        let groups: IndexSet<String> = self.groups_names.into_iter().collect();
        let deleted: Vec<_> = groups.into_iter().map(|group_id| delete(broker, group_id)).collect();
        call.settling(async move { DeleteGroupsResponse { results: join_many(deleted).await, ..Default::default() } })
    }
}

/// Sends the request now. The future returns the response.
fn delete(broker: &Broker, group_id: String) -> impl Future<Output = DeletableGroupResult> + use<> {
    let reply = broker.groups.request(Request::DeleteGroup { group_id: group_id.clone() });
    async move {
        match reply.await {
            Ok(Reply::DeleteGroup(result)) => result,
            other => DeletableGroupResult { group_id, error_code: error_code_of(&other), ..Default::default() },
        }
    }
}
