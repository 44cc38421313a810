//! Lists the current values of a topic from the batches of a reading (pure). A list is complete or fails.
//!
//! 1. Keep the last committed record of each key in each partition.
//! 2. If a tombstone can have expired during the read, confirm that the values before it still exist.
//! 3. Join the spellings and the partitions of each key, with the rules of lookups.
//!
//! In a view or a topic with puts, step 1 reads only the records that the leader names (`live`). With puts, it can also
//! read those up to a past time (`moment`). `history` collects all records of one key instead.
//! Both can meet `gaps`. `watch` continues a list with its changes.

mod gaps;
mod history;
pub(super) mod live;
mod moment;
mod watch;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use bytes::Bytes;
use client::reading::{Batch, Extent, Reading, Snapshot, Source};
use columns::Reader;
use config::keys::ValueType;
use config::keys::topic::{
    CLEANUP_POLICY, RETENTION_MS, YEOUL_COMPACTION_LAG_LOWEST_MS, YEOUL_GET_ENABLE, YEOUL_GET_EXPIRED_MS,
    YEOUL_GROWTH_COMPACTED_MS, YEOUL_PUT_ENABLE, YEOUL_VIEW_AGE_MAX_MS,
};
use config::{Overrides, TopicConfig, own_retention_ms};
use lookup::put::header_of;
use lookup::{Obstacle, Version, expired_times, has_lookups};
use protocol::Uuid;
use protocol::ledger::EXPIRES_HEADER;
use protocol::messages::{GetValueRequest, GetValueResponse, RoundFinding, ValueRecord};
use protocol::records::{RecordRef, RecordRefs, open_batch};
use protocol::view::Progress;

pub use self::gaps::Gap;
pub use self::history::{Change, History};
use self::live::LiveOffsets;
pub use self::moment::Doubt;
use self::moment::Moment;
pub use self::watch::{Watch, WatchEvent, Watcher};
use super::keys::EncodedKey;
use super::replica_index::{Outcome, checked_size, copy_of};

const BATCH_BYTES_MAX: usize = 1 << 30;
/// The memory that a record needs beside its contents.
const RECORD_OVERHEAD_BYTES: usize = 256;
/// A tombstone's retention begins with the cleaning that removes its value, but readers get the value until that
/// cleaning ends.
const CLEANING_MS_MAX: i64 = 3_600_000;
const OVERTAKEN: &str = "an erasure or compaction has overtaken the read, so it can have missed a change. \
                         Try again, or raise delete.retention.ms";

/// What a list must know of its topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedTopic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: Uuid,
    /// The number of its partitions.
    pub partition_count: usize,
    /// At least its [`expiry_settings`].
    pub settings: Overrides,
    /// `delete.retention.ms`, or 0 if the reader may not see it.
    pub delete_retention_ms: i64,
}

/// The values that a list has.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The start of each key.
    pub prefix: String,
    /// With `at_ms`, the keys that get a row each, in this order. None selects all keys.
    pub keys: Vec<Bytes>,
    /// The time of the values in milliseconds since 1970, instead of now. It needs a topic with puts.
    pub at_ms: Option<i64>,
    /// Whether the rows of a view may be older than `yeoul.view.age.max.ms`.
    pub accepts_stale: bool,
    /// Whether it has only the values with an expiry. It needs a topic with puts.
    pub only_expiring: bool,
}

impl Selection {
    fn has_value_of(&self, record: &ValueRecord) -> bool {
        record.value.is_some() && (!self.only_expiring || header_of(record, EXPIRES_HEADER).is_some())
    }

    fn has(&self, normal_key: &[u8]) -> bool {
        let is_named = self.keys.is_empty() || self.keys.iter().any(|key| key == normal_key);
        is_named && normal_key.starts_with(self.prefix.as_bytes())
    }
}

/// The current values of a topic.
#[derive(Debug, Default)]
pub struct ValueList {
    /// The normal form of each key that has a value, with the answer that its lookup would give. Sorted by key.
    /// With [named keys](Selection::keys), it has their answers instead.
    pub rows: Vec<(Bytes, GetValueResponse)>,
    /// Whether the list omits records of an open transaction.
    pub pending: bool,
    /// The number of records without a key. A topic can have them from before it was compacted.
    pub keyless: usize,
    /// Whether a list of all keys at a past time can omit erased keys.
    pub omits_erased: bool,
    /// The progress that the rows of a view include. `None` for other topics.
    pub progress: Option<Progress>,
    /// Why the view is too old, if the selection has accepted that.
    pub staleness: Option<String>,
    /// With several partitions, the tombstones and the records that have lost. Each can still beat a later record.
    pub hidden: Vec<(Bytes, Version)>,
}

/// The records that a list reads.
enum Method {
    All,
    /// With the reading of all records, in case one of these leaves the log.
    Live(LiveOffsets, Reading),
    Past(Moment),
}

/// A list in progress. Add the batches of its [reading](Listing::begin), and [steer](Listing::steer) it after each
/// fetch.
pub struct Listing {
    topic: ListedTopic,
    method: Method,
    began_ms: i64,
    /// Before this time, no tombstone can expire whose value the list has read.
    expiry_ms: i64,
    /// The partitions that have sent a batch.
    scans: BTreeMap<i32, Scan>,
    collector: Collector,
    pending: bool,
    /// Whether a partition starts after offset 0.
    lacks_old_records: bool,
}

impl Listing {
    /// `bytes_max` limits the memory of the kept records, and of one batch.
    pub fn new(
        topic: ListedTopic,
        snapshot: &Snapshot,
        selection: Selection,
        bytes_max: usize,
        now_ms: i64,
    ) -> Listing {
        let start = snapshot.extents.values().map(|extent| extent.start).max().unwrap_or(0);
        let method = match selection.at_ms {
            Some(at_ms) => Method::Past(Moment::new(at_ms, gaps::compacted_until_ms(&topic.settings, now_ms), start)),
            None => Method::All,
        };

        let expiry_ms = (now_ms - CLEANING_MS_MAX).saturating_add(topic.delete_retention_ms);
        let keeps_tombstones = topic.partition_count > 1 || !selection.keys.is_empty();
        let collector = Collector { keeps_tombstones, ..Collector::new(selection, bytes_max) };
        Listing {
            topic,
            method,
            began_ms: now_ms,
            expiry_ms,
            scans: BTreeMap::new(),
            collector,
            pending: false,
            lacks_old_records: start > 0,
        }
    }

    /// Returns the reading. In a view or a topic with puts, it first asks the leader for the current values' offsets.
    pub async fn begin(&mut self, source: &mut impl Source, snapshot: &Snapshot) -> Reading {
        if matches!(self.method, Method::Past(_)) {
            return Reading::new(snapshot);
        }
        let whole = Reading::across_compaction(snapshot);
        if !has_puts(&self.topic.settings) && view_age_max_ms(&self.topic.settings).is_none() {
            return whole;
        }
        let Some(led) = snapshot.leaders.partitions.first() else { return whole };

        // A leader without a current index names none.
        let request = GetValueRequest { topic: snapshot.topic.clone(), lists_offsets: true, ..Default::default() };
        let response = source.send(led.leader, &request).await.unwrap_or_default();
        let Some(offsets) = response.live_offsets.and_then(live::decode) else { return whole };

        let end = offsets.back().map_or(0, |last| last + 1);
        let extents = BTreeMap::from([(0, Extent { start: 0, stable_end: end, end })]);
        let mut reading = Reading::new(&Snapshot { extents, ..snapshot.clone() });
        let live = LiveOffsets::new(offsets);
        live.steer(&mut reading);
        self.method = Method::Live(live, whole);
        reading
    }

    /// Collects or confirms the records of a batch.
    ///
    /// # Errors
    /// The reason why the list fails.
    pub fn add(&mut self, batch: &Batch) -> Result<(), String> {
        let Batch { partition, leader, .. } = *batch;
        let first = || Scan { leader, response_start: batch.offsets.start, ..Scan::default() };
        let scan = self.scans.entry(partition).or_insert_with(first);
        // One replica can still have a value whose tombstone another has removed long ago.
        if scan.leader != leader {
            return Err(format!("partition {partition} has got a new leader. Try again"));
        }

        let is_needed = match &mut self.method {
            Method::All => true,
            Method::Live(live, _) => live.pass(batch),
            Method::Past(_) if scan.unconfirmed.is_some() => true,
            Method::Past(moment) => {
                moment.pass(batch);
                !moment.is_past
            }
        };
        if is_needed && batch.is_visible() {
            let read = scan.read(batch, &mut self.method, &mut self.collector);
            read.map_err(|error| format!("in partition {partition}, {error}"))?;
        }
        if batch.has_gap() {
            scan.doubtful_end = scan.response_start;
        }
        scan.position = batch.offsets.end;
        self.pending |= batch.outcome == client::Outcome::Open;
        Ok(())
    }

    /// Moves the reading of each finished partition to its next doubtful value, or skips what the list does not need.
    ///
    /// # Errors
    /// Such a value is gone.
    pub fn steer(&mut self, reading: &mut Reading, now_ms: i64) -> Result<(), String> {
        match &mut self.method {
            Method::All => return self.confirm(reading, now_ms),
            Method::Live(live, whole) if self.scans.get(&0).is_some_and(|scan| live.has_missed(scan.position)) => {
                std::mem::swap(reading, whole);
                self.method = Method::All;
                self.scans.clear();
                self.collector.records.clear();
                self.collector.bytes = 0;
                self.collector.progress = Progress::default();
            }
            Method::Live(live, _) => live.steer(reading),
            Method::Past(moment) => {
                if moment.is_past {
                    reading.seek(0, i64::MAX);
                }
                return self.confirm(reading, now_ms);
            }
        }
        Ok(())
    }

    fn confirm(&mut self, reading: &mut Reading, now_ms: i64) -> Result<(), String> {
        for (&partition, scan) in &mut self.scans {
            scan.response_start = scan.position;
            if scan.unconfirmed.is_none() && !reading.is_reading(partition) {
                // Compaction and erasures remove the older records of a key first. So a value that a second read finds
                // has lost no later record.
                let is_safe = now_ms < self.expiry_ms && matches!(self.method, Method::All);
                let doubtful_end = if is_safe { 0 } else { scan.doubtful_end };
                scan.unconfirmed = Some(self.collector.values_below(partition, doubtful_end));
                scan.position = 0;
            }

            let Some(unconfirmed) = &scan.unconfirmed else { continue };
            let next = unconfirmed.first().copied().unwrap_or(i64::MAX);
            if next < scan.position {
                return Err(OVERTAKEN.to_owned());
            }
            reading.seek(partition, next);
        }
        Ok(())
    }

    /// Whether the kept records have exceeded their limit.
    pub fn is_too_large(&self) -> bool {
        self.collector.bytes > self.collector.bytes_max
    }

    /// Returns why the values of a past time are unknown for good, after the last fetch.
    pub fn doubt(&self) -> Option<Doubt> {
        let Method::Past(moment) = &self.method else { return None };
        moment.doubt(&self.collector)
    }

    /// Returns the kept records whose keys seem to name a schema.
    pub fn encoded_records(&self) -> Vec<&ValueRecord> {
        let encoded = self.collector.records.iter().filter(|((_, key), _)| matches!(key, StoredKey::Encoded(_)));
        encoded.map(|(_, (record, _))| record).collect()
    }

    /// Ends the list after its last fetch. `texts` has the decoded key of each [encoded
    /// record](Listing::encoded_records), or `None` if no schema has written it. `topic` is a new description.
    ///
    /// # Errors
    /// If the topic has changed, after a [doubt](Listing::doubt), for an old view, or if the retention would fail the
    /// lookup of a key.
    pub fn finish(self, texts: Vec<Option<String>>, topic: &ListedTopic, now_ms: i64) -> Result<ValueList, String> {
        if *topic != self.topic {
            return Err("the topic was deleted or changed during the read. Try again".to_owned());
        }
        if let Some(doubt) = self.doubt() {
            return Err(doubt.to_string());
        }
        if !self.collector.selection.keys.is_empty() {
            let answer =
                |key: &Bytes| GetValueResponse { record: self.collector.get(key).cloned(), ..Default::default() };
            let rows = self.collector.selection.keys.iter().map(|key| (key.clone(), answer(key))).collect();
            return Ok(ValueList { rows, ..ValueList::default() });
        }

        let mut progress = None;
        let mut staleness = None;
        if let Some(age_max_ms) = view_age_max_ms(&topic.settings) {
            let read = progress.insert(self.collector.progress.clone());
            staleness = check_age(read.staleness(age_max_ms, self.began_ms), self.collector.selection.accepts_stale)?;
        }
        let view_as_of_ms = progress.as_ref().and_then(|it| it.as_of_ms).unwrap_or(-1);

        let omits_erased = matches!(&self.method, Method::Past(moment) if moment.possible_erasure.is_some());
        let pending = self.pending;
        let keyless = self.collector.keyless;
        let expired = expired_times(&topic.settings, self.lacks_old_records, now_ms);
        let mut rows = Vec::new();
        let mut hidden = Vec::new();
        for (key, mut records) in self.collector.into_keys(texts) {
            // In a partition, the higher offset wins.
            records.sort_unstable_by_key(|record| (record.partition, Reverse(record.offset)));
            records.dedup_by_key(|record| record.partition);
            let mut finding = RoundFinding { view_as_of_ms, ..RoundFinding::default() };
            for record in records {
                lookup::add_record(&mut finding, record);
            }

            if has_lookups(&topic.settings) {
                apply_retention(&mut finding, topic, now_ms).map_err(|obstacle| obstacle.reason)?;
            }
            let key = Bytes::from(key);
            let is_row =
                finding.records.first().is_some_and(|it| it.value.is_some() && !expired.contains(&it.timestamp));
            if topic.partition_count > 1 {
                hidden.extend(finding.records.iter().skip(is_row.into()).map(|it| (key.clone(), Version::of(it))));
            }
            if is_row {
                rows.push((key, lookup::response(finding, pending)));
            }
        }
        Ok(ValueList { rows, pending, keyless, omits_erased, progress, staleness, hidden })
    }
}

/// Turns the staleness of a view into an error, unless the reader accepts it.
pub(super) fn check_age(staleness: Option<String>, is_accepted: bool) -> Result<Option<String>, String> {
    match staleness {
        Some(reason) if !is_accepted => Err(format!("{reason}. --stale or stale=true accepts the old rows")),
        staleness => Ok(staleness),
    }
}

/// Returns whether a topic is compacted, has puts or is a view, and the settings that decide when a value expires or
/// leaves the log. Each reader may know them, because fetches and lookups show their effect.
/// `own` has no defaults, unlike `effective`.
pub fn expiry_settings(own: &Overrides, effective: &TopicConfig) -> Overrides {
    let mut told = Overrides::new();
    let mut tell = |name: &str, value: &dyn Display| told.insert(name.to_owned(), value.to_string());
    tell(CLEANUP_POLICY.name, &if effective.cleanup_policy.compact { "compact" } else { "delete" });
    for name in [YEOUL_PUT_ENABLE.name, YEOUL_COMPACTION_LAG_LOWEST_MS.name] {
        if let Some(value) = own.get(name) {
            tell(name, value);
        }
    }
    if effective.is_view {
        tell(YEOUL_VIEW_AGE_MAX_MS.name, &effective.view_age_max_ms);
    }

    if has_lookups(own) {
        let names = [YEOUL_GET_ENABLE.name, YEOUL_GET_EXPIRED_MS.name, CLEANUP_POLICY.name, RETENTION_MS.name];
        for (name, value) in own.iter().filter(|(name, _)| names.contains(&name.as_str())) {
            tell(name, value);
        }
    } else if effective.cleanup_policy.delete
        && let Some((grown_ms, retention_ms)) = effective.grown_ms.zip(effective.retention_ms)
    {
        tell(YEOUL_GROWTH_COMPACTED_MS.name, &grown_ms);
        tell(RETENTION_MS.name, &retention_ms);
    }
    told
}

fn number(settings: &Overrides, name: &str) -> Option<i64> {
    i64::from_text(settings.get(name)?)
}

/// Whether these [`expiry_settings`] are those of a topic with puts.
pub fn has_puts(settings: &Overrides) -> bool {
    settings.get(YEOUL_PUT_ENABLE.name).and_then(|text| bool::from_text(text)) == Some(true)
}

/// Returns `yeoul.view.age.max.ms` if these [`expiry_settings`] are those of a view.
fn view_age_max_ms(settings: &Overrides) -> Option<i64> {
    number(settings, YEOUL_VIEW_AGE_MAX_MS.name)
}

/// Applies the expiry of lookups.
fn apply_retention(finding: &mut RoundFinding, topic: &ListedTopic, now_ms: i64) -> Result<(), Obstacle> {
    let settings = &topic.settings;
    if let Some(retention_ms) = own_retention_ms(settings) {
        lookup::drop_expired(finding, now_ms.saturating_sub(retention_ms), topic.partition_count)?;
    }
    lookup::check_former_retention(finding, number(settings, YEOUL_GET_EXPIRED_MS.name).unwrap_or(0))
}

/// The read of one partition.
#[derive(Default)]
struct Scan {
    position: i64,
    /// The broker that has sent the records so far.
    leader: i32,
    /// The position before the current response.
    response_start: i64,
    /// The start of the last response with a gap. The gap can have had the tombstone of an earlier response's value.
    doubtful_end: i64,
    /// In the second read, the offsets of the doubtful values that it has not found yet.
    unconfirmed: Option<BTreeSet<i64>>,
}

impl Scan {
    fn read(&mut self, batch: &Batch, method: &mut Method, collector: &mut Collector) -> Outcome<()> {
        let (header, payload) = open_batch(&batch.header, &batch.bytes, collector.bytes_max.min(BATCH_BYTES_MAX))?;
        for record in RecordRefs::new(header.records_count, &payload) {
            let record = record?;
            let offset = header.base_offset.saturating_add(record.offset_delta.into());
            let is_wanted = match method {
                Method::Live(live, _) => live.take(offset),
                _ => batch.offsets.contains(&offset),
            };

            if let Some(offsets) = &mut self.unconfirmed {
                offsets.remove(&offset);
            } else if is_wanted && let Some(key) = collector.select(&record) {
                let bytes = kept_bytes(&record, offset)?;
                collector.add(key, copy_of(&record, &header, batch.partition, offset), bytes)?;
            }
        }
        Ok(())
    }
}

/// Returns the memory of a record with the normal form of its key.
fn kept_bytes(record: &RecordRef<'_>, offset: i64) -> Outcome<usize> {
    Ok(RECORD_OVERHEAD_BYTES + 2 * record.key.map_or(0, <[u8]>::len) + checked_size(record, offset)?)
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum StoredKey {
    /// The normal form.
    Plain(Vec<u8>),
    /// It is decoded after the read, so a key with many records needs the decoder only once.
    Encoded(EncodedKey),
}

impl StoredKey {
    /// An encoded key takes the next one of the decoded `texts`.
    fn into_normal(self, reader: &mut Reader, texts: &mut impl Iterator<Item = Option<String>>) -> Vec<u8> {
        match self {
            StoredKey::Plain(key) => key,
            StoredKey::Encoded(key) => {
                let text = texts.next().flatten().map_or(key.bytes, String::into_bytes);
                reader.normal_key(&text).into_owned()
            }
        }
    }
}

/// Keeps the last record of each key in each partition.
#[derive(Default)]
struct Collector {
    selection: Selection,
    reader: Reader,
    /// By partition and key, each with its memory in bytes.
    records: BTreeMap<(i32, StoredKey), (ValueRecord, usize)>,
    /// Whether a tombstone can hide the value of another partition or of an encoded key, or is an answer.
    keeps_tombstones: bool,
    keyless: usize,
    progress: Progress,
    bytes: usize,
    bytes_max: usize,
}

impl Collector {
    fn new(mut selection: Selection, bytes_max: usize) -> Collector {
        let mut reader = Reader::default();
        for key in &mut selection.keys {
            *key = reader.normal_key(key).into_owned().into();
        }
        Collector { selection, reader, bytes_max, ..Collector::default() }
    }

    /// Returns the key of a record, if the selection can have it. Counts the records without a key, and notes the
    /// progress of a view.
    fn select(&mut self, record: &RecordRef<'_>) -> Option<StoredKey> {
        self.keyless += usize::from(record.key.is_none());
        if let Some(progress) = Progress::of(record) {
            self.progress = progress;
        }
        if let Some(key) = EncodedKey::of_record(record) {
            return Some(StoredKey::Encoded(key));
        }
        let key = self.reader.normal_key(record.key?);
        if self.selection.has(&key) { Some(StoredKey::Plain(key.into_owned())) } else { None }
    }

    fn add(&mut self, key: StoredKey, record: ValueRecord, bytes: usize) -> Outcome<()> {
        self.keeps_tombstones |= matches!(key, StoredKey::Encoded(_));
        let place = (record.partition, key);
        if let Some((_, older_bytes)) = self.records.remove(&place) {
            self.bytes -= older_bytes;
        }

        if self.selection.has_value_of(&record) || self.keeps_tombstones {
            self.bytes += bytes;
            self.records.insert(place, (record, bytes));
        }
        if self.bytes > self.bytes_max { Err("the records need too much memory".into()) } else { Ok(()) }
    }

    /// Returns the last record of a key in a topic with puts.
    fn get(&self, key: &[u8]) -> Option<&ValueRecord> {
        self.records.get(&(0, StoredKey::Plain(key.to_vec()))).map(|(record, _)| record)
    }

    /// Returns the offsets of a partition's values below `end`. A named key's tombstone counts as one.
    fn values_below(&self, partition: i32, end: i64) -> BTreeSet<i64> {
        let from_partition = self.records.range((partition, StoredKey::Plain(Vec::new()))..);
        let own = from_partition.map(|(_, (record, _))| record).take_while(|record| record.partition == partition);
        let answers = own.filter(|record| record.value.is_some() || !self.selection.keys.is_empty());
        answers.map(|record| record.offset).filter(|offset| *offset < end).collect()
    }

    /// Returns the records by the normal form of their keys.
    fn into_keys(mut self, texts: Vec<Option<String>>) -> BTreeMap<Vec<u8>, Vec<ValueRecord>> {
        let mut texts = texts.into_iter();
        let mut keys: BTreeMap<Vec<u8>, Vec<ValueRecord>> = BTreeMap::new();
        for ((_, stored), (record, _)) in self.records {
            let key = stored.into_normal(&mut self.reader, &mut texts);
            if self.selection.has(&key) {
                keys.entry(key).or_insert_with(|| Vec::with_capacity(1)).push(record);
            }
        }
        keys
    }
}

#[cfg(test)]
mod tests;
