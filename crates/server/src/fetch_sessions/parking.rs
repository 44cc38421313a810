//! A follower's session skips its idle partitions, so that the cost of a fetch does not grow with their number.
//!
//! After some responses without a change, the session watches a partition. It parks the partition one response later, because that read
//! began after the watch. No change can then fall between the last read and the watch.

use std::sync::Arc;

use super::{PartitionKey, Session};
use crate::inbox::Inbox;

/// The first record of a parked partition costs an additional round trip, so busy partitions must not be parked.
pub(super) const IDLE_RESPONSES: u8 = 16;

/// The watched partitions that have changed.
pub(crate) type Changes = Arc<Inbox<PartitionKey, ()>>;

/// Reports the changes of a partition until it is dropped.
pub(crate) type Subscription = Box<dyn Send>;

impl Session {
    /// Watches and parks idle partitions after a response. `keys` are the partitions of the plan. `watch` receives an index into them, and
    /// returns `None` if the partition has more to send.
    pub(crate) fn park_idle<'a>(
        &mut self,
        keys: impl Iterator<Item = &'a PartitionKey>,
        watch: impl Fn(usize, &Changes) -> Option<Subscription>,
    ) {
        let Some(changes) = &self.changes else { return };
        self.parked.extend(self.partitions.extract_if(.., |_, known| known.subscription.is_some()));
        for (index, key) in keys.enumerate() {
            if let Some(known) = self.partitions.get_mut(key).filter(|known| known.idle_responses >= IDLE_RESPONSES) {
                known.subscription = watch(index, changes);
            }
        }
    }

    /// Returns the changes that must end the wait of a fetch. `None` for a consumer.
    pub(crate) fn changes(&self) -> Option<Changes> {
        self.changes.clone()
    }

    pub(super) fn unpark_changed(&mut self) {
        let changed = self.changes.as_ref().map(|changes| changes.take()).unwrap_or_default();
        changed.keys().for_each(|key| self.unpark(key));
    }

    pub(super) fn unpark(&mut self, key: &PartitionKey) {
        self.partitions.extend(self.parked.remove_entry(key));
        if let Some(known) = self.partitions.get_mut(key) {
            known.note_activity();
        }
    }
}
