//! A prefix in a bucket of S3, GCS or Azure.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::buffered::BufWriter;
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt, PutPayload, RetryConfig};
use tokio::io::AsyncWriteExt;
use tokio::sync::OnceCell;

use crate::options::Origin;
use crate::secrets::Secrets;
use crate::{Access, ListedObject, Store, StoreError, Upload, async_trait, providers, relative, within};

const PART_BYTES: usize = 8 << 20;
const PARTS_IN_FLIGHT_MAX: usize = 3;
/// The bytes that a call of unknown size may wait for. The HTTP client notices a silent server earlier.
const PENDING_BYTES: usize = PART_BYTES * PARTS_IN_FLIGHT_MAX;
const PROBE: &str = "versions.probe";

#[derive(Clone)]
pub(crate) struct Bucket {
    objects: Arc<dyn ObjectStore>,
    prefix: Path,
    secrets: Arc<Secrets>,
    access: Access,
    /// GCS gives each object a version, also if it keeps no old versions.
    always_has_versions: bool,
    /// GCS and Azure can keep deleted objects where no request for an object shows them.
    can_soft_delete: bool,
    is_versioned: Arc<AtomicBool>,
    /// Has a value after a put or a probe.
    first_write: Arc<OnceCell<()>>,
}

impl Bucket {
    pub(crate) fn new(url: &str, options: &[(String, String)], access: Access) -> Result<Bucket, StoreError> {
        let settings = providers::settings(url, options);
        let mut options = options.to_vec();
        let has_endpoint = |part| {
            settings.iter().any(|(name, value)| name.contains("endpoint") && value.to_lowercase().contains(part))
        };
        let is_plain = has_endpoint("http://");
        // SHA-256 of the content costs more CPU than the rest of an upload, so it only replaces the protection of TLS.
        if url.starts_with("s3") && !is_plain && !settings.iter().any(|(name, _)| name.ends_with("unsigned_payload")) {
            options.push(("unsigned_payload".into(), "true".into()));
        }

        // The callers repeat their calls, and must report an outage early.
        let retry = RetryConfig { max_retries: 3, retry_timeout: Duration::from_secs(10), ..RetryConfig::default() };
        Ok(Bucket {
            objects: providers::build(url, &options, Origin::Settings, retry)?,
            prefix: relative(url.splitn(4, '/').nth(3).unwrap_or_default())?,
            secrets: Arc::new(Secrets::of(&settings)),
            access,
            always_has_versions: url.starts_with("gs"),
            can_soft_delete: !url.starts_with("s3") || has_endpoint("storage.googleapis.com"),
            is_versioned: Arc::default(),
            first_write: Arc::default(),
        })
    }

    /// The caller's own write reports a store that fails.
    async fn probe_once(&self) {
        self.first_write.get_or_init(|| async { _ = self.keeps_versions().await }).await;
    }

    fn listed(&self, object: &object_store::ObjectMeta) -> Option<ListedObject> {
        let parts = object.location.prefix_match(&self.prefix)?;
        Some(ListedObject { key: Path::from_iter(parts).into(), bytes: object.size })
    }

    fn path(&self, key: &str) -> Result<Path, StoreError> {
        Ok(self.prefix.parts().chain(relative(key)?.parts()).collect())
    }

    async fn call<T>(
        &self,
        key: &str,
        bytes: usize,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, StoreError> {
        within(key, bytes, request).await?.map_err(|error| {
            let why = self.secrets.hide(&error);
            // The errors of listings and uploads have no kind, so only the text shows the status.
            let says = |texts: [&str; 2]| texts.iter().any(|text| why.contains(text));
            match error {
                Error::NotFound { .. } if !says(["NoSuchBucket", "ContainerNotFound"]) => {
                    StoreError::NotFound(key.into())
                }
                _ if says(["401 Unauthorized", "403 Forbidden"]) => StoreError::Denied(why),
                _ if why.contains("400 Bad Request") => StoreError::Refused(why),
                _ => StoreError::Failed(why),
            }
        })
    }
}

#[async_trait]
impl Store for Bucket {
    async fn get(&self, key: &str) -> Result<Bytes, StoreError> {
        let path = self.path(key)?;
        self.call(key, PENDING_BYTES, async { self.objects.get(&path).await?.bytes().await }).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }

        let end = range.end;
        let bytes = (range.end - range.start) as usize;
        let content = self.call(key, bytes, self.objects.get_range(&self.path(key)?, range)).await?;
        if content.len() != bytes {
            return Err(StoreError::Failed(format!("`{key}` has less than {end} bytes")));
        }
        Ok(content)
    }

    async fn put(&self, key: &str, content: Bytes) -> Result<(), StoreError> {
        self.put_parts(key, vec![content]).await
    }

    async fn put_parts(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        self.access.check_write()?;
        let content = PutPayload::from_iter(parts);
        let written = self.call(key, content.content_length(), self.objects.put(&self.path(key)?, content)).await?;

        if self.always_has_versions {
            self.probe_once().await;
        } else {
            self.is_versioned.store(written.version.is_some_and(|it| it != "null"), Ordering::Relaxed);
            _ = self.first_write.set(());
        }
        Ok(())
    }

    async fn upload(&self, key: &str) -> Result<Box<dyn Upload>, StoreError> {
        self.access.check_write()?;
        // Only a put finds out whether the bucket needs checksums.
        self.probe_once().await;
        let writer = BufWriter::with_capacity(self.objects.clone(), self.path(key)?, PART_BYTES);
        let writer = Some(writer.with_max_concurrency(PARTS_IN_FLIGHT_MAX));
        Ok(Box::new(BucketUpload { bucket: self.clone(), key: key.into(), writer }))
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, StoreError> {
        let mut objects = self.objects.list(Some(&self.path(prefix)?));
        let mut listed = Vec::new();
        while let Some(object) = self.call(prefix, 0, objects.try_next()).await? {
            listed.extend(self.listed(&object));
        }
        listed.sort();
        Ok(listed)
    }

    async fn files(&self, prefix: &str) -> Result<Vec<ListedObject>, StoreError> {
        let found =
            self.call(prefix, PENDING_BYTES, self.objects.list_with_delimiter(Some(&self.path(prefix)?))).await?;
        let mut listed = Vec::from_iter(found.objects.iter().filter_map(|object| self.listed(object)));
        listed.sort();
        Ok(listed)
    }

    async fn folders(&self, prefix: &str) -> Result<Vec<String>, StoreError> {
        let listed =
            self.call(prefix, PENDING_BYTES, self.objects.list_with_delimiter(Some(&self.path(prefix)?))).await?;
        let mut names: Vec<String> = listed.common_prefixes.iter().filter_map(Path::filename).map(Into::into).collect();
        names.sort();
        Ok(names)
    }

    async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        self.access.check_write()?;
        let Some(first) = keys.first() else { return Ok(()) };

        let paths = keys.iter().map(|key| self.path(key)).collect::<Result<Vec<_>, _>>()?;
        let mut deleted = self.objects.delete_stream(stream::iter(paths).map(Ok).boxed());
        loop {
            match self.call(first, 0, deleted.try_next()).await {
                Ok(Some(_)) | Err(StoreError::NotFound(_)) => {}
                end => return end.map(drop),
            }
        }
    }

    async fn keeps_versions(&self) -> Result<bool, StoreError> {
        self.access.check_write()?;
        let path = self.path(PROBE)?;
        self.call(PROBE, 0, self.objects.put(&path, Bytes::new().into())).await?;
        // While versioning is suspended, S3 names the version `null` only in the response to a read.
        let version = self.call(PROBE, 0, self.objects.head(&path)).await?.version;
        self.delete(&[PROBE.into()]).await?;

        if self.always_has_versions {
            let options = GetOptions { version: version.clone(), ..GetOptions::default() };
            let old = self.call(PROBE, 0, self.objects.get_opts(&path, options)).await;
            self.is_versioned.store(old.is_ok(), Ordering::Relaxed);
        }
        Ok(version.is_some() || self.can_soft_delete)
    }

    fn is_versioned(&self) -> bool {
        self.is_versioned.load(Ordering::Relaxed)
    }
}

struct BucketUpload {
    bucket: Bucket,
    key: String,
    /// `None` once `finish` has begun, which cleans up after its own errors.
    writer: Option<BufWriter>,
}

#[async_trait]
impl Upload for BucketUpload {
    async fn write(&mut self, part: Bytes) -> Result<(), StoreError> {
        let writer = self.writer.as_mut().expect("only the end of the upload takes the writer");
        self.bucket.call(&self.key, PENDING_BYTES, writer.put(part)).await
    }

    async fn finish(mut self: Box<Self>) -> Result<(), StoreError> {
        let mut writer = self.writer.take().expect("only the end of the upload takes the writer");
        let finished =
            async { writer.shutdown().await.map_err(|why| Error::Generic { store: "upload", source: why.into() }) };
        self.bucket.call(&self.key, PENDING_BYTES, finished).await
    }
}

impl Drop for BucketUpload {
    fn drop(&mut self) {
        if let (Some(mut writer), Ok(runtime)) = (self.writer.take(), tokio::runtime::Handle::try_current()) {
            // If this fails, only a lifecycle rule of the bucket deletes the parts.
            runtime.spawn(async move { within("", 0, writer.abort()).await });
        }
    }
}
