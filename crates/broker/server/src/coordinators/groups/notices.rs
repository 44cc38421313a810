//! Logs, counts and executes the notices of the group coordinators.

use std::sync::Arc;

use coordinator::Notice;

use crate::Broker;

/// Starts the task that receives the notices.
pub(crate) fn start(broker: &Arc<Broker>) {
    let (broker, mut stopping) = (Arc::clone(broker), broker.node.stopping.clone());
    tokio::spawn(async move {
        loop {
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => return,
                notices = broker.coordinators.groups.messages() => notices.into_iter().for_each(|(_, notice)| report(&broker, notice)),
            }
        }
    });
}

fn report(broker: &Arc<Broker>, notice: Notice) {
    match notice {
        Notice::Rebalance(group, group_type, rebalance) => {
            broker.meters.rebalances.note(group_type, rebalance.cause);
            let (protocol, cause) = (group_type.name(), rebalance.cause.name());
            tracing::info!(group = &*group, protocol, cause, "a group rebalances, because {rebalance}");
        }
        Notice::Withheld(group, 0) => tracing::info!(group = &*group, "a group gets its held partitions"),
        Notice::Withheld(group, partitions) => {
            tracing::info!(
                group = &*group,
                partitions,
                "the coordinator holds partitions, so that no member reads them"
            );
        }
        Notice::NoStartOffsets(group, topic) => tracing::warn!(
            group = &*group,
            topic = &*topic,
            hint = "raise yeoul.state.groups.bytes.max",
            "a group applies auto.offset.reset to new partitions, because the memory for groups is full"
        ),
        Notice::ShareState(change) => drop(super::share_state::start(broker, change)),
        Notice::TooLarge(group) => tracing::warn!(
            group = &*group,
            hint = "raise max.message.bytes of the topic __consumer_offsets, and restart a member",
            "a group keeps its old assignment, because it subscribes to more topics or partitions than a record can hold"
        ),
    }
}
