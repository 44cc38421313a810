//! Deliberate faults. The random schedules must find each of them, otherwise they prove nothing.

use crate::cluster::random_schedules;

/// A mistake in the code around the replica, with the same effect as a mistake in its rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fault {
    /// The leader acknowledges records as soon as its own disk has them.
    EarlyAcknowledgement,
    /// The high watermark ignores the proposed ISR.
    ProposalNotCounted,
    /// Followers keep records that their leader does not have.
    ForgottenTruncation,
    /// The high watermark rises with fewer in-sync replicas than `min.insync.replicas`.
    IgnoredMinIsr,
    /// A fetch offset says what is in memory, although a power failure loses it.
    MemoryCountsAsDisk,
    /// A witness reports its first offset as the log start offset.
    FirstBatchAsLogStart,
}

/// Checks that a schedule fails. The seeds are always the same.
fn finds(fault: Fault) {
    let fails = |seed| std::panic::catch_unwind(|| random_schedules::run(seed, Some(fault), false)).is_err();
    let seed = (0..20_000).find(|seed| fails(*seed));
    println!("{fault:?} fails with seed {}", seed.expect("no schedule finds the fault"));
}

#[test]
fn an_early_acknowledgement_is_found() {
    finds(Fault::EarlyAcknowledgement);
}

#[test]
fn a_high_watermark_that_ignores_the_proposed_isr_is_found() {
    finds(Fault::ProposalNotCounted);
}

#[test]
fn a_forgotten_truncation_is_found() {
    finds(Fault::ForgottenTruncation);
}

#[test]
fn an_ignored_min_isr_is_found() {
    finds(Fault::IgnoredMinIsr);
}

#[test]
fn a_fetch_offset_that_is_not_on_disk_is_found() {
    finds(Fault::MemoryCountsAsDisk);
}
