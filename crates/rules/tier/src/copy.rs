//! How a leader keeps the copy of a backed-up partition equal to its log. `docs/decisions/backup.md` has the reasons.

use protocol::messages::TierPointer;

/// Returns whether the store lacks records that a backed-up partition had when its backup began.
///
/// Generation 0 begins with its topic, so it has no such records. In other generations, the leader stores a first
/// manifest even for an empty log, and notes in `first_copy_end` where they end. A restore passes the
/// [pointer to](crate::manifests::pointer_to) the newest manifest, or the default without one.
pub fn is_first_copy_unfinished(generation: i64, pointer: &TierPointer) -> bool {
    if pointer.manifest.is_empty() { generation != 0 } else { pointer.end < pointer.first_copy_end }
}
