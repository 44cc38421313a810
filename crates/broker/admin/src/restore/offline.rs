//! The steps of a restore that need no cluster. The simulation runs them, because no seed determines the client.

use std::sync::Arc;

use host::Host;
use metadata::{Image, Topic};
use protocol::messages::{RestoredPartition, TierGroup, TierPoint, TierSchemas};
use store::Store;
use tier::Folder;

use super::source::Source;
use super::{Failure, Options, Restore, partition};

/// `yeoul backup restore` between two open stores. Each method also returns the damage that it has found.
pub struct OfflineRestore<'a>(Restore<'a>);

impl<'a> OfflineRestore<'a> {
    /// Finds the backup in a store.
    pub async fn open(host: &'a Host, store: Arc<dyn Store>, options: &'a Options) -> Result<Self, Failure> {
        let source = Source::find(store, options, None).await?;
        Ok(OfflineRestore(Restore::new(host, options, source, None)))
    }

    /// Returns the metadata of the lost cluster.
    pub fn image(&self) -> &Image {
        &self.0.source.image
    }

    /// Returns the newest point. The copies end there, unless the arguments have `--newest`.
    pub fn point(&self) -> Option<&TierPoint> {
        self.0.source.point()
    }

    /// Returns the offsets that a restore commits, before it limits them to the restored ends.
    pub async fn offsets(&self) -> Result<(Vec<TierGroup>, Vec<String>), Failure> {
        Ok(self.0.source.offsets().await?)
    }

    /// Returns the offsets in the coordinators' own backups.
    pub async fn groups(&self) -> Result<(Vec<TierGroup>, Vec<String>), Failure> {
        Ok(self.0.source.groups().await?)
    }

    /// Returns the stored schemas.
    pub async fn schemas(&self) -> Result<(Option<TierSchemas>, Vec<String>), Failure> {
        let schemas = self.0.source.schemas().await?;
        Ok((schemas.backup, schemas.damage))
    }

    /// Copies a partition into a folder. Returns its part of the request, the end of its records, and whether that
    /// is the cut of the point.
    pub async fn copy(
        &self,
        topic: &Topic,
        number: i32,
        to: (&dyn Store, Folder),
    ) -> Result<(RestoredPartition, i64, bool, Vec<String>), Failure> {
        let copied = partition::copy_to(&self.0, topic, number, Some(to)).await?;
        Ok((copied.partition, copied.end.end_offset, copied.end.moment_ms.is_some(), copied.damage))
    }
}
