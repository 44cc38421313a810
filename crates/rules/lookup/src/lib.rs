//! The rules for the current value of a key.
//! `server::lookups` executes them, and `docs/internals/decisions/get.md` has the reasons.
//!
//! Each replica has an [`Index`] within the broker's [`Budget`]. A round asks the leaders of a [`View`], whose
//! [verdict](View::verdict) says whether their replies prove an answer.
//!
//! [`put`] decides conditional writes on these values. The [`Ledger`] of an index has their ids and expiries.

pub mod put;

mod budget;
mod expiry;
mod index;
mod ledger;
mod round;
mod snapshot;
mod table;

pub use budget::{Budget, start_awaits_loads};
pub use expiry::{expired_times, has_lookups, has_puts};
pub use index::{Ends, Index, Scanned, Span, Write};
pub use ledger::Ledger;
pub use round::{Obstacle, Version, View, add_record, check_former_retention, drop_expired, is_pending, response};
pub use table::{KeyHash, OFFSET_END};

#[cfg(test)]
mod tests;
