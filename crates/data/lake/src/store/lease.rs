//! Keeps a second process away from a bucket whose server ignores the condition of a PUT.
//!
//! On such a server, two writers would replace each other's commits. So the first process rewrites a file, the *lease*,
//! at an interval. Another process starts only if that file is missing or stands still.

use std::time::Duration;

use bytes::Bytes;
use host::{OsRandom, Random};
use tokio::sync::OnceCell;
use tokio::time::sleep;
use tracing::warn;

use super::Store;
use crate::error::{LakeError, Result};

const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// A lease has ended when it has missed this many renewals.
const MISSED_RENEWALS_MAX: u32 = 5;

pub struct Lease {
    /// Random for each process.
    id: String,
    /// Has a value once this process may commit: whether it has needed the lease for that.
    is_held: OnceCell<bool>,
}

impl Default for Lease {
    fn default() -> Lease {
        Lease { id: format!("{:016x}", OsRandom.next_u64()), is_held: OnceCell::new() }
    }
}

impl Store {
    /// Renews the lease. Returns only if another process has it.
    pub async fn keep_lease(&self) -> LakeError {
        let Some(lease) = &self.lease else { return std::future::pending().await };
        loop {
            match lease.check(self).await {
                Err(error @ LakeError::SecondProcess) => return error,
                // The tables report a store that fails.
                Ok(true) => _ = lease.write(self).await,
                Ok(false) | Err(_) => {}
            }
            sleep(RENEWAL_INTERVAL).await;
        }
    }

    /// Spares the next process the wait for the end of the lease.
    pub async fn release_lease(&self) {
        let Some(lease) = self.lease.as_ref().filter(|lease| lease.is_held.initialized()) else { return };
        if matches!(lease.check(self).await, Ok(true)) {
            _ = self.delete(&[path(self)]).await;
        }
    }
}

impl Lease {
    /// Fails with `SecondProcess` if another process has the lease. Returns whether this one has it.
    pub(super) async fn check(&self, store: &Store) -> Result<bool> {
        let is_held = *self.is_held.get_or_try_init(|| self.acquire(store)).await?;
        if is_held && read(store).await?.is_some_and(|lease| !self.is_own(&lease)) {
            return Err(LakeError::SecondProcess);
        }
        Ok(is_held)
    }

    async fn acquire(&self, store: &Store) -> Result<bool> {
        if self.has_conditional_writes(store).await? {
            return Ok(false);
        }
        warn!("the storage ignores conditional writes, so only one lake process can use it");

        if let Some(first) = read(store).await?.filter(|lease| !self.is_own(lease)) {
            for _ in 0..MISSED_RENEWALS_MAX {
                sleep(RENEWAL_INTERVAL).await;
                if read(store).await?.is_some_and(|lease| lease != first) {
                    return Err(LakeError::SecondProcess);
                }
            }
        }

        // Of two processes that start together, only the last writer passes the following check.
        self.write(store).await?;
        sleep(RENEWAL_INTERVAL).await;
        Ok(true)
    }

    async fn has_conditional_writes(&self, store: &Store) -> Result<bool> {
        let probe = format!("{}/{}.probe", store.location(), self.id);
        store.put(&probe, Bytes::new()).await?;
        let created = store.create_unchecked(&probe, Bytes::new()).await;
        // An empty file does no harm.
        _ = store.delete(&[probe]).await;

        match created {
            Err(LakeError::Conflict) => Ok(true),
            created => created.map(|_| false),
        }
    }

    async fn write(&self, store: &Store) -> Result<()> {
        store.put(&path(store), format!("{} {}", self.id, OsRandom.next_u64()).into()).await
    }

    fn is_own(&self, lease: &[u8]) -> bool {
        lease.starts_with(self.id.as_bytes())
    }
}

fn path(store: &Store) -> String {
    format!("{}/lease", store.location())
}

async fn read(store: &Store) -> Result<Option<Bytes>> {
    store.get_throttled(&path(store)).await
}
