//! Tail backups, metadata backups, and the search for erased records.

use config::BrokerConfig;
use metadata::{Delta, Image, MetadataVersion, ResourceType};
use protocol::Uuid;
use protocol::messages::*;
use protocol::records::ErasedRecords;
use tier::tail_backups::{self, TailBackupName};
use tier::{Folder, backup, erasure};

fn tail_backup(base_offset: i64, end_offset: i64, last_epoch: i32, leader_epoch: i32) -> TailBackupName {
    TailBackupName { base_offset, end_offset, last_epoch, leader_epoch }
}

/// An unclean leader has started epoch 2 at offset 15.
fn epochs() -> [TierEpoch; 2] {
    [(1, 0), (2, 15)].map(|(epoch, start_offset)| TierEpoch { epoch, start_offset })
}

#[test]
fn the_chain_follows_the_last_leader_and_ends_at_a_gap() {
    let names = [
        tail_backup(0, 10, 1, 1),
        tail_backup(10, 20, 1, 1),
        tail_backup(20, 90, 1, 1),
        tail_backup(10, 20, 2, 2),
        tail_backup(21, 30, 2, 2),
    ];
    assert_eq!(tail_backups::newest(&names), Some(names[4]));
    assert_eq!(tail_backups::chain(&names, 5, 1, &epochs()), [names[0], names[3]]);
    assert_eq!(tail_backups::chain(&names, 17, 3, &epochs()), [], "the tier has the records of a later leader");
}

#[test]
fn a_new_leader_continues_the_tail_backups_of_its_log_and_skips_only_a_large_history() {
    let continuation = |names: &[TailBackupName], bytes| tail_backups::continuation(names, &epochs(), 7, 0..50, bytes);
    assert_eq!(continuation(&[tail_backup(0, 10, 1, 1), tail_backup(10, 20, 1, 1)], 1 << 40), 10);
    assert_eq!([continuation(&[], 1 << 20), continuation(&[], 1 << 40)], [0, 50]);
    assert_eq!(continuation(&[tail_backup(50, 60, 2, 2)], 1 << 40), 60);
    assert_eq!(tail_backups::continuation(&[], &epochs(), 0, 0..50, 1 << 40), 0, "this topic was always tiered");
}

#[test]
fn a_skipped_history_needs_its_uploads_also_after_an_election() {
    let skipped_end = |names: &[TailBackupName], next| tail_backups::skipped_end(names, &epochs(), 0..50, next);
    assert_eq!([skipped_end(&[], 0), skipped_end(&[tail_backup(0, 10, 1, 1)], 10)], [0, 0]);
    assert_eq!([skipped_end(&[], 50), skipped_end(&[tail_backup(50, 60, 2, 2)], 60)], [50, 50]);
}

fn defaults() -> BrokerConfig {
    BrokerConfig::new(&BrokerConfig::standalone("/data".as_ref())).expect("valid defaults").0
}

#[test]
fn an_interval_and_the_loss_of_a_leader_that_is_also_the_controller_fit_into_70_seconds() {
    use config::keys::broker::*;
    let config = defaults();
    let waits = [CONTROLLER_QUORUM_FETCH_TIMEOUT_MS, CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS, BROKER_SESSION_TIMEOUT_MS];
    let failover_ms = waits.map(|key| config.get(key) as u64).iter().sum::<u64>();
    let upload_ms = 5_000;
    assert!(config.tier.backup_interval_ms + failover_ms + upload_ms <= 70_000);
}

#[test]
fn the_longest_names_of_a_user_and_of_a_setting_fit_into_a_backup() {
    let name = "가".repeat(32_767 / 3);
    let image = with(image(), [setting(&name), UserScramCredentialRecord { name, ..Default::default() }.into()]);
    let sealed = tier::seal(&backup::of_image(&image, &defaults(), 0).unwrap());
    assert_eq!(tier::unseal::<TierMetadata>(sealed).unwrap().omitted.len(), 2);
}

#[test]
fn a_tail_backup_is_garbage_only_if_the_tier_has_all_its_records() {
    let key = tail_backup(3, 10, -1, 1).key(&Folder::new("c", Uuid::ZERO, 0, 0));
    assert_eq!(
        [&key, &format!("{key}#1")].map(|it| TailBackupName::parse(it)),
        [Some(tail_backup(3, 10, -1, 1)), None]
    );
    assert!(
        !tail_backups::is_garbage(&key, 9)
            && tail_backups::is_garbage(&key, 10)
            && tail_backups::is_garbage(&(key + "#1"), 10)
    );
}

#[test]
fn the_late_backup_of_a_former_writer_is_garbage() {
    let keys = [
        "metadata.9.500",
        "metadata.10.8#1",
        "metadata.10.9",
        "metadata.10.10",
        "metadata.11.0#1",
        "groups-3.0.1",
        "x",
    ];
    assert_eq!(backup::garbage(keys.map(String::from).into()), keys[..2]);
}

fn with(mut image: Image, records: impl IntoIterator<Item = MetadataRecord>) -> Image {
    for record in records {
        image.apply(&record, &mut Delta::default()).expect("a valid record");
    }
    image
}

fn setting(name: &str) -> MetadataRecord {
    let resource_type = ResourceType::BROKER.0;
    let value = Some("1".into());
    ConfigRecord { resource_type, resource_name: String::new(), name: name.into(), value }.into()
}

fn image() -> Image {
    let feature_level = MetadataVersion::parse("4.0").expect("a release").0;
    let records = [
        FeatureLevelRecord { name: "metadata.version".into(), feature_level }.into(),
        TopicRecord { name: "t".into(), ..Default::default() }.into(),
        TierTopicRecord { is_tiered: true, ..Default::default() }.into(),
        TierPointerRecord::default().into(),
        ProducerIdsRecord { next_producer_id: 7, ..Default::default() }.into(),
        ErasureRecord::default().into(),
        setting("log.retention.ms"),
    ];
    with(Image::default(), records)
}

#[test]
fn a_backup_has_the_image_without_its_secrets() {
    let settings = ["listener.name.a.ssl.key.password", "rsm.config.secret_access_key", "unknown"].map(setting);
    let credentials = [UserScramCredentialRecord::default().into(), DelegationTokenRecord::default().into()];
    let stored = backup::of_image(&with(with(image(), settings), credentials), &defaults(), 0).unwrap();
    let compaction = [
        ("cleanup.policy", "delete"),
        ("delete.retention.ms", "86400000"),
        ("max.compaction.lag.ms", "9223372036854775807"),
        ("min.compaction.lag.ms", "0"),
    ];
    let compaction = compaction.map(|(name, value)| {
        MetadataRecord::from(ConfigRecord {
            resource_type: ResourceType::TOPIC.0,
            resource_name: backup::DEFAULTS_TOPIC.into(),
            name: name.into(),
            value: Some(value.into()),
        })
    });
    assert_eq!((backup::image_of(&stored), stored.omitted.len()), (Ok(with(image(), compaction)), 5));
}

#[test]
fn a_backup_has_the_cleanup_policy_of_the_brokers_file() {
    let mut file = BrokerConfig::standalone("/data".as_ref());
    file.set("log.cleanup.policy", "compact");
    let stored = backup::of_image(&image(), &BrokerConfig::new(&file).unwrap().0, 0).unwrap();
    let restored = backup::image_of(&stored).unwrap();
    let policy = restored.configs.of_topic(backup::DEFAULTS_TOPIC).text(config::keys::topic::CLEANUP_POLICY);
    assert_eq!(policy, Some("compact"));
}

#[test]
fn a_new_pointer_can_wait_for_its_backup_but_settings_and_erasures_cannot() {
    let pointer = TierPointerRecord { partition: 1, ..Default::default() };
    let erasure = ErasureRecord { erasure_id: Uuid([1; 16]), ..Default::default() };
    let changes = [pointer.into(), erasure.into(), setting("log.retention.bytes")];
    assert_eq!(changes.map(|record| backup::is_urgent(&image(), &with(image(), [record]))), [false, true, true]);
}

#[test]
fn an_erasure_searches_only_its_files_and_those_that_can_begin_inside_a_batch() {
    let erased = ErasedRecords::new(Uuid::ZERO, &[4, 20].map(|offset| ErasureEntry { offset, ..Default::default() }));
    let ranges = [(5, 10), (10, 20), (20, 30), (30, 40)];
    let objects = ranges.map(|(base_offset, end_offset)| TierObject { base_offset, end_offset, ..Default::default() });
    let manifest = TierManifest { objects: objects.to_vec(), ..Default::default() };
    assert_eq!(erasure::affected_objects(&manifest, &erased), [(0, &objects[0]), (20, &objects[2])]);
    let keys = ranges.map(|(base, end)| format!("{base}.{end}.0.0.piece#1"));
    assert_eq!(erasure::affected_tail_backups(keys.to_vec(), &erased), [&*keys[0], &keys[2]]);
}
