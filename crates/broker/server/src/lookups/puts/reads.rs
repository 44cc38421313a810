//! Reads what a round decides on: values, remembered ids and due expiries. A new id costs no read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use lookup::put::{DueExpiry, RememberedPut, RoundTime, Values};
use lookup::{KeyHash, Obstacle};
use protocol::ledger::id_key;
use protocol::messages::RoundFinding;

use crate::lookups::indexes::ROUND_BYTES;
use crate::lookups::pools::owner;
use crate::lookups::replica_index::{Outcome, ReplicaIndex, Source, put_id_retention_ms, read_batch, read_record};
use crate::lookups::{IndexedTopic, Lookups};
use crate::partitions::Partition;

/// What a round must know.
pub(super) struct Questions {
    /// The keys of each put.
    pub(super) keys: Vec<Vec<String>>,
    pub(super) ids: BTreeSet<String>,
    pub(super) expiry_count_max: usize,
    /// The values that the uncommitted rounds have left. They replace those of the index.
    pub(super) uncommitted_values: Values,
    /// The last timestamp of these rounds, if there are any.
    pub(super) uncommitted_timestamp: Option<i64>,
}

/// The answers, all at one end of the log.
#[derive(Default)]
pub(super) struct Readings {
    pub(super) time: RoundTime,
    /// It has the keys of the first put. The others can need a later round.
    pub(super) values: Values,
    /// For each key, the inflated size of the batch with its value.
    pub(super) read_bytes: BTreeMap<String, i64>,
    pub(super) ids: BTreeMap<String, IdState>,
    /// In the order of their deadlines, because one can cancel another. `values` has all their keys.
    pub(super) expiries: Vec<DueExpiry>,
    /// The offsets of the due expiries that cannot run.
    pub(super) stuck_expiries: Vec<i64>,
    /// Whether it has no answers, because an expiry is due that an uncommitted round can have ended.
    pub(super) needs_commits: bool,
}

/// What the log says about an id.
pub(super) enum IdState {
    New,
    /// With the inflated size of its batch.
    Decided(RememberedPut, i64),
    Unreadable(String),
}

/// Calls `work` on another thread, with an index that has all committed records. The work continues after a timeout.
pub(super) async fn with_index<T: Send + 'static>(
    lookups: &Arc<Lookups>,
    topic: &IndexedTopic,
    partition: &Arc<Partition>,
    work: impl FnOnce(&mut ReplicaIndex, &mut Source<'_>) -> Outcome<T> + Send + 'static,
) -> Result<T, Obstacle> {
    let mut indexes = Arc::clone(&topic.indexes).lock_owned().await;
    let thread = lookups.pools.reads.take(&owner(&lookups.node, &topic.name)).await;
    let lookups = Arc::clone(lookups);
    let partition = Arc::clone(partition);
    let read = tasks::spawn_blocking(move || {
        let _thread = thread;
        indexes.with_current(&lookups, &partition, work)
    });
    read.await.map_err(|error| error.to_string())?
}

/// Blocks on the disk. The puts and the expiries each have their own limit for bytes, so neither starves the other.
pub(super) fn read(questions: Questions, index: &mut ReplicaIndex, source: &mut Source<'_>) -> Outcome<Readings> {
    let now_ms = source.lookups.node.host.clock.now_ms();
    let ledger = &index.index.ledger;
    if questions.uncommitted_timestamp.is_some() && ledger.due_expiries(now_ms).next().is_some() {
        return Ok(Readings { needs_commits: true, ..Readings::default() });
    }

    let timestamp = ledger.next_timestamp(now_ms).max(questions.uncommitted_timestamp.unwrap_or(i64::MIN));
    let time = RoundTime { now_ms, timestamp };
    let readings = Readings { time, values: questions.uncommitted_values, ..Readings::default() };
    let mut reader = Reader { index, source, readings, bytes: 0 };

    for id in questions.ids {
        let state = reader.read_id(&id).unwrap_or_else(|error| IdState::Unreadable(error.to_string()));
        reader.readings.ids.insert(id, state);
    }

    for (number, keys) in questions.keys.iter().enumerate() {
        match reader.read_values(keys) {
            Ok(()) if reader.bytes >= ROUND_BYTES => break,
            Ok(()) => {}
            Err(error) if number == 0 => return Err(error),
            // An unreadable key of a later put must not stop the earlier ones. A failed catch-up ends all reads.
            Err(_) => return Ok(reader.readings),
        }
    }

    // The reads can have advanced the index to a further due expiry.
    if questions.uncommitted_timestamp.is_none() {
        reader.bytes = 0;
        reader.read_expiries(questions.expiry_count_max);
    }
    Ok(reader.readings)
}

struct Reader<'a, 'b> {
    index: &'a mut ReplicaIndex,
    source: &'a mut Source<'b>,
    readings: Readings,
    /// The inflated size of the batches so far.
    bytes: i64,
}

impl Reader<'_, '_> {
    fn hash(&self, key: &str) -> KeyHash {
        self.source.keys.hash_normal(key.as_bytes())
    }

    fn read_id(&mut self, id: &str) -> Outcome<IdState> {
        let key = id_key(id);
        let Some(offset) = self.index.index.ledger.id_offset(self.hash(&key)) else { return Ok(IdState::New) };

        let mut bytes = 0;
        let (base_offset, records) = read_batch(self.source, offset, 0..=offset, &mut bytes)?;
        // An erasure or compaction has removed the id.
        if records.last().is_none_or(|last| last.offset != offset) {
            return Ok(IdState::New);
        }

        let retention_ms = put_id_retention_ms(&self.source.partition.log);
        let first = RememberedPut::of(base_offset, records, retention_ms, self.readings.time.now_ms);
        Ok(first.map_or(IdState::New, |first| IdState::Decided(first, bytes)))
    }

    fn read_values<'k>(&mut self, keys: impl IntoIterator<Item = &'k String>) -> Outcome<()> {
        for key in keys {
            if self.readings.values.contains_key(key) {
                continue;
            }

            let mut found = RoundFinding::default();
            self.index.find(&[self.hash(key)], self.source, &mut found)?;
            self.bytes += found.read_bytes;
            self.readings.read_bytes.insert(key.clone(), found.read_bytes);
            self.readings.values.insert(key.clone(), found.records.pop().and_then(|record| record.value));
        }
        Ok(())
    }

    fn read_expiries(&mut self, count_max: usize) {
        let due = self.index.index.ledger.due_expiries(self.readings.time.now_ms);
        for offset in Vec::from_iter(due.take(count_max)) {
            if self.read_expiry(offset).is_err() {
                self.readings.stuck_expiries.push(offset);
                return;
            }
            if self.bytes >= ROUND_BYTES {
                return;
            }
        }
    }

    fn read_expiry(&mut self, offset: i64) -> Outcome<()> {
        let Some(record) = read_record(self.source, offset, &mut self.bytes)? else {
            // An erasure has removed the record, and with it the expiry.
            self.index.index.ledger.remove_expiry(offset);
            return Ok(());
        };

        let expiry = DueExpiry::of(record).ok_or("the expiry is unreadable")?;
        self.readings.values.insert(expiry.key.clone(), expiry.value.clone());
        self.read_values(expiry.writes.iter().map(|write| &write.key))?;
        self.readings.expiries.push(expiry);
        Ok(())
    }
}
