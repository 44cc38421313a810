//! The deleted rows of each data file, and the delete files that list them.

use std::collections::{BTreeMap, HashMap};

use super::Slot;

/// A data file is rewritten when this share of its rows is deleted.
const DELETED_PERCENT_MAX: usize = 30;
/// This many delete files for the same data files become one file.
const FILES_MAX: usize = 8;
/// This many deletes of a data file get their own delete file, so that the merges of small files do not rewrite them.
const OWN_FILE_ROWS_MIN: usize = if cfg!(test) { 4 } else { 16 << 10 };

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    Live,
    /// Deleted, but merges keep the row. After a crash, it must still defeat older records in other partitions.
    Tombstone,
    Dead,
}

#[derive(Default)]
struct Tracked {
    path: String,
    rows: Vec<State>,
    dead: usize,
    has_tombstones: bool,
}

/// For each replaced file: the number of its successor, and the new position of each row that stays.
pub type Moves = BTreeMap<u32, (u32, Vec<Option<u32>>)>;

#[derive(Default)]
pub struct Deletes {
    files: BTreeMap<u32, Tracked>,
    numbers: HashMap<String, u32>,
    last_number: u32,
    /// The deleted rows that no delete file lists yet.
    pending: Vec<Slot>,
    /// The entries of each delete file by its path, in ascending order.
    stored: BTreeMap<String, Vec<Slot>>,
}

impl Deletes {
    /// Adds a data file whose rows are all live, and returns its number.
    pub fn track(&mut self, path: &str, rows: usize) -> u32 {
        self.last_number += 1;
        self.numbers.insert(path.to_owned(), self.last_number);
        let tracked = Tracked { path: path.to_owned(), rows: vec![State::Live; rows], ..Tracked::default() };
        self.files.insert(self.last_number, tracked);
        self.last_number
    }

    pub fn path(&self, file: u32) -> &str {
        &self.files[&file].path
    }

    /// Returns `None` if the table has no such row.
    pub fn slot(&self, path: &str, row: u32) -> Option<Slot> {
        let file = *self.numbers.get(path)?;
        ((row as usize) < self.files[&file].rows.len()).then_some(Slot { file, row })
    }

    pub fn is_live(&self, slot: Slot) -> bool {
        self.files[&slot.file].rows.get(slot.row as usize) == Some(&State::Live)
    }

    /// Deletes a live row with the next snapshot.
    pub fn delete(&mut self, slot: Slot, state: State) {
        let file = self.files.get_mut(&slot.file).expect("each slot moves when its file is replaced");
        file.rows[slot.row as usize] = state;
        file.dead += usize::from(state == State::Dead);
        file.has_tombstones |= state == State::Tombstone;
        self.pending.push(slot);
    }

    /// Adds a delete file of an earlier writer. Any of its rows can be a tombstone.
    pub fn resume(&mut self, path: String, mut slots: Vec<Slot>) {
        for slot in slots.iter() {
            self.delete(*slot, State::Tombstone);
        }
        slots.sort_unstable();
        self.pending.clear();
        self.store(path, slots);
    }

    /// Lets merges drop the tombstones. Call it when the table has the records of all partitions.
    pub fn release_tombstones(&mut self) {
        for file in self.files.values_mut().filter(|file| file.has_tombstones) {
            for state in file.rows.iter_mut().filter(|state| **state == State::Tombstone) {
                *state = State::Dead;
            }
            file.dead = file.rows.iter().filter(|state| **state == State::Dead).count();
            file.has_tombstones = false;
        }
    }

    pub fn needs_rewrite(&self, path: &str) -> bool {
        let file = &self.files[&self.numbers[path]];
        100 * file.dead >= DELETED_PERCENT_MAX * file.rows.len()
    }

    /// Returns for each row of a file whether a merge must copy it.
    pub fn kept(&self, path: &str) -> Vec<bool> {
        self.files[&self.numbers[path]].rows.iter().map(|state| *state != State::Dead).collect()
    }

    /// Replaces files with a file that has their kept rows in the same order.
    /// Rows that were deleted meanwhile stay deleted.
    pub fn replace<'a>(&mut self, inputs: impl IntoIterator<Item = (&'a str, &'a [bool])>, path: &str) -> Moves {
        let mut states = Vec::new();
        let mut moved = Vec::new();
        for (input, kept) in inputs {
            let removed = self.numbers.remove(input).and_then(|number| self.files.remove_entry(&number));
            let (number, file) = removed.expect("only a single rewrite reads a file at a time");
            let mut positions = Vec::with_capacity(kept.len());
            for (state, stays) in file.rows.into_iter().zip(kept) {
                if *stays {
                    positions.push(Some(states.len() as u32));
                    states.push(state);
                } else {
                    positions.push(None);
                }
            }
            moved.push((number, positions));
        }

        let file = if states.is_empty() { 0 } else { self.track(path, states.len()) };
        self.pending.retain(|slot| self.files.contains_key(&slot.file));
        for (row, state) in (0..).zip(states).filter(|(_, state)| *state != State::Live) {
            self.delete(Slot { file, row }, state);
        }
        moved.into_iter().map(|(number, rows)| (number, (file, rows))).collect()
    }

    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns the delete files that the next snapshot removes, and the entries of those that it adds. Pass these to
    /// [`Deletes::store`]. No entry outlives its data file, because some engines subtract the entries to count rows.
    pub fn plan(&mut self) -> (Vec<String>, Vec<Vec<Slot>>) {
        let mut counts = BTreeMap::from([(None, usize::from(self.has_pending()))]);
        for slots in self.stored.values() {
            *counts.entry(owner(slots)).or_default() += 1;
        }

        let is_current = |slot: &Slot| self.files.contains_key(&slot.file);
        let is_outdated = |slots: &[Slot]| match owner(slots) {
            owner if counts[&owner] >= FILES_MAX => true,
            Some(_) => !is_current(&slots[0]),
            None => !by_file(slots).all(|run| is_current(&run[0])),
        };

        let mut removed = Vec::new();
        let mut slots = std::mem::take(&mut self.pending);
        for (path, listed) in self.stored.extract_if(.., |_, slots| is_outdated(slots)) {
            removed.push(path);
            slots.extend(listed.into_iter().filter(is_current));
        }

        slots.sort_unstable();
        let mut added = BTreeMap::<_, Vec<Slot>>::new();
        for run in by_file(&slots) {
            added.entry(owner(run)).or_default().extend(run);
        }
        (removed, added.into_values().collect())
    }

    /// Groups the entries of a delete file by the paths of their data files, in the order that Iceberg prescribes.
    pub fn by_path<'a>(&'a self, slots: &'a [Slot]) -> BTreeMap<&'a str, &'a [Slot]> {
        by_file(slots).map(|run| (self.path(run[0].file), run)).collect()
    }

    pub fn store(&mut self, path: String, slots: Vec<Slot>) {
        self.stored.insert(path, slots);
    }
}

fn by_file(slots: &[Slot]) -> impl Iterator<Item = &[Slot]> {
    slots.chunk_by(|a, b| a.file == b.file)
}

/// Returns the data file that has a delete file for itself.
fn owner(slots: &[Slot]) -> Option<u32> {
    let file = slots.first()?.file;
    (slots.len() >= OWN_FILE_ROWS_MIN && slots.last()?.file == file).then_some(file)
}
