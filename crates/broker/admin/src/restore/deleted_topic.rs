//! Brings a kept topic back, from the cluster's own store or from a lost cluster's.
//!
//! The kept copy becomes a [`Source`] whose only topic has the new name and id. The copy stays, because retention can
//! empty the restored topic at once.

use std::collections::BTreeSet;

use authorizer::{NOBODY, Operation, PatternType, Permission};
use client::erasure::Pages;
use client::{ClientError, Cluster};
use config::keys::topic::{
    CONFLUENT_KEY_SCHEMA_VALIDATION, CONFLUENT_VALUE_SCHEMA_VALIDATION, YEOUL_BACKUP_ENABLE, YEOUL_GROWTH_STEPS,
    YEOUL_KEY_SCHEMA_VALIDATION, YEOUL_VALUE_SCHEMA_VALIDATION,
};
use host::Host;
use metadata::{ConfigResource, Delta, Image, ResourceType, Topic};
use protocol::messages::{
    ConfigRecord, ErasureRecord, KeptTopic, MetadataRecord, PartitionRecord, RestoreTierRequest, TierDeletionRecord,
    TierGroup, TierPointerRecord, TierTopicRecord, TopicRecord,
};
use protocol::records::ALL_KEYS;
use protocol::{ErrorCode, Uuid, metadata_record};
use serde_json::Value;
use text::shell_word;
use tier::Folder;
use tier::backup::DEFAULTS_TOPIC;

use super::report::{PartitionEnd, Report, exact_time};
use super::source::{Source, misses_spellings};
use super::steps::{self, Usage, listed};
use super::target::{Target, attempts_receipt, check, retry, send};
use super::{Failure, Options, Restore, kept, lost_starts, retention, schemas, space};
use crate::access::entries::{Entry, Pattern, described, description};

const GONE: &str = "the copy has just expired, or was purged";

/// A kept copy, and the backup of the cluster that has kept it.
struct Found {
    backup: Source,
    deletion: TierDeletionRecord,
    copy: KeptTopic,
    erasures: Vec<MetadataRecord>,
}

/// The restore of a deleted topic.
pub struct TopicRestore<'a> {
    /// The id of the deleted topic, and its copy.
    pub copy: kept::Listed,
    /// A warning for each ACL that covers only the old name, or only the new one.
    pub acl_differences: Vec<String>,
    restore: Restore<'a>,
    share_groups: Vec<TierGroup>,
    lost_starts: Vec<String>,
}

impl<'a> TopicRestore<'a> {
    /// Finds the copy, and checks that it may return. Only a dry run from a lost cluster's store needs no cluster.
    pub async fn plan(
        host: &'a Host,
        options: &'a Options,
        cluster: Option<Cluster>,
        topic: &str,
    ) -> Result<TopicRestore<'a>, Failure> {
        let name = options.new_name.as_deref().unwrap_or(topic);
        let (mut found, mut target) = match cluster {
            Some(cluster) if options.from.is_none() => in_own_cluster(options, cluster, topic).await?,
            cluster => in_lost_cluster(options, cluster, topic, name).await?,
        };
        let acl_differences = match &target {
            Some(target) if name != topic => acl_differences(&target.cluster, &options.flags, topic, name).await?,
            _ => Vec::new(),
        };
        if !options.revive_erased {
            check_later_erasures(&found, target.as_ref()).await?;
        }
        let dry_run_target = target.take_if(|_| options.dry_run);

        // A running worker takes a new start offset as soon as the topic exists.
        let lost_starts = match &target {
            Some(target) => lost_starts::find(&found.backup, &target.cluster, name, options.from.is_some()).await?,
            None => Vec::new(),
        };

        let image = image_of(&found, name)?;
        // The other topics have continued, so the copy keeps its newest records.
        let share_groups = found.backup.point.take().map(|(_, point)| point.share_groups).unwrap_or_default();
        let source = Source { image, former_topic_id: Some(found.deletion.topic_id), ..found.backup };
        let restore = Restore::new(host, options, source, target);
        restore.report.borrow_mut().missing = vec!["the records after the last upload".to_owned()];
        if let Some(target) = &dry_run_target {
            restore.check_creation(target).await?;
        }
        let copy = (found.deletion.topic_id, found.copy);
        Ok(TopicRestore { copy, acl_differences, restore, share_groups, lost_starts })
    }

    /// Describes the work so far.
    pub fn progress(&self) -> String {
        self.restore.progress()
    }

    /// Restores the topic. The report has further problems, also after a failure.
    pub async fn apply(&self) -> (Result<(), Failure>, Report) {
        let (old_id, copy) = &self.copy;
        let outcome = self.restore.deleted_topic(&copy.name, self.share_groups.clone(), self.lost_starts.clone()).await;
        let report = self.restore.report.take();
        let warnings = warnings(self.restore.options, *old_id, copy.new_topic_id, &report.partitions);
        (outcome, Report { warnings, ..report })
    }
}

/// Returns the copy's new topic id.
/// Never guesses: the newest copy can be that of an empty topic which a producer had created again.
fn choose(mut copies: Vec<kept::Listed>, options: &Options, topic: &str, list_command: &str) -> Result<Uuid, Failure> {
    copies.retain(|(_, copy)| !copy.is_purged);
    match &kept::select(copies, topic, options.topic_id.as_deref(), list_command)?[..] {
        [(_, copy)] => Ok(copy.new_topic_id),
        several => Err(Failure::Refused(format!(
            "the store keeps several copies of topic `{topic}`. Choose one with --topic-id and either of its ids:{}",
            String::from_iter(several.iter().map(|(old_id, copy)| {
                format!("\n  {old_id} or {}, deleted {}", copy.new_topic_id, exact_time(copy.deleted_ms))
            }))
        ))),
    }
}

async fn in_own_cluster(options: &Options, cluster: Cluster, topic: &str) -> Result<(Found, Option<Target>), Failure> {
    let topic_id = choose(kept::list(&cluster).await?, options, topic, &kept::list_command(&options.flags))?;
    let request = RestoreTierRequest { restores_kept: true, validate_only: true, topic_id, ..Default::default() };
    let mut found = send(&cluster, &request).await?;
    let mut deletion = found.kept.pop().unwrap_or_default();
    let copy = deletion.kept.take().ok_or_else(|| Failure::refused(GONE))?;
    let erasures = found.erasures.iter().map(|it| metadata_record::decode(&it.value).map_err(Failure::refused));
    let erasures = erasures.collect::<Result<_, _>>()?;

    let settings = options.from_settings.as_ref().or(options.to_settings.as_ref()).cloned().unwrap_or_default();
    let target = Target::open(cluster, topic_id, settings).await?;
    // The backup supplies only the defaults for retention, so an older one can replace a damaged one.
    let backup = Source::load(&target.store, &found.cluster_id, found.tier_id, true).await;
    let backup = backup.and_then(|it| it.ok_or_else(|| Failure::refused("it has no backup"))).map_err(|failure| {
        Failure::Refused(format!(
            "cannot read the cluster's store {}: {}. Run the command on a broker's machine, or pass the `rsm.config.*` \
             settings with --from-config",
            found.url, failure
        ))
    })?;
    Ok((Found { backup, deletion, copy, erasures }, Some(target)))
}

async fn in_lost_cluster(
    options: &Options,
    cluster: Option<Cluster>,
    topic: &str,
    name: &str,
) -> Result<(Found, Option<Target>), Failure> {
    let (backup, target) = super::open(options, cluster).await?;
    let image = &backup.image;
    let copies = image.tiers.restorable().map(|(it, copy)| (it.topic_id, copy.clone())).collect();
    let id = choose(copies, options, topic, &format!("yeoul backup verify{}", options.store_flags(&backup)))?;
    let chosen = image.tiers.restorable().find(|(_, copy)| copy.new_topic_id == id);
    let (deletion, mut copy) =
        chosen.map(|(it, copy)| (it.clone(), copy.clone())).ok_or_else(|| Failure::refused(GONE))?;
    // The lost cluster has restored this copy, and so used its id. A repetition must derive the same new one.
    if image.topics.by_id(id).is_some() {
        copy.new_topic_id.0[8..].reverse();
    }
    let erasures = image.erasures.iter().filter(|it| it.request.topic_id == deletion.topic_id);
    let erasures = erasures.map(|it| ErasureRecord::clone(&it.request).into()).collect();

    // The controller would advise deleting the other topic, as in the restore of a cluster.
    if let Some(target) = &target {
        let present = retry(&target.cluster, async |cluster| cluster.topics().await).await?;
        if present.iter().any(|it| it.name.as_deref() == Some(name) && it.topic_id != copy.new_topic_id) {
            return Err(Failure::Refused(format!("topic `{name}` exists. Choose another name with `--as NAME`")));
        }
        if !options.accept_loss {
            check_cluster_was_restored(&backup, target).await?;
        }
    }
    Ok((Found { backup, deletion, copy, erasures }, target))
}

/// A topic relies on parts that only the restore of its cluster brings back.
async fn check_cluster_was_restored(backup: &Source, target: &Target) -> Result<(), Failure> {
    let mut needed = Vec::new();
    if backup.image.security.acls().next().is_some() {
        needed.push(("acls".to_owned(), "ACLs"));
    }
    if backup.image.configs.of_type(ResourceType::GROUP).next().is_some() {
        needed.push(("settings".to_owned(), "settings of groups"));
    }
    if let Some(stored) = backup.schemas().await?.backup.filter(|it| !it.records.is_empty()) {
        needed.push((schemas::receipt_name(stored.time_ms), "schemas"));
    }

    for (receipt, part) in needed {
        if target.receipt::<Value>(&receipt).await?.is_none() {
            let remedy = match target.receipt::<Value>(&attempts_receipt(&receipt)).await? {
                Some(_) => "Finish the cluster's restore: run this command without --topic, and solve its problems",
                None => "First restore the cluster: run this command without --topic",
            };
            return Err(Failure::Refused(format!(
                "this cluster lacks the {part} of the lost one, or some of them, so nothing was restored. {remedy}. To \
                 take the topic without them, add --accept-data-loss"
            )));
        }
    }
    Ok(())
}

/// Fails if the copy can have records that were erased in another topic, such as an earlier restore of the copy.
/// The restore cannot apply such an erasure, because it names the offsets of that other log.
/// It also fails if an erasure in the copy's own topic [can miss records](misses_spellings).
async fn check_later_erasures(found: &Found, target: Option<&Target>) -> Result<(), Failure> {
    let Found { backup, deletion, copy, erasures } = found;
    // The backup can be late, and the cluster lists only the erasures that the principal may see.
    let mut recent = Vec::new();
    if let Some(Target { cluster, .. }) = target {
        let present = retry(cluster, async |cluster| cluster.topics().await).await?;
        // A repetition copies nothing.
        if present.iter().any(|it| it.topic_id == copy.new_topic_id) {
            return Ok(());
        }
        recent = retry(cluster, list_erasures).await?;
    }

    let sources = copy.settings.iter().filter(|it| it.name == ConfigResource::RESTORED_COPY_SOURCE);
    let names = BTreeSet::from_iter(sources.map(|it| &it.value).chain([&copy.name]));
    let known = backup.image.erasures.iter().map(|it| &*it.request).chain(&recent);
    let later = known.filter(|it| it.topic_id != deletion.topic_id && it.time_ms >= copy.deleted_ms);
    let related = later.filter(|it| it.topic_id == copy.new_topic_id || names.contains(&it.topic_name));
    let mut ids = BTreeSet::from_iter(related.map(|it| it.erasure_id.to_string()));
    for record in erasures {
        if let MetadataRecord::Erasure(erasure) = record
            && misses_spellings(erasure, copy)
        {
            ids.insert(erasure.erasure_id.to_string());
        }
    }
    if ids.is_empty() {
        return Ok(());
    }
    Err(Failure::Refused(format!(
        "the restore could bring erased records back, because these erasures have not reached all of the copy: {}. Keep the \
         consumers away, add --revive-erased, and then repeat the erasures in the restored topic",
        listed(ids)
    )))
}

async fn list_erasures(cluster: &mut Cluster) -> Result<Vec<ErasureRecord>, ClientError> {
    let mut pages = Pages::new(Uuid::ZERO, false);
    while let Some(request) = pages.request() {
        let response = cluster.call_any(request).await?;
        check(response.error_code, response.error_message.clone())?;
        pages.accept(response);
    }
    Ok(pages.finish().into_iter().map(|it| it.request).collect())
}

/// ACLs belong to names, so a new name can open the records to other readers. Fails for a lost denial of Read.
/// `flags` connect the printed command.
async fn acl_differences(cluster: &Cluster, flags: &str, old: &str, new: &str) -> Result<Vec<String>, Failure> {
    let of_old = acls_of(cluster, old).await?;
    let of_new = acls_of(cluster, new).await?;
    let denies_read =
        |acl: &&Entry| acl.permission == Permission::Deny && matches!(acl.operation, Operation::Read | Operation::All);
    if let Some(denial) = of_old.difference(&of_new).filter(|acl| acl.principal != NOBODY).find(denies_read) {
        return Err(Failure::Refused(format!(
            "The ACL {denial} covers `{old}`, but not `{new}`. Nothing was restored. First add it for the new name:\n  \
             yeoul acls{flags} --add --deny-principal {} --deny-host {} --operation {:?} --topic {}",
            shell_word(&denial.principal),
            shell_word(&denial.host),
            denial.operation,
            shell_word(new)
        )));
    }

    let lost = of_old.difference(&of_new).map(|acl| (acl, old, new));
    let gained = of_new.difference(&of_old).map(|acl| (acl, new, old));
    let all = lost.chain(gained);
    Ok(all
        .map(|(acl, with, without)| format!("Warning: the ACL {acl} covers `{with}`, but not `{without}`."))
        .collect())
}

async fn acls_of(cluster: &Cluster, topic: &str) -> Result<BTreeSet<Entry>, ClientError> {
    let resource = authorizer::ResourceType::Topic;
    let filter = description(Some(&Pattern { resource, name: topic.to_owned(), pattern: PatternType::Match }));
    match retry(cluster, async |cluster| cluster.describe_acls(&filter).await).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(BTreeSet::new()),
        found => Ok(found?.into_iter().flat_map(|it| described(it).1).collect()),
    }
}

/// The erasures keep the old topic id, on which their key hashes depend.
fn image_of(Found { backup, deletion, copy, erasures }: &Found, name: &str) -> Result<Image, Failure> {
    let TierDeletionRecord { topic_id: old_id, generation, .. } = deletion;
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
    let defaults = ConfigResource::topic(DEFAULTS_TOPIC);
    records.extend(backup.image.configs.of(&defaults).map(|(key, value)| record(defaults.clone(), key, value)));
    records.extend(erasures.iter().map(|it| for_copy(it.clone(), copy)));
    let mut image = Image::default();
    for record in &records {
        image.apply(record, &mut Delta::default()).map_err(Failure::refused)?;
    }
    Ok(image)
}

/// An erasure of a key also removes all keys below the log's start. But an earlier copy can be the last one of those
/// records, so it loses only the erased key. The receipt asks for a further erasure in the restored topic.
fn for_copy(mut record: MetadataRecord, copy: &KeptTopic) -> MetadataRecord {
    if let MetadataRecord::Erasure(erasure) = &mut record
        && erasure.time_ms >= copy.deleted_ms
    {
        erasure.entries.retain(|it| it.key_hash != ALL_KEYS);
    }
    record
}

fn record(resource: ConfigResource, key: &str, value: &str) -> MetadataRecord {
    let ConfigResource { resource_type: ResourceType(resource_type), name: resource_name } = resource;
    ConfigRecord { resource_type, resource_name, name: key.into(), value: Some(value.into()) }.into()
}

fn settings(copy: &KeptTopic, old_id: Uuid, name: &str) -> Vec<MetadataRecord> {
    let own = |key: &str, value: &str| record(ConfigResource::topic(name), key, value);
    let source = |topic: &str, kind| record(ConfigResource::copy(copy.new_topic_id), topic, kind);
    let records = copy.settings.iter().map(|it| match it.name.as_str() {
        ConfigResource::RESTORED_COPY_SOURCE if it.is_inherited => source(&it.value, ConfigResource::INDIRECT_SOURCE),
        ConfigResource::RESTORED_COPY_SOURCE => source(&it.value, ConfigResource::DIRECT_SOURCE),
        key if key == YEOUL_GROWTH_STEPS.name => {
            own(key, &it.value.replace(&old_id.to_string(), &copy.new_topic_id.to_string()))
        }
        // Without the backup, the replicas would not load the copy.
        key if key == YEOUL_BACKUP_ENABLE.name && copy.is_backup => own(key, "true"),
        key => own(key, &it.value),
    });
    // Later erasures under the old name must know this topic.
    records.chain((name != copy.name).then(|| source(&copy.name, ConfigResource::DIRECT_SOURCE))).collect()
}

impl Restore<'_> {
    /// `share_groups` are those of the newest point. `lost_starts` is the result of [`lost_starts::find`].
    async fn deleted_topic(
        &self,
        old_name: &str,
        share_groups: Vec<TierGroup>,
        lost_starts: Vec<String>,
    ) -> Result<(), Failure> {
        let topic =
            self.source.topics().next().ok_or_else(|| Failure::refused("the name is that of an internal topic"))?;
        let Some(target) = &self.target else {
            let (_, ends) = self.partitions(topic).await?;
            self.report.borrow_mut().partitions = ends;
            return Ok(());
        };
        space::check(self, &target.cluster).await?;
        let request = if self.options.from.is_some() { self.topic_request(topic) } else { self.kept_request(topic) };
        let ends = self.topic(topic, request).await?;
        self.report.borrow_mut().partitions = ends;

        let present = retry(&target.cluster, async |cluster| cluster.topics().await).await?;
        if *topic.name != *old_name && self.validates_schemas(topic) {
            let copied = self.copy_subjects(&target.cluster, old_name, &topic.name).await;
            self.note_damage(copied.err().into_iter());
        }

        // If only its backup has ended, the groups still read the original.
        if present.iter().any(|it| it.topic_id == self.source.stored_id(topic)) {
            return Ok(());
        }
        self.kept_offsets(topic, share_groups, lost_starts).await
    }

    fn validates_schemas(&self, topic: &Topic) -> bool {
        let keys = [YEOUL_KEY_SCHEMA_VALIDATION, YEOUL_VALUE_SCHEMA_VALIDATION];
        let synonyms = [CONFLUENT_KEY_SCHEMA_VALIDATION, CONFLUENT_VALUE_SCHEMA_VALIDATION];
        keys.into_iter()
            .chain(synonyms)
            .any(|key| self.source.image.configs.of_topic(&topic.name).get(key) == Some(true))
    }

    /// Fails if the cluster would refuse the topic, for example because of its name.
    async fn check_creation(&self, target: &Target) -> Result<(), Failure> {
        for topic in self.source.topics() {
            target.send(RestoreTierRequest { validate_only: true, ..self.kept_request(topic) }).await?;
        }
        Ok(())
    }

    /// Restores the offsets of the groups, and notes the operator's steps.
    async fn kept_offsets(
        &self,
        topic: &Topic,
        share_groups: Vec<TierGroup>,
        mut lost_starts: Vec<String>,
    ) -> Result<(), Failure> {
        let source = &self.source;
        let (groups, mut damage) = source.groups().await?;
        let mut groups = source.kept_groups(topic, groups, Folder::of_kept_offsets, &mut damage).await?;
        let share_groups = source.kept_groups(topic, share_groups, Folder::of_kept_start_offsets, &mut damage).await?;
        self.note_damage(damage.into_iter());

        groups.retain(|it| !it.offsets.is_empty());
        let usage = Usage::of(&source.image, &groups);
        let flags = self.options.cluster_flags();
        lost_starts.retain(|id| share_groups.iter().all(|it| it.group_id != *id || it.offsets.is_empty()));
        let mut steps = self.all_groups(groups, share_groups).await?;

        self.note_damage(lost_starts.iter().map(|group_id| {
            format!(
                "the start offsets of share group `{group_id}`: no restore point has them, so its \
                 `share.auto.offset.reset` would skip the waiting jobs. See the steps. If the group does not read this \
                 topic, add --accept-data-loss"
            )
        }));
        steps.extend(lost_starts.iter().map(|group_id| steps::for_lost_start(group_id, &topic.name, &flags)));

        // The applications and the table belong to the old name.
        if self.options.new_name.is_none() {
            steps.extend(steps::for_applications(&usage, false, &flags));
            steps.extend(self.step_for_tables());
        }
        self.report.borrow_mut().steps = steps;
        Ok(())
    }

    /// The topic returns to the same cluster, so it inherits its retention again.
    fn kept_request(&self, topic: &Topic) -> RestoreTierRequest {
        let mut request = self.topic_request(topic);
        let lasting = [YEOUL_BACKUP_ENABLE.name, ConfigResource::RESTORED_COPY_SOURCE];
        request.settings.retain(|it| !it.is_inherited || lasting.contains(&it.name.as_str()));
        let applied_erasures = self.source.image.erasures.iter().map(|it| it.request.erasure_id).collect();
        RestoreTierRequest { restores_kept: true, applied_erasures, ..request }
    }
}

fn warnings(options: &Options, old_id: Uuid, new_id: Uuid, ends: &[PartitionEnd]) -> Vec<String> {
    // After the deletion, the new id names the copy of the emptied topic.
    let again = match options.from {
        None => format!("delete the new topic, and restore the copy `--topic-id {old_id}` again"),
        // A lost cluster's copy always gets the same id, which is taken as long as the brokers know its folder.
        Some(_) => format!(
            "delete the new topic, purge the new cluster's copy `--topic-id {new_id}`, wait an hour, and repeat this \
             command"
        ),
    };
    let remedy = if options.dry_run { "restore" } else { &again };
    let mut warnings = Vec::from_iter(retention::warning(ends, remedy));
    if ends.iter().any(|it| it.is_damaged) {
        let effect = "A compacted topic can lack keys, and have old values or deleted keys";
        warnings.push(format!("The copy is damaged or unfinished. {effect}."));
    }
    if options.from.is_some() || options.revive_erased {
        warnings.push(
            "Repeat each erasure that came after the topic's deletion. It can have missed records of this copy.".into(),
        );
    }
    warnings
}
