//! Tables that get no rows, or hold compaction back. The brokers know the lake only through its group.

use std::collections::BTreeMap;

use protocol::view::GROUP_PREFIX;

use super::{Advice, Command, name, say};
use crate::{GroupPartition, LAKE_GROUP, MINUTE_MS, Problem, Sample};

/// The protocol of the group in which the running lake processes share the topics.
const PROTOCOL_TYPE: &str = "lake";
/// A working lake commits each minute by default.
const SILENCE_MS_MAX: i64 = 10 * MINUTE_MS;

impl Sample {
    /// Reports the first topic in which messages have waited for long, while the lake has committed nothing.
    pub(crate) fn stalled_table(&self) -> Option<Problem> {
        let group = self.groups.iter().find(|group| &*group.id == LAKE_GROUP)?;

        let is_stalled = |read: &GroupPartition| {
            let is_silent = read.committed_ms.is_some_and(|at_ms| at_ms < self.at_ms - SILENCE_MS_MAX);
            is_silent && read.lag.ms() > Some(SILENCE_MS_MAX)
        };
        let (read, _) = group.partitions().find(|(_, read)| is_stalled(read))?;
        Some(Problem::TableStalled { topic: read.topic.clone() })
    }

    /// Reports each table or view that holds compaction back. A running lake and a view get time for a commit.
    pub(crate) fn awaited_tables(&self) -> Vec<Problem> {
        let runs = self.groups.iter().any(|group| &*group.protocol_type == PROTOCOL_TYPE && !group.members.is_empty());
        let is_visible = |id: &String| self.groups.iter().any(|group| *group.id == **id);

        let mut problems = BTreeMap::new();
        for table in self.brokers.iter().flat_map(|broker| &broker.condition.awaited_tables) {
            if self.topic(&table.topic).is_none() {
                continue;
            }

            let is_view = table.group.as_ref().is_some_and(|group| group.starts_with(GROUP_PREFIX));
            let is_overdue = table.waited_ms > SILENCE_MS_MAX;
            if is_view && is_overdue {
                problems.insert(&table.topic, Problem::ViewHoldsCompaction { topic: table.topic.clone() });
            } else if !is_view && (!runs || is_overdue) {
                let table_group = table.group.clone().filter(is_visible);
                problems.insert(&table.topic, Problem::CompactionWaits { topic: table.topic.clone(), table_group });
            }
        }
        problems.into_values().collect()
    }
}

pub(super) fn stalled(topic: &str, connection: &[String]) -> Advice {
    Advice::new(say!("The table of {topic} gets no new rows", topic = name(topic)))
        .because(say!("Messages wait, but the lake does not run, or reports no progress."))
        .then(say!("Start `yeoul lake`. If it runs, its log has the reason."))
        .then(
            say!("If you no longer need the table, delete its offsets.")
                .run(delete_offsets(topic, LAKE_GROUP, connection)),
        )
}

pub(super) fn awaited(topic: &str, group: Option<&str>, connection: &[String]) -> Advice {
    let advice = Advice::new(say!("The table of {topic} holds compaction back", topic = name(topic)))
        .because(say!("The topic keeps its old values until the table has them, so it grows."))
        .then(say!("Start `yeoul lake`. If it runs, its log has the reason."))
        .then(say!("If you no longer need the table, turn it off.").run(disable(topic, connection)));
    let Some(group) = group else {
        return advice.then(say!("If a broker is down or runs an older version, start or upgrade it.")).then(say!(
            "If it is an upsert table, remove the topic's settings that ask for an append table: `yeoul.table.mode`, `yeoul.table.retention.ms`, `yeoul.table.partition.by` and `yeoul.table.maintenance`."
        ));
    };
    let delete = delete_offsets(topic, group, connection);
    advice.then(say!("If its lake had `--topics`, or now has another `--group`, delete its offsets.").run(delete))
}

/// Ends each wait of the topic's compaction.
pub(super) fn disable(topic: &str, connection: &[String]) -> Command {
    let alter = Command::new("configs", connection).flag("--alter").option("--topic", topic);
    alter.option("--add-config", "yeoul.table.enable=false")
}

fn delete_offsets(topic: &str, group: &str, connection: &[String]) -> Command {
    let delete = Command::new("consumer-groups", connection).flag("--delete-offsets");
    delete.option("--group", group).option("--topic", topic)
}
