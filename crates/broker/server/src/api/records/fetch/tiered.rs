//! A fetch of tiered records waits for their download as it waits for new records.
//! So its other partitions keep their latency.

use std::time::Duration;

use futures::future::select_all;
use protocol::ErrorCode;

use super::{Fetch, Read, Reading, Target};
use crate::partitions::tier::{Loading, TierReader, TierUse};

impl Read {
    pub(super) fn is_from_tier(&self) -> bool {
        matches!(self.tiered, Some(TierUse::Found { .. })) && self.bytes > 0
    }
}

impl Reading {
    /// Starts the downloads that the reads need.
    pub(super) fn with_downloads(mut self, reader: TierReader, targets: &[Target]) -> Reading {
        for (target, read) in targets.iter().zip(&mut self.partitions) {
            if let (Ok(partition), Ok(read)) = (&target.partition, read) {
                read.loading = reader.follow_up(partition, read.tiered);
            }
        }
        self
    }

    pub(super) fn downloads(&self) -> impl Iterator<Item = &Loading> {
        self.partitions.iter().flatten().flat_map(|read| &read.loading)
    }

    /// Turns failed downloads into errors. That happens only after the wait, because clients repeat their fetch at
    /// once.
    pub(super) fn reveal_failed_downloads(&mut self) {
        let has_failed = |read: &Read| read.loading.as_ref().is_some_and(Loading::has_failed);
        let failed = self.partitions.iter_mut().filter(|read| read.as_ref().is_ok_and(has_failed));
        for read in failed {
            *read = Err(ErrorCode::KafkaStorageError);
        }
    }
}

impl Fetch {
    /// Applies `remote.fetch.max.wait.ms` if a chunk is missing.
    /// It exceeds the client's limit only if any local record ends the wait.
    pub(super) fn allow_for_downloads(&mut self, reading: &Reading) {
        if reading.downloads().next().is_none() {
            return;
        }
        let remote_wait = Duration::from_millis(self.broker.node.config().tier.fetch_wait_max_ms);
        if self.bytes_min <= 1 || self.wait_max.is_zero() {
            self.bytes_min = 1;
            self.wait_max = remote_wait;
        } else {
            self.wait_max = self.wait_max.min(remote_wait);
        }
    }
}

/// Never completes without downloads.
pub(super) async fn any_changed(downloads: &[Loading]) {
    if downloads.is_empty() {
        return std::future::pending().await;
    }
    select_all(downloads.iter().map(|loading| Box::pin(loading.clone().changed()))).await;
}
