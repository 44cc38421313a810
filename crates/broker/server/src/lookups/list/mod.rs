//! Lists the current values of a topic from the batches of a reading. A list is complete or fails.
//!
//! 1. Keep the last committed record of each key in each partition (`collector`).
//! 2. If a tombstone can have expired during the read, confirm that the values before it still exist.
//! 3. Join the spellings and the partitions of each key, with the rules of lookups (`rows`).
//!
//! A command lets step 1 spill its records to a temporary file (`runs`). All other parts are pure.
//!
//! In a view or a topic with puts, step 1 reads only the records that the leader names. With puts, it can also read
//! those up to a past time (`moment`). `history` collects all records of one key instead.
//! Both can meet `gaps`. `watch` continues a list with its changes.

mod collector;
mod gaps;
mod history;
mod moment;
mod rows;
mod runs;
mod watch;

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::io;

use bytes::Bytes;
use client::reading::{Batch, LiveOffsets, Reading, Snapshot, Source};
use config::keys::ValueType;
use config::keys::topic::{
    CLEANUP_POLICY, RETENTION_MS, YEOUL_COMPACTION_LAG_LOWEST_MS, YEOUL_GET_ENABLE, YEOUL_GET_EXPIRED_MS,
    YEOUL_GROWTH_COMPACTED_MS, YEOUL_PUT_ENABLE, YEOUL_VIEW_AGE_MAX_MS,
};
use config::{Overrides, TopicConfig};
use lookup::put::header_of;
use lookup::{Version, expired_times, has_lookups, has_puts};
use protocol::Uuid;
use protocol::ledger::EXPIRES_HEADER;
use protocol::messages::{GetValueResponse, ValueRecord};
use protocol::records::{RecordRefs, open_batch};
use protocol::view::Progress;

use self::collector::{Collector, kept_bytes};
pub use self::gaps::Gap;
pub use self::history::{Change, History};
pub use self::moment::Doubt;
use self::moment::Moment;
pub use self::rows::LazyRows;
use self::rows::{Row, RowRules};
use self::runs::{CreateFile, Runs, Sorted, explain};
pub use self::watch::{Watch, WatchEvent, Watcher};
use super::replica_index::{Outcome, copy_of};

const BATCH_BYTES_MAX: usize = 1 << 30;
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
pub struct ValueList<R = Vec<Row>> {
    /// The normal form of each key that has a value, with the answer that its lookup would give. Sorted by key.
    /// With [named keys](Selection::keys), it has their answers instead.
    pub rows: R,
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
    /// A list with [`LazyRows`] has none before its [load](ValueList::load).
    pub hidden: Vec<(Bytes, Version)>,
}

impl<R> ValueList<R> {
    fn of(rows: R) -> ValueList<R> {
        let hidden = Vec::new();
        ValueList { rows, pending: false, keyless: 0, omits_erased: false, progress: None, staleness: None, hidden }
    }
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
    /// The records that have left the collector. `None` if they must stay in memory.
    runs: Option<Runs>,
    /// Whether the second read cannot begin before the next spill.
    awaits_spill: bool,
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
        let mut collector = Collector::new(selection, bytes_max);
        collector.keeps_tombstones = keeps_tombstones;
        Listing {
            topic,
            method,
            began_ms: now_ms,
            expiry_ms,
            scans: BTreeMap::new(),
            collector,
            runs: None,
            awaits_spill: false,
            pending: false,
            lacks_old_records: start > 0,
        }
    }

    /// Lets the list [spill](Listing::spill) its records whenever they have reached `run_bytes` of memory.
    ///
    /// # Errors
    /// Those of `create_file`. The list then keeps its records in memory.
    pub fn allow_spills(&mut self, create_file: CreateFile, run_bytes: usize) -> io::Result<()> {
        // Named keys are few, and their answers come from the collector.
        if self.collector.selection.keys.is_empty() {
            self.runs = Some(Runs::new(create_file, run_bytes)?);
        }
        Ok(())
    }

    /// Whether the caller must [spill](Listing::spill) now. Ask after each batch, and after [`Listing::steer`].
    /// In the second case, steer again after the spill.
    pub fn needs_spill(&self) -> bool {
        self.awaits_spill || self.runs.as_ref().is_some_and(|runs| self.collector.bytes >= runs.run_bytes)
    }

    /// Moves the kept records to the temporary file. `texts` are as for [`Listing::finish`].
    ///
    /// # Errors
    /// The file has failed.
    pub fn spill(&mut self, texts: Vec<Option<String>>) -> Result<(), String> {
        let Some(runs) = &mut self.runs else { return Ok(()) };
        self.awaits_spill = false;
        // A later tombstone must hide a value in the file.
        self.collector.keeps_tombstones = true;
        runs.add(self.collector.take(texts)).map_err(explain)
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
        let Some(live) = LiveOffsets::ask(source, snapshot).await else { return whole };

        let reading = live.reading(snapshot);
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
                self.collector.clear();
                if let Some(runs) = &mut self.runs {
                    runs.clear();
                }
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
        // Compaction and erasures remove the older records of a key first. So a value that a second read finds has lost
        // no later record.
        let is_safe = now_ms < self.expiry_ms && matches!(self.method, Method::All);
        let spilled = self.runs.as_ref().filter(|runs| !runs.is_empty());
        let mut postponed_ends = BTreeMap::new();
        for (&partition, scan) in &mut self.scans {
            scan.response_start = scan.position;
            if scan.unconfirmed.is_none() && !reading.is_reading(partition) {
                let doubtful_end = if is_safe { 0 } else { scan.doubtful_end };
                if doubtful_end > 0 && spilled.is_some() {
                    postponed_ends.insert(partition, doubtful_end);
                } else {
                    scan.begin_second_read(self.collector.values_below(partition, doubtful_end));
                }
            }
            scan.seek_unconfirmed(partition, reading)?;
        }

        // Only a merge of all records tells which spilled values are current. One merge serves all partitions.
        let Some(runs) = spilled else { return Ok(()) };
        if postponed_ends.is_empty() || reading.next_fetch().is_some() {
            return Ok(());
        }
        if self.collector.bytes > 0 {
            self.awaits_spill = true;
            return Ok(());
        }

        let mut doubtful = spilled_values_below(runs, &postponed_ends).map_err(explain)?;
        for (&partition, scan) in self.scans.iter_mut().filter(|(it, _)| postponed_ends.contains_key(it)) {
            scan.begin_second_read(doubtful.remove(&partition).unwrap_or_default());
            scan.seek_unconfirmed(partition, reading)?;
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
        self.collector.encoded_records()
    }

    /// Ends the list after its last fetch. `texts` has the decoded key of each [encoded
    /// record](Listing::encoded_records), or `None` if no schema has written it. `topic` is a new description.
    ///
    /// # Errors
    /// If the topic has changed, after a [doubt](Listing::doubt), for an old view, or if the retention would fail the
    /// lookup of a key.
    pub fn finish(self, texts: Vec<Option<String>>, topic: &ListedTopic, now_ms: i64) -> Result<ValueList, String> {
        self.finish_lazily(texts, topic, now_ms)?.load()
    }

    /// Like [`Listing::finish`], for a caller that takes one row after the other.
    ///
    /// # Errors
    /// Those of [`Listing::finish`]. The rows report those of single keys.
    ///
    /// # Panics
    /// If the caller has ignored [`Listing::needs_spill`], so that values are unconfirmed.
    pub fn finish_lazily(
        mut self,
        texts: Vec<Option<String>>,
        topic: &ListedTopic,
        now_ms: i64,
    ) -> Result<ValueList<LazyRows>, String> {
        assert!(!self.awaits_spill, "a list ends before its second read");
        if *topic != self.topic {
            return Err("the topic was deleted or changed during the read. Try again".to_owned());
        }
        if let Some(doubt) = self.doubt() {
            return Err(doubt.to_string());
        }

        let expired = expired_times(&topic.settings, self.lacks_old_records, now_ms);
        if !self.collector.selection.keys.is_empty() {
            let answer =
                |key: &Bytes| GetValueResponse { record: self.collector.get(key).cloned(), ..Default::default() };
            let named = self.collector.selection.keys.iter().map(|key| (key.clone(), answer(key))).collect();
            let rows = LazyRows::new(named, Sorted::of(Vec::new()), RowRules::new(topic, expired, false, -1, now_ms))?;
            return Ok(ValueList::of(rows));
        }

        let mut progress = None;
        let mut staleness = None;
        if let Some(age_max_ms) = view_age_max_ms(&topic.settings) {
            let read = progress.insert(self.collector.progress.clone());
            staleness = check_age(read.staleness(age_max_ms, self.began_ms), self.collector.selection.accepts_stale)?;
        }
        let view_as_of_ms = progress.as_ref().and_then(|it| it.as_of_ms).unwrap_or(-1);

        let kept = self.collector.take(texts);
        let records = match self.runs.as_mut().filter(|runs| !runs.is_empty()) {
            Some(runs) => runs.add(kept).and_then(|()| runs.merge()).map_err(explain)?,
            None => Sorted::of(kept),
        };

        let omits_erased = matches!(&self.method, Method::Past(moment) if moment.possible_erasure.is_some());
        let pending = self.pending;
        let keyless = self.collector.keyless;
        let rows = LazyRows::new(Vec::new(), records, RowRules::new(topic, expired, pending, view_as_of_ms, now_ms))?;
        Ok(ValueList { pending, keyless, omits_erased, progress, staleness, ..ValueList::of(rows) })
    }
}

/// Returns the offsets of the spilled values below the end of their partition. It omits partitions without an end.
fn spilled_values_below(runs: &Runs, ends: &BTreeMap<i32, i64>) -> io::Result<BTreeMap<i32, Vec<i64>>> {
    let mut offsets = BTreeMap::<i32, Vec<i64>>::new();
    let mut records = runs.merge()?;
    while let Some((_, record)) = records.next()? {
        if record.value.is_some() && ends.get(&record.partition).is_some_and(|end| record.offset < *end) {
            offsets.entry(record.partition).or_default().push(record.offset);
        }
    }
    Ok(offsets)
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

/// Returns `yeoul.view.age.max.ms` if these [`expiry_settings`] are those of a view.
fn view_age_max_ms(settings: &Overrides) -> Option<i64> {
    number(settings, YEOUL_VIEW_AGE_MAX_MS.name)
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
    /// In the second read, the offsets of the doubtful values that it has not found yet, in order.
    unconfirmed: Option<VecDeque<i64>>,
}

impl Scan {
    fn begin_second_read(&mut self, mut doubtful: Vec<i64>) {
        doubtful.sort_unstable();
        self.unconfirmed = Some(doubtful.into());
        self.position = 0;
    }

    /// In the second read, continues at the next doubtful value. Fails if the read has passed one.
    fn seek_unconfirmed(&self, partition: i32, reading: &mut Reading) -> Result<(), String> {
        let Some(unconfirmed) = &self.unconfirmed else { return Ok(()) };
        let next = unconfirmed.front().copied().unwrap_or(i64::MAX);
        if next < self.position {
            return Err(OVERTAKEN.to_owned());
        }
        reading.seek(partition, next);
        Ok(())
    }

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
                offsets.pop_front_if(|next| *next == offset);
            } else if is_wanted && let Some(key) = collector.select(&record) {
                let bytes = kept_bytes(&record, offset)?;
                collector.add(key, copy_of(&record, &header, batch.partition, offset), bytes)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
