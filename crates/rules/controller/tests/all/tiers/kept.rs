//! Tests the protection of topics, and the copies that outlive them.

use metadata::ERASURE_VERSION;

use super::*;

const DEADLINE_MS: i64 = 3 * 86_400_000;
const ERASURE: Uuid = Uuid([7; 16]);

fn set(cluster: &mut TestCluster, name: &str, value: &str) {
    let record = ConfigRecord {
        resource_type: ResourceType::TOPIC.0,
        resource_name: "t".into(),
        name: name.into(),
        value: Some(value.into()),
    };
    cluster.apply(&[record.into()]);
}

/// Deletes the topic `t` at the time 0.
fn delete(cluster: &mut TestCluster) -> ErrorCode {
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() };
    let response = cluster.run(|context| {
        let Decision { records, reply } = delete_topics(context, &request, 5);
        Decision { records: keep_copies(context, records, 0), reply }
    });
    response.responses[0].error_code.into()
}

fn with_backup() -> TestCluster {
    let mut cluster = tiered();
    set(&mut cluster, "yeoul.backup.enable", "true");
    cluster
}

fn deleted() -> TestCluster {
    let mut cluster = with_backup();
    assert_eq!(delete(&mut cluster), ErrorCode::None);
    cluster
}

fn expire(cluster: &mut TestCluster, now_ms: i64) {
    let deletions = expired_copies(cluster.image(), now_ms);
    commit(cluster, &CommitTierRequest { broker_id: 1, broker_epoch: 10, deletions, ..Default::default() });
}

fn restoration(cluster: &TestCluster, name: &str) -> RestoreTierRequest {
    let (_, kept) = cluster.image().tiers.restorable().next().expect("a kept copy");
    RestoreTierRequest {
        restores_kept: true,
        topic_name: name.into(),
        topic_id: kept.new_topic_id,
        partitions: kept.partitions.clone(),
        ..Default::default()
    }
}

fn send(cluster: &mut TestCluster, request: &RestoreTierRequest) -> ErrorCode {
    cluster.run(|context| restore_tier(context, request)).error_code.into()
}

/// Adds an erasure in a topic `t` that waits only for the tier.
fn add_erasure(cluster: &mut TestCluster, topic_id: Uuid) {
    add_erasure_in(cluster, "t", topic_id);
}

fn add_erasure_in(cluster: &mut TestCluster, name: &str, topic_id: Uuid) {
    let places = vec![ErasurePlace { node_id: ErasurePlace::TIER, ..Default::default() }];
    cluster.apply(&[
        FeatureLevelRecord { name: ERASURE_VERSION.into(), feature_level: 1 }.into(),
        ErasureRecord { erasure_id: ERASURE, topic_id, topic_name: name.into(), ..Default::default() }.into(),
        ErasureChangeRecord { erasure_id: ERASURE, places, completed_ms: -1 }.into(),
    ]);
}

fn can_confirm(cluster: &TestCluster) -> bool {
    cluster.image().erasures.iter().all(|it| partitions_to_rewrite(cluster.image(), it).is_some())
}

#[test]
fn only_an_explicit_false_ends_the_protection() {
    let cluster = &mut cluster();
    assert_eq!(alter(cluster, "t", "yeoul.deletion.protection=true"), "");
    assert!(alter(cluster, "t", "retention.ms=1").contains("protected"));
    assert!(alter(cluster, "", "log.cleanup.policy=compact").contains("protected"));
    assert_eq!(alter(cluster, "t", "segment.ms=1000"), "");
    let empty = alter_configs_request::AlterConfigsResource {
        resource_type: ResourceType::TOPIC.0,
        resource_name: "t".into(),
        configs: Vec::new(),
    };
    let request = AlterConfigsRequest { resources: vec![empty], validate_only: false };
    assert_eq!(cluster.run(|context| alter_configs(context, &request, Listener::Broker, 0)).responses[0].error_code, 0);
    assert_eq!(delete(cluster), ErrorCode::PolicyViolation);
    assert_eq!(alter(cluster, "t", "yeoul.deletion.protection=false retention.ms=1"), "");
    assert_eq!(delete(cluster), ErrorCode::None);
}

#[test]
fn a_protected_topic_can_begin_its_lookups_but_not_end_them() {
    let cluster = &mut cluster();
    assert_eq!(alter(cluster, "t", "cleanup.policy=compact,delete retention.bytes=1000"), "");
    assert_eq!(alter(cluster, "t", "yeoul.deletion.protection=true"), "");
    assert_eq!(alter(cluster, "t", "yeoul.get.enable=true"), "");
    assert!(alter(cluster, "t", "yeoul.get.enable=false").contains("protected"));
}

fn add_topic(cluster: &mut TestCluster, name: &str, partitions: i32) {
    let topic_id = Uuid([3; 16]);
    cluster.apply(&[TopicRecord { name: name.into(), topic_id }.into()]);
    for partition_id in 0..partitions {
        let partition = PartitionRecord { topic_id, partition_id, leader: 1, ..Default::default() };
        cluster.apply(&[PartitionRecord { replicas: vec![1], isr: vec![1], ..partition }.into()]);
    }
}

#[test]
fn the_schemas_and_the_state_of_coordinators_get_no_retention_by_default() {
    for (name, own, harmless, harmful) in [
        ("_schemas", "cleanup.policy=compact", "retention.ms=1", "cleanup.policy=delete"),
        ("__consumer_offsets", "cleanup.policy=compact", "segment.ms=1000", "cleanup.policy=compact,delete"),
        ("__transaction_state", "cleanup.policy=compact", "retention.bytes=1", "cleanup.policy=delete"),
        ("__share_group_state", "retention.ms=-1", "cleanup.policy=delete", "retention.bytes=1"),
    ] {
        let cluster = &mut cluster();
        add_topic(cluster, name, 1);
        assert_eq!(alter(cluster, name, own), "");
        assert_eq!(alter(cluster, name, harmless), "");
        assert!(alter(cluster, name, harmful).contains("protected"), "{name}");

        // The older request deletes each setting that it omits.
        let resource = alter_configs_request::AlterConfigsResource {
            resource_type: ResourceType::TOPIC.0,
            resource_name: name.into(),
            configs: Vec::new(),
        };
        let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
        let response = cluster.run(|context| alter_configs(context, &request, Listener::Broker, 0));
        assert_eq!(response.responses[0].error_code, ErrorCode::PolicyViolation.code(), "{name}");

        assert_eq!(alter(cluster, name, &format!("{harmful} yeoul.deletion.protection=false")), "");
    }
}

#[test]
fn the_schemas_and_the_topics_of_coordinators_are_protected_by_default() {
    let is_deleted = |mut cluster: TestCluster, name: &str, partitions, settings| {
        add_topic(&mut cluster, name, partitions);
        assert_eq!(alter(&mut cluster, name, settings), "");
        let request = DeleteTopicsRequest { topic_names: vec![name.into()], ..Default::default() };
        cluster.run(|context| delete_topics(context, &request, 5)).responses[0].error_code == 0
    };
    for name in ["_schemas", "__consumer_offsets", "__transaction_state", "__share_group_state"] {
        assert!(!is_deleted(cluster(), name, 1, ""));
        assert!(!is_deleted(with_backup(), name, 1, ""));
        assert!(!is_deleted(deleted(), name, 1, ""));
        assert!(is_deleted(deleted(), name, 1, "yeoul.deletion.protection=false"));
    }
    assert!(is_deleted(deleted(), "_schemas", 2, ""));
    assert!(!is_deleted(deleted(), "_schemas", 2, "yeoul.registry.highest.id=1"));
}

#[test]
fn the_backup_of_a_topic_that_becomes_tiered_stays_until_its_deadline() {
    let cluster = &mut cluster();
    assert_eq!(alter(cluster, "t", "yeoul.backup.enable=true"), "");
    let generation = cluster.image().tiers.generation(TOPIC).expect("a backup");
    assert_eq!(commit(cluster, &CommitTierRequest { generation, ..upload("", "a", 0, 5) }), ErrorCode::None);
    let end = TierTopicRecord { topic_id: TOPIC, generation, is_tiered: false, is_backup: false };
    let begin = TierTopicRecord { generation: generation + 1, is_tiered: true, ..end };
    let switch = [end, begin].map(MetadataRecord::from);
    cluster.run(|context| Decision { records: keep_copies(context, switch.to_vec(), 0), reply: () });

    expire(cluster, DEADLINE_MS - 1);
    assert!(sweep(cluster, DEADLINE_MS).is_empty());
    assert_eq!(restoration(cluster, "u").partitions[0].pointer.end, 5);
}

#[test]
fn nothing_is_kept_without_the_backup_or_with_a_retention_of_0() {
    let mut brief = with_backup();
    set(&mut brief, "yeoul.backup.deleted.retention.ms", "0");
    for mut cluster in [tiered(), brief] {
        delete(&mut cluster);
        assert_eq!(sweep(&mut cluster, 0), [0]);
    }
}

#[test]
fn a_copy_is_deleted_only_after_its_expiry_and_with_its_unfinished_restore() {
    let cluster = &mut deleted();
    let request = restoration(cluster, "t");
    expire(cluster, DEADLINE_MS - 1);
    assert!(sweep(cluster, DEADLINE_MS).is_empty() && !lowers(cluster, 3));
    expire(cluster, DEADLINE_MS);
    assert_eq!(send(cluster, &request), ErrorCode::ResourceNotFound);
    assert_eq!(sweep(cluster, DEADLINE_MS).len(), 2);
    assert_eq!(cluster.image().tiers.kept().count(), 0);
}

#[test]
fn half_a_deletion_never_deletes_the_folder_of_a_live_topic() {
    let cluster = &mut with_backup();
    cluster.run(|context| {
        let mut records = keep_copies(context, vec![RemoveTopicRecord { topic_id: TOPIC }.into()], 0);
        records.truncate(1);
        Decision { records, reply: () }
    });
    expire(cluster, DEADLINE_MS);
    assert!(sweep(cluster, DEADLINE_MS).is_empty());
    set(cluster, "yeoul.backup.deleted.retention.ms", "0");
    delete(cluster);
    assert_eq!(sweep(cluster, 0), [0], "the deadline of the failed deletion has no effect");
}

fn set_elr(cluster: &mut TestCluster, elr: Vec<i32>) {
    let partition = cluster.image().topics.by_id(TOPIC).and_then(|topic| topic.partition(0));
    let old = partition.expect("the topic exists").to_record(TOPIC, 0);
    let partition_epoch = old.partition_epoch + 1;
    cluster.apply(&[PartitionRecord { eligible_leader_replicas: Some(elr), partition_epoch, ..old }.into()]);
}

#[test]
fn a_replica_that_is_fenced_after_the_purge_still_learns_of_its_missed_load() {
    let tier_id = Uuid([9; 16]);
    let restored = restored_generation(tier_id);
    let cases = [(restored, "0", 5), (restored, "1", 5), (restored, "0", 0), (restored, "1", 0), (0, "0", 5)];
    for (generation, retention_ms, records) in cases {
        let had_load = generation == restored && records > 0;
        let cluster = &mut cluster();
        let begin = TierTopicRecord { topic_id: TOPIC, generation, is_tiered: true, is_backup: true };
        let end = TierTopicRecord { is_tiered: false, ..begin };
        let feature = FeatureLevelRecord { name: TIER_VERSION.into(), feature_level: 2 };
        cluster.apply(&[feature.into(), TierIdRecord { tier_id, ..Default::default() }.into(), begin.into()]);
        let pointer = TierPointer { end: records, ..Default::default() };
        cluster.apply(&[TierPointerRecord { topic_id: TOPIC, partition: 0, pointer }.into()]);
        set(cluster, "yeoul.backup.deleted.retention.ms", retention_ms);
        cluster.run(|context| Decision { records: keep_copies(context, vec![end.clone().into()], 0), reply: () });
        expire(cluster, 1);
        set_elr(cluster, vec![0]);
        assert!(sweep(cluster, 1).contains(&generation), "the objects do not wait");
        assert_eq!(may_have_missed_load(cluster.image(), TOPIC, 0), had_load);
        sweep(cluster, DEADLINE_MS);
        assert_eq!(may_have_missed_load(cluster.image(), TOPIC, 0), had_load);
        assert!(generation != restored || !lowers(cluster, 3));
        set_elr(cluster, Vec::new());
        // After a power failure of all nodes, an absent replica is still in the ISR.
        sweep(cluster, 2 * DEADLINE_MS);
        assert_eq!(may_have_missed_load(cluster.image(), TOPIC, 0), had_load);
        assert!(!may_have_missed_load(cluster.image(), TOPIC, 1), "a later partition has no load");
        assert!(generation != restored || !lowers(cluster, 2));
        delete(cluster);
        sweep(cluster, 3 * DEADLINE_MS);
        assert!(!may_have_missed_load(cluster.image(), TOPIC, 0));
    }
}

#[test]
fn the_copy_of_an_ended_backup_stays_while_an_eligible_replica_is_absent() {
    let cluster = &mut cluster();
    let begin = TierTopicRecord { topic_id: TOPIC, generation: 0, is_tiered: true, is_backup: true };
    let end = TierTopicRecord { is_tiered: false, ..begin };
    cluster.apply(&[FeatureLevelRecord { name: TIER_VERSION.into(), feature_level: 2 }.into(), begin.into()]);
    set(cluster, "yeoul.backup.deleted.retention.ms", "0");
    set_elr(cluster, vec![0]);
    cluster.run(|context| Decision { records: keep_copies(context, vec![end.clone().into()], 0), reply: () });
    let purge = RestoreTierRequest { purges_kept: true, ..restoration(cluster, "t") };
    assert_eq!(send(cluster, &purge), ErrorCode::PolicyViolation);
    assert!(expired_copies(cluster.image(), DEADLINE_MS).is_empty());
    set_elr(cluster, Vec::new());
    assert_eq!(expired_copies(cluster.image(), DEADLINE_MS).len(), 1);
}

#[test]
fn a_restore_can_be_repeated_but_never_reuses_the_id_of_a_deleted_topic() {
    let cluster = &mut deleted();
    let first = restoration(cluster, "t");
    let renamed = restoration(cluster, "u");
    assert_eq!([send(cluster, &first), send(cluster, &first)], [ErrorCode::None; 2]);
    assert_eq!(send(cluster, &renamed), ErrorCode::TopicAlreadyExists);
    delete(cluster);
    let second = restoration(cluster, "t");
    assert!(![TOPIC, first.topic_id].contains(&second.topic_id));
    assert_eq!(send(cluster, &second), ErrorCode::None);
    assert_eq!(send(cluster, &RestoreTierRequest { purges_kept: true, ..second }), ErrorCode::None);
    assert_eq!(sweep(cluster, 0), [0]);
}

#[test]
fn an_erasure_waits_until_the_objects_of_each_copy_with_its_name_are_deleted() {
    for topic_id in [TOPIC, Uuid([3; 16])] {
        let cluster = &mut deleted();
        add_erasure(cluster, topic_id);
        assert!(!can_confirm(cluster));
        expire(cluster, DEADLINE_MS);
        assert!(!can_confirm(cluster));
        sweep(cluster, DEADLINE_MS);
        assert!(can_confirm(cluster));
    }
}

#[test]
fn a_restore_must_apply_each_erasure_and_the_receipt_of_a_later_one_names_it() {
    let cluster = &mut deleted();
    add_erasure(cluster, TOPIC);
    let request = restoration(cluster, "u");
    assert_eq!(send(cluster, &request), ErrorCode::InvalidRequest);
    assert_eq!(
        send(cluster, &RestoreTierRequest { applied_erasures: vec![ERASURE], ..request.clone() }),
        ErrorCode::None
    );
    let place = &cluster.image().erasures.get(ERASURE).unwrap().places[&ErasurePlace::RESTORED];
    assert!(place.obstacle.contains(&request.topic_id.to_string()));
}

#[test]
fn the_list_for_one_topic_shows_no_other_copy() {
    let cluster = &mut deleted();
    for (name, copies) in [("", 1), ("t", 1), ("other", 0)] {
        let request = RestoreTierRequest { lists_kept: true, topic_name: name.into(), ..Default::default() };
        assert_eq!(cluster.run(|context| restore_tier(context, &request)).kept.len(), copies);
    }
}

const TENANT: Requester<'static> = Requester { principal: "User:tenant", is_administrator: false };

/// Begins and ends the backup of `t`, until the controller refuses that. Returns the number of successes.
fn end_backups(cluster: &mut TestCluster, requester: Requester<'_>) -> usize {
    cluster.apply(&[FeatureLevelRecord { name: TIER_VERSION.into(), feature_level: 2 }.into()]);
    for count in 0..1000 {
        let generation = cluster.image().tiers.deletions().count() as i64;
        let begin = TierTopicRecord { topic_id: TOPIC, generation, is_tiered: true, is_backup: true };
        let end = TierTopicRecord { is_tiered: false, ..begin };
        cluster.apply(&[begin.into()]);
        let mut records = cluster
            .run(|context| Decision { records: Vec::new(), reply: keep_copies(context, vec![end.clone().into()], 0) });
        if charge_copies(cluster.image(), &mut records, requester).is_err() {
            return count;
        }
        cluster.apply(&records);
    }
    panic!("no limit applies");
}

#[test]
fn a_name_has_a_limited_number_of_copies_and_none_is_pushed_out() {
    let cluster = &mut cluster();
    assert_eq!(end_backups(cluster, TENANT), 20);
    assert_eq!(end_backups(cluster, Requester::administrator("User:admin")), 80);
    set(cluster, "yeoul.backup.deleted.retention.ms", "0");
    assert_eq!(end_backups(cluster, TENANT), 100, "folders without a kept copy have a limit too");
    assert_eq!(cluster.image().tiers.restorable().count(), 100);
}

#[test]
fn the_copies_of_one_principal_leave_room_for_others() {
    let cluster = &mut cluster();
    for number in 0..140 {
        set(cluster, &format!("long.{number}"), &"0".repeat(30_000));
    }
    assert_eq!(end_backups(cluster, TENANT), 7);
    assert_eq!(end_backups(cluster, Requester { principal: "User:shop", ..TENANT }), 3);
}

#[test]
fn an_erasure_waits_for_no_copy_that_has_its_topic_only_as_a_prefix_or_an_indirect_source() {
    for (source, value, waits) in [("u", "true", true), ("*", "true", false), ("u", "indirect", false)] {
        let cluster = &mut with_backup();
        let registration = ConfigRecord {
            resource_type: ResourceType::COPY.0,
            resource_name: TOPIC.to_string(),
            name: source.into(),
            value: Some(value.into()),
        };
        cluster.apply(&[registration.into()]);
        delete(cluster);
        add_erasure_in(cluster, "u", Uuid([3; 16]));
        assert_eq!(!can_confirm(cluster), waits, "{source} {value}");
    }
}

#[test]
fn an_erasure_under_the_new_name_of_a_restored_topic_waits_for_its_source() {
    let cluster = &mut deleted();
    let request = restoration(cluster, "u");
    assert_eq!(send(cluster, &request), ErrorCode::None);
    add_erasure_in(cluster, "u", request.topic_id);
    assert!(!can_confirm(cluster));
}
