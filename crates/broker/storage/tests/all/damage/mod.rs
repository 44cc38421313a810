//! Damaged files: what a start and a read make of them, and their repair.

mod derived_files;
mod flipped_headers;
mod foreign_files;
mod index_checksums;
mod repairs;
mod retention;
mod sectors;
