//! Logs, counts and executes the notices of the group coordinators.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::{Cause, GroupType, Notice};
use host::threads::Mutex;

use crate::Broker;

/// The number of rebalances that the coordinators of this broker have started.
#[derive(Default)]
pub(crate) struct RebalanceCounts(Mutex<BTreeMap<(GroupType, Cause), u64>>);

impl RebalanceCounts {
    pub(crate) fn of(&self, group_type: GroupType, cause: Cause) -> u64 {
        self.0.lock().get(&(group_type, cause)).copied().unwrap_or(0)
    }
}

/// Starts the task that receives the notices.
pub(crate) fn start(broker: &Arc<Broker>) {
    let (broker, mut stopping) = (Arc::clone(broker), broker.node.stopping.clone());
    tokio::spawn(async move {
        loop {
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => return,
                notices = broker.groups.messages() => notices.into_iter().for_each(|(_, notice)| report(&broker, notice)),
            }
        }
    });
}

fn report(broker: &Arc<Broker>, notice: Notice) {
    match notice {
        Notice::Rebalance(group, group_type, rebalance) => {
            *broker.meters.rebalances.0.lock().entry((group_type, rebalance.cause)).or_default() += 1;
            let (protocol, cause) = (group_type.name(), rebalance.cause.name());
            tracing::info!(group = &*group, protocol, cause, "a group rebalances, because {rebalance}");
        }
        Notice::ShareState(change) => drop(super::share_state::start(broker, change)),
        Notice::TooLarge(group) => tracing::warn!(
            group = &*group,
            hint = "raise max.message.bytes of the topic __consumer_offsets, and restart a member",
            "a group keeps its old assignment, because it subscribes to more topics or partitions than a record can hold"
        ),
    }
}
