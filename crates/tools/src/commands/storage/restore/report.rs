//! The report of a restore: the restored ends, and the missing data. Receipts in the store have the same fields, so
//! only the output converts their names to camel case.

use std::collections::BTreeSet;
use std::io::Write;

use config::keys::topic::{REMOTE_LOG_COPY_DISABLE, YEOUL_BACKUP_ENABLE};
use metadata::{Image, ResourceType, Topic};
use protocol::messages::TierGroup;
use serde::{Deserialize, Serialize};
use serde_json::json;
use text::escaped;

use super::retention;
use super::source::Source;
use super::steps::Step;
use crate::terminal::failure::Failure;
use crate::terminal::output::Print;
use crate::terminal::table::{Output, Table, with_camel_case};
use crate::terminal::units::{counted, size};

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Report {
    cluster_id: String,
    backup_id: String,
    backup_time_ms: i64,
    /// The time of the point at which the records end. `None` if they are the newest ones.
    pub(super) moment_ms: Option<i64>,
    /// The partitions that miss that moment. They fail the command, unless the operator accepts it.
    #[serde(default)]
    pub(super) off_moment: Vec<String>,
    executed: bool,
    pub(super) topics: usize,
    pub(super) acls: usize,
    pub(super) groups: usize,
    #[serde(default)]
    pub(super) share_groups: usize,
    erasures: usize,
    /// `None` without a backup of the registry.
    pub(super) schemas: Option<usize>,
    /// The subjects that a topic has received with its new name.
    #[serde(skip)]
    pub(super) subjects: BTreeSet<String>,
    pub(super) partitions: Vec<PartitionEnd>,
    empty_topics: BTreeSet<String>,
    pub(super) missing: Vec<String>,
    /// What the operator must solve before a repetition.
    pub(super) problems: Vec<String>,
    /// The part of `missing` that fails the command, unless the operator accepts it.
    #[serde(default)]
    losses: Vec<String>,
    #[serde(default)]
    pub(super) warnings: Vec<String>,
    #[serde(default)]
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct PartitionEnd {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) start_offset: i64,
    /// Exclusive. The markers that end the open transactions follow it.
    pub(super) end_offset: i64,
    pub(super) bytes: i64,
    pub(super) last_upload_ms: Option<i64>,
    /// The offset that the uploads had reached.
    #[serde(default)]
    pub(super) stored_end: i64,
    /// The time of the point at which the partition ends. `None` if it has its newest records.
    pub(super) moment_ms: Option<i64>,
    /// Whether the copy was damaged or unfinished.
    #[serde(default)]
    pub(super) is_damaged: bool,
    /// The retention of the restored topic. `None` means no limit.
    pub(super) retention_ms: Option<i64>,
    /// Whether that retention deletes records at once.
    #[serde(default)]
    pub(super) has_expired_records: bool,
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

    pub(super) fn print(&self, output: Output, accepts_loss: bool, out: &mut impl Write) -> Result<(), Failure> {
        match output {
            Output::Json => writeln!(out, "{}", with_camel_case(json!(self)))?,
            Output::Text => out.write_text(self.text() + &warnings_text(&self.warnings) + &self.steps_text())?,
        }
        let shortfalls = Vec::from_iter(self.losses_text().into_iter().chain(self.off_moment_text()));
        if self.problems.is_empty() && !shortfalls.is_empty() && !accepts_loss {
            return Err(Failure::Failed(shortfalls.join("\n")));
        }
        let title = match self.executed {
            _ if self.problems.is_empty() => return Ok(()),
            true => "The restore is incomplete. Solve these problems, and repeat the command:",
            false => "The backup has problems:",
        };
        Err(Failure::Failed(format!("{title}\n  {}", indented(&self.problems))))
    }

    fn losses_text(&self) -> Option<String> {
        let remedy = match self.executed {
            true => "All else is restored. With --accept-data-loss, this counts as a success",
            false => "Set `yeoul.backup.enable=true` for the cluster, and `false` for each topic that needs no copy",
        };
        (!self.losses.is_empty()).then(|| format!("The backup lacks:\n  {}\n{remedy}", indented(&self.losses)))
    }

    fn off_moment_text(&self) -> Option<String> {
        let remedy = match self.executed {
            true => "They have their newest state. Follow the steps. With --accept-data-loss, this counts as a success",
            false => "A restore would take their newest state. `yeoul backup` shows what delays the restore point",
        };
        let partitions = self.off_moment.join("\n  ");
        (!partitions.is_empty())
            .then(|| format!("These partitions cannot return to one moment:\n  {partitions}\n{remedy}"))
    }

    fn moment_text(&self) -> String {
        let moment = self.moment_ms.map_or_else(|| "none".to_owned(), exact_time);
        match self.off_moment.is_empty() || self.moment_ms.is_none() {
            true => moment,
            false => format!("{moment}, except for {}", self.off_moment.join(", ")),
        }
    }

    pub(super) fn steps_text(&self) -> String {
        let title = match self.executed {
            _ if self.steps.is_empty() => "",
            true => "\nBefore the clients start:\n",
            false => "\nAfter a restore, and only in the new cluster:\n",
        };
        let mut text = title.to_owned();
        for (number, step) in (1..).zip(&self.steps) {
            text += &format!("  {number}. {}\n", escaped(&step.text));
            text.extend(step.commands.iter().map(|command| format!("       {command}\n")));
        }
        text
    }

    fn text(&self) -> String {
        let counts = [(self.topics, "topic"), (self.groups, "group"), (self.acls, "ACL"), (self.erasures, "erasure")];
        let counts = counts.into_iter().chain(self.schemas.map(|count| (count, "schema")));
        let counts = counts.chain((self.share_groups > 0).then_some((self.share_groups, "share group")));
        format!(
            "Backup {} of cluster {}, written {}\nMoment: {}\n\n{}\nMissing:\n  {}\n\n{} {}.\n",
            self.backup_id,
            self.cluster_id,
            time(self.backup_time_ms),
            self.moment_text(),
            ends_table(&self.partitions).text(),
            indented(&self.missing),
            if self.executed { "Restored" } else { "Nothing was changed. The backup has" },
            Vec::from_iter(counts.map(|(count, noun)| counted(count, noun))).join(", ")
        )
    }
}

pub(super) fn warnings_text(warnings: &[String]) -> String {
    warnings.iter().map(|warning| format!("Warning: {}\n", escaped(warning))).collect()
}

/// Joins the items of a list, each on its own line. The caller indents the first.
pub(super) fn indented(items: &[String]) -> String {
    Vec::from_iter(items.iter().map(|item| escaped(item))).join("\n  ")
}

pub(super) fn ends_table(ends: &[PartitionEnd]) -> Table {
    let mut table = Table::new(&["Topic", "Partition", "Start", "End", "Size", "LastUpload"]);
    for it in ends {
        let bytes = json!(size(it.bytes as u64));
        let uploaded = json!(it.last_upload_ms.map(time));
        let start = json!(it.start_offset);
        let end = json!(it.end_offset);
        table.add([json!(it.topic), json!(it.partition), start, end, bytes, uploaded]);
    }
    table
}

pub(super) fn time(ms: i64) -> String {
    chrono::DateTime::from_timestamp_millis(ms).unwrap_or_default().to_rfc3339_opts(chrono::SecondsFormat::Secs, true)
}

/// Like [`time`], with milliseconds.
pub(super) fn exact_time(ms: i64) -> String {
    chrono::DateTime::from_timestamp_millis(ms).unwrap_or_default().to_rfc3339_opts(chrono::SecondsFormat::Millis, true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_misses_the_moment_fails_the_command_unless_the_operator_accepts_it() {
        let report = Report { moment_ms: Some(1), off_moment: vec!["orders-3".to_owned()], ..Report::default() };
        let print = |accepts_loss| report.print(Output::Text, accepts_loss, &mut Vec::<u8>::new());
        assert!(print(false).is_err_and(|failure| failure.into_reason().contains("orders-3")));
        assert!(print(true).is_ok());
    }

    #[test]
    fn the_output_has_camel_case_keys_and_a_receipt_keeps_its_own() {
        let report = Report { moment_ms: Some(1), ..Report::default() };
        let mut out = Vec::new();
        report.print(Output::Json, false, &mut out).unwrap();
        let printed = String::from_utf8(out).unwrap();
        assert!(printed.contains(r#""momentMs":1"#) && !printed.contains('_'), "{printed}");
        assert_eq!(json!(report)["moment_ms"], 1);
    }

    #[test]
    fn the_password_of_a_present_user_is_not_missing() {
        let missing = ["the password of user admin", "the password of user admin2", "the state of share groups"];
        let mut report = Report { missing: missing.map(str::to_owned).into(), ..Report::default() };
        report.note_present_users(&["admin".to_owned()]);
        assert_eq!(report.missing, missing[1..]);
    }
}
