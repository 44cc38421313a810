//! Tests of the stores. The end-to-end suite `tiering` uses real servers.

mod bucket;
mod directory;
