//! Stores the [backups](tier::backup) of the committed offsets, while the cluster has tiered topics.
//!
//! A restore takes the offsets of its point. These backups serve a coordinator that has lost its log, a kept copy, and
//! a restore without a point. Each round for a point renews them, also a round that fails. If no round reaches the
//! broker, it renews them by itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator::{CommittedOffset, GroupCoordinatorState, LiveGroups};
use protocol::Uuid;
use protocol::messages::{TierGroup, TierGroupOffset, TierGroups};
use protocol::records::key_hash;
use store::StoreError;
use tier::backup::{BackupName, Subject};
use tier::{Folder, point, seal};
use tokio::time::Instant;

use super::{Groups, kept_offsets, lost_offsets};
use crate::node::internal_topics::CONSUMER_OFFSETS;
use crate::node::{LastSuccess, Node, Phase, long_work};
use crate::partitions::tier::Tier;
use crate::partitions::tier::upload::backup;
use crate::partitions::tier::upload::last_upload::Pass;
use crate::partitions::{Partition, Partitions, ServedPartitions};

/// A new coordinator must not wait for the next round, and neither must a failed write.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The groups that one turn of the coordinator's lock copies.
const SLICE_GROUPS: usize = 100;

pub(crate) fn start(node: &Arc<Node>, partitions: &Partitions, groups: &Arc<Groups>) {
    let served = Arc::clone(&partitions.served);
    let writer = OffsetWriter { node: Arc::clone(node), groups: Arc::clone(groups), served, stored: BTreeMap::new() };
    let tier = Arc::clone(&partitions.tier);
    node.scheduler.periodic("offset-backup", Phase::Broker, |success| writer.run(tier, success));
}

struct OffsetWriter {
    node: Arc<Node>,
    groups: Arc<Groups>,
    served: Arc<ServedPartitions>,
    /// By partition of `__consumer_offsets`.
    stored: BTreeMap<i32, Stored>,
}

struct Stored {
    folder: Folder,
    leader_epoch: i32,
    /// Of the offsets. Idle consumers commit the same offsets again, so the end of the log shows no change.
    hash: Uuid,
    compared_at: Instant,
    /// The value of `offsets_due` at that time.
    signal: i64,
    /// The copies that have received their offsets.
    copies: kept_offsets::Copies,
}

impl OffsetWriter {
    async fn run(mut self, tier: Arc<Tier>, success: LastSuccess) {
        let node = Arc::clone(&self.node);
        let mut published = self.node.published.clone();
        loop {
            let Some(folder) = backup::folder(&node, &node.published().image) else {
                self.stored.clear();
                let Ok(_) = published.wait_for(|it| backup::folder(&node, &it.image).is_some()).await else { return };
                continue;
            };

            let mut due = tier.rounds.offsets_due.subscribe();
            let signal = due.get();
            let pass = tier.last_upload.pass();
            let begin = Instant::now();
            let result = self.round(&tier, &folder, signal, pass).await;
            if pass != Pass::None && self.has_compared_all_since(begin) {
                *tier.last_upload.offsets.lock() = pass;
            }

            success.record_if(result.is_ok());
            match result {
                Ok(false) => {}
                Ok(true) => backup::delete_old(&node, &tier, &folder).await,
                Err(error) => tier.report(&node, &folder, &error.into()),
            }

            tokio::select! {
                biased;
                _ = due.wait_for(|it| *it != signal) => {}
                () = tier.last_upload.pause_until(Instant::now() + CHECK_INTERVAL, pass) => {}
            }
        }
    }

    /// Returns whether it has stored a backup.
    async fn round(&mut self, tier: &Tier, folder: &Folder, signal: i64, pass: Pass) -> Result<bool, StoreError> {
        let mut has_stored = false;
        let compared_at = Instant::now();
        let copies_before = kept_offsets::copies(&self.node);
        let age_max = self.age_max();
        let is_current = |known: &Stored| {
            known.signal == signal && known.copies == copies_before && known.compared_at.elapsed() < age_max
        };
        for number in self.groups.partitions_led() {
            let Some(led) = self.led(number) else { continue };
            let is_recovered = tier.recovered_offsets.lock().get(&number) == Some(&led.leader_epoch);
            if !is_recovered && !lost_offsets::recover(&self.node, &self.groups, folder, &led).await? {
                continue;
            }
            tier.recovered_offsets.lock().insert(number, led.leader_epoch);
            tier.unclean_elections.settle(number, led.leader_epoch);
            if led.log.log_end_offset() == 0 {
                continue;
            }

            let known = self
                .stored
                .get(&number)
                .filter(|known| known.leader_epoch == led.leader_epoch && known.folder == *folder);
            if pass == Pass::None && known.is_some_and(is_current) {
                continue;
            }
            let Some((groups, hash)) = long_work::run_blocking(|| self.read(number, led.leader_epoch)) else {
                continue;
            };

            // After the read, so that the copies include each topic whose offsets it lacks.
            let copies = kept_offsets::copies(&self.node);
            let mut new_copies = copies.clone();
            new_copies.retain(|copy, _| known.is_none_or(|known| !known.copies.contains_key(copy)));
            kept_offsets::store(&self.node, folder, number, new_copies).await?;

            if known.is_none_or(|known| known.hash != hash) {
                let epoch = led.leader_epoch;
                let offset = led.log.log_end_offset();
                let key = folder.key(BackupName { subject: Subject::Groups(number), epoch, offset });
                self.node.tier_store()?.put(&key, seal(&groups)).await?;
                has_stored = true;
            }
            let stored =
                Stored { folder: folder.clone(), leader_epoch: led.leader_epoch, hash, compared_at, signal, copies };
            self.stored.insert(number, stored);
        }
        Ok(has_stored)
    }

    /// Returns how long a backup waits for a round. A round can hang, or the caretaker cannot reach this broker.
    fn age_max(&self) -> Duration {
        let interval = Duration::from_millis(self.node.config().tier.backup_interval_ms);
        if point::are_taken(&self.node.published().image) { 2 * interval } else { interval }
    }

    fn has_compared_all_since(&self, time: Instant) -> bool {
        let has_offsets = |number: &i32| self.led(*number).is_some_and(|led| led.log.log_end_offset() > 0);
        let mut used = self.groups.partitions_led().into_iter().filter(has_offsets);
        used.all(|number| self.stored.get(&number).is_some_and(|known| known.compared_at >= time))
    }

    fn led(&self, number: i32) -> Option<Arc<Partition>> {
        self.served.get(self.node.published().image.topics.by_name(CONSUMER_OFFSETS)?.id, number)
    }

    /// Returns a backup and the hash of its offsets. `None` while the log loads, and after this leader epoch.
    fn read(&self, number: i32, leader_epoch: i32) -> Option<(TierGroups, Uuid)> {
        let published = self.node.published();
        let mut all = TierGroups::default();
        loop {
            let after = all.groups.last().map(|group| group.group_id.as_str());
            // A partition without a coordinator yields the default, which must not pass for a partition without groups.
            match self.groups.peek(number, |state, live| Some(slice(state, live, after)))?? {
                slice if slice.is_empty() => break,
                slice => all.groups.extend(slice),
            }
        }
        self.led(number).filter(|led| led.leader_epoch == leader_epoch)?;
        all.groups.retain(|group| !group.offsets.is_empty());

        // A commit can lack the topic id, and several kept copies can have the same name.
        for offset in all.groups.iter_mut().flat_map(|it| &mut it.offsets).filter(|it| it.topic_id.is_zero()) {
            offset.topic_id = published.image.topics.by_name(&offset.topic).map_or(Uuid::ZERO, |topic| topic.id);
        }
        let hash = key_hash(Uuid::ZERO, &seal(&all));
        Some((TierGroups { time_ms: self.node.host.clock.now_ms(), ..all }, hash))
    }
}

fn slice(state: &GroupCoordinatorState, live: &LiveGroups, after: Option<&str>) -> Vec<TierGroup> {
    Vec::from_iter(state.summaries(live, after).take(SLICE_GROUPS).map(|(group, offsets)| TierGroup {
        group_id: group.id.to_string(),
        offsets: offsets.into_iter().flat_map(|offsets| offsets.iter()).map(copy).collect(),
    }))
}

pub(crate) fn copy((topic, partition, committed): (&str, i32, &CommittedOffset)) -> TierGroupOffset {
    let CommittedOffset { topic_id, offset, metadata, .. } = committed.clone();
    TierGroupOffset { topic: topic.to_owned(), topic_id, partition, offset, metadata }
}
