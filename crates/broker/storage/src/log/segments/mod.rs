//! The segment files of a log, and the lock that protects them. Only this module takes that lock, and only this module
//! changes the list of segments.
//!
//! | file | task |
//! | --- | --- |
//! | `list`, `read` | find a segment, and batches in it |
//! | `destage`, `segment_write` | write batches from the tail: after the journal, or instead of it |
//! | `roll` | end the active segment, and begin the next |
//! | `flush` | flush the files, and advance the recovery point |
//! | `truncate`, `rewind` | remove the newest batches: for good, or to write them again after a failed flush |
//! | `delete`, `deletion_mark` | remove the oldest segments, and finish that after a crash |
//! | `replace`, `swap` | put a rewritten segment in the place of others: the checks, and the renames |
//! | `version` | tell work without the lock whether it is outdated |
//! | `corrupt_ranges` | remember damage, and refuse to read it |
//! | `epochs`, `snapshots`, `transaction_indexes` | keep the files beside the segments in step with them |

mod corrupt_ranges;
mod delete;
mod deletion_mark;
mod destage;
mod epochs;
mod flush;
mod gaps;
mod list;
mod read;
mod replace;
mod rewind;
mod roll;
mod segment_write;
mod snapshots;
mod space_ahead;
mod swap;
mod transaction_indexes;
mod truncate;
mod unflushed;
mod version;

use std::io;
use std::sync::Arc;

use host::threads::{Mutex, MutexGuard, RwLock};

pub(super) use delete::{RetentionFacts, UnwrittenBatches};
pub(crate) use deletion_mark::finish_deletion;
pub(crate) use gaps::BOUNDARY_OFFSETS;
pub(super) use gaps::crosses_boundary;
pub(crate) use list::Inactive;
pub(crate) use replace::{RepairPlace, ReplaceError, Replacement};
pub(super) use snapshots::{remove_snapshots_above, snapshot_offsets, snapshot_path};
pub(crate) use swap::finish_replacement;
pub(crate) use transaction_indexes::PinnedSegment;
pub(super) use unflushed::unflushed_ends;
pub(crate) use version::LogVersion;

use super::state::LogState;
use crate::files::leader_epochs::EpochStart;
use crate::segment::{PartitionDir, Segment};
use list::are_ascending;
use replace::{RewriteSlot, Swap};
use version::VersionCounters;

/// The segments of a [`Log`](crate::Log), with the other files in the directory of its partition.
pub struct LogSegments {
    partition_dir: Arc<PartitionDir>,
    /// The segments take their batches from its tail, and report their progress in its offsets.
    state: Arc<LogState>,
    /// The file lock. A thread holds it while it writes, flushes, replaces or removes files.
    destage: Mutex<DestageState>,
    /// The base offsets ascend. Compaction and damage can leave offsets without a batch between two segments.
    /// Changes only under the file lock, which a reader does not need.
    list: RwLock<Vec<Arc<Segment>>>,
    version: VersionCounters,
    rewrite: RewriteSlot,
}

/// The segments while this thread holds their file lock. The steps that need the lock are methods of this type.
struct LockedSegments<'a> {
    segments: &'a LogSegments,
    state: &'a LogState,
    destage: MutexGuard<'a, DestageState>,
}

/// What the file lock protects: the work that the files still need. Outside this module, a reference to it only shows
/// that the lock is held.
#[derive(Default)]
pub(in crate::log) struct DestageState {
    /// Segments with writes that are not flushed.
    unsynced: Vec<Arc<Segment>>,
    /// The offsets of the files that [mark](unflushed) unflushed segments.
    unflushed_ends: Vec<i64>,
    /// The directory has new entries that are not flushed.
    dir_unsynced: bool,
    /// `partition.metadata` exists but is not flushed.
    metadata_unsynced: bool,
    /// First and last entry of the leader epoch file.
    stored_epochs: Option<(EpochStart, EpochStart)>,
    /// The log directory has the new entry of this log, which is not flushed.
    root_unsynced: bool,
    /// Size of the active segment's file, including the preallocated space. 0 if it is unknown.
    allocated_end: u64,
    written_bytes: usize,
    /// The last flush has left the file of the active segment open, because the log was busy.
    keeps_file: bool,
    /// The end of the records in the last flush, which can still be running.
    flushing_end: i64,
    /// The files are in the same state as after a clean shutdown of Kafka.
    finished: bool,
    /// A flush has failed. The kernel drops data that it could not write, and a second flush would succeed although the
    /// data is lost.
    must_rewind: bool,
    /// A flush that releases the lock of this state holds this inner lock.
    /// It leaves its error here, until a thread sets `must_rewind`.
    unlocked_flush: Option<Arc<Mutex<Option<io::ErrorKind>>>>,
    /// A failed write can have left whole batches after the end of the active segment.
    has_failed_write: bool,
    /// A swap whose renames have failed. The list still has its originals, and must keep them in their positions.
    unfinished_swap: Option<Swap>,
    /// Offsets of the last two producer snapshots that do not belong to a segment.
    kept_snapshots: [Option<i64>; 2],
    /// The sparse indexes of the active segment can end before the newest snapshot, where a recovery begins.
    indexes_are_due: bool,
}

/// The files that a start has found. A new log has none.
#[derive(Default)]
pub(super) struct LoadedSegments {
    /// In the order of the offsets.
    pub(super) list: Vec<Arc<Segment>>,
    /// Segments that may not be flushed.
    pub(super) unsynced: Vec<Arc<Segment>>,
    /// Offset of the producer snapshot that does not belong to a segment.
    pub(super) snapshot: Option<i64>,
    /// The files are in the same state as after a clean shutdown of Kafka.
    pub(super) finished: bool,
}

impl LogSegments {
    pub(super) fn new(partition_dir: Arc<PartitionDir>, state: Arc<LogState>, loaded: LoadedSegments) -> LogSegments {
        assert!(are_ascending(&loaded.list), "the loaded segments of {} are out of order", state.id);

        let is_empty = loaded.list.iter().all(|segment| segment.size() == 0);
        // A crash, or the clean shutdown of an empty log, leaves directory entries that are not flushed.
        let names_unsynced = !loaded.finished || is_empty;
        let destage = DestageState {
            dir_unsynced: names_unsynced,
            root_unsynced: names_unsynced,
            metadata_unsynced: names_unsynced,
            unsynced: loaded.unsynced,
            finished: loaded.finished,
            kept_snapshots: [None, loaded.snapshot],
            ..DestageState::default()
        };

        LogSegments {
            partition_dir,
            state,
            destage: Mutex::new(destage),
            list: RwLock::new(loaded.list),
            version: VersionCounters::default(),
            rewrite: RewriteSlot::default(),
        }
    }

    /// Takes the file lock. This can wait for the disk I/O of another thread.
    fn lock(&self) -> LockedSegments<'_> {
        LockedSegments { segments: self, state: &self.state, destage: self.destage.lock() }
    }

    /// Returns the directory of the partition.
    pub(crate) fn partition_dir(&self) -> &Arc<PartitionDir> {
        &self.partition_dir
    }
}
