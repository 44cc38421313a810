//! Listing and deleting for callers that promise that no copy remains.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::Path;

use futures::TryStreamExt;

use super::Store;
use crate::error::{LakeError, Result};

impl Store {
    /// Returns the size in bytes of each file below a folder, by its path.
    /// Unlike [`Store::files`], it includes temporary files.
    pub async fn all_files(&self, folder: &str) -> Result<BTreeMap<String, u64>> {
        if self.is_bucket() {
            let listed = self.objects.list(Some(&self.key(folder)?));
            return Ok(listed.map_ok(|it| (format!("{}/{}", self.base, it.location), it.size)).try_collect().await?);
        }
        let mut files = BTreeMap::new();
        walk(folder, &mut files).map_err(|why| LakeError::Read { path: folder.to_owned(), why })?;
        Ok(files)
    }

    /// Deletes files from [`Store::all_files`], so that no power failure brings them back.
    pub async fn delete_durably(&self, paths: impl IntoIterator<Item = &String>) -> Result<()> {
        if self.is_bucket() {
            return self.delete(&Vec::from_iter(paths.into_iter().cloned())).await;
        }
        let mut folders = BTreeSet::new();
        for path in paths.into_iter().map(Path::new) {
            if_found(fs::remove_file(path)).map_err(LakeError::writing(path))?;
            folders.extend(path.parent());
        }

        let sync =
            |folder| if_found(File::open(folder).and_then(|it| it.sync_all())).map_err(LakeError::writing(folder));
        for folder in folders {
            sync(folder)?;
        }
        Ok(())
    }

    /// Whether the bucket can keep the files that the lake has deleted. In doubt, it can.
    pub async fn keeps_versions(&self) -> bool {
        let probe = async { store::open(self.location(), &[])?.keeps_versions().await };
        self.is_bucket() && probe.await.unwrap_or(true)
    }

    /// A folder stays if a new table already uses it.
    pub fn delete_empty_folders(&self, folders: impl IntoIterator<Item = String>) {
        if self.is_bucket() {
            return;
        }
        for folder in folders {
            _ = fs::remove_dir(folder);
        }
    }
}

fn walk(folder: &str, files: &mut BTreeMap<String, u64>) -> io::Result<()> {
    for entry in if_found(fs::read_dir(folder))?.into_iter().flatten() {
        let entry = entry?;
        let path = format!("{folder}/{}", entry.file_name().display());
        match if_found(entry.metadata())? {
            // Following a link could delete foreign files, and skipping it could leave rows.
            Some(found) if found.is_symlink() => {
                return Err(io::Error::other(format!("`{path}` is a symbolic link. Replace it with its content")));
            }
            Some(found) if found.is_dir() => walk(&path, files)?,
            Some(found) => {
                files.insert(path, found.len());
            }
            None => {}
        }
    }
    Ok(())
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
