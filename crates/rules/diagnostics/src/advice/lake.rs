//! Tables that get no rows. The brokers know the lake only through its group.

use super::{Advice, Command, name, say};
use crate::{GroupPartition, MINUTE_MS, Problem, Sample};

/// The default of `yeoul lake --group`.
const GROUP: &str = "yeoul-lake";
/// A working lake commits each minute by default.
const SILENCE_MS_MAX: i64 = 10 * MINUTE_MS;

impl Sample {
    /// Reports the first topic in which messages have waited for long, while the lake has committed nothing.
    pub(crate) fn stalled_table(&self) -> Option<Problem> {
        let group = self.groups.iter().find(|group| &*group.id == GROUP)?;

        let is_stalled = |read: &GroupPartition| {
            let is_silent = read.committed_ms.is_some_and(|at_ms| at_ms < self.at_ms - SILENCE_MS_MAX);
            is_silent && read.lag.ms() > Some(SILENCE_MS_MAX)
        };
        let (read, _) = group.partitions().find(|(_, read)| is_stalled(read))?;
        Some(Problem::TableStalled { topic: read.topic.clone() })
    }
}

pub(super) fn stalled(topic: &str, connection: &[String]) -> Advice {
    let delete = Command::new("consumer-groups", connection).flag("--delete-offsets");
    let delete = delete.option("--group", GROUP).option("--topic", topic);

    Advice::new(say!("The table of {topic} gets no new rows", topic = name(topic)))
        .because(say!("Messages wait, but the lake does not run, or reports no progress."))
        .then(say!("Start `yeoul lake`. If it runs, its log has the reason."))
        .then(say!("If you no longer need the table, delete its offsets.").run(delete))
}
