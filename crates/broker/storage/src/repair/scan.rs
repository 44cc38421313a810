//! Finds the corrupt ranges of a segment.

use std::sync::Arc;

use crate::error::StorageError;
use crate::files::evict_pages_from;
use crate::log::{Log, LogVersion};
use crate::log_dir::LogDir;
use crate::segment::{CorruptionScan, Segment};

/// A check of all batches of a segment. The log knows the corrupt ranges when it ends.
pub struct Scan {
    log: Arc<Log>,
    segment: Arc<Segment>,
    /// With the log's version at the first step.
    progress: Option<(CorruptionScan, LogVersion)>,
    is_suspect: bool,
}

impl Scan {
    pub(crate) fn new(log: &Arc<Log>, segment: Arc<Segment>) -> Scan {
        Scan { log: Arc::clone(log), segment, progress: None, is_suspect: false }
    }

    /// Returns a check for each segment of a log.
    pub fn all(log: &Arc<Log>) -> Vec<Scan> {
        log.segments().all().into_iter().map(|segment| Scan::new(log, segment)).collect()
    }

    /// Returns the check of a segment in which a reader has met damage. Never blocks.
    pub fn next_suspect(dir: &LogDir) -> Option<Scan> {
        let (log, segment) = dir.take_suspect()?;
        Some(Scan { is_suspect: true, ..Scan::new(&log, segment) })
    }

    /// Returns the log of the segment.
    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// Returns the offset in the names of the segment's files.
    pub fn base_offset(&self) -> i64 {
        self.segment.base_offset()
    }

    /// Checks the next few MiB, past the page cache. Returns their size, or 0 at the end. Blocks on disk I/O.
    ///
    /// # Errors
    /// The process has too many open files. An unreadable file is no error, but a corrupt range.
    pub fn step(&mut self) -> Result<u64, StorageError> {
        let Scan { log, segment, progress, is_suspect } = self;
        let (scan, version) = progress.get_or_insert_with(|| log.segments().begin_scan(segment));
        let bytes = segment.borrow_file(|| scan.step(segment))?;
        if bytes > 0 {
            return Ok(bytes);
        }

        let findings = scan.finish(segment);
        // The disk is whole, so the reader may have met a damaged page in the cache.
        if *is_suspect && !findings.has_damaged_bytes() {
            let _ = segment.borrow_file(|| segment.log_file().map(|file| evict_pages_from(&*file, 0)));
        }
        log.segments().end_scan(segment, findings, *version);
        Ok(0)
    }
}
