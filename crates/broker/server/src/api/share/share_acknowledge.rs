//! ShareAcknowledge (KIP-932, KIP-1222), and the acknowledgements in ShareFetch.
//! The response waits until the new states are stored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use authorizer::{Check, checks};
use protocol::messages::share_acknowledge_response::{PartitionData, ShareAcknowledgeTopicResponse};
use protocol::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use protocol::{ApiError, ErrorCode, PartitionId, Uuid};
use share_partition::{AcknowledgementBatch, Acknowledgements, FINAL_EPOCH, Member, Settings};

use crate::Broker;
use crate::api::guards::Guard;
use crate::api::{Call, Handle, new_leaders};
use crate::coordinators::groups::check_share_groups;
use crate::coordinators::share::deliveries;
use crate::coordinators::share::delivery::Stored;
use crate::network::Started;
use crate::partitions::Partition;
use crate::security::access::Access;

/// Kafka's limit: the length of a UUID in text form.
const MEMBER_ID_CHARS_MAX: usize = 36;
/// Kafka's text for a partition that the group has not fetched from this leader.
const NOT_FETCHED: &str = "This server does not host this topic-partition.";

impl Guard for ShareAcknowledgeRequest {
    fn denial(&self, access: &Access, _: &Call) -> Option<ShareAcknowledgeResponse> {
        access.check(checks::share_acknowledge::GROUP, self.group_id.as_ref()?).err().map(refused)
    }
}

impl Handle for ShareAcknowledgeRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let epoch = self.share_session_epoch;
        let advance = |member| {
            broker.coordinators.deliveries.with_sessions(|sessions| sessions.advance(&member, epoch)).map(|()| member)
        };
        let member = match member(broker, self.group_id.as_deref(), self.member_id.as_deref()).and_then(advance) {
            Ok(member) => member,
            Err(error) => return call.done(&refused(error)),
        };

        let settings = deliveries::settings(&broker.node, &member.group_id);
        let access = call.access(broker);
        let check = checks::share_acknowledge::TOPIC;
        let acknowledger = Acknowledger {
            broker,
            access: &access,
            check,
            member: &member,
            settings: &settings,
            is_renewal: self.is_renew_ack,
        };
        let applied = acknowledger.apply(requested(self));

        if epoch == FINAL_EPOCH {
            broker.coordinators.deliveries.with_sessions(|sessions| sessions.close(&member));
        }

        let broker = Arc::clone(broker);
        Started::LongPoll(Box::pin(async move {
            let mut response = response(applied.results(&broker).await, &settings);
            new_leaders::add_to_share_acknowledge(&broker, &call, &mut response);
            call.respond(&response)
        }))
    }
}

fn refused(error: ErrorCode) -> ShareAcknowledgeResponse {
    ShareAcknowledgeResponse { error_code: error.code(), ..Default::default() }
}

fn requested(request: ShareAcknowledgeRequest) -> Requested {
    let mut requested = Requested::new();
    for topic in request.topics {
        for partition in topic.partitions {
            let batches = partition.acknowledgement_batches.into_iter().map(|batch| AcknowledgementBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                types: batch.acknowledge_types,
            });
            requested.insert(PartitionId::new(topic.topic_id, partition.partition_index), batches.collect());
        }
    }
    requested
}

fn response(results: Vec<(PartitionId, Result<(), ApiError>)>, settings: &Settings) -> ShareAcknowledgeResponse {
    let partitions = results.into_iter().map(|(id, result)| {
        let (error_code, error_message) = code_and_message(result);
        (id, PartitionData { partition_index: id.partition, error_code, error_message, ..Default::default() })
    });
    let topic = |(topic_id, partitions)| ShareAcknowledgeTopicResponse { topic_id, partitions };
    let responses = by_topic(partitions).into_iter().map(topic).collect();
    ShareAcknowledgeResponse { acquisition_lock_timeout_ms: settings.lock_duration_ms, responses, ..Default::default() }
}

pub(super) fn code_and_message(result: Result<(), ApiError>) -> (i16, Option<String>) {
    result.err().map_or((0, None), |failure| (failure.code.code(), failure.message))
}

pub(super) fn by_topic<T>(partitions: impl IntoIterator<Item = (PartitionId, T)>) -> BTreeMap<Uuid, Vec<T>> {
    let mut topics = BTreeMap::<Uuid, Vec<T>>::new();
    for (id, partition) in partitions {
        topics.entry(id.topic_id).or_default().push(partition);
    }
    topics
}

/// Checks that share groups are enabled, and that the ids of a request are valid.
pub(super) fn member(broker: &Broker, group_id: Option<&str>, member_id: Option<&str>) -> Result<Member, ErrorCode> {
    check_share_groups(&broker.node).map_err(|_| ErrorCode::UnsupportedVersion)?;
    let member_id = member_id.filter(|id| (1..=MEMBER_ID_CHARS_MAX).contains(&id.encode_utf16().count()));
    let (group_id, member_id) = group_id.zip(member_id).ok_or(ErrorCode::InvalidRequest)?;
    Ok(Member { group_id: group_id.into(), member_id: member_id.into() })
}

/// Returns a partition that this broker leads and the client may read.
pub(super) fn find(
    broker: &Broker,
    access: &Access,
    check: Check,
    id: PartitionId,
) -> Result<Arc<Partition>, ErrorCode> {
    access.check_topic_id(check, id.topic_id).and_then(|()| broker.partitions.by_id(id.topic_id, id.partition))
}

/// The acknowledgements of a request. If it repeats a partition, the last entry counts, as in Kafka.
pub(super) type Requested = BTreeMap<PartitionId, Vec<AcknowledgementBatch>>;

/// The number of records for each type, and the write that stores their states.
type Accepted = ([u64; 5], Option<Stored>);

/// Applies the acknowledgements of one request.
pub(super) struct Acknowledger<'a> {
    pub(super) broker: &'a Broker,
    pub(super) access: &'a Access,
    /// The check of each topic.
    pub(super) check: Check,
    pub(super) member: &'a Member,
    pub(super) settings: &'a Settings,
    pub(super) is_renewal: bool,
}

impl Acknowledger<'_> {
    /// The writes of all partitions begin at once.
    pub(super) fn apply(&self, requested: Requested) -> Applied {
        // Kafka reports only the errors of a request without batches.
        let has_batches = requested.values().any(|batches| !batches.is_empty());
        let results = requested.into_iter().map(|(id, batches)| (id, self.apply_to(id, batches)));
        Applied(results.filter(|(_, result)| has_batches || result.is_err()).collect())
    }

    fn apply_to(&self, id: PartitionId, batches: Vec<AcknowledgementBatch>) -> Result<Accepted, ApiError> {
        let found = find(self.broker, self.access, self.check, id);
        let (acknowledgements, partition) = match (Acknowledgements::new(batches, self.is_renewal), found) {
            (_, Err(error @ ErrorCode::UnknownTopicId)) => return Err(error.into()),
            (None, _) => return Err(ErrorCode::InvalidRequest.into()),
            (Some(none), Ok(_) | Err(ErrorCode::NotLeaderOrFollower)) if none.is_empty() => {
                return Ok(Accepted::default());
            }
            (Some(acknowledgements), found) => (acknowledgements, found?),
        };

        let not_fetched = || ApiError::new(ErrorCode::UnknownTopicOrPartition, NOT_FETCHED);
        let delivery =
            self.broker.coordinators.deliveries.get(&self.member.group_id, &partition).ok_or_else(not_fetched)?;
        delivery.acknowledge(
            &self.member.member_id,
            &acknowledgements,
            self.settings,
            self.broker.node.host.clock.uptime_ms(),
        )
    }
}

/// Acknowledgements that wait for their writes.
#[derive(Default)]
pub(super) struct Applied(Vec<(PartitionId, Result<Accepted, ApiError>)>);

impl Applied {
    /// Waits for all writes, and returns the result of each partition.
    pub(super) async fn results(self, broker: &Broker) -> Vec<(PartitionId, Result<(), ApiError>)> {
        let meters = &broker.coordinators.deliveries.meters;
        let mut results = Vec::with_capacity(self.0.len());
        for (id, applied) in self.0 {
            let result = stored(applied).await.map(|counts| {
                for (meter, count) in meters.acknowledged.iter().zip(counts) {
                    meter.fetch_add(count, Ordering::Relaxed);
                }
            });
            meters.failed_acknowledgements.fetch_add(result.is_err().into(), Ordering::Relaxed);
            results.push((id, result));
        }
        results
    }
}

async fn stored(applied: Result<Accepted, ApiError>) -> Result<[u64; 5], ApiError> {
    let (counts, write) = applied?;
    if let Some(write) = write {
        write.await.map_err(|_| ErrorCode::NotLeaderOrFollower)??;
    }
    Ok(counts)
}
