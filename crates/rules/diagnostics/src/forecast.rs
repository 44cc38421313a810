//! The forecast of a group's lag in a topic.

use crate::capacity::HEADROOM;
use crate::merge::FIRST_PATIENCE_MS;
use crate::problem::{CRITICAL_MS, WARNING_MS};
use crate::{Forecast, GroupPartition, GroupTopic, Lag, MINUTE_MS, Reason, Topic};

/// A lag that changes by less than this part of the passing time is steady.
const STEADY_GROWTH: f64 = 0.02;
/// The trend compares the lag with the lag of at least this long ago.
const TREND_MS: i64 = 10 * MINUTE_MS;
/// The default of `auto.commit.interval.ms`. A healthy group has this much lag between two commits.
pub(crate) const STEADY_MS_MAX: i64 = 5_000;
/// Flink and Spark commit at their checkpoints, which can be this far apart.
const CHECKPOINT_MS_MAX: i64 = 15 * MINUTE_MS;
pub(crate) const AWAITS_COMMIT: Forecast = Forecast::Unknown { reason: Reason::AwaitsCommit };

/// Returns the forecast for a group that has lost no messages. All other figures of `read` must be current.
pub(crate) fn forecast(read: &GroupTopic, has_members: bool, now_ms: i64) -> Forecast {
    // A straggler must not hide the backlog of another partition.
    let has_backlog = |read: &GroupPartition| read.lag.is_behind() && !read.has_only_stragglers();
    let worst = read.partitions.iter().max_by_key(|partition| (has_backlog(partition), partition.lag.rank()));
    let (worst, lag_ms) = match (worst, read.progress.lag) {
        (Some(worst), Lag::Exact { ms } | Lag::About { ms }) => (worst, ms),
        (_, Lag::Unknown { reason }) if has_members => return Forecast::Unknown { reason },
        _ => return Forecast::NoMembers,
    };
    let nears_retention = |lag: Lag| read.retention_ms.is_some_and(|retention_ms| lag.ms() > Some(retention_ms / 2));
    let is_near_retention = nears_retention(read.progress.lag);
    let is_behind = worst.lag.is_behind() || is_near_retention;

    // Consumers that assign partitions to themselves commit offsets without being members.
    if !has_members && read.progress.consumed_per_second.is_none_or(|rate| rate == 0.0) {
        if may_commit_soon(worst, now_ms) && !is_near_retention && read.size_limit.is_none() {
            return AWAITS_COMMIT;
        }
        if !is_behind {
            return Forecast::NoMembers;
        }
        return loss(read, 1.0, WARNING_MS).unwrap_or(Forecast::NoMembers);
    }

    // A straggler ages without a pause, but it can complete at any time. So it is at risk only near the retention.
    let is_at_risk = |it: &GroupPartition| nears_retention(it.lag) || read.size_limit.is_some();
    if read.partitions.iter().any(|it| it.has_only_stragglers() && is_at_risk(it)) {
        return loss(read, 1.0, WARNING_MS).unwrap_or(Forecast::FallingBehind);
    }

    if !is_near_retention && read.partitions.iter().all(|read| lag_at_commit_ms(read, now_ms) <= Some(STEADY_MS_MAX)) {
        return Forecast::KeepsUp;
    }
    if !is_behind || worst.has_only_stragglers() {
        return match read.progress.consumed_per_second.zip(read.progress.produced_per_second) {
            None => Forecast::Unknown { reason: Reason::NotMeasuredYet },
            Some((0.0, _)) if !worst.has_only_stragglers() => AWAITS_COMMIT,
            Some((consumed, produced)) if produced > consumed * HEADROOM => Forecast::FallingBehind,
            Some(_) => Forecast::KeepsUp,
        };
    }

    if worst.is_stalled() {
        if worst.tenure.is_new && !is_near_retention && read.size_limit.is_none() {
            return Forecast::Unknown { reason: Reason::NotMeasuredYet };
        }
        return loss(read, 1.0, WARNING_MS).unwrap_or(Forecast::FallingBehind);
    }

    if let Some(in_ms) = catch_up_ms(read, worst) {
        return Forecast::CatchesUp { in_ms };
    }

    // The history has the largest lag, which can be that of a straggler.
    let growth = if worst.lag.ms() == Some(lag_ms) { trend(read, lag_ms, now_ms) } else { None };
    match growth.or_else(|| growth_by_rates(worst)) {
        None => Forecast::Unknown { reason: Reason::NotMeasuredYet },
        Some(growth) if growth > STEADY_GROWTH => loss(read, growth, WARNING_MS).unwrap_or(Forecast::FallingBehind),
        Some(growth) if growth < -STEADY_GROWTH => Forecast::CatchesUp { in_ms: (lag_ms as f64 / -growth) as i64 },
        Some(_) => Forecast::KeepsUp,
    }
}

/// Whether a reader without membership can be between two commits. Rare commits do not explain a lag that was already
/// large at the last one, so such a reader gets only the patience for a first commit.
fn may_commit_soon(read: &GroupPartition, now_ms: i64) -> bool {
    let (Some(committed_ms), Some(lag_ms)) = (read.committed_ms, read.lag.ms()) else { return false };
    let waited_ms = now_ms.saturating_sub(committed_ms);
    let was_behind = lag_ms.saturating_sub(waited_ms) > CHECKPOINT_MS_MAX;
    read.is_fetched && waited_ms < if was_behind { FIRST_PATIENCE_MS } else { CHECKPOINT_MS_MAX }
}

/// Returns the lag without the time since the last commit, unless the next commit is overdue.
fn lag_at_commit_ms(read: &GroupPartition, now_ms: i64) -> Option<i64> {
    let committed_ms = if read.advances() { read.committed_ms } else { None };
    Some(read.lag.ms()?.saturating_sub(committed_ms.map_or(0, |at_ms| now_ms.saturating_sub(at_ms).max(0))))
}

/// `growth` is the lag that each millisecond adds. Retention deletes whole segments, so the real loss can be later.
fn loss(read: &GroupTopic, growth: f64, within_ms: i64) -> Option<Forecast> {
    let by_age = age_limit_ms(read, growth).filter(|in_ms| *in_ms <= within_ms);
    let in_ms = by_age.into_iter().chain(read.size_limit.map(|(in_ms, _)| in_ms)).min()?;
    Some(Forecast::LosesMessages { in_ms })
}

fn age_limit_ms(read: &GroupTopic, growth: f64) -> Option<i64> {
    let left_ms = read.retention_ms?.saturating_sub(read.progress.lag.ms()?);
    // An estimate beyond the retention is probably wrong, because the messages still exist.
    if left_ms <= 0 && matches!(read.progress.lag, Lag::About { .. }) {
        return None;
    }
    Some(read.held_ms.max((left_ms.max(0) as f64 / growth) as i64))
}

/// Returns the time until the unread messages of a partition reach `retention.bytes`, and that setting.
/// It assumes messages of average size. The rates cover only seconds, so it looks only 24 hours ahead.
/// Stragglers count only after half of that size has followed them.
pub(crate) fn size_limit(read: &GroupTopic, topic: &Topic) -> Option<(i64, u64)> {
    let bytes = topic.retention?.bytes?;
    let in_ms = |read: &GroupPartition| {
        let log = topic.partition(read.partition)?.log.filter(|log| log.size_bytes > 0 && log.messages() > 0)?;
        let needed = read.needed_offsets()? as f64;
        let left = bytes as f64 * log.messages() as f64 / log.size_bytes as f64 - needed;
        let growth = match read.has_only_stragglers() {
            true if needed < left => return None,
            true => read.produced_per_second?,
            false => read.produced_per_second? - read.consumed_per_second?,
        };
        (growth > 0.0).then(|| (left.max(0.0) * 1e3 / growth) as i64)
    };
    let in_ms = read.partitions.iter().filter(|read| read.lag.is_behind()).filter_map(in_ms).min()?;
    (in_ms <= CRITICAL_MS).then_some((in_ms, bytes))
}

/// Uses the sums of the topic, because a member that finishes a partition reads its other partitions faster.
fn catch_up_ms(read: &GroupTopic, worst: &GroupPartition) -> Option<i64> {
    let consumed = worst.consumed_per_second?;
    let produced = worst.produced_per_second?;
    if consumed <= produced * HEADROOM {
        return None;
    }

    let surplus = read.progress.consumed_per_second? - read.progress.produced_per_second?;
    let seconds = if surplus > 0.0 {
        read.progress.messages_behind? as f64 / surplus
    } else {
        worst.messages_behind? as f64 / (consumed - produced)
    };
    Some((seconds * 1e3) as i64)
}

fn trend(read: &GroupTopic, lag_ms: i64, now_ms: i64) -> Option<f64> {
    let earlier = read.history.hour.points().filter(|point| point.at_ms <= now_ms - TREND_MS).last()?;
    Some(((lag_ms as f64 - earlier.value) / (now_ms - earlier.at_ms) as f64).min(1.0))
}

fn growth_by_rates(worst: &GroupPartition) -> Option<f64> {
    let consumed = worst.consumed_per_second?;
    let produced = worst.produced_per_second?;
    (produced > 0.0).then(|| 1.0 - consumed / produced)
}
