//! The callers that wait for appends, by log. Pure.

use std::collections::{BTreeMap, VecDeque};

/// The place of an append in its log. The outcomes of a log become known in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AppendPosition {
    /// Differs for all logs of the process, also for two of the same partition.
    pub(crate) log_number: u64,
    /// A truncation decides all earlier appends.
    pub(crate) truncations: u64,
    pub(crate) end_offset: i64,
}

/// Waiters for appends. A search for known outcomes stops at the first unknown one of each log, so it does not visit
/// the waiters behind it. It needs no report of which logs have changed, so it cannot miss a failure.
pub struct AppendWaiters<T> {
    /// By log number. Each queue is ordered, and not empty.
    by_log: BTreeMap<u64, VecDeque<(AppendPosition, T)>>,
}

impl<T> Default for AppendWaiters<T> {
    fn default() -> Self {
        AppendWaiters { by_log: BTreeMap::new() }
    }
}

impl<T> AppendWaiters<T> {
    /// Adds a waiter for the append at a [position](crate::PendingAppend::position).
    pub fn add(&mut self, position: AppendPosition, waiter: T) {
        let queue = self.by_log.entry(position.log_number).or_default();
        let index = queue.partition_point(|(earlier, _)| *earlier <= position);
        queue.insert(index, (position, waiter));
    }

    /// Removes the waiters whose appends have an `outcome`, and returns them with it.
    pub fn take_decided<O>(&mut self, mut outcome: impl FnMut(&T) -> Option<O>) -> Vec<(T, O)> {
        let mut decided = Vec::new();
        self.by_log.retain(|_, queue| {
            while let Some(known) = queue.front().and_then(|(_, waiter)| outcome(waiter))
                && let Some((_, waiter)) = queue.pop_front()
            {
                decided.push((waiter, known));
            }
            !queue.is_empty()
        });
        decided
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns waiters that are their own positions: the log, the truncations and the end offset.
    fn waiters(all: impl IntoIterator<Item = (u64, u64, i64)>) -> AppendWaiters<(u64, u64, i64)> {
        let mut waiters = AppendWaiters::default();
        for waiter @ (log_number, truncations, end_offset) in all {
            waiters.add(AppendPosition { log_number, truncations, end_offset }, waiter);
        }
        waiters
    }

    #[test]
    fn a_search_visits_one_undecided_waiter_of_each_log() {
        let mut waiters = waiters((0..1_000).flat_map(|end| [(1, 0, end), (2, 0, end)]));
        let mut visits = 0;
        let decided = waiters.take_decided(|&(log, _, end)| {
            visits += 1;
            (log == 2 && end < 3).then_some(end)
        });
        assert_eq!((decided.len(), visits), (3, 5));
    }

    #[test]
    fn a_late_waiter_for_an_earlier_append_does_not_wait_for_later_ones() {
        let mut waiters = waiters([(1, 1, 7), (1, 1, 3), (1, 0, 9)]);
        let decided = waiters.take_decided(|&(_, truncations, end)| (truncations == 0 || end <= 3).then_some(()));
        assert_eq!(decided, [((1, 0, 9), ()), ((1, 1, 3), ())]);

        assert_eq!(waiters.take_decided(|_| Some(())).len(), 1);
        assert!(waiters.by_log.is_empty());
    }
}
