//! The integration tests of `replica`. They are one program, because Cargo compiles and links each program separately.

mod cluster;
mod rules;
