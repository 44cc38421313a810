//! The permission checks that reject a whole request before its handler starts.
//!
//! An API needs a [`Guard`] and a line in `schemas/permissions.tsv`. Without both, its row in the table of APIs does
//! not compile. The handlers check single items, before they look anything up.

use authorizer::{Check, checks};
use config::keys::topic::YEOUL_REGISTRY_HIGHEST_ID;
use protocol::messages::{self as m, FetchResponse};
use protocol::{ErrorCode, Listener, Request};

use super::Call;
use super::forwarding::Forwardable;
use super::groups::offset_commit;
use super::topics::alter_replica_log_dirs;
use super::transactions::txn_offset_commit;
use crate::coordinators::transactions::add_partitions;
use crate::security::access::Access;

/// The checks of a whole request.
pub(crate) trait Guard: Request {
    /// Returns the response for a restricted client that must not send this request.
    fn denial(&self, access: &Access, call: &Call) -> Option<Self::Response>;
}

/// For APIs that have no check of the whole request.
macro_rules! unguarded {
    ($($request:ident,)*) => {$(
        impl Guard for m::$request {
            fn denial(&self, _: &Access, _: &Call) -> Option<Self::Response> {
                None
            }
        }
    )*};
}

/// For [`Forwardable`] APIs with a check of the cluster.
macro_rules! forwardable {
    ($($request:ident: $check:expr,)*) => {$(
        impl Guard for m::$request {
            fn denial(&self, access: &Access, call: &Call) -> Option<Self::Response> {
                let error = access.check_cluster($check).err()?;
                Some(self.refused(call.version, error, call.message_for_items(cluster_message($check))))
            }
        }
    )*};
}

/// For APIs whose response needs only its `error_code`.
/// Each check has the field with the name of its resource, except for the cluster.
macro_rules! with_error_code {
    ($($request:ident: $(($check:expr $(, $name:ident)?))+,)*) => {$(
        impl Guard for m::$request {
            fn denial(&self, access: &Access, _: &Call) -> Option<Self::Response> {
                let error = Ok(())$(.and_then(|()| check!(access, $check $(, &self.$name)?)))+.err()?;
                let mut response = Self::Response::default();
                response.error_code = error.code();
                Some(response)
            }
        }
    )*};
}

macro_rules! check {
    ($access:ident, $check:expr) => {
        $access.check_cluster($check)
    };
    ($access:ident, $check:expr, $name:expr) => {
        $access.check($check, $name)
    };
}

// These APIs need no ACL.
unguarded! {
    ApiVersionsRequest,
    ExpireDelegationTokenRequest,
    GetTelemetrySubscriptionsRequest,
    PushTelemetryRequest,
    RenewDelegationTokenRequest,
    SaslAuthenticateRequest,
    SaslHandshakeRequest,
}

// The handlers of these APIs check each item.
unguarded! {
    AlterConfigsRequest,
    ConsumerGroupDescribeRequest,
    CreateDelegationTokenRequest,
    CreatePartitionsRequest,
    CreateTopicsRequest,
    DeleteGroupsRequest,
    DeleteRecordsRequest,
    DeleteTopicsRequest,
    DescribeConfigsRequest,
    DescribeDelegationTokenRequest,
    DescribeErasuresRequest,
    DescribeGroupsRequest,
    DescribeProducersRequest,
    DescribeShareGroupOffsetsRequest,
    DescribeTopicPartitionsRequest,
    DescribeTransactionsRequest,
    FindCoordinatorRequest,
    IncrementalAlterConfigsRequest,
    ListGroupsRequest,
    ListOffsetsRequest,
    ListTransactionsRequest,
    MetadataRequest,
    OffsetFetchRequest,
    OffsetForLeaderEpochRequest,
    ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest,
}

forwardable! {
    AddRaftVoterRequest: checks::add_raft_voter::CLUSTER,
    AlterClientQuotasRequest: checks::alter_client_quotas::CLUSTER,
    AlterPartitionReassignmentsRequest: checks::alter_partition_reassignments::CLUSTER,
    AlterUserScramCredentialsRequest: checks::alter_user_scram_credentials::CLUSTER,
    CreateAclsRequest: checks::create_acls::CLUSTER,
    DeleteAclsRequest: checks::delete_acls::CLUSTER,
    DescribeQuorumRequest: checks::describe_quorum::CLUSTER,
    ElectLeadersRequest: checks::elect_leaders::CLUSTER,
    ListPartitionReassignmentsRequest: checks::list_partition_reassignments::CLUSTER,
    RemoveRaftVoterRequest: checks::remove_raft_voter::CLUSTER,
    UnregisterBrokerRequest: checks::unregister_broker::CLUSTER,
    UnregisterControllerRequest: checks::unregister_controller::CLUSTER,
    UpdateFeaturesRequest: checks::update_features::CLUSTER,
}

with_error_code! {
    AddOffsetsToTxnRequest: (checks::add_offsets_to_txn::TRANSACTION, transactional_id) (checks::add_offsets_to_txn::GROUP, group_id),
    AllocateProducerIdsRequest: (checks::allocate_producer_ids::CLUSTER),
    AlterPartitionRequest: (checks::alter_partition::CLUSTER),
    AlterShareGroupOffsetsRequest: (checks::alter_share_group_offsets::GROUP, group_id),
    AssignReplicasToDirsRequest: (checks::assign_replicas_to_dirs::CLUSTER),
    BeginQuorumEpochRequest: (checks::begin_quorum_epoch::CLUSTER),
    BrokerHeartbeatRequest: (checks::broker_heartbeat::CLUSTER),
    BrokerRegistrationRequest: (checks::broker_registration::CLUSTER),
    CommitTierRequest: (checks::commit_tier::CLUSTER),
    ControllerRegistrationRequest: (checks::controller_registration::CLUSTER),
    DeleteShareGroupOffsetsRequest: (checks::delete_share_group_offsets::GROUP, group_id),
    DescribeAclsRequest: (checks::describe_acls::CLUSTER),
    DescribeClientQuotasRequest: (checks::describe_client_quotas::CLUSTER),
    DescribeLogDirsRequest: (checks::describe_log_dirs::CLUSTER),
    DescribeUserScramCredentialsRequest: (checks::describe_user_scram_credentials::CLUSTER),
    EndQuorumEpochRequest: (checks::end_quorum_epoch::CLUSTER),
    EndTxnRequest: (checks::end_txn::TRANSACTION, transactional_id),
    EnvelopeRequest: (checks::envelope::CLUSTER),
    FetchSnapshotRequest: (checks::fetch_snapshot::CLUSTER),
    HeartbeatRequest: (checks::heartbeat::GROUP, group_id),
    LeaveGroupRequest: (checks::leave_group::GROUP, group_id),
    ListConfigResourcesRequest: (checks::list_config_resources::CLUSTER),
    OffsetDeleteRequest: (checks::offset_delete::GROUP, group_id),
    StreamsGroupTopologyDescriptionUpdateRequest: (checks::streams_group_topology_description_update::GROUP, group_id),
    SyncGroupRequest: (checks::sync_group::GROUP, group_id),
    UpdateRaftVoterRequest: (checks::update_raft_voter::CLUSTER),
    VoteRequest: (checks::vote::CLUSTER),
}

fn cluster_message(check: Check) -> String {
    format!("Cluster authorization failed: the request needs {} permission.", check.operation)
}

impl Guard for m::FetchRequest {
    fn denial(&self, access: &Access, call: &Call) -> Option<FetchResponse> {
        if call.listener == Listener::Controller {
            let error = access.check_cluster(checks::fetch::CONTROLLER).err()?;
            return Some(FetchResponse { error_code: error.code(), ..Default::default() });
        }
        // This check precedes the session, because the session of a follower replaces and evicts other sessions.
        crate::partitions::fetch_sessions::follower_id(self)?;
        Some(super::records::fetch::refused_request(self, access.check_cluster(checks::fetch::FOLLOWER).err()?))
    }
}

impl Guard for m::JoinGroupRequest {
    fn denial(&self, access: &Access, _: &Call) -> Option<m::JoinGroupResponse> {
        let check = checks::join_group::GROUP;
        // Such a member makes Yeoul's schema registry read-only.
        let is_registry = self.group_id == registry::GROUP && self.protocol_type == registry::PROTOCOL_TYPE;
        let is_denied = access.check(check, &self.group_id).is_err()
            || (is_registry && access.check(checks::produce::TOPIC, registry::TOPIC).is_err());
        is_denied.then(|| m::JoinGroupResponse { error_code: check.error.code(), ..Default::default() })
    }
}

/// Checks the names of a topic's new settings. The highest schema id can use up all ids, as an import can.
/// Brokers raise it.
pub(super) fn check_highest_id<'a>(
    access: &Access,
    topic: &str,
    mut settings: impl Iterator<Item = &'a String>,
) -> Result<(), ErrorCode> {
    let is_changed = topic == registry::TOPIC && settings.any(|name| *name == YEOUL_REGISTRY_HIGHEST_ID.name);
    if !is_changed || access.allows(checks::broker_heartbeat::CLUSTER, "") {
        return Ok(());
    }
    access.check_cluster(checks::alter_configs::CLUSTER)
}

impl Guard for m::OffsetCommitRequest {
    fn denial(&self, access: &Access, _: &Call) -> Option<m::OffsetCommitResponse> {
        Some(offset_commit::refused_request(self, access.check(checks::offset_commit::GROUP, &self.group_id).err()?))
    }
}

impl Guard for m::TxnOffsetCommitRequest {
    fn denial(&self, access: &Access, call: &Call) -> Option<m::TxnOffsetCommitResponse> {
        let transaction = access.check(checks::txn_offset_commit::TRANSACTION, &self.transactional_id);
        let error = transaction.and_then(|()| access.check(checks::txn_offset_commit::GROUP, &self.group_id)).err()?;
        Some(txn_offset_commit::refused(self.clone(), call.version, error))
    }
}

impl Guard for m::InitProducerIdRequest {
    fn denial(&self, access: &Access, _: &Call) -> Option<m::InitProducerIdResponse> {
        use checks::init_producer_id::{IDEMPOTENCE, TRANSACTION, TWO_PHASE_COMMIT};
        let checked = match &self.transactional_id {
            None => access.check_cluster(IDEMPOTENCE),
            Some(id) if self.enable2_pc => {
                access.check(TRANSACTION, id).and_then(|()| access.check(TWO_PHASE_COMMIT, id))
            }
            Some(id) => access.check(TRANSACTION, id),
        };
        checked.err().map(super::transactions::init_producer_id::refused)
    }
}

impl Guard for m::AddPartitionsToTxnRequest {
    fn denial(&self, access: &Access, call: &Call) -> Option<m::AddPartitionsToTxnResponse> {
        use checks::add_partitions_to_txn::{BROKER, TOPIC, TRANSACTION};
        if call.version >= add_partitions::TRANSACTIONS_SINCE {
            let error = access.check_cluster(BROKER).err()?;
            return Some(m::AddPartitionsToTxnResponse { error_code: error.code(), ..Default::default() });
        }

        let transaction = access.check(TRANSACTION, &self.v3_and_below_transactional_id);
        let is_internal = crate::node::internal_topics::is_internal;
        let check = |topic: &str| {
            transaction.and_then(|()| if is_internal(topic) { Err(TOPIC.error) } else { access.check(TOPIC, topic) })
        };
        let errors: Vec<Option<ErrorCode>> =
            self.v3_and_below_topics.iter().map(|topic| check(&topic.name).err()).collect();
        let is_denied = transaction.is_err() || errors.iter().any(Option::is_some);
        is_denied.then(|| add_partitions::refused_topics(self, errors))
    }
}

impl Guard for m::WriteTxnMarkersRequest {
    fn denial(&self, access: &Access, _: &Call) -> Option<m::WriteTxnMarkersResponse> {
        Some(super::transactions::write_txn_markers::refused(
            self,
            access.check_cluster(checks::write_txn_markers::CLUSTER).err()?,
        ))
    }
}

impl Guard for m::AlterReplicaLogDirsRequest {
    fn denial(&self, access: &Access, _: &Call) -> Option<m::AlterReplicaLogDirsResponse> {
        Some(alter_replica_log_dirs::refused(
            self,
            access.check_cluster(checks::alter_replica_log_dirs::CLUSTER).err()?,
        ))
    }
}

impl Guard for m::DescribeClusterRequest {
    fn denial(&self, access: &Access, call: &Call) -> Option<m::DescribeClusterResponse> {
        if call.listener != Listener::Controller {
            return None;
        }
        let check = checks::describe_cluster::CONTROLLER;
        let error_code = access.check_cluster(check).err()?.code();
        let error_message = Some(cluster_message(check));
        Some(m::DescribeClusterResponse { error_code, error_message, ..Default::default() })
    }
}
