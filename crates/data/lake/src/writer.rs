//! Reads a table from the store and commits to it.
//!
//! A commit creates the next metadata file, and fails if that file exists. A writer starts with an empty commit, so
//! that the next commit of each earlier writer fails.

#[cfg(test)]
mod tests;

use std::collections::{HashSet, VecDeque};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{TryFutureExt, try_join_all};
use tracing::warn;

use crate::error::{LakeError, Result};
use crate::iceberg::manifest::{DataFile, Manifest, decode_list, encode_list};
use crate::iceberg::metadata::{Metadata, Snapshot};
use crate::iceberg::schema::Schema;
use crate::rows::Misfits;
use crate::rows::evolution::Columns;
use crate::rows::file::{FileWriter, is_intact};
use crate::store::Store;
use crate::table::Table;
use crate::table::names::{self, Names};

/// The number of metadata files that a table keeps, for engines that have just read the version hint.
const VERSIONS_KEPT: usize = 100;
/// The number of files that are deleted between two commits, at most.
const DELETIONS_MAX: usize = 500;
/// The content of the newest metadata file while a table is being dropped.
pub const TOMBSTONE: &str = r#"{"yeoul.dropped":true}"#;

/// A committed version of a table.
#[derive(Clone)]
pub struct Version {
    pub number: u64,
    pub metadata: Metadata,
}

/// Returns the newest version of the table at a location, or `None` if there is no table.
pub async fn newest_version(store: &Store, location: &str) -> Result<Option<Version>> {
    match stored_versions(store, location).await?.last() {
        Some(number) => read_version(store, location, *number).await.map(Some),
        None => Ok(None),
    }
}

/// Returns the numbers of the metadata files in ascending order.
pub async fn stored_versions(store: &Store, location: &str) -> Result<Vec<u64>> {
    let files = store.files(&format!("{location}/{}", names::METADATA)).await?;
    let mut versions: Vec<u64> = files.iter().filter_map(|path| names::version_of(path)).collect();
    versions.sort_unstable();
    Ok(versions)
}

async fn read_version(store: &Store, location: &str, number: u64) -> Result<Version> {
    let decode = |file: &[u8]| if file == TOMBSTONE.as_bytes() { Some(None) } else { Metadata::decode(file).map(Some) };
    let metadata =
        read(store, &names::metadata_file(location, number), decode).await?.ok_or(LakeError::PartlyDropped)?;
    if metadata.location == location {
        Ok(Version { number, metadata })
    } else if metadata.location.eq_ignore_ascii_case(location) && !location.ends_with(topic_of(&metadata.location)) {
        Err(LakeError::OtherCase(metadata.location))
    } else {
        Err(LakeError::Moved(metadata.location))
    }
}

fn topic_of(location: &str) -> &str {
    location.rsplit('/').next().unwrap_or(location)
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
    Ok(manifests)
}

/// Deletes the versions before the version of a mark, and the files up to that version that no snapshot uses.
/// A writer can continue.
pub async fn delete_history(
    store: &Store,
    newest: &Metadata,
    stored: impl Iterator<Item = String>,
    marked: u64,
) -> Result<()> {
    // If a later snapshot uses such a file, it has the file from the oldest snapshot.
    let oldest = newest.snapshots.first().map(|oldest| &**oldest);
    let manifests = read_manifests(store, oldest).await?;
    let files = manifests.iter().flat_map(|it| it.files.iter().map(|file| &file.path).chain([&it.path]));
    let used: HashSet<&String> = files.chain(oldest.map(|oldest| &oldest.manifest_list)).collect();
    let (mut versions, mut unused): (Vec<_>, Vec<_>) = stored.partition(|path| names::version_of(path).is_some());
    // The check in `Writer::commit` requires this order.
    versions.sort_by_key(|path| names::version_of(path));
    for path in versions.iter().filter(|path| names::version_of(path) < Some(marked)) {
        store.delete_durably([path]).await?;
    }
    unused.retain(|path| names::written_for(path).is_some_and(|version| version <= marked) && !used.contains(path));
    store.delete_durably(&unused).await
}

/// The only writer of a table. After an error, drop it and open the table again.
pub struct Writer {
    store: Store,
    pub table: Table,
    /// The stored metadata files, in ascending order.
    versions: VecDeque<u64>,
    /// The ETag of the newest metadata file.
    e_tag: Option<String>,
    /// The files that the next commit writes before the metadata file.
    unwritten: Vec<(String, Bytes)>,
}

impl Writer {
    /// Takes over the table at a location, or creates it with this schema.
    pub async fn open(store: &Store, location: String, schema: Schema, now_ms: i64) -> Result<Writer> {
        let versions = stored_versions(store, &location).await?;
        let names = Names::new(location, random()?, versions.last().copied().unwrap_or(0));
        let table = match versions.last() {
            None => Table::new(schema, names, random_uuid()?),
            Some(number) => {
                let metadata = read_version(store, names.location(), *number).await?.metadata;
                let manifests = read_manifests(store, metadata.snapshot()).await?;
                Table::resume(metadata, names, manifests)
            }
        };
        let mut writer =
            Writer { store: store.clone(), table, versions: versions.into(), e_tag: None, unwritten: Vec::new() };
        writer.commit(now_ms).await?;
        writer.check_exclusion().await?;
        writer.find_garbage().await?;
        Ok(writer)
    }

    /// Some servers ignore the condition of a PUT. They then receive the same content a second time.
    async fn check_exclusion(&self) -> Result<()> {
        let Version { number, metadata } = &*self.version();
        let path = names::metadata_file(&metadata.location, *number);
        match self.store.create(&path, metadata.to_json().to_string().into()).await {
            Err(LakeError::Conflict) => Ok(()),
            created => created.map(|_| {
                warn!("the storage ignores conditional writes, so two lake processes would damage the table. Run only a single process");
            }),
        }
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
        Arc::new(Version { number: self.versions.back().copied().unwrap_or(0), metadata: self.table.metadata.clone() })
    }

    /// Fails if the table was dropped. A new table at the same location can have the same version.
    pub async fn check_exists(&self) -> Result<()> {
        let Metadata { location, table_uuid, .. } = &self.table.metadata;
        let path = names::metadata_file(location, self.versions.back().copied().unwrap_or(0));
        match self.store.get_changed(&path, self.e_tag.clone()).await {
            Ok(None) => Ok(()),
            Ok(Some(file)) if str::from_utf8(&file).is_ok_and(|text| text.contains(table_uuid)) => Ok(()),
            Ok(_) | Err(LakeError::Storage(object_store::Error::NotFound { .. })) => {
                let is_gone = stored_versions(&self.store, location).await?.is_empty();
                Err(if is_gone { LakeError::Dropped } else { LakeError::Conflict })
            }
            Err(error) => Err(error),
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
        let next = names::metadata_file(self.table.names.location(), self.versions.back().map_or(1, |last| last + 1));
        Err(if let Ok(true) = self.store.exists(&next).await { LakeError::Conflict } else { error })
    }

    /// Makes all changes since the last commit visible, atomically.
    pub async fn commit(&mut self, now_ms: i64) -> Result<()> {
        let store = &self.store;
        let unwritten = std::mem::take(&mut self.unwritten);
        let written = try_join_all(unwritten.iter().map(|(path, content)| store.put(path, content.clone())));
        written.or_else(|error| self.explain(error)).await?;
        let version = self.table.finish_commit(now_ms);
        let location = self.table.names.location();
        let path = names::metadata_file(location, version);
        self.e_tag = store.create(&path, self.table.metadata.to_json().to_string().into()).await?;
        // A writer that was suspended for long can create a version that its successor has already deleted.
        if version > 1 && !store.exists(&names::metadata_file(location, version - 1)).await? {
            store.delete(&[path]).await?;
            return Err(LakeError::Conflict);
        }
        self.versions.push_back(version);
        store.put(&names::version_hint(location), version.to_string().into()).await
    }

    /// Deletes some of the files that are no longer needed. Call it only between commits.
    pub async fn collect_garbage(&mut self, now_ms: i64) -> Result<()> {
        // The check in `commit` requires that versions are deleted in ascending order.
        while self.versions.len() > VERSIONS_KEPT {
            let oldest =
                self.versions.pop_front().map(|oldest| names::metadata_file(self.table.names.location(), oldest));
            self.store.delete(oldest.as_slice()).await?;
        }
        let garbage = self.table.take_garbage(now_ms, DELETIONS_MAX);
        if garbage.is_empty() { Ok(()) } else { self.store.delete(&garbage).await }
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
        let is_whole = merged.rows + dropped == inputs.iter().map(|input| input.rows).sum::<i64>();
        if is_whole {
            Ok(merged)
        } else {
            Err(io::Error::other("the files do not have the rows that their manifest lists").into())
        }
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

fn random() -> io::Result<u64> {
    getrandom::u64().map_err(|error| io::Error::other(error.to_string()))
}

/// Returns a UUID of version 4 in its usual text form.
fn random_uuid() -> io::Result<String> {
    let hex = format!("{:016x}{:016x}", random()?, random()?);
    Ok(format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..]))
}
