//! The copies that outlive their topics. All times are milliseconds since 1970.
//!
//! A copy is restorable, then purged, and only then do the brokers delete its folder. So no restore commits a copy
//! whose objects are vanishing. Each copy reserves the id of its restored topic, so that a restore can be repeated.

mod limits;

use std::collections::BTreeSet;

use config::keys::broker;
use config::keys::topic::{YEOUL_BACKUP_DELETED_RETENTION_MS, YEOUL_RESTORE_ORIGINS};
use config::{BrokerConfig, Origin};
use metadata::{ConfigResource, Delta, Erasure, Image, Topic};
use protocol::messages::{
    ErasureChangeRecord, ErasurePlace, ErasureRecord, KeptTopic, MetadataRecord, RestoreTierRequest,
    RestoreTierResponse, RestoredPartition, RestoredSetting, TierDeletionRecord, TierMetadataRecord,
};
use protocol::{ApiError, ErrorCode, Uuid, metadata_record};

pub use self::limits::charge_copies;
use crate::{Context, backups, copies, restored_generation};

/// The expired copies in one request.
const EXPIRIES_MAX: usize = 100;
/// The kept copies that one receipt names.
const NAMED_COPIES_MAX: usize = 10;

/// Returns for how many milliseconds the store would keep a topic's copy after its deletion.
pub fn kept_retention_ms(image: &Image, config: &BrokerConfig, topic: &Topic) -> i64 {
    retention_ms(image, image, config, topic)
}

/// The request that ends a backup can also set its retention, which `after` then has.
fn retention_ms(before: &Image, after: &Image, config: &BrokerConfig, topic: &Topic) -> i64 {
    if before.tiers.generation(topic.id).is_none() {
        return 0;
    }

    let own = |image: &Image| image.configs.of_topic(&topic.name).get(YEOUL_BACKUP_DELETED_RETENTION_MS);
    match own(after).or(own(before)) {
        Some(own) => own,
        None if before.tiers.is_backed_up(topic.id) || backups::is_enabled(before, &topic.name) => {
            let of_cluster = after.configs.of_all_brokers().get(broker::YEOUL_BACKUP_DELETED_RETENTION_MS);
            of_cluster.unwrap_or_else(|| config.get(broker::YEOUL_BACKUP_DELETED_RETENTION_MS))
        }
        None => 0,
    }
}

/// Adds the records that keep the copies which a decision would delete.
/// They come first, because a failover can drop the later batches of a large decision.
pub fn keep_copies(context: &mut Context<'_>, decided: Vec<MetadataRecord>, now_ms: i64) -> Vec<MetadataRecord> {
    let image = context.image;
    let ended = Vec::from_iter(decided.iter().filter_map(|record| match record {
        MetadataRecord::RemoveTopic(it) => Some((image.topics.by_id(it.topic_id)?, true)),
        MetadataRecord::TierTopic(it) if !it.is_tiered => Some((image.topics.by_id(it.topic_id)?, false)),
        _ => None,
    }));
    if ended.is_empty() {
        return decided;
    }

    let mut after = image.clone();
    for record in decided.iter().filter(|it| matches!(it, MetadataRecord::Config(_))) {
        after.apply(record, &mut Delta::default()).expect("a ConfigRecord always applies");
    }

    let mut records = Vec::new();
    for (topic, is_removed) in ended {
        // An absent broker can still have the logs of a deleted topic, so no further restore may use its id.
        if is_removed && let Ok((deletion, origin)) = find(image, topic.id) {
            records.push(record(deletion, KeptTopic { new_topic_id: context.random_uuid(), ..origin.clone() }));
        }

        let retention_ms = retention_ms(image, &after, context.config, topic);
        let Some(generation) = image.tiers.generation(topic.id) else { continue };
        let mut deletion = TierDeletionRecord { topic_id: topic.id, generation, ..Default::default() };
        if !is_removed && was_restored(image, &deletion) {
            deletion.filled_partitions = Some(filled_partitions(image, topic));
        }

        let is_needed = !is_removed && image.tiers.is_backed_up(topic.id) && has_absent_candidate(topic);
        if retention_ms > 0 || is_needed {
            let kept = KeptTopic {
                new_topic_id: context.random_uuid(),
                deleted_ms: now_ms,
                deadline_ms: now_ms.saturating_add(retention_ms),
                ..contents(image, topic)
            };
            records.push(record(&deletion, kept));
        } else if deletion.filled_partitions.is_some() || image.tiers.has_deletion_record(topic.id, generation) {
            records.push(deletion.into());
        }
    }

    records.extend(decided);
    records
}

/// Returns the partitions whose copies have ever had a record.
fn filled_partitions(image: &Image, topic: &Topic) -> Vec<i32> {
    let is_filled = |number: &i32| image.tiers.pointer(topic.id, *number).is_some_and(|pointer| pointer.end > 0);
    topic.partitions().map(|(number, _)| number).filter(is_filled).collect()
}

fn has_absent_candidate(topic: &Topic) -> bool {
    topic.partitions().any(|(_, partition)| !partition.elr.is_empty())
}

/// Whether a copy must stay for an absent replica that can become the leader.
/// The copy tells that replica exactly which of its empty logs have missed a load.
fn is_awaited(image: &Image, deletion: &TierDeletionRecord, kept: &KeptTopic) -> bool {
    kept.is_backup && image.topics.by_id(deletion.topic_id).is_some_and(|topic| has_absent_candidate(topic))
}

/// Whether an ended backup can have had records of a partition, so that an empty replica may have missed its load.
/// After a purge, only the deletion of a restored folder tells that. It stays while the topic exists.
pub fn may_have_missed_load(image: &Image, topic_id: Uuid, partition: i32) -> bool {
    image.tiers.deletions().filter(|it| it.topic_id == topic_id).any(|deletion| match &deletion.kept {
        Some(kept) if !kept.is_purged => {
            kept.is_backup && kept.partitions.get(partition as usize).is_some_and(|it| it.pointer.end > 0)
        }
        _ if let Some(filled) = &deletion.filled_partitions => filled.contains(&partition),
        _ => was_restored(image, deletion),
    })
}

fn was_restored(image: &Image, deletion: &TierDeletionRecord) -> bool {
    image.tiers.id().map(restored_generation) == Some(deletion.generation)
}

/// Returns the topic that was restored from a deleted folder, and therefore still needs the folder's record.
/// Neither a time nor the ISR proves that each replica has loaded its copy.
pub(crate) fn restored_topic<'a>(image: &'a Image, deletion: &TierDeletionRecord) -> Option<&'a Topic> {
    let topic: &Topic = image.topics.by_id(deletion.topic_id)?;
    was_restored(image, deletion).then_some(topic)
}

/// Returns why the records of restored folders must stay. With `is_unsafe`, the operator vouches for the ISR.
pub(crate) fn obstacle_to_lowering(image: &Image, is_unsafe: bool) -> Option<String> {
    let restored = || image.tiers.deletions().filter_map(|deletion| restored_topic(image, deletion));
    if restored().any(has_absent_candidate) {
        return Some("An eligible replica of a restored topic is out of sync. See `yeoul status`.".to_owned());
    }
    if is_unsafe {
        return None;
    }

    let name = &restored().next()?.name;
    let advice = format!(
        "Topic {name} was restored, and only this feature keeps an empty replica from leading it. Check that \
         `yeoul log-dirs --bootstrap-server BROKER --describe` shows the records of each restored topic on all its \
         replicas. Then add `--unsafe`."
    );
    Some(advice)
}

fn contents(image: &Image, topic: &Topic) -> KeptTopic {
    let partitions = Vec::from_iter(topic.partitions().map(|(number, it)| RestoredPartition {
        leader_epoch: it.leader_epoch,
        pointer: image.tiers.pointer(topic.id, number).cloned().unwrap_or_default(),
    }));

    let own = ConfigResource::topic(&*topic.name);
    let copy = ConfigResource::copy(topic.id);
    let sources = image.configs.of(&copy).map(|(name, value)| RestoredSetting {
        is_inherited: value == ConfigResource::INDIRECT_SOURCE,
        ..source(name)
    });
    let setting =
        |(name, value): (&str, &str)| RestoredSetting { name: name.into(), value: value.into(), is_inherited: false };

    let replicas = topic.partitions().map(|(_, it)| it.target_replicas().len()).max().unwrap_or(1);
    KeptTopic {
        name: topic.name.to_string(),
        is_backup: image.tiers.is_backed_up(topic.id),
        bytes: partitions.iter().map(|it| it.pointer.bytes).fold(0, i64::saturating_add),
        replication_factor: replicas.try_into().unwrap_or(i16::MAX),
        settings: image.configs.of(&own).map(setting).chain(sources).collect(),
        partitions,
        ..Default::default()
    }
}

/// Returns the setting which says that a kept copy has records of this topic.
fn source(topic: &str) -> RestoredSetting {
    RestoredSetting { name: ConfigResource::RESTORED_COPY_SOURCE.into(), value: topic.into(), is_inherited: false }
}

fn record(deletion: &TierDeletionRecord, kept: KeptTopic) -> MetadataRecord {
    TierDeletionRecord { kept: Some(kept), filled_partitions: deletion.filled_partitions.clone(), ..*deletion }.into()
}

/// Returns a deletion without the parts that grow with the number of partitions.
pub(crate) fn bare(deletion: &TierDeletionRecord) -> TierDeletionRecord {
    TierDeletionRecord { kept: None, filled_partitions: None, ..*deletion }
}

fn find(image: &Image, new_topic_id: Uuid) -> Result<(&TierDeletionRecord, &KeptTopic), ApiError> {
    let gone = || {
        ApiError::new(ErrorCode::ResourceNotFound, "The copy has expired or was purged. See `yeoul backup deleted`.")
    };
    image.tiers.restorable().find(|(_, kept)| kept.new_topic_id == new_topic_id).ok_or_else(gone)
}

/// Returns the `deletions` of a CommitTier that purges copies after their deadline.
/// Unlike the report of a deleted folder, each has a `kept`.
pub fn expired_copies(image: &Image, now_ms: i64) -> Vec<TierDeletionRecord> {
    let due = image.tiers.restorable().filter(|(_, kept)| kept.deadline_ms <= now_ms);
    let expired = due.filter(|(deletion, kept)| !is_awaited(image, deletion, kept)).take(EXPIRIES_MAX);
    expired
        .map(|(it, _)| TierDeletionRecord { swept_ms: now_ms, kept: Some(KeptTopic::default()), ..bare(it) })
        .collect()
}

/// Returns the records that give up a copy, and the objects of its unfinished restore.
pub(crate) fn purge(image: &Image, deletion: &TierDeletionRecord, kept: &KeptTopic) -> Vec<MetadataRecord> {
    let purged = KeptTopic { is_purged: true, partitions: Vec::new(), ..kept.clone() };
    let mut records = vec![record(deletion, purged.clone())];
    if image.topics.by_id(kept.new_topic_id).is_none() {
        let generation = restored_generation(image.tiers.id().unwrap_or_default());
        let unfinished = TierDeletionRecord { topic_id: kept.new_topic_id, generation, ..Default::default() };
        records.push(record(&unfinished, KeptTopic { bytes: 0, ..purged }));
    }
    records
}

/// A repetition finds nothing, and succeeds.
pub(crate) fn purge_requested(image: &Image, request: &RestoreTierRequest) -> Result<Vec<MetadataRecord>, ApiError> {
    match find(image, request.topic_id) {
        Ok((deletion, kept)) if is_awaited(image, deletion, kept) => Err(ApiError::new(
            ErrorCode::PolicyViolation,
            "The copy stays while an eligible replica of its topic is out of sync. See `yeoul status`.",
        )),
        Ok((deletion, kept)) if kept.name == request.topic_name => Ok(purge(image, deletion, kept)),
        // The audit trail has the name from the request.
        Ok(_) => Err(ApiError::new(ErrorCode::InvalidRequest, "The copy with this id has another name.")),
        Err(_) => Ok(Vec::new()),
    }
}

/// Adds the list of copies to a reply, or one whole copy with its erasures. A topic's name limits the list.
pub(crate) fn describe(
    image: &Image,
    request: &RestoreTierRequest,
    mut reply: RestoreTierResponse,
) -> RestoreTierResponse {
    if request.lists_kept {
        let is_wanted = |name: &str| request.topic_name.is_empty() || request.topic_name == name;
        for (deletion, kept) in image.tiers.kept().filter(|(_, kept)| is_wanted(&kept.name)) {
            let summary = KeptTopic {
                name: kept.name.clone(),
                principal: String::new(),
                settings: Vec::new(),
                partitions: Vec::new(),
                ..*kept
            };
            reply.kept.push(TierDeletionRecord { kept: Some(summary), ..bare(deletion) });
        }
    } else if request.restores_kept
        && request.topic_name.is_empty()
        && let Ok((deletion, _)) = find(image, request.topic_id)
    {
        reply.kept.push(deletion.clone());
        // `check_restore` refuses a restore that lacks an erasure.
        let encode = |it: &Erasure| metadata_record::encode(&ErasureRecord::clone(&it.request).into(), 0).ok();
        let own = image.erasures.iter().filter(|it| it.request.topic_id == deletion.topic_id);
        reply.erasures = own.filter_map(encode).map(|value| TierMetadataRecord { value }).collect();
    }
    reply
}

/// Checks the creation of a topic from a kept copy.
/// Returns the records that name the new topic in the receipts of the erasures which have not seen the copy.
pub(crate) fn check_restore(image: &Image, request: &RestoreTierRequest) -> Result<Vec<MetadataRecord>, ApiError> {
    let (deletion, kept) = find(image, request.topic_id)?;
    if let Some(Topic { name, .. }) = image.topics.by_id(request.topic_id).map(|it| &**it) {
        let message = format!(
            "An earlier restore of this copy has created topic {name}. To restore the copy under another name, first \
             delete topic {name}. If that restore was interrupted, finish it with `--as {name}`."
        );
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
    }
    if image.topics.by_name(&request.topic_name).is_some() {
        let message = "A topic has this name, and a restore never overwrites. Choose another name with `--as NAME`.";
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
    }

    let is_own = |it: &Erasure| it.request.topic_id == deletion.topic_id;
    if image.erasures.iter().any(|it| is_own(it) && !request.applied_erasures.contains(&it.request.erasure_id)) {
        return Err(ApiError::new(ErrorCode::InvalidRequest, "Records were erased meanwhile. Repeat the command."));
    }

    let waiting = image
        .erasures
        .iter()
        .filter(|it| it.awaits(ErasurePlace::TIER) && may_have_records(kept, &it.request.topic_name));
    let unseen = waiting.filter(|it| !is_own(it) || it.request.time_ms >= kept.deleted_ms);
    Ok(unseen.map(|it| name_in_receipt(it, request.topic_id)).chain(add_new_name(image, request)).collect())
}

/// Lets the erasures under a restored topic's name wait for the copies that its records came from.
fn add_new_name(image: &Image, request: &RestoreTierRequest) -> Vec<MetadataRecord> {
    let lists = request.settings.iter().filter(|it| it.name == YEOUL_RESTORE_ORIGINS.name);
    let origins = BTreeSet::from_iter(lists.flat_map(|it| Origin::parse_list(&it.value)).map(|it| it.topic_id));
    let mut records = Vec::new();
    for (deletion, kept) in image.tiers.restorable() {
        let is_origin = kept.new_topic_id == request.topic_id || origins.contains(&deletion.topic_id);
        if is_origin && !has_records(kept, &request.topic_name) {
            let mut kept = kept.clone();
            kept.settings.push(source(&request.topic_name));
            records.push(record(deletion, kept));
        }
    }
    records
}

/// The receipt has only the id, because its reader may lack the permission for the name.
fn name_in_receipt(erasure: &Erasure, topic_id: Uuid) -> MetadataRecord {
    let obstacle = match erasure.places.get(&ErasurePlace::RESTORED) {
        Some(known) => format!("{}, {topic_id}", known.obstacle),
        None => format!("A kept copy was restored, so erase its records too. Topic id: {topic_id}"),
    };
    let place = ErasurePlace {
        node_id: ErasurePlace::RESTORED,
        state: ErasurePlace::NOT_CHECKED,
        obstacle,
        ..Default::default()
    };
    ErasureChangeRecord { erasure_id: erasure.request.erasure_id, places: vec![place], completed_ms: -1 }.into()
}

/// Whether a copy is of a topic with this name, or of its dead letters.
fn has_records(kept: &KeptTopic, topic: &str) -> bool {
    kept.name == topic || kept.settings.contains(&source(topic))
}

/// Like [`has_records`], but prefixes and indirect sources count too.
/// A tenant can cause both without the permission to read the topic, so they must not delay an erasure.
fn may_have_records(kept: &KeptTopic, topic: &str) -> bool {
    let mut sources = kept.settings.iter().filter(|it| it.name == ConfigResource::RESTORED_COPY_SOURCE);
    kept.name == topic || sources.any(|it| copies::covers(&it.value, topic))
}

/// Returns the copies for which the erasures of a topic wait.
pub(crate) fn copies_of<'a>(image: &'a Image, topic: &'a str) -> impl Iterator<Item = &'a KeptTopic> {
    image.tiers.kept().map(|(_, kept)| kept).filter(move |kept| has_records(kept, topic))
}

/// Returns the place of a receipt that names the copies in stores for which an erasure does not wait.
pub(crate) fn other_copies(image: &Image, topic: &str) -> Option<ErasurePlace> {
    let origins = image.configs.of_topic(topic).text(YEOUL_RESTORE_ORIGINS).unwrap_or_default();
    let foreign = Origin::parse_list(origins).map(|it| it.backup_id).filter(|id| Some(*id) != image.tiers.id());
    let backups = Vec::from_iter(BTreeSet::from_iter(foreign.map(|id| id.to_string())));
    let mut sentences = Vec::new();
    if !backups.is_empty() {
        sentences.push(format!(
            "The topic was restored from the backup {}. Its objects keep the records until you delete them.",
            backups.join(" and ")
        ));
    }

    let copies = image.tiers.restorable().map(|(_, kept)| kept);
    let mut possible = copies.filter(|kept| may_have_records(kept, topic) && !has_records(kept, topic));
    let ids = Vec::from_iter(possible.by_ref().take(NAMED_COPIES_MAX).map(|kept| kept.new_topic_id.to_string()));
    if !ids.is_empty() {
        let rest = if possible.next().is_some() { " and others" } else { "" };
        sentences.push(format!(
            "Kept copies can have dead letters of this topic. `yeoul backup deleted --bootstrap-server BROKER` lists \
             them with the new topic ids {}{rest}.",
            ids.join(", ")
        ));
    }

    if sentences.is_empty() {
        return None;
    }
    Some(ErasurePlace {
        node_id: ErasurePlace::OTHER_COPIES,
        state: ErasurePlace::NOT_CHECKED,
        obstacle: sentences.join(" "),
        ..Default::default()
    })
}

/// Whether a restore must still apply an erasure. The store can complete a write even after the confirmation.
pub(crate) fn needs(image: &Image, erasure: &Erasure) -> bool {
    image.tiers.restorable().any(|(it, _)| it.topic_id == erasure.request.topic_id)
}

/// Returns why the erasures of a topic wait for a kept copy. It names another topic only with `shows_names`.
pub(crate) fn obstacle(image: &Image, topic: &str, shows_names: bool) -> Option<String> {
    Some(match copies_of(image, topic).min_by_key(|kept| kept.is_purged)? {
        kept if kept.is_purged => {
            "The brokers have not deleted a purged copy yet. Check `yeoul status --bootstrap-server BROKER`.".to_owned()
        }
        kept if kept.name == topic => format!(
            "The store keeps an earlier copy of topic {topic}. Wait for its deadline, or run \
             `yeoul backup purge --bootstrap-server BROKER --topic {topic}`."
        ),
        kept => format!(
            "The store keeps {} with copies of this topic's records. Wait for its deadline, or purge it. \
             `yeoul backup deleted --bootstrap-server BROKER` lists it with the new topic id {}.",
            if shows_names { format!("the deleted topic {}", kept.name) } else { "a deleted topic".to_owned() },
            kept.new_topic_id
        ),
    })
}
