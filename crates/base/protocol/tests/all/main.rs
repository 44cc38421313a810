//! The integration tests of `protocol`. They are one program, because Cargo compiles and links each program separately.

mod codec;
mod compression;
mod dispatch;
mod kafka_protocol;
mod old_formats;
mod random_records;
mod records;
mod wire;
