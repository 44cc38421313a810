//! The files of a log directory in Apache Kafka's formats, except the log itself.
//!
//! Each module contains the type for one kind of file, and pure functions that encode and decode it. For files that are
//! read and replaced as a whole, it also contains `load` and `store`. Integers in binary files are big-endian.

pub(crate) mod arrivals;
pub mod clean_shutdown;
pub(crate) mod fenced_disk;
pub(crate) mod flipped_bit;
mod ids;
pub mod index_checksum;
pub mod leader_epochs;
mod line_file;
pub mod meta_properties;
pub mod names;
pub mod offset_checkpoint;
pub(crate) mod offset_index;
pub mod partition_metadata;
pub mod producer_snapshot;
pub mod quorum_state;
pub mod snapshot;
pub(crate) mod time_index;
pub mod transaction_index;

mod whole;

use std::borrow::Cow;
use std::io;
use std::path::PathBuf;

use thiserror::Error;

pub use ids::TopicIdPartition;
pub(crate) use whole::store_by_way_of;
pub use whole::{load_whole, make_durable_dir, remove_if_there, set_marker, store_whole};

/// Shows to which partition a derived file belongs: the CRC-32C of the topic id and the partition number (i32).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionFingerprint(u32);

impl PartitionFingerprint {
    /// Returns the fingerprint of a partition.
    pub fn of(id: &TopicIdPartition) -> PartitionFingerprint {
        PartitionFingerprint(crc32c::crc32c_append(crc32c::crc32c(&id.topic_id.0), &id.partition.to_be_bytes()))
    }
}

/// The contents of a file are invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct Malformed(pub Cow<'static, str>);

impl Malformed {
    /// Creates the error with a constant message.
    pub(crate) const fn because(reason: &'static str) -> Malformed {
        Malformed(Cow::Borrowed(reason))
    }
}

/// Returns whether the disk is full.
pub(crate) fn is_full(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The error codes for too many open files (ENFILE and EMFILE), which are no disk failures.
const TOO_MANY_OPEN: [i32; 2] = [23, 24];

/// Returns whether the disk has failed. A full disk has not. A missing or short file may just have been deleted.
pub(crate) fn is_failure(error: &io::Error) -> bool {
    let is_missing = matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof);
    let passes = is_full(error.kind()) || error.raw_os_error().is_some_and(|code| TOO_MANY_OPEN.contains(&code));
    !is_missing && !passes
}

/// The kernel caches files in chunks of up to this size. It keeps a chunk that is only partly inside the evicted range.
const FOLIO_BYTES_MAX: u64 = 2 << 20;

/// Lets the next reads from a position on see what the disk has. After a failed flush, Linux keeps the unwritten pages
/// in its cache, and no later flush writes them. The previous process can have ended before it learned of that failure.
pub(crate) fn evict_pages_from(file: &dyn host::File, position: u64) {
    file.evict_pages(position - position % FOLIO_BYTES_MAX..i64::MAX.unsigned_abs());
}

impl FileError {
    /// Returns whether the disk is full.
    pub fn is_disk_full(&self) -> bool {
        self.disk_error().is_some_and(|error| is_full(error.kind()))
    }

    /// Returns the error of the operating system, if there is one.
    pub(crate) fn disk_error(&self) -> Option<&io::Error> {
        match self {
            FileError::Io { source, .. } => Some(source),
            FileError::Malformed { .. } => None,
        }
    }
}

/// Reading or writing a file failed.
#[derive(Debug, Error)]
pub enum FileError {
    /// The I/O operation failed.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The contents are invalid.
    #[error("{}: {source}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: Malformed,
    },
}
