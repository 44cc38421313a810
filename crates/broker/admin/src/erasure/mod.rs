//! Erases single records.
//!
//! 1. A [`Scan`] for each partition adds the wanted records of a [reading](client::reading) to a [`Selection`].
//! 2. [`Readers`] finds the groups that have passed the records.
//! 3. Further scans read the topics with copies, and [`Originals`] decides which of their records are copies.
//! 4. [`Selection::requests`] returns the EraseRecords requests.
//! 5. A [`Receipt`] presents the answer of DescribeErasures.
//!
//! The caller sends these requests, because the console has no connections.

mod originals;
mod readers;
mod receipt;
mod scan;
mod selection;
#[cfg(test)]
mod tests;

pub use originals::Originals;
pub use readers::{Readers, Transport};
pub use receipt::{Place, Receipt, ReceiptEntry, State};
pub use scan::{Scan, Wanted};
pub use selection::{Excerpt, Kind, RECORDS_MAX, Refusal, Selected, Selection};
