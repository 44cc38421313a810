//! Why the lake cannot write or read a table.

use std::path::Path;

use client::ClientError;
use client::reading::{Lack, ReadError};
use parquet::errors::ParquetError;
use protocol::records::BatchError;
use thiserror::Error;

use crate::iceberg::rest::Foreign;

/// No message contains the content of a record.
#[derive(Debug, Error)]
pub enum LakeError {
    #[error(
        "another lake process has taken over the table. If this repeats, give all processes the same --group, \
         and the permission Read on the groups with that prefix"
    )]
    Conflict,
    #[error(
        "another lake process uses this --location. Its storage ignores conditional writes, so two processes would \
         damage the tables. Stop the other process, or use a server that supports `If-None-Match` on PUT"
    )]
    SecondProcess,
    #[error("the table or its maintenance has changed, so the lake loads it again")]
    Outdated,
    #[error("the lake cannot use the catalog: {why}")]
    Catalog { status: Option<u16>, why: String },
    #[error("the table is paused, because {0}")]
    Foreign(#[from] Foreign),
    #[error("another program has written `{0}` into the table's folder. Delete such files if no table needs them")]
    ForeignFile(String),
    #[error("the table belongs to {0} --catalog, or fill new tables in another --location")]
    OtherCatalog(&'static str),
    #[error(
        "the catalog lacks the table whose files are in --location. Check --catalog and --namespace, or restore the \
         table there. `yeoul lake drop` deletes the files, which loses the rows that the topic lacks"
    )]
    NotInCatalog,
    #[error("the catalog has the table, but --location lacks its files. Restore them, or run `yeoul lake drop`")]
    OnlyInCatalog,
    #[error("the table is paused, because it has yeoul.table.maintenance=external, but {0}")]
    NeedsMaintenance(String),
    #[error(
        "the lake cannot erase rows with yeoul.table.maintenance=external. `yeoul lake drop` deletes the whole table. \
         `yeoul erase --bootstrap-server BROKER --status ID --skip-table` lists it as not covered"
    )]
    Unerasable,
    #[error("the table was dropped")]
    Dropped,
    #[error(
        "the table is partly deleted. Unless that command still runs, run `yeoul lake drop --topic TOPIC --execute`"
    )]
    PartlyDropped,
    #[error(
        "the folder has files of a dropped table. If you have restored that table, delete `{0}`. \
         Otherwise, run `yeoul lake drop --topic TOPIC --execute` again"
    )]
    Reappeared(String),
    #[error(
        "`{0}` and `{1}` belong to different tables. If this error stays, delete the file of the dropped table. \
         Or run `yeoul lake drop`, which loses the rows that the topic lacks"
    )]
    TwoTables(String, String),
    #[error(
        "the upsert table is paused, because it has more than {0} keys. Each key needs about 80 bytes of memory. \
         Start the lake with a higher --upsert-keys-max. Or set yeoul.table.mode=append, which has no such limit, \
         and run `yeoul lake drop` to fill a new table. That loses the rows that the topic lacks"
    )]
    TooManyKeys(usize),
    #[error(
        "the cluster knows tables in `{0}`, but that folder is missing. Mount its volume. \
         If you have deleted the tables for good, run `mkdir -p '{0}'`"
    )]
    Unmounted(String),
    #[error(
        "the earlier tables of this location were missing, so the lake fills new ones, but confirms no erasure. \
         If you have deleted the earlier tables for good, run `rm '{0}'`. Otherwise stop the lake, delete its new directory, and mount the volume"
    )]
    Replaced(String),
    #[error("the merge was cancelled")]
    Cancelled,
    #[error("the lake cannot report to the cluster: {0}")]
    Unconfirmed(String),
    #[error("the lake cannot register the table, which needs a controller and the permission Read on the topic: {0}")]
    Unregistered(ClientError),
    #[error("the storage failed: {}", store::printable_error(.0))]
    Storage(#[from] object_store::Error),
    #[error("the storage failed: cannot write `{path}`: {why}")]
    Write { path: String, why: std::io::Error },
    #[error("the storage failed: cannot read `{path}`: {why}")]
    Read { path: String, why: std::io::Error },
    #[error("the table is paused until the lake can read a schema: {0}")]
    Registry(#[from] formats::decoder::Unavailable),
    #[error("the lake cannot read the topic: {0}")]
    Client(#[from] ClientError),
    #[error("the lake cannot read the topic: {0}")]
    Reading(#[from] ReadError),
    #[error("{0}")]
    Lack(#[from] Lack),
    #[error(
        "partition {partition} has an invalid batch at offset {offset}: {why}. Skip it with `yeoul delete-records`"
    )]
    Batch { partition: i32, offset: i64, why: BatchError },
    #[error("the broker has truncated partition {0}")]
    Truncated(i32),
    #[error("the topic was deleted and created again")]
    Recreated,
    #[error(
        "the topic was deleted and created again, and the table has the rows of the earlier topic. It is paused until \
         `yeoul lake drop` deletes these rows, or `yeoul lake accept` keeps them beside the new ones"
    )]
    EarlierTopic,
    #[error(
        "the table contains the topic of cluster {stored}, but the brokers belong to cluster {connected}. \
         Set another --location. Or, if a restore has replaced that cluster with this one, continue the table with \
         `yeoul lake accept --topic {topic} --cluster-id {connected} --location LOCATION --execute`"
    )]
    OtherCluster { topic: String, stored: String, connected: String },
    #[error(
        "the data file `{0}` is missing or has a wrong checksum, so queries can fail or return wrong values. \
         Stop the lake. Restore the file, or delete the table's folder to fill the table again, \
         which loses the rows that the topic lacks"
    )]
    Damaged(String),
    #[error("the lake cannot encode or decode Parquet: {0}")]
    Parquet(#[from] ParquetError),
    #[error(
        "`{0}` is damaged, or another program wrote it. Delete the table's folder to fill the table again, \
         which loses the rows that the topic lacks"
    )]
    Unreadable(String),
    #[error(
        "an unreleased build of Yeoul created the table, and this version cannot write it. Nothing was changed. \
         Set another --location to keep it. Or run `yeoul lake drop --topic {0} --execute` \
         to fill the table again, which loses the rows that the topic lacks"
    )]
    Unreleased(String),
    #[error(
        "the table was written at `{0}`, and Iceberg stores absolute paths. Move it back, or delete it to fill it again, \
         which loses the rows that the topic lacks"
    )]
    Moved(String),
    #[error(
        "the file system ignores case, and this folder belongs to the table at `{0}`. Use a --location that is case-sensitive, or \
         keep a table for only one of the two topics"
    )]
    OtherCase(String),
    #[error("{0}")]
    Io(#[from] std::io::Error),
}

impl LakeError {
    /// Returns the HTTP status with which an external catalog has refused a request.
    pub fn catalog_status(&self) -> Option<u16> {
        if let LakeError::Catalog { status, .. } = self { *status } else { None }
    }

    /// Whether the error probably lasts longer than a query waits.
    pub fn is_pause(&self) -> bool {
        use LakeError::*;
        matches!(self, Registry(_) | TooManyKeys(_) | Unmounted(_) | NeedsMaintenance(_) | Catalog { .. })
            || matches!(self, Foreign(_) | ForeignFile(_) | OtherCatalog(_) | NotInCatalog | OnlyInCatalog)
            || matches!(self, EarlierTopic)
    }

    /// Returns a function that adds the path of a local file to its error.
    pub fn writing(path: &Path) -> impl FnOnce(std::io::Error) -> LakeError {
        |why| LakeError::Write { path: path.display().to_string(), why }
    }
}

pub type Result<T> = std::result::Result<T, LakeError>;
