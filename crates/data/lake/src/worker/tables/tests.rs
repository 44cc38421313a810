use std::time::Duration;

use columns::property::MISFITS;
use parquet::file::reader::{FileReader, SerializedFileReader};
use protocol::Uuid;
use protocol::records::Record;

use super::*;

fn row(offset: i64, value: &'static str) -> Row {
    let record = Record { offset, timestamp: -1, key: None, value: Some(value.into()), headers: Vec::new() };
    Row::new(0, 0, record)
}

#[tokio::test]
async fn staged_rows_share_a_file_until_the_schema_grows_and_only_a_commit_stores_them() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::open(folder.path().to_str().unwrap()).unwrap();
    let shared = Arc::new(Shared::new(store, Duration::MAX, 1));
    let settings = Settings::default();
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

#[tokio::test]
async fn a_declaration_finds_an_omitted_field_in_committed_and_staged_rows() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::open(folder.path().to_str().unwrap()).unwrap();
    let topic = Topic { name: "t".into(), id: Uuid::default(), cluster_id: "c".into() };
    let mut tables = Tables::open(Arc::new(Shared::new(store, Duration::MAX, 1)), &topic).await.unwrap();
    let name = "x".repeat(256);
    let mut settings = Settings::default();
    for (offset, member) in [(0, "a"), (1, "b")] {
        tables.commit(&Progress::default(), &settings).await.unwrap();
        let value = format!(r#"{{"{name}":{{"{member}":1}}}}"#).leak();
        tables.stage(vec![row(offset, value)], "id", &settings).await.unwrap();
    }
    settings.declarations = format!("{name}.a:double");
    tables.stage(Vec::new(), "id", &settings).await.unwrap();
    assert_eq!(tables.records.columns.hidden().next().unwrap().column.kind.to_string(), "struct<a: double, b: long>");
}

#[tokio::test]
async fn the_table_of_an_unreleased_build_is_refused_and_not_changed() {
    for (key, old_value) in [
        (STATE, None),
        (STATE, Some(r#"{"needs_scan":true}"#)),
        (PROFILE, Some("{}")),
        (PROFILE, Some(r#"{"writers":{"unfilled":[]}}"#)),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(folder.path().to_str().unwrap()).unwrap();
        let mut tables = open(&store).await.unwrap();
        append(&mut tables, row(0, r#"{"a":1}"#)).await;
        let writer = &mut tables.records.writer;
        match old_value {
            Some(value) => writer.table.metadata.properties.insert(key.into(), value.into()),
            None => writer.table.metadata.properties.remove(key),
        };
        writer.commit(now_ms()).await.unwrap();
        let location = Kind::Records.location(&store, "t");
        let files = store.all_files(&location).await.unwrap();

        let message = open(&store).await.map(drop).unwrap_err().to_string();
        assert!(message.starts_with("an unreleased build of Yeoul created the table"), "{message}");
        assert!(message.contains("`yeoul lake drop --topic t --execute`"), "{message}");
        assert_eq!(store.all_files(&location).await.unwrap(), files);
    }
}

#[tokio::test]
async fn a_table_whose_progress_lacks_timestamps_or_losses_is_refused() {
    let partitions = [(0, Position { epoch: 0, offset: 1 })].into();
    let without_timestamps = Progress { partitions, ..Progress::default() };
    let without_losses = Progress { truncated_offsets: 1, ..Progress::default() };
    for progress in [without_timestamps, without_losses] {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(folder.path().to_str().unwrap()).unwrap();
        let mut tables = open(&store).await.unwrap();
        tables.stage(vec![row(0, r#"{"a":1}"#)], "id", &Settings::default()).await.unwrap();
        tables.commit(&progress, &Settings::default()).await.unwrap();
        assert!(matches!(open(&store).await, Err(LakeError::Unreleased(_))));
    }
}

async fn open(store: &Store) -> Result<Tables> {
    let topic = Topic { name: "t".into(), id: Uuid::default(), cluster_id: "c".into() };
    Tables::open(Arc::new(Shared::new(store.clone(), Duration::MAX, 1)), &topic).await
}

async fn append(tables: &mut Tables, row: Row) {
    tables.stage(vec![row], "id", &Settings::default()).await.unwrap();
    tables.commit(&Progress::default(), &Settings::default()).await.unwrap();
}

async fn finish_merges(tables: &mut Tables) {
    tables.maintain().await.unwrap();
    while !tables.records.merges.has_finished() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

fn visible(tables: &Tables) -> String {
    let names = tables.records.writer.table.metadata.schema().fields.iter().map(|field| &*field.name);
    Vec::from_iter(names.filter(|name| !name.starts_with('_'))).join(" ")
}

#[tokio::test]
async fn columns_widen_despite_a_crash_after_each_step() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::open(folder.path().to_str().unwrap()).unwrap();
    let start = async || open(&store).await.unwrap();
    append(&mut start().await, row(0, r#"{"rate":0,"id":9007199254740993}"#)).await;
    append(&mut start().await, row(1, r#"{"rate":0.15,"id":1}"#)).await;
    finish_merges(&mut start().await).await;

    // The running rewrite lacks the new column of `id`.
    let mut tables = start().await;
    assert_eq!(visible(&tables), "id");
    finish_merges(&mut tables).await;
    append(&mut tables, row(2, r#"{"id":0.5}"#)).await;
    let mut tables = start().await;
    assert_eq!(visible(&tables), "rate");
    finish_merges(&mut tables).await;
    tables.commit(&Progress::default(), &Settings::default()).await.unwrap();

    let Maintained { mut writer, columns, .. } = start().await.records;
    assert!(columns.retired.is_empty() && !writer.table.metadata.properties.contains_key(MISFITS));
    writer.collect_garbage(now_ms() + 2 * expiry::GRACE_MS).await.unwrap();
    let mut rows = Vec::new();
    for path in store.files(&format!("{}/data", writer.table.metadata.location)).await.unwrap() {
        let file = SerializedFileReader::new(store.get(&path).await.unwrap()).unwrap();
        for row in file.get_row_iter(None).unwrap() {
            rows.push(Vec::from_iter(row.unwrap().into_columns()[..2].iter().map(|(_, it)| it.to_string())).join(" "));
        }
    }
    rows.sort();
    assert_eq!(rows, ["0.15 1.000000000", "0E0 9007199254740993.000000000", "null 0.500000000"]);
}
