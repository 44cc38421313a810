//! Topics as tables in DuckDB's command-line program, for `yeoul sql` and the console.
//!
//! The caller reads records, and writes them to files as lines of JSON. DuckDB gets a view for each topic.
//! `docs/internals/decisions/lake.md#sql-on-topics` explains why.
//!
//! # A query
//!
//! 1. `query` (pure) finds the topics in the query.
//!    The caller reads their committed records or current values. `window` (pure) finds the newest part.
//! 2. `rows` (pure) turns each record into a line of JSON, and adds it to the profile, which starts from the lake's
//!    `catalog`. The lines go to temporary files without names. `projection` (pure) omits what the query cannot use.
//!    If DuckDB would misread them, `fields` (pure) converts them to the final types.
//! 3. `yeoul sql` starts the user's DuckDB with the views.
//! 4. The console takes the same steps with the viewer's permissions.
//!    There, `sandbox` locks DuckDB, and `confinement` confines its process.

pub mod catalog;
pub mod confinement;
pub mod decoding;
mod fields;
pub mod grouping;
pub mod names;
pub mod pitfalls;
pub mod program;
pub mod projection;
pub mod query;
pub mod rows;
pub mod sandbox;
pub mod scratch;
pub mod shape;
pub mod tokens;
pub mod view;
pub mod window;
pub mod workbook;
