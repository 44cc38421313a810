//! A session skips its idle partitions, so that the cost of a fetch does not grow with their number.
//!
//! After some responses without a change, the session watches a partition. It parks the partition one response later,
//! because that read began after the watch. No change can then fall between the last read and the watch.

use std::sync::Arc;

use super::{PartitionKey, RequestedPartition, Session};
use crate::node::inbox::Inbox;

/// Each change of a parked partition ends the wait of a follower, also a new high watermark.
/// So its busy partitions must not be parked.
pub(super) const IDLE_RESPONSES: u8 = 16;
/// Shrinking a smaller map saves no time.
const CAPACITY_MIN: usize = 16;

/// The watched partitions that have changed.
pub(crate) type Changes = Arc<Inbox<PartitionKey, ()>>;

/// Reports the changes of a partition until it is dropped.
pub(crate) type Subscription = Box<dyn Send>;

impl Session {
    /// Watches and parks idle partitions after a response. `keys` are the partitions of the plan. `watch` receives an
    /// index into them, and returns `None` if the partition has more to send.
    /// `was_woken` says that records have ended the wait of this fetch.
    pub(crate) fn park_idle<'a>(
        &mut self,
        keys: impl Iterator<Item = &'a PartitionKey>,
        was_woken: bool,
        watch: impl Fn(usize, &Changes) -> Option<Subscription>,
    ) {
        self.parked.extend(self.partitions.extract_if(.., |_, known| known.subscription.is_some()));

        // Some operations of the map take time in proportion to its capacity.
        if self.partitions.capacity() > 4 * self.partitions.len().max(CAPACITY_MIN) {
            self.partitions.shrink_to_fit();
        }
        if self.parked.capacity() > 4 * self.parked.len().max(CAPACITY_MIN) {
            self.parked.shrink_to_fit();
        }

        // Such a consumer fetches for each new record.
        let idle_min = if was_woken && self.follower_id.is_none() { 1 } else { IDLE_RESPONSES };
        for (index, key) in keys.enumerate() {
            if let Some(known) = self.partitions.get_mut(key).filter(|known| known.idle_responses >= idle_min) {
                known.subscription = watch(index, &self.changes);
            }
        }
    }

    /// Returns the changes for which a fetch also waits.
    pub(crate) fn changes(&self) -> Changes {
        Arc::clone(&self.changes)
    }

    /// Ends the watches of the changed partitions. Returns the partitions that were parked.
    pub(crate) fn unpark_changed(&mut self) -> Vec<(PartitionKey, RequestedPartition)> {
        let changed = self.changes.take().into_keys();
        changed.filter_map(|key| self.unpark(&key).map(|requested| (key, requested))).collect()
    }

    /// Ends the watch of a partition. Returns its request if it was parked.
    pub(super) fn unpark(&mut self, key: &PartitionKey) -> Option<RequestedPartition> {
        let parked = self.parked.remove_entry(key);
        let requested = parked.as_ref().map(|(_, known)| known.requested);
        self.partitions.extend(parked);
        self.partitions.get_mut(key)?.note_activity();
        requested
    }

    pub(super) fn unpark_all(&mut self) {
        self.partitions.extend(std::mem::take(&mut self.parked));
        for known in self.partitions.values_mut() {
            known.note_activity();
        }
    }
}
