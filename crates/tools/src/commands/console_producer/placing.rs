//! Finds the bytes and the partition for `--key`, so that a correction replaces the value of any producer.

use std::collections::BTreeMap;
use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use client::{
    ClientError, Cluster, ConsumerOptions, ConsumerRecord, KeySample, OffsetSpec, Partitioner, Placement,
    outranking_timestamp, partition_for_key,
};
use columns::key::{Likeness, Selector};
use config::keys::topic::YEOUL_GROWTH_STEPS;
use formats::decoder::{Decoded, Decoder, Part};
use formats::remote::Client;
use formats::topic::{add_key_versions, outline};
use protocol::TopicPartition;
use protocol::messages::{GetValueRequest, GetValueResponse};
use protocol::records::Header;
use tokio::time::timeout;

use super::arguments::Plan;
use super::encoding::{SchemaChoice, frame};
use super::schemas::Schemas;
use crate::field_type::FieldType;
use crate::range_reader::{RangeReader, Ranges};
use crate::terminal::failure::{Failure, say};
use crate::terminal::hints::for_conflicts;

/// The limit for the lookup, and for the sample. An offline partition must not prevent a write to another one.
const PATIENCE: Duration = Duration::from_secs(3);
/// The size of the sample, for all partitions together.
const SAMPLE_OFFSETS_MAX: i64 = 20_000;
/// Fewer records suffice to tell the two hashes apart.
const HASH_SAMPLE_OFFSETS_MAX: i64 = 1_000;
const SAMPLE_BYTES_MAX: usize = 32 << 20;

const AMBIGUOUS: &str = "Cannot tell which bytes this key has in the topic. For a binary number, add --key-format with \
    its type, such as long. For a schema, add --key-schema ID. For the text itself, add --key-schema none.";

/// How all records get the key of `--key`.
#[derive(Clone)]
pub struct Target {
    pub key: Bytes,
    /// The header with the key's schema id, if the producers use one.
    pub header: Option<Header>,
    /// `None` leaves the choice to the partitioner.
    pub partition: Option<i32>,
    /// An earlier timestamp could lose to an older record of the key in another partition.
    pub timestamp_ms_min: i64,
}

impl Target {
    fn of_record(key: Bytes, headers: &[Header]) -> Target {
        let header = headers.iter().rfind(|it| it.key == Part::Key.header()).cloned();
        Target { key, header, partition: None, timestamp_ms_min: 0 }
    }
}

/// What a topic says about a key.
struct Evidence {
    selector: Selector,
    /// The partitions of the other keys.
    sample: KeySample,
    /// The key's newest record.
    newest: Option<(Target, Placement)>,
    /// The key's bytes in all its known records. The newest one can belong to a transaction that aborts.
    stored_keys: Vec<Bytes>,
    is_doubtful: bool,
    /// Whether the sample has all records, or why it is unreadable.
    coverage: Result<bool, String>,
}

/// `key` is the result of `--key-format`. Prints a warning unless the topic's records support the choice.
pub async fn target(cluster: &mut Cluster, plan: &Plan, schemas: &mut Schemas, key: Bytes) -> Result<Target, Failure> {
    let may_respell = plan.schemas[Part::Key as usize] == SchemaChoice::OfTopic;
    // The bytes of a known key need no schema, so this error can wait.
    let encoded = schemas.encode(plan, Part::Key, key.clone(), &[], 1).await;
    let is_text = matches!(plan.key_type, FieldType::Text | FieldType::Json | FieldType::Schema);
    let request =
        GetValueRequest { topic: plan.topic.to_string(), key: key.clone(), is_text, wait_ms: 0, ..Default::default() };
    if !may_respell && (!plan.follows_key || encoded.is_err()) {
        let mut target = Target::of_record(encoded?, &[]);
        if let Ok(Ok(answer)) = timeout(PATIENCE, cluster.get_value(&request)).await {
            target.timestamp_ms_min = outranking_timestamp(&answer);
        }
        return Ok(target);
    }

    let count = cluster.partitions(&plan.topic, true).await?.len() as i32;
    // After a growth with `--keep-key-order`, a record in the key's former partition would break the order.
    let steps = timeout(PATIENCE, cluster.topic_setting(&plan.topic, YEOUL_GROWTH_STEPS.name)).await;
    let has_moved = matches!(steps, Ok(Ok(steps)) if !steps.is_empty());

    let text = String::from_utf8_lossy(&key);
    let mut selector = if is_text { Selector::new(&text) } else { Selector::default() };
    selector.literals.extend(encoded.iter().map(|it| it.to_vec()));
    let mut evidence = Evidence {
        selector,
        sample: KeySample::new(count),
        newest: None,
        stored_keys: Vec::new(),
        is_doubtful: false,
        coverage: Ok(false),
    };
    evidence.gather(cluster, &schemas.registry, &request, has_moved).await;

    let (newest, found) = evidence.newest.unzip();
    let is_plain = encoded.as_ref().is_ok_and(|it| *it == key);
    let is_new_number = newest.is_none() && is_plain && evidence.selector.spellings.widths.expect_binary(&text);
    if may_respell && (evidence.is_doubtful || is_new_number) {
        return Err(Failure::failed(AMBIGUOUS));
    }

    // A stray key without the topic's schema must not get a successor.
    let is_usable = |it: &Target| is_plain || frame(Part::Key, &it.key, it.header.as_slice()).is_some();
    let mut target = match &newest {
        Some(newest) if may_respell && is_usable(newest) => newest.clone(),
        _ => Target::of_record(encoded?, &[]),
    };
    target.timestamp_ms_min = newest.as_ref().map_or(0, |it| it.timestamp_ms_min);

    if may_respell
        && newest.is_none()
        && let Err(why) = &evidence.coverage
    {
        say(format_args!(
            "Warning: the topic can have this key with other bytes, such as a binary number or another schema id: {}. \
             Compaction then keeps both records. --key-schema and --key-format choose the bytes.",
            why.trim_end_matches('.')
        ));
    }
    if evidence.stored_keys.iter().any(|it| *it != target.key) {
        say(format_args!(
            "Warning: the topic has this key with other bytes, such as a schema id, so compaction keeps both \
             records. --key-schema and --key-format choose the bytes."
        ));
    }

    if plan.follows_key {
        let placement = match (found, &evidence.coverage) {
            (Some(found), _) if !has_moved => found,
            (_, Err(_)) if count > 1 => Placement::Guessed(evidence.sample.place(&target.key, false).partition()),
            (_, coverage) => evidence.sample.place(&target.key, *coverage == Ok(true)),
        };
        explain(&placement, evidence.coverage.err(), &target.key, count);
        target.partition = Some(placement.partition());
    }
    Ok(target)
}

/// Returns the hash for keys in the input lines. With another hash than the topic's producers, a new value or a
/// tombstone would not replace the key's older record.
pub async fn partitioner_of_topic(cluster: &mut Cluster, topic: &str) -> Partitioner {
    let topics = cluster.metadata(Some(&[topic.to_owned()]), false).await.unwrap_or_default().topics;
    let count = topics.first().map_or(0, |it| it.partitions.len() as i32);
    if count < 2 {
        return Partitioner::Murmur2;
    }

    let mut sample = KeySample::new(count);
    let (records, _) = newest_records(cluster, topic, |count| HASH_SAMPLE_OFFSETS_MAX / count).await;
    for record in &records {
        if let Some(key) = &record.key {
            sample.add_other(record.partition, key);
        }
    }
    if !sample.proves_crc32() {
        return Partitioner::Murmur2;
    }

    say(format_args!("The keys follow crc32, like those of the topic's producers."));
    Partitioner::Crc32
}

fn explain(placement: &Placement, obstacle: Option<String>, key: &Bytes, count: i32) {
    match placement {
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
}

impl Evidence {
    /// Looks the key up. Reads a sample unless that decides the partition.
    async fn gather(&mut self, cluster: &mut Cluster, registry: &Client, request: &GetValueRequest, has_moved: bool) {
        match timeout(PATIENCE, cluster.get_value(request)).await {
            Ok(Ok(answer)) => self.add_answer(answer),
            Ok(Err(error)) if error.is_denied() => {
                self.coverage = Err("this user may not read the topic to find out".to_owned());
                return;
            }
            _ => {}
        }
        if self.newest.is_some() && !has_moved {
            return;
        }

        let (records, coverage) = newest_records(cluster, &request.topic, |count| SAMPLE_OFFSETS_MAX / count).await;
        self.coverage = coverage;
        let texts = self.decode(registry, &request.topic, &records).await;

        let mut own = self.sample.clone();
        let mut targets = BTreeMap::new();
        for (record, text) in records.iter().zip(texts) {
            let Some((key, text)) = record.key.as_ref().zip(text) else { continue };
            let likeness = self.selector.compare(&text);
            self.is_doubtful |= likeness == Likeness::Doubtful;
            self.sample.add_other(record.partition, key);
            if likeness == Likeness::Same || (!request.is_text && *key == request.key) {
                own.add_own(record.partition, record.timestamp, record.value.is_some());
                self.stored_keys.push(key.clone());
                targets.insert(record.partition, Target::of_record(key.clone(), &record.headers));
            }
        }

        if self.newest.is_none() {
            let placement = own.place(&request.key, false);
            self.newest = targets.remove(&placement.partition()).zip(Some(placement));
        }
    }

    fn add_answer(&mut self, answer: GetValueResponse) {
        let timestamp_ms_min = outranking_timestamp(&answer);
        let Some(record) = answer.record else { return };

        let headers = Vec::from_iter(record.headers.into_iter().map(|it| Header { key: it.key, value: it.value }));
        let placement = Placement::Found { partition: record.partition, conflicts: answer.conflicts };
        self.stored_keys.push(record.key.clone());
        self.newest = Some((Target { timestamp_ms_min, ..Target::of_record(record.key, &headers) }, placement));
    }

    /// Returns the text or the bytes of each key, and shows the keys and their schemas to the selector.
    async fn decode(&mut self, registry: &Client, topic: &str, records: &[ConsumerRecord]) -> Vec<Option<Bytes>> {
        let mut decoder = Decoder::new(registry.clone(), topic, Part::Key);
        let mut reader = columns::Reader::default();
        let mut is_reachable = true;
        let mut bytes = 0;
        let mut texts = Vec::from_iter(records.iter().map(|it| it.key.clone()));
        for (record, text) in records.iter().zip(&mut texts) {
            let Some((key, text)) = record.key.as_ref().zip(text.as_mut()) else { continue };
            if let Some(frame) = frame(Part::Key, key, &record.headers) {
                if is_reachable && decoder.lacks(&frame) {
                    is_reachable = decoder.fetch(&frame).await.is_ok();
                }
                self.is_doubtful |= !is_reachable && frame.is_plausible();
                let decoded = decoder.read(&frame, |schema, it| Ok((reader.typed_key(&**schema, it)?, schema.clone())));
                if let Decoded::Value((decoded, schema)) = decoded {
                    self.selector.add_schema(frame.id.to_string(), &*schema, &frame.payload);
                    bytes += decoded.len();
                    *text = decoded.into();
                }
            }
            self.selector.add_key(text);
            if bytes > SAMPLE_BYTES_MAX {
                self.is_doubtful = true;
                break;
            }
        }

        let versions = &mut self.selector.spellings.versions;
        if !versions.is_empty() {
            let added =
                add_key_versions(versions, registry, topic, Vec::new(), |origin, it| ready(Ok(outline(origin, &it))));
            self.is_doubtful |= added.await.is_err();
            self.selector.refresh();
        }
        texts
    }
}

/// Reads the end of each partition. `share` gets the number of partitions, and returns the offsets for each.
/// Also returns whether these were all records, or why the reading has ended early.
pub async fn newest_records(
    cluster: &mut Cluster,
    topic: &str,
    share: fn(i64) -> i64,
) -> (Vec<ConsumerRecord>, Result<bool, String>) {
    let mut all = Vec::new();
    let read = async {
        let (decided, undecided, is_complete) = newest_ranges(cluster, topic, share).await?;
        let mut bytes = 0;
        // An aborted record says nothing about its key. But an open transaction must not hide the records after it.
        for (ranges, read_committed) in [(decided, true), (undecided, false)] {
            let options = ConsumerOptions { read_committed, ..Default::default() };
            let mut reader = RangeReader::of_all(cluster.share_connections(), options, ranges);
            while let Some(records) = reader.next().await? {
                bytes += records.iter().flat_map(|it| [&it.key, &it.value]).flatten().map(Bytes::len).sum::<usize>();
                all.extend(records);
                if bytes > SAMPLE_BYTES_MAX {
                    return Ok(false);
                }
            }
        }
        Ok::<bool, Failure>(is_complete)
    };

    let coverage = match timeout(PATIENCE, read).await {
        Ok(result) => result.map_err(Failure::into_reason),
        Err(_) => Err("some partitions did not answer in time".to_owned()),
    };
    (all, coverage)
}

/// Returns the ranges before and after the last stable offsets, and whether they have all records.
async fn newest_ranges(
    cluster: &mut Cluster,
    topic: &str,
    share: fn(i64) -> i64,
) -> Result<(Ranges, Ranges, bool), ClientError> {
    let partitions = cluster.partitions(topic, false).await?;
    let all =
        |spec: OffsetSpec| Vec::from_iter(partitions.iter().map(|it| (TopicPartition::new(topic, it.partition), spec)));
    let starts = cluster.list_offsets(all(OffsetSpec::Earliest), false).await?;
    let stable_ends = cluster.list_offsets(all(OffsetSpec::Latest), true).await?;
    let ends = cluster.list_offsets(all(OffsetSpec::Latest), false).await?;

    let share = share(partitions.len().max(1) as i64).max(1);
    let mut decided = Ranges::new();
    let mut undecided = Ranges::new();
    let mut is_complete = true;
    for ((partition, start), (stable, end)) in starts.into_iter().zip(stable_ends.into_values().zip(ends.into_values()))
    {
        let log = start?.offset..end?.offset;
        let first = log.start.max(log.end.saturating_sub(share));
        is_complete &= first == log.start;
        let stable = stable?.offset.max(first);
        decided.insert(partition.clone(), first..stable);
        undecided.insert(partition, stable..log.end);
    }
    Ok((decided, undecided, is_complete))
}
