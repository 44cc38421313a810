//! When local segments, tail backups and whole folders may be deleted.

use metadata::{Delta, Image, Tiers};
use protocol::Uuid;
use protocol::messages::{MetadataRecord, TierDeletionRecord, TierIdRecord, TierPointer, TierTopicRecord, TopicRecord};
use tier::deletion::{may_delete_backups, may_delete_topic};
use tier::manifests::may_replace_damaged;
use tier::retention::{local_deletion_limit, start_after_deletion};
use tier::tail_backups::DeletionSchedule;

const TOPIC: Uuid = Uuid([2; 16]);

fn pointer(start: i64) -> TierPointer {
    TierPointer { start, end: 10, ..TierPointer::default() }
}

fn on(generation: i64) -> MetadataRecord {
    TierTopicRecord { topic_id: TOPIC, generation, is_tiered: true, is_backup: false }.into()
}

fn off(generation: i64) -> MetadataRecord {
    TierTopicRecord { topic_id: TOPIC, generation, is_tiered: false, is_backup: false }.into()
}

fn tiers(records: &[MetadataRecord]) -> Tiers {
    let mut image = Image::default();
    let topic = MetadataRecord::from(TopicRecord { name: "t".into(), topic_id: TOPIC });
    for record in std::iter::once(&topic).chain(records) {
        image.apply(record, &mut Delta::default()).expect("the topic exists");
    }
    image.tiers
}

#[test]
fn the_current_metadata_must_confirm_the_deletion_of_a_folder() {
    let seen = tiers(&[on(0), off(0)]);
    let deletion = TierDeletionRecord { topic_id: TOPIC, generation: 0, ..Default::default() };
    let new_id = TierIdRecord { tier_id: Uuid([9; 16]), ..Default::default() };
    let cases = [
        ("nothing has changed", vec![on(0), off(0)], true, true),
        ("the topic has a new folder", vec![on(0), off(0), on(1)], true, false),
        ("the topic uses this folder", vec![on(0)], false, false),
        ("another folder is deleted", vec![on(1), off(1)], false, true),
        ("the tier has a new id", vec![on(0), off(0), new_id.into()], false, true),
    ];
    for (case, records, deletes_topic, deletes_backups) in cases {
        let current = tiers(&records);
        assert_eq!(may_delete_topic(&seen, &current, &deletion), deletes_topic, "{case}");
        assert_eq!(may_delete_backups(&current), deletes_backups, "{case}");
    }
}

#[test]
fn local_retention_waits_until_the_broker_has_seen_the_store() {
    let cases = [("seen", 0, true, Some(10)), ("not seen", 9, false, None), ("an empty tier", 10, false, Some(10))];
    for (case, start, has_seen_manifest, expected) in cases {
        assert_eq!(local_deletion_limit(&pointer(start), has_seen_manifest), expected, "{case}");
    }
}

#[test]
fn delete_records_uses_the_local_start_only_for_the_first_pointer() {
    let cases = [
        ("inside the tier", 5, Some(0), 5),
        ("below the tier", 5, Some(7), 7),
        ("no pointer, below the log", 5, None, 10),
        ("no pointer, inside the log", 15, None, 15),
    ];
    for (case, offset, pointer_start, expected) in cases {
        assert_eq!(start_after_deletion(offset, pointer_start, 10), expected, "{case}");
    }
}

#[test]
fn a_damaged_manifest_stays_while_the_tier_has_a_record() {
    for (start, expected) in [(0, false), (9, false), (10, true)] {
        assert_eq!(may_replace_damaged(&pointer(start)), expected, "start {start}");
    }
}

#[test]
fn a_leader_deletes_tail_backups_once_and_one_round_late() {
    let mut schedule = DeletionSchedule::default();
    for (tier_end, expected) in [(10, None), (20, Some(10)), (20, Some(20)), (20, None), (30, None), (30, Some(30))] {
        assert_eq!(schedule.due_below(), expected, "{schedule:?}");
        schedule.note_round(&TierPointer { start: 0, end: tier_end, ..Default::default() }, 0);
    }
}

#[test]
fn expired_tail_backups_stay_until_a_manifest_has_the_new_start() {
    let mut schedule = DeletionSchedule::default();
    for (start, trimmed_below, expected) in
        [(13, 0, None), (13, 0, None), (16, 13, Some(13)), (16, 13, None), (16, 16, Some(16))]
    {
        schedule.note_round(&TierPointer { start, end: start, ..Default::default() }, trimmed_below);
        assert_eq!(schedule.due_below(), expected, "{schedule:?}");
    }
}
