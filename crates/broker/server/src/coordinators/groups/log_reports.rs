//! Answers the [queries](LogQuery) of the group coordinators, which do not lead the partitions that their groups read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coordinator::{LogQuery, LogReport, LogState, Request};
use protocol::PartitionId;
use quota::Holder;
use tokio::time::timeout;

use super::Groups;
use super::log_offsets::{Bound, log_offsets};
use crate::node::{Node, topic_settings};
use crate::partitions::Partitions;

/// A member waits this long for the leaders, because librdkafka's timeout for a heartbeat is short.
const MEMBER_WAIT_MAX: Duration = Duration::from_millis(100);
/// The offsets that no request has caused count for this name in the memory for groups.
const HOLDER: &str = "the group coordinator";

type Logs = BTreeMap<PartitionId, LogState>;

/// Commits the ends of the empty partitions that a member has just received.
/// Call it before the response, so that the member's OffsetFetch finds them.
pub(crate) async fn start_member(
    node: &Node,
    local: &Partitions,
    groups: &Groups,
    (group_id, member_id): (&str, &str),
    holder: &Holder,
) {
    let Some(number) = groups.partition_of(group_id) else { return };
    let query = groups.peek(number, |state, live| state.unstarted_partitions(live, group_id, member_id));
    let Some(query) = query.flatten() else { return };

    // Without an answer, the coordinator asks again by itself.
    let logs = timeout(MEMBER_WAIT_MAX, read(node, local, std::slice::from_ref(&query))).await.unwrap_or_default();
    report(groups, query, Arc::new(logs), holder);
}

/// Asks each leader once for all queries.
pub(super) async fn answer(node: Arc<Node>, local: Arc<Partitions>, groups: Arc<Groups>, queries: Vec<LogQuery>) {
    let logs = Arc::new(read(&node, &local, &queries).await);
    let holder = Holder::from(HOLDER);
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
    let published = node.published();
    let image = &published.image;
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
        let settings = topic_settings(&published, &config, topic);
        retentions.insert(topic, if settings.cleanup_policy.delete { settings.retention_ms } else { None });
    }

    let mut logs = Logs::new();
    for (key @ (topic, _), id) in ids {
        if let (Some(Ok(start)), Some(Ok(end))) = (starts.get(&key), ends.get(&key)) {
            logs.insert(id, LogState { offsets: *start..*end, retention_ms: retentions[topic] });
        }
    }
    logs
}
