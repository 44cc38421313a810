//! The segment files of a log.

mod corrupt_ranges;
mod destage;
mod flush;
mod gaps;
mod list;
mod segment_write;
mod space_ahead;
mod unflushed;

pub use corrupt_ranges::Scan;
pub(super) use destage::DestageState;
pub(super) use flush::{sync_segment, trim};
pub(super) use gaps::{BOUNDARY_OFFSETS, crosses_boundary};
pub(super) use list::SegmentList;
pub(super) use unflushed::unflushed_ends;
