//! The segments of a log directory that may be damaged.
//!
//! The broker sends old batches without reading them. A follower or a consumer that gets a wrong checksum asks for the same bytes again, so
//! repeated reads are a sign of damage.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Weak};

use host::threads::Mutex;

use super::LogDir;
use crate::TopicPartition;
use crate::log::{Log, Scan};
use crate::segment::{Segment, SegmentError};

/// Further repeated reads get no check while this many wait for one.
const REPEATED_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct Suspects(Mutex<Signs>);

#[derive(Default)]
struct Signs {
    /// The segments in which a reader has met damage, with their base offsets.
    segments: BTreeSet<(TopicPartition, i64)>,
    /// At most one repeated read for each segment, from the oldest on.
    repeated: VecDeque<(TopicPartition, Weak<Segment>, Range<u64>)>,
}

impl Suspects {
    pub(crate) fn add(&self, log: &Log, segment: &Segment) {
        self.0.lock().segments.insert((log.id().topic_partition(), segment.base_offset()));
    }

    pub(crate) fn add_repeated(&self, log: &Log, segment: &Arc<Segment>, positions: Range<u64>) {
        let (repeated, segment) = (&mut self.0.lock().repeated, Arc::downgrade(segment));
        if repeated.len() < REPEATED_MAX && repeated.iter().all(|(_, read, _)| !read.ptr_eq(&segment)) {
            repeated.push_back((log.id().topic_partition(), segment, positions));
        }
    }
}

impl LogDir {
    /// Returns whether [`check_repeated_reads`](LogDir::check_repeated_reads) has work. Never blocks.
    pub fn has_repeated_reads(&self) -> bool {
        !self.context.suspects.0.lock().repeated.is_empty()
    }

    /// Verifies about `bytes_max` of the batches that readers have asked for repeatedly. Damage makes their segment a
    /// [suspect](LogDir::next_suspect). Blocks on disk I/O.
    pub fn check_repeated_reads(&self, mut bytes_max: u64) {
        let signs = &self.context.suspects.0;
        while bytes_max > 0 {
            let Some((partition, segment, positions)) = signs.lock().repeated.pop_front() else { return };
            let Some(segment) = segment.upgrade() else { continue };
            bytes_max = bytes_max.saturating_sub(positions.end - positions.start);
            if segment
                .borrow_file(|| segment.for_each_verified::<SegmentError>(positions, |_, _| Ok(())))
                .is_err_and(|error| error.is_damage())
            {
                signs.lock().segments.insert((partition, segment.base_offset()));
            }
        }
    }

    /// Returns the check of a segment in which a reader has met damage. Never blocks.
    pub fn next_suspect(&self) -> Option<Scan> {
        std::iter::from_fn(|| self.context.suspects.0.lock().segments.pop_first()).find_map(|(partition, offset)| {
            let log = self.log(&partition)?;
            Some(Scan::new(&log, log.segment_holding(offset)?))
        })
    }
}
