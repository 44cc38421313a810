//! Fills a new cluster from the store of a lost one.
//!
//! 1. `source` finds the backup of the metadata, and the newest point. The new cluster names its store (`target`), and
//!    gets the defaults for topics if its disks are large enough (`space`).
//! 2. `schemas` restores the registry, before any record that needs it.
//! 3. `partition` copies the objects of each partition, and `tail_backups` joins its newest records.
//!    Both stop at the point (`moment`). Then one request creates the topic.
//! 4. When the leaders answer, the `groups` get their offsets.
//!    Reservations, limits and ACLs come last, because they can lock this command out.
//! 5. The report tells the operator what remains to do (`steps`).
//!
//! Each step leaves a receipt in the new store, so that a repetition keeps all later changes. A repetition compares
//! the receipts with the backup, which a running source can have changed (`changes`).

mod changes;
mod deleted_topic;
mod former_producers;
mod groups;
pub mod kept;
mod lost_starts;
mod moment;
pub mod objects;
mod offline;
mod partition;
mod report;
mod retention;
mod schemas;
mod source;
mod space;
mod steps;
mod tail_backups;
mod target;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use client::Cluster;
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use host::Host;
use metadata::Topic;
use protocol::messages::{RestoreTierRequest, RestoredPartition};
use store::StoreError;
use text::shell_word;
use tokio::sync::Semaphore;

pub use self::deleted_topic::TopicRestore;
pub use self::offline::OfflineRestore;
pub use self::report::{PartitionEnd, Report, exact_time, time};
use self::source::Source;
use self::steps::Usage;
pub use self::steps::{Step, listed};
use self::target::{Phase, Target};
use crate::access::reports::obstacle_to_group_denials;
use crate::units::size;

/// Each copy holds up to about 50 MiB.
const PARALLEL_COPIES: usize = 8;
/// Most of these topics wait for their brokers, which load many logs almost as quickly as one.
const PARALLEL_TOPICS: usize = 128;

/// Why a restore has failed, in English.
pub type Failure = crate::Failure<String>;
/// The `rsm.config.*` of a store, without that prefix.
pub type StoreSettings = Vec<(String, String)>;

/// The operator's choices. `yeoul backup restore --help` explains them.
#[derive(Debug, Default)]
pub struct Options {
    /// The store of the lost cluster. `None` selects the cluster's own, for a deleted topic.
    pub from: Option<String>,
    /// The id of the backup or of its cluster.
    pub backup: Option<String>,
    /// The name for a restored topic.
    pub new_name: Option<String>,
    /// The old or new id of a deleted topic.
    pub topic_id: Option<String>,
    /// The shortest retention of a restored topic.
    pub retention_ms: Option<i64>,
    /// Whether a kept copy may have records that were erased elsewhere.
    pub revive_erased: bool,
    /// Whether to keep the records after the newest point.
    pub newest: bool,
    /// Whether to write nothing.
    pub dry_run: bool,
    /// Whether damage counts as missing data, and not as a problem.
    pub accept_loss: bool,
    /// For the store that has the backup.
    pub from_settings: Option<StoreSettings>,
    /// For the store of the new cluster.
    pub to_settings: Option<StoreSettings>,
    /// The flags that connect a suggested command, each after a space.
    pub flags: String,
    /// The same for the flags that name the files with the settings.
    pub file_flags: String,
}

impl Options {
    /// Returns the flags that connect a printed command. Those of a dry run must not reach the running source.
    fn cluster_flags(&self) -> String {
        if self.dry_run { " --bootstrap-server NEW_BROKER".to_owned() } else { self.flags.clone() }
    }

    /// Returns the flags with which a further restore finds both stores, and keeps the same records.
    fn store_flags(&self, source: &Source) -> String {
        let url = store::printable(self.from.as_deref().unwrap_or_default());
        let retention = self.retention_ms.map(|ms| format!(" --config retention.ms={ms}")).unwrap_or_default();
        format!(" --from {} --backup {}{}{retention}", shell_word(&url), source.id, self.file_flags)
    }
}

/// The restore of a cluster.
pub struct Restore<'a> {
    host: &'a Host,
    options: &'a Options,
    source: Source,
    /// `None` in a dry run.
    target: Option<Target>,
    copies: Semaphore,
    read_bytes: Cell<u64>,
    report: RefCell<Report>,
}

/// Finds the backup, and opens the new cluster's store. Only a dry run needs no cluster.
async fn open(options: &Options, cluster: Option<Cluster>) -> Result<(Source, Option<Target>), Failure> {
    let mut settings = options.from_settings.clone().unwrap_or_default();
    settings.retain(|(key, _)| key != "url");
    let url = options.from.as_deref().unwrap_or_default();
    let store = store::open_read_only(url, &settings).map_err(|error| access_failure(url, &error))?;

    let Some(cluster) = cluster else { return Ok((Source::find(store, options, None).await?, None)) };

    let source = Source::find(store, options, Some(target::describe(&cluster).await?.tier_id)).await?;
    let target = Target::prepare(cluster, &source, options.to_settings.clone().unwrap_or(settings)).await?;
    Ok((source, Some(target)))
}

/// Returns the failure of the first access to a store. A bucket's advice names settings, but not their file.
fn access_failure(url: &str, error: &StoreError) -> Failure {
    if !store::is_bucket(url) {
        return Failure::refused(error);
    }
    Failure::Refused(format!(
        "{error}. This command reads `rsm.config.*` from the files of --from-config and --to-config"
    ))
}

impl<'a> Restore<'a> {
    /// Finds the backup. `cluster` is the new one, and `None` in a dry run.
    pub async fn plan(host: &'a Host, options: &'a Options, cluster: Option<Cluster>) -> Result<Restore<'a>, Failure> {
        let (source, target) = open(options, cluster).await?;
        Ok(Restore::new(host, options, source, target))
    }

    /// Restores all that it can. The report has the problems.
    pub async fn apply(&self) -> Result<Report, Failure> {
        self.all().await?;
        Ok(self.report.take())
    }

    fn new(host: &'a Host, options: &'a Options, source: Source, target: Option<Target>) -> Restore<'a> {
        let report = RefCell::new(Report::of(&source, target.is_some(), options.newest));
        let copies = Semaphore::new(PARALLEL_COPIES);
        let read_bytes = Cell::new(0);
        Restore { host, options, source, target, copies, read_bytes, report }
    }

    /// Describes the work so far.
    pub fn progress(&self) -> String {
        let topics = self.source.topics().count();
        let loaded = self.target.as_ref().map(|it| format!(", {} on the brokers", size(it.log_bytes.get())));
        format!(
            "{} of {topics} topics, {} verified{}",
            self.report.borrow().topics,
            size(self.read_bytes.get()),
            loaded.unwrap_or_default()
        )
    }

    async fn all(&self) -> Result<(), Failure> {
        let Some(target) = &self.target else { return self.topics_and_groups().await };
        let changed = self.changed_parts(target).await?;
        if let Some(report) = target.receipt("report").await? {
            self.compare(target, Report { is_repetition: true, ..report }).await?;
            self.note_newer(changed);
            return Ok(());
        }

        // The operator can have reset an application since. Its old state and offsets must not return then.
        let finished = target.receipt::<Report>("topics").await?;
        if finished.is_none() {
            space::check(self, &target.cluster).await?;
            self.schemas().await?;
        }

        let image = &self.source.image;
        let mut refusals =
            target.once("settings", async |it| target.restore_settings(image, Phase::First, it).await).await?;
        if let Some(report) = finished {
            self.compare(target, report).await?;
        } else {
            self.topics_and_groups().await?;
            self.store_if_complete(target, "topics").await?;
        }
        self.note_newer(changed);

        // These rules also refuse a super user, and so the repetition. The ACLs cannot wait: they guard the records.
        if self.report.borrow().problems.is_empty() {
            refusals.extend(target.once("quotas", async |it| target.restore_quotas(image, it).await).await?);
            refusals
                .extend(target.once("limits", async |it| target.restore_settings(image, Phase::Last, it).await).await?);
        } else {
            let postponed = "quotas, reservations and most settings of the brokers, until the problems are solved";
            self.report.borrow_mut().missing.push(postponed.into());
        }
        if image.security.has_group_denials() {
            refusals.extend(target::retry(&target.cluster, obstacle_to_group_denials).await?);
        }
        let refused_acls = target.once("acls", async |it| target.restore_acls(image, it).await).await?;
        if !refused_acls.is_empty() {
            self.report.borrow_mut().acls = 0;
        }

        // A refused setting can have protected records, so not even --accept-data-loss accepts it.
        self.report.borrow_mut().problems.extend(refusals.into_iter().chain(refused_acls));
        self.store_if_complete(target, "report").await
    }

    /// Continues with the report of an earlier run, and notes what that run has not restored.
    async fn compare(&self, target: &Target, earlier: Report) -> Result<(), Failure> {
        self.report.replace(earlier);
        let topics = self.source.topics().filter(|it| !self.source.is_registry(it));
        try_join_all(topics.map(|topic| self.compare_topic(target, topic))).await?;
        self.compare_groups(target).await
    }

    async fn compare_topic(&self, target: &Target, topic: &Topic) -> Result<(), Failure> {
        let _permit = self.copies.acquire().await;
        let Some(ends) = target.receipt::<Vec<PartitionEnd>>(&topic.id.to_string()).await? else {
            self.note_newer([format!("topic `{}`", topic.name)]);
            return Ok(());
        };

        let retention_ms = self.retention_ms(topic);
        if self.options.retention_ms.is_some() && ends.iter().any(|it| it.retention_ms != retention_ms) {
            self.note_problem(format!(
                "topic `{}`: an earlier run has restored it with another retention, so --config has no effect. Omit \
                 the flag, and use `yeoul configs`",
                topic.name
            ));
        }

        if self.options.newest && ends.iter().any(|it| it.moment_ms.is_some()) {
            self.note_problem(format!(
                "topic `{}`: an earlier run has restored it to one moment, so --newest has no effect. Restore into an \
                 empty cluster, or omit the flag",
                topic.name
            ));
            return Ok(());
        }

        if ends.iter().any(|it| it.moment_ms.is_some() && it.moment_ms != self.moment_ms()) {
            self.note_newer([format!("the restore point of topic `{}`", topic.name)]);
            return Ok(());
        }

        for (number, _) in topic.partitions() {
            let end = ends.get(number as usize);
            if end.is_some_and(|it| it.moment_ms.is_some()) {
                continue;
            }
            let seen = end.map_or(0, PartitionEnd::seen_end);
            if partition::stored_end(self, topic, number).await? > seen {
                self.note_newer([format!("records of {}-{number} from offset {seen}", topic.name)]);
            }
        }
        Ok(())
    }

    /// Returns the request for a topic without records, with the retention of `--config`.
    fn topic_request(&self, topic: &Topic) -> RestoreTierRequest {
        let mut request = self.source.request(topic);
        if let Some(ms) = self.options.retention_ms {
            retention::raise(&mut request, ms, self.source.backup.time_ms);
        }
        request
    }

    fn retention_ms(&self, topic: &Topic) -> Option<i64> {
        retention::of(&self.topic_request(topic).settings)
    }

    async fn store_if_complete(&self, target: &Target, receipt: &str) -> Result<(), Failure> {
        let report = self.report.borrow().clone();
        if report.problems.is_empty() { target.store_receipt(receipt, &report).await } else { Ok(()) }
    }

    async fn topics_and_groups(&self) -> Result<(), Failure> {
        // The offsets are read first, so that those of a live source are not ahead of the records.
        let (groups, damage) = self.source.offsets().await?;
        self.note_damage(self.source.damage.iter().cloned().chain(damage));

        let restore = async |topic: &Topic| match self.topic(topic, self.topic_request(topic)).await {
            Ok(ends) => self.report.borrow_mut().add_topic(&self.source, topic, ends),
            Err(failure) => self.note_problem(format!("topic `{}`: {failure}", topic.name)),
        };
        let (registry, others): (Vec<_>, Vec<_>) = self.source.topics().partition(|it| self.source.is_registry(it));
        stream::iter(others).for_each_concurrent(PARALLEL_TOPICS, restore).await;

        // A live source can have registered schemas during the copy.
        self.note_damage(self.schemas().await?.into_iter());
        for topic in registry.iter() {
            self.report.borrow_mut().add_registry(topic);
        }
        self.report.borrow_mut().partitions.sort();

        self.judge_moment().await?;
        let usage = Usage::of(&self.source.image, &groups);
        let share_groups = self.source.point().map(|it| it.share_groups.clone()).unwrap_or_default();
        let resets = self.all_groups(groups, share_groups).await?;

        let recreated = self.recreated().await?;
        let users = self.present_users().await;

        let mut report = self.report.borrow_mut();
        report.note_present_users(&users);
        report.warn_of_retention();

        let flags = &self.options.cluster_flags();
        if recreated.is_empty() && resets.is_empty() {
            report.steps = steps::for_applications(&usage, report.is_at_moment(), flags);
            report.steps.extend(self.step_for_tables());
            report.steps.extend(steps::for_passwords(&self.source.backup.omitted, &users, flags));
            report.steps.extend(steps::for_kept(&self.source, &(self.options.store_flags(&self.source) + flags)));
        } else {
            report.steps = steps::for_early_clients(&recreated, resets, flags);
        }
        Ok(())
    }

    fn step_for_tables(&self) -> Option<Step> {
        let new_id = self.target.as_ref().map_or("NEW_CLUSTER_ID", Target::cluster_id);
        steps::for_tables(&self.source.image, Some(new_id).filter(|id| *id != self.source.cluster_id))
    }

    /// Returns no user after an error. The advice then names all, and `users add` refuses those that exist.
    async fn present_users(&self) -> Vec<String> {
        let Some(target) = &self.target else { return Vec::new() };
        let users = target::retry(&target.cluster, async |cluster| cluster.describe_scram_users(None).await).await;
        users.unwrap_or_default().into_iter().map(|user| user.name).collect()
    }

    /// Returns the names of the backup's topics that other topics have in the new cluster.
    async fn recreated(&self) -> Result<BTreeSet<String>, Failure> {
        let Some(target) = &self.target else { return Ok(BTreeSet::new()) };
        let present = target::retry(&target.cluster, async |cluster| cluster.topics().await).await?;
        let ids = BTreeMap::from_iter(present.iter().map(|it| (it.name.as_deref(), it.topic_id)));
        let is_taken = |old: &&Topic| ids.get(&Some(&*old.name)).is_some_and(|id| *id != old.id);
        let topics = self.source.topics().filter(|it| !self.source.is_registry(it));
        Ok(topics.filter(is_taken).map(|it| it.name.to_string()).collect())
    }

    async fn topic(&self, topic: &Topic, request: RestoreTierRequest) -> Result<Vec<PartitionEnd>, Failure> {
        let Some(target) = &self.target else { return Ok(self.partitions(topic).await?.1) };

        let receipt = topic.id.to_string();
        let found = target.send(RestoreTierRequest { validate_only: true, ..request.clone() }).await?;
        if found.replication_factor < request.replication_factor {
            self.report.borrow_mut().missing.push(format!(
                "replicas of topic `{}`: it had {}, and this cluster has room for {}",
                topic.name, request.replication_factor, found.replication_factor
            ));
        }

        if !found.was_restored {
            let (partitions, ends) = self.partitions(topic).await?;
            // The receipt precedes the topic, so that a topic without one cannot be from this backup.
            target.store_receipt(&receipt, &ends).await?;
            let settings = source::limit_growth(request.settings, &ends);
            target.send(RestoreTierRequest { partitions, settings, ..request }).await?;
        }

        let ends: Option<Vec<_>> = target.receipt(&receipt).await?;
        let ends =
            ends.ok_or_else(|| Failure::refused("the cluster already has this topic, but not from this backup"))?;
        if found.was_restored {
            self.compare_topic(target, topic).await?;
        }

        for erasure in self.source.erasures(topic) {
            let erasure = protocol::metadata_record::encode(&erasure.into(), 0).map_err(Failure::refused)?;
            target.send(RestoreTierRequest { erasure, ..Default::default() }).await?;
        }
        target.await_leaders(&self.source.image, topic, &ends).await?;
        Ok(ends)
    }

    /// Copies the records of a topic. A topic without a copy has no ends.
    async fn partitions(&self, topic: &Topic) -> Result<(Vec<RestoredPartition>, Vec<PartitionEnd>), Failure> {
        if self.source.image.tiers.generation(topic.id).is_none() {
            return Ok((self.source.request(topic).partitions, Vec::new()));
        }

        let copies = try_join_all(topic.partitions().map(|(number, _)| partition::copy(self, topic, number))).await?;

        // Missing objects and tail backups count only if the store is still there.
        self.source.check_presence().await?;
        for partition::Copied { end, damage, .. } in &copies {
            self.note_damage(
                damage.iter().map(|reason| format!("records of {}-{}: {reason}", end.topic, end.partition)),
            );
        }

        if self.target.is_some() && !self.options.accept_loss && copies.iter().any(|it| !it.damage.is_empty()) {
            return Err(Failure::refused(
                "its copy is damaged or unfinished, so it was not created. Repair the store, or add --accept-data-loss. A \
                 compacted topic can then lack keys, and have old values or deleted keys",
            ));
        }
        Ok(copies.into_iter().map(|it| (it.partition, it.end)).unzip())
    }

    fn note_problem(&self, problem: String) {
        self.report.borrow_mut().problems.push(problem);
    }

    fn warn(&self, warning: String) {
        self.report.borrow_mut().warnings.push(warning);
    }

    fn note_newer(&self, parts: impl IntoIterator<Item = String>) {
        let advice = "the backup has changed since an earlier run. Restore into an empty cluster, or keep the earlier \
            state with --accept-data-loss";
        self.note_damage(parts.into_iter().map(|part| format!("{part}: {advice}")));
    }

    fn note_damage(&self, damage: impl Iterator<Item = String>) {
        let report = &mut *self.report.borrow_mut();
        let list = if self.options.accept_loss { &mut report.missing } else { &mut report.problems };
        list.extend(damage);
    }
}

/// Lifts the bar of a cluster that has seen another owner of its store, or is behind it. Unless `executes`, it only
/// asks. Returns the store's address, and whether the cluster was barred.
pub async fn claim_store(cluster: &Cluster, executes: bool) -> Result<(String, bool), Failure> {
    let request = RestoreTierRequest { claims_store: true, validate_only: !executes, ..Default::default() };
    let response = target::send(cluster, &request).await?;
    Ok((response.url, response.was_barred))
}
