//! Answers the [queries](LogQuery) of the group coordinators, which do not lead the partitions that their groups read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coordinator::{LogQuery, LogReport, LogState, Request};
use metadata::Image;
use protocol::{ErrorCode, PartitionId};
use quota::Holder;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Groups;
use super::log_offsets::{Bound, log_offsets};
use crate::node::long_work::join_many;
use crate::node::{Node, Phase, topic_settings};
use crate::partitions::Partitions;

/// A member waits this long for the leaders, because librdkafka's timeout for a heartbeat is short.
const MEMBER_WAIT_MAX: Duration = Duration::from_millis(100);
/// The offsets that no request has caused count for this name in the memory for groups.
const HOLDER: &str = "the group coordinator";
const TASK: &str = "group-log-reports";

type Logs = BTreeMap<PartitionId, LogState>;

/// Commits the ends of the empty partitions that a member has just received.
/// Call it before the response, so that the member's OffsetFetch finds them.
pub(crate) async fn start_member(
    node: &Arc<Node>,
    local: &Arc<Partitions>,
    groups: &Arc<Groups>,
    (group_id, member_id): (&str, &str),
    holder: &Holder,
) {
    let Some(number) = groups.partition_of(group_id) else { return };
    let query = groups.peek(number, |state, live| state.unstarted_partitions(live, group_id, member_id));
    let Some(query) = query.flatten() else { return };

    // Each leader has its own task. So a late answer still counts, and delays no other.
    let mut ends = Vec::new();
    for part in split_by_leader(&query, &node.quorum.image().image) {
        let (running, end) = oneshot::channel::<()>();
        let work = answer(Arc::clone(node), Arc::clone(local), Arc::clone(groups), vec![part], holder.clone());
        node.scheduler.spawn(TASK, Phase::Broker, async move {
            work.await;
            drop(running);
        });
        ends.push(end);
    }
    drop(timeout(MEMBER_WAIT_MAX, join_many(ends)).await);
}

fn split_by_leader(query: &LogQuery, image: &Image) -> Vec<LogQuery> {
    let mut by_leader = BTreeMap::<_, Vec<PartitionId>>::new();
    for id in &query.partitions {
        by_leader.entry(metadata_of(*id, image).map(|partition| partition.leader)).or_default().push(*id);
    }
    by_leader.into_values().map(|partitions| query.for_partitions(partitions)).collect()
}

fn metadata_of(id: PartitionId, image: &Image) -> Option<&Arc<metadata::Partition>> {
    image.topics.by_id(id.topic_id)?.partition(id.partition)
}

/// Answers the queries of the coordinators in the background.
pub(super) fn start_answers(node: &Arc<Node>, local: &Arc<Partitions>, groups: &Arc<Groups>, queries: Vec<LogQuery>) {
    let work = answer(Arc::clone(node), Arc::clone(local), Arc::clone(groups), queries, Holder::from(HOLDER));
    node.scheduler.spawn(TASK, Phase::Broker, work);
}

/// Asks each leader once for all queries.
async fn answer(node: Arc<Node>, local: Arc<Partitions>, groups: Arc<Groups>, queries: Vec<LogQuery>, holder: Holder) {
    let logs = Arc::new(read(&node, &local, &queries).await);
    for query in queries {
        report(&groups, query, Arc::clone(&logs), &holder);
        tokio::task::yield_now().await;
    }
}

/// Each report can free memory, so the next one checks the table again.
fn report(groups: &Groups, query: LogQuery, logs: Arc<Logs>, holder: &Holder) {
    let report = LogReport { query, logs, is_table_half_full: groups.is_table_half_full() };
    drop(groups.request_for(Some(holder), Request::LogsFound(report)));
}

async fn read(node: &Node, local: &Partitions, queries: &[LogQuery]) -> Logs {
    // The coordinator knows a new topic before this broker publishes it.
    let committed = node.quorum.image();
    let image = &committed.image;
    let mut ids = BTreeMap::new();
    for id in queries.iter().flat_map(|query| &query.partitions) {
        if let Some(topic) = image.topics.by_id(id.topic_id) {
            ids.insert((&*topic.name, id.partition), *id);
        }
    }

    // In this order, equal offsets prove that the log was empty, even if records arrive or expire meanwhile.
    let starts = log_offsets(node, local, image, ids.keys().copied().collect(), Bound::Start).await;
    let ends = log_offsets(node, local, image, ids.keys().copied().collect(), Bound::End).await;

    let config = node.config();
    let mut retentions = BTreeMap::new();
    for topic in BTreeSet::from_iter(ids.keys().map(|(topic, _)| *topic)) {
        let settings = topic_settings(&committed, &config, topic);
        retentions.insert(topic, if settings.cleanup_policy.delete { settings.retention_ms } else { None });
    }

    let mut logs = Logs::new();
    for (key @ (topic, _), id) in ids {
        let has_first_leader = metadata_of(id, image).is_some_and(|partition| partition.leader_epoch == 0);
        let offsets = match (starts.get(&key), ends.get(&key)) {
            (Some(Ok(start)), Some(Ok(end))) => *start..*end,
            // The first leader is still creating the log, so nobody has written to it.
            (Some(Err(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)), _) if has_first_leader => 0..0,
            _ => continue,
        };
        logs.insert(id, LogState { offsets, retention_ms: retentions[topic] });
    }
    logs
}
