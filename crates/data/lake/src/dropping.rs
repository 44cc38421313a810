//! `yeoul lake drop`: deletes the table of a topic and its error table.

use std::error::Error;

use serde_json::json;

use crate::error::{LakeError, Result};
use crate::flags::TableFlags;
use crate::store::Store;
use crate::table::names;
use crate::worker::tables::Kind;
use crate::writer::{Entry, TOMBSTONE, dropped_version, newest_version, stored_versions};

/// How often the command competes with a busy writer for the next version.
const ATTEMPTS_MAX: usize = 100;
const CHECK_CATALOG: &str = "Check --catalog, --namespace, and `warehouse` in --catalog-config. \
    If one is wrong, deleting the files leaves a broken entry. A drop with the right flags removes it.";

/// Returns the text for the user.
pub async fn run(store: &Store, flags: &TableFlags) -> std::result::Result<String, Box<dyn Error>> {
    let topic = &flags.topic;
    let location = store.location();
    let mut folders = Vec::new();
    let mut warnings = String::new();
    let mut files = 0;
    let mut bytes = 0;
    for folder in [Kind::Records, Kind::Errors].map(|kind| kind.location(store, topic)) {
        match newest_version(store, &folder).await {
            Err(error @ LakeError::OtherCase(_)) => {
                return Err(format!("the topic {topic} has no table: {error}").into());
            }
            Err(error @ LakeError::OtherCatalog(_)) => return Err(error.into()),
            _ => {}
        }

        let is_in_catalog = match Entry::at(store, &folder) {
            Some(entry) => entry.exists().await?,
            None => false,
        };
        let stored = store.all_files(&folder).await?;
        if store.catalog.is_some() && !is_in_catalog && !stored.is_empty() {
            warnings += &format!("The catalog lacks the table in {folder}. {CHECK_CATALOG}\n");
        }

        files += stored.len();
        bytes += stored.values().sum::<u64>();
        if is_in_catalog || !stored.is_empty() {
            folders.push(folder);
        }
    }
    if folders.is_empty() {
        return Err(format!("the topic {topic} has no table in {location}. Check --topic and --location").into());
    }

    if flags.execute {
        drop_tables(store, topic).await.map_err(|error| format!("{error}. Run the command again"))?;
    }

    let note = format!(
        "{warnings}If the topic still has yeoul.table.enable=true or matches --topics, the lake fills a new table from the topic. To prevent \
         that, run `yeoul configs --bootstrap-server BROKER --alter --topic {topic} --delete-config yeoul.table.enable`, and then drop \
         the table."
    );
    let summary = format!("{files} files with {bytes} bytes in {}.\n{note}", folders.join(" and "));
    Ok(match (&*flags.output, flags.execute) {
        ("json", dropped) => {
            json!({"topic": topic, "folders": folders, "files": files, "bytes": bytes, "dropped": dropped, "note": note}).to_string()
        }
        (_, true) => format!("Deleted {summary}"),
        (_, false) => format!("The table has {summary}\nNothing was deleted. A drop loses the rows that the topic lacks. Add --execute to delete these files for good."),
    })
}

/// The tombstone of the topic's table is the first file written and the last file deleted.
/// No lake opens the tables in between.
pub async fn drop_tables(store: &Store, topic: &str) -> Result<()> {
    let [records, errors] = [Kind::Records, Kind::Errors].map(|kind| kind.location(store, topic));
    let tombstones = [(fence(store, &records).await?, records), (fence(store, &errors).await?, errors)];

    // The second round finds the files of a commit that was under way.
    for (tombstone, folder) in tombstones.iter().chain(&tombstones) {
        let stored = store.all_files(folder).await?;
        store.delete_durably(stored.keys().filter(|path| *path != tombstone)).await?;
    }

    for (tombstone, folder) in tombstones.iter().rev() {
        store.delete_durably([tombstone]).await?;
        store.delete_empty_folders(
            [names::MANIFESTS, names::METADATA, names::DATA, ""].map(|it| format!("{folder}/{it}")),
        );
    }
    Ok(())
}

/// Takes the next version of a table, so that its writer cannot commit. Returns the path of that tombstone.
/// A note keeps its number for the next table.
pub async fn fence(store: &Store, location: &str) -> Result<String> {
    if let Some(entry) = Entry::at(store, location) {
        return entry.remove().await;
    }

    for _ in 0..ATTEMPTS_MAX {
        let dropped = dropped_version(store, location).await?;
        let newest = stored_versions(store, location).await?.pop().unwrap_or(dropped);
        let next = newest.saturating_add(1);
        if fence_at(store, location, next).await? {
            return Ok(names::metadata_file(location, next));
        }
    }
    Err(LakeError::Conflict)
}

/// Writes a tombstone as this version. Returns false if the writer was faster.
async fn fence_at(store: &Store, location: &str, version: u64) -> Result<bool> {
    match store.create(&names::metadata_file(location, version), TOMBSTONE.into()).await {
        Err(LakeError::Conflict) => return Ok(false),
        created => created?,
    };

    // After a pause, this command can have taken a version that the writer has already deleted.
    if stored_versions(store, location).await?.last() != Some(&version) {
        return Ok(false);
    }

    let note = format!("{}/{version}", names::drop_notes(store.location(), location));
    store.put(&note, TOMBSTONE.into()).await?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_tombstone_above_the_newest_version_fences_a_table() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(folder.path().to_str().unwrap()).unwrap();
        let location = Kind::Records.location(&store, "t");
        store.put(&names::metadata_file(&location, 3), "{}".into()).await.unwrap();
        for (version, is_fenced, noted) in [(2, false, 0), (3, false, 0), (4, true, 4)] {
            assert_eq!(fence_at(&store, &location, version).await.unwrap(), is_fenced);
            assert_eq!(dropped_version(&store, &location).await.unwrap(), noted);
        }
    }
}
