//! Decides about the offsets between the tier's end and a higher local log start of the leader.
//!
//! The leader's retention was ahead when tiering began, or it has lost segments. It gives these offsets up only if each
//! other replica confirms that it lacks them all.

use protocol::messages::TierPointer;

/// The answer of another replica to a read at the tier's end.
#[derive(Clone, Copy, Debug)]
pub struct Answer {
    /// The replica's broker id.
    pub broker: i32,
    /// Whether the replica is in the ISR.
    pub is_in_sync: bool,
    /// Its first offset at or above the tier's end. `None` if it has not answered, or has a corrupt range there.
    pub first_offset: Option<i64>,
}

impl Answer {
    fn can_lead(&self) -> bool {
        self.is_in_sync && self.first_offset.is_some()
    }
}

/// What the leader does about a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// It gives the leadership to this broker, which has the most missing offsets among the in-sync replicas.
    HandOver(i32),
    /// It uploads nothing, because this broker may have missing offsets, but cannot lead now.
    WaitFor(i32),
    /// It lets the empty tier start with the local log.
    RaiseStart,
    /// It stores an [empty batch](crate::manifests::end_of_gap), because a higher start would delete the whole tier.
    Accept,
}

/// Returns whether a gap is left after a sweep. A lost commit, or a start that has just risen, also explains the
/// distance. Both change the pointer. `after_sweep` is `None` if the leadership has ended.
pub fn is_confirmed(pointer: &TierPointer, after_sweep: Option<&TierPointer>, local_start: i64) -> bool {
    after_sweep == Some(pointer) && local_start > pointer.end
}

/// Resolves a [confirmed](is_confirmed) gap. `answers` has an entry for each other replica.
pub fn resolve(pointer: &TierPointer, local_start: i64, answers: &[Answer]) -> Resolution {
    let candidates = answers.iter().filter(|it| it.first_offset.is_none_or(|first| first < local_start));
    match candidates.min_by_key(|it| (!it.can_lead(), it.first_offset, it.broker)) {
        Some(best) if best.can_lead() => Resolution::HandOver(best.broker),
        Some(best) => Resolution::WaitFor(best.broker),
        None if pointer.start == pointer.end => Resolution::RaiseStart,
        None => Resolution::Accept,
    }
}
