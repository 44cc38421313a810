//! Gives the current values of a topic, and then each committed change.
//!
//! 1. Begin a [`Following`] at the end of the topic, and then list the values.
//! 2. The list has a later moment than that end, and does not tell which. So the first event also includes the changes
//!    until the end that the topic has after the list.
//! 3. Each further change is an event. After an interruption, begin again.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::reading::{Batch, Following, Interruption, ReadError, Snapshot, Source};
use config::Overrides;
use lookup::{Version, expired_times};
use protocol::ledger::is_reserved_key;
use protocol::messages::{GetValueResponse, ValueRecord};
use protocol::records::{RecordRefs, open_batch};
use protocol::view::Progress;

use super::collector::{Collector, StoredKey, kept_bytes};
use super::{Selection, ValueList, view_age_max_ms};
use crate::lookups::replica_index::{Outcome, copy_of};
use crate::node::long_work::{LARGE_REQUEST_BYTES, run_blocking};

/// How late a watch may notice an expired value or a changed setting. It limits the rate of their resets.
const DELAY_MS: i64 = 5000;

/// What the command and the console do each in their own way.
pub trait Watcher {
    /// The reason why a watch ends.
    type Error;
    /// The way to the topic's leaders.
    type Source: Source;

    /// Returns the source of the topic's records.
    fn source(&mut self) -> &mut Self::Source;

    /// Lists the current values. It fails for an old view, unless the selection accepts that.
    fn list(&mut self, selection: Selection) -> impl Future<Output = Result<ValueList, Self::Error>>;

    /// Decodes the keys of these records, as for [`Listing::finish`](super::Listing::finish).
    fn key_texts(
        &mut self,
        records: Vec<ValueRecord>,
    ) -> impl Future<Output = Result<Vec<Option<String>>, Self::Error>>;

    /// Returns the topic's [`expiry_settings`](super::expiry_settings).
    fn settings(&mut self) -> impl Future<Output = Result<Overrides, Self::Error>>;

    /// Returns the time in milliseconds since 1970.
    fn now_ms(&self) -> i64;

    /// Explains why the topic is unreadable.
    fn unread(&self, error: ReadError) -> Self::Error;
}

/// All values, or one change.
#[derive(Debug)]
pub struct WatchEvent {
    /// Whether the rows are all values, and replace the earlier ones.
    pub is_reset: bool,
    /// The rows of a list, or the records and tombstones of a change in their order. An idle topic gives none.
    pub rows: Vec<(Bytes, GetValueResponse)>,
    /// The time of a view's rows.
    pub as_of_ms: Option<i64>,
}

/// A watch in progress.
pub struct Watch<W> {
    /// Its way to the topic.
    pub watcher: W,
    topic: String,
    /// It only selects the keys, and keeps no records.
    keys: Collector,
    /// `None` if the next event is a reset.
    following: Option<Following>,
    as_of_ms: Option<i64>,
    /// No value since the last reset has an earlier timestamp.
    oldest_ms: i64,
    settings: Overrides,
    /// When it has read the settings.
    settings_ms: i64,
    /// With several partitions, each key's last record in each of them.
    versions: BTreeMap<Bytes, Vec<Version>>,
}

/// Why a watch has no change.
enum Stop<E> {
    Reset,
    Failed(E),
}

impl<W: Watcher> Watch<W> {
    /// A change that needs more memory than `bytes_max` becomes a reset.
    pub fn new(watcher: W, topic: &str, selection: Selection, bytes_max: usize) -> Watch<W> {
        Watch {
            watcher,
            topic: topic.to_owned(),
            keys: Collector::new(selection, bytes_max),
            following: None,
            as_of_ms: None,
            oldest_ms: i64::MAX,
            settings: Overrides::new(),
            settings_ms: 0,
            versions: BTreeMap::new(),
        }
    }

    /// Returns the text for [`Watch::resume`], in a topic with one partition.
    pub fn id(&self) -> Option<String> {
        let following = self.following.as_ref().filter(|it| it.partition_count() == 1)?;
        Some(format!("{following}.{}.{}", self.oldest_ms, self.as_of_ms.unwrap_or(0)))
    }

    /// Continues after the event with this id. Any other text leads to a reset.
    ///
    /// # Errors
    /// Those of the watcher.
    pub async fn resume(&mut self, id: &str) -> Result<(), W::Error> {
        let [as_of_ms, oldest_ms, place] = Vec::from_iter(id.rsplitn(3, '.'))[..] else { return Ok(()) };
        self.following = Following::resume(&self.topic, place);
        self.oldest_ms = oldest_ms.parse().unwrap_or(0);
        self.as_of_ms = as_of_ms.parse().ok().filter(|ms| *ms > 0);
        self.read_settings().await.map(drop)
    }

    /// Makes the next event a reset.
    pub fn reset(&mut self) {
        self.following = None;
    }

    /// Returns the next event. It waits about a second for a change.
    ///
    /// # Errors
    /// Those of the watcher. They end the watch.
    pub async fn next(&mut self) -> Result<WatchEvent, W::Error> {
        loop {
            let is_reset = self.following.is_none();
            let mut following = match self.following.take() {
                Some(following) => following,
                None => {
                    let begun = Following::begin(self.watcher.source(), &self.topic).await;
                    begun.map_err(|error| self.watcher.unread(error))?
                }
            };

            let rows = if is_reset { self.all(&mut following).await } else { self.change(&mut following).await };
            match rows {
                Ok(records) => {
                    self.following = Some(following);
                    let as_of_ms = self.as_of_ms.unwrap_or(-1);
                    let answer = |record| GetValueResponse { record: Some(record), as_of_ms, ..Default::default() };
                    let rows = records.into_iter().map(|(key, record)| (key, answer(record))).collect();
                    return Ok(WatchEvent { is_reset, rows, as_of_ms: self.as_of_ms });
                }
                Err(Stop::Reset) => {}
                Err(Stop::Failed(error)) => return Err(error),
            }
        }
    }

    async fn all(&mut self, following: &mut Following) -> Result<Vec<(Bytes, ValueRecord)>, Stop<W::Error>> {
        self.read_settings().await.map_err(Stop::Failed)?;
        let list = self.list(following).await?;
        self.as_of_ms = list.progress.and_then(|progress| progress.as_of_ms);

        self.versions.clear();
        for (key, version) in list.hidden.into_iter().filter(|(key, _)| self.keys.selection.has(key)) {
            self.versions.entry(key).or_default().push(version);
        }
        let mut values = BTreeMap::new();
        for (key, answer) in list.rows {
            if let Some(record) = answer.record
                && self.admits(following, &key, &record)?
            {
                values.insert(key, record);
            }
        }

        let end = self.snapshot().await?;
        while !following.has_fetched(&end) {
            self.fetch(following).await?;
            while let Some(batches) = following.take_change() {
                values.extend(self.rows_of(following, &batches).await?);
            }
        }

        let expired = expired_times(&self.settings, following.lacks_old_records(), self.watcher.now_ms());
        values.retain(|_, record| record.value.is_some() && !expired.contains(&record.timestamp));
        self.oldest_ms = oldest_ms(values.values());
        Ok(values.into_iter().collect())
    }

    /// A list fails if a leader changes or the topic grows, but the next one can succeed.
    async fn list(&mut self, following: &mut Following) -> Result<ValueList, Stop<W::Error>> {
        let before = self.snapshot().await?.leaders.partitions;
        let error = match self.watcher.list(as_prefix(&self.keys.selection)).await {
            Ok(list) => return Ok(list),
            Err(error) => error,
        };

        // The fetch waits for the end of a failover.
        match self.fetch(following).await {
            Ok(()) => {}
            Err(Stop::Reset) => return Err(Stop::Reset),
            Err(Stop::Failed(_)) => return Err(Stop::Failed(error)),
        }
        match self.snapshot().await {
            Ok(after) if after.leaders.partitions != before => Err(Stop::Reset),
            _ => Err(Stop::Failed(error)),
        }
    }

    async fn snapshot(&mut self) -> Result<Snapshot, Stop<W::Error>> {
        let snapshot = Snapshot::take(self.watcher.source(), &self.topic, None).await;
        snapshot.map_err(|error| Stop::Failed(self.watcher.unread(error)))
    }

    async fn change(&mut self, following: &mut Following) -> Result<Vec<(Bytes, ValueRecord)>, Stop<W::Error>> {
        let mut has_fetched = false;
        let mut rows = Vec::new();
        while rows.is_empty() {
            match following.take_change() {
                Some(batches) => rows = self.rows_of(following, &batches).await?,
                None if has_fetched => break,
                None => {
                    self.fetch(following).await?;
                    has_fetched = true;
                }
            }
        }

        // If the settings are unreadable, the next fetch tells why.
        let now_ms = self.watcher.now_ms();
        if (now_ms - self.settings_ms).abs() > DELAY_MS && self.read_settings().await.unwrap_or(false) {
            return Err(Stop::Reset);
        }

        // The id has no keys, so only a list can tell which values have expired.
        self.oldest_ms = self.oldest_ms.min(oldest_ms(rows.iter().map(|(_, record)| record)));
        let expired = expired_times(&self.settings, following.lacks_old_records(), now_ms - DELAY_MS);

        // Either the view is old, or this watch is behind. The list tells which.
        let progress = Progress { as_of_ms: self.as_of_ms, cause: None };
        let age_max_ms = view_age_max_ms(&self.settings).filter(|_| !self.keys.selection.accepts_stale);
        let is_old = age_max_ms.is_some_and(|max_ms| progress.staleness(max_ms, now_ms).is_some());
        if expired.contains(&self.oldest_ms) || is_old { Err(Stop::Reset) } else { Ok(rows) }
    }

    /// Returns whether the settings have changed.
    async fn read_settings(&mut self) -> Result<bool, W::Error> {
        self.settings_ms = self.watcher.now_ms();
        let settings = self.watcher.settings().await?;
        Ok(std::mem::replace(&mut self.settings, settings) != self.settings)
    }

    async fn fetch(&mut self, following: &mut Following) -> Result<(), Stop<W::Error>> {
        match following.fetch(self.watcher.source(), self.keys.bytes_max).await {
            Ok(()) => Ok(()),
            Err(Interruption::Reset) => Err(Stop::Reset),
            Err(Interruption::Failed(error)) => Err(Stop::Failed(self.watcher.unread(error))),
        }
    }

    /// Returns the selected records with the normal form of their keys.
    async fn rows_of(
        &mut self,
        following: &Following,
        batches: &[Batch],
    ) -> Result<Vec<(Bytes, ValueRecord)>, Stop<W::Error>> {
        let is_long = batches.iter().map(|batch| batch.bytes.len()).sum::<usize>() > LARGE_REQUEST_BYTES;
        let records = if is_long { run_blocking(|| self.read(batches).ok()) } else { self.read(batches).ok() };
        // The list after the reset has more room, or it names the cause.
        let records = records.ok_or(Stop::Reset)?;

        let mut encoded = Vec::new();
        for (key, record) in &records {
            if matches!(key, StoredKey::Encoded(_)) {
                encoded.push(record.clone());
            }
        }
        let mut texts = Vec::new().into_iter();
        if !encoded.is_empty() {
            texts = self.watcher.key_texts(encoded).await.map_err(Stop::Failed)?.into_iter();
        }

        let mut rows = Vec::new();
        for (key, record) in records {
            let key = Bytes::from(key.into_normal(&mut self.keys.reader, &mut texts));
            if self.admits(following, &key, &record)? {
                rows.push((key, record));
            }
        }
        Ok(rows)
    }

    fn read(&mut self, batches: &[Batch]) -> Outcome<Vec<(StoredKey, ValueRecord)>> {
        let mut records = Vec::new();
        let mut room = self.keys.bytes_max;
        for batch in batches {
            let (header, payload) = open_batch(&batch.header, &batch.bytes, self.keys.bytes_max)?;
            for record in RecordRefs::new(header.records_count, &payload) {
                let record = record?;
                let offset = header.base_offset.saturating_add(record.offset_delta.into());
                if let Some(progress) = Progress::of(&record).filter(|_| view_age_max_ms(&self.settings).is_some()) {
                    self.as_of_ms = progress.as_of_ms;
                }

                let is_row = record.value.is_some() || !record.key.is_some_and(is_reserved_key);
                if is_row && let Some(key) = self.keys.select(&record) {
                    room = room.checked_sub(kept_bytes(&record, offset)?).ok_or("the change needs too much memory")?;
                    records.push((key, copy_of(&record, &header, batch.partition, offset)));
                }
            }
        }
        Ok(records)
    }

    /// Whether a record is selected, and replaces the value of its key. If it replaces the winner and then loses to
    /// another partition, only a list has the new value.
    fn admits(&mut self, following: &Following, key: &Bytes, record: &ValueRecord) -> Result<bool, Stop<W::Error>> {
        let is_selected = self.keys.selection.has(key);
        if !is_selected || following.partition_count() == 1 {
            return Ok(is_selected);
        }

        let new = Version::of(record);
        let versions = self.versions.entry(key.clone()).or_default();
        if versions.iter().any(|it| it.partition == new.partition && it.offset >= new.offset) {
            return Ok(false);
        }

        let replaces_winner = versions.iter().max().is_some_and(|it| it.partition == new.partition);
        versions.retain(|it| it.partition != new.partition);
        let wins = versions.iter().all(|it| *it < new);
        versions.push(new);
        if replaces_winner && !wins { Err(Stop::Reset) } else { Ok(wins) }
    }
}

/// Returns the earliest timestamp of a value. One without a timestamp never expires.
fn oldest_ms<'a>(records: impl Iterator<Item = &'a ValueRecord>) -> i64 {
    records.filter(|it| it.value.is_some() && it.timestamp >= 0).map(|it| it.timestamp).min().unwrap_or(i64::MAX)
}

/// A list selects named keys only for a past time. So it gets their common start.
fn as_prefix(selection: &Selection) -> Selection {
    let mut prefix = selection.prefix.clone();
    if let Some(first) = selection.keys.first() {
        prefix = String::from_utf8_lossy(first).into_owned();
        while !selection.keys.iter().all(|key| key.starts_with(prefix.as_bytes())) {
            prefix.pop();
        }
    }
    Selection { prefix, keys: Vec::new(), ..selection.clone() }
}
