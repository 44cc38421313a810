//! The records that the logs of a directory must hide.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use protocol::records::ErasedRecords;

/// The erased records of a topic. All log directories of a broker share it.
#[derive(Debug)]
pub struct ErasedTopic {
    pub(crate) partitions: BTreeMap<i32, ErasedRecords>,
    /// Combines the ids of the erasures. It is equal on all nodes and after each start.
    pub digest: u128,
    may_be_stored: AtomicBool,
}

impl ErasedTopic {
    /// Takes the records by partition. Reads hide them, and no log stores a new copy.
    pub fn new(partitions: BTreeMap<i32, ErasedRecords>, digest: u128) -> Arc<ErasedTopic> {
        Arc::new(ErasedTopic { partitions, digest, may_be_stored: AtomicBool::new(true) })
    }

    /// Returns the erased records of a partition.
    pub fn of_partition(&self, partition: i32) -> Option<&ErasedRecords> {
        self.partitions.get(&partition)
    }

    /// Lets reads skip the filter. Call it after [`erase_in_logs`](crate::erase_in_logs) has succeeded for all these
    /// records in all directories.
    pub fn note_removed(&self) {
        self.may_be_stored.store(false, Ordering::Release);
    }

    pub(crate) fn may_be_stored(&self) -> bool {
        self.may_be_stored.load(Ordering::Acquire)
    }
}
