//! The commit point in an external catalog.
//!
//! A claim in the table's folder has the table's UUID and location. It precedes the first commit, and outlives a drop
//! in the catalog. So no other table can use the folder, whose writer would delete these files as garbage.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;

use super::files::{check_location, stored_versions};
use super::{TOMBSTONE, Version};
use crate::error::{LakeError, Result};
use crate::iceberg::metadata::{Maintenance, Metadata, Snapshot};
use crate::iceberg::rest::{CatalogTable, Foreign, create_request};
use crate::store::{Catalog, Store};
use crate::table::names;

/// A catalog's response with a table.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Loaded {
    metadata_location: String,
    metadata: CatalogTable,
}

impl Loaded {
    fn parse(response: Value) -> Result<Loaded> {
        let why = "its response is not a table. Check --catalog".to_owned();
        Loaded::deserialize(response).map_err(|_| LakeError::Catalog { status: None, why })
    }

    fn version(&self, location: &str) -> Result<Version> {
        let number = self.metadata.checkpoint(location)?.number;
        Ok(Version { number, file: self.metadata_location.clone(), metadata: self.metadata.to_metadata(location)? })
    }
}

/// The place of a table in the catalog and in the store.
pub struct Entry {
    store: Store,
    catalog: Arc<Catalog>,
    location: String,
    name: String,
}

impl Entry {
    /// `None` without an external catalog.
    pub fn at(store: &Store, location: &str) -> Option<Entry> {
        let (folder, topic) = location.rsplit_once('/')?;
        let name = if folder.ends_with("/errors") { format!("{topic}.errors") } else { topic.to_owned() };
        Some(Entry { catalog: store.catalog.clone()?, store: store.clone(), location: location.to_owned(), name })
    }

    async fn load(&self) -> Result<Option<Loaded>> {
        match self.catalog.table("GET", &self.name, None).await {
            Err(error) if error.catalog_status() == Some(404) => Ok(None),
            response => Loaded::parse(response?).map(Some),
        }
    }

    /// Returns the table that has claimed the folder. A topic without a table needs no catalog.
    async fn load_claimed(&self) -> Result<Option<Loaded>> {
        let claim = match self.store.get(&names::claim(&self.location)).await {
            Err(LakeError::Storage(object_store::Error::NotFound { .. })) => {
                return stored_versions(&self.store, &self.location).await.map(|_| None);
            }
            claim => String::from_utf8_lossy(&claim?).into_owned(),
        };
        let (uuid, location) = claim.split_once(' ').ok_or(LakeError::PartlyDropped)?;
        check_location(location, &self.location)?;
        match self.load().await? {
            Some(loaded) if loaded.metadata.table_uuid == uuid => Ok(Some(loaded)),
            _ => Err(LakeError::NotInCatalog),
        }
    }

    pub async fn newest_version(&self) -> Result<Option<Version>> {
        self.load_claimed().await?.map(|loaded| loaded.version(&self.location)).transpose()
    }

    /// Also completes a creation that a crash has interrupted.
    async fn create(&self) -> Result<Loaded> {
        let loaded = match self.load().await? {
            Some(loaded) => loaded,
            None => {
                check_own_files(&self.store.all_files(&self.location).await?)?;
                Loaded::parse(self.catalog.create(&create_request(&self.name, &self.location)).await?)?
            }
        };
        if loaded.version(&self.location)?.number > 0 {
            return Err(LakeError::OnlyInCatalog);
        }

        let claim = format!("{} {}", loaded.metadata.table_uuid, self.location);
        self.store.create(&names::claim(&self.location), claim.into()).await?;
        Ok(loaded)
    }

    /// Whether the catalog has the lake's table. Fails if the name or the folder belongs to another program.
    pub async fn exists(&self) -> Result<bool> {
        match self.load().await?.map(|it| it.metadata.checkpoint(&self.location)) {
            Some(Ok(_)) => Ok(true),
            Some(Err(Foreign::Table)) => Err(Foreign::Table.into()),
            _ if self.store.exists(&names::claim(&self.location)).await? => Ok(false),
            _ => check_own_files(&self.store.all_files(&self.location).await?).map(|()| false),
        }
    }

    /// Removes the table from the catalog. Returns the path of the tombstone.
    pub async fn remove(&self) -> Result<String> {
        if self.exists().await? {
            self.catalog.remove(&self.name).await?;
        }
        let path = names::claim(&self.location);
        self.store.put(&path, TOMBSTONE.into()).await?;
        Ok(path)
    }
}

/// Fails if a folder has a file that neither the lake nor the catalog has written. `stored` has the sizes by path.
pub fn check_own_files(stored: &BTreeMap<String, u64>) -> Result<()> {
    let foreign = stored.iter().find(|(path, bytes)| **bytes > 0 && names::is_foreign(path));
    match foreign {
        Some((path, _)) => Err(LakeError::ForeignFile(path.clone())),
        None => Ok(()),
    }
}

/// A writer's view of its table in the catalog.
pub struct External {
    entry: Entry,
    /// The next commit requires this state.
    base: CatalogTable,
    maintenance: Maintenance,
    /// The time of the last snapshot that did more than fence other writers.
    pub changed_ms: i64,
}

impl External {
    /// Loads the table, or creates it.
    pub async fn open(entry: Entry, maintenance: Maintenance) -> Result<(External, Version)> {
        let loaded = match entry.load_claimed().await? {
            Some(loaded) => loaded,
            None => entry.create().await?,
        };
        let version = loaded.version(&entry.location)?;
        let changed_ms = loaded.metadata.checkpoint(&entry.location)?.changed_ms;
        let external = External { entry, base: loaded.metadata, maintenance, changed_ms };
        external.admit(&external.base)?;
        Ok((external, version))
    }

    /// Returns the number of the last commit, unless a foreign change pauses the table.
    fn admit(&self, table: &CatalogTable) -> std::result::Result<u64, Foreign> {
        let checkpoint = table.checkpoint(&self.entry.location)?;
        table.check_content(&checkpoint)?;
        if self.maintenance == Maintenance::Lake {
            table.check_exclusive(&checkpoint)?;
        }
        Ok(checkpoint.number)
    }

    /// Fails if the table has changed since this writer's last commit.
    pub async fn check(&self) -> Result<()> {
        let table = self.entry.load_claimed().await?.ok_or(LakeError::Dropped)?.metadata;
        if self.admit(&table)? != self.admit(&self.base)? {
            return Err(LakeError::Conflict);
        }
        if table.has_state_of(&self.base) { Ok(()) } else { Err(LakeError::Outdated) }
    }

    /// Whether the catalog has another current snapshot.
    pub fn lacks(&self, head: &Snapshot) -> bool {
        self.base.head() != Some(head.snapshot_id)
    }

    /// Returns the path of the new metadata file. After an error, the catalog can still apply the commit.
    pub async fn commit(&mut self, number: u64, next: &Metadata) -> Result<String> {
        let request = self.base.commit_request(next, number, self.changed_ms);
        let loaded = match self.entry.catalog.table("POST", &self.entry.name, Some(&request)).await {
            Err(error) if matches!(error.catalog_status(), Some(404 | 409)) => {
                return self.check().await.and(Err(error));
            }
            response => Loaded::parse(response?)?,
        };

        // The deletion of files relies on the outcome, and the response can already include a later change.
        self.admit(&loaded.metadata)?;
        self.base = loaded.metadata;
        if self.base.is_result_of(next) { Ok(loaded.metadata_location) } else { Err(LakeError::Outdated) }
    }
}
