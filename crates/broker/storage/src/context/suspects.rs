//! The segments of a log directory that may be damaged.

use std::collections::BTreeSet;
use std::sync::Arc;

use host::threads::Mutex;
use protocol::TopicPartition;
use protocol::records::BatchError;

use crate::files::TopicIdPartition;
use crate::segment::{BatchChecker, Segment};

/// The segments in which a reader has met damage, with their base offsets.
#[derive(Clone, Default)]
pub(crate) struct Suspects(Arc<Mutex<BTreeSet<(TopicPartition, i64)>>>);

impl Suspects {
    pub(crate) fn add(&self, log: &TopicIdPartition, segment: &Segment) {
        self.0.lock().insert((log.topic_partition(), segment.base_offset()));
    }

    /// Removes a suspect, and returns its partition and its base offset.
    pub(crate) fn pop(&self) -> Option<(TopicPartition, i64)> {
        self.0.lock().pop_first()
    }

    /// Returns a check that adds the segment if it fails.
    pub(crate) fn watch(&self, log: &TopicIdPartition, segment: &Segment, checker: BatchChecker) -> Box<ReadCheck> {
        let segment = (log.topic_partition(), segment.base_offset());
        Box::new(ReadCheck { checker, suspects: self.clone(), segment })
    }
}

/// The [`BatchChecker`] for a range of a segment file. Damage makes the segment a [suspect](crate::Scan::next_suspect).
#[derive(Clone)]
pub struct ReadCheck {
    checker: BatchChecker,
    suspects: Suspects,
    segment: (TopicPartition, i64),
}

impl ReadCheck {
    /// Checks the next bytes of the range. Never blocks.
    ///
    /// # Errors
    /// Those of [`BatchChecker::feed`].
    pub fn feed(&mut self, chunk: &[u8]) -> Result<(), BatchError> {
        self.checker.feed(chunk).inspect_err(|_| self.suspect())
    }

    /// Makes the segment a suspect, for example after a failed read. Never blocks.
    pub fn suspect(&self) {
        self.suspects.0.lock().insert(self.segment.clone());
    }
}
