//! The thread that fills the tables of one topic. It commits at an interval, when a query asks, and when a backfill has
//! collected enough.

mod auditing;
mod coverage;
mod merges;
mod standby;
pub mod tables;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::ClientError;
use columns::property::{COMPLETE_AS_OF, INCOMPLETE_REASON, MISSING_OFFSETS};
use parking_lot::Mutex;
use protocol::{ApiError, ErrorCode};
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};
use tracing::{Instrument, debug, info, info_span, warn};

use crate::erasures::Backoff;
use crate::error::{LakeError, Result};
use crate::reader::lookup::Lookup;
use crate::reader::{Cursor, Gap, Offsets, Reader, Topic};
use crate::registration::{Registrar, check_mounted};
use crate::rows::erasure::Erasure;
use crate::settings::Settings;
use crate::store::Store;
use crate::topics::DISCOVERY_INTERVAL;
use crate::upsert::audit::Audit;
use crate::writer::{Version, newest_version};
use coverage::{Coverage, Watermarks};
use standby::Patience;
use tables::{Kind, Tables};

/// How long the catalog waits for a commit. DuckDB's four attempts must fit into the minute of its backdating.
pub const WAIT_MAX: Duration = Duration::from_secs(10);
/// The pause between fetches when the lake has read all records.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// The pause after an error, and while a merge runs.
const SHORT_PAUSE: Duration = Duration::from_millis(200);
/// The pause before a table is opened again after an error. After a conflict, the group can move it meanwhile.
const REOPEN_PAUSE: Duration = Duration::from_secs(5);
/// A backfill commits at this interval. Each commit flushes five files, which delays the flushes of a broker on the
/// same disk.
const BACKFILL_SPACING: Duration = Duration::from_secs(5);
/// A failed table logs a changed reason at most this often, because a text can differ in each attempt.
const WARNING_SPACING: Duration = Duration::from_secs(30);

/// The parts of the lake that all workers use.
pub struct Shared {
    pub store: Store,
    pub commit_interval: Duration,
    /// The cluster's erasures, by the name of their topic.
    pub erasures: Mutex<BTreeMap<String, Vec<Arc<Erasure>>>>,
    /// Whether the process ends after its workers.
    pub is_exiting: AtomicBool,
    /// An upsert table with more keys pauses.
    pub keys_max: usize,
    pub registry: Option<formats::remote::Client>,
    /// These limit the memory and the cores that all tables use together.
    conversions: Semaphore,
    small_merges: Semaphore,
    large_merges: Semaphore,
}

impl Shared {
    pub fn new(store: Store, commit_interval: Duration, cores: usize) -> Shared {
        let [conversions, small_merges, large_merges] = [cores, cores, 1].map(Semaphore::new);
        let (erasures, is_exiting) = Default::default();
        Shared {
            store,
            commit_interval,
            erasures,
            is_exiting,
            keys_max: usize::MAX,
            registry: None,
            conversions,
            small_merges,
            large_merges,
        }
    }

    pub fn erasures_of(&self, topic: &str) -> Vec<Arc<Erasure>> {
        self.erasures.lock().get(topic).cloned().unwrap_or_default()
    }

    /// Returns the time after the start of a commit in which queries cause no other commit.
    fn query_spacing(&self) -> Duration {
        Duration::from_secs(self.store.is_bucket().into())
    }

    /// Returns how long finished merges and retention wait for a commit with new rows.
    fn upkeep_spacing(&self) -> Duration {
        if self.store.is_bucket() { Duration::from_secs(10) } else { SHORT_PAUSE }
    }
}

/// The requests to a worker.
#[derive(Clone, Default)]
pub struct Control {
    pub settings: Settings,
    /// The memory for uncommitted records.
    pub bytes_max: usize,
    /// A query needs all records from before this time.
    pub wanted: Option<Instant>,
    pub is_stopping: bool,
    /// Whether the worker stops because the topic is deleted or disabled, while the process continues.
    pub is_retired: bool,
    /// Whether another process gets the table. A last commit would conflict with that process.
    pub is_moved: bool,
}

/// The committed state of a topic's tables.
#[derive(Clone, Default)]
pub struct Status {
    pub records: Option<Arc<Version>>,
    pub errors: Option<Arc<Version>>,
    /// The last ends of the topic that the tables have reached.
    pub complete_as_of: Option<Coverage>,
    pub missing_offsets: i64,
    /// Whether the missing records take longer than a query waits.
    pub is_backfilling: bool,
    /// Since when the table has had a hidden column.
    pub widening_since: Option<Instant>,
    pub problem: Option<Problem>,
    /// Why the tables cannot apply an erasure, although they get new rows.
    pub erasure_obstacle: Option<String>,
}

/// A series of failures.
#[derive(Clone)]
pub struct Problem {
    pub first: Instant,
    pub last: Instant,
    /// The last error.
    pub text: String,
    /// Whether the stored table belongs to another cluster, so that its rows would mislead a query.
    pub is_foreign: bool,
    /// See [`LakeError::is_pause`].
    pub is_paused: bool,
    /// The time and the text of the last warning.
    warned: (Instant, String),
}

impl Problem {
    /// Continues the series. Also returns whether the error needs a warning.
    fn after(earlier: Option<&Problem>, error: &LakeError, now: Instant) -> (Problem, bool) {
        let text = error.to_string();
        let is_paused = error.is_pause();
        let known = earlier.filter(|earlier| {
            let (at, warning) = &earlier.warned;
            (earlier.is_paused || !is_paused) && (*warning == text || now - *at < WARNING_SPACING)
        });
        let warned = known.map_or_else(|| (now, text.clone()), |known| known.warned.clone());
        let first = earlier.map_or(now, |earlier| earlier.first);
        let is_foreign = matches!(error, LakeError::OtherCluster { .. });
        (Problem { first, last: now, text, is_foreign, is_paused, warned }, known.is_none())
    }
}

impl Status {
    /// Whether the catalog refuses the table for another reason than a delay.
    pub fn is_failing(&self) -> bool {
        let has_loss = self.records.as_ref().is_some_and(|it| it.metadata.properties.contains_key(INCOMPLETE_REASON));
        let is_overdue = self.complete_as_of.and_then(|it| it.open).is_some_and(|open| open.is_overdue);
        self.problem.is_some() || has_loss || is_overdue
    }

    pub fn covers(&self, time: Instant) -> bool {
        self.complete_as_of.is_some_and(|complete| complete.asked >= time)
    }
}

/// The connection to a worker. The sender of `status` is dropped when the worker has ended.
#[derive(Clone)]
pub struct Handle {
    pub topic: Topic,
    pub control: watch::Sender<Control>,
    pub status: watch::Receiver<Status>,
}

/// Starts a worker. It has its own thread because the conversion of records blocks for up to a second.
pub fn spawn(
    shared: Arc<Shared>,
    cluster: client::Cluster,
    registrar: Registrar,
    topic: Topic,
    control: Control,
) -> std::io::Result<Handle> {
    let (control, requests) = watch::channel(control);
    let (published, status) = watch::channel(Status::default());
    let reader = Reader::new(cluster, topic.clone());
    let runtime = tokio::runtime::Handle::current();
    let worker = Worker {
        shared,
        topic: topic.clone(),
        reader,
        registrar,
        is_registered: false,
        control: requests,
        status: published,
    };

    let span = info_span!("table", topic = topic.name);
    std::thread::Builder::new().name("table".into()).spawn(move || runtime.block_on(worker.run().instrument(span)))?;
    Ok(Handle { topic, control, status })
}

struct Worker {
    shared: Arc<Shared>,
    topic: Topic,
    reader: Reader,
    registrar: Registrar,
    /// The registration precedes the first fetch.
    is_registered: bool,
    control: watch::Receiver<Control>,
    status: watch::Sender<Status>,
}

/// The state of a worker while it owns the tables.
struct Session {
    tables: Tables,
    cursor: Cursor,
    lookup: Option<Lookup>,
    /// The offsets that the next complete commit must reach, and what they cover.
    target: Option<(Coverage, Offsets)>,
    watermarks: Watermarks,
    /// When the next commit is due without a query.
    due: Instant,
    /// When the last commit began.
    committed: Option<Instant>,
    /// The end of the last conversion or idle time. It gives the speed of a backfill.
    collecting: Instant,
    /// The earliest time for the next attempt to apply erasures.
    erases_from: Instant,
    erasure_backoff: Backoff,
    /// A finished audit. Its result applies when the cursor has reached the next target.
    audit: Option<Audit>,
}

impl Session {
    fn since_commit(&self) -> Duration {
        self.committed.map_or(Duration::MAX, |committed| committed.elapsed())
    }

    /// Converts the cursor's rows for the next commit, and returns their number.
    async fn stage(&mut self, settings: &Settings) -> Result<usize> {
        self.tables.check_exist().await?;
        let rows = self.cursor.take_rows();
        let count = rows.len();
        self.tables.stage(rows, &self.cursor.progress.topic_id, settings).await?;
        self.collecting = Instant::now();
        Ok(count)
    }

    /// Whether the converted rows of a backfill can wait for more rows.
    fn can_defer_commit(&self) -> bool {
        self.since_commit() < BACKFILL_SPACING && self.tables.staged_bytes() < self.cursor.bytes_max / 3
    }
}

impl Worker {
    async fn run(mut self) {
        let mut patience = Patience::default();
        while let Err(error) = self.write().await {
            if self.control.borrow().is_moved {
                break;
            }

            self.report(&error);
            match error {
                // The next discovery knows whether the topic still needs a table.
                LakeError::Dropped => break,
                LakeError::Conflict => self.stand_by(&mut patience).await,
                LakeError::Outdated => self.pause(SHORT_PAUSE).await,
                LakeError::NeedsMaintenance(_) | LakeError::EarlierTopic => self.wait_for_remedy(&error).await,
                _ => self.pause(REOPEN_PAUSE).await,
            }
            if self.control.borrow().is_stopping {
                break;
            }
        }
    }

    /// Waits for other settings, a drop, or the end of a pause for an earlier topic.
    /// Each further attempt would only add an empty snapshot.
    async fn wait_for_remedy(&mut self, error: &LakeError) {
        let location = Kind::Records.location(&self.shared.store, &self.topic.name);
        let refused = self.control.borrow().settings.clone();
        // The settings can have changed during the attempt.
        let mut is_over = self.control.has_changed().unwrap_or(true);
        while !is_over {
            self.pause(REOPEN_PAUSE).await;
            let has_work = match newest_version(&self.shared.store, &location).await {
                Ok(Some(Version { metadata, .. })) if matches!(error, LakeError::EarlierTopic) => {
                    let is_accepted = metadata.snapshot().is_none_or(|it| it.summary.progress.successor.is_none());
                    is_accepted || self.lacks_erasure(&metadata)
                }
                version => matches!(version, Ok(None)),
            };
            let control = self.control.borrow().clone();
            is_over = has_work || control.is_stopping || control.settings != refused;
            if !is_over {
                self.report(error);
            }
        }

        self.pause(SHORT_PAUSE).await;
    }

    /// Waits for this time or for a request, but long enough that repeated queries cause no flood of retries.
    async fn pause(&mut self, duration: Duration) {
        sleep(SHORT_PAUSE).await;
        self.wait(duration.saturating_sub(SHORT_PAUSE)).await;
    }

    async fn wait(&mut self, duration: Duration) {
        let _ = timeout(duration, self.control.changed()).await;
    }

    fn report(&self, error: &LakeError) {
        let (problem, is_news) = Problem::after(self.status.borrow().problem.as_ref(), error, Instant::now());
        if is_news {
            warn!("{error}");
        }
        self.status.send_modify(|status| status.problem = Some(problem));
    }

    fn is_wanted(&self, control: &Control) -> bool {
        control.wanted.is_some_and(|wanted| !self.status.borrow().covers(wanted))
    }

    /// Whether a stop or a query waits for a commit.
    /// Queries do not wait for the commits in the middle of a long backfill.
    fn is_awaited(&self, is_complete: bool) -> bool {
        let control = self.control.borrow();
        control.is_stopping || (self.is_wanted(&control) && (is_complete || !self.status.borrow().is_backfilling))
    }

    /// Commits the rows that were read so far, and applies new erasures. A damaged file must not stop the table.
    async fn erase(&mut self, session: &mut Session, settings: &Settings) -> Result<()> {
        let began = Instant::now();
        if began < session.erases_from || !session.tables.needs_erasing() {
            return Ok(());
        }

        // The lost rows of a key can have higher offsets than its erasure.
        let search =
            if session.tables.needs_losses() { self.reader.find_losses(&mut session.cursor).await } else { Ok(()) };
        let knows_losses = search.is_ok();
        if search.is_err_and(is_transient) {
            // A truncated log may never reach the target.
            session.target = None;
            session.erases_from = Instant::now() + SHORT_PAUSE;
            return Ok(());
        }

        session.stage(settings).await?;
        self.commit(session, settings, None).await?;

        let erased =
            if knows_losses { session.tables.erase().await } else { session.tables.erase_without_reader().await };
        let obstacle = match erased {
            Err(error @ LakeError::Damaged(_)) => {
                session.erases_from = Instant::now() + session.erasure_backoff.pause_after(began.elapsed());
                Some(error.to_string())
            }
            Err(error) => return Err(error),
            Ok(()) => None,
        };
        self.publish(session, |status| status.erasure_obstacle = obstacle);
        Ok(())
    }

    /// Takes over the tables and fills them until the worker stops.
    async fn write(&mut self) -> Result<()> {
        // A process that is cut off does not learn of its successor. It would fence that writer again and again, and
        // apply old settings or an old topic id. The table of another cluster is never opened.
        if self.status.borrow().problem.as_ref().is_some_and(|problem| !problem.is_foreign) {
            self.reader.confirm_leaders().await?;
        }

        check_mounted(&mut self.registrar.cluster, &self.shared.store, &self.topic.name).await?;
        let settings = self.control.borrow().settings.clone();
        let maintenance = settings.maintenance;
        let mut tables = Tables::open_with(self.shared.clone(), &self.topic, maintenance).await?;
        tables.pause_if_recreated(self.topic.id.to_string(), &settings).await?;
        info!("writing {}", Kind::Records.location(&self.shared.store, &self.topic.name));

        let mut cursor = tables.cursor(self.topic.id.to_string(), settings.first_topic_id);
        let is_restored =
            !cursor.progress.partitions.is_empty() && cursor.progress.topic_id != tables.progress().topic_id;
        if is_restored {
            cursor.lose_other_partitions(&self.reader.starts().await?);
        }

        let now = Instant::now();
        let mut session = Session {
            watermarks: Watermarks::new(tables.complete_as_of_ms()),
            tables,
            cursor,
            lookup: self.shared.registry.as_ref().map(|registry| Lookup::new(registry, &self.topic.name)),
            target: None,
            due: now,
            committed: None,
            collecting: now,
            erases_from: now,
            erasure_backoff: Backoff::default(),
            audit: None,
        };

        self.status.send_modify(|status| *status = Status::default());
        self.publish(&session, |_| {});

        loop {
            let control = self.control.borrow_and_update().clone();
            if control.is_moved {
                return Ok(());
            }
            if control.settings.maintenance != maintenance {
                return Err(LakeError::Outdated);
            }
            if control.is_stopping {
                session.stage(&control.settings).await?;
                self.commit(&mut session, &control.settings, None).await?;
                self.finish_widening(&mut session, &control.settings).await?;
                if self.shared.is_exiting.load(Ordering::Relaxed) {
                    session.tables.detach_merges();
                }
                return Ok(());
            }

            self.erase(&mut session, &control.settings).await?;
            session.cursor.bytes_max = control.bytes_max;
            self.step(&mut session, &control).await?;
        }
    }

    /// No other worker would bring back the hidden columns of a retired table before the next start.
    async fn finish_widening(&mut self, session: &mut Session, settings: &Settings) -> Result<()> {
        while session.tables.is_widening() && self.control.borrow().is_retired {
            self.erase(session, settings).await?;
            session.tables.maintain().await?;
            if !session.tables.is_merging() {
                break;
            }

            sleep(SHORT_PAUSE).await;
            // Only this step commits the merges of the error table.
            session.stage(settings).await?;
            self.commit(session, settings, None).await?;
        }
        Ok(())
    }

    async fn step(&mut self, session: &mut Session, control: &Control) -> Result<()> {
        // The error table must know a truncation before it gets records with the same offsets.
        if session.cursor.progress.truncated_offsets != session.tables.progress().truncated_offsets {
            session.stage(&control.settings).await?;
            self.commit(session, &control.settings, None).await?;
        }

        let is_due = Instant::now() >= session.due || self.is_wanted(control);
        let settings = &control.settings;
        let before = session.cursor.progress.clone();
        let read = match session.tables.load_keys().await {
            Ok(true) => self.read(session, settings, is_due).await,
            Ok(false) => return Ok(()),
            Err(error) => Err(error),
        };

        match &read {
            Ok(()) => {
                self.status.send_if_modified(|status| status.problem.take().is_some());
            }
            Err(error) => self.report(error),
        }

        // A failed read ends the target too, but does not complete the table.
        let reached = session.target.take_if(|(_, ends)| read.is_err() || session.cursor.has_reached(ends));
        let complete = if read.is_ok() { reached.map(|(coverage, _)| coverage) } else { None };
        // The partitions that are available reach the table even if others fail.
        if complete.is_some() || (is_due && read.is_err()) || self.has_upkeep(session, settings) {
            session.stage(settings).await?;
            self.commit_audited(session, settings, complete).await?;
        } else if session.cursor.is_full() {
            self.backfill(session, settings).await?;
        }

        session.tables.maintain().await?;

        let has_advanced = session.cursor.progress != before;
        if read.is_err() || (session.target.is_some() && !has_advanced) {
            sleep(SHORT_PAUSE).await;
        } else if session.target.is_none() && (session.cursor.lag() == 0 || !has_advanced) && !self.is_wanted(control) {
            let pause = if has_advanced || session.tables.is_merging() { SHORT_PAUSE } else { IDLE_PAUSE };
            self.wait(pause.min(session.due.saturating_duration_since(Instant::now()))).await;
            session.collecting = Instant::now();
        }
        Ok(())
    }

    /// Fetches records. If a commit is due, it first asks the brokers how far that commit must reach.
    async fn read(&mut self, session: &mut Session, settings: &Settings, is_due: bool) -> Result<()> {
        if !self.is_registered {
            self.registrar.register(&self.topic.name).await?;
            self.is_registered = true;
        }

        let needs_schemas = !session.tables.stays_raw(settings);
        if needs_schemas && let Some(lookup) = &mut session.lookup {
            lookup.resume().await?;
        }

        let mut asked = Ok(());
        if is_due && session.target.is_none() {
            sleep(self.shared.query_spacing().saturating_sub(session.since_commit())).await;
            match session.watermarks.next_target(&mut self.reader).await {
                Ok(target) => session.target = Some(target),
                Err(error) => asked = Err(error),
            }
        }

        let fetched = self.reader.fetch(&mut session.cursor).await;
        self.count_gaps(session, settings).await;
        if needs_schemas && let Some(lookup) = &mut session.lookup {
            lookup.complete(&mut session.cursor).await?;
        }
        asked.and(fetched)
    }

    /// Counts the records that compaction has kept from an append table. An erasure leaves similar gaps.
    async fn count_gaps(&self, session: &mut Session, settings: &Settings) {
        let gaps = std::mem::take(&mut session.cursor.gaps);
        if !settings.is_compacted || session.tables.is_upsert() {
            return;
        }

        // The broker hides erased records before the next discovery lists their erasure.
        let deadline = Instant::now() + DISCOVERY_INTERVAL * 3 / 2;
        let progress = &mut session.cursor.progress;
        for gap in gaps {
            let can_wait = gap.batch.is_some() && progress.missed_offsets() == progress.accepted_offsets;
            while can_wait && !self.is_erased(&gap) && Instant::now() < deadline {
                sleep(SHORT_PAUSE).await;
            }
            if !self.is_erased(&gap) {
                progress.compacted_offsets += gap.count;
            }
        }
    }

    fn is_erased(&self, gap: &Gap) -> bool {
        let Some(batch) = &gap.batch else { return false };
        self.shared.erasures_of(&self.topic.name).iter().any(|erasure| erasure.overlaps(gap.partition, batch.clone()))
    }

    /// During a backfill, upkeep joins the commits of the rows.
    fn has_upkeep(&self, session: &Session, settings: &Settings) -> bool {
        let is_backfilling = self.status.borrow().is_backfilling;
        // Queries wait for a widening.
        let spacing = if session.tables.is_widening() { SHORT_PAUSE } else { self.shared.upkeep_spacing() };
        let spacing = spacing.max(if is_backfilling { BACKFILL_SPACING } else { Duration::ZERO });
        session.since_commit() >= spacing && session.tables.needs_upkeep(settings)
    }

    /// Empties a full cursor, and estimates whether the remaining records take longer than a query waits.
    async fn backfill(&self, session: &mut Session, settings: &Settings) -> Result<()> {
        let began = session.collecting;
        let count = session.stage(settings).await?;
        if !session.can_defer_commit() {
            self.commit(session, settings, None).await?;
        }

        let lag = session.cursor.lag() as f64;
        let needs_long = began.elapsed().as_secs_f64() * lag > WAIT_MAX.as_secs_f64() * count as f64;
        self.status.send_modify(|status| status.is_backfilling = needs_long);
        Ok(())
    }

    /// Commits the staged rows, if necessary. `complete` belongs to the target that the cursor has reached.
    async fn commit(&self, session: &mut Session, settings: &Settings, complete: Option<Coverage>) -> Result<()> {
        let Session { tables, cursor, .. } = session;
        if tables.staged_bytes() > 0 || tables.lacks(&cursor.progress) || tables.needs_upkeep(settings) {
            if let Some(time) = complete.and_then(Coverage::time) {
                tables.set_property(COMPLETE_AS_OF, time);
            }
            tables.set_property(MISSING_OFFSETS, cursor.lag().to_string());
            let began = Instant::now();
            session.committed = Some(began);
            debug!("committing {} bytes of new rows", tables.staged_bytes());

            if !self.shared.store.is_bucket() && !self.is_awaited(complete.is_some()) {
                tables.write_throttled().await?;
            }
            tables.set_fingerprints(&mut cursor.fingerprints);
            tables.commit(&cursor.progress, settings).await?;
            debug!("the commit took {:?}", began.elapsed());
        }

        if complete.is_some() {
            cursor.was_complete = true;
            session.due = Instant::now() + self.shared.commit_interval;
        }
        self.publish(session, |status| {
            status.complete_as_of = complete.or(status.complete_as_of);
            status.is_backfilling &= complete.is_none();
        });
        Ok(())
    }

    fn publish(&self, session: &Session, change: impl FnOnce(&mut Status)) {
        self.status.send_modify(|status| {
            status.records = session.tables.version(Kind::Records);
            status.errors = session.tables.version(Kind::Errors);
            status.missing_offsets = session.cursor.lag();
            status.widening_since =
                session.tables.is_widening().then(|| status.widening_since.unwrap_or_else(Instant::now));
            change(status);
        });
    }
}

/// Whether a later fetch can succeed. A damaged log must not keep an erasure from the table.
fn is_transient(error: LakeError) -> bool {
    match error {
        LakeError::Client(ClientError::Refused(ApiError { code: ErrorCode::KafkaStorageError, .. })) => false,
        // The partition has no leader.
        LakeError::Client(ClientError::Refused(ApiError { code: ErrorCode::BrokerNotAvailable, .. })) => true,
        LakeError::Client(error) => error.is_retriable(),
        error => matches!(error, LakeError::Truncated(_)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_reason_is_logged_once() {
        let start = Instant::now();
        let mut earlier = None;
        for (seconds, why, warns) in [(0, "down", true), (5, "401", false), (35, "401", true), (99, "401", false)] {
            let error = LakeError::Catalog { status: None, why: why.to_owned() };
            let (problem, is_news) = Problem::after(earlier.as_ref(), &error, start + Duration::from_secs(seconds));
            assert_eq!((problem.first, is_news), (start, warns));
            earlier = Some(problem);
        }
    }
}
