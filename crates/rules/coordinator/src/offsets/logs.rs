//! The rules for offsets that depend on the logs of other brokers.
//!
//! The coordinator sends a [`LogQuery`]. The broker asks the leaders, and returns a [`LogReport`]. The group can change
//! meanwhile, so each rule checks its conditions again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use protocol::PartitionId;

use crate::catalog::Catalog;
use crate::context::Context;
use crate::{GroupCoordinatorState, LiveGroups, Notice, Reply};

/// The rule that needs the logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Commit the end of each empty partition.
    Start,
    /// Remove the offsets that protect no record.
    Expire,
}

/// Asks for the state of some partitions of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogQuery {
    pub(crate) group_id: Arc<str>,
    pub(super) purpose: Purpose,
    /// The partitions. Those of one topic are adjacent.
    pub partitions: Vec<PartitionId>,
}

/// A partition at its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogState {
    /// From the log start offset to the high watermark.
    pub offsets: Range<i64>,
    /// `retention.ms` of the topic. `None` if it does not delete by age.
    pub retention_ms: Option<i64>,
}

/// The answer to a [`LogQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogReport {
    /// The query.
    pub query: LogQuery,
    /// Omits the partitions whose leader has not answered. Several reports can share the map.
    pub logs: Arc<BTreeMap<PartitionId, LogState>>,
    /// Whether groups use at least half of `yeoul.state.groups.bytes.max`.
    pub is_table_half_full: bool,
}

impl LogQuery {
    /// Omits unknown partitions. Returns `None` if no other is left.
    pub(super) fn new<'a>(
        group_id: &str,
        purpose: Purpose,
        partitions: impl Iterator<Item = (&'a str, i32)>,
        catalog: &Catalog,
    ) -> Option<LogQuery> {
        let partitions = Vec::from_iter(partitions.filter_map(|(topic, number)| catalog.partition_id(topic, number)));
        (!partitions.is_empty()).then(|| LogQuery { group_id: group_id.into(), purpose, partitions })
    }

    /// Returns the same query for some of its partitions.
    #[must_use]
    pub fn for_partitions(&self, partitions: Vec<PartitionId>) -> LogQuery {
        LogQuery { group_id: Arc::clone(&self.group_id), purpose: self.purpose, partitions }
    }
}

impl LogReport {
    pub(super) fn log(&self, topic: &str, partition: i32, catalog: &Catalog) -> Option<&LogState> {
        self.logs.get(&catalog.partition_id(topic, partition)?)
    }
}

impl Context<'_> {
    pub(super) fn ask_for_logs(&mut self, query: Option<LogQuery>) {
        if let Some(query) = query {
            self.decision.send(Notice::NeedsLogs(query));
        }
    }
}

impl GroupCoordinatorState {
    /// Handles a [`Request::LogsFound`](crate::Request::LogsFound).
    pub(crate) fn apply_report(&self, live: &mut LiveGroups, report: &LogReport, context: &mut Context) -> Reply {
        match report.query.purpose {
            Purpose::Start => live.start_empty_partitions(report, context),
            Purpose::Expire => self.expire_reported(live, report, context),
        }
        Reply::LogsFound
    }
}
