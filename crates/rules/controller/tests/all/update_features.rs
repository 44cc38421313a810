//! Compares UpdateFeatures with responses recorded from Apache Kafka 4.3.1, with one node with id 1.

use controller::update_features;
use metadata::{ConfigResource, ELIGIBLE_LEADER_REPLICAS};
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::{ConfigRecord, FeatureLevelRecord, UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::support::TestCluster;

const UPGRADE: i8 = 1;
const SAFE: i8 = 2;
const UNSAFE: i8 = 3;

fn update(feature: &str, max_version_level: i16, upgrade_type: i8) -> FeatureUpdateKey {
    FeatureUpdateKey { feature: feature.to_owned(), max_version_level, upgrade_type, ..Default::default() }
}

fn ask(cluster: &mut TestCluster, validate_only: bool, updates: Vec<FeatureUpdateKey>) -> UpdateFeaturesResponse {
    let request = UpdateFeaturesRequest { feature_updates: updates, validate_only, ..Default::default() };
    cluster.run(|context| update_features(context, &request, 1, 0))
}

/// A node that registered its features.
fn kafka() -> TestCluster {
    TestCluster::new(0, &[])
}

/// Returns the reason for a rejection, without the common prefix.
fn reason(updates: Vec<FeatureUpdateKey>) -> String {
    let mut cluster = kafka();
    let before = cluster.image().clone();
    let response = ask(&mut cluster, false, updates);
    assert_eq!(response.error_code, 95);
    assert_eq!(response.results, []);
    assert_eq!(*cluster.image(), before);
    let message = response.error_message.expect("a refusal has a message");
    let start = "The update failed for all features since the following feature had an error: ";
    message.strip_prefix(start).expect("every message has this start").to_owned()
}

#[test]
fn invalid_levels_are_rejected_with_apache_kafkas_messages() {
    let recorded = [
        (
            update("metadata.version", 29, UPGRADE),
            "Invalid update version 29 for feature metadata.version. Can't downgrade the version of this feature without \
             setting the upgrade type to either safe or unsafe downgrade.",
        ),
        (
            update("metadata.version", 29, SAFE),
            "Unsupported metadata.version downgrade from 33 to 29. Refusing to perform the requested downgrade because it \
             might delete metadata information.",
        ),
        (
            update("metadata.version", 29, UNSAFE),
            "Unsupported metadata.version downgrade from 33 to 29. Unsafe metadata downgrade is not supported in this \
             version.",
        ),
        (
            update("metadata.version", 34, UPGRADE),
            "Invalid update version 34 for feature metadata.version. Local controller 1 only supports versions 7-33",
        ),
        (
            update("foo", 1, UPGRADE),
            "Invalid update version 1 for feature foo. Local controller 1 does not support this feature.",
        ),
        (update("foo", 0, UPGRADE), "Invalid update version 0 for feature foo. Feature foo not found."),
        (
            update("group.version", 0, UPGRADE),
            "Invalid update version 0 for feature group.version. Can't downgrade the version of this feature without setting \
             the upgrade type to either safe or unsafe downgrade.",
        ),
        (
            update("group.version", -1, UPGRADE),
            "Invalid update version -1 for feature group.version. A feature version cannot be less than 0.",
        ),
        (
            update("group.version", 1, 9),
            "Invalid update version 1 for feature group.version. The controller does not support the given upgrade type.",
        ),
        (
            update("kraft.version", 2, UPGRADE),
            "Invalid update version 2 for feature kraft.version. Local controller 1 only supports versions 0-1",
        ),
    ];
    for (asked, message) in recorded {
        assert_eq!(reason(vec![asked]), message);
    }
}

#[test]
fn one_rejected_feature_prevents_the_other_updates() {
    let message = reason(vec![update("group.version", 0, SAFE), update("foo", 1, UPGRADE)]);
    assert!(message.contains("for feature foo."));
}

#[test]
fn a_level_can_be_downgraded_and_upgraded_again() {
    let mut cluster = kafka();
    for (level, upgrade_type) in [(0, SAFE), (1, UPGRADE), (0, UNSAFE), (1, UPGRADE), (1, UPGRADE)] {
        let response = ask(&mut cluster, false, vec![update("share.version", level, upgrade_type)]);
        assert_eq!((response.error_code, response.results.len()), (0, 1));
        assert_eq!(cluster.image().features.level("share.version"), level);
    }
}

#[test]
fn a_request_with_validate_only_changes_nothing() {
    let mut cluster = kafka();
    let before = cluster.image().clone();
    assert_eq!(ask(&mut cluster, true, vec![update("share.version", 0, SAFE)]).error_code, 0);
    assert_eq!(*cluster.image(), before);
}

#[test]
fn metadata_version_can_be_downgraded_while_the_metadata_format_is_the_same() {
    let mut cluster = kafka();
    let level = |feature_level| FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level }.into();
    cluster.apply(&[level(29)]);
    assert_eq!(ask(&mut cluster, false, vec![update("metadata.version", 24, SAFE)]).error_code, 0);
    assert_eq!(cluster.image().features.metadata_version().0, 24);
    assert_eq!(ask(&mut cluster, false, vec![update("metadata.version", 22, SAFE)]).error_code, 95);
    assert_eq!(ask(&mut cluster, false, vec![update("metadata.version", 33, UPGRADE)]).error_code, 0);
}

#[test]
fn a_broker_that_does_not_support_a_level_prevents_the_update() {
    let mut cluster = TestCluster::new(1, &[]);
    let response = ask(&mut cluster, false, vec![update("share.version", 1, UPGRADE)]);
    let message = response.error_message.expect("a refusal has a message");
    assert!(message.ends_with("feature share.version. Broker 1 does not support this feature."), "{message}");
}

#[test]
fn with_eligible_leader_replicas_min_insync_replicas_is_a_setting_of_the_cluster() {
    let mut cluster = kafka();
    assert_eq!(ask(&mut cluster, false, vec![update(ELIGIBLE_LEADER_REPLICAS, 0, SAFE)]).error_code, 0);
    let of_broker = ConfigRecord {
        resource_type: 4,
        resource_name: "1".to_owned(),
        name: "min.insync.replicas".to_owned(),
        value: Some("2".to_owned()),
    };
    cluster.apply(&[of_broker.into()]);
    assert_eq!(ask(&mut cluster, false, vec![update(ELIGIBLE_LEADER_REPLICAS, 1, UPGRADE)]).error_code, 0);
    let configs = &cluster.image().configs;
    assert_eq!(configs.get(&ConfigResource::all_brokers(), "min.insync.replicas"), Some("1"));
    assert_eq!(configs.get(&ConfigResource::broker(1), "min.insync.replicas"), None);
}

#[test]
fn the_newest_version_of_the_response_does_not_list_the_features() {
    let mut cluster = kafka();
    let request =
        UpdateFeaturesRequest { feature_updates: vec![update("share.version", 0, SAFE)], ..Default::default() };
    let response = cluster.run(|context| update_features(context, &request, 2, 0));
    assert_eq!((response.error_code, response.results), (0, Vec::new()));
}

#[test]
fn an_update_waits_for_the_registrations_of_all_voters() {
    let mut cluster = TestCluster::new(0, &[("controller.quorum.voters", "1@127.0.0.1:9093,2@127.0.0.1:9094")]);
    let response = ask(&mut cluster, false, vec![update(ELIGIBLE_LEADER_REPLICAS, 1, UPGRADE)]);
    assert!(response.error_message.unwrap().contains("Controller 2 has not registered"));
}

#[test]
fn a_feature_may_depend_on_the_metadata_version_in_the_same_request() {
    let level = |name: &str, feature_level| FeatureLevelRecord { name: name.to_owned(), feature_level }.into();
    let mut cluster = kafka();
    cluster.apply(&[level(ELIGIBLE_LEADER_REPLICAS, 0), level("metadata.version", 21)]);
    let both =
        |version| vec![update(ELIGIBLE_LEADER_REPLICAS, 1, UPGRADE), update("metadata.version", version, UPGRADE)];
    assert_eq!(ask(&mut cluster, false, both(22)).error_code, 95);
    assert_eq!(ask(&mut cluster, false, both(23)).error_code, 0);
    assert!(cluster.image().features.elr_enabled());
}
