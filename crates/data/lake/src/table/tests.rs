use std::collections::HashSet;

use super::expiry::GRACE_MS;
use super::*;
use crate::iceberg::manifest::ColumnStatistics;
use crate::iceberg::partition::{Partition, Period};

const START_MS: i64 = 1_800_000_000_000;
const MIB: i64 = 1 << 20;

/// A table on a simulated clock. Each merge finishes before the next commit.
struct Simulation {
    table: Table,
    now_ms: i64,
    merged_bytes: i64,
    /// The partition of new rows.
    partition: Partition,
}

impl Simulation {
    fn new() -> Simulation {
        let table = Table::new(Schema::of_records(), Names::new("/t".into(), 7, 0), String::new());
        Simulation { table, now_ms: START_MS, merged_bytes: 0, partition: Partition::default() }
    }

    fn file(&mut self, rows: i64, bytes: i64) -> DataFile {
        DataFile { path: self.table.names.data_file(), rows, bytes, partition: self.partition, ..DataFile::default() }
    }

    /// Commits one row a second after the last commit. Returns the files that are deleted afterwards.
    fn commit(&mut self, bytes: i64) -> Vec<String> {
        self.now_ms += 1000;
        for merge in merging::plan(self.table.files(), |_| false) {
            let (rows, bytes) = merge.inputs.iter().fold((0, 0), |sum, file| (sum.0 + file.rows, sum.1 + file.bytes));
            assert!(merge.inputs.len() > 1 && bytes <= 512 * MIB);
            self.merged_bytes += bytes;
            assert!(merge.inputs.iter().all(|input| input.partition == merge.partition));
            let merged = DataFile { partition: merge.partition, ..self.file(rows, bytes) };
            assert!(self.table.replace(&[(&merge.inputs[..], &merged)], self.now_ms)[0]);
        }
        let file = self.file(1, bytes);
        self.table.append(vec![file], Progress::default(), self.now_ms);
        self.table.finish_commit(self.now_ms);
        self.table.take_garbage(self.now_ms, usize::MAX)
    }

    /// Returns the files that a query of the current snapshot reads.
    fn used(&self) -> HashSet<String> {
        let manifests = self.table.manifests.iter().map(|manifest| &manifest.path);
        let list = &self.table.metadata.snapshot().unwrap().manifest_list;
        self.table.files().map(|file| &file.path).chain(manifests).chain([list]).cloned().collect()
    }
}

#[test]
fn a_day_with_a_commit_each_second_leaves_fewer_than_60_data_files() {
    let mut day = Simulation::new();
    let mut files_max = 0;
    let mut snapshots_max = 0;
    for second in 0..86_400 {
        day.commit(2_000 + second * 7919 % 100_000);
        files_max = files_max.max(day.table.metadata.snapshot().unwrap().summary.total_data_files);
        snapshots_max = snapshots_max.max(day.table.metadata.snapshots.len());
    }
    let summary = &day.table.metadata.snapshot().unwrap().summary;
    assert_eq!(summary.total_records, 86_400);
    assert!(files_max < 60 && snapshots_max < 140, "{files_max} files, {snapshots_max} snapshots");
    assert!(day.merged_bytes <= 5 * summary.total_files_size, "each byte is merged at most once in each class");
}

#[test]
fn a_query_keeps_its_files_for_an_hour_and_then_they_are_deleted() {
    let mut table = Simulation::new();
    for _ in 0..95 {
        drop(table.commit(5_000));
    }
    let began_ms = table.now_ms;
    let mut query = table.used();
    while table.now_ms < began_ms + 2 * GRACE_MS {
        let deleted = table.commit(5_000);
        assert!(!deleted.iter().any(|path| query.remove(path) && table.now_ms < began_ms + GRACE_MS));
        assert!(table.table.metadata.snapshots.iter().all(|kept| !deleted.contains(&kept.manifest_list)));
    }
    assert!(query.is_subset(&table.used()), "unused files remain");
}

#[test]
fn the_deletion_of_many_files_gives_no_large_manifest() {
    let mut it = Simulation::new();
    let files = Vec::from_iter((0..350).map(|_| it.file(1, 1)));
    it.table.append(files, Progress::default(), START_MS);
    let outdated = Vec::from_iter(it.table.files().take(220).cloned());
    it.table.delete(&outdated, START_MS);
    let sizes = it.table.manifests.iter().map(|manifest| (manifest.files.len(), manifest.deleted.len()));
    assert_eq!(Vec::from_iter(sizes), [(100, 0), (30, 70), (0, 100), (0, 50)]);
}

#[test]
fn an_idle_table_comes_to_rest_although_each_commit_to_an_external_catalog_adds_a_snapshot() {
    let mut table = Simulation::new().table;
    for minute in 0..600 {
        let now_ms = START_MS + minute * 60_000;
        if minute < 2 || expiry::is_due(&table.metadata.snapshots, now_ms) {
            table.append(Vec::new(), Progress::default(), now_ms);
            table.finish_commit(now_ms);
        }
    }
    assert_eq!(table.names.version(), 3);
}

#[test]
fn an_idle_table_releases_all_old_files_with_one_commit() {
    let mut table = Simulation::new();
    for _ in 0..200 {
        drop(table.commit(5_000));
    }
    let later_ms = table.now_ms + GRACE_MS + 10;
    assert!(!expiry::is_due(&table.table.metadata.snapshots, later_ms - 5_000));
    assert!(expiry::is_due(&table.table.metadata.snapshots, later_ms));
    table.table.finish_commit(later_ms);
    let deleted: HashSet<String> = table.table.take_garbage(later_ms, usize::MAX).into_iter().collect();
    assert_eq!((table.table.metadata.snapshots.len(), table.table.garbage.len()), (1, 0));
    assert!(deleted.is_disjoint(&table.used()));
}

#[test]
fn a_commit_to_a_large_table_rewrites_only_a_small_manifest() {
    let mut table = Simulation::new();
    for _ in 0..1050 {
        drop(table.commit(300 * MIB));
    }
    let current = table.table.metadata.snapshot().unwrap().snapshot_id;
    let written = table.table.manifests.iter().filter(|manifest| manifest.snapshot_id == current);
    assert_eq!(Vec::from_iter(written.map(|manifest| manifest.files.len())), [50]);
    assert_eq!(table.table.manifests.len(), 11);
}

#[test]
fn quiet_partitions_end_with_one_file_and_an_append_keeps_their_manifests() {
    let mut table = Simulation::new();
    for commit in 0..900 {
        table.partition = Partition { period: Some(Period::Hour), number: Some((commit / 3).min(250)) };
        table.commit(100);
    }
    let quiet = table.table.files().filter(|file| file.partition != table.partition);
    assert_eq!(Vec::from_iter(quiet.map(|file| file.rows)), [3; 250]);
    let current = table.table.metadata.snapshot().unwrap().snapshot_id;
    assert_eq!(table.table.manifests.iter().filter(|manifest| manifest.snapshot_id != current).count(), 2);
}

#[test]
fn retention_deletes_old_files_and_cancels_their_merge() {
    let mut table = Simulation::new();
    for newest_ms in [START_MS - 5_000, START_MS] {
        let upper = Some((newest_ms * 1000).to_le_bytes().to_vec());
        let columns = vec![ColumnStatistics { id: id::TIMESTAMP, upper, ..ColumnStatistics::default() }];
        let file = DataFile { columns, ..table.file(1, 100) };
        table.table.append(vec![file], Progress::default(), START_MS);
    }
    let inputs = Vec::from_iter(table.table.files().cloned());
    assert!(table.table.outdated_files(None, START_MS).is_empty());
    table.table.delete(&table.table.outdated_files(Some(1_000), START_MS), START_MS);
    let merged = table.file(2, 200);
    assert!(!table.table.replace(&[(&inputs[..], &merged)], START_MS)[0]);
    assert_eq!(Vec::from_iter(table.table.files().map(|file| &file.path)), [&inputs[1].path]);
}

#[test]
fn a_new_writer_deletes_only_unused_files_of_earlier_writers() {
    let mut table = Simulation::new();
    let orphan = table.table.names.data_file();
    table.commit(100);
    let of_successor = Names::new("/t".into(), 8, 1).data_file();
    let foreign = "/t/data/00000-0-other.parquet".into();
    table.table.adopt_garbage(table.used().into_iter().chain([orphan.clone(), of_successor, foreign]).collect());
    assert!(table.table.take_garbage(table.now_ms, usize::MAX).is_empty());
    assert_eq!(table.table.take_garbage(table.now_ms + GRACE_MS, usize::MAX), [orphan]);
}

#[test]
fn the_snapshots_form_an_unbroken_chain() {
    let mut table = Simulation::new();
    for pause_ms in (0..600).map(|commit| if commit % 50 == 0 { GRACE_MS / 3 } else { 0 }) {
        table.now_ms += pause_ms;
        table.commit(5_000);
        let snapshots = &table.table.metadata.snapshots;
        assert!(snapshots.windows(2).all(|pair| pair[1].parent_snapshot_id == Some(pair[0].snapshot_id)));
    }
    assert!(table.table.metadata.snapshots.len() > 100);
}

#[test]
fn a_rewrite_takes_single_files_of_any_size() {
    let files = [1, 2 * MIB, 600 * MIB, 300 * MIB].map(|bytes| Arc::new(DataFile { bytes, ..DataFile::default() }));
    let planned = merging::plan(files.iter(), |file| file.bytes != 2 * MIB).into_iter().flat_map(|merge| merge.inputs);
    assert_eq!(Vec::from_iter(planned.map(|file| file.bytes)), [1, 600 * MIB]);
}
