//! Follows the cluster's erasures.
//!
//! 1. Each discovery of topics lists them, before it starts workers.
//! 2. The writer of a table rewrites the affected files, and commits a mark. See `worker::tables::erasing`.
//! 3. After the grace, the [`Finisher`] deletes the old files and confirms.
//!    It stores nothing, so it repeats this after each start.
//! 4. It repeats the deletion at an interval. A paused writer or a slow store can add an old file at any later time.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, SecondsFormat, Utc};
use client::erasure::Pages;
use client::{ClientError, Cluster, Connection};
use protocol::messages::metadata_response::MetadataResponseBroker;
use protocol::messages::{ConfirmErasureRequest, DescribeErasuresRequest, DescribedErasure, ErasurePlace};
use protocol::{ApiError, ErrorCode, Uuid};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::error::{LakeError, Result};
use crate::iceberg::metadata::Maintenance;
use crate::reader::Topic;
use crate::registration::{check_all_present, without_credentials};
use crate::rows::erasure::Erasure;
use crate::store::Store;
use crate::table::marks::{self, Marks};
use crate::table::names;
use crate::topics::Workers;
use crate::worker::Shared;
use crate::worker::tables::{Kind, Tables, check_cluster};
use crate::writer::{CleanFiles, Entry, Version, check_own_files, delete_history, dropped_version, newest_version};

const REWRITING: &str = "the lake is rewriting the table's files";
const NEEDS_ALTER: &str = "the lake needs the permission Alter on the topic. Grant it with `yeoul acls --bootstrap-server BROKER --add --operation Alter`";
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(10);
/// The deletion of old files repeats after the grace, or after this time if the grace is shorter.
const SWEEP_INTERVAL_MIN: Duration = Duration::from_secs(10);
const FIRST_RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long a silent broker delays a discovery in which a known erasure is missing.
const SECOND_OPINION_TIMEOUT: Duration = Duration::from_secs(2);
/// Old metadata can also lack the only broker that knows a new erasure.
/// This age exceeds that delay, and the error of a clock.
const RECENT_MS: i64 = 2 * 60 * 60_000;

/// The pauses between failed attempts.
#[derive(Default)]
pub struct Backoff {
    pause: Duration,
}

impl Backoff {
    /// Returns the pause after an attempt of this duration. It grows with the work, so that a competing process can
    /// finish that work. A single long attempt can be a stall, so only repeated ones raise the limit.
    pub fn pause_after(&mut self, attempt: Duration) -> Duration {
        let limit = FIRST_RETRY_PAUSE_MAX.max(2 * self.pause);
        self.pause = (10 * attempt).clamp(RETRY_PAUSE_MIN, limit);
        self.pause
    }
}

/// The erasures of the selected topics, without their entries.
#[derive(Clone, Default)]
pub struct Listing {
    pub cluster_id: String,
    pub by_topic: BTreeMap<String, Vec<DescribedErasure>>,
}

impl Listing {
    /// Passes the erasures to the workers. It requests the entries of an erasure only once.
    ///
    /// A broker can have old metadata, so the workers keep an erasure until each unfenced broker answers without it.
    pub async fn fetch(
        &mut self,
        cluster: &mut Cluster,
        shared: &Shared,
        admits: impl Fn(&str) -> bool,
        problems: &mut Vec<String>,
    ) -> std::result::Result<(), ClientError> {
        let (broker, metadata) = cluster.confirmed_metadata(Some(&[])).await?;
        let mut known: HashMap<_, _> =
            shared.erasures.lock().values().flatten().map(|it| (it.request.erasure_id, it.clone())).collect();
        let mut erasures = BTreeMap::<String, Vec<Arc<Erasure>>>::new();
        let all = describe(&broker, Uuid::default()).await?;
        for listed in all.into_iter().filter(|it| admits(&it.request.topic_name)) {
            let id = listed.request.erasure_id;
            let topic = listed.request.topic_name.clone();
            let erasure = match known.remove(&id) {
                Some(erasure) => Some(erasure),
                None => describe(&broker, id).await?.pop().filter(has_hashes).map(|it| Erasure::new(it.request).into()),
            };
            let Some(erasure) = erasure else {
                problems.push(format!("topic {topic}: cannot read the keys of erasure {id}: {NEEDS_ALTER}"));
                continue;
            };

            erasures.entry(topic.clone()).or_default().push(erasure);
            self.by_topic.entry(topic).or_default().push(listed);
        }

        // `known` now has only the erasures that this broker did not list.
        if !known.is_empty()
            && let Some(listed) = listed_by_any(cluster, &metadata.brokers).await
        {
            let recent_from_ms = Utc::now().timestamp_millis() - RECENT_MS;
            known.retain(|id, it| listed.contains(id) || it.request.time_ms >= recent_from_ms);
        }
        for erasure in known.into_values() {
            erasures.entry(erasure.request.topic_name.clone()).or_default().push(erasure);
        }

        *shared.erasures.lock() = erasures;
        Ok(())
    }
}

/// Returns the ids of the erasures of all these brokers, or `None` if one does not answer.
async fn listed_by_any(cluster: &mut Cluster, brokers: &[MetadataResponseBroker]) -> Option<HashSet<Uuid>> {
    let mut ids = HashSet::new();
    for broker in brokers {
        let connection = timeout(SECOND_OPINION_TIMEOUT, cluster.node(broker.node_id)).await.ok()?.ok()?;
        let listed = timeout(SECOND_OPINION_TIMEOUT, describe(&connection, Uuid::default())).await.ok()?.ok()?;
        ids.extend(listed.iter().map(|it| it.request.erasure_id));
    }
    Some(ids)
}

fn has_hashes(erasure: &DescribedErasure) -> bool {
    !erasure.hides_key_hashes || erasure.request.entries.iter().all(|entry| entry.key_hash.is_zero())
}

/// Returns an erasure with its entries, or for the id zero all erasures without entries. Apache Kafka has none.
async fn describe(broker: &Connection, erasure_id: Uuid) -> std::result::Result<Vec<DescribedErasure>, ClientError> {
    if broker.version::<DescribeErasuresRequest>(0).is_err() {
        return Ok(Vec::new());
    }

    let mut pages = Pages::new(erasure_id, !erasure_id.is_zero());
    while let Some(request) = pages.request() {
        let response = broker.call(request).await?;
        if response.error_code != 0 {
            return Err(ClientError::refused(response.error_code.into()));
        }
        pages.accept(response);
    }
    Ok(pages.finish())
}

/// Deletes the old files of the erasures whose grace has ended. Returns the time at which the grace of each applied
/// erasure ends, or `None` if the topic has no table. `clean` has an entry for the location of each table.
pub async fn purge(
    shared: &Shared,
    topic: &Topic,
    grace_ms: i64,
    now_ms: i64,
    clean: &mut HashMap<String, CleanFiles>,
) -> Result<Option<HashMap<String, i64>>> {
    let store = &shared.store;
    let mut due = None::<HashMap<String, i64>>;
    for kind in [Kind::Records, Kind::Errors] {
        let location = kind.location(store, &topic.name);
        let stored = store.all_files(&location).await?;
        let version = match newest_version(store, &location).await {
            Err(LakeError::OtherCase(_)) => continue,
            version => version?,
        };

        let marks = match &version {
            Some(version) => {
                check_cluster(&version.metadata, &topic.cluster_id)?;
                delete_predecessors(store, &location, &stored, version).await?;
                marks::load(&version.metadata)
            }
            // Other programs mark the folders of a bucket with empty objects, which a drop cannot address.
            None if stored.values().all(|bytes| *bytes == 0) => continue,
            None => {
                delete_late_files(store, &location, &stored).await?;
                continue;
            }
        };

        let is_external = version.as_ref().is_some_and(|it| it.metadata.maintenance() == Maintenance::External);
        let is_marked = |it: &Arc<Erasure>| marks.contains_key(&it.request.erasure_id.to_string());
        if is_external && kind == Kind::Records && !shared.erasures_of(&topic.name).iter().all(is_marked) {
            return Err(LakeError::Unerasable);
        }
        // A compaction that failed or was rolled back leaves copies of rows.
        if store.catalog.is_some() && !is_external {
            check_own_files(&stored)?;
        }

        match version.zip(newest_due(&marks, grace_ms, now_ms)) {
            // Such a table had no rows up to its mark, but failed commits can have left some.
            Some((_, marked)) if is_external => {
                let old = stored.keys().filter(|path| names::written_for(path).is_some_and(|it| it <= marked));
                store.delete_durably(old.filter(|path| names::can_have_values(path))).await?;
            }
            Some((version, marked)) => {
                let clean = clean.entry(location).or_default();
                delete_history(store, &version.metadata, stored.into_keys(), marked, clean).await?;
            }
            None => {}
        }

        let due = due.get_or_insert_default();
        for (id, mark) in marks {
            // An erasure is applied once each table has its mark, and is due at the later of their times.
            let earlier = if kind == Kind::Records { Some(0) } else { due.remove(&id) };
            if let Some(earlier) = earlier {
                due.insert(id, mark.due_ms(grace_ms).max(earlier));
            }
        }
    }
    Ok(due)
}

/// Deletes the files that dropped tables have left in the folder of their successor. Fails if it is unknown which
/// table is the successor. The caller must list `stored` first, and then read `newest`.
async fn delete_predecessors(
    store: &Store,
    location: &str,
    stored: &BTreeMap<String, u64>,
    newest: &Version,
) -> Result<()> {
    let late = Vec::from_iter(stored.keys().filter(|path| names::is_of_other_table(path, &newest.metadata.table_uuid)));
    if store.catalog.is_none() && !late.is_empty() {
        let dropped = dropped_version(store, location).await?;
        let is_ambiguous = |path: &str| newest.number <= dropped || names::written_for(path) > Some(dropped);
        if let Some(&path) = late.iter().find(|path| is_ambiguous(path)) {
            return Err(LakeError::TwoTables(path.clone(), newest.file.clone()));
        }
    }

    store.delete_durably(late).await
}

/// Deletes the files that have arrived after a drop. Fails if other files remain.
///
/// The caller must list `stored` first, and then find no table. A new table has a metadata file or a claim before it
/// has data files and manifests, so the list has none of those.
async fn delete_late_files(store: &Store, location: &str, stored: &BTreeMap<String, u64>) -> Result<()> {
    let dropped = dropped_version(store, location).await?;
    let is_late_version = |path: &str| names::version_of(path).is_some_and(|version| version <= dropped);
    // Such a table is being created, or has lost only its claim.
    if stored.keys().any(|path| names::is_metadata(path) && !is_late_version(path)) {
        return Err(LakeError::PartlyDropped);
    }

    if let Some(entry) = Entry::at(store, location)
        && entry.exists().await?
    {
        return Err(LakeError::OnlyInCatalog);
    }

    let is_late = |path: &str| names::written_for(path).is_some() || is_late_version(path);
    store.delete_durably(stored.keys().filter(|path| is_late(path))).await?;
    let is_empty = stored.iter().all(|(path, bytes)| *bytes == 0 || is_late(path));
    if is_empty { Ok(()) } else { Err(LakeError::PartlyDropped) }
}

fn newest_due(marks: &Marks, grace_ms: i64, now_ms: i64) -> Option<u64> {
    marks.values().filter(|mark| mark.due_ms(grace_ms) <= now_ms).map(|mark| mark.version).max()
}

fn table_state(erasure: &DescribedErasure) -> Option<i8> {
    erasure.places.iter().find(|place| place.node_id == ErasurePlace::TABLE).map(|place| place.state)
}

fn is_awaited(erasure: &DescribedErasure) -> bool {
    table_state(erasure) == Some(ErasurePlace::PENDING)
}

/// Completes erasures. It also applies them to the tables that have no worker.
pub struct Finisher {
    cluster: Cluster,
    workers: Arc<Workers>,
    location: String,
    grace_ms: i64,
    finished: HashSet<Uuid>,
    clean: HashMap<String, CleanFiles>,
    /// The erasures that have had an obstacle with this location. The text alone can be from another lake.
    revealed: HashSet<Uuid>,
    /// The last failure of each topic.
    failures: HashMap<String, Failure>,
}

struct Failure {
    text: String,
    backoff: Backoff,
    retry_at: Instant,
}

impl Finisher {
    /// Starts a thread that works after each listing. It needs its own thread because a rewrite blocks.
    pub fn spawn(cluster: Cluster, workers: Arc<Workers>, grace_ms: i64) -> std::io::Result<()> {
        let listings = workers.listings.subscribe();
        let runtime = tokio::runtime::Handle::current();
        let location = without_credentials(workers.shared.store.location());

        let finisher = Finisher {
            cluster,
            workers,
            location,
            grace_ms,
            finished: HashSet::new(),
            clean: HashMap::new(),
            revealed: HashSet::new(),
            failures: HashMap::new(),
        };

        std::thread::Builder::new()
            .name("erasures".into())
            .spawn(move || runtime.block_on(finisher.run(listings)))
            .map(drop)
    }

    async fn run(mut self, mut listings: watch::Receiver<Listing>) {
        let sweep_interval = SWEEP_INTERVAL_MIN.max(Duration::from_millis(self.grace_ms.unsigned_abs()));
        let mut swept = Instant::now();
        while listings.changed().await.is_ok() {
            let sweeps = swept.elapsed() >= sweep_interval;
            let Listing { cluster_id, by_topic } = listings.borrow_and_update().clone();
            let listed = by_topic.values().flatten().map(|it| it.request.erasure_id).collect();
            self.finished = &self.finished & &listed;
            self.revealed = &self.revealed & &listed;

            for (name, mut open) in by_topic {
                open.retain(|erasure| {
                    (is_awaited(erasure) && !self.has_confirmed(erasure))
                        || !self.finished.contains(&erasure.request.erasure_id)
                });
                let has_work = sweeps || !open.is_empty();
                if has_work && self.failures.get(&name).is_none_or(|last| last.retry_at <= Instant::now()) {
                    self.attempt(Topic { name, id: Uuid::default(), cluster_id: cluster_id.clone() }, &open).await;
                }
            }

            if sweeps {
                swept = Instant::now();
            }
        }
    }

    fn has_confirmed(&self, erasure: &DescribedErasure) -> bool {
        erasure.places.iter().any(|place| place.is_confirmed_at(&self.location))
    }

    async fn attempt(&mut self, topic: Topic, open: &[DescribedErasure]) {
        let began = Instant::now();
        let last = self.failures.remove(&topic.name);
        let earlier = last.as_ref().map(|last| last.text.clone());
        let Err(error) = self.advance(&topic, open, earlier.clone()).await else { return };

        let text = error.to_string();
        if earlier.as_ref() != Some(&text) {
            let work = if open.is_empty() { "look for late copies of erased rows" } else { "confirm an erasure" };
            warn!("topic {}: the lake cannot {work}: {text}", topic.name);
        }

        // These errors do not show that the topic has a table.
        let has_table = !matches!(
            error,
            LakeError::Storage(_)
                | LakeError::OtherCluster { .. }
                | LakeError::Unmounted(_)
                | LakeError::Replaced(_)
                | LakeError::Unregistered(_)
        );
        if !matches!(error, LakeError::Unconfirmed(_)) {
            for erasure in open.iter().filter(|it| has_table || is_awaited(it)) {
                // The log has the error, and the next attempt reports it again.
                let _ = self.report(erasure, text.clone(), has_table).await;
            }
        }

        let mut backoff = last.map(|last| last.backoff).unwrap_or_default();
        let retry_at = Instant::now() + backoff.pause_after(began.elapsed());
        self.failures.insert(topic.name, Failure { text, backoff, retry_at });
    }

    async fn advance(&mut self, topic: &Topic, open: &[DescribedErasure], failure: Option<String>) -> Result<()> {
        let shared = self.workers.shared.clone();
        let now_ms = Utc::now().timestamp_millis();
        // The volume can appear or vanish during the search for the table.
        check_all_present(&mut self.cluster, &shared.store, &topic.name).await?;
        let due = purge(&shared, topic, self.grace_ms, now_ms, &mut self.clean).await?;
        check_all_present(&mut self.cluster, &shared.store, &topic.name).await?;

        let status = self.workers.get(&topic.name).map(|worker| worker.status.borrow().clone());
        let failure = match status {
            Some(status) => status.erasure_obstacle.or(status.problem.map(|problem| problem.text)),
            None => failure,
        };

        let mut needs_rewrite = false;
        let mut reported = Ok(());
        for erasure in open {
            let id = erasure.request.erasure_id;
            let obstacle = match due.as_ref().map(|due| due.get(&id.to_string())) {
                // The topic has a table, but not yet the mark of this erasure.
                Some(None) => {
                    needs_rewrite = true;
                    failure.as_deref().unwrap_or(REWRITING).to_owned()
                }
                Some(Some(due_ms)) if *due_ms > now_ms => grace_text(*due_ms),
                _ => String::new(),
            };

            let is_erased = obstacle.is_empty();
            if reported.is_ok() && (due.is_some() || is_awaited(erasure)) {
                reported = self.report(erasure, obstacle, true).await;
            }
            if is_erased && reported.is_ok() {
                self.finished.insert(id);
            }
        }

        if needs_rewrite && self.workers.get(&topic.name).is_none() && self.workers.group.owns(&topic.name) {
            Tables::open(shared, topic).await?.erase_without_reader().await?;
        }
        reported
    }

    /// An empty obstacle confirms the erasure. An obstacle with the location also registers the table.
    async fn report(&mut self, erasure: &DescribedErasure, obstacle: String, names_location: bool) -> Result<()> {
        let id = erasure.request.erasure_id;
        let state = table_state(erasure);
        let confirms = obstacle.is_empty();
        let is_known = self.has_confirmed(erasure)
            || (!confirms
                && (!names_location || self.revealed.contains(&id))
                && erasure.places.iter().any(|place| place.obstacle.starts_with(&obstacle)));
        let final_state = if confirms { ErasurePlace::ERASED } else { ErasurePlace::NOT_CHECKED };
        if is_known || state == Some(final_state) {
            return Ok(());
        }

        let request = ConfirmErasureRequest {
            erasure_ids: vec![id],
            node_id: ErasurePlace::TABLE,
            obstacle,
            location: if names_location { self.location.clone() } else { String::new() },
            keeps_versions: confirms && self.workers.shared.store.keeps_versions().await,
            ..Default::default()
        };
        let why = match self.cluster.call_any(&request).await {
            Ok(response) if response.error_code == 0 => {
                if confirms {
                    info!("no table in {} has the records of erasure {id}", self.location);
                } else if names_location {
                    self.revealed.insert(id);
                }
                return Ok(());
            }
            Ok(response) if response.error_code == ErrorCode::TopicAuthorizationFailed.code() => NEEDS_ALTER.to_owned(),
            Ok(it) => ApiError { code: it.error_code.into(), message: it.error_message }.into_message(),
            Err(error) => error.to_string(),
        };
        Err(LakeError::Unconfirmed(why))
    }
}

fn grace_text(due_ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(due_ms).unwrap_or_default().to_rfc3339_opts(SecondsFormat::Secs, true);
    format!("the table no longer has the rows. Its old files stay for running queries until {time}")
}
