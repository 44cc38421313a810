//! The report of a restore: the restored ends, and the missing data. Receipts in the store have the same fields, so
//! only the output converts their names to camel case.

use std::collections::BTreeSet;

use config::keys::topic::{REMOTE_LOG_COPY_DISABLE, YEOUL_BACKUP_ENABLE};
use metadata::{Image, ResourceType, Topic};
use protocol::messages::TierGroup;
use serde::{Deserialize, Serialize};

use super::retention;
use super::source::Source;
use super::steps::Step;

/// The outcome of a restore or a dry run.
#[derive(Clone, Default, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names of the other fields say enough")]
pub struct Report {
    pub cluster_id: String,
    pub backup_id: String,
    pub backup_time_ms: i64,
    /// The time of the point at which the records end. `None` if they are the newest ones.
    pub moment_ms: Option<i64>,
    /// The partitions that miss that moment. They fail the command, unless the operator accepts it.
    #[serde(default)]
    pub off_moment: Vec<String>,
    pub executed: bool,
    /// Whether an earlier run has written this report, so that nothing has changed.
    #[serde(skip)]
    pub is_repetition: bool,
    pub topics: usize,
    pub acls: usize,
    pub groups: usize,
    #[serde(default)]
    pub share_groups: usize,
    pub erasures: usize,
    /// `None` without a backup of the registry.
    pub schemas: Option<usize>,
    /// The subjects that a topic has received with its new name.
    #[serde(skip)]
    pub subjects: BTreeSet<String>,
    pub partitions: Vec<PartitionEnd>,
    pub empty_topics: BTreeSet<String>,
    pub missing: Vec<String>,
    /// What the operator must solve before a repetition.
    pub problems: Vec<String>,
    /// The part of `missing` that fails the command, unless the operator accepts it.
    #[serde(default)]
    pub losses: Vec<String>,
    #[serde(default)]
    pub warnings: Vec<String>,
    #[serde(default)]
    pub steps: Vec<Step>,
}

/// The restored range of a partition.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names of the other fields say enough")]
pub struct PartitionEnd {
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    /// Exclusive. The markers that end the open transactions follow it.
    pub end_offset: i64,
    pub bytes: i64,
    pub last_upload_ms: Option<i64>,
    /// The offset that the uploads had reached.
    #[serde(default)]
    pub stored_end: i64,
    /// The time of the point at which the partition ends. `None` if it has its newest records.
    pub moment_ms: Option<i64>,
    /// Whether the copy was damaged or unfinished.
    #[serde(default)]
    pub is_damaged: bool,
    /// The retention of the restored topic. `None` means no limit.
    pub retention_ms: Option<i64>,
    /// Whether that retention deletes records at once.
    #[serde(default)]
    pub has_expired_records: bool,
}

impl PartitionEnd {
    /// Returns the offset below which the restore has copied each record, or has reported damage.
    pub(super) fn seen_end(&self) -> i64 {
        if self.is_damaged { self.stored_end } else { self.end_offset }
    }
}

impl Report {
    pub(super) fn of(source: &Source, executed: bool, is_newest: bool) -> Report {
        let Source { cluster_id, id, backup, image, point, .. } = source;
        let later = if point.is_some() && !is_newest { "moment" } else { "last upload" };
        let share_state = if point.is_some() { "share groups beyond their start offsets" } else { "share groups" };
        let mut missing = vec![format!("the records and the group offsets after the {later}")];
        let states = [("__share_group_state", share_state), ("__transaction_state", "transactional ids")];
        let states = states.iter().filter(|(topic, _)| image.topics.by_name(topic).is_some());
        missing.extend(states.map(|(_, what)| format!("the state of {what}")));
        let brokers = image.configs.of_type(ResourceType::BROKER).filter(|it| !it.name.is_empty());
        missing.extend(brokers.map(|it| format!("the dynamic settings of broker {}", it.name)));
        missing.extend(source.left_copies().map(|kept| format!("the kept copy of topic `{}`", kept.name)));
        let tables = image.configs.of_type(ResourceType::TABLE);
        missing.extend(tables.map(|it| format!("the registration of table `{}`, until its lake runs again", it.name)));
        if image.erasures.iter().any(|it| image.tiers.generation(it.request.topic_id).is_none()) {
            missing.push("the receipts of erasures in deleted topics, and in topics without a copy".to_owned());
        }
        missing.extend(backup.omitted.iter().cloned());
        let cluster_id = cluster_id.clone();
        let backup_id = id.to_string();
        let acls = image.security.acls().count();
        Report { cluster_id, backup_id, backup_time_ms: backup.time_ms, executed, acls, missing, ..Report::default() }
    }

    pub(super) fn add_topic(&mut self, source: &Source, topic: &Topic, ends: Vec<PartitionEnd>) {
        if ends.is_empty() {
            let records = format!("the records of topic `{}`, which had no backup and no tier", topic.name);
            // A topic that was excluded from the backup on purpose is missing, but no loss.
            let is_excluded = source.image.configs.of_topic(&topic.name).get(YEOUL_BACKUP_ENABLE) == Some(false);
            if is_excluded {
                self.missing.push(records)
            } else {
                self.add_loss(records)
            }
            self.empty_topics.insert(topic.name.to_string());
        }

        if !ends.is_empty() && source.image.configs.of_topic(&topic.name).get(REMOTE_LOG_COPY_DISABLE) == Some(true) {
            self.missing
                .push(format!("the records of topic `{}` since `{REMOTE_LOG_COPY_DISABLE}` was set", topic.name));
        }
        if source.image.tiers.is_backed_up(topic.id) && ends.iter().any(|it| it.is_damaged) {
            let effect = "If it is compacted, it can lack keys, and have old values or deleted keys";
            self.missing.push(format!("a part of topic `{}`. {effect}", topic.name));
        }

        self.topics += 1;
        self.erasures += source.erasures(topic).count();
        self.partitions.extend(ends);
    }

    /// These users have a password in the new cluster, so it is not missing.
    pub(super) fn note_present_users(&mut self, users: &[String]) {
        let is_present = |user: &str| users.iter().any(|it| it == user);
        self.missing.retain(|it| !it.strip_prefix(tier::backup::OMITTED_PASSWORD).is_some_and(is_present));
    }

    pub(super) fn warn_of_retention(&mut self) {
        self.warnings.extend(retention::warning(&self.partitions, "restore into an empty cluster"));
    }

    /// Returns the partitions that do not end at a moment. An earlier run can have used another point.
    pub(super) fn partitions_off(&self, moment_ms: Option<i64>) -> Vec<String> {
        let ends = self.partitions.iter().filter(|it| moment_ms.is_none() || it.moment_ms != moment_ms);
        ends.map(|it| format!("{}-{}", it.topic, it.partition)).collect()
    }

    /// Returns the time of the last upload among the partitions that have records after the moment.
    pub(super) fn last_dropped_upload_ms(&self) -> Option<i64> {
        let shortened = self.partitions.iter().filter(|it| it.moment_ms.is_some() && it.end_offset < it.stored_end);
        shortened.filter_map(|it| it.last_upload_ms).max()
    }

    pub(super) fn is_at_moment(&self) -> bool {
        self.moment_ms.is_some() && self.off_moment.is_empty()
    }

    fn add_loss(&mut self, loss: String) {
        self.missing.push(loss.clone());
        self.losses.push(loss);
    }

    pub(super) fn add_registry(&mut self, topic: &Topic) {
        self.topics += 1;
        if self.schemas.is_none() {
            self.missing.push(format!("the schemas: the store has no backup of topic `{}`", topic.name));
        }
    }

    /// Keeps a group's offsets in the restored topics, and limits them to the ends. Otherwise it would skip new
    /// records. The partitions must be sorted.
    pub(super) fn limit(&self, mut group: TierGroup, image: &Image) -> TierGroup {
        group.offsets.retain_mut(|it| {
            let topic =
                image.topics.by_name(&it.topic).filter(|topic| it.topic_id.is_zero() || it.topic_id == topic.id);
            match self.partitions.binary_search_by_key(&(&it.topic, it.partition), |end| (&end.topic, end.partition)) {
                _ if it.offset < 0 || topic.and_then(|topic| topic.partition(it.partition)).is_none() => return false,
                Ok(index) => {
                    let end = &self.partitions[index];
                    it.offset = it.offset.max(end.start_offset).min(end.end_offset);
                }
                Err(_) if self.empty_topics.contains(&it.topic) => it.offset = 0,
                Err(_) => return false,
            }
            true
        });
        group
    }
}

/// Formats milliseconds since 1970 as RFC 3339, in whole seconds.
pub fn time(ms: i64) -> String {
    chrono::DateTime::from_timestamp_millis(ms).unwrap_or_default().to_rfc3339_opts(chrono::SecondsFormat::Secs, true)
}

/// Like [`time`], with milliseconds.
pub fn exact_time(ms: i64) -> String {
    chrono::DateTime::from_timestamp_millis(ms).unwrap_or_default().to_rfc3339_opts(chrono::SecondsFormat::Millis, true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_of_a_present_user_is_not_missing() {
        let missing = ["the password of user admin", "the password of user admin2", "the state of share groups"];
        let mut report = Report { missing: missing.map(str::to_owned).into(), ..Report::default() };
        report.note_present_users(&["admin".to_owned()]);
        assert_eq!(report.missing, missing[1..]);
    }
}
