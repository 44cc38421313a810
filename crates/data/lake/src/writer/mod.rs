//! Reads a table from the store and commits to it.
//!
//! A commit writes its files, and then passes the commit point: `files` or `external`. That step fails if another
//! commit came first. A writer starts with an empty commit, so that the next commit of each earlier writer fails.

mod external;
mod files;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use columns::property::INCOMPLETE_REASON;
use futures::future::{TryFutureExt, try_join_all};
use host::{OsRandom, Random};

use crate::error::{LakeError, Result};
use crate::iceberg::manifest::{DataFile, Manifest, decode_list, encode_list};
use crate::iceberg::metadata::{Maintenance, Metadata, Snapshot};
use crate::iceberg::rest::Foreign;
use crate::iceberg::schema::Schema;
use crate::rows::Misfits;
use crate::rows::evolution::Columns;
use crate::rows::file::{FileWriter, is_intact};
use crate::store::Store;
use crate::table::Table;
use crate::table::marks::{self, Marks};
use crate::table::names::{self, Names};
use external::External;
pub use external::{Entry, check_own_files};
use files::Files;
pub use files::{dropped_version, has_table, stored_versions};

/// The number of files that a commit writes at a time.
const WRITES_MAX: usize = 32;
/// The number of files that are deleted between two commits, at most.
const DELETIONS_MAX: usize = 500;
/// The content of the newest metadata file, or of the claim, while a table is being dropped.
pub const TOMBSTONE: &str = r#"{"yeoul.dropped":true}"#;

/// A committed version of a table.
#[derive(Clone)]
pub struct Version {
    pub number: u64,
    /// The path of the metadata file.
    pub file: String,
    pub metadata: Metadata,
}

/// Returns the newest version of the table at a location, or `None` if there is no table.
pub async fn newest_version(store: &Store, location: &str) -> Result<Option<Version>> {
    match Entry::at(store, location) {
        Some(entry) => entry.newest_version().await,
        None => Files::list(store, location).await?.newest_version().await,
    }
}

async fn read<T>(store: &Store, path: &str, decode: impl FnOnce(&[u8]) -> Option<T>) -> Result<T> {
    decode(&store.get(path).await?).ok_or_else(|| LakeError::Unreadable(path.to_owned()))
}

async fn read_manifests(store: &Store, snapshot: Option<&Snapshot>) -> Result<Vec<Manifest>> {
    let Some(snapshot) = snapshot else { return Ok(Vec::new()) };
    let mut manifests = read(store, &snapshot.manifest_list, decode_list).await?;
    for manifest in &mut manifests {
        read(store, &manifest.path.clone(), |file| manifest.decode_entries(file)).await?;
    }

    // Avro does not notice missing blocks, and the next commit would lose their files.
    let data_files = manifests.iter().filter(|it| !it.lists_deletes).flat_map(|it| &it.files);
    if data_files.map(|file| file.rows).sum::<i64>() < snapshot.summary.total_records {
        return Err(LakeError::Unreadable(snapshot.manifest_list.clone()));
    }
    Ok(manifests)
}

/// The files that a table has used after a mark. They have no erased row, and a running query can still read them.
#[derive(Default)]
pub struct CleanFiles {
    marked: u64,
    paths: HashSet<String>,
}

/// Deletes the versions before the version of a mark, and the files up to that version that no snapshot uses.
/// A writer can continue. A repeated call leaves the files that an earlier call has found in use to that writer.
pub async fn delete_history(
    store: &Store,
    newest: &Metadata,
    stored: impl Iterator<Item = String>,
    marked: u64,
    clean: &mut CleanFiles,
) -> Result<()> {
    if clean.marked != marked {
        *clean = CleanFiles { marked, paths: HashSet::new() };
    }

    let is_old = |path: &str| names::written_for(path).is_some_and(|version| version <= marked);
    // If a later snapshot uses such a file, it has the file from the oldest snapshot.
    let oldest = newest.snapshots.first().map(|oldest| &**oldest);
    let manifests = read_manifests(store, oldest).await?;
    let files = manifests.iter().flat_map(|it| it.files.iter().map(|file| &file.path).chain([&it.path]));
    let used = files.chain(oldest.map(|oldest| &oldest.manifest_list));
    clean.paths.extend(used.filter(|path| is_old(path)).cloned());

    let (mut versions, mut unused): (Vec<_>, Vec<_>) = stored.partition(|path| names::version_of(path).is_some());
    // The check in `Files::commit` requires this order.
    versions.sort_by_key(|path| names::version_of(path));
    for path in versions.iter().filter(|path| names::version_of(path) < Some(marked)) {
        store.delete_durably([path]).await?;
    }

    unused.retain(|path| is_old(path) && !clean.paths.contains(path));
    store.delete_durably(&unused).await
}

/// The place that decides which commit is next.
enum CommitPoint {
    Files(Files),
    External(Box<External>),
}

impl CommitPoint {
    async fn open(store: &Store, location: &str, maintenance: Maintenance) -> Result<(CommitPoint, Option<Version>)> {
        if let Some(entry) = Entry::at(store, location) {
            let (external, version) = External::open(entry, maintenance).await?;
            return Ok((CommitPoint::External(external.into()), Some(version)));
        }
        if maintenance == Maintenance::External {
            return Err(LakeError::NeedsMaintenance("the built-in catalog is read-only. Set --catalog".to_owned()));
        }

        let (files, version) = Files::open(store, location).await?;
        Ok((CommitPoint::Files(files), version))
    }
}

/// The only writer of a table. After an error, drop it and open the table again.
pub struct Writer {
    store: Store,
    pub table: Table,
    point: CommitPoint,
    /// The path of the last commit's metadata file.
    file: String,
    /// The files that the next commit writes before the metadata file.
    unwritten: Vec<(String, Bytes)>,
}

impl Writer {
    /// Takes over the table at a location, or creates it with this schema.
    pub async fn open(
        store: &Store,
        location: String,
        schema: Schema,
        maintenance: Maintenance,
        now_ms: i64,
    ) -> Result<Writer> {
        let dropped = dropped_version(store, &location).await?;
        let (point, version) = CommitPoint::open(store, &location, maintenance).await?;
        let names = Names::new(location, OsRandom.next_u64(), version.as_ref().map_or(dropped, |it| it.number));
        let mut table = match version {
            None => Table::new(schema, names, random_uuid()),
            Some(Version { number: 0, metadata, .. }) => Table::new(schema, names, metadata.table_uuid),
            Some(Version { metadata, .. }) => {
                let manifests = read_manifests(store, metadata.snapshot()).await?;
                Table::resume(metadata, names, manifests)
            }
        };

        if maintenance == Maintenance::Lake && table.has_foreign_files() {
            return Err(Foreign::Files.into());
        }
        if table.metadata.maintenance() != maintenance {
            table.metadata.set_maintenance(maintenance);
            // Only with the lake's maintenance does a mark lead to the deletion of old files.
            marks::save(&Marks::new(), &mut table.metadata);
        }

        let mut writer = Writer { store: store.clone(), table, point, file: String::new(), unwritten: Vec::new() };
        // This empty commit fences the earlier writers.
        writer.commit(now_ms).await?;
        // A lake with the other kind of catalog can have created its table at the same time.
        stored_versions(store, writer.table.names.location()).await?;

        if maintenance == Maintenance::Lake {
            writer.find_garbage().await?;
        }
        Ok(writer)
    }

    async fn find_garbage(&mut self) -> Result<()> {
        let mut stored = Vec::new();
        for folder in [names::DATA, names::MANIFESTS, names::METADATA] {
            let folder = format!("{}/{folder}", self.table.names.location());
            self.store.delete_unfinished(&folder, |name| self.table.names.is_older(name));
            stored.extend(self.store.files(&folder).await?);
        }
        self.table.adopt_garbage(stored);
        Ok(())
    }

    /// Returns the table as the last commit left it. Call it only between commits.
    pub fn version(&self) -> Arc<Version> {
        let number = self.table.names.version();
        Arc::new(Version { number, file: self.file.clone(), metadata: self.table.metadata.clone() })
    }

    /// Returns a time after which the table has got no rows.
    pub fn changed_ms(&self) -> i64 {
        match &self.point {
            CommitPoint::Files(_) => self.table.metadata.snapshot().map_or(0, |snapshot| snapshot.timestamp_ms),
            CommitPoint::External(external) => external.changed_ms,
        }
    }

    /// Fails if the table was dropped, or has changed in an external catalog.
    pub async fn check_exists(&self) -> Result<()> {
        // An idle writer must notice the commit of `yeoul lake accept`.
        let has_loss = self.table.metadata.properties.contains_key(INCOMPLETE_REASON);
        match &self.point {
            CommitPoint::Files(files) if has_loss && files.has_successor().await => Err(LakeError::Conflict),
            CommitPoint::Files(files) => files.check(&self.table.metadata.table_uuid).await,
            CommitPoint::External(external) => external.check().await,
        }
    }

    /// Completes a data file, which the next commit writes.
    pub fn add_file(&mut self, file: FileWriter) -> Result<DataFile> {
        let encoded = file.finish(self.table.names.data_file())?;
        Ok(self.add_encoded(encoded))
    }

    pub fn add_encoded(&mut self, (content, file): (Bytes, DataFile)) -> DataFile {
        self.unwritten.push((file.path.clone(), content));
        file
    }

    /// Returns a Parquet file, also before its commit.
    pub async fn read_file(&self, path: &str) -> Result<Bytes> {
        match self.unwritten.iter().find(|(unwritten, _)| unwritten == path) {
            Some((_, content)) => Ok(content.clone()),
            None => read_data_file(&self.store, path).await,
        }
    }

    /// Runs a change that adds at most one snapshot, and encodes the snapshot's files for the next commit.
    pub fn change<T>(&mut self, change: impl FnOnce(&mut Table) -> T) -> T {
        let snapshots = self.table.metadata.snapshots.len();
        let result = change(&mut self.table);

        let Table { metadata, manifests, .. } = &mut self.table;
        for manifest in manifests.iter_mut().filter(|manifest| manifest.bytes == 0) {
            let content = manifest.encode(metadata.schema());
            manifest.bytes = content.len() as i64;
            self.unwritten.push((manifest.path.clone(), content.into()));
        }
        if let Some(new) = metadata.snapshots.get(snapshots) {
            self.unwritten.push((new.manifest_list.clone(), encode_list(new, manifests).into()));
        }
        result
    }

    /// Writes the completed data files at a rate that suits a broker on the same disk.
    /// Otherwise, the commit writes them at full speed.
    pub async fn write_throttled(&mut self) -> Result<()> {
        for (path, content) in std::mem::take(&mut self.unwritten) {
            self.store.put_throttled(&path, content).or_else(|error| self.explain(error)).await?;
        }
        Ok(())
    }

    /// A write fails if a successor deletes the unfinished file.
    async fn explain<T>(&self, error: LakeError) -> Result<T> {
        let has_successor = match &self.point {
            CommitPoint::Files(files) => files.has_successor().await,
            CommitPoint::External(external) => matches!(external.check().await, Err(LakeError::Conflict)),
        };
        Err(if has_successor { LakeError::Conflict } else { error })
    }

    /// Makes all changes since the last commit visible, atomically.
    pub async fn commit(&mut self, now_ms: i64) -> Result<()> {
        if let CommitPoint::External(external) = &mut self.point {
            match self.table.metadata.snapshot().filter(|head| external.lacks(head)) {
                Some(new) => external.changed_ms = new.timestamp_ms,
                // Only a new snapshot makes a catalog refuse the commits of other writers.
                None => self.change(|table| table.append(Vec::new(), table.progress(), now_ms)),
            }
        }

        // The files come first. Otherwise, a query could read a snapshot whose files are missing.
        for files in std::mem::take(&mut self.unwritten).chunks(WRITES_MAX) {
            let written = try_join_all(files.iter().map(|(path, content)| self.store.put(path, content.clone())));
            written.or_else(|error| self.explain(error)).await?;
        }

        let version = self.table.finish_commit(now_ms);
        self.file = match &mut self.point {
            CommitPoint::Files(files) => files.commit(version, &self.table.metadata).await?,
            CommitPoint::External(external) => external.commit(version, &self.table.metadata).await?,
        };
        Ok(())
    }

    /// Deletes some of the files that are no longer needed. Call it only between commits.
    pub async fn collect_garbage(&mut self, now_ms: i64) -> Result<()> {
        if let CommitPoint::Files(files) = &mut self.point {
            files.delete_old().await?;
        }

        let garbage = self.table.take_garbage(now_ms, DELETIONS_MAX);
        if garbage.is_empty() || self.table.metadata.maintenance() == Maintenance::External {
            return Ok(());
        }
        self.store.delete(&garbage).await
    }
}

/// Writes the rows of several data files to a new file, and fills the hidden columns. It holds one input in memory at a
/// time. `kept` is empty, or says for each row of each input whether it stays.
pub async fn merge(
    store: &Store,
    schema: &Schema,
    columns: &Columns,
    inputs: &[Arc<DataFile>],
    kept: &[Vec<bool>],
    path: String,
    is_cancelled: impl Fn() -> bool,
) -> Result<(DataFile, Misfits)> {
    let mut upload = store.upload(&path)?;
    let mut misfits = Misfits::new();
    let written = async {
        let mut file = FileWriter::new(schema)?;
        for (index, input) in inputs.iter().enumerate() {
            if is_cancelled() {
                return Err(LakeError::Cancelled);
            }
            let content = read_data_file(store, &input.path).await?;
            file.merge(&content, kept.get(index).map(Vec::as_slice), columns, &mut misfits)?;
            upload.put(file.take_bytes()).await?;
        }

        let (end, merged) = file.finish(path)?;
        upload.put(end).await?;
        let dropped = kept.iter().flatten().filter(|stays| !**stays).count() as i64;
        if merged.rows + dropped != inputs.iter().map(|input| input.rows).sum::<i64>() {
            return Err(io::Error::other("the files do not have the rows that their manifest lists").into());
        }
        Ok(merged)
    };

    let written: Result<DataFile> = written.await;
    match written {
        Ok(_) => upload.finish().await?,
        Err(_) => upload.abort().await,
    }
    Ok((written?, misfits))
}

/// A merge must not turn a damaged file into a valid file with wrong values.
pub async fn read_data_file(store: &Store, path: &str) -> Result<Bytes> {
    store.get_throttled(path).await?.filter(|file| is_intact(file)).ok_or_else(|| LakeError::Damaged(path.to_owned()))
}

/// Returns a UUID of version 4 in its usual text form.
fn random_uuid() -> String {
    let hex = format!("{:016x}{:016x}", OsRandom.next_u64(), OsRandom.next_u64());
    format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..])
}
