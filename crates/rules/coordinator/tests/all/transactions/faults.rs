//! Deliberate bugs of the toy brokers. They prove that the random schedules detect a violation of each invariant.

use std::panic::catch_unwind;

use crate::transactions::schedules::run;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    ReadsToHighWatermark,
    IgnoresRequireStable,
    IgnoresMarkerVersions,
    IgnoresCoordinatorEpochs,
    /// Version 1 cannot detect a late EndTxn or a late marker (KAFKA-17754).
    DelaysEverythingInVersion1,
    IgnoresEpochs,
    IgnoresGuards,
    IgnoresMarkerErrors,
    CommitsWithoutFollowers,
    CompactsMarkers,
}

#[test]
fn each_deliberate_fault_violates_its_invariant() {
    for (fault, invariant) in [
        (Fault::ReadsToHighWatermark, "clean_read"),
        (Fault::IgnoresRequireStable, "clean_read"),
        (Fault::IgnoresMarkerVersions, "atomic"),
        (Fault::IgnoresCoordinatorEpochs, "atomic"),
        (Fault::DelaysEverythingInVersion1, "atomic"),
        (Fault::IgnoresEpochs, "fenced"),
        (Fault::IgnoresGuards, "ends"),
        (Fault::IgnoresMarkerErrors, "ends"),
        (Fault::CommitsWithoutFollowers, "durable_reply"),
        (Fault::CompactsMarkers, "replay"),
    ] {
        let violates = |seed: &u64| {
            catch_unwind(|| run(*seed, Some(fault), false)).is_err_and(|panic| {
                let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
                message.is_some_and(|message| message.starts_with(invariant))
            })
        };
        let seed = (0..20_000).find(violates).unwrap_or_else(|| panic!("no schedule detects {fault:?}"));
        println!("seed {seed} detects {fault:?}");
    }
}
