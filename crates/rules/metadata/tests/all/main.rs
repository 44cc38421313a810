//! The integration tests of `metadata`. They are one program, because Cargo compiles and links each program separately.

mod any_records;
mod growth;
mod image;
