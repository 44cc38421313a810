//! Restores the topic of the schema registry. It is compacted, so it has a backup instead of a tier.

use client::{Cluster, ConfigResource, ConfigResourceType, OffsetSpec, Producer, ProducerOptions, ProducerRecord};
use config::keys::topic::{CLEANUP_POLICY, MAX_MESSAGE_BYTES, YEOUL_REGISTRY_HIGHEST_ID};
use protocol::messages::{RestoreTierRequest, RestoredSetting, TierSchemas};
use protocol::{ErrorCode, TopicPartition};
use registry::backup::{Compacted, highest_lost_id};
use registry::{BODY_BYTES_MAX, Record, TOPIC};

use super::source::{StoredSchemas, compacted};
use super::steps::listed;
use super::target::{Target, retry};
use super::{Failure, Restore};
use crate::range_reader::RangeReader;

const BATCH_BYTES_MAX: usize = 2 * BODY_BYTES_MAX;

impl Restore<'_> {
    /// Returns the damage of newer backups. A conflict ends the whole restore, because readers would decode records
    /// with wrong schemas.
    pub(super) async fn schemas(&self) -> Result<Vec<String>, Failure> {
        let StoredSchemas { backup, damage, .. } = self.source.schemas().await?;
        let Some(topic) = self.request(backup.as_ref()) else { return Ok(damage) };
        let backup = backup.unwrap_or_default();
        let schemas = compacted(backup.records);
        self.report.borrow_mut().schemas = (!backup.topic_id.is_zero()).then(|| schemas.schema_count());

        let Some(target) = &self.target else { return Ok(damage) };
        let step =
            restore(target, topic, &schemas, highest_lost_id(backup.highest_id.max(self.saved_id().unwrap_or(0))));
        target.once(&receipt_name(backup.time_ms), async |_| step.await.map(|()| Vec::new())).await?;
        Ok(damage)
    }

    /// Registers the schemas of the topic `old` for the topic `new` too, with their ids. Returns the problem.
    pub(super) async fn copy_subjects(&self, cluster: &Cluster, old: &str, new: &str) -> Result<(), String> {
        let not_copied = |failure: Failure| {
            format!(
                "the subjects of topic `{old}`: {}. Without subjects, topic `{new}` rejects each record. Register its \
                 schemas, and repeat the command with --accept-data-loss",
                failure
            )
        };
        let own = read(cluster).await.map_err(not_copied)?;
        let copies = own.of_renamed_topic(old, new);
        let records = copies.missing_in(&own).map_err(|_| {
            format!(
                "the subject {} exists with other schemas, perhaps from an earlier restore under this name. Topic \
                 `{new}` validates new records against those. If no record needs them, delete the subject permanently, \
                 and repeat the command. To keep it, add --accept-data-loss",
                listed(copies.subjects().intersection(&own.subjects()))
            )
        })?;
        append(cluster, records).await.map_err(not_copied)?;
        self.report.borrow_mut().subjects = copies.subjects();
        Ok(())
    }

    fn saved_id(&self) -> Option<i32> {
        self.source.image.configs.of_topic(TOPIC).get(YEOUL_REGISTRY_HIGHEST_ID)
    }

    /// The backup of the schemas can be newer than that of the metadata, which then lacks the topic.
    fn request(&self, backup: Option<&TierSchemas>) -> Option<RestoreTierRequest> {
        if let Some(topic) = self.source.image.topics.by_name(TOPIC) {
            return self.source.is_registry(topic).then(|| self.source.request(topic));
        }
        Some(RestoreTierRequest {
            topic_name: TOPIC.to_owned(),
            // A deleted topic has left only its highest id. The tier's id is unique, and equal in a repeated restore.
            topic_id: backup.map(|it| it.topic_id).or(self.saved_id().map(|_| self.source.id))?,
            replication_factor: 3,
            settings: vec![setting(CLEANUP_POLICY, "compact"), setting(MAX_MESSAGE_BYTES, BATCH_BYTES_MAX)],
            partitions: vec![Default::default()],
            ..Default::default()
        })
    }
}

/// `time_ms` is that of the backup of the schemas.
pub(super) fn receipt_name(time_ms: i64) -> String {
    format!("schemas-{time_ms}")
}

pub(super) fn setting(name: impl ToString, value: impl ToString) -> RestoredSetting {
    RestoredSetting { name: name.to_string(), value: value.to_string(), is_inherited: false }
}

async fn restore(
    target: &Target,
    mut topic: RestoreTierRequest,
    schemas: &Compacted,
    highest_id: i32,
) -> Result<(), Failure> {
    let mut cluster = target.cluster.share_connections();
    let known = cluster.metadata(Some(&[TOPIC.to_owned()]), false).await?;
    if known.topics.iter().any(|it| it.error_code == ErrorCode::UnknownTopicOrPartition.code()) {
        topic.settings.push(setting(YEOUL_REGISTRY_HIGHEST_ID, highest_id));
        target.send(topic).await?;
    } else {
        // A conflict must change nothing. The second comparison sees the schemas that clients register until the ids
        // are reserved.
        missing(schemas, &read(&cluster).await?)?;
        reserve_ids(&mut cluster, highest_id).await?;
    }

    let own = read(&cluster).await?;
    let mut records = Vec::new();
    if own.highest_id < highest_id {
        records.extend(schemas.reservations(highest_id));
    }
    records.extend(missing(schemas, &own)?);
    append(&cluster, records).await
}

async fn append(cluster: &Cluster, records: Vec<Record>) -> Result<(), Failure> {
    let producer = Producer::new(
        cluster.duplicate().await?,
        ProducerOptions { request_bytes_max: BATCH_BYTES_MAX, ..Default::default() },
    );
    let mut receipts = Vec::new();
    let timestamp = chrono::Utc::now().timestamp_millis();
    for Record { key, value } in records {
        let record = ProducerRecord {
            topic: TOPIC.into(),
            partition: Some(0),
            key: Some(key),
            value,
            timestamp,
            headers: Vec::new(),
        };
        receipts.push(producer.send(record).await);
    }

    producer.flush().await;
    for receipt in receipts {
        receipt
            .result()
            .await
            .map_err(|error| Failure::Refused(format!("cannot restore the schemas in `{TOPIC}`: {error}")))?;
    }
    Ok(())
}

async fn reserve_ids(cluster: &mut Cluster, highest_id: i32) -> Result<(), Failure> {
    let resource = ConfigResource { kind: ConfigResourceType::Topic, name: TOPIC.to_owned() };
    let name = YEOUL_REGISTRY_HIGHEST_ID.name;
    let own = cluster.describe_configs(&resource).await?.into_iter().find(|it| it.name == name);
    let highest_id = own.and_then(|it| it.value?.parse().ok()).unwrap_or(0).max(highest_id);
    Ok(cluster.alter_configs(&resource, &[(name.to_owned(), Some(highest_id.to_string()))]).await?)
}

async fn read(cluster: &Cluster) -> Result<Compacted, Failure> {
    let partition = TopicPartition::new(TOPIC, 0);
    let offset = async |spec| {
        let list = async |cluster: &mut Cluster| {
            let found = cluster.list_offsets([(partition.clone(), spec)].into(), false).await?;
            found.into_iter().try_fold(0, |_, (_, found)| found.map(|it| it.offset))
        };
        retry(cluster, list).await
    };
    let offsets = offset(OffsetSpec::Earliest).await?..offset(OffsetSpec::Latest).await?;
    let mut reader = RangeReader::new(cluster, &partition, offsets).await?;
    let mut own = Compacted::default();
    while let Some(records) = reader.next().await? {
        for it in records {
            own.apply(it.offset, it.key.unwrap_or_default(), it.value);
        }
    }
    Ok(own)
}

fn missing(schemas: &Compacted, own: &Compacted) -> Result<Vec<Record>, Failure> {
    schemas.missing_in(own).map_err(|conflict| {
        Failure::Refused(format!(
            "the schemas are in conflict: {conflict}. Readers would decode the restored records with wrong schemas, so the restore has \
             stopped. Restore into a cluster without schemas. If no record needs the schemas of this cluster, run \
             `yeoul topics delete {TOPIC} --bootstrap-server NEW_BROKER --execute`, and repeat the command"
        ))
    })
}
