//! A file that is written in parts.

use bytes::Bytes;
use object_store::buffered::BufWriter;
use store::throttled::ThrottledFile;
use tokio::io::AsyncWriteExt;

use crate::error::{LakeError, Result};

/// No reader sees the file before [`Upload::finish`].
pub enum Upload {
    Bucket(Box<BufWriter>),
    Directory(ThrottledFile),
}

impl Upload {
    pub async fn put(&mut self, part: Bytes) -> Result<()> {
        match self {
            Upload::Bucket(writer) => Ok(writer.put(part).await?),
            Upload::Directory(file) => file.write(&part).map_err(LakeError::writing(file.path())),
        }
    }

    /// Publishes the file atomically and durably.
    pub async fn finish(self) -> Result<()> {
        match self {
            Upload::Bucket(mut writer) => {
                let failure =
                    |why: std::io::Error| object_store::Error::Generic { store: "upload", source: why.into() };
                Ok(writer.shutdown().await.map_err(failure)?)
            }
            Upload::Directory(file) => file.finish().map_err(LakeError::writing(file.path())),
        }
    }

    /// Deletes the parts if possible. It reports no error, because the caller has a more useful error.
    pub async fn abort(self) {
        if let Upload::Bucket(mut writer) = self {
            let _ = writer.abort().await;
        }
    }
}
