//! The members and offsets of classic, consumer and streams groups, and the search for a coordinator.

pub(super) mod consumer_group_describe;
pub(super) mod offset_commit;

mod consumer_group_heartbeat;
mod delete_groups;
mod describe_groups;
mod find_coordinator;
mod heartbeat;
mod join_group;
mod leave_group;
mod list_groups;
mod offset_delete;
mod offset_fetch;
mod streams_group_describe;
mod streams_group_heartbeat;
mod streams_group_topology_description_update;
mod sync_group;

use quota::Holder;

use crate::Broker;
use crate::coordinators::groups::log_reports;

/// Call it before each response with an assignment.
async fn start_empty_partitions(broker: &Broker, group_id: &str, member_id: &str, holder: &Holder) {
    let Broker { node, partitions, coordinators, .. } = broker;
    log_reports::start_member(node, partitions, &coordinators.groups, (group_id, member_id), holder).await;
}
