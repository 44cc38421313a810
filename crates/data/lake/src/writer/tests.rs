use super::*;
use crate::iceberg::manifest::ColumnStatistics;
use crate::iceberg::metadata::Progress;

struct Directory {
    folder: tempfile::TempDir,
    store: Store,
}

impl Directory {
    fn new() -> Directory {
        let folder = tempfile::tempdir().unwrap();
        Directory { store: Store::open(folder.path().to_str().unwrap()).unwrap(), folder }
    }

    async fn open(&self, name: &str) -> Result<Writer> {
        Writer::open(
            &self.store,
            format!("{}/{name}", self.store.location()),
            Schema::of_records(),
            Maintenance::Lake,
            0,
        )
        .await
    }
}

async fn append(writer: &mut Writer, rows: i64) -> Result<()> {
    let columns = vec![ColumnStatistics { id: 2, bytes: 9, nulls: Some(0), lower: Some(vec![1]), upper: None }];
    let file = DataFile { path: writer.table.names.data_file(), rows, columns, ..DataFile::default() };
    writer.change(|table| table.append(vec![file], Progress { skipped_offsets: rows, ..Progress::default() }, 0));
    writer.commit(0).await
}

#[tokio::test]
async fn a_new_writer_continues_the_table_and_the_old_writer_cannot_commit() {
    let directory = Directory::new();
    let mut old = directory.open("t").await.unwrap();
    append(&mut old, 1).await.unwrap();
    append(&mut old, 2).await.unwrap();
    let new = directory.open("t").await.unwrap();
    assert!(new.table.files().eq(old.table.files()) && new.table.progress() == old.table.progress());
    assert!(matches!(append(&mut old, 3).await, Err(LakeError::Conflict)));
}

#[tokio::test]
async fn a_writer_cannot_commit_a_version_that_its_successor_has_deleted() {
    let directory = Directory::new();
    let mut old = directory.open("t").await.unwrap();
    let mut new = directory.open("t").await.unwrap();
    append(&mut new, 1).await.unwrap();
    let location = new.table.names.location();
    directory.store.delete(&[1, 2].map(|version| names::metadata_file(location, version))).await.unwrap();
    assert!(matches!(append(&mut old, 2).await, Err(LakeError::Conflict)));
    assert_eq!(stored_versions(&directory.store, location).await.unwrap(), [3]);
}

#[tokio::test]
async fn the_writer_of_a_dropped_table_cannot_commit_the_next_version_of_a_new_table() {
    let directory = Directory::new();
    let mut old = directory.open("topics/t").await.unwrap();
    // The new file must not get the same inode, from which a directory derives the ETag.
    let _first_version = std::fs::File::open(&old.file).unwrap();
    std::fs::remove_dir_all(old.table.names.location()).unwrap();
    let mut new = directory.open("topics/t").await.unwrap();
    assert!(matches!(append(&mut old, 1).await, Err(LakeError::Conflict)));
    append(&mut new, 2).await.unwrap();
}

#[tokio::test]
async fn a_late_first_version_neither_commits_nor_starts_the_next_table() {
    let directory = Directory::new();
    let location = format!("{}/topics/t", directory.store.location());
    let mut paused = Files::list(&directory.store, &location).await.unwrap();
    let old = directory.open("topics/t").await.unwrap();
    crate::dropping::drop_tables(&directory.store, "t").await.unwrap();
    assert!(matches!(paused.commit(1, &old.table.metadata).await, Err(LakeError::Conflict)));
    assert_eq!(directory.open("topics/t").await.unwrap().version().number, 3);
}

/// Drops a table with a row, and writes those of its files again that `returns` selects. Returns its location.
async fn drop_and_rewrite(directory: &Directory, returns: impl Fn(&str) -> bool) -> Result<String> {
    let store = &directory.store;
    let mut old = directory.open("topics/t").await?;
    append(&mut old, 1).await?;
    let location = old.table.names.location().to_owned();
    let mut copies = Vec::new();
    for path in store.all_files(&location).await?.into_keys().filter(|path| returns(path)) {
        copies.push((store.get(&path).await?, path));
    }
    crate::dropping::drop_tables(store, "t").await?;
    for (content, path) in copies {
        store.put(&path, content).await?;
    }
    Ok(location)
}

#[tokio::test]
async fn a_late_version_with_rows_does_not_revive_its_table() {
    let directory = Directory::new();
    let location = drop_and_rewrite(&directory, |path| !path.contains("version-hint")).await.unwrap();
    assert!(newest_version(&directory.store, &location).await.unwrap().is_none());
    let new = directory.open("topics/t").await.unwrap();
    assert_eq!((new.version().number, new.table.files().count()), (4, 0));
}

#[tokio::test]
async fn a_restored_table_continues_after_the_notes_of_its_drop_are_deleted() {
    let directory = Directory::new();
    drop_and_rewrite(&directory, |_| true).await.unwrap();
    let Err(LakeError::Reappeared(notes)) = directory.open("topics/t").await else { panic!("no refusal") };
    std::fs::remove_dir_all(notes).unwrap();
    assert_eq!(directory.open("topics/t").await.unwrap().table.files().count(), 1);
}

#[tokio::test]
async fn a_table_of_an_external_catalog_reads_no_notes_of_drops() {
    let mut directory = Directory::new();
    let location = drop_and_rewrite(&directory, |_| false).await.unwrap();
    assert_eq!(dropped_version(&directory.store, &location).await.unwrap(), 3);
    let catalog = crate::store::Catalog::new("http://127.0.0.1:1", "topics".into(), None).unwrap();
    directory.store.catalog = Some(catalog.into());
    assert_eq!(dropped_version(&directory.store, &location).await.unwrap(), 0);
}

#[tokio::test]
async fn a_moved_table_and_a_damaged_manifest_are_refused() {
    let directory = Directory::new();
    let mut writer = directory.open("t").await.unwrap();
    append(&mut writer, 1).await.unwrap();
    let path = &writer.table.manifests[0].path;
    let manifest = std::fs::read(path).unwrap();
    std::fs::write(path, &manifest[..manifest.len() - 1]).unwrap();
    assert!(matches!(directory.open("t").await, Err(LakeError::Unreadable(_))));
    let snapshot = writer.table.metadata.snapshot().unwrap();
    std::fs::write(&snapshot.manifest_list, encode_list(snapshot, &[])).unwrap();
    assert!(matches!(directory.open("t").await, Err(LakeError::Unreadable(path)) if path == snapshot.manifest_list));
    std::fs::rename(directory.folder.path().join("t"), directory.folder.path().join("u")).unwrap();
    assert!(matches!(directory.open("u").await, Err(LakeError::Moved(_))));
}

#[tokio::test]
async fn a_failed_write_is_a_conflict_only_for_a_writer_with_a_successor() {
    let directory = Directory::new();
    let mut old = directory.open("t").await.unwrap();
    let mut new = directory.open("t").await.unwrap();
    // A file in the place of the folder makes each write fail.
    std::fs::write(directory.folder.path().join("t").join(names::DATA), "").unwrap();
    for (writer, has_successor) in [(&mut old, true), (&mut new, false)] {
        writer.add_file(FileWriter::new(&Schema::of_records()).unwrap()).unwrap();
        assert_eq!(matches!(writer.write_throttled().await.unwrap_err(), LakeError::Conflict), has_successor);
        writer.add_file(FileWriter::new(&Schema::of_records()).unwrap()).unwrap();
        assert_eq!(matches!(writer.commit(0).await.unwrap_err(), LakeError::Conflict), has_successor);
    }
}

#[tokio::test]
async fn a_topic_neither_opens_nor_drops_the_table_of_a_name_with_another_case() {
    let directory = Directory::new();
    let mut writer = directory.open("topics/orders").await.unwrap();
    // Both names lead to one folder, as on a file system that ignores case.
    std::os::unix::fs::symlink("orders", directory.folder.path().join("topics/Orders")).unwrap();
    assert!(matches!(directory.open("topics/Orders").await, Err(LakeError::OtherCase(_))));
    let flags = crate::flags::TableFlags { topic: "Orders".into(), execute: true, output: "json".into() };
    crate::dropping::run(&directory.store, &flags).await.unwrap_err();
    append(&mut writer, 1).await.unwrap();
}
