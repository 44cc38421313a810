//! The nodes of a cluster and the API versions that they support.

use config::HostPort;
use protocol::messages::api_versions_response::ApiVersion;
use protocol::messages::{
    ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse, MetadataRequest, UnregisterBrokerRequest,
    UnregisterControllerRequest,
};
use protocol::{ErrorCode, Request, Struct};

use crate::cluster::Cluster;
use crate::connection::{Connection, api_versions_request};
use crate::error::{ClientError, check};

/// The endpoint types of DescribeCluster (KIP-919).
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

impl Cluster {
    /// Returns the cluster id and its nodes, sorted by id: brokers, or controllers if the client is connected to a
    /// controller.
    ///
    /// # Errors
    /// [`ClientError::Encode`] if `with_fenced_brokers` is set and the cluster is older than Kafka 4.0.
    pub async fn describe_nodes(&mut self, with_fenced_brokers: bool) -> Result<DescribeClusterResponse, ClientError> {
        // Only brokers support Metadata. The requested endpoint type must match the type of the node.
        let is_broker = self.any_connection().await?.version::<MetadataRequest>(i16::MAX).is_ok();
        let request = DescribeClusterRequest {
            endpoint_type: if is_broker { BROKERS } else { CONTROLLERS },
            include_fenced_brokers: with_fenced_brokers,
            ..DescribeClusterRequest::default()
        };

        let mut response = self.call_any(&request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        response.brokers.sort_by_key(|node| node.broker_id);
        Ok(response)
    }

    /// Sends a request that only the active controller can handle. Retries while it is unknown or unreachable.
    pub(super) async fn call_controller<R: Request>(&mut self, request: &R) -> Result<R::Response, ClientError> {
        let deadline = self.retry_deadline();
        loop {
            let response = match self.broker_or_controller(None).await {
                Ok(connection) => connection.call_within(request, R::MAX_VERSION, self.limit(deadline)).await,
                Err(error) => Err(error),
            };
            match response {
                Err(error) if error.is_retriable() && self.pause(deadline).await => {}
                Ok(response) if is_from_follower(&response) && self.pause(deadline).await => {}
                response => return response,
            }
        }
    }

    /// Connects to any broker, because brokers forward requests. Controllers do not, so their client connects to the
    /// controller with this id, or else to the active controller (KIP-919).
    pub(super) async fn broker_or_controller(&mut self, id: Option<i32>) -> Result<Connection, ClientError> {
        let any = self.current_connection().await?;
        if any.version::<MetadataRequest>(i16::MAX).is_ok() {
            return Ok(any);
        }

        let described = any.call(&DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() }).await?;
        // Before metadata.version 3.7, controllers do not register, and the list is empty.
        if described.brokers.len() <= 1 {
            return Ok(any);
        }

        let find = |id| described.brokers.iter().find(|node| node.broker_id == id);
        let node = id.and_then(find).or_else(|| find(described.controller_id));
        let node = node.ok_or_else(|| ClientError::refused(ErrorCode::NotController))?;
        let port = u16::try_from(node.port).unwrap_or(0);
        self.know_node(node.broker_id, &HostPort(&node.host, port).to_string());
        self.node(node.broker_id).await
    }

    /// Removes a broker from the cluster metadata.
    ///
    /// # Errors
    /// BROKER_ID_NOT_REGISTERED for an unknown id, also if a lost response made this call repeat its own request.
    pub async fn unregister_broker(&mut self, broker_id: i32) -> Result<(), ClientError> {
        let response = self.call_controller(&UnregisterBrokerRequest { broker_id }).await?;
        check(response.error_code, response.error_message.as_deref())
    }

    /// Removes a controller from the cluster metadata. This does not change the voters.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] if the cluster is too old for this request, or the controller's refusal of the
    /// id.
    pub async fn unregister_controller(&mut self, controller_id: i32) -> Result<(), ClientError> {
        let response = self.call_controller(&UnregisterControllerRequest { controller_id }).await?;
        check(response.error_code, response.error_message.as_deref())
    }

    /// Returns the API versions of a node, sorted by API key.
    ///
    /// # Errors
    /// Those of [`node`](Cluster::node), which needs earlier metadata, or of the connection. It sends the request once.
    pub async fn api_versions(&mut self, node: i32) -> Result<Vec<ApiVersion>, ClientError> {
        let response = self.node(node).await?.call(&api_versions_request()).await?;
        check(response.error_code, None)?;
        let mut keys = response.api_keys;
        keys.sort_by_key(|key| key.api_key);
        Ok(keys)
    }

    /// Returns the API versions and features of any node.
    pub(super) async fn any_api_versions(&mut self) -> Result<ApiVersionsResponse, ClientError> {
        let response = self.call_any(&api_versions_request()).await?;
        check(response.error_code, None)?;
        Ok(response)
    }
}

/// Whether the responding controller does not lead.
/// During an election, the other controllers can still name it as the leader.
fn is_from_follower(response: &impl Struct) -> bool {
    let mut is_found = false;
    response.visit_errors(&mut |code| {
        is_found |= matches!(code.into(), ErrorCode::NotController | ErrorCode::NotLeaderOrFollower)
    });
    is_found
}
