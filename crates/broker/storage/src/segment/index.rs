//! Index entries in memory, and searches in index files.

use std::io;

use host::File;

use crate::files::offset_index::{self, OffsetEntry};
use crate::files::time_index::{self, TimeEntry};

/// An index entry of fixed size.
pub(super) trait Entry: Copy {
    const BYTES: usize;
    fn write(self, bytes: &mut Vec<u8>);
    /// Decodes an entry from exactly `BYTES` bytes.
    fn read(bytes: &[u8]) -> Self;
}

impl Entry for OffsetEntry {
    const BYTES: usize = offset_index::ENTRY_BYTES;

    fn write(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.to_bytes());
    }

    fn read(bytes: &[u8]) -> OffsetEntry {
        OffsetEntry::from_bytes(*bytes.first_chunk().expect("the slice has the size of an entry"))
    }
}

impl Entry for TimeEntry {
    const BYTES: usize = time_index::ENTRY_BYTES;

    fn write(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.to_bytes());
    }

    fn read(bytes: &[u8]) -> TimeEntry {
        TimeEntry::from_bytes(*bytes.first_chunk().expect("the slice has the size of an entry"))
    }
}

/// Index entries in ascending order. The first ones are in the file, the rest is in memory.
pub(super) struct SparseIndex<E> {
    /// Number of entries in the file; [`u32::MAX`] for all.
    in_file: u32,
    last: Option<E>,
    in_memory: Vec<E>,
}

impl<E> Default for SparseIndex<E> {
    fn default() -> SparseIndex<E> {
        SparseIndex { in_file: 0, last: None, in_memory: Vec::new() }
    }
}

/// The result of a search for the last matching entry.
pub(super) enum Floor<E> {
    Found(E),
    /// The entry can only be among the first entries of the file, up to this number.
    InFile(u32),
}

impl<E: Entry> SparseIndex<E> {
    /// Creates the index of a sealed segment, whose file is complete.
    pub(super) fn all_in_file() -> SparseIndex<E> {
        SparseIndex { in_file: u32::MAX, ..SparseIndex::default() }
    }

    /// Creates an index from the number of entries in the file and the last of them.
    pub(super) fn of_file(in_file: u32, last: Option<E>) -> SparseIndex<E> {
        SparseIndex { in_file, last, in_memory: Vec::new() }
    }

    /// Returns the number of entries, in the file and in memory.
    pub(super) fn len(&self) -> u32 {
        self.in_file.saturating_add(self.in_memory.len() as u32)
    }

    pub(super) fn last(&self) -> Option<E> {
        self.last
    }

    pub(super) fn push(&mut self, entry: E) {
        self.last = Some(entry);
        self.in_memory.push(entry);
    }

    /// Finds the last entry for which `holds` is true. It must also be true for all earlier entries.
    pub(super) fn floor(&self, holds: impl Fn(&E) -> bool) -> Floor<E> {
        let after = self.in_memory.partition_point(holds);
        match after.checked_sub(1) {
            Some(at) => Floor::Found(self.in_memory[at]),
            None => Floor::InFile(self.in_file),
        }
    }

    /// Returns the file position and the bytes of the entries that are not in the file yet.
    pub(super) fn unflushed(&self) -> (u64, Vec<u8>) {
        let mut bytes = Vec::with_capacity(self.in_memory.len() * E::BYTES);
        for entry in &self.in_memory {
            entry.write(&mut bytes);
        }
        (u64::from(self.in_file) * E::BYTES as u64, bytes)
    }

    /// Removes entries from memory that now take up `bytes` in the file.
    pub(super) fn flushed(&mut self, bytes: usize) {
        let count = bytes / E::BYTES;
        self.in_memory.drain(..count);
        self.in_memory.shrink_to_fit();
        self.in_file = self.in_file.saturating_add(count as u32);
    }
}

/// Searches the first `count` entries of a file for the last one for which `holds` is true.
/// It must also be true for all earlier entries.
pub(super) fn floor_in_file<E: Entry>(
    file: &dyn File,
    count: u32,
    holds: impl Fn(&E) -> bool,
) -> io::Result<Option<E>> {
    let mut low = 0;
    let mut high = entry_count::<E>(file)?.min(u64::from(count));
    let mut found = None;
    while low < high {
        let middle = low + (high - low) / 2;
        let entry = entry_in_file(file, middle)?;
        if holds(&entry) {
            found = Some(entry);
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(found)
}

/// Returns the number of entries in a file. Apache Kafka preallocates index files and truncates them when it closes the
/// segment. Some versions do not flush that, so after a power failure zeroes can follow the entries (KAFKA-20979).
pub(super) fn entry_count<E: Entry>(file: &dyn File) -> io::Result<u64> {
    let count = file.len()? / E::BYTES as u64;
    if count == 0 || !is_padding::<E>(file, count - 1)? {
        return Ok(count);
    }

    let mut entries = 0;
    let mut padding = count - 1;
    while entries < padding {
        let middle = entries + (padding - entries) / 2;
        if is_padding::<E>(file, middle)? {
            padding = middle;
        } else {
            entries = middle + 1;
        }
    }
    Ok(entries)
}

/// Returns whether an entry is padding. No real entry is all zeroes, because the first one is created after some
/// batches.
fn is_padding<E: Entry>(file: &dyn File, number: u64) -> io::Result<bool> {
    let mut bytes = [0; 16];
    file.read_exact_at(&mut bytes[..E::BYTES], number * E::BYTES as u64)?;
    Ok(bytes == [0; 16])
}

/// Reads an entry by its number, from 0.
pub(super) fn entry_in_file<E: Entry>(file: &dyn File, number: u64) -> io::Result<E> {
    let mut bytes = [0; 16];
    let bytes = &mut bytes[..E::BYTES];
    file.read_exact_at(bytes, number * E::BYTES as u64)?;
    Ok(E::read(bytes))
}
