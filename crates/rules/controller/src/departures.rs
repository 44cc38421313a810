//! The records for a broker that leaves its partitions: it is fenced, shuts down, is replaced by a new incarnation, or
//! is unregistered.
//!
//! Each departure ends the leaderships of the broker, so that two processes never lead in the same leader epoch. A
//! partition with one replica has no follower that could diverge.
//! It keeps its leader and epoch while its broker is away.

use metadata::{Image, Index};
use protocol::messages::{
    BrokerRegistrationChangeRecord, BrokerRegistrationRequest, MetadataRecord, RegisterBrokerRecord,
    UnregisterBrokerRecord, UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use protocol::{ApiError, ErrorCode};

use crate::brokers::{change_of, fencing};
use crate::directories::is_offline;
use crate::draft::Draft;
use crate::partition_change::{Cause, change_partitions, is_replicated};
use crate::{Context, Decision, witness, zones};

pub(crate) fn fence(context: &Context<'_>, broker: &RegisterBrokerRecord) -> Vec<MetadataRecord> {
    let Some(record) = fencing(broker, true) else { return Vec::new() };
    leave_isrs(context, broker.broker_id).chain([record]).collect()
}

pub(crate) fn start_shutdown(context: &Context<'_>, broker: &RegisterBrokerRecord) -> Vec<MetadataRecord> {
    let record = BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change_of(broker) };
    std::iter::once(record.into()).chain(leave_isrs(context, broker.broker_id)).collect()
}

/// Whether a controlled shutdown would change the leader of a partition.
pub(crate) fn leads_followers(image: &Image, broker_id: i32) -> bool {
    let mut partitions = image.topics.indexed(Index::Broker(broker_id));
    partitions.any(|(_, _, partition)| partition.leader == broker_id && is_replicated(partition))
}

/// Removes the previous incarnation from its partitions. Its replicas stay eligible only after a clean restart.
pub(crate) fn end_incarnation(
    context: &Context<'_>,
    request: &BrokerRegistrationRequest,
    is_clean: bool,
) -> Vec<MetadataRecord> {
    let id = request.broker_id;
    let changes = change_partitions(context, Index::Broker(id), |_, partition| {
        let lacks_directory = is_offline(partition.directory_of(id), &request.log_dirs);
        // A broker does not create an eligible replica again, so the ISR could stay below its minimum.
        let is_replaceable = lacks_directory && partition.isr.iter().any(|other| *other != id);
        if is_replicated(partition) && (!is_clean || is_replaceable) {
            return partition.has_committed_records(id).then_some(Cause::UncleanShutdown(id));
        }

        let leaves = is_replicated(partition) || lacks_directory;
        (leaves && partition.isr.contains(&id)).then_some(Cause::Offline(id))
    });
    changes.collect()
}

/// Removes the registration of a broker. Its replicas stay assigned to it.
/// Its next registration counts as an unclean shutdown.
pub fn unregister_broker(
    context: &Context<'_>,
    request: &UnregisterBrokerRequest,
) -> Decision<UnregisterBrokerResponse> {
    let broker_id = request.broker_id;
    let cluster = &context.image.cluster;
    let unknown = || {
        ApiError::new(ErrorCode::BrokerIdNotRegistered, format!("Broker ID {broker_id} is not currently registered"))
    };
    let checked = witness::check_unregistration(context.image, broker_id);
    let broker = match checked.and_then(|()| cluster.broker(broker_id).ok_or_else(unknown)) {
        Ok(broker) => broker,
        Err(refusal) => {
            let error_code = refusal.code.code();
            let error_message = refusal.message;
            return Decision::unchanged(UnregisterBrokerResponse { error_code, error_message, ..Default::default() });
        }
    };

    let feature = cluster.is_witness(broker_id).then(|| witness::feature_record(cluster.witnesses().len() - 1));
    let cause = Cause::Offline(broker_id);
    let changes = change_partitions(context, Index::Broker(broker_id), |_, partition| {
        partition.has_committed_records(broker_id).then_some(cause)
    });
    let record = UnregisterBrokerRecord { broker_id, broker_epoch: broker.broker_epoch };
    let reply = UnregisterBrokerResponse { error_message: Some(String::new()), ..Default::default() };

    let mut unregistered = Draft::new(context);
    unregistered.add(|_| changes.chain([record.into()]).chain(feature).collect());
    unregistered.add(|context| zones::revise_partitions(context, cluster, broker_id));
    unregistered.finish(reply)
}

fn leave_isrs(context: &Context<'_>, broker_id: i32) -> impl Iterator<Item = MetadataRecord> {
    change_partitions(context, Index::Broker(broker_id), move |_, partition| {
        (is_replicated(partition) && partition.isr.contains(&broker_id)).then_some(Cause::Offline(broker_id))
    })
}
