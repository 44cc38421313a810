//! Hands out the segments that may be damaged, for a scan.

use crate::log::Scan;
use crate::log_dir::LogDir;

impl LogDir {
    /// Returns the check of a segment in which a reader has met damage. Never blocks.
    pub fn next_suspect(&self) -> Option<Scan> {
        std::iter::from_fn(|| self.context.suspects.pop()).find_map(|(partition, offset)| {
            let log = self.log(&partition)?;
            Some(Scan::of_suspect(&log, log.segment_holding(offset)?))
        })
    }
}
