//! AlterConfigs (KIP-133), and the part that it shares with IncrementalAlterConfigs. The controller decides, and the
//! response is sent when this broker has applied the settings.

use std::collections::BTreeMap;

use authorizer::{Check, checks};
use config::{Scope, setting};
use controller::{Precheck, SecurityChange};
use metadata::ResourceType;
use protocol::ErrorCode;
use protocol::messages::alter_configs_request::AlterConfigsResource;
use protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::{Forwardable, forward_change};
use crate::api::guards::check_highest_id;
use crate::node::ChangeError;
use crate::security::access::Access;

/// The error code and message for a resource.
pub(super) type Outcome = (i16, Option<String>);
/// The outcomes from the active controller, by the type and name of the resource.
/// Kafka's controller responds in any order.
pub(super) type RemoteOutcomes = BTreeMap<(i8, String), Outcome>;

impl Forwardable for AlterConfigsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<AlterConfigsResponse, ChangeError> {
        let response = broker
            .node
            .change_for(call.requester(broker), |context, _| {
                controller::alter_configs(context, self, call.listener, broker.node.host.clock.now_ms())
            })
            .await?;
        warn_unsupported_in(self, &response);
        Ok(response)
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> AlterConfigsResponse {
        let local = controller::precheck_alter_configs(
            &broker.node.published().image,
            &broker.node.config(),
            self,
            call.listener,
        );
        let rest = Self { resources: undecided(&self.resources, &local), ..*self };
        let mut remote = RemoteOutcomes::new();
        if !rest.resources.is_empty() {
            for result in forward_change(&rest, broker, call).await.responses {
                remote.insert((result.resource_type, result.resource_name), (result.error_code, result.error_message));
            }
        }
        let merged = self.resources.iter().zip(local).map(|(resource, local)| {
            result(resource, outcome(local, remote.remove(&(resource.resource_type, resource.resource_name.clone()))))
        });
        let response = AlterConfigsResponse { responses: merged.collect(), ..Default::default() };
        warn_unsupported_in(self, &response);
        response
    }

    fn take_denied(&mut self, access: &Access, _: &Call) -> Option<AlterConfigsResponse> {
        let mut responses = Vec::new();
        // No node parses the values of a denied resource (CVE-2026-112375).
        self.resources.retain(|resource| {
            let checked = access.check(check_of(resource), &resource.resource_name);
            let settings = resource.configs.iter().map(|it| &it.name);
            let checked = checked.and_then(|()| check_highest_id(access, &resource.resource_name, settings));
            checked.inspect_err(|error| responses.push(result(resource, (error.code(), None)))).is_ok()
        });
        Some(AlterConfigsResponse { responses, ..Default::default() })
    }

    fn add_denied(response: &mut AlterConfigsResponse, denied: AlterConfigsResponse) {
        response.responses.extend(denied.responses);
    }

    fn security_change(&self, broker: &Broker) -> Option<SecurityChange> {
        SecurityChange::of_replacing(&broker.node.published().image, &broker.node.config(), self)
    }

    fn take_invalid(&mut self, index: usize, message: String) -> Option<AlterConfigsResponse> {
        let invalid = result(&self.resources.remove(index), (ErrorCode::InvalidRequest.code(), Some(message)));
        Some(AlterConfigsResponse { responses: vec![invalid], ..Default::default() })
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> AlterConfigsResponse {
        let responses = self.resources.iter().map(|resource| result(resource, (error.code(), error_message.clone())));
        AlterConfigsResponse { responses: responses.collect(), ..Default::default() }
    }
}

fn check_of(resource: &AlterConfigsResource) -> Check {
    match ResourceType(resource.resource_type) {
        ResourceType::TOPIC => checks::alter_configs::TOPIC,
        ResourceType::GROUP => checks::alter_configs::GROUP,
        _ => checks::alter_configs::CLUSTER,
    }
}

/// Returns the resources that the active controller must decide.
pub(super) fn undecided<R: Clone>(resources: &[R], local: &[Precheck]) -> Vec<R> {
    let undecided = resources.iter().zip(local).filter(|(_, local)| **local == Precheck::Undecided);
    undecided.map(|(resource, _)| resource.clone()).collect()
}

/// Combines the results of this node and of the active controller for a resource.
pub(super) fn outcome(local: Precheck, remote: Option<Outcome>) -> Outcome {
    match local {
        Precheck::Accepted => (ErrorCode::None.code(), None),
        Precheck::Rejected(refusal) => (refusal.error.code(), Some(refusal.message)),
        Precheck::Undecided => remote.unwrap_or((ErrorCode::UnknownServerError.code(), None)),
    }
}

fn warn_unsupported_in(request: &AlterConfigsRequest, response: &AlterConfigsResponse) {
    let changed = request
        .resources
        .iter()
        .zip(&response.responses)
        .filter(|(_, result)| !request.validate_only && result.error_code == ErrorCode::None.code());
    for (resource, _) in changed {
        let names = resource.configs.iter().map(|config| config.name.as_str());
        warn_unsupported(ResourceType(resource.resource_type), &resource.resource_name, names);
    }
}

fn result(resource: &AlterConfigsResource, (error_code, error_message): Outcome) -> AlterConfigsResourceResponse {
    let resource_type = resource.resource_type;
    let resource_name = resource.resource_name.clone();
    AlterConfigsResourceResponse { error_code, error_message, resource_type, resource_name }
}

/// Logs a warning for settings that were changed but have no effect yet.
pub(super) fn warn_unsupported<'a>(resource_type: ResourceType, resource: &str, names: impl Iterator<Item = &'a str>) {
    let scope = match resource_type {
        ResourceType::TOPIC => Scope::Topic,
        ResourceType::BROKER => Scope::Broker,
        ResourceType::GROUP => Scope::Group,
        ResourceType::CLIENT_METRICS => Scope::ClientMetrics,
        _ => return,
    };
    let unsupported: Vec<&str> = names.filter(|name| setting(scope, name).is_some_and(|row| !row.supported)).collect();
    if !unsupported.is_empty() {
        let settings = unsupported.join(", ");
        tracing::warn!(
            ?scope,
            resource,
            settings,
            "these settings are stored but not supported yet, so they have no effect"
        );
    }
}
