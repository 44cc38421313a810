//! Logs, counts and executes the notices of the group coordinators.

use std::sync::Arc;

use coordinator::{LogQuery, Notice};
use diagnostics::GroupIdCollision;
use text::shell_word;

use super::log_reports;
use crate::coordinators::Coordinators;
use crate::meters::Meters;
use crate::node::{Node, Phase};
use crate::partitions::Partitions;

/// Starts the task that receives the notices.
pub(crate) fn start(node: &Arc<Node>, meters: &Arc<Meters>, local: &Arc<Partitions>, coordinators: &Arc<Coordinators>) {
    let work = run(Arc::clone(node), Arc::clone(meters), Arc::clone(local), Arc::clone(coordinators));
    node.scheduler.spawn("group-notices", Phase::Broker, work);
}

async fn run(node: Arc<Node>, meters: Arc<Meters>, local: Arc<Partitions>, coordinators: Arc<Coordinators>) {
    loop {
        let mut queries = Vec::new();
        for (_, notice) in coordinators.groups.messages().await {
            report(&node, &meters, &coordinators, notice, &mut queries);
        }

        if !queries.is_empty() {
            log_reports::start_answers(&node, &local, &coordinators.groups, queries);
        }
    }
}

fn report(node: &Arc<Node>, meters: &Meters, coordinators: &Coordinators, notice: Notice, queries: &mut Vec<LogQuery>) {
    match notice {
        Notice::Rebalance(group, group_type, rebalance) => {
            meters.rebalances.note(group_type, rebalance.cause);
            let protocol = group_type.name();
            let cause = rebalance.cause.name();
            tracing::info!(group = &*group, protocol, cause, "a group rebalances, because {rebalance}");
        }
        Notice::DroppedOut(group, dropout) => meters.setbacks.lock().note_dropout(group, *dropout),
        Notice::Rewound(group, rewind) => meters.setbacks.lock().note_rewind(group, *rewind),
        Notice::Withheld(group, 0) => tracing::info!(group = &*group, "a group gets its withheld partitions"),
        Notice::Withheld(group, partitions) => {
            tracing::info!(
                group = &*group,
                partitions,
                "the coordinator withholds partitions, so that no member reads them"
            );
        }
        Notice::Skipped(group, topic, partition, offset) => {
            tracing::info!(group = &*group, topic = &*topic, partition, offset, "a group skips records");
        }
        Notice::NoStartOffsets(group, topic) => tracing::warn!(
            group = &*group,
            topic = &*topic,
            hint = "raise yeoul.state.groups.bytes.max",
            "a group applies auto.offset.reset to new or empty partitions, because the memory for groups is full"
        ),
        Notice::NeedsLogs(query) => queries.push(query),
        Notice::ShareState(change) => drop(super::share_state::start(node, coordinators, change)),
        Notice::Collision(group, collision) => report_collision(&group, &collision),
        Notice::Separated(group) => tracing::info!(group = &*group, "a group no longer shows a second application"),
        Notice::Denied(group, client, denial) => tracing::warn!(
            group,
            hint = "give the client another group.id, or admit it with `yeoul groups reserve`",
            "the coordinator rejected {client}, because {denial}"
        ),
        Notice::TooLarge(group) => tracing::warn!(
            group = &*group,
            hint = "raise max.message.bytes of the topic __consumer_offsets, and restart a member",
            "a group keeps its old assignment, because it subscribes to more topics or partitions than a record can hold"
        ),
    }
}

fn report_collision(group: &str, collision: &GroupIdCollision) {
    let GroupIdCollision { rule, evidence, first, second, .. } = collision;
    let describe = format!("yeoul groups describe --bootstrap-server BROKER --group={}", shell_word(group));
    let hint = format!(
        "give {} its own group.id. `{describe}` shows the commands that copy the offsets (--from-group) and reserve the name (--reserve)",
        second.label()
    );
    if collision.is_warning {
        tracing::warn!(group, rule, hint, "two applications share a group: {first} and {second}. {evidence}");
    } else {
        tracing::info!(group, "the members of a group can be two applications: {first} and {second}. {evidence}");
    }
}
