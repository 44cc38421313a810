//! AlterConfigs (KIP-133), and the part that it shares with IncrementalAlterConfigs. The controller decides, and the
//! response is sent when this broker has applied the settings.

use std::collections::BTreeMap;

use authorizer::{Check, checks};
use config::keys::group::YEOUL_SHARE_LETTERS_AUTHOR;
use config::{Scope, setting};
use controller::{Precheck, SecurityChange};
use metadata::ResourceType;
use protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};
use protocol::{ApiError, ErrorCode};

use super::dead_letters::{LetterChange, take_forbidden};
use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::{Forwardable, forward_change};
use crate::api::guards::check_highest_id;
use crate::node::ChangeError;
use crate::security::access::Access;

impl Forwardable for AlterConfigsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<AlterConfigsResponse, ChangeError> {
        let request = with_authors(self.clone(), broker, call);
        let response = broker
            .node
            .change_for(call.requester(broker), |context, _| {
                controller::alter_configs(context, &request, call.listener, broker.node.host.clock.now_ms())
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

        // Kafka's controller responds in any order.
        let mut remote = BTreeMap::new();
        if !rest.resources.is_empty() {
            for result in forward_change(&rest, broker, call).await.responses {
                remote.insert((result.resource_type, result.resource_name.clone()), result);
            }
        }

        let merged = self.resources.iter().zip(local).map(|(resource, local)| {
            let remote = remote.remove(&(resource.resource_type, resource.resource_name.clone()));
            merge(local, remote, |error| result(resource, error))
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
            if let Err(error) = checked {
                responses.push(result(resource, ApiError::from(error)));
            }
            checked.is_ok()
        });
        Some(AlterConfigsResponse { responses, ..Default::default() })
    }

    async fn take_forbidden(&mut self, broker: &Broker, call: &Call) -> Option<AlterConfigsResponse> {
        let responses = take_forbidden(broker, call, &mut self.resources, letter_change, result).await;
        Some(AlterConfigsResponse { responses, ..Default::default() })
    }

    fn add_denied(response: &mut AlterConfigsResponse, denied: AlterConfigsResponse) {
        response.responses.extend(denied.responses);
    }

    fn security_change(&self, broker: &Broker) -> Option<SecurityChange> {
        SecurityChange::of_replacing(&broker.node.published().image, &broker.node.config(), self)
    }

    fn take_invalid(&mut self, index: usize, message: String) -> Option<AlterConfigsResponse> {
        let invalid = result(&self.resources.remove(index), ApiError::new(ErrorCode::InvalidRequest, message));
        Some(AlterConfigsResponse { responses: vec![invalid], ..Default::default() })
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> AlterConfigsResponse {
        let error = ApiError { code: error, message: error_message };
        let responses = self.resources.iter().map(|resource| result(resource, error.clone()));
        AlterConfigsResponse { responses: responses.collect(), ..Default::default() }
    }
}

fn letter_change(broker: &Broker, resource: &AlterConfigsResource) -> Option<LetterChange> {
    let settings = resource.configs.iter().map(|config| (config.name.as_str(), config.value.as_deref()));
    LetterChange::of(broker, resource.resource_type, &resource.resource_name, settings)
}

/// Adds the author to each change of dead letters.
fn with_authors(mut request: AlterConfigsRequest, broker: &Broker, call: &Call) -> AlterConfigsRequest {
    let name = YEOUL_SHARE_LETTERS_AUTHOR.name;
    for resource in &mut request.resources {
        let Some(change) = letter_change(broker, resource) else { continue };
        resource.configs.retain(|config| config.name != name);
        if let Some(author) = change.author(broker, call) {
            resource.configs.push(AlterableConfig { name: name.to_owned(), value: Some(author) });
        }
    }
    request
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

/// Chooses between the results of this node and of the active controller. `result` builds the entry of the response.
pub(super) fn merge<R>(local: Precheck, remote: Option<R>, result: impl FnOnce(ApiError) -> R) -> R {
    match local {
        Precheck::Accepted => result(ErrorCode::None.into()),
        Precheck::Rejected(error) => result(error),
        Precheck::Undecided => remote.unwrap_or_else(|| result(ErrorCode::UnknownServerError.into())),
    }
}

fn warn_unsupported_in(request: &AlterConfigsRequest, response: &AlterConfigsResponse) {
    if request.validate_only {
        return;
    }

    let results = request.resources.iter().zip(&response.responses);
    let changed = results.filter(|(_, result)| result.error_code == ErrorCode::None.code());
    for (resource, _) in changed {
        let names = resource.configs.iter().map(|config| config.name.as_str());
        warn_unsupported(ResourceType(resource.resource_type), &resource.resource_name, names);
    }
}

fn result(resource: &AlterConfigsResource, error: ApiError) -> AlterConfigsResourceResponse {
    let resource_type = resource.resource_type;
    let resource_name = resource.resource_name.clone();
    AlterConfigsResourceResponse {
        error_code: error.code.code(),
        error_message: error.message,
        resource_type,
        resource_name,
    }
}

/// Logs a warning for settings that were changed but have no effect.
pub(super) fn warn_unsupported<'a>(resource_type: ResourceType, resource: &str, names: impl Iterator<Item = &'a str>) {
    let scope = match resource_type {
        ResourceType::TOPIC => Scope::Topic,
        ResourceType::BROKER => Scope::Broker,
        ResourceType::GROUP => Scope::Group,
        ResourceType::CLIENT_METRICS => Scope::ClientMetrics,
        _ => return,
    };
    let unsupported: Vec<&str> =
        names.filter(|name| setting(scope, name).is_some_and(|row| !row.is_supported())).collect();
    if !unsupported.is_empty() {
        let settings = unsupported.join(", ");
        tracing::warn!(?scope, resource, settings, "these settings are stored, but have no effect in Yeoul");
    }
}
