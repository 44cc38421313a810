//! The table of a topic together with its error table.

mod erasing;
#[cfg(test)]
mod tests;
mod upserting;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use client::now_ms;
use columns::property::{CLUSTER_ID, COMPLETE_AS_OF, ERROR_ROWS, PROFILE};
use tracing::{info, warn};

use super::Shared;
use super::merges::Merges;
use crate::error::{LakeError, Result};
use crate::iceberg::manifest::DataFile;
use crate::iceberg::metadata::{Maintenance, Metadata, Position, Progress};
use crate::iceberg::partition::{Partition, Period};
use crate::iceberg::schema::Schema;
use crate::reader::{Cursor, Fingerprints, Topic};
use crate::rows::admission::Admission;
use crate::rows::evolution::{Columns, STATE};
use crate::rows::file::FileWriter;
use crate::rows::{self, Converted, Row, partitioning};
use crate::settings::{Format, Settings};
use crate::store::Store;
use crate::table::marks::{self, Marks};
use crate::table::{Table, expiry};
use crate::writer::{Version, Writer, newest_version, read_data_file};
use upserting::Upserts;

/// The property with [`Fingerprints`] as JSON.
pub const FINGERPRINTS: &str = "yeoul.fingerprints";
/// The number of files that can take more rows. Each has buffers.
const OPEN_FILES_MAX: usize = 32;

/// The two tables of a topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Records,
    Errors,
}

impl Kind {
    /// Returns the folder with all tables of this kind.
    pub fn folder(self, store: &Store) -> String {
        format!("{}/{}", store.location(), if self == Kind::Records { "topics" } else { "errors" })
    }

    pub fn location(self, store: &Store, topic: &str) -> String {
        format!("{}/{topic}", self.folder(store))
    }
}

/// A table with its upkeep.
struct Maintained {
    kind: Kind,
    writer: Writer,
    merges: Merges,
    columns: Columns,
    marks: Marks,
    upserts: Option<Upserts>,
    /// Whether the settings name another mode than the rows have.
    ignores_mode: bool,
    /// Whether the declarations or the state of upserts have changed since the last commit.
    has_new_properties: bool,
    /// The converted rows of the next commit: complete files, and files with the current schema that can take more
    /// rows.
    staged: Vec<DataFile>,
    open: BTreeMap<Partition, FileWriter>,
}

impl Maintained {
    async fn open(store: &Store, kind: Kind, topic: &str, maintenance: Maintenance) -> Result<Maintained> {
        let schema = if kind == Kind::Records { Schema::of_records() } else { Schema::of_errors() };
        let writer = Writer::open(store, kind.location(store, topic), schema, maintenance, now_ms()).await?;
        let metadata = &writer.table.metadata;
        let columns = if metadata.properties.contains_key(STATE) {
            Columns::load(&metadata.properties).ok_or_else(|| LakeError::Unreadable(writer.version().file.clone()))?
        } else {
            Columns { last_id: metadata.last_column_id, ..Columns::default() }
        };
        Ok(Maintained {
            kind,
            marks: marks::load(metadata),
            upserts: if columns.is_upsert { Some(Upserts::open(&writer).await?) } else { None },
            ignores_mode: false,
            writer,
            merges: Merges::default(),
            columns,
            has_new_properties: false,
            staged: Vec::new(),
            open: BTreeMap::new(),
        })
    }

    /// Whether the lake maintains the table.
    fn is_own(&self) -> bool {
        self.writer.table.metadata.maintenance() == Maintenance::Lake
    }

    /// Fails if the next commit needs maintenance that the lake must leave to another program.
    fn check_maintenance(&self, settings: &Settings) -> Result<()> {
        if self.is_own() {
            return Ok(());
        }

        let why = match self.columns.hidden().next() {
            Some(hidden) => {
                format!(
                    "the column `{}` must widen. Declare its present type in yeoul.table.columns",
                    hidden.column.name
                )
            }
            None if self.columns.hides_value => "the column `_value` must become binary. Remove the setting".to_owned(),
            None if self.columns.is_upsert => "it is an upsert table. Remove the setting".to_owned(),
            None if settings.retention_ms.is_some() => "also yeoul.table.retention.ms. Remove one of them".to_owned(),
            None => return Ok(()),
        };
        Err(LakeError::NeedsMaintenance(why))
    }

    /// Applies the declarations, and converts rows for the next commit.
    async fn stage(&mut self, mut rows: &mut [Row], settings: &Settings, has_errors: bool) -> Result<()> {
        self.has_new_properties |= self.columns.declarations != settings.declarations;
        self.apply_mode(settings);
        self.columns.declare(&settings.declarations);
        self.update_schema()?;

        while !rows.is_empty() {
            let converted =
                rows::convert(self.writer.table.metadata.schema(), &mut self.columns, settings, has_errors, rows);
            self.set_schema(converted.schema.clone())?;
            rows = &mut rows[converted.consumed..];
            if let Some(upserts) = &mut self.upserts {
                let may_be_debezium = !self.columns.profile.keeps_envelopes;
                self.staged.extend(upserts.stage(converted, may_be_debezium, &mut self.writer).await?);
            } else if converted.group.rows > 0 {
                self.append(converted, settings.period)?;
            }
        }
        Ok(())
    }

    /// Adds rows to the files of their partitions.
    fn append(&mut self, new: Converted, period: Option<Period>) -> Result<()> {
        let specs = &mut self.writer.table.metadata.specs;
        specs.default_spec_id = specs.find_or_add(period).spec_id;

        let files = self.writer.table.files().count() + self.staged.len();
        for (partition, group) in partitioning::split(new.group, &new.schema, period, files) {
            if partition.period != period {
                self.columns.warn_once(partitioning::SCATTERED.to_owned());
            }
            let mut file = match self.open.remove(&partition) {
                Some(file) => file,
                None => FileWriter::new(&new.schema)?,
            };
            file.write(&group)?;
            if self.open.len() >= OPEN_FILES_MAX {
                self.close_files()?;
            }
            self.open.insert(partition, file);
        }
        Ok(())
    }

    fn update_schema(&mut self) -> Result<()> {
        self.set_schema(self.columns.schema(self.writer.table.metadata.schema()))
    }

    fn set_schema(&mut self, schema: Schema) -> Result<()> {
        if schema.fields != self.writer.table.metadata.schema().fields {
            self.close_files()?;
        }
        self.writer.table.metadata.last_column_id = self.columns.last_id;
        self.writer.table.set_schema(schema);
        Ok(())
    }

    fn close_files(&mut self) -> Result<()> {
        for (partition, file) in std::mem::take(&mut self.open) {
            self.staged.push(DataFile { partition, ..self.writer.add_file(file)? });
        }
        Ok(())
    }

    fn needs_upkeep(&self, settings: &Settings) -> bool {
        let table = &self.writer.table;
        let now_ms = now_ms();
        self.merges.has_finished()
            || self.has_new_properties
            || (self.is_own() && expiry::is_due(&table.metadata.snapshots, now_ms))
            || !self.outdated_files(settings, now_ms).is_empty()
    }

    /// Commits finished merges, retention and new files together.
    async fn commit(&mut self, progress: Progress, settings: &Settings) -> Result<()> {
        self.close_files()?;
        self.upsert(&progress, now_ms())?;
        let files = std::mem::take(&mut self.staged);

        let now_ms = now_ms();
        self.apply_merges(now_ms)?;
        let outdated = self.outdated_files(settings, now_ms);
        if !outdated.is_empty() {
            self.writer.change(|table| table.delete(&outdated, now_ms));
        }
        if !files.is_empty() || has_advanced(&self.writer.table.progress(), &progress) {
            self.writer.change(|table| table.append(files, progress, now_ms));
        }

        self.commit_columns(now_ms).await
    }

    /// The finished merges share a snapshot, because each snapshot rewrites manifests.
    fn apply_merges(&mut self, now_ms: i64) -> Result<()> {
        let finished = self.merges.take_finished();
        if finished.is_empty() {
            return Ok(());
        }

        if let Some(upserts) = &mut self.upserts {
            upserts.replace(&finished, &mut self.writer)?;
        }

        let merges = Vec::from_iter(finished.iter().map(|it| (&it.inputs[..], &it.file)));
        let applied = self.writer.change(|table| table.replace(&merges, now_ms));
        for (merged, is_applied) in finished.into_iter().zip(applied) {
            if is_applied {
                self.columns.count(merged.misfits);
            }
        }
        self.log_progress();
        Ok(())
    }

    /// Ends a commit with the state of the columns, and publishes those that all files have.
    async fn commit_columns(&mut self, now_ms: i64) -> Result<()> {
        self.save_mode();
        let Table { manifests, metadata, .. } = &mut self.writer.table;
        let manifests = manifests.iter().filter(|manifest| !manifest.lists_deletes);
        let files = Vec::from_iter(manifests.flat_map(|manifest| &manifest.files).map(|file| &**file));
        let published = self.columns.publish(&files);
        self.columns.save(&files, &mut metadata.properties);

        self.update_schema()?;
        self.writer.change(|table| table.apply_schema(now_ms));
        if !published.is_empty() {
            self.writer.table.expire_history();
        }

        self.has_new_properties = false;
        for warning in self.columns.warnings.drain(..) {
            warn!("{warning}");
        }
        self.writer.commit(now_ms).await?;
        for name in published.iter() {
            info!("the column `{name}` is rewritten, and queries can use it");
        }
        Ok(())
    }

    fn log_progress(&self) {
        let needs_rewrite = self.columns.needs_rewrite();
        let left = self.writer.table.files().filter(|file| needs_rewrite(file)).count();
        if left > 0 {
            info!("files to rewrite until all columns are available: {left}");
        }
    }
}

/// A topic of another cluster would look like a topic that was created again, and each switch would repeat all rows.
pub fn check_cluster(metadata: &Metadata, cluster_id: &str) -> Result<()> {
    match metadata.properties.get(CLUSTER_ID) {
        Some(stored) if stored != cluster_id => {
            let topic = metadata.location.rsplit('/').next().unwrap_or_default().to_owned();
            Err(LakeError::OtherCluster { topic, stored: stored.clone(), connected: cluster_id.to_owned() })
        }
        _ => Ok(()),
    }
}

/// Refuses the tables of unreleased builds. Their profile does not cover all rows, so a new column could lack values.
fn check_profile(metadata: &Metadata, topic: &str) -> Result<()> {
    let parsed = |key: &str| serde_json::from_str::<serde_json::Value>(metadata.properties.get(key)?).ok();
    let has_files = metadata.snapshot().is_some_and(|snapshot| snapshot.summary.total_data_files > 0);
    let is_missing = has_files && !metadata.properties.contains_key(STATE);
    let is_unfinished = parsed(STATE).is_some_and(|state| state["needs_scan"] == true);
    let lacks_schemas =
        parsed(PROFILE).is_some_and(|it| it["writers"].is_null() || it["writers"]["unfilled"].is_array());
    if is_missing || is_unfinished || lacks_schemas {
        return Err(LakeError::Unreleased(topic.to_owned()));
    }
    Ok(())
}

/// Refuses the progress of unreleased builds. With it, the lake could miss reused offsets, or delete the only copy of
/// a lost record.
fn check_progress(metadata: &Metadata, topic: &str) -> Result<()> {
    let Some(snapshot) = metadata.snapshot() else { return Ok(()) };
    let progress = &snapshot.summary.progress;
    let lacks_timestamps = progress.partitions.keys().any(|partition| !progress.timestamps_max.contains_key(partition));
    let lacks_losses = progress.truncated_offsets > 0 && progress.losses.is_empty();
    if lacks_timestamps || lacks_losses {
        return Err(LakeError::Unreleased(topic.to_owned()));
    }
    Ok(())
}

/// Returns `None` for a damaged file, which must not stop the table.
async fn read_for_scan(store: &Store, file: &DataFile) -> Result<Option<Bytes>> {
    match read_data_file(store, &file.path).await {
        Err(error @ LakeError::Damaged(_)) => {
            warn!("{error}");
            Ok(None)
        }
        content => content.map(Some),
    }
}

fn has_advanced(committed: &Progress, read: &Progress) -> bool {
    !read.partitions.is_empty() && committed != read
}

pub struct Tables {
    shared: Arc<Shared>,
    topic: String,
    records: Maintained,
    /// The first unreadable record creates this table.
    errors: Option<Maintained>,
    /// Whether the cursor can have the checksum of an erased record.
    has_erased: bool,
}

impl Tables {
    /// Takes over the tables of a topic, and their maintenance.
    pub async fn open(shared: Arc<Shared>, source: &Topic) -> Result<Tables> {
        Tables::open_with(shared, source, Maintenance::Lake).await
    }

    pub async fn open_with(shared: Arc<Shared>, source: &Topic, maintenance: Maintenance) -> Result<Tables> {
        let store = &shared.store;
        let topic = &source.name;
        // The first check leaves the other cluster's writer undisturbed. The second check sees a commit in between.
        if let Some(stored) = newest_version(store, &Kind::Records.location(store, topic)).await? {
            check_cluster(&stored.metadata, &source.cluster_id)?;
            check_profile(&stored.metadata, topic)?;
            check_progress(&stored.metadata, topic)?;
        }
        // Otherwise, each attempt would add a commit to the topic's table while the error table is paused.
        newest_version(store, &Kind::Errors.location(store, topic)).await?;

        let mut records = Maintained::open(store, Kind::Records, topic, maintenance).await?;
        check_cluster(&records.writer.table.metadata, &source.cluster_id)?;
        records.writer.table.metadata.properties.insert(CLUSTER_ID.to_owned(), source.cluster_id.clone());

        let errors = match newest_version(store, &Kind::Errors.location(store, topic)).await? {
            None => None,
            Some(_) => Some(Maintained::open(store, Kind::Errors, topic, maintenance).await?),
        };
        Ok(Tables { shared, topic: topic.to_owned(), records, errors, has_erased: false })
    }

    /// Completes the profile if new declarations can name a field that it has omitted.
    async fn admit(&mut self, declarations: &str) -> Result<()> {
        let Some(admission) = Admission::begin(&mut self.records.columns, declarations) else { return Ok(()) };

        warn!("the table gets new rows after the lake has searched all its files for the newly declared fields");
        self.write_throttled().await?;
        let Maintained { writer, staged, columns, .. } = &mut self.records;
        for file in writer.table.files().map(|file| &**file).chain(&*staged) {
            let _permit = self.shared.large_merges.acquire().await;
            if let Some(content) = read_for_scan(&self.shared.store, file).await? {
                admission.scan(columns, content)?;
            }
        }
        Ok(())
    }

    /// Returns the number of rows in the error table, if the property of the topic's table differs.
    fn changed_error_rows(&self) -> Option<i64> {
        let count: i64 = self.errors.iter().flat_map(|errors| errors.writer.table.files()).map(|file| file.rows).sum();
        let stored =
            self.records.writer.table.metadata.properties.get(ERROR_ROWS).and_then(|it| it.parse::<i64>().ok());
        (stored.unwrap_or(0) != count).then_some(count)
    }

    /// Whether new rows need no schemas.
    pub fn stays_raw(&self, settings: &Settings) -> bool {
        self.records.columns.stays_raw(settings)
    }

    pub fn is_widening(&self) -> bool {
        self.records.columns.hidden().next().is_some() || self.records.columns.hides_value
    }

    pub fn is_upsert(&self) -> bool {
        self.records.upserts.is_some()
    }

    /// Commits that the table belongs to this cluster.
    pub async fn change_cluster(&mut self, cluster_id: &str) -> Result<()> {
        self.set_property(CLUSTER_ID, cluster_id.to_owned());
        self.commit(&self.progress(), &Settings::default()).await
    }

    /// Pauses the table if it has the rows of another topic with the same name. Erasures still reach these rows.
    pub async fn pause_if_recreated(&mut self, topic_id: String, settings: &Settings) -> Result<()> {
        let mut progress = self.progress();
        let lineage = settings.first_topic_id.as_ref().unwrap_or(&topic_id);
        let is_empty = self.each().all(|table| table.writer.table.files().next().is_none());
        // The error table commits first, so after a crash it can have rows before any progress is stored.
        if is_empty || progress.partitions.is_empty() || progress.topic_id == topic_id || progress.admits(lineage) {
            return Ok(());
        }

        // The settings of the new topic must not delete rows of the earlier one.
        progress.successor = Some(lineage.clone());
        self.commit(&progress, &Settings::default()).await?;
        if self.needs_erasing() {
            self.erase_without_reader().await?;
        }
        Err(LakeError::EarlierTopic)
    }

    pub fn progress(&self) -> Progress {
        self.records.writer.table.progress()
    }

    /// Whether a commit of this progress would change the table.
    pub fn lacks(&self, progress: &Progress) -> bool {
        has_advanced(&self.progress(), progress)
    }

    pub fn version(&self, kind: Kind) -> Option<Arc<Version>> {
        let table = if kind == Kind::Records { Some(&self.records) } else { self.errors.as_ref() };
        table.map(|table| table.writer.version())
    }

    /// Sets a property of the topic's table with the next commit.
    pub fn set_property(&mut self, key: &str, value: String) {
        self.records.writer.table.metadata.properties.insert(key.to_owned(), value);
    }

    /// Returns the cursor that continues the table with this topic.
    pub fn cursor(&self, topic_id: String, first_topic_id: Option<String>) -> Cursor {
        let mut cursor = Cursor::new(self.progress(), 0);
        cursor.fingerprints = self.fingerprints();
        cursor.was_complete = self.was_complete();
        cursor.follow(topic_id, first_topic_id, self.is_upsert());
        cursor
    }

    /// Returns the stored `yeoul.complete-as-of` in milliseconds since 1970.
    pub fn complete_as_of_ms(&self) -> Option<i64> {
        let text = self.records.writer.table.metadata.properties.get(COMPLETE_AS_OF)?;
        Some(chrono::DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis())
    }

    pub fn was_complete(&self) -> bool {
        self.records.writer.table.metadata.properties.contains_key(COMPLETE_AS_OF)
    }

    pub fn fingerprints(&self) -> Fingerprints {
        let stored = self.records.writer.table.metadata.properties.get(FINGERPRINTS);
        stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Stores the fingerprints with the next commit. After an erasure, it first removes their checksums.
    pub fn set_fingerprints(&mut self, fingerprints: &mut Fingerprints) {
        if std::mem::take(&mut self.has_erased) {
            fingerprints.forget_checksums();
        }
        self.set_property(FINGERPRINTS, fingerprints.to_json());
    }

    fn each(&self) -> impl Iterator<Item = &Maintained> {
        std::iter::once(&self.records).chain(&self.errors)
    }

    pub fn needs_upkeep(&self, settings: &Settings) -> bool {
        self.records.columns.declarations != settings.declarations
            || self.changed_error_rows().is_some()
            || self.each().any(|table| table.needs_upkeep(settings))
    }

    /// Fails if the tables were dropped, or have changed in an external catalog.
    pub async fn check_exist(&self) -> Result<()> {
        for table in self.each() {
            table.writer.check_exists().await?;
        }
        Ok(())
    }

    /// Lets the process end without waiting for the merges.
    pub fn detach_merges(&mut self) {
        for table in self.errors.iter_mut().chain([&mut self.records]) {
            table.merges.detach();
        }
    }

    pub fn is_merging(&self) -> bool {
        self.each().any(|table| table.merges.is_running())
    }

    /// Converts rows for the next commit. The error table commits at once, so that a crash before that commit loses no
    /// error.
    pub async fn stage(&mut self, mut rows: Vec<Row>, topic_id: &str, settings: &Settings) -> Result<()> {
        self.admit(&settings.declarations).await?;

        let count = rows.len();
        self.filter(&mut rows, topic_id);
        self.has_erased |= rows.len() < count;

        // A query of an idle topic must not wait for the conversions of other topics.
        let permit = if rows.is_empty() { None } else { Some(self.shared.conversions.acquire().await) };
        self.records.stage(&mut rows, settings, self.errors.is_some()).await?;
        drop(permit);
        self.records.check_maintenance(settings)?;

        rows.retain(|row| row.error.is_some());
        self.commit_errors(rows, topic_id, settings).await
    }

    /// Returns the size of the Parquet that waits for a commit.
    pub fn staged_bytes(&self) -> usize {
        let Maintained { staged, open, .. } = &self.records;
        staged.iter().map(|file| file.bytes as usize).chain(open.values().map(FileWriter::bytes)).sum()
    }

    /// Writes the staged rows before their commit, at a rate that suits a broker on the same disk.
    pub async fn write_throttled(&mut self) -> Result<()> {
        self.records.close_files()?;
        self.records.writer.write_throttled().await
    }

    /// Commits the staged rows and the progress after them.
    pub async fn commit(&mut self, progress: &Progress, settings: &Settings) -> Result<()> {
        if let Some(count) = self.changed_error_rows() {
            self.set_property(ERROR_ROWS, count.to_string());
        }
        self.records.commit(progress.clone(), settings).await
    }

    async fn commit_errors(&mut self, mut rows: Vec<Row>, topic_id: &str, settings: &Settings) -> Result<()> {
        if self.errors.is_none() && !rows.is_empty() {
            warn!("some records cannot become rows. The table `{}.errors` has these records", self.topic);
            self.errors =
                Some(Maintained::open(&self.shared.store, Kind::Errors, &self.topic, settings.maintenance).await?);
        }

        let Some(errors) = &mut self.errors else { return Ok(()) };
        let mut progress = errors.writer.table.progress();
        follow_truncations(&mut progress, &self.records.writer.table.progress());
        rows.retain(|row| advance(&mut progress, topic_id, row));
        if rows.is_empty() && !errors.needs_upkeep(settings) {
            return Ok(());
        }

        errors.stage(&mut rows, &Settings { format: Format::Raw, ..Settings::default() }, true).await?;
        errors.commit(progress, settings).await
    }

    /// Starts merges and deletes old files.
    pub async fn maintain(&mut self) -> Result<()> {
        for table in std::iter::once(&mut self.records).chain(&mut self.errors) {
            let deletes = table.upserts.as_ref().map(|upserts| &upserts.deletes);
            if table.is_own() {
                table.merges.start(&mut table.writer.table, &table.columns, deletes, &self.shared)?;
            }
            table.writer.collect_garbage(now_ms()).await?;
        }
        Ok(())
    }
}

/// Lets the error table take records with reused offsets.
fn follow_truncations(errors: &mut Progress, records: &Progress) {
    if errors.truncated_offsets != records.truncated_offsets {
        errors.truncated_offsets = records.truncated_offsets;
        errors.partitions.retain(|partition, _| records.losses.last(*partition).is_none());
    }
}

/// Moves the error table's progress past a row. Returns false if the table has the row from before a crash.
fn advance(progress: &mut Progress, topic_id: &str, row: &Row) -> bool {
    if progress.topic_id != topic_id {
        let truncated_offsets = progress.truncated_offsets;
        *progress = Progress { topic_id: topic_id.to_owned(), truncated_offsets, ..Progress::default() };
    }

    let after = Position { epoch: row.epoch, offset: row.record.offset.saturating_add(1) };
    let timestamp_max = progress.timestamps_max.entry(row.partition).or_insert(row.record.timestamp);
    // A broker that starts from an old copy of its files repeats positions.
    let is_later = row.record.timestamp > *timestamp_max;
    *timestamp_max = row.record.timestamp.max(*timestamp_max);

    let is_new = is_later || progress.partitions.get(&row.partition).is_none_or(|known| after > *known);
    if is_new {
        progress.partitions.insert(row.partition, after);
    }
    is_new
}
