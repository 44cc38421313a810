//! Checks the topic for the skipped records, and copies them into it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use admin::groups::skip::save_topic::{self, Hazard, MESSAGE_BYTES_FACTOR, Settings, Source, raised};
use client::{
    ClientError, Cluster, ConsumerRecord, DescribedGroup, NewTopic, Producer, ProducerOptions, ProducerRecord, Receipt,
};
use coordinator::TopicRegex;
use protocol::ErrorCode;
use protocol::compression::Compression;
use text::shell_word;

use super::Skip;
use super::range::Range;
use crate::commands::consumer_groups::flags::General;
use crate::commands::consumer_groups::new_offsets;
use crate::connection::now_ms;
use crate::range_reader::RangeReader;
use crate::terminal::failure::Failure;
use crate::terminal::progress::Work;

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
    /// The command that changes a setting of the topic, without the setting.
    alter: String,
}

impl SaveTopic {
    /// Checks that the topic keeps all records and does not return them to the group, or that the user can create it.
    pub async fn check(
        cluster: &mut Cluster,
        skip: &Skip,
        group: &DescribedGroup,
        ranges: &[Range],
        general: &General,
    ) -> Result<SaveTopic, Failure> {
        let name = skip.save_to.as_str();
        let unfit = |reason: &str| Failure::Failed(format!("Cannot save the records in {name}: {reason}"));
        let refused = |error: ClientError| Failure::Failed(refusal(name, &error));
        let sources: BTreeSet<&str> = ranges.iter().map(|range| &*range.partition.topic).collect();
        let committed = new_offsets::committed(cluster, &skip.group).await?;
        if sources.contains(name) || reads(group, name) || committed.keys().any(|it| *it.topic == *name) {
            return Err(unfit(
                "the group reads this topic, so it would get the records again. Choose another --save-to.",
            ));
        }

        let (settings, missing) = match settings_of(cluster, name).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                let partitions = skip.partitions.or(i32::try_from(ranges.len()).ok());
                let topic = NewTopic { name: name.to_owned(), partitions, ..like_sources(cluster, sources).await? };
                let topic = validated(cluster, topic).await.map_err(refused)?;
                (Settings(topic.configs.iter().cloned().collect()), Some(topic))
            }
            settings => (settings.map_err(refused)?, None),
        };

        if let Some(hazard) = settings.hazard() {
            let reason = match hazard {
                Hazard::Compaction => "compaction would delete all but the last record of each key",
                Hazard::RetentionBytes => "its retention.bytes could delete them",
            };
            return Err(unfit(&format!("{reason}. Choose another --save-to.")));
        }

        Ok(SaveTopic {
            name: name.into(),
            missing,
            message_bytes_max: settings.message_bytes_max(),
            expired_timestamps: settings.expired_timestamps(now_ms()),
            alter: format!("yeoul configs{} --alter --topic {name} --add-config", general.broker_flags()),
        })
    }

    /// Creates the topic if necessary, copies the ranges, and counts their records.
    /// Returns when all in-sync replicas have them.
    pub async fn fill(&self, cluster: &mut Cluster, ranges: &mut [Range]) -> Result<(), Failure> {
        if let Some(topic) = &self.missing {
            cluster.create_topic(topic).await?;
        }
        for source in BTreeSet::from_iter(ranges.iter().map(|range| &range.partition.topic)) {
            let registered = cluster.register_copy(source, &self.name).await;
            registered.map_err(|error| Failure::Failed(refusal(&self.name, &error)))?;
        }

        let producer = Producer::new(cluster.duplicate().await?, self.producer_options());
        let total = ranges.iter().map(|range| range.records).sum::<u64>();
        let mut work = Work::of("saving records", usize::try_from(total).unwrap_or(usize::MAX));
        let mut receipts = VecDeque::<Receipt>::new();

        // After a growth, the older records of a key are in a partition with a lower number.
        // So the copy finishes each range first.
        for range in ranges {
            let mut reader = RangeReader::new(cluster, &range.partition, range.start..range.end).await?;
            range.records = 0;
            while let Some(records) = reader.next().await? {
                range.records += records.len() as u64;
                work.add(records.len() as u64);
                work.update();
                for record in records {
                    receipts.push_back(producer.send(self.copy_of(record)?).await);
                    let is_full = receipts.len() >= UNACKNOWLEDGED_MAX;
                    if let Some(oldest) = receipts.pop_front_if(|oldest| is_full || oldest.try_result().is_some()) {
                        self.confirm(&oldest).await?;
                    }
                }
            }
        }

        work.wait(producer.flush()).await;
        for receipt in &receipts {
            self.confirm(receipt).await?;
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

    fn copy_of(&self, record: ConsumerRecord) -> Result<ProducerRecord, Failure> {
        let ConsumerRecord { key, value, headers, timestamp, .. } = record;
        if self.expired_timestamps.contains(&timestamp) {
            let name = &self.name;
            let alter = &self.alter;
            return Err(Failure::Failed(format!(
                "The records are older than retention.ms of {name}, which would delete them. Run:\n  {alter} retention.ms=-1"
            )));
        }
        Ok(ProducerRecord { topic: self.name.clone(), partition: None, key, value, headers, timestamp })
    }

    async fn confirm(&self, receipt: &Receipt) -> Result<(), Failure> {
        let Err(error) = receipt.result().await else { return Ok(()) };
        let mut message = refusal(&self.name, &error);
        if error.code() == Some(ErrorCode::MessageTooLarge) {
            let bytes = raised(self.message_bytes_max);
            message += &format!("\nRaise the limit of the topic:\n  {} max.message.bytes={bytes}", self.alter);
        }
        Err(Failure::Failed(message))
    }
}

/// Describes a failed request for the topic. The broker does not say which permission is missing, so this names all.
fn refusal(topic: &str, error: &ClientError) -> String {
    let mut message = format!("Cannot save the records in {topic}: {error}");
    if error.code() == Some(ErrorCode::TopicAuthorizationFailed) {
        let operations = "--operation Write --operation DescribeConfigs --operation Create";
        message +=
            "\nBesides Read on the source, you need Write and DescribeConfigs on this topic, and Create if it is new.";
        message += &format!(
            "\nAn administrator can grant them, with your user as NAME:\n  yeoul acls --add --allow-principal User:NAME {operations} --topic {}",
            shell_word(topic)
        );
    }
    message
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

async fn like_sources(cluster: &mut Cluster, names: BTreeSet<&str>) -> Result<NewTopic, Failure> {
    let names: Vec<_> = names.into_iter().map(str::to_owned).collect();
    let mut sources = Vec::new();
    for topic in cluster.describe_topics(&names).await? {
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

/// Ends a range behind its first `count` records.
pub async fn shorten(cluster: &Cluster, range: &mut Range, count: u64) -> Result<(), Failure> {
    let mut reader = RangeReader::new(cluster, &range.partition, range.start..range.end).await?;
    range.records = 0;
    while let Some(records) = reader.next().await? {
        for record in records {
            range.records += 1;
            if range.records == count {
                range.end = record.offset + 1;
                return Ok(());
            }
        }
    }
    Ok(())
}
