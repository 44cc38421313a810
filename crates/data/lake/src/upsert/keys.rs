//! Finds the current row of each key. The hashes of keys exist only in memory.

use std::collections::BTreeMap;

use protocol::Uuid;
use protocol::records::key_hash;
use serde::{Deserialize, Serialize};

use super::deletes::{Deletes, Moves, State};
use super::{Effect, Slot};
use crate::iceberg::metadata::OffsetRanges;
use crate::rows::erasure::RowId;
use crate::table::losses::Losses;

/// A deleted key defeats the late records of other partitions for this long, if memory allows.
const DELETED_KEPT_MS: i64 = 60 * 60_000;

/// The record of a row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Origin {
    pub timestamp: i64,
    pub partition: i32,
    pub offset: i64,
}

impl Origin {
    pub fn can_be_in(self, losses: &Losses) -> bool {
        losses.can_include(self.partition, self.offset, self.timestamp)
    }

    pub fn is_in(self, ranges: &OffsetRanges) -> bool {
        ranges.get(&self.partition).into_iter().flatten().any(|range| range.contains(&self.offset))
    }

    /// Whether this record is newer than a record that the lake has read before it.
    fn supersedes(self, earlier: Origin) -> bool {
        self.partition == earlier.partition || self > earlier
    }

    fn ties_with(self, other: Origin) -> bool {
        self.partition != other.partition && self.timestamp == other.timestamp
    }
}

/// A row with the hash of its `_key`.
#[derive(Clone, Copy)]
pub struct Keyed {
    key: Uuid,
    origin: Origin,
}

impl Keyed {
    pub fn new(key: &[u8], (offset, partition, timestamp): RowId) -> Keyed {
        let origin = Origin { timestamp: timestamp.unwrap_or(i64::MIN), partition, offset };
        Keyed { key: key_hash(Uuid::ZERO, key), origin }
    }
}

/// The result of [`Keys::apply`], with an item for each row.
pub struct Applied {
    /// Whether the row belongs in the file.
    pub kept: Vec<bool>,
    /// The row that it replaces. A slot in `file` counts all rows, kept or not.
    pub replaced: Vec<Option<Slot>>,
    pub file: u32,
}

/// Trees grow and shrink in small steps. A hash map needs three times its memory while it grows.
#[derive(Default)]
pub struct Keys {
    live: BTreeMap<Uuid, (Origin, Slot)>,
    /// With whether the key has survived a sweep.
    deleted: BTreeMap<Uuid, (Origin, bool)>,
    swept_ms: Option<i64>,
    /// The newest truncate event.
    pub truncation: Option<Origin>,
    /// Whether the order of a truncate event and a row was unknown.
    pub has_tie: bool,
}

impl Keys {
    pub fn count(&self) -> usize {
        self.live.len() + self.deleted.len()
    }

    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        self.live.values().map(|(origin, _)| *origin)
    }

    /// Adds a stored row. The order of the calls does not matter.
    pub fn resume(&mut self, Keyed { key, origin }: Keyed, slot: Slot, deletes: &Deletes) {
        if deletes.is_live(slot) {
            self.deleted.remove(&key);
            self.live.insert(key, (origin, slot));
        } else if !self.live.contains_key(&key) {
            let (newest, _) = self.deleted.entry(key).or_insert((origin, false));
            *newest = origin.max(*newest);
        }
    }

    /// Applies the rows for a new file, in the order in which the lake has read them.
    pub fn apply(&mut self, rows: &[(Keyed, Effect)], path: &str, deletes: &mut Deletes) -> Applied {
        let file = deletes.track(path, rows.len());
        let changes = (0..).map(|row| Slot { file, row }).zip(rows);
        let replaced = changes.map(|(slot, (row, effect))| self.change(*row, *effect, slot, deletes)).collect();
        let kept = deletes.kept(path);
        let (new, positions) = &deletes.replace([(path, &*kept)], path)[&file];
        for ((keyed, _), row) in rows.iter().zip(positions) {
            if let Some(slot) = row.map(|row| Slot { file: *new, row }).filter(|slot| deletes.is_live(*slot)) {
                self.live.insert(keyed.key, (keyed.origin, slot));
            }
        }
        Applied { kept, replaced, file }
    }

    fn change(&mut self, row: Keyed, effect: Effect, slot: Slot, deletes: &mut Deletes) -> Option<Slot> {
        let Keyed { key, origin } = row;
        if effect == Effect::Truncate {
            self.truncate(origin, deletes);
        }
        let known = self.live.get(&key).map(|it| it.0).or_else(|| self.deleted.get(&key).map(|it| it.0));
        self.has_tie |= self.truncation.is_some_and(|truncation| origin.ties_with(truncation));
        if effect == Effect::Truncate || !known.into_iter().chain(self.truncation).all(|it| origin.supersedes(it)) {
            deletes.delete(slot, State::Dead);
            return None;
        }
        let replaced = if effect == Effect::Put {
            self.deleted.remove(&key);
            self.live.insert(key, (origin, slot))
        } else {
            deletes.delete(slot, State::Tombstone);
            self.deleted.insert(key, (origin, false));
            self.live.remove(&key)
        };
        replaced.map(|(_, slot)| slot).inspect(|slot| deletes.delete(*slot, State::Dead))
    }

    fn truncate(&mut self, origin: Origin, deletes: &mut Deletes) {
        self.has_tie |= self.live.values().any(|(row, _)| origin.ties_with(*row));
        self.truncation = self.truncation.max(Some(origin));
        self.delete_if(|row| origin.supersedes(row), deletes);
    }

    pub fn delete_if(&mut self, is_gone: impl Fn(Origin) -> bool, deletes: &mut Deletes) {
        let gone = self.live.extract_if(.., |_, (origin, _)| is_gone(*origin));
        for (_, (_, slot)) in gone {
            deletes.delete(slot, State::Dead);
        }
    }

    /// Follows rewritten files. Only an erasure drops a live row.
    pub fn follow(&mut self, moves: &Moves) {
        self.live.retain(|key, (origin, slot)| {
            let Some((file, rows)) = moves.get(&slot.file) else { return true };
            let row = rows[slot.row as usize].inspect(|row| *slot = Slot { file: *file, row: *row });
            self.deleted.extend(row.is_none().then_some((*key, (*origin, false))));
            row.is_some()
        });
    }

    /// Forgets old deleted keys. Call it when the table has the records of all partitions.
    pub fn sweep(&mut self, keys_max: usize, now_ms: i64) {
        if self.count() > keys_max / 2 {
            self.deleted.clear();
        } else if now_ms - *self.swept_ms.get_or_insert(now_ms) >= DELETED_KEPT_MS {
            self.deleted.retain(|_, (_, is_old)| !std::mem::replace(is_old, true));
            self.swept_ms = Some(now_ms);
        }
    }
}
