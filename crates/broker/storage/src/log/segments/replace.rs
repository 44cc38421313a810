//! Puts a rewritten segment into the log. The module `rewrite` has the steps before this one.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use host::OpenMode;

use super::list::are_ascending;
use super::swap::{deleted_files, replace_files};
use super::version::LogVersion;
use super::{LockedSegments, LogSegments};
use crate::error::StorageError;
use crate::files::{names, remove_if_there};
use crate::segment::{CorruptRange, Findings, Segment};

/// What a rewritten segment replaces.
pub(crate) enum Replacement<'a> {
    /// Adjacent segments, which end at `end_offset`.
    Compacted { originals: &'a [Arc<Segment>], end_offset: i64 },
    /// A segment that has erased records.
    Erased { original: &'a Arc<Segment> },
    /// Damaged or missing records. The offsets in `unfilled` follow the new batches, and need another repair.
    Repaired { place: RepairPlace<'a>, unfilled: Vec<Range<i64>> },
}

/// The place of a repaired segment in the list.
pub(crate) enum RepairPlace<'a> {
    /// This segment is damaged.
    InsteadOf(&'a Arc<Segment>),
    /// This segment is whole, and its successor is missing.
    After(&'a Arc<Segment>),
    /// The first segments are missing.
    AtStart(&'a CorruptRange),
}

/// Why the segments have not taken the result of a rewrite.
pub(crate) enum ReplaceError {
    /// The log has changed since the rewrite began.
    Outdated,
    /// The disk has failed, or the new segment does not fit between its neighbors. No file was renamed.
    Storage(StorageError),
    /// The disk has failed among the renames. [`LogSegments::complete_swap`] continues them.
    Interrupted(StorageError),
}

/// A replacement that has passed its checks.
pub(super) struct Swap {
    /// The place of `originals` in the list.
    position: Range<usize>,
    originals: Vec<Arc<Segment>>,
    new: Arc<Segment>,
    /// Readers use the files of `new` through this segment.
    sealed: Segment,
    is_repair: bool,
}

/// Whether a rewrite is running. Only one runs at a time, because all use the same names for their files.
#[derive(Default)]
pub(crate) struct RewriteSlot(AtomicBool);

impl RewriteSlot {
    pub(crate) fn is_taken(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Returns whether the slot was free. The caller must then [`release`](Self::release) it.
    pub(crate) fn try_take(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }

    pub(crate) fn release(&self) {
        assert!(self.is_taken(), "a rewrite ends that has not begun");
        self.0.store(false, Ordering::Release);
    }
}

impl LogSegments {
    pub(crate) fn rewrite_slot(&self) -> &RewriteSlot {
        &self.rewrite
    }

    /// Puts a segment with flushed `.cleaned` files into the log. Refuses if the log was truncated since `version`, is
    /// closed, or no longer has the originals. A truncation and a deletion need the same lock, so neither can
    /// intervene.
    pub(crate) fn replace(
        &self,
        version: LogVersion,
        new: &Arc<Segment>,
        replacement: &Replacement<'_>,
    ) -> Result<(), ReplaceError> {
        assert!(self.rewrite.is_taken(), "{} replaces segments outside a rewrite", self.state.id);

        let mut locked = self.lock();
        if !self.is_current(version) {
            return Err(ReplaceError::Outdated);
        }
        let position = self.position_for(replacement).ok_or(ReplaceError::Outdated)?;

        let sealed = self.sealed_for(new, replacement);
        let originals = locked.originals_at(position.clone(), new)?;
        sealed.take_max_timestamp_of(new);
        new.seal().map_err(|error| ReplaceError::Storage(error.into()))?;

        let is_repair = matches!(replacement, Replacement::Repaired { .. });
        assert!(locked.destage.unfinished_swap.is_none(), "{} begins a second swap", self.state.id);
        locked.destage.unfinished_swap = Some(Swap { position, originals, new: Arc::clone(new), sealed, is_repair });
        locked.complete_swap().map_err(ReplaceError::Interrupted)
    }

    /// Completes an [interrupted](ReplaceError::Interrupted) replacement, if any. Can fail while the disk is full.
    pub(crate) fn complete_swap(&self) -> Result<(), StorageError> {
        self.lock().complete_swap()
    }

    /// Returns the part of the list to replace, which is empty for an insertion. `None` if the replacement is outdated.
    fn position_for(&self, replacement: &Replacement<'_>) -> Option<Range<usize>> {
        match replacement {
            Replacement::Compacted { originals, .. } => {
                let position = self.position_of(originals)?;
                // The cleanup policy can have changed during the cleaning.
                if self.state.config.load().compacted { Some(position) } else { None }
            }
            Replacement::Erased { original }
            | Replacement::Repaired { place: RepairPlace::InsteadOf(original), .. } => {
                self.position_of(std::slice::from_ref(original))
            }
            Replacement::Repaired { place: RepairPlace::After(previous), .. } => {
                let end = self.position_of(std::slice::from_ref(previous))?.end;
                Some(end..end)
            }
            Replacement::Repaired { place: RepairPlace::AtStart(missing), .. } => {
                (self.missing_start()? == **missing).then_some(0..0)
            }
        }
    }

    /// Returns the segment through which readers will use the files of `new`. It reaches up to the next segment.
    fn sealed_for(&self, new: &Segment, replacement: &Replacement<'_>) -> Segment {
        let sealed =
            |size, end_offset| Segment::sealed(self.partition_dir.clone(), new.base_offset(), size, end_offset);
        match replacement {
            Replacement::Compacted { end_offset, .. } => sealed(new.size(), *end_offset),
            Replacement::Erased { .. } => sealed(new.size(), self.end_of(new)),
            Replacement::Repaired { unfilled, .. } => {
                let positions = new.size()..new.size();
                let at_end =
                    |offsets| CorruptRange { offsets, positions: positions.clone(), ..CorruptRange::default() };
                let corrupt_ranges = unfilled.iter().cloned().map(at_end).collect();
                let repaired = sealed(new.size(), self.end_of(new));
                repaired.set_findings(Findings { corrupt_ranges, is_complete: true, ..Findings::default() });
                repaired
            }
        }
    }

    /// `index` is the place of the repaired segment in the list. Without an original, it has filled a gap.
    fn forget_damage(&self, index: usize, originals: &[Arc<Segment>], new: &Segment) {
        let previous = self.list.read()[..index].last().cloned();
        if let Some(original) = originals.first() {
            self.remove_mark_of_damage(original.base_offset());
        } else if let Some(previous) = previous {
            previous.end_at(new.base_offset());
            self.remove_mark_of_damage(previous.base_offset());
        }
        self.retry_rebuilds();
    }

    /// Creates the log file of a segment if somebody has deleted it, because a roll and a replacement need it.
    pub(crate) fn restore_name(&self, segment: &Arc<Segment>) -> Result<(), ReplaceError> {
        let _locked = self.lock();
        let path = segment.path(names::LOG);
        if !self.contains(segment) || self.state.status.is_deleted() {
            return Err(ReplaceError::Outdated);
        }

        let created = self.partition_dir.disk().open(&path, OpenMode::ReadWrite);
        created.map(drop).map_err(|source| ReplaceError::Storage(StorageError::io(&path, source)))
    }

    /// Removes former segments without their usual delay. A reader keeps its open file.
    /// Also removes all `.cleaned` files, so the caller must hold the [`RewriteSlot`].
    pub(crate) fn remove_leftovers(&self) -> Result<(), StorageError> {
        let disk = self.partition_dir.disk();
        let entries =
            disk.list(&self.partition_dir.path).map_err(|source| StorageError::io(&self.partition_dir.path, source))?;
        let ending = |suffix: &'static str| entries.iter().filter(move |entry| entry.name.ends_with(suffix));
        for entry in ending(names::DELETED).chain(ending(names::CLEANED)) {
            remove_if_there(disk, &self.partition_dir.path.join(&entry.name))?;
        }
        self.sync_partition_dir()
    }

    /// The cleanup policy of a topic can change after a cleaning.
    pub(crate) fn may_be_compacted(&self) -> bool {
        self.state.config.load().compacted || self.state.context.cleaned_offset(&self.state.id).is_some()
    }

    /// Makes the cleaner read the keys from an offset on again.
    pub(crate) fn lower_cleaned_offset(&self, offset: i64) -> Result<(), StorageError> {
        self.state.context.lower_cleaned_offsets([(&self.state.id, offset)])
    }
}

impl LockedSegments<'_> {
    /// Returns the segments that `new` replaces. Fails if it does not start between their neighbors, because a repair
    /// takes the offset of a missing segment from damaged files and other replicas.
    fn originals_at(&self, position: Range<usize>, new: &Segment) -> Result<Vec<Arc<Segment>>, ReplaceError> {
        let list = self.segments.list.read();
        let base_offset = new.base_offset();
        let follows = list[..position.start].last().is_none_or(|previous| previous.base_offset() < base_offset);
        let precedes = list.get(position.end).is_none_or(|next| base_offset < next.base_offset());
        if !follows || !precedes {
            let reason = format!("the new segment {base_offset} does not fit between its neighbors");
            return Err(ReplaceError::Storage(StorageError::Failing(reason.into())));
        }

        let originals = list[position].to_vec();
        let keeps_start = originals.first().is_none_or(|first| first.base_offset() == base_offset);
        assert!(keeps_start, "a rewrite moves the start of a segment of {}", self.state.id);
        Ok(originals)
    }

    /// Completes the unfinished swap, if any: first on disk, then in memory.
    pub(super) fn complete_swap(&mut self) -> Result<(), StorageError> {
        if self.state.status.is_deleted() {
            return Ok(());
        }

        let Some(swap) = self.destage.unfinished_swap.take() else { return Ok(()) };
        if let Err(error) = replace_files(&self.segments.partition_dir, &swap.originals, &swap.new) {
            self.destage.unfinished_swap = Some(swap);
            return Err(error);
        }
        self.swap_in_memory(swap);
        Ok(())
    }

    fn swap_in_memory(&mut self, swap: Swap) {
        let Swap { position, originals, new, sealed, is_repair } = swap;
        let index = position.start;
        let end_offset = sealed.next_offset();

        // A reader that pairs the original batches with the new index can take aborted records for committed ones.
        // So the tail loses these batches first, and the version rises under the lock of the list.
        self.state.evict_below(end_offset);
        let mut list = self.segments.list.write();
        list.splice(position, [Arc::new(sealed)]);
        assert!(are_ascending(&list), "a rewrite has left the segments of {} out of order", self.state.id);
        self.segments.version.count_replacement(&self.destage);
        drop(list);

        // After a crash, some of the segments can still be marked as not flushed.
        let is_original = |segment: &Arc<Segment>| originals.iter().any(|known| Arc::ptr_eq(known, segment));
        self.destage.unsynced.retain(|segment| !is_original(segment));
        for original in originals.iter().skip(1) {
            self.segments.remove_snapshot(original.base_offset());
        }

        // No flush may follow. An aborted transaction that outlives its marker would hide later committed records.
        self.state.forget_aborted_below(self.state.offsets.recovery_point());
        self.segments.remove_later(deleted_files(&originals));
        if is_repair {
            self.segments.forget_damage(index, &originals, &new);
        }
    }
}
