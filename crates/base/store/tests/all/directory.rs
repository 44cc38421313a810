//! A directory behaves like a bucket.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use store::{ListedObject, Store, StoreError};

fn directory() -> (tempfile::TempDir, PathBuf, Arc<dyn Store>) {
    let parent = tempfile::tempdir().expect("a temporary directory");
    let root = parent.path().join("a %41 #1 여울");
    let store = store::open(&format!("file://{}", root.display()), &[]).expect("a path is valid");
    (parent, root, store)
}

#[test]
fn a_mistyped_url_never_becomes_a_folder_of_the_working_directory() {
    for url in ["bucket/prefix", "s3:bucket", "file://mnt/tier"] {
        assert!(matches!(store::open(url, &[]), Err(StoreError::Invalid(_))), "{url}");
    }
}

#[tokio::test]
async fn objects_are_replaced_read_listed_and_deleted_with_their_folders() {
    let (_parent, root, store) = directory();
    assert!(store.list("").await.unwrap().is_empty() && !root.exists());
    for (key, content) in [("t/1/a", "old"), ("t/1/a", "012345"), ("t/10/a", "")] {
        store.put(key, content.into()).await.unwrap();
    }
    assert_eq!(store.get("t/1/a").await.unwrap(), "012345");
    assert_eq!(store.get_range("t/1/a", 2..4).await.unwrap(), "23");
    assert!(matches!(store.get_range("t/1/a", 2..u64::MAX).await, Err(StoreError::Failed(_))));
    assert!(matches!(store.get("t/../../a").await, Err(StoreError::Invalid(_))));
    assert_eq!(store.get("t/2/a").await, Err(StoreError::NotFound("t/2/a".into())));
    assert_eq!(store.list("t/1/").await.unwrap(), [ListedObject { key: "t/1/a".into(), bytes: 6 }]);
    assert_eq!(store.files("t/1/").await, store.list("t/1").await);
    assert_eq!(store.files("t").await.unwrap(), []);
    assert_eq!(store.folders("t").await.unwrap(), ["1", "10"]);
    store.delete(&["t/1/a", "t/10/a", "t/2/a"].map(String::from)).await.unwrap();
    assert_eq!(fs::read_dir(root).unwrap().count(), 0);
}

#[tokio::test]
async fn parts_of_any_size_keep_their_order() {
    let (_parent, _, store) = directory();
    let mut upload = store.upload("a").await.unwrap();
    let mut content = Vec::new();
    for size in [0, 1 << 20, 1, (1 << 20) - 2, 7, 3 << 20] {
        let part = Vec::from_iter((content.len()..).take(size).map(|at| (at % 251) as u8));
        content.extend(&part);
        upload.write(part.into()).await.unwrap();
    }
    upload.finish().await.unwrap();
    assert!(store.get("a").await.unwrap() == content);
}

#[tokio::test]
async fn an_unfinished_upload_is_listed_until_it_is_dropped_or_deleted() {
    let (_parent, _, store) = directory();
    let [dropped, deleted] = [store.upload("a").await.unwrap(), store.upload("a").await.unwrap()];
    let await_files = async |count| {
        let listed = async { while store.list("").await.unwrap().len() != count {} };
        tokio::time::timeout(std::time::Duration::from_secs(60), listed).await.unwrap();
    };
    await_files(2).await;
    drop(dropped);
    await_files(1).await;
    store.delete(&[store.list("").await.unwrap().remove(0).key]).await.unwrap();
    assert!(deleted.finish().await.is_err() && store.get("a").await.is_err());
}

#[tokio::test]
async fn the_parts_of_a_put_form_one_object() {
    let (_parent, _root, store) = directory();
    let parts = [vec![1; 7], vec![], vec![2; 1 << 20], vec![3; 5]];
    store.put_parts("a", parts.iter().cloned().map(Into::into).collect()).await.unwrap();
    assert!(store.get("a").await.unwrap() == parts.concat());
}

#[tokio::test]
async fn a_directory_that_disappears_is_an_outage() {
    let (parent, root, store) = directory();
    store.put("a", "a".into()).await.unwrap();
    fs::rename(&root, parent.path().join("away")).unwrap();
    assert!(store.list("").await.is_err() && store.put("b", "b".into()).await.is_err() && !root.exists());
    fs::rename(parent.path().join("away"), &root).unwrap();
    assert_eq!(store.get("a").await.unwrap(), "a");
}

#[tokio::test]
async fn a_read_only_store_changes_nothing() {
    let (_parent, root, store) = directory();
    let source = store::open_read_only(root.to_str().unwrap(), &[]).unwrap();
    assert!(source.list("").await.is_err());
    store.put("a", "a".into()).await.unwrap();
    assert!(source.put("a", "b".into()).await.is_err() && source.delete(&["a".into()]).await.is_err());
    assert_eq!(source.get("a").await.unwrap(), "a");
}

/// Opening a pipe without a writer hangs.
#[tokio::test(start_paused = true)]
#[cfg(target_os = "linux")]
async fn hanging_calls_time_out_and_do_not_block_the_end_of_the_runtime() {
    use rustix::fs::{CWD, FileType, Mode, mknodat};

    let (_parent, root, store) = directory();
    fs::create_dir(&root).unwrap();
    mknodat(CWD, root.join("pipe"), FileType::Fifo, Mode::RUSR, 0).unwrap();
    for _ in 0..1_000 {
        assert_eq!(store.get("pipe").await, Err(StoreError::TimedOut("pipe".into())));
    }
    assert!(fs::read_dir("/proc/self/task").unwrap().count() < 200);
}
