//! The directory or bucket of the lake. Files are addressed by the absolute paths or URLs that Iceberg's metadata
//! contains.

mod catalog;
mod deleting;
mod lease;
mod upload;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::buffered::BufWriter;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt, PutMode, RetryConfig};
use store::throttled::{self, ThrottledFile};

use crate::error::{LakeError, Result};
pub use catalog::Catalog;
use lease::Lease;
use upload::Upload;

/// A directory, or a prefix in a bucket.
#[derive(Clone)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    /// The directory, or the bucket's URL. Keys are relative to it.
    base: Arc<str>,
    location: Arc<str>,
    /// Whether this process has created the directory.
    was_missing: bool,
    /// The external catalog that has the metadata of the tables. Without it, the store has that too.
    pub catalog: Option<Arc<Catalog>>,
    /// `None` unless commits rely on the conditional writes of a bucket.
    pub lease: Option<Arc<Lease>>,
}

impl Store {
    /// Opens a location, and creates it if it is a directory.
    /// Credentials come from the provider's environment variables.
    pub fn open(location: &str) -> Result<Store> {
        let location = location.strip_prefix("file://").unwrap_or(location);
        let Some((scheme, rest)) = location.split_once("://") else { return Store::open_directory(location) };

        let base = format!("{scheme}://{}", rest.split('/').next().unwrap_or(rest));
        let objects = store::connect(&base, RetryConfig::default()).map_err(io::Error::other)?;
        Ok(Store {
            objects,
            base: base.into(),
            location: location.trim_end_matches('/').into(),
            was_missing: false,
            catalog: None,
            lease: None,
        })
    }

    fn open_directory(path: &str) -> Result<Store> {
        let was_missing = !std::fs::exists(path)?;
        std::fs::create_dir_all(path)?;
        let path = std::fs::canonicalize(path)?;
        let location: Arc<str> = path.to_str().ok_or_else(|| io::Error::other("the path is not UTF-8"))?.into();
        let objects = Arc::new(LocalFileSystem::new_with_prefix(&path)?.with_fsync(true));
        Ok(Store { objects, base: location.clone(), location, was_missing, catalog: None, lease: None })
    }

    /// Whether this process has created the directory, and its parent has other files now. An absent volume leaves an
    /// empty mount point instead.
    pub fn is_recreated(&self) -> bool {
        let path = std::path::Path::new(self.location());
        let entries = path.parent().and_then(|parent| parent.read_dir().ok());
        self.was_missing && entries.is_some_and(|entries| entries.flatten().any(|entry| entry.path() != path))
    }

    pub fn location(&self) -> &str {
        &self.location
    }

    /// Whether requests cost money.
    pub fn is_bucket(&self) -> bool {
        !self.base.starts_with('/')
    }

    fn key(&self, path: &str) -> Result<Path> {
        let key = path.strip_prefix(&*self.base).and_then(|key| Path::parse(key).ok());
        key.ok_or_else(|| LakeError::Unreadable(path.to_owned()))
    }

    /// Returns the place of a file in the directory. A manifest cannot name a file outside of it.
    fn local_path(&self, path: &str) -> Result<PathBuf> {
        Ok(PathBuf::from(&*self.base).join(self.key(path)?.as_ref()))
    }

    pub async fn get(&self, path: &str) -> Result<Bytes> {
        Ok(self.objects.get(&self.key(path)?).await?.bytes().await?)
    }

    /// Returns `None` if the file still has this ETag.
    pub async fn get_changed(&self, path: &str, e_tag: Option<String>) -> Result<Option<Bytes>> {
        match self.objects.get_opts(&self.key(path)?, GetOptions { if_none_match: e_tag, ..Default::default() }).await {
            Err(Error::NotModified { .. }) => Ok(None),
            changed => Ok(Some(changed?.bytes().await?)),
        }
    }

    /// Returns a data file, or `None` if it is missing.
    /// In a directory, it blocks the thread and leaves the disk time for a broker.
    pub async fn get_throttled(&self, path: &str) -> Result<Option<Bytes>> {
        if self.is_bucket() {
            return match self.get(path).await {
                Err(LakeError::Storage(Error::NotFound { .. })) => Ok(None),
                content => content.map(Some),
            };
        }
        match throttled::read(&self.local_path(path)?) {
            Ok(content) => Ok(Some(content.into())),
            Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(why) => Err(LakeError::Read { path: path.to_owned(), why }),
        }
    }

    pub async fn exists(&self, path: &str) -> Result<bool> {
        match self.objects.head(&self.key(path)?).await {
            Err(Error::NotFound { .. }) => Ok(false),
            head => Ok(head.map(|_| true)?),
        }
    }

    /// Writes a file atomically and durably.
    pub async fn put(&self, path: &str, content: Bytes) -> Result<()> {
        Ok(self.objects.put(&self.key(path)?, content.into()).await.map(drop)?)
    }

    /// Like [`Store::put`] for a new name, but at the rate of [`Store::upload`].
    pub async fn put_throttled(&self, path: &str, content: Bytes) -> Result<()> {
        let mut upload = self.upload(path)?;
        upload.put(content).await?;
        upload.finish().await
    }

    /// Like [`Store::put`], but fails with [`LakeError::Conflict`] if the file exists. Returns the ETag.
    pub async fn create(&self, path: &str, content: Bytes) -> Result<Option<String>> {
        if let Some(lease) = &self.lease {
            lease.check(self).await?;
        }
        self.create_unchecked(path, content).await
    }

    async fn create_unchecked(&self, path: &str, content: Bytes) -> Result<Option<String>> {
        match self.objects.put_opts(&self.key(path)?, content.into(), PutMode::Create.into()).await {
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Err(LakeError::Conflict),
            created => Ok(created?.e_tag),
        }
    }

    /// Starts a file with a new name. In a directory, the upload blocks the thread and leaves the disk time for a
    /// broker.
    pub fn upload(&self, path: &str) -> Result<Upload> {
        if self.is_bucket() {
            let writer = BufWriter::new(self.objects.clone(), self.key(path)?).with_max_concurrency(4);
            return Ok(Upload::Bucket(writer.into()));
        }
        let path = self.local_path(path)?;
        ThrottledFile::create(&path).map(Upload::Directory).map_err(LakeError::writing(&path))
    }

    /// Deletes the files that exist.
    pub async fn delete(&self, paths: &[String]) -> Result<()> {
        let keys = paths.iter().map(|path| self.key(path)).collect::<Result<Vec<Path>>>()?;
        let deleted = self.objects.delete_stream(stream::iter(keys).map(Ok).boxed());
        let deleted = deleted.filter(|result| std::future::ready(!matches!(result, Err(Error::NotFound { .. }))));
        Ok(deleted.try_collect::<Vec<Path>>().await.map(drop)?)
    }

    /// Returns the paths of the files in a folder.
    pub async fn files(&self, folder: &str) -> Result<Vec<String>> {
        let listed = self.objects.list_with_delimiter(Some(&self.key(folder)?)).await?;
        Ok(listed.objects.iter().map(|object| format!("{}/{}", self.base, object.location)).collect())
    }

    /// Returns the names of the folders in a folder.
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>> {
        let listed = self.objects.list_with_delimiter(Some(&self.key(folder)?)).await?;
        Ok(listed.common_prefixes.iter().filter_map(|prefix| prefix.filename().map(str::to_owned)).collect())
    }

    /// Deletes the temporary files that a crash left in a directory.
    /// `object_store` names them `NAME#N`, and hides them.
    pub fn delete_unfinished(&self, folder: &str, is_abandoned: impl Fn(&str) -> bool) {
        if self.is_bucket() {
            return;
        }
        let Ok(entries) = std::fs::read_dir(folder) else { return };

        for entry in entries.flatten() {
            if entry.file_name().to_str().is_some_and(|name| name.contains('#') && is_abandoned(name)) {
                // The next start tries again.
                let _ = std::fs::remove_file(entry.path());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory() -> (tempfile::TempDir, Store) {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(folder.path().join("a %41 #1 여울").to_str().unwrap()).unwrap();
        (folder, store)
    }

    #[test]
    fn a_new_directory_does_not_count_as_deleted_when_its_volume_vanishes() {
        let volume = tempfile::tempdir().unwrap();
        let [other, lake] = ["lost+found", "lake"].map(|name| volume.path().join(name));
        std::fs::create_dir(&other).unwrap();
        let store = Store::open(lake.to_str().unwrap()).unwrap();
        assert!(store.is_recreated());
        for path in &[other, lake] {
            std::fs::remove_dir(path).unwrap();
        }
        assert!(!store.is_recreated());
    }

    #[tokio::test]
    async fn a_throttled_file_has_the_same_name_for_all_readers() {
        let (_folder, store) = directory();
        for size in [0, 1 << 20] {
            let path = format!("{}/t/data/{size}", store.location());
            let content = Bytes::from(vec![7; size]);
            assert_eq!(store.get_throttled(&path).await.unwrap(), None);
            store.put_throttled(&path, content.clone()).await.unwrap();
            assert!(
                store.get(&path).await.unwrap() == content
                    && store.get_throttled(&path).await.unwrap() == Some(content)
            );
        }
        let outside = store.get_throttled(&format!("{}/../file", store.location())).await;
        assert!(matches!(outside, Err(LakeError::Unreadable(_))));
    }

    #[tokio::test]
    async fn an_unfinished_upload_is_hidden_and_is_deleted_after_an_error_or_a_crash() {
        let (_folder, store) = directory();
        let folder = format!("{}/t/data", store.location());
        let stored = || std::fs::read_dir(&folder).unwrap().count();
        let [failed, crashed] = ["failed", "crashed"].map(|name| store.upload(&format!("{folder}/{name}")).unwrap());
        assert_eq!((store.files(&folder).await.unwrap().len(), stored()), (0, 2));
        failed.abort().await;
        assert_eq!(stored(), 1);
        store.delete_unfinished(&folder, |name| name.starts_with("crashed"));
        assert_eq!(stored(), 0);
        assert!(matches!(crashed.finish().await, Err(LakeError::Write { .. })));
    }
}
