//! Truncation: a follower removes its newest records, because its leader has others at these offsets.
//!
//! The journal learns of a [`Truncation`] before any segment changes. So after a crash, either the log has all its
//! records, or the start repeats the truncation (`log::load`).
//!
//! | step | what happens | where |
//! | --- | --- | --- |
//! | 1. begin | The log checks the leader epoch, and rejects appends. No rewrite can commit | `steps` |
//! | 2. prepare | The new end moves down to the end of a batch. The records below it become durable | `steps` |
//! | 3. journal | The cleaned offset falls to the new end. Then the journal stores that end | `steps` |
//! | 4. apply | The offsets, the tail and the files shrink. Then the epochs and the producers follow | `apply` |
//! | 5. store | The log directory stores the lower recovery point and high watermark | `steps` |
//! | 6. finish | The log accepts appends again | `steps` |
//!
//! After an error, the log keeps rejecting appends, and the next truncation continues the work. A *full* truncation
//! removes all records, and lets the log start at any offset.
//!
//! `reset` is no part of these steps. It removes appends that the disk has failed to store, in any role.
//! Neither is a *rewind* (`log::segments::rewind`), which shortens only the files, to write the same batches again.
//!
//! # After a crash
//! - **Before step 3**, no record is removed yet. The leader reports the divergence again.
//! - **While the journal has the entry**, a start limits the stored recovery point to the new end, repeats step 4
//!   (`log::load::replay`), and lowers the stored high watermark. Step 4 removes the newest segment first.
//! - **During steps 4 and 5**, the journal has the entry, because `Context::journal_pin` delays the end of a
//!   checkpoint. If a checkpoint releases the entry before that, step 3 repeats.
//! - **After an error**, nothing pins the entry, so that the journal cannot fill up. The checkpoint that releases it
//!   stores a recovery point within the remaining segments. The leader reports any remaining divergence again.
//! - **After step 6**, a repeated step 4 removes new records too. So all appends use the journal until a checkpoint
//!   releases the entry, and the start appends them again. Step 5 does not release it.

mod apply;
mod reset;
mod steps;

use std::sync::Arc;

pub(crate) use steps::Truncation;

use super::{AppendError, Log};

impl Log {
    /// Removes all records of a follower from `offset` on, and leader epochs that start there or later. If the offset
    /// is within a batch, removes the whole batch. Also removes a gap before the offset.
    ///
    /// If the offset is below the log start offset, [truncates the log fully](Log::truncate_fully_and_start_at) and
    /// starts it there. The truncation and all remaining records are on disk when this returns, because the next fetch
    /// offset tells the leader so. Blocks on disk I/O.
    ///
    /// Only one thread may truncate a log. [`LogDir::truncate_logs`](crate::LogDir::truncate_logs) truncates several
    /// logs faster.
    ///
    /// # Errors
    /// - `Invalid` for a negative offset, and `Leadership` if the log does not follow in this epoch.
    ///   The log stays unchanged.
    /// - `Storage` with a refusal or a disk error. The log can be partly truncated. It then rejects appends and cannot
    ///   lead, until another truncation succeeds. If a damaged batch hides the new end or its producer state, the log
    ///   stays unchanged, so that a repair can run.
    pub fn truncate(self: &Arc<Self>, offset: i64, leader_epoch: i32) -> Result<(), AppendError> {
        let begun = Truncation::begin(self, offset, Some(leader_epoch))?;
        Ok(begun.run()?)
    }

    /// Removes all records of a follower. The log then starts and ends at `offset`, and so does the high watermark. A
    /// follower needs this if the leader has deleted the next records. The truncation is on disk when this returns.
    /// Otherwise, the same applies as to [`truncate`](Log::truncate).
    ///
    /// # Errors
    /// Those of [`truncate`](Log::truncate). Also `Invalid` if the offset is so large that later offsets could
    /// overflow.
    pub fn truncate_fully_and_start_at(self: &Arc<Self>, offset: i64, leader_epoch: i32) -> Result<(), AppendError> {
        let begun = Truncation::begin_full(self, offset, leader_epoch)?;
        Ok(begun.run()?)
    }

    /// Truncates the log in any role. The copy of a log that moves to another log directory has none.
    pub(super) fn truncate_copy(self: &Arc<Self>, offset: i64) -> Result<(), AppendError> {
        let begun = Truncation::begin(self, offset, None)?;
        Ok(begun.run()?)
    }

    /// Truncates the log fully, in any role.
    pub(super) fn truncate_copy_fully(self: &Arc<Self>, offset: i64) -> Result<(), AppendError> {
        let begun = Truncation::begin_full_of_copy(self, offset)?;
        Ok(begun.run()?)
    }

    /// Completes a truncation that a move or a full disk has interrupted, for a shutdown. A copy of the log can keep
    /// the removed records, as after a crash: its follower truncates it again.
    pub(crate) fn complete_truncation(self: &Arc<Self>) {
        if self.is_truncating() && !self.state.context.has_stopped() {
            self.thaw();
            // After an error, the log cannot finish, and the next start recovers it.
            let _ = self.truncate_copy(i64::MAX);
        }
    }
}
