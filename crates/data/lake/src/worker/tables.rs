//! The table of a topic together with its error table.

use std::collections::BTreeMap;
use std::sync::Arc;

use tracing::warn;

use super::Shared;
use super::merges::Merges;
use crate::error::{LakeError, Result};
use crate::iceberg::manifest::DataFile;
use crate::iceberg::metadata::{Metadata, Position, Progress};
use crate::iceberg::schema::Schema;
use crate::reader::Topic;
use crate::rows::file::FileWriter;
use crate::rows::{self, Misfits, Row, inference};
use crate::settings::{Format, Settings};
use crate::store::Store;
use crate::table::expiry;
use crate::writer::{Version, Writer, newest_version, stored_versions};

/// The cluster whose topic the table contains.
const CLUSTER_ID: &str = "yeoul.cluster-id";
/// A JSON object with the number of values that did not fit each column.
const MISFITS: &str = "yeoul.misfits";
const REFILL: &str =
    "Then stop the lake and delete the table's folder, to fill it again from the records that the topic still has";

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

fn now_ms() -> i64 {
    chrono::Utc::now().timestamp_millis()
}

/// A table with its upkeep.
struct Maintained {
    writer: Writer,
    merges: Merges,
    /// The converted rows of the next commit: complete files, and a file with the current schema that can take more rows.
    staged: Vec<DataFile>,
    open: Option<FileWriter>,
}

impl Maintained {
    async fn open(store: &Store, kind: Kind, topic: &str) -> Result<Maintained> {
        let schema = if kind == Kind::Records { Schema::of_records() } else { Schema::of_errors() };
        let writer = Writer::open(store, kind.location(store, topic), schema, now_ms()).await?;
        Ok(Maintained { writer, merges: Merges::default(), staged: Vec::new(), open: None })
    }

    /// Converts rows for the next commit, and adds their new columns to the schema.
    fn stage(&mut self, mut rows: &mut [Row], settings: &Settings, has_errors: bool) -> Result<()> {
        while !rows.is_empty() {
            let converted = rows::convert(self.writer.table.metadata.schema(), settings, has_errors, rows);
            if converted.schema.fields != self.writer.table.metadata.schema().fields {
                self.close_file()?;
            }
            if converted.group.rows > 0 {
                let file = self.open.take().map_or_else(|| FileWriter::new(&converted.schema), Ok)?;
                self.open.insert(file).write(&converted.group)?;
            }
            self.writer.table.set_schema(converted.schema);
            count_misfits(&mut self.writer.table.metadata.properties, converted.misfits);
            rows = &mut rows[converted.consumed..];
        }
        Ok(())
    }

    fn close_file(&mut self) -> Result<()> {
        self.staged.extend(self.open.take().map(|file| self.writer.add_file(file)).transpose()?);
        Ok(())
    }

    fn needs_upkeep(&self, settings: &Settings) -> bool {
        let (table, now_ms) = (&self.writer.table, now_ms());
        self.merges.has_finished()
            || expiry::is_due(&table.metadata.snapshots, now_ms)
            || !table.outdated_files(settings.retention_ms, now_ms).is_empty()
    }

    /// Commits finished merges, retention and new files together.
    async fn commit(&mut self, progress: Progress, settings: &Settings) -> Result<()> {
        self.close_file()?;
        let (files, now_ms) = (std::mem::take(&mut self.staged), now_ms());
        for (inputs, merged) in self.merges.take_finished() {
            self.writer.change(|table| table.replace(&inputs, merged, now_ms));
        }
        let outdated = self.writer.table.outdated_files(settings.retention_ms, now_ms);
        if !outdated.is_empty() {
            self.writer.change(|table| table.delete(&outdated, now_ms));
        }
        if !files.is_empty() || has_advanced(&self.writer.table.progress(), &progress) {
            self.writer.change(|table| table.append(files, progress, now_ms));
        }
        self.writer.commit(now_ms).await
    }
}

/// Adds to the counts in the table's properties, and warns of the first misfit of each column.
fn count_misfits(properties: &mut BTreeMap<String, String>, new: Misfits) {
    if new.is_empty() {
        return;
    }
    let property = properties.entry(MISFITS.to_owned()).or_default();
    let mut counts: Misfits = serde_json::from_str(property).unwrap_or_default();
    for (column, count) in new {
        if !counts.contains_key(&column) {
            warn!(
                "some values do not fit the column `{column}`. It is null in these rows, so sums and filters miss them. \
                 `_rest` has the values. Declare a type in yeoul.table.columns, such as `{column}:double`. {REFILL}"
            );
        }
        let total = counts.entry(column).or_default();
        *total = total.saturating_add(count);
    }
    *property = serde_json::json!(counts).to_string();
}

/// A topic of another cluster would look like a topic that was created again, and each switch would repeat all rows.
fn check_cluster(metadata: &Metadata, topic: &Topic) -> Result<()> {
    match metadata.properties.get(CLUSTER_ID) {
        Some(stored) if *stored != topic.cluster_id => {
            Err(LakeError::OtherCluster { stored: stored.clone(), connected: topic.cluster_id.clone() })
        }
        _ => Ok(()),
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
    /// The declared columns that have another type in the table, and are not logged again.
    conflicts: Vec<String>,
}

impl Tables {
    /// Takes over the tables of a topic.
    pub async fn open(shared: Arc<Shared>, source: &Topic) -> Result<Tables> {
        let (store, topic) = (&shared.store, &source.name);
        // The first check leaves the other cluster's writer undisturbed. The second check sees a commit in between.
        if let Some(stored) = newest_version(store, &Kind::Records.location(store, topic)).await? {
            check_cluster(&stored.metadata, source)?;
        }
        let mut records = Maintained::open(store, Kind::Records, topic).await?;
        check_cluster(&records.writer.table.metadata, source)?;
        records.writer.table.metadata.properties.insert(CLUSTER_ID.to_owned(), source.cluster_id.clone());
        let errors = match stored_versions(store, &Kind::Errors.location(store, topic)).await?.is_empty() {
            true => None,
            false => Some(Maintained::open(store, Kind::Errors, topic).await?),
        };
        Ok(Tables { shared, topic: topic.to_owned(), records, errors, conflicts: Vec::new() })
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

    fn each(&self) -> impl Iterator<Item = &Maintained> {
        std::iter::once(&self.records).chain(&self.errors)
    }

    pub fn needs_upkeep(&self, settings: &Settings) -> bool {
        self.each().any(|table| table.needs_upkeep(settings))
    }

    pub fn is_merging(&self) -> bool {
        self.each().any(|table| table.merges.is_running())
    }

    /// Converts rows for the next commit. The error table commits at once, so that a crash before that commit loses no error.
    pub async fn stage(&mut self, mut rows: Vec<Row>, topic_id: &str, settings: &Settings) -> Result<()> {
        // A query of an idle topic must not wait for the conversions of other topics.
        if !rows.is_empty() {
            let _permit = self.shared.conversions.acquire().await;
            self.records.stage(&mut rows, settings, self.errors.is_some())?;
        }
        rows.retain(|row| row.error.is_some());
        self.commit_errors(rows, topic_id, settings).await
    }

    /// Returns the size of the Parquet that waits for a commit.
    pub fn staged_bytes(&self) -> usize {
        let Maintained { staged, open, .. } = &self.records;
        staged.iter().map(|file| file.bytes as usize).chain(open.as_ref().map(FileWriter::bytes)).sum()
    }

    /// Writes the staged rows before their commit, at a pace that suits a broker on the same disk.
    pub async fn write_paced(&mut self) -> Result<()> {
        self.records.close_file()?;
        self.records.writer.write_paced().await
    }

    /// Commits the staged rows and the progress after them.
    pub async fn commit(&mut self, progress: &Progress, settings: &Settings) -> Result<()> {
        self.records.commit(progress.clone(), settings).await
    }

    async fn commit_errors(&mut self, mut rows: Vec<Row>, topic_id: &str, settings: &Settings) -> Result<()> {
        if self.errors.is_none() && !rows.is_empty() {
            warn!("some values are not JSON objects. The table `{}.errors` has these records", self.topic);
            self.errors = Some(Maintained::open(&self.shared.store, Kind::Errors, &self.topic).await?);
        }
        let Some(errors) = &mut self.errors else { return Ok(()) };
        let mut progress = errors.writer.table.progress();
        rows.retain(|row| advance(&mut progress, topic_id, row));
        if rows.is_empty() && !errors.needs_upkeep(settings) {
            return Ok(());
        }
        errors.stage(&mut rows, &Settings { format: Format::Raw, ..Settings::default() }, true)?;
        errors.commit(progress, settings).await
    }

    /// Warns of declared types that come too late for their columns.
    pub fn check_declarations(&mut self, settings: &Settings) {
        let conflicts = inference::conflicts(self.records.writer.table.metadata.schema(), settings);
        for column in conflicts.iter().filter(|column| !self.conflicts.contains(column)) {
            warn!(
                "the column `{column}` exists with another type than in yeoul.table.columns, and cannot change. Check the setting. {REFILL}"
            );
        }
        self.conflicts = conflicts;
    }

    /// Starts merges and deletes old files.
    pub async fn maintain(&mut self) -> Result<()> {
        for table in std::iter::once(&mut self.records).chain(&mut self.errors) {
            table.merges.start(&mut table.writer.table, &self.shared)?;
            table.writer.collect_garbage(now_ms()).await?;
        }
        Ok(())
    }
}

/// Moves the error table's progress past a row. Returns false if the table has the row from before a crash.
fn advance(progress: &mut Progress, topic_id: &str, row: &Row) -> bool {
    if progress.topic_id != topic_id {
        *progress = Progress { topic_id: topic_id.to_owned(), ..Progress::default() };
    }
    let after = Position { epoch: row.epoch, offset: row.record.offset.saturating_add(1) };
    let is_new = progress.partitions.get(&row.partition).is_none_or(|known| after > *known);
    if is_new {
        progress.partitions.insert(row.partition, after);
    }
    is_new
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use protocol::Uuid;
    use protocol::records::Record;

    use super::*;

    fn row(offset: i64, value: &'static str) -> Row {
        let record = Record { offset, timestamp: -1, key: None, value: Some(value.into()), headers: Vec::new() };
        Row { partition: 0, epoch: 0, record, error: None }
    }

    #[tokio::test]
    async fn staged_rows_share_a_file_until_the_schema_grows_and_only_a_commit_stores_them() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(folder.path().to_str().unwrap()).unwrap();
        let (shared, settings) = (Arc::new(Shared::new(store, Duration::MAX, 1)), Settings::default());
        let topic = Topic { name: "t".into(), id: Uuid::default(), cluster_id: "c".into() };
        let rows_of = |table: &Maintained| Vec::from_iter(table.writer.table.files().map(|file| file.rows));
        // The first round ends like a crash, so the second round receives the same records.
        for commits in [false, true] {
            let mut tables = Tables::open(shared.clone(), &topic).await.unwrap();
            assert_eq!(rows_of(&tables.records), [0; 0]);
            for (offset, value) in (0..).zip([r#"{"a":1}"#, "broken", r#"{"a":2}"#, r#"{"b":3}"#]) {
                tables.stage(vec![row(offset, value)], "id", &settings).await.unwrap();
            }
            if commits {
                tables.commit(&Progress::default(), &settings).await.unwrap();
            }
        }
        let tables = Tables::open(shared, &topic).await.unwrap();
        assert_eq!(Vec::from_iter(tables.each().map(rows_of)), [vec![2, 1], vec![1]]);
    }
}
