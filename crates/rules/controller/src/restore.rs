//! RestoreTier: creates the topics of a lost cluster, after `yeoul backup restore` has copied their objects.

use config::{BrokerConfig, Overrides, describe_topic, validate_topic_configs};
use metadata::{ConfigResource, Image, Partition, ProducerIds};
use protocol::messages::commit_tier_request::NewestBackup;
use protocol::messages::{
    MetadataRecord, ProducerIdsRecord, RestoreTierRequest, RestoreTierResponse, RestoredPartition, TierIdRecord,
    TierPointerRecord, TierTopicRecord, TopicRecord,
};
use protocol::{ApiError, ErrorCode, Uuid};

use crate::create_topics::{PARTITIONS_MAX, config_records};
use crate::partition_change::{initial_min_insync_replicas, set_initial_elrs};
use crate::placement::{new_partition, place_replicas};
use crate::topic_name::{check_collision, check_topic_case, validate_topic_name};
use crate::{Context, Decision, coordinator_topics, copies, erasures, kept, puts, tiers, views};

/// More producer ids than the lost cluster can have given out after its last backup.
pub const RESTORED_PRODUCER_ID_STEP: i64 = 1 << 32;
/// More elections than a partition is likely to have after a copy of the directories.
const LOST_ELECTIONS_MAX: i32 = 1000;
/// Higher numbers would leave no room for new ones.
const ID_OR_OFFSET_MAX: i64 = i64::MAX / 2;

/// Returns the generation of all restored topics of a cluster.
/// So its folders differ from those of a lost cluster with the same id.
pub fn restored_generation(tier_id: Uuid) -> i64 {
    (u128::from_be_bytes(tier_id.0) % (1 << 52)) as i64 + (1 << 32)
}

/// Drops the lost cluster's defaults that this broker shares. The others become settings of the topic.
pub fn without_shared_defaults(request: &RestoreTierRequest, config: &BrokerConfig) -> RestoreTierRequest {
    let mut request = request.clone();
    let defaults = describe_topic(config, &Overrides::new());
    request.settings.retain(|it| {
        !(it.is_inherited && defaults.iter().any(|own| own.name == it.name && own.value.as_ref() == Some(&it.value)))
    });
    for it in request.settings.iter_mut().filter(|it| it.name != ConfigResource::RESTORED_COPY_SOURCE) {
        it.is_inherited = false;
    }
    request
}

/// Decides RestoreTier. A repeated request succeeds without records. A request has one of these kinds:
/// - With `lists_kept`, it only lists the kept copies.
/// - With `purges_kept` or `restores_kept`, it purges or restores the kept copy whose `new_topic_id` it names.
/// - With `claims_store`, it lets a barred cluster claim its store again.
/// - With a topic, it creates that topic with its old id and its pointers.
/// - With an erasure, it imports that erasure.
/// - With neither, it raises the feature and the next producer id. This kind comes first.
///
/// The reply has the tier id from before the request.
pub fn restore_tier(context: &mut Context<'_>, request: &RestoreTierRequest) -> Decision<RestoreTierResponse> {
    let image = context.image;
    let tier_id = image.tiers.id().unwrap_or_default();
    let brokers = image.cluster.brokers().filter(|it| image.cluster.accepts_replicas(it.broker_id)).count();
    let reply = RestoreTierResponse {
        tier_id,
        generation: restored_generation(tier_id),
        was_restored: image.topics.by_name(&request.topic_name).is_some_and(|it| it.id == request.topic_id),
        was_barred: image.tiers.is_barred(),
        replication_factor: request.replication_factor.min(brokers.try_into().unwrap_or(i16::MAX)).max(1),
        ..Default::default()
    };
    let reply = kept::describe(image, request, reply);

    let checked = if request.lists_kept || request.purges_kept { Ok(()) } else { tiers::check_nodes(context) };
    let decided = checked.and_then(|()| match (&*request.topic_name, request.erasure()) {
        _ if request.lists_kept => Ok(Vec::new()),
        _ if request.purges_kept => kept::purge_requested(image, request),
        _ if request.claims_store => Ok(Vec::from_iter(lift_bar(image))),
        ("", None) if request.erasure.is_empty() => prepare(context, request.next_producer_id),
        _ if tier_id.is_zero() => invalid("The restore was not prepared."),
        ("", Some(erasure)) => erasures::import(context, &erasure),
        (_, None) if reply.was_restored => Ok(Vec::new()),
        (_, None) if request.restores_kept => {
            let receipts = kept::check_restore(image, request)?;
            Ok([receipts, create(context, request, &reply)?].concat())
        }
        (_, None) => create(context, request, &reply),
        _ => invalid("A request restores one topic or one erasure."),
    });

    match decided {
        Ok(_) if request.validate_only => Decision::unchanged(reply),
        Ok(records) => Decision { records, reply },
        Err(ApiError { code, message }) => {
            Decision::unchanged(RestoreTierResponse { error_code: code.code(), error_message: message, ..reply })
        }
    }
}

fn lift_bar(image: &Image) -> Option<MetadataRecord> {
    image.tiers.is_barred().then(|| TierIdRecord { is_barred: false, ..image.tiers.id_record() }.into())
}

/// The active controller's log.
#[derive(Clone, Copy, Debug, Default)]
pub struct MetadataLog {
    /// The offset after its last record.
    pub end_offset: i64,
    /// The current epoch.
    pub epoch: i32,
    /// The timestamp of its batch with the backup's last record. `None` if a snapshot has replaced that record.
    pub last_batch_ms: Option<i64>,
}

/// Bars a cluster that is behind its store, and separates it from the changes that only the store has: after a start
/// from old directories, or a recovery of the quorum.
///
/// A broker asks before its first backup, and before each claim.
/// The number of backup folders differs for each start from the same copy.
///
/// A new tier id gives the metadata backups their own folder. New leader epochs tell new records from the lost ones in
/// the tail backups, and new producer ids keep them from passing for duplicates.
/// The new folder and the higher branch also keep a lifted bar from returning.
pub(crate) fn leave_lost_changes(
    context: &mut Context<'_>,
    backup: &NewestBackup,
    log: MetadataLog,
) -> Vec<MetadataRecord> {
    let image = context.image;
    let steps = i32::from(backup.backup_folders.max(1));
    let own = image.tiers.id_record();
    if image.tiers.id() != Some(backup.tier_id) || !is_behind(&own, log, backup) {
        return Vec::new();
    }

    let lost_ids = RESTORED_PRODUCER_ID_STEP * i64::from(steps);
    let mut records =
        prepare(context, image.producer_ids.next_producer_id.saturating_add(lost_ids)).unwrap_or_default();
    for topic in image.tiers.topics().filter_map(|(topic_id, _)| image.topics.by_id(topic_id)) {
        for (number, old) in topic.partitions() {
            let leader_epoch = old.leader_epoch.saturating_add(LOST_ELECTIONS_MAX * steps);
            records.push(tiers::with_leader_epoch(old.to_record(topic.id, number), leader_epoch));
        }
    }

    let branch = own.branch.max(backup.owner_branch).saturating_add(1);
    records.push(TierIdRecord { tier_id: context.random_uuid(), is_barred: true, branch, ..own }.into());
    records
}

fn is_behind(own: &TierIdRecord, log: MetadataLog, backup: &NewestBackup) -> bool {
    let lacks_position = backup.end_offset > log.end_offset || backup.epoch > log.epoch;
    // An old copy repeats the lost offsets and epochs, but at other times.
    let has_other_batch = log.last_batch_ms.is_some_and(|ms| backup.last_batch_ms >= 0 && ms != backup.last_batch_ms);
    // The token outlasts the batch. Zero is unknown, because an older program drops the token from its snapshots.
    let lacks_token = own.token > 0 && own.token < backup.token;
    // Such an owner stores its backups in another folder.
    let has_successor = own.branch < backup.owner_branch;
    lacks_position || has_other_batch || lacks_token || has_successor
}

/// Changes the metadata, so that all earlier copies fall behind the next backup. The token is an offset, so it rises.
pub(crate) fn renew_token(image: &Image, log: MetadataLog) -> Vec<MetadataRecord> {
    if image.tiers.id().is_none() || image.tiers.is_barred() {
        return Vec::new();
    }
    vec![TierIdRecord { token: log.end_offset, ..image.tiers.id_record() }.into()]
}

fn invalid<T>(message: &str) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}

fn prepare(context: &mut Context<'_>, lost_producer_id: i64) -> Result<Vec<MetadataRecord>, ApiError> {
    if !(0..ID_OR_OFFSET_MAX).contains(&lost_producer_id) {
        return invalid("The next producer id is out of range.");
    }

    let ProducerIds { broker_id, broker_epoch, next_producer_id: own } = context.image.producer_ids;
    let next_producer_id = lost_producer_id + RESTORED_PRODUCER_ID_STEP;
    let mut records = tiers::raise_feature(context);
    if own < next_producer_id {
        records.push(ProducerIdsRecord { broker_id, broker_epoch, next_producer_id }.into());
    }
    Ok(records)
}

fn create(
    context: &mut Context<'_>,
    request: &RestoreTierRequest,
    reply: &RestoreTierResponse,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let image = context.image;
    let name = &request.topic_name;
    let topic_id = request.topic_id;
    check_identity(image, name, topic_id)?;
    if !(1..=PARTITIONS_MAX).contains(&request.partitions.len()) || !request.partitions.iter().all(is_valid) {
        return invalid("The number of partitions, an offset or a leader epoch is out of range.");
    }

    let settings = request.settings.iter().filter(|it| it.name != ConfigResource::RESTORED_COPY_SOURCE);
    let settings: Overrides = settings.map(|it| (it.name.clone(), it.value.clone())).collect();
    validate_topic_configs(context.config, &settings).map_err(|why| ApiError::new(ErrorCode::InvalidConfig, why))?;
    puts::check_new(context, &settings, request.partitions.len())?;
    views::check_new(context, &settings, request.partitions.len())?;
    let tier = tiers::first_record(context, name, &settings)?;
    if tier.is_none() && request.partitions.iter().any(|it| it.pointer.start < it.pointer.end) {
        return invalid("A topic with records needs `yeoul.backup.enable=true` or `remote.storage.enable=true`.");
    }

    let placed = place_replicas(context, request.partitions.len(), reply.replication_factor)?;
    let partitions = placed.into_iter().zip(&request.partitions).filter_map(|(replicas, restored)| {
        Some(Partition { leader_epoch: restored.leader_epoch, ..new_partition(image, replicas)? })
    });
    let mut partitions: Vec<_> = partitions.collect();
    set_initial_elrs(image, &mut partitions, initial_min_insync_replicas(context, &settings));

    let mut records: Vec<MetadataRecord> = vec![TopicRecord { name: name.clone(), topic_id }.into()];
    records.extend(config_records(image, name, settings));
    records.extend(copies::import(request));
    records.extend((0..).zip(&partitions).map(|(number, it)| it.to_record(topic_id, number).into()));
    if let Some(tier) = tier {
        records.push(TierTopicRecord { topic_id, generation: reply.generation, ..tier }.into());
        for (partition, it) in (0..).zip(&request.partitions) {
            records.push(TierPointerRecord { topic_id, partition, pointer: it.pointer.clone() }.into());
        }
    }
    let records = puts::with_feature(context, records);
    let records = views::with_feature(context.image, records);
    Ok(tiers::with_feature(context, records))
}

fn check_identity(image: &Image, name: &str, topic_id: Uuid) -> Result<(), ApiError> {
    validate_topic_name(name)?;
    if coordinator_topics::is_internal(name) || [Uuid::ZERO, Uuid::METADATA_TOPIC_ID].contains(&topic_id) {
        return invalid("An internal topic cannot be restored.");
    }
    if image.topics.by_name(name).or(image.topics.by_id(topic_id)).is_some() {
        let message =
            "Another topic has this name or id. Stop the clients that create it, delete it, and repeat the restore.";
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
    }
    if image.tiers.deletions().any(|it| it.topic_id == topic_id) {
        return invalid(
            "The topic was restored and then deleted. If `yeoul backup deleted` lists a copy with its id, purge that \
             copy. The brokers delete its folder for an hour, so try again later.",
        );
    }
    check_topic_case(name, image, &[])?;
    check_collision(name, &image.topics)
}

fn is_valid(RestoredPartition { leader_epoch, pointer }: &RestoredPartition) -> bool {
    (0..i32::MAX / 2).contains(leader_epoch)
        && pointer.last_epoch < *leader_epoch
        && [0, pointer.start, pointer.end, ID_OR_OFFSET_MAX].is_sorted()
        && pointer.bytes >= 0
}
