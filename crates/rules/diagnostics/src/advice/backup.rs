//! The age of the backup.

use serde::{Deserialize, Serialize};

use super::{Advice, Sentence, Value, name, number, say, say_n};
use crate::{MINUTE_MS, PointStatus, Problem, Sample, Topic};

/// The backup of some partitions, such as those that the viewer may describe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    /// The number of backed-up partitions.
    pub partitions: usize,
    /// Those of them whose leader has reported no age.
    pub unknown_partitions: usize,
    /// The store has all messages that were committed this long ago. `None` if any partition is unknown.
    pub lag_ms: Option<i64>,
}

impl BackupStatus {
    /// An older backup is a problem. About a minute is normal.
    pub const LATE_MS: i64 = 10 * MINUTE_MS;

    /// Takes the age of each partition in milliseconds, if it is known. Returns `None` without partitions.
    pub fn of(lags: impl IntoIterator<Item = Option<i64>>) -> Option<BackupStatus> {
        let lags = Vec::from_iter(lags);
        if lags.is_empty() {
            return None;
        }

        let unknown_partitions = lags.iter().filter(|lag_ms| lag_ms.is_none()).count();
        let oldest_ms = lags.iter().flatten().copied().fold(0, i64::max);
        let lag_ms = (unknown_partitions == 0).then_some(oldest_ms);
        Some(BackupStatus { partitions: lags.len(), unknown_partitions, lag_ms })
    }

    /// Returns the figures as a sentence.
    pub fn summary(&self) -> Sentence {
        match self.lag_ms {
            Some(0) => say!("The backup is up to date."),
            Some(ms) => say!("The backup is {time} old.", time = Value::Duration(ms.max(1000))),
            None => say_n!(
                self.unknown_partitions,
                "The age of the backup is unknown for {n} partition. It waits for a leader, the store or its first copy.",
                "The age of the backup is unknown for {n} partitions. They wait for a leader, the store or their first copy."
            ),
        }
    }
}

impl PointStatus {
    /// Returns the age of the restore point, and the partition that delays it.
    pub fn summary(&self) -> Vec<Sentence> {
        let age = match self.age_ms {
            Some(ms) => say!("The restore point is {time} old.", time = Value::Duration(ms.max(1000))),
            None => say!("The age of the restore point is unknown."),
        };

        let mut sentences = vec![age];
        if self.is_partial {
            sentences.push(say!("It omits a partition, so a restore cannot reach one moment."));
        }
        if let Some((topic, partition)) = &self.delayed_by {
            let delay = say!(
                "Partition {partition} of {topic} delays it.",
                partition = number(*partition),
                topic = name(topic)
            );
            sentences.push(delay);
        }
        sentences
    }
}

impl Sample {
    /// Returns `None` if no topic is backed up.
    pub fn backup(&self) -> Option<BackupStatus> {
        BackupStatus::of(self.backup_lags().map(|(_, lag_ms)| lag_ms))
    }

    /// Returns the newest restore point. `None` if no broker reports one, and no topic is backed up.
    pub fn point(&self) -> Option<PointStatus> {
        let reported = self.brokers.iter().find_map(|broker| broker.condition.point.clone());
        reported.or_else(|| self.backup_lags().next().map(|_| PointStatus::default()))
    }

    /// Reports the topic with the oldest backup, if that is late. An unknown age does not count.
    pub(crate) fn late_backup(&self) -> Option<Problem> {
        let (lag_ms, topic) = self.backup_lags().filter_map(|(topic, lag_ms)| Some((lag_ms?, &topic.name))).max()?;
        (lag_ms > BackupStatus::LATE_MS).then(|| Problem::BackupLate { topic: topic.clone(), lag_ms })
    }

    /// Returns the topic and the age of the backup for each backed-up partition. The age is `None` if it is unknown.
    fn backup_lags(&self) -> impl Iterator<Item = (&Topic, Option<i64>)> {
        let topics = self.topics.iter().map(|topic| &**topic).filter(|topic| topic.is_backed_up);
        topics
            .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it.log.and_then(|log| log.backup_lag_ms))))
    }
}

pub(super) fn late(topic: &str, lag_ms: i64) -> Advice {
    Advice::new(say!("The backup of {topic} is {time} old", topic = name(topic), time = Value::Duration(lag_ms)))
        .because(say!("A loss of all disks would lose the newer messages."))
        .then(say!("Check the store, and the log of the leader."))
}
