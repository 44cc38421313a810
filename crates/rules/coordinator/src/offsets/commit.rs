//! OffsetCommit and TxnOffsetCommit.

use diagnostics::{Rewind, RewoundPartition};
use protocol::ErrorCode;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::memory::growth;
use crate::context::Context;
use crate::group::Group;
use crate::memory::group_bytes;
use crate::notice::client;
use crate::transactions::Producer;
use crate::{Caller, CommittedOffset, GroupType, LiveGroups, Notice, Record, Reply};

/// From this version on, the error for an unknown group is GROUP_ID_NOT_FOUND.
const GROUP_ID_NOT_FOUND_FROM: i16 = 9;
/// The same for TxnOffsetCommit.
const TXN_GROUP_ID_NOT_FOUND_FROM: i16 = 6;
/// Stands for the retention time of the broker.
const NO_RETENTION: i64 = -1;

impl LiveGroups {
    /// Commits offsets. With a producer, they are pending until its transaction ends.
    /// Other commits extend the session of the member.
    pub(crate) fn commit(
        &mut self,
        version: i16,
        caller: &Caller,
        producer: Option<Producer>,
        request: OffsetCommitRequest,
        context: &mut Context,
    ) -> Reply {
        if let Err(error) = self.check_commit(version, &request, producer.is_some()) {
            return Reply::OffsetCommit(commit_error(&request, error));
        }

        if producer.is_none()
            && let Some(group) = self.groups.get_mut(request.group_id.as_str())
        {
            group.renew_session(&request.member_id, context);
            group.identify(&request.member_id, caller, context);
        }
        self.append_offsets(caller, producer, request, context)
    }

    /// Handles a [`Request::RecoverOffsets`](crate::Request::RecoverOffsets).
    pub(crate) fn recover_offsets(&mut self, mut request: OffsetCommitRequest, context: &mut Context) -> Reply {
        if self.find(&request.group_id).is_some_and(|group| group.group_type() == GroupType::Share) {
            return Reply::OffsetCommit(commit_error(&request, ErrorCode::GroupIdNotFound));
        }

        if let Some(saved) = context.saved.get(&request.group_id) {
            for topic in &mut request.topics {
                topic.partitions.retain(|partition| {
                    let committed = saved.offsets.get(&topic.name, partition.partition_index);
                    committed.is_none_or(CommittedOffset::is_start)
                        && !saved.is_pending(&topic.name, partition.partition_index)
                });
            }
        }
        self.append_offsets(&Caller::default(), None, request, context)
    }

    fn append_offsets(
        &mut self,
        caller: &Caller,
        producer: Option<Producer>,
        request: OffsetCommitRequest,
        context: &mut Context,
    ) -> Reply {
        let (response, mut records) = decide_offsets(&request, producer, context);
        let is_reset = producer.is_none() && request.generation_id_or_member_epoch < 0;
        if let Some(group) = self.reassignable(&request.group_id) {
            group.withholding_mut().guard_skips(&mut records, is_reset);
        }

        let batch_bytes: usize = records.iter().map(Record::offset_bytes_min).sum();
        if batch_bytes > context.settings.batch_bytes_max {
            return Reply::OffsetCommit(commit_error(&request, ErrorCode::InvalidCommitOffsetSize));
        }

        let creates_group = !records.is_empty() && self.find(&request.group_id).is_none();
        let of_group = if creates_group { group_bytes(GroupType::Classic, &request.group_id) } else { 0 };
        if !context.ask_for_room(of_group + growth(&request.group_id, &records, context)) {
            return Reply::OffsetCommit(commit_error(&request, ErrorCode::InvalidCommitOffsetSize));
        }

        report_rewind(caller, &request, &records, context);

        if creates_group {
            let id: std::sync::Arc<str> = request.group_id.into();
            let group = self.groups.entry(id.clone()).or_insert(Group::new(id, context.now.wall_ms));
            group.committer = Some(caller.connection);
        }
        for record in records {
            context.append(record);
        }
        Reply::OffsetCommit(response)
    }

    fn check_commit(
        &self,
        version: i16,
        request: &OffsetCommitRequest,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        let not_found_from = if is_transactional { TXN_GROUP_ID_NOT_FOUND_FROM } else { GROUP_ID_NOT_FOUND_FROM };
        match self.find(&request.group_id) {
            Some(group) => group.check_commit(version, request, is_transactional),
            None if request.generation_id_or_member_epoch < 0 => Ok(()),
            None if version >= not_found_from => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        }
    }
}

/// Tells the broker if the records of a commit move offsets backward.
fn report_rewind(caller: &Caller, request: &OffsetCommitRequest, records: &[Record], context: &mut Context) {
    let Some(saved) = context.saved.get(&request.group_id) else { return };

    let rewound = |record: &Record| {
        let Record::Offset { topic, partition, value: Some(value), .. } = record else { return None };
        let from_offset = saved.offsets.get(topic, *partition)?.offset;
        let to_offset = value.offset;
        if !(0..from_offset).contains(&to_offset) {
            return None;
        }
        Some(RewoundPartition { topic: topic.as_str().into(), partition: *partition, from_offset, to_offset })
    };
    let partitions: Vec<_> = records.iter().filter_map(rewound).collect();
    if partitions.is_empty() {
        return;
    }

    let author = client(&caller.client_id, &caller.client_host);
    let by_member = request.generation_id_or_member_epoch >= 0;
    let rewind = Rewind { author, by_member, at_ms: context.now.wall_ms, partitions };
    context.decision.send(Notice::Rewound(request.group_id.as_str().into(), Box::new(rewind)));
}

fn decide_offsets(
    request: &OffsetCommitRequest,
    producer: Option<Producer>,
    context: &Context,
) -> (OffsetCommitResponse, Vec<Record>) {
    let mut records = Vec::new();
    let response = each_partition(request, |topic, partition| {
        let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
        if metadata.encode_utf16().count() > context.settings.offset_metadata_max {
            return ErrorCode::OffsetMetadataTooLarge;
        }
        records.push(Record::Offset {
            group_id: request.group_id.clone(),
            topic: topic.name.clone(),
            partition: partition.partition_index,
            value: Some(committed(request, topic, partition, context.now.wall_ms)),
            producer,
        });
        ErrorCode::None
    });
    (response, records)
}

fn committed(
    request: &OffsetCommitRequest,
    topic: &OffsetCommitRequestTopic,
    partition: &OffsetCommitRequestPartition,
    now_ms: i64,
) -> CommittedOffset {
    let retention_ms = Some(request.retention_time_ms).filter(|retention_ms| *retention_ms != NO_RETENTION);
    CommittedOffset {
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.clone().unwrap_or_default(),
        commit_timestamp_ms: now_ms,
        expire_timestamp_ms: retention_ms.map(|retention_ms| now_ms.saturating_add(retention_ms)),
        topic_id: topic.topic_id,
    }
}

/// Builds a response with the same error for every partition.
pub(crate) fn commit_error(request: &OffsetCommitRequest, error: ErrorCode) -> OffsetCommitResponse {
    each_partition(request, |_, _| error)
}

pub(crate) fn each_partition(
    request: &OffsetCommitRequest,
    mut decide: impl FnMut(&OffsetCommitRequestTopic, &OffsetCommitRequestPartition) -> ErrorCode,
) -> OffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| OffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: decide(topic, partition).code(),
        });
        let partitions = partitions.collect();
        OffsetCommitResponseTopic { name: topic.name.clone(), topic_id: topic.topic_id, partitions }
    });
    OffsetCommitResponse { topics: topics.collect(), ..OffsetCommitResponse::default() }
}
