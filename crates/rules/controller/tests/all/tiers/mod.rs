//! Tests tiered topics: the feature, their settings, their pointers, and the deletion of their folders.

mod kept;

use controller::*;
use metadata::{Loader, ResourceType, TIER_STORE, TIER_VERSION};
use protocol::messages::commit_tier_request::NewestBackup;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::register_broker_record::BrokerFeature;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::*;
use protocol::{ErrorCode, Listener, Uuid};

use crate::support::TestCluster;

const TOPIC: Uuid = Uuid([2; 16]);
const ON: &str = "remote.storage.enable=true";
const OFF: &str = "remote.storage.enable=false remote.log.delete.on.disable=true";

fn node(broker_id: i32, fenced: bool, features: &[&str]) -> MetadataRecord {
    let features = features
        .iter()
        .map(|name| BrokerFeature { name: (*name).into(), max_supported_version: 2, ..Default::default() })
        .collect();
    RegisterBrokerRecord { broker_id, broker_epoch: 10, fenced, features, ..Default::default() }.into()
}

/// Broker 1 leads the topic `t` in epoch 4. Broker 0 is down.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::new(0, &[]);
    let (replicas, isr) = (vec![1, 0], vec![1]);
    let partition = PartitionRecord {
        topic_id: TOPIC,
        partition_id: 0,
        replicas,
        isr,
        leader: 1,
        leader_epoch: 4,
        ..Default::default()
    };
    cluster.apply(&[0, 1].map(|id| node(id, id == 0, &[TIER_VERSION, TIER_STORE])));
    cluster.apply(&[TopicRecord { name: "t".into(), topic_id: TOPIC }.into(), partition.into()]);
    cluster
}

/// The topic has generation 0, as if it was created with a tier.
fn tiered() -> TestCluster {
    let mut cluster = cluster();
    let feature = FeatureLevelRecord { name: TIER_VERSION.into(), feature_level: 1 };
    let topic = TierTopicRecord { topic_id: TOPIC, generation: 0, is_tiered: true, is_backup: false };
    cluster.apply(&[
        feature.into(),
        TierIdRecord { tier_id: Uuid([9; 16]), ..Default::default() }.into(),
        topic.into(),
    ]);
    assert_eq!(alter(&mut cluster, "t", ON), "");
    cluster
}

/// Changes a topic, or all brokers if the name is empty. Returns the error message.
fn alter(cluster: &mut TestCluster, name: &str, settings: &str) -> String {
    let set = |(name, value): (&str, &str)| AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        config_operation: 0,
    };
    let configs = settings.split(' ').filter_map(|pair| pair.split_once('=')).map(set).collect();
    let ResourceType(resource_type) = if name.is_empty() { ResourceType::BROKER } else { ResourceType::TOPIC };
    let resources = vec![AlterConfigsResource { resource_type, resource_name: name.into(), configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let mut response = cluster.run(|context| incremental_alter_configs(context, &request, Listener::Broker, 0));
    response.responses.remove(0).error_message.unwrap_or_default()
}

fn upload(previous: &str, manifest: &str, start: i64, end: i64) -> CommitTierRequest {
    let pointer =
        TierPointer { start, end, last_epoch: 3, bytes: end, manifest: manifest.into(), ..Default::default() };
    let leader = CommitTierRequest { broker_id: 1, broker_epoch: 10, leader_epoch: 4, ..Default::default() };
    CommitTierRequest { topic_id: TOPIC, previous_manifest: previous.into(), pointer, ..leader }
}

/// Also checks that a snapshot keeps the result.
fn commit(cluster: &mut TestCluster, request: &CommitTierRequest) -> ErrorCode {
    let response = cluster.run(|context| commit_tier(context, request, MetadataLog::default()));
    let mut loader = Loader::default();
    for record in cluster.image().records() {
        loader.apply(&record).expect("a valid snapshot");
    }
    assert_eq!(loader.image().tiers, cluster.image().tiers);
    response.error_code.into()
}

/// Commits the due deletions twice, and returns their generations.
fn sweep(cluster: &mut TestCluster, now_ms: i64) -> Vec<i64> {
    let deletions = due_tier_deletions(cluster.image(), now_ms).collect();
    let request = CommitTierRequest { broker_id: 1, broker_epoch: 10, deletions, ..Default::default() };
    commit(cluster, &request);
    let once = cluster.image().clone();
    commit(cluster, &request);
    assert_eq!(cluster.image().tiers, once.tiers);
    request.deletions.iter().map(|deletion| deletion.generation).collect()
}

fn lowers(cluster: &mut TestCluster, upgrade_type: i8) -> bool {
    let update = FeatureUpdateKey { feature: TIER_VERSION.into(), upgrade_type, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    cluster.run(|context| update_features(context, &request, 1, 0)).error_code == 0
}

#[test]
fn the_first_tiered_topic_raises_the_feature_unless_a_node_runs_apache_kafka_or_has_no_store() {
    let cluster = &mut cluster();
    for (node, words) in [(node(2, true, &[]), "runs Apache Kafka"), (node(2, false, &[TIER_VERSION]), "has no store")]
    {
        cluster.apply(&[node]);
        assert!(alter(cluster, "t", ON).contains(words));
        assert_eq!((cluster.image().features.level(TIER_VERSION), cluster.image().tiers.id()), (0, None));
    }
    cluster.apply(&[node(2, true, &[TIER_VERSION])]);
    assert_eq!(alter(cluster, "t", ON), "");
    let image = cluster.image();
    assert_eq!((image.features.level(TIER_VERSION), image.tiers.generation(TOPIC).is_some()), (1, true));
    assert_eq!((image.tiers.id().is_some(), image.cluster.tier_caretaker()), (true, Some(1)));
    let kafka = controller_registration(image, &ControllerRegistrationRequest::default());
    assert_eq!(kafka.reply.error_code, ErrorCode::UnsupportedVersion.code());
}

#[test]
fn contradicting_settings_are_refused_in_both_orders() {
    for (name, settings) in [
        ("t", "cleanup.policy=delete,compact"),
        ("", "log.cleanup.policy=compact"),
        ("t", "local.retention.ms=-1"),
        ("t", "retention.bytes=5 local.retention.bytes=6"),
        ("t", "remote.log.copy.disable=true local.retention.ms=5"),
        ("t", "remote.copy.lag.ms=6 local.retention.ms=5"),
    ] {
        let plain = &mut cluster();
        assert_eq!(alter(plain, name, settings), "");
        let defaults = plain
            .image()
            .configs
            .of(&metadata::ConfigResource::all_brokers())
            .map(|(k, v)| (k.into(), v.into()))
            .collect();
        plain.config = plain.config.with_dynamic(&defaults, &Default::default());
        assert_ne!(alter(plain, "t", ON), "", "{settings}");
        assert_ne!(alter(&mut tiered(), name, settings), "", "{settings}");
    }
    let cluster = &mut tiered();
    assert!(alter(cluster, "t", "remote.storage.enable=false").contains("without deleting"));
    cluster.apply(&[TopicRecord { name: "__share_group_state".into(), topic_id: Uuid([3; 16]) }.into()]);
    assert!(alter(cluster, "__share_group_state", ON).contains("internal"));
}

#[test]
fn the_topic_of_the_schema_registry_cannot_be_tiered_with_any_cleanup_policy() {
    let cluster = &mut tiered();
    cluster.apply(&[TopicRecord { name: "_schemas".into(), topic_id: Uuid([3; 16]) }.into()]);
    for policy in ["cleanup.policy=compact", "cleanup.policy=delete"] {
        assert_eq!(alter(cluster, "_schemas", policy), "");
        assert!(alter(cluster, "_schemas", ON).contains("cannot be tiered"));
    }
}

#[test]
fn the_default_in_a_brokers_file_does_not_compact_a_tiered_topic() {
    let broker = TestCluster::new(0, &[("log.cleanup.policy", "compact")]).config;
    let own = [("remote.storage.enable".into(), "true".into())].into();
    assert!(!config::TopicConfig::resolve(&broker, &own).cleanup_policy.compact);
}

#[test]
fn only_the_current_leader_moves_a_pointer_and_never_backwards() {
    let cluster = &mut tiered();
    let next = || upload("a", "b", 0, 20);
    for (request, error, expected) in [
        (upload("", "", 0, 0), ErrorCode::None, ("", 0, 0, -1)),
        (upload("", "a", 0, 10), ErrorCode::None, ("a", 0, 10, 3)),
        (upload("", "a", 0, 10), ErrorCode::None, ("a", 0, 10, 3)),
        (upload("", "x", 0, 20), ErrorCode::InvalidUpdateVersion, ("a", 0, 10, 3)),
        (upload("a", "x", 0, 9), ErrorCode::InvalidUpdateVersion, ("a", 0, 10, 3)),
        (CommitTierRequest { broker_id: 0, ..next() }, ErrorCode::FencedLeaderEpoch, ("a", 0, 10, 3)),
        (CommitTierRequest { leader_epoch: 3, ..next() }, ErrorCode::FencedLeaderEpoch, ("a", 0, 10, 3)),
        (CommitTierRequest { broker_epoch: 9, ..next() }, ErrorCode::StaleBrokerEpoch, ("a", 0, 10, 3)),
        (CommitTierRequest { generation: 1, ..next() }, ErrorCode::UnknownTopicId, ("a", 0, 10, 3)),
        (upload("", "", 5, 99), ErrorCode::None, ("a", 5, 10, 3)),
        (next(), ErrorCode::None, ("b", 5, 20, 3)),
        (upload("", "", 30, 0), ErrorCode::None, ("b", 30, 30, -1)),
        (next(), ErrorCode::None, ("b", 30, 30, -1)),
    ] {
        assert_eq!(commit(cluster, &request), error, "{request:?}");
        let pointer = cluster.image().tiers.pointer(TOPIC, 0).unwrap();
        assert_eq!((&*pointer.manifest, pointer.start, pointer.end, pointer.last_epoch), expected);
    }
}

#[test]
fn a_tier_that_is_newer_than_the_metadata_raises_the_leader_epoch() {
    let cluster = &mut tiered();
    let mut request = upload("", "a", 0, 10);
    request.pointer.last_epoch = 7;
    commit(cluster, &request);
    assert_eq!(cluster.image().topics.by_id(TOPIC).unwrap().partition(0).unwrap().leader_epoch, 8);
}

#[test]
fn a_former_folder_is_deleted_at_once_and_after_an_hour_but_never_the_folder_in_use() {
    let cluster = &mut tiered();
    commit(cluster, &upload("", "a", 0, 10));
    assert_eq!([OFF, ON].map(|settings| alter(cluster, "t", settings)), ["", ""]);
    let generation = cluster.image().tiers.generation(TOPIC).unwrap();
    assert!(generation > 0 && cluster.image().tiers.pointer(TOPIC, 0).is_none());
    assert_eq!([0, 3_599_999, 3_600_000, i64::MAX].map(|ms| sweep(cluster, ms)), [vec![0], vec![], vec![0], vec![]]);
    cluster.apply(&[RemoveTopicRecord { topic_id: TOPIC }.into()]);
    assert_eq!(sweep(cluster, 0), [generation]);
}

#[test]
fn the_feature_stays_while_the_store_has_records() {
    let cluster = &mut tiered();
    assert!(!lowers(cluster, 2) && !lowers(cluster, 3));
    alter(cluster, "t", OFF);
    assert!(!lowers(cluster, 2));
    sweep(cluster, 0);
    assert!(lowers(cluster, 2));
    assert_eq!(cluster.image().tiers, Default::default());
}

#[test]
fn a_topic_never_returns_to_a_folder_that_the_metadata_has_forgotten() {
    let cluster = &mut tiered();
    let mut used = std::collections::BTreeSet::from([0]);
    for _ in 0..2 {
        alter(cluster, "t", OFF);
        assert!(lowers(cluster, 3));
        alter(cluster, "t", ON);
        assert!(used.insert(cluster.image().tiers.generation(TOPIC).unwrap()));
    }
}

#[test]
fn metadata_from_an_old_copy_repeats_no_producer_id() {
    let request = AllocateProducerIdsRequest { broker_id: 1, broker_epoch: 10 };
    let start = |now_ms| allocate_producer_ids(tiered().image(), &request, now_ms).reply.producer_id_start;
    assert_eq!([start(5), start(6)], [5000, 6000]);
}

#[test]
fn only_a_backup_that_the_log_contradicts_bars_the_cluster() {
    for (epoch, end_offset, last_batch_ms, own_ms, broker_epoch, is_lost) in [
        (7, 100, 5, Some(5), 10, false),
        (6, 50, -1, Some(5), 10, false),
        (2, 10, 5, None, 10, false),
        (7, 101, 5, None, 10, true),
        (7, 101, 5, None, 9, false),
        (7, 90, 5, Some(6), 10, true),
        (8, 10, 5, None, 10, true),
    ] {
        let mut cluster = tiered();
        let backup = NewestBackup {
            tier_id: Uuid([9; 16]),
            epoch,
            end_offset,
            backup_folders: 1,
            last_batch_ms,
            ..Default::default()
        };
        let request =
            CommitTierRequest { broker_id: 1, broker_epoch, newest_backup: Some(backup), ..Default::default() };
        let log = MetadataLog { end_offset: 100, epoch: 7, last_batch_ms: own_ms };
        for _ in 0..2 {
            cluster.run(|context| commit_tier(context, &request, log));
            let epoch = cluster.image().topics.by_id(TOPIC).unwrap().partition(0).unwrap().leader_epoch;
            assert_eq!(epoch, if is_lost { 1004 } else { 4 }, "{request:?}");
            assert_eq!(cluster.image().tiers.is_barred(), is_lost, "{request:?}");
        }
    }
}

/// Returns whether the cluster is barred after it has seen a backup in its own folder.
fn is_barred_by(cluster: &mut TestCluster, backup: NewestBackup) -> bool {
    let newest_backup =
        Some(NewestBackup { tier_id: cluster.image().tiers.id().expect("the tier has an id"), ..backup });
    commit(cluster, &CommitTierRequest { broker_id: 1, broker_epoch: 10, newest_backup, ..Default::default() });
    cluster.image().tiers.is_barred()
}

#[test]
fn a_newer_token_bars_a_cluster_whose_log_no_longer_has_the_batch() {
    for (own, token, expected) in [(50, 0, false), (50, 50, false), (50, 51, true), (0, 51, false)] {
        let mut cluster = tiered();
        let renewal = CommitTierRequest { broker_id: 1, broker_epoch: 10, renews_token: true, ..Default::default() };
        cluster.run(|context| commit_tier(context, &renewal, MetadataLog { end_offset: own, ..Default::default() }));
        assert_eq!(is_barred_by(&mut cluster, NewestBackup { token, ..Default::default() }), expected, "{own} {token}");
    }
}

#[test]
fn each_successor_bars_a_former_owner_once() {
    let mut cluster = tiered();
    for owner_branch in [3, 5] {
        let backup = NewestBackup { owner_branch, ..Default::default() };
        assert!(is_barred_by(&mut cluster, backup.clone()));
        cluster.run(|context| restore_tier(context, &RestoreTierRequest { claims_store: true, ..Default::default() }));
        assert!(!is_barred_by(&mut cluster, backup));
    }
}

#[test]
fn the_identity_and_the_bar_survive_a_second_backup_and_only_an_operator_lifts_the_bar() {
    let mut cluster = tiered();
    let state =
        |cluster: &TestCluster| (cluster.image().tiers.store_id().map(|id| id.0[0]), cluster.image().tiers.is_barred());
    let broker = CommitTierRequest { broker_id: 1, broker_epoch: 10, ..Default::default() };
    for (id, is_barred, expected) in [
        (8, true, (None, false)),
        (9, false, (Some(9), false)),
        (9, true, (Some(9), true)),
        (9, false, (Some(9), true)),
    ] {
        commit(&mut cluster, &CommitTierRequest { store_id: Uuid([id; 16]), is_barred, ..broker.clone() });
        assert_eq!(state(&cluster), expected);
    }
    let lost = NewestBackup { tier_id: Uuid([9; 16]), epoch: 1, backup_folders: 1, ..Default::default() };
    commit(&mut cluster, &CommitTierRequest { newest_backup: Some(lost), ..broker });
    assert_ne!(cluster.image().tiers.id(), Some(Uuid([9; 16])));
    for validate_only in [true, false] {
        let claim = RestoreTierRequest { claims_store: true, validate_only, ..Default::default() };
        assert!(cluster.run(|context| restore_tier(context, &claim)).was_barred);
        assert_eq!(state(&cluster), (Some(9), validate_only));
    }
}

/// Returns a cluster that is prepared for a restore, and the request for a topic.
fn prepared() -> (TestCluster, RestoreTierRequest) {
    let mut cluster = cluster();
    cluster.run(|context| restore_tier(context, &RestoreTierRequest { next_producer_id: 7, ..Default::default() }));
    let pointer = TierPointer { start: 3, end: 9, last_epoch: 5, ..Default::default() };
    let request = RestoreTierRequest {
        topic_name: "restored".into(),
        topic_id: Uuid([3; 16]),
        replication_factor: 3,
        settings: vec![RestoredSetting {
            name: "remote.storage.enable".into(),
            value: "true".into(),
            is_inherited: false,
        }],
        partitions: vec![RestoredPartition { leader_epoch: 6, pointer }],
        ..Default::default()
    };
    (cluster, request)
}

#[test]
fn a_restore_creates_a_topic_once_in_its_own_folder_with_new_producer_ids() {
    let (mut cluster, mut request) = prepared();
    let reply = cluster.run(|context| restore_tier(context, &request));
    request.partitions[0].pointer.end = 4;
    assert!(cluster.run(|context| restore_tier(context, &request)).was_restored);
    let image = cluster.image();
    let id = request.topic_id;
    let partition = image.topics.by_id(id).unwrap().partition(0).unwrap();
    assert_eq!((partition.leader_epoch, partition.replicas.len(), image.tiers.pointer(id, 0).unwrap().end), (6, 2, 9));
    assert!(reply.generation > 0 && image.tiers.generation(id) == Some(reply.generation));
    assert_eq!(image.producer_ids.next_producer_id, 7 + (1 << 32));
    // The pending deletion would hit the new copy.
    cluster.apply(&[RemoveTopicRecord { topic_id: id }.into()]);
    assert_eq!(cluster.run(|context| restore_tier(context, &request)).error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn a_restored_topic_stays_a_copy_of_its_sources() {
    for (sources, expected) in [(["sales", "shop.*"], [1, 1, 0]), (["sales", "*"], [1, 1, 1])] {
        let (mut cluster, mut request) = prepared();
        let name = metadata::ConfigResource::RESTORED_COPY_SOURCE;
        request.settings.extend(sources.map(|it| RestoredSetting {
            name: name.into(),
            value: it.into(),
            is_inherited: false,
        }));
        assert_eq!(cluster.run(|context| restore_tier(context, &request)).error_code, 0);
        assert_eq!(["sales", "shop.1", "payroll"].map(|it| copy_topics(cluster.image(), it).len()), expected);
    }
}

#[test]
fn an_indirect_source_stays_indirect_in_a_restore() {
    let (mut cluster, mut request) = prepared();
    let name = metadata::ConfigResource::RESTORED_COPY_SOURCE;
    let source = |topic: &str, is_inherited| RestoredSetting { name: name.into(), value: topic.into(), is_inherited };
    request.settings.extend([source("letters", false), source("sales", true)]);
    assert_eq!(cluster.run(|context| restore_tier(context, &request)).error_code, 0);

    let copy = metadata::ConfigResource::copy(request.topic_id);
    assert_eq!(Vec::from_iter(cluster.image().configs.of(&copy)), [("letters", "true"), ("sales", "indirect")]);
}

#[test]
fn a_restore_replaces_no_topic_and_takes_no_impossible_pointer() {
    let check = |error: ErrorCode, spoil: fn(&mut RestoreTierRequest)| {
        let (mut cluster, mut request) = prepared();
        spoil(&mut request);
        assert_eq!(cluster.run(|context| restore_tier(context, &request)).error_code, error.code());
    };
    check(ErrorCode::TopicAlreadyExists, |it| it.topic_name = "t".into());
    check(ErrorCode::TopicAlreadyExists, |it| it.topic_id = TOPIC);
    check(ErrorCode::InvalidRequest, |it| it.topic_name = "__consumer_offsets".into());
    check(ErrorCode::InvalidRequest, |it| it.partitions.clear());
    check(ErrorCode::InvalidRequest, |it| it.partitions[0].leader_epoch = 5);
    check(ErrorCode::InvalidRequest, |it| it.partitions[0].pointer.end = i64::MAX);
}

#[test]
fn only_a_topic_that_apache_kafka_has_tiered_prevents_the_start() {
    let mut cluster = cluster();
    assert_eq!([cluster.image(), tiered().image()].map(check_foreign_tiers), [Ok(()), Ok(())]);
    let name = "remote.storage.enable".into();
    let value = Some("true".into());
    cluster
        .apply(&[ConfigRecord { resource_type: ResourceType::TOPIC.0, resource_name: "t".into(), name, value }.into()]);
    assert!(check_foreign_tiers(cluster.image()).unwrap_err().starts_with("topic t uses"));
}

const BACKUP_ON: &str = "yeoul.backup.enable=true";
const BACKUP_OFF: &str = "yeoul.backup.enable=false";

#[test]
fn the_backup_of_the_cluster_covers_any_number_of_present_and_future_topics_but_no_internal_one() {
    let cluster = &mut cluster();
    let topic = |number: u128| TopicRecord { name: format!("t{number}"), topic_id: Uuid(number.to_be_bytes()) }.into();
    cluster.apply(&Vec::from_iter((10..10_010).map(topic)));
    cluster.apply(&[TopicRecord { name: "__consumer_offsets".into(), topic_id: Uuid([7; 16]) }.into()]);
    assert_eq!(alter(cluster, "", BACKUP_ON), "");
    assert_eq!((cluster.image().features.level(TIER_VERSION), cluster.image().tiers.topics().count()), (2, 10_001));
    assert!(alter(cluster, "__consumer_offsets", BACKUP_ON).contains("is internal"));
    let new = create_topics_request::CreatableTopic {
        name: "new".into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![new], ..Default::default() };
    let id = cluster.run(|context| create_topics(context, &request)).topics[0].topic_id;
    assert_eq!((cluster.image().tiers.is_backed_up(id), cluster.image().tiers.generation(id)), (true, Some(0)));
}

#[test]
fn a_topic_gets_a_new_folder_only_when_it_switches_between_backup_and_tiering() {
    let cluster = &mut cluster();
    for (name, settings, is_backed_up, is_tiered, former_folders) in [
        ("", BACKUP_ON, true, false, 0),
        ("", "log.cleanup.policy=compact", true, false, 0),
        ("t", "cleanup.policy=delete", true, false, 0),
        ("t", ON, false, true, 1),
        ("t", BACKUP_ON, false, true, 1),
        ("t", OFF, true, false, 2),
        ("", BACKUP_OFF, true, false, 2),
        ("t", BACKUP_OFF, false, false, 3),
        ("", BACKUP_ON, false, false, 3),
    ] {
        assert_eq!(alter(cluster, name, settings), "");
        let tiers = &cluster.image().tiers;
        let state = (tiers.is_backed_up(TOPIC), tiers.is_tiered(TOPIC), tiers.deletions().count());
        assert_eq!(state, (is_backed_up, is_tiered, former_folders), "{name}: {settings}");
    }
    assert!(!lowers(cluster, 3));
}

#[test]
fn a_file_starts_the_backup_when_all_nodes_are_ready_but_never_overrules_the_cluster() {
    let cluster = &mut cluster();
    let follows_file = |cluster: &mut TestCluster| {
        cluster.run(|context| Decision { records: backup_from_file(context, 1, 20), reply: () });
        cluster.image().tiers.is_backed_up(TOPIC)
    };
    assert!(!follows_file(cluster));
    cluster.apply(&[node(1, false, &[TIER_VERSION, TIER_STORE, "yeoul.backup.enable"])]);
    for (other, words) in [
        (node(2, true, &[]), "runs Apache Kafka"),
        (node(2, false, &[TIER_VERSION]), "has no store"),
        (node(2, false, &[TIER_VERSION, TIER_STORE, "yeoul.tier.default.store"]), "has no store"),
    ] {
        cluster.apply(&[other]);
        assert!(alter(cluster, "t", BACKUP_ON).contains(words) && !follows_file(cluster));
    }
    cluster.apply(&[node(2, false, &[TIER_VERSION, TIER_STORE])]);
    assert!(follows_file(cluster));
    assert_eq!(alter(cluster, "", BACKUP_OFF), "");
    assert!(!follows_file(cluster));
}

#[test]
fn a_restore_of_a_backed_up_topic_keeps_its_pointers_or_fails() {
    let (mut cluster, mut request) = prepared();
    request.settings[0].name = "yeoul.acks.flush".into();
    assert_eq!(cluster.run(|context| restore_tier(context, &request)).error_code, ErrorCode::InvalidRequest.code());
    request.settings[0].name = "yeoul.backup.enable".into();
    assert_eq!(cluster.run(|context| restore_tier(context, &request)).error_code, 0);
    let image = cluster.image();
    assert_eq!((image.features.level(TIER_VERSION), image.tiers.backup_end(request.topic_id, 0)), (2, Some(9)));
}

#[test]
fn a_cluster_that_can_restore_a_backup_takes_its_first_producer_ids_from_the_clock() {
    let request = AllocateProducerIdsRequest { broker_id: 1, broker_epoch: 10 };
    let first_id = |cluster: &TestCluster| allocate_producer_ids(cluster.image(), &request, 5).reply.producer_id_start;
    let mut cluster = cluster();
    assert_eq!(first_id(&cluster), 5000);
    cluster.apply(&[node(1, false, &[TIER_VERSION, TIER_STORE, "yeoul.tier.default.store"])]);
    assert_eq!(first_id(&cluster), 0);
}
