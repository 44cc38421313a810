//! The disks of the new cluster. Each replica of a backed-up topic loads its whole copy.

use std::collections::{BTreeMap, BTreeSet};

use client::{ClientError, Cluster};
use futures::{StreamExt, TryStreamExt, stream};
use metadata::{Image, Topic};
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

use super::target::retry;
use super::{Failure, PARALLEL_COPIES, Restore, partition};
use crate::units::size;

/// A partition to load.
#[derive(Clone, Copy)]
struct Need {
    bytes: u64,
    replicas: usize,
}

/// Returns the log directories by broker id, without the cordoned ones.
pub(super) async fn disks(cluster: &mut Cluster) -> Result<BTreeMap<i32, Vec<DescribeLogDirsResult>>, ClientError> {
    let mut disks = BTreeMap::<i32, Vec<_>>::new();
    for broker in cluster.metadata(Some(&[]), false).await?.brokers {
        for directory in cluster.describe_log_dirs(broker.node_id).await?.into_iter().filter(|it| !it.is_cordoned) {
            disks.entry(broker.node_id).or_default().push(directory);
        }
    }
    Ok(disks)
}

fn free_bytes(directories: &[DescribeLogDirsResult]) -> u64 {
    directories.iter().map(|it| it.usable_bytes.max(0) as u64).fold(0, u64::saturating_add)
}

/// Returns the size of the logs that load a copy from the `source`. Other logs grow and shrink without any progress.
pub(super) fn loaded_bytes(source: &Image, directories: impl Iterator<Item = DescribeLogDirsResult>) -> u64 {
    let loads = |name: &str| source.topics.by_name(name).is_some_and(|it| source.tiers.is_backed_up(it.id));
    let topics = directories.flat_map(|it| it.topics).filter(|it| loads(&it.name));
    topics.flat_map(|it| it.partitions).map(|it| it.partition_size.max(0) as u64).fold(0, u64::saturating_add)
}

/// Fails if a broker lacks the space for its share of the topics that the cluster does not have yet.
pub(super) async fn check(restore: &Restore<'_>, cluster: &Cluster) -> Result<(), Failure> {
    let source = &restore.source;
    let present = retry(cluster, async |cluster| cluster.topics().await).await?;
    let present = BTreeSet::from_iter(present.iter().map(|it| it.topic_id));
    let is_wanted = |topic: &&Topic| source.image.tiers.is_backed_up(topic.id) && !present.contains(&topic.id);
    let mut needs = Vec::new();
    for topic in source.topics().filter(is_wanted) {
        needs.extend(topic.partitions().map(move |(number, it)| async move {
            let replicas = it.target_replicas().len();
            partition::stored_bytes(restore, topic, number).await.map(|bytes| Need { bytes, replicas })
        }));
    }
    if needs.is_empty() {
        return Ok(());
    }

    let needs: Vec<Need> = stream::iter(needs).buffer_unordered(PARALLEL_COPIES).try_collect().await?;
    let disks = retry(cluster, async |cluster| disks(cluster).await).await;
    let disks = disks.map_err(|error| Failure::Refused(format!("cannot check the brokers' free space: {error}")))?;

    let needed = share(&needs, disks.len().max(1));
    match disks.iter().find(|(_, disk)| free_bytes(disk) < needed) {
        None => Ok(()),
        Some((broker, disk)) => Err(Failure::Refused(format!(
            "the disk of broker {broker} is too small: it has {} free, and each broker needs about {} for the \
             backed-up topics. No record was copied. Add disk space or brokers, and repeat the command",
            size(free_bytes(disk)),
            size(needed)
        ))),
    }
}

/// Returns the bytes for one broker. The controller spreads replicas evenly, and any broker can get the largest one.
fn share(needs: &[Need], brokers: usize) -> u64 {
    let copies = needs.iter().map(|it| it.bytes.saturating_mul(it.replicas.min(brokers) as u64));
    let average = copies.fold(0, u64::saturating_add) / brokers as u64;
    needs.iter().map(|it| it.bytes).fold(average, u64::max)
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_log_dirs_response::{DescribeLogDirsPartition, DescribeLogDirsTopic};
    use protocol::messages::{MetadataRecord, TierTopicRecord, TopicRecord};

    use super::*;

    #[test]
    fn the_traffic_of_other_topics_is_no_progress_of_a_load() {
        let topic_id = protocol::Uuid([2; 16]);
        let records: [MetadataRecord; 2] = [
            TopicRecord { name: "restored".into(), topic_id }.into(),
            TierTopicRecord { topic_id, generation: 0, is_tiered: true, is_backup: true }.into(),
        ];
        let mut source = Image::default();
        for record in &records {
            source.apply(record, &mut metadata::Delta::default()).unwrap();
        }
        let log = DescribeLogDirsPartition { partition_size: 7, ..Default::default() };
        let topic = |name: &str| DescribeLogDirsTopic { name: name.into(), partitions: vec![log.clone()] };
        let directory = DescribeLogDirsResult { topics: vec![topic("restored"), topic("busy")], ..Default::default() };
        assert_eq!(loaded_bytes(&source, std::iter::once(directory)), 7);
    }

    #[test]
    fn a_broker_needs_its_share_of_the_replicas_and_at_least_the_largest() {
        let needs = [Need { bytes: 100, replicas: 3 }; 4];
        assert_eq!([1, 3, 6, 24].map(|brokers| share(&needs, brokers)), [400, 400, 200, 100]);
    }
}
