//! S3's Object Lock refuses each write without a checksum. Checksums cost CPU, and some other servers refuse them, so
//! a client sends them only after that refusal.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use futures::stream::BoxStream;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};

/// A client of S3. Only a put can be repeated, so a put must precede the first upload in parts.
#[derive(Debug)]
pub(crate) struct ChecksumsOnDemand {
    plain: AmazonS3,
    with_checksums: AmazonS3,
    needs_checksums: AtomicBool,
}

impl ChecksumsOnDemand {
    pub(crate) fn new(builder: AmazonS3Builder) -> Result<ChecksumsOnDemand> {
        Ok(ChecksumsOnDemand {
            plain: builder.clone().build()?,
            with_checksums: builder.with_checksum_algorithm(Checksum::SHA256).build()?,
            needs_checksums: AtomicBool::new(false),
        })
    }

    fn client(&self) -> &AmazonS3 {
        if self.needs_checksums.load(Ordering::Relaxed) { &self.with_checksums } else { &self.plain }
    }
}

/// The code is only `InvalidRequest`. The message names the missing header.
fn demands_checksum(error: &Error) -> bool {
    let text = error.to_string().to_lowercase();
    text.contains("400 bad request") && (text.contains("content-md5") || text.contains("x-amz-checksum"))
}

#[async_trait]
impl ObjectStore for ChecksumsOnDemand {
    async fn put_opts(&self, path: &Path, content: PutPayload, options: PutOptions) -> Result<PutResult> {
        match self.client().put_opts(path, content.clone(), options.clone()).await {
            Err(error) if demands_checksum(&error) => {
                self.needs_checksums.store(true, Ordering::Relaxed);
                self.with_checksums.put_opts(path, content, options).await
            }
            result => result,
        }
    }

    async fn put_multipart_opts(&self, path: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.client().put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.plain.get_opts(path, options).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.plain.delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.plain.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.plain.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.client().copy_opts(from, to, options).await
    }
}

impl fmt::Display for ChecksumsOnDemand {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.plain.fmt(formatter)
    }
}
