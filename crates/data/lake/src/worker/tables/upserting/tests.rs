use std::collections::BTreeMap;
use std::time::Duration;

use columns::property::COMPLETE_AS_OF;
use parquet::file::reader::{FileReader, SerializedFileReader};
use protocol::Uuid;
use protocol::messages::{ErasureEntry, ErasureRecord};
use protocol::records::{Record, UNSEEN, key_hash};

use super::*;
use crate::erasures::purge;
use crate::iceberg::manifest::decode_list;
use crate::iceberg::metadata::{Position, Snapshot};
use crate::reader::Topic;
use crate::rows::erasure::Erasure;
use crate::settings::Mode;
use crate::store::Store;
use crate::table::{expiry, names};
use crate::worker::Shared;

const TOPIC_ID: Uuid = Uuid([7; 16]);

type Fields = BTreeMap<String, String>;

fn parquet(path: &str) -> Vec<Fields> {
    let file = SerializedFileReader::new(std::fs::File::open(path).unwrap()).unwrap();
    let rows = file.get_row_iter(None).unwrap().map(|row| row.unwrap().into_columns().into_iter());
    rows.map(|row| row.map(|(name, it)| (name, it.to_string().replace('"', ""))).collect()).collect()
}

/// Reads a snapshot as an engine does, and returns its rows by key. Each delete must hit exactly one row.
fn scan(snapshot: &Snapshot) -> BTreeMap<String, Fields> {
    let mut manifests = decode_list(&std::fs::read(&snapshot.manifest_list).unwrap()).unwrap();
    for it in manifests.iter_mut() {
        it.decode_entries(&std::fs::read(&it.path).unwrap()).unwrap();
    }
    let files = |deletes| manifests.iter().filter(move |it| it.lists_deletes == deletes).flat_map(|it| &it.files);
    let mut rows = BTreeMap::new();
    for file in files(false) {
        rows.extend(
            (0..).zip(parquet(&file.path)).map(|(at, row)| ((file.path.clone(), at), (file.sequence_number, row))),
        );
    }
    for file in files(true) {
        let entries = parquet(&file.path).into_iter().map(|it| (it["file_path"].clone(), it["pos"].parse().unwrap()));
        let entries: Vec<(String, u32)> = entries.collect();
        assert!(entries.is_sorted() && entries.iter().all(|it| rows.remove(it).unwrap().0 <= file.sequence_number));
    }
    let by_key = BTreeMap::from_iter(rows.into_values().map(|(_, row)| (row["_key"].clone(), row)));
    assert_eq!(by_key.len() as i64, snapshot.summary.total_records - snapshot.summary.total_position_deletes);
    by_key
}

fn mode(is_upsert: bool) -> Mode {
    if is_upsert { Mode::Upsert } else { Mode::Append }
}

/// A topic with two partitions, and its table.
struct Lake {
    _folder: tempfile::TempDir,
    topic: Topic,
    tables: Tables,
    settings: Settings,
    log: [Vec<Record>; 2],
    progress: Progress,
}

impl Lake {
    async fn new(keys_max: usize) -> Lake {
        let folder = tempfile::tempdir().unwrap();
        let shared = Shared::new(Store::open(folder.path().to_str().unwrap()).unwrap(), Duration::MAX, 1);
        let topic = Topic { name: "t".into(), id: TOPIC_ID, cluster_id: "c".into() };
        let tables = Tables::open(Arc::new(Shared { keys_max, ..shared }), &topic).await.unwrap();
        let settings = Settings { is_enabled: true, mode: Mode::Upsert, format: Format::Json, ..Settings::default() };
        let progress = Progress { topic_id: TOPIC_ID.to_string(), ..Progress::default() };
        Lake { _folder: folder, topic, tables, settings, log: Default::default(), progress }
    }

    /// An empty text is null. Timestamps increase across both partitions.
    fn produce(&mut self, partition: usize, key: &str, value: &str) {
        let [key, value] = [key, value].map(|text| (!text.is_empty()).then(|| text.to_owned().into()));
        let offset = self.log[partition].len() as i64;
        let timestamp = (self.log[0].len() + self.log[1].len()) as i64;
        self.log[partition].push(Record { offset, timestamp, key, value, headers: Vec::new() });
    }

    fn offset(&self, partition: i32) -> usize {
        self.progress.partitions.get(&partition).map_or(0, |it| it.offset as usize)
    }

    async fn read(&mut self, partition: i32) {
        while !self.tables.load_keys().await.unwrap() {}
        let log = &self.log[partition as usize];
        let rows = log[self.offset(partition)..].iter().map(|it| Row::new(partition, 0, it.clone()));
        self.tables.stage(rows.collect(), &self.progress.topic_id, &self.settings).await.unwrap();
        self.progress.partitions.insert(partition, Position { epoch: 0, offset: log.len() as i64 });
        self.progress.timestamps_max.insert(partition, log.iter().map(|it| it.timestamp).max().unwrap_or(-1));
    }

    async fn commit(&mut self) {
        self.tables.commit(&self.progress, &self.settings).await.unwrap();
    }

    async fn complete(&mut self) {
        self.read(0).await;
        self.read(1).await;
        assert!(self.tables.settle(None, &self.progress, &self.settings).is_none());
        self.commit().await;
    }

    async fn crash(&mut self) {
        self.tables.records.merges = Default::default();
        self.tables = Tables::open(self.tables.shared.clone(), &self.topic).await.unwrap();
        self.progress.partitions = self.tables.progress().partitions;
    }

    async fn fail_commit(&mut self) {
        let version = self.tables.records.writer.version();
        let obstacle = names::metadata_file(&version.metadata.location, version.number + 1);
        std::fs::write(&obstacle, "").unwrap();
        assert!(self.tables.commit(&self.progress, &self.settings).await.is_err());
        std::fs::remove_file(obstacle).unwrap();
        self.crash().await;
    }

    /// Only the next commit applies the merge.
    async fn merge(&mut self) -> bool {
        self.tables.maintain().await.unwrap();
        while self.tables.records.merges.is_running() && !self.tables.records.merges.has_finished() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        self.tables.records.merges.is_running()
    }

    async fn erase(&mut self, id: u8, entries: Vec<ErasureEntry>) {
        let request = ErasureRecord { erasure_id: Uuid([id; 16]), topic_id: TOPIC_ID, entries, ..Default::default() };
        self.tables.shared.erasures.lock().insert("t".into(), vec![Erasure::new(request).into()]);
        self.tables.erase().await.unwrap();
        purge(&self.tables.shared, &self.topic, 0, i64::MAX, &mut Default::default()).await.unwrap();
    }

    async fn erase_key(&mut self, id: u8, key: &str) {
        let entry =
            ErasureEntry { timestamp: UNSEEN, key_hash: key_hash(TOPIC_ID, key.as_bytes()), ..Default::default() };
        let until_end =
            |partition| ErasureEntry { partition, offset: self.offset(partition) as i64 - 1, ..entry.clone() };
        self.erase(id, [0, 1].map(until_end).into()).await;
        let records = self.log.iter_mut().flatten().filter(|it| it.key.as_deref() == Some(key.as_bytes()));
        for record in records {
            record.value = None;
        }
        let store = &self.tables.shared.store;
        for path in store.all_files(store.location()).await.unwrap().keys().filter(|it| it.ends_with(".parquet")) {
            assert!(parquet(path).iter().all(|row| row.get("_key").is_none_or(|it| it != key)));
        }
    }

    /// Restarts after a gap, when partition 0 has only the records at these offsets.
    async fn audit(&mut self, offsets: &[i64], tombstone_retention_ms: i64) {
        self.settings = Settings { is_compacted: true, tombstone_retention_ms, ..self.settings.clone() };
        self.tables.set_property(COMPLETE_AS_OF, "2020-01-01T00:00:00Z".into());
        self.progress.gaps += 1;
        self.commit().await;
        self.restart_with_audit(offsets).await;
    }

    async fn restart_with_audit(&mut self, offsets: &[i64]) {
        self.crash().await;
        self.read(0).await;
        let progress = self.tables.progress();
        let mut audit = self.tables.settle(None, &progress, &self.settings).unwrap();
        for offset in offsets.iter() {
            audit.add_record(0, *offset, self.log[0][*offset as usize].timestamp);
        }
        audit.finish(&[(0, 0)].into(), &[(0, i64::MAX)].into());
        assert!(self.tables.settle(Some(audit), &progress, &self.settings).is_none());
        self.commit().await;
    }

    /// Partition 0 loses its records from an offset on, and gets these keys.
    async fn restore(&mut self, end: i64, keys: &[&str]) {
        self.progress.timestamps_max.insert(0, 99);
        let mut cursor = Cursor::new(self.progress.clone(), 0);
        assert!(cursor.reset(0, 0, end).is_err());
        self.progress = cursor.progress;
        self.log[0].truncate(end as usize);
        for key in keys.iter() {
            self.produce(0, key, "{}");
        }
        for record in self.log[0][end as usize..].iter_mut() {
            record.timestamp += 100;
        }
        self.read(0).await;
        self.read(1).await;
        self.replay().await;
    }

    /// Returns the audit that follows a truncation, after it has read this many records of partition 0.
    async fn begin_replay(&mut self, count: usize) -> Audit {
        let mut audit = self.tables.settle(None, &self.progress, &self.settings).unwrap();
        assert!(audit.is_replay);
        let rows = Vec::from_iter(self.log[0][..count].iter().map(|it| Row::new(0, 0, it.clone())));
        for row in &rows {
            audit.add_record(0, row.record.offset, row.record.timestamp);
        }
        self.tables.replay(rows, &Cursor::new(self.progress.clone(), 0), &self.settings).await.unwrap();
        audit
    }

    async fn replay(&mut self) {
        let mut audit = self.begin_replay(self.log[0].len()).await;
        audit.finish(&[(0, 0)].into(), &[(0, i64::MAX)].into());
        assert!(self.tables.settle(Some(audit), &self.progress, &self.settings).is_none());
        self.commit().await;
    }

    fn column(&self, name: &str) -> Vec<String> {
        let rows = self.tables.records.writer.table.metadata.snapshot().map(scan).unwrap_or_default();
        rows.iter().map(|(key, row)| format!("{key}={}", row[name])).collect()
    }

    fn property(&self, key: &str) -> &str {
        self.tables.records.writer.table.metadata.properties.get(key).map_or("", String::as_str)
    }

    /// Returns the field `v` of the newest record of each key.
    fn compacted(&self, progress: &Progress) -> BTreeMap<String, String> {
        let read = progress.partitions.iter().flat_map(|(at, end)| &self.log[*at as usize][..end.offset as usize]);
        let by_time = BTreeMap::from_iter(read.map(|it| (it.timestamp, it)));
        let newest = BTreeMap::from_iter(by_time.values().filter_map(|it| Some((it.key.as_ref()?, &it.value))));
        let field = |value: &[u8]| Some(serde_json::from_slice::<serde_json::Value>(value).ok()?["v"].to_string());
        newest
            .iter()
            .filter_map(|(key, it)| Some((String::from_utf8_lossy(key).into(), field(it.as_ref()?)?)))
            .collect()
    }
}

async fn random_step(lake: &mut Lake, step: u8, random: &mut impl FnMut(usize) -> usize) {
    match random(24) {
        0..8 => {
            for _ in 0..random(14) {
                // A new column starts every 30 steps, and widens twice.
                let column = step / 30;
                let cell = ["1", "0.5", "true"][usize::from(step / 10 % 3)];
                let value = format!(r#"{{"v":{},"w{column}":[{cell}]}}"#, random(1 << 30));
                let value = match random(30) {
                    0 => "broken",
                    1..8 => "",
                    _ => &value,
                };
                lake.produce(random(2), &format!("k{}", random(25)), value);
            }
            lake.read(random(2) as i32).await;
        }
        8..12 => lake.commit().await,
        12..14 => lake.complete().await,
        14..19 => _ = lake.merge().await,
        19 => lake.crash().await,
        20 => lake.fail_commit().await,
        21 => lake.tables.records.writer.collect_garbage(now_ms() + 2 * expiry::GRACE_MS).await.unwrap(),
        choice => {
            lake.complete().await;
            if random(2) == 0 {
                lake.crash().await;
            }
            lake.tables.maintain().await.unwrap();
            match lake.log[0].last_mut().filter(|_| choice == 22) {
                Some(Record { offset, timestamp, value, .. }) => {
                    *value = None;
                    let entry = ErasureEntry { offset: *offset, timestamp: *timestamp, ..Default::default() };
                    lake.erase(step, vec![entry]).await;
                }
                None => lake.erase_key(step, &format!("k{}", random(25))).await,
            }
        }
    }
}

#[tokio::test]
async fn each_snapshot_equals_the_compacted_topic_under_merges_widenings_erasures_and_crashes() {
    for seed in 0..std::env::var("SEEDS").map_or(2, |count| count.parse().unwrap()) {
        let mut lake = Lake::new(usize::MAX).await;
        let mut state: u64 = seed;
        let mut checked = 0;
        let mut random = |end: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % end
        };
        for step in 0..120 {
            random_step(&mut lake, step, &mut random).await;
            let snapshots = &lake.tables.records.writer.table.metadata.snapshots;
            for snapshot in snapshots.iter().filter(|it| it.sequence_number > checked) {
                let found = BTreeMap::from_iter(scan(snapshot).into_iter().map(|(key, row)| (key, row["v"].clone())));
                assert_eq!(found, lake.compacted(&snapshot.summary.progress), "seed {seed}, step {step}");
            }
            checked = snapshots.last().map_or(0, |it| it.sequence_number);
        }
        lake.complete().await;
        while lake.merge().await {
            lake.commit().await;
        }
        let summary = &lake.tables.records.writer.table.metadata.snapshot().unwrap().summary;
        assert!(!lake.tables.is_widening() && 10 * summary.total_position_deletes <= 3 * summary.total_records);
    }
}

#[tokio::test]
async fn a_tombstone_defeats_an_older_record_of_another_partition_after_a_merge_and_a_crash() {
    let mut lake = Lake::new(9).await;
    for (partition, key, value) in [(1, "a", "{}"), (0, "a", ""), (0, "b", r#"{"v":1}"#), (0, "b", r#"{"v":0.5}"#)] {
        lake.produce(partition, key, value);
        lake.read(0).await;
    }
    lake.commit().await;
    assert!(lake.merge().await);
    lake.commit().await;
    lake.crash().await;
    lake.complete().await;
    assert_eq!(lake.column("_offset"), ["b=2"]);
}

#[tokio::test]
async fn eight_delete_files_become_one_and_retention_deletes_no_row() {
    let mut lake = Lake::new(9).await;
    let mut counts = Vec::new();
    lake.settings.retention_ms = Some(0);
    for _ in 0..10 {
        lake.produce(0, "a", "{}");
        lake.complete().await;
        counts.push(lake.tables.records.writer.table.delete_files().count());
    }
    assert_eq!((counts, lake.column("_offset").concat()), (vec![0, 1, 2, 3, 4, 5, 6, 7, 1, 2], "a=9".into()));
}

#[tokio::test]
async fn a_merge_keeps_the_order_of_small_and_copied_row_groups() {
    let mut lake = Lake::new(9).await;
    let large = format!(r#"{{"v":1,"text":"{}"}}"#, "x".repeat(17 << 20));
    for (key, value) in [("a", r#"{"v":1}"#), ("b", &large), ("c", r#"{"v":0.5}"#)] {
        lake.produce(0, key, value);
        lake.complete().await;
    }
    assert!(lake.merge().await);
    lake.produce(0, "b", "");
    lake.complete().await;
    assert_eq!(lake.column("_offset"), ["a=0", "c=2"]);
}

#[tokio::test]
async fn a_table_with_too_many_keys_pauses_but_still_erases() {
    let mut lake = Lake::new(2).await;
    for key in &["a", "b", "c"] {
        lake.produce(1, key, "{}");
    }
    lake.complete().await;
    assert!(matches!(lake.tables.load_keys().await, Err(LakeError::TooManyKeys(2))));
    lake.erase_key(1, "a").await;
    assert_eq!(lake.column("_offset"), ["b=1", "c=2"]);
}

#[tokio::test]
async fn a_table_of_each_mode_warns_of_skipped_and_of_lost_offsets() {
    for (is_upsert, of_loss) in [(false, EARLIER_ROWS), (true, LOST)] {
        let mut lake = Lake::new(9).await;
        lake.settings.mode = mode(is_upsert);
        lake.produce(0, "a", "{}");
        lake.complete().await;
        lake.progress.skipped_offsets = 10;
        lake.progress.truncated_offsets = 1;
        lake.progress.lose(0, 0..1);
        lake.commit().await;
        lake.crash().await;
        let warnings = lake.property(WARNINGS);
        assert!(warnings.contains("10 offsets") && warnings.contains(of_loss) && !warnings.contains("drop"));
        assert!(lake.property(INCOMPLETE_REASON).contains("deleted records before the lake read them"));

        lake.tables.accept_losses().await.unwrap();
        assert_eq!(lake.property(INCOMPLETE_REASON), "");
        lake.progress = lake.tables.progress();
        lake.progress.skipped_offsets += 1;
        lake.commit().await;
        assert_ne!(lake.property(INCOMPLETE_REASON), "");
    }
}

#[tokio::test]
async fn a_table_with_rows_keeps_its_mode_and_says_so() {
    for is_upsert in [false, true] {
        let mut lake = Lake::new(9).await;
        for (wants_upsert, rows) in [(!is_upsert, 0), (is_upsert, 1), (!is_upsert, 1)] {
            assert_eq!(lake.property(WARNINGS), "");
            lake.settings.mode = mode(wants_upsert);
            for _ in 0..rows {
                lake.produce(0, "a", "{}");
            }
            lake.complete().await;
            lake.crash().await;
        }
        assert!(lake.property(WARNINGS).contains(FROZEN_MODE));
        assert_eq!(lake.tables.records.writer.table.delete_files().count(), usize::from(is_upsert));
    }
}

#[tokio::test]
async fn an_audit_deletes_only_the_rows_whose_records_vanished_without_a_successor() {
    let mut lake = Lake::new(9).await;
    for key in &["expired", "deleted", "updated", "unchanged"] {
        lake.produce(0, key, "{}");
    }
    lake.complete().await;
    lake.progress.gaps = 1;
    lake.settings.is_compacted = true;
    lake.commit().await;
    lake.crash().await;
    lake.read(0).await;
    let mut audit = lake.tables.settle(None, &lake.tables.progress(), &lake.settings).unwrap();
    audit.add_record(0, 3, 3);
    audit.finish(&[(0, 1)].into(), &[(0, 4)].into());
    lake.produce(0, "updated", "{}");
    lake.read(0).await;
    assert!(lake.tables.settle(Some(audit), &lake.progress, &lake.settings).is_none());
    lake.commit().await;
    assert_eq!(lake.column("_offset"), ["expired=0", "unchanged=3", "updated=4"]);
    assert!(lake.property(INCOMPLETE_REASON).contains(MISSED));
}

#[tokio::test]
async fn an_audit_keeps_the_rows_of_an_earlier_history_and_still_finds_other_deleted_keys() {
    let mut lake = Lake::new(99).await;
    for key in &["common", "lost1", "lost2", "lost3"] {
        lake.produce(0, key, "{}");
    }
    lake.complete().await;
    lake.restore(1, &["deleted", "new"]).await;
    assert_eq!(lake.property(INCOMPLETE_REASON), LOST_ROWS);
    lake.tables.accept_losses().await.unwrap();
    lake.audit(&[0, 1, 2], i64::MAX).await;
    assert_eq!(lake.property(INCOMPLETE_REASON), "");
    assert_eq!(lake.property(WARNINGS), json!([format!("{LOST}. {ONLY_COPY}")]).to_string());
    lake.audit(&[2], 0).await;
    assert_eq!(lake.column("_offset"), ["lost1=1", "lost2=2", "lost3=3", "new=2"]);
    assert!(lake.property(INCOMPLETE_REASON).contains(MISSED), "a lost key can have had a tombstone too");
    lake.erase_key(1, "lost3").await;
    assert_eq!(lake.column("_offset"), ["lost1=1", "lost2=2", "new=2"]);
}

#[tokio::test]
async fn a_table_is_incomplete_until_the_key_of_a_lost_record_changes() {
    let mut lake = Lake::new(9).await;
    lake.produce(0, "pen", "{}");
    lake.produce(0, "pen", "{}");
    lake.complete().await;
    lake.restore(1, &[]).await;
    assert_eq!((lake.column("_offset").join(" "), lake.property(INCOMPLETE_REASON)), ("pen=1".into(), LOST_ROWS));

    lake.produce(0, "pen", "{}");
    lake.log[0][1].timestamp = 100;
    lake.complete().await;
    assert_eq!(lake.property(INCOMPLETE_REASON), "");
}

#[tokio::test]
async fn a_key_returns_if_the_topic_has_lost_its_tombstone_also_after_a_crash_in_the_replay() {
    for replayed_before_crash in 0..=5 {
        let mut lake = Lake::new(99).await;
        let kept = [("pen", "{}"), ("gone", "{}"), ("pen", "{}"), ("gone", ""), ("ink", "{}")];
        for (key, value) in kept.into_iter().chain([("pen", "")]) {
            lake.produce(0, key, value);
        }
        lake.complete().await;

        let mut cursor = Cursor::new(lake.progress.clone(), 0);
        assert!(cursor.reset(0, 0, 5).is_err());
        lake.progress = cursor.progress;
        lake.log[0].truncate(5);
        lake.begin_replay(replayed_before_crash).await;
        lake.commit().await;
        lake.crash().await;

        lake.read(0).await;
        lake.replay().await;
        assert_eq!(lake.column("_offset"), ["ink=4", "pen=2"]);
        assert_eq!(lake.property(INCOMPLETE_REASON), "");
    }
}

#[tokio::test]
async fn an_audit_keeps_all_rows_if_a_topic_returns_before_the_lake_has_read_its_successor() {
    let mut lake = Lake::new(9).await;
    lake.produce(0, "missing", "{}");
    lake.produce(0, "intact", "{}");
    lake.complete().await;
    let mut successor = Cursor::new(lake.progress.clone(), 0);
    successor.follow("successor".into(), None, true);
    lake.tables.commit(&successor.progress, &lake.settings).await.unwrap();
    assert!(lake.tables.progress().losses.is_empty());
    lake.audit(&[1], 0).await;
    assert_eq!(lake.column("_offset"), ["intact=1", "missing=0"]);
}

#[tokio::test]
async fn an_erased_key_loses_its_rows_before_the_lake_has_noticed_a_restore() {
    let mut lake = Lake::new(9).await;
    for key in &["a", "b"] {
        lake.produce(0, key, "{}");
    }
    lake.complete().await;
    let key_hash = key_hash(TOPIC_ID, b"b");
    lake.erase(1, vec![ErasureEntry { leader_epoch: 1000, timestamp: UNSEEN, key_hash, ..Default::default() }]).await;
    assert_eq!(lake.column("_offset"), ["a=0"]);
}

#[tokio::test]
async fn a_row_stays_if_its_record_vanishes_before_a_tombstone_can_expire() {
    let mut lake = Lake::new(9).await;
    for key in &["damaged", "deleted", "intact"] {
        lake.produce(0, key, "{}");
    }
    lake.complete().await;
    lake.audit(&[1, 2], i64::MAX).await;
    assert!(lake.property(WARNINGS).contains(VANISHED));
    lake.audit(&[2], 0).await;
    assert_eq!(lake.column("_offset"), ["damaged=0", "intact=2"]);
}

#[tokio::test]
async fn a_late_audit_keeps_the_rows_of_an_accepted_loss() {
    let mut lake = Lake::new(9).await;
    for key in &["lost", "deleted"] {
        lake.produce(0, key, "{}");
    }
    lake.complete().await;
    lake.progress.gaps = 1;
    lake.settings.is_compacted = true;
    let mut audit = lake.tables.settle(None, &lake.progress, &lake.settings).unwrap();
    audit.loss_ends.insert(0, 1);
    audit.finish(&[(0, 0)].into(), &[(0, 2)].into());
    assert!(lake.tables.settle(Some(audit), &lake.progress, &lake.settings).is_none());
    lake.commit().await;
    assert_eq!(lake.column("_offset"), ["lost=0"]);
    assert_eq!(lake.property(INCOMPLETE_REASON), VANISHED);
}

#[tokio::test]
async fn a_table_is_incomplete_until_the_key_of_a_vanished_record_changes() {
    let mut lake = Lake::new(9).await;
    for key in &["vanished", "intact", "last"] {
        lake.produce(0, key, "{}");
    }
    lake.complete().await;
    lake.audit(&[1], i64::MAX).await;
    assert_eq!(lake.property(INCOMPLETE_REASON), VANISHED);
    lake.produce(0, "vanished", "");
    lake.complete().await;
    assert_eq!(lake.property(INCOMPLETE_REASON), VANISHED);
    lake.produce(0, "last", "{}");
    lake.complete().await;
    assert_eq!((lake.property(INCOMPLETE_REASON), lake.property(WARNINGS)), ("", ""));
}

#[tokio::test]
async fn accepted_rows_without_records_stay_accepted_until_a_further_record_vanishes() {
    let mut lake = Lake::new(9).await;
    for key in &["vanished", "later", "intact"] {
        lake.produce(0, key, "{}");
    }
    lake.complete().await;
    lake.audit(&[1, 2], i64::MAX).await;
    lake.tables.accept_losses().await.unwrap();
    lake.audit(&[1, 2], i64::MAX).await;
    assert_eq!(lake.property(INCOMPLETE_REASON), "");
    lake.audit(&[2], i64::MAX).await;
    assert_eq!(lake.property(INCOMPLETE_REASON), VANISHED);
}

#[tokio::test]
async fn a_table_with_rows_pauses_for_another_topic_but_not_for_a_restored_one() {
    let mut lake = Lake::new(9).await;
    let restored = Settings { first_topic_id: Some(TOPIC_ID.to_string()), ..Settings::default() };
    let pauses = async |lake: &mut Lake, id: &str| {
        matches!(lake.tables.pause_if_recreated(id.into(), &lake.settings).await, Err(LakeError::EarlierTopic))
    };
    lake.produce(0, "a", "broken");
    lake.read(0).await;
    lake.crash().await;
    assert!(!pauses(&mut lake, &TOPIC_ID.to_string()).await);

    lake.produce(0, "a", "{}");
    lake.complete().await;
    lake.tables.pause_if_recreated("restored".into(), &restored).await.unwrap();
    assert!(pauses(&mut lake, "second").await);
    lake.tables.accept_losses().await.unwrap();
    assert!(!pauses(&mut lake, "second").await);
    assert!(pauses(&mut lake, "third").await);
}

#[tokio::test]
async fn a_table_is_complete_again_after_more_vanished_records_than_it_stores() {
    for restarts in [false, true] {
        let mut lake = Lake::new(usize::MAX).await;
        let last = VANISHED_OFFSETS_MAX + 1;
        for key in 0..=last {
            lake.produce(0, &key.to_string(), "{}");
        }
        lake.complete().await;
        lake.audit(&[1], i64::MAX).await;
        assert!(lake.property(STATE).len() < 1000);
        if restarts {
            lake.restart_with_audit(&[1]).await;
        }
        for key in 2..=last {
            lake.produce(0, &key.to_string(), "{}");
        }
        lake.complete().await;
        assert_eq!(lake.property(INCOMPLETE_REASON), VANISHED);
        lake.produce(0, "0", "{}");
        lake.complete().await;
        assert_eq!(lake.property(INCOMPLETE_REASON), "");
    }
}

#[tokio::test]
async fn a_late_audit_deletes_a_row_only_if_a_later_record_confirms_its_history() {
    let mut lake = Lake::new(9).await;
    for key in &["deleted", "intact", "lost", "reused"] {
        lake.produce(0, key, "{}");
    }
    lake.complete().await;
    lake.log[0][3].timestamp = 0;
    lake.progress.unconfirmed.entry(0).or_default().push(0..4);
    lake.audit(&[1, 3], 0).await;
    assert_eq!(lake.column("_offset"), ["intact=1", "lost=2", "reused=3"]);
    assert_eq!(lake.property(INCOMPLETE_REASON), VANISHED);
}

#[tokio::test]
async fn an_erasure_removes_the_checksums_of_batches_from_the_table_and_from_the_cursor() {
    let mut lake = Lake::new(9).await;
    let mut read = serde_json::from_str(r#"{"0":[{"o":[0,0],"t":[0,0],"w":true,"c":777}]}"#).unwrap();
    let has_checksum = |lake: &Lake| lake.tables.fingerprints().to_json().contains("777");
    lake.produce(0, "a", "{}");
    lake.tables.set_fingerprints(&mut read);
    lake.complete().await;
    assert!(has_checksum(&lake));
    lake.erase_key(1, "a").await;
    assert!(!has_checksum(&lake));
    lake.tables.set_fingerprints(&mut read);
    assert!(!has_checksum(&lake));
}

#[tokio::test]
async fn flattened_events_delete_rows_and_keep_large_values() {
    let schema = r#"{"type":"struct","optional":true,"fields":[{"field":"v","type":"string"}]}"#;
    let wrapped_null = format!(r#"{{"schema":{schema},"payload":null}}"#);
    for is_debezium in [false, true] {
        let mut lake = Lake::new(99).await;
        lake.settings.is_debezium = is_debezium;
        for delete in ["null", &wrapped_null, r#"{"v":null,"__deleted":"true"}"#, r#"{"__deleted":true}"#] {
            let key = delete.len().to_string();
            lake.produce(0, &key, r#"{"v":"old"}"#);
            lake.produce(0, &key, delete);
        }
        lake.produce(0, "kept", r#"{"v":"large","op":"d"}"#);
        lake.produce(0, "kept", r#"{"v":"__debezium_unavailable_value","op":"t","__deleted":"false"}"#);
        lake.complete().await;
        assert_eq!((lake.column("v").concat(), lake.property(WARNINGS)), ("kept=large".into(), ""));
        assert!(lake.tables.errors.is_none());
    }
}

#[tokio::test]
async fn cloud_events_are_change_events_and_an_unknown_wrapper_is_an_error() {
    let mut lake = Lake::new(9).await;
    lake.settings.is_debezium = true;
    for (key, part) in [("a", "after"), ("b", "after"), ("a", "before")] {
        lake.produce(0, key, &format!(r#"{{"specversion":"1.0","data":{{"{part}":{{"v":1}}}}}}"#));
    }
    lake.produce(0, "d", r#"{"before.v":1,"source.connector":"postgresql","op":"d"}"#);
    lake.produce(0, "c", r#"{"schemaId":1,"payload":{"op":"d"}}"#);
    lake.complete().await;
    assert_eq!((lake.column("v").concat(), lake.tables.errors.is_some()), ("b=1".into(), true));
}

#[tokio::test]
async fn whole_events_without_their_setting_cause_a_warning() {
    let mut lake = Lake::new(9).await;
    lake.produce(0, "a", r#"{"op":"c","after":{"v":1},"source":{"db":"shop"}}"#);
    lake.complete().await;
    assert!(lake.property(WARNINGS).contains(WHOLE_EVENTS));
}

#[tokio::test]
async fn a_truncate_event_deletes_the_older_rows_of_all_partitions() {
    let mut lake = Lake::new(9).await;
    let insert = r#"{"op":"c","after":{"v":1}}"#;
    lake.settings.is_debezium = true;
    lake.produce(1, "read", insert);
    lake.complete().await;
    for (at, key) in [(0, "before"), (1, "unread"), (0, ""), (0, "a"), (1, "b")] {
        lake.produce(at, key, if key.is_empty() { r#"{"op":"t"}"# } else { insert });
    }
    lake.read(0).await;
    lake.commit().await;
    lake.crash().await;
    lake.complete().await;
    assert_eq!((lake.column("v").join(" "), lake.property(WARNINGS)), ("a=1 b=1".into(), ""));
}

#[tokio::test]
async fn an_unavailable_value_comes_from_the_replaced_row_or_causes_a_warning() {
    let mut lake = Lake::new(9).await;
    lake.settings.is_debezium = true;
    let event = |text: &str| format!(r#"{{"op":"u","after":{{"text":"{text}","list":["{text}",null]}}}}"#);
    let unavailable = event("__debezium_unavailable_value");
    lake.produce(0, "stored", &event("1"));
    lake.complete().await;
    lake.produce(0, "staged", &event("2"));
    lake.read(0).await;
    lake.produce(0, "new", &event("3"));
    for key in ["stored", "staged", "new"].repeat(2).iter() {
        lake.produce(0, key, &unavailable);
    }
    lake.complete().await;
    assert_eq!(lake.column("text"), ["new=3", "staged=2", "stored=1"]);
    assert_eq!((&*lake.column("list")[2], lake.property(WARNINGS)), ("stored=[1, null]", ""));
    lake.produce(0, "unknown", &unavailable);
    lake.complete().await;
    assert!(lake.property(WARNINGS).contains("`text` can contain"));
    lake.produce(0, "stored", &unavailable);
    lake.progress.gaps = 1;
    lake.read(0).await;
    lake.commit().await;
    assert!(lake.property(WARNINGS).contains(OUTDATED));
}
