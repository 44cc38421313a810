//! The integration tests of `quorum`. They are one program, because Cargo compiles and links each program separately.

mod crashes;
mod damage;
mod format;
mod quorum;
mod snapshots;
mod support;
mod voters;
