//! Finds the partition for `--key`, so that a correction replaces the value of a producer with another partitioner.

use std::time::Duration;

use bytes::Bytes;
use client::{ClientError, Cluster, ConsumerOptions, KeySample, OffsetSpec, Placement, partition_for_key};
use config::keys::topic::YEOUL_GROWTH_STEPS;
use formats::decoder::{Frame, Part};
use protocol::messages::{GetValueRequest, GetValueResponse, ValueRecord};
use tokio::time::timeout;

use crate::range_reader::{RangeReader, Ranges};
use crate::terminal::failure::{Failure, say};
use crate::terminal::hints::for_conflicts;

/// The limit for the lookup, and for the sample. An offline partition must not prevent a write to another one.
const PATIENCE: Duration = Duration::from_secs(3);
/// The size of the sample, for all partitions together.
const SAMPLE_OFFSETS_MAX: i64 = 20_000;
const SAMPLE_BYTES_MAX: usize = 32 << 20;

/// Returns the partition for an encoded key. Prints a warning unless the topic's records support the choice.
/// `is_plain` says that the new record has a value without a schema id.
pub async fn partition_of(cluster: &mut Cluster, topic: &str, key: &Bytes, is_plain: bool) -> Result<i32, Failure> {
    let count = cluster.partitions(topic, true).await?.len() as i32;
    let (placement, obstacle) = place(cluster, topic, key, is_plain, count).await;
    match &placement {
        Placement::Found { partition, conflicts } if !conflicts.is_empty() => {
            say(format_args!("{}", for_conflicts(*partition, conflicts)));
        }
        Placement::Guessed(partition) => say(format_args!(
            "Warning: the key goes to partition {partition}, but other producers may choose another one: {}. \
             To choose, add --partitioner murmur2 (Java), --partitioner crc32 (librdkafka) or --partitioner NUMBER.",
            obstacle.as_deref().unwrap_or("the topic's newest keys follow no single partitioner").trim_end_matches('.')
        )),
        _ if placement.partition() == partition_for_key(key, count) => {}
        Placement::Found { partition, .. } => {
            say(format_args!("The key goes to partition {partition}, which has its newest record."));
        }
        Placement::Inferred(partition) => {
            say(format_args!("The key goes to partition {partition}, because the topic's producers hash with crc32."));
        }
    }
    Ok(placement.partition())
}

/// Also returns the reason if it could not read the sample.
async fn place(
    cluster: &mut Cluster,
    topic: &str,
    key: &Bytes,
    is_plain: bool,
    count: i32,
) -> (Placement, Option<String>) {
    let request = GetValueRequest { topic: topic.to_owned(), key: key.clone(), is_text: false, wait_ms: 0 };
    let mut sample = KeySample::new(count);
    let answer = timeout(PATIENCE, cluster.get_value(&request)).await;
    if let Ok(Ok(GetValueResponse { record: Some(record), .. })) = &answer {
        warn_of_other_encoding(record, key, is_plain);
    }
    // After a growth with `--keep-key-order`, a record in the key's former partition would break the order.
    let steps = timeout(PATIENCE, cluster.topic_setting(topic, YEOUL_GROWTH_STEPS.name)).await;
    let has_moved = matches!(steps, Ok(Ok(steps)) if !steps.is_empty());
    let read = match answer {
        Ok(Ok(GetValueResponse { record: Some(record), conflicts, .. })) if !has_moved => {
            return (Placement::Found { partition: record.partition, conflicts }, None);
        }
        _ if count == 1 => Ok(false),
        Ok(Err(error)) if error.is_denied() => Err(Failure::failed("this user may not read the topic to find out")),
        _ => timeout(PATIENCE, read_sample(cluster, topic, key, has_moved, &mut sample))
            .await
            .unwrap_or_else(|_| Err(Failure::failed("some partitions did not answer in time"))),
    };
    match read {
        Ok(is_complete) => (sample.place(key, is_complete), None),
        Err(failure) => (Placement::Guessed(sample.place(key, false).partition()), Some(failure.into_reason())),
    }
}

fn warn_of_other_encoding(current: &ValueRecord, key: &Bytes, is_plain: bool) {
    if current.key != *key {
        say(format_args!(
            "Warning: the topic has this key with other bytes, such as a schema id, so compaction keeps both \
             records. For a key with a schema, add --key-schema ID."
        ));
    }
    let headers = current.headers.iter().map(|header| (&*header.key, header.value.as_deref()));
    if is_plain && current.value.as_ref().is_some_and(|value| Frame::of(Part::Value, value, headers).is_some()) {
        say(format_args!(
            "Warning: the key's former value seems to have a schema, but the new value has none, so consumers can \
             fail. To encode it, repeat the command with --value-schema latest."
        ));
    }
}

/// Reads the newest records of each partition. Returns whether these were all records.
async fn read_sample(
    cluster: &mut Cluster,
    topic: &str,
    key: &[u8],
    has_moved: bool,
    sample: &mut KeySample,
) -> Result<bool, Failure> {
    let (ranges, is_complete) = newest_ranges(cluster, topic).await?;
    let mut reader = RangeReader::of_all(cluster.share_connections(), ConsumerOptions::default(), ranges);
    let mut keys = columns::Reader::default();
    let wanted = keys.normal_key(key);
    let mut bytes = 0;
    while let Some(records) = reader.next().await? {
        for record in records {
            bytes += record.value.as_ref().map_or(0, Bytes::len);
            match &record.key {
                Some(own) if !has_moved && keys.normal_key(own) == wanted => {
                    sample.add_own(record.partition, record.timestamp, record.value.is_some());
                }
                Some(other) => sample.add_other(record.partition, other),
                None => {}
            }
        }
        if bytes > SAMPLE_BYTES_MAX {
            return Ok(false);
        }
    }
    Ok(is_complete)
}

async fn newest_ranges(cluster: &mut Cluster, topic: &str) -> Result<(Ranges, bool), ClientError> {
    let partitions = cluster.partitions(topic, false).await?;
    let all = |spec: OffsetSpec| Vec::from_iter(partitions.iter().map(|it| ((topic.to_owned(), it.partition), spec)));
    let starts = cluster.list_offsets(all(OffsetSpec::Earliest), false).await?;
    let ends = cluster.list_offsets(all(OffsetSpec::Latest), false).await?;
    let share = (SAMPLE_OFFSETS_MAX / partitions.len().max(1) as i64).max(1);
    let mut ranges = Ranges::new();
    let mut is_complete = true;
    for ((partition, start), end) in starts.into_iter().zip(ends.into_values()) {
        let log = start?.offset..end?.offset;
        let first = log.start.max(log.end.saturating_sub(share));
        is_complete &= first == log.start;
        ranges.insert(partition, first..log.end);
    }
    Ok((ranges, is_complete))
}
