//! Fetches the oldest batch of partitions, and decodes it with the server's code.
//! No key and no value leaves this module.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::{ClientError, Cluster, OffsetSpec};
use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::records::{BatchError, Batches, verify};
use protocol::{Records, TopicPartition};

use super::facts::{Facts, Gap, Part, Sample};
use super::survey::succeeded;

/// Each sampled partition costs its leader a read of old data.
const PARTITIONS_MAX: usize = 1000;
const PARTITIONS_PER_REQUEST: usize = 100;
const PARTITION_BYTES_MAX: i32 = 32 * 1024;
/// The last version that names topics.
const FETCH_VERSION_MAX: i16 = 12;

/// Adds the samples to the facts. Prefers low partition numbers, so that the sample covers many topics.
pub async fn sample(cluster: &mut Cluster, facts: &mut Facts) {
    let is_read = |leader: i32| facts.nodes.get(&leader).is_some_and(|node| node.metadata_version_max.is_some());
    let all = facts
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (it.partition_index, &topic.name, it.leader_id)));
    let mut candidates: Vec<_> = all.filter(|(_, _, leader)| is_read(*leader)).collect();
    candidates.sort_unstable();

    let mut by_leader: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
    for (index, topic, leader) in candidates.iter().take(PARTITIONS_MAX) {
        by_leader.entry(*leader).or_default().push(TopicPartition::new(topic.as_deref().unwrap_or_default(), *index));
    }
    facts.unsampled = candidates.len().saturating_sub(PARTITIONS_MAX);

    for (leader, partitions) in by_leader {
        if let Err(error) = sample_leader(cluster, leader, partitions, facts).await {
            facts.gaps.push(Gap { part: Part::Batches, subject: format!("node {leader}"), error });
        }
    }
}

async fn sample_leader(
    cluster: &mut Cluster,
    leader: i32,
    partitions: Vec<TopicPartition>,
    facts: &mut Facts,
) -> Result<(), ClientError> {
    let wanted = partitions.into_iter().map(|partition| (partition, OffsetSpec::Earliest)).collect();
    let mut pending = BTreeMap::new();
    for (partition, found) in cluster.list_offsets(wanted, false).await? {
        match found {
            Ok(found) => {
                pending.insert(partition, found.offset);
            }
            Err(error) => facts.gaps.push(gap(&partition, error)),
        }
    }

    let connection = cluster.node(leader).await?;
    // A leader exceeds the limit only for the first partition with records.
    // The other large batches need further requests.
    while let Some(first) = pending.keys().next().cloned() {
        let response = connection.call_up_to(&request(&pending), FETCH_VERSION_MAX).await?;
        succeeded(response.error_code)?;

        for (topic, data) in response.responses.iter().flat_map(|it| it.partitions.iter().map(|data| (&it.topic, data)))
        {
            let partition = TopicPartition::new(topic.as_str(), data.partition_index);
            let Some(offset) = pending.get(&partition) else { continue };
            let sample = if let Records::Bytes(bytes) = &data.records { judge_batch(bytes) } else { None };
            match (succeeded(data.error_code), sample) {
                (Err(error), _) => facts.gaps.push(gap(&partition, error)),
                (Ok(()), Some(sample)) => facts.samples.push((partition.clone(), sample)),
                (Ok(()), None) if data.high_watermark > *offset => continue,
                (Ok(()), None) => {}
            }
            pending.remove(&partition);
        }
        // Each round removes at least this partition, so the loop ends.
        pending.remove(&first);
    }
    Ok(())
}

fn gap(partition: &TopicPartition, error: ClientError) -> Gap {
    Gap { part: Part::Batches, subject: partition.to_string(), error }
}

fn request(offsets: &BTreeMap<TopicPartition, i64>) -> FetchRequest {
    let mut topics: BTreeMap<&str, Vec<FetchPartition>> = BTreeMap::new();
    for (TopicPartition { topic, partition: index }, offset) in offsets.iter().take(PARTITIONS_PER_REQUEST) {
        let partition = FetchPartition {
            partition: *index,
            fetch_offset: *offset,
            partition_max_bytes: PARTITION_BYTES_MAX,
            ..Default::default()
        };
        topics.entry(topic).or_default().push(partition);
    }

    let topic =
        |(topic, partitions): (&str, _)| FetchTopic { topic: topic.to_owned(), partitions, ..Default::default() };
    FetchRequest { topics: topics.into_iter().map(topic).collect(), ..Default::default() }
}

/// Checks the format, the checksum and the codec of the first batch. None if the bytes contain no whole batch.
pub fn judge_batch(bytes: &Bytes) -> Option<Sample> {
    let checked = Batches::new(bytes).next()?.and_then(|(_, batch)| verify(batch));
    match checked.and_then(|header| header.compression().map(|_| header.is_legacy())) {
        Ok(true) => Some(Sample::Legacy),
        Ok(false) => Some(Sample::Current),
        Err(BatchError::Short { .. }) => None,
        Err(error) => Some(Sample::Unreadable(error.to_string())),
    }
}
