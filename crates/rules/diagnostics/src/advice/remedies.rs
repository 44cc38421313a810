//! The steps with commands, which several causes share.

use std::sync::Arc;

use super::{Action, Case, Command, Page, Step, Value, count, name, number, say, topic};
use crate::capacity::HEADROOM;
use crate::{GroupType, Quota, RewoundPartition, TOPIC_NAME_BYTES_MAX};

/// A growth cannot be undone. A larger factor means that the members are broken, and not that partitions are missing.
const GROWTH_FACTOR_MAX: usize = 16;

impl Case<'_> {
    /// Returns the steps that show and skip the record at an offset.
    /// The target is an offset, so a second call skips nothing more.
    pub(super) fn skip_record(self, read: &Arc<str>, partition: i32, offset: i64) -> Vec<Step> {
        let url = Value::Link(Page::Messages(Arc::clone(read), partition, Some(offset)));
        let consume = Command::on_topic("consume", read, self.connection).option("--partition", partition);
        let look = say!(
            "Look at [the record](url). If the consumer commits batches, the failing record can also be a later record of the batch:",
            url = url
        );

        let saved = skipped_topic(read);
        let next = offset.saturating_add(1);
        let is_committed = self
            .group
            .partitions()
            .any(|(of, it)| of.topic == *read && it.partition == partition && it.committed_offset == Some(offset));
        let skip = if self.has_plain_consumers() {
            let command = self.on_group("skip").option("--topic", format!("{read}:{partition}"));
            say!(
                "If the consumer cannot process the record, skip it. The group keeps running, and topic {saved} gets a copy:",
                saved = name(&saved)
            )
            .preview(command.option("--to-offset", next).option("--save-to", &saved))
            .offering(is_committed.then(|| Action::Skip(Arc::clone(read), partition, offset)))
        } else {
            say!("If the consumer cannot process the record, stop all members, and skip it:")
                .preview(self.reset(read, &[partition]).option("--to-offset", next))
        };

        vec![look.run(consume.option("--offset", offset).option("--max-messages", 1)), skip]
    }

    pub(super) fn skip_backlog(self, read: &Arc<str>) -> Option<Step> {
        if !self.has_plain_consumers() || self.group.members.is_empty() {
            return None;
        }

        let saved = derived_topic(read, "backlog");
        let command = self.on_group("skip").option("--topic", read).flag("--to-latest").option("--save-to", &saved);
        let text = say!(
            "If new messages matter more than the order, move the backlog to topic {saved}, and process it later:",
            saved = name(&saved)
        );
        Some(text.preview(command))
    }

    /// Starts a reset of some partitions. The caller adds the target.
    pub(super) fn reset(self, read: &str, partitions: &[i32]) -> Command {
        let numbers: Vec<String> = partitions.iter().map(i32::to_string).collect();
        self.on_group("reset-offsets").option(self.topic_flag(), format!("{read}:{}", numbers.join(",")))
    }

    pub(super) fn undo_rewind(self, partitions: &[RewoundPartition]) -> Step {
        let text =
            say!("To undo the rewind, stop all members, and return to the earlier offsets. Then start the members:");
        if let [only] = partitions {
            return text.preview(self.reset(&only.topic, &[only.partition]).option("--to-offset", only.from_offset));
        }
        let lines = partitions.iter().map(|it| format!("{},{},{}", it.topic, it.partition, it.from_offset));
        text.preview(self.on_group("reset-offsets").option("--from-file", "/dev/stdin").reading(lines))
    }

    pub(super) fn topic_flag(self) -> &'static str {
        if self.group.group_type == GroupType::Streams { "--input-topic" } else { "--topic" }
    }

    /// Returns the steps that continue the group as a share group that keeps the order of each key.
    pub(super) fn ordered_share_group(self, read: &str) -> Vec<Step> {
        if !self.has_plain_consumers() {
            return Vec::new();
        }
        let id = format!("{}-shared", self.group.id);
        let order = Command::on_group("groups alter", &id, self.connection).option("--config", "yeoul.share.order=key");
        let offsets = Command::on_group("share-groups reset-offsets", &id, self.connection);
        let create =
            say!("A share group lets many members read a partition. Create one that keeps the order of each key:")
                .run(order);

        let switch = [
            say!("Stop the members of {group}, and copy its offsets to the share group:", group = self.name())
                .preview(offsets.option("--from-group", &self.group.id)),
            say!("Start the application with share consumers and `group.id={id}`. It can have more members than partitions.", id = name(&id))
                .into(),
            say!("When the share group works, delete {group}. Its members would process the same messages again:", group = self.name()).run(self.on_group("delete").flag("--execute")),
        ];

        [create].into_iter().chain(self.sample.keep_dead_letters(&id, read, self.connection)).chain(switch).collect()
    }

    /// Growth with key order refuses compacted topics and the inputs of Kafka Streams.
    /// It cannot be undone, so the backlog must have grown for a minute.
    pub(super) fn grow(self, read: &Arc<str>, partitions: usize) -> Option<Step> {
        let current = self.sample.topic(read)?.partitions.len();
        let is_compacted = self.sample.topic(read).and_then(|it| it.retention).is_some_and(|it| it.compacted);
        if is_compacted || partitions > current.saturating_mul(GROWTH_FACTOR_MAX) || !self.has_plain_consumers() {
            return None;
        }

        let mut rates = self.group.topic(read)?.partitions.iter().filter_map(|it| it.lasting_rates(self.sample.at_ms));
        let has_lasted = rates.any(|(consumed, produced)| produced > consumed * HEADROOM);
        if !has_lasted {
            return Some(Step::from(say!(
                "The topic needs about {count} partitions and members. You cannot remove partitions, so the command appears only after the backlog has grown for a minute.",
                count = count(partitions)
            )));
        }

        let command = Command::on_topic("topics alter", read, self.connection).option("--partitions", partitions);
        let text = say!(
            "Run {count} members, and then give {topic} as many partitions. The backlog stays in the old partitions, so this helps only later:",
            topic = topic(read),
            count = count(partitions)
        );
        Some(Step {
            text,
            command: Some(command.flag("--keep-key-order")),
            note: Some(say!("This shows a preview. Add `--execute` to make the change, which cannot be undone.")),
            action: Some(Action::Grow(Arc::clone(read), partitions)),
        })
    }

    /// The new limit is at least twice the old limit. A limit on bytes also covers twice the rate of the producers.
    pub(super) fn raise_quota(self, quota: &Quota) -> Step {
        let topics = self.group.topics.iter().filter_map(|read| self.sample.topic(&read.topic)?.traffic);
        let produced: f64 = topics.map(|traffic| traffic.produced_bytes_per_second).sum();
        let needed = if quota.key == "consumer_byte_rate" { produced as u64 } else { 0 };
        let limit = quota.limit.max(needed).max(1).saturating_mul(2);

        let mut command = self.command("configs").flag("--alter");
        if let Some(user) = &quota.user {
            command = command.option("--user", user);
        }
        if let Some(client_id) = &quota.client_id {
            command = command.option("--client", client_id);
        }
        say!("Raise the quota. The change affects all clients with this quota:")
            .run(command.option("--add-config", format!("{}={limit}", quota.key)))
    }

    /// Doubles a limit of a topic's retention.
    pub(super) fn gain_time(self, read: &Arc<str>, setting: &str, limit: i64) -> Step {
        let command = Command::on_topic("topics alter", read, self.connection);
        say!(
            "To gain time, raise the retention in the [settings of the topic](url):",
            url = Value::Link(Page::Settings(Arc::clone(read)))
        )
        .run(command.option("--config", format!("{setting}={}", limit.saturating_mul(2))))
        .offering(Action::RaiseRetention(Arc::clone(read), setting.to_owned(), limit.saturating_mul(2)))
    }

    pub(super) fn end_transaction(self, id: Option<&str>, is_known: bool, at: (&str, i32, i64)) -> Vec<Step> {
        let (read, partition, offset) = at;
        let in_partition =
            |action| self.command("transactions").flag(action).option("--topic", read).option("--partition", partition);
        match id {
            Some(id) => vec![
                say!("If the producer hangs, abort its transaction. This discards the transaction's messages, and fences the producer:")
                    .run(self.command("transactions").flag("forceTerminateTransaction").option("--transactionalId", id)),
            ],
            None if is_known => {
                vec![say!("You may not describe the transactional id. Ask an administrator to end the transaction.").into()]
            }
            None => vec![
                say!("No coordinator reports this transaction. Check whether it hangs:").run(in_partition("find-hanging")),
                say!("If that command lists offset {offset}, abort the transaction:", offset = number(offset))
                    .run(in_partition("abort").option("--start-offset", offset)),
            ],
        }
    }
}

/// Returns the name of the topic for the single records that groups skip in a topic.
pub fn skipped_topic(original: &str) -> String {
    derived_topic(original, "skipped")
}

/// Returns a valid name for a topic with copies of records.
fn derived_topic(original: &str, suffix: &str) -> String {
    let end = original.floor_char_boundary(TOPIC_NAME_BYTES_MAX - 1 - suffix.len());
    format!("{}.{suffix}", &original[..end])
}
