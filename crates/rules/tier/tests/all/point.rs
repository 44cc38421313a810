use std::collections::BTreeMap;

use metadata::{Delta, Image};
use protocol::messages::{
    MetadataRecord, PartitionRecord, TierCut, TierEpoch, TierGroup, TierGroupOffset, TierManifest, TierObject,
    TierPartitionId, TierPendingOffset, TierPoint, TierPointPart, TierPointTopic, TierTailBackup, TierTopicRecord,
    TopicRecord,
};
use protocol::{PartitionId, Uuid};
use tier::ManifestName;
use tier::backup::{BackupName, garbage};
use tier::point::{self, CopyLimits, CutState, Leadership};
use tier::restore::Plan;
use tier::tail_backups::TailBackupName;

const ORDERS: Uuid = Uuid([1; 16]);
const FIRST_COPY: Uuid = Uuid([2; 16]);
const OFFSETS: Uuid = Uuid([3; 16]);
const TRANSACTIONS: Uuid = Uuid([4; 16]);
const SHARES: Uuid = Uuid([5; 16]);
const EXCLUDED: Uuid = Uuid([6; 16]);

/// Each topic has one partition.
fn image() -> Image {
    let topics = [
        ("orders", ORDERS, Some(0)),
        ("first-copy", FIRST_COPY, Some(1)),
        ("__consumer_offsets", OFFSETS, None),
        ("__transaction_state", TRANSACTIONS, None),
        ("__share_group_state", SHARES, None),
        ("excluded", EXCLUDED, None),
    ];
    let mut records: Vec<MetadataRecord> = Vec::new();
    for (name, topic_id, generation) in topics {
        records.push(TopicRecord { name: name.to_owned(), topic_id }.into());
        records.push(PartitionRecord { topic_id, partition_id: 0, replicas: vec![1], ..Default::default() }.into());
        if let Some(generation) = generation {
            records.push(TierTopicRecord { topic_id, generation, is_tiered: true, is_backup: true }.into());
        }
    }

    let mut image = Image::default();
    for record in &records {
        image.apply(record, &mut Delta::default()).expect("the records are valid");
    }
    image
}

fn part(topic_id: Uuid) -> TierPointPart {
    TierPointPart { cut: TierCut { topic_id, end_offset: 9, ..Default::default() }, ..Default::default() }
}

fn assemble(parts: Vec<TierPointPart>, previous: &TierPoint) -> TierPoint {
    let parts = BTreeMap::from_iter(parts.into_iter().map(|it| (PartitionId::new(it.cut.topic_id, 0), it)));
    point::assemble(&image(), parts, previous)
}

fn offset(offset: i64) -> TierGroupOffset {
    TierGroupOffset { topic: "orders".into(), topic_id: ORDERS, offset, ..Default::default() }
}

fn group(id: &str, at: i64) -> TierGroup {
    TierGroup { group_id: id.into(), offsets: vec![offset(at)] }
}

fn epochs(starts: &[(i32, i64)]) -> Vec<TierEpoch> {
    starts.iter().map(|&(epoch, start_offset)| TierEpoch { epoch, start_offset }).collect()
}

fn cut(start_offset: i64, stable_offset: i64, end_offset: i64) -> TierCut {
    TierCut { start_offset, stable_offset, end_offset, epochs: epochs(&[(1, 0)]), ..Default::default() }
}

/// The objects have the offsets from 10 to 40, and a tail backup has those up to 50.
fn plan() -> Plan {
    let objects = [10, 20, 30].map(|at| TierObject { base_offset: at, end_offset: at + 10, ..Default::default() });
    Plan {
        name: ManifestName { number: 1, leader_epoch: 1, random: 0 },
        manifest: TierManifest { objects: objects.into(), epochs: epochs(&[(1, 10)]), ..Default::default() },
        tail_backups: vec![TailBackupName { base_offset: 40, end_offset: 50, last_epoch: 1, leader_epoch: 1 }],
        newest_tail_backup: TierTailBackup::default(),
        stored_end: 50,
    }
}

#[test]
fn a_round_reads_the_coordinators_but_no_first_copy_and_no_excluded_topic() {
    let read = Vec::from_iter(point::leaders(&image()).into_keys().map(|PartitionId { topic_id, .. }| topic_id));
    assert_eq!(read, [ORDERS, OFFSETS, TRANSACTIONS, SHARES]);
}

#[test]
fn a_new_partition_and_a_new_leader_concern_a_round_but_a_deleted_topic_does_not() {
    let [same, elected, deleted, created] = [1, 2, 3, 4].map(|id| PartitionId::new(Uuid([id; 16]), 0));
    let led = |epoch| Leadership { broker: Some(1), epoch };
    let mut asked = BTreeMap::from([(same, led(0)), (elected, led(0)), (deleted, led(0))]);
    let current = BTreeMap::from([(same, led(0)), (elected, led(1)), (created, led(0))]);

    assert_eq!(point::keep_unchanged(&mut asked, &current), [elected, created]);
    assert_eq!(Vec::from_iter(asked.into_keys()), [same]);
}

#[test]
fn a_point_is_late_after_ten_minutes_but_never_within_two_intervals() {
    assert_eq!([600_000, 600_001].map(|age_ms| point::is_late(age_ms, 50_000)), [false, true]);
    assert_eq!([7_200_000, 7_200_001].map(|age_ms| point::is_late(age_ms, 3_600_000)), [false, true]);
}

#[test]
fn only_a_decided_commit_moves_the_offset_of_a_group() {
    let pending = |id: &str, producer_id| TierPendingOffset { group_id: id.into(), producer_id, offset: offset(8) };
    let groups = vec![group("decided", 3), group("open", 3)];
    let pending_offsets = vec![pending("decided", 70), pending("open", 71), pending("new", 70)];
    let offsets = TierPointPart { groups, pending_offsets, ..part(OFFSETS) };
    let transactions = TierPointPart { committing_producers: vec![70], ..part(TRANSACTIONS) };

    let point = assemble(vec![offsets, transactions], &TierPoint::default());
    assert_eq!(point.groups, [group("decided", 8), group("new", 8), group("open", 3)]);
}

#[test]
fn a_growing_log_of_a_coordinator_changes_no_point() {
    let with_end = |end_offset| {
        let offsets = TierPointPart { cut: TierCut { end_offset, ..part(OFFSETS).cut }, ..Default::default() };
        assemble(vec![part(ORDERS), offsets], &TierPoint::default())
    };
    assert_eq!(with_end(1), with_end(2));
}

#[test]
fn the_start_offsets_of_a_stuck_share_coordinator_stay() {
    let previous = TierPoint { share_groups: vec![group("jobs", 4)], ..Default::default() };
    let stuck = assemble(vec![part(ORDERS), part(OFFSETS), part(TRANSACTIONS)], &previous);
    assert_eq!(stuck.share_groups, previous.share_groups);
    assert_eq!(point::stuck_internal_partitions(&stuck), ["__share_group_state-0"]);
    assert!(assemble(vec![part(SHARES)], &previous).share_groups.is_empty());
}

#[test]
fn a_restore_names_the_schemas_if_a_point_lacks_their_backup() {
    let topic_id = Uuid([7; 16]);
    let topics = vec![TierPointTopic { topic_id, name: "_schemas".into(), partition_count: 1 }];
    let point = TierPoint { topics, stuck: vec![TierPartitionId { topic_id, partition: 0 }], ..Default::default() };
    assert_eq!(point::stuck_internal_partitions(&point), ["_schemas-0"]);
}

#[test]
fn a_younger_partition_is_empty_but_an_omitted_one_has_no_cut() {
    let point = assemble([ORDERS, OFFSETS, TRANSACTIONS, SHARES].map(part).into(), &TierPoint::default());
    let ids = [
        PartitionId::new(ORDERS, 0),
        PartitionId::new(ORDERS, 1),
        PartitionId::new(Uuid([9; 16]), 0),
        PartitionId::new(FIRST_COPY, 0),
    ];
    assert_eq!(ids.map(|id| point::cut_of(&point, id).map(|it| it.end_offset)), [Some(9), Some(0), Some(0), None]);
    assert_eq!(point::first_omitted(&image(), &point), Some(PartitionId::new(FIRST_COPY, 0)));
}

#[test]
fn a_cut_waits_for_the_tail_backups_and_is_lost_after_a_gap_or_a_later_compaction() {
    let state = |intact_start, compacted_end, stored_end| {
        CopyLimits { intact_start, compacted_end, lacks_history: false }.state_of(&cut(10, 20, 20), stored_end)
    };
    assert_eq!([state(10, 20, None), state(10, 20, Some(19))], [CutState::Waiting; 2]);
    assert_eq!(state(10, 20, Some(20)), CutState::Stored);
    assert_eq!([state(11, 20, Some(20)), state(10, 21, Some(20))], [CutState::Lost; 2]);
}

#[test]
fn a_cut_has_the_epoch_of_its_last_record_and_that_of_its_leader() {
    let log = || epochs(&[(1, 0), (2, 10), (3, 20)]);
    assert_eq!(point::epochs_of_cut(log(), 20, 30, 4), epochs(&[(2, 10), (3, 20), (4, 30)]));
    assert_eq!(point::epochs_of_cut(log(), 35, 30, 3), epochs(&[(3, 20)]));
}

#[test]
fn a_partition_returns_only_if_the_store_has_both_ends_of_its_cut() {
    let cuts = [(10, 25), (15, 50), (45, 50), (9, 25), (10, 51), (60, 60), (-1, -1), (30, 20)];
    let returns = cuts.map(|(start, end)| point::can_return(&plan(), &cut(start, end, end)));
    assert_eq!(returns, [true, true, true, false, false, true, false, false]);
}

#[test]
fn a_partition_does_not_return_to_a_cut_before_its_full_copy() {
    let mut plan = plan();
    plan.manifest.compacted_end = 45;
    assert_eq!([44, 45].map(|end| point::can_return(&plan, &cut(10, end, end))), [false, true]);
}

#[test]
fn a_partition_does_not_return_to_records_that_an_unclean_leader_has_replaced() {
    let mut plan = plan();
    plan.manifest.epochs = epochs(&[(1, 10), (2, 25)]);
    assert_eq!([25, 26, 45].map(|end| point::can_return(&plan, &cut(10, end, end))), [true, false, false]);
}

#[test]
fn only_the_objects_below_the_last_stable_offset_are_copied_whole() {
    let mut plan = plan();
    let unstable = point::narrow(&mut plan, &cut(12, 22, 30));
    let bases = |objects: &[TierObject]| Vec::from_iter(objects.iter().map(|it| it.base_offset));
    assert_eq!((bases(&plan.manifest.objects), bases(&unstable)), (vec![10], vec![20]));
    assert_eq!((plan.manifest.log_start_offset, plan.tail_backups.len()), (12, 0));
}

#[test]
fn the_two_newest_points_stay_and_displace_no_offsets() {
    let points = [9, 10, 11].map(|number| BackupName::of_point(number).to_string());
    let keys = points.into_iter().chain(["groups-0.1.5".to_owned()]).collect();
    assert_eq!(garbage(keys), ["point.0.9"]);
}
