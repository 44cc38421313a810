//! ListGroups (KIP-518, KIP-848): the groups of all partitions that this broker leads.

use std::sync::Arc;

use authorizer::checks;
use coordinator::{Reply, Request};
use protocol::ErrorCode;
use protocol::messages::{ListGroupsRequest, ListGroupsResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::network::Started;

impl Handle for ListGroupsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let replies = broker.coordinators.groups.request_in_all(&Request::ListGroups(self));
        let access = call.access(broker);
        call.awaiting_broker(async move {
            let mut response = merged(replies.await);
            response.groups.retain(|group| access.allows(checks::list_groups::GROUP, &group.group_id));
            response
        })
    }
}

/// Returns all groups, or the first error. Partitions that moved to another broker in the meantime are skipped.
fn merged(replies: Vec<Result<Reply, ErrorCode>>) -> ListGroupsResponse {
    let mut all = ListGroupsResponse::default();
    for reply in replies {
        let Ok(Reply::ListGroups(listed)) = reply else { continue };
        match ErrorCode::from(listed.error_code) {
            ErrorCode::None => all.groups.extend(listed.groups),
            ErrorCode::NotCoordinator => {}
            _ => return listed,
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use protocol::messages::list_groups_response::ListedGroup;

    use super::*;

    fn groups(names: &[&str]) -> Result<Reply, ErrorCode> {
        let groups = names.iter().map(|name| ListedGroup { group_id: (*name).to_owned(), ..Default::default() });
        Ok(Reply::ListGroups(ListGroupsResponse { groups: groups.collect(), ..Default::default() }))
    }

    fn error(error: ErrorCode) -> Result<Reply, ErrorCode> {
        Ok(Reply::ListGroups(ListGroupsResponse { error_code: error.code(), ..Default::default() }))
    }

    #[test]
    fn all_groups_are_listed_unless_a_partition_is_loading() {
        let listed = merged(vec![groups(&["a"]), error(ErrorCode::NotCoordinator), groups(&["b", "c"])]);
        let names: Vec<&str> = listed.groups.iter().map(|group| &*group.group_id).collect();
        assert_eq!((listed.error_code, names), (0, vec!["a", "b", "c"]));

        let loading = ErrorCode::CoordinatorLoadInProgress;
        let listed = merged(vec![groups(&["a"]), error(loading), groups(&["b"])]);
        assert_eq!((listed.error_code, listed.groups.len()), (loading.code(), 0));
    }
}
