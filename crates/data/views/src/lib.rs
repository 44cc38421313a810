//! Live views: SELECTs that the user's DuckDB keeps current as compacted topics.

pub mod definition;
pub mod runner;
