//! Tests the life of an erasure: acceptance, confirmations, completion, expiry, and the feature.

use controller::*;
use metadata::{ERASURE_VERSION, Loader, ResourceType};
use protocol::messages::register_broker_record::BrokerFeature;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::*;
use protocol::{ErrorCode, Uuid};

use crate::support::{DIRECTORY, TestCluster, broker};

const ID: Uuid = Uuid([1; 16]);
const TOPIC: Uuid = Uuid([2; 16]);
const TABLE: i32 = ErasurePlace::TABLE;
const WITNESS: i32 = 3;
const MONTH_MS: i64 = 30 * 24 * 3_600_000;
const ALICE: Requester<'static> = Requester::administrator("User:alice");

fn tenant(principal: &str) -> Requester<'_> {
    Requester { principal, is_administrator: false }
}

fn node(broker_id: i32, fenced: bool) -> MetadataRecord {
    let feature = |(name, min_supported_version, max_supported_version): (&str, _, _)| BrokerFeature {
        name: name.into(),
        min_supported_version,
        max_supported_version,
    };
    let features = metadata::registered_features(broker_id == WITNESS).map(feature).collect();
    RegisterBrokerRecord { broker_id, broker_epoch: 10, fenced, features, ..Default::default() }.into()
}

/// Brokers 1 and 2 have the topic `t`. Broker 2 is down.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::new(0, &[]);
    let topic = TopicRecord { name: "t".into(), topic_id: TOPIC };
    let partition = PartitionRecord {
        topic_id: TOPIC,
        partition_id: 0,
        replicas: vec![1, 2],
        isr: vec![1],
        leader: 1,
        leader_epoch: 4,
        ..Default::default()
    };
    cluster.apply(&[node(1, false), node(2, true), node(WITNESS, false), topic.into(), partition.into()]);
    cluster
}

fn request() -> EraseRecordsRequest {
    let entries = vec![ErasureEntry { offset: 7, leader_epoch: 4, ..Default::default() }];
    EraseRecordsRequest {
        erasure_id: ID,
        topic_id: TOPIC,
        topic_name: "t".into(),
        entries,
        has_all_groups: true,
        ..Default::default()
    }
}

fn erase(cluster: &mut TestCluster, request: &EraseRecordsRequest) -> EraseRecordsResponse {
    cluster.run(|context| erase_records(context, request, ALICE, 0))
}

#[test]
fn a_receipt_names_the_copies_of_copies_unless_they_are_deleted_or_covered() {
    let cluster = &mut cluster();
    for (id, (source, target)) in (10..).zip([("t", "deleted"), ("deleted", "second"), ("t", "covered")]) {
        cluster.apply(&[TopicRecord { name: target.into(), topic_id: Uuid([id; 16]) }.into()]);
        let copy = ConfirmErasureRequest::of_copy(-1, source, target);
        assert_eq!(cluster.run(|context| register_copy(context.image, context.config, &copy)).error_code, 0);
    }
    cluster.apply(&[RemoveTopicRecord { topic_id: Uuid([10; 16]) }.into()]);
    erase(cluster, &EraseRecordsRequest { covered_topics: vec!["covered".into()], ..request() });
    assert_eq!(cluster.image().erasures.get(ID).unwrap().request.dead_letter_topics, ["second"]);
    assert!(copy_topics(cluster.image(), "second").is_empty());
}

#[test]
fn a_copy_of_very_many_topics_stays_out_of_the_receipts_of_other_prefixes() {
    let cluster = &mut cluster();
    for id in 10..120 {
        let source = format!("shop.{id}");
        cluster.apply(&[TopicRecord { name: source.clone(), topic_id: Uuid([id; 16]) }.into()]);
        let copy = ConfirmErasureRequest::of_copy(-1, &source, "t");
        cluster.run(|context| register_copy(context.image, context.config, &copy));
    }
    assert_eq!(["shop.10", "shop.119", "payroll"].map(|source| copy_topics(cluster.image(), source).len()), [1, 1, 0]);
}

/// Creates a view with totals on `input`, and registers it unless `input` is empty.
fn add_view(cluster: &mut TestCluster, name: &str, id: u8, input: &str) {
    cluster.apply(&[TopicRecord { name: name.into(), topic_id: Uuid([id; 16]) }.into()]);
    for (setting, value) in [("query", "select 1"), ("form", "totals"), ("inputs", "t")] {
        let record = ConfigRecord {
            resource_type: ResourceType::TOPIC.0,
            resource_name: name.into(),
            name: format!("yeoul.view.{setting}"),
            value: Some(value.into()),
        };
        cluster.apply(&[record.into()]);
    }
    let copy = ConfirmErasureRequest::of_copy(-1, input, name);
    cluster.run(|context| register_copy(context.image, context.config, &copy));
}

fn view_states(cluster: &TestCluster) -> Vec<(String, i8)> {
    receipt(cluster).places.into_iter().flat_map(|place| place.views).map(|view| (view.name, view.state)).collect()
}

#[test]
fn an_erasure_waits_for_the_registered_views_and_their_confirmations_stand_for_the_views_on_them() {
    let cluster = &mut cluster();
    for (id, (name, input)) in (10..).zip([("a", "t"), ("a2", "a"), ("b", "t"), ("b2", "b"), ("unregistered", "")]) {
        add_view(cluster, name, id, input);
    }
    assert_eq!(totals_of(cluster.image(), "t"), ["a", "b"]);
    erase(cluster, &request());
    assert!(!confirm(cluster, &[1, 2, WITNESS]) && receipt(cluster).request.dead_letter_topics.is_empty());

    let mut confirm_view = |name, is_covered| report(cluster, &ConfirmErasureRequest::of_view(ID, name, is_covered));
    let records = [("a2", true), ("a", true), ("a", false), ("b", false)].map(|(name, it)| confirm_view(name, it));
    assert_eq!(records, [0, 1, 0, 1]);
    assert!(confirm(cluster, &[]));
    let (erased, uncovered) = (ErasurePlace::ERASED, ErasurePlace::NOT_CHECKED);
    let expected = [("a", erased), ("a2", erased), ("b", uncovered), ("b2", uncovered)];
    assert_eq!(view_states(cluster), expected.map(|(name, state)| (name.to_owned(), state)));
}

#[test]
fn a_pending_erasure_waits_for_a_new_view_until_that_is_deleted() {
    let cluster = &mut cluster();
    erase(cluster, &request());
    add_view(cluster, "a", 10, "t");
    assert!(!confirm(cluster, &[1, 2, WITNESS]) && !confirm(cluster, &[]));

    cluster.apply(&[RemoveTopicRecord { topic_id: Uuid([10; 16]) }.into()]);
    assert!(is_kept_at(cluster, 0) && confirm(cluster, &[]) && totals_of(cluster.image(), "t").is_empty());
    assert_eq!(view_states(cluster), [("a".to_owned(), ErasurePlace::NOT_CHECKED)]);
}

#[test]
fn a_topic_has_a_limited_number_of_views() {
    let cluster = &mut cluster();
    for id in 10..111 {
        add_view(cluster, &format!("view-{id}"), id, "t");
    }
    assert_eq!(dependent_views(cluster.image(), "t").len(), 100);
}

fn confirmation(node_id: i32, obstacle: &str) -> ConfirmErasureRequest {
    ConfirmErasureRequest {
        erasure_ids: vec![ID, ID],
        node_id,
        broker_epoch: 10,
        obstacle: obstacle.into(),
        location: "/lake".into(),
        ..Default::default()
    }
}

/// Returns the number of records.
fn report(cluster: &mut TestCluster, request: &ConfirmErasureRequest) -> usize {
    let records = confirm_erasure(cluster.image(), request, tenant("User:bob"), 5).records;
    cluster.apply(&records);
    records.len()
}

/// Returns whether the erasure is complete afterwards. Also checks that a snapshot keeps the state.
fn confirm(cluster: &mut TestCluster, nodes: &[i32]) -> bool {
    for id in nodes.iter() {
        assert_eq!(report(cluster, &confirmation(*id, "")), 1);
    }
    assert!(is_kept_at(cluster, 0));
    let mut loader = Loader::default();
    for record in cluster.image().records() {
        loader.apply(&record).expect("a valid snapshot");
    }
    assert_eq!(loader.image().erasures, cluster.image().erasures);
    receipt(cluster).completed_ms >= 0
}

fn is_kept_at(cluster: &mut TestCluster, now_ms: i64) -> bool {
    cluster.run(|context| settle_erasures(context.image, now_ms));
    !cluster.image().erasures.is_empty()
}

fn receipt(cluster: &TestCluster) -> DescribedErasure {
    describe_erasure(cluster.image(), cluster.image().erasures.get(ID).expect("the erasure exists"), false, true)
}

fn unregister(cluster: &mut TestCluster, broker_id: i32) {
    cluster.apply(&[UnregisterBrokerRecord { broker_id, broker_epoch: 10 }.into()]);
}

fn sets_level(cluster: &mut TestCluster, max_version_level: i16, upgrade_type: i8) -> bool {
    let update =
        FeatureUpdateKey { feature: ERASURE_VERSION.into(), max_version_level, upgrade_type, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    cluster.run(|context| update_features(context, &request, 1, 0)).error_code == 0
}

#[test]
fn an_erasure_waits_for_each_registered_node_outlives_its_topic_and_expires_after_30_days() {
    let cluster = &mut cluster();
    assert!(erase(cluster, &request()).raised_feature);
    assert!(receipt(cluster).places[1].obstacle.contains("is down") && receipt(cluster).places[2].is_witness);
    cluster.apply(&[RemoveTopicRecord { topic_id: TOPIC }.into(), node(4, true)]);
    assert!(!confirm(cluster, &[1, 2, WITNESS]) && is_kept_at(cluster, 2 * MONTH_MS));
    assert!(confirm(cluster, &[4]));
    cluster.apply(&[node(5, true), node(1, true)]);
    assert!(is_kept_at(cluster, MONTH_MS - 1) && !is_kept_at(cluster, MONTH_MS));
}

#[test]
fn repetitions_and_stale_confirmations_change_nothing() {
    let cluster = &mut cluster();
    erase(cluster, &request());
    let counts = ["full", "full", "", ""].map(|obstacle| report(cluster, &confirmation(1, obstacle)));
    assert_eq!(counts, [1, 0, 1, 0]);
    let before = cluster.image().clone();
    report(cluster, &ConfirmErasureRequest { broker_epoch: 9, ..confirmation(2, "") });
    report(cluster, &ConfirmErasureRequest { skips_table: true, ..confirmation(2, "") });
    assert_eq!(erase(cluster, &request()), EraseRecordsResponse::default());
    assert_ne!(
        erase(cluster, &EraseRecordsRequest { entries: vec![ErasureEntry::default()], ..request() }).error_code,
        0
    );
    assert_eq!(*cluster.image(), before);
}

#[test]
fn a_refused_or_validating_request_changes_nothing() {
    let check = |error: ErrorCode, spoil: fn(&mut EraseRecordsRequest)| {
        let mut changed = cluster();
        let mut request = request();
        spoil(&mut request);
        assert_eq!(ErrorCode::from(erase(&mut changed, &request).error_code), error);
        assert_eq!(changed.image(), cluster().image());
    };
    check(ErrorCode::None, |it| it.validate_only = true);
    check(ErrorCode::UnknownTopicOrPartition, |it| it.topic_name = "other".into());
    check(ErrorCode::InvalidTopicException, |it| it.topic_name = "__consumer_offsets".into());
    check(ErrorCode::InconsistentTopicId, |it| it.topic_id = ID);
    check(ErrorCode::UnknownTopicOrPartition, |it| it.entries[0].partition = 1);
    check(ErrorCode::OffsetOutOfRange, |it| it.entries[0].offset = -1);
    check(ErrorCode::UnknownLeaderEpoch, |it| it.entries[0].leader_epoch = 5);
    check(ErrorCode::InvalidRequest, |it| it.entries.clear());
    check(ErrorCode::InvalidRequest, |it| it.entries.resize(10_001, ErasureEntry::default()));
    check(ErrorCode::InvalidRequest, |it| it.reason = "x".repeat(1001));
    check(ErrorCode::InvalidRequest, |it| it.erasure_id = Uuid::ZERO);
}

#[test]
fn the_image_limits_its_erasures_and_their_entries() {
    for (erasures, entries) in [(9_999_u128, 1), (1, 999_999)] {
        let cluster = &mut cluster();
        for id in 1..=erasures {
            let erasure_id = Uuid(id.to_be_bytes());
            let entries = vec![ErasureEntry::default(); entries];
            cluster.apply(&[ErasureRecord { erasure_id, entries, ..Default::default() }.into()]);
        }
        let codes =
            [ID, TOPIC].map(|erasure_id| erase(cluster, &EraseRecordsRequest { erasure_id, ..request() }).error_code);
        assert_eq!(codes, [0, ErrorCode::PolicyViolation.code()]);
    }
}

#[test]
fn the_receipt_says_that_long_lists_are_cut() {
    let (cluster, names) = (&mut cluster(), vec!["x".repeat(1000); 10]);
    erase(cluster, &EraseRecordsRequest { passed_groups: names.clone(), ..request() });
    report(cluster, &ConfirmErasureRequest { strays: names, ..confirmation(1, "") });
    let DescribedErasure { request, places, .. } = receipt(cluster);
    assert_eq!((request.passed_groups.len(), request.has_all_groups, &*places[0].strays[4]), (4, false, "and 6 more"));
}

#[test]
fn an_unregistered_replica_is_not_checked_keeps_the_erasure_and_must_confirm_when_it_returns() {
    for leaves_first in [true, false] {
        let cluster = &mut cluster();
        if !leaves_first {
            erase(cluster, &request());
        }
        unregister(cluster, 2);
        erase(cluster, &request());
        assert!(confirm(cluster, &[1, WITNESS]) && is_kept_at(cluster, 2 * MONTH_MS) && !sets_level(cluster, 0, 2));
        assert_eq!(receipt(cluster).places[1].state, ErasurePlace::NOT_CHECKED);
        cluster.apply(&[node(2, true)]);
        assert!(!confirm(cluster, &[]) && confirm(cluster, &[2]) && !is_kept_at(cluster, MONTH_MS));
    }
}

#[test]
fn an_enabled_table_must_confirm_unless_an_operator_skips_it() {
    let cluster = &mut cluster();
    let resource_name = "t".into();
    let name = "yeoul.table.enable".into();
    let value = Some("true".into());
    cluster.apply(&[ConfigRecord { resource_type: ResourceType::TOPIC.0, resource_name, name, value }.into()]);
    assert!(erase(cluster, &request()).has_table && !confirm(cluster, &[1, 2, WITNESS]));
    report(cluster, &ConfirmErasureRequest { skips_table: true, ..at("") });
    assert!(confirm(cluster, &[]) && receipt(cluster).places[0].obstacle.starts_with("User:bob skipped"));
    assert!(confirm(cluster, &[TABLE]) && receipt(cluster).places[0].state == ErasurePlace::ERASED);
}

#[test]
fn an_obstacle_of_an_unexpected_table_or_a_restored_broker_makes_the_erasure_pending_again() {
    let cluster = &mut cluster();
    erase(cluster, &request());
    assert!(confirm(cluster, &[1, 2, WITNESS]));
    for place in [TABLE, 1] {
        report(cluster, &confirmation(place, "a file is damaged"));
        assert!(!confirm(cluster, &[]) && is_kept_at(cluster, MONTH_MS) && confirm(cluster, &[place]));
    }
}

#[test]
fn a_key_in_the_current_epoch_ends_that_epoch_once() {
    for (key_hash, leader_epoch, expected) in [(ID, 4, 5), (ID, 3, 4), (Uuid::ZERO, 4, 4)] {
        let (cluster, entries) =
            (&mut cluster(), vec![ErasureEntry { key_hash, leader_epoch, ..Default::default() }; 2]);
        erase(cluster, &EraseRecordsRequest { entries, ..request() });
        let partition = cluster.image().topics.by_id(TOPIC).and_then(|topic| topic.partition(0));
        assert_eq!(partition.map(|it| (it.leader, it.leader_epoch)), Some((1, expected)));
    }
}

#[test]
fn erasures_and_apache_kafka_exclude_each_other_until_the_feature_is_lowered() {
    let admits_kafka = |cluster: &TestCluster| {
        let feature = |(name, min_supported_version, max_supported_version): (&str, _, _)| {
            broker_registration_request::Feature { name: name.into(), min_supported_version, max_supported_version }
        };
        let features = metadata::readable_features().map(feature).collect();
        let request =
            BrokerRegistrationRequest { broker_id: 9, features, log_dirs: vec![DIRECTORY], ..Default::default() };
        let as_controller = controller_registration(cluster.image(), &ControllerRegistrationRequest::default());
        [register_broker(cluster.image(), "", &request, 20).reply.is_ok(), as_controller.reply.error_code == 0]
    };
    let cluster = &mut cluster();
    cluster.apply(&[broker(WITNESS, None, true)]);
    assert_eq!(erase(cluster, &request()).error_code, ErrorCode::UnsupportedVersion.code());
    unregister(cluster, WITNESS);
    let before = cluster.image().clone();
    assert!(!sets_level(cluster, 1, 1) && erase(cluster, &request()).raised_feature);
    assert_eq!(admits_kafka(cluster), [false; 2]);
    assert!(
        !sets_level(cluster, 0, 3)
            && confirm(cluster, &[1, 2])
            && !sets_level(cluster, 0, 1)
            && sets_level(cluster, 0, 2)
    );
    assert_eq!((cluster.image(), admits_kafka(cluster)), (&before, [true; 2]));
}

fn register(cluster: &mut TestCluster, topic: &str) -> ErrorCode {
    cluster.run(|context| register_table(context.image, context.config, topic, "/lake", ALICE)).error_code.into()
}

#[test]
fn a_registered_table_needs_no_feature_and_outlives_its_topic() {
    let cluster = &mut cluster();
    assert_eq!([register(cluster, "t"), register(cluster, "u")], [ErrorCode::None, ErrorCode::UnknownTopicOrPartition]);
    cluster
        .apply(&[RemoveTopicRecord { topic_id: TOPIC }.into(), TopicRecord { name: "t".into(), topic_id: ID }.into()]);
    let reply =
        erase(cluster, &EraseRecordsRequest { topic_id: ID, entries: vec![], validate_only: true, ..request() });
    assert!(reply.has_table && reply.raised_feature);
    cluster.apply(&[broker(WITNESS, None, true)]);
    assert_eq!(register(cluster, "t"), ErrorCode::UnsupportedVersion);
}

#[test]
fn a_pending_erasure_waits_for_a_table_that_registers_later() {
    let cluster = &mut cluster();
    assert!(!erase(cluster, &request()).has_table);
    register(cluster, "t");
    assert!(!confirm(cluster, &[1, 2, WITNESS]));
    assert!(confirm(cluster, &[TABLE]));
}

fn at(location: &str) -> ConfirmErasureRequest {
    ConfirmErasureRequest { location: location.into(), ..confirmation(TABLE, "") }
}

fn register_at(cluster: &mut TestCluster, location: &str) {
    assert_eq!(
        cluster.run(|context| register_table(context.image, context.config, "t", location, ALICE)).error_code,
        0
    );
}

/// Returns a cluster whose erasure waits only for these locations.
fn waiting_for(locations: &[&str]) -> TestCluster {
    let mut cluster = cluster();
    for location in locations.iter() {
        register_at(&mut cluster, location);
    }
    erase(&mut cluster, &request());
    assert!(!confirm(&mut cluster, &[1, 2, WITNESS]));
    cluster
}

#[test]
fn a_lake_can_ask_whether_its_location_has_had_a_table() {
    let cluster = waiting_for(&["/lake"]);
    let answer = |location| ErrorCode::from(find_location(cluster.image(), location).error_code);
    assert_eq!(["/lake", "/new"].map(answer), [ErrorCode::DuplicateResource, ErrorCode::None]);
}

#[test]
fn each_registered_location_must_confirm_and_the_obstacle_names_the_missing_ones() {
    let cluster = &mut waiting_for(&["/lake", "/second"]);
    assert_eq!(["/stray", "/second", "/second"].map(|it| report(cluster, &at(it))), [1, 1, 0]);
    report(cluster, &confirmation(TABLE, "busy"));
    assert!(!confirm(cluster, &[]) && receipt(cluster).places[0].obstacle.contains("for `/lake`."));
    let hidden = describe_erasure(cluster.image(), cluster.image().erasures.get(ID).unwrap(), false, false);
    assert!(!hidden.places[0].obstacle.contains('/') && confirm(cluster, &[TABLE]));
}

#[test]
fn the_receipt_remembers_that_any_location_keeps_versions() {
    let cluster = &mut waiting_for(&["/lake", "s3://versioned"]);
    report(cluster, &ConfirmErasureRequest { keeps_versions: true, ..at("s3://versioned") });
    report(cluster, &confirmation(TABLE, "busy"));
    report(cluster, &at("/lake"));
    assert!(confirm(cluster, &[]) && receipt(cluster).places[0].keeps_versions);
}

#[test]
fn a_location_that_registers_before_the_completion_must_have_confirmed() {
    for (location, is_complete) in [("/early", true), ("/late", false)] {
        let cluster = &mut waiting_for(&["/lake"]);
        assert_eq!(["/early", "/lake"].map(|it| report(cluster, &at(it))), [1, 1]);
        register_at(cluster, location);
        assert_eq!(confirm(cluster, &[]), is_complete);
    }
}

#[test]
fn a_skipped_table_stays_unchecked_until_each_location_has_confirmed() {
    let cluster = &mut waiting_for(&["/lake", "/second"]);
    report(cluster, &ConfirmErasureRequest { skips_table: true, ..at("") });
    for (location, state) in [("/lake", ErasurePlace::NOT_CHECKED), ("/second", ErasurePlace::ERASED)] {
        report(cluster, &at(location));
        assert!(confirm(cluster, &[]) && receipt(cluster).places[0].state == state);
    }
}

#[test]
fn other_erasures_do_not_wait_for_a_forgotten_location() {
    let cluster = &mut waiting_for(&["/lake", "/stray"]);
    let other = Uuid([3; 16]);
    erase(cluster, &EraseRecordsRequest { erasure_id: other, ..request() });
    assert!(!confirm(cluster, &[TABLE]) && receipt(cluster).places[0].is_confirmed_at("/lake"));
    let forget = |location| ConfirmErasureRequest { erasure_ids: vec![other], skips_table: true, ..at(location) };
    assert_eq!(["/typo", "/stray"].map(|it| report(cluster, &forget(it))), [0, 2]);
    assert!(!receipt(cluster).places[0].is_confirmed_at("/lake") && confirm(cluster, &[TABLE]));
}

#[test]
fn locations_beyond_the_limits_keep_the_erasure_pending() {
    for locations in [(0..20).map(|it| format!("/{it}")).collect(), vec!["/".repeat(501)], vec!["/\x1b".to_owned()]] {
        let cluster = &mut waiting_for(&Vec::from_iter(locations.iter().map(String::as_str)));
        for it in locations.iter() {
            assert_eq!(report(cluster, &at(it)), 1);
        }
        let place = &receipt(cluster).places[0];
        assert!(place.obstacle.contains("`further-locations`") && place.confirmed_locations.len() <= 16);
    }
}

#[test]
fn an_obstacle_reveals_an_unregistered_location_before_and_after_the_completion() {
    for is_late in [false, true] {
        let cluster = &mut waiting_for(&["/lake"]);
        assert!(!is_late || confirm(cluster, &[TABLE]));
        report(cluster, &ConfirmErasureRequest { obstacle: "rewriting".into(), ..at("/old") });
        assert!(!confirm(cluster, &[TABLE]) && receipt(cluster).places[0].obstacle.contains("for `/old`."));
        report(cluster, &at("/old"));
        assert!(confirm(cluster, &[]) && report(cluster, &confirmation(TABLE, "a delayed request")) == 0);
    }
}

fn set_tiered(cluster: &mut TestCluster, is_tiered: bool) {
    cluster.apply(&[TierTopicRecord { topic_id: TOPIC, generation: 0, is_tiered, is_backup: false }.into()]);
}

#[test]
fn the_tier_confirms_only_after_all_brokers_and_all_its_partitions() {
    let cluster = &mut cluster();
    let last = confirmation(ErasurePlace::TIER, "");
    let rewritten = |number| ConfirmErasureRequest { tier_partitions: vec![number], ..last.clone() };
    set_tiered(cluster, true);
    erase(cluster, &request());
    assert!(!confirm(cluster, &[1, WITNESS]));
    assert_eq!(report(cluster, &rewritten(0)), 0, "broker 2 can still upload");
    assert!(!confirm(cluster, &[2]));
    assert_eq!([&last, &rewritten(1), &rewritten(0), &rewritten(0)].map(|it| report(cluster, it)), [0, 0, 1, 0]);
    assert_eq!(report(cluster, &confirmation(ErasurePlace::TIER, "no store")), 1);
    assert!(!confirm(cluster, &[]));
    report(cluster, &ConfirmErasureRequest { keeps_versions: true, ..last });
    assert!(confirm(cluster, &[]) && receipt(cluster).places[0].keeps_versions);
    assert_eq!(report(cluster, &confirmation(ErasurePlace::TIER, "a late obstacle")), 0);
}

#[test]
fn an_erasure_waits_for_a_former_folder_but_not_for_a_later_one() {
    for (before, after) in [(&[true, false][..], None), (&[true], Some(false)), (&[], Some(true))] {
        let cluster = &mut cluster();
        for is_tiered in before.iter() {
            set_tiered(cluster, *is_tiered);
        }
        erase(cluster, &request());
        if let Some(is_tiered) = after {
            set_tiered(cluster, is_tiered);
        }
        assert_eq!(confirm(cluster, &[1, 2, WITNESS]), before.is_empty());
        assert!(before.is_empty() || confirm(cluster, &[ErasurePlace::TIER]));
    }
}

/// Adds erasures of a principal in the topic `t`, and returns their ids.
fn fill(cluster: &mut TestCluster, principal: &str, count: usize, model: &ErasureRecord) -> Vec<Uuid> {
    let first = cluster.image().erasures.iter().count() + 1;
    let ids = Vec::from_iter((first..first + count).map(|number| Uuid((number as u128).to_be_bytes())));
    let model = ErasureRecord { principal: principal.into(), topic_name: "t".into(), ..model.clone() };
    let record = |id: &Uuid| MetadataRecord::from(ErasureRecord { erasure_id: *id, ..model.clone() });
    cluster.apply(&Vec::from_iter(ids.iter().map(record)));
    ids
}

#[test]
fn a_tenant_leaves_room_for_other_tenants_and_all_tenants_leave_room_for_administrators() {
    let admitted = |cluster: &mut TestCluster| {
        let request = EraseRecordsRequest { validate_only: true, ..request() };
        [tenant("User:greedy"), tenant("User:other"), ALICE]
            .map(|requester| cluster.run(|context| erase_records(context, &request, requester, 0)).error_code == 0)
    };
    for (count, entries) in [(4_500, 1), (45, 10_000)] {
        let cluster = &mut cluster();
        let model = ErasureRecord { entries: vec![ErasureEntry::default(); entries], ..Default::default() };
        fill(cluster, "User:greedy", count - 1, &model);
        assert_eq!(admitted(cluster), [true, true, true]);
        fill(cluster, "User:greedy", 1, &model);
        assert_eq!(admitted(cluster), [false, true, true]);
        fill(cluster, "User:further", count, &model);
        assert_eq!(admitted(cluster), [false, false, true]);
    }
}

#[test]
fn long_lists_shorten_only_the_later_lists_of_their_principal() {
    for (principal, has_all_groups) in [("User:greedy", false), ("User:other", true)] {
        let (cluster, passed_groups) = (&mut cluster(), vec!["x".repeat(4000)]);
        let request = EraseRecordsRequest { passed_groups: passed_groups.clone(), ..request() };
        fill(cluster, "User:greedy", 1000, &ErasureRecord { passed_groups, ..Default::default() });
        cluster.run(|context| erase_records(context, &request, tenant(principal), 0));
        assert_eq!(receipt(cluster).request.has_all_groups, has_all_groups);
    }
}

#[test]
fn a_confirmation_cannot_multiply_its_texts() {
    let cluster = &mut cluster();
    let ids = fill(cluster, "User:bob", 2000, &ErasureRecord::default());
    let long = |node_id, count: usize| ConfirmErasureRequest {
        erasure_ids: ids[..count].to_vec(),
        strays: vec!["x".repeat(4000)],
        ..confirmation(node_id, &"x".repeat(1000))
    };
    let counts = [long(TABLE, 2000), long(1, 2000), long(TABLE, 100), long(1, 100)].map(|it| report(cluster, &it));
    assert_eq!(counts, [0, 0, 101, 100]);
    assert!(cluster.image().erasures.get(ids[0]).unwrap().places[&TABLE].strays.is_empty());
}

fn register_as(cluster: &mut TestCluster, principal: &str, location: &str) -> ErrorCode {
    let requester = tenant(principal);
    cluster.run(|context| register_table(context.image, context.config, "t", location, requester)).error_code.into()
}

#[test]
fn a_reader_cannot_take_all_locations_and_the_receipt_names_who_has_registered_each() {
    let cluster = &mut cluster();
    for number in 0..20 {
        register_as(cluster, "User:reader", &format!("/{number:0400}"));
    }
    register_as(cluster, "User:lake", "/lake");
    erase(cluster, &request());
    let obstacle = &receipt(cluster).places[0].obstacle;
    assert!(obstacle.contains("`/lake` was registered by User:lake."), "{obstacle}");
    assert!(obstacle.contains("`further-locations` was registered by User:reader."), "{obstacle}");
}

#[test]
fn a_principal_has_a_share_of_the_registered_tables() {
    let cluster = &mut cluster();
    let resource_name = "u".into();
    let name = "/".repeat(15 << 20);
    let value = Some("User:greedy".into());
    cluster.apply(&[ConfigRecord { resource_type: ResourceType::TABLE.0, resource_name, name, value }.into()]);
    let errors = ["User:greedy", "User:lake"].map(|principal| register_as(cluster, principal, "/lake"));
    assert_eq!(errors, [ErrorCode::PolicyViolation, ErrorCode::None]);
}

#[test]
fn a_drop_keeps_the_erasures_of_other_topics_and_those_that_still_hide_records() {
    let cluster = &mut waiting_for(&["/invented"]);
    let hiding = Uuid([3; 16]);
    let foreign = Uuid([4; 16]);
    erase(cluster, &EraseRecordsRequest { erasure_id: hiding, ..request() });
    cluster.apply(&[ErasureRecord { erasure_id: foreign, topic_name: "u".into(), ..Default::default() }.into()]);
    let plain = ConfirmErasureRequest { dropped_topic: "t".into(), ..Default::default() };
    let Decision { records, reply } =
        drop_erasures(cluster.image(), &ConfirmErasureRequest { previews_drop: true, ..plain.clone() });
    assert_eq!((records.len(), reply.dropped_count, reply.unconfirmed_count, reply.kept_count), (0, 1, 1, 1));
    let forgetting = ConfirmErasureRequest { forgets_tables: true, ..plain.clone() };
    let tables =
        [&plain, &forgetting, &plain].map(|it| cluster.run(|context| drop_erasures(context.image, it)).tables.len());
    assert_eq!(tables, [1, 1, 0]);
    assert!(cluster.image().erasures.iter().map(|it| it.request.erasure_id).eq([hiding, foreign]));
}

#[test]
fn the_broker_must_check_each_offset_that_a_future_record_can_match() {
    for (key_hash, leader_epoch, expected) in
        [(Uuid::ZERO, 4, Some(9)), (Uuid::ZERO, -1, Some(9)), (Uuid::ZERO, 3, None), (ID, 4, None)]
    {
        let entries = [9, 7].map(|offset| ErasureEntry { offset, key_hash, leader_epoch, ..Default::default() }).into();
        let offsets = offsets_to_check(cluster().image(), &EraseRecordsRequest { entries, ..request() }).unwrap();
        assert_eq!(offsets.get(&0).copied(), expected);
    }
}

#[test]
fn the_first_request_of_a_selection_above_the_share_is_refused() {
    let cluster = &mut cluster();
    let refused = ErrorCode::PolicyViolation.code();
    for (planned_erasures, planned_entries, expected) in
        [(4500, 450_000, 0), (4501, 4501, refused), (46, 450_001, refused)]
    {
        let first = EraseRecordsRequest { validate_only: true, planned_erasures, planned_entries, ..request() };
        assert_eq!(cluster.run(|context| erase_records(context, &first, tenant("User:bob"), 0)).error_code, expected);
    }
}
