//! The rules of tables that hold the newest row of each key (pure).
//! `docs/internals/decisions/lake.md#upsert-tables` explains them.
//!
//! 1. `rows` converts each record to a row, as for any table, and gives it an [`Effect`].
//! 2. [`keys::Keys`] finds the row that it replaces.
//! 3. [`deletes::Deletes`] marks that row, and plans the position delete files of the next snapshot.

pub mod audit;
pub mod deletes;
pub mod keys;

pub use columns::Effect;

/// A row in a data file. The number of a file is valid only in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot {
    pub file: u32,
    pub row: u32,
}
