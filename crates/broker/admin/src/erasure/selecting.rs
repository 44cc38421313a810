//! Reads the records that a wish selects.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::time::Duration;

use client::reading::{Lack, ReadError, Reading, Remote, Snapshot};
use protocol::messages::{EraseRecordsRequest, RestoreTierRequest};
use protocol::{ErrorCode, Uuid};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::copies::Source;
use super::key::Key;
use super::requests::{Client, POLL};
use super::{
    Erasure, Failure, Kind, Offsets, Originals, Readers, Receipt, Scan, Selection, State, Wanted, Wish, new_id, notices,
};
use crate::for_missing;

/// How long the search for a key waits for the open transactions of a topic.
const TRANSACTION_PATIENCE: Duration = Duration::from_secs(10);

/// The result of a search.
#[derive(Default)]
pub struct SearchResult {
    /// A topic precedes its copies.
    pub selections: Vec<Selection>,
    /// One for each of the first selections. Empty with `--all-topics`, which needs no further search for copies.
    pub sources: Vec<Source>,
    /// The earlier erasures that can have wanted records.
    pub earlier: Vec<Erasure>,
    pub notices: Vec<String>,
    pub unsearched: Vec<Unsearched>,
}

/// A topic that can have further records of the key, or further copies.
#[derive(Serialize)]
pub struct Unsearched {
    /// `None` for the topics that the user may not describe.
    pub topic: Option<String>,
    /// Why, and the remedy, in English.
    pub reason: String,
}

/// The leader epoch of each partition.
pub type Epochs = BTreeMap<i32, i32>;

impl SearchResult {
    /// With `--all-topics`, the failure of one topic does not end the search.
    fn tolerate<T>(&mut self, wish: &Wish, topic: &str, result: Result<T, Failure>) -> Result<Option<T>, Failure> {
        match result {
            Err(failure) if wish.all_topics => {
                self.unsearched.push(Unsearched { topic: Some(topic.to_owned()), reason: failure.to_string() });
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Marks the searched copies as covered. Topics that show no sign of the key get no erasure, because a cluster
    /// keeps few of them.
    fn narrow(&mut self) {
        let has_failed = |topic: &String| self.unsearched.iter().any(|it| it.topic.as_ref() == Some(topic));
        let reliable = self.selections.iter().filter(|it| !has_failed(&it.topic));
        let searched = BTreeSet::from_iter(reliable.map(|it| it.topic.clone()));
        let has_key = |it: &Selection| it.named().next().is_some();
        let copies =
            BTreeSet::from_iter(self.selections.iter().filter(|it| has_key(it)).flat_map(|it| it.copy_topics.clone()));

        let mut omitted = Vec::new();
        for selection in &mut self.selections {
            selection.covered_topics =
                selection.copy_topics.iter().filter(|it| searched.contains(*it)).cloned().collect();
            let is_derived_from = selection.has_table || !selection.views.is_empty();
            let is_affected = has_key(selection) || is_derived_from || copies.contains(&selection.topic);
            if !is_affected && !selection.records.is_empty() {
                selection.records.clear();
                omitted.push(selection.topic.clone());
            }
        }
        self.notices.extend(notices::searched(&self.selections, omitted));

        // Without any record, the command can be a repetition. It must then name the pending erasures of all topics.
        if self.selections.iter().any(has_key) {
            self.selections.retain(SearchResult::matters);
        }
    }

    /// After a complete search of all topics, no receipt needs to name the dead letter topic of a share group.
    pub fn cover_all(&mut self, readers: &Readers) {
        if self.unsearched.is_empty() {
            for selection in &mut self.selections {
                let remaining = selection.remaining_copies(readers);
                selection.covered_topics.extend(remaining);
            }
        }
    }

    fn matters(selection: &Selection) -> bool {
        !selection.records.is_empty() || !selection.under_replicated.is_empty()
    }
}

/// Searches the topics of a wish.
pub async fn select(client: &mut Client, wish: &Wish) -> Result<SearchResult, Failure> {
    let mut found = SearchResult::default();
    let mut topics = if wish.all_topics { all_topics(client).await? } else { wish.offsets.clone() };
    let mut opened = Vec::new();
    for topic in topics.keys() {
        opened.extend(found.tolerate(wish, topic, open(client, topic, wish.is_by_key()).await)?);
    }
    if wish.all_topics {
        found.unsearched.extend(unlisted(client, opened.first().map(|(selection, _)| selection)).await?);
    }

    // A topic is read before its copies, so that their keys can follow its key.
    opened.sort_by_key(|(selection, _)| selection.search_order());
    let mut sources: Vec<(Vec<String>, Key)> = Vec::new();
    for (selection, epochs) in opened {
        let topic = selection.topic.clone();
        let mut reader = Reader { client: &mut *client, selection, epochs };
        if let Some(mut key) = Key::of(wish, &topic) {
            for (_, source) in sources.iter().filter(|(copies, _)| copies.contains(&topic)) {
                key.follow(source);
            }
            let read = reader.read_key(&mut key, wish.partial).await;
            let Some(open) = found.tolerate(wish, &topic, read)? else { continue };
            found
                .notices
                .extend(open.map(|lack| format!("{}in `{topic}`, {lack}. Its later records stay.", notices::WARNING)));
            if let Some(given) = &wish.key {
                notices::name_binary_keys(&mut reader.selection, given);
            }
            found.notices.extend(key.warnings());
            let reasons = key.failure().into_iter().chain(notices::out_of_sync(&reader.selection));
            found.unsearched.extend(reasons.map(|reason| Unsearched { topic: Some(topic.clone()), reason }));
            if !wish.all_topics || !reader.selection.copy_topics.is_empty() {
                sources.push((reader.selection.copy_topics.clone(), key));
            }
        } else {
            for (partition, offsets) in topics.remove(&topic).unwrap_or_default() {
                reader.read(partition, Wanted::Offsets(offsets), None).await?;
            }
        }
        found.selections.push(reader.selection);
    }

    if wish.all_topics {
        found.narrow();
    }
    for selection in &mut found.selections {
        // The dead letters of a record can have survived its earlier erasure.
        let originals = (!wish.all_topics).then(|| Originals::new(selection, wish.is_by_key()));
        let earlier = subtract_earlier(client, selection, wish.is_by_key()).await?;
        if let Some(originals) = originals {
            let key = sources.pop().map(|(_, key)| key);
            let lacks_records = key.is_none() && lacks_records(selection, &earlier);
            found.sources.push(Source { originals, key, lacks_records });
        }
        found.earlier.extend(earlier);
    }
    if wish.all_topics {
        found.selections.retain(SearchResult::matters);
    }
    if wish.is_by_key() {
        found.unsearched.extend(kept_copies(client, wish, &found.selections).await);
    }
    Ok(found)
}

/// Whether a wanted record is unreadable, and no erasure has covered its copies.
fn lacks_records(selection: &Selection, earlier: &[Erasure]) -> bool {
    !selection.missing.is_empty()
        || selection.records.iter().any(|it| matches!(it.kind, Kind::NotInLog | Kind::Replaced))
        || earlier.iter().any(|it| it.state == State::Incomplete || !it.dead_letter_topics.is_empty())
}

/// Returns the copies of deleted topics for which no new erasure will wait. No search reads them.
async fn kept_copies(client: &mut Client, wish: &Wish, selections: &[Selection]) -> Vec<Unsearched> {
    let gets_erasure = |name: &str| selections.iter().any(|it| it.topic == name && !it.records.is_empty());
    // The empty name lists the copies of all topics.
    let topic_name = wish.offsets.keys().next().cloned().unwrap_or_default();
    if gets_erasure(&topic_name) {
        return Vec::new();
    }

    let request = RestoreTierRequest { topic_name, lists_kept: true, validate_only: true, ..Default::default() };
    let listed = match client.call(&request, |it| (it.error_code, it.error_message.clone())).await {
        Ok(response) => response.kept,
        // For such a user, a kept copy counts as a hidden topic.
        Err(error) if wish.all_topics && error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Vec::new(),
        Err(error) => return vec![Unsearched { topic: None, reason: format!("Cannot list the kept copies: {error}") }],
    };

    let mut names = BTreeSet::from_iter(listed.into_iter().filter_map(|it| Some(it.kept?.name)));
    names.retain(|name| !gets_erasure(name));
    names
        .into_iter()
        .map(|name| Unsearched { reason: notices::kept_copy(&name, &client.flags), topic: Some(name) })
        .collect()
}

async fn all_topics(client: &mut Client) -> Result<Offsets, Failure> {
    let topics = client.cluster.metadata(None, false).await?.topics;
    let names = topics.into_iter().filter(|it| !it.is_internal).filter_map(|it| it.name);
    Ok(names.filter(|name| name != registry::TOPIC).map(|name| (name, Default::default())).collect())
}

/// Returns what the list of all topics omits: hidden topics, and the tables of deleted topics.
/// Only a user who may erase in some topic can ask the controller.
async fn unlisted(client: &mut Client, permitted: Option<&Selection>) -> Result<Vec<Unsearched>, Failure> {
    let hidden = Unsearched { topic: None, reason: notices::HIDDEN_TOPICS.to_owned() };
    let Some(selection) = permitted else { return Ok(vec![hidden]) };
    let request = EraseRecordsRequest { checks_all_topics: true, ..probe(&selection.topic, selection.topic_id) };
    let response = client.erase(&request).await?;

    let mut unlisted = Vec::new();
    for name in response.tables_without_topic {
        unlisted.push(Unsearched { reason: notices::table_without_topic(&name, &client.flags), topic: Some(name) });
    }
    if !response.sees_all_topics {
        unlisted.push(hidden);
    }
    Ok(unlisted)
}

pub fn probe(topic: &str, topic_id: Uuid) -> EraseRecordsRequest {
    let topic_name = topic.to_owned();
    EraseRecordsRequest { erasure_id: new_id(), topic_id, topic_name, validate_only: true, ..Default::default() }
}

/// Fills the selection of one topic.
pub struct Reader<'a> {
    pub client: &'a mut Client,
    pub selection: Selection,
    pub epochs: Epochs,
}

impl Reader<'_> {
    /// Reads the topic again until it finds no further encoding.
    /// Fails for a transaction that stays open, unless `is_partial`. Then it returns that transaction.
    pub async fn read_key(&mut self, key: &mut Key, is_partial: bool) -> Result<Option<Lack>, Failure> {
        let topic = self.selection.topic.clone();
        let patience = if is_partial { Duration::ZERO } else { TRANSACTION_PATIENCE };
        let blocked = blocked_partitions(&mut self.client.source, &topic, patience).await;
        let blocked = blocked.map_err(|why| Failure::Refused(format!("Topic `{topic}`: {why}.")))?;

        loop {
            let before = key.state();
            let encodings = key.begin_scan();
            let mut open = None;
            self.selection.clear();
            for (partition, leader_epoch) in self.epochs.clone() {
                let wanted = Wanted::Key { encodings: encodings.clone(), leader_epoch };
                let lack = self.read(partition, wanted, Some(&mut *key)).await?;
                // The transactions of the other partitions have begun after the search.
                if blocked.contains(&partition) {
                    open = open.or(lack);
                }
                if let Some(lack) = open
                    && !is_partial
                {
                    return Err(Failure::Refused(format!(
                        "Topic `{topic}`: {lack}. It can add records of the key, so try again after its end: see \
                         `yeoul transactions list`. --partial selects the records that exist now."
                    )));
                }
            }

            key.end_scan(&self.selection).await;
            if key.state() == before {
                return Ok(open);
            }
        }
    }

    /// Returns the open transaction of the partition. The scan has seen its records so far.
    pub async fn read(
        &mut self,
        partition: i32,
        wanted: Wanted,
        key: Option<&mut Key>,
    ) -> Result<Option<Lack>, Failure> {
        let topic = self.selection.topic.clone();
        let count = self.epochs.len();
        if !self.epochs.contains_key(&partition) {
            return Err(Failure::Refused(format!(
                "Topic `{topic}` has no partition {partition}. It has {count}, from 0 on."
            )));
        }

        let Client { source, progress, .. } = &mut *self.client;
        let report = |left| {
            progress.replace(format!("reading {topic}, partition {partition} of {count}, {left} offsets left"));
        };
        scan(source, &mut self.selection, partition, wanted, key, report).await.map_err(|why| {
            let why = why.to_string();
            Failure::Refused(format!("Topic `{topic}`, partition {partition}: {}.", why.trim_end_matches('.')))
        })
    }
}

/// Returns an empty selection. `needs_replicas` is for a search, which can miss the records of a lagging replica.
pub async fn open(client: &mut Client, name: &str, needs_replicas: bool) -> Result<(Selection, Epochs), Failure> {
    let topic = client.cluster.metadata(Some(&[name.to_owned()]), false).await?.topics.pop().unwrap_or_default();
    if topic.is_internal {
        return Err(Failure::Refused(format!("Topic `{name}` is internal. The brokers need all its records.")));
    }
    if topic.error_code != 0 || topic.partitions.is_empty() {
        let all = client.cluster.topics().await?;
        let hint =
            for_missing(name, all.iter().filter_map(|it| it.name.as_deref()), &format!("topics list{}", client.flags));
        let name = name.escape_debug();
        let reason = if topic.error_code == ErrorCode::TopicAuthorizationFailed.code() {
            format!("Topic `{name}` needs the permissions Read and Delete: you are not authorized. {hint}")
        } else {
            format!(
                "Topic `{name}` does not exist. {hint}\nThe table of a deleted topic stays until `yeoul lake drop` deletes it.\n\
                 The store can keep its copy too: see `yeoul backup deleted{}`.",
                client.flags
            )
        };
        return Err(Failure::Refused(reason));
    }

    // DescribeConfigs would need a further permission. This request also reports a refusal before a long scan.
    let settings = client.erase(&probe(name, topic.topic_id)).await?;
    let epochs = topic.partitions.iter().map(|it| (it.partition_index, it.leader_epoch)).collect();
    let mut selection = Selection::described(name, topic.topic_id, settings, columns::unwrapped_key);
    if needs_replicas {
        let doubtful = topic.partitions.iter().filter(|it| it.isr_nodes.len() < it.replica_nodes.len());
        selection.under_replicated.extend(doubtful.map(|it| it.partition_index));
    }
    Ok((selection, epochs))
}

/// Waits for the transactions that are open now. Returns the partitions in which one of them has not ended in time.
async fn blocked_partitions(source: &mut Remote, topic: &str, patience: Duration) -> Result<Vec<i32>, ReadError> {
    let deadline = Instant::now() + patience;
    let first = Snapshot::take(source, topic, None).await?.extents;
    let mut later = first.clone();
    loop {
        later.retain(|partition, it| first.get(partition).is_some_and(|first| it.stable_end < first.end));
        if later.is_empty() || Instant::now() >= deadline {
            return Ok(later.into_keys().collect());
        }
        sleep(POLL).await;
        later = Snapshot::take(source, topic, None).await?.extents;
    }
}

async fn scan(
    source: &mut Remote,
    selection: &mut Selection,
    partition: i32,
    mut wanted: Wanted,
    mut key: Option<&mut Key>,
    report: impl Fn(u64),
) -> Result<Option<Lack>, Box<dyn Error>> {
    let snapshot = Snapshot::take(source, &selection.topic, Some(partition)).await?;
    let offsets = snapshot.extents.get(&partition).ok_or(ReadError::Deleted)?.offsets();
    selection.take_lost_rows(partition, offsets.end, &mut wanted);
    let mut scan = Scan::new(partition, offsets, wanted)?;

    let mut reading = Reading::new(&snapshot);
    scan.steer(&mut reading);
    while let Some(batches) = reading.next(source).await? {
        for batch in &batches {
            if let Some(key) = &mut key {
                key.search(batch).await?;
            }
            scan.add(batch, selection)?;
        }
        scan.steer(&mut reading);
        report(reading.offsets_left());
    }

    let answer = reading.finish(source, scan).await?.accept(|lack| matches!(lack, Lack::OpenTransaction { .. }));
    let (scan, mut lacks) = answer.map_err(|lack| format!("{lack}. Check `yeoul status`, and try again"))?;
    scan.finish(selection);
    Ok(lacks.pop())
}

/// A pending erasure hides its records from the scan.
/// A repeated command must name it, or the user would take the bytes for gone.
pub async fn subtract_earlier(
    client: &mut Client,
    selection: &mut Selection,
    is_search: bool,
) -> Result<Vec<Erasure>, Failure> {
    let is_absent = |kind| matches!(kind, Kind::NotInLog | Kind::Replaced | Kind::Unseen);
    let has_absent = !selection.missing.is_empty() || selection.records.iter().any(|it| is_absent(it.kind));

    let mut earlier = Vec::new();
    let topic_id = selection.topic_id;
    for erasure in client.describe(Uuid::ZERO, has_absent).await?.iter().filter(|it| it.request.topic_id == topic_id) {
        // Most entries do not say which key they have erased.
        if (has_absent && selection.subtract(&erasure.request.entries)) || (is_search && erasure.completed_ms < 0) {
            let Receipt { topic, state, records, dead_letter_topics, .. } = Receipt::new(erasure, "");
            earlier.push(Erasure {
                id: erasure.request.erasure_id,
                topic,
                state,
                records,
                dead_letter_topics,
                is_earlier: true,
            });
        }
    }
    Ok(earlier)
}
