//! How long a table keeps snapshots and unused files.

use std::sync::Arc;

use crate::iceberg::metadata::Snapshot;

/// A query may run this long before the lake deletes files that it reads.
pub const GRACE_MS: i64 = 60 * 60_000;
/// Each commit writes all snapshots again, and each query reads them.
const SNAPSHOTS_MAX: usize = 120;

/// Keeps the current snapshot, and the newest snapshots of the last hour.
///
/// Only the oldest snapshots expire. With a gap, time travel would return a wrong state, and incremental reads would
/// miss rows.
pub fn expire(snapshots: &mut Vec<Arc<Snapshot>>, now_ms: i64) {
    let old = snapshots.partition_point(|snapshot| now_ms - snapshot.timestamp_ms >= GRACE_MS);
    let count = snapshots.len();
    let expired = old.max(count.saturating_sub(SNAPSHOTS_MAX));
    snapshots.drain(..expired.min(count.saturating_sub(1)));
}

/// Whether an idle table needs a commit to release its old files. The delay lets one commit expire all snapshots.
pub fn is_due(snapshots: &[Arc<Snapshot>], now_ms: i64) -> bool {
    matches!(snapshots, [_, .., current] if now_ms - current.timestamp_ms >= GRACE_MS)
}

/// Files that are unused since this time or longer can be deleted.
pub fn garbage_horizon_ms(snapshots: &[Arc<Snapshot>], now_ms: i64) -> i64 {
    snapshots.first().map_or(i64::MAX, |oldest| oldest.timestamp_ms).min(now_ms - GRACE_MS)
}
