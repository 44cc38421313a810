//! The commit point of the built-in catalog. A commit creates the next metadata file, and fails if that file exists.
//!
//! A *version* is the number of a metadata file. The *version hint* is a file that tells engines the newest version.
//! A *drop* deletes a table. It first writes a [`TOMBSTONE`] as the newest metadata file, and leaves a *drop note* with
//! that version outside the table's folder. A *claim* is a file that reserves the folder for an external catalog.

use std::collections::VecDeque;

use super::{TOMBSTONE, Version, read};
use crate::error::{LakeError, Result};
use crate::iceberg::metadata::Metadata;
use crate::store::Store;
use crate::table::names;

/// The number of metadata files that a table keeps, for engines that have just read the version hint.
const VERSIONS_KEPT: usize = 100;

/// Returns the numbers of the metadata files in ascending order. Fails for a table of the other kind of catalog.
pub async fn stored_versions(store: &Store, location: &str) -> Result<Vec<u64>> {
    let files = store.files(&format!("{location}/{}", names::METADATA)).await?;
    let mut versions: Vec<u64> = files.iter().filter_map(|path| names::version_of(path)).collect();
    versions.sort_unstable();

    match store.catalog {
        Some(_) if !versions.is_empty() => Err(LakeError::OtherCatalog("the built-in catalog. Omit")),
        None if files.contains(&names::claim(location)) => Err(LakeError::OtherCatalog("an external catalog. Set")),
        _ => Ok(versions),
    }
}

/// Whether a folder has a metadata file or a claim. With a hierarchical namespace, a folder outlives its files.
pub async fn has_table(store: &Store, location: &str) -> Result<bool> {
    let files = store.files(&format!("{location}/{}", names::METADATA)).await?;
    Ok(files.iter().any(|path| names::version_of(path).is_some() || *path == names::claim(location)))
}

/// Returns the highest version that a dropped table of this folder can still write, or 0.
/// A new table starts above it, so no late file can hide that table. An external catalog needs no such number.
pub async fn dropped_version(store: &Store, location: &str) -> Result<u64> {
    if store.catalog.is_some() {
        return Ok(0);
    }

    let notes = store.files(&names::drop_notes(store.location(), location)).await?;
    let versions = notes.iter().filter_map(|path| path.rsplit('/').next()?.parse::<u64>().ok());
    Ok(versions.max().unwrap_or(0))
}

/// Whether a version is the newest of its folder, and above all versions of dropped tables.
async fn is_newest(store: &Store, location: &str, version: u64) -> Result<bool> {
    let versions = stored_versions(store, location).await?;
    Ok(versions.last() == Some(&version) && dropped_version(store, location).await? < version)
}

/// Fails if a table was written at another location.
pub fn check_location(stored: &str, location: &str) -> Result<()> {
    let topic = stored.rsplit('/').next().unwrap_or(stored);
    if stored == location {
        Ok(())
    } else if stored.eq_ignore_ascii_case(location) && !location.ends_with(topic) {
        Err(LakeError::OtherCase(stored.to_owned()))
    } else {
        Err(LakeError::Moved(stored.to_owned()))
    }
}

/// The metadata files of a table.
pub struct Files {
    store: Store,
    location: String,
    /// In ascending order.
    versions: VecDeque<u64>,
    /// The ETag of the newest file.
    e_tag: Option<String>,
}

impl Files {
    /// Lists the metadata files without reading them.
    pub async fn list(store: &Store, location: &str) -> Result<Files> {
        let versions = stored_versions(store, location).await?.into();
        Ok(Files { store: store.clone(), location: location.to_owned(), versions, e_tag: None })
    }

    /// Lists the metadata files, and reads the version that a writer continues. It is `None` if there is no table.
    pub async fn open(store: &Store, location: &str) -> Result<(Files, Option<Version>)> {
        let mut files = Files::list(store, location).await?;
        let version = files.newest_version().await?;
        if version.is_none() {
            files.versions.clear();
        }
        Ok((files, version))
    }

    fn path(&self, version: u64) -> String {
        names::metadata_file(&self.location, version)
    }

    fn newest(&self) -> u64 {
        self.versions.back().copied().unwrap_or(0)
    }

    /// Reads the newest metadata file. Returns `None` if there is none, or if a late writer has created it after the
    /// drop of its table.
    pub async fn newest_version(&self) -> Result<Option<Version>> {
        let Some(&number) = self.versions.back() else { return Ok(None) };

        let file = self.path(number);
        let decode = |content: &[u8]| {
            if content == TOMBSTONE.as_bytes() {
                return Some(Err(LakeError::PartlyDropped));
            }
            Metadata::decode(content).map(Ok)
        };
        let metadata = read(&self.store, &file, decode).await??;
        check_location(&metadata.location, &self.location)?;

        if number > dropped_version(&self.store, &self.location).await? {
            return Ok(Some(Version { number, file, metadata }));
        }

        // The file belongs to a dropped table. If it has rows and a version hint, an operator can have restored that
        // table, and a new table would delete its rows. A late writer can leave the same files, so report an error.
        if metadata.snapshot().is_some() && self.store.exists(&names::version_hint(&self.location)).await? {
            return Err(LakeError::Reappeared(names::drop_notes(self.store.location(), &self.location)));
        }
        Ok(None)
    }

    /// Fails if the last known version is gone: with `Dropped` if the folder has no version, or else with `Conflict`.
    pub async fn check(&self, table_uuid: &str) -> Result<()> {
        if self.has_last_version(table_uuid).await? {
            return Ok(());
        }

        let is_gone = stored_versions(&self.store, &self.location).await?.is_empty();
        Err(if is_gone { LakeError::Dropped } else { LakeError::Conflict })
    }

    /// Whether the last known version still exists, and belongs to this table. If somebody deletes the folder by hand,
    /// a new table uses the same numbers again.
    async fn has_last_version(&self, table_uuid: &str) -> Result<bool> {
        match self.store.get_changed(&self.path(self.newest()), self.e_tag.clone()).await {
            Ok(None) => Ok(true),
            Ok(Some(file)) => Ok(str::from_utf8(&file).is_ok_and(|text| text.contains(table_uuid))),
            Err(LakeError::Storage(object_store::Error::NotFound { .. })) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Whether another writer has created the next version. An error counts as no.
    pub async fn has_successor(&self) -> bool {
        matches!(self.store.exists(&self.path(self.newest() + 1)).await, Ok(true))
    }

    /// Creates the metadata file of a version, and returns its path. Fails with `Conflict` if another writer was first.
    pub async fn commit(&mut self, version: u64, next: &Metadata) -> Result<String> {
        let path = self.path(version);
        let e_tag = self.store.create(&path, next.to_json().to_string().into()).await?;

        // The creation alone proves too little. While this writer was suspended, another one can have written this
        // version and many more, and deleted the old ones. It has then deleted the previous version too.
        if self.versions.is_empty() {
            // The first version has no previous one, so list the folder. The file stays after a conflict, because
            // another writer can have continued it.
            if !is_newest(&self.store, &self.location, version).await? {
                return Err(LakeError::Conflict);
            }
        } else if !self.has_last_version(&next.table_uuid).await? {
            self.store.delete(&[path]).await?;
            return Err(LakeError::Conflict);
        }

        self.e_tag = e_tag;
        self.versions.push_back(version);
        self.store.put(&names::version_hint(&self.location), version.to_string().into()).await?;
        Ok(path)
    }

    /// Deletes the oldest versions beyond `VERSIONS_KEPT`. The order must be ascending: `commit` concludes from an
    /// existing version that the next one was never deleted.
    pub async fn delete_old(&mut self) -> Result<()> {
        while self.versions.len() > VERSIONS_KEPT {
            let Some(oldest) = self.versions.pop_front() else { break };
            self.store.delete(&[self.path(oldest)]).await?;
        }
        Ok(())
    }
}
