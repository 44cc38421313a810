//! Operations on groups.

pub mod reset;
pub mod skip;
