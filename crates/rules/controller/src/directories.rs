//! The log directories of replicas (KIP-858), failed log directories, and cordoned log directories (KIP-1066).

use std::collections::BTreeSet;

use metadata::{DirectoryId, Image, Index, Partition};
use protocol::messages::assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
use protocol::messages::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, BrokerRegistrationChangeRecord, MetadataRecord,
    RegisterBrokerRecord, assign_replicas_to_dirs_request as requested,
};
use protocol::{ApiError, ErrorCode, Uuid};

use crate::brokers::{change_of, check_epoch, if_registered};
use crate::draft::Draft;
use crate::partition_change::{Cause, TopicRules, change_partitions, is_replicated};
use crate::{Context, Decision};

/// Maximum number of log directories of a broker. It limits the time for comparing two lists of them.
pub(crate) const LOG_DIRS_MAX: usize = 1024;

/// The log directory of a replica, as reported by its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The topic id.
    pub topic_id: Uuid,
    /// The partition number.
    pub partition: i32,
    /// The log directory.
    pub directory: Uuid,
}

/// Decides AssignReplicasToDirs. Each partition has its own result.
/// A replica in an offline directory leaves the in-sync replicas.
pub fn assign_replicas_to_dirs(
    context: &Context<'_>,
    request: &AssignReplicasToDirsRequest,
) -> Decision<AssignReplicasToDirsResponse> {
    let refused = |error: ErrorCode| {
        Decision::unchanged(AssignReplicasToDirsResponse { error_code: error.code(), ..Default::default() })
    };
    if !context.image.features.metadata_version().has_directories() {
        return refused(ErrorCode::UnsupportedVersion);
    }
    if let Err(refusal) = check_epoch(context.image, request.broker_id, request.broker_epoch) {
        return refused(refusal.code);
    }

    let mut draft = Draft::new(context);
    let of_directory = |directory: &requested::DirectoryData| {
        let topics =
            directory.topics.iter().map(|topic| assign_topic(&mut draft, request.broker_id, directory.id, topic));
        DirectoryData { id: directory.id, topics: topics.collect() }
    };
    let directories = request.directories.iter().map(of_directory).collect();
    draft.finish(AssignReplicasToDirsResponse { directories, ..Default::default() })
}

fn assign_topic(draft: &mut Draft<'_>, broker_id: i32, directory: Uuid, topic: &requested::TopicData) -> TopicData {
    let of_partition = |&requested::PartitionData { partition_index }| {
        let assignment = Assignment { topic_id: topic.topic_id, partition: partition_index, directory };
        let error = draft.step(|context| match assign(context, broker_id, &assignment) {
            Ok(records) => Decision { records, reply: ErrorCode::None },
            Err(error) => Decision::unchanged(error),
        });
        PartitionData { partition_index, error_code: error.code() }
    };
    TopicData { topic_id: topic.topic_id, partitions: topic.partitions.iter().map(of_partition).collect() }
}

/// Builds the request with which a broker reports the log directories of its replicas.
pub fn assignment_request(
    broker_id: i32,
    broker_epoch: i64,
    mut assignments: Vec<Assignment>,
) -> AssignReplicasToDirsRequest {
    assignments.sort_by_key(|assignment| (assignment.directory, assignment.topic_id));

    let topic = |same: &[Assignment]| requested::TopicData {
        topic_id: same[0].topic_id,
        partitions: same
            .iter()
            .map(|assignment| requested::PartitionData { partition_index: assignment.partition })
            .collect(),
    };
    let directory = |same: &[Assignment]| requested::DirectoryData {
        id: same[0].directory,
        topics: same.chunk_by(|a, b| a.topic_id == b.topic_id).map(topic).collect(),
    };
    let directories = assignments.chunk_by(|a, b| a.directory == b.directory).map(directory).collect();
    AssignReplicasToDirsRequest { broker_id, broker_epoch, directories }
}

fn assign(context: &Context<'_>, broker_id: i32, assignment: &Assignment) -> Result<Vec<MetadataRecord>, ErrorCode> {
    let Assignment { topic_id, partition: number, directory } = *assignment;
    let topic = context.image.topics.by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    let partition = topic.partition(number).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !partition.replicas.contains(&broker_id) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }

    let loss = loss(context.image, partition, broker_id, directory);
    let causes = [Cause::Directory(broker_id, directory)].into_iter().chain(loss);
    let rules = TopicRules::new(context, topic);
    Ok(causes.filter_map(|cause| rules.change(number, partition, cause)).map(Into::into).collect())
}

/// Whether an assignment shows that a replica is offline or has lost records.
fn loss(image: &Image, partition: &Partition, broker_id: i32, directory: Uuid) -> Option<Cause<'static>> {
    let is_online = |directory| image.cluster.is_directory_online(broker_id, directory);
    if !is_online(directory) {
        return Some(Cause::Offline(broker_id));
    }

    // A broker cannot copy a replica from an offline directory, so the new replica may be empty.
    let is_new = !is_online(partition.directory_of(broker_id));
    let may_lack_records = is_new && is_replicated(partition) && partition.elr.contains(&broker_id);
    may_lack_records.then_some(Cause::UncleanShutdown(broker_id))
}

/// Sets the online log directories of a broker. Its replicas in other directories lose their leadership and leave the
/// in-sync replicas. If a partition has no other in-sync replica, this one stays eligible, because it has all
/// acknowledged records. Returns the number of changed partitions.
pub fn set_online_directories(
    context: &Context<'_>,
    broker_id: i32,
    broker_epoch: i64,
    online: &[Uuid],
) -> Decision<Result<usize, ApiError>> {
    if_registered(context.image, broker_id, broker_epoch, |broker| take_offline(context, broker, online))
}

/// Takes all directories except `online` offline. Replies with the number of changed partitions.
pub(crate) fn take_offline(context: &Context<'_>, broker: &RegisterBrokerRecord, online: &[Uuid]) -> Decision<usize> {
    let id = broker.broker_id;
    let changes = change_partitions(context, Index::Broker(id), |_, partition| {
        (is_offline(partition.directory_of(id), online) && partition.isr.contains(&id)).then_some(Cause::Offline(id))
    });
    let mut records: Vec<_> = changes.collect();
    let count = records.len();

    // An empty list means no change. A broker without online directories stops.
    if broker.log_dirs.iter().any(|id| !online.contains(id)) && !online.is_empty() {
        records.push(BrokerRegistrationChangeRecord { log_dirs: online.to_vec(), ..change_of(broker) }.into());
    }
    Decision { records, reply: count }
}

pub(crate) fn is_offline(directory: Uuid, online: &[Uuid]) -> bool {
    let is_named = !DirectoryId::is_reserved(directory) || directory == DirectoryId::LOST;
    is_named && !online.contains(&directory)
}

/// Sets the log directories of a broker that receive no new replicas.
pub fn cordon_directories(
    image: &Image,
    broker_id: i32,
    broker_epoch: i64,
    cordoned: &[Uuid],
) -> Decision<Result<(), ApiError>> {
    if_registered(image, broker_id, broker_epoch, |broker| Decision::of(cordon(image, broker, cordoned)))
}

pub(crate) fn cordon(image: &Image, broker: &RegisterBrokerRecord, cordoned: &[Uuid]) -> Option<MetadataRecord> {
    let is_supported = image.features.metadata_version().has_cordoned_directories();
    let is_known = broker.cordoned_log_dirs.as_ref().map(BTreeSet::from_iter) == Some(BTreeSet::from_iter(cordoned));
    if !is_supported || is_known {
        return None;
    }

    Some(BrokerRegistrationChangeRecord { cordoned_log_dirs: Some(cordoned.to_vec()), ..change_of(broker) }.into())
}
