//! Finds the rows of erased records, in memory and in data files.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use bytes::Bytes;
use columns::key::wildcard;
use columns::{MILLIS, Profile, Reader};
use parquet::errors::Result;
use parquet::file::reader::{FileReader, SerializedFileReader};
use protocol::Uuid;
use protocol::messages::{ErasureEntry, ErasureRecord};
use protocol::records::{ALL_KEYS, ErasedRecords, UNSEEN, key_hash};

use super::Row;
use super::rewrite::Source;
use super::shredder::unescape;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::metadata::Progress;
use crate::iceberg::schema::id;

/// An erasure that the cluster has accepted.
pub struct Erasure {
    pub request: ErasureRecord,
    by_partition: BTreeMap<i32, ErasedRecords>,
}

impl Erasure {
    pub fn new(request: ErasureRecord) -> Erasure {
        Erasure { by_partition: ErasedRecords::by_partition(request.topic_id, &request.entries), request }
    }

    /// Whether the erasure can name a record at these offsets.
    pub fn overlaps(&self, partition: i32, offsets: Range<i64>) -> bool {
        self.by_partition.get(&partition).is_some_and(|erased| erased.overlaps(offsets))
    }

    /// Whether the erasure can name a record at or after these offsets of partitions.
    pub fn reaches(&self, starts: &BTreeMap<i32, i64>) -> bool {
        starts.iter().any(|(partition, start)| self.overlaps(*partition, *start..i64::MAX))
    }
}

impl Row {
    /// The row must be from the topic with the topic id of the erasures.
    pub fn is_erased_by(&self, erasures: &[&Erasure]) -> bool {
        let Row { partition, epoch, record, .. } = self;
        let wildcard = LazyCell::new(|| self.wildcard());
        let of_partition = erasures.iter().filter_map(|it| it.by_partition.get(partition));
        of_partition.filter(|it| it.next_from(record.offset) == Some(record.offset)).any(|erased| {
            let contains = |key: Option<&[u8]>| erased.contains(record.offset, Some(*epoch), record.timestamp, key);
            contains(record.key.as_deref()) || contains(wildcard.as_deref())
        })
    }

    fn wildcard(&self) -> Option<Vec<u8>> {
        let key = self.record.key.as_deref()?;
        let mut reader = Reader::default();
        let decoded = self.decoded_key(&mut reader).ok().flatten();
        Some(wildcard(&reader.normal_key(decoded.as_deref().map_or(key, str::as_bytes))))
    }
}

/// `_offset`, `_partition`, and `_timestamp` in milliseconds. A table has no epochs and no topic ids.
pub type RowId = (i64, i32, Option<i64>);

/// The erased rows of a key in a partition.
struct History {
    offset_max: i64,
    timestamp_max: i64,
}

impl History {
    /// Returns the rows of an entry's key that are older than the entry.
    /// Those that the log has lost can have higher offsets.
    fn before(entry: &ErasureEntry, request: &ErasureRecord, progress: &Progress) -> Vec<History> {
        let is_whole_key = entry.timestamp == UNSEEN;
        if progress.topic_id != request.topic_id.to_string() {
            // After the topic was created again, a low offset does not show that a row is older than the erasure.
            let offset_max = if is_whole_key { i64::MAX } else { entry.offset };
            return vec![History { offset_max, timestamp_max: request.time_ms }];
        }

        // The lake may not have noticed a loss yet.
        let position = progress.partitions.get(&entry.partition);
        let are_all_older = position.is_some_and(|it| (0..entry.leader_epoch).contains(&it.epoch));
        let offset_max = if are_all_older { i64::MAX } else { entry.offset.max(entry.scanned_end.saturating_sub(1)) };
        let mut histories = vec![History { offset_max, timestamp_max: i64::MAX }];

        if let Some((offset_max, timestamp_max)) = progress.losses.last(entry.partition)
            && (is_whole_key || entry.timestamp > timestamp_max)
        {
            histories.push(History { offset_max, timestamp_max });
        }
        histories
    }

    /// Returns the rows of a key that are older than its erasure. It serves a table that has not compared its offsets
    /// with the log.
    fn by_time(request: &ErasureRecord, updated_ms: i64) -> History {
        let timestamp_max = if updated_ms <= request.time_ms { i64::MAX } else { request.time_ms };
        History { offset_max: i64::MAX, timestamp_max }
    }
}

/// Repeats the keys of partition 0 in the table's further partitions, which the topic can have lost.
/// These entries name no offset.
fn in_further_partitions(request: &ErasureRecord, progress: &Progress) -> Vec<ErasureEntry> {
    let last = request.entries.iter().map(|entry| entry.partition).max();
    let further = progress.partitions.keys().chain(progress.losses.partitions()).filter(|it| Some(**it) > last);
    let keys = Vec::from_iter(request.entries.iter().filter(|it| it.partition == 0 && it.timestamp == UNSEEN));
    let moved = |partition, key: &ErasureEntry| ErasureEntry {
        partition,
        offset: -1,
        leader_epoch: -1,
        scanned_end: 0,
        ..*key
    };
    further.flat_map(|&partition| keys.iter().map(move |key| moved(partition, key))).collect()
}

/// The stored rows that some erasures name.
#[derive(Default)]
pub struct ErasedRows {
    named: BTreeSet<RowId>,
    /// By partition and key hash.
    histories: HashMap<(i32, Uuid), Vec<History>>,
    /// The highest offset in `histories`, by the topic id that salts the hashes.
    history_ends: BTreeMap<Uuid, i64>,
}

impl ErasedRows {
    /// Adds an erasure for a table that has this progress and profile.
    /// `idle_ms` is the time of its last snapshot, if it has no reader.
    pub fn add(&mut self, request: &ErasureRecord, progress: &Progress, profile: &Profile, idle_ms: Option<i64>) {
        let further = in_further_partitions(request, progress);
        for entry in request.entries.iter().chain(&further).filter(|entry| entry.key_hash != ALL_KEYS) {
            if entry.timestamp != UNSEEN {
                let has_time = entry.timestamp != -1 && MILLIS.contains(&entry.timestamp);
                self.named.insert((entry.offset, entry.partition, has_time.then_some(entry.timestamp)));
            }

            // No reader compares a partition that the topic has lost.
            let idle_ms = idle_ms.or((entry.offset < 0).then_some(i64::MAX));
            let unwrapped = if profile.keeps_envelopes { Uuid::ZERO } else { entry.table_key_hash };
            for hash in [entry.key_hash, unwrapped].into_iter().filter(|hash| !hash.is_zero()) {
                let by_time = match idle_ms {
                    Some(ms) if entry.timestamp == UNSEEN => Some(History::by_time(request, ms)),
                    _ => None,
                };
                for history in History::before(entry, request, progress).into_iter().chain(by_time) {
                    let end = self.history_ends.entry(request.topic_id).or_default();
                    *end = history.offset_max.max(*end);
                    self.histories.entry((entry.partition, hash)).or_default().push(history);
                }
            }
        }
    }

    /// Whether the bounds of a file allow an erased row.
    pub fn can_be_in(&self, file: &DataFile) -> bool {
        let (first, last) = bounds(file);
        self.history_ends.values().any(|end| first.0 <= *end)
            || self.named.range(first..).next().is_some_and(|row| row.0 <= last)
    }

    /// Returns for each row of a file whether it stays.
    pub fn kept(&self, file: &Bytes) -> Result<Vec<bool>> {
        let reader = SerializedFileReader::new(file.clone())?;
        let mut kept = Vec::new();
        let mut keys = Reader::default();
        for index in 0..reader.num_row_groups() {
            let source = Source::new(reader.get_row_group(index)?)?;
            let rows = source.row_ids()?.into_iter().zip(source.texts(id::KEY)?).zip(source.key_bytes()?);
            for ((row, key), bytes) in rows {
                kept.push(!self.contains(row, key.as_deref(), bytes.as_deref(), &mut keys));
            }
        }
        Ok(kept)
    }

    fn contains(
        &self,
        row @ (offset, partition, timestamp): RowId,
        key: Option<&str>,
        bytes: Option<&[u8]>,
        keys: &mut Reader,
    ) -> bool {
        let is_erased = |key: &[u8]| {
            let found =
                self.history_ends.keys().filter_map(|salt| self.histories.get(&(partition, key_hash(*salt, key))));
            found.flatten().any(|it| offset <= it.offset_max && timestamp <= Some(it.timestamp_max))
        };

        if self.named.contains(&row) || bytes.is_some_and(is_erased) {
            return true;
        }

        let Some(key) = key else { return false };
        if !self.histories.is_empty() && is_erased(&wildcard(&keys.normal_key(key.as_bytes()))) {
            return true;
        }
        // `_key` escapes the bytes that are not UTF-8.
        is_erased(key.as_bytes()) || unescape(key).is_some_and(|key| is_erased(&key))
    }
}

/// Returns the lowest row and the highest offset that a file can have.
fn bounds(file: &DataFile) -> (RowId, i64) {
    let column = file.columns.iter().find(|column| column.id == id::OFFSET);
    let long = |bound: &Option<Vec<u8>>| Some(i64::from_le_bytes(bound.as_deref()?.try_into().ok()?));
    let (first, last) = column.and_then(|it| long(&it.lower).zip(long(&it.upper))).unwrap_or((i64::MIN, i64::MAX));
    ((first, i32::MIN, None), last)
}
