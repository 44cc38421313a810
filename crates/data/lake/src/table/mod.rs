//! The state of a table, and the plan of each commit (pure).

pub mod expiry;
pub mod losses;
pub mod marks;
pub mod merging;
pub mod names;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::Arc;

use crate::iceberg::manifest::{DataFile, Manifest};
use crate::iceberg::metadata::{Maintenance, Metadata, Operation, Progress, Snapshot, Summary};
use crate::iceberg::schema::{Schema, id};
use names::Names;

/// This many files get a manifest that later appends do not rewrite.
const SEALED_FILES: usize = 100;

/// A change of the position delete files.
#[derive(Default)]
pub struct DeleteFiles {
    pub added: Vec<DataFile>,
    /// Their paths.
    pub removed: Vec<String>,
}

/// A table as its writer sees it. After a failed commit, the writer must discard this state and read the table again.
pub struct Table {
    pub metadata: Metadata,
    pub names: Names,
    /// The manifests of the current snapshot. An append rewrites only those that are not full.
    pub manifests: Vec<Manifest>,
    /// The next snapshot includes this change.
    pub next_deletes: DeleteFiles,
    /// Files that the current snapshot does not use, with the time since which no new snapshot has used them.
    garbage: VecDeque<(i64, String)>,
}

impl Table {
    /// Returns a table without a snapshot.
    pub fn new(schema: Schema, names: Names, table_uuid: String) -> Table {
        let metadata = Metadata {
            table_uuid,
            location: names.location().to_owned(),
            last_updated_ms: 0,
            last_column_id: id::RESERVED_MAX,
            last_sequence_number: 0,
            schemas: vec![Arc::new(schema)],
            specs: Default::default(),
            snapshots: Vec::new(),
            properties: Default::default(),
        };
        Table::resume(metadata, names, Vec::new())
    }

    /// Continues a stored table.
    pub fn resume(metadata: Metadata, names: Names, manifests: Vec<Manifest>) -> Table {
        let names = names.of_table(&metadata.table_uuid);
        Table { metadata, names, manifests, next_deletes: DeleteFiles::default(), garbage: VecDeque::new() }
    }

    /// Returns the data files of the current snapshot.
    pub fn files(&self) -> impl Iterator<Item = &Arc<DataFile>> {
        self.manifests.iter().filter(|manifest| !manifest.lists_deletes).flat_map(|manifest| &manifest.files)
    }

    pub fn delete_files(&self) -> impl Iterator<Item = &Arc<DataFile>> {
        self.manifests.iter().filter(|manifest| manifest.lists_deletes).flat_map(|manifest| &manifest.files)
    }

    /// Whether the current snapshot uses a file of another program. The lake cannot verify or merge such a file.
    pub fn has_foreign_files(&self) -> bool {
        let mut paths = self.manifests.iter().map(|it| &it.path).chain(self.files().map(|it| &it.path));
        self.metadata.maintenance() == Maintenance::External && paths.any(|path| names::is_foreign(path))
    }

    pub fn progress(&self) -> Progress {
        self.metadata.snapshot().map(|snapshot| snapshot.summary.progress.clone()).unwrap_or_default()
    }

    /// Makes a schema the current schema if its columns differ.
    pub fn set_schema(&mut self, schema: Schema) {
        let current = self.metadata.schema();
        if schema.fields != current.fields {
            self.metadata.schemas.push(Arc::new(Schema { id: current.id + 1, ..schema }));
        }
    }

    /// Adds a snapshot if the current snapshot has an older schema, because some engines read with the schema of the
    /// snapshot.
    pub fn apply_schema(&mut self, now_ms: i64) {
        if self.metadata.snapshot().is_some_and(|current| current.schema_id != self.metadata.schema().id) {
            self.append(Vec::new(), self.progress(), now_ms);
        }
    }

    /// Keeps only the current snapshot. An open transaction of DuckDB would read older files with the newest schema.
    pub fn expire_history(&mut self) {
        self.metadata.snapshots.drain(..self.metadata.snapshots.len().saturating_sub(1));
    }

    /// Adds a snapshot with new rows. `files` is empty if the records gave no rows.
    pub fn append(&mut self, files: Vec<DataFile>, progress: Progress, now_ms: i64) {
        let operation = if self.next_deletes.added.is_empty() { Operation::Append } else { Operation::Overwrite };
        self.add_snapshot(operation, files, &[], progress, now_ms);
    }

    /// Adds a snapshot in which merged files replace their inputs.
    /// Returns false for each merge from which retention has deleted an input.
    pub fn replace(&mut self, merges: &[(&[Arc<DataFile>], &DataFile)], now_ms: i64) -> Vec<bool> {
        let mut added = Vec::new();
        let mut removed = Vec::new();
        let mut applied = Vec::new();
        for &(inputs, merged) in merges {
            let is_current = inputs.iter().all(|input| self.files().any(|file| Arc::ptr_eq(file, input)));
            applied.push(is_current);
            if is_current {
                removed.extend_from_slice(inputs);
            }
            if is_current && merged.rows > 0 {
                added.push(merged.clone());
            } else {
                self.garbage.push_back((now_ms, merged.path.clone()));
            }
        }

        if !removed.is_empty() {
            self.add_snapshot(Operation::Replace, added, &removed, self.progress(), now_ms);
        }
        applied
    }

    /// Returns the files whose newest record is older than the retention.
    pub fn outdated_files(&self, retention_ms: Option<i64>, now_ms: i64) -> Vec<Arc<DataFile>> {
        let Some(oldest_ms) = retention_ms.map(|retention_ms| now_ms.saturating_sub(retention_ms)) else {
            return Vec::new();
        };
        self.files().filter(|file| file.timestamp_max_ms().is_some_and(|newest| newest < oldest_ms)).cloned().collect()
    }

    /// Adds a snapshot without these files.
    pub fn delete(&mut self, files: &[Arc<DataFile>], now_ms: i64) {
        self.add_snapshot(Operation::Delete, Vec::new(), files, self.progress(), now_ms);
    }

    /// Replaces files. Afterwards, the manifests have no entry for any removed file, because its bounds contain values.
    pub fn erase(&mut self, affected: &[Arc<DataFile>], rewritten: Vec<DataFile>, now_ms: i64) {
        if !affected.is_empty() || self.manifests.iter().any(|manifest| !manifest.deleted.is_empty()) {
            self.add_snapshot(Operation::Overwrite, rewritten, affected, self.progress(), now_ms);
        }
    }

    fn add_snapshot(
        &mut self,
        operation: Operation,
        added: Vec<DataFile>,
        removed: &[Arc<DataFile>],
        progress: Progress,
        now_ms: i64,
    ) {
        let parent = self.metadata.snapshots.last().cloned();
        self.metadata.last_sequence_number += 1;
        let sequence_number = self.metadata.last_sequence_number;
        let timestamp_ms = parent.as_ref().map_or(now_ms, |parent| now_ms.max(parent.timestamp_ms + 1));
        let snapshot_id = self.names.snapshot_id(sequence_number);

        let added = added.into_iter().map(|file| Arc::new(DataFile { snapshot_id, sequence_number, ..file }));
        let mut files = self.dissolve_manifests(operation, removed, timestamp_ms);
        files.extend(added);
        // The entry of a removed file has its bounds, which can contain erased values.
        let listed = if operation == Operation::Overwrite { &[] } else { removed };
        self.add_manifests(files, listed, snapshot_id, sequence_number);
        self.change_delete_files(snapshot_id, sequence_number, timestamp_ms);
        let unused = removed.iter().map(|file| &file.path).chain(parent.iter().map(|parent| &parent.manifest_list));
        self.garbage.extend(unused.map(|path| (timestamp_ms, path.clone())));

        let summary = Summary {
            operation,
            total_records: self.files().map(|file| file.rows).sum(),
            total_data_files: self.files().count(),
            total_delete_files: self.delete_files().count(),
            total_position_deletes: self.delete_files().map(|file| file.rows).sum(),
            total_files_size: self.files().map(|file| file.bytes).sum(),
            progress,
        };
        self.metadata.snapshots.push(Arc::new(Snapshot {
            snapshot_id,
            parent_snapshot_id: parent.map(|parent| parent.snapshot_id),
            sequence_number,
            timestamp_ms,
            manifest_list: self.names.manifest_list(),
            schema_id: self.metadata.schema().id,
            summary,
        }));
    }

    /// A single manifest lists all delete files.
    fn change_delete_files(&mut self, snapshot_id: i64, sequence_number: i64, now_ms: i64) {
        let DeleteFiles { added, removed } = std::mem::take(&mut self.next_deletes);
        if added.is_empty() && removed.is_empty() {
            return;
        }

        let mut files = Vec::from_iter(self.delete_files().filter(|file| !removed.contains(&file.path)).cloned());
        files.extend(added.into_iter().map(|file| Arc::new(DataFile { snapshot_id, sequence_number, ..file })));
        let unused = self.manifests.extract_if(.., |manifest| manifest.lists_deletes).map(|manifest| manifest.path);
        self.garbage.extend(unused.chain(removed).map(|path| (now_ms, path)));

        if !files.is_empty() {
            let empty = Manifest { path: self.names.manifest(), lists_deletes: true, ..Manifest::default() };
            let spec = self.metadata.specs.find_or_add(None);
            self.manifests.push(Manifest { snapshot_id, sequence_number, spec, files, ..empty });
        }
    }

    /// Removes the manifests that the next snapshot must rewrite, and returns their remaining files.
    fn dissolve_manifests(
        &mut self,
        operation: Operation,
        removed: &[Arc<DataFile>],
        now_ms: i64,
    ) -> Vec<Arc<DataFile>> {
        let removed: HashSet<*const DataFile> = removed.iter().map(Arc::as_ptr).collect();
        let stays = |file: &Arc<DataFile>| removed.is_empty() || !removed.contains(&Arc::as_ptr(file));
        let mut files = Vec::new();
        let is_kept = |manifest: &Manifest| {
            manifest.lists_deletes || (is_sealed(manifest, operation) && manifest.files.iter().all(stays))
        };
        for manifest in self.manifests.extract_if(.., |manifest| !is_kept(manifest)) {
            self.garbage.push_back((now_ms, manifest.path));
            files.extend(manifest.files.into_iter().filter(stays));
        }
        files
    }

    fn add_manifests(
        &mut self,
        mut files: Vec<Arc<DataFile>>,
        removed: &[Arc<DataFile>],
        snapshot_id: i64,
        sequence_number: i64,
    ) {
        // The files that merges will soon replace come last, and a manifest gets a narrow range of partitions.
        files.sort_by_key(|file| (!merging::is_final(file), file.partition));
        for period in BTreeSet::from_iter(files.iter().chain(removed).map(|file| file.partition.period)) {
            let spec = self.metadata.specs.find_or_add(period);
            let empty = Manifest { snapshot_id, sequence_number, spec, ..Manifest::default() };
            let mut files = files.iter().filter(|file| file.partition.period == period).cloned().peekable();
            let mut deleted = removed.iter().filter(|file| file.partition.period == period).cloned().peekable();
            while files.peek().is_some() || deleted.peek().is_some() {
                let files = Vec::from_iter(files.by_ref().take(SEALED_FILES));
                // The reader refuses a huge manifest.
                let deleted = Vec::from_iter(deleted.by_ref().take(SEALED_FILES - files.len()));
                self.manifests.push(Manifest { path: self.names.manifest(), files, deleted, ..empty.clone() });
            }
        }
    }

    /// Ends the plan of a commit: expires snapshots, and returns the version of the new metadata file.
    pub fn finish_commit(&mut self, now_ms: i64) -> u64 {
        let metadata = &mut self.metadata;
        expiry::expire(&mut metadata.snapshots, now_ms);
        let oldest_schema = metadata.snapshots.first().map_or(metadata.schema().id, |oldest| oldest.schema_id);
        metadata.schemas.retain(|schema| schema.id >= oldest_schema);

        let newest_ms = metadata.snapshot().map_or(now_ms, |snapshot| snapshot.timestamp_ms);
        metadata.last_updated_ms = metadata.last_updated_ms.max(newest_ms).max(now_ms);
        self.names.next_version()
    }

    /// Schedules the deletion of the stored files that earlier writers left unused. Call it after this writer's first
    /// commit, which prevents all later commits of these writers.
    pub fn adopt_garbage(&mut self, stored: Vec<String>) {
        let current = self.metadata.snapshot();
        let manifests = self.manifests.iter().map(|manifest| &manifest.path);
        let files = self.files().chain(self.delete_files()).map(|file| &file.path);
        let used = files.chain(manifests).chain(current.map(|current| &current.manifest_list));
        let used: HashSet<&String> = used.collect();

        let since_ms = current.map_or(0, |current| current.timestamp_ms);
        let unused = stored.into_iter().filter(|path| self.names.is_older(path) && !used.contains(path));
        self.garbage = unused.map(|path| (since_ms, path)).collect();
    }

    /// Removes and returns at most `count_max` files that no snapshot and no running query needs.
    pub fn take_garbage(&mut self, now_ms: i64, count_max: usize) -> Vec<String> {
        let horizon_ms = expiry::garbage_horizon_ms(&self.metadata.snapshots, now_ms);
        let count = self.garbage.iter().take(count_max).take_while(|(since_ms, _)| *since_ms <= horizon_ms).count();
        self.garbage.drain(..count).map(|(_, path)| path).collect()
    }
}

/// Whether a snapshot keeps a manifest from which it removes no file.
fn is_sealed(manifest: &Manifest, operation: Operation) -> bool {
    // The manifests of other programs have statistics and partitions that a rewrite would lose.
    if operation == Operation::Append && names::is_foreign(&manifest.path) {
        return !manifest.files.is_empty();
    }
    manifest.files.len() >= SEALED_FILES && manifest.deleted.is_empty()
}
