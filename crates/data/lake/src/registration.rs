//! Registers the tables with the cluster, so that erasures wait for them even while the lake is down.

use std::collections::BTreeSet;
use std::sync::Arc;

use client::{ClientError, Cluster};
use parking_lot::Mutex;
use protocol::messages::{ConfirmErasureRequest, ErasurePlace};
use protocol::{ApiError, ErrorCode};
use tracing::warn;

use crate::error::{LakeError, Result};
use crate::store::Store;
use crate::topics::DISCOVERY_INTERVAL;
use crate::worker::tables::Kind;

pub struct Registrar {
    pub cluster: Cluster,
    location: String,
    /// The topics whose tables can have rows without a registration.
    deferred: Arc<Mutex<BTreeSet<String>>>,
}

impl Registrar {
    /// `cluster` has the client id for the requests that only Yeoul knows.
    pub fn new(cluster: Cluster, location: &str) -> Registrar {
        Registrar { cluster, location: without_credentials(location), deferred: Arc::default() }
    }

    /// Returns a registrar for another thread, with the same deferred tables.
    pub fn share(&self) -> Registrar {
        Registrar {
            cluster: self.cluster.share_connections(),
            location: self.location.clone(),
            deferred: self.deferred.clone(),
        }
    }

    /// After a success, the table can get rows: the cluster knows the table, or it cannot erase records yet.
    pub async fn register(&mut self, topic: &str) -> Result<()> {
        match send(&mut self.cluster, &registration(topic, &self.location)).await.map_err(LakeError::Unregistered)? {
            ErrorCode::None => {}
            ErrorCode::UnsupportedVersion => self.defer(topic),
            error => return Err(LakeError::Unregistered(ClientError::refused(error))),
        }
        Ok(())
    }

    pub fn defer(&self, topic: &str) {
        self.deferred.lock().insert(topic.to_owned());
    }

    /// Registers the deferred tables, for example when a migration from Apache Kafka has ended. Never returns.
    pub async fn run(mut self) {
        loop {
            let topics = std::mem::take(&mut *self.deferred.lock());
            for topic in topics {
                match send(&mut self.cluster, &registration(&topic, &self.location)).await {
                    Ok(ErrorCode::None) => {}
                    Ok(ErrorCode::TopicAuthorizationFailed) => warn!(
                        "cannot register the table {topic} for erasures. Allow Read on its topic, and restart the lake"
                    ),
                    // A deleted topic can return.
                    _ => self.defer(&topic),
                }
            }
            tokio::time::sleep(DISCOVERY_INTERVAL).await;
        }
    }
}

/// Fails if the cluster knows tables in a directory that shows no sign of them, unless it was probably deleted. It
/// needs the permission Read on the topic.
///
/// The first table creates the folder of all tables before its registration, and no drop deletes that folder.
pub async fn check_mounted(cluster: &mut Cluster, store: &Store, topic: &str) -> Result<()> {
    let folder = Kind::Records.folder(store);
    let exists = || std::path::Path::new(&folder).is_dir();
    if store.is_bucket() || exists() {
        return Ok(());
    }

    let question = ConfirmErasureRequest { skips_table: true, ..registration(topic, store.location()) };
    match send(cluster, &question).await.map_err(LakeError::Unregistered)? {
        // Another thread can have created the first table meanwhile.
        ErrorCode::DuplicateResource if !exists() && !store.is_recreated() => Err(LakeError::Unmounted(folder)),
        ErrorCode::DuplicateResource if !exists() => {
            warn!("{}", LakeError::Replaced(marker(store)));
            store.put(&marker(store), Default::default()).await?;
            Ok(std::fs::create_dir_all(&folder)?)
        }
        ErrorCode::DuplicateResource | ErrorCode::None | ErrorCode::UnsupportedVersion => Ok(()),
        error => Err(LakeError::Unregistered(ClientError::refused(error))),
    }
}

/// Like [`check_mounted`], but also fails while tables of an earlier directory can exist elsewhere.
pub async fn check_all_present(cluster: &mut Cluster, store: &Store, topic: &str) -> Result<()> {
    check_mounted(cluster, store, topic).await?;
    let is_replacement = !store.is_bucket() && store.exists(&marker(store)).await?;
    if is_replacement { Err(LakeError::Replaced(marker(store))) } else { Ok(()) }
}

fn marker(store: &Store) -> String {
    format!("{}/earlier-tables-are-missing", store.location())
}

/// Returns a location as the cluster knows it: a URL loses its login and its query.
/// Azure's `container@account` is no login.
pub fn without_credentials(location: &str) -> String {
    let Some((scheme, rest)) = location.split_once("://") else { return location.to_owned() };
    let login = rest.split('/').next().and_then(|host| host.rsplit_once('@')).filter(|(login, _)| login.contains(':'));
    let rest = &rest[login.map_or(0, |(login, _)| login.len() + 1)..];
    format!("{scheme}://{}", rest.split('?').next().unwrap_or(rest))
}

fn registration(topic: &str, location: &str) -> ConfirmErasureRequest {
    let new_table = topic.to_owned();
    let location = location.to_owned();
    ConfirmErasureRequest { node_id: ErasurePlace::TABLE, new_table, location, ..Default::default() }
}

async fn send(cluster: &mut Cluster, request: &ConfirmErasureRequest) -> std::result::Result<ErrorCode, ClientError> {
    if cluster.any_connection().await?.version::<ConfirmErasureRequest>(0).is_err() {
        return Ok(ErrorCode::UnsupportedVersion);
    }

    let response = cluster.call_any(request).await?;
    match ErrorCode::from(response.error_code) {
        code @ ErrorCode::PolicyViolation => {
            Err(ClientError::Refused(ApiError { code, message: response.error_message }))
        }
        code => Ok(code),
    }
}

#[cfg(test)]
mod tests {
    use super::without_credentials;

    #[test]
    fn a_location_loses_only_its_credentials() {
        assert_eq!(without_credentials("s3://key:secret@bucket/lake?sig=secret"), "s3://bucket/lake");
        for location in ["/a:b@c?d", "abfss://container@account/lake", "s3://bucket/a:b@c"] {
            assert_eq!(without_credentials(location), location);
        }
    }
}
