//! The pointer ends at offset 10, and the store has a newer manifest.

use protocol::Uuid;
use protocol::messages::TierPointer;
use tier::adoption::Overlap::{Ignore, SaveFrom, Wait};
use tier::adoption::{is_needed, needs_ownership, overlap};
use tier::manifests::Listing;
use tier::{Folder, ManifestName};

fn name(number: u64) -> ManifestName {
    ManifestName { number, leader_epoch: 0, random: 7 }
}

fn pointer() -> TierPointer {
    TierPointer { end: 10, manifest: name(2).to_string(), ..TierPointer::default() }
}

#[test]
fn an_adoption_needs_evidence_of_a_lost_commit() {
    let folder = Folder::new("c", Uuid([1; 16]), 0, 0);
    let pointer = pointer();
    let cases = [
        ("a failed upload", vec![2, 3], Some(10), false),
        ("a failed upload and an offline log", vec![2, 3], None, false),
        ("local retention has passed the pointer", vec![2, 3], Some(11), true),
        ("the pointer's manifest is gone", vec![3], Some(0), true),
        ("a number after the next one", vec![2, 4], None, true),
    ];
    for (case, manifests, local_start, expected) in cases {
        let keys = manifests.into_iter().map(|number| folder.key(name(number)));
        let listing = Listing::new(&folder, &pointer, keys);
        assert_eq!(is_needed(&listing, &pointer, local_start), expected, "{case}");
    }
}

#[test]
fn only_a_log_above_the_pointer_proves_that_this_cluster_has_committed() {
    for (local_start, expected) in [(None, true), (Some(10), true), (Some(11), false)] {
        assert_eq!(needs_ownership(&pointer(), local_start), expected, "{local_start:?}");
    }
}

#[test]
fn a_leader_saves_the_records_that_would_seem_to_continue_the_tier() {
    let cases = [
        ("the log reaches the new end", 10..20, 0..20, SaveFrom(10)),
        ("the log passes the new end", 10..20, 0..30, SaveFrom(10)),
        ("the log has one added offset", 10..20, 19..30, SaveFrom(19)),
        ("the log starts at the new end", 10..20, 20..30, Ignore),
        ("the log must start from the tier", 10..20, 0..19, Ignore),
        ("the manifest adds nothing", 10..10, 0..30, Ignore),
    ];
    for (case, added, log, expected) in cases {
        assert_eq!(overlap(added.clone(), false, log.start, || log.end), expected, "{case}");
        assert_eq!(overlap(added, true, log.start, || log.end), Wait, "{case}, before the check of the backups");
    }
}
