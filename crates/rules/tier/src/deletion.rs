//! Which whole folders the caretaker of the store may delete. It asks after each listing, with current metadata.

use metadata::Tiers;
use protocol::messages::TierDeletionRecord;

/// Returns whether a deletion from the `seen` metadata still holds. A new tier id cancels the attempt.
pub fn may_delete_topic(seen: &Tiers, current: &Tiers, deletion: &TierDeletionRecord) -> bool {
    current.id() == seen.id() && current.deletion(deletion.topic_id, deletion.generation).is_some()
}

/// Returns whether no restore needs the backups of the metadata, because no topic is tiered.
pub fn may_delete_backups(tiers: &Tiers) -> bool {
    tiers.topics().next().is_none()
}
