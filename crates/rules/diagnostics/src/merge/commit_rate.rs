//! The rate at which a committed offset advances.
//!
//! Consumers commit every few seconds, so the difference between two samples would jump between 0 and twice the real
//! rate. The rate therefore uses the times of the commits, and stays valid until the next commit is overdue.

use super::WINDOW_MS_MIN;
use crate::topic::distance;
use crate::{Commit, MINUTE_MS};

/// Twice the default of `auto.commit.interval.ms`.
const PATIENCE_MS_MIN: i64 = 10_000;
/// The patience with a group whose commits no sample has seen yet. Kafka Connect commits every minute.
pub(crate) const FIRST_PATIENCE_MS: i64 = 90_000;
/// A member can work on a batch for `max.poll.interval.ms`, which is 5 minutes by default.
const PATIENCE_MS_MAX: i64 = 6 * MINUTE_MS;

/// A commit that an earlier sample found.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct CommitRate {
    offset: i64,
    committed_ms: i64,
    /// The time of the first commit with this offset that a sample has seen.
    pub(crate) reached_ms: i64,
    /// The start of the work on the next messages: `reached_ms`, or the last sample without unread messages.
    busy_since_ms: i64,
    /// The time of that sample.
    since_ms: i64,
    /// The next commit is overdue after this time.
    pub(super) patience_ms: i32,
    /// Whether the offset advanced in the window before that sample.
    has_advanced: bool,
}

/// The circumstances of a commit.
#[derive(Clone, Copy)]
pub(super) struct Observation {
    pub(super) now_ms: i64,
    /// Whether all members have left. A single advance is then a reset of the offsets, and not consumption.
    pub(super) is_deserted: bool,
    /// Whether members drop out again and again.
    pub(super) is_looping: bool,
    /// Whether the group has a commit in any partition.
    pub(super) has_commits: bool,
}

impl CommitRate {
    /// Returns the new baseline and the messages a second. `before` has both from the previous sample, and `was_idle`
    /// says whether that sample found no unread messages. The time before `assigned_ms` does not count for the member.
    pub(super) fn next(
        before: Option<(CommitRate, Option<f64>)>,
        commit: Commit,
        was_idle: bool,
        assigned_ms: Option<i64>,
        at: Observation,
    ) -> (CommitRate, Option<f64>) {
        let Observation { now_ms, is_deserted, .. } = at;
        let commit_rate = |patience_ms: i64, has_advanced| CommitRate {
            offset: commit.offset,
            committed_ms: commit.at_ms,
            reached_ms: commit.at_ms,
            busy_since_ms: commit.at_ms,
            since_ms: now_ms,
            patience_ms: patience_ms.clamp(PATIENCE_MS_MIN, PATIENCE_MS_MAX) as i32,
            has_advanced,
        };

        let age_ms = now_ms.saturating_sub(commit.at_ms);
        let comparable = before.filter(|(before, _)| before.offset <= commit.offset && before.since_ms <= now_ms);
        let Some((before, rate)) = comparable else {
            return (commit_rate(0, false), (is_deserted || age_ms > FIRST_PATIENCE_MS).then_some(0.0));
        };

        let elapsed_ms = now_ms - before.since_ms;
        if elapsed_ms < WINDOW_MS_MIN {
            // A standstill has ended, but the window is too short for the new rate.
            let rate = if rate == Some(0.0) && commit.offset > before.offset { None } else { rate };
            return (before, rate.or(is_deserted.then_some(0.0)));
        }

        let busy_since_ms = if was_idle { before.since_ms.max(before.busy_since_ms) } else { before.busy_since_ms };
        if commit.offset == before.offset {
            let is_awaited = !is_deserted && commit.at_ms == before.committed_ms && age_ms <= before.patience_ms.into();
            let same = CommitRate {
                reached_ms: before.reached_ms,
                busy_since_ms,
                ..commit_rate(before.patience_ms.into(), false)
            };
            return (same, if is_awaited { rate } else { Some(0.0) });
        }

        let start_ms = before.committed_ms.max(busy_since_ms.saturating_sub(MINUTE_MS));
        let start_ms = assigned_ms.filter(|ms| (start_ms..commit.at_ms).contains(ms)).unwrap_or(start_ms);
        let span_ms = commit.at_ms.saturating_sub(start_ms).clamp(elapsed_ms / 2, elapsed_ms + PATIENCE_MS_MAX);
        let rate = distance(before.offset, commit.offset) as f64 * 1e3 / span_ms as f64;
        (commit_rate(span_ms * 3 / 2, true), Some(if is_deserted && !before.has_advanced { 0.0 } else { rate }))
    }
}
