//! Erases single records. [`plan`] has these steps:
//!
//! 1. `selecting` runs a `Scan` for each partition, which adds the wanted records to a [`Selection`].
//! 2. [`Readers`] finds the groups that have passed the records.
//! 3. `copies` scans the topics with copies, and `Originals` decides which of their records are copies.
//! 4. `views` finds the totals that cannot be computed again, and the key in them.
//! 5. `ledger` finds the expiries that the erasure cancels, and the traces that puts keep.
//! 6. The controller validates the EraseRecords requests.
//!
//! [`apply`] sends these requests. A [`Receipt`] presents the answer of DescribeErasures.

mod copies;
mod key;
mod ledger;
mod notices;
mod originals;
mod readers;
mod receipt;
mod requests;
mod scan;
mod selecting;
mod selection;
#[cfg(test)]
mod tests;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use client::erasure::new_id;
pub use ledger::{Expiry, Ledger};
pub use notices::{WARNING, names};
use originals::Originals;
use protocol::Uuid;
use protocol::messages::{EraseRecordsRequest, ErasureEntry};
pub use readers::Readers;
pub use receipt::{Place, Receipt, ReceiptEntry, State};
pub use requests::Client;
use scan::{Scan, Wanted};
use selecting::SearchResult;
pub use selecting::Unsearched;
pub use selection::{Excerpt, Kind, RECORDS_MAX, Refusal, Selected, Selection};
use serde::{Serialize, Serializer};
use tokio::time::{Instant, timeout, timeout_at};

/// After this time, the erasure starts without the names of the groups.
const GROUPS_TIMEOUT: Duration = Duration::from_secs(10);

/// Why an erasure has no plan, or was not applied, in English.
pub type Failure = crate::Failure<String>;
/// For each topic and partition, the offsets and their timestamps in milliseconds since 1970.
pub type Offsets = BTreeMap<String, BTreeMap<i32, BTreeSet<(i64, Option<i64>)>>>;

/// The records to erase. `yeoul erase --help` explains the choices.
#[derive(Default)]
pub struct Wish {
    /// For a key, this has the topic without offsets.
    pub offsets: Offsets,
    /// Whether to search all topics for the key.
    pub all_topics: bool,
    /// The text of a key.
    pub key: Option<String>,
    /// The bytes of a key.
    pub key_hex: Option<Bytes>,
    /// The search for a key needs it.
    pub registry: Option<formats::remote::Client>,
    /// Whether an offset may have another record in the log than in the table.
    pub reused_offsets: bool,
    /// Whether the search for a key ignores open transactions.
    pub partial: bool,
    /// A note for the receipt.
    pub reason: String,
    /// The searches for copies and traces end then, and the plan says what they have missed.
    pub deadline: Option<Instant>,
}

impl Wish {
    /// Whether it selects a key, and no offsets.
    pub fn is_by_key(&self) -> bool {
        self.key.is_some() || self.key_hex.is_some()
    }
}

/// The effects of an erasure.
pub struct Plan {
    /// The records of each topic. A topic precedes its copies.
    pub selections: Vec<Selection>,
    /// The groups of these topics.
    pub readers: Readers,
    /// The earlier erasures that can have wanted records.
    pub earlier: Vec<Erasure>,
    /// What the user must know, in English, except for the [expiries](Ledger::expiries).
    pub notices: Vec<String>,
    /// The topics in which records or copies can remain.
    pub unsearched: Vec<Unsearched>,
    /// Whether it raises `yeoul.erasure.version`, which keeps Apache Kafka nodes out of the cluster.
    pub raises_feature: bool,
    requests: Vec<EraseRecordsRequest>,
}

impl Plan {
    /// Whether there is nothing to erase.
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Changes if the plan names other records, older values or topics with copies.
    pub fn fingerprint(&self) -> String {
        let facts = self.selections.iter().map(|selection| {
            // The hash of a key would outlive the erasure in a browser or a script.
            let entries = selection.named().map(|Selected { entry, .. }| {
                (entry.partition, entry.offset, entry.leader_epoch, entry.timestamp, entry.key_hash.is_zero())
            });
            (selection.topic_id, Vec::from_iter(entries), selection.remaining_copies(&self.readers))
        });
        crate::fingerprint(&Vec::from_iter(facts))
    }
}

/// An erasure that [`apply`] has requested, or an earlier one that can have the wanted records.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "the fields are those of a `Receipt`")]
pub struct Erasure {
    #[serde(serialize_with = "as_string")]
    pub id: Uuid,
    pub topic: String,
    pub state: State,
    pub records: usize,
    pub dead_letter_topics: Vec<String>,
    pub is_earlier: bool,
}

fn as_string<S: Serializer>(id: &Uuid, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

/// Finds the records and their copies, and lets the controller check their erasure.
pub async fn plan(client: &mut Client, wish: &Wish) -> Result<Plan, Failure> {
    let mut found = selecting::select(client, wish).await?;
    if !wish.reused_offsets
        && let Some(reason) = found.selections.iter().find_map(notices::other_record)
    {
        return Err(Failure::Refused(reason));
    }

    client.progress.replace("asking for the groups".to_owned());
    let topics = Vec::from_iter(found.selections.iter().flat_map(Selection::with_copy_topics));
    let readers = timeout(GROUPS_TIMEOUT, Readers::gather(client, &topics)).await.unwrap_or_default();
    if wish.all_topics {
        found.cover_all(&readers);
    } else {
        copies::select(client, wish, &mut found, &readers).await?;
    }
    views::select(client, wish, &mut found).await?;

    let SearchResult { mut selections, earlier, mut notices, unsearched, .. } = found;
    if selections.iter().map(|selection| selection.records.len()).sum::<usize>() > RECORDS_MAX {
        return Err(Failure::refused(Refusal::TooMany));
    }
    let mut requests = Vec::new();
    for selection in &mut selections {
        selection.ledger = Ledger::read(client, wish, selection).await;
        notices.extend(notices::of_selection(selection, &readers));
        requests.extend(selection.requests(&wish.reason, &readers, new_id));
    }

    // The copies come first, so that a failure leaves no receipt that wrongly omits them.
    requests.sort_by_key(|request| request.covered_topics.len());
    client.progress.replace("asking the controller".to_owned());
    let raises_feature = client.validate(&requests).await?;
    Ok(Plan { selections, readers, earlier, notices, unsearched, raises_feature, requests })
}

/// Adds each accepted request to `erasures`, also if a later one fails. It ends when the reachable brokers hide the
/// records, and returns the other brokers.
pub async fn apply(client: &mut Client, plan: &Plan, erasures: &mut Vec<Erasure>) -> Result<Vec<i32>, Failure> {
    // Compaction decides whether the older values vanish too. The controller itself refuses another topic id.
    for Selection { topic, topic_id, is_compacted, .. } in &plan.selections {
        if client.erase(&selecting::probe(topic, *topic_id)).await?.is_compacted != *is_compacted {
            return Err(Failure::Refused(format!("The cleanup.policy of `{topic}` has changed. Nothing was erased.")));
        }
    }

    for (index, request) in plan.requests.iter().enumerate() {
        if let Err(failure) = client.erase(request).await {
            let count = plan.requests.len();
            return Err(Failure::Refused(format!(
                "{failure}\nThe controller has confirmed {index} of {count} requests. Remove the cause, and repeat the erasure for the rest."
            )));
        }
        erasures.push(Erasure {
            id: request.erasure_id,
            topic: request.topic_name.clone(),
            state: State::Pending,
            records: ErasureEntry::record_count(&request.entries),
            dead_letter_topics: request.dead_letter_topics.clone(),
            is_earlier: false,
        });
    }

    // Brokers apply the metadata log in order, so the last erasure stands for all.
    let Some(last) = plan.requests.last() else { return Ok(Vec::new()) };
    Ok(client.wait_for_brokers(last.erasure_id, |_| true).await)
}

/// Ends the search of a topic at a deadline.
async fn within<T>(
    deadline: Option<Instant>,
    topic: &str,
    search: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let Some(deadline) = deadline else { return search.await };
    let late = || Failure::Refused(format!("The time for the search of `{topic}` is up. `yeoul erase` has no limit"));
    timeout_at(deadline, search).await.map_err(|_| late())?
}
