//! Explains why this process cannot write to a directory.

use std::fmt;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::process::geteuid;

/// A directory that this process cannot write to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeniedDirectory {
    path: PathBuf,
    owner: u32,
    mode: u32,
    user: u32,
}

impl DeniedDirectory {
    /// Returns `None` if this process can write to a directory, or create it. Otherwise returns the directory itself,
    /// or its closest existing parent.
    pub fn of(path: &Path) -> Option<DeniedDirectory> {
        let existing = path.ancestors().find(|path| path.exists())?;
        access(existing, Access::WRITE_OK | Access::EXEC_OK).err()?;
        let metadata = fs::metadata(existing).ok()?;
        let user = geteuid().as_raw();
        Some(DeniedDirectory { path: existing.to_owned(), owner: metadata.uid(), mode: metadata.mode() & 0o7777, user })
    }
}

impl fmt::Display for DeniedDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DeniedDirectory { path, owner, mode, user } = self;
        let path = path.display();
        write!(f, "{path} belongs to user {owner} and has mode {mode:o}, but this process runs as user {user}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_can_be_created_is_not_denied() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(DeniedDirectory::of(&dir.path().join("a/b")), None);
        let denied = DeniedDirectory { path: "/data".into(), owner: 0, mode: 0o755, user: 1000 };
        assert!(denied.to_string().starts_with("/data belongs to user 0 and has mode 755"), "{denied}");
    }
}
