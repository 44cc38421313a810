//! Hands out the segments that may be damaged, for a scan.

use std::sync::Arc;

use crate::log::Log;
use crate::log_dir::LogDir;
use crate::segment::Segment;

impl LogDir {
    /// Returns the next segment in which a reader has met damage. Never blocks.
    pub(crate) fn take_suspect(&self) -> Option<(Arc<Log>, Arc<Segment>)> {
        loop {
            let (partition, offset) = self.context.suspects.pop()?;
            if let Some(log) = self.log(&partition)
                && let Some(segment) = log.segments().holding(offset)
            {
                return Some((log, segment));
            }
        }
    }
}
