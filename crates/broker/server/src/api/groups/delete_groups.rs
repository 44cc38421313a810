//! DeleteGroups (KIP-229): deletes groups without members, including their offsets or their share state.

use std::sync::Arc;

use authorizer::checks;
use coordinator::{Reply, Request, ShareReply, StateChange};
use indexmap::IndexSet;
use protocol::ErrorCode;
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::groups::share_state;
use crate::coordinators::shell::error_code_of;
use crate::network::Started;
use crate::node::long_work::join_many;
use crate::security::access::Access;

impl Handle for DeleteGroupsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        // Groups that are named twice are deleted once.
        let groups: IndexSet<String> = self.groups_names.into_iter().collect();
        let access = call.access(broker);
        let deleted: Vec<_> = groups.into_iter().map(|group_id| delete(broker, &access, group_id)).collect();
        call.pipelined(async move { DeleteGroupsResponse { results: join_many(deleted).await, ..Default::default() } })
    }
}

/// Sends the request now. The future returns the response.
fn delete(
    broker: &Arc<Broker>,
    access: &Access,
    group_id: String,
) -> impl Future<Output = DeletableGroupResult> + use<> {
    let checked = access.check(checks::delete_groups::GROUP, &group_id);
    let reply =
        checked.map(|()| broker.coordinators.groups.request(Request::DeleteGroup { group_id: group_id.clone() }));
    let broker = Arc::clone(broker);
    async move {
        let reply = match async { reply?.await }.await {
            // The box keeps the futures of all other groups small.
            Ok(Reply::Share(Ok(ShareReply::Change(change)))) => Box::pin(delete_share_group(&broker, change)).await,
            other => other,
        };
        let error_code = match reply {
            Ok(Reply::DeleteGroup(result)) => return result,
            Ok(Reply::Share(Err(rejection))) => rejection.code.code(),
            other => error_code_of(&other),
        };
        DeletableGroupResult { group_id, error_code, ..Default::default() }
    }
}

/// Deletes the state of a share group, and then the group.
async fn delete_share_group(broker: &Arc<Broker>, change: StateChange) -> Result<Reply, ErrorCode> {
    let group_id = change.group_id.to_string();
    delete_share_state(broker, change).await?;
    match broker.coordinators.groups.request(Request::DeleteGroup { group_id }).await? {
        // The group has got new state in the meantime. Clients repeat the request after this error.
        Reply::Share(Ok(ShareReply::Change(change))) => {
            delete_share_state(broker, change).await.and(Err(ErrorCode::CoordinatorLoadInProgress))
        }
        reply => Ok(reply),
    }
}

async fn delete_share_state(broker: &Arc<Broker>, change: StateChange) -> Result<(), ErrorCode> {
    let failures =
        share_state::start(&broker.node, &broker.coordinators, change).await.map_err(|rejection| rejection.code)?;
    failures.values().next().map_or(Ok(()), |error| Err(error.code))
}
