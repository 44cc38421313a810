//! Keeps each partition in both zones of a cluster with witnesses.
//! `docs/internals/decisions/replication.md#two-zones` has the reasons.

use metadata::Cluster;
use protocol::messages::MetadataRecord;

use crate::Context;
use crate::defaults::configured_controllers;
use crate::partition_change::{Cause, TopicRules};

/// Returns the zone of these replicas, if they are several and leave the second zone of the cluster without one.
pub(crate) fn only_zone<'a>(cluster: &'a Cluster, replicas: &[i32]) -> Option<&'a str> {
    let is_crowded = replicas.len() > 1 && cluster.share_zone(replicas.iter().copied()) && cluster.has_two_zones();
    if is_crowded { cluster.zone(replicas[0]) } else { None }
}

/// Whether the second zone of a new cluster has not started yet. The first zone and the witness are already a
/// majority, and the first client would get internal topics in one zone.
pub(crate) fn awaits_second_zone(context: &Context<'_>) -> bool {
    let cluster = &context.image.cluster;
    let brokers = || cluster.brokers().map(|broker| broker.broker_id);
    if !cluster.share_zone(brokers()) {
        return false;
    }

    let zone = brokers().next().and_then(|id| cluster.zone(id));
    let has_other_zone = cluster.witnesses().filter_map(|id| cluster.rack(id)).any(|rack| Some(rack) != zone);
    let voting_brokers = brokers().filter(|id| cluster.controller(*id).is_some()).count();
    // Separate controllers say nothing about the zones of the brokers.
    let lacks_voter = voting_brokers > 0 && voting_brokers + 1 < configured_controllers(context.config);
    let mut partitions = context.image.topics.iter().flat_map(|topic| topic.partitions());
    has_other_zone && lacks_voter && !partitions.any(|(_, partition)| partition.replicas.len() > 1)
}

/// Returns the changes after a node has registered or unregistered. `before` is the cluster without that step.
///
/// A partition whose replicas share other zones now has another minimum. Its ELR and its witness must follow in the
/// same batch, or the leader would commit records that an eligible replica lacks.
pub(crate) fn revise_partitions(context: &Context<'_>, before: &Cluster, node_id: i32) -> Vec<MetadataRecord> {
    let after = &context.image.cluster;
    let mut records = Vec::new();
    if before.has_witness() == after.has_witness() && before.zone(node_id) == after.zone(node_id) {
        return records;
    }

    for topic in context.image.topics.iter() {
        let rules = TopicRules::new(context, topic);
        for (number, partition) in topic.partitions() {
            if partition.replicas.iter().any(|id| before.neighbors(partition, *id) != after.neighbors(partition, *id)) {
                records.extend(rules.change(number, partition, Cause::NewZones).map(MetadataRecord::from));
            }
        }
    }
    records
}
