//! How long a table keeps snapshots and unused files.

use std::sync::Arc;

use crate::iceberg::metadata::Snapshot;

const MINUTE_MS: i64 = 60_000;
/// A query may run this long before the lake deletes files that it reads.
pub const GRACE_MS: i64 = 60 * MINUTE_MS;

/// Keeps the current snapshot, all snapshots of the last minute, and the first snapshot of each minute of the last hour.
pub fn expire(snapshots: &mut Vec<Arc<Snapshot>>, now_ms: i64) {
    let Some(current) = snapshots.pop() else { return };
    let mut previous_minute = i64::MIN;
    snapshots.retain(|snapshot| {
        let (age_ms, minute) = (now_ms - snapshot.timestamp_ms, snapshot.timestamp_ms / MINUTE_MS);
        let is_first = minute != previous_minute;
        previous_minute = minute;
        age_ms <= MINUTE_MS || (age_ms < GRACE_MS && is_first)
    });
    snapshots.push(current);
}

/// Whether an idle table needs a commit to release its old files. The delay lets one commit expire all snapshots.
pub fn is_due(snapshots: &[Arc<Snapshot>], now_ms: i64) -> bool {
    matches!(snapshots, [.., previous, _] if now_ms - previous.timestamp_ms >= GRACE_MS)
}

/// Files that are unused since this time or longer can be deleted.
pub fn garbage_horizon_ms(snapshots: &[Arc<Snapshot>], now_ms: i64) -> i64 {
    snapshots.first().map_or(i64::MAX, |oldest| oldest.timestamp_ms).min(now_ms - GRACE_MS)
}
