//! Lets consumers read from the nearest replica (KIP-392).
//! The leader names a follower in the consumer's rack instead of sending records.

use config::ReplicaSelector;
use protocol::messages::FetchRequest;

use crate::Broker;
use crate::api::Call;
use crate::partitions::Partition;
use crate::partitions::fetch_sessions::follower_id;

/// The first version of Fetch with the consumer's rack.
const RACKS_SINCE: i16 = 11;

/// Whether a follower may answer this request. As in Kafka, this does not depend on `replica.selector.class`.
pub(super) fn is_allowed(call: &Call, request: &FetchRequest) -> bool {
    call.version >= RACKS_SINCE && follower_id(request).is_none()
}

/// Returns the follower from which a consumer in this rack should read an offset.
/// `None` if this broker should serve the consumer.
///
/// All consumers in a rack receive the same follower, so that only a single cache in the rack holds the partition.
pub(super) fn preferred_replica(
    broker: &Broker,
    call: &Call,
    rack: &str,
    partition: &Partition,
    offset: i64,
) -> Option<i32> {
    if rack.is_empty() || broker.node.config().replication.selector != ReplicaSelector::RackAware {
        return None;
    }

    let published = broker.node.published();
    let is_near = |id: &i32| {
        let in_rack = published.image.cluster.broker(*id).filter(|known| known.rack.as_deref() == Some(rack));
        in_rack.is_some_and(|known| broker.node.endpoint_of(known, call.peer.listener).is_some())
    };
    let replica = partition.replica.as_ref()?;
    if is_near(&broker.node.id) {
        return None;
    }
    replica.check(|rules| Ok(rules.followers_with(offset).find(is_near))).ok()?
}
