//! Tiered storage: its feature, switching it on and off for a topic (KIP-950), CommitTier, and the deletion of folders.

use config::Overrides;
use config::keys::broker::LOG_CLEANUP_POLICY;
use config::keys::topic::{CLEANUP_POLICY, REMOTE_LOG_DELETE_ON_DISABLE, REMOTE_STORAGE_ENABLE};
use config::keys::{Key, OfTopic, ValueType};
use metadata::{Image, TIER_VERSION};
use protocol::messages::{
    CommitTierRequest, CommitTierResponse, ConfigRecord, FeatureLevelRecord, MetadataRecord, PartitionRecord,
    TierDeletionRecord, TierIdRecord, TierPointer, TierPointerRecord, TierTopicRecord,
};
use protocol::{ApiError, ErrorCode, Uuid};

use crate::brokers::check_epoch;
use crate::restore::{MetadataLog, leave_lost_changes, renew_token};
use crate::{Context, Decision, RECORDS_MAX, backups, coordinator_topics, update_features};

/// A folder is deleted again after this time, because an upload can complete after the first deletion.
const LATE_UPLOAD_MS: i64 = 3_600_000;
/// A higher leader epoch would leave no room for elections.
const TIERED_EPOCH_MAX: i32 = i32::MAX / 2;
const MANIFEST_NAME_BYTES_MAX: usize = 255;

pub(crate) fn invalid<T>(message: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}

fn tiered_names(image: &Image) -> impl Iterator<Item = &str> {
    let tiered = image.tiers.topics().filter(|(topic_id, _)| image.tiers.is_tiered(*topic_id));
    tiered.filter_map(|(topic_id, _)| Some(&*image.topics.by_id(topic_id)?.name))
}

/// Checks that Apache Kafka has tiered no topic: such a topic has the setting, but no tier in the metadata.
///
/// # Errors
/// The reason why a node must not start, with the remedy.
pub fn check_foreign_tiers(image: &Image) -> Result<(), String> {
    let is_enabled = |name: &str| image.configs.of_topic(name).get(REMOTE_STORAGE_ENABLE) == Some(true);
    let foreign = image.topics.iter().find(|it| is_enabled(&it.name) && !image.tiers.is_tiered(it.id));
    let Some(topic) = foreign else { return Ok(()) };
    Err(format!(
        "topic {} uses the tiered storage of Apache Kafka (`remote.storage.enable=true`). Yeoul cannot read the records that Kafka's \
         plugin has stored. Start Apache Kafka on this node again, and follow `yeoul migrate check --bootstrap-server BROKER`",
        topic.name
    ))
}

fn is_set(settings: &Overrides, key: Key<OfTopic, bool>) -> bool {
    settings.get(key.name).and_then(|text| bool::from_text(text)) == Some(true)
}

pub(crate) fn is_read_by_brokers(name: &str) -> bool {
    coordinator_topics::is_internal(name) || name == coordinator_topics::SCHEMAS
}

/// Refuses to tier a topic that the brokers read themselves.
pub(crate) fn check_internal(name: &str, settings: &Overrides) -> Result<(), ApiError> {
    if is_read_by_brokers(name) && is_set(settings, REMOTE_STORAGE_ENABLE) {
        let reason = format!("Topic {name} is internal. The brokers need its records locally, so it cannot be tiered.");
        return invalid(reason);
    }
    Ok(())
}

/// Decides whether the new settings of a topic switch its tiering on (true) or off (false).
pub(crate) fn switch(context: &Context<'_>, name: &str, settings: &Overrides) -> Result<Option<bool>, ApiError> {
    check_internal(name, settings)?;
    let is_tiered = context.image.topics.by_name(name).is_some_and(|topic| context.image.tiers.is_tiered(topic.id));
    match (is_tiered, is_set(settings, REMOTE_STORAGE_ENABLE)) {
        (false, true) => check_nodes(context).map(|()| Some(true)),
        (true, false) if is_set(settings, REMOTE_LOG_DELETE_ON_DISABLE) => Ok(Some(false)),
        (true, false) => invalid(
            "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and turn \
             to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable remote \
             storage and delete all remote data, please set `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
        ),
        _ => Ok(None),
    }
}

/// Returns the records of an existing topic's [`switch`]. Tiering ends a backup, and uses a new folder.
pub(crate) fn switch_records(context: &mut Context<'_>, topic_id: Uuid, is_tiered: bool) -> Vec<MetadataRecord> {
    let record = |generation, is_tiered| TierTopicRecord { topic_id, generation, is_tiered, is_backup: false }.into();
    let mut records = Vec::from_iter(context.image.tiers.generation(topic_id).map(|old| record(old, false)));
    if is_tiered {
        records.push(record(new_generation(context), true));
    }
    records
}

/// The metadata can have forgotten a topic's earlier folders: after a recovery, a restore, or without the feature.
/// So a new generation is random.
pub(crate) fn new_generation(context: &mut Context<'_>) -> i64 {
    (context.random)().cast_signed() & i64::MAX
}

/// Returns the record of a new topic that is tiered or backed up, with generation 0 and without the topic id.
pub(crate) fn first_record(
    context: &Context<'_>,
    name: &str,
    settings: &Overrides,
) -> Result<Option<TierTopicRecord>, ApiError> {
    let is_tiered = switch(context, name, settings)? == Some(true);
    let is_backup = backups::of_new_topic(context, name, settings)? && !is_tiered;
    Ok((is_tiered || is_backup).then(|| TierTopicRecord { is_tiered: true, is_backup, ..Default::default() }))
}

/// Checks that all nodes can read the pointers, and that the running brokers have a store.
/// The controller itself needs none.
pub(crate) fn check_nodes(context: &Context<'_>) -> Result<(), ApiError> {
    let cluster = &context.image.cluster;
    if !cluster.brokers().any(|broker| cluster.has_tier_store(broker.broker_id)) {
        return invalid(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.",
        );
    }

    let obstacle =
        update_features::obstacle_to_raising(context.image, context.config, TIER_VERSION, "read tiered topics");
    if let Some(message) = obstacle {
        return invalid(message);
    }

    match cluster.brokers().find(|broker| !broker.fenced && !cluster.has_tier_store(broker.broker_id)) {
        Some(broker) => invalid(format!(
            "Broker {} has no store for tiered topics. Restart it with `remote.log.storage.system.enable=true` and the \
             `rsm.config.url` of the other brokers.",
            broker.broker_id
        )),
        None => Ok(()),
    }
}

/// Rejects a broker setting that would compact a tiered topic.
pub(crate) fn check_default(image: &Image, record: &ConfigRecord) -> Result<(), ApiError> {
    if record.name == LOG_CLEANUP_POLICY.name
        && record.value.as_ref().is_some_and(|policy| policy.contains("compact"))
        && let Some(name) = tiered_names(image).find(|name| image.configs.of_topic(name).text(CLEANUP_POLICY).is_none())
    {
        return invalid(format!(
            "Topic {name} is tiered, so it cannot be compacted. Set its `cleanup.policy=delete` first."
        ));
    }
    Ok(())
}

/// Returns the records that raise the feature, unless it is raised. Call [`check_nodes`] first.
pub(crate) fn raise_feature(context: &mut Context<'_>) -> Vec<MetadataRecord> {
    if context.image.features.level(TIER_VERSION) > 0 {
        return Vec::new();
    }
    let level = FeatureLevelRecord { name: TIER_VERSION.to_owned(), feature_level: 1 };
    vec![level.into(), TierIdRecord { tier_id: context.random_uuid(), ..Default::default() }.into()]
}

/// Raises the feature before the records of a request, if they need it.
pub(crate) fn with_feature(context: &mut Context<'_>, mut records: Vec<MetadataRecord>) -> Vec<MetadataRecord> {
    let for_backup = backups::raise_feature(context.image, &records);
    if for_backup.is_some() || records.iter().any(|record| matches!(record, MetadataRecord::TierTopic(_))) {
        records.splice(..0, raise_feature(context).into_iter().chain(for_backup));
    }
    records
}

/// Returns why the feature must stay. An unsafe downgrade leaves the objects of former topics in the store.
pub(crate) fn obstacle_to_lowering(image: &Image, is_unsafe: bool) -> Option<String> {
    if let Some(name) = tiered_names(image).next() {
        return Some(format!(
            "Topic {name} is tiered. Switching that off deletes its tiered records. To keep them, follow the steps in \
             `yeoul storage download --help`."
        ));
    }
    if let Some((_, kept)) = image.tiers.restorable().next() {
        let name = &kept.name;
        return Some(format!(
            "The store keeps a copy of topic {name}. Run `yeoul backup purge --bootstrap-server BROKER --topic {name}` first."
        ));
    }
    if let Some(obstacle) = backups::obstacle_to_lowering(image) {
        return Some(obstacle);
    }

    if !is_unsafe && image.tiers.deletions().any(|deletion| deletion.swept_ms < 0) {
        let pending = "The brokers still delete the objects of formerly tiered topics. Try again, or add \
                       `--unsafe` to leave them.";
        return Some(pending.to_owned());
    }
    crate::kept::obstacle_to_lowering(image, is_unsafe)
}

/// Returns the folders to delete at this time, each in the state to commit afterwards.
/// The time is in milliseconds since 1970.
pub fn due_tier_deletions(image: &Image, now_ms: i64) -> impl Iterator<Item = TierDeletionRecord> {
    let due = image.tiers.deletions().filter(move |it| it.swept_ms < 0 || now_ms - it.swept_ms >= LATE_UPLOAD_MS);
    let due = due.filter(|it| it.kept.as_ref().is_none_or(|kept| kept.is_purged));
    due.map(move |it| TierDeletionRecord {
        swept_ms: now_ms,
        is_complete: is_last_sweep(image, it),
        ..crate::kept::bare(it)
    })
}

/// Whether the next sweep of a folder also removes its record.
fn is_last_sweep(image: &Image, deletion: &TierDeletionRecord) -> bool {
    deletion.swept_ms >= 0 && crate::kept::restored_topic(image, deletion).is_none()
}

/// Decides CommitTier. A repeated request succeeds without records. A request has one of these kinds:
/// - With a `newest_backup`, any broker asks whether the cluster is behind its store.
/// - With `renews_token`, the caretaker asks for a new token. Only this kind has a record for each repetition.
/// - With a `store_id`, any broker reports that the store has this identity, or also another owner.
/// - With `deletions`, any broker reports that it has deleted these folders, or that they have
///   [expired](crate::expired_copies).
/// - With a manifest, the leader replaces the pointer. A higher start of the old pointer stays.
/// - Without a manifest, the leader only raises the start. It need not know the outcome of a running upload.
///
/// Replies with `INVALID_UPDATE_VERSION` if the pointer has another manifest than `previous_manifest`, or a higher end.
pub fn commit_tier(
    context: &mut Context<'_>,
    request: &CommitTierRequest,
    log: MetadataLog,
) -> Decision<CommitTierResponse> {
    let image = context.image;
    let records = match check_epoch(image, request.broker_id, request.broker_epoch) {
        Err(refusal) => Err(refusal.code),
        Ok(_) if let Some(backup) = &request.newest_backup => Ok(leave_lost_changes(context, backup, log)),
        Ok(_) if request.renews_token => Ok(renew_token(image, log)),
        Ok(_) if !request.store_id.is_zero() => Ok(Vec::from_iter(commit_store(image, request))),
        Ok(_) if request.deletions.is_empty() => commit_pointer(image, request),
        Ok(_) => Ok(commit_deletions(image, &request.deletions)),
    };
    match records {
        Ok(records) => Decision { records, reply: CommitTierResponse::default() },
        Err(error) => Decision::unchanged(CommitTierResponse { error_code: error.code() }),
    }
}

/// A report can neither replace the identity nor lift the bar.
fn commit_store(image: &Image, request: &CommitTierRequest) -> Option<MetadataRecord> {
    let store_id = image.tiers.store_id().or(image.tiers.id()).filter(|id| *id == request.store_id)?;
    let old = image.tiers.id_record();
    let new = TierIdRecord { store_id, is_barred: old.is_barred || request.is_barred, ..old };
    (new != old).then(|| new.into())
}

/// A report only advances a known deletion by one step. It can never start one.
fn commit_deletions(image: &Image, deletions: &[TierDeletionRecord]) -> Vec<MetadataRecord> {
    let advance = |new: &TierDeletionRecord| {
        let old = image.tiers.deletion(new.topic_id, new.generation)?;
        let new = TierDeletionRecord { filled_partitions: old.filled_partitions.clone(), ..new.clone() };
        match (old.kept.as_ref().filter(|kept| !kept.is_purged), &new.kept) {
            (Some(kept), Some(_)) if new.swept_ms >= kept.deadline_ms => Some(crate::kept::purge(image, old, kept)),
            (None, None) if new != *old && new.is_complete == is_last_sweep(image, old) => Some(vec![new.into()]),
            _ => None,
        }
    };
    deletions.iter().filter_map(advance).take(RECORDS_MAX / 2).flatten().collect()
}

fn commit_pointer(image: &Image, request: &CommitTierRequest) -> Result<Vec<MetadataRecord>, ErrorCode> {
    let &CommitTierRequest { topic_id, partition, .. } = request;
    if image.tiers.generation(topic_id) != Some(request.generation) {
        return Err(ErrorCode::UnknownTopicId);
    }
    let topic = image.topics.by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    let state = topic.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if state.leading_broker() != Some(request.broker_id) || state.leader_epoch != request.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }

    let old = image.tiers.pointer(topic_id, partition);
    let pointer = next_pointer(old.unwrap_or(&TierPointer::default()), request)?;
    assert_advances(old, &pointer);

    // Metadata from a backup can be older than the tier. New records need a leader epoch above those of the tier.
    let election = match pointer.last_epoch {
        known if known <= state.leader_epoch => None,
        TIERED_EPOCH_MAX.. => return Err(ErrorCode::UnknownLeaderEpoch),
        lost => Some(with_leader_epoch(state.to_record(topic_id, partition), lost + 1)),
    };
    let record = (old != Some(&pointer)).then(|| TierPointerRecord { topic_id, partition, pointer }.into());
    Ok(election.into_iter().chain(record).collect())
}

/// A lower start would bring deleted records back. A lower end would lose those that local retention has deleted.
fn assert_advances(old: Option<&TierPointer>, new: &TierPointer) {
    assert!((0..=new.end).contains(&new.start), "the tier has the offsets {} to {}", new.start, new.end);
    if let Some(old) = old {
        assert!(new.start >= old.start, "the start of the tier falls from {} to {}", old.start, new.start);
        assert!(new.end >= old.end, "the end of the tier falls from {} to {}", old.end, new.end);
    }
}

/// Replaces a partition, because a change record raises the leader epoch only by one.
pub(crate) fn with_leader_epoch(old: PartitionRecord, leader_epoch: i32) -> MetadataRecord {
    assert!(leader_epoch >= old.leader_epoch, "the leader epoch falls from {} to {leader_epoch}", old.leader_epoch);
    PartitionRecord { leader_epoch, partition_epoch: old.partition_epoch.saturating_add(1), ..old }.into()
}

fn next_pointer(old: &TierPointer, request: &CommitTierRequest) -> Result<TierPointer, ErrorCode> {
    let new = &request.pointer;
    if new.start < 0 || new.bytes < 0 || new.manifest.len() > MANIFEST_NAME_BYTES_MAX || new.manifest.contains('/') {
        return Err(ErrorCode::InvalidRequest);
    }

    let keeps_manifest = new.manifest.is_empty() || new.manifest == old.manifest;
    if !keeps_manifest && (request.previous_manifest != old.manifest || new.end < old.end) {
        return Err(ErrorCode::InvalidUpdateVersion);
    }

    let start = old.start.max(new.start);
    let kept = if keeps_manifest { old } else { new }.clone();
    if start > kept.end {
        // The new start lies behind all tiered records, so the tier is empty.
        let empty = TierPointer { start, end: start, last_epoch: -1, max_timestamp: -1, bytes: 0, ..kept };
        return Ok(empty.with_arrival(protocol::Arrival::default()));
    }
    Ok(TierPointer { start, ..kept })
}
