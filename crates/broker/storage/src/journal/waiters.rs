//! Callbacks that wait until entries are on disk.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};

use host::threads::Mutex;

use super::Lsn;
use crate::error::StorageError;

type Callback = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// Callbacks by the number of the entry that they wait for.
pub(super) struct Waiters {
    durable: AtomicU64,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    callbacks: BTreeMap<u64, Vec<Callback>>,
    /// Set while no entry after `durable` can be written.
    failure: Option<StorageError>,
    /// Entries lost in earlier failures. Later calls get the same error.
    lost: Vec<(RangeInclusive<u64>, StorageError)>,
}

impl Waiting {
    fn outcome(&self, lsn: Lsn, durable: Lsn) -> Option<Result<(), StorageError>> {
        if let Some((_, error)) = self.lost.iter().find(|(range, _)| range.contains(&lsn.0)) {
            return Some(Err(error.clone()));
        }
        if lsn <= durable { Some(Ok(())) } else { self.failure.clone().map(Err) }
    }
}

impl Waiters {
    pub(super) fn starting_at(durable: Lsn) -> Waiters {
        Waiters { durable: AtomicU64::new(durable.0), waiting: Mutex::default() }
    }

    pub(super) fn durable(&self) -> Lsn {
        Lsn(self.durable.load(Ordering::Acquire))
    }

    pub(super) fn outcome(&self, lsn: Lsn) -> Option<Result<(), StorageError>> {
        self.waiting.lock().outcome(lsn, self.durable())
    }

    pub(super) fn add(&self, lsn: Lsn, callback: Callback) {
        let mut waiting = self.waiting.lock();
        match waiting.outcome(lsn, self.durable()) {
            Some(result) => {
                drop(waiting);
                callback(result);
            }
            None => waiting.callbacks.entry(lsn.0).or_default().push(callback),
        }
    }

    /// Records that all entries up to `durable` are on disk.
    pub(super) fn advance(&self, durable: Lsn) {
        let mut waiting = self.waiting.lock();
        assert!(self.durable() <= durable, "the durable end of the journal falls");
        self.durable.store(durable.0, Ordering::Release);

        let later = waiting.callbacks.split_off(&(durable.0 + 1));
        let due = std::mem::replace(&mut waiting.callbacks, later);
        drop(waiting);
        for callback in due.into_values().flatten() {
            callback(Ok(()));
        }
    }

    /// Records that these entries are lost, although later ones can still be written. `lsns` is in ascending order.
    pub(super) fn lose(&self, lsns: &[u64], error: &StorageError) {
        let mut waiting = self.waiting.lock();
        for lsn in lsns {
            match waiting.lost.last_mut() {
                Some((range, _)) if *range.end() + 1 == *lsn => *range = *range.start()..=*lsn,
                _ => waiting.lost.push((*lsn..=*lsn, error.clone())),
            }
        }

        let due: Vec<Callback> = lsns.iter().filter_map(|lsn| waiting.callbacks.remove(lsn)).flatten().collect();
        drop(waiting);
        for callback in due {
            callback(Err(error.clone()));
        }
    }

    /// Fails all waiting callbacks, because no further entry can be written.
    pub(super) fn fail(&self, error: &StorageError) {
        let mut waiting = self.waiting.lock();
        waiting.failure = Some(error.clone());
        let due = std::mem::take(&mut waiting.callbacks);
        drop(waiting);
        for callback in due.into_values().flatten() {
            callback(Err(error.clone()));
        }
    }

    /// Resumes after a failure. All entries up to `submitted` that are not on disk are lost.
    pub(super) fn resume_after(&self, submitted: Lsn) {
        let mut waiting = self.waiting.lock();
        assert!(self.durable() <= submitted, "the journal resumes before its durable end");

        let lost = self.durable().0 + 1..=submitted.0;
        if let Some(error) = waiting.failure.take()
            && !lost.is_empty()
        {
            waiting.lost.push((lost, error));
        }
        self.durable.store(submitted.0, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn result_of(waiters: &Waiters, lsn: u64) -> Arc<Mutex<Option<bool>>> {
        let result = Arc::new(Mutex::new(None));
        let stored = result.clone();
        waiters.add(Lsn(lsn), Box::new(move |result| *stored.lock() = Some(result.is_ok())));
        result
    }

    #[test]
    fn callbacks_run_when_their_entry_is_on_disk() {
        let waiters = Waiters::starting_at(Lsn(3));
        assert_eq!(*result_of(&waiters, 3).lock(), Some(true));
        let fourth = result_of(&waiters, 4);
        let fifth = result_of(&waiters, 5);
        waiters.advance(Lsn(4));
        assert_eq!((*fourth.lock(), *fifth.lock()), (Some(true), None));
    }

    #[test]
    fn single_entries_can_be_lost_without_later_ones() {
        let waiters = Waiters::starting_at(Lsn(3));
        let results = [4, 5, 6, 7].map(|lsn| result_of(&waiters, lsn));
        waiters.lose(&[4, 5, 7], &StorageError::Closed);
        assert_eq!(results.each_ref().map(|result| *result.lock()), [Some(false), Some(false), None, Some(false)]);
        waiters.advance(Lsn(8));
        assert_eq!(
            [4, 5, 6, 7, 8].map(|lsn| *result_of(&waiters, lsn).lock()),
            [false, false, true, false, true].map(Some)
        );
        assert_eq!(*results[2].lock(), Some(true));
    }

    #[test]
    fn lost_entries_stay_lost_after_the_journal_resumes() {
        let waiters = Waiters::starting_at(Lsn(3));
        let early = result_of(&waiters, 4);
        waiters.fail(&StorageError::Closed);
        waiters.resume_after(Lsn(5));
        waiters.advance(Lsn(6));
        assert_eq!(*early.lock(), Some(false));
        assert_eq!([3, 4, 5, 6].map(|lsn| *result_of(&waiters, lsn).lock()), [true, false, false, true].map(Some));
    }
}
