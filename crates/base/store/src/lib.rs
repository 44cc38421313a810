//! Object stores: a directory, S3, GCS or Azure.
//!
//! The tier uses the trait [`Store`], which the cluster simulation also implements. The lake needs conditional writes,
//! so it uses [`connect`] and [`throttled`] directly.

mod bucket;
mod checksums;
mod directory;
mod http;
mod options;
mod providers;
mod secrets;
pub mod throttled;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub use async_trait::async_trait;
use bytes::Bytes;
use object_store::path::Path;
pub use providers::connect;
pub use secrets::{printable, printable_error};

/// Why a call has failed. No message contains a credential.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store has no object with this key.
    #[error("the store has no object `{0}`")]
    NotFound(String),
    /// The URL or an option is wrong, so it is useless to repeat the call.
    #[error("cannot open the store: {0}")]
    Invalid(String),
    /// The store has rejected the credentials.
    #[error("the store denies access: {0}. Check the credentials and their permissions")]
    Denied(String),
    /// The store has answered that it does not accept the request, and why.
    #[error("the store refuses a request: {0}")]
    Refused(String),
    /// The call for this key took too long. A write can still complete later.
    #[error("the request for `{0}` timed out. Check that the store is running and reachable")]
    TimedOut(String),
    /// The store lacks the object with this key, by which the cluster recognizes it.
    #[error(
        "the store does not match the metadata, because it lacks its identity `{0}`. Mount its volume, and check `rsm.config.url`. \
         If the store has moved, or lies under a mount point, copy all its files"
    )]
    Unidentified(String),
    /// The cluster has seen another owner of the store, or newer metadata there.
    #[error(
        "another copy of this cluster owns the store, or the store has newer metadata. So this cluster is barred from \
         uploads and deletions. If no other copy will run again, \
         `yeoul storage claim --bootstrap-server HOST:PORT` shows the choices"
    )]
    Barred,
    /// Any other failure. A write may have completed, or can still complete later.
    #[error("the store failed: {0}. Check its address, and that it is running and has space")]
    Failed(String),
}

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedObject {
    /// The whole key, with the prefix. The key of an unfinished file in a directory ends with `#` and a number.
    pub key: String,
    /// The size of the object.
    pub bytes: u64,
}

/// The objects below a URL. Every call has a timeout.
///
/// A key is a relative path such as `a/b/c`. A prefix names a whole folder, with or without a final `/`. The empty
/// prefix names all objects.
#[async_trait]
pub trait Store: Send + Sync {
    /// Returns a whole object.
    async fn get(&self, key: &str) -> Result<Bytes, StoreError>;

    /// Returns exactly these bytes of an object. Fails if the object is shorter.
    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError>;

    /// Creates or replaces an object, atomically and durably.
    async fn put(&self, key: &str, content: Bytes) -> Result<(), StoreError>;

    /// Like [`Store::put`], for content in several buffers. Unlike an upload, it is always a single request.
    async fn put_parts(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        self.put(key, parts.concat().into()).await
    }

    /// Like [`Store::put`], for an object that is written in parts.
    async fn upload(&self, key: &str) -> Result<Box<dyn Upload>, StoreError>;

    /// Returns all objects below a prefix, sorted by key.
    /// It includes the unfinished files of a directory, so that callers can delete them.
    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, StoreError>;

    /// Like [`Store::list`], without the objects in the prefix's folders.
    async fn files(&self, prefix: &str) -> Result<Vec<ListedObject>, StoreError> {
        let folder = prefix.trim_end_matches('/');
        let mut listed = self.list(prefix).await?;
        listed.retain(|it| it.key.rsplit_once('/').map_or("", |(parent, _)| parent) == folder);
        Ok(listed)
    }

    /// Returns the sorted names of the folders directly below a prefix, without the prefix.
    async fn folders(&self, prefix: &str) -> Result<Vec<String>, StoreError>;

    /// Deletes the objects that exist, durably and in any order.
    async fn delete(&self, keys: &[String]) -> Result<(), StoreError>;

    /// Returns whether the bucket can keep deleted objects: as old versions, also while versioning is suspended, or by
    /// soft delete. It finds out by writing and deleting an empty object.
    async fn keeps_versions(&self) -> Result<bool, StoreError>;

    /// Whether this client's writes have shown that the bucket has versioning. It sends no request.
    fn is_versioned(&self) -> bool {
        false
    }
}

impl std::fmt::Debug for dyn Store {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Store")
    }
}

/// An object that no reader sees yet. Dropping it deletes its parts. Drop it after any error.
#[async_trait]
pub trait Upload: Send {
    /// Appends bytes. It waits while the store is behind, which limits the memory.
    async fn write(&mut self, part: Bytes) -> Result<(), StoreError>;

    /// Publishes the object atomically and durably.
    async fn finish(self: Box<Self>) -> Result<(), StoreError>;
}

/// Returns the store at a URL: `file://` or a path, `s3://`, `gs://`, `az://` or `abfss://`.
///
/// `options` are the `rsm.config.*` without that prefix: the names of `object_store` with `_` or `.` between words,
/// `proxy.*` and `ssl.*`. They override the provider's environment variables. A directory needs none.
///
/// It sends no request, so it succeeds while the store is absent. The first write creates a directory.
pub fn open(url: &str, options: &[(String, String)]) -> Result<Arc<dyn Store>, StoreError> {
    Access::Write.open(url, options)
}

/// Like [`open`], but all changes fail. A missing directory fails each call.
pub fn open_read_only(url: &str, options: &[(String, String)]) -> Result<Arc<dyn Store>, StoreError> {
    Access::Read.open(url, options)
}

/// Whether a URL names a bucket. `s3:/bucket` is a mistake, not a relative path.
pub fn is_bucket(url: &str) -> bool {
    url.contains(":/") && !url.starts_with("file:")
}

#[derive(Clone, Copy, PartialEq)]
enum Access {
    Read,
    Write,
}

impl Access {
    fn open(self, url: &str, options: &[(String, String)]) -> Result<Arc<dyn Store>, StoreError> {
        Ok(match url.strip_prefix("file://").or_else(|| url.strip_prefix("file:")) {
            None if is_bucket(url) => Arc::new(bucket::Bucket::new(url, options, self)?),
            path => Arc::new(directory::Directory::new(path.unwrap_or(url), self)?),
        })
    }

    fn check_write(self) -> Result<(), StoreError> {
        match self {
            Access::Write => Ok(()),
            Access::Read => Err(StoreError::Invalid("it is read-only".into())),
        }
    }
}

/// Rejects `..`, so that a manifest cannot name an object outside of the store.
fn relative(key: &str) -> Result<Path, StoreError> {
    Path::parse(key).map_err(|_| StoreError::Invalid(format!("{key:?} is not a valid path")))
}

/// Gives a step 30 seconds, and a second more for each 256 KiB.
async fn within<T>(key: &str, bytes: usize, step: impl Future<Output = T>) -> Result<T, StoreError> {
    let limit = Duration::from_secs(30 + (bytes >> 18) as u64);
    tokio::time::timeout(limit, step).await.map_err(|_| StoreError::TimedOut(key.into()))
}
