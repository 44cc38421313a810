use protocol::messages::{TierEpoch, TierManifest, TierObject};
use tier::ManifestName;
use tier::restore::{choose_manifest, end_of, longest_run};

fn object(base_offset: i64, end_offset: i64) -> TierObject {
    TierObject { base_offset, end_offset, ..Default::default() }
}

/// Takes the number, the leader epoch and the end of each manifest. Leader epoch 2 began at `began`.
/// Returns the chosen end.
fn chosen(manifests: &[(u64, i32, i64)], began: i64, missing_end: i64) -> i64 {
    let manifest = |&(number, leader_epoch, end)| {
        (
            ManifestName { number, leader_epoch, random: 0 },
            TierManifest { objects: vec![object(0, end)], ..Default::default() },
        )
    };
    let epochs = [TierEpoch { epoch: 1, start_offset: 0 }, TierEpoch { epoch: 2, start_offset: began }];
    let manifests = manifests.iter().map(manifest).collect();
    end_of(
        &choose_manifest(manifests, Some((2, &epochs)), |it| it.end_offset != missing_end)
            .expect("there are manifests")
            .1,
    )
}

#[test]
fn the_uncommitted_manifest_of_a_former_leader_counts_unless_its_offsets_were_reused() {
    assert_eq!([20, 19].map(|began| chosen(&[(4, 1, 10), (5, 1, 20)], began, 0)), [20, 10]);
}

#[test]
fn of_two_manifests_with_one_number_the_complete_one_of_the_later_leader_wins() {
    assert_eq!([0, 15].map(|missing| chosen(&[(5, 2, 15), (5, 1, 20)], 30, missing)), [15, 20]);
}

#[test]
fn an_older_manifest_does_not_hide_a_missing_object() {
    assert_eq!(chosen(&[(4, 1, 10), (5, 1, 20)], 30, 20), 20);
}

#[test]
fn damage_leaves_the_run_with_the_most_offsets() {
    assert_eq!(longest_run(&[Some(object(0, 1)), Some(object(1, 2)), None, Some(object(5, 9)), None]), 3..4);
    assert_eq!((longest_run(&[None]), longest_run(&[])), (1..1, 0..0));
}
