//! Finds tables by name, and waits until they have the newest records.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use columns::PARTITION_ALIAS;
use columns::property::{COMPLETE_AS_OF, INCOMPLETE_REASON, MISSING_OFFSETS};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::{Caller, Refusal, owners};
use crate::error::LakeError;
use crate::iceberg::schema::Schema;
use crate::topics::{Workers, is_topic_name};
use crate::worker::tables::Kind;
use crate::worker::{Problem, Status};
use crate::writer::{Version, newest_version};

pub const ERRORS_SUFFIX: &str = ".errors";
/// `true` if the table has all records that were acknowledged before the request.
const COMPLETE: &str = "yeoul.complete";
const MISSING: &str = "this process does not see the last commit of the table's owner. \
    If they write to different storages, give each storage its own --group";
const UNFILLED: &str =
    "this process does not fill the table: the topic is deleted, not selected or hidden by ACLs, or no broker answers";

/// What the process that fills a table knows about its missing records.
#[derive(Default, Serialize, Deserialize)]
pub struct Freshness {
    is_fresh: bool,
    /// Whether the stored table belongs to another cluster.
    is_foreign: bool,
    reason: Option<String>,
    complete_as_of: Option<String>,
    missing_offsets: Option<i64>,
    /// The numbers of the commits that this verdict describes, by the UUID of their table.
    commits: BTreeMap<String, u64>,
}

impl Freshness {
    pub fn of(status: &Status, asked: Instant) -> Freshness {
        let versions = status.records.iter().chain(&status.errors);
        Freshness {
            is_fresh: status.covers(asked),
            is_foreign: status.problem.as_ref().is_some_and(|problem| problem.is_foreign),
            reason: (!status.covers(asked)).then(|| reason(status).to_owned()),
            complete_as_of: status.complete_as_of.map(|moment| moment.text()),
            missing_offsets: Some(status.missing_offsets),
            commits: versions.map(|it| (it.metadata.table_uuid.clone(), it.number)).collect(),
        }
    }

    /// Gives a reason only for a lasting delay.
    pub fn without_commit(status: &Status) -> Freshness {
        let freshness = Freshness::of(status, Instant::now());
        if status.problem.is_some() || status.is_backfilling {
            freshness
        } else {
            Freshness { reason: None, ..freshness }
        }
    }

    /// Withdraws the verdict for a table that was dropped meanwhile, is in another storage, or comes from a cache.
    fn about(self, table: &Version) -> Freshness {
        let has_commit = self.commits.get(&table.metadata.table_uuid).is_some_and(|number| *number <= table.number);
        if has_commit || !self.is_fresh { self } else { Freshness::unknown(MISSING) }
    }

    fn unknown(reason: &str) -> Freshness {
        Freshness { reason: Some(reason.to_owned()), ..Freshness::default() }
    }
}

type Result<T> = std::result::Result<T, Refusal>;

/// Returns the names of the tables whose topics the caller may describe, including the tables of deleted topics.
pub(super) async fn list(caller: &mut Caller, workers: &Workers) -> Result<Vec<String>> {
    workers.discover().await;
    let mut names = known_names(workers).await?;
    let visible = caller.describable(names.values().cloned().collect()).await?;
    names.retain(|_, topic| visible.contains(topic));
    Ok(names.into_keys().collect())
}

/// Returns the topic for the name of each table.
async fn known_names(workers: &Workers) -> Result<BTreeMap<String, String>> {
    let store = &workers.shared.store;
    let mut topics = Vec::from_iter(workers.all().into_iter().map(|handle| handle.topic.name));
    topics.extend(workers.elsewhere.lock().keys().cloned());
    topics.extend(store.folders(&Kind::Records.folder(store)).await?);

    let errors = store.folders(&Kind::Errors.folder(store)).await?;
    let errors = errors.into_iter().map(|topic| (format!("{topic}{ERRORS_SUFFIX}"), topic));
    Ok(errors.chain(topics.into_iter().map(|topic| (topic.clone(), topic))).collect())
}

/// Returns a table with properties that say whether it is complete. `None` if the caller may not read its topic.
/// The table of a topic hides an error table of the same name.
pub(super) async fn load(name: &str, caller: &mut Caller, workers: &Workers) -> Result<Option<Version>> {
    let asked = Instant::now();
    if !workers.is_filled(name) {
        workers.discover().await;
    }

    if let Some(table) = load_exactly(name, asked, caller, workers).await? {
        return Ok(Some(table));
    }

    // SQL ignores the case of names, and Trino sends them in lower case.
    let similar = Vec::from_iter(known_names(workers).await?.into_keys().filter(|it| it.eq_ignore_ascii_case(name)));
    match &similar[..] {
        [only] if only != name => load_exactly(only, asked, caller, workers).await,
        _ => Ok(None),
    }
}

/// Returns the last commit of a table that a process fills, without causing a commit.
pub(super) async fn peek(topic: &str, workers: &Workers) -> Result<Option<Version>> {
    if let Some(worker) = workers.get(topic) {
        let status = worker.status.borrow();
        return Ok(status.records.as_deref().map(|table| table.clone().with(Freshness::without_commit(&status))));
    }

    let Some(answer) = owners::ask(topic, true, workers).await else { return Ok(None) };
    let freshness = answer.unwrap_or_else(|why| Freshness::unknown(&why));
    let store = &workers.shared.store;
    let table = newest_version(store, &Kind::Records.location(store, topic)).await?;
    Ok(table.map(|table| table.with(freshness)))
}

async fn load_exactly(name: &str, asked: Instant, caller: &mut Caller, workers: &Workers) -> Result<Option<Version>> {
    match (load_kind(name, Kind::Records, asked, caller, workers).await?, name.strip_suffix(ERRORS_SUFFIX)) {
        (None, Some(topic)) => load_kind(topic, Kind::Errors, asked, caller, workers).await,
        (table, _) => Ok(table),
    }
}

async fn load_kind(
    topic: &str,
    kind: Kind,
    asked: Instant,
    caller: &mut Caller,
    workers: &Workers,
) -> Result<Option<Version>> {
    if !is_topic_name(topic) || !caller.may_read(topic).await? {
        return Ok(None);
    }

    let (status, freshness) = refresh(topic, asked, workers).await;
    let store = &workers.shared.store;
    let failure = || Err(io::Error::other(freshness.reason.as_deref().unwrap_or(MISSING)).into());
    if freshness.is_foreign {
        return failure();
    }

    // After a problem, another process may have committed newer versions.
    let current =
        status.as_ref().filter(|status| status.records.is_some() && (status.covers(asked) || status.problem.is_none()));
    let table = match current {
        Some(status) if kind == Kind::Records => status.records.as_deref().cloned(),
        Some(status) => status.errors.as_deref().cloned(),
        None => match newest_version(store, &kind.location(store, topic)).await {
            Err(LakeError::OtherCase(_)) if status.is_none() => None,
            version => version?,
        },
    };

    if table.is_none() && kind == Kind::Records && workers.is_filled(topic) {
        return failure();
    }
    Ok(table.map(|table| table.with(freshness)))
}

/// Requests a commit from the table's owner, which can change meanwhile. Only an own worker has a status.
async fn refresh(topic: &str, asked: Instant, workers: &Workers) -> (Option<Status>, Freshness) {
    loop {
        if let Some(status) = wait_for_commit(topic, asked, workers).await {
            let freshness = Freshness::of(&status, asked);
            return (Some(status), freshness);
        }

        match owners::ask(topic, false, workers).await {
            Some(Ok(freshness)) => return (None, freshness),
            Some(Err(why)) if asked.elapsed() >= workers.shared.wait_max() => return (None, Freshness::unknown(&why)),
            None if !workers.is_filled(topic) => return (None, Freshness::unknown(UNFILLED)),
            _ => sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Asks the topic's worker for a commit, and returns its status afterwards. `None` if the topic has no worker.
pub async fn wait_for_commit(topic: &str, asked: Instant, workers: &Workers) -> Option<Status> {
    let wait_max = workers.shared.wait_max();
    // A small table widens while the query waits. A long rewrite must not delay the queries of the other columns.
    let widens = |status: &Status| status.widening_since.is_some_and(|since| since.elapsed() < wait_max);
    let is_settled = |status: &Status| (status.covers(asked) && !widens(status)) || status.is_backfilling;

    let wait = async {
        loop {
            let mut handle = workers.get(topic)?;
            handle.control.send_modify(|control| control.wanted = control.wanted.max(Some(asked)));
            let since = Instant::now();
            let has_failed = |status: &Status| status.problem.as_ref().is_some_and(|problem| problem.last >= since);
            let status = handle.status.wait_for(|it| is_settled(it) || has_failed(it)).await.ok().map(|it| it.clone());

            let is_stuck = |problem: &Problem| {
                let patience = if problem.is_paused { wait_max / 5 } else { wait_max };
                problem.is_foreign || problem.last - problem.first >= patience
            };
            match status {
                Some(status) if is_settled(&status) || status.problem.as_ref().is_some_and(is_stuck) => {
                    return Some(status);
                }
                // The topic may have been deleted, or created again.
                _ => workers.discover().await,
            }
        }
    };

    timeout(wait_max, wait).await.unwrap_or_else(|_| workers.get(topic).map(|handle| handle.status.borrow().clone()))
}

fn reason(status: &Status) -> &str {
    match status {
        Status { problem: Some(problem), .. } => &problem.text,
        Status { is_backfilling: true, .. } => "the lake is filling the table with older records",
        Status { records: None, .. } => "the lake is opening or upgrading the table",
        _ => "the commit took longer than the catalog waits",
    }
}

impl Version {
    fn with(mut self, freshness: Freshness) -> Version {
        let freshness = freshness.about(&self);
        self.metadata.properties.remove(crate::worker::tables::FINGERPRINTS);

        // A table stores a reason if it has missed records for good.
        let is_complete = freshness.is_fresh && !self.metadata.properties.contains_key(INCOMPLETE_REASON);
        let properties = [
            (COMPLETE, Some(is_complete.to_string())),
            (INCOMPLETE_REASON, freshness.reason),
            (COMPLETE_AS_OF, freshness.complete_as_of),
            (MISSING_OFFSETS, freshness.missing_offsets.map(|count| count.to_string())),
        ];
        for (key, value) in properties {
            if let Some(value) = value {
                self.metadata.properties.insert(key.to_owned(), value);
            }
        }
        self
    }

    /// Moves all later timestamps before this time, and keeps their order.
    pub fn backdate(&mut self, mut limit_ms: i64) {
        self.metadata.last_updated_ms = self.metadata.last_updated_ms.min(limit_ms);
        for snapshot in self.metadata.snapshots.iter_mut().rev() {
            if snapshot.timestamp_ms > limit_ms {
                Arc::make_mut(snapshot).timestamp_ms = limit_ms;
            }
            limit_ms = snapshot.timestamp_ms - 1;
        }
    }

    /// ClickHouse refuses a location without a scheme.
    /// Stored paths get none, because the writer compares them to find unused files.
    pub fn add_file_scheme(&mut self) {
        let location = &mut self.metadata.location;
        // In a URL, these characters would end the path. Engines do not decode `%23`.
        if location.starts_with('/') && !location.contains(['#', '?']) {
            location.insert_str(0, "file://");
            if self.file.starts_with('/') {
                self.file.insert_str(0, "file://");
            }
        }
    }

    pub fn rename_partition_column(&mut self) {
        for schema in &mut self.metadata.schemas {
            *schema = Schema::clone(schema).with_partition_name(PARTITION_ALIAS).into();
        }
    }
}
