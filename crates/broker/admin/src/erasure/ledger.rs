//! What an erasure does to a topic with puts: it cancels waiting expiries, and other records keep traces.

use std::collections::{BTreeMap, BTreeSet};

use client::reading::{Reading, Snapshot};
use config::keys::topic::YEOUL_PUT_ENABLE;
use protocol::Uuid;
use protocol::ledger::{CHANGE_HEADER, EXPIRES_HEADER, decode, is_id_key};
use protocol::messages::{GetValueRequest, StoredExpiry, StoredWrite};
use protocol::records::{ErasedRecords, Record, key_hash};

use super::selection::cut;
use super::{Client, Failure, Selection, Wish, within};

/// The effects in the only partition of a topic with puts. They are empty for other topics.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// The waiting expiries of the erased records. They never run.
    pub expiries: Vec<Expiry>,
    /// The offsets of the records that follow an erased one of their key. Their `_change` reveals its number.
    pub changes: Vec<i64>,
    /// The offsets of the other keys' records whose expiry names an erased key.
    pub mentions: Vec<i64>,
    /// The offsets of the erased records that remember the id of a put. A repetition of that put is written again.
    pub ids: Vec<i64>,
    /// Why these lists are empty, although the topic can have puts.
    pub failure: Option<String>,
}

/// A waiting expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The offset of its record.
    pub offset: i64,
    /// In milliseconds since 1970.
    pub deadline_ms: i64,
    /// Each is `KEY = VALUE`, `KEY += NUMBER` or `delete KEY`, and can contain control characters.
    pub writes: Vec<String>,
}

impl Expiry {
    /// Describes the expiry of the record at `offset`.
    pub fn new(offset: i64, stored: &StoredExpiry) -> Expiry {
        Expiry { offset, deadline_ms: stored.deadline_ms, writes: stored.writes.iter().map(write_text).collect() }
    }
}

impl Ledger {
    /// Reads the whole topic if it has puts. A failure does not prevent the erasure.
    pub(super) async fn read(client: &mut Client, wish: &Wish, selection: &Selection) -> Ledger {
        if !selection.is_compacted {
            return Ledger::default();
        }
        let found = within(wish.deadline, &selection.topic, search(client, wish, selection)).await;
        found.unwrap_or_else(|why| Ledger { failure: Some(why.to_string()), ..Ledger::default() })
    }
}

async fn search(client: &mut Client, wish: &Wish, selection: &Selection) -> Result<Ledger, Failure> {
    // Elsewhere, a producer can forge the headers. DescribeConfigs would need a further permission.
    let request = GetValueRequest { topic: selection.topic.clone(), asks_for_expiry: true, ..Default::default() };
    let settings = client.cluster.get_value(&request).await?.expiry_settings.unwrap_or_default();
    if !settings.iter().any(|it| it.name == YEOUL_PUT_ENABLE.name && it.value.trim().eq_ignore_ascii_case("true")) {
        return Ok(Ledger::default());
    }

    client.progress.replace(format!("reading the puts of {}", selection.topic));
    let mut search = Search::new(selection, wish.key.as_deref());
    let snapshot = Snapshot::take(&mut client.source, &selection.topic, None).await.map_err(Failure::refused)?;
    let mut reading = Reading::across_compaction(&snapshot);
    while let Some(batches) = reading.next(&mut client.source).await.map_err(Failure::refused)? {
        for batch in batches.iter().filter(|batch| batch.is_visible()) {
            for record in batch.records().map_err(Failure::refused)? {
                search.add(&record.map_err(Failure::refused)?);
            }
        }
    }
    let answer = reading.finish(&mut client.source, search.finish()).await.map_err(Failure::refused)?;
    Ok(answer.accept(|_| false).map_err(Failure::refused)?.0)
}

/// Follows the records of a topic in their order (pure).
pub(super) struct Search {
    erased: ErasedRecords,
    /// The hashes of the erased keys.
    keys: BTreeSet<Uuid>,
    /// The keys whose newest record so far is erased, each with that record's expiry.
    newest: BTreeMap<Uuid, Option<Expiry>>,
    found: Ledger,
}

impl Search {
    /// An expiry can name the `wanted_key` although the key has no record.
    pub(super) fn new(selection: &Selection, wanted_key: Option<&str>) -> Search {
        let erased = ErasedRecords::new(selection.topic_id, selection.records.iter().map(|it| &it.entry));
        let selected = selection.named().filter_map(|it| selection.traces.get(&(it.entry.partition, it.entry.offset)));
        let keys = selected.map(|trace| trace.content.0).chain(wanted_key.map(|key| hash(key.as_bytes()))).collect();
        Search { erased, keys, newest: BTreeMap::new(), found: Ledger::default() }
    }

    pub(super) fn add(&mut self, record: &Record) {
        let Record { offset, timestamp, .. } = *record;
        let key = hash(record.key.as_deref().unwrap_or_default());
        let header = |name: &str| record.headers.iter().find(|it| it.key == name.as_bytes())?.value.as_deref();
        let expiry: Option<StoredExpiry> = header(EXPIRES_HEADER).and_then(decode);

        if self.erased.contains(offset, None, timestamp, record.key.as_deref()) {
            self.newest.insert(key, expiry.map(|stored| Expiry::new(offset, &stored)));
            if record.key.as_deref().is_some_and(is_id_key) {
                self.found.ids.push(offset);
            }
            return;
        }

        if self.newest.remove(&key).is_some() && header(CHANGE_HEADER).is_some() {
            self.found.changes.push(offset);
        }
        let mut named = expiry.iter().flat_map(|it| &it.writes).map(|write| hash(write.key.as_bytes()));
        if named.any(|other| other != key && self.keys.contains(&other)) {
            self.found.mentions.push(offset);
        }
    }

    pub(super) fn finish(self) -> Ledger {
        let mut expiries = Vec::from_iter(self.newest.into_values().flatten());
        expiries.sort_by_key(|expiry| expiry.offset);
        Ledger { expiries, ..self.found }
    }
}

fn hash(key: &[u8]) -> Uuid {
    key_hash(Uuid::ZERO, key)
}

fn write_text(write: &StoredWrite) -> String {
    match &write.value {
        _ if write.is_addition => format!("{} += {}", write.key, write.addend),
        Some(value) => format!("{} = {}", write.key, cut(value)),
        None => format!("delete {}", write.key),
    }
}
