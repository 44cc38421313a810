//! Which whole folders the caretaker of the store may delete. It asks after each listing, with current metadata.

use metadata::Tiers;
use protocol::messages::TierDeletionRecord;

/// Returns whether a deletion from the `seen` metadata still holds. A new tier id cancels the attempt.
pub fn may_delete_topic(seen: &Tiers, current: &Tiers, deletion: &TierDeletionRecord) -> bool {
    let known = current.deletion(deletion.topic_id, deletion.generation);
    current.id() == seen.id() && known.is_some_and(|it| it.kept.as_ref().is_none_or(|kept| kept.is_purged))
}

/// Returns whether no restore needs the backups of the metadata, because the store has no topic.
pub fn may_delete_backups(tiers: &Tiers) -> bool {
    !tiers.has_copies()
}
