//! The decisions of a leader: manifests, garbage, outdated pointers, retention and its timers.

use protocol::Uuid;
use protocol::messages::{TierEpoch, TierManifest, TierObject, TierPointer};
use tier::manifests::{Listing, append, dropped_keys, end_of_gap, needs_trim, pointer_to, trim};
use tier::restore::choose_manifest;
use tier::retention::{Extent, Limits, Untiered};
use tier::schedule::Schedule;
use tier::{Folder, ManifestName, ObjectBuilder};

fn folder() -> Folder {
    Folder::new("c", Uuid([1; 16]), 0, 0)
}

fn name(number: u64) -> ManifestName {
    ManifestName { number, leader_epoch: 0, random: 7 }
}

/// It has 10 offsets and 100 bytes. Its timestamp is its end offset.
fn object(name: ManifestName, base_offset: i64) -> TierObject {
    let name = name.object(base_offset).to_string();
    let end_offset = base_offset + 10;
    TierObject { name, base_offset, end_offset, bytes: 100, max_timestamp: end_offset, ..Default::default() }
}

/// Manifest 1 is empty, and each further one adds an object. Two objects share a leader epoch.
fn manifest(number: u64) -> TierManifest {
    let mut manifest = TierManifest::default();
    for (index, number) in (0..).zip(2..=number) {
        let start_offset = 10 * i64::from(index);
        append(&mut manifest, object(name(number), start_offset), [TierEpoch { epoch: index / 2, start_offset }]);
    }
    manifest
}

fn pointer(number: u64) -> TierPointer {
    pointer_to(&manifest(number), name(number), 0)
}

fn keys(number: u64) -> Vec<String> {
    [vec![folder().key(name(number))], dropped_keys(&folder(), &manifest(number), &manifest(1))].concat()
}

/// Two closed segments like objects after offset 30, and an active one with 50 bytes.
fn untiered() -> Untiered {
    let closed = [40, 50]
        .map(|end_offset| Extent { end_offset, bytes: 100, max_timestamp: end_offset, ..Extent::default() })
        .to_vec();
    Untiered { closed, active_bytes: 50, high_watermark: 55 }
}

fn by_age(ms: i64) -> Limits {
    Limits { ms: Some(ms), bytes: None, counts_arrival: true }
}

fn by_size(bytes: u64) -> Limits {
    Limits { ms: None, bytes: Some(bytes), counts_arrival: true }
}

#[test]
fn a_trim_keeps_the_object_and_the_epoch_of_the_start() {
    let mut trimmed = manifest(6);
    trim(&mut trimmed, 35);
    assert_eq!(Vec::from_iter(trimmed.epochs.iter().map(|it| (it.epoch, it.start_offset))), [(1, 20), (2, 40)]);
    let TierPointer { start, end, last_epoch, bytes, .. } = pointer_to(&trimmed, name(7), 35);
    assert_eq!((start, end, last_epoch, bytes), (35, 50, 2, 200));
    assert_eq!(dropped_keys(&folder(), &manifest(6), &trimmed), keys(4)[1..]);
    // A restore must also learn a start inside an object.
    assert_eq!([0, 5].map(|start| needs_trim(&manifest(6), start)), [false, true]);
}

#[test]
fn a_manifest_without_objects_also_gets_a_new_start() {
    let empty = TierManifest { log_start_offset: 8, ..Default::default() };
    assert_eq!([8, 13].map(|start| needs_trim(&empty, start)), [false, true]);
}

#[test]
fn a_late_trim_does_not_lower_the_start_of_a_restore() {
    let trimmed = |log_start_offset| (name(2), TierManifest { log_start_offset, ..Default::default() });
    for starts in [[13, 16], [16, 13]] {
        let (_, chosen) = choose_manifest(Vec::from(starts.map(trimmed)), None, |_| true).unwrap();
        assert_eq!(chosen.log_start_offset, 16);
    }
}

#[test]
fn a_start_beyond_the_end_empties_the_tier_and_uploads_continue_there() {
    let mut manifest = manifest(4);
    let TierPointer { end, last_epoch, bytes, .. } = pointer_to(&manifest, name(5), 33);
    assert_eq!((end, last_epoch, bytes), (33, -1, 0));
    let epoch = TierEpoch { epoch: 1, start_offset: 33 };
    append(&mut manifest, object(name(5), 33), [epoch.clone()]);
    assert_eq!((manifest.objects, manifest.epochs), (vec![object(name(5), 33)], vec![epoch]));
}

#[test]
fn a_valid_batch_ends_a_gap() {
    let mut builder = ObjectBuilder::new(name(5).object(30));
    builder.push(&end_of_gap(&pointer(4), 77)).unwrap();
    assert_eq!(builder.object().end_offset, 77);
}

#[test]
fn a_failed_upload_is_garbage_only_after_the_commit_of_its_number() {
    let folder = folder();
    let failed = ManifestName { random: 9, ..name(4) };
    let leftovers = vec![folder.key(failed), folder.log_key(&object(failed, 20)) + "#1"];
    let others = vec![folder.key("pieces/30.40.1.1.piece"), folder.key("notes.txt")];
    let before = pointer(3);
    let after = pointer(4);
    let listing = Listing::new(&folder, &before, [keys(3), leftovers.clone(), others.clone()].concat());
    assert!(listing.has_leftovers() && !listing.contradicts_pointer());
    assert!(listing.garbage(&manifest(3)).concat().is_empty());
    let listing = Listing::new(&folder, &after, [keys(3), keys(4), leftovers.clone(), others].concat());
    assert!(!listing.has_leftovers());
    assert_eq!(listing.garbage(&manifest(4)), [vec![folder.key(name(3)), folder.key(failed)], leftovers[1..].to_vec()]);
}

#[test]
fn a_late_tail_backup_is_garbage_below_the_start_of_an_empty_manifest() {
    let folder = folder();
    let empty = TierManifest { log_start_offset: 13, ..Default::default() };
    let raised = pointer_to(&empty, name(2), 16);
    let expired = folder.key("pieces/8.13.1.1.piece");
    let listing = Listing::new(&folder, &raised, [expired.clone(), folder.key("pieces/13.16.1.1.piece")]);
    assert_eq!(listing.garbage(&empty).concat(), [expired]);
}

#[test]
fn a_listing_reveals_lost_commits_and_another_store() {
    let contradicts =
        |pointer: TierPointer, keys: Vec<String>| Listing::new(&folder(), &pointer, keys).contradicts_pointer();
    assert!(contradicts(pointer(3), Vec::new()));
    assert!(contradicts(pointer(3), keys(4)));
    assert!(contradicts(pointer(3), [keys(3), keys(5)].concat()));
    assert!(contradicts(TierPointer::default(), keys(2)));
    assert!(!contradicts(TierPointer::default(), keys(1)));
    assert!(!contradicts(pointer(3), [keys(3), keys(4)].concat()));
}

#[test]
fn an_outdated_pointer_adopts_only_a_complete_manifest_and_keeps_its_start() {
    let folder = folder();
    let outdated = TierPointer { start: 5, ..pointer(2) };
    let listing = Listing::new(&folder, &outdated, [keys(2), keys(4), vec![folder.key(name(5))]].concat());
    assert_eq!(listing.newer_manifests(), [name(5), name(4)]);
    assert_eq!(listing.adoption(&manifest(5), name(5)), None);
    assert_eq!(listing.adoption(&manifest(1), name(5)), None);
    assert_eq!(listing.adoption(&manifest(4), name(4)), Some(TierPointer { start: 5, ..pointer(4) }));
    let deleted = TierManifest { log_start_offset: 8, ..manifest(4) };
    assert_eq!(listing.adoption(&deleted, name(4)).unwrap().start, 8);
}

#[test]
fn the_size_counts_the_remaining_objects_and_the_untiered_bytes() {
    let expired = |start, bytes| untiered().expired_below(&Extent::of_objects(&manifest(4), start), by_size(bytes), 0);
    assert_eq!([451, 450, 150, 0].map(|bytes| expired(0, bytes)), [None, Some(10), Some(40), Some(50)]);
    assert_eq!(expired(10, 450), None);
}

#[test]
fn without_the_store_only_the_whole_tier_expires_and_committed_segments_follow() {
    let tier = Extent::of_tier(&pointer(4));
    let untiered = Untiered { high_watermark: 45, ..untiered() };
    let expired = |now_ms| untiered.expired_below(tier.as_slice(), by_age(100), now_ms);
    assert_eq!([130, 131, 141, 999].map(expired), [None, Some(30), Some(40), Some(40)]);
}

#[test]
fn retention_loads_the_manifest_only_if_its_oldest_object_may_have_expired() {
    let oldest = Extent::of_objects(&manifest(4), 0).first().copied();
    let loads = |start, limits| untiered().may_expire(&TierPointer { start, ..pointer(4) }, oldest, limits, 100);
    assert_eq!([by_age(90), by_age(89), by_size(451), by_size(450)].map(|it| loads(0, it)), [false, true, false, true]);
    assert!(loads(10, by_age(90)) && !loads(10, Limits::default()) && !loads(30, by_age(0)));
}

#[test]
fn either_copy_lag_starts_an_upload() {
    let due = |ms, bytes, now_ms| untiered().due_for_upload(Limits { ms, bytes, counts_arrival: false }, now_ms).len();
    assert_eq!([due(Some(0), Some(999), 50), due(Some(999), Some(0), 50), due(None, None, 50)], [2; 3]);
    assert_eq!(
        [due(Some(55), Some(999), 100), due(Some(999), Some(150), 100), due(Some(99), Some(151), 100)],
        [1, 1, 0]
    );
    assert_eq!(due(Some(999), None, 0), 2, "the timestamps are in the future");
}

#[test]
fn an_idle_leader_repeats_its_listing_ever_more_rarely_until_a_failure() {
    let mut schedule = Schedule::default();
    let mut sweeps = Vec::new();
    for uptime_ms in 0..120 {
        if uptime_ms == 100 {
            schedule.note_failure();
        }
        if schedule.is_sweep_due(uptime_ms) {
            schedule.note_sweep(10, uptime_ms);
            sweeps.push(uptime_ms);
        }
    }
    assert_eq!(sweeps, [0, 10, 30, 70, 100, 110]);
}

#[test]
fn objects_outlive_their_start_by_the_delay_although_the_start_keeps_rising() {
    let mut schedule = Schedule::default();
    assert_eq!(
        [(10, 0), (20, 59), (30, 60)].map(|(start, uptime_ms)| schedule.due_trim(start, 60, uptime_ms)),
        [None, None, Some(10)]
    );
    schedule.note_trim(10);
    assert_eq!([61, 120, 121].map(|uptime_ms| schedule.due_trim(30, 60, uptime_ms)), [None, None, Some(30)]);
}

#[test]
fn an_open_segment_is_due_when_its_stable_part_has_100_tail_backups() {
    let mut backlog = tier::tail_backups::Backlog::default();
    for end_offset in 1..=150 {
        backlog.add(end_offset);
    }
    assert!(backlog.is_due(100) && !backlog.is_due(99));
    backlog.trim(51);
    assert!(!backlog.is_due(150));
}

#[test]
fn an_arrival_holds_the_tier_against_its_age_but_not_against_its_size() {
    let mut manifest = manifest(4);
    manifest.objects[1] = manifest.objects[1].clone().with_arrival(protocol::Arrival::of_batch(20, 1_000));
    let whole = Extent::of_tier(&pointer_to(&manifest, name(4), 0));
    let objects = Extent::of_objects(&manifest, 0);
    let start = |tiered: &[Extent], limits, now_ms| {
        Untiered { high_watermark: 99, ..Untiered::default() }.expired_below(tiered, limits, now_ms)
    };

    assert_eq!(start(whole.as_slice(), by_age(100), 1_100), None);
    assert_eq!(start(&objects, by_age(100), 1_100), Some(objects[0].end_offset));
    let end = whole.map(|whole| whole.end_offset);
    assert_eq!(start(&objects, by_age(100), 1_101), end);
    assert_eq!(start(&objects, Limits { counts_arrival: false, ..by_age(100) }, 1_100), end);
    assert_eq!(start(&objects, by_size(0), 1_000), end);
}
