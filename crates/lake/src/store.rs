//! The directory or bucket of the lake. Files are addressed by the absolute paths or URLs that Iceberg's metadata contains.

mod http;

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::buffered::BufWriter;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};

use crate::error::{LakeError, Result};

/// A directory, or a prefix in a bucket.
#[derive(Clone)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    /// The directory, or the bucket's URL. Keys are relative to it.
    base: Arc<str>,
    location: Arc<str>,
}

impl Store {
    /// Opens a location, and creates it if it is a directory. Credentials come from the provider's environment variables.
    pub fn open(location: &str) -> Result<Store> {
        let location = location.strip_prefix("file://").unwrap_or(location);
        let Some((scheme, rest)) = location.split_once("://") else { return Store::open_directory(location) };
        let base = format!("{scheme}://{}", rest.split('/').next().unwrap_or(rest));
        let http = http::Connector;
        let objects: Arc<dyn ObjectStore> = match scheme {
            "s3" | "s3a" => Arc::new(AmazonS3Builder::from_env().with_url(&base).with_http_connector(http).build()?),
            "gs" => Arc::new(GoogleCloudStorageBuilder::from_env().with_url(&base).with_http_connector(http).build()?),
            "az" | "abfs" | "abfss" => {
                Arc::new(MicrosoftAzureBuilder::from_env().with_url(&base).with_http_connector(http).build()?)
            }
            _ => return Err(io::Error::other("use a directory, or a URL with s3://, gs://, az:// or abfss://").into()),
        };
        Ok(Store { objects, base: base.into(), location: location.trim_end_matches('/').into() })
    }

    fn open_directory(path: &str) -> Result<Store> {
        std::fs::create_dir_all(path)?;
        let path = std::fs::canonicalize(path)?;
        let location: Arc<str> = path.to_str().ok_or_else(|| io::Error::other("the path is not UTF-8"))?.into();
        let objects = Arc::new(LocalFileSystem::new_with_prefix(&path)?.with_fsync(true));
        Ok(Store { objects, base: location.clone(), location })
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

    pub async fn get(&self, path: &str) -> Result<Bytes> {
        Ok(self.objects.get(&self.key(path)?).await?.bytes().await?)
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

    /// Like [`Store::put`], but fails with [`LakeError::Conflict`] if the file exists.
    pub async fn create(&self, path: &str, content: Bytes) -> Result<()> {
        match self.objects.put_opts(&self.key(path)?, content.into(), PutMode::Create.into()).await {
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Err(LakeError::Conflict),
            created => Ok(created.map(drop)?),
        }
    }

    /// Starts a file that is written in parts if it is large.
    pub fn upload(&self, path: &str) -> Result<BufWriter> {
        Ok(BufWriter::new(self.objects.clone(), self.key(path)?).with_max_concurrency(4))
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

    /// Deletes the temporary files that a crash left in a directory. `object_store` names them `NAME#N`, and hides them.
    pub fn delete_unfinished(&self, folder: &str, is_abandoned: impl Fn(&str) -> bool) {
        let entries = (!self.is_bucket()).then(|| std::fs::read_dir(folder).ok()).flatten();
        for entry in entries.into_iter().flatten().flatten() {
            if entry.file_name().to_str().is_some_and(|name| name.contains('#') && is_abandoned(name)) {
                // The next start tries again.
                let _ = std::fs::remove_file(entry.path());
            }
        }
    }
}
