//! When a leader [adopts](Listing::adoption) a manifest whose commit the metadata has lost, and which records it saves.
//!
//! An optional `local_start` is the leader's local log start offset, or `None` while its log is unavailable.

use std::ops::Range;

use protocol::messages::TierPointer;

use crate::manifests::Listing;

/// Returns whether there is evidence of lost commits. Without it, a newer manifest belongs to a failed upload.
pub fn is_needed(listing: &Listing<'_>, pointer: &TierPointer, local_start: Option<i64>) -> bool {
    listing.contradicts_pointer() || local_start.is_some_and(|start| start > pointer.end)
}

/// Returns whether the cluster must first confirm that it owns the store. Another copy of the cluster also leaves newer
/// manifests. But only the cluster's own commits let a log start above the pointer.
pub fn needs_ownership(pointer: &TierPointer, local_start: Option<i64>) -> bool {
    local_start.is_none_or(|start| start <= pointer.end)
}

/// What the leader does with its own records at the offsets that an adoption adds to the tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlap {
    /// It tries again after the check of the backups, which gives all later records another leader epoch.
    Wait,
    /// It saves the records from this offset on.
    SaveFrom(i64),
    /// It has no such records, or its log ends below the new end. That log is saved when it starts from the tier.
    Ignore,
}

/// Decides about the leader's records at the `added` offsets. Calls `log_end` only if the answer depends on it.
///
/// A leader from an old directory can reach the end of a lost manifest with other records of the same leader epoch. It
/// then seems to continue the tier, and local retention deletes them.
pub fn overlap(
    added: Range<i64>,
    must_check_backups: bool,
    local_start: i64,
    log_end: impl FnOnce() -> i64,
) -> Overlap {
    if must_check_backups {
        return Overlap::Wait;
    }

    let from = added.start.max(local_start);
    if from < added.end && added.end <= log_end() { Overlap::SaveFrom(from) } else { Overlap::Ignore }
}
