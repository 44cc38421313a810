//! What a command exchanges with its terminal: tables, units, progress, errors and signals.

pub mod columns;
pub mod failure;
pub mod hints;
pub mod interrupt;
pub mod json_log;
pub mod output;
pub mod progress;
pub mod table;
pub(crate) mod tier_notice;
pub mod units;

pub(crate) mod suggested_values;
