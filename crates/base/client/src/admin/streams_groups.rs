//! Describes streams groups (KIP-1071). Their offsets use the requests of consumer groups.

use protocol::ErrorCode;
use protocol::messages::StreamsGroupDescribeRequest;
use protocol::messages::streams_group_describe_response::DescribedGroup;

use crate::cluster::{Cluster, Coordinator};
use crate::error::{ClientError, check};

/// Brokers send no message with this error.
const DISABLED: &str = "streams groups are disabled: run `yeoul features --bootstrap-server BROKER upgrade --feature streams.version=1`, \
                        and check that group.coordinator.rebalance.protocols of the brokers contains streams";

impl Cluster {
    /// Describes a streams group, and returns its coordinator.
    /// `with_description` also requests the processors of the topology.
    ///
    /// # Errors
    /// [`GroupIdNotFound`](ErrorCode::GroupIdNotFound) if no streams group has this id.
    pub async fn describe_streams_group(
        &mut self,
        group_id: &str,
        with_description: bool,
    ) -> Result<(Coordinator, DescribedGroup), ClientError> {
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![group_id.to_owned()],
            include_topology_description: with_description,
            ..Default::default()
        };
        let (coordinator, group) =
            self.call_for_group(group_id, &request, |response| &response.groups, |group| group.error_code).await?;
        let is_disabled = group.error_code == ErrorCode::UnsupportedVersion.code();
        let message = if is_disabled { Some(DISABLED) } else { group.error_message.as_deref() };
        check(group.error_code, message)?;
        Ok((coordinator, group))
    }
}
