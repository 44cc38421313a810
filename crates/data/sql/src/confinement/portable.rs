//! The twin of `linux.rs` for systems without Landlock and seccomp.

use std::path::{Path, PathBuf};

/// Does nothing.
pub fn isolate_thread() {}

pub(super) fn confine(_program: &Path, _directory: &Path) -> Result<PathBuf, String> {
    Err("only Linux can confine DuckDB".to_owned())
}

pub(super) fn end_with_parent_thread() -> std::io::Result<()> {
    Ok(())
}
