//! The integration tests of `config`. They are one program, because Cargo compiles and links each program separately.

mod describe;
mod reference;
