//! Topics as tables in DuckDB's command-line program, for `yeoul sql` and the console.
//!
//! The caller reads records, and writes them to files as lines of JSON. DuckDB gets a view for each topic. `docs/decisions/sql.md`
//! explains why.

mod columns;
pub mod confinement;
mod json_type;
pub mod names;
pub mod program;
pub mod query;
pub mod rows;
pub mod sandbox;
pub mod scratch;
mod system_calls;
pub mod tokens;
pub mod view;
pub mod window;
