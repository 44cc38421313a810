//! The admin requests that only the active controller decides. Other brokers forward them in an envelope (KIP-590).
//!
//! 1. On the active controller, the crate `controller` turns the request into metadata records, based on the image with
//!    all previous changes.
//! 2. `quorum` appends the records to `__cluster_metadata-0`. Changes that arrive together share a flush. When `kraft`
//!    has committed them, `quorum` applies them to the image.
//! 3. `lifecycle::publisher` updates the logs and settings, and the broker sends the response.

use std::sync::Arc;

use authorizer::checks::confirm_erasure;
use controller::{Requester, SecurityChange};
use protocol::{ErrorCode, Listener, Request};
use quorum::QuorumError;

use super::{Call, Handle, envelope};
use crate::Broker;
use crate::network::Started;
use crate::node::ChangeError;
use crate::security::access::Access;
use crate::security::certificates;

/// Handles the requests of an API that only the active controller decides.
pub(super) trait Forwardable: Request<Response: Send + Sync> + Send + Sync + 'static {
    /// Checks facts that the controller does not know. Returns the response if the request must not reach it.
    fn early_refusal(&self, _: &Broker, _: &Call) -> impl Future<Output = Option<Self::Response>> + Send {
        std::future::ready(None)
    }

    /// Decides the request on the active controller.
    fn decide(&self, broker: &Broker, call: &Call) -> impl Future<Output = Result<Self::Response, ChangeError>> + Send;

    /// Answers the request on any other node.
    fn delegate(&self, broker: &Broker, call: &Call) -> impl Future<Output = Self::Response> + Send {
        forward_change(self, broker, call)
    }

    /// Removes the items that a restricted client may not change, and returns their results.
    /// APIs with a check of the whole request have none.
    fn take_denied(&mut self, _: &Access, _: &Call) -> Option<Self::Response> {
        None
    }

    /// Like [`Forwardable::take_denied`], for the checks that need an answer from another broker.
    fn take_forbidden(&mut self, _: &Broker, _: &Call) -> impl Future<Output = Option<Self::Response>> + Send {
        std::future::ready(None)
    }

    /// Adds the results of [`Forwardable::take_denied`] to the response for the other items.
    fn add_denied(_response: &mut Self::Response, _denied: Self::Response) {}

    /// Returns the change of this node's TLS or SASL settings in the request.
    /// Only this node can check it, before the controller decides.
    fn security_change(&self, _: &Broker) -> Option<SecurityChange> {
        None
    }

    /// Removes the resource of a [`SecurityChange`], and returns its result for [`Forwardable::add_denied`].
    fn take_invalid(&mut self, _index: usize, _message: String) -> Option<Self::Response> {
        None
    }

    /// Returns a response in this version with the same error for all parts of the request.
    fn refused(&self, version: i16, error: ErrorCode, error_message: Option<String>) -> Self::Response;
}

impl Call {
    /// Returns the client as the limits for lasting metadata see it.
    pub(super) fn requester(&self, broker: &Broker) -> Requester<'_> {
        let is_administrator = self.access(broker).allows(confirm_erasure::DROP, "");
        Requester { principal: self.peer.identity.principal.as_str(), is_administrator }
    }
}

impl<R: Forwardable> Handle for R {
    fn start(mut self, broker: &Arc<Broker>, call: Call) -> Started {
        let access = Some(call.access(broker)).filter(Access::is_restricted);
        let denied = access.and_then(|access| self.take_denied(&access, &call));
        call.needing_controller(broker, |broker, call| async move {
            let forbidden = self.take_forbidden(&broker, &call).await;
            let mut response = match self.security_change(&broker) {
                Some(change) => Box::pin(answer_security_change(self, change, &broker, &call)).await,
                None => answer(&self, &broker, &call).await,
            };
            for denied in [denied, forbidden].into_iter().flatten() {
                R::add_denied(&mut response, denied);
            }
            call.respond(&response)
        })
    }
}

async fn answer<R: Forwardable>(request: &R, broker: &Broker, call: &Call) -> R::Response {
    if let Some(refusal) = request.early_refusal(broker, call).await {
        return refusal;
    }
    if broker.node.is_active_controller() {
        match request.decide(broker, call).await {
            Ok(response) => return response,
            Err(ChangeError::Quorum(QuorumError::NotController)) => {}
            Err(error) => return failed(request, call, &error),
        }
    }
    request.delegate(broker, call).await
}

/// Checks the stores first. They are read again afterwards, because a request can name the same path for a new file.
async fn answer_security_change<R: Forwardable>(
    mut request: R,
    change: SecurityChange,
    broker: &Arc<Broker>,
    call: &Call,
) -> R::Response {
    let invalid = match broker.security.logins.check_unchanged(&broker.node.config(), &change.proposed) {
        Ok(()) => certificates::validate(&broker.node, &broker.security.certificates, change.proposed).await.err(),
        Err(message) => Some(message),
    };
    let invalid = invalid.and_then(|message| request.take_invalid(change.index, message));

    let mut response = answer(&request, broker, call).await;
    match invalid {
        Some(invalid) => R::add_denied(&mut response, invalid),
        None => certificates::renew(&broker.node, &broker.security.certificates).await,
    }
    response
}

/// Forwards a request, and waits until this broker has applied its change.
/// Then the client's next request here sees the change.
pub(super) async fn forward_change<R: Forwardable>(request: &R, broker: &Broker, call: &Call) -> R::Response {
    broker.node.applied(forward(request, broker, call).await).await
}

/// Forwards a request of a client listener. A controller listener answers NOT_CONTROLLER, so that no request travels in
/// a circle.
pub(super) async fn forward<R: Forwardable>(request: &R, broker: &Broker, call: &Call) -> R::Response {
    if call.listener == Listener::Controller {
        return request.refused(
            call.version,
            ErrorCode::NotController,
            call.message_for_items(active_controller_hint(broker)),
        );
    }
    relay(request, broker, call).await
}

/// Forwards a request of any listener.
pub(super) async fn relay<R: Forwardable>(request: &R, broker: &Broker, call: &Call) -> R::Response {
    envelope::send(request, broker, call).await.unwrap_or_else(|error| failed(request, call, &error))
}

/// Forwards a request of the quorum. On a controller listener, the quorum answers itself: a follower reports
/// NOT_LEADER_OR_FOLLOWER.
pub(super) async fn forward_to_leader<R: Forwardable>(request: &R, broker: &Broker, call: &Call) -> R::Response {
    if call.listener == Listener::Controller
        && let Ok(response) = request.decide(broker, call).await
    {
        return response;
    }
    forward(request, broker, call).await
}

fn failed<R: Forwardable>(request: &R, call: &Call, error: &ChangeError) -> R::Response {
    request.refused(call.version, error.code(), call.message_for_items(error.to_string()))
}

/// Returns Kafka's message for NOT_CONTROLLER.
fn active_controller_hint(broker: &Broker) -> String {
    match broker.node.quorum.leadership().get().leader_id {
        Some(id) => format!("The active controller appears to be node {id}."),
        None => "No controller appears to be active.".to_owned(),
    }
}
