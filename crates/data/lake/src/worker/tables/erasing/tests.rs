use std::time::Duration;

use parquet::file::reader::{FileReader, SerializedFileReader};
use protocol::Uuid;
use protocol::messages::{ErasureEntry, ErasureRecord};
use protocol::records::{Record, UNSEEN, key_hash};

use super::*;
use crate::dropping::{drop_tables, fence};
use crate::erasures::purge;
use crate::iceberg::metadata::{Maintenance, Progress};
use crate::reader::Topic;
use crate::settings::Settings;
use crate::store::{Catalog, Store};

const TOPIC_ID: Uuid = Uuid([7; 16]);
const GRACE_MS: i64 = 300_000;
const WRAPPED_KEY: &[u8] = br#"{"schema":{"type":"string","optional":false},"payload":"k"}"#;

fn row(offset: i64, timestamp: i64, key: &[u8], value: &'static str) -> Row {
    let key = Some(bytes::Bytes::copy_from_slice(key));
    let record = Record { offset, timestamp, key, value: Some(value.into()), headers: Vec::new() };
    Row::new(0, 0, record)
}

fn entry(offset: i64, timestamp: i64, key: Option<&[u8]>) -> ErasureEntry {
    let table_key_hash =
        key.and_then(columns::unwrapped_key).map_or(Uuid::ZERO, |key| key_hash(TOPIC_ID, key.as_bytes()));
    let key_hash = key.map(|key| key_hash(TOPIC_ID, key)).unwrap_or_default();
    ErasureEntry { partition: 0, offset, leader_epoch: 0, timestamp, key_hash, table_key_hash, scanned_end: 0 }
}

struct Lake {
    _folder: tempfile::TempDir,
    shared: Arc<Shared>,
    topic: Topic,
    tables: Tables,
}

impl Lake {
    async fn new() -> Lake {
        let folder = tempfile::tempdir().unwrap();
        let shared = Arc::new(Shared::new(Store::open(folder.path().to_str().unwrap()).unwrap(), Duration::MAX, 1));
        let topic = Topic { name: "t".into(), id: TOPIC_ID, cluster_id: "c".into() };
        Lake { _folder: folder, tables: Tables::open(shared.clone(), &topic).await.unwrap(), shared, topic }
    }

    async fn restart(&mut self) {
        self.tables = Tables::open(self.shared.clone(), &self.topic).await.unwrap();
    }

    async fn commit(&mut self, rows: Vec<Row>) {
        let progress = Progress { topic_id: self.topic.id.to_string(), ..Progress::default() };
        self.tables.stage(rows, &progress.topic_id, &Settings::default()).await.unwrap();
        self.tables.commit(&progress, &Settings::default()).await.unwrap();
    }

    fn request(&self, entries: Vec<ErasureEntry>) {
        let request = ErasureRecord { topic_id: TOPIC_ID, time_ms: 100, entries, ..ErasureRecord::default() };
        self.shared.erasures.lock().insert("t".into(), vec![Erasure::new(request).into()]);
    }

    /// Returns whether the erasure can be confirmed.
    async fn purge(&self, after_ms: i64) -> bool {
        let time_ms = now_ms() + after_ms;
        let due = purge(&self.shared, &self.topic, GRACE_MS, time_ms, &mut Default::default()).await.unwrap();
        due.is_none_or(|due| due.values().any(|due_ms| *due_ms <= time_ms))
    }

    async fn erase(&mut self, entries: Vec<ErasureEntry>) {
        self.request(entries);
        self.tables.erase().await.unwrap();
        assert!(self.purge(GRACE_MS).await);
    }

    async fn files(&self) -> Vec<String> {
        let stored = self.shared.store.all_files(self.shared.store.location()).await.unwrap();
        stored.into_keys().filter(|path| !path.contains("/dropped/")).collect()
    }

    /// Returns the rows of all stored files, used or not.
    async fn rows(&self) -> Vec<String> {
        let mut rows = Vec::new();
        for path in self.files().await.iter().filter(|path| path.contains(".parquet")) {
            let file = SerializedFileReader::new(std::fs::File::open(path).unwrap()).unwrap();
            rows.extend(file.get_row_iter(None).unwrap().map(|row| row.unwrap().to_string()));
        }
        rows.sort();
        rows
    }

    async fn rows_without_secrets(&self) -> Vec<String> {
        self.rows().await.into_iter().filter(|row| !row.contains("secret")).collect()
    }

    fn first_file(&self) -> String {
        self.tables.records.writer.table.files().next().unwrap().path.clone()
    }
}

#[tokio::test]
async fn only_the_named_rows_vanish_from_both_tables_and_other_files_stay() {
    let mut lake = Lake::new().await;
    let wide = r#"{"l":[{"a":[1,2]},null,{"a":[]}],"d":12345678901234567890.5,"b":true,"f":0.5}"#;
    lake.commit(vec![row(1, 9, b"reused offset", wide)]).await;
    let secret = r#"{"l":[{"a":[7,null,8]},{}],"d":1,"b":false,"f":7.5}"#;
    lake.commit(vec![row(0, 1, b"a", r#"{"l":[]}"#), row(1, 1, b"secret", secret), row(2, 1, b"b", wide)]).await;
    lake.commit(vec![row(3, 1, b"secret", "broken"), row(4, 1, b"c", "broken"), row(5, -1, b"secret", "{}")]).await;
    let expected = lake.rows_without_secrets().await;
    let untouched = lake.first_file();
    lake.erase(vec![entry(1, 1, None), entry(3, 1, None), entry(5, -1, None)]).await;
    lake.restart().await;
    assert_eq!((lake.rows().await, lake.first_file()), (expected, untouched));
    let table = &lake.tables.records.writer.table;
    assert!(table.manifests.iter().all(|manifest| manifest.deleted.is_empty()));
    assert_eq!((table.metadata.snapshots.len(), &*table.metadata.properties[ERROR_ROWS]), (1, "1"));
    let bounds = |file: &Arc<DataFile>| {
        Vec::from_iter(file.columns.iter().take(4).map(|it| (it.id, it.lower.clone(), it.upper.clone())))
    };
    let bounds = Vec::from_iter(table.files().map(bounds));
    assert_eq!(bounds[0], bounds[1]);
}

#[tokio::test]
async fn a_table_with_envelopes_keeps_the_rows_whose_key_equals_the_payload() {
    let mut lake = Lake::new().await;
    let settings = Settings { keeps_envelopes: true, ..Settings::default() };
    let rows = vec![row(0, 1, WRAPPED_KEY, r#"{"v":"secret"}"#), row(1, 1, b"k", "{}")];
    lake.tables.stage(rows, &TOPIC_ID.to_string(), &settings).await.unwrap();
    lake.commit(Vec::new()).await;
    let expected = lake.rows_without_secrets().await;
    lake.erase(vec![entry(2, UNSEEN, Some(WRAPPED_KEY))]).await;
    assert_eq!((expected.len(), lake.rows().await), (1, expected));
}

#[tokio::test]
async fn a_key_loses_its_older_rows_however_the_table_writes_it() {
    for key in [&b"k"[..], b"\xff\\k", br"\xFF", br#"{"id":1}"#, WRAPPED_KEY] {
        let mut lake = Lake::new().await;
        let elsewhere = Row { partition: 1, ..row(0, 1, key, "{}") };
        lake.commit(vec![row(0, 1, key, r#"{"v":"secret"}"#), row(1, 1, br"\x6B", "{}"), elsewhere]).await;
        lake.request(vec![entry(2, UNSEEN, Some(key))]);
        lake.commit(vec![row(2, 1, key, r#"{"v":"secret"}"#), row(3, 1, key, "{}")]).await;
        assert_eq!(lake.rows().await.len(), 4, "the buffered row must never reach a file");
        let expected = lake.rows_without_secrets().await;
        lake.erase(vec![entry(2, UNSEEN, Some(key))]).await;
        assert_eq!((expected.len(), lake.rows().await), (3, expected));
    }
}

#[tokio::test]
async fn a_wildcard_erases_each_spelling_in_stored_and_in_buffered_rows() {
    let mut lake = Lake::new().await;
    let entries = vec![entry(2, UNSEEN, Some(&columns::key::wildcard(br#"{"id":7}"#)))];
    lake.commit(vec![row(0, 1, br#"{"id": 7}"#, r#"{"v":"secret"}"#), row(1, 1, br#"{"id":8}"#, "{}")]).await;
    let expected = lake.rows_without_secrets().await;
    lake.erase(entries).await;
    lake.commit(vec![row(2, 1, br#"{"schema":null,"payload":{"id":7}}"#, r#"{"v":"secret"}"#)]).await;
    assert_eq!((expected.len(), lake.rows().await), (1, expected));
}

#[tokio::test]
async fn a_late_row_is_filtered_unless_it_has_a_later_epoch_or_another_topic_id() {
    let mut lake = Lake::new().await;
    lake.request(vec![entry(5, 1, Some(b"k"))]);
    lake.tables.erase().await.unwrap();
    assert!(lake.purge(0).await, "a table without unused data files needs no grace");
    lake.commit(vec![row(5, 1, b"k", r#"{"secret":1}"#), Row { epoch: 1, ..row(5, 1, b"k", "{}") }]).await;
    lake.topic.id = Uuid([8; 16]);
    lake.commit(vec![row(0, 1, b"k", "{}")]).await;
    lake.restart().await;
    assert!(!lake.tables.needs_erasing() && lake.purge(0).await);
    assert_eq!((lake.rows().await.len(), lake.rows_without_secrets().await.len()), (2, 2));
}

#[tokio::test]
async fn a_stored_row_of_a_newer_topic_keeps_the_erased_key() {
    let mut lake = Lake::new().await;
    lake.commit(vec![row(0, 1, b"k", r#"{"v":"secret"}"#)]).await;
    lake.topic.id = Uuid([8; 16]);
    lake.commit(vec![row(0, 101, b"k", "{}")]).await;
    let expected = lake.rows_without_secrets().await;
    lake.erase(vec![entry(5, UNSEEN, Some(b"k"))]).await;
    assert_eq!(lake.rows().await, expected);
}

#[tokio::test]
async fn old_snapshots_orphans_and_temporary_files_vanish_after_the_grace() {
    let mut lake = Lake::new().await;
    lake.commit(vec![row(0, 1, b"secret", "{}")]).await;
    let path = lake.first_file();
    let (numbers, tag) = path.rsplit_once('-').unwrap();
    for copy in [format!("{path}#1"), format!("{numbers}0-{tag}"), path.replace("/data/0", "/data/9")] {
        std::fs::copy(&path, copy).unwrap();
    }
    let retention = Settings { retention_ms: Some(0), ..Settings::default() };
    lake.tables.commit(&Progress::default(), &retention).await.unwrap();
    let before = lake.files().await;
    lake.request(vec![entry(0, 1, None)]);
    lake.tables.erase().await.unwrap();
    assert!(!lake.purge(0).await && lake.files().await.contains(&path));
    lake.commit(vec![row(1, 1, b"later", "{}")]).await;
    assert!(lake.purge(GRACE_MS).await);
    assert!(lake.files().await.iter().all(|path| !before.contains(path) || path.ends_with("hint.text")));
    assert_eq!(lake.rows().await.len(), 1);
}

#[tokio::test]
async fn a_later_purge_deletes_the_file_of_a_paused_writer_and_spares_those_of_running_queries() {
    let mut lake = Lake::new().await;
    lake.commit(vec![row(0, 1, b"a", "{}")]).await;
    let mut paused = Tables::open(lake.shared.clone(), &lake.topic).await.unwrap();
    paused.stage(vec![row(1, 1, b"secret", "{}")], &TOPIC_ID.to_string(), &Settings::default()).await.unwrap();
    lake.restart().await;
    lake.erase(vec![entry(1, 1, None)]).await;
    let mut clean = Default::default();
    purge(&lake.shared, &lake.topic, 0, i64::MAX, &mut clean).await.unwrap();
    let expected = lake.rows().await;

    let retention = Settings { retention_ms: Some(0), ..Settings::default() };
    lake.tables.commit(&Progress::default(), &retention).await.unwrap();
    lake.tables.records.writer.table.expire_history();
    lake.commit(Vec::new()).await;
    assert!(matches!(paused.commit(&Progress::default(), &Settings::default()).await, Err(LakeError::Conflict)));
    assert_eq!(lake.rows().await.len(), 2);
    purge(&lake.shared, &lake.topic, 0, i64::MAX, &mut clean).await.unwrap();
    assert_eq!(lake.rows().await, expected);
}

#[tokio::test]
async fn a_late_file_of_a_dropped_table_vanishes_from_the_folder_of_its_successor() {
    let mut lake = Lake::new().await;
    lake.commit(vec![row(0, 1, b"secret", "{}")]).await;
    let store = lake.shared.store.clone();
    let data = lake.first_file();
    let rows = store.get(&data).await.unwrap();
    for _ in 0..5 {
        lake.restart().await;
    }
    let old = lake.tables.records.writer.version();
    let metadata = store.get(&old.file).await.unwrap();
    drop_tables(&store, "t").await.unwrap();
    lake.restart().await;
    lake.commit(vec![row(1, 1, b"a", "{}")]).await;
    let kept = lake.rows().await;

    // Each version that a writer of the old table can have begun.
    for number in 1..=old.number + 1 {
        store.put(&data, rows.clone()).await.unwrap();
        store.create(&names::metadata_file(&old.metadata.location, number), metadata.clone()).await.unwrap();
        lake.purge(0).await;
        assert_eq!(lake.rows().await, kept);
    }

    // The drop of an older build leaves no note.
    std::fs::remove_dir_all(names::drop_notes(store.location(), &old.metadata.location)).unwrap();
    let newest = lake.tables.records.writer.version().number;
    for number in [newest + 1, newest + 2, 99] {
        store.put(&names::metadata_file(&old.metadata.location, number), metadata.clone()).await.unwrap();
        let purged = purge(&lake.shared, &lake.topic, 0, 0, &mut Default::default()).await;
        assert!(matches!(purged, Err(LakeError::TwoTables(..))));
        assert_eq!(lake.rows().await, kept);
    }
}

#[tokio::test]
async fn a_late_file_of_a_dropped_table_vanishes_unless_a_table_can_own_it() {
    let mut lake = Lake::new().await;
    lake.commit(vec![row(0, 1, b"a", "{}")]).await;
    let stranger = Topic { cluster_id: "other".into(), ..lake.topic.clone() };
    assert!(purge(&lake.shared, &stranger, 0, 0, &mut Default::default()).await.is_err());
    assert_eq!(lake.rows().await.len(), 1);

    lake.tables.stage(vec![row(1, 1, b"secret", "{}")], &TOPIC_ID.to_string(), &Settings::default()).await.unwrap();
    let mut store = lake.shared.store.clone();
    drop_tables(&store, "t").await.unwrap();
    assert!(lake.tables.commit(&Progress::default(), &Settings::default()).await.is_err());
    for name in ["v1.metadata.json#1", "_external-catalog", "00001-a.metadata.json"] {
        let path = format!("{}/topics/t/metadata/{name}", store.location());
        std::fs::write(&path, "{}").unwrap();
        assert!(purge(&lake.shared, &lake.topic, 0, 0, &mut Default::default()).await.is_err());
        std::fs::remove_file(path).unwrap();
    }
    store.catalog = Some(Catalog::new("http://127.0.0.1:1", "topics".into(), None).unwrap().into());
    let silent = Shared::new(store, Duration::MAX, 1);
    assert!(purge(&silent, &lake.topic, 0, 0, &mut Default::default()).await.is_err());
    assert_eq!(lake.rows().await.len(), 1);
    let late = lake.tables.records.writer.version();
    std::fs::write(&late.file, late.metadata.to_json().to_string()).unwrap();
    assert!(lake.purge(0).await && lake.files().await.is_empty());
}

#[tokio::test]
async fn an_empty_table_with_external_maintenance_loses_the_file_of_a_failed_commit() {
    let mut lake = Lake::new().await;
    lake.tables.stage(vec![row(0, 1, b"secret", "{}")], &TOPIC_ID.to_string(), &Settings::default()).await.unwrap();
    lake.tables.write_throttled().await.unwrap();
    lake.restart().await;
    lake.tables.records.writer.table.metadata.set_maintenance(Maintenance::External);
    lake.request(vec![entry(0, 1, None)]);
    lake.tables.erase().await.unwrap();
    lake.commit(vec![row(1, 1, b"later", "{}")]).await;
    let expected = lake.rows_without_secrets().await;
    assert_eq!((expected.len(), lake.rows().await.len()), (1, 2));
    assert!(lake.purge(GRACE_MS).await);
    assert_eq!(lake.rows().await, expected);
}

#[tokio::test]
async fn an_erasure_continues_after_a_failure_at_each_commit() {
    for (in_errors, commit) in [(true, 1), (true, 2), (false, 1), (false, 2)] {
        let mut lake = Lake::new().await;
        lake.commit(vec![row(0, 1, b"secret", "{}"), row(1, 1, b"secret", "broken"), row(2, 1, b"a", "{}")]).await;
        let (expected, entries) = (lake.rows_without_secrets().await, vec![entry(0, 1, None), entry(1, 1, None)]);
        let version = lake.tables.each().nth(in_errors.into()).unwrap().writer.version();
        let obstacle = names::metadata_file(&version.metadata.location, version.number + commit);
        std::fs::write(&obstacle, "").unwrap();
        lake.request(entries.clone());
        assert!(lake.tables.erase().await.is_err());
        std::fs::remove_file(obstacle).unwrap();
        assert!(!lake.purge(GRACE_MS).await);
        lake.restart().await;
        lake.erase(entries).await;
        assert_eq!(lake.rows().await, expected);
    }
}

#[tokio::test]
async fn a_running_widening_leaves_no_copy_and_ends_after_the_erasure() {
    let mut lake = Lake::new().await;
    lake.commit(vec![row(0, 1, b"secret", r#"{"n":1}"#), row(1, 1, b"a", r#"{"n":2}"#)]).await;
    lake.commit(vec![row(2, 1, b"b", r#"{"n":0.5}"#)]).await;
    lake.tables.maintain().await.unwrap();
    assert!(lake.tables.is_merging());
    lake.erase(vec![entry(0, 1, None)]).await;
    while lake.tables.is_widening() {
        lake.tables.maintain().await.unwrap();
        lake.commit(Vec::new()).await;
    }
    let rows = lake.rows().await.concat();
    assert!(rows.contains(": 2.0,") && !rows.contains("secret"), "{rows}");
}

#[tokio::test]
async fn a_damaged_file_blocks_the_erasure_until_the_table_is_dropped() {
    let mut lake = Lake::new().await;
    lake.commit(vec![row(0, 1, b"secret", "{}"), row(1, 1, b"a", "broken")]).await;
    std::fs::write(lake.first_file(), "damaged").unwrap();
    lake.commit(vec![row(2, 1, b"secret", "{}")]).await;
    lake.request(vec![entry(0, 1, None), entry(2, 1, None)]);
    assert!(matches!(lake.tables.erase().await, Err(LakeError::Damaged(_))));
    assert_eq!(lake.tables.records.writer.table.files().count(), 1);
    lake.commit(vec![row(3, 1, b"a", "{}")]).await;
    assert!(!lake.purge(GRACE_MS).await);

    // The first drop is interrupted.
    fence(&lake.shared.store, lake.tables.records.writer.table.names.location()).await.unwrap();
    assert!(matches!(Tables::open(lake.shared.clone(), &lake.topic).await, Err(LakeError::PartlyDropped)));
    drop_tables(&lake.shared.store, "t").await.unwrap();
    assert!(matches!(lake.tables.check_exist().await, Err(LakeError::Dropped)));
    assert!(lake.files().await.is_empty() && lake.purge(0).await);
}

#[tokio::test]
async fn a_key_loses_its_rows_at_offsets_that_other_records_have_reused() {
    let mut lake = Lake::new().await;
    lake.commit(vec![row(4, 1, b"k", r#"{"v":"secret"}"#), row(5, 1, b"k", "{}")]).await;
    let expected = lake.rows_without_secrets().await;
    lake.erase(vec![ErasureEntry { scanned_end: 5, ..entry(0, UNSEEN, Some(b"k")) }]).await;
    assert_eq!(lake.rows().await, expected);
}

#[tokio::test]
async fn a_table_without_a_reader_loses_the_older_rows_of_a_key_at_any_offset() {
    let mut lake = Lake::new().await;
    lake.commit(vec![row(7, 1, b"k", r#"{"v":"secret"}"#), row(8, 1, b"other", "{}"), row(9, 101, b"k", "{}")]).await;
    let expected = lake.rows_without_secrets().await;
    lake.request(vec![entry(0, UNSEEN, Some(b"k"))]);
    lake.tables.erase_without_reader().await.unwrap();
    assert!(lake.purge(GRACE_MS).await);
    assert_eq!(lake.rows().await, expected);
}

#[tokio::test]
async fn a_key_loses_its_rows_in_a_partition_that_the_topic_no_longer_has() {
    let mut lake = Lake::new().await;
    let rows = vec![Row { partition: 1, ..row(0, 1, b"k", "{}") }];
    let mut progress = Progress { topic_id: TOPIC_ID.to_string(), ..Progress::default() };
    lake.tables.stage(rows, &progress.topic_id, &Settings::default()).await.unwrap();
    progress.lose(1, 0..1);
    lake.tables.commit(&progress, &Settings::default()).await.unwrap();
    lake.erase(vec![entry(0, UNSEEN, Some(b"k"))]).await;
    assert!(lake.rows().await.is_empty());
}
