//! Selects the fetcher of a follower.
//!
//! A fetcher waits for the leader's disk and for its own. Producers wait for in-sync replicas, so these never share a fetcher with
//! replicas that copy old records.

use std::sync::Arc;
use std::time::Duration;

use replica::{FetchAnswer, FetchPosition};

use super::fetch_plan::NextFetch;
use super::fetcher::{FetcherId, FetcherInbox};
use super::{PartitionId, Shared};

/// A longer fetch has mostly waited for the network or for records, which costs the producers nothing.
const REST_MAX: Duration = Duration::from_millis(25);

/// The kind of replicas that a fetcher serves.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// Replicas in the ISR, and replicas that are about to join it.
    InSync,
    /// Replicas that have left the ISR. They copy at full speed, because their partitions lack redundancy.
    Recovery,
    /// Replicas that a reassignment adds. They copy in small responses, because flushes for producers wait behind large writes.
    Reassignment,
    /// Like `Reassignment`, for all replicas outside the ISR to which `follower.replication.throttled.rate` applies.
    Throttled,
}

impl Lane {
    pub(super) fn of(partition: &metadata::Partition, node_id: i32, is_throttled: bool) -> Lane {
        if partition.isr.contains(&node_id) {
            Lane::InSync
        } else if is_throttled {
            Lane::Throttled
        } else if partition.adding_replicas.contains(&node_id) {
            Lane::Reassignment
        } else {
            Lane::Recovery
        }
    }

    /// Returns the pause after a fetch and its flush. A move without a throttle leaves two thirds of the time to the producers.
    pub(super) fn rest_after(self, work: Duration) -> Duration {
        if self == Lane::Reassignment { REST_MAX.min(work * 2) } else { Duration::ZERO }
    }
}

/// The offsets of a follower and its leader in a response.
#[derive(Clone, Copy)]
struct Progress {
    offset: i64,
    high_watermark: i64,
}

impl Progress {
    /// Whether the follower has copied less than twice the records that producers wrote in the same time.
    fn is_slow_since(self, earlier: Progress) -> bool {
        (self.offset - earlier.offset) / 2 < self.high_watermark.saturating_sub(earlier.high_watermark)
    }
}

/// Connects a follower with its current fetcher during a leader epoch. Dropping it ends the fetches.
pub(super) struct FetcherLink {
    partition: PartitionId,
    fetcher: FetcherId,
    inbox: Arc<FetcherInbox>,
    /// Another fetcher must repeat this fetch.
    unanswered: Option<NextFetch>,
    /// `None` before the first response in this lane.
    progress: Option<Progress>,
    is_slow: bool,
    /// The follower has reached the high watermark, so the leader waits for it. The metadata does not show it in the ISR yet.
    is_joining: bool,
}

impl FetcherLink {
    pub(super) fn new(shared: &Shared, partition: PartitionId, fetcher: FetcherId) -> FetcherLink {
        let inbox = shared.fetcher(fetcher);
        FetcherLink { partition, fetcher, inbox, unanswered: None, progress: None, is_slow: false, is_joining: false }
    }

    /// Applies the lane that follows from the metadata.
    pub(super) fn assign(&mut self, shared: &Shared, lane: Lane) {
        self.is_joining &= lane != Lane::InSync;
        if lane != self.fetcher.lane && !self.is_joining {
            let unanswered = self.unanswered;
            self.switch(shared, lane);
            unanswered.into_iter().for_each(|next| self.send(next));
        }
    }

    /// Requests the records at a position. `failures` is the number of fetches that failed in a row.
    pub(super) fn fetch(&mut self, shared: &Shared, position: FetchPosition, failures: u32) {
        let has_caught_up = self.progress.is_some_and(|last| position.offset >= last.high_watermark);
        if has_caught_up && self.fetcher.lane != Lane::InSync {
            self.switch(shared, Lane::InSync);
            self.is_joining = true;
        }
        self.send(NextFetch { position, failures, is_slow: self.is_slow });
    }

    pub(super) fn answered(&mut self, position: &FetchPosition, answer: FetchAnswer) {
        let is_awaited = self.unanswered.take_if(|next| next.position == *position).is_some();
        if is_awaited && let FetchAnswer::Records { high_watermark, .. } = answer {
            let progress = Progress { offset: position.offset, high_watermark };
            self.is_slow = self.progress.replace(progress).is_some_and(|earlier| progress.is_slow_since(earlier));
        }
    }

    fn switch(&mut self, shared: &Shared, lane: Lane) {
        *self = FetcherLink::new(shared, self.partition, self.fetcher.in_lane(lane));
    }

    fn send(&mut self, next: NextFetch) {
        self.unanswered = Some(next);
        self.inbox.put(self.partition, Some(next));
    }
}

impl Drop for FetcherLink {
    fn drop(&mut self) {
        self.inbox.put(self.partition, None);
    }
}
