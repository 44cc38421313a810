//! How a leader keeps the copy of a backed-up partition equal to its log.
//! `docs/internals/decisions/backup.md#the-copy-of-a-compacted-log` has the reasons.

use protocol::messages::{TierAbort, TierPointer};

/// The store loses the values that compaction has removed within this time.
const STALE_MS_MAX: i64 = 7 * 86_400_000;

/// Returns whether the store lacks records that a backed-up partition had when its backup began.
///
/// Generation 0 begins with its topic, so it has no such records. In other generations, the leader stores a first
/// manifest even for an empty log, and notes in `first_copy_end` where they end. A restore passes the
/// [pointer to](crate::manifests::pointer_to) the newest manifest, or the default without one.
pub fn is_first_copy_unfinished(generation: i64, pointer: &TierPointer) -> bool {
    if pointer.manifest.is_empty() { generation != 0 } else { pointer.end < pointer.first_copy_end }
}

/// A write that brings a copy closer to the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Commits a manifest with this `first_copy_end`.
    Begin(i64),
    /// Appends the next segment, but nothing from this offset on. It fails at a gap.
    Append(i64),
    /// Replaces all objects in one commit, from a log whose cleaner is paused.
    FullCopy,
}

/// The offsets of a leader's log.
#[derive(Clone, Copy, Debug, Default)]
pub struct Offsets {
    /// The log start offset.
    pub start: i64,
    /// The last stable offset.
    pub last_stable: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// The offset after the last flushed record.
    pub durable_end: i64,
    /// The log's end when the leadership began. A later move or truncation of the log counts as a new beginning.
    pub inherited_end: i64,
}

impl Offsets {
    /// Returns the end for uploads. It includes only flushed records, so no power failure takes one from the log.
    ///
    /// The end is unknown until all inherited records are committed, for two reasons:
    ///
    /// - A log that was opened, moved or truncated has forgotten which markers are not committed. The next leader
    ///   could lack the marker of an uploaded transaction.
    /// - The cleaner of another replica can have passed the end. A record beyond a full copy could then have displaced
    ///   one inside, and its key would vanish.
    pub fn stable_end(&self) -> Option<i64> {
        let is_known = self.high_watermark.min(self.durable_end) >= self.inherited_end;
        is_known.then_some(self.last_stable.min(self.durable_end))
    }
}

/// The results of a leader's checks of its copy.
#[derive(Clone, Copy, Debug, Default)]
pub struct Findings {
    /// The highest offset at which an upload or a tail backup has met a gap.
    pub gap: Option<i64>,
    /// The `full_copy_ms` of the copy that [`is_stale`].
    pub stale_copy_ms: Option<i64>,
}

impl Findings {
    /// Returns the gap that keeps a copy from growing, if no full copy has passed it.
    pub fn open_gap(&self, pointer: &TierPointer) -> Option<i64> {
        self.gap.filter(|gap| *gap >= pointer.end)
    }
}

/// Returns the next step, if there is work. `segment_end` is the end of the first closed segment above the copy.
pub fn next(
    generation: i64,
    pointer: &TierPointer,
    log: Offsets,
    found: Findings,
    segment_end: Option<i64>,
) -> Option<Step> {
    if pointer.manifest.is_empty() && generation == 0 {
        return (log.high_watermark > pointer.end).then_some(Step::Begin(0));
    }

    let end = log.stable_end()?;
    let is_unfinished = is_first_copy_unfinished(generation, pointer);
    // An unclean election can have shortened the log.
    if is_unfinished && (pointer.manifest.is_empty() || pointer.first_copy_end > end) {
        return Some(Step::Begin(end));
    }

    // The pointer's start must follow the log's first. A shorter log never replaces the copy.
    if log.start > pointer.end || end < pointer.end || end <= log.start {
        return None;
    }

    match found.open_gap(pointer) {
        Some(gap) => (gap < end).then_some(Step::FullCopy),
        None if found.stale_copy_ms == Some(pointer.full_copy_ms) => Some(Step::FullCopy),
        None => (is_unfinished || segment_end.is_some_and(|it| it <= end)).then_some(Step::Append(end)),
    }
}

/// Returns whether a new object's index still hides all records of an aborted transaction that spans the whole object.
///
/// `known` is from the previous index, and `aborted` from the new one. `open_since` is the first offset in the new
/// producer snapshot. The log forgets both when the cleaner removes the records, but the earlier objects keep these.
pub fn remembers_abort(known: &TierAbort, aborted: &[TierAbort], open_since: Option<i64>) -> bool {
    aborted.iter().any(|it| it.producer_id == known.producer_id && it.last_offset == known.last_offset)
        && open_since.is_some_and(|first| (0..=known.first_offset).contains(&first))
}

/// The sizes of a compacted log, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// Below the end of the copy.
    pub copied: u64,
    /// Of the whole log.
    pub total: u64,
}

/// Returns whether a full copy must remove what compaction has removed. `lag_ms` is `max.compaction.lag.ms`, and
/// `now_ms` is in milliseconds since 1970.
///
/// The sizes show a cleaning, also after an election or a restart. It can enlarge a batch by its delete horizon.
pub fn is_stale(pointer: &TierPointer, log: Sizes, lag_ms: i64, now_ms: i64) -> bool {
    let stored = pointer.bytes.unsigned_abs();
    let is_old = now_ms.saturating_sub(pointer.full_copy_ms) >= lag_ms.min(STALE_MS_MAX);
    stored != log.copied && (is_old || stored > log.total.saturating_mul(2))
}
