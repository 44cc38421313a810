//! DeleteGroups (KIP-229): deletes groups without members, including their offsets.

use std::sync::Arc;

use authorizer::checks;
use coordinator::{Reply, Request};
use indexmap::IndexSet;
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use super::{Call, Handle};
use crate::Broker;
use crate::access::Access;
use crate::coordinators::error_code_of;
use crate::long_work::join_many;
use crate::network::Started;

impl Handle for DeleteGroupsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        // Groups that are named twice are deleted once.
        let groups: IndexSet<String> = self.groups_names.into_iter().collect();
        let access = call.access(broker);
        let deleted: Vec<_> = groups.into_iter().map(|group_id| delete(broker, &access, group_id)).collect();
        call.settling(async move { DeleteGroupsResponse { results: join_many(deleted).await, ..Default::default() } })
    }
}

/// Sends the request now. The future returns the response.
fn delete(broker: &Broker, access: &Access, group_id: String) -> impl Future<Output = DeletableGroupResult> + use<> {
    let checked = access.check(checks::delete_groups::GROUP, &group_id);
    let reply = checked.map(|()| broker.groups.request(Request::DeleteGroup { group_id: group_id.clone() }));
    async move {
        match async { reply?.await }.await {
            Ok(Reply::DeleteGroup(result)) => result,
            other => DeletableGroupResult { group_id, error_code: error_code_of(&other), ..Default::default() },
        }
    }
}
