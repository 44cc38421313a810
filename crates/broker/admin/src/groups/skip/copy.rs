//! Checks the topic for the skipped records, and copies them into it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use client::{ClientError, Cluster, Delivery, DescribedGroup, NewTopic};
use client::{ConsumerRecord, Producer, ProducerOptions, ProducerRecord, Receipt};
use coordinator::TopicRegex;
use protocol::ErrorCode;
use protocol::compression::Compression;

use super::Refusal;
use super::range::Range;
use super::save_topic::{self, MESSAGE_BYTES_FACTOR, Settings, Source, raised};
use crate::Count;
use crate::groups::Offsets;
use crate::range_reader::RangeReader;

/// The size of a batch, unless the topic allows less.
const BATCH_BYTES: usize = 256 << 10;
/// The most records that wait for their acknowledgement.
const UNACKNOWLEDGED_MAX: usize = 100_000;

/// The topic for the skipped records.
pub struct SaveTopic {
    name: Arc<str>,
    /// `None` if the topic exists.
    missing: Option<NewTopic>,
    message_bytes_max: usize,
    /// Retention would delete a record with one of these timestamps at once.
    expired_timestamps: std::ops::Range<i64>,
}

impl SaveTopic {
    /// Checks that the topic keeps all records and does not return them to the group, or that the user can create it.
    pub(super) async fn check(
        cluster: &mut Cluster,
        (name, partitions): (&str, Option<i32>),
        (group, committed): (&DescribedGroup, &Offsets),
        ranges: &[Range],
        now_ms: i64,
    ) -> Result<SaveTopic, Refusal> {
        let refused = |error: ClientError| Refusal::Unsaved(name.into(), error.into());
        let sources: BTreeSet<String> = ranges.iter().map(|range| range.partition.topic.to_string()).collect();
        if sources.contains(name) || reads(group, name) || committed.keys().any(|it| *it.topic == *name) {
            return Err(Refusal::ReadsCopy(name.into()));
        }

        let (settings, missing) = match settings_of(cluster, name).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                let partitions = partitions.or(i32::try_from(ranges.len()).ok());
                let like = like_sources(cluster, sources).await.map_err(refused)?;
                let topic = NewTopic { name: name.to_owned(), partitions, ..like };
                let topic = validated(cluster, topic).await.map_err(refused)?;
                (Settings(topic.configs.iter().cloned().collect()), Some(topic))
            }
            settings => (settings.map_err(refused)?, None),
        };

        if let Some(hazard) = settings.hazard() {
            return Err(Refusal::Hazard(name.into(), hazard));
        }
        let expired_timestamps = settings.expired_timestamps(now_ms);
        Ok(SaveTopic {
            name: name.into(),
            missing,
            message_bytes_max: settings.message_bytes_max(),
            expired_timestamps,
        })
    }

    /// Whether the skip creates the topic.
    pub fn is_missing(&self) -> bool {
        self.missing.is_some()
    }

    /// Creates the topic if necessary, copies the ranges, and counts their records.
    /// Returns the place of the last copy, when all in-sync replicas have all copies.
    pub(super) async fn fill(
        &self,
        cluster: &mut Cluster,
        ranges: &mut [Range],
        mut note_records: impl FnMut(usize),
    ) -> Result<Option<Delivery>, Refusal> {
        let refused = |error: ClientError| Refusal::Unsaved(self.name.clone(), error.into());
        if let Some(topic) = &self.missing {
            cluster.create_topic(topic).await.map_err(refused)?;
        }
        // Register first. Otherwise the receipt of an erasure in the source could omit the copy.
        let sources: BTreeSet<Arc<str>> = ranges.iter().map(|range| range.partition.topic.clone()).collect();
        for source in sources {
            cluster.register_copy(&source, &self.name).await.map_err(refused)?;
        }

        let producer = Producer::new(cluster.duplicate().await.map_err(refused)?, self.producer_options());
        let mut receipts = VecDeque::<Receipt>::new();
        let mut last = None;

        // After a growth, the older records of a key are in a partition with a lower number.
        // So the copy finishes each range first.
        for range in ranges {
            let mut reader = RangeReader::new(cluster, &range.partition, range.start..range.end).await?;
            range.records = Count { messages: 0, is_exact: true };
            while let Some(records) = reader.next().await? {
                range.records.messages += records.len() as u64;
                note_records(records.len());
                for record in records {
                    receipts.push_back(producer.send(self.copy_of(record)?).await);
                    let is_full = receipts.len() >= UNACKNOWLEDGED_MAX;
                    if let Some(oldest) = receipts.pop_front_if(|oldest| is_full || oldest.try_result().is_some()) {
                        last = Some(self.confirm(&oldest).await?);
                    }
                }
            }
        }

        producer.flush().await;
        for receipt in &receipts {
            last = Some(self.confirm(receipt).await?);
        }
        Ok(last)
    }

    /// Ends a range behind its first `count` records, and checks that the topic would keep them.
    pub(super) async fn shorten(&self, cluster: &Cluster, range: &mut Range, count: u64) -> Result<(), Refusal> {
        let mut reader = RangeReader::new(cluster, &range.partition, range.start..range.end).await?;
        range.records = Count { messages: 0, is_exact: true };
        while let Some(records) = reader.next().await? {
            for record in records {
                let next_offset = record.offset + 1;
                self.copy_of(record)?;
                range.records.messages += 1;
                if range.records.messages == count {
                    range.end = next_offset;
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The defaults give acks=all and idempotence, which keeps the order of each key through retries.
    fn producer_options(&self) -> ProducerOptions {
        let defaults = ProducerOptions::default();
        let buffer_bytes = defaults.buffer_bytes.max(self.message_bytes_max.saturating_mul(MESSAGE_BYTES_FACTOR));
        ProducerOptions {
            batch_bytes: BATCH_BYTES.min(self.message_bytes_max / 2),
            compression: Compression::Lz4,
            request_bytes_max: buffer_bytes,
            buffer_bytes,
            ..defaults
        }
    }

    fn copy_of(&self, record: ConsumerRecord) -> Result<ProducerRecord, Refusal> {
        let ConsumerRecord { key, value, headers, timestamp, .. } = record;
        if self.expired_timestamps.contains(&timestamp) {
            return Err(Refusal::Expired(self.name.clone()));
        }
        Ok(ProducerRecord { topic: self.name.clone(), partition: None, key, value, headers, timestamp })
    }

    async fn confirm(&self, receipt: &Receipt) -> Result<Delivery, Refusal> {
        receipt.result().await.map_err(|error| match error.code() {
            Some(ErrorCode::MessageTooLarge) => Refusal::TooLarge(self.name.clone(), raised(self.message_bytes_max)),
            _ => Refusal::Unsaved(self.name.clone(), error),
        })
    }
}

/// Whether a member has a partition of the topic, or a regular expression that matches it.
/// A classic member does not send its expression.
fn reads(group: &DescribedGroup, topic: &str) -> bool {
    group.members.iter().any(|member| {
        let regex = member.regex.as_deref().and_then(|regex| TopicRegex::new(regex).ok());
        member.assigned.iter().any(|it| *it.topic == *topic) || regex.is_some_and(|regex| regex.is_match(topic))
    })
}

async fn settings_of(cluster: &mut Cluster, topic: &str) -> Result<Settings, ClientError> {
    let settings = cluster.topic_configs(&[topic.to_owned()]).await?.into_iter().flatten();
    Ok(Settings(settings.filter_map(|setting| Some((setting.name, setting.value?))).collect()))
}

async fn like_sources(cluster: &mut Cluster, names: BTreeSet<String>) -> Result<NewTopic, ClientError> {
    let mut sources = Vec::new();
    for topic in cluster.describe_topics(&Vec::from_iter(names)).await? {
        let replicas = topic.partitions.iter().map(|partition| partition.replicas.len()).min();
        sources.push(Source { replicas, settings: settings_of(cluster, &topic.name).await.ok() });
    }
    Ok(save_topic::like_sources(&sources))
}

/// Returns a topic that the cluster would create. A source can have fewer replicas than `yeoul.topic.replicas.min`, and
/// the topic then gets the cluster's default.
async fn validated(cluster: &mut Cluster, topic: NewTopic) -> Result<NewTopic, ClientError> {
    match cluster.validate_topic(&topic).await {
        Err(error) if error.code() == Some(ErrorCode::PolicyViolation) => {
            let topic = NewTopic { replication_factor: None, ..topic };
            cluster.validate_topic(&topic).await?;
            Ok(topic)
        }
        outcome => outcome.map(|()| topic),
    }
}
