//! Collects the facts of a cluster. A failed request becomes a [`Gap`], so that the report still contains all other
//! parts.

use std::collections::{BTreeMap, BTreeSet};

use client::{
    ClientError, ClientOptions, Cluster, ConfigResourceType, Connection, DescribedQuorum, Security,
    api_versions_request,
};
use config::keys::broker::AUTHORIZER_CLASS_NAME;
use config::{HostPort, Scope, SecurityProtocol};
use metadata::METADATA_VERSION;
use protocol::ErrorCode;
use protocol::messages::describe_acls_response::DescribeAclsResource;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use protocol::messages::{
    DescribeAclsRequest, DescribeClusterRequest, DescribeConfigsRequest, DescribeLogDirsRequest,
    ListConfigResourcesRequest,
};
use tokio::task::JoinSet;

use super::described::{NodeSettings, resource};
use super::facts::{Acls, Facts, Gap, Node, Part, Program, subject};
use super::sampling;
use super::startup::usable_config;

/// The number of resources in a DescribeConfigs request. The response has about 2 KiB for each topic.
const RESOURCES_PER_REQUEST: usize = 500;
const CONCURRENT_NODES: usize = 64;

/// The flags that say how to reach the controllers.
pub struct ControllerAccess {
    pub addresses: Vec<String>,
    pub options: Option<ClientOptions>,
}

/// Fails only if no broker lists the nodes, the topics and the features.
pub async fn take(cluster: Cluster, controllers: &ControllerAccess, target: Program) -> Result<Facts, ClientError> {
    let mut survey = Survey { cluster, facts: Facts::default() };
    survey.list_brokers_and_topics().await?;
    let versions = survey.cluster.call_any(&api_versions_request()).await?;
    survey.facts.features = versions.finalized_features.into_iter().map(|it| (it.name, it.max_version_level)).collect();

    // A cluster with ZooKeeper lacks most of the APIs, and needs a new check after its migration.
    if survey.facts.features.contains_key(METADATA_VERSION) {
        survey.read_health().await;
        survey.read_brokers().await;
        survey.read_controllers(controllers).await;
        survey.read_resources(target).await;
        if target == Program::Yeoul {
            survey.read_acls().await;
            sampling::sample(&mut survey.cluster, &mut survey.facts).await;
        }
    }
    Ok(survey.facts)
}

struct Survey {
    cluster: Cluster,
    facts: Facts,
}

impl Survey {
    fn or_gap<T>(&mut self, part: Part, subject: &str, result: Result<T, ClientError>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => {
                self.facts.gaps.push(Gap { part, subject: subject.to_owned(), error });
                None
            }
        }
    }

    async fn list_brokers_and_topics(&mut self) -> Result<(), ClientError> {
        let mut metadata = self.cluster.metadata(None, false).await?;
        metadata.topics.sort_by(|a, b| a.name.cmp(&b.name));
        self.facts.topics = metadata.topics;
        for broker in metadata.brokers.iter() {
            self.add_broker(broker.node_id, &broker.host, broker.port, false);
        }

        // Version 2 lists fenced brokers (KIP-1073).
        let version = self.cluster.any_connection().await?.version::<DescribeClusterRequest>(i16::MAX);
        if version.is_ok_and(|version| version >= 2) {
            let brokers = self.cluster.describe_nodes(true).await?.brokers;
            for broker in brokers.iter() {
                self.add_broker(broker.broker_id, &broker.host, broker.port, broker.is_fenced);
            }
        }
        Ok(())
    }

    fn add_broker(&mut self, id: i32, host: &str, port: i32, is_fenced: bool) {
        let address = HostPort(host, u16::try_from(port).unwrap_or(0)).to_string();
        self.facts.nodes.insert(id, Node { is_broker: true, is_fenced, address, ..Node::default() });
    }

    async fn read_health(&mut self) {
        let quorum = self.cluster.describe_quorum().await;
        let Some(DescribedQuorum { state, nodes }) = self.or_gap(Part::Quorum, "the cluster", quorum) else { return };
        for voter in &state.current_voters {
            let endpoint =
                nodes.iter().find(|node| node.node_id == voter.replica_id).and_then(|node| node.listeners.first());
            let address =
                endpoint.map(|listener| HostPort(&listener.host, listener.port).to_string()).unwrap_or_default();
            let node = self.facts.nodes.entry(voter.replica_id).or_insert_with(|| Node { address, ..Node::default() });
            node.is_voter = true;
        }
        self.facts.quorum = Some(state);

        let moving = self.cluster.partition_reassignments(None).await;
        self.facts.reassignments =
            self.or_gap(Part::Reassignments, "the cluster", moving).unwrap_or_default().into_keys().collect();
    }

    async fn read_brokers(&mut self) {
        let brokers = self.facts.nodes.iter().filter(|(_, node)| node.is_broker && !node.is_fenced);
        let brokers: Vec<(i32, String)> = brokers.map(|(id, node)| (*id, node.address.clone())).collect();
        for chunk in brokers.chunks(CONCURRENT_NODES) {
            let visit = |(id, address): (i32, String)| {
                let options = self.cluster.options().clone();
                async move { (id, visit_broker(id, &address, options).await) }
            };
            let visits = chunk.iter().cloned().map(visit).collect::<JoinSet<_>>().join_all().await;
            for (id, visit) in BTreeMap::from_iter(visits) {
                self.note_broker(id, visit);
            }
        }
    }

    fn note_broker(&mut self, id: i32, visit: Result<BrokerVisit, ClientError>) {
        let subject = format!("node {id}");
        let Some(visit) = self.or_gap(Part::Broker, &subject, visit) else { return };
        let settings = self.or_gap(Part::BrokerSettings, &subject, visit.settings);
        let log_dirs = self.or_gap(Part::LogDirs, &subject, visit.log_dirs).unwrap_or_default();

        let node = self.facts.nodes.entry(id).or_default();
        node.metadata_version_max = visit.metadata_version_max;
        node.settings = settings;
        node.log_dirs = log_dirs;
    }

    async fn read_controllers(&mut self, access: &ControllerAccess) {
        let options = access.options.clone().unwrap_or_else(|| self.default_controller_options());
        let is_required = access.options.is_some() || !access.addresses.is_empty();
        let controllers = self.facts.nodes.iter().filter(|(_, node)| !node.is_broker).take(CONCURRENT_NODES);
        let visit = |(id, node): (&i32, &Node)| {
            let id = *id;
            let options = options.clone();
            let addresses = [&access.addresses[..], std::slice::from_ref(&node.address)].concat();
            async move { (id, visit_controller(id, &addresses, options).await) }
        };

        let visits = controllers.map(visit).collect::<JoinSet<_>>().join_all().await;
        for (id, visit) in BTreeMap::from_iter(visits) {
            if let Some((level, settings)) =
                self.or_gap(Part::Controller { id, is_required }, &format!("node {id}"), visit)
            {
                let node = self.facts.nodes.entry(id).or_default();
                node.metadata_version_max = level;
                node.settings = Some(settings);
            }
        }
    }

    /// Uses the client settings of the brokers, unless the brokers reach the controllers without TLS and SASL.
    fn default_controller_options(&self) -> ClientOptions {
        let config = self.facts.nodes.values().find_map(|node| usable_config(&node.settings.as_ref()?.layers.file));
        let options = self.cluster.options().clone();
        match config.map(|config| config.network.controller_protocol) {
            Some(SecurityProtocol::Plaintext) => ClientOptions { security: Security::default(), ..options },
            _ => options,
        }
    }

    async fn read_acls(&mut self) {
        let has_authorizer = |node: &&Node| {
            let class = node.settings.as_ref().and_then(|settings| settings.layers.file.text(AUTHORIZER_CLASS_NAME));
            node.is_broker && class.is_some_and(|class| !class.is_empty())
        };
        let Some(broker) = self.facts.nodes.values().find(has_authorizer) else {
            self.facts.acls = Acls::Hidden;
            return;
        };

        let found = acls(&broker.address, self.cluster.options().clone()).await;
        let resources = self.or_gap(Part::Acls, "the cluster", found).unwrap_or_default();
        if !resources.is_empty() {
            self.facts.acls = Acls::Present;
        }
        self.facts.has_group_denials = admin::access::entries::has_group_denials(resources);
    }

    async fn read_resources(&mut self, target: Program) {
        self.prefer_source_broker(target).await;
        let topics: Vec<String> = self.facts.topics.iter().filter_map(|topic| topic.name.clone()).collect();
        self.describe(Scope::Topic, ConfigResourceType::Topic, &topics).await;

        // Version 1 came with Apache Kafka 4.1. An older release is a blocker anyway.
        let connection = self.cluster.any_connection().await;
        if connection
            .is_ok_and(|it| !it.version::<ListConfigResourcesRequest>(i16::MAX).is_ok_and(|version| version >= 1))
        {
            return;
        }

        self.find_hidden_topics(&topics.into_iter().collect()).await;
        for (scope, kind) in
            [(Scope::Group, ConfigResourceType::Group), (Scope::ClientMetrics, ConfigResourceType::ClientMetrics)]
        {
            let names = self.names(kind).await;
            self.describe(scope, kind, &names).await;
        }
    }

    /// Each program hides the settings that it cannot use.
    /// So a broker of the other program must describe the resources.
    async fn prefer_source_broker(&mut self, target: Program) {
        let is_source =
            |(_, node): &(&i32, &Node)| node.is_broker && node.program().is_some_and(|program| program != target);
        let Some((&id, source)) = self.facts.nodes.iter().find(is_source) else { return };
        let connected = Cluster::connect(&source.address, self.cluster.options().clone()).await;
        if let Some(cluster) = self.or_gap(Part::Broker, &format!("node {id}"), connected) {
            self.cluster = cluster;
        }
    }

    async fn names(&mut self, kind: ConfigResourceType) -> Vec<String> {
        let names = self.cluster.config_resources(kind).await;
        self.or_gap(Part::Names, "the cluster", names).unwrap_or_default()
    }

    /// Metadata omits the topics that the user may not describe.
    /// A request by name distinguishes them from new and deleted topics.
    async fn find_hidden_topics(&mut self, visible: &BTreeSet<String>) {
        let mut others = self.names(ConfigResourceType::Topic).await;
        others.retain(|name| !visible.contains(name));
        if others.is_empty() {
            return;
        }

        let metadata = self.cluster.metadata(Some(&others), false).await;
        for topic in self.or_gap(Part::Topics, "the cluster", metadata).map(|it| it.topics).unwrap_or_default() {
            self.note_result(Part::Topics, &subject(Scope::Topic, &topic.name.unwrap_or_default()), topic.error_code);
        }
    }

    /// Notes an error as a gap, and returns whether the response describes its subject. A deleted topic is no gap.
    fn note_result(&mut self, part: Part, subject: &str, code: i16) -> bool {
        code != ErrorCode::UnknownTopicOrPartition.code() && self.or_gap(part, subject, succeeded(code)).is_some()
    }

    async fn describe(&mut self, scope: Scope, kind: ConfigResourceType, names: &[String]) {
        for chunk in names.chunks(RESOURCES_PER_REQUEST) {
            let response = self.cluster.call_any(&describe_request(kind, chunk)).await;
            let Some(response) = self.or_gap(Part::Settings(scope), "the cluster", response) else { return };
            for result in response.results {
                if self.note_result(Part::Settings(scope), &subject(scope, &result.resource_name), result.error_code) {
                    self.facts.resources.push(resource(scope, result.resource_name, &result.configs));
                }
            }
        }
    }
}

struct BrokerVisit {
    metadata_version_max: Option<i16>,
    settings: Result<NodeSettings, ClientError>,
    log_dirs: Result<Vec<DescribeLogDirsResult>, ClientError>,
}

async fn visit_broker(id: i32, address: &str, options: ClientOptions) -> Result<BrokerVisit, ClientError> {
    let connection = Connection::open(address, options).await?;
    Ok(BrokerVisit {
        metadata_version_max: metadata_version_max(&connection).await?,
        settings: node_settings(&connection, id).await,
        log_dirs: log_dirs(&connection).await,
    })
}

/// Tries each address, because only the controller with this id describes its settings. Returns the most useful error.
async fn visit_controller(
    id: i32,
    addresses: &[String],
    options: ClientOptions,
) -> Result<(Option<i16>, NodeSettings), ClientError> {
    let mut failure = None;
    for address in addresses.iter().filter(|address| !address.is_empty()) {
        let visit = async {
            let connection = Connection::open(address, options.clone()).await?;
            Ok::<_, ClientError>((metadata_version_max(&connection).await?, node_settings(&connection, id).await?))
        };
        match visit.await {
            Ok(visit) => return Ok(visit),
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {}
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    Err(failure.unwrap_or_else(|| ClientError::NoBroker(addresses.join(","))))
}

async fn metadata_version_max(connection: &Connection) -> Result<Option<i16>, ClientError> {
    let features = connection.call(&api_versions_request()).await?.supported_features;
    Ok(features.iter().find(|feature| feature.name == METADATA_VERSION).map(|feature| feature.max_version))
}

async fn node_settings(connection: &Connection, id: i32) -> Result<NodeSettings, ClientError> {
    let request = describe_request(ConfigResourceType::Broker, &[id.to_string()]);
    let result = connection.call(&request).await?.results.pop();
    let result = result.ok_or_else(|| ClientError::refused(ErrorCode::UnknownServerError))?;
    succeeded(result.error_code)?;
    Ok(NodeSettings::of(&result.configs))
}

async fn acls(address: &str, options: ClientOptions) -> Result<Vec<DescribeAclsResource>, ClientError> {
    const ANY: i8 = 1;
    let filter = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let response = Connection::open(address, options).await?.call(&filter).await?;
    succeeded(response.error_code)?;
    Ok(response.resources)
}

/// Requests no partitions, because only the directories matter.
async fn log_dirs(connection: &Connection) -> Result<Vec<DescribeLogDirsResult>, ClientError> {
    let response = connection.call(&DescribeLogDirsRequest { topics: Some(Vec::new()) }).await?;
    succeeded(response.error_code)?;
    Ok(response.results)
}

fn describe_request(kind: ConfigResourceType, names: &[String]) -> DescribeConfigsRequest {
    let resource = |name: &String| DescribeConfigsResource {
        resource_type: kind.code(),
        resource_name: name.clone(),
        configuration_keys: None,
    };
    DescribeConfigsRequest {
        resources: names.iter().map(resource).collect(),
        include_synonyms: true,
        ..Default::default()
    }
}

/// Converts an error code into a result.
pub fn succeeded(code: i16) -> Result<(), ClientError> {
    if code == 0 { Ok(()) } else { Err(ClientError::refused(ErrorCode::from(code))) }
}
