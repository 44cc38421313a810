//! `yeoul storage restore --topic`: brings a kept topic back into its running cluster.
//!
//! The kept copy becomes a [`Source`] whose only topic has the new name and id. The copy is purged last, when each
//! partition is readable to its end.

use std::io::Write;
use std::sync::Arc;

use client::Cluster;
use config::keys::topic::{YEOUL_BACKUP_ENABLE, YEOUL_GROWTH_STEPS};
use host::Host;
use metadata::{ConfigResource, Delta, Image, ResourceType, Topic};
use protocol::messages::{
    ConfigRecord, KeptTopic, MetadataRecord, PartitionRecord, RestoreTierRequest, RestoreTierResponse,
    TierDeletionRecord, TierPointerRecord, TierTopicRecord, TopicRecord,
};
use protocol::{Uuid, metadata_record};
use serde_json::json;

use super::report::{PartitionEnd, Report, ends_table};
use super::source::Source;
use super::target::{Target, send};
use super::{Restore, RestoreArgs, space, store_settings};
use crate::commands::storage::{connect, kept};
use crate::connection::block_on;
use crate::terminal::failure::Failure;
use crate::terminal::progress::{Work, waiting};
use crate::terminal::table::Output;
use crate::terminal::units::size;

pub(super) fn run(host: &Host, args: &RestoreArgs, topic: &str, out: &mut impl Write) -> Result<(), Failure> {
    let name = args.new_name.as_deref().unwrap_or(topic);
    let (copy, ends, report) = block_on(async {
        let cluster = connect(&args.brokers).await?;
        let copy = waiting("looking for the copy", choose(&cluster, args, topic)).await?;
        let (source, target) = waiting("opening the store", open(cluster, args, copy.new_topic_id, name)).await?;
        let restore = Restore::new(host, args, source, (!args.dry_run).then_some(target));
        restore.report.borrow_mut().missing = vec!["the records after the last upload".to_owned()];
        let describe = || restore.progress();
        let ends = Work::new(describe()).follow(restore.deleted_topic(&copy), describe).await;
        Ok((copy, ends, restore.report.into_inner()))
    })?;
    let Report { missing, mut problems, .. } = report;
    match ends {
        Ok(ends) => print(args, name, &copy, &ends, &missing, out)?,
        Err(failure) => {
            problems.insert(0, format!("the restore of topic `{name}` has failed: {}", failure.into_reason()))
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(Failure::Failed(problems.join("\n  "))) }
}

/// Never guesses: the newest copy can be that of an empty topic which a producer had created again.
async fn choose(cluster: &Cluster, args: &RestoreArgs, topic: &str) -> Result<KeptTopic, Failure> {
    let mut copies = kept::list(cluster).await?;
    copies.retain(|(_, copy)| !copy.is_purged);
    match &kept::select(copies, topic, args.topic_id.as_deref(), &args.brokers)?[..] {
        [(_, copy)] => Ok(copy.clone()),
        several => Err(Failure::Failed(format!(
            "the store keeps several copies of topic `{topic}`. Choose one with --topic-id and either of its ids:\n{}",
            kept::table(several, false).text().trim_end()
        ))),
    }
}

async fn open(cluster: Cluster, args: &RestoreArgs, topic_id: Uuid, name: &str) -> Result<(Source, Target), Failure> {
    let request = RestoreTierRequest { restores_kept: true, validate_only: true, topic_id, ..Default::default() };
    let found = send(&cluster, &request).await?;
    let options = store_settings(args.from_config.as_deref().or(args.to_config.as_deref()))?;
    let target = Target::open(cluster, topic_id, options).await?;
    let source = Source {
        store: Arc::clone(&target.store),
        image: image_of(&found, name)?,
        former_topic_id: found.kept.first().map(|it| it.topic_id),
        cluster_id: found.cluster_id,
        id: found.tier_id,
        backup: Default::default(),
        damage: Vec::new(),
    };
    source.backups().await.map_err(|fault| {
        Failure::Failed(format!(
            "cannot read the cluster's store {}: {}. Run the command on a broker's machine, or pass the `rsm.config.*` \
             settings with --from-config",
            found.url,
            Failure::from(fault).into_reason()
        ))
    })?;
    Ok((source, target))
}

/// The erasures keep the old topic id, on which their key hashes depend.
fn image_of(found: &RestoreTierResponse, name: &str) -> Result<Image, Failure> {
    let [TierDeletionRecord { topic_id: old_id, generation, kept: Some(copy), .. }] = &found.kept[..] else {
        return Err(Failure::failed("the copy has just expired, or was purged"));
    };
    let topic_id = copy.new_topic_id;
    let tier = TierTopicRecord { topic_id, generation: *generation, is_tiered: true, is_backup: copy.is_backup };
    let mut records: Vec<MetadataRecord> = vec![TopicRecord { name: name.to_owned(), topic_id }.into(), tier.into()];
    for (partition, it) in (0..).zip(&copy.partitions) {
        let replicas = (0..i32::from(copy.replication_factor)).collect();
        let leader_epoch = it.leader_epoch;
        records.push(
            PartitionRecord { topic_id, partition_id: partition, replicas, leader_epoch, ..Default::default() }.into(),
        );
        records.push(TierPointerRecord { topic_id, partition, pointer: it.pointer.clone() }.into());
    }
    records.extend(settings(copy, *old_id, name));
    for erasure in &found.erasures {
        records.push(metadata_record::decode(&erasure.value).map_err(Failure::failed)?);
    }
    let mut image = Image::default();
    for record in &records {
        image.apply(record, &mut Delta::default()).map_err(Failure::failed)?;
    }
    Ok(image)
}

fn settings(copy: &KeptTopic, old_id: Uuid, name: &str) -> Vec<MetadataRecord> {
    let record = |resource: ConfigResource, key: &str, value: &str| {
        let ConfigResource { resource_type: ResourceType(resource_type), name: resource_name } = resource;
        MetadataRecord::from(ConfigRecord { resource_type, resource_name, name: key.into(), value: Some(value.into()) })
    };
    let own = |key: &str, value: &str| record(ConfigResource::topic(name), key, value);
    let source = |topic: &str| record(ConfigResource::copy(copy.new_topic_id), topic, "true");
    let records = copy.settings.iter().map(|it| match it.name.as_str() {
        ConfigResource::RESTORED_COPY_SOURCE => source(&it.value),
        key if key == YEOUL_GROWTH_STEPS.name => {
            own(key, &it.value.replace(&old_id.to_string(), &copy.new_topic_id.to_string()))
        }
        // Without the backup, the replicas would not load the copy.
        key if key == YEOUL_BACKUP_ENABLE.name && copy.is_backup => own(key, "true"),
        key => own(key, &it.value),
    });
    // Later erasures under the old name must know this topic.
    records.chain((name != copy.name).then(|| source(&copy.name))).collect()
}

impl Restore<'_> {
    async fn deleted_topic(&self, copy: &KeptTopic) -> Result<Vec<PartitionEnd>, Failure> {
        let topic =
            self.source.topics().next().ok_or_else(|| Failure::failed("the name is that of an internal topic"))?;
        let Some(target) = &self.target else { return Ok(self.partitions(topic).await?.1) };
        space::check(&self.source, &target.cluster).await?;
        let ends = self.topic(topic, self.kept_request(topic)).await?;
        if is_intact(&ends) {
            target.send(kept::purge_request(copy)).await?;
        }
        Ok(ends)
    }

    /// The topic returns to the same cluster, so it inherits its retention again.
    fn kept_request(&self, topic: &Topic) -> RestoreTierRequest {
        let mut request = self.source.request(topic);
        request.settings.retain(|it| !it.is_inherited || it.name == YEOUL_BACKUP_ENABLE.name);
        let applied_erasures = self.source.image.erasures.iter().map(|it| it.request.erasure_id).collect();
        RestoreTierRequest { restores_kept: true, applied_erasures, ..request }
    }
}

fn is_intact(ends: &[PartitionEnd]) -> bool {
    ends.iter().all(|it| !it.is_damaged)
}

fn print(
    args: &RestoreArgs,
    name: &str,
    copy: &KeptTopic,
    ends: &[PartitionEnd],
    missing: &[String],
    out: &mut impl Write,
) -> Result<(), Failure> {
    if args.form.output == Output::Json {
        let executed = !args.dry_run;
        let purged = executed && is_intact(ends);
        let id = copy.new_topic_id.to_string();
        let report = json!({
            "topic": name, "topic_id": id, "executed": executed, "purged": purged, "partitions": ends, "missing": missing
        });
        return Ok(writeln!(out, "{report}")?);
    }
    writeln!(out, "{}\nMissing:\n  {}\n", ends_table(ends).text(), missing.join("\n  "))?;
    if !is_intact(ends) {
        writeln!(
            out,
            "The copy is damaged or unfinished. A compacted topic can lack keys, and have old values or deleted keys."
        )?;
    }
    if args.dry_run {
        return Ok(writeln!(out, "Nothing was changed.")?);
    }
    let bytes = size(ends.iter().map(|it| it.bytes as u64).fold(0, u64::saturating_add));
    let fate = if is_intact(ends) { "is purged" } else { "stays until its deadline" };
    Ok(writeln!(
        out,
        "Restored {bytes} as topic {name}. The kept copy {fate}.\n\
         No group has offsets for it. The copy was kept since {}.\n\
         Reset each group to a time up to which it had surely read, in the same format:\n  \
         yeoul consumer-groups{} --reset-offsets --group GROUP --topic {name} --to-datetime TIME --execute",
        client::erasure::utc(copy.deleted_ms).unwrap_or_default(),
        args.brokers.flags()
    )?)
}
