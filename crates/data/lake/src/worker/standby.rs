//! Leaves the tables to another writer after a conflict. Writers outside a common group would otherwise interrupt each
//! other's merges and erasures forever.

use std::time::{Duration, Instant};

use super::tables::Kind;
use super::{REOPEN_PAUSE, Worker};
use crate::error::LakeError;
use crate::iceberg::metadata::{Maintenance, Metadata};
use crate::table::marks;
use crate::writer::newest_version;

/// A conflict this long after the last takeover counts as the first one.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10 * 60);

/// Decides when a worker takes its tables back (pure).
#[derive(Default)]
pub struct Patience {
    /// The last takeover. A first conflict usually comes from a handover, whose other writer has stopped.
    taken_over: Option<Instant>,
    /// The takeovers in a row that can have interrupted an erasure.
    interruptions: u32,
}

impl Patience {
    /// `silence` is the time without a commit of the other writer. `is_wanted` says whether a query waits.
    fn takes_over(&mut self, silence: Duration, commit_interval: Duration, is_erasing: bool, is_wanted: bool) -> bool {
        let silence_max = if is_erasing {
            // An erasure commits nothing before its end, and can take any time.
            REOPEN_PAUSE * 2_u32.saturating_pow(self.interruptions)
        } else if is_wanted {
            Duration::ZERO
        } else if self.taken_over.is_some() {
            REOPEN_PAUSE.max(2 * commit_interval)
        } else {
            REOPEN_PAUSE
        };
        if silence < silence_max {
            return false;
        }
        self.interruptions = if is_erasing { self.interruptions + 1 } else { 0 };
        true
    }
}

impl Worker {
    /// Returns when the worker must stop, or open the tables again.
    pub(super) async fn stand_by(&mut self, patience: &mut Patience) {
        if patience.taken_over.is_some_and(|last| last.elapsed() > FORGOTTEN_AFTER) {
            patience.taken_over = None;
        }
        let location = Kind::Records.location(&self.shared.store, &self.topic.name);
        let mut seen = newest_version(&self.shared.store, &location).await.ok().flatten().map(|it| it.number);
        let mut changed = Instant::now();

        loop {
            self.pause(REOPEN_PAUSE).await;
            let control = self.control.borrow().clone();
            if control.is_stopping {
                return;
            }

            let Ok(Some(version)) = newest_version(&self.shared.store, &location).await else { return };
            if seen.replace(version.number).is_some_and(|earlier| earlier != version.number) {
                changed = Instant::now();
            }

            let is_erasing = self.lacks_erasure(&version.metadata);
            let is_wanted = self.is_wanted(&control);
            if patience.takes_over(changed.elapsed(), self.shared.commit_interval, is_erasing, is_wanted) {
                patience.taken_over = Some(Instant::now());
                return;
            }
            self.report(&LakeError::Conflict);
        }
    }

    pub(super) fn lacks_erasure(&self, table: &Metadata) -> bool {
        let marks = marks::load(table);
        let erasures = self.shared.erasures_of(&self.topic.name);
        table.maintenance() == Maintenance::Lake
            && erasures.iter().any(|it| !marks.contains_key(&it.request.erasure_id.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_interrupted_erasure_doubles_the_wait_and_only_other_work_yields_to_a_query() {
        let interval = Duration::from_secs(60);
        assert!(Patience::default().takes_over(REOPEN_PAUSE, interval, false, false));
        let mut patience = Patience { taken_over: Some(Instant::now()), interruptions: 0 };
        let mut seconds = |is_erasing, is_wanted| {
            (0..999).find(|it| patience.takes_over(Duration::from_secs(*it), interval, is_erasing, is_wanted)).unwrap()
        };
        assert_eq!(seconds(false, false), 120);
        assert_eq!([(); 7].map(|()| seconds(true, true)), [5, 10, 20, 40, 80, 160, 320]);
        assert_eq!([seconds(false, true), seconds(true, false)], [0, 5]);
    }
}
