//! The I/O errors of a simulated disk.

use std::io;
use std::path::Path;

use super::SeededRandom;

/// A fault of one operation of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// A write stores a random first part, and fails with `StorageFull`.
    /// A file system that copies on write can do so in reserved space.
    ShortWrite,
    /// A write fails with an I/O error, and stores nothing.
    FailedWrite,
    /// A flush fails with an I/O error. As in Linux, processes see the unflushed writes until they evict the file from
    /// the page cache, but no later flush makes them durable.
    FailedFlush,
    /// A read fails with an I/O error.
    FailedRead,
}

impl DiskFault {
    /// All faults.
    pub const ALL: [DiskFault; 4] =
        [DiskFault::ShortWrite, DiskFault::FailedWrite, DiskFault::FailedFlush, DiskFault::FailedRead];
}

pub(super) fn matches(path: &Path, path_part: &str) -> bool {
    path.to_string_lossy().contains(path_part)
}

/// Parts of paths, each with the error for the matching files.
type Errors = Vec<(String, io::ErrorKind)>;

fn check(errors: &Errors, path: &Path) -> io::Result<()> {
    match errors.iter().find(|(part, _)| matches(path, part)) {
        Some((_, kind)) => Err((*kind).into()),
        None => Ok(()),
    }
}

struct RandomFault {
    fault: DiskFault,
    path_part: String,
    one_in: u64,
    random: SeededRandom,
}

/// Decides which operations fail.
#[derive(Default)]
pub(super) struct Faults {
    pub(super) of_reads: Errors,
    /// Errors of writes, flushes, and changes of the length.
    pub(super) of_changes: Errors,
    /// Each of these errors happens once.
    pub(super) of_next_flushes: Errors,
    /// These errors match the new path.
    pub(super) of_renames: Errors,
    /// Errors of the creation and the removal of a file.
    pub(super) of_names: Errors,
    random: Vec<RandomFault>,
    counts: [u64; DiskFault::ALL.len()],
}

impl Faults {
    pub(super) fn add_random(&mut self, fault: DiskFault, path_part: &str, one_in: u64, seed: u64) {
        let path_part = path_part.to_owned();
        let random = SeededRandom::new(seed);
        self.random.push(RandomFault { fault, path_part, one_in, random });
    }

    pub(super) fn count(&self, fault: DiskFault) -> u64 {
        self.counts[fault as usize]
    }

    pub(super) fn heal(&mut self) {
        *self = Faults { counts: self.counts, ..Faults::default() };
    }

    pub(super) fn admit_read(&mut self, path: &Path) -> io::Result<()> {
        check(&self.of_reads, path)?;
        self.fail_at_random(DiskFault::FailedRead, path)
    }

    pub(super) fn check_change(&self, path: &Path) -> io::Result<()> {
        check(&self.of_changes, path)
    }

    pub(super) fn check_rename(&self, to: &Path) -> io::Result<()> {
        check(&self.of_renames, to)
    }

    pub(super) fn check_name(&self, path: &Path) -> io::Result<()> {
        check(&self.of_names, path)
    }

    /// Returns how many of these bytes the write stores.
    pub(super) fn admit_write(&mut self, path: &Path, bytes: u64) -> io::Result<u64> {
        self.check_change(path)?;
        self.fail_at_random(DiskFault::FailedWrite, path)?;
        Ok(self.strike(DiskFault::ShortWrite, path).map_or(bytes, |random| random.below(bytes)))
    }

    pub(super) fn admit_flush(&mut self, path: &Path) -> io::Result<()> {
        match self.of_next_flushes.iter().position(|(part, _)| matches(path, part)) {
            Some(at) => Err(self.of_next_flushes.remove(at).1.into()),
            None => self.fail_at_random(DiskFault::FailedFlush, path),
        }
    }

    fn fail_at_random(&mut self, fault: DiskFault, path: &Path) -> io::Result<()> {
        match self.strike(fault, path) {
            Some(_) => Err(io::Error::other("simulated I/O error")),
            None => Ok(()),
        }
    }

    /// Decides whether an operation has this fault. If so, returns the random numbers for the details.
    fn strike(&mut self, fault: DiskFault, path: &Path) -> Option<&SeededRandom> {
        let mut rules = self.random.iter().filter(|rule| rule.fault == fault && matches(path, &rule.path_part));
        let rule = rules.find(|rule| rule.random.below(rule.one_in) == 0)?;
        tracing::debug!(?path, "the disk has a fault: {fault:?}");
        self.counts[fault as usize] += 1;
        Some(&rule.random)
    }
}
