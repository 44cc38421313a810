//! Tests the topics with puts: their creation, their restore, their settings, and the feature.

use controller::*;
use metadata::{PUT_VERSION, ResourceType, TIER_STORE, TIER_VERSION};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::register_broker_record::BrokerFeature;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::*;
use protocol::{ErrorCode, Listener, Uuid};

use crate::support::{TestCluster, broker};

const TOPIC: &str = "stock";
const ENABLE: &str = "yeoul.put.enable";
const MIN_LAG: &str = "min.compaction.lag.ms";
const MAX_LAG: &str = "max.compaction.lag.ms";
const LOWEST_LAG: &str = "yeoul.compaction.lag.lowest.ms";
const SETTINGS: [(&str, &str); 3] = [("cleanup.policy", "compact"), ("yeoul.get.enable", "true"), (ENABLE, "true")];

pub fn node(broker_id: i32, features: &[&str]) -> MetadataRecord {
    let feature = |name: &&str| BrokerFeature { name: (*name).into(), max_supported_version: 2, ..Default::default() };
    let features = features.iter().map(feature).collect();
    RegisterBrokerRecord { broker_id, broker_epoch: 10, fenced: false, features, ..Default::default() }.into()
}

fn cluster() -> TestCluster {
    let mut cluster = TestCluster::new(0, &[]);
    cluster.apply(&[node(1, &[PUT_VERSION, TIER_VERSION, TIER_STORE])]);
    cluster
}

fn level(cluster: &TestCluster) -> i16 {
    cluster.image().features.level(PUT_VERSION)
}

/// Returns the error message.
pub fn create(cluster: &mut TestCluster, num_partitions: i32, settings: &[(&str, &str)]) -> String {
    let config = |&(name, value): &(&str, &str)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
    let configs = settings.iter().map(config).collect();
    let topic =
        CreatableTopic { name: TOPIC.into(), num_partitions, replication_factor: 1, configs, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    cluster.run(|context| create_topics(context, &request)).topics.remove(0).error_message.unwrap_or_default()
}

/// Sets or deletes a setting. Returns the error message.
fn alter(cluster: &mut TestCluster, name: &str, value: Option<&str>) -> String {
    let config_operation = value.is_none().into();
    let configs = vec![AlterableConfig { name: name.into(), value: value.map(Into::into), config_operation }];
    let resource = AlterConfigsResource { resource_type: ResourceType::TOPIC.0, resource_name: TOPIC.into(), configs };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let mut response = cluster.run(|context| incremental_alter_configs(context, &request, Listener::Broker, 0));
    response.responses.remove(0).error_message.unwrap_or_default()
}

/// Returns the minimum, the maximum, and the lowest minimum so far.
fn lags(cluster: &TestCluster) -> [Option<i64>; 3] {
    let resource = metadata::ConfigResource::topic(TOPIC);
    [MIN_LAG, MAX_LAG, LOWEST_LAG].map(|name| cluster.image().configs.get(&resource, name)?.parse().ok())
}

/// Returns the error message.
pub fn try_to_disable(cluster: &mut TestCluster, feature: &str) -> String {
    let update = FeatureUpdateKey { feature: feature.into(), upgrade_type: 3, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    cluster.run(|context| update_features(context, &request, 1, 0)).error_message.unwrap_or_default()
}

fn lowers(cluster: &mut TestCluster) -> bool {
    try_to_disable(cluster, PUT_VERSION).is_empty()
}

#[test]
fn the_first_topic_with_puts_raises_the_feature_unless_a_node_lacks_it() {
    let cluster = &mut cluster();
    cluster.apply(&[broker(2, None, true)]);
    assert!(create(cluster, 1, &SETTINGS).contains("Node 2 runs Apache Kafka"));
    assert_eq!(level(cluster), 0);

    cluster.apply(&[node(2, &[PUT_VERSION])]);
    assert_eq!(create(cluster, 1, &SETTINGS), "");
    assert_eq!(level(cluster), 2);

    let kafka = controller_registration(cluster.image(), &ControllerRegistrationRequest::default());
    assert_eq!(kafka.reply.error_code, ErrorCode::UnsupportedVersion.code());
}

#[test]
fn an_older_node_keeps_the_feature_at_level_1_until_it_is_upgraded() {
    let raise = |cluster: &mut TestCluster| {
        let feature = PUT_VERSION.into();
        let update = FeatureUpdateKey { feature, max_version_level: 2, upgrade_type: 1, ..Default::default() };
        let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
        cluster.run(|context| update_features(context, &request, 1, 0)).error_message.unwrap_or_default()
    };
    let cluster = &mut cluster();
    let features = vec![BrokerFeature { name: PUT_VERSION.into(), max_supported_version: 1, ..Default::default() }];
    cluster.apply(&[RegisterBrokerRecord { broker_id: 2, features, ..Default::default() }.into()]);
    assert_eq!(create(cluster, 1, &SETTINGS), "");
    assert_eq!(lags(cluster), [Some(i64::MAX), Some(i64::MAX), None]);
    assert!(raise(cluster).contains("Node 2 runs"));
    assert_eq!(level(cluster), 1);

    cluster.apply(&[node(2, &[PUT_VERSION])]);
    assert_eq!(raise(cluster), "");
    assert_eq!(level(cluster), 2);
}

#[test]
fn a_new_topic_with_puts_is_never_compacted_unless_it_sets_a_lag() {
    let created = |own: &[(&str, &str)]| {
        let cluster = &mut cluster();
        assert_eq!(create(cluster, 1, &[&SETTINGS[..], own].concat()), "");
        lags(cluster)
    };
    assert_eq!(created(&[]), [Some(i64::MAX); 3]);
    assert_eq!(created(&[(MIN_LAG, "7")]), [Some(7), None, Some(7)]);
    assert_eq!(created(&[(MAX_LAG, "7"), (LOWEST_LAG, "9")]), [None, Some(7), Some(0)]);
}

#[test]
fn the_lowest_lag_only_falls() {
    let cluster = &mut cluster();
    assert_eq!(create(cluster, 1, &SETTINGS), "");
    for (name, value, lowest) in [
        (LOWEST_LAG, None, i64::MAX),
        (MIN_LAG, Some("7"), 7),
        (MIN_LAG, Some("9"), 7),
        (LOWEST_LAG, Some("9"), 7),
        (MIN_LAG, None, 7),
        (MIN_LAG, Some("0"), 0),
    ] {
        assert_eq!(alter(cluster, name, value), "");
        assert_eq!(lags(cluster)[2], Some(lowest), "{name}={value:?}");
    }
}

#[test]
fn a_change_that_deletes_the_lags_starts_no_compaction() {
    use protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};

    let cluster = &mut cluster();
    assert_eq!(create(cluster, 1, &SETTINGS), "");
    let configs = SETTINGS.map(|(name, value)| AlterableConfig { name: name.into(), value: Some(value.into()) }).into();
    let resource = AlterConfigsResource { resource_type: ResourceType::TOPIC.0, resource_name: TOPIC.into(), configs };
    let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
    let response = cluster.run(|context| alter_configs(context, &request, Listener::Broker, 0));
    assert_eq!((response.responses[0].error_code, lags(cluster)), (0, [Some(i64::MAX); 3]));

    assert_eq!(alter(cluster, MIN_LAG, None), "");
    assert_eq!(lags(cluster), [Some(i64::MAX); 3]);

    assert_eq!(alter(cluster, ENABLE, Some("false")), "");
    assert_eq!(alter(cluster, MIN_LAG, None), "");
    assert_eq!(lags(cluster)[0], None);
}

#[test]
fn a_topic_with_puts_refuses_a_contradicting_setting_at_its_creation_and_later() {
    for (name, value) in [
        ("cleanup.policy", "delete"),
        ("cleanup.policy", "compact,delete"),
        ("yeoul.get.enable", "false"),
        ("yeoul.key.schema.validation", "true"),
        ("confluent.value.schema.validation", "true"),
        ("errors.deadletterqueue.group.enable", "true"),
        ("remote.storage.enable", "true"),
    ] {
        let cluster = &mut cluster();
        assert!(create(cluster, 1, &[&SETTINGS[..], &[(name, value)]].concat()).contains(ENABLE), "{name}");
        assert_eq!(create(cluster, 1, &SETTINGS), "");
        assert!(alter(cluster, name, Some(value)).contains(ENABLE), "{name}");
    }
}

#[test]
fn a_topic_with_puts_inherits_no_cleanup_policy() {
    let cluster = &mut TestCluster::new(1, &[("log.cleanup.policy", "compact")]);
    assert!(create(cluster, 1, &SETTINGS[1..]).contains("its own cleanup.policy"));
}

#[test]
fn the_first_error_names_all_that_a_topic_with_puts_needs() {
    let error = create(&mut cluster(), 1, &[(ENABLE, "true")]);
    for need in ["one partition", "yeoul.get.enable=true", "cleanup.policy=compact"] {
        assert!(error.contains(need), "{error}");
    }
}

#[test]
fn a_topic_with_puts_has_one_partition() {
    let cluster = &mut cluster();
    assert!(create(cluster, 2, &SETTINGS).contains("one partition"));
    assert_eq!(create(cluster, 1, &SETTINGS), "");

    let topic = CreatePartitionsTopic { name: TOPIC.into(), count: 2, assignments: None, ..Default::default() };
    let request = CreatePartitionsRequest { topics: vec![topic], ..Default::default() };
    let response = cluster.run(|context| create_partitions(context, &request));
    assert_eq!(response.results[0].error_code, ErrorCode::InvalidPartitions.code());
}

#[test]
fn only_the_value_false_ends_the_puts_and_frees_the_feature() {
    let cluster = &mut cluster();
    assert_eq!(create(cluster, 1, &SETTINGS), "");
    assert!(alter(cluster, ENABLE, None).contains("cannot be deleted"));
    assert!(!lowers(cluster));

    assert_eq!(alter(cluster, ENABLE, Some("false")), "");
    assert!(alter(cluster, ENABLE, Some("true")).contains("Only a new topic"));
    assert_eq!(alter(cluster, ENABLE, None), "");
    assert!(alter(cluster, ENABLE, Some("true")).contains("Only a new topic"));
    assert!(lowers(cluster));
    assert_eq!(level(cluster), 0);
}

#[test]
fn a_protected_topic_keeps_its_puts_and_its_lags() {
    let cluster = &mut cluster();
    assert_eq!(create(cluster, 1, &SETTINGS), "");
    assert_eq!(alter(cluster, "yeoul.deletion.protection", Some("true")), "");
    assert!(alter(cluster, ENABLE, Some("false")).contains("protected"));
    assert!(alter(cluster, MIN_LAG, Some("0")).contains("protected"));
    assert!(alter(cluster, MAX_LAG, None).contains("protected"));
}

#[test]
fn a_restore_has_the_checks_of_a_creation_and_raises_the_feature() {
    let restore = |cluster: &mut TestCluster, count: usize, settings: &[(&str, &str)]| {
        let setting = |&(name, value): &(&str, &str)| RestoredSetting {
            name: name.into(),
            value: value.into(),
            is_inherited: false,
        };
        let pointer = TierPointer { start: 0, end: 0, last_epoch: 0, ..Default::default() };
        let request = RestoreTierRequest {
            topic_name: TOPIC.into(),
            topic_id: Uuid([3; 16]),
            replication_factor: 1,
            settings: settings.iter().map(setting).collect(),
            partitions: vec![RestoredPartition { leader_epoch: 6, pointer }; count],
            ..Default::default()
        };
        cluster.run(|context| restore_tier(context, &request)).error_message.unwrap_or_default()
    };
    let cluster = &mut cluster();
    cluster.run(|context| restore_tier(context, &RestoreTierRequest { next_producer_id: 7, ..Default::default() }));

    assert!(restore(cluster, 2, &SETTINGS).contains("one partition"));
    assert!(restore(cluster, 1, &SETTINGS[1..]).contains("its own cleanup.policy"));
    cluster.apply(&[node(2, &[TIER_VERSION, TIER_STORE])]);
    assert!(restore(cluster, 1, &SETTINGS).contains("cannot serve puts"));

    cluster.apply(&[node(2, &[PUT_VERSION, TIER_VERSION, TIER_STORE])]);
    assert_eq!(restore(cluster, 1, &SETTINGS), "");
    assert_eq!(level(cluster), 2);
    assert_eq!(lags(cluster), [None; 3], "a restored topic keeps its lags");
}
