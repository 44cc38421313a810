//! Finds tables by name, and waits until they have the newest records.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use columns::PARTITION_ALIAS;
use columns::property::{COMPLETE_AS_OF, EARLIER_TOPIC, INCOMPLETE_REASON, MISSING_OFFSETS};
use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::{Caller, Refusal, owners};
use crate::error::LakeError;
use crate::iceberg::schema::Schema;
use crate::registration::without_credentials;
use crate::topics::{Workers, is_topic_name};
use crate::worker::tables::Kind;
use crate::worker::{Problem, Status, WAIT_MAX};
use crate::writer::{Version, has_table, newest_version};

pub const ERRORS_SUFFIX: &str = ".errors";
/// `true` if the table has all records that were acknowledged before the request.
const COMPLETE: &str = "yeoul.complete";
const MISSING: &str = "this process does not see the last commit of the table's owner. \
    If they write to different storages, give each storage its own --group";
const UNFILLED: &str =
    "the lake does not fill the table: no broker answers, or the topic is not selected, or ACLs hide it";

/// What the process that fills a table knows about its missing records.
#[derive(Default, Serialize, Deserialize)]
pub struct Freshness {
    /// Whether the table has reached the last stable offsets. An open transaction can still give it a `reason`.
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
        let is_covered = status.covers(asked);
        let open = status.complete_as_of.and_then(|coverage| coverage.open);
        Freshness {
            is_fresh: is_covered && open.is_none_or(|open| !open.is_overdue),
            is_foreign: status.problem.as_ref().is_some_and(|problem| problem.is_foreign),
            reason: if is_covered { open.map(|open| open.to_string()) } else { Some(reason(status).to_owned()) },
            complete_as_of: status.complete_as_of.and_then(|coverage| coverage.time()),
            missing_offsets: Some(status.missing_offsets),
            commits: versions.map(|it| (it.metadata.table_uuid.clone(), it.number)).collect(),
        }
    }

    /// Gives a reason only for a lasting delay.
    pub fn without_commit(status: &Status) -> Freshness {
        let freshness = Freshness::of(status, Instant::now());
        if status.problem.is_some() || status.is_backfilling {
            return freshness;
        }
        let open = status.complete_as_of.and_then(|coverage| coverage.open);
        Freshness { reason: open.map(|open| open.to_string()), ..freshness }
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

/// What a request needs of a table.
#[derive(Clone, Copy)]
pub(super) enum Need {
    /// All records that were acknowledged before this time, up to the first open transaction of each partition.
    Complete(Instant),
    LastCommit,
}

/// Returns the names of the tables whose topics the caller may describe, including the tables of deleted topics.
pub(super) async fn list(caller: &mut Caller, workers: &Workers) -> Result<Vec<String>> {
    let mut names = known_names(workers).await?;
    let visible = caller.describable(names.values().cloned().collect()).await?;
    names.retain(|_, topic| visible.contains(topic));

    let store = &workers.shared.store;
    let mut tables = Vec::new();
    for (name, topic) in names {
        let kind = if name == topic { Kind::Records } else { Kind::Errors };
        if workers.is_filled(&name) || has_table(store, &kind.location(store, &topic)).await? {
            tables.push(name);
        }
    }
    Ok(tables)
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
pub(super) async fn load(name: &str, need: Need, caller: &mut Caller, workers: &Workers) -> Result<Option<Version>> {
    if matches!(need, Need::Complete(_)) && !workers.is_filled(name) {
        workers.discover().await;
    }

    if let Some(table) = load_exactly(name, need, caller, workers).await? {
        return Ok(Some(table));
    }

    // SQL ignores the case of names, and Trino sends them in lower case.
    let similar = Vec::from_iter(known_names(workers).await?.into_keys().filter(|it| it.eq_ignore_ascii_case(name)));
    match &similar[..] {
        [only] if only != name => load_exactly(only, need, caller, workers).await,
        _ => Ok(None),
    }
}

async fn load_exactly(name: &str, need: Need, caller: &mut Caller, workers: &Workers) -> Result<Option<Version>> {
    match (load_kind(name, Kind::Records, need, caller, workers).await?, name.strip_suffix(ERRORS_SUFFIX)) {
        (None, Some(topic)) => load_kind(topic, Kind::Errors, need, caller, workers).await,
        (table, _) => Ok(table),
    }
}

async fn load_kind(
    topic: &str,
    kind: Kind,
    need: Need,
    caller: &mut Caller,
    workers: &Workers,
) -> Result<Option<Version>> {
    if !is_topic_name(topic) || !caller.may_read(topic).await? {
        return Ok(None);
    }

    let (status, mut freshness) = match need {
        Need::Complete(asked) => refresh(topic, asked, workers).await,
        Need::LastCommit => peek(topic, workers).await,
    };
    let store = &workers.shared.store;
    if freshness.is_foreign {
        return match need {
            Need::Complete(_) => Err(io::Error::other(freshness.reason.unwrap_or_default()).into()),
            Need::LastCommit => Ok(None),
        };
    }

    // After a problem, another process may have committed newer versions.
    let has_problem = status.as_ref().is_some_and(|status| status.problem.is_some());
    let current = status.as_ref().filter(|status| status.records.is_some() && (freshness.is_fresh || !has_problem));
    let table = match current {
        Some(status) if kind == Kind::Records => status.records.as_deref().cloned(),
        Some(status) => status.errors.as_deref().cloned(),
        None => match newest_version(store, &kind.location(store, topic)).await {
            Err(LakeError::OtherCase(_)) if status.is_none() => None,
            version => version?,
        },
    };
    if matches!(need, Need::LastCommit) {
        return Ok(table.map(|table| table.with(freshness)));
    }

    let name = if kind == Kind::Records { topic.to_owned() } else { format!("{topic}{ERRORS_SUFFIX}") };
    let refuse = |reason: &str| {
        let message = format!("The table is incomplete, because {reason}. snapshots.{name} has its last commit");
        Err(Refusal(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailableException", message))
    };
    let Some(table) = table else {
        let is_awaited = kind == Kind::Records && workers.is_filled(topic);
        return if is_awaited { refuse(freshness.reason.as_deref().unwrap_or(MISSING)) } else { Ok(None) };
    };

    freshness = freshness.about(&table);
    // A deleted topic gets no further records.
    if !freshness.is_fresh && !has_problem && workers.is_deleted(topic, &table.metadata).await {
        freshness = Freshness { is_fresh: true, ..Freshness::default() };
    }
    if let Some(loss) = table.metadata.properties.get(INCOMPLETE_REASON) {
        let location = without_credentials(store.location());
        let flags = format!("--topic {topic} --location {location} --execute");
        let mut reason = loss.clone();
        if table.has_earlier_topic() {
            reason += &format!(". To fill a new table, run `yeoul lake drop {flags}`");
        }
        return refuse(&format!("{reason}. To use the table as it is, run `yeoul lake accept {flags}`"));
    }
    if !freshness.is_fresh {
        return refuse(freshness.reason.as_deref().unwrap_or(MISSING));
    }
    Ok(Some(table.with(freshness)))
}

/// Returns what the table's owner knows, without causing a commit. Only an own worker has a status.
async fn peek(topic: &str, workers: &Workers) -> (Option<Status>, Freshness) {
    if let Some(worker) = workers.get(topic) {
        let status = worker.status.borrow().clone();
        let freshness = Freshness::without_commit(&status);
        return (Some(status), freshness);
    }

    let answer = owners::ask(topic, true, workers).await.unwrap_or_else(|| Err(UNFILLED.to_owned()));
    (None, answer.unwrap_or_else(|why| Freshness::unknown(&why)))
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
            Some(Err(why)) if asked.elapsed() >= WAIT_MAX => return (None, Freshness::unknown(&why)),
            None if !workers.is_filled(topic) => return (None, Freshness::unknown(UNFILLED)),
            _ => sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Asks the topic's worker for a commit, and returns its status afterwards. `None` if the topic has no worker.
pub async fn wait_for_commit(topic: &str, asked: Instant, workers: &Workers) -> Option<Status> {
    // A small table widens while the query waits. A long rewrite must not delay the queries of the other columns.
    let widens = |status: &Status| status.widening_since.is_some_and(|since| since.elapsed() < WAIT_MAX);
    let is_settled = |status: &Status| (status.covers(asked) && !widens(status)) || status.is_backfilling;

    let wait = async {
        loop {
            let mut handle = workers.get(topic)?;
            handle.control.send_modify(|control| control.wanted = control.wanted.max(Some(asked)));
            let since = Instant::now();
            let has_failed = |status: &Status| status.problem.as_ref().is_some_and(|problem| problem.last >= since);
            let status = handle.status.wait_for(|it| is_settled(it) || has_failed(it)).await.ok().map(|it| it.clone());

            let is_stuck = |problem: &Problem| {
                let patience = if problem.is_paused { WAIT_MAX / 5 } else { WAIT_MAX };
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

    timeout(WAIT_MAX, wait).await.unwrap_or_else(|_| workers.get(topic).map(|handle| handle.status.borrow().clone()))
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
    fn has_earlier_topic(&self) -> bool {
        self.metadata.snapshot().is_some_and(|snapshot| snapshot.summary.progress.successor.is_some())
    }

    fn with(mut self, freshness: Freshness) -> Version {
        self.metadata.properties.remove(crate::worker::tables::FINGERPRINTS);

        // A table stores a reason if it has missed records for good.
        let loss = self.metadata.properties.remove(INCOMPLETE_REASON);
        let stored_as_of = self.metadata.properties.remove(COMPLETE_AS_OF);
        let complete_as_of = if loss.is_none() { freshness.complete_as_of.or(stored_as_of) } else { None };
        let reason = loss.or(freshness.reason);
        let is_complete = freshness.is_fresh && reason.is_none();
        let properties = [
            (COMPLETE, Some(is_complete.to_string())),
            (INCOMPLETE_REASON, reason),
            (COMPLETE_AS_OF, complete_as_of),
            (EARLIER_TOPIC, self.has_earlier_topic().then(|| true.to_string())),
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
