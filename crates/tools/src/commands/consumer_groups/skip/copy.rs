//! Checks the topic for the skipped records, and copies them into it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use client::{
    ClientError, Cluster, ConsumerRecord, DescribedGroup, NewTopic, Producer, ProducerOptions, ProducerRecord, Receipt,
};
use coordinator::TopicRegex;
use protocol::ErrorCode;
use protocol::compression::Compression;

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
/// The least `max.message.bytes` of a new topic, and the assumed limit of a source with hidden settings.
const MESSAGE_BYTES_MIN: usize = 1 << 20;
/// The copy can compress a record less well than its producer did.
const MESSAGE_BYTES_FACTOR: usize = 8;
/// The most records that wait for their acknowledgement.
const UNACKNOWLEDGED_MAX: usize = 100_000;

/// The topic for the skipped records.
pub struct SaveTopic {
    name: Arc<str>,
    /// `None` if the topic exists.
    missing: Option<NewTopic>,
    message_bytes_max: usize,
    /// Retention would delete a record with an older timestamp at once. In milliseconds since 1970.
    timestamp_min_ms: Option<i64>,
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
        let sources: BTreeSet<&str> = ranges.iter().map(|range| &*range.partition.topic).collect();
        let committed = new_offsets::committed(cluster, &skip.group).await?;
        if sources.contains(name) || reads(group, name) || committed.keys().any(|it| *it.topic == *name) {
            return Err(unfit(
                "the group reads this topic, so it would get the records again. Choose another --save-to.",
            ));
        }

        let (settings, missing) = match Settings::of(cluster, name).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                let partitions = skip.partitions.or(i32::try_from(ranges.len()).ok());
                let topic = NewTopic { name: name.to_owned(), partitions, ..like_sources(cluster, sources).await? };
                cluster.validate_topic(&topic).await.map_err(|error| unfit(&error.to_string()))?;
                (Settings(topic.configs.iter().cloned().collect()), Some(topic))
            }
            settings => (settings.map_err(|error| unfit(&error.to_string()))?, None),
        };

        if settings.text("cleanup.policy").contains("compact") {
            return Err(unfit(
                "compaction would delete all but the last record of each key. Choose another --save-to.",
            ));
        }
        if settings.text("retention.bytes").parse::<i64>().is_ok_and(|bytes| bytes >= 0) {
            return Err(unfit("its retention.bytes could delete them. Choose another --save-to."));
        }

        let retention_ms = settings.text("retention.ms").parse::<i64>().ok();
        let keeps_timestamps = settings.text("message.timestamp.type") != "LogAppendTime";
        let timestamp_min_ms = match retention_ms {
            Some(ms) if ms >= 0 && keeps_timestamps => Some(now_ms().saturating_sub(ms)),
            _ => None,
        };
        Ok(SaveTopic {
            name: name.into(),
            missing,
            message_bytes_max: settings.message_bytes_max(),
            timestamp_min_ms,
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
            registered
                .map_err(|error| Failure::Failed(format!("Cannot save the records in {}: {error}", self.name)))?;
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
        if self.timestamp_min_ms.is_some_and(|min_ms| (0..min_ms).contains(&timestamp)) {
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
        let mut message = format!("Cannot save the records in {}: {error}", self.name);
        if error.code() == Some(ErrorCode::MessageTooLarge) {
            let bytes = raised(self.message_bytes_max);
            message += &format!("\nRaise the limit of the topic:\n  {} max.message.bytes={bytes}", self.alter);
        }
        Err(Failure::Failed(message))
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

/// The settings of a topic, by name.
struct Settings(BTreeMap<String, String>);

impl Settings {
    async fn of(cluster: &mut Cluster, topic: &str) -> Result<Settings, ClientError> {
        let settings = cluster.topic_configs(&[topic.to_owned()]).await?.into_iter().flatten();
        Ok(Settings(settings.filter_map(|setting| Some((setting.name, setting.value?))).collect()))
    }

    fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    fn message_bytes_max(&self) -> usize {
        self.text("max.message.bytes").parse().unwrap_or(MESSAGE_BYTES_MIN)
    }
}

fn raised(message_bytes_max: usize) -> usize {
    message_bytes_max.max(MESSAGE_BYTES_MIN).saturating_mul(MESSAGE_BYTES_FACTOR).min(i32::MAX as usize)
}

/// A new topic accepts each record of the sources, has as many replicas, and keeps the record until somebody deletes
/// it. The copies keep their old timestamps, so any retention time could delete them soon.
async fn like_sources(cluster: &mut Cluster, sources: BTreeSet<&str>) -> Result<NewTopic, Failure> {
    let names: Vec<_> = sources.into_iter().map(str::to_owned).collect();
    let mut message_bytes_max = 0;
    let mut replicas = None;
    let mut in_sync_min = None;
    for source in cluster.describe_topics(&names).await? {
        // A partition has additional replicas while it moves.
        replicas = replicas.max(source.partitions.iter().map(|partition| partition.replicas.len()).min());
        if let Ok(settings) = Settings::of(cluster, &source.name).await {
            message_bytes_max = message_bytes_max.max(settings.message_bytes_max());
            in_sync_min = in_sync_min.max(settings.text("min.insync.replicas").parse::<usize>().ok());
        }
    }

    let bytes = raised(message_bytes_max).to_string();
    let unlimited = i64::MAX.to_string();
    let settings = [
        ("cleanup.policy", "delete"),
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
        ("max.message.bytes", &bytes),
        ("message.timestamp.type", "CreateTime"),
        ("message.timestamp.before.max.ms", &unlimited),
        ("message.timestamp.after.max.ms", &unlimited),
    ];
    let in_sync_min = in_sync_min.map(|count| ("min.insync.replicas".to_owned(), count.to_string()));
    let configs = settings.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).chain(in_sync_min);
    let replication_factor = replicas.and_then(|count| i16::try_from(count).ok());
    Ok(NewTopic { replication_factor, configs: configs.collect(), ..NewTopic::default() })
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
