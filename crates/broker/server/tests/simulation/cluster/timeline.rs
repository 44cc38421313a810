//! The times of the writes that are no records. All clients share one clock, so these times order causes and effects.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::world::now_ms;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Write {
    /// The only commit of the group that is named after this offset.
    OffsetCommit(i64),
    /// The commit of the transaction with this number.
    TransactionCommit(usize),
    /// The share group accepts the record with this partition and offset.
    Acceptance(i32, i64),
}

/// Has only the first attempt and the first acknowledgement of each write.
#[derive(Default)]
pub struct Timeline {
    sent_ms: RefCell<BTreeMap<Write, i64>>,
    acknowledged_ms: RefCell<BTreeMap<Write, i64>>,
}

impl Timeline {
    /// Call it before the request.
    pub fn send(&self, write: Write) {
        self.sent_ms.borrow_mut().entry(write).or_insert_with(now_ms);
    }

    pub fn acknowledge(&self, write: Write) {
        self.acknowledged_ms.borrow_mut().entry(write).or_insert_with(now_ms);
    }

    /// Returns `None` if no client has sent the write.
    pub fn sent_ms(&self, write: Write) -> Option<i64> {
        self.sent_ms.borrow().get(&write).copied()
    }

    pub fn acknowledged_before(&self, time_ms: i64) -> Vec<Write> {
        self.acknowledged_ms.borrow().iter().filter(|(_, ms)| **ms < time_ms).map(|(write, _)| *write).collect()
    }
}
