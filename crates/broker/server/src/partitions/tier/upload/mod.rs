//! Writes to the store, and deletes there.
//!
//! | module | task |
//! |---|---|
//! | `leader` | the task of each leader, and its commits |
//! | `copier` | its loop that stores objects and deletes garbage |
//! | `retention` | its loop that raises the log start offset |
//! | `copy` | the uploads of a backed-up partition, whose replicas keep all records |
//! | `tail_backups`, `backup` | what only a recovery reads: the newest records, and the metadata |
//! | `last_upload` | completes the backup before a shutdown |
//! | `points` | the hold, the cuts of the leaders, and what a copy keeps for the newest point |
//! | `erasures`, `rewrite` | remove erased records from the store |
//! | `status` | the waiting segments, and the age of the backup |
//! | `heartbeat` | the store's identity, and its owner |
//! | `deletion` | deletes the folders of topics that are no longer tiered |

pub(crate) mod backup;
mod copier;
mod copy;
pub(crate) mod deletion;
pub(crate) mod erasures;
mod heartbeat;
pub(crate) mod last_upload;
pub(crate) mod leader;
pub(crate) mod points;
pub(crate) mod retention;
mod rewrite;
pub(crate) mod status;
pub(super) mod tail_backups;
