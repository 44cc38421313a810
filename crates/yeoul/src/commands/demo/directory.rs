//! The temporary directory of a demo.
//!
//! A demo holds a lock on its directory. So a directory without a lock belongs to a demo that was killed, and the next
//! demo deletes it.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use host::Random;
use yeoul_tools::terminal::failure::Failure;

const PREFIX: &str = "yeoul-demo-";
/// The number of hexadecimal digits after the prefix.
const DIGITS: usize = 16;

/// A private directory. Dropping it deletes it.
pub struct Directory {
    path: PathBuf,
    _lock: File,
}

impl Directory {
    /// Creates a directory in `parent`, and deletes those of killed demos there.
    pub fn create(parent: &Path, random: &dyn Random) -> Result<Directory, Failure> {
        // `log.dirs` separates its directories with commas.
        if parent.to_str().is_none_or(|path| path.contains(',')) {
            let parent = parent.display();
            let advice = "Set TMPDIR to another directory";
            return Err(Failure::Failed(format!(
                "cannot use {parent}: a path must be UTF-8 without a comma. {advice}"
            )));
        }
        delete_abandoned(parent);
        loop {
            let created = Directory::lock_new(parent.join(format!("{PREFIX}{:0DIGITS$x}", random.next_u64())));
            if let Some(created) = created.transpose() {
                let parent = parent.display();
                let advice = "Set TMPDIR to a directory in which you can write";
                return created.map_err(|error| {
                    Failure::Failed(format!("cannot create a directory in {parent}: {error}. {advice}"))
                });
            }
        }
    }

    /// Returns `None` if another demo deleted the new directory before it had its lock.
    fn lock_new(path: PathBuf) -> io::Result<Option<Directory>> {
        DirBuilder::new().mode(0o700).create(&path)?;
        match File::open(&path).and_then(|file| file.lock().map(|()| file)) {
            _ if !path.exists() => Ok(None),
            lock => Ok(Some(Directory { path, _lock: lock? })),
        }
    }

    /// Returns the path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        delete(&self.path);
    }
}

fn delete(path: &Path) {
    // A broker that did not stop in time can add a file during the first attempt.
    if let Err(error) = fs::remove_dir_all(path).or_else(|_| fs::remove_dir_all(path))
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!("cannot delete {}: {error}", path.display());
    }
}

fn delete_abandoned(parent: &Path) {
    let is_own = |found: fs::Metadata| found.is_dir() && found.uid() == rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().to_str().is_some_and(is_name_of_demo)
            && entry.metadata().is_ok_and(is_own)
            && let Ok(lock) = File::open(entry.path())
            && lock.try_lock().is_ok()
        {
            delete(&entry.path());
        }
    }
}

fn is_name_of_demo(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|id| id.len() == DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use host::OsRandom;

    use super::*;

    #[test]
    fn a_new_demo_deletes_only_the_directories_of_killed_demos() {
        let parent = tempfile::tempdir().unwrap();
        let running = Directory::create(parent.path(), &OsRandom).unwrap();
        let [killed, notes, link] =
            ["0123456789abcdef", "notes", "ffffffffffffffff"].map(|end| parent.path().join(format!("{PREFIX}{end}")));
        fs::create_dir_all(killed.join("orders-0")).unwrap();
        fs::create_dir(&notes).unwrap();
        std::os::unix::fs::symlink(&notes, &link).unwrap();
        let new = Directory::create(parent.path(), &OsRandom).unwrap().path().to_owned();
        assert_eq!([running.path(), &notes, &link, &killed, &new].map(Path::exists), [true, true, true, false, false]);
    }
}
