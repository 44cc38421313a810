//! Copies the tables' offsets to a group. The usual tools then show their lag, and compaction can wait for them.
//! The lake never reads these offsets.

use std::collections::BTreeMap;

use client::{ClientError, Cluster, OffsetSpec};
use columns::commit_mark::{APPEND, APPEND_BY_PATTERN, UPSERT};
use columns::property::MODE;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use protocol::{ErrorCode, TopicPartition};
use tokio::time::sleep;
use tracing::{debug, warn};

use crate::topics::{DISCOVERY_INTERVAL, Workers};
use crate::worker::Handle;
use crate::worker::tables::check_cluster;

/// Later versions identify topics by id.
const COMMIT_BY_NAME_MAX: i16 = 9;

pub struct OffsetReporter {
    cluster: Cluster,
    group: String,
    append_mark: &'static str,
    /// The mark that this process has last committed, by topic.
    marks: BTreeMap<String, &'static str>,
}

impl OffsetReporter {
    pub fn new(cluster: Cluster, group: &str, has_pattern: bool) -> OffsetReporter {
        let append_mark = if has_pattern { APPEND_BY_PATTERN } else { APPEND };
        OffsetReporter { cluster, group: group.to_owned(), append_mark, marks: BTreeMap::new() }
    }

    /// Never returns.
    pub async fn run(&mut self, workers: &Workers) {
        let mut has_warned = false;
        loop {
            sleep(DISCOVERY_INTERVAL).await;
            let reported = self.report(&workers.all()).await;
            let group = &self.group;
            match reported {
                Ok(()) => {}
                Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) && !has_warned => {
                    has_warned = true;
                    warn!(
                        "`yeoul lag`, `yeoul status` and compaction cannot see the lag of the tables. An \
                         administrator can run `yeoul acls --add --allow-principal User:NAME --operation Read \
                         --group {group} --resource-pattern-type prefixed`"
                    );
                }
                Err(error) => debug!("cannot commit offsets for group {group}: {error}"),
            }
        }
    }

    /// Asks the group each time, because a late request of a former owner can overwrite its offsets.
    pub async fn report(&mut self, tables: &[Handle]) -> Result<(), ClientError> {
        if tables.is_empty() {
            return Ok(());
        }

        let known = self.cluster.group_offsets(&self.group).await?;
        let cluster_id = self.cluster.metadata(Some(&[]), false).await?.cluster_id.unwrap_or_default();
        let mut outcome = Ok(());
        // A restore fills a new cluster at the same address, and would take these offsets for a consumer's.
        for table in tables.iter().filter(|table| is_of_cluster(table, &cluster_id)) {
            let name = table.topic.name.as_str();
            let mark = if is_upsert(table) { UPSERT } else { self.append_mark };
            let mut offsets = committed_offsets(table);
            if offsets.is_empty() && known.keys().all(|it| *it.topic != *name) {
                // A topic that cannot answer has its own report.
                offsets = self.start_offsets(name).await.unwrap_or_default();
            } else if self.marks.get(name) == Some(&mark) {
                let known = |partition: &i32| known.get(&TopicPartition::new(name, *partition));
                offsets.retain(|(partition, offset)| known(partition).is_none_or(|it| it.offset != *offset));
            }
            outcome = outcome.and(self.commit(name, mark, offsets).await);
        }
        outcome
    }

    /// A table without a commit gets these, so that `yeoul status` sees its lag, and compaction waits from the start.
    async fn start_offsets(&mut self, topic: &str) -> Result<Vec<(i32, i64)>, ClientError> {
        let partitions = self.cluster.partitions(topic, false).await?;
        let wanted = partitions.iter().map(|it| (TopicPartition::new(topic, it.partition), OffsetSpec::Earliest));
        let found = self.cluster.list_offsets(wanted.collect(), false).await?.into_iter();
        Ok(found.filter_map(|(id, start)| Some((id.partition, start.ok()?.offset))).collect())
    }

    async fn commit(&mut self, topic: &str, mark: &'static str, offsets: Vec<(i32, i64)>) -> Result<(), ClientError> {
        if offsets.is_empty() {
            return Ok(());
        }

        let partition = |(partition_index, committed_offset)| OffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            committed_leader_epoch: -1,
            committed_metadata: Some(mark.to_owned()),
        };
        let partitions = offsets.into_iter().map(partition).collect();
        let topics = vec![OffsetCommitRequestTopic { name: topic.to_owned(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: self.group.clone(), topics, ..Default::default() };

        let code = |response: &OffsetCommitResponse| {
            let mut codes = response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
            codes.find(|code| *code != 0).unwrap_or(0)
        };
        let (_, response) =
            self.cluster.call_group_coordinator(&self.group, &request, COMMIT_BY_NAME_MAX, code).await?;
        if code(&response) != 0 {
            return Err(ClientError::refused(ErrorCode::from(code(&response))));
        }
        self.marks.insert(topic.to_owned(), mark);
        Ok(())
    }
}

fn is_of_cluster(table: &Handle, cluster_id: &str) -> bool {
    let status = table.status.borrow();
    status.records.as_ref().is_none_or(|version| check_cluster(&version.metadata, cluster_id).is_ok())
}

/// A table with a commit keeps its mode, whatever the settings say.
fn is_upsert(table: &Handle) -> bool {
    match table.status.borrow().records.as_ref().filter(|it| it.metadata.snapshot().is_some()) {
        Some(version) => version.metadata.properties.get(MODE).is_some_and(|mode| mode == "upsert"),
        None => table.control.borrow().settings.wants_upsert(None),
    }
}

/// Returns the next offset of each partition. Empty while the table fails, and before its first commit.
fn committed_offsets(table: &Handle) -> Vec<(i32, i64)> {
    let status = table.status.borrow();
    if status.problem.is_some() {
        return Vec::new();
    }
    let Some(snapshot) = status.records.as_ref().and_then(|it| it.metadata.snapshot()) else { return Vec::new() };
    let progress = &snapshot.summary.progress;
    if progress.topic_id != table.topic.id.to_string() {
        return Vec::new();
    }
    progress.partitions.iter().map(|(partition, position)| (*partition, position.offset)).collect()
}
