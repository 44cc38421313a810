//! The occasions for elections: an unfenced broker, a timer, and ElectLeaders (KIP-183, KIP-460).

use metadata::{Image, Index, Partition, Topic};
use protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, MetadataRecord, PartitionChangeRecord};
use protocol::{ApiError, ErrorCode};

use crate::partition_change::{Cause, TopicRules, change_partitions, is_replicated};
use crate::topic_name::NAME_LEN_MAX;
use crate::{Context, Decision};

/// Elects leaders for partitions that have none, with a broker that the same decision unfences.
pub(crate) fn elections_after_unfence(context: &Context<'_>, broker_id: i32) -> impl Iterator<Item = MetadataRecord> {
    change_partitions(context, Index::Leaderless, move |_, _| Some(Cause::Unfenced(broker_id)))
}

/// Returns the leadership to the first replica wherever that replica can lead.
pub(crate) fn preferred_elections(context: &Context<'_>) -> impl Iterator<Item = MetadataRecord> {
    change_partitions(context, Index::NonPreferredLeader, |_, _| Some(Cause::PreferredElection))
}

/// Elects leaders for partitions that have none, in topics with `unclean.leader.election.enable`.
pub(crate) fn unclean_elections(context: &Context<'_>) -> impl Iterator<Item = MetadataRecord> {
    change_partitions(context, Index::Leaderless, |rules, _| {
        rules.allows_unclean_election().then_some(Cause::UncleanElection)
    })
}

/// Decides a request for elections.
///
/// Without partitions in the request, all partitions are checked, and the response omits those that need no election.
///
/// # Errors
/// INVALID_REQUEST for an unknown election type. The response has the errors of single partitions.
pub fn elect_leaders(
    context: &Context<'_>,
    request: &ElectLeadersRequest,
) -> Result<Decision<ElectLeadersResponse>, ApiError> {
    let election = match request.election_type {
        0 => Cause::PreferredElection,
        1 => Cause::UncleanElection,
        other => {
            let message = format!("Unknown election type {other}");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
    };

    let mut records = Vec::new();
    let mut result_of = |topic: &str, partition_id: i32| {
        let elected = elect_leader(context, topic, partition_id, election);
        partition_result(partition_id, elected.map(|change| records.push(change.into())))
    };
    let replica_election_results = match &request.topic_partitions {
        Some(topics) => topics
            .iter()
            .map(|topic| ReplicaElectionResult {
                topic: topic.topic.clone(),
                partition_result: topic.partitions.iter().map(|id| result_of(&topic.topic, *id)).collect(),
            })
            .collect(),
        None => context.image.topics.iter().map(|topic| election_in(topic, &mut result_of)).collect(),
    };
    Ok(Decision { records, reply: ElectLeadersResponse { replica_election_results, ..Default::default() } })
}

fn election_in(topic: &Topic, mut result_of: impl FnMut(&str, i32) -> PartitionResult) -> ReplicaElectionResult {
    let results = topic.partitions().map(|(number, _)| result_of(&topic.name, number));
    let needed = |result: &PartitionResult| result.error_code != ErrorCode::ElectionNotNeeded.code();
    ReplicaElectionResult { topic: topic.name.to_string(), partition_result: results.filter(needed).collect() }
}

fn partition_result(partition_id: i32, elected: Result<(), ApiError>) -> PartitionResult {
    let (error_code, error_message) = match elected {
        Ok(()) => (0, None),
        Err(refusal) => (refusal.code.code(), refusal.message),
    };
    PartitionResult { partition_id, error_code, error_message }
}

fn elect_leader(
    context: &Context<'_>,
    topic: &str,
    partition_id: i32,
    election: Cause<'_>,
) -> Result<PartitionChangeRecord, ApiError> {
    let unknown = |message: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
    let topic = context
        .image
        .topics
        .by_name(topic)
        .ok_or_else(|| unknown(format!("No such topic as {topic:.NAME_LEN_MAX$}")))?;
    let partition = topic
        .partition(partition_id)
        .ok_or_else(|| unknown(format!("No such partition as {}-{partition_id}", topic.name)))?;

    let is_preferred = election == Cause::PreferredElection;
    // A partition with one replica keeps its fenced leader, but clients see no leader.
    let is_away = !is_replicated(partition) && !context.image.cluster.is_active(partition.leader);
    let is_led = partition.leading_broker().is_some() && !is_away;
    if is_led && (!is_preferred || !Index::NonPreferredLeader.contains(partition)) {
        let message = "Leader election not needed for topic partition.";
        return Err(ApiError::new(ErrorCode::ElectionNotNeeded, message));
    }

    let cause = match empty_leader(context.image, partition) {
        Some(leader) if !is_preferred => Cause::EmptyLeader(leader),
        _ => election,
    };
    match TopicRules::new(context, topic).change(partition_id, partition, cause) {
        Some(change) if partition.replicas.contains(&change.leader) => Ok(change),
        _ if is_preferred => {
            let message = "The preferred leader was not available.";
            Err(ApiError::new(ErrorCode::PreferredLeaderNotAvailable, message))
        }
        _ => {
            let message = "Eligible topic partition leaders are not available.";
            Err(ApiError::new(ErrorCode::EligibleLeadersNotAvailable, message))
        }
    }
}

/// Returns a running broker of a partition whose replicas have all lost their log directories. A broker that is only
/// down keeps its directories, until an operator unregisters it.
///
/// Only an operator's unclean election makes this broker the leader, because it gives up the records of all replicas.
/// The broker then looks for records in the store before it serves: see `tier::start::next_step`.
pub fn empty_leader(image: &Image, partition: &Partition) -> Option<i32> {
    let cluster = &image.cluster;
    let is_lost =
        |id: &i32| cluster.broker(*id).is_none() || !cluster.is_directory_online(*id, partition.directory_of(*id));
    if !partition.replicas.iter().all(is_lost) {
        return None;
    }

    partition.replicas.iter().copied().find(|id| cluster.is_active(*id))
}
