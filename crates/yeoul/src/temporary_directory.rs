//! The directory of a demo or of a temporary broker.
//!
//! If its owner is killed, a waiting shell deletes it. The shell can be killed too, so the owner also holds a lock on
//! the directory, and each start deletes the directories without a lock.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use host::Random;
use yeoul_tools::terminal::failure::Failure;

/// The number of hexadecimal digits after the prefix.
const DIGITS: usize = 16;

/// A private directory. Dropping it deletes it.
pub struct Directory {
    path: PathBuf,
    _lock: File,
    /// `None` on a machine without a shell.
    _remover: Option<Remover>,
}

/// A shell that deletes a directory when this process ends. Dropping it cancels that.
struct Remover(Child);

impl Remover {
    fn start(path: &Path) -> io::Result<Remover> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", r#"read line; command -p rm -rf -- "$0""#]).arg(path).env_clear();
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // Test runners kill whole process groups.
        shell.process_group(0).spawn().map(Remover)
    }
}

impl Drop for Remover {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Directory {
    /// Creates a directory in `parent`, and deletes the abandoned ones with the same prefix.
    pub fn create(parent: &Path, prefix: &str, random: &dyn Random) -> Result<Directory, Failure> {
        // `log.dirs` separates its directories with commas.
        if parent.to_str().is_none_or(|path| path.contains(',')) {
            let parent = parent.display();
            let advice = "Set TMPDIR to another directory";
            return Err(Failure::Failed(format!(
                "cannot use {parent}: a path must be UTF-8 without a comma. {advice}"
            )));
        }

        delete_abandoned(parent, prefix);
        loop {
            let path = parent.join(format!("{prefix}{:0DIGITS$x}", random.next_u64()));
            match Directory::lock_new(path) {
                Ok(Some(directory)) => return Ok(directory),
                Ok(None) => continue,
                Err(error) => {
                    let parent = parent.display();
                    let advice = "Set TMPDIR to a directory in which you can write";
                    return Err(Failure::Failed(format!("cannot create a directory in {parent}: {error}. {advice}")));
                }
            }
        }
    }

    /// Returns `None` if another process deleted the new directory before it had its lock.
    fn lock_new(path: PathBuf) -> io::Result<Option<Directory>> {
        let remover = Remover::start(&path).ok();
        DirBuilder::new().mode(0o700).create(&path)?;
        match File::open(&path).and_then(|file| file.lock().map(|()| file)) {
            _ if !path.exists() => Ok(None),
            lock => Ok(Some(Directory { path, _lock: lock?, _remover: remover })),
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

fn delete_abandoned(parent: &Path, prefix: &str) {
    let is_own = |found: fs::Metadata| found.is_dir() && found.uid() == rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().to_str().and_then(|name| name.strip_prefix(prefix)).is_some_and(is_id)
            && entry.metadata().is_ok_and(is_own)
            && let Ok(lock) = File::open(entry.path())
            && lock.try_lock().is_ok()
        {
            delete(&entry.path());
        }
    }
}

fn is_id(id: &str) -> bool {
    id.len() == DIGITS && id.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use host::OsRandom;

    use super::*;

    const PREFIX: &str = "yeoul-demo-";

    #[test]
    fn a_new_demo_deletes_only_the_directories_of_killed_demos() {
        let parent = tempfile::tempdir().unwrap();
        let running = Directory::create(parent.path(), PREFIX, &OsRandom).unwrap();
        let [killed, notes, link] =
            ["0123456789abcdef", "notes", "ffffffffffffffff"].map(|end| parent.path().join(format!("{PREFIX}{end}")));
        fs::create_dir_all(killed.join("orders-0")).unwrap();
        fs::create_dir(&notes).unwrap();
        std::os::unix::fs::symlink(&notes, &link).unwrap();
        let new = Directory::create(parent.path(), PREFIX, &OsRandom).unwrap().path().to_owned();
        assert_eq!([running.path(), &notes, &link, &killed, &new].map(Path::exists), [true, true, true, false, false]);
    }
}
