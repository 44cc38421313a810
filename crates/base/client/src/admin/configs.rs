//! Settings of topics, brokers, groups and client metrics.

use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest, MetadataRequest,
};

use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::error::{ClientError, check};

/// The operations of IncrementalAlterConfigs (KIP-339).
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The type of a resource that has settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigResourceType {
    /// A topic, by name.
    Topic,
    /// A broker, by node id. The empty name stands for the cluster-wide default.
    Broker,
    /// The loggers of a broker, by node id.
    BrokerLogger,
    /// A client metrics subscription, by name (KIP-714).
    ClientMetrics,
    /// A group, by id.
    Group,
}

impl ConfigResourceType {
    /// The resource type in requests.
    pub fn code(self) -> i8 {
        match self {
            ConfigResourceType::Topic => 2,
            ConfigResourceType::Broker => 4,
            ConfigResourceType::BrokerLogger => 8,
            ConfigResourceType::ClientMetrics => 16,
            ConfigResourceType::Group => 32,
        }
    }
}

/// A resource that has settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigResource {
    /// Its type.
    pub kind: ConfigResourceType,
    /// Its name.
    pub name: String,
}

impl Cluster {
    /// Returns one setting of a topic, or an empty text if it has no value.
    ///
    /// # Errors
    /// Those of [`Cluster::describe_configs`].
    pub async fn topic_setting(&mut self, topic: &str, name: &str) -> Result<String, ClientError> {
        let resource = ConfigResource { kind: ConfigResourceType::Topic, name: topic.to_owned() };
        let settings = self.describe_configs(&resource).await?;
        Ok(settings.into_iter().find(|it| it.name == name).and_then(|it| it.value).unwrap_or_default())
    }

    /// Returns the settings of a resource and the source of each value, in the order of the response.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_OR_PARTITION for a missing topic, or BROKER_NOT_AVAILABLE for a broker that does not run.
    /// It sends the request once.
    pub async fn describe_configs(
        &mut self,
        resource: &ConfigResource,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ClientError> {
        let wanted = DescribeConfigsResource {
            resource_type: resource.kind.code(),
            resource_name: resource.name.clone(),
            configuration_keys: None,
        };
        let request = DescribeConfigsRequest {
            resources: vec![wanted],
            include_synonyms: true,
            ..DescribeConfigsRequest::default()
        };
        let results = self.responsible(resource, false).await?.call(&request).await?.results;

        let mut configs = Vec::new();
        for result in results {
            check(result.error_code, result.error_message.as_deref())?;
            configs.extend(result.configs);
        }
        Ok(configs)
    }

    /// Sets the settings that have a value and deletes the others.
    ///
    /// # Errors
    /// INVALID_CONFIG or INVALID_REQUEST if one change is invalid. No setting changes then. It sends the request once,
    /// and repeating it is safe.
    pub async fn alter_configs(
        &mut self,
        resource: &ConfigResource,
        changes: &[(String, Option<String>)],
    ) -> Result<(), ClientError> {
        self.send_changes(resource, changes, false).await
    }

    /// Checks changes like [`Cluster::alter_configs`], but does not apply them.
    ///
    /// # Errors
    /// Those of [`Cluster::alter_configs`].
    pub async fn validate_configs(
        &mut self,
        resource: &ConfigResource,
        changes: &[(String, Option<String>)],
    ) -> Result<(), ClientError> {
        self.send_changes(resource, changes, true).await
    }

    async fn send_changes(
        &mut self,
        resource: &ConfigResource,
        changes: &[(String, Option<String>)],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let change = |(name, value): &(String, Option<String>)| AlterableConfig {
            name: name.clone(),
            config_operation: if value.is_some() { SET } else { DELETE },
            value: value.clone(),
        };
        let altered = AlterConfigsResource {
            resource_type: resource.kind.code(),
            resource_name: resource.name.clone(),
            configs: changes.iter().map(change).collect(),
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![altered], validate_only };

        // Log levels are not in the metadata log.
        let needs_active = resource.kind != ConfigResourceType::BrokerLogger;
        let responses = self.responsible(resource, needs_active).await?.call(&request).await?.responses;
        for response in &responses {
            check(response.error_code, response.error_message.as_deref())?;
        }
        Ok(())
    }

    /// Returns the names of all resources of a type that have their own settings.
    ///
    /// # Errors
    /// If the cluster is older than Kafka 4.1: [`ClientError::Encode`] or [`ClientError::UnsupportedApi`], because its
    /// request has no types.
    pub async fn config_resources(&mut self, kind: ConfigResourceType) -> Result<Vec<String>, ClientError> {
        let request = ListConfigResourcesRequest { resource_types: vec![kind.code()] };
        let response = self.call_any(&request).await?;
        check(response.error_code, None)?;
        Ok(response.config_resources.into_iter().map(|resource| resource.resource_name).collect())
    }

    /// Connects to the node that handles requests for a resource: the broker itself for broker settings and loggers,
    /// any broker for others. A client of controllers uses the active controller for other resources, and if the
    /// request `needs_active`.
    async fn responsible(&mut self, resource: &ConfigResource, needs_active: bool) -> Result<Connection, ClientError> {
        let any = self.current_connection().await?;
        let is_of_a_node = matches!(resource.kind, ConfigResourceType::Broker | ConfigResourceType::BrokerLogger);
        let id = if is_of_a_node { resource.name.parse().ok() } else { None };

        // Only brokers support Metadata.
        let is_controller = any.version::<MetadataRequest>(i16::MAX).is_err();
        if is_controller {
            let controller = if needs_active { None } else { id };
            return self.broker_or_controller(controller).await;
        }

        let Some(id) = id else { return Ok(any) };
        self.node(id).await
    }
}
