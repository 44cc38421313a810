//! Runs Kafka requests as a viewer, on this broker or on another one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use protocol::messages::{
    CallRegistryRequest, GetValueRequest, GetValueResponse, PutValuesRequest, PutValuesResponse, RunAsViewerRequest,
};
use protocol::{ApiKey, ErrorCode, Request};
use thiserror::Error;

use super::{Inspector, Viewer};
use crate::Broker;
use crate::lookups::puts::not_written;
use crate::membership::quorum_read::confirms_leaders;
use crate::network::envelope::{decode_response, encode_request, forwarded};
use crate::network::{CloseReason, Peer};
use crate::node::broker_channel::{NOT_SENT, OTHER_VERSION};
use crate::schemas::STORE_ERROR;

/// The client id of all requests of the console, for quotas and the audit trail.
pub const CLIENT_ID: &str = "yeoul-console";
pub(super) const TIMEOUT: Duration = Duration::from_secs(15);

/// Answers the requests of viewers on this broker, with their permissions and quotas. `api` implements it.
pub(crate) trait Handlers: Sync {
    /// Runs the frame of a request, and returns the frame of its response. Both are without their length.
    fn run<'a>(
        &self,
        broker: &'a Arc<Broker>,
        viewer: Arc<Peer>,
        frame: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CloseReason>>;

    /// Answers a lookup that has arrived over HTTP.
    fn get_value<'a>(
        &self,
        broker: &'a Arc<Broker>,
        viewer: Arc<Peer>,
        request: &'a GetValueRequest,
    ) -> BoxFuture<'a, GetValueResponse>;

    /// Answers a put that has arrived over HTTP.
    fn put_values<'a>(
        &self,
        broker: &'a Arc<Broker>,
        viewer: Arc<Peer>,
        request: &'a PutValuesRequest,
    ) -> BoxFuture<'a, PutValuesResponse>;
}

/// The reason why a request has no response. Kafka's error codes are in the response instead.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SendError {
    /// The broker of the console is starting or stopping.
    #[error("the broker does not serve clients at the moment")]
    NotServing,
    /// The broker is down or too slow, or its response is invalid. The request may have taken effect.
    #[error("broker {node_id} did not answer")]
    Unanswered {
        /// The broker.
        node_id: i32,
    },
    /// The broker did not process the request.
    #[error("broker {node_id} rejected the request: {reason}")]
    Rejected {
        /// The broker.
        node_id: i32,
        /// The cause, in English.
        reason: String,
        /// The error of another broker. It is `UNSUPPORTED_VERSION` if that broker lacks the requests of this one.
        code: Option<ErrorCode>,
    },
}

impl SendError {
    /// Returns the error with which another broker has rejected the request.
    pub fn code(&self) -> Option<ErrorCode> {
        if let SendError::Rejected { code, .. } = self { *code } else { None }
    }
}

impl Inspector {
    /// Sends a request once as the viewer, and waits up to 15 s. Send admin requests to
    /// [`node_id`](Inspector::node_id), which forwards them.
    ///
    /// Produce, Fetch, OffsetCommit and OffsetFetch use the last version that names topics. Other requests use the last
    /// stable version. Produce needs `acks` other than 0. The records of a Fetch response are in memory.
    ///
    /// # Errors
    /// [`SendError::NotServing`] before it sends anything. After [`SendError::Unanswered`], the request may have taken
    /// effect. [`SendError::Rejected`] if the broker does not accept the request. Error codes are in the response.
    pub async fn send<R: Request>(&self, viewer: &Viewer, node_id: i32, request: &R) -> Result<R::Response, SendError> {
        self.send_within(viewer, node_id, request, TIMEOUT).await
    }

    /// Like [`send`](Inspector::send), with another time limit.
    ///
    /// # Errors
    /// Those of [`send`](Inspector::send).
    pub async fn send_within<R: Request>(
        &self,
        viewer: &Viewer,
        node_id: i32,
        request: &R,
        time_limit: Duration,
    ) -> Result<R::Response, SendError> {
        let broker = self.broker().ok_or(SendError::NotServing)?;
        let version = version_of::<R>();
        let frame = encode_request(request, version, CLIENT_ID).map_err(|error| SendError::Rejected {
            node_id,
            reason: error.to_string(),
            code: None,
        })?;
        let response = exchange(&broker, viewer, node_id, frame, time_limit).await;
        broker.monitoring.sampler.note_request(R::API_KEY);
        decode_response::<R>(response?, version).map_err(|_| SendError::Unanswered { node_id })
    }

    /// Returns whether the [image](Inspector::image) has each change of a leader that was committed before the call.
    pub async fn confirms_leaders(&self) -> bool {
        let Some(broker) = self.broker() else { return false };
        confirms_leaders(&broker.node, &broker.membership).await
    }

    /// Returns the current value of a key, with the viewer's permissions and fetch quota.
    /// `LEADER_NOT_AVAILABLE` means that no answer was proven within 5 s. Each error has an English message.
    pub fn get_value<'a>(&'a self, viewer: &'a Viewer, request: GetValueRequest) -> BoxFuture<'a, GetValueResponse> {
        Box::pin(async move {
            match self.broker() {
                Some(broker) => broker.monitoring.handlers.get_value(&broker, viewer.peer(&broker), &request).await,
                None => crate::lookups::refusal(ErrorCode::LeaderNotAvailable, SendError::NotServing.to_string()),
            }
        })
    }

    /// Writes a put, with the viewer's permissions and quotas. Each error has an English message.
    /// Only after `REQUEST_TIMED_OUT` may the put be written. `POLICY_VIOLATION` comes with a refusal.
    pub fn put_values<'a>(&'a self, viewer: &'a Viewer, request: PutValuesRequest) -> BoxFuture<'a, PutValuesResponse> {
        Box::pin(async move {
            match self.broker() {
                Some(broker) => broker.monitoring.handlers.put_values(&broker, viewer.peer(&broker), &request).await,
                None => not_written(ErrorCode::BrokerNotAvailable, &SendError::NotServing.to_string()),
            }
        })
    }

    /// Whether this broker has `yeoul.registry.listener`, or the cluster has the topic `_schemas`.
    pub fn has_registry(&self) -> bool {
        self.config().monitoring.registry_listener.is_some() || self.image().topics.by_name(registry::TOPIC).is_some()
    }

    /// Sends a request to the cluster's schema registry as the viewer.
    /// A status from 500 on means that the state is unknown.
    pub fn registry<'a>(&'a self, viewer: &'a Viewer, request: registry::Request) -> BoxFuture<'a, registry::Response> {
        let registry::Request { method, path, query, body } = request;
        Box::pin(self.call_registry(viewer, CLIENT_ID, CallRegistryRequest { method, path, query, body: body.into() }))
    }

    pub(crate) async fn call_registry(
        &self,
        viewer: &Viewer,
        client_id: &str,
        request: CallRegistryRequest,
    ) -> registry::Response {
        let Some(broker) = self.broker() else { return registry::Response::error(503, SendError::NotServing) };
        let exchange = async {
            let frame = encode_request(&request, 0, client_id)?;
            let response = broker.monitoring.handlers.run(&broker, viewer.peer(&broker), frame).await?;
            Ok(decode_response::<CallRegistryRequest>(response, 0)?)
        };

        match exchange.await {
            Ok(response) => registry::Response {
                status: response.status,
                body: String::from_utf8_lossy(&response.body).into_owned(),
            },
            Err(CloseReason(reason)) => registry::Response::error(STORE_ERROR, reason),
        }
    }
}

/// Explains an error of [`ask_node`](crate::node::Node::ask_node).
fn send_error(broker: &Broker, node_id: i32, error: ErrorCode) -> SendError {
    let reason = match error {
        NOT_SENT | ErrorCode::NetworkException => return SendError::Unanswered { node_id },
        ErrorCode::UnsupportedVersion => format!("it {OTHER_VERSION}"),
        ErrorCode::ClusterAuthorizationFailed => {
            format!("broker {} lacks ClusterAction, or its registration has not arrived there yet", broker.node.id)
        }
        error => error.name().to_owned(),
    };
    SendError::Rejected { node_id, reason, code: Some(error) }
}

pub(super) fn exchange<'a>(
    broker: &'a Arc<Broker>,
    viewer: &Viewer,
    node_id: i32,
    frame: Bytes,
    time_limit: Duration,
) -> BoxFuture<'a, Result<Bytes, SendError>> {
    let peer = viewer.peer(broker);
    let rejected = move |reason| SendError::Rejected { node_id, reason, code: None };
    Box::pin(async move {
        if node_id != broker.node.id {
            let viewer = forwarded(&peer).map_err(|error| rejected(error.to_string()))?;
            let request = RunAsViewerRequest { sender: broker.node.proof(), viewer, request_data: frame };
            let response = broker.node.ask_node(node_id, &request, time_limit).await;
            return response.map(|it| it.response_data).map_err(|error| send_error(broker, node_id, error));
        }
        let response = tokio::time::timeout(time_limit, broker.monitoring.handlers.run(broker, peer, frame)).await;
        response.map_err(|_| SendError::Unanswered { node_id })?.map_err(|reason| rejected(reason.0))
    })
}

fn version_of<R: Request>() -> i16 {
    match R::API_KEY {
        ApiKey::PRODUCE | ApiKey::FETCH => 12,
        ApiKey::OFFSET_COMMIT | ApiKey::OFFSET_FETCH => 9,
        key => R::MAX_VERSION - i16::from(key.is_latest_version_unstable()),
    }
}
