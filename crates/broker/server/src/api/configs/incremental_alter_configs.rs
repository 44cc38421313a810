//! IncrementalAlterConfigs (KIP-339): the controller decides, and the response is sent when this broker has applied the
//! settings.

use std::collections::BTreeMap;

use authorizer::{Check, checks};
use config::LogLevel;
use config::keys::group::YEOUL_SHARE_LETTERS_AUTHOR;
use controller::SecurityChange;
use metadata::ResourceType;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use protocol::{ApiError, ErrorCode, Listener};

use super::alter_configs::{merge, undecided, warn_unsupported};
use super::dead_letters::{LetterChange, take_forbidden};
use crate::Broker;
use crate::api::Call;
use crate::api::forwarding::{Forwardable, forward_change};
use crate::api::guards::check_highest_id;
use crate::node::ChangeError;
use crate::security::access::Access;

/// Gives a setting a value.
const SET: i8 = 0;
/// Removes a setting.
const DELETE: i8 = 1;

impl Forwardable for IncrementalAlterConfigsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<IncrementalAlterConfigsResponse, ChangeError> {
        let request = with_authors(self.clone(), broker, call);
        let response = broker
            .node
            .change_for(call.requester(broker), |context, _| {
                controller::incremental_alter_configs(context, &request, call.listener, broker.node.host.clock.now_ms())
            })
            .await?;
        carry_out(broker, self, &response);
        Ok(response)
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> IncrementalAlterConfigsResponse {
        let local = controller::precheck_incremental_alter_configs(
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
        let response = IncrementalAlterConfigsResponse { responses: merged.collect(), ..Default::default() };
        carry_out(broker, self, &response);
        response
    }

    fn take_denied(&mut self, access: &Access, call: &Call) -> Option<IncrementalAlterConfigsResponse> {
        let mut responses = Vec::new();
        // No node parses the values of a denied resource (CVE-2026-112375).
        self.resources.retain(|resource| {
            let checked = access.check(check_of(resource, call.listener), &resource.resource_name);
            let settings = resource.configs.iter().map(|it| &it.name);
            let checked = checked.and_then(|()| check_highest_id(access, &resource.resource_name, settings));
            if let Err(error) = checked {
                responses.push(result(resource, ApiError::from(error)));
            }
            checked.is_ok()
        });
        Some(IncrementalAlterConfigsResponse { responses, ..Default::default() })
    }

    async fn take_forbidden(&mut self, broker: &Broker, call: &Call) -> Option<IncrementalAlterConfigsResponse> {
        let responses = take_forbidden(broker, call, &mut self.resources, letter_change, result).await;
        Some(IncrementalAlterConfigsResponse { responses, ..Default::default() })
    }

    fn add_denied(response: &mut IncrementalAlterConfigsResponse, denied: IncrementalAlterConfigsResponse) {
        response.responses.extend(denied.responses);
    }

    fn security_change(&self, broker: &Broker) -> Option<SecurityChange> {
        SecurityChange::of_incremental(&broker.node.published().image, &broker.node.config(), self)
    }

    fn take_invalid(&mut self, index: usize, message: String) -> Option<IncrementalAlterConfigsResponse> {
        let invalid = result(&self.resources.remove(index), ApiError::new(ErrorCode::InvalidRequest, message));
        Some(IncrementalAlterConfigsResponse { responses: vec![invalid], ..Default::default() })
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> IncrementalAlterConfigsResponse {
        let error = ApiError { code: error, message: error_message };
        let responses = self.resources.iter().map(|resource| result(resource, error.clone()));
        IncrementalAlterConfigsResponse { responses: responses.collect(), ..Default::default() }
    }
}

fn letter_change(broker: &Broker, resource: &AlterConfigsResource) -> Option<LetterChange> {
    let settings = resource.configs.iter().map(|config| match config.config_operation {
        DELETE => (config.name.as_str(), None),
        _ => (config.name.as_str(), config.value.as_deref()),
    });
    LetterChange::of(broker, resource.resource_type, &resource.resource_name, settings)
}

/// Adds the author to each change of dead letters.
fn with_authors(
    mut request: IncrementalAlterConfigsRequest,
    broker: &Broker,
    call: &Call,
) -> IncrementalAlterConfigsRequest {
    let name = YEOUL_SHARE_LETTERS_AUTHOR.name;
    for resource in &mut request.resources {
        let Some(change) = letter_change(broker, resource) else { continue };
        let value = change.author(broker, call);
        let config_operation = if value.is_some() { SET } else { DELETE };
        resource.configs.retain(|config| config.name != name);
        resource.configs.push(AlterableConfig { name: name.to_owned(), config_operation, value });
    }
    request
}

fn check_of(resource: &AlterConfigsResource, listener: Listener) -> Check {
    use checks::incremental_alter_configs::{CLUSTER, CONTROLLER_LOGGER, GROUP, TOPIC};
    match ResourceType(resource.resource_type) {
        ResourceType::TOPIC => TOPIC,
        ResourceType::GROUP => GROUP,
        ResourceType::BROKER_LOGGER if listener == Listener::Controller => CONTROLLER_LOGGER,
        _ => CLUSTER,
    }
}

/// Applies changes of log levels, which are not part of the metadata. Logs a warning for settings without effect.
fn carry_out(broker: &Broker, request: &IncrementalAlterConfigsRequest, response: &IncrementalAlterConfigsResponse) {
    if request.validate_only {
        return;
    }

    let results = request.resources.iter().zip(&response.responses);
    let changed = results.filter(|(_, result)| result.error_code == ErrorCode::None.code());
    for (resource, _) in changed {
        if ResourceType(resource.resource_type) == ResourceType::BROKER_LOGGER {
            set_levels(broker, resource);
            continue;
        }
        let set = resource.configs.iter().filter(|config| config.config_operation != DELETE);
        let names = set.map(|config| config.name.as_str());
        warn_unsupported(ResourceType(resource.resource_type), &resource.resource_name, names);
    }
}

fn set_levels(broker: &Broker, resource: &AlterConfigsResource) {
    let Some(loggers) = &broker.node.loggers else { return };
    let change = |config: &AlterableConfig| match config.config_operation {
        DELETE => None,
        _ => config.value.as_deref().and_then(LogLevel::from_name),
    };
    loggers.set(resource.configs.iter().map(|config| (config.name.as_str(), change(config))));

    for config in &resource.configs {
        let level = change(config).map_or("inherited from the root logger", LogLevel::name);
        tracing::info!(logger = config.name, level, "changed the level of a logger");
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
