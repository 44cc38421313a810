//! Queues whose items are sent in batches, by tasks that exist only while there is work.
//!
//! An item leaves at once if its lane may start another sender.
//! Otherwise it shares the next batch with all items that wait.

use std::collections::{BTreeMap, VecDeque};

use host::threads::Mutex;

/// The waiting items of each lane that has a sender. A lane has at most `SENDERS_MAX` senders.
pub(super) struct Lanes<Id, Item, const SENDERS_MAX: usize> {
    lanes: Mutex<BTreeMap<Id, Lane<Item>>>,
}

struct Lane<Item> {
    waiting: VecDeque<Item>,
    senders: usize,
}

impl<Id, Item, const SENDERS_MAX: usize> Default for Lanes<Id, Item, SENDERS_MAX> {
    fn default() -> Self {
        Lanes { lanes: Mutex::default() }
    }
}

impl<Id: Ord, Item, const SENDERS_MAX: usize> Lanes<Id, Item, SENDERS_MAX> {
    /// Queues an item. Returns whether the caller must start another sender.
    pub(super) fn push(&self, id: Id, item: Item) -> bool {
        let mut lanes = self.lanes.lock();
        let lane = lanes.entry(id).or_insert_with(|| Lane { waiting: VecDeque::new(), senders: 0 });
        lane.waiting.push_back(item);
        let needs_sender = lane.senders < SENDERS_MAX;
        lane.senders += usize::from(needs_sender);
        needs_sender
    }

    /// Lets a sender remove its next batch from a queue that is not empty. After `None`, the sender must end.
    pub(super) fn take<T>(&self, id: &Id, batch: impl FnOnce(&mut VecDeque<Item>) -> T) -> Option<T> {
        let mut lanes = self.lanes.lock();
        let lane = lanes.get_mut(id)?;
        if !lane.waiting.is_empty() {
            return Some(batch(&mut lane.waiting));
        }
        lane.senders -= 1;
        if lane.senders == 0 {
            lanes.remove(id);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lane_limits_its_senders_and_disappears_with_the_last_sender() {
        let lanes = Lanes::<u8, u8, 2>::default();
        assert_eq!([1, 2, 3].map(|item| lanes.push(0, item)), [true, true, false]);
        assert_eq!(lanes.take(&0, std::mem::take), Some([1, 2, 3].into()));
        assert_eq!(lanes.take(&0, std::mem::take), None);
        assert!(lanes.push(0, 4));
        assert_eq!([(); 3].map(|()| lanes.take(&0, std::mem::take)), [Some([4].into()), None, None]);
        assert!(lanes.lanes.lock().is_empty());
    }
}
