//! Finds the current row of each key. The hashes of keys exist only in memory.

use std::collections::BTreeMap;

use columns::Reader;
use columns::key::{Versions, escape, integer_spellings, unescape};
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
    fn supersedes(self, earlier: Origin, pass: Pass) -> bool {
        if self.partition != earlier.partition {
            return self > earlier;
        }
        pass == Pass::First || self.offset > earlier.offset
    }

    fn ties_with(self, other: Origin) -> bool {
        self.partition != other.partition && self.timestamp == other.timestamp
    }
}

/// Whether the lake reads records for the first time.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum Pass {
    /// A record replaces each row of its partition, because offsets can repeat.
    #[default]
    First,
    /// A record replaces only older rows, so it matters only if the table lacks its key.
    Replay,
}

/// The hashes of the normal forms of a `_key`.
#[derive(Default)]
pub struct Identity {
    own: Uuid,
    /// Those under the other versions of its schema, or in the other sizes of an integer.
    others: Vec<Uuid>,
}

impl Identity {
    /// Fails as [`Versions::readings`] does. A doubtful spelling keeps its own row.
    pub fn of(key: &[u8], versions: &Versions, reader: &mut Reader) -> Result<Identity, &'static str> {
        // `_key` escapes only the bytes that are not UTF-8.
        let binary = str::from_utf8(key).ok().and_then(unescape).filter(|it| str::from_utf8(it).is_err());
        let key = binary.as_deref().filter(|it| escape(it).as_bytes() == key).unwrap_or(key);

        let normal = reader.normal_key(key);
        let spellings = versions.readings(&normal)?.likely.into_iter().chain(integer_spellings(key, &normal));
        let others = spellings.map(|it| key_hash(Uuid::ZERO, &it)).collect();
        Ok(Identity { own: key_hash(Uuid::ZERO, &normal), others })
    }

    fn hashes(&self) -> impl Iterator<Item = &Uuid> {
        self.others.iter().chain([&self.own])
    }
}

/// A row with the identity of its `_key`.
pub struct Keyed {
    key: Identity,
    origin: Origin,
}

impl Keyed {
    pub fn new(key: Identity, (offset, partition, timestamp): RowId) -> Keyed {
        Keyed { key, origin: Origin { timestamp: timestamp.unwrap_or(i64::MIN), partition, offset } }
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
    pub pass: Pass,
}

impl Keys {
    pub fn count(&self) -> usize {
        self.live.len() + self.deleted.len()
    }

    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        self.live.values().map(|(origin, _)| *origin)
    }

    /// Adds a stored row. The order of the calls does not matter.
    pub fn resume(&mut self, Keyed { key, origin }: Keyed, slot: Slot, deletes: &mut Deletes) {
        let key = key.own;
        if deletes.is_live(slot) {
            self.deleted.remove(&key);
            let current = self.live.entry(key).or_insert((origin, slot));
            // An earlier version of the lake has kept a row for each spelling.
            if current.1 != slot {
                let is_newer = origin.supersedes(current.0, Pass::Replay);
                let outdated = if is_newer { std::mem::replace(current, (origin, slot)).1 } else { slot };
                deletes.delete(outdated, State::Dead);
            }
        } else if !self.live.contains_key(&key) {
            let (newest, _) = self.deleted.entry(key).or_insert((origin, false));
            *newest = origin.max(*newest);
        }
    }

    /// Applies the rows for a new file, in the order in which the lake has read them.
    pub fn apply(&mut self, rows: &[(Keyed, Effect)], path: &str, deletes: &mut Deletes) -> Applied {
        let file = deletes.track(path, rows.len());
        let changes = (0..).map(|row| Slot { file, row }).zip(rows);
        let replaced = changes.map(|(slot, (row, effect))| self.change(row, *effect, slot, deletes)).collect();

        let kept = deletes.kept(path);
        let (new, positions) = &deletes.replace([(path, &*kept)], path)[&file];
        for ((keyed, _), row) in rows.iter().zip(positions) {
            if let Some(slot) = row.map(|row| Slot { file: *new, row }).filter(|slot| deletes.is_live(*slot)) {
                self.live.insert(keyed.key.own, (keyed.origin, slot));
            }
        }
        Applied { kept, replaced, file }
    }

    fn change(&mut self, row: &Keyed, effect: Effect, slot: Slot, deletes: &mut Deletes) -> Option<Slot> {
        let origin = row.origin;
        if effect == Effect::Truncate {
            self.truncate(origin, deletes);
        }

        let newest = |key: &Uuid| self.live.get(key).map(|it| it.0).or_else(|| self.deleted.get(key).map(|it| it.0));
        let is_newest =
            row.key.hashes().filter_map(newest).chain(self.truncation).all(|it| origin.supersedes(it, self.pass));
        self.has_tie |= self.truncation.is_some_and(|truncation| origin.ties_with(truncation));
        if effect == Effect::Truncate || !is_newest {
            deletes.delete(slot, State::Dead);
            return None;
        }

        let mut replaced = None;
        for key in row.key.hashes() {
            self.deleted.remove(key);
            if let Some((_, outdated)) = self.live.remove(key) {
                deletes.delete(outdated, State::Dead);
                replaced = Some(outdated);
            }
        }

        if effect == Effect::Put {
            self.live.insert(row.key.own, (origin, slot));
        } else {
            deletes.delete(slot, State::Tombstone);
            self.deleted.insert(row.key.own, (origin, false));
        }
        replaced
    }

    fn truncate(&mut self, origin: Origin, deletes: &mut Deletes) {
        self.has_tie |= self.live.values().any(|(row, _)| origin.ties_with(*row));
        self.truncation = self.truncation.max(Some(origin));
        let pass = self.pass;
        self.delete_if(|row| origin.supersedes(row, pass), deletes);
    }

    /// Lets a replay bring deleted keys back. It deletes them again if the topic still has their tombstones.
    pub fn forget_deletions(&mut self, losses: &Losses) {
        self.deleted.clear();
        self.truncation.take_if(|event| event.can_be_in(losses));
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
            let Some(row) = rows[slot.row as usize] else {
                self.deleted.insert(*key, (*origin, false));
                return false;
            };
            *slot = Slot { file: *file, row };
            true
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
