//! When the records of a tiered partition are uploaded, and when they expire. All times are in milliseconds since 1970.

use protocol::Arrival;
use protocol::messages::{TierManifest, TierPointer};

use crate::objects_from;

/// Records that expire together: an object, or the part of a local segment above the tier's end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// Exclusive.
    pub end_offset: i64,
    /// The size of the batches.
    pub bytes: u64,
    /// No record is newer.
    pub max_timestamp: i64,
    /// Of the records with old timestamps.
    pub arrival: Arrival,
}

impl Extent {
    /// Returns the whole tier as one extent, unless it is empty. It can expire without the store.
    pub fn of_tier(pointer: &TierPointer) -> Option<Extent> {
        let &TierPointer { start, end, bytes, max_timestamp, .. } = pointer;
        let arrival = pointer.arrival();
        (start < end).then_some(Extent { end_offset: end, bytes: bytes.unsigned_abs(), max_timestamp, arrival })
    }

    /// Returns the objects with records from `start` on.
    pub fn of_objects(manifest: &TierManifest, start: i64) -> Vec<Extent> {
        Vec::from_iter(objects_from(manifest, start).iter().map(|object| Extent {
            end_offset: object.end_offset,
            bytes: object.bytes.unsigned_abs(),
            max_timestamp: object.max_timestamp,
            arrival: object.arrival(),
        }))
    }
}

fn size_of(extents: &[Extent]) -> u64 {
    extents.iter().map(|extent| extent.bytes).fold(0, u64::saturating_add)
}

/// A pair of settings such as `retention.ms` and `retention.bytes`. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// The age of an extent's newest record.
    pub ms: Option<i64>,
    /// The size of all later extents.
    pub bytes: Option<u64>,
    /// Whether the arrival of an extent can hold it beyond that age.
    pub counts_arrival: bool,
}

impl Limits {
    fn are_reached(self, extent: &Extent, later_bytes: u64, now_ms: i64) -> bool {
        let is_held = |ms| self.counts_arrival && extent.arrival.holds(ms, now_ms);
        self.ms.is_some_and(|ms| now_ms.saturating_sub(extent.max_timestamp) > ms && !is_held(ms))
            || self.bytes.is_some_and(|bytes| later_bytes >= bytes)
    }
}

/// The leader's log from the tier's end on. So no byte counts twice, whatever the leader still has below that end
/// (KAFKA-20732).
#[derive(Clone, Debug, Default)]
pub struct Untiered {
    /// The closed segments that have batches there.
    pub closed: Vec<Extent>,
    /// The size of the active segment. Local retention closes it when it is due.
    pub active_bytes: u64,
    /// No record from here on expires.
    pub high_watermark: i64,
}

impl Untiered {
    fn bytes(&self) -> u64 {
        size_of(&self.closed).saturating_add(self.active_bytes)
    }

    /// Returns the tiered and the closed extents, each with the size of the rest of the log.
    fn with_later_bytes<'a>(&'a self, tiered: &'a [Extent]) -> impl Iterator<Item = (&'a Extent, u64)> {
        tiered.iter().chain(&self.closed).scan(size_of(tiered).saturating_add(self.bytes()), |later, extent| {
            *later = later.saturating_sub(extent.bytes);
            Some((extent, *later))
        })
    }

    /// Returns the new log start offset if records have expired.
    /// It passes the tier's end if uploads are that far behind.
    pub fn expired_below(&self, tiered: &[Extent], retention: Limits, now_ms: i64) -> Option<i64> {
        let expired = self.with_later_bytes(tiered).take_while(|(extent, later_bytes)| {
            extent.end_offset <= self.high_watermark && retention.are_reached(extent, *later_bytes, now_ms)
        });
        expired.last().map(|(extent, _)| extent.end_offset)
    }

    /// Returns whether retention needs the manifest.
    /// `oldest` is the first object that was left when the leader last loaded it.
    pub fn may_expire(&self, pointer: &TierPointer, oldest: Option<Extent>, retention: Limits, now_ms: i64) -> bool {
        let unknown = Extent { max_timestamp: i64::MIN, ..Extent::default() };
        let oldest = oldest.filter(|oldest| oldest.end_offset > pointer.start).unwrap_or(unknown);
        let later_bytes = |tier: Extent| tier.bytes.saturating_add(self.bytes()).saturating_sub(oldest.bytes);
        Extent::of_tier(pointer).is_some_and(|tier| retention.are_reached(&oldest, later_bytes(tier), now_ms))
    }

    /// Returns the segments to upload: those that have reached one limit of the copy lag (KIP-1241), or all if there is
    /// no limit.
    pub fn due_for_upload(&self, lag: Limits, now_ms: i64) -> &[Extent] {
        let is_due = |(segment, later_bytes): &(&Extent, u64)| {
            // A timestamp in the future would delay all later segments too.
            let is_immediate = lag == Limits::default() || lag.ms == Some(0) || segment.max_timestamp > now_ms;
            is_immediate || lag.are_reached(segment, *later_bytes, now_ms)
        };
        &self.closed[..self.with_later_bytes(&[]).take_while(is_due).count()]
    }
}

/// Returns the log start offset after DeleteRecords at `offset`. The first pointer starts with the local log. Later,
/// the local start means nothing, because local retention moves it.
pub fn start_after_deletion(offset: i64, pointer_start: Option<i64>, local_start: i64) -> i64 {
    offset.max(pointer_start.unwrap_or(local_start))
}

/// Returns the offset below which local retention may delete from a log that continues the tier. `None` until the
/// broker has seen a manifest: with a wrong address of the store, it could not serve these records as the leader.
pub fn local_deletion_limit(pointer: &TierPointer, has_seen_manifest: bool) -> Option<i64> {
    let is_empty = pointer.start >= pointer.end;
    (is_empty || has_seen_manifest).then_some(pointer.end)
}
